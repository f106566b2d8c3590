//! `chronik cluster unregister`: removes the registration of a broker or a controller that will not come back
//! (UnregisterBroker, 64; UnregisterController, 94).

use anyhow::{Result, bail};
use chronik_admin::facts::brokers;
use chronik_admin::text::counted;
use chronik_admin::{Client, Error, quorum};
use chronik_types::NodeId;
use chronik_wire::messages::{UnregisterBrokerRequest, UnregisterControllerRequest};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Id of the node, which must have been stopped
    node: i32,
    /// Unregister it as a controller, not as a broker, so that it no longer holds back upgrades of features
    #[arg(long, conflicts_with = "force")]
    controller: bool,
    /// Unregister it even if partitions still have replicas on it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connect: Connect,
}

/// Runs `chronik cluster unregister`.
///
/// # Errors
/// The broker does not exist, is still running, or still has replicas and `--force` is not given. With `--controller`,
/// the controller is unknown or still a voter.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let id = NodeId(arguments.node);
    let mut client = arguments.connect.client();
    let role = if arguments.controller {
        unregister_controller(&mut client, id)?;
        "controller"
    } else {
        unregister_broker(&mut client, id, arguments.force)?;
        "broker"
    };
    printer.document(&json!({ "unregistered": id.0 }))?;
    printer.line(format!("{role} {id} is no longer registered"))
}

fn unregister_controller(client: &mut Client, id: NodeId) -> Result<()> {
    let quorum = quorum::describe(client)?;
    if quorum.voters.iter().any(|voter| voter.id == id) {
        let advice = quorum.advise(&format!("`chronik cluster remove-voter {id}`, then stop it"));
        bail!("controller {id} is a voter: {advice}");
    }
    client.retry(|client| {
        let answer = client.call_any(0, |_| UnregisterControllerRequest { controller_id: id })?;
        Error::check(
            format!("unregister controller {id}"),
            answer.error_code,
            answer.error_message.as_deref(),
        )
    })?;
    Ok(())
}

pub fn unregister_broker(client: &mut Client, id: NodeId, force: bool) -> Result<()> {
    match client.retry(brokers)?.all.get(&id) {
        None => bail!("there is no broker {id}; see `chronik cluster status`"),
        Some(broker) if !broker.fenced => {
            bail!(
                "broker {id} is running, and would register again: `chronik cluster drain {id} --execute`, then stop it"
            )
        }
        Some(_) => {}
    }
    let topics = client.retry(Client::all_topics)?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let held: Vec<_> = partitions.filter(|partition| partition.replicas.contains(&id.0)).collect();
    if !held.is_empty() && !force {
        let replicas = counted(held.len(), "replica");
        match held.iter().filter(|partition| partition.leader.is_none()).count() {
            0 => bail!(
                "{replicas} on broker {id}: other brokers have their records, so `chronik cluster drain {id} --execute` \
                 replaces them, if a broker is there to take them. With --force their partitions stay under-replicated"
            ),
            offline => bail!(
                "{replicas} on broker {id}, and no other in-sync replica for {offline} of them: start the broker and \
                 run `chronik cluster drain {id} --execute`. With --force those partitions stay offline, and records \
                 that only this broker has are lost"
            ),
        }
    }
    client.retry(|client| {
        let request = UnregisterBrokerRequest { broker_id: id };
        let answer = client.call_any(0, |_| request)?;
        Error::check(format!("unregister broker {id}"), answer.error_code, answer.error_message.as_deref())
    })?;
    Ok(())
}
