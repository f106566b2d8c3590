//! Reduces the errors of `object_store` to what an operator needs and may see.
//!
//! Their text holds the request's URL and the answer's body. A URL may carry a signature, and S3 answers a wrong
//! signature with the headers that it got, including the session token. So only the status, the error's code and
//! message, and the host are kept. The library has no public type for the status, which is read from the text.

use std::io;

use chronik_runtime::store::StoreError;
use rustls::CertificateError;

const STATUS: &str = "status code: ";
/// The error codes in a 404 response for a missing bucket. S3 and Google use the first, Azure the second.
const MISSING_BUCKET: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];
/// The hosts of the instance metadata services, which provide a machine's credentials.
const METADATA_HOSTS: [&str; 2] = ["169.254.169.254", "metadata.google.internal"];
const TEXT_CHARS_MAX: usize = 300;

/// A failed request.
#[derive(Debug, Default)]
pub(super) struct Failure {
    status: Option<u16>,
    /// The store's name of the error, such as `AccessDenied`.
    code: String,
    /// Whether the store itself answered 404, rather than a service for credentials.
    is_not_found: bool,
    is_refusal: bool,
    text: String,
}

/// The error of an AWS credentials provider that returned no credentials.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoCredentials(String);

impl NoCredentials {
    pub(super) fn new(source: &str, reason: &str) -> NoCredentials {
        let reason = reason.trim().replace(char::is_control, " ");
        NoCredentials(format!("no credentials from {source}: {reason:.TEXT_CHARS_MAX$}"))
    }
}

impl Failure {
    pub(super) fn other(text: String) -> Failure {
        Failure { text, ..Failure::default() }
    }

    pub(super) fn is_missing_object(&self) -> bool {
        self.is_not_found && !MISSING_BUCKET.contains(&self.code.as_str())
    }

    /// Whether the requested range begins at or after the object's end.
    pub(super) fn is_past_the_end(&self) -> bool {
        self.status == Some(416)
    }

    /// Returns the error of `action`, such as "read s3://bucket/key".
    pub(super) fn error(&self, action: &str) -> StoreError {
        let text = format!("{action}: {}", self.text);
        if self.is_refusal { StoreError::Refused(text) } else { StoreError::Unavailable(text) }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Failure {
        if let object_store::Error::Generic { source, .. } = &error
            && source.is::<NoCredentials>()
        {
            return Failure::other(source.to_string());
        }
        let whole = error.to_string();
        let url = whole.split_once("Error performing ").and_then(|(_, rest)| rest.split_once("://"));
        let host = url.and_then(|(_, rest)| rest.split(['/', '?', ' ']).next()).unwrap_or("the store");
        let status = whole.split_once(STATUS).and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
        let code = element(&whole, "Code");
        let is_elsewhere = whole.contains("redirect without LOCATION");
        let lacks_credentials = METADATA_HOSTS.contains(&host);
        let mut text = match status {
            Some(status) => format!("{host} answered {status} {code} {}", element(&whole, "Message")),
            None if is_elsewhere => {
                "the bucket is in another region: set it with ?region= or AWS_REGION".to_owned()
            }
            None => format!("{host}: {}", refused_certificate(&error).unwrap_or_else(|| harmless(&error))),
        };
        if lacks_credentials {
            text.insert_str(0, "no credentials are configured, and this machine has none of its own: ");
        }
        let is_transient = matches!(code.as_str(), "NoSuchUpload" | "RequestTimeout");
        Failure {
            status,
            is_not_found: matches!(error, object_store::Error::NotFound { .. }),
            is_refusal: is_elsewhere || matches!(status, Some(400..=407)) && !is_transient,
            code,
            text: text.trim_end().to_owned(),
        }
    }
}

/// Returns the message of the error's root cause, cut off before any quoted input or URL query, which may be secret.
pub(super) fn harmless(error: &(dyn std::error::Error + 'static)) -> String {
    let cause = std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error);
    cause.to_string().chars().take_while(|letter| !"\"?<{".contains(*letter)).take(TEXT_CHARS_MAX).collect()
}

/// Returns why the store's certificate was refused, if it was. rustls shows only the `Debug` form of that reason.
fn refused_certificate(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    let mut cause = std::iter::successors(Some(error), |error| error.source()).last()?;
    // Unwrap nested `io::Error`s by hand, because their `source` skips the error that they wrap.
    while let Some(inner) = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        cause = inner;
    }
    match cause.downcast_ref()? {
        rustls::Error::InvalidCertificate(CertificateError::Other(reason)) => Some(format!(
            "its certificate is refused: {reason}; chronik.tier.truststore.location names the CAs to trust"
        )),
        _ => None,
    }
}

/// Returns the first line of an XML element's text, or an empty string if the element is missing.
fn element(text: &str, name: &str) -> String {
    let rest = text.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    rest.chars().take_while(|letter| *letter != '<' && !letter.is_control()).take(TEXT_CHARS_MAX).collect()
}
