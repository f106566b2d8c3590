//! The dead-letter queue holds each record that was rejected or has used up its attempts, and nothing else (KIP-1191).
//!
//! It holds no marker, no aborted record that the group must not see, and no accepted record. A copy has the record's
//! key and value. A dead letter may be written more than once, and a record that compaction or DeleteRecords has
//! removed needs no dead letter.

use chronik_types::SortedSet;

use super::history::{History, Position, Verdict};
use super::log::{Content, Log};
use super::never_finished_unseen::may_be_exhausted;
use crate::Violation;

const INVARIANT: &str = "dead letters";

/// A record of the dead-letter queue.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    /// The share group, from the headers.
    pub group: String,
    /// The partition and offset of the source record, from the headers.
    pub position: Position,
    /// The record itself.
    pub content: Content,
}

impl DeadLetter {
    /// Parses the headers of a dead letter. Returns `None` if a header is missing or the source topic is not `topic`.
    pub fn parse(topic: &str, content: &Content) -> Option<DeadLetter> {
        let header = |name: &str| {
            let name = format!("__dlq.errors.{name}");
            let (_, value) = content.headers.iter().find(|(key, _)| key == name.as_bytes())?;
            std::str::from_utf8(value.as_deref()?).ok()
        };
        let position = (header("partition")?.parse().ok()?, header("offset")?.parse().ok()?);
        let letter = DeadLetter { group: header("group")?.to_owned(), position, content: content.clone() };
        (header("topic")? == topic).then_some(letter)
    }
}

pub(super) fn check(history: &History, logs: &[Log], letters: &[DeadLetter]) -> Result<(), Violation> {
    for letter in letters {
        if let Some(why) = objection(history, logs, letter) {
            return Err(history.violation(
                INVARIANT,
                letter.position,
                &format!("has a dead letter, but {why}"),
            ));
        }
    }
    let written: SortedSet<Position> = letters.iter().map(|letter| letter.position).collect();
    let is_missing = |position: &Position| {
        let trail = history.trail(*position);
        let is_dead = trail.is(Verdict::Reject) || !trail.may_be(Verdict::Accept);
        history.rules.has_dead_letters && is_dead && !written.contains(position)
    };
    match history.owed(logs).find(is_missing) {
        Some(position) => {
            Err(history.violation(INVARIANT, position, "is not accepted, and has no dead letter"))
        }
        None => Ok(()),
    }
}

/// Returns why this dead letter must not exist.
fn objection(history: &History, logs: &[Log], letter: &DeadLetter) -> Option<&'static str> {
    let position = letter.position;
    let trail = history.trail(letter.position);
    let Some(log) = logs.get(position.0 as usize).filter(|log| log.reaches(position.1)) else {
        return Some("there is no such offset");
    };
    let found = (letter.content.key.as_ref(), letter.content.value.as_ref());
    let source = log.record(position.1).or_else(|| trail.content());
    let is_right = match source {
        _ if !history.rules.copies_records => found == (None, None),
        Some(source) if found == (source.key.as_ref(), source.value.as_ref()) => true,
        // A dead letter may lack the copied key and value only if DeleteRecords removed the source record.
        _ if found == (None, None) => log.is_deleted(position.1),
        _ => source.is_none(),
    };
    let objections = [
        (!history.rules.has_dead_letters, "the group has no dead-letter queue"),
        (log.is_marker(position.1), "it is a marker"),
        (history.is_hidden(position, logs), "it is aborted"),
        (trail.is(Verdict::Accept), "it was accepted"),
        (
            !trail.may_be(Verdict::Reject) && !may_be_exhausted(history, logs, position),
            "it had attempts left",
        ),
        (!is_right, "the key or the value is wrong"),
    ];
    objections.into_iter().find_map(|(applies, why)| applies.then_some(why))
}
