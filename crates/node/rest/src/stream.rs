//! The streaming mode of the proxy's v3 produce API: a chunked request stays open, and each record is answered once it
//! is written.
//!
//! The records are produced in rounds, each like a separate request, so the login, the ACLs and the limits are checked
//! again for every round. A SCRAM login lasts until its user is deleted, so a new password does not end a stream. If a
//! whole round fails, its error is the last line of the response.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker::{HttpClient, Party};
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Either, StreamBody};
use hyper::Method;
use hyper::body::{Body, Frame, Incoming};
use hyper::http::request::Parts;
use tokio::time::{Instant, timeout_at};

use crate::body::Buffer;
use crate::call::{BODY_TIMEOUT, Call};
use crate::login::Session;
use crate::memory::Reservation;
use crate::proxy;
use crate::reply::{HttpResponse, Reply};
use crate::service::Service;

/// How long a round waits for more records. It starts sooner if it reaches `ROUND_RECORDS_MAX` or `ROUND_BYTES`.
const LINGER: Duration = Duration::from_millis(2);
const ROUND_RECORDS_MAX: usize = 1000;
const ROUND_BYTES: usize = 256 << 10;
/// A stream without a record for this long is ended.
const IDLE_MAX: Duration = Duration::from_mins(10);

pub(crate) fn is_stream(head: &Parts, body: &Incoming) -> bool {
    head.method == Method::POST && head.uri.path().starts_with("/v3/") && body.size_hint().exact().is_none()
}

/// Produces the first round of records, and returns a streaming response. Polling its body produces the later rounds.
pub(crate) async fn answer(
    service: &Arc<Service>,
    session: &Arc<Session>,
    party: Party,
    head: Parts,
    body: Incoming,
) -> Result<HttpResponse, Reply> {
    let buffer = Buffer::new(Reservation::new(service.node.budget(), party.clone()));
    let budget = service.node.budget().clone();
    let service = Arc::clone(service);
    let session = Arc::clone(session);
    let mut records = Records {
        service,
        session,
        head,
        body: Some(body),
        buffer,
        scan: Scan::default(),
        scram_login: None,
    };
    let first = records.produce().await?.ok_or_else(|| Reply::error(400, "The body has no record."))?;
    let rest = stream::unfold(Some(records), |records| async move {
        let mut records = records?;
        match records.produce().await {
            Ok(reply) => Some((reply?, Some(records))),
            Err(refusal) => Some((refusal, None)),
        }
    });
    let lines = move |reply: Reply| {
        Ok::<_, Infallible>(Frame::data(Reservation::new(&budget, party.clone()).hold(reply.body + "\r\n")))
    };
    let body = StreamBody::new(stream::iter([first]).chain(rest).map(lines)).boxed_unsync();
    Ok(Reply::json(&Default::default()).into_response().map(|_| Either::Right(body)))
}

struct Records {
    service: Arc<Service>,
    session: Arc<Session>,
    head: Parts,
    /// The request's body; `None` once it has ended.
    body: Option<Incoming>,
    buffer: Buffer,
    scan: Scan,
    scram_login: Option<HttpClient>,
}

impl Records {
    /// Produces the next records. Returns `None` at the end of the stream.
    async fn produce(&mut self) -> Result<Option<Reply>, Reply> {
        self.receive().await?;
        let Some(len) = std::mem::take(&mut self.scan).round_len() else { return Ok(None) };
        let client = match &self.scram_login {
            Some(client) => client.for_next_request(),
            None => self.session.client(&self.head).await?,
        };
        self.scram_login = client.principal().account.map(|_| client.clone());
        while let Some(debt) = client.quota_debt(false) {
            tokio::time::sleep(debt).await;
        }
        let call = Call::new(&self.service, client, self.head.clone());
        let reply = proxy::answer(&call, self.buffer.bytes[..len].to_vec()).await;
        self.buffer.discard(len)?;
        reply.map(Some)
    }

    /// Reads until there are records to produce, or the body has ended.
    async fn receive(&mut self) -> Result<(), Reply> {
        let mut deadline = Instant::now() + IDLE_MAX;
        loop {
            self.scan.advance(&self.buffer.bytes);
            if self.scan.is_full() {
                return Ok(());
            }
            let Some(body) = &mut self.body else { return Ok(()) };
            if self.scan.records > 0 {
                deadline = deadline.min(Instant::now() + LINGER);
            } else if self.scan.depth > 0 {
                deadline = deadline.min(Instant::now() + BODY_TIMEOUT);
            } else {
                // The buffer holds only white space, so discard it.
                self.buffer.discard(std::mem::take(&mut self.scan).at)?;
            }
            match timeout_at(deadline, self.buffer.read(body)).await {
                Ok(Ok(true)) => {}
                Ok(Ok(false)) => self.body = None,
                Ok(Err(refusal)) => return Err(refusal),
                Err(_) if self.scan.records > 0 => return Ok(()),
                Err(_) => {
                    return Err(Reply::error(
                        408,
                        "A record must begin within 10 minutes, and end within 30 s.",
                    ));
                }
            }
        }
    }
}

/// Finds the ends of JSON objects that arrive in pieces. Checking their syntax is left to the parser.
#[derive(Default)]
struct Scan {
    /// The number of bytes that were examined.
    at: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whether the scan has stopped at something other than white space between the objects.
    is_stuck: bool,
    /// The number of complete objects, and the end of the last.
    records: usize,
    end: usize,
}

impl Scan {
    fn is_full(&self) -> bool {
        self.is_stuck || self.records == ROUND_RECORDS_MAX || self.records > 0 && self.at >= ROUND_BYTES
    }

    fn advance(&mut self, bytes: &[u8]) {
        while !self.is_full()
            && let Some(byte) = bytes.get(self.at)
        {
            self.at += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => self.is_escaped = *byte == b'\\',
                b'{' => self.depth += 1,
                _ if self.depth == 0 => self.is_stuck = !byte.is_ascii_whitespace(),
                b'}' if self.depth == 1 => {
                    (self.depth, self.records, self.end) = (0, self.records + 1, self.at);
                }
                b'}' => self.depth -= 1,
                _ => {}
            }
        }
    }

    /// Returns how many bytes the next round takes: those of the complete objects. If there are none, it takes the
    /// malformed or incomplete text, so that the parser reports the error.
    fn round_len(&self) -> Option<usize> {
        if self.records > 0 { Some(self.end) } else { (self.is_stuck || self.depth > 0).then_some(self.at) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_found_wherever_the_text_is_cut() {
        let complete = r#" {"a":{"}":"\"{\\"}} {}"#;
        let cases = [(complete, r#"{"b":"}"#), (complete, " , {}"), (" [", "{}]"), ("{", ""), ("", "\r\n")];
        for (round, rest) in cases {
            let text = [round, rest].concat().into_bytes();
            for cut in 0..text.len() {
                let mut scan = Scan::default();
                scan.advance(&text[..cut]);
                scan.advance(&text);
                assert_eq!(scan.round_len(), Some(round.len()).filter(|len| *len > 0));
            }
        }
    }
}
