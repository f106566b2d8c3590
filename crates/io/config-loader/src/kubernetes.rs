//! Reads Secrets and node labels from the Kubernetes API server, authenticating as the pod's service account.

use std::cell::RefCell;
use std::fs;

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_net::url::{self, Body};
use chronik_types::SortedMap;
use regex::Regex;
use serde_json::Value;

/// Where the kubelet mounts the service account's token, its namespace, and the API server's CA.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// A client of the API server. It fetches each object only once, so that a key and its certificate come from the same
/// version of a Secret.
#[derive(Default)]
pub(super) struct Kubernetes(RefCell<SortedMap<String, Value>>);

impl Kubernetes {
    /// Returns the value of `key` in the Secret `NAMESPACE/NAME`, or `NAME` in the pod's namespace. A key with `*` or
    /// `?` is a pattern, and the values that it matches are joined by line breaks.
    pub(super) fn secret(&self, path: &str, key: &str, environment: &[(String, String)]) -> Result<String> {
        let (namespace, name) = match path.split_once('/') {
            Some((namespace, name)) => (namespace.to_owned(), name),
            None => (read_account_file("namespace")?, path),
        };
        let secret = self.object(&format!("namespaces/{namespace}/secrets/{name}"), environment)?;
        let pattern =
            Regex::new(&format!("^{}$", regex::escape(key).replace(r"\*", ".*").replace(r"\?", ".")))?;
        let mut values = Vec::new();
        for (name, value) in secret["data"].as_object().into_iter().flatten() {
            if pattern.is_match(name) {
                let bytes = STANDARD.decode(value.as_str().unwrap_or_default())?;
                values.push(String::from_utf8(bytes).with_context(|| format!("{name} is not text"))?);
            }
        }
        if values.is_empty() {
            bail!("the Secret {namespace}/{name} does not have {key}");
        }
        Ok(values.join("\n"))
    }

    /// Returns the value of a label of the Kubernetes node `name`.
    pub(super) fn node_label(
        &self,
        name: &str,
        label: &str,
        environment: &[(String, String)],
    ) -> Result<String> {
        let node = self.object(&format!("nodes/{name}"), environment)?;
        let value = node["metadata"]["labels"][label].as_str();
        value.map(str::to_owned).with_context(|| format!("the node {name} has no label {label}"))
    }

    fn object(&self, path: &str, environment: &[(String, String)]) -> Result<Value> {
        if let Some(known) = self.0.borrow().get(path) {
            return Ok(known.clone());
        }
        let variable = |wanted: &str| {
            let found = environment.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
            found.with_context(|| format!("{wanted} is not set: this provider works only in a pod"))
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        let token = format!("Bearer {}", read_account_file("token")?);
        let ca = format!("{ACCOUNT}/ca.crt");
        let body = Body::empty(Some(&token));
        let trust = SortedMap::from([("ssl.truststore.location", ca.as_str())]);
        let (status, answer) =
            url::exchange("GET", &format!("https://{host}:{port}/api/v1/{path}"), body, &trust)?;
        let object: Value = serde_json::from_slice(&answer).unwrap_or_default();
        if status != 200 {
            bail!("the API server answers {status}: {}", object["message"].as_str().unwrap_or("no reason"));
        }
        self.0.borrow_mut().insert(path.to_owned(), object.clone());
        Ok(object)
    }
}

fn read_account_file(file: &str) -> Result<String> {
    let text = fs::read_to_string(format!("{ACCOUNT}/{file}"));
    Ok(text
        .with_context(|| format!("read {ACCOUNT}/{file}: is the service account mounted?"))?
        .trim()
        .to_owned())
}
