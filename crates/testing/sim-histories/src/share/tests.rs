//! Each invariant finds a small history that violates it, and passes the nearest one that does not.

use std::time::Duration;

use super::*;
use chronik_sim_world::network::Lifetime;

const RULES: Rules = Rules {
    lock: Duration::from_secs(10),
    attempts_max: 2,
    reads_committed: true,
    starts_at_latest: false,
    has_dead_letters: true,
    copies_records: true,
};

/// A log with one record, in a transaction, and the history of that record. Times are in seconds.
struct Script {
    history: History,
    aborts: bool,
    letters: Vec<DeadLetter>,
}

fn content() -> Content {
    Content { value: Some(b"work".to_vec()), transaction: Some(7), ..Content::default() }
}

fn script() -> Script {
    let history = History { sessions: vec![Duration::MAX], ..History::new(RULES) };
    Script { history, aborts: false, letters: Vec::new() }
}

fn exchange(at: u64, epoch: i32) -> Exchange {
    let at = Duration::from_secs(at);
    Exchange { session: 0, sent: at, received: at, epochs: (epoch, epoch) }
}

impl Script {
    fn trail(&mut self) -> &mut Trail {
        self.history.trails.entry((0, 0)).or_default()
    }

    fn deliver_as(mut self, content: Option<Content>, exchange: Exchange, count: i16) -> Script {
        self.trail().deliveries.push(Delivery {
            exchange,
            count,
            content,
            locked: exchange.sent,
            given_up: None,
        });
        self
    }

    fn deliver(self, at: u64, epoch: i32, count: i16) -> Script {
        self.deliver_as(Some(content()), exchange(at, epoch), count)
    }

    fn answer(mut self, at: u64, verdict: Verdict) -> Script {
        let delivery = self.trail().deliveries.last_mut().unwrap();
        delivery.given_up = Some(Duration::from_secs(at));
        let count = delivery.count;
        let confirmed = Some(exchange(at, delivery.exchange.epochs.0));
        self.trail().acknowledgements.push(Acknowledgement { verdict, count, confirmed });
        self
    }

    fn lose_fetch(mut self, at: u64) -> Script {
        let sent = Duration::from_secs(at);
        let connection = Lifetime::default();
        connection.close(sent);
        self.history.lost.push(LostFetch { partitions: vec![0], sent, connection });
        self
    }

    fn letter(mut self, offset: i64, content: Content) -> Script {
        self.letters.push(DeadLetter { group: String::new(), position: (0, offset), content });
        self
    }

    fn abort(self) -> Script {
        Script { aborts: true, ..self }
    }

    fn violates(self) -> String {
        let entries =
            [(0, Entry::Record(content())), (1, Entry::Marker { producer: 7, aborts: self.aborts })];
        let found = self.history.judge(&[Log::new(0, entries.into(), false)], &self.letters);
        found.iter().map(|violation| violation.invariant).collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn wrong_missing_and_aborted_records_are_found() {
    let accepted = |content| script().deliver_as(content, exchange(1, 0), 1).answer(2, Verdict::Accept);
    assert_eq!(accepted(Some(content())).violates(), "");
    assert_eq!(accepted(Some(Content::default())).violates(), "same bytes");
    assert_eq!(accepted(None).violates(), "same bytes");
    assert_eq!(accepted(Some(content())).abort().violates(), "same bytes");
    assert_eq!(script().abort().violates(), "");
}

#[test]
fn two_holders_are_found() {
    let again = |at, epoch| script().deliver(1, 0, 1).deliver(at, epoch, 2).answer(20, Verdict::Accept);
    assert_eq!(again(10, 0).violates(), "one holder");
    assert_eq!(again(11, 0).violates(), "", "the lock has run out");
    assert_eq!(again(10, 1).violates(), "", "another leader");
}

#[test]
fn an_undone_acknowledgement_is_found() {
    let again = |verdict, epoch, count| {
        script().deliver(1, 1, 1).answer(2, verdict).deliver(3, epoch, count).answer(4, Verdict::Accept)
    };
    assert_eq!(again(Verdict::Accept, 2, 2).violates(), "acknowledged stays");
    assert_eq!(again(Verdict::Accept, 0, 1).violates(), "", "a deposed leader");
    assert_eq!(again(Verdict::Release, 2, 1).violates(), "acknowledged stays");
    assert_eq!(again(Verdict::Release, 2, 2).violates(), "");
}

#[test]
fn only_a_lost_response_explains_an_attempt_that_nobody_saw() {
    let second = |script: Script| script.deliver(5, 0, 2).answer(6, Verdict::Accept).violates();
    assert_eq!(second(script()), "attempts are counted");
    assert_eq!(second(script().lose_fetch(4)), "");
    assert_eq!(second(script().lose_fetch(7)), "attempts are counted");
    let dead = |script: Script| script.letter(0, content()).violates();
    assert_eq!(dead(script().lose_fetch(1)), "never finished unseen, dead letters");
    assert_eq!(dead(script().lose_fetch(1).lose_fetch(2)), "");
    assert_eq!(dead(script().lose_fetch(1).deliver(2, 0, 1)), "never finished unseen, dead letters");
    assert_eq!(dead(script().deliver(2, 0, 1).lose_fetch(3)), "");
}

#[test]
fn missing_and_invented_dead_letters_are_found() {
    let after = |verdict| script().deliver(1, 0, 1).answer(2, verdict);
    assert_eq!(after(Verdict::Reject).letter(0, content()).violates(), "");
    assert_eq!(after(Verdict::Reject).violates(), "dead letters");
    assert_eq!(after(Verdict::Reject).letter(0, Content::default()).violates(), "dead letters");
    assert_eq!(after(Verdict::Accept).letter(0, content()).violates(), "dead letters");
    let lost_twice = || script().lose_fetch(1).lose_fetch(2).letter(0, content());
    assert_eq!(lost_twice().letter(1, content()).violates(), "dead letters", "a marker");
    assert_eq!(lost_twice().abort().violates(), "dead letters");
}
