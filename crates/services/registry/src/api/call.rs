//! The context of one request's evaluation: its parameters, and the state including the records it has written so far.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

use chronik_schema::{Json, Schema};
use chronik_types::SortedSet;

use super::{Caller, Request, Right};
use crate::error::{Code, Error};
use crate::model::{Config, Level, Mode, SchemaId, VersionNumber, name};
use crate::record::{Key, Record};
use crate::state::{RegistryState, Version};

const SHOWN_BYTES_MAX: usize = 32 << 20;

pub(super) struct Call<'a> {
    pub(super) state: Cow<'a, RegistryState>,
    pub(super) request: &'a Request,
    pub(super) caller: Caller<'a>,
    pub(super) records: Vec<Record>,
    pub(super) warnings: Vec<String>,
    /// Whether a part of a batch was refused.
    pub(super) is_partial: bool,
    /// The rights to change something that the request has been granted, each with its topic.
    pub(super) rights_used: RefCell<SortedSet<(Right, Option<String>)>>,
    /// The bytes of the response so far.
    pub(super) shown: Cell<usize>,
    pub(super) shown_max: usize,
}

impl<'a> Call<'a> {
    pub(super) fn new(state: &'a RegistryState, request: &'a Request, caller: Caller<'a>) -> Call<'a> {
        Call {
            state: Cow::Borrowed(state),
            request,
            caller,
            records: Vec::new(),
            warnings: Vec::new(),
            is_partial: false,
            rights_used: RefCell::default(),
            shown: Cell::new(0),
            shown_max: SHOWN_BYTES_MAX,
        }
    }

    /// Adds a record to the call's output, and applies it to the call's copy of the state.
    pub(super) fn write(&mut self, record: Record) -> Result<(), Error> {
        self.check_time()?;
        self.state.to_mut().apply_own(&record, self.caller.now_ms)?;
        self.records.push(record);
        Ok(())
    }

    /// Like [`Call::write`], for a record that stores something in `scope`. Fails if the record makes the subjects of
    /// the scope's topic grow, and they then exceed their size limit.
    pub(super) fn store(&mut self, scope: &str, record: Record) -> Result<(), Error> {
        let topic = name::topic_of(scope);
        let before = self.state.bytes_of(topic);
        self.write(record)?;
        let bytes_max = self.caller.settings.topic_bytes_max;
        if self.state.bytes_of(topic) <= bytes_max.max(before) {
            return Ok(());
        }
        Err(Code::NotPermitted.with(format!(
            "The subjects of the topic '{topic}' would take more than {bytes_max} bytes. Delete old versions \
             permanently, or raise chronik.registry.max.bytes.per.topic."
        )))
    }

    /// Writes the tombstones of a key.
    pub(super) fn remove(&mut self, key: &Key) -> Result<(), Error> {
        self.state.tombstones(key).into_iter().try_for_each(|record| self.write(record))
    }

    /// Runs `step`, and rolls its records back if it fails or `keeps` is false.
    pub(super) fn attempt<T>(
        &mut self,
        keeps: bool,
        step: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let state = self.state.clone();
        let records = self.records.len();
        let result = step(self);
        if !keeps || result.is_err() {
            self.state = state;
            self.records.truncate(records);
        }
        result
    }

    /// Fails once the request's time is up. It is called before each potentially expensive step.
    pub(super) fn check_time(&self) -> Result<(), Error> {
        if !(self.caller.is_over)() {
            return Ok(());
        }
        Err(Code::Timeout.with(
            "This request takes too much work. Ask for fewer schemas, or delete old versions of the subject.",
        ))
    }

    /// Parses a stored version. Fails if the request's time is up.
    pub(super) fn parse(&self, version: &Version) -> Result<Schema, Error> {
        self.check_time()?;
        self.state.parse(version)
    }

    /// Returns the compatibility level that applies where no config sets one.
    pub(super) fn default_level(&self) -> Level {
        self.caller.settings.level.or(self.state.kept_level()).unwrap_or_default()
    }

    /// Returns the config in force, with the node's defaults for what it leaves out.
    pub(super) fn config(&self, scope: &str) -> Config {
        let mut config = Arc::unwrap_or_clone(self.state.config(scope));
        config.level.get_or_insert(self.default_level());
        config.validate_fields.get_or_insert(self.caller.settings.validates_fields);
        config.validate_new_schemas.get_or_insert(self.caller.settings.validates_new_schemas);
        config
    }

    /// Refuses a change in a scope whose mode allows none.
    pub(super) fn check_writable(&self, scope: &str) -> Result<(), Error> {
        match self.state.mode(scope) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            mode => Err(Code::NotPermitted.with(format!(
                "{} is in read-only mode ({}). PUT /mode changes that.",
                describe(scope),
                mode.name()
            ))),
        }
    }

    pub(super) fn body(&self) -> Result<Json, Error> {
        let text = str::from_utf8(self.request.body())
            .map_err(|_| Code::BadRequest.with("The body is not UTF-8."))?;
        match Json::parse(text) {
            Ok(body) if !body.is_null() => Ok(body),
            Err(error) if !text.trim().is_empty() => {
                Err(Code::BadRequest.with(format!("The body is not JSON: {error}.")))
            }
            _ => Err(Code::MissingBody.with("The request needs a JSON object as its body.")),
        }
    }

    /// Returns the value of a placeholder in the path.
    pub(super) fn argument(&self, index: usize) -> &'a str {
        self.request.arguments.get(index).map_or("", String::as_str)
    }

    /// Places a subject or a prefix in the context that the path selects, if any.
    pub(super) fn qualified(&self, subject: &str) -> String {
        name::within(self.request.context.as_deref().unwrap_or(name::DEFAULT_CONTEXT), subject)
    }

    /// Returns the subject or context in the path, without following an alias.
    pub(super) fn scope(&self) -> String {
        name::canonical(&self.qualified(self.argument(0)))
    }

    /// Returns the subject in the path, or the one that it is an alias of.
    pub(super) fn subject(&self) -> String {
        self.state.unaliased(self.scope())
    }

    /// Returns the version that follows the subject in the path.
    pub(super) fn version_number(&self) -> Result<VersionNumber, Error> {
        match self.argument(1).trim() {
            latest if latest.eq_ignore_ascii_case("latest") => Ok(VersionNumber::LATEST),
            text => {
                text.parse().ok().filter(|number| *number > 0 || *number == -1).map(VersionNumber).ok_or_else(
                    || {
                        Code::InvalidVersion
                            .with(format!("'{text}' is no version: use a number from 1 up, or 'latest'."))
                    },
                )
            }
        }
    }

    pub(super) fn id(&self) -> Result<SchemaId, Error> {
        number("The id", self.argument(0)).map(SchemaId)
    }

    /// Returns every value of a query parameter.
    pub(super) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.request.query.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn parameter(&self, name: &'static str) -> Option<&'a str> {
        self.parameters(name).next()
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the items that `offset` and `limit` select, and at most `max`.
    pub(super) fn page<I: Iterator>(&self, items: I, max: usize) -> Result<Vec<I::Item>, Error> {
        let count =
            |name| self.parameter(name).map_or(Ok(0), |text| number(name, text).map(|n| n.max(0) as usize));
        let limit = Some(count("limit")?).filter(|limit| *limit > 0).map_or(max, |limit| limit.min(max));
        Ok(items.skip(count("offset")?).take(limit).collect())
    }
}

/// Parses a number in the path or the query. As in Confluent's registry, a malformed number is an unknown path.
fn number(what: &str, text: &str) -> Result<i32, Error> {
    text.parse().map_err(|_| Code::NoSuchPath.with(format!("{what} must be a number, not '{text}'.")))
}

/// Names a subject or a context at the start of a sentence.
pub(super) fn describe(scope: &str) -> String {
    match name::split(scope) {
        (name::DEFAULT_CONTEXT, "") => "The default context".to_owned(),
        (context, "") => format!("Context '{context}'"),
        _ => format!("Subject '{scope}'"),
    }
}
