//! What the runs have done, and what they have yet to do: each dynamic key changed at each of its levels, each API
//! called, and each pair of features at work on one topic in one round.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chronik_wire::ApiKey;
use chronik_wire::api::APIS;

use crate::draw::{SHARES, keys};
use crate::ledger::Feature;

/// The APIs that neither the operator nor his clients call, with the reason.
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
    (
        "the scenarios `groups` and `transactions` have clients for it",
        &[
            ApiKey::JoinGroup,
            ApiKey::SyncGroup,
            ApiKey::Heartbeat,
            ApiKey::LeaveGroup,
            ApiKey::AddOffsetsToTxn,
            ApiKey::TxnOffsetCommit,
        ],
    ),
    (
        "it only describes a client to its operator",
        &[
            ApiKey::GetTelemetrySubscriptions,
            ApiKey::PushTelemetry,
            ApiKey::StreamsGroupTopologyDescriptionUpdate,
        ],
    ),
];

/// The sum of some runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The steps that were carried out, and those of them that the cluster refused.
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
    /// The accepted changes, by level and key.
    pub(crate) keys: BTreeSet<(&'static str, &'static str)>,
    pub(crate) apis: BTreeSet<i16>,
    pub(crate) pairs: BTreeSet<(Feature, Feature)>,
    /// As in the ledger.
    pub(crate) by_libraries: BTreeMap<String, u64>,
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
        self.keys.extend(&other.keys);
        self.apis.extend(&other.apis);
        self.pairs.extend(&other.pairs);
        for (kind, count) in &other.by_libraries {
            *self.by_libraries.entry(kind.clone()).or_default() += count;
        }
    }

    /// Whether a seed is worth running. Once only keys are missing, that is one which has such a key in its share.
    pub fn wants(&self, seed: u64) -> bool {
        let lacking: Vec<u64> = (0..)
            .zip(keys::all())
            .filter(|(_, (level, key))| !self.keys.contains(&(level, key.name)))
            .map(|(index, _)| index % SHARES)
            .collect();
        self.missing().len() > lacking.len() || lacking.contains(&(seed % SHARES))
    }

    /// Describes each thing that never occurred, and is not excused.
    pub fn missing(&self) -> Vec<String> {
        let keys = keys::all().into_iter().map(|(level, key)| (level, key.name));
        let keys =
            keys.filter(|key| !self.keys.contains(key)).map(|(level, key)| format!("the {level} key {key}"));
        let apis =
            wanted_apis().filter(|api| !self.apis.contains(&api.key())).map(|api| format!("the API {api:?}"));
        let pairs = pairs(&Feature::ALL).filter(|pair| !self.pairs.contains(pair));
        keys.chain(apis).chain(pairs.map(|(one, other)| format!("{one:?} with {other:?}"))).collect()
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
        self.by_libraries.iter().try_for_each(|(kind, count)| write!(f, ", {kind} {count} records"))
    }
}
