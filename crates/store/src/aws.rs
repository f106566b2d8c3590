//! Builds the client for S3, and chooses its credentials in the order of the AWS SDK's default chain.
//!
//! `object_store` fetches and renews those of a pod, a container and an instance. It does not read profiles, so their
//! keys and region are read here. Profiles that need single sign-on or another role are not supported.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use chronik_config::{AwsCredentials, AwsSource, S3Config, Secret, TierConfig};
use chronik_net::jvm;
use chronik_net::source::AwsKeys;
use chronik_types::properties;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use reqwest::Url;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::clients::{Built, Connector, CredentialsFile, Variables, lacking, read_credentials, retry};
use super::failure::harmless;

const KEYS_TIMEOUT: Duration = Duration::from_secs(10);

/// The access key id, the secret access key and the session token.
type Keys = (String, String, Option<String>);

/// The chain, with the prefixes of the variables that belong to each source. The first of them selects it.
const CHAIN: [(AwsSource, &[&str]); 5] = [
    (AwsSource::Environment, &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]),
    (AwsSource::WebIdentity, &["AWS_WEB_IDENTITY_TOKEN_FILE"]),
    (AwsSource::Profile, &["AWS_PROFILE"]),
    (AwsSource::Container, &["AWS_CONTAINER_CREDENTIALS_"]),
    (AwsSource::Instance, &[]),
];

/// Returns the region that requests are signed for.
pub fn region(config: &S3Config, variables: &Variables) -> String {
    let named =
        config.region.as_deref().or(variables.get("AWS_REGION")).or(variables.get("AWS_DEFAULT_REGION"));
    let of_profile = || {
        let content = std::fs::read(shared_file(variables, "AWS_CONFIG_FILE", "config")?).ok()?;
        profile_value(&content, variables, "region")
    };
    named.map(str::to_owned).or_else(of_profile).unwrap_or_else(|| "us-east-1".to_owned())
}

/// Fetches the credentials of the default chain, for another service than S3. A pod's role is assumed in `region`.
/// Blocks, on a blocking thread of a tokio runtime.
///
/// # Errors
/// The chain has none, or their service does not answer.
pub fn node_keys(region: &str) -> Result<AwsKeys> {
    let variables = Variables(jvm::environment());
    let (builder, _) = with_credentials(&AwsCredentials::Provided(None), &variables)?;
    let connector = Connector::trusting(variables.get("AWS_CA_BUNDLE"), None, &variables, None)?;
    // The client only provides the credentials, so its bucket need not exist.
    let builder = builder.with_http_connector(connector).with_bucket_name("none").with_region(region);
    let client = builder.with_retry(retry()).build().map_err(|error| anyhow!(harmless(&error)))?;
    let fetched = Handle::current().block_on(timeout(KEYS_TIMEOUT, client.credentials().get_credential()));
    let keys =
        fetched.context("their service does not answer")?.map_err(|error| anyhow!(harmless(&error)))?;
    Ok(AwsKeys {
        id: keys.key_id.clone(),
        secret: Secret::new(&*keys.secret_key),
        session_token: keys.token.as_deref().map(Secret::new),
    })
}

/// Returns a builder that has these credentials, and the file that they came from.
fn with_credentials(
    credentials: &AwsCredentials,
    variables: &Variables,
) -> Result<(AmazonS3Builder, Option<CredentialsFile>)> {
    let mut builder = AmazonS3Builder::new();
    let mut file = None;
    let mut source = None;
    let keys = match credentials {
        AwsCredentials::Static { key_id, secret_key, token } => {
            let text = |secret: &Secret| secret.reveal().to_owned();
            Some((text(key_id), text(secret_key), token.as_ref().map(text)))
        }
        AwsCredentials::File(path) => {
            let (_, content) = file.insert(read_credentials(Path::new(&**path))?);
            Some(
                keys_of_plugin(content)
                    .context(format!("{path} lacks aws.access.key.id or aws.secret.access.key"))?,
            )
        }
        AwsCredentials::Anonymous => {
            builder = builder.with_skip_signature(true);
            None
        }
        AwsCredentials::Provided(wanted) => {
            let path = shared_file(variables, "AWS_SHARED_CREDENTIALS_FILE", "credentials");
            let shared = path.and_then(|path| read_credentials(&path).ok());
            let keys = shared.as_ref().and_then(|(_, content)| keys_of_profile(content, variables));
            source = Some(choose(*wanted, variables, keys.is_some())?);
            if source == Some(AwsSource::Profile) {
                file = shared;
                let advice =
                    "the AWS profile has no access keys: `aws configure export-credentials` prints some";
                Some(keys.ok_or_else(|| lacking(advice))?)
            } else {
                None
            }
        }
    };
    for (name, value) in variables.with_prefix("AWS_") {
        let owner = CHAIN.iter().find(|(_, own)| own.iter().any(|prefix| name.starts_with(prefix)));
        if owner.is_none_or(|(owner, _)| Some(*owner) == source)
            && let Ok(key) = name.to_ascii_lowercase().parse()
        {
            builder = builder.with_config(key, value);
        }
    }
    if let Some((key_id, secret_key, token)) = keys {
        builder = builder.with_access_key_id(key_id).with_secret_access_key(secret_key);
        builder = token.into_iter().fold(builder, AmazonS3Builder::with_token);
    }
    Ok((builder, file))
}

pub(super) fn build(tier: &TierConfig, config: &S3Config, variables: &Variables) -> Result<Built> {
    let (mut builder, file) = with_credentials(&config.credentials, variables)?;
    if config.sends_checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let (endpoint, is_virtual) = address(config, variables)?;
    builder = builder.with_http_connector(Connector::new(tier, variables, endpoint.as_deref())?);
    if let Some(endpoint) = endpoint {
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    let builder = builder.with_bucket_name(&*config.bucket).with_region(region(config, variables));
    // A single DELETE is free, and more stores have it.
    let builder = builder.with_virtual_hosted_style_request(is_virtual).with_disable_bulk_delete(true);
    Built::new(builder.with_retry(retry()).build(), file)
}

/// Returns the first source that has credentials, of all or only of `wanted`.
fn choose(wanted: Option<AwsSource>, variables: &Variables, has_profile: bool) -> Result<AwsSource> {
    let found = CHAIN.into_iter().find(|(source, own)| {
        let is_selected = own.first().is_none_or(|prefix| variables.with_prefix(prefix).next().is_some());
        wanted.is_none_or(|wanted| wanted == *source)
            && (is_selected || *source == AwsSource::Profile && has_profile)
    });
    let lacks = "rsm.config.storage.aws.credentials.provider.class finds no credentials in this environment";
    found.map(|(source, _)| source).ok_or_else(|| lacking(lacks))
}

/// Returns the endpoint, if it is not AWS's, and whether the bucket is part of the host name.
pub(super) fn address(config: &S3Config, variables: &Variables) -> Result<(Option<String>, bool)> {
    let of_machine = variables.get("AWS_ENDPOINT_URL_S3").or(variables.get("AWS_ENDPOINT_URL"));
    let is_label = config.bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let Some(endpoint) = config.endpoint.as_deref().or(of_machine) else {
        return Ok((None, config.path_style.map_or(is_label, |is_path| !is_path)));
    };
    let url = Url::parse(endpoint).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| anyhow!("the endpoint is not a URL that begins with https:// or http://"))?;
    // The plugin names the bucket in the host where it can.
    let can_be_virtual =
        is_label && config.endpoint.is_some() && url.domain().is_some_and(|host| host.contains('.'));
    let is_virtual = config.path_style.map_or(can_be_virtual, |is_path| !is_path);
    let host = if is_virtual { format!("://{}.", config.bucket) } else { "://".to_owned() };
    Ok((Some(url.as_str().trim_end_matches('/').replacen("://", &host, 1)), is_virtual))
}

/// Reads the properties of `aws.credentials.file`, which may have the prefix that they have in `server.properties`.
fn keys_of_plugin(content: &[u8]) -> Option<Keys> {
    let entries = properties::parse(content).ok()?;
    let value = |name: &str| {
        let entry =
            entries.iter().rfind(|entry| entry.key.trim_start_matches("rsm.config.storage.") == name)?;
        Some(entry.value.trim().to_owned()).filter(|value| !value.is_empty())
    };
    Some((value("aws.access.key.id")?, value("aws.secret.access.key")?, value("aws.session.token")))
}

fn keys_of_profile(content: &[u8], variables: &Variables) -> Option<Keys> {
    let value = |name| profile_value(content, variables, name);
    Some((value("aws_access_key_id")?, value("aws_secret_access_key")?, value("aws_session_token")))
}

/// Returns the path in `variable`, or else that of the file `name` in `~/.aws`.
fn shared_file(variables: &Variables, variable: &str, name: &str) -> Option<PathBuf> {
    let usual = || Some(Path::new(variables.get("HOME")?).join(".aws").join(name));
    variables.get(variable).map(PathBuf::from).or_else(usual)
}

/// Returns the value of `name` in the current profile's section of an INI file.
fn profile_value(content: &[u8], variables: &Variables, name: &str) -> Option<String> {
    let profile = variables.get("AWS_PROFILE").unwrap_or("default");
    let headings = [format!("[{profile}]"), format!("[profile {profile}]")];
    let lines = std::str::from_utf8(content).ok()?.lines().map(str::trim);
    let section = lines.skip_while(|line| !headings.iter().any(|heading| heading == line)).skip(1);
    let mut settings =
        section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    settings.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim().to_owned())
}
