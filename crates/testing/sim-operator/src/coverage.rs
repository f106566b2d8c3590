//! Coverage statistics of the runs. The goals are that each dynamic key is changed at each of its levels, each API is
//! called, and each pair of features is active on one topic in one round. The statistics also count *excuses*, the
//! operator actions and faults that exempt a record from a check, since too many of them would weaken the checks.

use std::fmt;

use chronik_admin::text::joined;
use chronik_types::{SortedMap, SortedSet};
use chronik_wire::ApiKey;
use chronik_wire::api::APIS;

use crate::draw::keys;
use crate::excuses::Excuse;
use crate::ledger::Feature;

/// The APIs that neither the operator nor the clients call, with the reason.
const EXCUSED_APIS: [(&str, &[ApiKey]); 4] = [
    (
        "only nodes send it",
        &[
            ApiKey::Vote,
            ApiKey::BeginQuorumEpoch,
            ApiKey::EndQuorumEpoch,
            ApiKey::FetchSnapshot,
            ApiKey::UpdateRaftVoter,
            ApiKey::Envelope,
            ApiKey::BrokerRegistration,
            ApiKey::BrokerHeartbeat,
            ApiKey::ControllerRegistration,
            ApiKey::AlterPartition,
            ApiKey::AssignReplicasToDirs,
            ApiKey::AllocateProducerIds,
            ApiKey::OffsetForLeaderEpoch,
            ApiKey::WriteTxnMarkers,
            ApiKey::InitializeShareGroupState,
            ApiKey::ReadShareGroupState,
            ApiKey::WriteShareGroupState,
            ApiKey::DeleteShareGroupState,
            ApiKey::ReadShareGroupStateSummary,
        ],
    ),
    (
        "every login sends it, below the point where calls are noted",
        &[ApiKey::SaslHandshake, ApiKey::SaslAuthenticate],
    ),
    ("the scenario `transactions` has clients for it", &[ApiKey::AddOffsetsToTxn, ApiKey::TxnOffsetCommit]),
    (
        "it only describes a client to its operator",
        &[
            ApiKey::GetTelemetrySubscriptions,
            ApiKey::PushTelemetry,
            ApiKey::StreamsGroupTopologyDescriptionUpdate,
        ],
    ),
];

/// The least percentage of the records that must have no excuse for being lost, repeated or torn.
const STRICT_PERCENT_MIN: u64 = 90;

/// The outcome of a record's first check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Found,
    /// The record was removed by retention or compaction, or was trimmed or deleted.
    Removed,
    /// An excuse allowed the record to be lost or repeated.
    Excused(Excuse),
}

/// The moves of automatic balancing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Balanced {
    pub leaderships: u64,
    /// The replicas that were moved off a running broker. `healed` counts those moved off a broker that was down.
    pub replicas: u64,
    pub healed: u64,
    pub cancelled: u64,
}

/// The statistics of one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The steps that were executed. `refused` counts the steps that the cluster refused.
    pub(crate) steps: u64,
    pub(crate) refused: u64,
    pub(crate) checks: u64,
    /// The checks that found something not served, and so demanded alarms.
    pub(crate) alarms: u64,
    /// The records that were acknowledged.
    pub(crate) records: u64,
    /// The records that were found in the target of their schedule.
    pub(crate) scheduled: u64,
    /// The commits of tables whose rows were judged.
    pub(crate) commits: u64,
    pub(crate) verdicts: SortedMap<Verdict, u64>,
    /// How many records each kind of excuse applied to. `unexcused` counts the records to which none applied.
    pub(crate) excused: SortedMap<Excuse, u64>,
    pub(crate) unexcused: u64,
    /// How many records had to be present at the last check of their run. `unexcused_at_end` counts those of them to
    /// which no excuse had applied by then.
    pub(crate) at_end: u64,
    pub(crate) unexcused_at_end: u64,
    /// The records that no excuse allowed to be removed from their topic.
    pub(crate) must_stay: u64,
    /// The records whose topic, table and groups had no excuse at all, not even for other records.
    pub(crate) far_from_excuses: u64,
    /// The mirrored records that were compared with their source records.
    pub(crate) copied: u64,
    pub(crate) cutovers: u64,
    pub(crate) failovers: u64,
    pub(crate) failbacks: u64,
    pub(crate) undeletes: u64,
    /// The quorum recoveries with the disks of a backup. `recoveries` counts those with the current disks.
    pub(crate) restores: u64,
    pub(crate) recoveries: u64,
    pub(crate) balanced: Balanced,
    /// The accepted changes, by level and key.
    pub(crate) keys: SortedSet<(&'static str, &'static str)>,
    pub(crate) apis: SortedSet<i16>,
    pub(crate) pairs: SortedSet<(Feature, Feature)>,
    /// The number of records produced or consumed by clients that use a real client library, by kind of client.
    pub(crate) by_libraries: SortedMap<String, u64>,
}

impl Coverage {
    /// Adds another run.
    pub fn add(&mut self, other: &Coverage) {
        self.steps += other.steps;
        self.refused += other.refused;
        self.checks += other.checks;
        self.alarms += other.alarms;
        self.records += other.records;
        self.scheduled += other.scheduled;
        self.commits += other.commits;
        self.copied += other.copied;
        self.cutovers += other.cutovers;
        self.failovers += other.failovers;
        self.failbacks += other.failbacks;
        self.undeletes += other.undeletes;
        self.restores += other.restores;
        self.recoveries += other.recoveries;
        self.balanced.leaderships += other.balanced.leaderships;
        self.balanced.replicas += other.balanced.replicas;
        self.balanced.healed += other.balanced.healed;
        self.balanced.cancelled += other.balanced.cancelled;
        for (verdict, count) in &other.verdicts {
            *self.verdicts.entry(*verdict).or_default() += count;
        }
        for (excuse, count) in &other.excused {
            *self.excused.entry(*excuse).or_default() += count;
        }
        self.unexcused += other.unexcused;
        self.at_end += other.at_end;
        self.unexcused_at_end += other.unexcused_at_end;
        self.must_stay += other.must_stay;
        self.far_from_excuses += other.far_from_excuses;
        self.keys.extend(&other.keys);
        self.apis.extend(&other.apis);
        self.pairs.extend(&other.pairs);
        for (kind, count) in &other.by_libraries {
            *self.by_libraries.entry(kind.clone()).or_default() += count;
        }
    }

    fn strict_percent(&self) -> u64 {
        let strict: u64 =
            [Verdict::Found, Verdict::Removed].iter().filter_map(|it| self.verdicts.get(it)).sum();
        100 * strict / self.verdicts.values().sum::<u64>().max(1)
    }

    /// Describes each coverage goal that the runs have missed.
    pub fn missing(&self) -> Vec<String> {
        let keys = keys::all().into_iter().map(|(level, key)| (level, key.name));
        let keys =
            keys.filter(|key| !self.keys.contains(key)).map(|(level, key)| format!("the {level} key {key}"));
        let apis =
            wanted_apis().filter(|api| !self.apis.contains(&api.key())).map(|api| format!("the API {api:?}"));
        let pairs = pairs(&Feature::ALL).filter(|pair| !self.pairs.contains(pair));
        let pairs = pairs.map(|(one, other)| format!("{one:?} with {other:?}"));
        let events = [
            ("a cut-over", self.cutovers),
            ("a failover", self.failovers),
            ("a failback", self.failbacks),
            ("an undelete", self.undeletes),
            ("the restore of a backup", self.restores),
            ("a recovery from stale metadata", self.recoveries),
            ("an automatic move of a leadership", self.balanced.leaderships),
            ("an automatic move of a replica", self.balanced.replicas),
            ("the healing of a replica", self.balanced.healed),
            ("the cancellation of an automatic move", self.balanced.cancelled),
        ];
        let events = events.into_iter().filter(|(_, count)| *count == 0).map(|(event, _)| event.to_owned());
        let is_lax = self.strict_percent() < STRICT_PERCENT_MIN;
        let strict = is_lax.then(|| format!("{STRICT_PERCENT_MIN}% of the records owed exactly once"));
        keys.chain(apis).chain(pairs).chain(events).chain(strict).collect()
    }
}

fn wanted_apis() -> impl Iterator<Item = ApiKey> {
    APIS.iter()
        .map(|api| api.key)
        .filter(|api| EXCUSED_APIS.iter().all(|(_, excused)| !excused.contains(api)))
}

/// Returns each pair of the sorted `features`.
pub(crate) fn pairs(features: &[Feature]) -> impl Iterator<Item = (Feature, Feature)> {
    features
        .iter()
        .flat_map(|one| features.iter().filter(move |other| one < *other).map(|other| (*one, *other)))
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Coverage { steps, refused, checks, alarms, records, scheduled, commits, .. } = self;
        let keys = keys::all();
        write!(
            f,
            "{steps} actions ({refused} refused), {records} records acknowledged, {scheduled} delivered by schedules, \
             {commits} commits of tables read, {checks} checks ({alarms} with alarms), \
             {} of {} keys changed under load at each of their levels, \
             {} of {} APIs called, {} of {} pairs of features met on one topic",
            keys.iter().filter(|(level, key)| self.keys.contains(&(level, key.name))).count(),
            keys.len(),
            wanted_apis().filter(|api| self.apis.contains(&api.key())).count(),
            wanted_apis().count(),
            self.pairs.len(),
            pairs(&Feature::ALL).count(),
        )?;
        let Coverage { copied, cutovers, failovers, failbacks, .. } = self;
        write!(
            f,
            ", {copied} copied records compared, {cutovers} cut-overs, {failovers} failovers, {failbacks} failbacks"
        )?;
        let Coverage { undeletes, restores, recoveries, .. } = self;
        write!(
            f,
            ", {undeletes} undeletes, {restores} backups restored, {recoveries} recoveries from stale metadata"
        )?;
        let Balanced { leaderships, replicas, healed, cancelled } = self.balanced;
        write!(f, ", {leaderships} leaderships and {replicas} replicas balanced")?;
        write!(f, ", {healed} replicas healed, {cancelled} automatic moves cancelled")?;
        let verdicts = self.verdicts.iter().map(|(verdict, count)| match verdict {
            Verdict::Found => format!("{count} found"),
            Verdict::Removed => format!("{count} removed as asked"),
            Verdict::Excused(excuse) => format!("{count} excused by {excuse:?}"),
        });
        write!(
            f,
            ", {}% of the records owed exactly once ({})",
            self.strict_percent(),
            joined(verdicts, ", ")
        )?;
        let percent = |count: u64| 100 * count / self.verdicts.values().sum::<u64>().max(1);
        let excused = self.excused.iter().map(|(excuse, count)| format!("{excuse:?} {}%", percent(*count)));
        write!(
            f,
            ", {}% had to stay in their topic, {}% without an excuse of any kind ({}), \
             {}% without one up to the end of their run, {}% without one for anything in their topic, table or groups",
            percent(self.must_stay),
            percent(self.unexcused),
            joined(excused, ", "),
            100 * self.unexcused_at_end / self.at_end.max(1),
            percent(self.far_from_excuses)
        )?;
        self.by_libraries.iter().try_for_each(|(kind, count)| write!(f, ", {kind} {count} records"))
    }
}
