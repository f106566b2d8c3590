//! `POST /iceberg/v1/oauth/tokens`: the one login for which every reader of Iceberg has a plain option.
//!
//! The client's id and secret are a Kafka user and its password. The token is those two again, encoded. So every node
//! takes it, nothing is stored, and it ends when the password changes; it must be kept as secret as the password.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_broker::Credentials;
use chronik_schema::Json;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;

use crate::call::BODY_TIMEOUT;
use crate::login::Session;
use crate::reply::Reply;

pub(crate) const PATH: &str = "/iceberg/v1/oauth/tokens";
const PREFIX: &str = "chronik.";
const FORM_BYTES_MAX: usize = 16 << 10;
/// Clients need a lifetime, after which they ask again.
const LIFETIME_SECONDS: i32 = 86_400;

/// Returns the user and the password in a token of ours.
pub(crate) fn credentials(token: &str) -> Option<Credentials> {
    let pair = String::from_utf8(URL_SAFE_NO_PAD.decode(token.strip_prefix(PREFIX)?).ok()?).ok()?;
    pair.split_once('\0').map(|(user, password)| Credentials::Basic(user.to_owned(), password.to_owned()))
}

/// Returns an error in the form of RFC 6749.
fn refusal(status: u16, code: &str, description: &str) -> Reply {
    Reply::json(&Json::object([("error", code.into()), ("error_description", description.into())]))
        .with_status(status)
}

/// The login is in the form, or else in the header: as Basic, or as a token that is to be renewed.
pub(crate) async fn answer(session: &Session, mut head: Parts, body: Incoming) -> Result<Reply, Reply> {
    let form = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, FORM_BYTES_MAX).collect()).await;
    let form = form
        .ok()
        .and_then(Result::ok)
        .ok_or_else(|| refusal(400, "invalid_request", "The form is incomplete, or too large."))?;
    let form = form.to_bytes();
    let field =
        |wanted: &str| form_urlencoded::parse(&form).find(|(name, _)| name == wanted).map(|(_, value)| value);
    let sent = head
        .headers
        .get(header::AUTHORIZATION)
        .and_then(|value| crate::login::credentials(value.to_str().ok()?));
    let (user, password) = match (field("client_secret"), sent) {
        (Some(secret), _) => (field("client_id").unwrap_or_default().into_owned(), secret.into_owned()),
        (None, Some(Credentials::Basic(user, password))) => (user, password),
        _ => Default::default(),
    };
    let token = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(format!("{user}\0{password}")));
    let bearer = HeaderValue::try_from(format!("Bearer {token}")).expect("base64 is printable");
    head.headers.insert(header::AUTHORIZATION, bearer);
    let wrong = |_| {
        refusal(
            401,
            "invalid_client",
            "The client id and secret must be the user and password of a Kafka client.",
        )
    };
    session.client(&head).await.map_err(wrong)?;
    let fields = [
        ("access_token", token.into()),
        ("token_type", "bearer".into()),
        ("issued_token_type", "urn:ietf:params:oauth:token-type:access_token".into()),
        ("expires_in", LIFETIME_SECONDS.into()),
    ];
    Ok(Reply::json(&Json::object(fields))
        .with_header(header::CACHE_CONTROL, HeaderValue::from_static("no-store")))
}
