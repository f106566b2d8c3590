//! Text to typed value: the parsing rules of Kafka's `ConfigDef.parseType` and its validators.

use std::fmt;
use std::sync::Arc;

use chronik_types::SortedSet;

use super::{ConfigError, Key, Kind, Valid};

/// A value with its type.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// [`Kind::Boolean`].
    Boolean(bool),
    /// [`Kind::Int`].
    Int(i32),
    /// [`Kind::Long`].
    Long(i64),
    /// [`Kind::Short`].
    Short(i16),
    /// [`Kind::Double`]. It is finite.
    Double(f64),
    /// [`Kind::String`], [`Kind::Class`] and [`Kind::Password`].
    Text(Arc<str>),
    /// [`Kind::List`].
    List(Vec<Arc<str>>),
}

impl Value {
    /// Returns the value of an int, long or short, or `None` for other types.
    pub fn as_integer(&self) -> Option<i64> {
        match self {
            Value::Int(number) => Some(i64::from(*number)),
            Value::Short(number) => Some(i64::from(*number)),
            Value::Long(number) => Some(*number),
            _ => None,
        }
    }

    /// Returns the elements of a list, or an empty slice for other types.
    pub fn elements(&self) -> &[Arc<str>] {
        match self {
            Value::List(elements) => elements,
            _ => &[],
        }
    }
}

/// As Kafka's `ConfigDef.convertToString` writes it.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Boolean(value) => value.fmt(f),
            Value::Int(value) => value.fmt(f),
            Value::Long(value) => value.fmt(f),
            Value::Short(value) => value.fmt(f),
            Value::Double(value) => f.write_str(&java_double(*value)),
            Value::Text(value) => value.fmt(f),
            Value::List(elements) => f.write_str(&elements.join(",")),
        }
    }
}

/// Formats like Java's `Double.toString`: always with a fraction, and with an exponent outside 10^-3 to 10^7.
fn java_double(value: f64) -> String {
    let size = value.abs();
    if size != 0.0 && !(1e-3..1e7).contains(&size) {
        let text = format!("{value:E}");
        match text.split_once('E') {
            Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
            _ => text,
        }
    } else {
        format!("{value:?}")
    }
}

impl Key {
    /// Parses and validates a value of this key.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`] or [`ConfigError::Conflict`].
    pub fn parse(&self, text: &str) -> Result<Value, ConfigError> {
        let value = self.typed(text)?;
        self.check(&value)?;
        Ok(value)
    }

    /// Parses a value from the metadata log, which a release with other limits may have written. A number that is out
    /// of range is clamped, and empty elements are removed from a list. Returns `None` if the value is still invalid.
    pub(super) fn parse_stored(&self, text: &str) -> Option<Value> {
        let nearest = |number: i64| match self.valid {
            Valid::Min(low) => number.max(low),
            Valid::Range(low, high) => number.clamp(low, high),
            Valid::GzipLevel if number < 0 => -1,
            Valid::GzipLevel => number.clamp(1, 9),
            _ => number,
        };
        let value = match (self.typed(text).ok()?, self.valid) {
            (Value::Short(number), _) => Value::Short(nearest(number.into()).try_into().ok()?),
            (Value::Int(number), _) => Value::Int(nearest(number.into()).try_into().ok()?),
            (Value::Long(number), _) => Value::Long(nearest(number)),
            (Value::Double(number), Valid::RangeF(low, high)) => Value::Double(number.clamp(low, high)),
            (Value::List(mut elements), _) => {
                elements.retain(|element| !element.is_empty());
                Value::List(elements)
            }
            (other, _) => other,
        };
        self.check(&value).is_ok().then_some(value)
    }

    /// Returns the parsed default. `None` is Kafka's null.
    pub fn default_value(&self) -> Option<Value> {
        self.default.map(|text| self.typed(text).expect("a test parses every default"))
    }

    fn typed(&self, text: &str) -> Result<Value, ConfigError> {
        let trimmed = text.trim();
        let not_a_number = |_| self.invalid(text, &format!("it is no {} number", self.kind.name()));
        match self.kind {
            Kind::Boolean if trimmed.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            Kind::Boolean if trimmed.eq_ignore_ascii_case("false") => Ok(Value::Boolean(false)),
            Kind::Boolean => Err(self.invalid(text, "use true or false")),
            Kind::Int => trimmed.parse().map(Value::Int).map_err(not_a_number),
            Kind::Long => trimmed.parse().map(Value::Long).map_err(not_a_number),
            Kind::Short => trimmed.parse().map(Value::Short).map_err(not_a_number),
            Kind::Double => parse_double(trimmed)
                .map(Value::Double)
                .ok_or_else(|| self.invalid(text, "it is no DOUBLE number")),
            Kind::String | Kind::Password | Kind::Class => Ok(Value::Text(trimmed.into())),
            Kind::List if trimmed.is_empty() => Ok(Value::List(Vec::new())),
            Kind::List => Ok(Value::List(distinct(trimmed.split(',').map(str::trim)))),
        }
    }

    fn check(&self, value: &Value) -> Result<(), ConfigError> {
        match self.valid {
            Valid::Any => Ok(()),
            Valid::Min(low) => self.check_range(value, low, i64::MAX),
            Valid::Range(low, high) => self.check_range(value, low, high),
            Valid::RangeF(low, high) => self.check_double(value, low, high),
            Valid::GzipLevel => match value.as_integer() {
                Some(-1 | 1..=9) => Ok(()),
                _ => Err(self.invalid(&value.to_string(), "use 1 to 9, or -1 for the default")),
            },
            Valid::OneOf(words) => self.check_word(&value.to_string(), words, |a, b| a == b),
            Valid::OneOfAnyCase(words) => {
                self.check_word(&value.to_string(), words, str::eq_ignore_ascii_case)
            }
            Valid::Texts => self.check_elements(value),
            Valid::SomeTexts => {
                self.check_not_empty(value, "at least one element")?;
                self.check_elements(value)
            }
            Valid::ListOf(words) => {
                self.check_not_empty(value, &format!("some of {}", words.join(", ")))?;
                self.check_list_words(value, words)
            }
            Valid::ListOfOrEmpty(words) => self.check_list_words(value, words),
            Valid::NonEmpty if value.to_string().is_empty() => Err(self.invalid("", "it needs a value")),
            Valid::NonEmpty => Ok(()),
            Valid::ThrottledReplicas => self.check_throttled(value),
            Valid::ShareOffsetReset => self.check_offset_reset(&value.to_string()),
            Valid::ClientRacks => super::ClientRacks::parse(value.elements()).map(drop),
            Valid::Columns => super::Declaration::parse(&value.to_string())
                .map(drop)
                .map_err(|reason| self.invalid(&value.to_string(), &reason)),
            Valid::TopicRules => super::TopicPolicy::parse(&value.to_string()).map(drop),
        }
    }

    fn check_range(&self, value: &Value, low: i64, high: i64) -> Result<(), ConfigError> {
        match value.as_integer() {
            Some(number) if number < low => {
                Err(self.invalid(&value.to_string(), &format!("use {low} or more")))
            }
            Some(number) if number > high => {
                Err(self.invalid(&value.to_string(), &format!("use {high} or less")))
            }
            _ => Ok(()),
        }
    }

    fn check_double(&self, value: &Value, low: f64, high: f64) -> Result<(), ConfigError> {
        match value {
            Value::Double(number) if *number < low => {
                Err(self.invalid(&value.to_string(), &format!("use {low} or more")))
            }
            Value::Double(number) if *number > high => {
                Err(self.invalid(&value.to_string(), &format!("use {high} or less")))
            }
            _ => Ok(()),
        }
    }

    fn check_word(
        &self,
        word: &str,
        words: &[&str],
        same: fn(&str, &str) -> bool,
    ) -> Result<(), ConfigError> {
        if words.iter().any(|known| same(known, word)) {
            return Ok(());
        }
        Err(self.invalid(word, &format!("use one of {}", words.join(", "))))
    }

    fn check_not_empty(&self, value: &Value, valid: &str) -> Result<(), ConfigError> {
        if value.elements().is_empty() {
            let name = self.name;
            return Err(ConfigError::Conflict(format!("{name} is empty, but needs {valid}")));
        }
        Ok(())
    }

    fn check_elements(&self, value: &Value) -> Result<(), ConfigError> {
        if value.elements().iter().any(|element| element.is_empty()) {
            return Err(ConfigError::Conflict(format!(
                "{} has an empty element; look for a stray comma",
                self.name
            )));
        }
        Ok(())
    }

    fn check_list_words(&self, value: &Value, words: &[&str]) -> Result<(), ConfigError> {
        self.check_elements(value)?;
        value.elements().iter().try_for_each(|word| self.check_word(word, words, |a, b| a == b))
    }

    fn check_throttled(&self, value: &Value) -> Result<(), ConfigError> {
        let is_pair = |element: &Arc<str>| {
            let number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            element.split_once(':').is_some_and(|(partition, broker)| number(partition) && number(broker))
        };
        let elements = value.elements();
        if elements.iter().all(is_pair) || elements.len() == 1 && &*elements[0] == "*" {
            return Ok(());
        }
        Err(self.invalid(&elements.join(","), "use *, or pairs of partition:broker such as 0:1,1:2"))
    }

    fn check_offset_reset(&self, text: &str) -> Result<(), ConfigError> {
        if super::OffsetReset::parse(text).is_some() {
            return Ok(());
        }
        Err(self.invalid(text, "use earliest, latest, or by_duration: and a duration such as PT1H"))
    }

    /// Builds the error for an unsupported value. `name` is the key as given, possibly with a listener prefix.
    pub(super) fn unsupported(&self, name: &str, value: &str, what: &'static str) -> ConfigError {
        let value = self.shown(value).unwrap_or_else(|| "[hidden]".to_owned());
        ConfigError::Unsupported { name: name.to_owned(), value, what }
    }

    pub(super) fn invalid(&self, value: &str, reason: &str) -> ConfigError {
        let value = self.shown(value).unwrap_or_else(|| "[hidden]".to_owned());
        ConfigError::Invalid { name: self.name.to_owned(), value, reason: reason.to_owned() }
    }
}

/// Removes duplicates and keeps the order. Kafka also drops duplicates, with a warning.
fn distinct<'a>(elements: impl Iterator<Item = &'a str>) -> Vec<Arc<str>> {
    let mut seen = SortedSet::new();
    elements.filter(|element| seen.insert(*element)).map(Arc::from).collect()
}

/// Parses a number as Java spells it, with an optional type suffix. The result is finite: an infinity counts as the
/// largest number, and NaN, which would pass every comparison with a bound, is rejected.
fn parse_double(text: &str) -> Option<f64> {
    let digits = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    let word = digits.trim_start_matches(['+', '-']);
    if word != "Infinity" && word.starts_with(|first: char| first.is_ascii_alphabetic()) {
        return None;
    }
    digits.parse::<f64>().ok().map(|number| number.clamp(f64::MIN, f64::MAX))
}

#[cfg(test)]
mod tests {
    use super::super::{Kind, Scope, Value, find, keys};

    fn error(scope: Scope, name: &str, text: &str) -> String {
        find(scope, name).unwrap().parse(text).unwrap_err().to_string()
    }

    #[test]
    fn every_default_is_a_valid_value() {
        for scope in [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics] {
            for key in keys(scope) {
                if let Some(text) = key.default {
                    let value = if text.is_empty() { key.typed(text) } else { key.parse(text) };
                    assert_eq!(value.unwrap().to_string(), text, "{}", key.name);
                }
            }
        }
    }

    #[test]
    fn errors_read_as_kafka_writes_them() {
        let topic = |name, text| error(Scope::Topic, name, text);
        assert_eq!(topic("retention.ms", "abc"), "retention.ms=abc is invalid: it is no LONG number");
        assert_eq!(topic("retention.ms", "-2"), "retention.ms=-2 is invalid: use -1 or more");
        assert_eq!(
            topic("segment.bytes", "99999999999"),
            "segment.bytes=99999999999 is invalid: it is no INT number"
        );
        assert_eq!(
            topic("compression.type", "GZIP"),
            "compression.type=GZIP is invalid: use one of uncompressed, zstd, lz4, snappy, gzip, producer"
        );
        assert_eq!(topic("preallocate", "yes"), "preallocate=yes is invalid: use true or false");
        assert_eq!(
            topic("cleanup.policy", "foo"),
            "cleanup.policy=foo is invalid: use one of compact, delete"
        );
        assert_eq!(
            topic("cleanup.policy", ",compact"),
            "cleanup.policy has an empty element; look for a stray comma"
        );
        assert_eq!(
            topic("min.cleanable.dirty.ratio", "2"),
            "min.cleanable.dirty.ratio=2.0 is invalid: use 1 or less"
        );
        assert_eq!(
            topic("compression.gzip.level", "0"),
            "compression.gzip.level=0 is invalid: use 1 to 9, or -1 for the default"
        );
        assert_eq!(
            error(Scope::Broker, "process.roles", ""),
            "process.roles is empty, but needs some of broker, controller"
        );
    }

    #[test]
    fn a_stored_value_becomes_the_nearest_valid_one() {
        for (name, stored, used) in [
            ("segment.bytes", "10000", Some("1048576")),
            ("segment.bytes", "2000000", Some("2000000")),
            ("retention.ms", "-5", Some("-1")),
            ("compression.zstd.level", "23", Some("22")),
            ("compression.gzip.level", "0", Some("1")),
            ("min.cleanable.dirty.ratio", "1.5", Some("1.0")),
            ("min.cleanable.dirty.ratio", "-Infinity", Some("0.0")),
            ("min.cleanable.dirty.ratio", "NaN", None),
            ("cleanup.policy", "compact,", Some("compact")),
            ("cleanup.policy", "shred", None),
            ("retention.ms", "soon", None),
        ] {
            let value = find(Scope::Topic, name).unwrap().parse_stored(stored);
            assert_eq!(value.map(|value| value.to_string()).as_deref(), used, "{name}={stored}");
        }
    }

    #[test]
    fn what_kafka_accepts_is_accepted() {
        let topic = |name, text: &str| find(Scope::Topic, name).unwrap().parse(text).unwrap().to_string();
        assert_eq!(topic("retention.ms", " 5 "), "5");
        assert_eq!(topic("retention.ms", "+5"), "5");
        assert_eq!(topic("preallocate", "TRUE"), "true");
        assert_eq!(topic("cleanup.policy", "compact,compact"), "compact");
        assert_eq!(topic("cleanup.policy", ""), "");
        assert_eq!(topic("cleanup.policy", "compact , delete"), "compact,delete");
        assert_eq!(topic("min.cleanable.dirty.ratio", "0.5f"), "0.5");
        assert_eq!(topic("leader.replication.throttled.replicas", "*"), "*");
        assert_eq!(topic("leader.replication.throttled.replicas", "1:2,3:4"), "1:2,3:4");
        assert_eq!(topic("internal.segment.bytes", "100"), "100");
    }

    #[test]
    fn every_double_is_finite() {
        for scope in [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics] {
            for key in keys(scope).filter(|key| key.kind == Kind::Double) {
                for text in ["NaN", "-NaNd", "nan", "Infinity", "-Infinity", "inf", "1e999", "-1e999f"] {
                    for value in [key.parse(text).ok(), key.parse_stored(text)].into_iter().flatten() {
                        assert!(matches!(value, Value::Double(number) if number.is_finite()), "{}", key.name);
                    }
                }
            }
        }
    }
}
