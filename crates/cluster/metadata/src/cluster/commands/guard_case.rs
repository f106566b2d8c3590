//! Refuses topic names that differ only in case, where the file system ignores case, as it does by default on macOS.
//!
//! On such a file system, `orders` and `Orders` would share partition directories and overwrite each other's records.

use chronik_types::{ErrorCode, Name, SortedMap};

use super::{CommandError, Context, METADATA_TOPIC};
use crate::cluster::InternalTopic;

/// The topic names in use during one request, keyed by lower-case form. `None` if the file system is case-sensitive.
pub(super) struct TakenNames(Option<SortedMap<String, Name>>);

impl TakenNames {
    pub(super) fn new(context: &Context<'_>) -> TakenNames {
        TakenNames(context.options.ignores_case.then(|| {
            let internal = InternalTopic::all(&context.options.file).map(|(name, _)| name);
            let reserved = internal.chain([METADATA_TOPIC]).map(Name::from);
            let names = reserved.chain(context.state.topics().map(|topic| topic.name.clone()));
            names.map(|name| (name.to_ascii_lowercase(), name)).collect()
        }))
    }

    /// Reserves the name of a new topic, or refuses it if it differs from a taken name only in case. Call this as late
    /// as possible: the name stays reserved for the rest of the request even if a later check refuses the topic.
    pub(super) fn take(&mut self, name: &Name) -> Result<(), CommandError> {
        let Some(taken) = &mut self.0 else { return Ok(()) };
        let other = taken.entry(name.to_ascii_lowercase()).or_insert_with(|| name.clone());
        if other == name {
            return Ok(());
        }
        let message = format!(
            "{name} and the topic {other} would share their folders, because the file system of the log directory \
             ignores case. Choose another name."
        );
        Err(CommandError::new(ErrorCode::InvalidTopicException, message))
    }
}
