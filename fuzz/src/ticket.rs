//! Fuzzes what Kerberos reads from the network: a client's tokens, a server's, the parts that they carry encrypted, and
//! the replies of a KDC. Nothing may panic.

use std::sync::LazyLock;

use chronik_security::sasl::kerberos::kdc::{self, Network, Proof};
use chronik_security::sasl::kerberos::{
    Accepted, Acceptor, Keytab, Krb5Conf, Refusal, ReplayCache, Ticket, decode_plaintexts, read_ticket_cache,
};
use chronik_security::sasl::scram::{Credential, Hash};
use chronik_security::sasl::{Accounts, Client, Identity, Mechanism, Server, TokenAccount};
use chronik_types::Millis;

const NOW: Millis = Millis(1_800_000_000_000);
/// Separates the messages of a login.
const SEPARATOR: &[u8] = b"NEXT";

/// A service that has the keys of the tickets in the corpus, and tolerates their age.
struct Service {
    krb5: Krb5Conf,
    keytab: Keytab,
    acceptor: Acceptor,
    ticket: Ticket,
}

static SERVICE: LazyLock<Service> = LazyLock::new(|| {
    let krb5 = Krb5Conf::parse("[libdefaults]\ndefault_realm = EXAMPLE.TEST\nclockskew = 1000000000");
    let keytab =
        Keytab::parse(include_bytes!("../../crates/cluster/security/tests/fixtures/kerberos/kafka.keytab"));
    let keytab = keytab.expect("a keytab");
    let acceptor =
        Acceptor::new("kafka/localhost", &keytab, &krb5, &["DEFAULT".into()]).expect("it has the keys");
    let ticket = read_ticket_cache(include_bytes!(
        "../../crates/cluster/security/tests/fixtures/kerberos/alice.cache"
    ));
    Service { krb5, keytab, acceptor, ticket: ticket.ok().flatten().expect("a ticket") }
});

impl Accounts for Service {
    fn has_password(&self, _: &str, _: &str) -> bool {
        false
    }

    fn scram(&self, hash: Hash, user: &str) -> Credential {
        Credential::decoy(hash, user, 1)
    }

    fn token(&self, _: Hash, _: &str) -> Option<TokenAccount> {
        None
    }

    fn bearer(&self, _: &str) -> Option<Identity> {
        None
    }

    fn ticket(&self, token: &[u8]) -> Result<Accepted, Refusal> {
        self.acceptor.accept(token, NOW, &ReplayCache::default())
    }
}

/// A KDC that gives these replies in turn.
struct Replies<'a>(std::slice::Iter<'a, &'a [u8]>);

impl Network for Replies<'_> {
    fn call(&mut self, _: &str, _: &[u8]) -> Result<Vec<u8>, String> {
        self.0.next().map(|reply| reply.to_vec()).ok_or_else(String::new)
    }

    fn now(&self) -> Millis {
        NOW
    }

    fn random(&mut self) -> u128 {
        1
    }
}

pub(crate) fn run(mut bytes: &[u8]) {
    let service = &*SERVICE;
    let mut messages = Vec::new();
    decode_plaintexts(bytes);
    while let Some(at) = bytes.windows(SEPARATOR.len()).position(|part| part == SEPARATOR) {
        messages.push(&bytes[..at]);
        bytes = &bytes[at + SEPARATOR.len()..];
    }
    messages.push(bytes);
    let mut server = Server::new(Mechanism::Gssapi, 1);
    let _ = messages.iter().try_for_each(|message| server.step(message, service).map(drop));
    // Encoding requests is slow, so only inputs with the tag of a reply get that far.
    match messages[0].first() {
        Some(0x60) if messages.len() == 1 => drop(Client::with_ticket(&service.ticket, NOW, 1).step(bytes)),
        Some(0x6b | 0x7e) => {
            let own = service.acceptor.service();
            let proof = Proof::Keytab(&service.keytab);
            let _ = kdc::log_in(&mut Replies(messages.iter()), &service.krb5, own, proof);
        }
        _ => {}
    }
}
