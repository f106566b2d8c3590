//! `chronik schema usage`: counts a topic's records by the schema that they name.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_admin::Client;
use chronik_admin::schemas::{framed, scan};
use chronik_admin::text::time;
use chronik_registry::framing::{Identifier, Part};
use chronik_types::Millis;
use serde_json::json;

use super::Target;
use crate::Printer;

/// The most different identifiers that are listed. Plain binary data can name a new one in every record.
const LISTED_MAX: usize = 1000;

#[derive(clap::Args)]
pub struct Arguments {
    /// The topic
    #[arg(add = crate::options::candidates::topics())]
    topic: String,
    /// Read only this many records at the end of each partition [default: all]
    #[arg(long, value_name = "N")]
    last: Option<u32>,
    #[command(flatten)]
    target: Target,
}

/// The number of keys or values, and the newest timestamp, for each schema. `None` stands for no schema.
pub(super) type Counts = BTreeMap<(Part, Option<Identifier>), (usize, Millis)>;

/// Counts the records that `is_counted` accepts under their schema, and the others as having none.
pub(super) fn count(
    client: &mut Client,
    (topic, last): (&str, Option<u32>),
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

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let (mut registry, topic) = (arguments.target.open()?, &*arguments.topic);
    let has_room =
        |counts: &Counts, part, id| counts.len() < LISTED_MAX || counts.contains_key(&(part, Some(id)));
    let (mut rows, mut documents) = (Vec::new(), Vec::new());
    for ((part, id), (records, newest)) in
        count(&mut arguments.target.connect.client(), (topic, arguments.last), has_room)?
    {
        let stored = id.map(|id| registry.of_record((topic, part), id)).transpose()?.flatten();
        let place = match &stored {
            None if id.is_some() => "not in the registry".to_owned(),
            None => String::new(),
            Some(stored) if stored.subject.is_empty() => stored.content.format.to_string(),
            Some(stored) => format!(
                "{} version {}{}",
                stored.subject,
                stored.version,
                if stored.is_deleted { " (deleted)" } else { "" }
            ),
        };
        let id = id.map(|id| id.to_string());
        documents.push(json!({ "part": part.name(), "schema": id, "registered": stored.is_some(), "records": records, "newest": newest.0 }));
        rows.push(vec![
            part.name().to_owned(),
            id.unwrap_or_else(|| "none".to_owned()),
            records.to_string(),
            time::format(newest),
            place,
        ]);
    }
    if printer.is_json() {
        return printer.document(&documents);
    }
    printer.table(&["PART", "SCHEMA", "RECORDS", "NEWEST", "REGISTERED AS"], rows)
}
