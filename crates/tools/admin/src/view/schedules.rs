//! Views of schedules, of their partitions, and of the records that wait in them.

use super::{Cell, View};
use crate::Partition;
use crate::schedule::{Schedule, Scheduled};
use crate::text::time::{self, lag};
use crate::text::{counted, joined};

/// The most characters of a key or a value in a table.
const SHOWN_MAX: usize = 40;

pub fn schedules(all: &[Schedule]) -> View<'_, Schedule> {
    let known = |one: &Schedule, count: u64| (one.unreported() == 0).then_some(count);
    let note = |one: &Schedule| {
        let unreported = (one.unreported() > 0)
            .then(|| format!("no report of {}", counted(one.unreported(), "partition")));
        let notes = one.problems().into_iter().chain(unreported.as_deref());
        Some(joined(notes, "; ")).filter(|notes| !notes.is_empty())
    };
    View::of(all)
        .field("name", "Schedule", Cell::Topic, Schedule::name)
        .field("target", "Target", Cell::Topic, |one| &one.target)
        .field("pending", "Pending", Cell::Count, move |one| known(one, one.pending()))
        .field("rejected", "Rejected", Cell::Count, move |one| known(one, one.rejected()))
        .json("nextDueMs", Schedule::next_due_ms)
        .column("Next due", Cell::Text, |one| one.next_due_ms().map(time::until))
        .json("lateMs", Schedule::late_ms)
        .column("Late", Cell::Text, |one| late(one.late_ms()))
        .json("problems", Schedule::problems)
        .json("unreportedPartitions", Schedule::unreported)
        .column("Note", Cell::Text, note)
        .shown_if(all.iter().any(|one| note(one).is_some()), &["Note"])
}

pub fn partitions(schedule: &Schedule) -> View<'_, Partition> {
    let report = |partition: &Partition| schedule.reports.get(&partition.index);
    View::of(&schedule.topic.partitions)
        .field("partition", "Partition", Cell::Id, |one| one.index)
        .field("leader", "Leader", Cell::Broker, |one| one.leader.map(|id| id.0))
        .field("pending", "Pending", Cell::Count, move |one| Some(report(one)?.pending))
        .field("rejected", "Rejected", Cell::Count, move |one| Some(report(one)?.rejected))
        .json("nextDueMs", move |one| report(one)?.next_due_ms)
        .column("Next due", Cell::Text, move |one| report(one)?.next_due_ms.map(time::until))
        .json("lateMs", move |one| Some(report(one)?.late_ms))
        .column("Late", Cell::Text, move |one| late(Some(report(one)?.late_ms)))
        .json("problem", move |one| schedule.problem(one.index))
}

pub fn records(all: &[Scheduled]) -> View<'_, Scheduled> {
    let text = |bytes: &Option<Vec<u8>>| Some(String::from_utf8_lossy(bytes.as_ref()?).into_owned());
    let has_time = all.iter().any(|one| one.due_ms().is_some());
    View::of(all)
        .field("partition", "Partition", Cell::Id, |one| one.partition)
        .field("offset", "Offset", Cell::Id, |one| one.record.offset)
        .field("dueMs", "Due", Cell::Time, Scheduled::due_ms)
        .field("id", "Id", Cell::Text, |one| &one.record.id)
        .json("key", move |one| text(&one.record.key))
        .column("Key", Cell::Text, |one| one.record.key.as_deref().map(beginning))
        .json("value", move |one| text(&one.record.value))
        .column("Value", Cell::Text, |one| one.record.value.as_deref().map(beginning))
        .json("valueBytes", |one| one.record.value_bytes)
        .field("refusal", "Rejected because", Cell::Text, |one| &one.record.refusal)
        .shown_if(has_time, &["Due"])
        .shown_if(all.iter().any(|one| one.due_ms().is_none()), &["Rejected because"])
}

fn late(late_ms: Option<i64>) -> Option<String> {
    late_ms.filter(|ms| *ms > 0).map(|ms| lag(Some(ms)))
}

/// Returns as much of a key or a value as fits a table.
pub(super) fn beginning(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}
