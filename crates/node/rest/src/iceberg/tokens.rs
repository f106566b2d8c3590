//! `POST /iceberg/v1/oauth/tokens`: OAuth's client credentials flow, the only login method that is easy to configure
//! in all Iceberg readers.
//!
//! The client's id and secret are a Kafka user and its password. The token holds those two and an expiry time,
//! encrypted with a key in the object store. So every node accepts it, none stores it, and it becomes invalid when the
//! password changes. Its holder cannot read the password from it, and can use it only for the catalog.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chronik_net::clock;
use chronik_schema::Json;
use chronik_table_service::Tables;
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
const LIFETIME_SECONDS: i32 = 86_400;

/// Encrypts `login`, the value of an `Authorization` header, into a token. The token consists of the key's name and the
/// ciphertext.
async fn seal(tables: &Tables, login: &[u8]) -> Option<String> {
    let name = tables.token_key_name().await.ok()?;
    let key = RandomizedNonceKey::new(&AES_256_GCM, &tables.token_key(&name).await.ok()?).ok()?;
    let expires = clock::now().0 + i64::from(LIFETIME_SECONDS) * 1000;
    let mut sealed = [&expires.to_be_bytes(), login].concat();
    let nonce = key.seal_in_place_append_tag(Aad::empty(), &mut sealed).ok()?;
    Some(format!("{PREFIX}{name}.{}", URL_SAFE_NO_PAD.encode([&nonce.as_ref()[..], &sealed].concat())))
}

/// If the request's `Authorization` header has a valid token from [`seal`], replaces it with the login inside. Returns
/// `None` if there is no such token.
pub(crate) async fn unseal(session: &Session, head: &mut Parts) -> Option<()> {
    let (_, token) = head.headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let (name, sealed) = token.trim().strip_prefix(PREFIX)?.rsplit_once('.')?;
    let mut bytes = URL_SAFE_NO_PAD.decode(sealed).ok()?;
    let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
    let key = RandomizedNonceKey::new(&AES_256_GCM, &session.tables()?.token_key(name).await.ok()?).ok()?;
    let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed).ok()?;
    let (_, login) =
        opened.split_first_chunk().filter(|(expires, _)| clock::now().0 < i64::from_be_bytes(**expires))?;
    head.headers.insert(header::AUTHORIZATION, HeaderValue::from_bytes(login).ok()?);
    Some(())
}

/// Returns an error in the form of RFC 6749.
fn refusal(status: u16, code: &str, description: &str) -> Reply {
    Reply::json(&Json::object([("error", code.into()), ("error_description", description.into())]))
        .with_status(status)
}

/// Issues a token. The credentials are in the form, or else in the `Authorization` header: as Basic, or as a token that
/// is to be renewed.
pub(crate) async fn answer(session: &Session, mut head: Parts, body: Incoming) -> Result<Reply, Reply> {
    let form = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, FORM_BYTES_MAX).collect()).await;
    let form = form
        .ok()
        .and_then(Result::ok)
        .ok_or_else(|| refusal(400, "invalid_request", "The form is incomplete, or too large."))?;
    let form = form.to_bytes();
    let field =
        |wanted: &str| form_urlencoded::parse(&form).find(|(name, _)| name == wanted).map(|(_, value)| value);
    if let Some(secret) = field("client_secret") {
        let pair = STANDARD.encode(format!("{}:{secret}", field("client_id").unwrap_or_default()));
        head.headers
            .insert(header::AUTHORIZATION, format!("Basic {pair}").try_into().expect("base64 is printable"));
    }
    let wrong = |_| {
        refusal(
            401,
            "invalid_client",
            "The client id and secret must be the user and password of a Kafka client.",
        )
    };
    session.client(&head).await.map_err(wrong)?;
    let unavailable = || {
        refusal(
            503,
            "temporarily_unavailable",
            "This node has no object store, or its object store is unavailable.",
        )
    };
    let login = head.headers.get(header::AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
    let token = seal(session.tables().ok_or_else(unavailable)?, login).await.ok_or_else(unavailable)?;
    let fields = [
        ("access_token", token.into()),
        ("token_type", "bearer".into()),
        ("issued_token_type", "urn:ietf:params:oauth:token-type:access_token".into()),
        ("expires_in", LIFETIME_SECONDS.into()),
    ];
    Ok(Reply::json(&Json::object(fields))
        .with_header(header::CACHE_CONTROL, HeaderValue::from_static("no-store")))
}
