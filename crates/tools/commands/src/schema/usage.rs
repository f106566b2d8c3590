//! `chronik schema usage`: counts a topic's records by the schema that they use.

use anyhow::Result;
use chronik_admin::Client;
use chronik_admin::schemas::{Stored, framed, scan};
use chronik_admin::view::{Cell, View};
use chronik_registry::framing::{Identifier, Part};
use chronik_types::{Millis, SortedMap};

use super::Target;
use super::list::version;
use crate::Printer;

/// The most distinct identifiers that are listed. Plain binary data can yield a new identifier in every record.
const LISTED_MAX: usize = 1000;

#[derive(clap::Args)]
pub struct Arguments {
    /// The topic
    #[arg(add = crate::options::candidates::topics())]
    topic: String,
    /// Read only this many records at the end of each partition [default: all]
    #[arg(long, value_name = "N")]
    last: Option<u32>,
}

/// The number of keys or values, and the newest timestamp, for each schema. `None` means no schema.
pub(super) type Counts = SortedMap<(Part, Option<Identifier>), (usize, Millis)>;

/// Counts a topic's keys and values by schema. If `is_counted` rejects an identifier, it is counted as no schema.
pub(super) fn count(
    client: &mut Client,
    topic: &str,
    last: Option<u32>,
    is_counted: impl Fn(&Counts, Part, Identifier) -> bool,
) -> Result<Counts> {
    let mut counts = Counts::new();
    scan(client, topic, last.map(i64::from), |_, record| {
        for part in
            [Part::Key, Part::Value].into_iter().filter(|part| part.of(record.key, record.value).is_some())
        {
            let named = framed(record, part)
                .map(|framed| framed.identifier)
                .filter(|id| is_counted(&counts, part, *id));
            let (count, newest) = counts.entry((part, named)).or_insert((0, record.timestamp));
            (*count, *newest) = (*count + 1, record.timestamp.max(*newest));
        }
        Ok(())
    })?;
    Ok(counts)
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let mut registry = target.open()?;
    let topic = &*arguments.topic;
    let has_room =
        |counts: &Counts, part, id| counts.len() < LISTED_MAX || counts.contains_key(&(part, Some(id)));
    let counts = count(&mut target.connect.client(), topic, arguments.last, has_room)?;
    let mut rows = Vec::new();
    for ((part, id), (records, newest)) in counts {
        let stored = id.map(|id| registry.of_record(topic, part, id)).transpose()?.flatten();
        rows.push(Row { part, id: id.map(|id| id.to_string()), records, newest, stored });
    }
    let view = View::of(&rows)
        .field("part", "Part", Cell::Text, |row| row.part.name())
        .json("schema", |row| &row.id)
        .column("Schema", Cell::Text, |row| row.id.as_deref().unwrap_or("none"))
        .field("records", "Records", Cell::Count, |row| row.records)
        .field("newest", "Newest", Cell::Time, |row| row.newest.0)
        .json("registered", |row| row.stored.is_some())
        .column("Registered as", Cell::Text, |row| match &row.stored {
            None if row.id.is_some() => "not in the registry".to_owned(),
            None => String::new(),
            Some(stored) if stored.subject.is_empty() => stored.content.format.to_string(),
            Some(stored) => format!("{} version {}", stored.subject, version(stored)),
        });
    printer.view(&view)
}

/// The statistics of the keys or values that use one schema, or that use no schema.
struct Row {
    part: Part,
    id: Option<String>,
    records: usize,
    newest: Millis,
    stored: Option<Stored>,
}
