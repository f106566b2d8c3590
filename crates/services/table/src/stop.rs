//! Decides whether a table that Chronik 1.0 created can be continued. A table that relied on a removed feature would
//! get different rows than before, so it stops until it is recreated or dropped.

use chronik_config::TableConfig;
use chronik_types::Millis;
use serde::{Deserialize, Serialize};

use crate::columns::Columns;
use crate::progress::Progress;

/// For how long a stopped table holds back the retention and the compaction of its topic.
const HOLD_MS: i64 = 7 * 86_400_000;
/// The columns that only a table of Debezium's events has.
const EVENT_COLUMNS: [&str; 2] = ["_kafka_event", "_kafka_event_time"];

/// Why a table has stopped. It is stored, so it outlasts the setting that has caused it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Stop {
    pub held_until_ms: i64,
    /// The paths of `chronik.table.exclude`.
    pub excluded: Vec<String>,
    is_debezium: bool,
    /// Whether the table has matched keys across several encodings.
    keys_move: bool,
    /// Whether the table has used `chronik.table.value.subject` to decode values without a schema id.
    has_subject: bool,
}

impl Stop {
    /// Returns why a table with these settings, columns and progress must stop `now`, if it must.
    pub fn of(config: &TableConfig, columns: &Columns, progress: &Progress, now: Millis) -> Option<Stop> {
        let is_debezium = config.unwraps_debezium
            || progress.upserts.has_placeholders
            || EVENT_COLUMNS.iter().any(|name| columns.named(name).is_some());
        let keys_move = progress.upserts.keys_move;
        let mut excluded = config.excluded.clone();
        if is_debezium {
            // The excluded paths were relative to the `before` and `after` rows of a Debezium event.
            excluded.extend(
                config.excluded.iter().flat_map(|path| [format!("before.{path}"), format!("after.{path}")]),
            );
        }
        let has_subject = config.has_value_subject;
        let must_stop = is_debezium || keys_move || has_subject || !config.leaves_out(&excluded);
        must_stop.then_some(Stop {
            held_until_ms: now.0 + HOLD_MS,
            excluded,
            is_debezium,
            keys_move,
            has_subject,
        })
    }

    /// Returns the message that says why the table has stopped, and what the operator can do.
    pub fn describe(&self) -> String {
        let mut causes = Vec::new();
        let mut steps = Vec::new();
        if self.is_debezium {
            causes.push("Debezium's events are no longer unwrapped (chronik.table.unwrap) or completed");
            steps.push("have Debezium write plain rows and tombstones with ExtractNewRecordState");
        }
        if self.keys_move {
            causes.push("it has matched keys of several schemas, which are now compared as bytes");
        }
        if self.is_debezium || self.keys_move {
            steps.push(
                "empty the topic and have every key sent again, or its old records bring deleted rows back",
            );
        }
        if self.has_subject {
            causes.push("chronik.table.value.subject is gone, since a value without a schema id does not say how to read it");
            steps.push(
                "have the producers use a serializer of the registry, or declare the columns of plain JSON",
            );
        }
        if self.excluded.is_empty() {
            steps.push("run `chronik table recreate`");
        } else {
            causes.push("chronik.table.exclude is gone");
            steps.push(
                "run `chronik table recreate --closed --columns ...` with the fields that may be stored",
            );
        }
        let until = jiff::Timestamp::from_second(self.held_until_ms / 1000).unwrap_or_default();
        format!(
            "the table has stopped, because {}, and its topic's retention waits for it for 7 days, until {until}; {}",
            causes.join(" and "),
            steps.join(", then ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Properties;
    use crate::tests::config;

    #[test]
    fn a_table_stops_unless_it_can_go_on_exactly() {
        let stops = |settings: &[(&str, &str)], upserts: &str| {
            let progress =
                Progress::of(&Properties::from([("chronik.upserts".into(), upserts.into())])).unwrap();
            Stop::of(&config(settings), &Columns::initial(), &progress, Millis(0)).is_some()
        };
        assert!(!stops(&[], r#"{"key-encoding":7,"partitions":3}"#));
        assert!(stops(&[], r#"{"keys-move":true}"#) && stops(&[], r#"{"has-placeholders":true}"#));
        assert!(stops(&[("chronik.table.unwrap", "debezium")], "{}"));
        assert!(stops(&[("chronik.table.value.subject", "orders-value")], "{}"));
        for (columns, closed, expected) in [
            ("id long", "false", true),
            ("id long, user struct<name: string>", "true", false),
            ("id long, PIN long", "true", true),
            (r#"user list<struct<"e-mail": string>>"#, "true", true),
            ("user string", "true", true),
            ("after map<string, string>", "true", true),
        ] {
            let settings = [
                ("chronik.table.exclude", "pin,user.e_mail"),
                ("chronik.table.columns", columns),
                ("chronik.table.closed", closed),
            ];
            assert_eq!(stops(&settings, "{}"), expected, "{columns}");
        }
    }
}
