//! The output of a dump: lines of text under each file's name, or one JSON object per item.

use std::path::Path;

use anyhow::Result;
use serde_json::{Map, Value};

use crate::Printer;

/// How much is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Detail {
    /// The records of each batch.
    pub records: bool,
    /// Every entry of an index, not only how many there are.
    pub entries: bool,
}

/// Prints the contents of one file.
pub struct Report<'a> {
    printer: &'a mut Printer,
    file: String,
    pub detail: Detail,
}

/// One item of a file, such as a batch, an index entry or a record. Its fields keep their order.
pub struct Item {
    kind: &'static str,
    depth: usize,
    fields: Map<String, Value>,
    text: Vec<String>,
}

impl Item {
    pub fn new(kind: &'static str) -> Self {
        Self { kind, depth: 1, fields: Map::new(), text: Vec::new() }
    }

    /// Indents this item under the previous one.
    pub fn nested(mut self) -> Self {
        self.depth = 2;
        self
    }

    /// Adds a field to both the JSON and the text output.
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        let value = value.into();
        let text = match &value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        self.text.push(format!("{name} {text}"));
        self.fields.insert(name.into(), value);
        self
    }

    /// Adds a field that is shown as `text` in the text output.
    pub fn with_text(mut self, name: &'static str, value: impl Into<Value>, text: impl Into<String>) -> Self {
        self.fields.insert(name.into(), value.into());
        self.text.push(text.into());
        self
    }

    /// Adds a field to the JSON output only.
    pub fn with_json(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.into(), value.into());
        self
    }

    fn json(self, file: &str) -> Value {
        let mut fields: Map<String, Value> =
            self.fields.into_iter().map(|(name, value)| (camel_case(&name), value)).collect();
        fields.insert("file".into(), file.into());
        fields.insert("type".into(), self.kind.into());
        Value::Object(fields)
    }
}

impl<'a> Report<'a> {
    /// Starts the report for a file, and prints its heading in text mode.
    pub fn begin(
        printer: &'a mut Printer,
        path: &Path,
        kind: &str,
        len: u64,
        detail: Detail,
    ) -> Result<Self> {
        let file = path.display().to_string();
        printer.line(format!("{file}: {kind}, {len} bytes"))?;
        Ok(Self { printer, file, detail })
    }

    pub fn item(&mut self, item: Item) -> Result<()> {
        if self.printer.is_json() {
            return self.printer.item(&item.json(&self.file));
        }
        let indent = "  ".repeat(item.depth);
        let kind = item.kind;
        self.printer.line(format!("{indent}{kind} {}", item.text.join("  ")))
    }
}

/// Converts `leader_epoch` to `leaderEpoch`, as Kafka's tools write JSON keys.
fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + &part[..1].to_ascii_uppercase() + &part[1..])
}
