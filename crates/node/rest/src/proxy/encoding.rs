//! Turns the JSON of a key or a value into its bytes, with a schema from the registry if it has one.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use chronik_registry::api::Request;
use chronik_registry::framing::{Identifier, Part};
use chronik_registry::model::{SchemaId, VersionNumber, name};
use chronik_registry::{RegistryState, Version};
use chronik_schema::{Format, Json, Schema, UnknownMembers, respell_as_java};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::call::Call;
use crate::registry;
use crate::reply::Reply;

#[derive(Clone)]
pub(super) enum Encoding {
    /// The JSON is a string with the bytes in base64.
    Binary,
    /// The JSON is a string, stored as UTF-8.
    String,
    /// The JSON itself is stored.
    Json,
    Schema(Arc<Version>, Arc<Schema>),
}

/// The schema that a request asks for. If `text`, `id` and `version` are all unset, it is the subject's latest version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) format: Option<Format>,
    pub(super) subject: String,
    /// The text of a schema, which is registered under the subject if it is not there yet.
    pub(super) text: Option<String>,
    pub(super) id: Option<i64>,
    pub(super) version: Option<i64>,
}

/// Returns the name that Confluent's REST Proxy uses for a format.
pub(super) fn format_name(format: Format) -> &'static str {
    if format == Format::Json { "JSONSCHEMA" } else { format.name() }
}

pub(super) fn format_named(name: &str) -> Option<Format> {
    Format::ALL.into_iter().find(|format| format_name(*format).eq_ignore_ascii_case(name))
}

/// Returns the JSON that is stored for `data`. A key's bytes choose its partition, so its numbers are formatted as
/// Confluent's REST Proxy formats them. The numbers in a value keep all their digits.
pub(super) fn stored_json(part: Part, data: &Json) -> Cow<'_, Json> {
    let mut data = Cow::Borrowed(data);
    if part == Part::Key {
        respell_as_java(data.to_mut());
    }
    data
}

impl Encoding {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Encoding::Binary => "BINARY",
            Encoding::String => "STRING",
            Encoding::Json => "JSON",
            Encoding::Schema(_, schema) => format_name(schema.format()),
        }
    }

    pub(super) fn version(&self) -> Option<&Version> {
        if let Encoding::Schema(version, _) = self { Some(version) } else { None }
    }

    fn stores_json(&self) -> bool {
        match self {
            Encoding::Binary | Encoding::String => false,
            Encoding::Json => true,
            Encoding::Schema(_, schema) => schema.format() == Format::Json,
        }
    }

    /// Returns the bytes of `data`; `None` for a null. `message` is the position of a Protobuf message in its file.
    pub(super) fn encode(
        &self,
        part: Part,
        data: Option<&Json>,
        message: &[u32],
        unknown: UnknownMembers,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(data) = data.filter(|data| !data.is_null()) else { return Ok(None) };
        let filled = if let Encoding::Schema(_, schema) = self { schema.with_defaults(data) } else { None };
        let data = filled.as_ref().unwrap_or(data);
        let data = &*if self.stores_json() { stored_json(part, data) } else { Cow::Borrowed(data) };
        Ok(Some(match self {
            Encoding::Binary => data
                .as_str()
                .and_then(|text| STANDARD_PAD_INDIFFERENT.decode(text).ok())
                .ok_or("it must be a string in base64")?,
            Encoding::String => data.as_str().ok_or("it must be a string")?.into(),
            Encoding::Json => data.to_string().into(),
            Encoding::Schema(version, schema) => {
                let mut bytes = Vec::new();
                Identifier::Id(version.id).write(schema.format(), message, &mut bytes);
                let encoded = schema.encode_with(message, data, unknown, &mut bytes);
                encoded.map_err(|error| format!("it does not match schema {}: {error}", version.id))?;
                bytes
            }
        }))
    }
}

impl Wanted {
    /// Registers or finds the schema.
    pub(super) async fn resolve(mut self, call: &Call<'_>, part: Part) -> Result<Encoding, Reply> {
        if let Some(text) = self.text.take()
            && self.id.is_none()
        {
            self.id = Some(self.register(call, text).await?);
        }
        for is_current in [false, true] {
            let schemas = call.client.schemas(is_current).await?;
            let wanted = self.clone();
            match call.client.run(move |_| schemas.pick(|state| wanted.find(state))).await? {
                Some((version, schema)) if self.format.is_some_and(|format| format != schema.format()) => {
                    let format = format_name(schema.format());
                    return Err(Reply::error(
                        42205,
                        format!("The {}'s schema {} is {format}.", part.name(), version.id),
                    ));
                }
                Some((version, schema)) => return Ok(Encoding::Schema(version, schema)),
                None => {}
            }
        }
        let what =
            self.id.map_or_else(|| format!("in subject '{}'", self.subject), |id| format!("with id {id}"));
        Err(Reply::error(40403, format!("The {} has no schema {what}.", part.name())))
    }

    fn find<'a>(&self, state: &'a RegistryState) -> Option<&'a Arc<Version>> {
        let subject = state.unaliased(self.subject.clone());
        let Some(id) = self.id else {
            let number = self
                .version
                .map_or(Some(VersionNumber::LATEST), |number| number.try_into().ok().map(VersionNumber))?;
            return state.version(&subject, number).filter(|version| !version.is_deleted);
        };
        let id = SchemaId(id.try_into().ok()?);
        let own = state.versions(&subject).iter().rfind(|version| version.id == id);
        own.or_else(|| state.with_id(name::split(&subject).0, id).last())
    }

    async fn register(&self, call: &Call<'_>, text: String) -> Result<i64, Reply> {
        let body = Json::object([
            ("schemaType", self.format.unwrap_or(Format::Avro).name().into()),
            ("schema", text.into()),
        ]);
        let target = format!("/subjects/{}/versions", utf8_percent_encode(&self.subject, NON_ALPHANUMERIC));
        let response = registry::ask(call, Request::new("POST", &target, body.to_string().into())?).await?;
        let id = Json::parse(&response.body).ok().and_then(|answer| answer.get("id")?.as_i64());
        id.ok_or_else(|| response.into())
    }
}
