//! The token with which a node or a CLI command logs in: how it is obtained, sent and refreshed.
//!
//! Sources: RFC 6749 section 4.4 (client credentials), KIP-255 (unsigned tokens), KIP-342 (extensions), KIP-768.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_config::{OwnTokenConfig, Secret};
use chronik_types::Millis;
use serde_json::{Map, Value};

use super::{SEPARATOR, token};
use crate::sasl::{ClientError, JaasEntry};

/// The lifetime of an unsigned token, unless `unsecuredLoginLifetimeSeconds` is set.
const UNSIGNED_LIFETIME_SECONDS: u32 = 3600;

/// A bearer token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    text: Secret,
    /// The expiry time; `None` if neither the token nor its provider states one.
    pub expires: Option<Millis>,
}

impl Token {
    /// Parses a token from text, such as a file's content. Its claims are not validated: the server does that.
    ///
    /// # Errors
    /// The text is empty or has characters that are not allowed in a token.
    pub fn of_text(text: &str) -> Result<Token, ClientError> {
        let text = text.trim();
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(ClientError::NoToken);
        }
        let claims = text.split('.').nth(1).and_then(|claims| token::json(claims).ok());
        let expires = claims.and_then(|claims| token::time(&claims["exp"])).map(Millis);
        Ok(Token { text: Secret::new(text), expires })
    }

    /// Extracts the token from the JSON response of a token endpoint.
    ///
    /// # Errors
    /// The response contains no token.
    pub fn from_response(json: &[u8], now: Millis) -> Result<Token, ClientError> {
        let answer: Value = serde_json::from_slice(json).map_err(|_| ClientError::NoToken)?;
        let text = answer["access_token"].as_str().or_else(|| answer["id_token"].as_str());
        let token = Token::of_text(text.unwrap_or_default())?;
        let announced = token::time(&answer["expires_in"]).map(|ms| Millis(now.0.saturating_add(ms)));
        Ok(Token { expires: token.expires.or(announced), ..token })
    }

    /// Builds an unsigned token from the `unsecuredLogin...Claim_NAME` options.
    ///
    /// # Errors
    /// The options name no principal, or a numeric option does not parse.
    pub fn unsigned(login: &JaasEntry, now: Millis) -> Result<Token, ClientError> {
        let invalid = |name: &str| ClientError::Invalid(name.to_owned());
        let mut claims = Map::new();
        for (name, text) in login.with_prefix("unsecuredLoginStringClaim_") {
            claims.insert(name.to_owned(), text.into());
        }
        for (name, text) in login.with_prefix("unsecuredLoginNumberClaim_") {
            claims.insert(name.to_owned(), text.parse::<f64>().map_err(|_| invalid(name))?.into());
        }
        for (name, text) in login.with_prefix("unsecuredLoginListClaim_") {
            // The first character separates the elements.
            let mut rest = text.chars();
            let elements = rest.next().map(|separator| rest.as_str().split(separator).collect());
            claims.insert(name.to_owned(), elements.unwrap_or(Value::Array(Vec::new())));
        }
        if !claims.contains_key(login.option("unsecuredLoginPrincipalClaimName").unwrap_or("sub")) {
            return Err(ClientError::NoTokenSource);
        }
        const LIFETIME: &str = "unsecuredLoginLifetimeSeconds";
        let lifetime = login.option(LIFETIME).map_or(Ok(UNSIGNED_LIFETIME_SECONDS), str::parse);
        let issued = now.0 as f64 / 1000.0;
        claims.insert("iat".to_owned(), issued.into());
        claims
            .insert("exp".to_owned(), (issued + f64::from(lifetime.map_err(|_| invalid(LIFETIME))?)).into());
        let [header, claims] = [r#"{"alg":"none"}"#, &Value::Object(claims).to_string()]
            .map(|part| URL_SAFE_NO_PAD.encode(part));
        Token::of_text(&format!("{header}.{claims}."))
    }

    /// Returns how long to wait before fetching the next token. `random` adds jitter, so that nodes do not all refresh
    /// at once.
    ///
    /// If the token lives long enough, the wait is at least the minimum refresh period, and ends at least the refresh
    /// buffer before expiry.
    pub fn refresh_after(&self, config: &OwnTokenConfig, now: Millis, random: u64) -> Duration {
        let Some(expires) = self.expires else { return Duration::from_millis(config.period_ms_min) };
        let left = u64::try_from(expires.0.saturating_sub(now.0)).unwrap_or(0);
        let permille =
            config.window_permille.saturating_add(random % config.jitter_permille.saturating_add(1));
        let wanted = left.saturating_mul(permille.min(1000)) / 1000;
        let latest = left.checked_sub(config.buffer_ms).filter(|latest| *latest >= config.period_ms_min);
        Duration::from_millis(latest.map_or(wanted, |latest| wanted.clamp(config.period_ms_min, latest)))
    }

    /// Builds the client's first message, including the SASL extensions set in the JAAS options.
    pub(in crate::sasl) fn message(&self, login: &JaasEntry) -> Result<Vec<u8>, ClientError> {
        let mut pairs = vec!["n,,".to_owned(), format!("auth=Bearer {}", self.text.reveal())];
        for (name, value) in
            login.with_prefix("extension_").chain(login.with_prefix("unsecuredLoginExtension_"))
        {
            let is_name =
                !name.is_empty() && name != "auth" && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            if !is_name || value.contains(SEPARATOR) {
                return Err(ClientError::Invalid(name.to_owned()));
            }
            pairs.push(format!("{name}={value}"));
        }
        Ok(format!("{}{SEPARATOR}{SEPARATOR}", pairs.join(&SEPARATOR.to_string())).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use chronik_config::{ListenerSecurity, NoOverrides, SecurityProtocol};

    use super::*;

    const NOW: Millis = Millis(1_000_000);

    fn entry(options: &str) -> JaasEntry {
        JaasEntry::parse(&format!("x required {options};")).unwrap()
    }

    #[test]
    fn an_unsigned_token_has_the_claims_of_its_options() {
        let login = entry(
            r#"unsecuredLoginStringClaim_sub=a unsecuredLoginListClaim_aud=",b,c" unsecuredLoginLifetimeSeconds=5 extension_pool=p"#,
        );
        let token = Token::unsigned(&login, NOW).unwrap();
        let claims = token::json(token.text.reveal().split('.').nth(1).unwrap()).unwrap();
        assert_eq!(
            claims,
            serde_json::json!({ "sub": "a", "aud": ["b", "c"], "iat": 1000.0, "exp": 1005.0 })
        );
        assert_eq!(token.expires, Some(Millis(1_005_000)));
        let message = format!("n,,\u{1}auth=Bearer {}\u{1}pool=p\u{1}\u{1}", token.text.reveal());
        assert_eq!(token.message(&login).unwrap(), message.as_bytes());
        assert_eq!(Token::unsigned(&entry(""), NOW), Err(ClientError::NoTokenSource));
        assert_eq!(token.message(&entry("extension_auth=x")), Err(ClientError::Invalid("auth".into())));
    }

    #[test]
    fn an_opaque_token_lives_as_long_as_its_provider_says() {
        let token = Token::from_response(br#"{"access_token":"opaque","expires_in":60}"#, NOW).unwrap();
        assert_eq!(token.expires, Some(Millis(1_060_000)));
        for wrong in ["", "{}", r#"{"access_token":"two words"}"#] {
            assert_eq!(Token::from_response(wrong.as_bytes(), NOW), Err(ClientError::NoToken));
        }
    }

    #[test]
    fn tokens_are_replaced_before_they_expire() {
        let config = ListenerSecurity::of_client(&NoOverrides, SecurityProtocol::SaslSsl, "").sasl.own_token;
        let after = |seconds: Option<i64>, random| {
            let expires = seconds.map(|seconds| Millis(NOW.0 + seconds * 1000));
            Token { text: Secret::new("t"), expires }.refresh_after(&config, NOW, random).as_secs()
        };
        assert_eq!([after(Some(3600), 0), after(Some(3600), 50)], [2880, 3060]);
        assert_eq!([Some(600), Some(100), Some(-1), None].map(|left| after(left, 0)), [300, 80, 0, 60]);
    }
}
