//! Fuzzes input from unauthenticated clients and from operators' files: SASL messages, OAuth tokens, identity
//! providers' key sets, certificates, key stores and JAAS entries. Nothing may panic.

use chronik_config::{ListenerSecurity, NoOverrides, Secret, SecurityProtocol};
use chronik_security::Principal;
use chronik_security::sasl::bearer::{self, KeySet, Token};
use chronik_security::sasl::scram::{Credential, Hash};
use chronik_security::sasl::{Accounts, Client, Identity, JaasEntry, Mechanism, Server, TokenAccount};
use chronik_security::tls::{Certificate, MappingRules, Passwords, Store};
use chronik_types::Millis;

struct Anybody;

impl Accounts for Anybody {
    fn has_password(&self, user: &str, password: &str) -> bool {
        user == password
    }

    fn scram(&self, hash: Hash, user: &str) -> Credential {
        Credential::decoy(hash, user, 1)
    }

    fn token(&self, hash: Hash, id: &str) -> Option<TokenAccount> {
        let credential = Credential::decoy(hash, id, 2);
        Some(TokenAccount { credential, owner: Principal::anonymous(), expires: Millis(1) })
    }

    fn bearer(&self, token: &str) -> Option<Identity> {
        let mut config = ListenerSecurity::of_client(&NoOverrides, SecurityProtocol::SaslSsl, "").sasl.bearer;
        config.jaas = Some(Secret::new("x required unsecuredLoginStringClaim_sub=a;"));
        let keys = KeySet::default();
        bearer::check(token, None, &config, Millis(1))
            .or_else(|_| bearer::check(token, Some(&keys), &config, Millis(1)))
            .ok()
    }
}

pub(crate) fn run(bytes: &[u8]) {
    let mut messages = bytes.splitn(3, |byte| *byte == b'\n');
    let first = messages.next().unwrap_or_default();
    let second = messages.next().unwrap_or_default();
    let token = Token::from_response(second, Millis(0)).ok();
    for mechanism in Mechanism::ALL {
        let mut server = Server::new(mechanism, 1);
        if server.step(first, &Anybody).is_ok() {
            let _ = server.step(second, &Anybody);
        }
        if let Ok(entry) = JaasEntry::parse("x required username=a password=b;")
            && let Ok(mut client) = Client::new(mechanism, &entry, token.as_ref(), 1)
        {
            let _ = client.step(first);
        }
    }
    let _ = KeySet::parse(bytes);
    let _ = Certificate::read(bytes).map(|certificate| (certificate.name(), certificate.legacy_host()));
    let _ = Store::read(bytes, Passwords { store: Some("secret"), key: None });
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = JaasEntry::parse(text);
        let _ = JaasEntry::parse_file(text, &Default::default());
        let _ = MappingRules::parse(text).map(|rules| rules.apply("CN=alice,O=Acme"));
    }
}
