//! `chronik.topic.rules`: limits on how clients may create and alter topics. The rules replace Kafka's policy plugins
//! (KIP-108, KIP-133).
//!
//! ```text
//! rules     = rule {";" rule}
//! rule      = NAME ":" condition {condition} {["except"] ("on" PATTERN... | "for" USER...)}
//! condition = "name=" PATTERN | subject ("<=" | ">=") NUMBER | subject "=" VALUE {"|" VALUE} | total "<=" NUMBER
//! subject   = "partitions" | "replicas" | a topic's key
//! total     = "total.partitions" | "total.retention.bytes"
//! ```
//!
//! Only the values that a request changes are checked. So a topic that already breaks a new rule can still be managed.

mod retention;
mod totals;

use std::iter;
use std::sync::Arc;

use parking_lot::Mutex;
use regex::Regex;

use super::java_regex::Translation;
use super::synonyms::effective;
use super::tier::topic_rules::FOLLOWS_TOTAL;
use super::{
    ConfigError, Key, Kind, Layers, Lookup, Resource, Schedule, Scope, TableMode, Validation, Value, find,
};
pub use retention::RetentionBounds;
use totals::Total;
pub use totals::{Footprint, Totals};

/// The broker key that holds the rules.
pub(super) const RULES: &str = "chronik.topic.rules";

/// The rules for topics.
#[derive(Clone, Debug, Default)]
pub struct TopicPolicy {
    rules: Arc<[Rule]>,
}

/// A cache of the last parsed text and its rules. Every change of a topic needs the rules, and their patterns are slow
/// to compile.
static PARSED: Mutex<Option<(String, TopicPolicy)>> = Mutex::new(None);

/// What a request would do to a topic.
#[derive(Clone, Copy)]
pub enum TopicChange<'a> {
    /// Create the topic.
    Create { partitions: usize, replicas: usize, overrides: &'a dyn Lookup },
    /// Give the topic this number of partitions.
    Partitions(usize),
    /// Give a partition this number of replicas.
    Replicas(usize),
    /// Change the topic's overrides.
    Settings { before: &'a dyn Lookup, after: &'a dyn Lookup },
}

#[derive(Debug, Default)]
struct Rule {
    name: String,
    conditions: Vec<Condition>,
    totals: Vec<Total>,
    /// The topics and principals to which the rule applies. An empty list selects all.
    only: Selection,
    except: Selection,
}

#[derive(Debug, Default)]
struct Selection {
    topics: Vec<Regex>,
    principals: Vec<String>,
}

#[derive(Debug)]
struct Condition {
    /// The condition as the operator wrote it.
    text: String,
    subject: Subject,
    test: Test,
}

#[derive(Clone, Copy, Debug)]
enum Subject {
    Name,
    Partitions,
    Replicas,
    Setting(&'static Key),
}

#[derive(Debug)]
enum Test {
    Matches(Regex),
    AtLeast(f64),
    AtMost(f64),
    /// The allowed values, normalized by [`comparable`].
    OneOf(Vec<String>),
}

impl TopicPolicy {
    /// Returns the cluster's rules, or else those of the file. Stored text that does not parse counts as absent.
    pub fn resolve(layers: &Layers<'_>) -> TopicPolicy {
        let mut texts = [layers.cluster, layers.file].into_iter().filter_map(|layer| layer.get(RULES));
        texts.find_map(|text| TopicPolicy::parse(text).ok()).unwrap_or_default()
    }

    pub(super) fn parse(text: &str) -> Result<TopicPolicy, ConfigError> {
        if let Some((_, policy)) = PARSED.lock().as_ref().filter(|(parsed, _)| parsed == text) {
            return Ok(policy.clone());
        }
        let mut rules: Vec<Rule> = Vec::new();
        for text in text.split(';').map(str::trim).filter(|text| !text.is_empty()) {
            let invalid = |why| ConfigError::Conflict(format!("{RULES} has an invalid rule `{text}`: {why}"));
            let rule = Rule::parse(text).map_err(invalid)?;
            if rules.iter().any(|other| other.name == rule.name) {
                return Err(invalid("another rule has the same name".to_owned()));
            }
            rules.push(rule);
        }
        let policy = TopicPolicy { rules: rules.into() };
        *PARSED.lock() = Some((text.to_owned(), policy.clone()));
        Ok(policy)
    }

    /// Checks a change requested by `principal`, such as `User:alice`. `layers` supplies the defaults of settings.
    ///
    /// # Errors
    /// The change breaks a rule. The message describes the first violation.
    pub fn check(
        &self,
        topic: &str,
        principal: Option<&str>,
        change: TopicChange<'_>,
        layers: &Layers<'_>,
    ) -> Result<(), String> {
        for rule in self.rules.iter().filter(|rule| rule.holds_for(topic, principal)) {
            for condition in &rule.conditions {
                let value = condition.subject.new_value(topic, change, layers);
                if let Some(value) = value.filter(|value| !condition.allows(value)) {
                    return Err(format!(
                        "Topic {topic} would break the rule `{}`, which requires {}, with {}={value}.",
                        rule.name,
                        condition.text,
                        condition.subject.word()
                    ));
                }
            }
            let bounds = rule.conditions.iter().filter_map(|it| Some((it.text.clone(), it.upper_bound()?)));
            let totals = rule
                .total_bytes()
                .map(|most| (format!("total.retention.bytes<={most}"), ("retention.bytes", most)));
            for (text, bound) in bounds.chain(totals) {
                if let Some(evasion) = retention::evasion(bound, change, layers) {
                    let name = &rule.name;
                    return Err(format!(
                        "Topic {topic} would evade the rule `{name}`, which requires {text}, {evasion}."
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, String> {
        let (name, rest) = text.split_once(':').unwrap_or_default();
        let name = name.trim();
        if name.is_empty() || !name.chars().all(|letter| letter.is_alphanumeric() || "-_.".contains(letter)) {
            return Err("begin it with a name and a colon, as in `small: partitions<=12`".to_owned());
        }
        let mut rule = Rule { name: name.to_owned(), ..Rule::default() };
        let mut words = words(rest)?.into_iter().peekable();
        let is_operand = |word: &&str| !matches!(*word, "on" | "for" | "except");
        while let Some(word) = words.next_if(is_operand) {
            match Total::parse(word)? {
                Some(total) => rule.totals.push(total),
                None => rule.conditions.push(Condition::parse(word)?),
            }
        }
        if rule.conditions.is_empty() && rule.totals.is_empty() {
            return Err("a condition such as partitions<=12 must follow the name".to_owned());
        }
        while let Some(word) = words.next() {
            let (selection, keyword) = if word == "except" {
                (&mut rule.except, words.next())
            } else {
                (&mut rule.only, Some(word))
            };
            let operands: Vec<&str> = iter::from_fn(|| words.next_if(is_operand)).collect();
            selection.add(keyword, &operands)?;
        }
        Ok(rule)
    }

    fn holds_for(&self, topic: &str, principal: Option<&str>) -> bool {
        let has_user =
            |selection: &Selection| selection.principals.iter().any(|one| Some(&**one) == principal);
        (self.only.principals.is_empty() || has_user(&self.only))
            && !has_user(&self.except)
            && self.selects(topic)
    }

    /// Whether the rule selects this topic, regardless of the principal.
    fn selects(&self, topic: &str) -> bool {
        let has_topic =
            |selection: &Selection| selection.topics.iter().any(|pattern| pattern.is_match(topic));
        (self.only.topics.is_empty() || has_topic(&self.only)) && !has_topic(&self.except)
    }
}

impl Selection {
    fn add(&mut self, keyword: Option<&str>, operands: &[&str]) -> Result<(), String> {
        if !matches!(keyword, Some("on" | "for")) || operands.is_empty() {
            return Err("write `on PATTERN`, `for USER`, `except on PATTERN` or `except for USER`".to_owned());
        }
        for &operand in operands {
            // A misplaced condition or a comma-separated list would silently select nothing, so both are rejected.
            if Condition::parse(operand).is_ok() || matches!(Total::parse(operand), Ok(Some(_))) {
                return Err(format!("put the condition {operand} before `on` and `for`"));
            }
            if operand.ends_with(',') || operand.contains(',') && !operand.contains(['=', '{']) {
                return Err(format!("separate {operand} by spaces, not by commas"));
            }
            match keyword {
                Some("on") => self.topics.push(pattern(operand)?),
                _ if operand.contains(':') => self.principals.push(operand.to_owned()),
                _ => self.principals.push(format!("User:{operand}")),
            }
        }
        Ok(())
    }
}

impl Condition {
    fn parse(text: &str) -> Result<Condition, String> {
        let Some((left, operand)) = text.split_once('=') else {
            return Err(format!("{text} is no condition; use <=, >= or = without spaces, as in replicas>=3"));
        };
        let word = left.strip_suffix(['<', '>']).unwrap_or(left);
        let subject = Subject::parse(word)?;
        let number = || {
            let number = operand.parse::<f64>().ok().filter(|number| number.is_finite());
            number.map(|number| subject.amount(number)).ok_or_else(|| format!("`{operand}` is no number"))
        };
        let test = match (subject, &left[word.len()..]) {
            (Subject::Name, "") => Test::Matches(pattern(operand)?),
            (_, "") => {
                Test::OneOf(operand.split('|').map(|one| subject.choice(one)).collect::<Result<_, _>>()?)
            }
            _ if !subject.is_number() => return Err(format!("{word} is no number, so only = works on it")),
            (_, "<") => Test::AtMost(number()?),
            _ => Test::AtLeast(number()?),
        };
        Ok(Condition { text: text.to_owned(), subject, test })
    }

    /// If the condition puts an upper bound on a setting, returns the setting's name and that bound.
    fn upper_bound(&self) -> Option<(&'static str, u64)> {
        let Subject::Setting(key) = self.subject else { return None };
        let most = match &self.test {
            Test::AtMost(most) => most.is_finite().then_some(*most as u64)?,
            Test::OneOf(choices) => {
                choices.iter().try_fold(0, |most, one| Some(one.parse::<u64>().ok()?.max(most)))?
            }
            Test::Matches(_) | Test::AtLeast(_) => return None,
        };
        Some((key.name, most))
    }

    fn allows(&self, value: &Value) -> bool {
        let amount = match value {
            Value::Double(number) => Some(*number),
            other => other.as_integer().map(|number| self.subject.amount(number as f64)),
        };
        match &self.test {
            Test::Matches(pattern) => pattern.is_match(&value.to_string()),
            Test::AtLeast(least) => amount.is_some_and(|amount| amount >= *least),
            Test::AtMost(most) => amount.is_some_and(|amount| amount <= *most),
            Test::OneOf(choices) => choices.contains(&comparable(value)),
        }
    }
}

impl Subject {
    fn parse(word: &str) -> Result<Subject, String> {
        let mut fixed = [Subject::Name, Subject::Partitions, Subject::Replicas].into_iter();
        let found = fixed.find(|one| one.word() == word).or(find(Scope::Topic, word).map(Subject::Setting));
        found.ok_or_else(|| {
            format!(
                "{}; a condition must test a topic setting, or name, partitions or replicas",
                super::alter::unknown(Resource::Topic, word)
            )
        })
    }

    fn word(self) -> &'static str {
        match self {
            Subject::Name => "name",
            Subject::Partitions => "partitions",
            Subject::Replicas => "replicas",
            Subject::Setting(key) => key.name,
        }
    }

    fn is_number(self) -> bool {
        match self {
            Subject::Name => false,
            Subject::Partitions | Subject::Replicas => true,
            Subject::Setting(key) => matches!(key.kind, Kind::Short | Kind::Int | Kind::Long | Kind::Double),
        }
    }

    /// Returns the number to compare with a bound. A negative value of a 64-bit topic setting (a time or a size) means
    /// no limit, and counts as infinity.
    fn amount(self, number: f64) -> f64 {
        let is_limit = matches!(self, Subject::Setting(key) if key.kind == Kind::Long);
        if number < 0.0 && is_limit { f64::INFINITY } else { number }
    }

    /// Parses one of the values after `=`.
    fn choice(self, text: &str) -> Result<String, String> {
        let value = match self {
            Subject::Setting(key) => key.parse(text).map_err(|error| error.to_string())?,
            _ => Value::Long(text.parse().map_err(|_| format!("`{text}` is no number"))?),
        };
        Ok(comparable(&value))
    }

    /// Returns the value that `change` gives this subject, or `None` if the subject is unchanged.
    fn new_value(self, topic: &str, change: TopicChange<'_>, layers: &Layers<'_>) -> Option<Value> {
        match (self, change) {
            (Subject::Name, TopicChange::Create { .. }) => Some(Value::Text(topic.into())),
            (
                Subject::Partitions,
                TopicChange::Create { partitions: count, .. } | TopicChange::Partitions(count),
            )
            | (
                Subject::Replicas,
                TopicChange::Create { replicas: count, .. } | TopicChange::Replicas(count),
            ) => Some(Value::Long(count as i64)),
            (Subject::Setting(key), TopicChange::Create { overrides, .. }) => {
                in_force(key.name, overrides, layers)
            }
            (Subject::Setting(key), TopicChange::Settings { before, after }) => {
                let before = in_force(key.name, before, layers).as_ref().map(comparable);
                in_force(key.name, after, layers).filter(|after| Some(comparable(after)) != before)
            }
            _ => None,
        }
    }
}

/// Returns the effective value of a topic key, following aliases and references to other keys. The defaults of
/// `chronik.table.*` and `chronik.schedule.*` count only if the topic has a table or is a schedule.
fn in_force(name: &str, overrides: &dyn Lookup, layers: &Layers<'_>) -> Option<Value> {
    let of = |name: &str| effective(Scope::Topic, name, overrides, layers);
    let is_unused = name.starts_with("chronik.table.") && TableMode::of(overrides).is_none()
        || name.starts_with("chronik.schedule.") && Schedule::target_in(overrides).is_none();
    if is_unused && overrides.get(name).is_none() {
        return None;
    }
    let value = Validation::by_alias(name, overrides).or_else(|| of(name));
    if let Some(unit) = name.strip_prefix("remote.copy.lag.")
        && value == Some(Value::Long(-1))
    {
        return in_force(&format!("local.retention.{unit}"), overrides, layers);
    }
    match name.strip_prefix("local.") {
        Some(total) if value.as_ref().and_then(Value::as_integer) == Some(FOLLOWS_TOTAL) => of(total),
        None if name == "segment.bytes" => of("internal.segment.bytes").or(value),
        _ => value,
    }
}

/// Formats a value so that equal values give equal strings. Lists are sorted, because their order has no meaning.
fn comparable(value: &Value) -> String {
    let Value::List(elements) = value else { return value.to_string() };
    let mut sorted = elements.clone();
    sorted.sort_unstable();
    sorted.join(",")
}

fn pattern(java: &str) -> Result<Regex, String> {
    let whole = Translation::of(java).and_then(|translation| translation.whole());
    whole.map_err(|why| format!("{java} is no regular expression that can be used ({why})"))
}

/// Splits a text at white space, except between double quotes.
fn words(text: &str) -> Result<Vec<&str>, String> {
    if !text.matches('"').count().is_multiple_of(2) {
        return Err("a closing quote is missing".to_owned());
    }
    let mut words = Vec::new();
    for (part, is_quoted) in text.split('"').zip([false, true].into_iter().cycle()) {
        if is_quoted {
            words.push(part);
        } else {
            words.extend(part.split_whitespace());
        }
    }
    Ok(words)
}
