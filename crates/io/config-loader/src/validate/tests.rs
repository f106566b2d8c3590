//! Tests with configurations that differ from a valid one in a few keys, set statically or dynamically.

use super::*;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster/security/tests/fixtures");
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn settings(lines: &[&str]) -> SortedMap<String, String> {
    let pairs = lines.iter().map(|line| line.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.replace("$F", FIXTURES))).collect()
}

/// Node 1 of three, with SSL between brokers and a SASL listener for clients.
fn file(more: &[&str]) -> SortedMap<String, String> {
    let base = [
        "process.roles=broker,controller",
        "node.id=1",
        "controller.quorum.voters=1@localhost:3,2@localhost:4,3@localhost:5",
        "controller.listener.names=CONTROLLER",
        "listeners=NODES://localhost:1,LOGIN://localhost:2,CONTROLLER://localhost:3",
        "listener.security.protocol.map=NODES:SSL,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=NODES",
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "ssl.keystore.location=$F/node.pem",
        "ssl.truststore.location=$F/ca.pem",
    ];
    settings(&[&base, more].concat())
}

/// Returns the most severe finding when a node running with `file` validates the `dynamic` settings.
fn most_severe(file: &SortedMap<String, String>, dynamic: &[&str]) -> Option<Finding> {
    let started = Layers { file, ..Layers::none() };
    let security = SecurityConfig::resolve(&started);
    let open = security.broker_endpoints().iter().map(|endpoint| {
        let stores = Stores::read(&security.listener(&endpoint.listener).unwrap().tls).ok().map(Arc::new);
        OpenListener { endpoint: endpoint.clone(), stores }
    });
    let findings = validate(&Layers { broker: &settings(dynamic), ..started }, &open.collect::<Vec<_>>());
    findings.into_iter().max_by_key(|finding| finding.severity)
}

#[track_caller]
fn assert_finds(found: Option<Finding>, severity: Severity, words: &str) {
    let found = found.expect("a finding");
    assert!(found.severity == severity && found.message.contains(words), "{found:?}");
}

#[test]
fn the_file_and_dynamic_settings_are_judged_alike() {
    assert_eq!(most_severe(&file(&[]), &[]), None);
    for (line, severity, words) in [
        ("listener.name.login.sasl.enabled.mechanisms=OAUTHBEARER", Severity::Error, "jwks.endpoint.url"),
        ("listener.name.login.sasl.enabled.mechanisms=NTLM", Severity::Error, "NTLM is not supported"),
        (
            "listener.name.login.sasl.enabled.mechanisms=GSSAPI",
            Severity::Missing,
            "nobody can log in with GSSAPI",
        ),
        (
            "listener.name.login.sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-256",
            Severity::Warning,
            "with GSSAPI",
        ),
        ("listener.name.login.sasl.enabled.mechanisms=PLAIN", Severity::Missing, "nobody can log in"),
        (
            "listener.name.login.scram-sha-256.sasl.jaas.config=x required",
            Severity::Error,
            "must be of the form",
        ),
        ("listener.name.nodes.ssl.keystore.location=/no/such", Severity::Missing, "read /no/such"),
        ("listener.name.nodes.ssl.keystore.location=/dev/zero", Severity::Error, "not a file"),
        ("listener.name.nodes.ssl.keystore.location=$F/ca.pem", Severity::Error, "no private key"),
        ("listener.name.nodes.ssl.keystore.location=$F/keytool.p12", Severity::Error, "needs a password"),
        ("ssl.cipher.suites=NONE", Severity::Error, "ssl.cipher.suites"),
        ("log.cleaner.threads=0", Severity::Error, "log.cleaner.threads"),
    ] {
        assert_finds(most_severe(&file(&[line]), &[]), severity, words);
        assert_finds(most_severe(&file(&[]), &[line]), severity, words);
    }
}

#[test]
fn signed_tokens_need_an_audience_and_an_issuer() {
    let of = |more: &[&str]| {
        let bearer =
            ["sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=https://idp/keys"];
        most_severe(&file(&[&bearer, more].concat()), &[])
    };
    let audience = "sasl.oauthbearer.expected.audience=kafka";
    let issuer = "sasl.oauthbearer.expected.issuer=idp";
    assert_eq!(of(&[audience, issuer]), None);
    assert_finds(of(&[issuer]), Severity::Error, "sasl.oauthbearer.allow.unverified.audience=true");
    assert_finds(of(&[audience]), Severity::Error, "sasl.oauthbearer.allow.unverified.issuer=true");
    assert_finds(
        of(&[issuer, "sasl.oauthbearer.allow.unverified.audience=true"]),
        Severity::Warning,
        "any audience",
    );
}

#[test]
fn kerberos_needs_the_key_of_its_principal_and_valid_rules() {
    let of = |keytab: &str, host: &str, more: &[&str]| {
        let jaas = format!(
            "listener.name.login.gssapi.sasl.jaas.config=x required useKeyTab=true keyTab=\"$F/{keytab}\" \
             principal=\"kafka/{host}@EXAMPLE.TEST\";"
        );
        // A rule that does not depend on this machine's default realm.
        let base =
            ["sasl.enabled.mechanisms=GSSAPI", "sasl.kerberos.principal.to.local.rules=RULE:[2:$1]", &jaas];
        most_severe(&file(&[&base, more].concat()), &[])
    };
    let with = |more: &[&str]| of("kerberos/kafka.keytab", "localhost", more);
    assert_eq!(with(&[]), None);
    assert_finds(of("none", "localhost", &[]), Severity::Missing, "read the keytab");
    assert_finds(of("ca.pem", "localhost", &[]), Severity::Error, "not a keytab");
    assert_finds(
        of("kerberos/kafka.keytab", "other", &[]),
        Severity::Error,
        "it has kafka/localhost@EXAMPLE.TEST",
    );
    assert_finds(of("kerberos/kafka.keytab", "rc4", &[]), Severity::Error, "no AES key");
    assert_finds(with(&["sasl.kerberos.principal.to.local.rules=RULE:x"]), Severity::Error, "Invalid rule");

    let nodes = "inter.broker.listener.name=LOGIN";
    let service = "sasl.kerberos.service.name=kafka";
    assert_eq!(with(&[nodes, service]), None);
    assert_finds(with(&[nodes]), Severity::Risk, "sasl.kerberos.service.name is not set");
    let by_address = "advertised.listeners=NODES://localhost:1,LOGIN://10.0.0.1:2";
    assert_finds(with(&[nodes, service, by_address]), Severity::Warning, "a ticket for kafka/10.0.0.1");
    let only_admin = [nodes, service, AUTHORIZER, "super.users=User:ANONYMOUS"];
    assert_finds(with(&only_admin), Severity::Warning, "this node is User:kafka");
}

#[test]
fn a_change_must_keep_the_nodes_connected() {
    let running = file(&["ssl.allow.dn.changes=true", "ssl.allow.san.changes=true"]);
    let key = "listener.name.nodes.ssl.keystore.location=$F/version-1.pem";
    let trust = "listener.name.nodes.ssl.truststore.location=$F/old-cas.pem";
    assert_finds(most_severe(&file(&[]), &[key]), Severity::Error, "ssl.allow.dn.changes");
    assert_finds(most_severe(&running, &[key]), Severity::Error, "would refuse this node");
    assert_finds(most_severe(&running, &[trust]), Severity::Error, "would refuse this node");
    assert_finds(
        most_severe(&running, &[key, trust]),
        Severity::Error,
        "add its CA to all trust stores first",
    );
    // After a restart there are no stores in use to compare with, so the same settings pass.
    assert_eq!(
        validate(&Layers { broker: &settings(&[key, trust]), file: &running, ..Layers::none() }, &[]),
        []
    );

    let moved = "listeners=NODES://localhost:9,CONTROLLER://localhost:3";
    assert_finds(most_severe(&running, &[moved]), Severity::Error, "inter-broker listener NODES");
    let opened = "listener.security.protocol.map=NODES:SSL,LOGIN:PLAINTEXT,CONTROLLER:PLAINTEXT";
    assert_finds(most_severe(&running, &[opened]), Severity::Error, "security protocol of an open listener");
    let by_login = file(&[
        "inter.broker.listener.name=LOGIN",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
        "listener.name.login.scram-sha-256.sasl.jaas.config=x required username=a password=b;",
    ]);
    assert_eq!(most_severe(&by_login, &[]), None);
    assert_finds(
        most_severe(&by_login, &["sasl.enabled.mechanisms=SCRAM-SHA-512"]),
        Severity::Risk,
        "cannot log in",
    );
}

#[test]
fn controllers_must_be_super_users_to_each_other() {
    let of = |more: &[&str]| most_severe(&file(&[&[AUTHORIZER], more].concat()), &[]);
    assert_finds(of(&["super.users=User:admin"]), Severity::Error, "User:ANONYMOUS to other nodes");
    assert_eq!(of(&["super.users=User:ANONYMOUS"]), None);
    assert_eq!(of(&["controller.quorum.voters=1@localhost:3"]), None);
    let certificates = [
        "listener.security.protocol.map=NODES:SSL,LOGIN:SASL_PLAINTEXT,CONTROLLER:SSL",
        "ssl.client.auth=required",
        "ssl.principal.mapping.rules=RULE:.*CN=([a-z]+).*/$1/",
    ];
    assert_finds(
        of(&[&certificates[..], &["super.users=User:admin"]].concat()),
        Severity::Risk,
        "User:localhost",
    );
    assert_eq!(of(&[&certificates[..], &["super.users=User:localhost"]].concat()), None);
}

#[test]
fn the_plain_user_of_the_nodes_cannot_be_removed() {
    const JAAS: &str = "listener.name.login.plain.sasl.jaas.config=x required username=node password=a";
    let running = file(&[
        "inter.broker.listener.name=LOGIN",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        &format!("{JAAS} user_node=a;"),
    ]);
    assert_eq!(most_severe(&running, &[]), None);
    assert_finds(most_severe(&running, &[&format!("{JAAS} user_alice=b;")]), Severity::Risk, "no user_node");
}

#[test]
fn a_certificate_is_reported_before_it_expires() {
    let of = |days: i64| {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::default();
        let end = std::time::Duration::from_millis((clock::now().0 + days * 86_400_000) as u64);
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + end;
        let pem = params.self_signed(&key).unwrap().pem();
        let key = format!("ssl.keystore.key={}", key.serialize_pem());
        let chain = format!("ssl.keystore.certificate.chain={pem}");
        let trust = format!("ssl.truststore.certificates={pem}");
        most_severe(&file(&[&key, &chain, &trust]), &[])
    };
    assert_eq!(of(40), None);
    assert_finds(of(10), Severity::Warning, "expires within 10 days");
    assert_finds(of(-1), Severity::Risk, "has expired");
}

#[test]
fn several_controllers_cannot_meet_by_scram() {
    let scram = [
        "listener.security.protocol.map=NODES:SSL,LOGIN:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
        "listener.name.controller.scram-sha-256.sasl.jaas.config=x required username=node password=a;",
    ];
    assert_finds(most_severe(&file(&scram), &[]), Severity::Error, "each other with SCRAM");
    let alone = [&scram[..], &["controller.quorum.voters=1@localhost:3"]].concat();
    assert_eq!(most_severe(&file(&alone), &[]), None);
}
