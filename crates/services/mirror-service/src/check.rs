//! A dry run of a mirror: reports what it would and would not copy with given settings. Neither cluster is changed.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_client::Error;
use chronik_client::peers::Channel;
use chronik_config::{MirrorConfig, Scope, Source as ConfigSource, find};
use chronik_metadata::acl::WILDCARD_PRINCIPAL;
use chronik_metadata::cluster::{ClusterState, ConfigResource};
use chronik_metadata::mirror::{Finding, Report, SourceTopic, was_deleted};
use chronik_runtime::tasks::Tasks;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Name, SortedMap, SortedSet, TopicId};
use chronik_wire::api::ApiKey;
use chronik_wire::messages::metadata_request::MetadataRequestTopic;
use chronik_wire::messages::{DescribeClientQuotasRequest, MetadataRequest};
use futures_util::future::join_all;

use crate::follow::remote;
use crate::source::{Source, explain};
use crate::survey::{describe, is_named, note_empty, survey};

/// The timeout of one request to the source. `CHECK_MAX` is the timeout of the whole check.
const TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_MAX: Duration = Duration::from_secs(25);
/// The most names in one finding.
const LISTED_MAX: usize = 5;
const SCHEMAS: &str = "_schemas";

/// The APIs that a source may lack. Each row has the API, its minimum version, the consequence, and the remedy.
const NEEDS: [(ApiKey, i16, &str, &str); 4] = [
    (
        ApiKey::OffsetForLeaderEpoch,
        2,
        "The source does not tell clients where its epochs end, so `recover` and a failback cannot truncate the copy.",
        "If a partition fails, copy its topic again with `chronik mirror recover --anew`.",
    ),
    (
        ApiKey::DescribeTransactions,
        0,
        "The source has no DescribeTransactions, so transactional ids are not copied.",
        "Restart transactional producers when they move here.",
    ),
    (
        ApiKey::DescribeConfigs,
        1,
        "The source has no DescribeConfigs, so the settings of topics are not copied.",
        "Give them with --topic-config, at least cleanup.policy.",
    ),
    (
        ApiKey::AlterConfigs,
        0,
        "The source has no AlterConfigs, so a cut-over cannot make it refuse producers.",
        "Move all producers first, and cut over with --no-fence.",
    ),
];

/// Closes the connections to the source when it is dropped, also if the client does not wait for the check's result.
struct Connections(Arc<Tasks>);

impl Drop for Connections {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

struct Check<'a> {
    cluster: &'a Arc<Cluster>,
    config: &'a MirrorConfig,
    source: &'a Source,
    /// The topic names and patterns that the operator has chosen. If empty, all topics are checked.
    patterns: &'a [String],
    report: Report,
}

/// Checks the mirror `name`. `settings` override those of the cluster.
pub(crate) async fn check(
    cluster: &Arc<Cluster>,
    name: &str,
    settings: SortedMap<String, String>,
    topics: &[String],
) -> Result<Report, String> {
    let image = cluster.image();
    let stored = image.state.config(&ConfigResource::all_brokers()).into_iter().flat_map(|all| all.iter());
    let mut all: SortedMap<String, String> =
        stored.map(|(key, value)| (key.to_string(), value.to_string())).collect();
    // Never send the stored credentials to an address other than the stored one.
    let servers = MirrorConfig::key(name, "bootstrap.servers");
    if settings.get(&servers).is_some_and(|given| all.get(&servers) != Some(given)) {
        all.remove(&MirrorConfig::key(name, "client"));
    }
    for (key, value) in settings {
        let known = find(Scope::Broker, &key).ok_or_else(|| format!("{key} is no setting of a mirror."))?;
        known.parse(&value).map_err(|error| error.to_string())?;
        all.insert(key, value);
    }
    let config = MirrorConfig::named(name, &all);
    let config = config.ok_or_else(|| format!("There is no mirror {name}. Name a source with --source."))?;
    if let Some(server) =
        config.servers.iter().find(|server| server.parse::<chronik_client::Address>().is_err())
    {
        return Err(format!("{server} is not host:port."));
    }
    let connections = Connections(cluster.tasks.child());
    let source = Source::new(cluster, &connections.0, &config);
    let patterns = if topics.is_empty() { &config.topics } else { topics };
    let mut check = Check { cluster, config: &config, source: &source, patterns, report: Report::default() };
    let outcome = cluster.env.timeout(CHECK_MAX, check.run(&image.state)).await;
    if let Err(error) = outcome.unwrap_or(Err(ErrorCode::RequestTimedOut.into())) {
        let remedy = match error.code() {
            ErrorCode::InconsistentClusterId => "Give --source the address of the other cluster.",
            _ => {
                "Check that this cluster's brokers can reach that address, and the TLS and SASL settings in --source-config."
            }
        };
        check.add(true, format!("The source cannot be used: {}.", explain(&error)), remedy);
    }
    check.report.findings.sort_by_key(|finding| !finding.is_error);
    Ok(check.report)
}

/// Joins the first [`LISTED_MAX`] items for a message, and counts the rest. Returns `None` if there are no items.
pub(crate) fn list<T: Display>(all: impl IntoIterator<Item = T>) -> Option<String> {
    let all: Vec<String> = all.into_iter().map(|one| one.to_string()).collect();
    let (shown, others) = all.split_at(all.len().min(LISTED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!shown.is_empty()).then(|| shown.join(", ") + &more)
}

/// Checks whether a local topic of the same name prevents mirroring the source's `topic`. If so, returns whether that
/// is an error rather than a warning, the text of the finding, and the remedy.
fn clash(
    state: &ClusterState,
    mirror: &str,
    topic: &SourceTopic,
) -> Option<(bool, &'static str, &'static str)> {
    let own = state.topic_named(&topic.name)?;
    let mirrored = state.mirrored(&topic.name);
    let is_same = own.id == topic.id || mirrored.as_ref().is_some_and(|of| of.source_id == topic.id);
    match mirrored {
        Some(of) if *of.mirror == *mirror && (of.state.is_read_only() || topic.is_read_only) => None,
        Some(of) if of.state.is_read_only() => Some((true, "Another mirror fills", "Stop that one first.")),
        _ if topic.is_read_only => Some((
            true,
            "The source may be mirroring these topics from here, since it refuses writes to",
            "Stop the mirror there first.",
        )),
        _ if own.partitions.len() > topic.partitions as usize => {
            Some((true, "This cluster has more partitions than the source of", "Delete those topics here."))
        }
        _ if topic.is_empty_here => None,
        _ if is_same => Some((
            false,
            "This cluster takes writes to its own copies of",
            "Start them with --failback, which saves and truncates the records that only this cluster has.",
        )),
        _ => Some((true, "This cluster has other topics named", "Delete those here, or leave them out.")),
    }
}

impl Check<'_> {
    fn add(&mut self, is_error: bool, text: String, remedy: &str) {
        self.report.findings.push(Finding { is_error, text, remedy: remedy.to_owned() });
    }

    /// Adds a finding that ends in `names`, if there are any.
    fn name<T: Display>(
        &mut self,
        is_error: bool,
        text: &str,
        names: impl IntoIterator<Item = T>,
        remedy: &str,
    ) {
        if let Some(names) = list(names) {
            self.add(is_error, format!("{text} {names}."), remedy);
        }
    }

    async fn run(&mut self, state: &ClusterState) -> Result<(), Error> {
        let remedy = "Replace it with Chronik, or unregister it.";
        self.name(true, "Kafka cannot mirror, and runs here as node", state.kafka_node(), remedy);
        let metadata = self.source.metadata(None).await?;
        let mut brokers = remote::brokers(self.source);
        self.report.brokers = brokers.len();
        let connected = join_all(brokers.iter().map(|broker| broker.connect(TIMEOUT))).await;
        let failed = connected.iter().filter_map(|outcome| outcome.as_ref().err());
        let remedy = "Every broker here must reach the addresses that the source's brokers advertise.";
        self.name(true, "Brokers of the source cannot be reached:", failed, remedy);
        brokers.retain(|broker| broker.is_open());
        let lacks = |api, min| brokers.iter().any(|broker| !remote::serves(broker, api, (min, i16::MAX)));
        if lacks(ApiKey::Fetch, 4) {
            self.add(true, "The source is older than Kafka 0.11.".to_owned(), "Upgrade it to 1.1 or later.");
        }
        for (_, _, text, remedy) in NEEDS.into_iter().filter(|(api, min, ..)| lacks(*api, *min)) {
            self.add(false, text.to_owned(), remedy);
        }
        self.topics(state).await?;
        self.settings().await;
        self.rights().await?;
        self.schemas(metadata.topics.iter().filter_map(|topic| topic.name.as_deref()).collect());
        self.groups(&brokers).await;
        self.acls(state).await;
        self.quotas().await;
        Ok(())
    }

    fn names(&self) -> Vec<Name> {
        self.report.survey.topics.iter().map(|topic| topic.name.as_str().into()).collect()
    }

    async fn topics(&mut self, state: &ClusterState) -> Result<(), Error> {
        let is_chosen = !self.patterns.is_empty();
        let everything = ["*".to_owned()];
        let patterns = if is_chosen { self.patterns } else { &everything };
        let mut found = survey(self.source, None, |name| self.config.selects(patterns, name)).await?;
        note_empty(self.cluster, &mut found).await;
        let topics = &found.topics;
        let is_missing =
            |pattern: &&String| !topics.iter().any(|one| is_named(std::slice::from_ref(pattern), &one.name));
        let (open, literal): (Vec<_>, Vec<_>) =
            self.patterns.iter().filter(is_missing).partition(|pattern| pattern.contains(['*', '?']));
        let remedy = "Check the names, and that the mirror's login has Describe on the topics.";
        self.name(true, "The source shows no topic", literal, remedy);
        self.name(false, "No topic of the source matches", open, remedy);
        let mut clashes: SortedMap<_, Vec<&str>> = SortedMap::new();
        for topic in topics {
            if let Some(clash) = clash(state, &self.config.name, topic) {
                clashes.entry(clash).or_default().push(&topic.name);
            }
        }
        for ((is_error, text, remedy), names) in clashes {
            self.name(is_error && is_chosen, text, names, remedy);
        }
        let unread = topics
            .iter()
            .filter(|one| one.settings.is_empty() && self.cluster.internal_topic(&one.name).is_none());
        self.name(
            is_chosen && !self.config.topic_settings.contains_key("cleanup.policy"),
            "The mirror cannot read the settings of",
            unread.map(|topic| &topic.name),
            "Allow the mirror's login DescribeConfigs on them, or give cleanup.policy and the others with \
             --topic-config. Their retention here is unlimited unless you give one.",
        );
        let deleted = topics.iter().filter(|topic| topic.id != TopicId::ZERO && was_deleted(topic, state));
        let remedy = "Restart their clients when those move here.";
        self.name(
            false,
            "These topics were deleted here before, and get new ids:",
            deleted.map(|one| &one.name),
            remedy,
        );
        if topics.iter().any(|topic| topic.id == TopicId::ZERO) {
            let text = "The source has no topic ids, so the copies get new ones.".to_owned();
            self.add(
                false,
                text,
                "Do not delete and create a topic there while it is mirrored: its copy would fail.",
            );
        }
        self.report.survey = found;
        Ok(())
    }

    async fn settings(&mut self) {
        let mut keys = SortedSet::new();
        let mut tiered = Vec::new();
        for (topic, entries) in describe(self.source, &self.names(), None).await.unwrap_or_default() {
            for entry in entries.into_iter().flatten() {
                let key = &*entry.name;
                if key == "remote.storage.enable" && entry.value.as_deref() == Some("true") {
                    tiered.push(topic.clone());
                }
                let follows =
                    MirrorConfig::FOLLOWED.contains(&key) || self.config.topic_settings.contains_key(key);
                if entry.config_source == ConfigSource::Topic as i8 && !follows {
                    keys.insert(entry.name);
                }
            }
        }
        let remedy = "Set those that you need on the topics here, or with --topic-config.";
        self.name(false, "These settings of topics are not copied:", keys, remedy);
        let remedy = "Allow for the time and the room that this takes, or start them with --from.";
        self.name(false, "The source reads old records from its object store for", tiered, remedy);
    }

    /// Reports the ACL operations that the mirror's login lacks on the topics. Sources before Kafka 2.3 do not report
    /// authorized operations, and are skipped.
    async fn rights(&mut self) -> Result<(), Error> {
        let broker = self.source.brokers().any().await?;
        if !remote::serves(&broker, ApiKey::Metadata, (8, i16::MAX)) {
            return Ok(());
        }
        let named = |name| MetadataRequestTopic { name: Some(name), ..Default::default() };
        let mut topics = Vec::new();
        for part in self.names().chunks(chronik_client::topic_client::NAMED_MAX) {
            let request = MetadataRequest {
                topics: Some(part.iter().cloned().map(named).collect()),
                allow_auto_topic_creation: false,
                include_topic_authorized_operations: true,
                ..Default::default()
            };
            topics.extend(broker.request(i16::MAX, TIMEOUT, request).await?.topics);
        }
        for (operation, needed_by) in [
            (Operation::Read, "copying"),
            (Operation::Write, "`chronik mirror forward`"),
            (Operation::AlterConfigs, "`chronik mirror cutover` without --no-fence"),
        ] {
            // A server that does not know the rights sends a negative number, or 0.
            let lacks = |rights: i32| rights > 0 && rights & (1 << operation.code()) == 0;
            let names = topics
                .iter()
                .filter(|one| lacks(one.topic_authorized_operations))
                .filter_map(|one| one.name.as_ref());
            let is_error = operation == Operation::Read && !self.patterns.is_empty();
            let remedy = format!("Grant it at the source: {needed_by} needs it.");
            self.name(is_error, &format!("The mirror's login lacks {operation} on"), names, &remedy);
        }
        Ok(())
    }

    fn schemas(&mut self, at_source: SortedSet<&str>) {
        let registry = self.cluster.options.registry.as_ref();
        let topic = registry.map_or(SCHEMAS, |registry| &*registry.topic);
        let is_mirrored =
            is_named(self.patterns, topic) || self.cluster.image().state.mirrored(topic).is_some();
        match (at_source.contains(topic), registry.is_some()) {
            (true, true) if !is_mirrored => self.add(
                false,
                format!("The source has schemas in {topic}, which no pattern includes."),
                &format!("Start it, with --topic {topic} or '*', before a schema is registered here."),
            ),
            (true, false) => self.add(
                false,
                format!("The source has schemas in {topic}, but this broker runs no registry."),
                "Set chronik.registry.listener on every broker, and mirror that topic.",
            ),
            (false, true) => self.add(
                false,
                format!("The source shows no topic {topic}, so no schemas follow."),
                "If it has a hosted registry, copy its schemas with `chronik schema export` and `import`.",
            ),
            _ => {}
        }
    }

    async fn groups(&mut self, brokers: &[Arc<Channel>]) {
        let listed: Result<Vec<_>, _> =
            join_all(brokers.iter().map(remote::list_groups)).await.into_iter().collect();
        let groups: Vec<_> = match listed {
            Ok(listed) => listed.into_iter().flatten().collect(),
            Err(error) => {
                let text = format!("The source's groups cannot be listed: {}.", explain(&error));
                return self.add(
                    false,
                    text,
                    "Allow Describe on its cluster and groups, or name each group in --groups.",
                );
            }
        };
        if groups.is_empty() {
            let text = "The source shows no groups, so no offsets would follow.".to_owned();
            self.add(
                false,
                text,
                "If it has some, allow the mirror's login Describe on them, and on transactional ids.",
            );
        }
        let shares = groups.iter().filter(|one| &*one.protocol_type == "share").map(|one| &one.group_id);
        let remedy = "Expect records after those offsets to be delivered again, and their delivery counts to begin anew.";
        self.name(
            false,
            "Only the settings and the start offsets are copied for the share groups",
            shares,
            remedy,
        );
    }

    async fn acls(&mut self, state: &ClusterState) {
        let follows = self.config.follows_acls;
        if follows && self.cluster.options.authorizer.is_none() {
            let text = "This cluster enforces no ACLs, so none are copied.".to_owned();
            self.add(false, text, "Set authorizer.class.name on its nodes.");
        }
        let acls = match remote::acls(self.source).await {
            Ok(acls) => acls,
            Err(error) if follows || error.code() == ErrorCode::ClusterAuthorizationFailed => {
                let text = format!("The source's ACLs cannot be read: {}.", explain(&error));
                return self.add(
                    false,
                    text,
                    "Allow Describe on its cluster (Kafka 2.0 or later), or create them by hand.",
                );
            }
            Err(_) => return,
        };
        if !follows && !acls.is_empty() {
            let text = format!("The source has {} ACLs, which are not copied.", acls.len());
            self.add(false, text, "Copy them with --acls, if its principals mean the same people here.");
        }
        let users: SortedSet<String> =
            state.scram_credentials().map(|one| format!("User:{}", one.name)).collect();
        let groups: SortedSet<&str> =
            acls.iter().filter_map(chronik_metadata::acl::Acl::user_group).collect();
        let remedy =
            "Declare them with `chronik user join`, or set chronik.sasl.oauthbearer.groups.claim.name.";
        self.name(
            false,
            "Group memberships are not copied, and the source has ACLs for the user groups",
            groups,
            remedy,
        );
        let principals: SortedSet<&str> =
            acls.iter().filter(|acl| acl.user_group().is_none()).map(|acl| &*acl.principal).collect();
        let unknown =
            principals.into_iter().filter(|one| *one != WILDCARD_PRINCIPAL && !users.contains(*one));
        let remedy =
            "Create those that do not log in with a certificate, a token or a ticket: see `chronik user`.";
        self.name(false, "Passwords are not copied, and there is no SCRAM user here for", unknown, remedy);
    }

    async fn quotas(&mut self) {
        let Ok(broker) = self.source.brokers().any().await else { return };
        let response = broker.request(i16::MAX, TIMEOUT, DescribeClientQuotasRequest::default()).await;
        let count = response.ok().and_then(|response| response.entries).map_or(0, |entries| entries.len());
        if count > 0 {
            let text = format!("The source has quotas for {count} users or clients, which are not copied.");
            self.add(false, text, "Set them here with `chronik quota`.");
        }
    }
}
