//! Extracts from each of Kafka's requests the changes that it asks for, for the audit log.
//!
//! `Reader::read` matches on every API, so a new API does not compile until it is classified as audited or not. The
//! memory that is kept for a request is at most a small multiple of the request's size.

use std::sync::Arc;

use chronik_config::AlterOp;
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_metadata::image::MetadataImage;
use chronik_security::sasl::Mechanism;
use chronik_security::sasl::scram::Hash;
use chronik_security::token_of;
use chronik_types::acl::Operation::{Alter, AlterConfigs, Create, Delete, Read};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{Name, NodeId, PartitionIndex, TopicId};
use chronik_wire::{Request, messages as m};

use super::values::{self, DEFAULT, shown};
use crate::context::RequestContext;

/// An operation on a resource.
pub(super) type Target = (Operation, ResourceType, Name);
/// Matches an entry of a request with its entry in the response: a name, and a number such as a partition index.
pub(super) type Key = (Name, i32);

/// One entry of a request.
pub(super) struct Part {
    pub(super) target: Target,
    /// Whether the ACLs allowed this entry when the request arrived. If not, its values are left out.
    pub(super) is_permitted: bool,
    pub(super) key: Key,
    pub(super) values: Vec<String>,
    /// The values for partitions of the topic in `key`, each of which has an outcome of its own.
    pub(super) partitions: Vec<(PartitionIndex, Name)>,
}

/// What a request asks to change.
pub(super) struct Asked {
    /// The metadata image from when the request arrived. It still has the names of the topics that the request deletes.
    pub(super) image: Arc<MetadataImage>,
    pub(super) parts: Vec<Part>,
}

/// Returns the key of an entry that is identified by its name.
pub(super) fn named(name: &Name) -> Key {
    (name.clone(), -1)
}

/// Returns the key of an entry that is identified by its position.
pub(super) fn at(position: usize) -> Key {
    (Name::default(), position as i32)
}

fn whole() -> Key {
    named(&Name::default())
}

fn cluster(operation: Operation) -> Target {
    (operation, ResourceType::Cluster, CLUSTER_NAME.into())
}

fn topic(operation: Operation, name: &Name) -> Target {
    (operation, ResourceType::Topic, name.clone())
}

fn group(operation: Operation, name: &Name) -> Target {
    (operation, ResourceType::Group, name.clone())
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|id| id.0).collect()
}

impl Asked {
    /// Returns the changes that a request asks for, or `None` if it changes nothing that is audited.
    pub(super) fn of(context: &RequestContext, request: &Request) -> Option<Asked> {
        let mut reader = Reader { context, parts: Vec::new() };
        reader.read(request);
        (!reader.parts.is_empty()).then(|| Asked { image: context.image(), parts: reader.parts })
    }

    pub(super) fn has_permitted_part(&self) -> bool {
        self.parts.iter().any(|part| part.is_permitted)
    }
}

/// Returns the name of a topic that a message gives by its name or by its id.
pub(super) fn topic_name(image: &MetadataImage, name: Option<&Name>, id: TopicId) -> Name {
    let known = image.state.topic(id).map(|topic| &topic.name);
    name.filter(|name| !name.is_empty()).or(known).cloned().unwrap_or_else(|| id.to_string().into())
}

struct Reader<'a> {
    context: &'a RequestContext,
    parts: Vec<Part>,
}

impl Reader<'_> {
    #[deny(clippy::wildcard_enum_match_arm, reason = "every API says whether it is audited")]
    #[expect(clippy::match_same_arms, reason = "each group of APIs has its reason")]
    #[rustfmt::skip]
    fn read(&mut self, request: &Request) {
        use Request as R;
        match request {
            R::CreateTopics(request) => self.create_topics(request),
            R::CreatePartitions(request) => self.create_partitions(request),
            R::DeleteTopics(request) => self.delete_topics(request),
            R::DeleteRecords(request) => self.delete_records(request),
            R::AlterConfigs(request) => self.alter_configs(request),
            R::IncrementalAlterConfigs(request) => self.alter_configs_incrementally(request),
            R::AlterPartitionReassignments(request) => self.reassign(request),
            R::AlterReplicaLogDirs(request) => self.move_to_dirs(request),
            R::ElectLeaders(request) => self.elect(request),
            R::OffsetCommit(request) => self.commit(request),
            R::TxnOffsetCommit(request) => self.commit_in_transaction(request),
            R::OffsetDelete(request) => self.delete_offsets(request),
            R::AlterShareGroupOffsets(request) => self.alter_share_offsets(request),
            R::DeleteShareGroupOffsets(request) => self.delete_share_offsets(request),
            R::DeleteGroups(request) => self.delete_groups(request),
            R::LeaveGroup(request) => self.remove_members(request),
            R::WriteTxnMarkers(request) => self.write_markers(request),
            R::CreateAcls(request) => self.create_acls(request),
            R::DeleteAcls(request) => self.delete_acls(request),
            R::AlterClientQuotas(request) => self.alter_quotas(request),
            R::AlterUserScramCredentials(request) => self.alter_passwords(request),
            R::CreateDelegationToken(request) => self.create_token(request),
            R::RenewDelegationToken(request) => self.alter_token(&request.hmac, "renew", request.renew_period_ms),
            R::ExpireDelegationToken(request) => self.alter_token(&request.hmac, "end", request.expiry_time_period_ms),
            // This changes nothing, but is audited because the response contains the tokens' HMACs, which are
            // passwords.
            R::DescribeDelegationToken(_) => self.on_token(Operation::Describe, "*".into(), Vec::new()),
            R::UpdateFeatures(request) => self.update_features(request),
            R::UnregisterBroker(request) => self.on_node(request.broker_id, ""),
            R::UnregisterController(request) => self.on_node(request.controller_id, ""),
            R::AddRaftVoter(request) => self.add_voter(request),
            R::RemoveRaftVoter(request) => self.on_node(request.voter_id, ""),
            // These only read. A topic that Metadata creates is audited as a CreateTopics request of the same client.
            R::Fetch(_) | R::ListOffsets(_) | R::Metadata(_) | R::OffsetFetch(_) | R::FindCoordinator(_)
            | R::DescribeGroups(_) | R::ListGroups(_) | R::ApiVersions(_) | R::OffsetForLeaderEpoch(_)
            | R::DescribeAcls(_) | R::DescribeConfigs(_) | R::DescribeLogDirs(_) | R::ListPartitionReassignments(_)
            | R::DescribeClientQuotas(_) | R::DescribeUserScramCredentials(_) | R::DescribeQuorum(_)
            | R::DescribeCluster(_) | R::DescribeProducers(_) | R::DescribeTransactions(_) | R::ListTransactions(_)
            | R::ConsumerGroupDescribe(_) | R::ListConfigResources(_) | R::DescribeTopicPartitions(_)
            | R::ShareGroupDescribe(_) | R::StreamsGroupDescribe(_) | R::DescribeShareGroupOffsets(_) => {}
            // The ordinary work of producers and of the members of groups.
            R::Produce(_) | R::InitProducerId(_) | R::AddPartitionsToTxn(_) | R::AddOffsetsToTxn(_) | R::EndTxn(_)
            | R::JoinGroup(_) | R::SyncGroup(_) | R::Heartbeat(_) | R::ConsumerGroupHeartbeat(_)
            | R::ShareGroupHeartbeat(_) | R::ShareFetch(_) | R::ShareAcknowledge(_) | R::StreamsGroupHeartbeat(_)
            | R::StreamsGroupTopologyDescriptionUpdate(_) | R::GetTelemetrySubscriptions(_) | R::PushTelemetry(_) => {}
            // The ordinary work of nodes, which needs ClusterAction.
            R::Vote(_) | R::BeginQuorumEpoch(_) | R::EndQuorumEpoch(_) | R::FetchSnapshot(_) | R::UpdateRaftVoter(_)
            | R::AlterPartition(_) | R::BrokerRegistration(_) | R::BrokerHeartbeat(_) | R::AllocateProducerIds(_)
            | R::ControllerRegistration(_) | R::AssignReplicasToDirs(_) | R::InitializeShareGroupState(_)
            | R::ReadShareGroupState(_) | R::WriteShareGroupState(_) | R::DeleteShareGroupState(_)
            | R::ReadShareGroupStateSummary(_) => {}
            // These are audited elsewhere: SASL as a login, an Envelope as its inner request, and a ChronikCall by its
            // dispatcher.
            R::SaslHandshake(_) | R::SaslAuthenticate(_) | R::Envelope(_) | R::ChronikCall(_) => {}
        }
    }

    fn may(&self, (operation, resource, name): &Target) -> bool {
        self.context.may(*operation, *resource, name)
            || *operation == Create && self.context.may(Create, ResourceType::Cluster, CLUSTER_NAME)
    }

    fn add(&mut self, target: Target, key: Key, values: impl IntoIterator<Item = String>) {
        let is_permitted = self.may(&target);
        let values = if is_permitted { values.into_iter().collect() } else { Vec::new() };
        self.parts.push(Part { target, is_permitted, key, values, partitions: Vec::new() });
    }

    fn add_partitions(
        &mut self,
        target: Target,
        topic: &Name,
        values: impl Iterator<Item = (PartitionIndex, Name)>,
    ) {
        let is_permitted = self.may(&target);
        let mut values = values.peekable();
        let Some((first, _)) = values.peek() else { return };
        let key = (topic.clone(), first.0);
        let partitions = if is_permitted { values.collect() } else { Vec::new() };
        self.parts.push(Part { target, is_permitted, key, values: Vec::new(), partitions });
    }

    /// Adds the same `value` for each of `partitions`.
    fn add_each(&mut self, target: Target, topic: &Name, partitions: &[PartitionIndex], value: &Name) {
        self.add_partitions(target, topic, partitions.iter().map(|index| (*index, value.clone())));
    }

    fn create_topics(&mut self, request: &m::CreateTopicsRequest) {
        if request.validate_only {
            return;
        }
        for one in &request.topics {
            let shape =
                format!("partitions={} replication.factor={}", one.num_partitions, one.replication_factor);
            let replicas =
                one.assignments.iter().map(|it| format!("{}: {:?}", it.partition_index, ids(&it.broker_ids)));
            let settings = one.configs.iter().map(|key| {
                format!("{}={}", key.name, shown(ResourceKind::Topic, &key.name, key.value.as_deref()))
            });
            self.add(topic(Create, &one.name), named(&one.name), settings.chain([shape]).chain(replicas));
        }
    }

    fn create_partitions(&mut self, request: &m::CreatePartitionsRequest) {
        if request.validate_only {
            return;
        }
        for one in &request.topics {
            let replicas = one.assignments.iter().flatten().map(|it| format!("{:?}", ids(&it.broker_ids)));
            let values = [format!("partitions={}", one.count)].into_iter().chain(replicas);
            self.add(topic(Alter, &one.name), named(&one.name), values);
        }
    }

    fn delete_topics(&mut self, request: &m::DeleteTopicsRequest) {
        let image = self.context.image();
        let given = request.topics.iter().map(|one| topic_name(&image, one.name.as_ref(), one.topic_id));
        for name in given.chain(request.topic_names.iter().cloned()) {
            self.add(topic(Delete, &name), named(&name), None);
        }
    }

    fn delete_records(&mut self, request: &m::DeleteRecordsRequest) {
        for one in &request.topics {
            let values = one
                .partitions
                .iter()
                .map(|it| (it.partition_index, format!("delete before {}", it.offset).into()));
            self.add_partitions(topic(Delete, &one.name), &one.name, values);
        }
    }

    fn alter_configs(&mut self, request: &m::AlterConfigsRequest) {
        if request.validate_only {
            return;
        }
        for one in &request.resources {
            let changes =
                one.configs.iter().map(|key| (&*key.name, AlterOp::Set as i8, key.value.as_deref()));
            let others = ("all other settings", AlterOp::Delete as i8, None);
            self.add_settings(one.resource_type, &one.resource_name, changes.chain([others]));
        }
    }

    fn alter_configs_incrementally(&mut self, request: &m::IncrementalAlterConfigsRequest) {
        if request.validate_only {
            return;
        }
        for one in &request.resources {
            let changes =
                one.configs.iter().map(|key| (&*key.name, key.config_operation, key.value.as_deref()));
            self.add_settings(one.resource_type, &one.resource_name, changes);
        }
    }

    fn add_settings<'a>(
        &mut self,
        code: i8,
        name: &Name,
        changes: impl Iterator<Item = (&'a str, i8, Option<&'a str>)>,
    ) {
        let kind = ResourceKind::from_code(code);
        let (target, place) = match kind {
            ResourceKind::Topic => (topic(AlterConfigs, name), None),
            ResourceKind::Group => (group(AlterConfigs, name), None),
            ResourceKind::Broker if name.is_empty() => {
                (cluster(AlterConfigs), Some("all brokers:".to_owned()))
            }
            _ => (cluster(AlterConfigs), Some(format!("{kind:?} {name}:"))),
        };
        let image = self.context.image();
        let stored = image.state.config(&ConfigResource::new(kind, &**name));
        let values = changes.map(|change| {
            values::of_operation(
                kind,
                change,
                stored.and_then(|stored| stored.get(change.0)).map(|value| &**value),
            )
        });
        self.add(target, (name.clone(), code.into()), place.into_iter().chain(values));
    }

    fn reassign(&mut self, request: &m::AlterPartitionReassignmentsRequest) {
        for one in &request.topics {
            let values = one.partitions.iter().map(|it| {
                let value =
                    it.replicas.as_ref().map_or("cancel".to_owned(), |to| format!("replicas={:?}", ids(to)));
                (it.partition_index, value.into())
            });
            self.add_partitions(cluster(Alter), &one.name, values);
        }
    }

    fn move_to_dirs(&mut self, request: &m::AlterReplicaLogDirsRequest) {
        for dir in &request.dirs {
            // Cut the path off at 4096 characters, since no real log directory has a longer one.
            let value = format!("move to {:.4096}", dir.path).into();
            for one in &dir.topics {
                self.add_each(cluster(Alter), &one.name, &one.partitions, &value);
            }
        }
    }

    fn elect(&mut self, request: &m::ElectLeadersRequest) {
        let kind: Name =
            if request.election_type == 0 { "preferred election" } else { "unclean election" }.into();
        let Some(topics) = &request.topic_partitions else {
            return self.add(cluster(Alter), whole(), [format!("all partitions: {kind}")]);
        };
        for one in topics {
            self.add_each(cluster(Alter), &one.topic, &one.partitions, &kind);
        }
    }

    /// Audits an offset commit only if it has no generation. Such a commit comes from outside the group, as in an
    /// offset reset.
    fn commit(&mut self, request: &m::OffsetCommitRequest) {
        if request.generation_id_or_member_epoch >= 0 {
            return;
        }
        for one in &request.topics {
            let offsets = one.partitions.iter().map(|it| (it.partition_index, it.committed_offset.0));
            self.add_offsets(&request.group_id, (&one.name, one.topic_id), offsets);
        }
    }

    fn commit_in_transaction(&mut self, request: &m::TxnOffsetCommitRequest) {
        if request.generation_id_or_member_epoch >= 0 {
            return;
        }
        for one in &request.topics {
            let offsets = one.partitions.iter().map(|it| (it.partition_index, it.committed_offset.0));
            self.add_offsets(&request.group_id, (&one.name, one.topic_id), offsets);
        }
    }

    fn add_offsets(
        &mut self,
        id: &Name,
        topic: (&Name, TopicId),
        offsets: impl Iterator<Item = (PartitionIndex, i64)>,
    ) {
        let topic = topic_name(&self.context.image(), Some(topic.0), topic.1);
        let values = offsets.map(|(index, offset)| (index, format!("offset {offset}").into()));
        self.add_partitions(group(Read, id), &topic, values);
    }

    fn delete_offsets(&mut self, request: &m::OffsetDeleteRequest) {
        let value: Name = "delete the offset".into();
        for one in &request.topics {
            let values = one.partitions.iter().map(|it| (it.partition_index, value.clone()));
            self.add_partitions(group(Delete, &request.group_id), &one.name, values);
        }
    }

    fn alter_share_offsets(&mut self, request: &m::AlterShareGroupOffsetsRequest) {
        for one in &request.topics {
            let values = one
                .partitions
                .iter()
                .map(|it| (it.partition_index, format!("start at {}", it.start_offset).into()));
            self.add_partitions(group(Read, &request.group_id), &one.topic_name, values);
        }
        // Even without partitions, the request creates its group.
        if self.parts.is_empty() {
            self.add(group(Read, &request.group_id), whole(), None);
        }
    }

    fn delete_share_offsets(&mut self, request: &m::DeleteShareGroupOffsetsRequest) {
        for one in &request.topics {
            self.add(group(Delete, &request.group_id), named(&one.topic_name), [one.topic_name.to_string()]);
        }
    }

    fn delete_groups(&mut self, request: &m::DeleteGroupsRequest) {
        for name in &request.groups_names {
            self.add(group(Delete, name), named(name), None);
        }
    }

    /// Audits a LeaveGroup that looks like an administrator removing members: it lists several members, a member
    /// without an id, or a static member. A member that leaves by itself lists only its own id, and is rarely static.
    fn remove_members(&mut self, request: &m::LeaveGroupRequest) {
        let mut members = request.members.iter();
        if members.len() > 1 || members.any(|one| one.member_id.is_empty() || one.group_instance_id.is_some())
        {
            let members =
                request.members.iter().map(|one| one.group_instance_id.as_ref().unwrap_or(&one.member_id));
            let members: Vec<&str> = members.map(|id| &**id).collect();
            // Known members are removed even if the request also lists unknown ones, so audit the request as a whole.
            self.add(group(Read, &request.group_id), whole(), [format!("remove {}", members.join(" "))]);
        }
    }

    /// Audits the markers with which an administrator ends a hanging transaction. The markers of transaction
    /// coordinators are too many to audit, and are recognized by their client id and listener.
    fn write_markers(&mut self, request: &m::WriteTxnMarkersRequest) {
        let context = self.context;
        let id = &*context.header.client_id;
        let is_chronik = id.strip_prefix("chronik-").is_some_and(|node| node.parse::<i32>().is_ok());
        let is_broker = context.may_act_as_broker();
        if is_broker
            && (is_chronik || id.ends_with("-txn-marker-sender"))
            && *context.client.peer.listener_name == *context.cluster().options.listeners.inter_broker
        {
            return;
        }
        let operation = if is_broker { Operation::ClusterAction } else { Alter };
        for marker in &request.markers {
            let verb = if marker.transaction_result { "commit" } else { "abort" };
            let value = format!("{verb} for producer {}", marker.producer_id).into();
            for one in &marker.topics {
                self.add_each(cluster(operation), &one.name, &one.partition_indexes, &value);
            }
        }
    }

    fn create_acls(&mut self, request: &m::CreateAclsRequest) {
        for (position, one) in request.creations.iter().enumerate() {
            let codes = [one.permission_type, one.operation, one.resource_type, one.resource_pattern_type];
            let acl =
                values::of_acl(codes, [&one.principal, &one.resource_name, &one.host].map(|it| Some(&**it)));
            self.add(cluster(Alter), at(position), [format!("add {acl}")]);
        }
    }

    fn delete_acls(&mut self, request: &m::DeleteAclsRequest) {
        for (position, one) in request.filters.iter().enumerate() {
            let codes =
                [one.permission_type, one.operation, one.resource_type_filter, one.pattern_type_filter];
            let texts =
                [&one.principal_filter, &one.resource_name_filter, &one.host_filter].map(Option::as_deref);
            self.add(cluster(Alter), at(position), [format!("delete {}", values::of_acl(codes, texts))]);
        }
    }

    fn alter_quotas(&mut self, request: &m::AlterClientQuotasRequest) {
        if request.validate_only {
            return;
        }
        for entry in &request.entries {
            let entity = values::of_entity(
                entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref())),
            );
            let changes = entry.ops.iter().map(|change| {
                let value = if change.remove { DEFAULT.to_owned() } else { format!("{:?}", change.value) };
                format!("{}={}", change.key, value.strip_suffix(".0").unwrap_or(&value))
            });
            let value = format!("{} for {entity}", changes.collect::<Vec<_>>().join(" "));
            self.add(cluster(AlterConfigs), named(&entity.into()), [value]);
        }
    }

    fn alter_passwords(&mut self, request: &m::AlterUserScramCredentialsRequest) {
        let deleted = request.deletions.iter().map(|one| ("delete", one.mechanism, &one.name));
        let set = request.upsertions.iter().map(|one| ("set", one.mechanism, &one.name));
        for (verb, code, user) in deleted.chain(set) {
            let mechanism = Hash::from_code(code).map_or("unknown", |hash| Mechanism::Scram(hash).name());
            self.add(cluster(Alter), named(user), [format!("{verb} the {mechanism} password of {user}")]);
        }
    }

    fn create_token(&mut self, request: &m::CreateDelegationTokenRequest) {
        let kind = request.owner_principal_type.as_deref().filter(|kind| !kind.is_empty()).unwrap_or("User");
        let given = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
        let owner = given.map_or_else(|| self.context.principal.to_string(), |name| format!("{kind}:{name}"));
        let renewers = request.renewers.iter().map(|one| format!("renewer={}", one.principal_name));
        let values = renewers.chain([format!("max.lifetime.ms={}", request.max_lifetime_ms)]).collect();
        let target = (Operation::CreateTokens, ResourceType::User, owner.into());
        self.parts.push(Part { target, is_permitted: true, key: whole(), values, partitions: Vec::new() });
    }

    fn alter_token(&mut self, mac: &[u8], verb: &str, period_ms: i64) {
        let image = self.context.image();
        let config = self.context.cluster().config();
        let ids = image.state.tokens().map(|token| &*token.token_id);
        let id =
            config.security.tokens.secret.as_ref().and_then(|secret| token_of(secret.reveal(), mac, ids));
        self.on_token(
            Alter,
            id.unwrap_or_default().into(),
            vec![format!("{verb} with period.ms={period_ms}")],
        );
    }

    /// Adds an operation on a delegation token. It always counts as permitted, because a token's owner and renewers
    /// need no ACL.
    fn on_token(&mut self, operation: Operation, id: Name, values: Vec<String>) {
        let target = (operation, ResourceType::DelegationToken, id);
        self.parts.push(Part { target, is_permitted: true, key: whole(), values, partitions: Vec::new() });
    }

    fn update_features(&mut self, request: &m::UpdateFeaturesRequest) {
        if request.validate_only {
            return;
        }
        for one in &request.feature_updates {
            self.add(
                cluster(Alter),
                named(&one.feature),
                [format!("{}={}", one.feature, one.max_version_level)],
            );
        }
    }

    fn add_voter(&mut self, request: &m::AddRaftVoterRequest) {
        let addresses =
            request.listeners.iter().map(|one| [" at ", &one.host, ":", &one.port.to_string()].concat());
        self.on_node(request.voter_id, &addresses.collect::<String>());
    }

    fn on_node(&mut self, id: NodeId, more: &str) {
        self.add(cluster(Alter), whole(), [format!("node {id}{more}")]);
    }
}
