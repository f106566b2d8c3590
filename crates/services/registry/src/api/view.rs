//! Renders a schema version for a response. As in Confluent's registry, the JSON members depend on the operation.

use chronik_schema::Rendering;

use super::answer_too_large;
use super::call::Call;
use crate::error::Error;
use crate::model::fields::Object;
use crate::model::{Content, name};
use crate::state::Version;

/// The members that a response has besides the content and its GUID.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) subject: bool,
    pub(super) version: bool,
    pub(super) id: bool,
    /// `ts` and `deleted`.
    pub(super) status: bool,
}

impl Shape {
    pub(super) const FULL: Shape = Shape { subject: true, version: true, id: true, status: true };
    pub(super) const BY_ID: Shape = Shape { id: false, ..Shape::FULL };
    pub(super) const BY_GUID: Shape = Shape { subject: false, version: false, ..Shape::BY_ID };
}

impl Call<'_> {
    /// Returns the text in the form that the `format` parameter asks for. An unknown form is ignored.
    pub(super) fn text(&self, version: &Version) -> Result<String, Error> {
        Ok(self.rendered(version)?.unwrap_or_else(|| version.content.text.clone()))
    }

    fn rendered(&self, version: &Version) -> Result<Option<String>, Error> {
        let rendering = match self.parameter("format").map(str::to_ascii_lowercase).as_deref() {
            Some("resolved") => Rendering::Resolved,
            Some("serialized") => Rendering::Serialized,
            Some("ignore_extensions") => Rendering::IgnoreExtensions,
            _ => return Ok(None),
        };
        Ok(self.parse(version)?.render(rendering)?)
    }

    /// Adds `bytes` to the size of the response, and fails beyond the limit. Call it for any data that one response can
    /// contain many times, if possible before copying that data.
    fn count_shown(&self, bytes: usize) -> Result<(), Error> {
        self.shown.set(self.shown.get() + bytes);
        if self.shown.get() > self.shown_max { Err(answer_too_large()) } else { Ok(()) }
    }

    /// Counts a part of the response that is not a version.
    pub(super) fn show(&self, part: Object) -> Result<Object, Error> {
        self.count_shown(part.memory()).map(|()| part)
    }

    pub(super) fn view(&self, version: &Version, shape: Shape) -> Result<Object, Error> {
        self.count_shown(version.bytes + version.content.references.len() * version.context().len())?;
        let rendered = self.rendered(version)?;
        self.count_shown(
            rendered.as_ref().map_or(0, |text| text.len().saturating_sub(version.content.text.len())),
        )?;
        let qualified =
            self.parameter("referenceFormat").filter(|form| form.eq_ignore_ascii_case("qualified"));
        let qualified = qualified.map(|_| with_qualified_references(version));
        // Where the response has an id, Confluent derives the GUID from the references as it shows them.
        let guid =
            if shape.id { qualified.as_ref().map_or(version.guid, Content::guid) } else { version.guid };
        let object = Object::default()
            .with("subject", shape.subject.then_some(&*version.subject))
            .with("version", shape.version.then_some(version.number.0))
            .with("id", shape.id.then_some(version.id.0))
            .with("guid", guid.to_string());
        Ok(qualified
            .as_ref()
            .unwrap_or(&version.content)
            .write(object)
            .with("schema", rendered)
            .with("ts", shape.status.then_some(version.timestamp_ms))
            .with("deleted", shape.status.then_some(version.is_deleted)))
    }
}

fn with_qualified_references(version: &Version) -> Content {
    let mut content = (*version.content).clone();
    for reference in &mut content.references {
        reference.subject = name::within(version.context(), &reference.subject);
    }
    content
}
