//! Checks whether a TCP window or a network link limits replication, a mirror or clients.

use chronik_calls::DescribeNetwork;
use chronik_calls::network::{Limit, Peer, Report};
use chronik_net::tcp::NEAR;
use chronik_types::{NodeId, SortedMap};

use super::Finding;
use crate::Client;
use crate::facts::Facts;
use crate::network::cost_of_buffers;
use crate::text::joined;

const ABOUT: &str = "network";
const UNSET: &str = "remove these settings, and each connection gets the buffers that its distance needs";
const WIDEN: &str = "remove socket.send.buffer.bytes at the sender (in Kafka, set it to -1), and \
                     replica.socket.receive.buffer.bytes at a follower; then raise the last numbers of \
                     net.ipv4.tcp_wmem at the sender and of net.ipv4.tcp_rmem at the receiver";
const RELIEVE: &str = "this is expected while a backlog is copied; otherwise compress in the producers, or get a \
                       faster link; if it loses packets, use net.ipv4.tcp_congestion_control=bbr at the sender";
const SHARE: &str = "if the broker's own link is the limit, set its rate, so that consumers leave room for producers and \
                     followers: `chronik config set chronik.network.link.bytes.per.second=BYTES`";

/// Checks the connection statistics of every broker that reports them.
pub fn network(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    let ask = |id| Some((id, client.ask_if_served(Some(id), "the network", &DescribeNetwork {}).ok()??));
    judge(&super::answering(facts).into_iter().filter_map(ask).collect::<Vec<_>>())
}

fn judge(reports: &[(NodeId, Report)]) -> Vec<Finding> {
    let peers = || reports.iter().flat_map(|(id, report)| report.peers.iter().map(move |peer| (*id, peer)));
    let mut findings = Vec::new();
    if let Some((id, peer)) = peers().max_by_key(|(_, peer)| peer.round_trip_us) {
        let Peer { role, address, .. } = peer;
        let time = millis(peer.round_trip_us);
        let text = format!("the longest round trip is {time}, from broker {id} to the {role} at {address}");
        findings.push(Finding::fine(ABOUT, text));
    }
    findings.extend(peers().filter_map(|(id, peer)| limited(id, peer)));
    let mut costs: SortedMap<String, Vec<NodeId>> = SortedMap::new();
    for (id, report) in reports {
        if let Some(delay) = report.queue_delay_us {
            let finding =
                Finding::warning(ABOUT, format!("the link from broker {id} to its clients is full"), SHARE);
            findings.push(finding.because(format!("packets wait for {}", millis(delay))));
        }
        if let Some(cost) = cost_of_buffers(&report.fixed_buffers) {
            costs.entry(cost).or_default().push(*id);
        }
    }
    let is_spread =
        peers().any(|(_, peer)| peer.role == "broker" && u128::from(peer.round_trip_us) >= NEAR.as_micros());
    for (cost, ids) in costs {
        let text = format!("socket buffers have a fixed size on broker {}", joined(&ids, ", "));
        let finding = if is_spread {
            Finding::warning(ABOUT, text, UNSET)
        } else {
            Finding { remedy: UNSET.to_owned(), ..Finding::fine(ABOUT, text) }
        };
        findings.push(finding.because(cost));
    }
    findings
}

fn limited(id: NodeId, peer: &Peer) -> Option<Finding> {
    let (what, sign, remedy) = match peer.limit? {
        Limit::Window => ("a TCP window", "no packets are delayed or lost", WIDEN),
        Limit::Link => ("the link", "packets are delayed or lost", RELIEVE),
    };
    let text = format!("{what} limits what broker {id} receives from the {} at {}", peer.role, peer.address);
    let rate = peer.bytes_per_second as f64 / 1e6;
    let why = format!("{rate:.1} MB/s at a round trip of {}, and {sign}", millis(peer.round_trip_us));
    Some(Finding::warning(ABOUT, text, remedy).because(why))
}

fn millis(micros: u64) -> String {
    format!("{:.1} ms", micros as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Severity;

    #[test]
    fn kafkas_sample_buffers_are_a_warning_only_between_distant_brokers() {
        for (round_trip_us, severity) in [(900, Severity::Fine), (20_000, Severity::Warning)] {
            let peer = Peer {
                role: "broker".into(),
                address: "b:9092".into(),
                connections: 1,
                round_trip_us,
                bytes_per_second: 0,
                limit: None,
            };
            let fixed_buffers = vec![("socket.send.buffer.bytes".into(), 102_400)];
            let found =
                judge(&[(NodeId(1), Report { peers: vec![peer], fixed_buffers, queue_delay_us: None })]);
            assert_eq!(
                found.iter().map(|finding| finding.severity).collect::<Vec<_>>(),
                [Severity::Fine, severity]
            );
            assert!(found[1].why.contains("about 10 MB/s at a round trip of 20 ms"), "{}", found[1]);
        }
    }
}
