//! Checks a running cluster for current and imminent problems.

use std::collections::BTreeSet;

use chronik_admin::admin::authorizer;
use chronik_admin::admin::facts::{Facts, QuorumStatus};
use chronik_admin::admin::quorum::{Quorum, describe};
use chronik_admin::text::{counted, named, size};
use chronik_admin::{Client, ClientOptions, Topic};
use chronik_state::cluster::REMOTE_LOG_METADATA_TOPIC;
use chronik_types::NodeId;

use super::{Finding, Severity, dead_letters, tier};
use crate::options::connect::Connect;

/// A larger clock skew distorts timestamps and retention.
const SKEW_MS: i64 = 5_000;
/// A voter that has not caught up for this long is down or hung.
const BEHIND_MS: i64 = 10_000;
const FREE_PERCENT: u64 = 10;

/// Checks the quorum through a controller listener.
pub fn check_quorum(connect: &Connect) -> Vec<Finding> {
    let mut client = connect.client();
    // Only the leader describes the quorum, and a controller does not forward the request.
    let found = client.active_controller().and_then(|leader| {
        describe(&mut Client::new(ClientOptions { bootstrap: vec![leader], ..connect.options() }))
    });
    match found {
        Ok(found) => quorum(&found).into_iter().chain(clock(&found)).collect(),
        Err(error) => {
            vec![Finding::wrong(
                "quorum",
                error.to_string(),
                "start this node, and controllers until a majority runs",
            )]
        }
    }
}

/// Runs all cluster checks through a broker.
pub fn check(connect: &Connect) -> Vec<Finding> {
    let status = match connect.facts().map_err(anyhow::Error::from) {
        Ok(status) => status,
        Err(error) => {
            return vec![Finding::wrong(
                "cluster",
                format!("{error:#}"),
                "start a node, or name another cluster with --bootstrap-server",
            )];
        }
    };
    let asked: Vec<String> = connect.options().bootstrap.iter().map(ToString::to_string).collect();
    let which = format!("checking the cluster at {} (--bootstrap-server)", asked.join(","));
    let mut findings = vec![Finding::fine("cluster", which)];
    match &status.quorum {
        QuorumStatus::Quorum(found) => {
            findings.extend(quorum(found));
            findings.extend(clock(found));
        }
        QuorumStatus::Unavailable => findings.push(Finding::wrong(
            "quorum",
            "no controller answers",
            "start controllers until a majority runs",
        )),
        QuorumStatus::Hidden => {}
    }
    let allow =
        "use an authorized account; check one with `chronik acl why USER describe topic:NAME` (or cluster)";
    findings.extend(status.hidden().into_iter().map(|hidden| Finding::warning("rights", hidden, allow)));
    findings.extend(listeners(&mut connect.client(), &status));
    let (unserved, mut replication) = (unserved(&status), replication(&status.topics, status.brokers.len()));
    replication.retain(|finding| unserved.is_empty() || finding.severity != Severity::Fine);
    findings.extend(unserved.into_iter().chain(replication));
    findings.extend(disks(&status));
    findings.extend(tier::check(&mut connect.client(), &status));
    let has_catalog = status.topics.iter().any(|topic| topic.name == REMOTE_LOG_METADATA_TOPIC);
    let writers = authorizer::writers_of_cluster(&mut connect.client(), has_catalog);
    findings.extend(writers.into_iter().map(|text| Finding::fine("rights", text)));
    findings.extend(dead_letters::check(&mut connect.client()));
    findings
}

fn quorum(found: &Quorum) -> Vec<Finding> {
    let (count, mut findings) = (found.voters.len(), Vec::new());
    let now =
        found.voters.iter().chain(&found.observers).map(|member| member.last_caught_up).max().unwrap_or(0);
    for voter in found.voters.iter().filter(|voter| now - voter.last_caught_up > BEHIND_MS) {
        findings.push(Finding::wrong(
            "quorum",
            format!("voter {} is not catching up", voter.id),
            format!("start it; if it is gone for good, `chronik cluster remove-voter {}`", voter.id),
        ));
    }
    if count % 2 == 0 {
        let text = format!("{count} voters tolerate no more failures than {} do", count - 1);
        findings.push(Finding::warning(
            "quorum",
            text,
            "use 3 or 5 voters: `chronik cluster add-voter` or `remove-voter`",
        ));
    } else if count == 1 && !found.observers.is_empty() {
        let text = "there is only one voter: while it is down, nothing can be changed";
        findings.push(Finding::warning("quorum", text, "use 3 voters: `chronik cluster add-voter`"));
    }
    if findings.is_empty() {
        findings
            .push(Finding::fine("quorum", format!("{}, led by {}", counted(count, "voter"), found.leader)));
    }
    findings
}

/// Checks the clock skew to the quorum leader. The newest last-caught-up timestamp gives the leader's time to within
/// the fetch interval of half a second.
fn clock(found: &Quorum) -> Option<Finding> {
    let there = found.voters.iter().chain(&found.observers).map(|member| member.last_caught_up).max()?;
    Some(skew(chronik_net::clock::now().0 - there))
}

fn skew(millis: i64) -> Finding {
    if millis.abs() > SKEW_MS {
        let text = format!("this machine's clock and the controller's are {} s apart", millis.abs() / 1000);
        return Finding::warning(
            "clock",
            text,
            "synchronize both with NTP (chrony, systemd-timesyncd): timestamps and retention depend on them",
        );
    }
    Finding::fine("clock", "in sync with the controller's clock")
}

/// Clients must be able to reach every broker at its advertised address.
fn listeners(client: &mut Client, status: &Facts) -> Vec<Finding> {
    if let Err(error) = client.brokers() {
        return vec![Finding::wrong("listeners", error.to_string(), "see whether the brokers run")];
    }
    let living: Vec<_> = status.brokers.iter().filter(|(_, broker)| !broker.fenced).collect();
    let mut findings: Vec<Finding> = Vec::new();
    for (id, broker) in &living {
        if let Err(error) = client.reach(**id) {
            let text = format!("broker {id} advertises {}: {error}", broker.address);
            findings.push(Finding::wrong(
                "listeners",
                text,
                "set its advertised.listeners to an address that clients can reach",
            ));
        }
    }
    let away = status.brokers.iter().filter(|(_, broker)| broker.fenced);
    findings.extend(away.map(|(id, _)| {
        let remedy = format!("start it; if it is gone for good, `chronik cluster unregister {id}`");
        Finding::wrong("brokers", format!("broker {id} is down"), remedy)
    }));
    if findings.is_empty() {
        findings.push(Finding::fine(
            "listeners",
            format!("{}, reachable at their advertised addresses", counted(living.len(), "broker")),
        ));
    }
    findings
}

fn unserved(status: &Facts) -> Vec<Finding> {
    let finding = |(id, reason, names): (NodeId, &str, &[String])| {
        let (why, remedy) = reason.split_once("; ").unwrap_or((reason, "see the broker's log"));
        Finding::wrong("partitions", format!("broker {id} cannot serve {}: {why}", named(names)), remedy)
    };
    status.unserved().map(finding).collect()
}

fn replication(topics: &[Topic], brokers: usize) -> Vec<Finding> {
    let (mut leaderless, mut behind, mut single) = (Vec::new(), 0, BTreeSet::new());
    for topic in topics {
        for partition in &topic.partitions {
            if partition.leader.is_none() {
                leaderless.push(format!("{}-{}", topic.name, partition.index));
            }
            behind +=
                usize::from(partition.leader.is_some() && partition.isr.len() < partition.replicas.len());
            if partition.replicas.len() == 1 {
                single.insert(topic.name.as_str());
            }
        }
    }
    let mut findings = Vec::new();
    if !leaderless.is_empty() {
        let text =
            format!("{} without a leader: {}", counted(leaderless.len(), "partition"), named(&leaderless));
        findings.push(Finding::wrong(
            "replication",
            text,
            "start the brokers that have their replicas; `chronik cluster status` lists them",
        ));
    }
    if behind > 0 {
        let text = format!("{} under-replicated", counted(behind, "partition"));
        findings.push(Finding::wrong(
            "replication",
            text,
            "wait if a broker has just started; else see its log",
        ));
    }
    if brokers > 1 && !single.is_empty() {
        let first: Vec<&str> = single.iter().take(3).copied().collect();
        let more = if single.len() > 3 { ", ..." } else { "" };
        findings.push(Finding::warning(
            "replication",
            format!("{} with a single copy: {}{more}", counted(single.len(), "topic"), first.join(", ")),
            "add replicas with kafka-reassign-partitions.sh, and set default.replication.factor=3 for new topics",
        ));
    }
    if findings.is_empty() {
        findings.push(Finding::fine(
            "replication",
            format!("all replicas of {} are in sync", counted(topics.len(), "topic")),
        ));
    }
    findings
}

fn disks(status: &Facts) -> Vec<Finding> {
    status.known_dirs().filter_map(|(id, dir)| disk(id, dir)).collect()
}

fn disk(id: NodeId, dir: &chronik_admin::LogDir) -> Option<Finding> {
    const REMEDY: &str = "free disk space, or reduce retention (`chronik config set log.retention.ms=...`)";
    if let Some(trouble) = dir.trouble() {
        return Some(Finding::wrong("disk", format!("broker {id}: {} {trouble}", dir.path), REMEDY));
    }
    let (total, free) = dir.bytes?;
    let text = format!("broker {id}: {} has {} of {} free", dir.path, size(free), size(total));
    let is_low = free < total / 100 * FREE_PERCENT;
    Some(if is_low { Finding::warning("disk", text, REMEDY) } else { Finding::fine("disk", text) })
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use chronik_admin::admin::quorum::Member;

    fn member(id: i32, last_caught_up: i64) -> Member {
        Member {
            id: NodeId(id),
            directory: Uuid::nil(),
            log_end: 0,
            last_fetch: 0,
            last_caught_up,
            listeners: Vec::new(),
        }
    }

    fn of(voters: Vec<Member>) -> Vec<(Severity, String)> {
        let found = Quorum { leader: NodeId(1), epoch: 1, high_watermark: 0, voters, observers: Vec::new() };
        quorum(&found).into_iter().map(|finding| (finding.severity, finding.text)).collect()
    }

    #[test]
    fn a_quorum_is_judged_by_who_follows_and_how_many_there_are() {
        assert_eq!(of(vec![member(1, 50_000)]), [(Severity::Fine, "1 voter, led by 1".to_owned())]);
        let lagging = of(vec![member(1, 50_000), member(2, 49_900), member(3, 20_000)]);
        assert_eq!(lagging, [(Severity::Wrong, "voter 3 is not catching up".to_owned())]);
        assert_eq!(of(vec![member(1, 50_000), member(2, 50_000)])[0].0, Severity::Warning);
    }

    #[test]
    fn clocks_may_differ_a_little() {
        assert_eq!((skew(600).severity, skew(-60_000).severity), (Severity::Fine, Severity::Warning));
    }
}
