//! Compares what belongs to neither a topic nor a group: ACLs, logins, quotas, transactions and the brokers' settings.

use chronik_calls::mirror::{Impact, UNLISTED, Verdict};
use chronik_client::Error as ClientError;
use chronik_config::{MirrorConfig, Source as ConfigSource, describe_broker, describe_client_metrics};
use chronik_metadata::acl::{Acl, WILDCARD};
use chronik_metadata::cluster::{ConfigResource, QuotaEntity, ResourceKind};
use chronik_types::acl::{PatternType, Permission, ResourceType};
use chronik_types::{ErrorCode, Name, SortedSet};
use chronik_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use chronik_wire::messages::{
    DescribeClientQuotasRequest, DescribeDelegationTokenRequest, DescribeUserScramCredentialsRequest,
    ListTransactionsRequest, RequestMessage,
};

use super::Verifier;
use crate::error::Error;
use crate::follow::remote;
use crate::source::TIMEOUT;
use crate::survey::describe_resources;

impl Verifier<'_> {
    async fn ask<R: RequestMessage + Send + 'static>(&self, request: R) -> Result<R::Response, ClientError> {
        self.mirror.source.brokers().any().await?.request(i16::MAX, TIMEOUT, request).await
    }

    async fn settings(
        &self,
        kind: ResourceKind,
        name: &Name,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        let mut described =
            describe_resources(&self.mirror.source, kind, std::slice::from_ref(name), None).await?;
        Ok(described.remove(name).unwrap_or(Err(ErrorCode::UnknownServerError))?)
    }

    /// Compares the ACLs. If only some topics are verified, each must be covered by the same rules here. For the whole
    /// cluster, each ACL must exist unchanged, since a wildcard or a prefix also covers names that do not exist yet.
    pub(super) async fn acls(&mut self) -> Result<(), Error> {
        let source = match remote::acls(&self.mirror.source).await {
            Err(error) if error.code() == ErrorCode::SecurityDisabled => {
                if self.mirror.cluster().options.authorizer.is_some() {
                    let text = "the source allows everything, and here its clients need ACLs";
                    self.found.add(Verdict::Differs, UNLISTED, "", text).impact = Impact::Nothing;
                }
                return Ok(());
            }
            acls => acls?,
        };
        let mut topics = self.own_topics();
        topics.retain(|name| self.mirror.cluster().internal_topic(name).is_none());
        self.own_acls(&source.iter().collect(), &topics);
        let state = &self.view.image.state;
        let all: SortedSet<Acl> = state.acls().filter_map(|record| Acl::from_record(record)).collect();
        let mut groups = SortedSet::new();
        for acl in &source {
            let applies = |topic: &&Name| match acl.pattern {
                _ if acl.resource != ResourceType::Topic => false,
                PatternType::Literal => &*acl.name == WILDCARD || acl.name == **topic,
                PatternType::Prefixed => topic.starts_with(&*acl.name),
            };
            let is_alike =
                |own: &Acl| *own == Acl { pattern: own.pattern, name: own.name.clone(), ..acl.clone() };
            let lacks = |topic: &Name| !state.acls_of(ResourceType::Topic, topic).any(|own| is_alike(own));
            self.found.compared += 1;
            if !all.contains(acl) && (self.topics.is_none() || topics.iter().filter(applies).any(lacks)) {
                self.found.add(Verdict::Missing, &acl.principal, &acl.name, acl);
            }
            if let Some(membership) = acl.user_group()
                && (self.topics.is_none() || topics.iter().any(|one| applies(&one)))
            {
                groups.insert(membership);
            }
        }
        for (group, user) in remote::missing_members(&self.mirror.source, state, groups).await? {
            self.found.add(
                Verdict::Missing,
                &format!("Group:{group}"),
                &user,
                "this member needs `chronik user join`",
            );
        }
        Ok(())
    }

    /// Reports the ACLs that only this cluster has. A DENY, or a copied ACL that the source has since deleted, affects
    /// a cut-over. Any other ACL that applies to `topics` is reported as a note.
    fn own_acls(&mut self, source: &SortedSet<&Acl>, topics: &[Name]) {
        let state = &self.view.image.state;
        let copied = state.copied_acls(&self.mirror.name);
        let is_at_source = |acl: &Acl, name: &str| {
            let prefixes = (1..=name.len()).filter_map(|end| Some((PatternType::Prefixed, name.get(..end)?)));
            let mut patterns = prefixes.chain([WILDCARD, name].map(|name| (PatternType::Literal, name)));
            patterns
                .any(|(pattern, name)| source.contains(&Acl { pattern, name: name.into(), ..acl.clone() }))
        };
        let mut extra = SortedSet::new();
        for topic in topics {
            let own = state.acls_of(ResourceType::Topic, topic).map(|acl| Acl::clone(acl));
            extra.extend(own.filter(|acl| !is_at_source(acl, topic)));
        }
        let others = state.acls().filter_map(|record| Acl::from_record(record)).filter(|acl| {
            self.topics.is_none()
                && acl.resource != ResourceType::Topic
                && (acl.permission == Permission::Deny || copied.contains_key(acl))
                && !is_at_source(acl, &acl.name)
        });
        for acl in extra.into_iter().chain(others) {
            let text = format!("only this cluster has {acl}");
            self.found.add(Verdict::Differs, &acl.principal, &acl.name, text).impact =
                if acl.permission == Permission::Deny || copied.contains_key(&acl) {
                    Impact::Cutover
                } else {
                    Impact::Nothing
                };
        }
    }

    pub(super) async fn users(&mut self) -> Result<(), Error> {
        let response = self.ask(DescribeUserScramCredentialsRequest { users: None }).await?;
        ClientError::check(response.error_code, None)?;
        for user in &response.results {
            ClientError::check(user.error_code, None)?;
            for info in &user.credential_infos {
                self.found.compared += 1;
                if self.view.image.state.scram_credential(&user.user, info.mechanism).is_none() {
                    let mechanism = if info.mechanism == 1 { "SCRAM-SHA-256" } else { "SCRAM-SHA-512" };
                    self.found.add(Verdict::Missing, &user.user, mechanism, "see `chronik user`");
                }
            }
        }
        self.cannot_know("passwords, and users that log in without SCRAM, cannot be read from the source");
        Ok(())
    }

    pub(super) async fn tokens(&mut self) -> Result<(), Error> {
        let response = match self.ask(DescribeDelegationTokenRequest { owners: None }).await {
            Err(error) if error.code() == ErrorCode::UnsupportedVersion => None,
            response => Some(response?),
        };
        if response
            .as_ref()
            .is_none_or(|response| response.error_code != ErrorCode::DelegationTokenAuthDisabled)
        {
            self.cannot_know(
                "a source shows only the delegation tokens that the mirror's login may describe",
            );
        }
        for token in response.into_iter().flat_map(|response| response.tokens) {
            self.found.compared += 1;
            self.found.add(
                Verdict::Missing,
                &token.principal_name,
                token.token_id,
                "its owner needs a new token",
            );
        }
        Ok(())
    }

    pub(super) async fn quotas(&mut self) -> Result<(), Error> {
        let response = self.ask(DescribeClientQuotasRequest::default()).await?;
        ClientError::check(response.error_code, None)?;
        for entry in response.entries.into_iter().flatten() {
            let mut entity: QuotaEntity =
                entry.entity.into_iter().map(|one| (one.entity_type, one.entity_name)).collect();
            entity.sort_unstable();
            let parts = entity
                .iter()
                .map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("(default)")));
            let name = parts.collect::<Vec<_>>().join("+");
            for quota in entry.values {
                self.found.compared += 1;
                let there = quota.value.to_string();
                let here = self.view.image.state.quotas_of(&entity).and_then(|own| own.get(&quota.key));
                let here = here.map(ToString::to_string);
                if here.as_ref() != Some(&there) {
                    self.found.add_values(&name, &quota.key, &there, here.as_deref());
                }
            }
        }
        Ok(())
    }

    /// Reports the transactions that are open at the source. Other transactional ids have nothing to lose, since a
    /// producer gets a new epoch wherever it starts.
    pub(super) async fn transactions(&mut self) -> Result<(), Error> {
        for broker in remote::brokers(&self.mirror.source) {
            let response = broker.request(i16::MAX, TIMEOUT, ListTransactionsRequest::default()).await?;
            ClientError::check(response.error_code, None)?;
            self.found.compared += response.transaction_states.len();
            for open in response.transaction_states.iter().filter(|one| &*one.transaction_state == "Ongoing")
            {
                self.found.add(
                    Verdict::InUse,
                    &open.transactional_id,
                    "",
                    "it has a transaction open at the source",
                );
            }
        }
        Ok(())
    }

    pub(super) async fn client_metrics(&mut self) -> Result<(), Error> {
        let names = match remote::configured(&self.mirror.source, ResourceKind::ClientMetrics).await {
            Err(error) if error.code() == ErrorCode::UnsupportedVersion => return Ok(()),
            names => names?,
        };
        for name in names {
            let resource = ConfigResource::new(ResourceKind::ClientMetrics, name.clone());
            let own = self.view.image.state.config(&resource).map(|own| describe_client_metrics(own, None));
            for entry in self.settings(ResourceKind::ClientMetrics, &name).await? {
                if entry.config_source != ConfigSource::ClientMetrics as i8 {
                    continue;
                }
                let Some(there) = entry.value else { continue };
                self.found.compared += 1;
                let here = own
                    .iter()
                    .flatten()
                    .find(|one| *one.name == *entry.name)
                    .and_then(|one| one.value.as_deref());
                if here != Some(&there) {
                    self.found.add_values(&name, &entry.name, &there, here);
                }
            }
        }
        Ok(())
    }

    /// Compares the cluster-wide broker settings. Differences are only notes: each cluster has its own, and their
    /// effect on mirrored topics and groups is compared with those topics and groups.
    pub(super) async fn broker_settings(&mut self) -> Result<(), Error> {
        let entries = self.settings(ResourceKind::Broker, &Name::default()).await?;
        for entry in entries.iter().filter(|entry| !MirrorConfig::owns(&entry.name)) {
            let key = &*entry.name;
            let own = self
                .mirror
                .cluster()
                .with_layers(&self.view.image, |layers| describe_broker(layers, Some(&[key])));
            let here = own.first().and_then(|one| one.value.as_deref());
            self.found.compared += 1;
            let difference = match entry.value.as_deref() {
                Some(there) if here == Some(there) => continue,
                Some(there) => self.found.add_values(key, "", there, here),
                None => self.found.add(Verdict::NotChecked, key, "", "it is a secret"),
            };
            difference.impact = Impact::Nothing;
        }
        self.cannot_know("only the dynamic settings for all brokers are compared");
        Ok(())
    }
}
