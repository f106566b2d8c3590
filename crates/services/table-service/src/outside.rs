//! A client of an Iceberg REST catalog outside the cluster.
//!
//! A commit that reports a failure may have succeeded, and would be refused if it were sent again. So no commit is
//! retried: the committer loads the table, whose properties say how far it has read.

use std::sync::Arc;

use bytes::Bytes;
use chronik_config::CatalogConfig;
use chronik_runtime::env::Post;
use chronik_table::metadata::{Metadata, Update};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::catalog::Outside;
use crate::{CatalogError, Tables};

const NOT_FOUND: u16 = 404;
const CONFLICT: u16 = 409;
/// The statuses of a token that is no longer valid.
const EXPIRED: [u16; 2] = [401, 419];

/// The result of logging in to the catalog and reading its configuration.
#[derive(Clone)]
pub(crate) struct Session {
    /// What the URLs of namespaces begin with.
    base: Arc<str>,
    authorization: Option<Arc<str>>,
}

/// The catalog of a table.
pub(crate) struct Client<'a> {
    tables: &'a Tables,
    config: &'a CatalogConfig,
    namespace: &'a str,
}

struct Response {
    status: u16,
    body: Bytes,
}

fn escaped(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}

impl Response {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Fails unless the status is a success or `expected`. `operation` completes the message "the catalog refuses to".
    fn check(self, operation: &'static str, expected: Option<u16>) -> Result<Response, CatalogError> {
        if (200..300).contains(&self.status) || Some(self.status) == expected {
            return Ok(self);
        }
        let body = self.json();
        let message = body["error"]["message"].as_str().or(body["error"].as_str()).unwrap_or_default();
        Err(CatalogError::Refused { operation, status: self.status, message: message.to_owned() })
    }

    fn metadata(&self) -> Result<Metadata, CatalogError> {
        #[derive(Deserialize)]
        struct Loaded {
            metadata: Metadata,
        }
        let loaded: Result<Loaded, _> = serde_json::from_slice(&self.body);
        loaded
            .map(|loaded| loaded.metadata)
            .map_err(|error| CatalogError::MalformedResponse(error.to_string()))
    }
}

impl<'a> Client<'a> {
    pub(crate) fn new(tables: &'a Tables, outside: &'a Outside) -> Result<Client<'a>, CatalogError> {
        let config =
            tables.cluster.options.table_catalog.as_ref().filter(|config| *config.url == outside.url);
        let elsewhere = || CatalogError::NotConfigured { url: outside.url.clone() };
        Ok(Client { tables, config: config.ok_or_else(elsewhere)?, namespace: &outside.namespace })
    }

    /// Returns `None` if there is no such table.
    pub(crate) async fn load(&self, name: &str) -> Result<Option<Metadata>, CatalogError> {
        let response =
            self.call("GET", &self.path(name), None).await?.check("load the table", Some(NOT_FOUND))?;
        (response.status != NOT_FOUND).then(|| response.metadata()).transpose()
    }

    /// Creates a table, and its namespace if need be. The catalog chooses the ids of its columns, and may choose its
    /// location.
    pub(crate) async fn create(&self, name: &str, metadata: &Metadata) -> Result<Metadata, CatalogError> {
        if self.call("GET", &self.namespace_path(), None).await?.status == NOT_FOUND {
            let levels: Vec<_> = self.namespace.split('.').collect();
            let request = json!({"namespace": levels, "properties": {}});
            self.call("POST", "/namespaces", Some(request))
                .await?
                .check("create the namespace", Some(CONFLICT))?;
        }
        let path = format!("{}/tables", self.namespace_path());
        self.call("POST", &path, Some(metadata.create_request(name)))
            .await?
            .check("create the table", None)?
            .metadata()
    }

    /// Commits `updates` if the table still has the id, current snapshot and schema of `before`, and returns the new
    /// metadata.
    pub(crate) async fn commit(
        &self,
        name: &str,
        before: &Metadata,
        updates: &[Update],
    ) -> Result<Metadata, CatalogError> {
        self.call("POST", &self.path(name), Some(before.commit_request(updates)))
            .await?
            .check("commit", None)?
            .metadata()
    }

    pub(crate) async fn rename(&self, from: &str, to: &str) -> Result<(), CatalogError> {
        let levels: Vec<_> = self.namespace.split('.').collect();
        let request = json!({"source": {"namespace": levels, "name": from}, "destination": {"namespace": levels, "name": to}});
        self.call("POST", "/tables/rename", Some(request)).await?.check("rename the table", None).map(drop)
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), CatalogError> {
        self.call("DELETE", &self.path(name), None).await?.check("drop the table", Some(NOT_FOUND)).map(drop)
    }

    fn namespace_path(&self) -> String {
        format!("/namespaces/{}", escaped(&self.namespace.replace('.', "\u{1f}")))
    }

    fn path(&self, name: &str) -> String {
        format!("{}/tables/{}", self.namespace_path(), escaped(name))
    }

    async fn call(
        &self,
        method: &'static str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Response, CatalogError> {
        let body = Bytes::from(body.map(|body| body.to_string()).unwrap_or_default());
        let mut known = self.tables.session.lock().clone();
        loop {
            let is_fresh = known.is_none();
            let session = if let Some(session) = known.take() { session } else { self.log_in().await? };
            let url = format!("{}{path}", session.base);
            let response = self.send(method, &url, session.authorization.as_deref(), body.clone()).await?;
            if is_fresh || !EXPIRED.contains(&response.status) {
                return Ok(response);
            }
        }
    }

    async fn log_in(&self) -> Result<Session, CatalogError> {
        let CatalogConfig { url, warehouse, token, credential, oauth_url, oauth_scope, .. } = self.config;
        let mut token = token.as_ref().map(|token| token.reveal().to_owned());
        if let Some(credential) = credential {
            let (id, secret) = credential.reveal().split_once(':').unwrap_or(("", credential.reveal()));
            let fields = [
                ("grant_type", "client_credentials"),
                ("client_id", id),
                ("client_secret", secret),
                ("scope", oauth_scope),
            ];
            let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
            let endpoint =
                oauth_url.as_deref().map_or_else(|| format!("{url}/v1/oauth/tokens"), str::to_owned);
            let request = Post {
                content_type: "application/x-www-form-urlencoded",
                ..self.request(&endpoint, None, form.into())
            };
            let response = self
                .exchange("POST", &request)
                .await?
                .check("give a token for chronik.tables.catalog.credential", None)?;
            token = response.json()["access_token"].as_str().map(str::to_owned);
        }
        let authorization: Option<Arc<str>> = token.map(|token| format!("Bearer {token}").into());
        let query =
            warehouse.as_deref().map(|name| format!("?warehouse={}", escaped(name))).unwrap_or_default();
        let response = self
            .send("GET", &format!("{url}/v1/config{query}"), authorization.as_deref(), Bytes::new())
            .await?;
        let config = response.check("give its configuration", None)?.json();
        let prefix = ["overrides", "defaults"]
            .iter()
            .find_map(|part| config[part]["prefix"].as_str())
            .unwrap_or_default();
        let session =
            Session { base: format!("{url}/v1/{prefix}").trim_end_matches('/').into(), authorization };
        Ok(self.tables.session.lock().insert(session).clone())
    }

    fn request<'r>(&'r self, url: &'r str, authorization: Option<&'r str>, body: Bytes) -> Post<'r> {
        Post {
            url,
            authorization,
            truststore: self.config.truststore.as_deref(),
            content_type: "application/json",
            body,
        }
    }

    async fn send(
        &self,
        method: &'static str,
        url: &str,
        authorization: Option<&str>,
        body: Bytes,
    ) -> Result<Response, CatalogError> {
        self.exchange(method, &self.request(url, authorization, body)).await
    }

    async fn exchange(&self, method: &'static str, request: &Post<'_>) -> Result<Response, CatalogError> {
        let answer = self.tables.env().exchange(method, request).await;
        let (status, body) = answer.map_err(CatalogError::Unreachable)?;
        Ok(Response { status, body })
    }
}
