//! Formats a record, either as selected columns of raw bytes or as one JSON object per line.

use anyhow::Result;
pub use chronik_admin::records::json::{Place, add_decoded, bytes, headers, json};
use chronik_admin::text::{escape, time};
use chronik_records::batch::Record;
use chronik_registry::framing::Part;

use crate::Printer;
use crate::output::print::printable_lines;

/// A field of a record that can be printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Column {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Value,
    Headers,
    DeliveryCount,
}

/// The format of text output.
#[derive(Debug, Clone, clap::Args)]
pub struct Layout {
    /// Columns to print, in this order (JSON always has all of them)
    #[arg(
        long = "print",
        value_enum,
        value_delimiter = ',',
        default_value = "value",
        value_name = "COLUMN,..."
    )]
    pub columns: Vec<Column>,
    /// Text between printed columns; escapes such as \t and \n are expanded
    #[arg(long, default_value = "\t", value_name = "TEXT", value_parser = escape::expand)]
    pub separator: String,
    /// Text printed for null
    #[arg(long, default_value = "", value_name = "TEXT")]
    pub null: String,
    /// Print each record as this text, as kcat does: %t topic, %p partition, %o offset, %T timestamp in ms, %k key,
    /// %s value, %h headers, %K and %S their sizes, %% a percent sign; \n and \t are expanded
    #[arg(long, value_name = "TEXT", value_parser = Template::parse, conflicts_with_all = ["columns", "separator"])]
    pub format: Option<Template>,
}

/// The argument of `--format`.
#[derive(Debug, Clone)]
pub struct Template(Vec<Piece>);

#[derive(Debug, Clone)]
enum Piece {
    Text(char),
    Column(Column),
    Millis,
    /// The size of the key or the value; -1 for a null.
    Size(Part),
}

impl Template {
    fn parse(text: &str) -> Result<Template, String> {
        let mut chars = text.chars();
        let mut pieces = Vec::new();
        while let Some(first) = chars.next() {
            pieces.push(match (first, if first == '%' { chars.next() } else { Some(first) }) {
                ('%', Some('t')) => Piece::Column(Column::Topic),
                ('%', Some('p')) => Piece::Column(Column::Partition),
                ('%', Some('o')) => Piece::Column(Column::Offset),
                ('%', Some('k')) => Piece::Column(Column::Key),
                ('%', Some('s' | 'v')) => Piece::Column(Column::Value),
                ('%', Some('h')) => Piece::Column(Column::Headers),
                ('%', Some('T')) => Piece::Millis,
                ('%', Some('K')) => Piece::Size(Part::Key),
                ('%', Some('S')) => Piece::Size(Part::Value),
                ('\\', _) => Piece::Text(escape::after_backslash(&mut chars)?),
                (_, second) if second == Some(first) => Piece::Text(first),
                (_, second) => {
                    return Err(format!("{first}{} is unknown; see --help", second.unwrap_or(' ')));
                }
            });
        }
        Ok(Template(pieces))
    }
}

impl Layout {
    /// Formats a record as one line. Keys and values are written as raw bytes.
    pub fn line(&self, place: Place<'_>, record: &Record<'_>) -> Vec<u8> {
        let mut line = Vec::new();
        let Some(Template(pieces)) = &self.format else {
            for (index, column) in self.columns.iter().enumerate() {
                if index > 0 {
                    line.extend_from_slice(self.separator.as_bytes());
                }
                self.column(*column, place, record, &mut line);
            }
            line.push(b'\n');
            return line;
        };
        for piece in pieces {
            match piece {
                Piece::Text(char) => line.extend(char.encode_utf8(&mut [0; 4]).bytes()),
                Piece::Column(column) => self.column(*column, place, record, &mut line),
                Piece::Millis => line.extend(record.timestamp.0.to_string().bytes()),
                Piece::Size(part) => {
                    let size = part.of(record.key, record.value).map_or(-1, |bytes| bytes.len() as i64);
                    line.extend(size.to_string().bytes());
                }
            }
        }
        line
    }

    fn column(&self, column: Column, place: Place<'_>, record: &Record<'_>, line: &mut Vec<u8>) {
        match column {
            Column::Topic => line.extend_from_slice(place.topic.as_bytes()),
            Column::Partition => line.extend_from_slice(place.partition.to_string().as_bytes()),
            Column::Offset => line.extend_from_slice(record.offset.to_string().as_bytes()),
            Column::Timestamp => line.extend_from_slice(time::format(record.timestamp).as_bytes()),
            Column::Key => line.extend_from_slice(record.key.unwrap_or(self.null.as_bytes())),
            Column::Value => line.extend_from_slice(record.value.unwrap_or(self.null.as_bytes())),
            Column::Headers => self.headers(record, line),
            Column::DeliveryCount => match place.delivery_count {
                Some(count) => line.extend_from_slice(count.to_string().as_bytes()),
                None => line.extend_from_slice(self.null.as_bytes()),
            },
        }
    }

    /// Appends the headers as `key=value,key=value`.
    fn headers(&self, record: &Record<'_>, line: &mut Vec<u8>) {
        for (index, header) in record.headers.iter().enumerate() {
            if index > 0 {
                line.push(b',');
            }
            line.extend_from_slice(header.key);
            line.push(b'=');
            line.extend_from_slice(header.value.unwrap_or(self.null.as_bytes()));
        }
    }
}

/// Prints a record in the requested format. In text output its bytes are written unchanged, except on a terminal.
pub fn print(printer: &mut Printer, layout: &Layout, place: Place<'_>, record: &Record<'_>) -> Result<()> {
    if printer.is_json() {
        printer.item(&json(place, record))
    } else if printer.is_terminal() {
        let line = layout.line(place, record);
        printer.bytes(printable_lines(&String::from_utf8_lossy(&line)).as_bytes())
    } else {
        printer.bytes(&layout.line(place, record))
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::{Batch, BatchBuilder, Compression, NewRecord, Records, TimestampType};
    use chronik_types::Millis;

    use super::{Column, Layout, Place, Template, json};

    #[test]
    fn a_record_is_shown_as_text_and_as_json() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(NewRecord {
            timestamp: Millis(1000),
            key: Some(b"k"),
            value: None,
            headers: &[(b"a", Some(b"\xff")), (b"b", None)],
        });
        let bytes = builder.build();
        let batch = Batch::parse(&bytes).unwrap();
        let record = Records::new(batch.header(), batch.body()).next().unwrap().unwrap();
        let place = Place {
            topic: "t",
            partition: 2,
            timestamp_type: TimestampType::CreateTime,
            delivery_count: None,
        };
        let columns = vec![Column::Partition, Column::Timestamp, Column::Key, Column::Value, Column::Headers];
        let layout = Layout { columns, separator: "|".into(), null: "NULL".into(), format: None };
        assert_eq!(layout.line(place, &record), b"2|1970-01-01T00:00:01.000Z|k|NULL|a=\xff,b=NULL\n");
        let format = Some(Template::parse(r"%t-%p@%o %T %K %S %k=%s 9%%\n").unwrap());
        assert_eq!(Layout { format, ..layout }.line(place, &record), b"t-2@0 1000 1 -1 k=NULL 9%\n");
        assert!(Template::parse("%x").is_err());
        let expected = serde_json::json!({
            "topic": "t", "partition": 2, "offset": 0, "timestamp": 1000, "timestampType": "CreateTime",
            "key": "k", "value": null,
            "headers": [{ "key": "a", "value": { "base64": "/w==" } }, { "key": "b", "value": null }],
        });
        assert_eq!(json(place, &record), expected);
    }
}
