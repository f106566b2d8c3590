//! The states that decide what a log's next sync has to do ([`super::sync`]): whether it can use the journal, which
//! directories it must sync, and which kind of files wait for it.

/// How the log's next sync makes its changes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum NextSync {
    /// A journal replay could repeat every change since the last sync began, so an entry in the journal is enough.
    #[default]
    Journal,
    /// A replay could not repeat some change, so the log's own files must be synced.
    Files,
    /// There is no next sync. A write or a sync has failed, and the log is poisoned until it is opened again.
    Poisoned,
}

/// The kind of files that wait for the next sync. The value only advances, in variant order, until a job resets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DirtyFiles {
    /// No file is dirty, or only write buffers are. A write buffer needs no file descriptor.
    #[default]
    Buffers,
    /// At least one dirty file is held open.
    Open,
    /// At least one dirty file belongs to a segment that is no longer active, and so may be deleted at any time.
    OfFormerSegment,
}

/// The unsynced changes to the log's directory, and to its name in the parent directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DirState {
    /// No sync is needed beyond those that have begun.
    #[default]
    Synced,
    /// The directory has new entries.
    Changed,
    /// The next job that syncs files must sync the directory and its parent too. This alone does not make a job due.
    Deferred,
    /// Both [`DirState::Changed`] and [`DirState::Deferred`] hold.
    ChangedAndDeferred,
    /// The directory has been created since the last job began.
    New,
}

impl DirState {
    /// Whether this state makes a sync job due.
    pub(super) fn is_dirty(self) -> bool {
        match self {
            DirState::Synced | DirState::Deferred => false,
            DirState::Changed | DirState::ChangedAndDeferred | DirState::New => true,
        }
    }

    /// Returns the state after an entry was added to the directory.
    pub(super) fn changed(self) -> DirState {
        match self {
            DirState::Synced | DirState::Changed => DirState::Changed,
            DirState::Deferred | DirState::ChangedAndDeferred => DirState::ChangedAndDeferred,
            DirState::New => DirState::New,
        }
    }

    /// Returns the state after a sync of the directory and its parent was left to a later job.
    pub(super) fn deferred(self) -> DirState {
        match self {
            DirState::Synced | DirState::Deferred => DirState::Deferred,
            DirState::Changed | DirState::ChangedAndDeferred => DirState::ChangedAndDeferred,
            DirState::New => DirState::New,
        }
    }

    /// Returns the state after a journaled job has begun. A journaled job syncs no directory.
    pub(super) fn journaled(self) -> DirState {
        match self {
            DirState::Synced => DirState::Synced,
            // A replay creates a new directory again, so its sync can wait.
            DirState::Deferred | DirState::New => DirState::Deferred,
            DirState::Changed | DirState::ChangedAndDeferred => {
                unreachable!("a new file in an existing directory always forces a sync of the files")
            }
        }
    }

    /// Returns how many directories a job that syncs files must sync, counted from the log's own upwards.
    pub(super) fn dirs_to_sync(self) -> usize {
        match self {
            DirState::Synced => 0,
            DirState::Changed => 1,
            DirState::Deferred | DirState::ChangedAndDeferred | DirState::New => 2,
        }
    }
}
