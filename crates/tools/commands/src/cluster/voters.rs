//! `chronik cluster add-voter` and `remove-voter`: changes the quorum's voters (KIP-853).
//!
//! A voter is identified by its node id and the id of its metadata log directory. The directory id defaults to the one
//! that the quorum reports for the node.

use anyhow::{Context, Result, bail};
use chronik_admin::quorum::{MAKE_DYNAMIC, Member, describe};
use chronik_admin::{Address, Client, Error};
use chronik_types::{ErrorCode, Name, NodeId, uuid_from_text, uuid_to_text};
use chronik_wire::messages::add_raft_voter_request::Listener;
use chronik_wire::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use serde_json::json;
use uuid::Uuid;

use crate::Printer;
use crate::options::connect::Connect;

const VERSION_MAX: i16 = 0;

#[derive(clap::Args)]
pub struct Add {
    /// Id of the node, which must already be running as an observer
    node: i32,
    /// Address of its controller listener, as host:port
    #[arg(long, short)]
    address: Address,
    /// Id of its metadata log directory [default: the one the quorum reports]
    #[arg(long, short, value_name = "ID", value_parser = directory)]
    directory_id: Option<Uuid>,
    /// Name of its controller listener [default: the same as the leader's]
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
    #[command(flatten)]
    connect: Connect,
}

#[derive(clap::Args)]
pub struct Remove {
    /// Id of the node
    node: i32,
    /// Id of its metadata log directory [default: the one the quorum reports]
    #[arg(long, short, value_name = "ID", value_parser = directory)]
    directory_id: Option<Uuid>,
    #[command(flatten)]
    connect: Connect,
}

fn directory(text: &str) -> Result<Uuid, String> {
    uuid_from_text(text)
        .ok_or_else(|| "a directory's id has 22 characters; see its meta.properties".to_owned())
}

pub fn add(arguments: &Add, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let quorum = describe(&mut client)?;
    let id = NodeId(arguments.node);
    if seen(&quorum.voters, id).is_some() {
        bail!("node {id} is a voter already");
    }
    let directory = match arguments.directory_id {
        Some(directory) => directory,
        None => seen(&quorum.observers, id).with_context(|| {
            format!("node {id} does not observe the quorum: start it first, or name its --directory-id")
        })?,
    };
    let listener = arguments.listener.clone().or_else(|| Some(quorum.leader_listener()?.0.clone()));
    let listener = listener.context("the quorum did not report its listeners: name one with --listener")?;
    let timeout_ms = i32::try_from(arguments.connect.options().timeout.as_millis()).unwrap_or(i32::MAX);
    change(&mut client, &format!("add voter {id}"), ErrorCode::DuplicateVoter, |client| {
        let response = client.call_any(VERSION_MAX, |_| {
            let listener = Listener {
                name: listener.as_str().into(),
                host: arguments.address.host.as_str().into(),
                port: arguments.address.port,
            };
            AddRaftVoterRequest {
                cluster_id: None,
                timeout_ms,
                voter_id: id,
                voter_directory_id: directory,
                listeners: vec![listener],
                ..Default::default()
            }
        })?;
        Ok((response.error_code, response.error_message))
    })?;
    let voters = quorum.voters.iter().map(|voter| voter.id).chain([id]);
    report(printer, id, directory, "added", voters.collect())
}

pub fn remove(arguments: &Remove, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let quorum = describe(&mut client)?;
    let id = NodeId(arguments.node);
    let directory = seen(&quorum.voters, id).with_context(|| format!("node {id} is not a voter"))?;
    if arguments.directory_id.is_some_and(|other| other != directory) {
        bail!("node {id} votes with the directory {}", uuid_to_text(directory));
    }
    remove_voter(&mut client, id, directory)?;
    let voters = quorum.voters.iter().map(|voter| voter.id).filter(|voter| *voter != id);
    report(printer, id, directory, "removed", voters.collect())
}

/// Removes the voter with this id and directory.
pub fn remove_voter(client: &mut Client, id: NodeId, directory: Uuid) -> Result<(), Error> {
    let subject = format!("remove voter {id}");
    if directory.is_nil() {
        // A controller would refuse the missing directory id, and not name the cause.
        return Error::check(subject, ErrorCode::UnsupportedVersion, Some(MAKE_DYNAMIC));
    }
    change(client, &subject, ErrorCode::VoterNotFound, |client| {
        let response = client.call_any(VERSION_MAX, |_| RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: id,
            voter_directory_id: directory,
            ..Default::default()
        })?;
        Ok((response.error_code, response.error_message))
    })
}

/// Retries a voter change until it succeeds. The response may be lost when the leader removes itself, so a retry that
/// fails with the error code `made` also counts as success.
fn change(
    client: &mut Client,
    subject: &str,
    made: ErrorCode,
    mut attempt: impl FnMut(&mut Client) -> Result<(ErrorCode, Option<Name>), Error>,
) -> Result<(), Error> {
    let mut was_asked = false;
    client.retry(|client| {
        let is_repeated = std::mem::replace(&mut was_asked, true);
        let (code, message) = attempt(client)?;
        if is_repeated && code == made {
            return Ok(());
        }
        let message =
            if code == ErrorCode::UnsupportedVersion { Some(MAKE_DYNAMIC) } else { message.as_deref() };
        Error::check(subject, code, message)
    })
}

fn seen(members: &[Member], id: NodeId) -> Option<Uuid> {
    let mut found = members.iter().filter(|member| member.id == id);
    found.next().map(|member| member.directory)
}

/// Prints the result. The voters are not fetched again, because the leader may be changing right after a voter change.
fn report(
    printer: &mut Printer,
    id: NodeId,
    directory: Uuid,
    what: &str,
    mut voters: Vec<NodeId>,
) -> Result<()> {
    voters.sort_unstable();
    let voters: Vec<i32> = voters.iter().map(|voter| voter.0).collect();
    let directory = uuid_to_text(directory);
    printer.document(&json!({ what: { "id": id.0, "directoryId": directory }, "voters": voters }))?;
    printer.line(format!("{what} voter {id} with directory {directory}; voters are {voters:?}"))
}
