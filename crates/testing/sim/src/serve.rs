//! The server side of a simulated connection, which mirrors the socket loop of the `server` crate.

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_broker::{Connection, Identification, Node, Peer};
use chronik_runtime::env::Link;
use chronik_wire::Listener;

use crate::network::{Host, Network, Socket};
use crate::plan::LOGIN_PORT;
use crate::world::{Life, World};

/// Starts a listener for a node.
pub fn listen(world: &World, network: &Network, life: Life, node: &Arc<Node>, at: (&Host, u16, Listener)) {
    let (host, port, listener) = at;
    let listener_name = match listener {
        Listener::Broker if port == LOGIN_PORT => "SASL_PLAINTEXT",
        Listener::Broker => "PLAINTEXT",
        Listener::Controller => "CONTROLLER",
    };
    let peer = Peer {
        listener,
        listener_name: listener_name.into(),
        address: IpAddr::from([127, 0, 0, 1]),
        port: 0,
        reached: None,
        identification: if port == LOGIN_PORT { Identification::Sasl } else { Identification::anonymous() },
    };
    let world = world.clone();
    let node = Arc::clone(node);
    let accept = move |socket: Socket| {
        let serving = Serving { connection: node.connect(peer.clone()), socket };
        world.spawn(life, Box::pin(serving.run()));
    };
    network.listen(host, port, life, Arc::new(accept));
}

struct Serving {
    connection: Connection,
    socket: Socket,
}

/// The connection is to be closed.
struct Ended;

impl Serving {
    async fn run(mut self) {
        poll_fn(|cx| match self.turns(cx) {
            Ok(()) => Poll::Pending,
            Err(Ended) => Poll::Ready(()),
        })
        .await;
    }

    /// Reads requests, syncs and writes responses until there is no more progress.
    fn turns(&mut self, cx: &mut Context<'_>) -> Result<(), Ended> {
        loop {
            let read = self.read(cx)?;
            let answered = self.answer(cx)?;
            self.connection.settle();
            let settled = self.answer(cx)?;
            if !(read || answered || settled || self.connection.is_unsettled()) {
                return Ok(());
            }
        }
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let mut has_read = false;
        while self.connection.wants_more()
            && let Poll::Ready(frame) = self.socket.poll_receive(cx)
        {
            let frame = frame.map_err(|_| Ended)?;
            self.connection.start(frame, cx).map_err(|_| Ended)?;
            has_read = true;
        }
        Ok(has_read)
    }

    fn answer(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let mut has_answered = false;
        while let Poll::Ready(answer) = self.connection.poll_answer(cx) {
            let Some(answer) = answer.map_err(|_| Ended)? else { break };
            self.socket.send(answer.into_bytes());
            has_answered = true;
        }
        Ok(has_answered)
    }
}
