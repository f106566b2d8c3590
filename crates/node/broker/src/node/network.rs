//! Reports the round-trip times and bottlenecks of the node's connections, through `DescribeNetwork` and as metrics.

use std::sync::Arc;

use chronik_broker_core::Service;
use chronik_broker_core::calls::Handlers;
use chronik_broker_core::cluster::Cluster;
use chronik_calls::DescribeNetwork;
use chronik_calls::network::{Limit, Peer, Report};
use chronik_runtime::metrics::{Family, Page};
use chronik_runtime::network::{self, Role};

pub(super) struct NetworkReport(pub(super) Arc<Cluster>);

impl NetworkReport {
    fn report(&self) -> Report {
        let measured = self.0.env.network();
        let fixed = self.0.config().network.fixed_buffers();
        Report {
            peers: measured.peers.into_iter().map(describe).collect(),
            queue_delay_us: measured.queue_delay.map(|delay| delay.as_micros() as u64),
            fixed_buffers: fixed,
        }
    }
}

fn describe(peer: network::Peer) -> Peer {
    let role = match peer.role {
        Role::Broker => "broker",
        Role::Controller => "controller",
        Role::Source => "source",
    };
    Peer {
        role: role.to_owned(),
        address: peer.address,
        connections: peer.connections,
        round_trip_us: peer.round_trip.as_micros() as u64,
        bytes_per_second: peer.bytes_per_second,
        limit: peer.limit.map(|limit| match limit {
            network::Limit::Window => Limit::Window,
            network::Limit::Link => Limit::Link,
        }),
    }
}

impl Service for NetworkReport {
    fn calls(self: Arc<Self>, handlers: &mut Handlers) {
        handlers.add(&self, |network, _, DescribeNetwork {}| async move { Ok(network.report()) });
    }

    fn metrics(&self) -> Page {
        let report = self.report();
        let seconds = |micros: u64| micros as f64 / 1e6;
        let mut page = Page::default();
        let help = "The shortest recent round trip to another node or to a mirror's source";
        let mut family = Family::new(&mut page, "chronik_peer_round_trip_seconds", help);
        for peer in &report.peers {
            family.sample(&[("peer_role", &peer.role), ("peer", &peer.address)], seconds(peer.round_trip_us));
        }
        let help = "1 while a TCP window or the network link limits the throughput from the peer";
        let mut family = Family::new(&mut page, "chronik_peer_limited", help);
        for peer in &report.peers {
            let Some(limit) = peer.limit else { continue };
            family.sample(&[("peer_role", &peer.role), ("peer", &peer.address), ("limit", &limit.word())], 1);
        }
        let help = "How long packets to nearby clients wait on a link that stays full";
        Family::new(&mut page, "chronik_link_queue_seconds", help)
            .sample(&[], seconds(report.queue_delay_us.unwrap_or(0)));
        page
    }
}
