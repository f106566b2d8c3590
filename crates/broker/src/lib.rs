//! A node: dispatches requests to one handler file per API, keeps its partitions in line with the metadata image, takes
//! part in the quorum, and runs background maintenance.
//!
//! [`Node`] is everything that outlives a connection; a [`Connection`] starts and answers one client's requests. All
//! access to the outside goes through [`Env`]: nothing here reads a clock, spawns a thread or depends on tokio.

mod admission;
mod api;
mod change_feed;
mod client;
mod cluster;
mod connection;
mod context;
mod coordinator_topic;
mod coordinators;
mod cost;
mod failure_detector;
mod forward;
mod full_disk;
mod http_client;
mod in_flight;
mod keytabs;
mod known_passwords;
mod lifecycle;
mod liveness_probe;
mod login;
mod maintenance;
mod node;
mod order;
mod pace;
mod provider_keys;
mod rate;
mod readiness;
mod recently_fenced;
mod refused_batches;
mod registry;
mod replicas;
mod reply;
mod shares;
mod special_offsets;
mod start_error;
pub mod storage;
mod telemetry;
mod tiering;
mod tokens;
mod unsent;

pub use admission::check_may_format;
pub use chronik_runtime::heavy::{Meter, Party};
pub use client::{Identification, Peer};
pub use connection::{CloseReason, Connection};
pub use http_client::{HttpClient, ParsedVersion, Schemas};
pub use login::{Credentials, LOGIN_MAX, LOGIN_REQUESTS_MAX};
pub use node::{Inspection, Node, NodeOptions, in_force};
pub use registry::RegistryAnswer;
pub use replicas::replication::stalls::Stall;
pub use replicas::unserved::Unserved;
pub use start_error::StartError;
