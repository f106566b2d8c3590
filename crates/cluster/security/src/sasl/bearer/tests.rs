//! Tests of token validation, each with one defect in an otherwise valid token, and of the SASL exchange.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
    RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_config::{BearerConfig, Secret};
use chronik_types::Millis;
use serde_json::{Value, json};

use super::super::scram::{Credential, Hash};
use super::super::{Identity, TokenAccount};
use super::*;
use crate::Principal;
use crate::der::{Der, INTEGER, SEQUENCE};

const NOW: Millis = Millis(1_000_000_000);

fn config() -> BearerConfig {
    BearerConfig {
        keys_url: None,
        jaas: Some(Secret::new("x required unsecuredLoginStringClaim_sub=node;")),
        allows_any_issuer: false,
        allows_any_audience: false,
        requires_signature: false,
        refresh_ms: 1,
        retry_ms: 1,
        retry_ms_max: 1,
        issuer: Some("us".into()),
        audiences: vec!["kafka".into(), "chronik".into()],
        clock_skew_ms: 30_000,
        subject_claim: "sub".into(),
        user_prefix: "".into(),
        groups_claim: None,
    }
}

fn encode(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

fn claims() -> Value {
    json!({ "iss": "us", "aud": ["other", "kafka"], "sub": "alice", "iat": 999_999, "exp": 1_000_100, "nbf": 999_999.5 })
}

fn unsigned(claims: &Value) -> String {
    format!("{}.{}.", encode(&json!({ "alg": "none" })), encode(claims))
}

#[test]
fn a_token_gives_all_of_its_groups_or_is_refused() {
    let many: Vec<_> = (0..2000).map(|number| format!("group-{number}")).collect();
    for (setting, claim, value, expected) in [
        ("groups", "groups", json!(["b", "/a"]), Ok("/a+b")),
        ("groups", "groups", json!("a b"), Ok("a b")),
        ("groups", "roles", json!(["a"]), Ok("")),
        ("realm_access.roles", "realm_access", json!({ "roles": ["a"] }), Ok("a")),
        ("https://example.com/groups", "https://example.com/groups", json!(["a"]), Ok("a")),
        ("groups", "groups", json!(["a", 7]), Err(InvalidToken::Groups)),
        ("groups", "groups", json!(many), Err(InvalidToken::TooManyGroups)),
        ("groups", "_claim_names", json!({ "groups": "elsewhere" }), Err(InvalidToken::TooManyGroups)),
    ] {
        let mut claims = claims();
        claims[claim] = value;
        let config =
            BearerConfig { groups_claim: Some(setting.into()), user_prefix: "sso/".into(), ..config() };
        let found = check(&unsigned(&claims), None, &config, NOW).map(|Identity { principal, .. }| {
            assert!(principal.is_named("User:sso/alice"));
            Vec::from_iter(principal.claim.unwrap().names).join("+")
        });
        assert_eq!(found, expected.map(str::to_owned), "{setting} in {claim}");
    }
}

#[test]
fn every_claim_counts() {
    let of = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        check(&unsigned(&claims), None, &config(), NOW)
    };
    let alice = Identity { principal: Principal::user("alice"), expires: Some(Millis(1_000_100_000)) };
    assert_eq!(of("sub", json!("alice")), Ok(alice.clone()));
    assert_eq!(of("aud", json!("chronik")), Ok(alice));
    // The allowed clock skew is 30 seconds.
    assert!(of("exp", json!(999_971)).is_ok());
    for (name, value, error) in [
        ("exp", json!(999_970), InvalidToken::Expired),
        ("exp", Value::Null, InvalidToken::Expired),
        ("exp", json!("1000100"), InvalidToken::Expired),
        ("nbf", json!(1_000_031), InvalidToken::TooEarly),
        ("nbf", json!("1000031"), InvalidToken::TooEarly),
        ("sub", json!("alice "), InvalidToken::Subject),
        ("iss", json!("them"), InvalidToken::Issuer),
        ("iss", Value::Null, InvalidToken::Issuer),
        ("aud", json!("other"), InvalidToken::Audience),
        ("aud", Value::Null, InvalidToken::Audience),
        ("sub", json!(""), InvalidToken::Subject),
        ("sub", json!(["alice"]), InvalidToken::Subject),
    ] {
        assert_eq!(of(name, value.clone()), Err(error), "{name}: {value}");
    }
}

#[test]
fn a_signature_counts_only_by_a_key_that_is_made_for_it() {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
    let curve = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref()).unwrap();
    let p521 = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
    let (x, y) = p521.public_key().as_ref()[1..].split_at(66);
    let edwards = Ed25519KeyPair::generate().unwrap();
    let rsa = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
    let point = curve.public_key().as_ref();
    let mut public = Der(rsa.public_key().as_ref()).enter(SEQUENCE).unwrap();
    // Keep the leading sign byte, as some providers do.
    let mut number = || public.content(INTEGER).unwrap();
    let modulus = number();
    let exponent = number();
    let set = json!({ "keys": [
        { "kty": "EC", "crv": "P-256", "kid": "ec", "use": "sig", "x": text(&[&[0], &point[1..33]].concat()), "y": text(&point[33..]) },
        { "kty": "EC", "crv": "P-521", "kid": "p521", "x": text(x), "y": text(y) },
        { "kty": "OKP", "crv": "Ed25519", "kid": "ed", "x": text(edwards.public_key().as_ref()) },
        { "kty": "RSA", "kid": "rsa", "alg": "RS256", "n": text(modulus), "e": text(exponent) },
        { "kty": "RSA", "kid": "for wrapping", "key_ops": ["wrapKey"], "n": text(modulus), "e": text(exponent) },
        { "kty": "oct", "kid": "secret", "k": "AAAA" },
        { "kty": "RSA", "kid": "for encryption", "use": "enc", "n": text(modulus), "e": text(exponent) },
    ] });
    let keys = KeySet::parse(set.to_string().as_bytes()).unwrap();
    assert_eq!(keys.len(), 4);

    let sign = |algorithm: &str, id: Value| {
        let signed = format!("{}.{}", encode(&json!({ "alg": algorithm, "kid": id })), encode(&claims()));
        let signature = match algorithm {
            "ES256" => curve.sign(&random, signed.as_bytes()).unwrap().as_ref().to_vec(),
            "ES512" => p521.sign(&random, signed.as_bytes()).unwrap().as_ref().to_vec(),
            "EdDSA" => edwards.sign(signed.as_bytes()).as_ref().to_vec(),
            "RS256" => {
                let mut signature = vec![0; rsa.public_modulus_len()];
                rsa.sign(&RSA_PKCS1_SHA256, &random, signed.as_bytes(), &mut signature).unwrap();
                signature
            }
            _ => Vec::new(),
        };
        format!("{signed}.{}", text(&signature))
    };
    let check = |token: &str| check(token, Some(&keys), &config(), NOW);
    for (algorithm, id) in [("ES256", "ec"), ("ES512", "p521"), ("EdDSA", "ed"), ("RS256", "rsa")] {
        let token = sign(algorithm, json!(id));
        assert!(check(&token).is_ok(), "{algorithm}");
        assert!(check(&sign(algorithm, Value::Null)).is_ok(), "{algorithm} without an id");
        assert_eq!(check(&sign(algorithm, json!("gone"))), Err(InvalidToken::UnknownKey), "{algorithm}");
        // Reuse the signature with forged claims.
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let (header, _) = signed.split_once('.').unwrap();
        let mut other = claims();
        other["sub"] = json!("admin");
        let forged = format!("{header}.{}.{signature}", encode(&other));
        assert_eq!(check(&forged), Err(InvalidToken::Signature), "{algorithm}");
    }
    assert_eq!(check(&sign("ES256", json!("ed"))), Err(InvalidToken::Signature), "another's key");
    for algorithm in ["none", "HS256", "RS1"] {
        assert_eq!(check(&sign(algorithm, json!("rsa"))), Err(InvalidToken::Signature), "{algorithm}");
    }
    // Without signing keys, a signed token is invalid.
    assert_eq!(super::check(&sign("ES256", json!("ec")), None, &config(), NOW), Err(InvalidToken::Signature));
    for text in ["", ".", "..", "a.b.c", "e30.e30.", "W10.W10."] {
        assert!(check(text).is_err() && super::check(text, None, &config(), NOW).is_err(), "{text}");
    }
    assert!(KeySet::parse(b"{}").is_err() && KeySet::parse(b"<html>").is_err());
}

#[test]
fn a_missing_setting_turns_no_check_off() {
    for config in [
        BearerConfig { jaas: None, ..config() },
        BearerConfig { jaas: Some(Secret::new("x required;")), ..config() },
        BearerConfig { requires_signature: true, ..config() },
    ] {
        assert_eq!(check(&unsigned(&claims()), None, &config, NOW), Err(InvalidToken::Signature));
    }
    let key = Ed25519KeyPair::generate().unwrap();
    let public = URL_SAFE_NO_PAD.encode(key.public_key());
    let set = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "key_ops": ["verify"], "x": public }] });
    let keys = KeySet::parse(set.to_string().as_bytes()).unwrap();
    let of = |header: &Value, claims: &Value, config: BearerConfig| {
        let signed = format!("{}.{}", encode(header), encode(claims));
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())));
        check(&token, Some(&keys), &config, NOW).map(drop)
    };
    let header = json!({ "alg": "EdDSA" });
    let mut claims = claims();
    let no_audience = BearerConfig { audiences: Vec::new(), ..config() };
    assert_eq!(of(&header, &claims, no_audience.clone()), Err(InvalidToken::Audience));
    assert_eq!(of(&header, &claims, BearerConfig { allows_any_audience: true, ..no_audience }), Ok(()));
    let no_issuer = BearerConfig { issuer: None, ..config() };
    assert_eq!(of(&header, &claims, no_issuer.clone()), Err(InvalidToken::Issuer));
    assert_eq!(of(&header, &claims, BearerConfig { allows_any_issuer: true, ..no_issuer }), Ok(()));
    let critical = json!({ "alg": "EdDSA", "crit": ["x"], "x": 1 });
    assert_eq!(of(&critical, &claims, config()), Err(InvalidToken::Critical));
    claims["iat"] = Value::Null;
    assert_eq!(of(&header, &claims, config()), Err(InvalidToken::IssuedAt));
}

/// Accepts only the token `good`.
struct Provider;

impl Accounts for Provider {
    fn has_password(&self, _: &str, _: &str) -> bool {
        false
    }
    fn scram(&self, hash: Hash, user: &str) -> Credential {
        Credential::decoy(hash, user, 1)
    }
    fn token(&self, _: Hash, _: &str) -> Option<TokenAccount> {
        None
    }
    fn bearer(&self, token: &str) -> Option<Identity> {
        (token == "good").then(|| Identity { principal: Principal::user("alice"), expires: None })
    }
}

#[test]
fn a_refused_client_gets_two_answers() {
    let first = |message: &str| Server::default().step(message.as_bytes(), &Provider);
    for message in ["n,,\x01auth=Bearer good\x01\x01", "n,a=alice,\x01host=x\x01auth=bearer  good\x01\x01"] {
        assert!(matches!(first(message), Ok(Step::Done(..))), "{message:?}");
    }
    for message in
        ["", "n,,", "n,,\x01\x01", "n,,\x01auth=Basic good\x01\x01", "n,a=bob,\x01auth=Bearer good\x01\x01"]
    {
        assert!(first(message).is_err(), "{message:?}");
    }
    let mut server = Server::default();
    let challenge = server.step(b"n,,\x01auth=Bearer bad\x01\x01", &Provider);
    assert_eq!(challenge, Ok(Step::Answer(INVALID.into())));
    assert_eq!(server.step(b"\x01", &Provider), Err(Failed(INVALID.to_owned())));
    assert!(server.step(b"n,,\x01auth=Bearer good\x01\x01", &Provider).is_err(), "one try for each login");
}
