//! Parses a schema together with the schemas that it refers to, which come from the registry alone.

use std::sync::Arc;

use chronik_schema::{Checks, Dependency, Schema};
use indexmap::IndexMap;

use crate::error::{Code, Error};
use crate::model::{Content, Reference, name};
use crate::state::{RegistryState, Version};

/// Bounds on what one schema may refer to, directly or not. They bound the time to parse it.
const DEPTH_MAX: usize = 100;
const DEPENDENCIES_MAX: usize = 2000;
const DEPENDENCY_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
struct Resolved<'a> {
    /// The text for each name, in an order in which dependencies come first.
    texts: IndexMap<&'a str, &'a str>,
    bytes: usize,
}

impl RegistryState {
    /// Parses a stored version.
    ///
    /// # Errors
    /// The schema is invalid, or one of its references cannot be resolved.
    pub fn parse(&self, version: &Version) -> Result<Schema, Error> {
        self.parse_content(version.context(), &version.content, Checks::Stored)
    }

    /// Returns the length of the texts that [`RegistryState::parse`] reads.
    pub(crate) fn resolved_bytes(&self, version: &Version) -> usize {
        let mut resolved = Resolved::default();
        // Ignore an error: parsing stops at the same reference, so the count is still right.
        let _ = self.resolve(version.context(), &version.content.references, 0, &mut resolved);
        version.content.text.len() + resolved.bytes
    }

    /// Parses a schema whose references are relative to `context`.
    pub(crate) fn parse_content(
        &self,
        context: &str,
        content: &Content,
        checks: Checks,
    ) -> Result<Schema, Error> {
        let mut resolved = Resolved::default();
        self.resolve(context, &content.references, 0, &mut resolved)?;
        let dependencies: Vec<_> =
            resolved.texts.into_iter().map(|(name, text)| Dependency { name, text }).collect();
        Schema::parse(content.format, &content.text, &dependencies, checks)
            .map_err(|error| Code::InvalidSchema.with(format!("Invalid {} schema: {error}", content.format)))
    }

    /// Returns the version that a reference points to, even if it is soft-deleted.
    pub(crate) fn referenced(&self, context: &str, reference: &Reference) -> Result<&Arc<Version>, Error> {
        let Reference { name, version, .. } = reference;
        let subject = name::within(context, &reference.subject);
        self.version(&subject, *version).ok_or_else(|| {
            Code::InvalidSchema.with(format!(
                "The reference '{name}' names version {version} of subject '{subject}', which does not exist: \
                 register that schema first."
            ))
        })
    }

    fn resolve<'a>(
        &'a self,
        context: &str,
        references: &'a [Reference],
        depth: usize,
        resolved: &mut Resolved<'a>,
    ) -> Result<(), Error> {
        for reference in references {
            if resolved.texts.contains_key(&*reference.name) {
                continue;
            }
            let version = self.referenced(context, reference)?;
            // Count before recursing, so that circular references reach the size limit.
            resolved.bytes += version.content.text.len() + 32 * version.content.references.len();
            if depth == DEPTH_MAX
                || resolved.texts.len() >= DEPENDENCIES_MAX
                || resolved.bytes > DEPENDENCY_BYTES_MAX
            {
                return Err(Code::InvalidSchema.with(
                    "The references form a circle, or exceed 100 levels, 2000 schemas or 4 MiB of text.",
                ));
            }
            self.resolve(version.context(), &version.content.references, depth + 1, resolved)?;
            resolved.texts.insert(&reference.name, &version.content.text);
        }
        Ok(())
    }
}
