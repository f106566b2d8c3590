//! `chronik topic undelete`: brings a deleted topic back, and reports what is not restored with it.

use anyhow::{Context, Result, bail};
use chronik_admin::group::GroupOffsets;
use chronik_admin::text::{joined, named, time};
use chronik_admin::undelete::{self, Deleted, Undelete};
use chronik_admin::view::{Cell, View};
use chronik_admin::{Client, Error, Owner, note};
use chronik_types::{ErrorCode, TopicId};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The name that the topic had; `chronik topic list --deleted` shows those that are kept
    name: String,
    /// The name under which it returns [default: its own, or NAME-undeleted if that is taken]
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// The id that the topic had, if several of that name were deleted
    #[arg(long, value_parser = topic_id)]
    id: Option<TopicId>,
    /// Go ahead although some partitions may lack records; their offsets are then used again
    #[arg(long)]
    accept_loss: bool,
    /// Go ahead although some groups cannot go on exactly where they were, such as those that are running
    #[arg(long)]
    accept_offset_loss: bool,
    /// Only show what would return
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn topic_id(text: &str) -> Result<TopicId, String> {
    text.parse().ok().ok_or_else(|| "take the id from `chronik topic list --deleted`".to_owned())
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let deleted = find(&mut client, &arguments.name, arguments.id)?;
    let groups = groups(&mut client, &deleted, arguments)?;
    let (name, mut undelete) = begin(&mut client, &deleted, arguments)?;
    undelete.groups = groups;
    let finished = if arguments.dry_run { Ok(true) } else { undelete.finish(&mut client) };
    let led = || undelete.partitions.values().map(|(_, led)| led);
    let mut aborted = Vec::new();
    for led in led() {
        for (producer, first) in &led.aborted {
            printer.line(format!(
                "aborted the open transaction of producer {producer} in {name}-{}, from offset {first}",
                led.partition
            ))?;
            aborted.push(
                json!({ "partition": led.partition.0, "producerId": producer, "firstOffset": first.0 }),
            );
        }
    }
    printer.flush()?;
    let has_retention =
        finished.with_context(|| format!("{name} is read-only until you run this command again"))?;
    let ranges: Vec<_> = if arguments.dry_run {
        undelete.plan.leaders.iter().map(|log| (log.partition.0, log.start.0..log.end.0)).collect()
    } else {
        led().map(|led| (led.partition.0, led.start.0..led.end.0)).collect()
    };
    let view = View::of(&ranges)
        .field("partition", "Partition", Cell::Id, |(index, _)| *index)
        .field("start", "Start", Cell::Count, |(_, offsets)| offsets.start)
        .field("end", "End", Cell::Count, |(_, offsets)| offsets.end);
    let retention = (!has_retention).then(|| retention(&mut client, &name));
    let notes = notes(&deleted, &name, &undelete, retention);
    printer.document(&json!({
        "name": name, "executed": !arguments.dry_run, "partitions": view, "aborted": aborted, "notes": notes,
    }))?;
    let verb = if arguments.dry_run { "would undelete" } else { "undeleted" };
    let renamed = if name == deleted.name { String::new() } else { format!(" as {name}") };
    printer.line(format!("{verb} topic {}{renamed}", deleted.name))?;
    printer.rows(&view)?;
    notes.into_iter().try_for_each(|note| printer.line(note))
}

/// Returns the deleted topic with this name and, if given, this id. Fails unless exactly one such topic is kept.
pub(super) fn find(client: &mut Client, name: &str, id: Option<TopicId>) -> Result<Deleted> {
    let mut all = undelete::list(client)?;
    all.retain(|one| one.name == name && id.is_none_or(|id| id == one.topic_id));
    if all.len() > 1 {
        let lines = all
            .iter()
            .map(|one| format!("  --id {}  deleted {}", one.topic_id, time::format(one.deleted_at)));
        bail!("several deleted topics were called {name}; choose one:\n{}", joined(lines, "\n"));
    }
    all.pop().with_context(|| {
        format!("no such deleted topic {name} is kept; `chronik topic list --deleted` shows those that are")
    })
}

/// Returns the groups' offsets in the deleted topic. If a group cannot resume from them, this fails, or only warns with
/// `--accept-offset-loss` or `--dry-run`. It must run before the undelete, because a running group would start reading
/// the topic afresh as soon as it is back.
fn groups(client: &mut Client, deleted: &Deleted, arguments: &Arguments) -> Result<Vec<GroupOffsets>> {
    let (groups, obstacles) = match GroupOffsets::all(client, deleted.topic_id, &deleted.name) {
        Ok(groups) => {
            let obstacles =
                groups.iter().filter_map(|one| Some(format!("{one}: {}", one.obstacle.as_ref()?)));
            let obstacles: Vec<_> = obstacles.collect();
            (groups, obstacles)
        }
        Err(error) => (Vec::new(), vec![error.to_string()]),
    };
    if obstacles.is_empty() {
        return Ok(groups);
    }
    let text = format!("not all groups can go on where they were:\n  {}", joined(obstacles, "\n  "));
    if arguments.accept_offset_loss || arguments.dry_run {
        note!("warning: {text}");
        return Ok(groups);
    }
    bail!(
        "{text}\n--accept-offset-loss goes ahead all the same. The topic is kept until {}; `chronik config set \
         chronik.topic.undelete.ms=1d` gives you more time",
        time::format(deleted.kept_until)
    )
}

fn begin(client: &mut Client, deleted: &Deleted, arguments: &Arguments) -> Result<(String, Undelete)> {
    let mut begin_as = |name: String| {
        Undelete::begin(client, deleted, &name, arguments.accept_loss, arguments.dry_run)
            .map(|begun| (name, begun))
    };
    if let Some(name) = arguments.new_name.as_ref().or(deleted.returning_as.as_ref()) {
        return Ok(begin_as(name.clone())?);
    }
    match begin_as(deleted.name.clone()) {
        Err(Error::Refused { code: ErrorCode::TopicAlreadyExists, .. }) => {
            let other = format!("{}-undeleted", deleted.name);
            begin_as(other.clone()).with_context(|| {
                format!("the topic's name is in use, so {other} was tried; choose another name with --as")
            })
        }
        begun => Ok(begun?),
    }
}

/// Describes the retention of a topic that has not got its own back.
fn retention(client: &mut Client, name: &str) -> String {
    let limits = ["retention.ms", "retention.bytes"].into_iter().map(|key| {
        let value = client.setting(Owner::Topic(name.to_owned()), key)?;
        Ok(value.filter(|value| value != "-1").map(|value| format!("{key}={value}")))
    });
    match limits.filter_map(Result::transpose).collect::<Result<Vec<_>, Error>>() {
        Ok(limits) if limits.is_empty() => "retention is off".to_owned(),
        Ok(limits) => {
            format!("retention is the longest that the rules for topics allow ({})", joined(limits, ", "))
        }
        Err(_) => "retention is off as far as the rules for topics allow".to_owned(),
    }
}

/// Describes how the undeleted topic differs from the one that was deleted.
fn notes(
    deleted: &Deleted,
    name: &str,
    Undelete { plan, groups, .. }: &Undelete,
    retention: Option<String>,
) -> Vec<String> {
    let mut notes = vec![
        "the topic has a new id: restart its clients, and run `chronik doctor` on any cluster that mirrors it"
            .to_owned(),
    ];
    notes.extend(groups.iter().map(|one| match &one.obstacle {
        None => format!("returned: {one}"),
        Some(obstacle) => format!("not returned as it was: {one}: {obstacle}"),
    }));
    if !plan.incomplete.is_empty() {
        let partitions: Vec<_> = plan.incomplete.iter().map(|index| format!("{name}-{index}")).collect();
        notes.push(format!(
            "records may be missing in {}: no running broker has a complete log",
            named(&partitions)
        ));
    }
    if name != deleted.name {
        notes.push(format!(
            "ACLs and schema subjects apply by topic name, so those of {} do not apply to the new name",
            deleted.name
        ));
    }
    notes.extend(plan.switched_off.iter().map(|(key, value)| format!("switched off: {key}={value}")));
    if plan.switched_off.iter().any(|(key, _)| key == chronik_config::TableMode::KEY) {
        notes.push(
            "its old table stays as it is; setting chronik.table again makes a new one from the records"
                .to_owned(),
        );
    }
    notes.extend(
        plan.mirror.iter().map(|mirror| format!("switched off: mirror {mirror}; the topic is writable")),
    );
    if let Some(retention) = retention {
        let options = plan.retention.iter().map(|(key, value)| match value {
            Some(value) => format!("--set {key}={value}"),
            None => format!("--unset {key}"),
        });
        notes.push(format!(
            "{retention}, since the former one may delete records that have just returned. To restore it: chronik topic alter {name} {}",
            joined(options, " ")
        ));
    }
    if plan.is_tiered {
        notes.push("Kafka cannot read the remote segments that return: run `chronik tier recall` before going back to it".to_owned());
    }
    notes
}
