//! The changes that a plan of `chronik apply` consists of, and their execution.

use anyhow::{Context, Result};
use chronik_admin::mirror::Start;
use chronik_admin::schemas::{Registry, escape};
use chronik_admin::scram::{ITERATIONS, Salted};
use chronik_admin::{Changes, Client, Entity, Error, NewTopic, Owner, credentials, group, queue, users};
use chronik_metadata::acl::Acl;
use chronik_registry::model::Content;
use chronik_security::sasl::scram::Hash;
use chronik_types::ErrorCode;

use super::mirrors;
use crate::options::registry::{configure, register};

pub enum Change {
    StartMirror {
        name: String,
        start: Start,
    },
    CreateTopic {
        topic: NewTopic,
        may_exist: bool,
    },
    AddPartitions {
        topic: String,
        count: i32,
    },
    Configure(Owner, Changes),
    SetCompatibility {
        subject: String,
        level: String,
    },
    Register {
        subject: String,
        content: Content,
    },
    /// Changes the settings, creates the share group if it does not exist, and sets its start offsets in the topics.
    CreateQueue {
        name: String,
        topics: Vec<String>,
        settings: Changes,
    },
    SetPassword {
        user: String,
        password: String,
        hashes: Vec<Hash>,
    },
    SetQuota {
        entity: Entity,
        key: String,
        value: f64,
    },
    AddAcl(Acl),
    Join {
        user: String,
        group: String,
    },
    Leave {
        user: String,
        group: String,
    },
    DeleteTopic(String),
    DeleteSubject(String),
    /// Deletes the group, and removes its settings.
    DeleteQueue {
        name: String,
        settings: Changes,
    },
    DeleteUser(String),
    DeleteQuota {
        entity: Entity,
        key: String,
    },
    DeleteAcl(Acl),
}

impl Change {
    pub fn is_deletion(&self) -> bool {
        matches!(
            self,
            Change::DeleteTopic(_)
                | Change::DeleteSubject(_)
                | Change::DeleteQueue { .. }
                | Change::DeleteUser(_)
                | Change::Leave { .. }
                | Change::DeleteQuota { .. }
                | Change::DeleteAcl(_)
        )
    }

    pub fn execute(&self, client: &mut Client, registry: Option<&mut Registry>) -> Result<()> {
        let registry = || registry.expect("a plan with schemas has a registry");
        match self {
            Change::StartMirror { name, start } => mirrors::start(client, name, start)?,
            Change::CreateTopic { topic, may_exist } => match client.create_topic(topic, false) {
                Err(Error::Refused { code: ErrorCode::TopicAlreadyExists, .. }) if *may_exist => {}
                created => created.map(|_| ())?,
            },
            Change::AddPartitions { topic, count } => client.add_partitions(topic, *count)?,
            Change::Configure(owner, settings) => {
                client.alter_settings(&[(owner.clone(), settings.clone())])?;
            }
            Change::SetCompatibility { subject, level } => {
                configure(registry(), &format!("/config/{}", escape(subject)), Some(level), None)
                    .with_context(|| format!("the compatibility of {subject}"))?;
            }
            Change::Register { subject, content } => {
                register(registry(), subject, content, false).with_context(|| format!("schema {subject}"))?;
            }
            Change::CreateQueue { name, topics, settings } => {
                configure_group(client, name, settings)?;
                // Wait until the topics have leaders: Kafka's brokers may not know a new topic yet.
                topics.iter().try_for_each(|topic| client.topic(topic, true).map(drop))?;
                queue::create(client, name, topics, settings)?;
            }
            Change::SetPassword { user, password, hashes } => {
                for &hash in hashes {
                    credentials::set(client, user, hash, &Salted::new(hash, password, ITERATIONS))?;
                }
            }
            Change::SetQuota { entity, key, value } => client.alter_quotas(entity, &[(key, Some(*value))])?,
            Change::AddAcl(acl) => client.add_acl(acl)?,
            Change::Join { user, group } => users::set_membership(client, user, group, true)?,
            Change::Leave { user, group } => users::set_membership(client, user, group, false)?,
            Change::DeleteTopic(name) => client.delete_topic(name)?,
            Change::DeleteSubject(subject) => {
                let path = format!("/subjects/{}", escape(subject));
                registry().call("DELETE", &path, None).with_context(|| format!("delete schema {subject}"))?;
            }
            Change::DeleteQueue { name, settings } => {
                group::delete(client, name)?;
                configure_group(client, name, settings)?;
            }
            Change::DeleteUser(name) => users::delete(client, name).map(drop)?,
            Change::DeleteQuota { entity, key } => client.alter_quotas(entity, &[(key, None)])?,
            Change::DeleteAcl(acl) => client.delete_acl(acl).map(drop)?,
        }
        Ok(())
    }
}

fn configure_group(client: &mut Client, name: &str, settings: &Changes) -> Result<()> {
    if !settings.is_empty() {
        client.alter_settings(&[(Owner::Group(name.to_owned()), settings.clone())])?;
    }
    Ok(())
}
