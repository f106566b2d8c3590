//! The fields that a visitor has chosen as the columns of a list: `columns=value.total,value.lines[0].id,headers.trace`.

use anyhow::{Result, bail, ensure};
use chronik_records::batch::Record;
use chronik_registry::framing::Part;
use chronik_schema::Json;

use super::decode::{Content, Decoded, Decoder};
use super::format::Format;
use super::view::one_line;
use crate::visit::Visit;

const COLUMNS_MAX: usize = 12;
/// The most bytes of a header that are decoded for a cell. This is more than a cell shows.
const CELL_BYTES: usize = 1000;

pub(crate) struct Column {
    pub heading: String,
    source: Source,
}

enum Source {
    /// A field of the key or the value, with the path of names and indexes that leads to it.
    Field(Part, Vec<String>),
    Header(String),
}

/// Reads the columns of a request.
///
/// # Errors
/// There are too many columns, or one does not begin with `key`, `value` or `headers`.
pub(super) fn chosen(visit: &Visit) -> Result<Vec<Column>> {
    let headings = visit.field("columns").split(',').map(str::trim).filter(|heading| !heading.is_empty());
    ensure!(headings.clone().count() <= COLUMNS_MAX, "Choose at most {COLUMNS_MAX} columns.");
    let column = |heading: &str| {
        ensure!(
            !heading.contains(['"', '\'']),
            "Write the column {heading} without quotes, as `value.FIELD`."
        );
        let mut path = heading.split(['.', '[', ']']).filter(|name| !name.is_empty()).map(str::to_owned);
        let source = match (path.next().as_deref(), heading.strip_prefix("headers.")) {
            (_, Some(name)) => Source::Header(name.to_owned()),
            (Some("key"), _) => Source::Field(Part::Key, path.collect()),
            (Some("value"), _) => Source::Field(Part::Value, path.collect()),
            _ => bail!("Write the column {heading:?} as `value.FIELD`, `key.FIELD` or `headers.NAME`."),
        };
        Ok(Column { heading: heading.to_owned(), source })
    };
    headings.map(column).collect()
}

/// Returns a record's cell in each column; `None` if the record does not have that field.
pub(super) fn cells(columns: &[Column], decoder: &Decoder<'_>, record: &Record<'_>) -> Vec<Option<String>> {
    let mut key = None;
    let mut value = None;
    let cell = |column: &Column| match &column.source {
        Source::Field(part, path) => {
            let data: &Json =
                part.of(&mut key, &mut value).get_or_insert_with(|| decoder.data(record, *part));
            let field = path.iter().try_fold(data, |json, name| match json {
                Json::Array(items) => items.get(name.parse::<usize>().ok()?),
                _ => json.get(name),
            })?;
            Some(field.as_str().map_or_else(|| one_line(&field.to_string()), one_line))
        }
        Source::Header(name) => {
            let header = record.headers.iter().filter(|header| header.key == name.as_bytes()).last()?;
            Some(match Decoded::plain(header.value, Format::Auto, CELL_BYTES).content {
                Content::Null => "null".to_owned(),
                Content::Text(text) => one_line(&text),
                Content::Binary(bytes) => one_line(&super::view::hex(&bytes)),
            })
        }
    };
    columns.iter().map(cell).collect()
}
