//! A broker's connections to other nodes and to the sources of mirrors.

crate::field::messages! {
    #[derive(Default)]
    pub struct Report {
        pub peers: Vec<Peer>,
        /// How long packets to nearby clients wait in a queue, if they have done so for some seconds.
        pub queue_delay_us: Option<u64>,
        /// The config keys that set a socket buffer to a fixed size, with their values.
        pub fixed_buffers: Vec<(String, u64)>,
    }

    /// The open connections to one address.
    pub struct Peer {
        /// `broker`, `controller` or `source`.
        pub role: String,
        pub address: String,
        pub connections: u64,
        /// The shortest round trip of the last minutes.
        pub round_trip_us: u64,
        /// The recent rate of responses.
        pub bytes_per_second: u64,
        pub limit: Option<Limit>,
    }

    /// The bottleneck that keeps responses from arriving faster.
    #[derive(Copy)]
    pub enum Limit {
        Window = 0,
        Link = 1,
    }
}

impl Limit {
    /// Returns its name in metrics and reports.
    pub fn word(self) -> &'static str {
        match self {
            Limit::Window => "window",
            Limit::Link => "link",
        }
    }
}
