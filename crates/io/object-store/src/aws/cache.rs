//! Caches the AWS credentials from a credentials provider (`Source`), and renews them before they expire.
//!
//! Renewal happens within the request that needs the credentials, so there is no background task. If it fails, the old
//! credentials are used while they are valid.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use aws_credential_types::Credentials;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use tokio::sync::Mutex;

use super::source::Source;
use crate::failure::NoCredentials;

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// AWS makes new credentials available at least this long before the old ones expire.
const RENEWAL_MARGIN: Duration = Duration::from_mins(5);
/// The pause between attempts to renew credentials that are still valid.
const RENEWAL_BACKOFF: Duration = Duration::from_secs(30);
/// The pause between attempts while there are no valid credentials. Requests during the pause get the last attempt's
/// error.
const FAILURE_BACKOFF: Duration = Duration::from_secs(1);

type Fetched = Result<Credentials, NoCredentials>;

pub(super) struct Cache {
    source: Source,
    /// The cached result of the last fetch, and the time at which that fetch ended.
    last: Mutex<Option<(Fetched, SystemTime)>>,
}

impl Cache {
    pub(super) fn new(source: Source) -> Cache {
        Cache { source, last: Mutex::new(None) }
    }

    async fn get(&self, now: impl Fn() -> SystemTime) -> Fetched {
        let lasts = |keys: &Credentials, time| keys.expiry().is_none_or(|expiry| now() + time < expiry);
        let mut last = self.last.lock().await;
        if let Some((fetched, at)) = &*last {
            let age = now().duration_since(*at).unwrap_or(Duration::MAX);
            let is_current = match fetched {
                Ok(keys) if lasts(keys, RENEWAL_MARGIN) => true,
                Ok(keys) if lasts(keys, RENEWAL_BACKOFF) => age < RENEWAL_BACKOFF,
                _ => age < FAILURE_BACKOFF,
            };
            if is_current {
                return fetched.clone();
            }
        }
        let fetched = match (fetch(&self.source).await, last.take()) {
            (Err(_), Some((Ok(old), _))) if lasts(&old, Duration::ZERO) => Ok(old),
            (fetched, _) => fetched,
        };
        *last = Some((fetched.clone(), now()));
        fetched
    }
}

/// Fetches credentials from `source`, with a timeout.
pub(super) async fn fetch(source: &Source) -> Fetched {
    let error = match tokio::time::timeout(FETCH_TIMEOUT, source.provider.provide_credentials()).await {
        Ok(Ok(keys)) => return Ok(keys),
        Ok(Err(error)) => anyhow!(error),
        Err(_) => anyhow!("no answer within {FETCH_TIMEOUT:?}"),
    };
    Err(NoCredentials::new(&source.name, &error.root_cause().to_string()))
}

#[async_trait::async_trait]
impl CredentialProvider for Cache {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = self.get(SystemTime::now).await;
        let keys =
            keys.map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
        Ok(Arc::new(AwsCredential {
            key_id: keys.access_key_id().to_owned(),
            secret_key: keys.secret_access_key().to_owned(),
            token: keys.session_token().map(str::to_owned),
        }))
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.source.name)
    }
}

#[cfg(test)]
mod tests {
    use aws_credential_types::credential_fn::provide_credentials_fn;
    use aws_credential_types::provider::error::CredentialsError;

    use super::*;

    #[tokio::test]
    async fn credentials_are_renewed_early_and_outlive_a_failed_renewal() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let answers = [Some(("a", 1000)), None, Some(("b", 2000)), None, Some(("c", 3000))];
        let answers = parking_lot::Mutex::new(answers.into_iter());
        let provider = provide_credentials_fn(move || {
            let answer = answers.lock().next().unwrap();
            let keys = answer.map(|(id, expiry)| Credentials::new(id, "s", None, Some(at(expiry)), "test"));
            std::future::ready(keys.ok_or_else(|| CredentialsError::provider_error("down")))
        });
        let cache =
            Cache::new(Source { provider: Box::new(provider), name: String::new(), files: Vec::new() });
        for (now, wanted) in
            [(0, "a"), (699, "a"), (700, "a"), (729, "a"), (730, "b"), (2000, ""), (2000, ""), (2001, "c")]
        {
            let keys = cache.get(|| at(now)).await;
            assert_eq!(keys.as_ref().map_or("", Credentials::access_key_id), wanted, "at {now}");
        }
    }
}
