//! Decodes the records of the coordinators' topics for reading.
//!
//! Keys become JSON, and so do the values that operators look at most: committed offsets, classic groups and
//! transactions. Other values are printed in Rust's `Debug` format.

use bytes::Bytes;
use chronik_records::internal::group::{Change, GroupValue, OffsetValue, RECORD_TYPES};
use chronik_records::internal::{share_state, transaction};
use chronik_schema::Json;
use chronik_types::Millis;

use crate::text::time;

/// A decoded record of an internal topic.
#[derive(Debug, PartialEq, Eq)]
pub struct InternalRecord {
    pub key: String,
    /// `None` for a tombstone.
    pub value: Option<String>,
}

impl InternalRecord {
    /// Decodes a record. Returns `None` if `topic` is not a coordinator's topic, or if the record is damaged or of an
    /// unknown type.
    pub fn decode(topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> Option<InternalRecord> {
        let decode = match topic {
            "__consumer_offsets" => of_group,
            "__transaction_state" => of_transaction,
            "__share_group_state" => of_share_partition,
            _ => return None,
        };
        let (key, text) = decode(&Bytes::copy_from_slice(key?), value.map(Bytes::copy_from_slice).as_ref())?;
        Some(InternalRecord { key: key.to_string(), value: value.map(|_| text) })
    }
}

fn of_group(key: &Bytes, value: Option<&Bytes>) -> Option<(Json, String)> {
    let change = Change::decode(key, value).ok()??;
    let number = i16::from_be_bytes(*key.first_chunk()?);
    let (_, kind, _) = RECORD_TYPES.iter().find(|(known, ..)| *known == number)?;
    let mut fields: Vec<(&str, Json)> = vec![("group", (&**change.group()).into())];
    if let Change::Offset(key, _) = &change {
        fields.extend([("topic", (&*key.topic).into()), ("partition", key.partition.0.into())]);
    }
    fields.push(("type", (*kind).into()));
    let value = match &change {
        Change::Offset(_, Some(value)) => committed_offset(value).to_string(),
        Change::Group(_, Some(value)) => classic_group(value).to_string(),
        other => format!("{other:#?}"),
    };
    Some((Json::object(fields), value))
}

fn committed_offset(value: &OffsetValue) -> Json {
    Json::object([
        ("offset", value.offset.0.into()),
        ("leaderEpoch", value.leader_epoch.0.into()),
        ("metadata", (&*value.metadata).into()),
        ("commitTimestamp", time::format(Millis(value.commit_timestamp)).into()),
    ])
}

fn classic_group(value: &GroupValue) -> Json {
    let members = value.members.iter().map(|member| {
        Json::object([
            ("memberId", (&*member.member_id).into()),
            ("groupInstanceId", member.instance_id.as_deref().into()),
            ("clientId", (&*member.client_id).into()),
            ("clientHost", (&*member.client_host).into()),
        ])
    });
    Json::object([
        ("protocolType", (&*value.protocol_type).into()),
        ("generation", value.generation.into()),
        ("protocol", value.protocol.as_deref().into()),
        ("leader", value.leader.as_deref().into()),
        ("members", Json::array(members)),
    ])
}

fn of_transaction(key: &Bytes, value: Option<&Bytes>) -> Option<(Json, String)> {
    let record = transaction::Record::decode(key, value).ok()??;
    let key = Json::object([("transactionalId", (&*record.id).into())]);
    let Some(value) = record.value else { return Some((key, String::new())) };
    let value = Json::object([
        ("state", value.status().ok()?.name().into()),
        ("producerId", value.producer_id.0.into()),
        ("producerEpoch", i32::from(value.producer_epoch.0).into()),
        ("timeoutMs", value.timeout_ms.into()),
        ("partitions", Json::array(value.topic_partitions().iter().map(ToString::to_string))),
        ("started", time::format(value.started).into()),
        ("updated", time::format(value.updated).into()),
    ]);
    Some((key, value.to_string()))
}

fn of_share_partition(key: &Bytes, value: Option<&Bytes>) -> Option<(Json, String)> {
    use share_state::Record::{Snapshot, Update};
    let (key, kind, value) = match share_state::Record::decode(key, value).ok()?? {
        Snapshot(key, snapshot) => (key, "ShareSnapshot", format!("{:#?}", snapshot.unwrap_or_default())),
        Update(key, update) => (key, "ShareUpdate", format!("{update:#?}")),
    };
    let key = Json::object([
        ("group", (&*key.group).into()),
        ("topicId", key.topic.to_string().into()),
        ("partition", key.partition.0.into()),
        ("type", kind.into()),
    ]);
    Some((key, value))
}

#[cfg(test)]
mod tests {
    use super::InternalRecord;

    #[test]
    fn a_tombstone_of_an_offset_has_only_a_key() {
        let key = Some(&b"\0\x01\0\x01g\0\x01t\0\0\0\x03"[..]);
        let decoded = InternalRecord::decode("__consumer_offsets", key, None).unwrap();
        assert_eq!(decoded.key, r#"{"group":"g","topic":"t","partition":3,"type":"Offset"}"#);
        assert_eq!(decoded.value, None);
        assert_eq!(InternalRecord::decode("orders", key, None), None);
        assert_eq!(InternalRecord::decode("__consumer_offsets", key, Some(b"\x7f")), None);
    }
}
