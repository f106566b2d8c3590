//! Everything outside the node: time, randomness, timers, tasks, other nodes, and threads on which to wait
//! for the disk.
//!
//! `server` implements it on tokio, `sim` on a seeded executor. Nothing in this crate reads a clock or spawns a thread
//! by any other way, and its futures wait only for each other and for [`Env::sleep`].

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_types::{Millis, Name};

use crate::audit::AuditEvent;
use crate::blocking::Steps;
use crate::network::Measurements;
use crate::owner::{Owner, Party};
use crate::store::Store;
use crate::wait::run_until;

/// A future that the environment can run.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A task that has an owner. Only [`crate::tasks::Tasks`] creates one, so nothing can be spawned without an owner.
pub struct OwnedTask(pub(crate) Task);

impl OwnedTask {
    /// The future for the executor.
    pub fn into_future(self) -> Task {
        self.0
    }
}

/// Work that blocks on the disk.
pub type Blocking = Box<dyn FnOnce() + Send>;

/// A connection to another node, or the reason why there is none.
pub type Connecting = Pin<Box<dyn Future<Output = Result<Box<dyn Link>, ConnectionError>> + Send>>;

/// Connects to a host and a port of another cluster, and logs in. The duration bounds each wait for the peer.
pub type Dial = Arc<dyn Fn(&str, u16, Duration) -> Connecting + Send + Sync>;

/// A future that yields the content of a URL, or an error message.
pub type Reading = Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>;

/// An HTTP request with a body, to an address outside the cluster.
pub struct Post<'a> {
    pub url: &'a str,
    /// The value of the `Authorization` header.
    pub authorization: Option<&'a str>,
    /// A file with the certificates to trust; `None` trusts those of the system.
    pub truststore: Option<&'a str>,
    pub content_type: &'static str,
    pub body: Bytes,
}

/// Why a [`Post`] failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct PostError {
    /// Whether the same request may succeed later.
    pub is_transient: bool,
    pub reason: String,
}

/// A future that yields the outcome of a [`Post`].
pub type Posting = Pin<Box<dyn Future<Output = Result<(), PostError>> + Send>>;

/// A future that yields the status and the body of an HTTP response, or why there is none.
pub type Exchanging = Pin<Box<dyn Future<Output = Result<(u16, Bytes), String>> + Send>>;

/// The kind of peer, which selects the listener whose TLS and SASL settings the connection uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A broker, reached on the inter-broker listener.
    Broker,
    /// A controller.
    Controller,
    /// A bare port, without TLS or a login: the connection only shows that a process listens.
    Port,
}

/// A connection to another node: frames go out in order, answers come in. Dropping it closes it.
pub trait Link: Send {
    /// Queues a frame, including its size prefix. Never blocks: bytes that the peer cannot take yet are buffered.
    fn send(&mut self, frame: Bytes);

    /// The next frame from the peer, without its size prefix. Polling it also writes what waits to be sent.
    ///
    /// Errors: the connection is of no further use.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>>;

    /// Whether further requests should go over a new connection, once those in flight are answered.
    fn is_retired(&self) -> bool {
        false
    }
}

/// Why a connection could not be established or was lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{stage}: {reason}")]
pub struct ConnectionError {
    pub stage: Stage,
    /// `None` if the other side has not answered, as with a timeout or a missing route.
    pub hangup: Option<Hangup>,
    /// A description of the error.
    pub reason: String,
}

impl ConnectionError {
    /// Creates an error without a [`Hangup`], which says nothing about whether the peer is running.
    pub fn new(stage: Stage, reason: impl ToString) -> ConnectionError {
        ConnectionError { stage, hangup: None, reason: reason.to_string() }
    }

    /// Creates the error for a connection that the other side has refused or ended.
    pub fn hung_up(stage: Stage, hangup: Hangup, reason: impl ToString) -> ConnectionError {
        ConnectionError { hangup: Some(hangup), ..ConnectionError::new(stage, reason) }
    }
}

/// How the other side has refused or ended a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hangup {
    /// An orderly close, with a FIN. When a process ends, its host closes the idle connections like this.
    Closed,
    /// A reset or a refused connection. A firewall can cause these too.
    Reset,
}

/// What a connection was doing when it failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stage {
    #[error("connect")]
    Connect,
    #[error("begin TLS")]
    Tls,
    /// Agreeing on a SASL mechanism.
    #[error("log in")]
    Mechanism,
    #[error("log in")]
    Login,
    #[error("send or receive")]
    Transfer,
    /// The peer's bytes are not Kafka's protocol.
    #[error("read a response")]
    Parse,
}

/// The priority class of blocking work, which decides the thread that runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// Work that a client waits for. It should run on the calling thread, whose other tasks move to another thread.
    Inline,
    /// Work that usually takes less time than a hand-off would, such as a small sync. It should run on the calling thread,
    /// after the tasks that the caller has woken.
    Quick,
    /// Work that the quorum or the failure detector waits for. It should run on another thread at once, even if a hung
    /// disk blocks all other work.
    Control,
    /// As `Control`, for work without I/O. It may still block, on a lock whose holder waits for a disk.
    Handover,
    /// Longer work that a client waits for. It should run on another thread.
    Background,
    /// Sequential reads of data that is not cached. They should have threads of their own, so that no sync waits
    /// for one.
    ReadAhead,
    /// Work that nothing waits for, so it may be delayed.
    Maintenance,
    /// Long CPU-bound work. It should run on dedicated threads, so that it delays neither clients nor disk I/O.
    /// Work that a client causes goes through [`crate::heavy::run`] instead.
    Heavy,
    /// CPU-bound work that no client waits for. It should run on threads that yield the processors to all others.
    Bulk,
}

/// The environment of a node.
pub trait Env: Send + Sync + 'static {
    /// Wall-clock time, as record timestamps count it.
    fn now(&self) -> Millis;

    /// Time since some fixed moment; it never goes back.
    fn elapsed(&self) -> Duration;

    /// A random number, for ids and for spreading work.
    fn random(&self) -> u128;

    /// Completes once `duration` has passed.
    fn sleep(&self, duration: Duration) -> Task;

    /// Runs a task concurrently with the caller. Nodes call [`crate::tasks::Tasks::spawn`].
    fn spawn(&self, task: OwnedTask);

    /// Connects to another node. It may take as long as the system's own time-out.
    fn connect(&self, host: &str, port: u16, destination: Destination) -> Connecting;

    /// Returns a function that connects to the source of a mirror. `client` is the text of a Kafka client's properties
    /// file. If it is invalid, each connection fails with the reason.
    fn dial(&self, _client: &str) -> Dial {
        let error = ConnectionError::new(Stage::Connect, "this process reaches no other cluster");
        Arc::new(move |_, _, _| Box::pin(std::future::ready(Err(error.clone()))))
    }

    /// Returns what has been measured on the node's connections.
    fn network(&self) -> Measurements {
        Measurements::default()
    }

    /// Reads a small document or file from outside the cluster. Fails if it does not exist. `jaas` is a JAAS entry
    /// whose `ssl.*` options apply to the connection.
    fn read_url(&self, url: &str, _jaas: Option<&str>) -> Reading {
        Box::pin(std::future::ready(Err(format!("{url} is not there"))))
    }

    /// Sends a document to an address outside the cluster.
    fn post(&self, post: &Post<'_>) -> Posting {
        let reason = format!("{} is not there", post.url);
        Box::pin(std::future::ready(Err(PostError { is_transient: false, reason })))
    }

    /// Sends a request with any method to an address outside the cluster.
    fn exchange(&self, _method: &'static str, request: &Post<'_>) -> Exchanging {
        Box::pin(std::future::ready(Err(format!("{} is not there", request.url))))
    }

    /// Reads the text of Kerberos's `krb5.conf`, with the files that it includes.
    fn read_krb5_conf(&self) -> Reading {
        Box::pin(std::future::ready(Ok(Bytes::new())))
    }

    /// The object store of tiered storage, if the node has one.
    fn store(&self) -> Option<Arc<dyn Store>> {
        None
    }

    /// Runs blocking work. With [`Urgency::Inline`] the environment may run it before returning, but callers must not
    /// rely on that either way.
    fn block(&self, urgency: Urgency, work: Blocking);

    /// Calls `work` once, on this thread. The thread's other tasks should move to another thread meanwhile.
    fn block_in_place(&self, work: &mut dyn FnMut()) {
        work();
    }

    /// Like [`Env::block`]. Time may pass between the steps, and other work may run.
    fn block_in_steps(&self, urgency: Urgency, steps: Steps) {
        self.block(urgency, Box::new(|| steps.run()));
    }

    /// Runs [`Urgency::Heavy`] work for `owner`. It should not wait for the backlog of another owner.
    fn block_for(&self, _owner: &Owner, work: Blocking) {
        self.block(Urgency::Heavy, work);
    }

    /// The log levels, by module and in Kafka's terms; empty if they are unknown.
    fn log_levels(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Sets a logger's level. `None` resets it to the root logger's level.
    fn set_log_level(&self, _logger: &str, _level: Option<&str>) {}

    /// Queues an event for the audit log, if there is one. It never waits.
    fn audit(&self, _event: &AuditEvent<'_>) {}

    /// Whether the audit log has so many unwritten lines of this party that the party's next change must wait.
    fn audit_backlog(&self, _party: &Party) -> bool {
        false
    }

    /// Overrides how many partitions the controller changes in one step, so that even a small simulated cluster needs
    /// several steps.
    fn step_partitions(&self) -> Option<usize> {
        None
    }

    /// Records that a service's task is running, until the returned guard is dropped. If the process is killed
    /// meanwhile, its next start logs the task's name.
    fn note_running(&self, _task: &Name) -> Box<dyn Send> {
        Box::new(())
    }

    /// Whether the panics of supervised tasks, coordinators and connections are caught. Test environments return false,
    /// so that a panic fails the test.
    fn survives_panics(&self) -> bool {
        false
    }

    /// Ends the process. Called when the state in memory can no longer be trusted, or the node cannot continue.
    fn halt(&self, reason: &str);
}

impl dyn Env {
    /// Runs `work` for at most `limit`, counted from this call. Returns `None` and drops `work` if the time runs out.
    pub fn timeout<F: Future>(
        &self,
        limit: Duration,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        run_until(work, self.sleep(limit))
    }
}
