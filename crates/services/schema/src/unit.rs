//! The unit of a stored number: a decimal's scale, or the unit of a time.
//!
//! No reader converts between units, so after a change of one, every old value is wrong by a constant factor.

use crate::Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Scale(i64),
    Time(&'static str),
}

impl Unit {
    /// Returns the unit that a type declares: by Avro's logical type, or by the name that Kafka Connect or Debezium has
    /// given it. `property` looks up the type's properties, and `name_key` is the one with that name.
    pub(crate) fn of<'a>(property: impl Fn(&str) -> Option<&'a Json>, name_key: &str) -> Option<Unit> {
        let scale = |scale: Option<&Json>| {
            let number = scale.and_then(|scale| scale.as_i64().or_else(|| scale.as_str()?.parse().ok()));
            Unit::Scale(number.unwrap_or(0))
        };
        let by_logical_type = || {
            Some(match property("logicalType")?.as_str()? {
                "decimal" => scale(property("scale")),
                "date" => Unit::Time("days"),
                "time-millis" | "timestamp-millis" | "local-timestamp-millis" => Unit::Time("milliseconds"),
                "time-micros" | "timestamp-micros" | "local-timestamp-micros" => Unit::Time("microseconds"),
                "timestamp-nanos" | "local-timestamp-nanos" => Unit::Time("nanoseconds"),
                _ => return None,
            })
        };
        by_logical_type().or_else(|| {
            let name = property(name_key)?.as_str()?;
            let name = name
                .strip_prefix("org.apache.kafka.connect.data.")
                .or(name.strip_prefix("io.debezium.time."));
            Some(match name? {
                "Decimal" => scale(property("connect.parameters").and_then(|all| all.get("scale"))),
                "Date" => Unit::Time("days"),
                "Time" | "Timestamp" => Unit::Time("milliseconds"),
                "MicroTime" | "MicroTimestamp" | "MicroDuration" => Unit::Time("microseconds"),
                "NanoTime" | "NanoTimestamp" | "NanoDuration" => Unit::Time("nanoseconds"),
                _ => return None,
            })
        })
    }

    /// Returns the kind of the hazard and what happens to the data, if values of this unit are misread as `new`.
    pub(crate) fn change_to(self, new: Unit) -> Option<(&'static str, String)> {
        match (self, new) {
            (Unit::Scale(from), Unit::Scale(to)) if from != to => {
                let written = scaled(from);
                let read = scaled(to);
                let problem = format!("the scale changes from {from} to {to}: {written} is read as {read}");
                Some(("DECIMAL_SCALE_CHANGED", problem))
            }
            (Unit::Time(from), Unit::Time(to)) if from != to => {
                let problem =
                    format!("the unit changes from {from} to {to}, and the stored number is not converted");
                Some(("TIME_UNIT_CHANGED", problem))
            }
            _ => None,
        }
    }
}

/// Returns the decimal whose unscaled value is 1234.
fn scaled(scale: i64) -> String {
    match usize::try_from(scale) {
        Ok(0) => "1234".to_owned(),
        Ok(scale @ 1..4) => format!("{}.{}", &"1234"[..4 - scale], &"1234"[4 - scale..]),
        Ok(scale @ 4..20) => format!("0.{:0>scale$}", 1234),
        _ => format!("1234E{}", scale.saturating_neg()),
    }
}
