//! Renders a record: as a line of the list, and in full with how it was decoded and how its transaction ended.

use std::fmt::Write;

use chronik_admin::records::Outcome;
use chronik_admin::text::time;
use chronik_registry::framing::Part;
use maud::{Markup, html};

use super::change::Change;
use super::decode::{Basis, Content, Decoded};
use super::format::Format;
use super::read::Found;
use crate::json::indented;
use crate::parts::{State, badge, bytes};
use crate::visit::{Visit, link};

/// The most characters of a key or a value in a line of the list.
const SHORT_CHARS: usize = 160;
/// The bytes per row of a hex dump. A line of the list shows binary data of up to this length.
const ROW_BYTES: usize = 16;

/// Renders the list around its items, with the headings of its columns.
pub(super) fn list(items: &Markup) -> Markup {
    html! { div.listed {
        div.headings { @for heading in ["Partition:offset", "Timestamp", "Key", "Value"] { span { (heading) } } }
        ol.records { (items) }
    } }
}

/// Renders an item of the list, which opens to the whole record.
pub(super) fn row(visit: &Visit, record: &Found) -> Markup {
    html! {
        li class=[(record.outcome == Some(Outcome::Aborted)).then_some("aborted")] { details {
            summary {
                span.place { (record.partition) span.quiet { ":" } (record.offset) }
                time datetime=(time::format(record.timestamp)) { (time::format(record.timestamp)) }
                span.key { (short(&record.key)) }
                span.value { @match Change::of(&record.value) {
                    Some(change) => { span.tag { (change.operation) } (one_line(&change.summary())) }
                    None => { (short(&record.value)) }
                } }
                span.marks { (mark(record.outcome)) }
            }
            (whole(visit, record, true))
        } }
    }
}

/// Renders the badge of a record that is not known to be committed.
pub(super) fn mark(outcome: Option<Outcome>) -> Markup {
    match outcome {
        None | Some(Outcome::Committed) => html! {},
        Some(Outcome::Aborted) => badge(State::Bad, "aborted"),
        Some(Outcome::Open) => badge(State::Warning, "open transaction"),
        Some(Outcome::Unstable) => badge(State::Warning, "unstable"),
    }
}

fn explain(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Committed => "Its transaction was committed.",
        Outcome::Aborted => {
            "Its transaction was aborted. Consumers with isolation.level=read_committed skip this record."
        }
        Outcome::Open => {
            "Its transaction is still open. Consumers with isolation.level=read_committed wait for its end."
        }
        Outcome::Unstable => {
            "It was written in a transaction, and is beyond the last stable offset: it may be open, committed or aborted."
        }
    }
}

/// Renders a record's key, value and headers. `is_listed` is false on the record's own page.
pub(super) fn whole(visit: &Visit, record: &Found, is_listed: bool) -> Markup {
    let partition = record.partition.to_string();
    let offset = record.offset.to_string();
    let kept =
        ["topic", Format::field(Part::Key), Format::field(Part::Value)].map(|name| (name, visit.field(name)));
    let own = link("/record", &[&kept[..], &[("partition", &partition), ("offset", &offset)]].concat());
    let is_cut = record.lacks_headers || record.key.is_cut || record.value.is_cut;
    html! {
        div.record {
            @if let Some(outcome) = record.outcome { p { (explain(outcome)) } }
            @if let Some(change) = Change::of(&record.value) { (change.table()) }
            (part("Key", &record.key))
            (part("Value", &record.value))
            @if record.value.content == Content::Null && record.key.content != Content::Null {
                p.quiet { "In a compacted topic, this is a tombstone: it removes the earlier records with this key." }
            }
            @if !record.headers.is_empty() {
                h3 { "Headers" }
                table.headers { tbody { @for (name, value) in &record.headers {
                    tr { th scope="row" { code { (name) } } td { code { (short(value)) } } }
                } } }
            }
            p.quiet {
                (record.timestamp_type.name())
                @if is_listed { " · " a href=(own) { @if is_cut { "Truncated: show the full record" } @else { "Link to this record" } } }
                @else if is_cut { " · Truncated: the command below prints all of it." }
            }
        }
    }
}

fn part(name: &str, decoded: &Decoded) -> Markup {
    html! {
        h3 { (name) @if decoded.content != Content::Null { span.basis { " · " (bytes(decoded.bytes as i64)) (basis(&decoded.basis)) } } }
        @if let Some(note) = &decoded.note { p.quiet { (note) } }
        @match &decoded.content {
            Content::Null => { p.quiet { "null" } }
            _ if decoded.bytes == 0 && !matches!(decoded.basis, Basis::Schema(_)) => { p.quiet { "empty" } }
            Content::Text(text) => { @match indented(text) {
                Some(json) => { pre.json { (json) } }
                None => { pre { (text) @if decoded.is_cut { "…" } } }
            } }
            Content::Binary(binary) => { pre { (dump(binary)) @if decoded.is_cut { "…" } } }
        }
    }
}

fn basis(basis: &Basis) -> Markup {
    html! { @match basis {
        Basis::Bytes => {}
        Basis::Schema(version) => {
            " · " (version.content.format.name()) ", schema id " (version.id.0) ": "
            a href=(link("/schema", &[("subject", &version.subject), ("version", &version.number.to_string())])) {
                (&*version.subject) ", version " (version.number.0)
            }
        }
        Basis::Internal => { " · Kafka's internal format" }
        Basis::Guess(format) => { " · shown as " (format.noun()) ", which is a guess" }
        Basis::Choice(format) => { " · shown as " (format.noun()) }
    } }
}

/// Renders a preview of one line.
fn short(decoded: &Decoded) -> Markup {
    html! {
        @match &decoded.basis {
            Basis::Schema(version) => { span.tag { (version.content.format.name()) } }
            Basis::Guess(format) => { span.tag title="A guess from the length of the bytes" { (format.name()) "?" } }
            Basis::Bytes | Basis::Internal | Basis::Choice(_) => {}
        }
        @match &decoded.content {
            Content::Null => { span.quiet { "null" } }
            Content::Text(text) if !text.is_empty() => { (one_line(text)) }
            Content::Binary(binary) if binary.len() > ROW_BYTES => { span.quiet { (bytes(decoded.bytes as i64)) ", binary" } }
            Content::Binary(binary) if !binary.is_empty() => { span.tag { "hex" } (hex(binary).trim_end()) }
            _ => { span.quiet { "empty" } }
        }
    }
}

fn one_line(text: &str) -> String {
    let mut letters = text.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
    let mut line: String = letters.by_ref().take(SHORT_CHARS).collect();
    line.extend(letters.next().map(|_| '…'));
    line
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x} ");
        hex
    })
}

/// Formats a hex dump with the offset, sixteen bytes and their printable characters on each row.
fn dump(bytes: &[u8]) -> String {
    let mut text = String::new();
    for (at, row) in bytes.chunks(ROW_BYTES).enumerate() {
        let letter = |byte: &u8| if byte.is_ascii_graphic() || *byte == b' ' { *byte as char } else { '·' };
        let letters: String = row.iter().map(letter).collect();
        let _ =
            writeln!(text, "{:08x}  {:width$} {letters}", at * ROW_BYTES, hex(row), width = ROW_BYTES * 3);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preview_is_short_and_has_the_size_before_truncation() {
        let preview = |bytes: &[u8]| short(&Decoded::plain(Some(bytes), Format::Auto, 8 << 10)).into_string();
        assert!(preview(&vec![0xff; 900_000]).contains("879 KiB, binary"));
        assert_eq!(preview(&[b'x'; 1000]).chars().count(), SHORT_CHARS + 1);
        assert_eq!(dump(b"ab\x01"), format!("00000000  {:48} ab·\n", "61 62 01 "));
    }
}
