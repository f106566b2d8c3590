//! Decodes the records of `__cluster_metadata`, and the control records of any log, for a dump.

use bytes::Bytes;
use chronik_metadata::records::Change;
use chronik_records::batch::{EndTxnMarker, Record};
use chronik_records::internal::quorum::ControlRecord;
use serde_json::{Map, Value};

use super::report::Item;
use crate::output::control_record::shown;

/// Adds a decoded metadata record to `item`. Returns the reason if the record is invalid.
pub fn change(item: Item, record: &Record<'_>) -> Result<Item, String> {
    let value = record.value.ok_or("a metadata record without a value")?;
    let change = Change::decode(&Bytes::copy_from_slice(value)).map_err(|error| error.to_string())?;
    let item = item.with("record", change.record.name()).with("version", change.version);
    let content = fields(&change.without_secrets().to_json()).map_err(|error| error.to_string())?;
    let text = content.to_string();
    Ok(item.with_text("content", content, text))
}

/// Adds a decoded control record to `item`: a transaction marker or a KRaft control record.
pub fn control(item: Item, record: &Record<'_>) -> Result<Item, String> {
    let key = record.key.unwrap_or_default();
    let value = record.value.unwrap_or_default();
    if let Some(marker) = EndTxnMarker::of(record).map_err(|error| error.to_string())? {
        let name = if marker.commit { "COMMIT" } else { "ABORT" };
        return Ok(item.with("control", name).with("coordinator_epoch", marker.coordinator_epoch));
    }
    let Some(content) = ControlRecord::decode(key, value).map_err(|error| error.to_string())? else {
        return Ok(item.with("control", "UNKNOWN"));
    };
    let (name, content) = shown(&content);
    let text = content.to_string();
    Ok(item.with("control", name).with_text("content", content, text))
}

/// Returns the record's fields or, for an unknown record type, its type number and raw bytes.
fn fields(json: &str) -> serde_json::Result<Value> {
    let mut record: Map<String, Value> = serde_json::from_str(json)?;
    Ok(record.remove("data").unwrap_or_else(|| {
        record.retain(|key, _| key != "type" && key != "version");
        Value::Object(record)
    }))
}

#[cfg(test)]
mod tests {
    use super::fields;

    #[test]
    fn content_is_shown_without_its_wrapping() {
        let known = r#"{"type":"TOPIC_RECORD","version":0,"data":{"name":"(a)"}}"#;
        assert_eq!(fields(known).unwrap().to_string(), r#"{"name":"(a)"}"#);
        let unknown = r#"{"type":"UNKNOWN","version":0,"key":99,"hex":"00"}"#;
        assert_eq!(fields(unknown).unwrap().to_string(), r#"{"hex":"00","key":99}"#);
    }
}
