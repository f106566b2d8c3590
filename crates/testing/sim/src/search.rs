//! Tests the simulation itself: each planted fault in [`SEARCHES`] must be detected by some seed of its scenario.
//!
//! Which seed detects it shifts with almost every code change, so the search may need many. It therefore runs as
//! `chronik-sim --find-planted`, not in `cargo test`. It needs a build with debug assertions.

use chronik_types::marks::{self, Mark};
use chronik_types::planted::{self, PlantedFault};

use crate::scenarios::{self, Outcome, Scenario};

/// How many seeds are tried for each fault.
pub const SEEDS_MAX: u64 = 300;

/// Builds a scenario that runs a fixed operator script, for a fault that random steps would rarely trigger.
macro_rules! script {
    ($name:literal) => {
        |world, _| {
            let text = include_str!(concat!("../tests/scripts/", $name, ".txt"));
            Ok(Vec::from_iter(scenarios::operator::run_script(world, text).violation))
        }
    };
}

/// Each fault, the scenario that detects it, and text that the violation must contain. Choose a scenario that detects
/// the fault in roughly 2% of its seeds or more. A test checks that no fault is left out.
pub const SEARCHES: &[(PlantedFault, Scenario, &str)] = &[
    (PlantedFault::FollowersPropose, scenarios::cluster::run, "Failed to propose"),
    (PlantedFault::SkipPersist, scenarios::cluster::run, "epochs go up"),
    (PlantedFault::CommitAlone, scenarios::cluster::run, "a majority has it"),
    (PlantedFault::AckBeforeDurable, scenarios::cluster::run, "a majority has it"),
    (PlantedFault::CommitOldEpoch, scenarios::cluster::run, "commits its own epoch"),
    (PlantedFault::TruncateToHighWatermark, scenarios::cluster::run, "replicas_agree"),
    (PlantedFault::HighWatermarkAlone, scenarios::cluster::run, "replicas_agree"),
    (PlantedFault::JoinIsrUnchecked, scenarios::cluster::run, "is in sync with"),
    (PlantedFault::IgnoreDivergence, scenarios::cluster::run, "other bytes"),
    (PlantedFault::TrustProposedIsr, scenarios::races::unconfirmed_isr_shrink, "replicas_agree"),
    (
        PlantedFault::AwaitObsoleteTruncation,
        scenarios::races::new_epoch_during_truncation,
        "never in sync again",
    ),
    (PlantedFault::ConfirmReceived, scenarios::distance::run, "replicas_agree"),
    (PlantedFault::CommitSent, scenarios::distance::run, "replicas_agree"),
    (PlantedFault::LagByLastRequest, scenarios::distance::run, "has left the ISR"),
    (PlantedFault::DurableAtFinish, scenarios::single_node::run, ""),
    (PlantedFault::SkipFolderSync, scenarios::single_node::run, ""),
    (PlantedFault::DropEntriesUnsynced, scenarios::single_node::run, ""),
    (PlantedFault::SkipCancellation, scenarios::races::power_loss_after_truncation, ""),
    (PlantedFault::KeepRolledSegmentOpen, scenarios::deletion::run, "space is freed"),
    (PlantedFault::SendMarkersOnce, scenarios::transactions::run, "no rest"),
    (PlantedFault::ReplayAbortAsCommit, scenarios::transactions::run, "copied once"),
    (PlantedFault::SkipVerification, scenarios::transactions::run, "all or nothing"),
    (PlantedFault::ExpirePendingOffsets, scenarios::transactions::run, "expiry"),
    (PlantedFault::GiveBeforeRevoked, scenarios::groups::run, "one owner"),
    (PlantedFault::TakeStaleCommits, scenarios::groups::run, "commits stay"),
    (PlantedFault::AnswerUncommitted, scenarios::groups::run, "commits stay"),
    (PlantedFault::LoadCommitted, scenarios::groups::run, "was acknowledged"),
    (PlantedFault::TakeFencedCommits, scenarios::groups::run, "was taken in generation"),
    (PlantedFault::DeliverTwice, scenarios::share::run, "one holder"),
    (PlantedFault::AcknowledgeBeforeDurable, scenarios::share::run, "acknowledged stays"),
    (PlantedFault::DropShareBatches, scenarios::share::run, "acknowledged stays"),
    (PlantedFault::SpendAttemptWhenThrottled, scenarios::share::run, "attempts are counted"),
    (PlantedFault::FinishBeforeDeadLetter, scenarios::share::run, "has no dead letter"),
    (PlantedFault::TrustDamagedLog, scenarios::damage::run, ""),
    (PlantedFault::KeepFullReplicas, scenarios::long_full_disk::run, "took nothing"),
    (PlantedFault::SkipJournalReplay, scenarios::single_node::run, "replicas_agree"),
    (PlantedFault::IgnoreGrayFailures, scenarios::gray_failure::run, "still in the way"),
    (PlantedFault::ClaimNothingLost, scenarios::lost_writes::run, ""),
    (PlantedFault::TrustKilledReplica, scenarios::lost_writes::run, ""),
    (PlantedFault::MixHistories, scenarios::lost_quorum::run, "another history"),
    (PlantedFault::JudgeBatchAfterRefusal, scenarios::leader_changes::run, "OUT_OF_ORDER"),
    (PlantedFault::JudgeGapAtNewLeader, scenarios::leader_changes::run, "OUT_OF_ORDER"),
    (PlantedFault::JudgeGapAtReplacedLeader, scenarios::leader_changes::run, "OUT_OF_ORDER"),
    (PlantedFault::ForgetInheritedBatches, scenarios::leader_changes::run, "OUT_OF_ORDER"),
    (PlantedFault::TrustWokenController, scenarios::leader_changes::pause_controller, "acks=1"),
    (PlantedFault::AcknowledgeInDoubt, scenarios::leader_changes::run, "acks=1"),
    (PlantedFault::SkipHandover, scenarios::leader_changes::run, "acks=1"),
    (PlantedFault::RecreateMissingLogs, scenarios::lost_writes::run, ""),
    (PlantedFault::RefuseStraddlingBatch, scenarios::absence::run, "never in sync again"),
    (PlantedFault::KeepStaleRecords, scenarios::absence::run, "has other keys"),
    (PlantedFault::DiscardBeforeCopying, scenarios::slow_copy::run, "no avoidable loss"),
    (PlantedFault::TrustUploadedOffset, scenarios::tiered::run, "covered"),
    (PlantedFault::KeepLeaderlessObjects, scenarios::tiered::run, "its topic is deleted"),
    (PlantedFault::ForgetRemoteTimestamps, scenarios::tiered::run, "lookups are exact"),
    (PlantedFault::HideMissingObjects, scenarios::tiered::run, "reads are exact"),
    (PlantedFault::CountUploadedTwice, scenarios::tiered::run, "start is allowed"),
    (PlantedFault::CopyUploadedRecords, scenarios::tiered::run, "only the tail"),
    (PlantedFault::StartAtLocalSegments, scenarios::tiered::run, "start is allowed"),
    (PlantedFault::DeleteBeforeUploaded, scenarios::tiered::run, "covered"),
    (PlantedFault::NameReserveLikePartitions, scenarios::operator::run, "a node ends"),
    (PlantedFault::WaitForUnscheduledSync, script!("syncs-become-strict"), "not served"),
    (PlantedFault::RetryOversizedDeadLetter, script!("dead-letter-is-too-large"), "queue stands"),
    (PlantedFault::RestoreWithoutSchemas, script!("schemas-are-restored"), "schemas"),
    (PlantedFault::UntierFromOwnFiles, script!("new-leader-is-untiered"), "lost"),
    (PlantedFault::ExposeCatalog, script!("catalog-is-deleted"), "unreadable"),
    (
        PlantedFault::KeepSharePositionAfterDivergence,
        script!("queue-meets-unclean-election"),
        "not delivered",
    ),
    (PlantedFault::TrustWildcardOnInternalTopics, script!("wildcard-meets-internal-topic"), "rights"),
    (PlantedFault::RecoverWithoutBucket, script!("only-the-bucket-has-a-partition"), "lost"),
    (PlantedFault::TrustRecoveredMetadata, script!("stale-metadata-has-short-retentions"), "lost"),
    (PlantedFault::TrustRecoveredMetadata, script!("metadata-is-older-than-the-cut-over"), "lost"),
    (
        PlantedFault::TrustRecoveredMetadata,
        script!("offsets-outlast-an-unconfirmed-recovery"),
        "deleted unasked",
    ),
    (PlantedFault::KeepStaleTable, script!("backup-is-older-than-the-bucket"), "table "),
    (PlantedFault::DateByEarlierClock, script!("clock-is-days-behind"), "lost commit"),
    (PlantedFault::DateByEarlierClock, script!("clock-is-set-right-in-a-transaction"), "aborted by a clock"),
    (PlantedFault::ExpireByOwnClock, script!("clock-is-days-ahead"), "lost"),
    (PlantedFault::HealAtOnce, scenarios::operator::run, "has been down for only"),
    (PlantedFault::MoveExcludedTopics, scenarios::balance::run, "is excluded"),
    (PlantedFault::RetryEarly, scenarios::operator::run_queues, "no pause"),
    (PlantedFault::ForgetPauses, scenarios::operator::run_queues, "no pause"),
    (PlantedFault::OvertakePausedRecord, scenarios::operator::run_queues, "out of order"),
    (PlantedFault::ForgetHeldKeys, scenarios::operator::run_queues, "two locks"),
    (PlantedFault::RepeatScheduledRound, scenarios::operator::run_queues, "repeated"),
    (PlantedFault::SkipScheduledRound, scenarios::operator::run_queues, "lost: it is neither"),
    (PlantedFault::ScheduleAbortedRecords, scenarios::operator::run_queues, "aborted"),
    (PlantedFault::ExpirePendingRecords, scenarios::operator::run_queues, ""),
    (PlantedFault::ReplaceOnlyInMemory, scenarios::operator::run_queues, "replaced"),
    (PlantedFault::DeliverScheduledEarly, scenarios::operator::run_queues, "early"),
    (PlantedFault::TrustKeyFilters, scenarios::operator::run_search, "search misses a record"),
    (PlantedFault::TableAbortedRecords, scenarios::operator::run_tables, "table has an aborted record"),
    (PlantedFault::ExpireAheadOfTable, scenarios::operator::run_tables, "table lacks a record"),
    (PlantedFault::TrustTableFiles, scenarios::operator::run_tables, "table "),
    (PlantedFault::AssumeTableCommit, scenarios::operator::run_tables, "table lacks a file"),
    (PlantedFault::SweepUndecidedFiles, scenarios::operator::run_tables, "table lacks a file"),
    (PlantedFault::KeepReplacedRows, scenarios::operator::run_tables, "table keeps a replaced row"),
    (PlantedFault::MergeWithoutDeletes, scenarios::operator::run_tables, "table keeps a replaced row"),
    (PlantedFault::SkipTableDivergence, script!("table-meets-unclean-election"), "table lacks a record"),
    (PlantedFault::SkipAnchor, scenarios::mirror::run, "prefix"),
    (PlantedFault::TruncateMirrorUnasked, scenarios::mirror::run, "committed stays"),
    (PlantedFault::StartEpochInMirror, scenarios::mirror::run, "catches up"),
    (PlantedFault::KeepLowLeaderEpoch, scenarios::mirror::run, "epoch is above"),
    (PlantedFault::KeepProducerIds, scenarios::mirror::run, "give out the producer id"),
    (PlantedFault::KeepMirroredTransactions, scenarios::mirror::run, "stays open"),
    (PlantedFault::AcknowledgeForwardedEarly, scenarios::mirror::run, "acknowledged once"),
    (PlantedFault::CopyOffsetsAhead, scenarios::mirror::run, "offsets are behind"),
    (PlantedFault::LeaveGapUnfilled, scenarios::mirror::run, "nothing fills"),
    (PlantedFault::FollowRecreatedTopic, scenarios::mirror::run, "catches up"),
    (PlantedFault::IgnoreCompactedGaps, scenarios::mirror::run, "reads are exact"),
    (PlantedFault::ReuseDeletedTopicId, scenarios::mirror::run, "deleted topic id"),
    (PlantedFault::WriteMarkersToMirror, scenarios::mirror::run, "read-only"),
    (PlantedFault::DeleteMirroredRecords, scenarios::mirror::run, "read-only"),
    (PlantedFault::CutOverUnfenced, scenarios::mirror::run, "cut-over is whole"),
    (PlantedFault::EndFailbackEarly, scenarios::races::failback_at_lagging_leader, "ended before"),
    (PlantedFault::UnderstateLag, scenarios::mirror::run, "lag is honest"),
];

/// The faults that the gate leaves to the full search, because finding them takes many seeds or long runs.
pub const SLOW: &[PlantedFault] = &[
    PlantedFault::IgnoreDivergence,
    PlantedFault::TakeFencedCommits,
    PlantedFault::TrustDamagedLog,
    PlantedFault::TrustUploadedOffset,
    PlantedFault::KeepLeaderlessObjects,
    PlantedFault::NameReserveLikePartitions,
    PlantedFault::RecoverWithoutBucket,
    PlantedFault::TrustRecoveredMetadata,
    PlantedFault::KeepStaleTable,
    PlantedFault::DateByEarlierClock,
    PlantedFault::ExpireByOwnClock,
    PlantedFault::HealAtOnce,
    PlantedFault::MoveExcludedTopics,
    PlantedFault::ForgetPauses,
    PlantedFault::ForgetHeldKeys,
    PlantedFault::RepeatScheduledRound,
    PlantedFault::SkipScheduledRound,
    PlantedFault::ScheduleAbortedRecords,
    PlantedFault::ExpirePendingRecords,
    PlantedFault::ReplaceOnlyInMemory,
    PlantedFault::ExpireAheadOfTable,
    PlantedFault::TrustTableFiles,
    PlantedFault::AssumeTableCommit,
    PlantedFault::SweepUndecidedFiles,
    PlantedFault::KeepReplacedRows,
    PlantedFault::MergeWithoutDeletes,
    PlantedFault::SkipAnchor,
    PlantedFault::TruncateMirrorUnasked,
    PlantedFault::StartEpochInMirror,
    PlantedFault::KeepProducerIds,
    PlantedFault::KeepMirroredTransactions,
    PlantedFault::CopyOffsetsAhead,
    PlantedFault::LeaveGapUnfilled,
    PlantedFault::FollowRecreatedTopic,
    PlantedFault::IgnoreCompactedGaps,
    PlantedFault::ReuseDeletedTopicId,
    PlantedFault::WriteMarkersToMirror,
    PlantedFault::DeleteMirroredRecords,
    PlantedFault::CutOverUnfenced,
    PlantedFault::UnderstateLag,
];

/// Returns the first seed in which `fault` causes a violation whose text contains `words`.
pub fn first_seed(fault: PlantedFault, scenario: Scenario, words: &str) -> Option<u64> {
    (0..SEEDS_MAX).find(|&seed| {
        // A planted fault may also trip an assertion. Catch the panic, and do not count it as a detection.
        let run = || planted::with(Some(fault), || scenarios::run(scenario, seed, false));
        let outcome = std::panic::catch_unwind(run);
        outcome.is_ok_and(|outcome| outcome.violations.iter().any(|text| text.contains(words)))
    })
}

/// Runs the seeds of a scenario from 0 until one has hit `mark`, and returns that seed.
///
/// # Panics
/// A seed has a violation, or none of [`SEEDS_MAX`] hits the mark.
pub fn run_until_hit(scenario: Scenario, mark: Mark) -> u64 {
    let before = marks::hits(mark);
    let hit = (0..SEEDS_MAX).find(|&seed| {
        let Outcome { violations, history, .. } = scenarios::run(scenario, seed, false);
        assert!(violations.is_empty(), "seed {seed}: {violations:#?}\n{}", history.join("\n"));
        marks::hits(mark) > before
    });
    hit.unwrap_or_else(|| panic!("no seed hits {mark:?}: make the scenario cause that case"))
}
