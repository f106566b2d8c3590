//! `chronik produce`: writes lines from stdin or a file to a topic.

mod delivery;
mod encode;
mod exported;
mod input;
mod json;

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use chronik_admin::records::{Partitioner, Sender, SenderOptions};
use chronik_admin::text::size;
use chronik_admin::{Error, platform};
use chronik_records::batch::{Codec, Compression, NewRecord};
use serde_json::json;

use delivery::Delivery;
use encode::Encoder;
use input::{Format, Lines};

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::options::registry::Location;
use crate::terminal::progress::Progress;

#[derive(clap::Args)]
pub struct Arguments {
    /// Topic to write to; the broker creates it if it does not exist (auto.create.topics.enable)
    #[arg(add = topics())]
    topic: String,
    /// Read this file instead of stdin, one record per line
    #[arg(long, short)]
    file: Option<PathBuf>,
    /// Each line is a record as `consume -o json` prints it, with its key, headers and timestamp
    #[arg(long, conflicts_with_all = ["key_separator", "null"])]
    json: bool,
    /// With --json: write a record even if this cluster's registry would not decode it as the line says
    #[arg(long, requires = "json")]
    skip_schema_check: bool,
    /// Text between key and value in a line; without it, records have no key
    #[arg(long, short, value_name = "TEXT")]
    key_separator: Option<String>,
    /// A value equal to this text is null (a tombstone)
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Encode each value from JSON with this schema: latest (of the subject TOPIC-value), an id, or a file, which is
    /// registered
    #[arg(long, value_name = "SCHEMA")]
    value_schema: Option<String>,
    /// Like --value-schema, for keys and the subject TOPIC-key
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<String>,
    /// The Protobuf message of the values [default: the first of the file]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    message: Option<String>,
    /// Name the schema by its GUID in a header, not by its id before the payload
    #[arg(long)]
    schema_in_header: bool,
    /// A header to add to every record (may be repeated)
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    #[command(flatten)]
    delivery: Delivery,
    /// Write to this partition only [default: by key hash, or round-robin without a key]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Which replicas must acknowledge a record
    #[arg(long, value_enum, default_value_t = Acks::All)]
    acks: Acks,
    /// Compression of batches
    #[arg(long, short, value_parser = codec, default_value = "none", value_name = "none|gzip|snappy|lz4|zstd")]
    compression: Compression,
    /// Send a batch when it holds this many bytes
    #[arg(long, default_value = "500kB", value_name = "SIZE", value_parser = batch_size)]
    batch_bytes: usize,
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    connect: Connect,
}

fn batch_size(text: &str) -> Result<usize, String> {
    let bytes = chronik_admin::text::byte_count(text)?;
    if bytes > 100_000_000 { Err("a batch holds at most 100MB".to_owned()) } else { Ok(bytes as usize) }
}

/// Kafka's `acks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Acks {
    /// All in-sync replicas
    All,
    /// The leader
    #[value(name = "1")]
    Leader,
    /// None: do not wait for a response
    #[value(name = "0")]
    None,
}

fn header(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write it as key=value")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn codec(name: &str) -> Result<Compression, String> {
    Codec::from_name(name)
        .map(Compression::of)
        .ok_or_else(|| "it must be one of none, gzip, snappy, lz4, zstd".into())
}

/// # Errors
/// The input cannot be read or encoded, or a write fails. The error then says how many records were written.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    if arguments.key_separator.as_ref().is_some_and(String::is_empty) {
        bail!("the key separator is empty; leave it out to write records without keys");
    }
    let (mut lines, bytes_total) = match &arguments.file {
        Some(path) => Lines::file(path).map(|(lines, size)| (lines, Some(size)))?,
        None => (Lines::stdin(), None),
    };
    let connect = arguments.connect.options();
    let options = SenderOptions {
        acks: match arguments.acks {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        },
        compression: arguments.compression,
        batch_bytes_max: arguments.batch_bytes,
        timeout_ms: i32::try_from(connect.timeout.as_millis()).unwrap_or(i32::MAX),
    };
    let target = arguments.delivery.target(&arguments.connect, &arguments.topic)?;
    let encoders = Encoder::all(arguments, target.as_ref().unwrap_or(&arguments.topic))?;
    let mut sender = Sender::open(arguments.connect.client(), &arguments.topic, options)?;
    let mut progress = Progress::new(bytes_total);
    let result = produce(arguments, &encoders, &mut lines, &mut sender, &mut progress);
    let took = progress.finish();
    if let Err(error) = result {
        let is_unknown = error.downcast_ref::<Error>().is_some_and(Error::is_outcome_unknown);
        let written = match sender.written.values().map(|written| written.records).sum::<u64>() {
            0 if is_unknown => "no record was confirmed, but the last ones may have been written".to_owned(),
            0 => "nothing was written".to_owned(),
            records if is_unknown => format!("{records} records were written, and later ones may have been"),
            records => format!("only the first {records} records were written"),
        };
        return Err(error.context(written));
    }
    printer.document(&summary(&sender, &progress))?;
    let amount = size(progress.bytes());
    let seconds = took.as_secs_f64();
    let due = target
        .map(|target| format!("; delivery to {target} {}", arguments.delivery.when()))
        .unwrap_or_default();
    printer.line(format!(
        "wrote {} ({amount}) to {} in {seconds:.2} s{due}",
        chronik_admin::text::counted(progress.records() as usize, "record"),
        arguments.topic
    ))
}

fn produce(
    arguments: &Arguments,
    encoders: &[Encoder],
    lines: &mut Lines,
    sender: &mut Sender,
    progress: &mut Progress,
) -> Result<()> {
    let format = Format {
        key_separator: arguments.key_separator.as_ref().map(|text| unescape(text).into_bytes()),
        null: arguments.null.as_ref().map(|text| text.clone().into_bytes()),
    };
    let delivery = arguments.delivery.headers();
    let own = arguments.header.iter().map(|(key, value)| (key.as_str(), value));
    let all = own.chain(delivery.iter().map(|(key, value)| (*key, value)));
    let headers: Vec<(&[u8], Option<&[u8]>)> =
        all.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes()))).collect();
    let count = i32::try_from(sender.topic().partitions.len()).unwrap_or(i32::MAX);
    let mut partitioner = Partitioner::new(count.max(1), arguments.partition);
    let mut check = exported::Check::new(arguments);
    loop {
        let Some((number, line)) = lines.next()? else { break };
        if arguments.delivery.has_id() && progress.records() > 0 {
            bail!("line {number}: --deliver-id names one record, and this one would replace it");
        }
        let is_full = if arguments.json || !encoders.is_empty() {
            let parts = if arguments.json {
                json::parts(line)
            } else {
                format.record(line).map(json::Parts::from).map_err(str::to_owned)
            };
            let encode = |mut parts| {
                encoders.iter().try_for_each(|encoder| encoder.encode(&mut parts)).map(|()| parts)
            };
            let parts = parts.and_then(encode).map_err(|reason| anyhow!("line {number}: {reason}"))?;
            check.run(line, &parts).with_context(|| format!("line {number}"))?;
            let own = parts.headers.iter().map(|(key, value)| (key.as_slice(), value.as_deref()));
            let headers: Vec<_> = own.chain(headers.iter().copied()).collect();
            let key = parts.key.as_deref();
            let value = parts.value.as_deref();
            let timestamp = parts.timestamp.unwrap_or_else(platform::now);
            sender.push(partitioner.partition(key), NewRecord { timestamp, key, value, headers: &headers })
        } else {
            let record = format.record(line).map_err(|reason| anyhow!("line {number}: {reason}"))?;
            let new = NewRecord {
                timestamp: platform::now(),
                key: record.key,
                value: record.value,
                headers: &headers,
            };
            sender.push(partitioner.partition(record.key), new)
        };
        progress.add(1, line.len() as u64 + 1);
        if is_full || lines.may_wait() {
            sender.flush()?;
            partitioner.rotate();
        }
    }
    Ok(sender.flush()?)
}

/// Expands the escapes `\t`, `\n` and `\\` in a command-line argument.
fn unescape(text: &str) -> String {
    text.replace("\\\\", "\u{0}").replace("\\t", "\t").replace("\\n", "\n").replace('\u{0}', "\\")
}

fn summary(sender: &Sender, progress: &Progress) -> serde_json::Value {
    let partitions = sender.written.iter().map(|(partition, written)| {
        json!({
            "partition": partition,
            "records": written.records,
            "firstOffset": written.offsets.map(|(first, _)| first),
            "lastOffset": written.offsets.map(|(_, last)| last),
        })
    });
    json!({
        "topic": sender.topic().name,
        "records": progress.records(),
        "bytes": progress.bytes(),
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::{codec, header, unescape};

    #[test]
    fn options_are_read_as_written() {
        assert_eq!(header("a=b=c").unwrap(), ("a".into(), "b=c".into()));
        assert!(header("a").is_err());
        assert!(codec("zstd").is_ok());
        assert!(codec("brotli").is_err());
        assert_eq!(unescape(r"a\tb\\t"), "a\tb\\t");
    }
}
