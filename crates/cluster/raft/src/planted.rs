//! Faults that tests plant in the machine or its shell, to see that they are found.
//!
//! Release builds leave them out.

/// A deliberate bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlantedFault {
    /// A second vote in the same epoch.
    VoteTwice,
    /// The high watermark moves over records of former epochs because a majority has them (Raft paper, figure 8).
    CommitOldEpoch,
    /// The high watermark moves as soon as the leader has the records on its own disk.
    CommitAlone,
    /// A follower sends its next Fetch before its log is durable.
    AckBeforeDurable,
    /// The shell does not write `quorum-state`.
    SkipPersist,
    /// A node that finds its log damaged continues with what is left of it, and votes as before.
    TrustDamagedLog,
}

impl PlantedFault {
    /// All planted faults.
    pub const ALL: [PlantedFault; 6] = [
        PlantedFault::VoteTwice,
        PlantedFault::CommitOldEpoch,
        PlantedFault::CommitAlone,
        PlantedFault::AckBeforeDurable,
        PlantedFault::SkipPersist,
        PlantedFault::TrustDamagedLog,
    ];
}
