//! The object store that holds remote segments, read from the `storage.*` keys of Aiven's plugin.
//!
//! Settings that are missing here are taken from the cloud's environment variables when the store is opened.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::{invalid, required};
use crate::setting::{FileReader, Known, key, settings};
use crate::{ConfigError, Secret};

pub(super) const BACKEND: &str = "rsm.config.storage.backend.class";
/// The Java package of the plugin's backends, and their classes within it.
pub(super) const PACKAGE: &str = "io.aiven.kafka.tieredstorage.storage.";
pub(super) const S3: &str = "s3.S3Storage";
pub(super) const GCS: &str = "gcs.GcsStorage";
pub(super) const AZURE: &str = "azure.AzureBlobStorage";
pub(super) const FOLDER: &str = "filesystem.FileSystemStorage";
/// The ways to log in to Azure, of which only one may be set.
const AZURE_KEY: &str = "rsm.config.storage.azure.account.key";
const AZURE_SAS_TOKEN: &str = "rsm.config.storage.azure.sas.token";
const AZURE_CONNECTION_STRING: &str = "rsm.config.storage.azure.connection.string";

/// An object store and its credentials. `Display` prints only the store's URL, without any secret.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreConfig {
    S3(S3Config),
    Gcs(GcsConfig),
    Azure(AzureConfig),
    Folder(PathBuf),
}

settings! { FileReader, Broker;
    /// `rsm.config.storage.s3.*` and `rsm.config.storage.aws.*`.
    #[derive(Clone, Debug, PartialEq)]
    pub struct S3Config(read) {
        pub bucket: Arc<str> = bucket(read, key!("rsm.config.storage.s3.bucket.name"))?,
        pub region: Option<Arc<str>> = plain_name(read, key!("rsm.config.storage.s3.region"))?,
        pub endpoint: Option<Arc<str>> = endpoint(read, key!("rsm.config.storage.s3.endpoint.url"))?,
        /// Whether the bucket is named in the path rather than in the host; `None` decides by the endpoint.
        pub path_style: Option<bool> = "rsm.config.storage.s3.path.style.access.enabled",
        /// `None` for the standard class.
        pub storage_class: Option<Arc<str>> = storage_class(read)?,
        pub part_bytes: usize = "rsm.config.storage.s3.multipart.upload.part.size",
        pub credentials: AwsCredentials = aws_credentials(read)?,
        pub checks_certificates: bool = "rsm.config.storage.aws.certificate.check.enabled",
        pub sends_checksums: bool = "rsm.config.storage.aws.checksum.check.enabled",
        /// The timeouts of a request including its retries, and of a single attempt.
        pub call_timeout: Option<Duration> = "rsm.config.storage.s3.api.call.timeout",
        pub attempt_timeout: Option<Duration> = "rsm.config.storage.s3.api.call.attempt.timeout",
    }

    /// `rsm.config.storage.gcs.*`.
    #[derive(Clone, Debug, PartialEq)]
    pub struct GcsConfig(read) {
        pub credentials: GcsCredentials = gcs_credentials(read)?,
        pub bucket: Arc<str> = bucket(read, key!("rsm.config.storage.gcs.bucket.name"))?,
        pub endpoint: Option<Arc<str>> = endpoint(read, key!("rsm.config.storage.gcs.endpoint.url"))?,
        /// The part size of a multipart upload. The plugin's key allows smaller chunks, but a part must have at least 5
        /// MiB.
        pub part_bytes: usize =
            read.get::<usize>(key!("rsm.config.storage.gcs.resumable.upload.chunk.size"))?.max(5 << 20),
    }

    /// `rsm.config.storage.azure.*`.
    #[derive(Clone, Debug, PartialEq)]
    pub struct AzureConfig(read) {
        pub container: Arc<str> = bucket(read, key!("rsm.config.storage.azure.container.name"))?,
        pub account: Option<Arc<str>> = plain_name(read, key!("rsm.config.storage.azure.account.name"))?,
        pub endpoint: Option<Arc<str>> = endpoint(read, key!("rsm.config.storage.azure.endpoint.url"))?,
        pub part_bytes: usize = "rsm.config.storage.azure.upload.block.size",
        pub key: Option<Secret> = read.get(key!(AZURE_KEY))?,
        pub sas_token: Option<Secret> = read.get(key!(AZURE_SAS_TOKEN))?,
        pub connection_string: Option<Secret> = read.get(key!(AZURE_CONNECTION_STRING))?,
    }
}

/// Where the credentials for S3 come from.
#[derive(Clone, Debug, PartialEq)]
pub enum AwsCredentials {
    /// From the given provider or, with `None`, from the first provider in the default chain that has credentials.
    Provided(Option<AwsSource>),
    Static {
        key_id: Secret,
        secret_key: Secret,
        token: Option<Secret>,
    },
    /// A properties file that may change.
    File(Arc<str>),
    Anonymous,
}

/// One of the providers in AWS's default credential chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwsSource {
    Environment,
    WebIdentity,
    Profile,
    Container,
    Instance,
}

/// Where the credentials for Google Cloud Storage come from.
#[derive(Clone, Debug, PartialEq)]
pub enum GcsCredentials {
    /// Application Default Credentials.
    Default,
    Json(Secret),
    /// A JSON file that may change.
    File(Arc<str>),
    Anonymous,
}

impl StoreConfig {
    pub(super) fn resolve(read: &FileReader<'_>) -> Result<StoreConfig, ConfigError> {
        let class = required(read, BACKEND)?;
        match class.strip_prefix(PACKAGE) {
            Some(S3) => S3Config::read(read).map(StoreConfig::S3),
            Some(GCS) => GcsConfig::read(read).map(StoreConfig::Gcs),
            Some(AZURE) => {
                at_most_one(read, &[AZURE_KEY, AZURE_SAS_TOKEN, AZURE_CONNECTION_STRING])?;
                AzureConfig::read(read).map(StoreConfig::Azure)
            }
            Some(FOLDER) => {
                Ok(StoreConfig::Folder(required(read, "rsm.config.storage.root")?.to_string().into()))
            }
            _ => Err(invalid(
                BACKEND,
                &class,
                format!("Chronik has {PACKAGE}{S3}, {GCS}, {AZURE} and {FOLDER}"),
            )),
        }
    }
}

impl fmt::Display for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreConfig::S3(config) => write!(f, "s3://{}", config.bucket),
            StoreConfig::Gcs(config) => write!(f, "gs://{}", config.bucket),
            StoreConfig::Azure(config) => write!(f, "az://{}", config.container),
            StoreConfig::Folder(path) => write!(f, "file://{}", path.display()),
        }
    }
}

fn storage_class(read: &FileReader<'_>) -> Result<Option<Arc<str>>, ConfigError> {
    const CLASS: &str = "rsm.config.storage.s3.storage.class";
    let storage_class = read.some_text(CLASS)?.filter(|class| &**class != "STANDARD");
    if let Some(class @ ("GLACIER" | "DEEP_ARCHIVE")) = storage_class.as_deref() {
        return Err(invalid(CLASS, class, "objects of this class cannot be read until they are restored"));
    }
    Ok(storage_class)
}

fn aws_credentials(read: &FileReader<'_>) -> Result<AwsCredentials, ConfigError> {
    const KEY_ID: &str = "rsm.config.storage.aws.access.key.id";
    const SECRET_KEY: &str = "rsm.config.storage.aws.secret.access.key";
    const FILE: &str = "rsm.config.storage.aws.credentials.file";
    const PROVIDER: &str = "rsm.config.storage.aws.credentials.provider.class";
    at_most_one(read, &[KEY_ID, FILE, PROVIDER])?;
    if read.some_text(KEY_ID)?.is_some() || read.some_text(SECRET_KEY)?.is_some() {
        return Ok(AwsCredentials::Static {
            key_id: Secret::new(required(read, KEY_ID)?),
            secret_key: Secret::new(required(read, SECRET_KEY)?),
            token: read.get(key!("rsm.config.storage.aws.session.token"))?,
        });
    }
    let Some(class) = read.some_text(PROVIDER)? else {
        return Ok(read.some_text(FILE)?.map_or(AwsCredentials::Provided(None), AwsCredentials::File));
    };
    Ok(AwsCredentials::Provided(match class.strip_prefix("software.amazon.awssdk.auth.credentials.") {
        Some("AnonymousCredentialsProvider") => return Ok(AwsCredentials::Anonymous),
        Some("DefaultCredentialsProvider") => None,
        Some("EnvironmentVariableCredentialsProvider") => Some(AwsSource::Environment),
        Some("WebIdentityTokenFileCredentialsProvider") => Some(AwsSource::WebIdentity),
        Some("ProfileCredentialsProvider") => Some(AwsSource::Profile),
        Some("ContainerCredentialsProvider") => Some(AwsSource::Container),
        Some("InstanceProfileCredentialsProvider") => Some(AwsSource::Instance),
        _ => {
            return Err(invalid(
                PROVIDER,
                &class,
                format!("Chronik loads no Java class; use {FILE} instead"),
            ));
        }
    }))
}

fn gcs_credentials(read: &FileReader<'_>) -> Result<GcsCredentials, ConfigError> {
    const JSON: &str = "rsm.config.storage.gcs.credentials.json";
    const PATH: &str = "rsm.config.storage.gcs.credentials.path";
    const DEFAULT: &str = "rsm.config.storage.gcs.credentials.default";
    at_most_one(read, &[JSON, PATH, DEFAULT])?;
    Ok(match (read.get(key!(JSON))?, read.get(key!(PATH))?, read.get::<Option<bool>>(key!(DEFAULT))?) {
        (Some(json), ..) => GcsCredentials::Json(json),
        (_, Some(path), _) => GcsCredentials::File(path),
        (.., Some(false)) => GcsCredentials::Anonymous,
        _ => GcsCredentials::Default,
    })
}

fn bucket(read: &FileReader<'_>, key: Known) -> Result<Arc<str>, ConfigError> {
    plain_name(read, key)?.map_or_else(|| required(read, key.name), Ok)
}

/// Reads a name that becomes a part of URLs.
fn plain_name(read: &FileReader<'_>, key: Known) -> Result<Option<Arc<str>>, ConfigError> {
    match read.some_text(key.name)? {
        Some(text)
            if !text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter)) =>
        {
            Err(invalid(key.name, &text, "it may contain only letters, digits, '-', '.' and '_'"))
        }
        text => Ok(text),
    }
}

fn endpoint(read: &FileReader<'_>, key: Known) -> Result<Option<Arc<str>>, ConfigError> {
    let Some(url) = read.some_text(key.name)? else { return Ok(None) };
    if url.contains(['@', '?']) {
        return Err(invalid(
            key.name,
            "[hidden]",
            "it must hold no login and no query, since it is not kept secret",
        ));
    }
    if !url.starts_with("http://") && !url.starts_with("https://") {
        return Err(invalid(key.name, &url, "it must begin with https:// or http://"));
    }
    Ok(Some(url.trim_end_matches('/').into()))
}

fn at_most_one(read: &FileReader<'_>, names: &[&str]) -> Result<(), ConfigError> {
    let mut set = names.iter().filter(|name| read.0.get(name).is_some_and(|text| !text.trim().is_empty()));
    match (set.next(), set.next()) {
        (Some(one), Some(other)) => {
            Err(ConfigError::Conflict(format!("Only one of {one} and {other} may be set.")))
        }
        _ => Ok(()),
    }
}
