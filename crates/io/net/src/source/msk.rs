//! The IAM login of Amazon MSK: OAUTHBEARER, with a token that is signed for each connection.
//!
//! Whoever receives a token can use it at any MSK cluster of its region for 15 minutes. So a token signed with the
//! node's own credentials is sent only to MSK's brokers, or to hosts that the node's configuration lists. A host name
//! under amazonaws.com is not enough, since anybody can get one by starting an EC2 instance.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use chronik_client::login::Credentials;
use chronik_config::{ListenerSecurity, Secret, SecurityProtocol, matches_pattern};
use chronik_security::sasl::bearer::Token;
use chronik_security::sasl::{Client, JaasEntry, Mechanism};

use super::Allowed;
use crate::clock;
use crate::properties::Properties;
use crate::sigv4::AwsKeys;

/// The package of the callback handlers in AWS's library for Java clients.
const PACKAGE: &str = "software.amazon.msk.auth.iam.";
/// Options of AWS's Java library that select an identity other than the node's.
const UNSUPPORTED: [&str; 2] = ["awsRoleArn", "awsProfileName"];
/// How long the node's credentials are kept. AWS replaces them at least five minutes before they expire.
const KEYS_KEPT: Duration = Duration::from_mins(1);

/// The options of an IAM login.
pub(super) struct Iam {
    region: Option<String>,
    /// The credentials in the mirror's settings; `None` to use the node's own.
    keys: Option<AwsKeys>,
    protocol: SecurityProtocol,
    verifies_hostname: bool,
}

/// The node's credentials, and when they were fetched.
#[derive(Default)]
pub(super) struct NodeKeys(Option<(Instant, AwsKeys)>);

/// The token of one connection.
pub(super) struct Login(Token);

impl Iam {
    /// Returns whether the settings ask for an IAM login. Also removes AWS's callback handlers from them, and replaces
    /// the mechanism `AWS_MSK_IAM` with OAUTHBEARER.
    pub(super) fn take_from(properties: &mut Properties) -> bool {
        let count = properties.len();
        properties
            .retain(|key, class| !(key.ends_with(".callback.handler.class") && class.starts_with(PACKAGE)));
        let has_handler = properties.len() < count;
        let Some(mechanism) = properties.get_mut("sasl.mechanism") else { return false };
        let is_iam = mechanism.eq_ignore_ascii_case("AWS_MSK_IAM");
        if is_iam {
            Mechanism::OauthBearer.name().clone_into(mechanism);
        }
        is_iam || has_handler && mechanism.eq_ignore_ascii_case(Mechanism::OauthBearer.name())
    }

    pub(super) fn of(security: &ListenerSecurity) -> Result<Iam> {
        ensure!(security.protocol.has_sasl(), "an IAM login needs security.protocol=SASL_SSL");
        let entry = if security.sasl.jaas.is_empty() {
            JaasEntry::default()
        } else {
            JaasEntry::own(&security.sasl)?
        };
        if let Some(option) = UNSUPPORTED.iter().find(|option| entry.option(option).is_some()) {
            bail!(
                "{option} is not supported: grant access to the node's own IAM role, or set awsAccessKeyId and \
                 awsSecretAccessKey"
            );
        }
        let keys = match (entry.option("awsAccessKeyId"), entry.option("awsSecretAccessKey")) {
            (None, None) => None,
            (Some(id), Some(secret)) => Some(AwsKeys {
                id: id.to_owned(),
                secret: Secret::new(secret),
                session_token: entry.option("awsSessionToken").map(Secret::new),
            }),
            _ => bail!("set both awsAccessKeyId and awsSecretAccessKey, or neither"),
        };
        Ok(Iam {
            region: entry.option("awsRegion").map(str::to_owned),
            keys,
            protocol: security.protocol,
            verifies_hostname: security.tls.verifies_hostname,
        })
    }

    /// Signs a token for a connection to `host`. Blocks while the node's credentials are fetched.
    pub(super) fn login(self, host: &str, allowed: &Allowed, node_keys: &mut NodeKeys) -> Result<Login> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let of_host = region_of(&host);
        let region = self.region.as_deref().or(of_host);
        let region =
            region.with_context(|| format!("{host} names no region: set awsRegion in sasl.jaas.config"))?;
        // Validate the region, because it becomes part of the address from which the node's credentials are fetched.
        ensure!(is_region(region), "awsRegion is not the name of a region, such as eu-west-1");
        let keys = if let Some(keys) = self.keys {
            keys
        } else {
            let is_msk = of_host.is_some() && self.protocol.has_tls() && self.verifies_hostname;
            ensure!(
                is_msk || allowed.aws_hosts.iter().any(|pattern| matches_pattern(pattern, &host)),
                "the node's AWS credentials are used only with MSK's own host names, verified by TLS: add {host} to \
                 chronik.mirrors.aws.hosts, or set awsAccessKeyId and awsSecretAccessKey in sasl.jaas.config"
            );
            node_keys.get(allowed, region)?
        };
        Ok(Login(keys.msk_token(region, clock::now())?))
    }
}

impl NodeKeys {
    fn get(&mut self, allowed: &Allowed, region: &str) -> Result<AwsKeys> {
        if let Some((_, keys)) = self.0.as_ref().filter(|(at, _)| at.elapsed() < KEYS_KEPT) {
            return Ok(keys.clone());
        }
        let keys = (allowed.aws_keys)(region).context("get the node's AWS credentials")?;
        self.0 = Some((Instant::now(), keys.clone()));
        Ok(keys)
    }
}

/// Returns the region in the name of an MSK broker, such as `b-1.orders.x1y2z3.c2.kafka.eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> Option<&str> {
    let mut labels = host.strip_suffix(".cn").unwrap_or(host).strip_suffix(".amazonaws.com")?.rsplit('.');
    let region = labels.next().filter(|region| is_region(region))?;
    matches!(labels.next()?, "kafka" | "kafka-serverless").then_some(region)
}

/// Whether the text has the form `eu-west-1`. This excludes the labels of S3's endpoints, such as `s3-eu-west-1`, under
/// which anybody can create a host name by naming a bucket.
fn is_region(text: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|letter| letter.is_ascii_lowercase());
    text.rsplit_once('-')
        .is_some_and(|(words, number)| words.split('-').all(is_word) && number.parse::<u8>().is_ok())
}

impl Credentials for Login {
    fn begin(&self) -> Result<(Mechanism, Client), String> {
        let client = Client::new(Mechanism::OauthBearer, &JaasEntry::default(), Some(&self.0), 0);
        Ok((Mechanism::OauthBearer, client.map_err(|error| error.to_string())?))
    }

    /// Returns false, because MSK refuses a re-authentication whose role session has another name, and that name
    /// changes with each renewal of the credentials.
    fn reauthenticates(&self) -> bool {
        false
    }

    fn elapsed(&self) -> Duration {
        clock::elapsed()
    }
}
