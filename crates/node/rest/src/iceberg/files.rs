//! Serves the files of tables with the S3 protocol: `GET` and `HEAD` of `/BUCKET/KEY`, whole or a range. Requests are
//! signed with the access keys that the reader got when it loaded the table from the catalog.
//!
//! An access key id encodes a table, a principal and an expiry time, and its secret is derived from the table's own
//! secret. So every node can check a key, and none stores it. A key does not outlive the login that it was issued for:
//! it expires with the OAuth token, and becomes invalid when the user's password changes.
//!
//! Each request is authorized again, is charged to the principal's fetch quota, and holds at most two pieces of a file
//! within the principal's share of the memory.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, Bytes};
use chronik_broker::{HttpClient, Validity};
use chronik_net::clock;
use chronik_net::sigv4::{self, ALGORITHM, Signature};
use chronik_schema::Json;
use chronik_security::Principal;
use chronik_table_service::{Entry, Failure};
use futures_util::StreamExt;
use http_body_util::{BodyExt, Either, Full, StreamBody};
use hyper::body::Frame;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use percent_encoding::percent_decode_str;

use crate::Service;
use crate::login::Session;
use crate::memory::Reservation;
use crate::reply::{HttpResponse, Reply};

/// The longest lifetime of access keys. They must outlast a query; the right to read is checked with each request
/// anyway.
const KEY_LIFETIME_MS: i64 = 6 * 3_600_000;
const REGION: &str = "us-east-1";
/// How much of a file is fetched from the store at a time.
const PIECE_BYTES: u64 = 4 << 20;
/// A flat charge to the fetch quota per request, on top of the content, since each request may hit the object store.
const REQUEST_BYTES: usize = 1024;
/// How long the download of a piece waits for memory, and how often it checks for it.
const MEMORY_WAIT: Duration = Duration::from_secs(20);
const MEMORY_POLL: Duration = Duration::from_millis(20);

/// Returns the `config` object for the response that loads a table: the endpoint of its files, and the access keys for
/// them.
pub(super) fn config(entry: &Entry, secret: &[u8], client: &HttpClient, endpoint: String) -> Json {
    let latest = clock::now().0 + KEY_LIFETIME_MS;
    let (expires, stamp) = match client.validity() {
        Validity::Unlimited => (latest, None),
        Validity::Until(end) => (latest.min(end.0), None),
        Validity::Password(stamp) => (latest, Some(&**stamp)),
    };
    let claims =
        [&expires.to_be_bytes()[..], &[u8::from(stamp.is_some())], &client.principal().write()].concat();
    let secret = [secret, stamp.unwrap_or_default()].concat();
    let key_id = format!("{}{}", entry.id, URL_SAFE_NO_PAD.encode(claims));
    Json::object([
        ("s3.endpoint", endpoint.into()),
        ("s3.path-style-access", "true".into()),
        ("s3.region", REGION.into()),
        ("client.region", REGION.into()),
        ("s3.secret-access-key", sigv4::derived_secret(&secret, &key_id).into()),
        // Some query engines accept a catalog's keys only together with a session token. Its value is never checked.
        ("s3.session-token", entry.id.clone().into()),
        ("s3.access-key-id", key_id.into()),
    ])
}

pub(crate) fn is_signed(head: &Parts) -> bool {
    head.headers
        .get(header::AUTHORIZATION)
        .is_some_and(|value| value.as_bytes().starts_with(ALGORITHM.as_bytes()))
}

/// Returns an error in S3's form.
fn error(status: u16, code: &str, message: &str) -> Reply {
    let message = message.replace('&', "&amp;").replace('<', "&lt;");
    let body = format!(
        r#"<?xml version="1.0" encoding="UTF-8"?><Error><Code>{code}</Code><Message>{message}</Message></Error>"#
    );
    let mut reply = Reply::text(body).with_status(status);
    reply.content_type = "application/xml";
    reply
}

fn unavailable(failure: Failure) -> Reply {
    error(503, "ServiceUnavailable", &failure.to_string())
}

/// Decodes an access key id into the table's id, the expiry time, whether the key depends on a password, and the
/// principal. None of these can be trusted until [`Signature::is_valid`] has passed.
fn claims(key_id: &str) -> Option<(&str, i64, bool, Principal)> {
    let (table, rest) = key_id.split_at_checked(32)?;
    let mut rest = Bytes::from(URL_SAFE_NO_PAD.decode(rest).ok()?);
    Some((table, rest.try_get_i64().ok()?, rest.try_get_u8().ok()? != 0, Principal::read(&rest).ok()?))
}

/// Checks a request's signature. Returns the table that its keys are for, and the client that they were issued to.
async fn authenticate(session: &Session, head: &Parts) -> Result<(Arc<Entry>, HttpClient), Reply> {
    let refused = || {
        let claimed = Signature::of(head).and_then(|signature| claims(signature.key_id));
        let user = claimed.as_ref().map(|(.., principal)| &*principal.name);
        session.audit_failed_login("S3 signature", user, "wrong or expired keys for the files of a table");
        error(
            403,
            "SignatureDoesNotMatch",
            "The access keys are wrong or have expired, or the client's and the node's clocks differ. Load the \
             table again.",
        )
    };
    let signature = Signature::of(head).ok_or_else(refused)?;
    let (id, _, has_password, principal) =
        claims(signature.key_id).filter(|(_, expires, ..)| clock::now().0 < *expires).ok_or_else(refused)?;
    let client = session.client_as(principal);
    let tables = client.tables().ok_or_else(refused)?;
    let entry = match tables.find(id) {
        Some(entry) => Some(entry),
        // This node may have just started and not know the table yet, so list the tables and look again.
        None => tables.list().await.map(|_| tables.find(id)).map_err(unavailable)?,
    };
    let entry = entry.filter(|entry| entry.metadata.is_some()).ok_or_else(refused)?;
    let secret = tables
        .secret(&entry)
        .await
        .map_err(|_| error(503, "ServiceUnavailable", "The object store fails."))?;
    let stamp = if has_password { client.password_stamp().ok_or_else(refused)? } else { Vec::new() };
    let secret = sigv4::derived_secret(&[&secret[..], &stamp].concat(), signature.key_id);
    if signature.is_valid(head, &secret, clock::now()) { Ok((entry, client)) } else { Err(refused()) }
}

/// Returns the bytes that a `Range` header asks for; `None` if it cannot be satisfied.
fn range_of(header: &str, size: u64) -> Option<Range<u64>> {
    let range = match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", last) => size.saturating_sub(last.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size),
    };
    (!range.is_empty()).then_some(range)
}

pub(crate) async fn answer(
    service: &Service,
    session: &Session,
    head: &Parts,
) -> Result<HttpResponse, Reply> {
    let outcome = authenticate(session, head).await;
    session.count(outcome.is_ok(), true);
    let (entry, client) = outcome?;
    let denied = |message: &str| error(403, "AccessDenied", message);
    client.authorize_read(&entry).map_err(|_| {
        denied("Reading a table needs Read on its topic, and Alter on the cluster if that is deleted.")
    })?;
    let url = format!("s3:/{}", percent_decode_str(head.uri.path()).decode_utf8_lossy());
    // ClickHouse treats the bucket and key of the metadata file as a path within the table's folder. Remove that
    // repeated prefix.
    let repeated = format!("{}/", entry.location.replacen("s3://", "/", 1));
    let url = url.replacen(&format!("{}{repeated}", entry.location), &format!("{}/", entry.location), 1);
    let name = ["/data/", "/metadata/"]
        .iter()
        .find_map(|folder| url.strip_prefix(&entry.location)?.strip_prefix(folder));
    let is_plain = |name: &&str| {
        !name.starts_with('.')
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
    };
    let is_read = matches!(head.method, Method::GET | Method::HEAD);
    let name = if is_read { name.filter(is_plain) } else { None };
    let name = name.ok_or_else(|| denied("These keys only read the files of one table."))?;
    let tag = HeaderValue::try_from(format!("\"{name}\"")).expect("the name is printable");
    client.charge_read(REQUEST_BYTES).await;
    let tables = client.tables().ok_or_else(|| denied("This node has no tables."))?;
    let file = tables.describe_file(&url).await.map_err(unavailable)?;
    let (size, modified) =
        file.ok_or_else(|| error(404, "NoSuchKey", "There is no such file. Its snapshot may have expired."))?;
    let asked = head
        .headers
        .get(header::RANGE)
        .map(|value| value.to_str().ok().and_then(|value| range_of(value, size)));
    let range = asked
        .clone()
        .unwrap_or(Some(0..size))
        .ok_or_else(|| error(416, "InvalidRange", "The file has no such range."))?;
    let mut response = hyper::Response::new(Either::Left(Full::default()));
    if head.method == Method::GET && !range.is_empty() {
        let mut download =
            Download { client, budget: service.node.budget().clone(), url, range: range.clone() };
        // Download the first piece now, while an error status can still be sent. A later failure can only end the
        // response early, which the client detects by its Content-Length.
        let first = download.next().await?;
        let rest = futures_util::stream::unfold(download, async |mut download| {
            if download.range.is_empty() {
                None
            } else {
                download.next().await.ok().map(|piece| (piece, download))
            }
        });
        let pieces = futures_util::stream::iter([first]).chain(rest).map(|piece| Ok(Frame::data(piece)));
        *response.body_mut() = Either::Right(StreamBody::new(pieces).boxed_unsync());
    }
    if asked.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        let content_range = format!("bytes {}-{}/{size}", range.start, range.end - 1);
        response
            .headers_mut()
            .insert(header::CONTENT_RANGE, content_range.try_into().expect("it is printable"));
    }
    let modified = jiff::Timestamp::from_millisecond(modified.0).unwrap_or_default();
    let modified = modified.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
    response.headers_mut().extend([
        (header::CONTENT_LENGTH, (range.end - range.start).into()),
        (header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream")),
        (header::ACCEPT_RANGES, HeaderValue::from_static("bytes")),
        (header::ETAG, tag),
        (header::LAST_MODIFIED, modified.try_into().expect("it is printable")),
    ]);
    Ok(response)
}

/// The part of a file that is still to be sent.
struct Download {
    client: HttpClient,
    budget: chronik_broker::Budget,
    url: String,
    range: Range<u64>,
}

impl Download {
    async fn next(&mut self) -> Result<Bytes, Reply> {
        let piece = self.range.start..self.range.end.min(self.range.start + PIECE_BYTES);
        let length = (piece.end - piece.start) as usize;
        // Charge the quota before reserving memory, so that a throttled reader holds none.
        self.client.for_next_request().charge_read(length).await;
        let reservation = Reservation::new(&self.budget, self.client.party());
        let reserve = async {
            while reservation.resize(length).is_err() {
                tokio::time::sleep(MEMORY_POLL).await;
            }
        };
        let crowded = |_| error(503, "SlowDown", "Your unread responses take too much of the node's memory.");
        tokio::time::timeout(MEMORY_WAIT, reserve).await.map_err(crowded)?;
        self.range.start = piece.end;
        let tables = self.client.tables().expect("the request was authenticated by them");
        let bytes = tables.read_file(&self.url, piece).await.map_err(unavailable)?;
        Ok(reservation.hold(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::range_of;

    #[test]
    fn a_range_is_cut_to_the_file() {
        let ranges = [
            "bytes=0-3",
            "bytes=8-",
            "bytes=-4",
            "bytes=-40",
            "bytes=5-99",
            "bytes=10-",
            "bytes=3-2",
            "bytes=0-1,4-5",
        ];
        let expected = [Some(0..4), Some(8..10), Some(6..10), Some(0..10), Some(5..10), None, None, None];
        assert_eq!(ranges.map(|header| range_of(header, 10)), expected);
    }
}
