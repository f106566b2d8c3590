//! What the registry stores, and its JSON form, which requests, responses and records share.

mod association;
mod config;
mod content;
pub(crate) mod fields;
mod id_range;
mod metadata;
pub mod name;
mod rule_set;

pub use association::{Association, AssociationKey, Lifecycle};
pub use config::{Config, Level, Mode};
pub use content::{Content, Guid, Reference, SchemaId, VersionNumber};
pub use id_range::IdRange;
pub use metadata::Metadata;
pub use rule_set::RuleSet;
