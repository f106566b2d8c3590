//! Deliberate bugs that the simulation switches on, to check that it detects them.
//!
//! The code asks with [`planted!`](crate::planted!) at the place of the bug. A simulation runs all of its nodes in one
//! thread, so the switch belongs to the thread. Without debug assertions the answer is the constant `false`, and the
//! compiler removes the bug.

use std::cell::Cell;

thread_local! {
    static PLANTED: Cell<Option<PlantedFault>> = const { Cell::new(None) };
}

/// Whether the [`PlantedFault`] of this name is switched on.
#[macro_export]
macro_rules! planted {
    ($fault:ident) => {
        cfg!(debug_assertions) && $crate::planted::current() == Some($crate::planted::PlantedFault::$fault)
    };
}

/// Returns the fault that is switched on in this thread.
pub fn current() -> Option<PlantedFault> {
    PLANTED.get()
}

/// Calls `run` with `fault` switched on in this thread.
pub fn with<T>(fault: Option<PlantedFault>, run: impl FnOnce() -> T) -> T {
    struct Restore(Option<PlantedFault>);

    impl Drop for Restore {
        fn drop(&mut self) {
            PLANTED.set(self.0);
        }
    }

    let _restore = Restore(PLANTED.replace(fault));
    run()
}

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A deliberate bug.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum PlantedFault {
            $($(#[$doc])* $name,)*
        }

        impl PlantedFault {
            /// All planted faults.
            pub const ALL: &[PlantedFault] = &[$(PlantedFault::$name,)*];
        }
    };
}

faults! {
    /// A voter grants a second vote in the same epoch.
    VoteTwice,
    /// The quorum's high watermark moves over records of former epochs because a majority has them (Raft paper, figure
    /// 8).
    CommitOldEpoch,
    /// The quorum's high watermark moves as soon as the leader has the records on its own disk.
    CommitAlone,
    /// A voter sends its next Fetch before its metadata log is durable.
    AckBeforeDurable,
    /// `quorum-state` is not written.
    SkipPersist,
    /// A log that lost durable data is truncated, and its node votes and leads as before.
    TrustDamagedLog,
    /// The journal is removed at start instead of being replayed.
    SkipJournalReplay,
    /// The durable offset is the log's end when a sync finishes, and not when it began.
    DurableAtFinish,
    /// A log's sync skips its directory, so that a crash may lose the directory entry of a new segment.
    SkipFolderSync,
    /// The journal drops its entries without syncing the logs that they cover.
    DropEntriesUnsynced,
    /// The journal's entries stay valid when their log is truncated or deleted.
    SkipCancellation,
    /// A log keeps its former segment open until something is appended to the new one.
    KeepRolledSegmentOpen,
    /// A follower keeps waiting for a queued truncation that an earlier one has made obsolete.
    AwaitObsoleteTruncation,
    /// A broker that crashed says that it has lost nothing, although it synced late or its journal is damaged.
    ClaimNothingLost,
    /// A killed broker whose disk shows no loss is elected without a comparison with the other eligible replicas.
    TrustKilledReplica,
    /// A broker that may have lost records is not marked as unverified.
    TrustCrashedReplica,
    /// A lost broker is fenced without asking which of the others are alive.
    SkipRollCall,
    /// The controller does not record the replicas that were last in sync.
    ForgetLastInSync,
    /// The last leader, or in an unclean election the first replica, is elected without a comparison, as in Kafka.
    ElectWithoutComparison,
    /// A comparison of logs does not wait for the replicas that are missing.
    CompareWithoutWaiting,
    /// Replicas whose disks show no loss wait for the one that Kafka would elect.
    AwaitKafkasChoice,
    /// Logs are ranked by the epoch of their last batch (Raft paper, figure 8).
    RankByLastBatch,
    /// Nodes assume that each other's metadata logs have the same history, and forget at a restart what is committed.
    MixHistories,
    /// A batch's sequence number is checked although the previous batch has just been refused.
    JudgeBatchAfterRefusal,
    /// A leader that has just taken over reports a gap in a producer's sequence.
    JudgeGapAtNewLeader,
    /// A leader that may have been replaced reports a gap in a producer's sequence.
    JudgeGapAtReplacedLeader,
    /// A new leader remembers only five batches of a producer, including those of earlier leaders.
    ForgetInheritedBatches,
    /// A leader that may have been replaced acknowledges records that no follower has.
    AcknowledgeInDoubt,
    /// A leader that wakes from a pause trusts the controller on its own node, although that controller has been
    /// replaced too.
    TrustWokenController,
    /// A follower confirms records that it has only received, before they are durable.
    ConfirmReceived,
    /// A leader counts the records that it has sent ahead as confirmed.
    CommitSent,
    /// A leader measures a streaming follower's lag by the follower's previous request, so the follower never counts as
    /// caught up.
    LagByLastRequest,
    /// A planned change of leader does not wait for the records that were acknowledged with acks=1.
    SkipHandover,
    /// A replica whose log directory is missing starts again empty, although it was the only copy.
    RecreateMissingLogs,
    /// A follower refuses a batch that begins before the start of its empty log.
    RefuseStraddlingBatch,
    /// A follower keeps its old records, although its leader has compacted what it missed.
    KeepStaleRecords,
    /// A follower that has missed compacted records discards its log before it copies the leader's.
    DiscardBeforeCopying,
    /// Only a node's death is detected: not a disk that hangs or is slow, a stopped process, or an unreachable broker.
    IgnoreGrayFailures,
    /// A broker with a full disk stays an in-sync replica and a leader.
    KeepFullReplicas,
    /// Every node proposes partition metadata when it sees any leader, and continues with its own state when that is
    /// refused.
    FollowersPropose,
    /// A new follower truncates to its own high watermark instead of the point of divergence (the bug that KIP-101
    /// fixed).
    TruncateToHighWatermark,
    /// A partition leader keeps serving a follower whose log has diverged.
    IgnoreDivergence,
    /// A partition's high watermark moves as soon as the leader has the records on its own disk.
    HighWatermarkAlone,
    /// A partition's high watermark ignores replicas that the leader has proposed to remove from the ISR, before the
    /// controller has agreed.
    TrustProposedIsr,
    /// A replica may join the ISR without having caught up.
    JoinIsrUnchecked,
    /// A member of the consumer protocol gets its target assignment before other members have revoked those partitions.
    GiveBeforeRevoked,
    /// A classic group member may commit offsets with a stale generation.
    TakeStaleCommits,
    /// A fenced instance of a static member may commit offsets.
    TakeFencedCommits,
    /// A coordinator responds before its changes are committed.
    AnswerUncommitted,
    /// A new coordinator loads its log only up to the high watermark that it knows.
    LoadCommitted,
    /// A share coordinator stores the start offset of a write, but not its state batches.
    DropShareBatches,
    /// A transaction counts as complete after its markers were sent once, whether they arrived or not.
    SendMarkersOnce,
    /// A group coordinator treats abort markers as commits when it loads its log.
    ReplayAbortAsCommit,
    /// A partition leader does not verify that a batch of the older transaction protocol belongs to an open
    /// transaction.
    SkipVerification,
    /// An offset expires although an open transaction is about to replace it.
    ExpirePendingOffsets,
    /// A share partition finishes a record before its dead letter is durable.
    FinishBeforeDeadLetter,
    /// A share partition answers an acknowledgement before its state is durable.
    AcknowledgeBeforeDurable,
    /// A share partition delivers a record that another member holds.
    DeliverTwice,
    /// A share partition delivers a record again after half of its pause.
    RetryEarly,
    /// A share partition's new leader ignores the stored pauses.
    ForgetPauses,
    /// A share partition delivers a key's next record while the one before is paused.
    OvertakePausedRecord,
    /// A share partition's new leader immediately delivers keys that members may still hold from the former leader.
    ForgetHeldKeys,
    /// A share fetch that is throttled acquires records and does not send them, as in Kafka.
    SpendAttemptWhenThrottled,
    /// Whatever was uploaded once counts as remote, even after switching tiering off has deleted it, as in Kafka.
    TrustUploadedOffset,
    /// Only a partition's leader deletes the remote segments of a deleted topic, as in Kafka.
    KeepLeaderlessObjects,
    /// The search for the largest timestamp ignores remote segments (KAFKA-17552).
    ForgetRemoteTimestamps,
    /// A fetch from a missing object is answered with UNKNOWN_SERVER_ERROR, as in Kafka.
    HideMissingObjects,
    /// Retention by size counts a segment twice if it is both local and remote (KAFKA-20732).
    CountUploadedTwice,
    /// An empty replica copies all that its leader has on disk, although most of it is uploaded, as in Kafka.
    CopyUploadedRecords,
    /// A tiered log starts at its first local segment after a restart.
    StartAtLocalSegments,
    /// Local retention deletes a segment whose upload has only begun.
    DeleteBeforeUploaded,
    /// The quorum's reserve files have the names of partitions, and a log that cannot be created fails its directory.
    NameReserveLikePartitions,
    /// After `flush.messages` is lowered to 1, a follower waits for a sync that nothing starts.
    WaitForUnscheduledSync,
    /// A dead letter that is too large is tried again as it is, instead of compressed or without its copy.
    RetryOversizedDeadLetter,
    /// Brokers save nothing of the schema registry, so a restore loses the schemas without noticing it.
    RestoreWithoutSchemas,
    /// Tiering is switched off without asking the replicas, so the files of any of them decide where the log starts.
    UntierFromOwnFiles,
    /// The controller treats `__remote_log_metadata` as an ordinary topic: the topic can be deleted, and its retention
    /// is not pinned.
    ExposeCatalog,
    /// A share partition keeps its state for records that an unclean election has lost, as in Kafka.
    KeepSharePositionAfterDivergence,
    /// An ACL for all topics or for a prefix allows changing the internal topics, as in Kafka.
    TrustWildcardOnInternalTopics,
    /// A schedule's new leader sends the last round again under a producer id of its own.
    RepeatScheduledRound,
    /// A schedule's new leader assumes that the last round was delivered.
    SkipScheduledRound,
    /// A schedule delivers the records of aborted transactions.
    ScheduleAbortedRecords,
    /// A schedule lets retention delete its pending records.
    ExpirePendingRecords,
    /// A schedule looks for the record that an id replaces only in memory.
    ReplaceOnlyInMemory,
    /// A schedule delivers records up to a second before they are due.
    DeliverScheduledEarly,
    /// A failback ends although a partition's leader has not yet learned of it.
    EndFailbackEarly,
    /// A mirror resumes at the end of its log without checking that the source still has its last batch, or its last
    /// epoch.
    SkipAnchor,
    /// A mirror truncates its log wherever the source's differs, without being asked to.
    TruncateMirrorUnasked,
    /// A mirror keeps copying a topic that was deleted and re-created at the source.
    FollowRecreatedTopic,
    /// The leader of a mirrored partition starts its own epoch in the log.
    StartEpochInMirror,
    /// A mirrored partition's leader epoch is not raised above the source's.
    KeepLowLeaderEpoch,
    /// A mirroring cluster keeps allocating producer ids from 0, as its source does.
    KeepProducerIds,
    /// The source's open transactions stay open after a mirror has stopped.
    KeepMirroredTransactions,
    /// A forwarded batch is acknowledged as soon as the source has it.
    AcknowledgeForwardedEarly,
    /// A group's offsets are copied before the records that they refer to.
    CopyOffsetsAhead,
    /// A copy that begins after offset 0 does not fill the gap before its first batch.
    LeaveGapUnfilled,
    /// A mirror continues across compacted records, however long it has been behind.
    IgnoreCompactedGaps,
    /// A topic that is mirrored again gets the id of its deleted copy.
    ReuseDeletedTopicId,
    /// A transaction's markers are written to a mirrored partition.
    WriteMarkersToMirror,
    /// DeleteRecords trims a mirrored partition.
    DeleteMirroredRecords,
    /// A cut-over does not make the source refuse its producers.
    CutOverUnfenced,
    /// A mirror reports a lag of 0 once the source has answered, however much it has not copied.
    UnderstateLag,
    /// A search uses the filters of records that the log has lost since.
    TrustKeyFilters,
    /// A table gets the records of aborted transactions.
    TableAbortedRecords,
    /// Retention and compaction do not wait for a table.
    ExpireAheadOfTable,
    /// A table's committer assumes that a commit succeeded although its catalog has not confirmed it.
    AssumeTableCommit,
    /// A table's committer deletes the files of commits that are not yet decided.
    SweepUndecidedFiles,
    /// An upsert table looks for the row that a record replaces only among those of the same commit.
    KeepReplacedRows,
    /// A merge of a table's files ignores their position deletes.
    MergeWithoutDeletes,
    /// A table's decimal column accepts a value with more decimal places than its scale, and truncates it.
    KeepColumnScale,
    /// A table's committer does not check what it reads from the store against its checksums.
    TrustTableFiles,
    /// A table resumes at its next offset without checking that the log still has the table's last epoch.
    SkipTableDivergence,
    /// Automatic balancing replaces a broker's replicas as soon as the broker is down.
    HealAtOnce,
    /// Automatic balancing ignores `chronik.balance.exclude`.
    MoveExcludedTopics,
    /// A recovery elects a tiered log without comparing it with the bucket.
    RecoverWithoutBucket,
    /// Deleters get their permits while a recovery is unconfirmed.
    TrustRecoveredMetadata,
    /// A table resumes from the state recorded in `__tables`, although the store has a newer one.
    KeepStaleTable,
    /// New state gets its timestamp from the earlier of the node's clock and the cluster's median clock, instead of the
    /// later, and a transaction times out by that timestamp.
    DateByEarlierClock,
    /// Things expire by the node's own clock, however far it is ahead.
    ExpireByOwnClock,
}
