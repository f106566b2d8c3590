//! The clients that keep a cluster under load, each a task that repeats one cycle of requests.
//!
//! They send the protocol's messages themselves, because a checker must not share the code that it checks. Each records
//! when a cycle last succeeded, which is how the checks know what is served.
//!
//! A kind such as `java-producer` selects a real client library. If the library is not available, the built-in client
//! is used instead, so that the simulation can replay a script that was generated for real processes.

mod classic;
mod consumer;
pub(crate) mod library;
pub(crate) mod producer;
mod queue;
pub mod read;
pub(crate) mod schedule;
mod search;
pub(crate) mod table_files;
pub(crate) mod tables;
pub mod wire;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::platform::Platform;
use chronik_runtime::tasks::Tasks;

use self::consumer::{Consumer, Protocol};
use self::library::{Library, ROLES};
use self::producer::Producer;
use self::queue::Worker;
use self::wire::Wire;
use crate::dice::Dice;
use crate::ledger::{Failure, Feature, Job, Shared, Status};
use crate::site::{Site, User};
use crate::terminal::Terminal;

/// The pause between two cycles is between this and twice as much.
const PAUSE_MS: usize = 400;

/// The state that all kinds of clients share.
struct Client {
    index: usize,
    job: Job,
    platform: Arc<dyn Platform>,
    wire: Wire,
    dice: Dice,
    ledger: Shared,
}

enum Kind {
    Producer(Producer),
    Consumer(Consumer),
    Worker(Worker),
    Library(Library),
    Searcher,
}

/// Starts a client, which runs until `tasks` are cancelled.
pub(crate) fn start(
    site: &mut dyn Site,
    tasks: &Arc<Tasks>,
    terminal: &Terminal,
    ledger: &Shared,
    job: Job,
) -> Result<()> {
    let (library, role) = job.kind.rsplit_once('-').unwrap_or(("", &job.kind));
    let kind = match role {
        _ if ROLES.contains(&role)
            && let Some(program) = site.start_program(library, job.user)? =>
        {
            Kind::Library(Library::new(program, role))
        }
        "producer" | "careless" => Kind::Producer(Producer::new(false)),
        "transactions" => Kind::Producer(Producer::new(true)),
        "reader" => Kind::Consumer(Consumer::new(Protocol::Assigned)),
        "consumer" => Kind::Consumer(Consumer::new(Protocol::Consumer)),
        "classic" => Kind::Consumer(Consumer::new(Protocol::Classic)),
        "streams" => Kind::Consumer(Consumer::new(Protocol::Streams)),
        "queue" => Kind::Worker(Worker::new(false)),
        "worker" => Kind::Worker(Worker::new(true)),
        "searcher" => Kind::Searcher,
        other => bail!("there is no client of the kind {other}"),
    };
    let index = ledger.lock().clients.len();
    let status = Status {
        job: job.clone(),
        served: Duration::ZERO,
        failure: None,
        is_paused: false,
        is_idle: false,
        moves_to: None,
    };
    ledger.lock().clients.push(status);
    let dice = Dice::new(index as u64);
    tasks.spawn(
        Client {
            index,
            job,
            platform: terminal.platform.clone(),
            wire: Wire::new(terminal),
            dice,
            ledger: ledger.clone(),
        }
        .run(kind),
    );
    Ok(())
}

impl Client {
    async fn run(mut self, mut kind: Kind) {
        loop {
            let began = self.wire.env.elapsed();
            let is_paused = self.take_orders();
            let outcome = match (&mut kind, is_paused) {
                (Kind::Producer(producer), false) => producer.cycle(&mut self).await,
                (Kind::Producer(producer), true) => {
                    producer.stop();
                    Ok(())
                }
                (Kind::Consumer(consumer), false) => consumer.cycle(&mut self).await,
                (Kind::Consumer(consumer), true) => consumer.leave(&mut self).await,
                (Kind::Worker(worker), false) => worker.cycle(&mut self).await,
                (Kind::Worker(worker), true) => worker.leave(&mut self).await,
                (Kind::Library(library), false) => library.cycle(&mut self).await,
                (Kind::Library(library), true) => library.leave(&mut self).await,
                (Kind::Searcher, false) => search::cycle(&mut self).await,
                (Kind::Searcher, true) => Ok(()),
            };
            if outcome.is_err() || self.dice.chance(25) {
                self.wire.forget_routes();
            }
            if is_paused {
                self.ledger.lock().clients[self.index].is_idle = true;
            } else {
                self.record(began, outcome);
            }
            let pause = Duration::from_millis((PAUSE_MS + self.dice.below(PAUSE_MS)) as u64);
            self.wire.env.sleep(pause).await;
        }
    }

    /// Switches to another cluster if the operator has asked for that. Returns whether the client must pause.
    fn take_orders(&mut self) -> bool {
        let status = &mut self.ledger.lock().clients[self.index];
        if let Some(terminal) = status.moves_to.take() {
            self.wire = Wire::new(&terminal);
        }
        status.is_idle &= status.is_paused;
        status.is_paused
    }

    fn record(&self, began: Duration, outcome: Result<(), Failure>) {
        if outcome.is_ok() && self.job.user == User::App {
            self.meet(Feature::Logins);
        }
        let status = &mut self.ledger.lock().clients[self.index];
        match outcome {
            Ok(()) => status.served = began,
            Err(failure) => {
                if status.failure.as_ref().is_none_or(|(at, last)| *at < status.served || *last != failure) {
                    self.platform.note(&format!("{} fails: {failure}", self.job));
                }
                status.failure = Some((began, failure));
            }
        }
    }

    fn meet(&self, feature: Feature) {
        self.ledger.lock().meet(&self.job.topic, feature);
    }

    /// The client's member id and transactional id.
    fn name(&self) -> chronik_types::Name {
        format!("client-{}", self.index).into()
    }
}
