//! The token of Amazon MSK's IAM login: a URL with an AWS Signature Version 4 in its query, in base64url.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_config::Secret;
use chronik_types::Millis;
use jiff::Timestamp;

use super::Token;
use crate::sasl::ClientError;
use crate::sigv4::{ALGORITHM, Signed, sha256};

const SERVICE: &str = "kafka-cluster";
const LIFETIME_SECONDS: u32 = 900;

/// The credentials of an AWS user or role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsKeys {
    pub id: String,
    pub secret: Secret,
    /// Only temporary credentials have one.
    pub session_token: Option<Secret>,
}

impl AwsKeys {
    /// Signs a token that the MSK clusters of `region` accept for 15 minutes.
    ///
    /// # Errors
    /// None in practice: base64url has only characters that a token may have.
    pub fn msk_token(&self, region: &str, now: Millis) -> Result<Token, ClientError> {
        Token::of_text(&URL_SAFE_NO_PAD.encode(self.signed_url(region, now) + "&User-Agent=chronik"))
    }

    fn signed_url(&self, region: &str, now: Millis) -> String {
        let now = Timestamp::from_millisecond(now.0).unwrap_or_default();
        let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/{region}/{SERVICE}/aws4_request", now.strftime("%Y%m%d"));
        let host = format!("kafka.{region}.amazonaws.com");
        let credential = escaped(&format!("{}/{scope}", self.id));
        let session = self.session_token.as_ref().map(|token| escaped(token.reveal()));
        let session = session.map(|token| format!("&X-Amz-Security-Token={token}")).unwrap_or_default();
        // The parameters are signed in the order of their names.
        let query = format!(
            "Action={SERVICE}%3AConnect&X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={credential}&X-Amz-Date={time}\
             &X-Amz-Expires={LIFETIME_SECONDS}{session}&X-Amz-SignedHeaders=host"
        );
        let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", sha256(""));
        let signature =
            Signed { time: &time, scope: &scope, request: &request }.signature(self.secret.reveal());
        format!("https://{host}/?{query}&X-Amz-Signature={signature}")
    }
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
fn escaped(text: &str) -> String {
    let one = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were recorded from aws-msk-iam-sasl-signer-python 1.0.2. It puts the session token after the
    /// signed headers, which does not change the signature.
    #[test]
    fn the_signature_is_that_of_the_signer_of_aws() {
        let now = Millis(1_767_323_045_000);
        let secret = Secret::new("example/secret+key");
        let keys = AwsKeys { id: "AKIDEXAMPLE".to_owned(), secret, session_token: None };
        assert_eq!(
            keys.signed_url("eu-west-1", now),
            "https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-Algorithm=AWS4-HMAC-SHA256\
             &X-Amz-Credential=AKIDEXAMPLE%2F20260102%2Feu-west-1%2Fkafka-cluster%2Faws4_request\
             &X-Amz-Date=20260102T030405Z&X-Amz-Expires=900&X-Amz-SignedHeaders=host\
             &X-Amz-Signature=49c2a7495e7faad3b43168c12016d2ea58126ceea6d7debae40321df2caf9426"
        );
        let temporary = AwsKeys { session_token: Some(Secret::new("a/b+c=~ d")), ..keys };
        let url = temporary.signed_url("eu-west-1", now);
        assert!(url.contains("&X-Amz-Security-Token=a%2Fb%2Bc%3D~%20d&"), "{url}");
        assert!(url.ends_with("=86d2f1d5885b19d979604e0c424d5c4971a3a80235a01e70710f022d411c3cf6"), "{url}");
    }
}
