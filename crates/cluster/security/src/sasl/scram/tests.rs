//! Tests of our SCRAM client and server against each other, the RFC examples, and clients that deviate from the RFCs.

use chronik_types::Millis;

use super::super::{
    Accounts, Client as Login, Failed, Identity, JaasEntry, Mechanism, Server as AnyServer, Step,
    TokenAccount,
};
use super::*;
use crate::Principal;

/// Accounts with the user alice, whose password is `pencil`, and one delegation token.
struct Alice;

const SALT: &[u8] = b"salt of alice";

impl Accounts for Alice {
    fn has_password(&self, user: &str, password: &str) -> bool {
        (user, password) == ("alice", "pencil")
    }

    fn scram(&self, hash: Hash, user: &str) -> Credential {
        if user == "alice" || user == "a=l,ice" {
            return Credential::of_password(hash, "pencil", SALT.to_vec(), 4096);
        }
        Credential::decoy(hash, user, 1)
    }

    fn token(&self, hash: Hash, id: &str) -> Option<TokenAccount> {
        (id == "token-1").then(|| TokenAccount {
            credential: Credential::of_password(hash, "hmac", SALT.to_vec(), 4096),
            owner: Principal::user("carol"),
            expires: Millis(5),
        })
    }

    fn bearer(&self, _: &str) -> Option<Identity> {
        None
    }
}

/// RFC 7677, section 3.
const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

#[test]
fn the_example_of_the_rfc_comes_out() {
    let mut client = Client::new(Hash::Sha256, "user", "pencil", false, 0);
    client.nonce = "rOprNGfwEbeRWgbNEkqO".to_owned();
    client.bare = FIRST[3..].to_owned();
    assert_eq!(client.first(), FIRST.as_bytes());
    let answer =
        client.step(format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").as_bytes()).unwrap().unwrap();
    let expected = format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    assert_eq!(String::from_utf8(answer).unwrap(), expected);
    assert_eq!(client.step(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(None));
}

fn log_in(mechanism: Mechanism, jaas: &str) -> Result<Principal, Failed> {
    let entry = JaasEntry::parse(&format!("x required {jaas};")).unwrap();
    let mut client = Login::new(mechanism, &entry, None, 7).unwrap();
    let mut server = AnyServer::new(mechanism, 8);
    let mut message = client.first().to_vec();
    loop {
        match server.step(&message, &Alice)? {
            Step::Answer(answer) => message = client.step(&answer).unwrap().expect("there is more to say"),
            Step::Close(reason) => panic!("{reason}"),
            Step::Done(identity, answer) => {
                assert_eq!(client.step(&answer), Ok(None));
                assert_eq!(identity.expires.is_some(), identity.principal.by_token);
                return Ok(identity.principal);
            }
        }
    }
}

#[test]
fn the_right_password_is_accepted() {
    for mechanism in Mechanism::ALL
        .into_iter()
        .filter(|mechanism| !matches!(mechanism, Mechanism::Gssapi | Mechanism::OauthBearer))
    {
        assert_eq!(
            log_in(mechanism, "username=alice password=pencil"),
            Ok(Principal::user("alice")),
            "{mechanism}"
        );
        for wrong in ["username=alice password=Pencil", "username=bob password=pencil"] {
            let Failed(text) = log_in(mechanism, wrong).unwrap_err();
            assert!(text.starts_with("Authentication failed"), "{mechanism}: {text}");
        }
        assert_eq!(Mechanism::from_name(mechanism.name()), Some(mechanism));
    }
    let odd = log_in(Mechanism::Scram(Hash::Sha512), "username='a=l,ice' password=pencil");
    assert_eq!(odd, Ok(Principal::user("a=l,ice")));
}

#[test]
fn a_token_stands_for_its_owner() {
    let mechanism = Mechanism::Scram(Hash::Sha256);
    let carol = Principal { by_token: true, ..Principal::user("carol") };
    assert_eq!(log_in(mechanism, "username=token-1 password=hmac tokenauth=true"), Ok(carol));
    assert!(log_in(mechanism, "username=token-1 password=hmac").is_err(), "it is no user");
    assert!(log_in(mechanism, "username=alice password=pencil tokenauth=true").is_err(), "she is no token");
}

#[test]
fn messages_out_of_form_are_refused() {
    let first = |text: &str| Server::new(Hash::Sha256, 1).step(text.as_bytes(), &Alice);
    for text in [
        "",
        "n,,",
        "n,,n=alice",
        "n,,r=x,n=alice",
        "n,,n=,r=x",
        "p=tls-unique,,n=alice,r=x",
        "n,,n=a=20,r=x",
        "n,a=bob,n=alice,r=x",
    ] {
        assert!(first(text).is_err(), "{text}");
    }
    first("n,a=alice,n=alice,r=x,ext=1").unwrap();
    let last = |text: &str| {
        let mut server = Server::new(Hash::Sha256, 1);
        server.step(b"n,,n=alice,r=x", &Alice).unwrap();
        server.step(text.as_bytes(), &Alice)
    };
    let nonce = format!("x{:032x}", 1);
    for text in [
        "",
        "c=biws",
        "c=biws,r=x,p=AA==",
        &format!("c=biws,r={nonce},p=AA=="),
        &format!("c=eSws,r={nonce},p=AA=="),
    ] {
        assert!(last(text).is_err(), "{text}");
    }
}

#[test]
fn unknown_users_look_like_known_ones() {
    let decoy = Credential::decoy(Hash::Sha256, "bob", 1);
    assert_eq!(decoy, Credential::decoy(Hash::Sha256, "bob", 1));
    assert_ne!(decoy.salt, Credential::decoy(Hash::Sha256, "eve", 1).salt);
    assert_ne!(decoy.salt, Credential::decoy(Hash::Sha256, "bob", 2).salt);
    let binary = decoy.clone().resembling(&[200; 40], 8192);
    assert_eq!((binary.salt.len(), binary.salt.is_ascii(), binary.iterations), (40, false, 8192));
    let text = decoy.resembling(b"1f8kq0zx3m9w7c2v5b6n4a1s0d", 4096).salt;
    assert!((23..=26).contains(&text.len()) && text.iter().all(u8::is_ascii_alphanumeric), "{text:?}");
}
