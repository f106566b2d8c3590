//! A version as responses show it. Which members they have depends on the operation, as in Confluent's.

use chronik_schema::Rendering;

use super::answer_too_large;
use super::call::Call;
use crate::error::Error;
use crate::model::fields::Object;
use crate::model::{Content, name};
use crate::state::Version;

const SHOWN_BYTES_MAX: usize = 32 << 20;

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

    /// Counts a part of the response, as it is in memory. Parts that a request can multiply must be counted.
    pub(super) fn show(&self, part: Object) -> Result<Object, Error> {
        self.shown.set(self.shown.get() + part.memory());
        if self.shown.get() > SHOWN_BYTES_MAX { Err(answer_too_large()) } else { Ok(part) }
    }

    pub(super) fn view(&self, version: &Version, shape: Shape) -> Result<Object, Error> {
        let qualified =
            self.parameter("referenceFormat").filter(|form| form.eq_ignore_ascii_case("qualified"));
        let qualified = qualified.map(|_| with_qualified_references(version));
        // Where the response has an id, Confluent derives the GUID from the references as it shows them.
        let guid = qualified.as_ref().filter(|_| shape.id).map_or(version.guid, Content::guid);
        let object = Object::default()
            .with("subject", shape.subject.then_some(&*version.subject))
            .with("version", shape.version.then_some(version.number.0))
            .with("id", shape.id.then_some(version.id.0))
            .with("guid", guid.to_string());
        self.show(
            qualified
                .as_ref()
                .unwrap_or(&version.content)
                .write(object)
                .with("schema", self.rendered(version)?)
                .with("ts", shape.status.then_some(version.timestamp_ms))
                .with("deleted", shape.status.then_some(version.is_deleted)),
        )
    }
}

fn with_qualified_references(version: &Version) -> Content {
    let mut content = (*version.content).clone();
    for reference in &mut content.references {
        reference.subject = name::within(version.context(), &reference.subject);
    }
    content
}
