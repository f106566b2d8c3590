//! A producer or a consumer of a real client library. It runs in a [`Program`], which this module drives, recording the
//! results in the ledger.
//!
//! | request | what the program does | its results |
//! | --- | --- | --- |
//! | `begin ID` | begins a transaction | |
//! | `send TOPIC PARTITION SERIAL:KEY:VALUE...` | writes one batch, and waits for it | `SERIAL:OFFSET` |
//! | `commit`, `abort` | ends the transaction | |
//! | `read TOPIC GROUP` | reads up to the last stable offsets, and commits | `SERIAL:OFFSET:KEY:VALUE` |
//! | `close` | closes its client; the next request makes a new one | |
//!
//! A value is hexadecimal, or `-` for null. An answer has three tab-separated fields: an error code, the results (also
//! after an error) and a message. An error that has no Kafka error code is reported as REQUEST_TIMED_OUT if the client
//! is still usable, and as UNKNOWN_SERVER_ERROR otherwise.
//!
//! Only one batch is in flight at a time. Otherwise, when one batch timed out, a library would give the remaining
//! batches new sequence numbers, and they could be stored twice.

use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::blocking;
use chronik_types::{ErrorCode, TopicId};

use super::Client;
use super::producer::{Destination, enter_records};
use super::wire::Route;
use crate::ledger::{Ending, Failure, Feature};
use crate::site::Program;

/// The kinds of clients that a program has.
pub(crate) const ROLES: [&str; 3] = ["producer", "transactions", "consumer"];

pub(super) struct Library {
    program: Arc<dyn Program>,
    /// One of [`ROLES`].
    role: String,
    /// The last route that was known.
    route: Option<Route>,
    /// How many records the client has created.
    count: usize,
    /// The ledger's count of deleted quotas when the last cycle began.
    deleted_quotas: u32,
}

impl Library {
    pub(super) fn new(program: Arc<dyn Program>, role: &str) -> Library {
        Library { program, role: role.to_owned(), route: None, count: 0, deleted_quotas: 0 }
    }

    pub(super) async fn cycle(&mut self, client: &mut Client) -> Result<(), Failure> {
        client.wire.forget_routes();
        let route = match client.wire.route(&client.job.topic).await {
            // Continue with the last known route, so that the library itself has to cope with the outage.
            Err(failure @ (Failure::Lost(_) | Failure::Refused(_, ErrorCode::LeaderNotAvailable))) => {
                self.route.clone().ok_or(failure)?
            }
            route => route?,
        };
        let is_recreated = self.route.replace(route.clone()).is_some_and(|former| former.id != route.id);
        // Reopen the client when a quota is deleted. A library waits out its throttle time, which may be hours, even if
        // the quota is gone.
        let deleted_quotas = client.ledger.lock().deleted_quotas;
        let is_freed = std::mem::replace(&mut self.deleted_quotas, deleted_quotas) != deleted_quotas;
        if is_recreated || is_freed {
            self.leave(client).await?;
        }
        match &*self.role {
            "producer" => self.write(client, &route, None).await,
            "transactions" => self.transact(client, &route).await,
            _ => self.read(client, route.id).await,
        }
    }

    pub(super) async fn leave(&self, client: &mut Client) -> Result<(), Failure> {
        self.exchange(client, "close".to_owned()).await.map(drop)
    }

    async fn transact(&mut self, client: &mut Client, route: &Route) -> Result<(), Failure> {
        self.ask(client, format!("begin {}", client.name())).await.1?;
        let transaction = client.ledger.lock().transactions.len();
        client.ledger.lock().transactions.push(Ending::Uncommitted);
        self.write(client, route, Some(transaction)).await?;
        let open_ms = client.dice.pick(&[0, 0, 300, 1500]);
        client.wire.env.sleep(Duration::from_millis(open_ms)).await;
        if client.dice.chance(30) {
            return self.ask(client, "abort".to_owned()).await.1;
        }
        client.ledger.lock().transactions[transaction] = Ending::Unknown;
        self.ask(client, "commit".to_owned()).await.1?;
        client.ledger.lock().transactions[transaction] = Ending::Committed;
        client.meet(Feature::Transactions);
        Ok(())
    }

    async fn write(
        &mut self,
        client: &mut Client,
        route: &Route,
        transaction: Option<usize>,
    ) -> Result<(), Failure> {
        for partition in 0..route.partitions.len() as i32 {
            let to = Destination { topic_id: route.id, is_sent_by_id: false, partition, transaction };
            let count = 1 + client.dice.below(3);
            let serials = enter_records(client, &mut self.count, to, count, false);
            let records: Vec<String> = {
                let all = &client.ledger.lock().records;
                serials
                    .map(|at| format!("{at}:{}", content(&all[at].key, all[at].value.as_deref())))
                    .collect()
            };
            let request = format!("send {} {partition} {}", route.name, records.join(" "));
            let (results, outcome) = self.ask(client, request).await;
            let ledger = &mut *client.ledger.lock();
            for (serial, offset, _) in results.split_whitespace().map(parse) {
                // The offset is negative if the broker has the batch, but no longer knows its offset.
                if offset >= 0 {
                    ledger.records[serial].offset = Some(offset);
                    *ledger.by_libraries.entry(client.job.kind.clone()).or_default() += 1;
                }
            }
            outcome?;
        }
        Ok(())
    }

    async fn read(&self, client: &mut Client, topic_id: TopicId) -> Result<(), Failure> {
        let (results, outcome) =
            self.ask(client, format!("read {} {}", client.job.topic, client.job.group)).await;
        let ledger = &mut *client.ledger.lock();
        for (serial, offset, found) in results.split_whitespace().map(parse) {
            let sent = &mut ledger.records[serial];
            if sent.topic_id == topic_id {
                let is_same = found == content(&sent.key, sent.value.as_deref());
                assert!(is_same, "changed: {} reads record {serial} at {offset} as {found}", client.job);
                sent.offset.get_or_insert(offset);
                sent.was_read = true;
                *ledger.by_libraries.entry(client.job.kind.clone()).or_default() += 1;
            }
        }
        outcome
    }

    /// Sends a request, and returns its results and its outcome. As an application would, this closes the client after
    /// a fatal error, and after any error in a transaction.
    async fn ask(&self, client: &mut Client, request: String) -> (String, Result<(), Failure>) {
        let answer = match self.exchange(client, request).await {
            Ok(answer) => answer,
            Err(failure) => return (String::new(), Err(failure)),
        };
        let fields: Vec<&str> = answer.splitn(3, '\t').collect();
        let [code, results, message] = fields[..] else { panic!("{} answers `{answer}`", client.job) };
        let code = ErrorCode::from_code(code.parse().expect("a program's answer begins with an error code"));
        let failure = match code {
            ErrorCode::None => return (results.to_owned(), Ok(())),
            ErrorCode::RequestTimedOut | ErrorCode::UnknownServerError => Failure::Lost(message.to_owned()),
            _ => Failure::Refused("the library", code),
        };
        let closed = if code.is_retriable() && self.role != "transactions" {
            Ok(())
        } else {
            self.leave(client).await
        };
        (results.to_owned(), closed.and(Err(failure)))
    }

    async fn exchange(&self, client: &mut Client, request: String) -> Result<String, Failure> {
        let program = Arc::clone(&self.program);
        let answer = blocking::run(&*client.wire.env, move || program.ask(&request)).await;
        answer.map_err(|error| Failure::Lost(format!("its program has ended: {error}")))
    }
}

/// Returns `KEY:VALUE`.
fn content(key: &[u8], value: Option<&[u8]>) -> String {
    let digits = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    format!("{}:{}", String::from_utf8_lossy(key), value.map_or("-".to_owned(), digits))
}

/// Splits a result into the serial number, the offset and the rest.
fn parse(result: &str) -> (usize, i64, &str) {
    let mut parts = result.splitn(3, ':');
    let mut number =
        || parts.next().and_then(|part| part.parse::<i64>().ok()).expect("a result has two numbers");
    (number() as usize, number(), parts.next().unwrap_or_default())
}
