//! The unwritten lines of the audit log, and the rules for what is dropped.
//!
//! Every limit applies to one party (a user, an anonymous address, a service, or all unauthenticated clients together),
//! so that a flood from one party never causes another's lines to be dropped. The limits shrink only when many parties
//! have a backlog at once.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use chronik_runtime::audit::{Act, AuditEvent, FailedLogin, bounded};
use chronik_runtime::owner::Party;
use chronik_types::SortedMap;

use super::line;

/// With this many unwritten bytes, a party's events are dropped, except for a client's changes that may have taken
/// effect.
const DROP_BYTES: usize = 4 << 20;
/// With this many unwritten bytes, a party's changes must wait. This is above [`DROP_BYTES`], so that logins and reads
/// alone never hold up a change.
const BACKLOG_BYTES: usize = 8 << 20;
/// With this many unwritten bytes of all parties together, the two limits above are divided by [`CROWDED_DIVISOR`].
/// Each party counts with at most [`BACKLOG_BYTES`], because one large change can exceed that limit by far.
const CROWDED_BYTES: usize = 64 << 20;
const CROWDED_DIVISOR: usize = 256;

/// The most refusals, failed logins or failed changes of one source in a second.
const SOURCE_RATE: u32 = 20;
/// The most failed logins per second with unknown user names: from one address, and from all addresses together.
const ADDRESS_RATE: u32 = 100;
const UNKNOWN_USERS_RATE: u32 = 1000;
/// The most sources whose dropped events are counted separately. The drops of further sources are counted together.
const COUNTED_SOURCES_MAX: usize = 1000;

/// A kind of event from one party.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    event: &'static str,
    party: Option<Party>,
    /// For a failed login, the client's address. Failed logins are grouped by address and by the attempted `user`.
    address: Option<IpAddr>,
    user: Option<String>,
    is_unknown_user: bool,
    has_rate: bool,
}

impl Source {
    pub(super) fn of(event: &AuditEvent<'_>) -> Source {
        let is_failure = !matches!(event.act, Act::LoggedIn { .. } | Act::Read(_));
        let has_rate = is_failure && !matches!(event.party, Party::Service(_));
        let source =
            Source { party: Some(event.party.clone()), has_rate, ..Source::any(line::name(&event.act)) };
        let Act::NotLoggedIn(FailedLogin { user, is_known, .. }) = event.act else { return source };
        let user = user.map(|user| bounded(&user));
        Source { address: Some(event.address), user, is_unknown_user: !is_known, ..source }
    }

    fn any(event: &'static str) -> Source {
        Source { event, party: None, address: None, user: None, is_unknown_user: false, has_rate: true }
    }
}

#[derive(Default)]
pub(super) struct Queue {
    lines: VecDeque<(Party, String)>,
    /// The unwritten bytes of each party, which include the line that is being written.
    unwritten: SortedMap<Party, usize>,
    bytes: usize,
    /// The part of `bytes` that counts towards [`CROWDED_BYTES`].
    crowding: usize,
    second: u64,
    /// How many events of each source were admitted during `second`.
    admitted: SortedMap<Source, u32>,
    /// The drops that are not yet reported.
    dropped: SortedMap<Source, u64>,
    pub(super) is_closed: bool,
}

impl Queue {
    /// Decides whether a droppable event is written. If not, counts it as dropped.
    pub(super) fn admit(&mut self, source: Source, now: Duration) -> bool {
        if std::mem::replace(&mut self.second, now.as_secs()) != now.as_secs() {
            self.admitted.clear();
        }
        let of_address = Source { user: None, is_unknown_user: false, party: None, ..source.clone() };
        let rates = [
            (&source, SOURCE_RATE),
            (&of_address, ADDRESS_RATE),
            (&Source::any(source.event), UNKNOWN_USERS_RATE),
        ];
        let rates = if source.is_unknown_user {
            &rates[..]
        } else if source.has_rate {
            &rates[..1]
        } else {
            &rates[..0]
        };
        let is_full = source.party.as_ref().is_some_and(|party| self.exceeds(party, DROP_BYTES));
        if !is_full
            && rates.iter().all(|(source, rate)| self.admitted.get(source).is_none_or(|count| count < rate))
        {
            for (source, _) in rates {
                *self.admitted.entry((*source).clone()).or_default() += 1;
            }
            return true;
        }
        self.count_drop(if source.is_unknown_user { of_address } else { source });
        false
    }

    /// Queues the first line of an admitted event, and the further ones while its party is below [`DROP_BYTES`]. If
    /// some lines do not fit, counts the event as dropped and returns false.
    pub(super) fn push_admitted(&mut self, source: Source, party: &Party, lines: Vec<String>) -> bool {
        for (place, line) in lines.into_iter().enumerate() {
            if place > 0 && self.exceeds(party, DROP_BYTES) {
                self.count_drop(source);
                return false;
            }
            self.push(party, [line]);
        }
        true
    }

    fn count_drop(&mut self, source: Source) {
        let has_room = self.dropped.len() < COUNTED_SOURCES_MAX || self.dropped.contains_key(&source);
        *self.dropped.entry(if has_room { source } else { Source::any(source.event) }).or_default() += 1;
    }

    pub(super) fn has_backlog(&self, party: &Party) -> bool {
        self.exceeds(party, BACKLOG_BYTES)
    }

    fn exceeds(&self, party: &Party, bytes: usize) -> bool {
        let limit = if self.crowding < CROWDED_BYTES { bytes } else { bytes / CROWDED_DIVISOR };
        self.unwritten.get(party).is_some_and(|unwritten| *unwritten >= limit)
    }

    pub(super) fn push(&mut self, party: &Party, lines: impl IntoIterator<Item = String>) {
        for line in lines {
            let unwritten = self.unwritten.entry(party.clone()).or_default();
            self.crowding += line.len().min(BACKLOG_BYTES.saturating_sub(*unwritten));
            self.bytes += line.len();
            *unwritten += line.len();
            self.lines.push_back((party.clone(), line));
        }
    }

    /// Returns the oldest line, which counts as unwritten until [`Queue::written`].
    pub(super) fn take(&mut self) -> Option<(Party, String)> {
        self.lines.pop_front()
    }

    pub(super) fn written(&mut self, party: &Party, bytes: usize) {
        let unwritten = self.unwritten.get_mut(party).expect("a line is counted until it is written");
        *unwritten -= bytes;
        self.bytes -= bytes;
        self.crowding -= bytes.min(BACKLOG_BYTES.saturating_sub(*unwritten));
        if *unwritten == 0 {
            self.unwritten.remove(party);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_drops(&self) -> bool {
        !self.dropped.is_empty()
    }

    /// Queues a line for each source that has lost events since the previous report.
    pub(super) fn report_drops(&mut self) {
        // While the previous report is still unwritten, keep adding to the counts instead of queueing more lines.
        if self.unwritten.contains_key(&Party::Node) {
            return;
        }
        let dropped = std::mem::take(&mut self.dropped);
        let lines = dropped.iter().map(|(source, count)| {
            line::of_drops(
                source.event,
                source.party.as_ref(),
                source.address,
                source.user.as_deref(),
                *count,
            )
        });
        self.push(&Party::Node, lines);
    }
}
