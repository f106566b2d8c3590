//! Keys of listeners, sockets and connections.

use super::rows::*;

keys! { NETWORK, Broker;
    "advertised.listeners", List = null, SomeTexts, High, ReadOnly, public, Acts,
        "The addresses advertised to clients and other nodes; defaults to listeners.";
    "chronik.network.link.bytes.per.second", Long = null, Min(1_000_000), Medium, ClusterWide, public, Acts,
        "The rate at which the broker's link sends. If set, large responses to clients leave room for producers and followers.";
    "connections.max.idle.ms", Long = "600000", Any, Medium, ReadOnly, public, Acts,
        "A connection without a request for this long is closed; negative is never.";
    "inter.broker.listener.name", String = null, Any, Medium, ReadOnly, public, Acts,
        "The listener that brokers use among themselves.";
    "listener.security.protocol.map",
        String = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Any, Low, PerBroker, public, Acts,
        "The security protocol of each listener name.";
    "listeners", List = "PLAINTEXT://:9092", SomeTexts, High, PerBroker, public, Acts,
        "Where the node listens, as name://host:port; an empty host is every interface.";
    "max.connection.creation.rate", Int = "2147483647", Min(0), Medium, ClusterWide, public, Acts,
        "Most new connections per second on this broker; beyond it they wait. 0 is refused.";
    "max.connections", Int = "2147483647", Min(0), Medium, ClusterWide, public, Acts,
        "Most connections on this broker. 0 is refused.";
    "max.connections.per.ip", Int = "2147483647", Min(0), Medium, ClusterWide, public, Acts,
        "Most connections from one address.";
    "max.connections.per.ip.overrides", String = "", Any, Medium, ClusterWide, public, Acts,
        "Per-host overrides of max.connections.per.ip, as a list of host:limit.";
    "num.io.threads", Int = "8", Min(1), High, ClusterWide, public, NoMeaning(THREADS),
        "How many threads process requests.";
    "num.network.threads", Int = "3", Min(1), High, ClusterWide, public, NoMeaning(THREADS),
        "How many threads read from and write to sockets.";
    "queued.max.request.bytes", Long = "-1", Any, Medium, ReadOnly, public, Acts,
        "Maximum bytes of in-flight requests before the broker stops reading; -1 lets the node choose.";
    "queued.max.requests", Int = "500", Min(1), High, ReadOnly, public,
        NoMeaning("requests in progress are bounded by their bytes"),
        "Maximum number of queued requests before the broker stops reading.";
    "request.timeout.ms", Int = "30000", Any, High, ReadOnly, public,
        NoMeaning("each kind of request has its own timeout: replica.socket.timeout.ms, controller.quorum.request.timeout.ms, half of broker.session.timeout.ms, or 30 s for forwarded requests"),
        "How long a request to another node may take.";
    "socket.connection.setup.timeout.max.ms", Long = "30000", Any, Medium, ReadOnly, public,
        NoMeaning("connecting counts toward the timeout of the request that needs the connection"),
        "Maximum timeout for connecting to another node, after retries.";
    "socket.connection.setup.timeout.ms", Long = "10000", Any, Medium, ReadOnly, public,
        NoMeaning("connecting counts toward the timeout of the request that needs the connection"),
        "Initial timeout for connecting to another node.";
    "socket.listen.backlog.size", Int = "50", Min(1), Medium, ReadOnly, public, Acts,
        "Connections that the system keeps waiting to be accepted.";
    "socket.receive.buffer.bytes", Int = null, Any, High, ReadOnly, public, Acts,
        "SO_RCVBUF of server sockets; -1 is the system's choice. If unset, it depends on the peer's distance.";
    "socket.request.max.bytes", Int = "104857600", Min(1), High, ReadOnly, public, Acts,
        "Largest request in bytes; a larger one closes its connection.";
    "socket.send.buffer.bytes", Int = null, Any, High, ReadOnly, public, Acts,
        "SO_SNDBUF of server sockets; -1 is the system's choice. If unset, it depends on the peer's distance.";
}
