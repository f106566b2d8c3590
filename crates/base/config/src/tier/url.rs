//! `chronik.tier.url`, a short form of the lines in `server.properties` that Kafka and Aiven's plugin need.
//!
//! The URL is expanded into those lines, which are then read like any others. So the lines that [`kafka_lines`] prints
//! mean the same store and the same keys, and a file may hold both forms as long as they agree.

use chronik_types::SortedMap;

use super::store::{AZURE, BACKEND, FOLDER, GCS, PACKAGE, S3};
use super::{AIVEN, ENABLE, MANAGER, PREFIX, URL, invalid};
use crate::setting::FileReader;
use crate::{ConfigError, Lookup};

type Lines = SortedMap<&'static str, String>;

const FORMS: &str =
    "it must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER";
const S3_ENDPOINT: &str = "rsm.config.storage.s3.endpoint.url";

/// The static configuration, with the settings that its `chronik.tier.url` expands to as a fallback.
pub(super) struct Expanded<'a> {
    file: &'a dyn Lookup,
    lines: Lines,
}

impl Expanded<'_> {
    pub(super) fn of(file: &dyn Lookup) -> Result<Expanded<'_>, ConfigError> {
        let Some(url) = FileReader(file).some_text(URL)? else {
            return Ok(Expanded { file, lines: Lines::new() });
        };
        let mut lines = expand(&url)?;
        for (name, wanted) in &lines {
            if file.get(name).is_some_and(|value| value.trim() != wanted) {
                let fault = format!(
                    "{URL} means {name}={wanted}, but that key has another value: remove one of them"
                );
                return Err(ConfigError::Conflict(fault));
            }
        }
        // A custom endpoint gets path-style access, because few stores besides AWS have a host name for each bucket.
        if lines.contains_key(S3_ENDPOINT) {
            lines.insert("rsm.config.storage.s3.path.style.access.enabled", "true".to_owned());
        }
        Ok(Expanded { file, lines })
    }
}

impl Lookup for Expanded<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.file.get(name).or_else(|| Lookup::get(&self.lines, name))
    }
}

/// Returns the lines that Kafka needs in addition to `file` to use the store of its `chronik.tier.url`, except for
/// those that depend on the machine.
///
/// # Errors
/// The URL is invalid, or contradicts another line.
pub fn kafka_lines(file: &dyn Lookup) -> Result<SortedMap<&'static str, String>, ConfigError> {
    let Expanded { mut lines, .. } = Expanded::of(file)?;
    if lines.is_empty() {
        return Ok(lines);
    }
    // The plugin has no default for these.
    lines.insert("rsm.config.chunk.size", super::LayoutConfig::default().chunk_bytes.to_string());
    let has_login =
        file.set_names().iter().any(|name| name.starts_with("rsm.config.storage.gcs.credentials."));
    if lines.contains_key("rsm.config.storage.gcs.bucket.name") && !has_login {
        lines.insert("rsm.config.storage.gcs.credentials.default", "true".to_owned());
    }
    lines.retain(|name, value| !value.is_empty() && file.get(name).is_none());
    Ok(lines)
}

fn expand(url: &str) -> Result<Lines, ConfigError> {
    let mut lines = Lines::from([(ENABLE, "true".to_owned()), (MANAGER, AIVEN.to_owned())]);
    if let Some(path) = url.strip_prefix("file://").filter(|path| path.starts_with('/')) {
        lines.insert(BACKEND, format!("{PACKAGE}{FOLDER}"));
        lines.extend([("rsm.config.storage.root", path.to_owned()), (PREFIX, String::new())]);
        return Ok(lines);
    }
    // The error hides a URL with a login or a query, which may contain a secret.
    let refuse = |reason: &str| invalid(URL, if url.contains(['@', '?']) { "[hidden]" } else { url }, reason);
    let (scheme, rest) = url.split_once("://").ok_or_else(|| refuse(FORMS))?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (class, bucket_key, options): (_, _, &[(&str, &'static str)]) = match scheme {
        "s3" => (
            S3,
            "rsm.config.storage.s3.bucket.name",
            &[("endpoint", S3_ENDPOINT), ("region", "rsm.config.storage.s3.region")],
        ),
        "gs" => (
            GCS,
            "rsm.config.storage.gcs.bucket.name",
            &[("endpoint", "rsm.config.storage.gcs.endpoint.url")],
        ),
        "az" => (
            AZURE,
            "rsm.config.storage.azure.container.name",
            &[
                ("endpoint", "rsm.config.storage.azure.endpoint.url"),
                ("account", "rsm.config.storage.azure.account.name"),
            ],
        ),
        _ => return Err(refuse(FORMS)),
    };
    if url.contains('@') {
        return Err(refuse("it must hold no login, since it is not kept secret"));
    }
    if bucket.is_empty() || bucket.contains(':') {
        return Err(refuse(&format!("{FORMS}; ?endpoint=http://HOST:PORT after it names the server")));
    }
    let path = path.strip_suffix('/').unwrap_or(path);
    lines.insert(PREFIX, if path.is_empty() { String::new() } else { format!("{path}/") });
    lines.extend([(BACKEND, format!("{PACKAGE}{class}")), (bucket_key, bucket.to_owned())]);
    for option in query.split('&').filter(|option| !option.is_empty()) {
        let known = option.split_once('=').and_then(|(name, value)| {
            options.iter().find(|(known, _)| *known == name).map(|(_, key)| (*key, value.to_owned()))
        });
        let names = || options.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" and ");
        lines.extend([known.ok_or_else(|| refuse(&format!("its query may set only {}", names())))?]);
    }
    Ok(lines)
}
