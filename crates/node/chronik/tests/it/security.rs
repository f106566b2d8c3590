//! TLS, SASL and users against the real binary: which clients are admitted to which listener.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::node::{Node, chronik, data_dir, wait_until};
use serde_json::Value;

pub const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster/security/tests/fixtures");
const PLAIN_USERS: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"bobs\";";

/// A node with a PLAINTEXT, a SASL_SSL and an SSL listener, and a directory for client properties files.
pub struct Secured {
    pub node: Node,
    pub dir: tempfile::TempDir,
}

impl Secured {
    pub fn start(settings: &[&str]) -> Secured {
        let (dir, data) = data_dir();
        let store = format!("ssl.keystore.location={FIXTURES}/keytool.p12");
        let trust = format!("ssl.truststore.location={FIXTURES}/trust.jks");
        let plain = format!("listener.name.login.plain.sasl.jaas.config={PLAIN_USERS}");
        let all = [
            "listeners=PLAINTEXT://localhost:0,LOGIN://localhost:0,SHOWN://localhost:0,CONTROLLER://localhost:0",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOGIN:SASL_SSL,SHOWN:SSL,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name=PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "ssl.keystore.password=secret",
            "ssl.truststore.password=secret",
            "ssl.client.auth=required",
            &store,
            &trust,
            &plain,
        ];
        Secured { node: Node::start(&data, &[&all[..], settings].concat()), dir }
    }

    /// Writes a client properties file with `lines` and a trust store for the node's CA.
    fn client(&self, name: &str, lines: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        let trust = format!("ssl.truststore.location={FIXTURES}/ca.pem\nssl.truststore.type=PEM\n");
        fs::write(&path, format!("{trust}{lines}")).unwrap();
        path
    }

    pub fn login(&self, mechanism: &str, user: &str, password: &str) -> PathBuf {
        let jaas =
            format!("sasl.jaas.config=x.LoginModule required username=\"{user}\" password=\"{password}\";");
        let lines = format!("security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\n{jaas}\n");
        self.client(&format!("{mechanism}-{user}-{password}"), &lines)
    }

    /// Runs a command through the named listener.
    pub fn run(&self, listener: &str, config: &Path, arguments: &[&str], input: &str) -> Output {
        let address = self.node.listener(listener);
        let connect = ["--bootstrap-server", &address, "--command-config", config.to_str().unwrap()];
        chronik(&[arguments, &connect, &["--timeout", "10"]].concat(), input)
    }
}

pub fn text(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn error(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8(output.stderr.clone()).unwrap()
}

#[test]
fn only_existing_users_can_log_in_and_new_ones_at_once() {
    let secured = Secured::start(&[]);
    let node = &secured.node;
    assert!(node.run(&["user", "list"], "").starts_with("no users"));
    let made: Value = serde_json::from_str(&node.run(&["user", "add", "alice", "-o", "json"], "")).unwrap();
    let password = made["password"].as_str().unwrap();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let alice = secured.login(mechanism, "alice", password);
        text(&secured.run("LOGIN", &alice, &["produce", "orders"], mechanism));
        assert!(text(&secured.run("LOGIN", &alice, &["consume", "orders"], "")).contains(mechanism));
        for (user, password) in [("alice", "wrong"), ("carol", password)] {
            let refused =
                secured.run("LOGIN", &secured.login(mechanism, user, password), &["topic", "list"], "");
            assert!(error(&refused).contains("wrong user or password for"), "{refused:?}");
        }
    }
    let bob = secured.login("PLAIN", "bob", "bobs");
    text(&secured.run("LOGIN", &bob, &["topic", "list"], ""));
    for (user, password) in [("bob", "bob"), ("alice", password)] {
        let refused = secured.run("LOGIN", &secured.login("PLAIN", user, password), &["topic", "list"], "");
        assert!(error(&refused).contains("wrong user or password"), "{refused:?}");
    }
    assert!(error(&node.try_run(&["user", "add", "alice"], "")).contains("add --replace"));
    node.run(
        &["user", "add", "alice", "--replace", "--password-file", "-", "--mechanism", "SCRAM-SHA-512"],
        "new one\n",
    );
    let alice = secured.login("SCRAM-SHA-512", "alice", "new one");
    text(&secured.run("LOGIN", &alice, &["topic", "list"], ""));
    assert!(node.run(&["user", "list"], "").contains("SCRAM-SHA-256 (4096), SCRAM-SHA-512 (4096)"));
    assert!(error(&secured.run("LOGIN", &alice, &["user", "delete", "alice"], "")).contains("add --force"));
    node.run(&["user", "delete", "alice"], "");
    error(&secured.run("LOGIN", &alice, &["topic", "list"], ""));
    let gone = node.try_run(&["user", "delete", "alice"], "");
    assert!(error(&gone).contains("RESOURCE_NOT_FOUND"), "{gone:?}");
}

#[test]
fn config_set_prints_no_password_and_no_command_reads_an_ambiguous_one() {
    let secured = Secured::start(&[]);
    let setting =
        "listener.name.login.plain.sasl.jaas.config=x.PlainLoginModule required user_bob=\"tea§42\";";
    for form in ["text", "json"] {
        let said = secured.node.run(&["config", "set", "--broker", "1", setting, "-o", form], "");
        assert!(said.contains("[hidden]") && !said.contains("tea"), "{said}");
    }
    let misplaced = secured.node.try_run(&["config", "describe", setting], "");
    assert!(String::from_utf8_lossy(&misplaced.stderr).contains("jaas.config=[hidden]"), "{misplaced:?}");
    let list =
        |password| secured.run("LOGIN", &secured.login("PLAIN", "bob", password), &["topic", "list"], "");
    wait_until("the password is in force", || list(r"tea\u00a742").status.success());
    let file = secured.client("server.properties", &setting.replace("tea", "hush"));
    for refused in [list("tea§42"), chronik(&["config", "check", file.to_str().unwrap()], "")] {
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(
            !refused.status.success() && said.contains(r"\u00c2\u00a7") && !said.contains("hush"),
            "{said}"
        );
    }
}

#[test]
fn nothing_is_served_before_the_login() {
    let secured = Secured::start(&[]);
    let address = secured.node.listener("LOGIN");
    let plain = chronik(&["topic", "list", "--bootstrap-server", &address, "--timeout", "5"], "");
    assert!(error(&plain).contains("the listener uses TLS"), "{plain:?}");
    let stranger = secured.client("nobody", "security.protocol=SSL\n");
    let refused = secured.run("LOGIN", &stranger, &["topic", "list"], "");
    assert!(error(&refused).contains("if the listener needs a login"), "{refused:?}");
    // A listener that requires a client certificate rejects a client without one, and admits a client with one.
    error(&secured.run("SHOWN", &stranger, &["topic", "list"], ""));
    let shown =
        format!("security.protocol=SSL\nssl.keystore.location={FIXTURES}/node.pem\nssl.keystore.type=PEM\n");
    text(&secured.run("SHOWN", &secured.client("shown", &shown), &["topic", "list"], ""));
    // A client that trusts a different CA rejects this node.
    let stranger = format!("ssl.truststore.location={FIXTURES}/odd-name.pem\nsecurity.protocol=SSL\n");
    let refused = secured.run("SHOWN", &secured.client("stranger", &stranger), &["topic", "list"], "");
    assert!(error(&refused).contains("no TLS connection to"), "{refused:?}");
}

#[test]
fn secrets_are_not_shown_or_logged() {
    let secured = Secured::start(&[]);
    let described = secured.node.run(&["config", "describe", "1", "--all"], "");
    assert!(described.contains("ssl.keystore.location"), "{described}");
    let is_shown = |secret| described.split_whitespace().any(|word| word == secret);
    assert!(!is_shown("secret") && !described.contains("bobs"), "{described}");
    let (_, log) = secured.node.stop();
    assert!(log.iter().all(|line| !line.contains("bobs")), "{log:?}");
}

#[test]
fn commands_log_in_with_a_token_and_are_told_when_it_is_refused() {
    let secured = Secured::start(&[
        "listener.name.login.sasl.enabled.mechanisms=OAUTHBEARER",
        "listener.name.login.oauthbearer.sasl.jaas.config=x required unsecuredLoginStringClaim_sub=node;",
        "sasl.oauthbearer.expected.audience=kafka",
    ]);
    let list = |options: &str, more: &str| {
        let lines = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config=x required {options};\n{more}"
        );
        secured.run("LOGIN", &secured.client("token", &lines), &["topic", "list"], "")
    };
    text(&list("unsecuredLoginStringClaim_sub=carol unsecuredLoginStringClaim_aud=kafka", ""));
    assert!(error(&list("unsecuredLoginStringClaim_sub=carol", "")).contains("invalid_token"));
    assert!(error(&list("", "")).contains("needs sasl.oauthbearer.token.endpoint.url"));
    let missing = list("", "sasl.oauthbearer.token.endpoint.url=file:/no/such");
    assert!(error(&missing).contains("get a token: read /no/such"));
}

#[test]
fn a_node_without_a_token_for_the_controllers_does_not_start() {
    let (dir, data) = data_dir();
    let file = dir.path().join("server.properties");
    let settings = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://localhost:0\ncontroller.listener.names=CONTROLLER\n\
                    controller.quorum.voters=1@localhost:1,2@localhost:2\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
                    sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
                    listener.name.controller.oauthbearer.sasl.jaas.config=x required;\n\
                    sasl.oauthbearer.jwks.endpoint.url=file:/no/keys\nsasl.oauthbearer.token.endpoint.url=file:/no/such\n\
                    cluster.id=AAAAAAAAQACAAAAAAAAAAQ\n";
    fs::write(&file, format!("{settings}log.dirs={}\n", data.display())).unwrap();
    let refused = error(&chronik(&["start", file.to_str().unwrap()], ""));
    assert!(refused.contains("log in to the controllers: get a token: read /no/such"), "{refused}");
    assert!(!data.join("meta.properties").exists());
}

#[test]
fn sessions_end_and_are_renewed_on_the_way() {
    let secured = Secured::start(&["connections.max.reauth.ms=1200"]);
    let bob = secured.login("PLAIN", "bob", "bobs");
    text(&secured.run("LOGIN", &bob, &["topic", "create", "orders"], ""));
    let logins = || -> u32 {
        let page = secured.node.page("/metrics");
        let count = page.split_once("chronik_request_seconds_count{api=\"SaslAuthenticate\"} ");
        count.map_or(0, |(_, rest)| rest.lines().next().unwrap().parse().unwrap())
    };
    let before = logins();
    let watching = ["consume", "orders", "--follow", "-n", "1"];
    std::thread::scope(|scope| {
        let consumer = scope.spawn(|| text(&secured.run("LOGIN", &bob, &watching, "")));
        // The consumer has at most two connections, so five logins include re-authentications.
        wait_until("sessions were renewed", || logins() >= before + 5);
        text(&secured.run("LOGIN", &bob, &["produce", "orders"], "late"));
        assert_eq!(consumer.join().unwrap(), "late\n");
    });
}

#[test]
fn certificates_change_while_the_node_runs() {
    let (dir, _) = data_dir();
    let own = dir.path().join("own.p12");
    fs::copy(format!("{FIXTURES}/openssl.p12"), &own).unwrap();
    let location = format!("listener.name.login.ssl.keystore.location={}", own.display());
    let secured = Secured::start(&[&location]);
    let bob = secured.login("PLAIN", "bob", "bobs");
    text(&secured.run("LOGIN", &bob, &["topic", "list"], ""));
    // An invalid store file is ignored. A valid one is picked up within a second or two.
    fs::write(&own, "no store").unwrap();
    let page = secured.node.page("/metrics");
    assert!(
        page.contains("chronik_certificate_expiry_time_seconds{listener=\"LOGIN\"} 4951576723\n"),
        "{page}"
    );
    text(&secured.run("LOGIN", &bob, &["topic", "list"], ""));
    fs::copy(format!("{FIXTURES}/keytool.p12"), &own).unwrap();
    let is_renewed = || {
        text(&secured.run("LOGIN", &bob, &["topic", "list"], ""));
        secured.node.has_logged("new keys and certificates are in use")
    };
    wait_until("the new certificate is in use", is_renewed);
    let elsewhere = dir.path().join("elsewhere.p12");
    fs::copy(&own, &elsewhere).unwrap();
    let location = format!("listener.name.login.ssl.keystore.location={}", elsewhere.display());
    secured.node.run(&["config", "set", "--broker", "1", &location], "");
    wait_until("the store that the configuration names now is in use", is_renewed);
}

#[test]
fn a_dynamic_change_that_cannot_work_is_refused_and_changes_nothing() {
    let secured = Secured::start(&[]);
    for (setting, reason) in [
        ("sasl.enabled.mechanisms=PLAIN,OAUTHBEARER", "needs sasl.oauthbearer.jwks.endpoint.url"),
        ("ssl.keystore.location=/no/such.p12", "read /no/such.p12"),
        ("ssl.keystore.password=wrong", "the password is wrong"),
        ("plain.sasl.jaas.config=x required user_bob=\"other\"", "must be of the form"),
    ] {
        let setting = format!("listener.name.login.{setting}");
        let refused = error(&secured.node.try_run(&["config", "set", "--broker", "1", &setting], ""));
        assert!(refused.contains("INVALID_REQUEST") && refused.contains(reason), "{refused}");
    }
    let described = secured.node.run(&["config", "describe", "1"], "");
    assert!(described.contains("listener.name.login.plain.sasl.jaas.config"), "{described}");
    assert!(!described.contains("listener.name.login.ssl"), "{described}");
    text(&secured.run("LOGIN", &secured.login("PLAIN", "bob", "bobs"), &["topic", "list"], ""));
}

#[test]
fn listeners_are_added_and_removed_while_the_node_runs() {
    let (dir, data) = data_dir();
    let port = crate::node::free_ports(1)[0];
    let store = dir.path().join("own.pem");
    fs::copy(format!("{FIXTURES}/node.pem"), &store).unwrap();
    let listeners = |port: u16| {
        format!("listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0,NEW://localhost:{port}")
    };
    let set =
        |node: &Node, more: &[&str]| node.try_run(&[&["config", "set", "--broker", "1"], more].concat(), "");
    let map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NEW:SSL";
    let location = format!("listener.name.new.ssl.keystore.location={}", store.display());
    let connect = || TcpStream::connect(("localhost", port));

    let node = Node::start(&data, &[]);
    assert!(error(&set(&node, &[&listeners(port), map])).contains("there is no private key"));
    let taken = node.address.rsplit_once(':').unwrap().1.parse().unwrap();
    assert!(error(&set(&node, &[&listeners(taken), map, &location])).contains("cannot be opened"));
    text(&set(&node, &[&listeners(port), map, &location]));
    wait_until("the listener is open", || connect().is_ok());

    // If a stored dynamic config has become unusable, the node starts but leaves that listener closed.
    node.stop();
    fs::remove_file(&store).unwrap();
    let node = Node::start(&data, &[]);
    connect().unwrap_err();
    text(&set(&node, &[&format!("listener.name.new.ssl.keystore.location={FIXTURES}/node.pem")]));
    wait_until("the listener is open again", || connect().is_ok());

    let mut connection = connect().unwrap();
    text(&set(&node, &["--unset", "listeners"]));
    assert!(!matches!(connection.read(&mut [0]), Ok(1)));
    wait_until("the listener is closed", || connect().is_err());
}

#[test]
fn a_refused_certificate_is_logged_with_subject_and_reason_and_counted() {
    let secured = Secured::start(&[]);
    let lines = format!("security.protocol=SSL\nssl.keystore.location={FIXTURES}/version-1.pem\n");
    error(&secured.run("SHOWN", &secured.client("foreign", &lines), &["topic", "list"], ""));
    let words = r#"subject="CN=localhost" reason="the issuer \"CN=old-ca\" is not in the trust store"#;
    wait_until("the refusal is logged", || secured.node.has_logged(words));
    let metrics = secured.node.page("/metrics");
    assert!(
        metrics
            .lines()
            .any(|line| line.starts_with("chronik_certificates_refused_total") && !line.ends_with(" 0"))
    );
}

#[test]
fn the_metadata_log_is_read_from_a_controller_with_another_protocol() {
    let secured = Secured::start(&[]);
    let bob = secured.login("PLAIN", "bob", "bobs");
    assert!(text(&secured.run("LOGIN", &bob, &["metadata", "dump"], "")).contains("REGISTER_BROKER_RECORD"));
}

#[test]
fn a_required_client_certificate_stays_required_when_its_trust_store_is_gone() {
    let (dir, data) = data_dir();
    let trust = dir.path().join("trust.pem");
    let client = dir.path().join("client.properties");
    fs::copy(format!("{FIXTURES}/ca.pem"), &trust).unwrap();
    fs::write(&client, format!("security.protocol=SSL\nssl.truststore.location={FIXTURES}/ca.pem")).unwrap();
    let store = format!("ssl.keystore.location={FIXTURES}/node.pem");
    let settings = ["listeners=PLAINTEXT://localhost:0,SSL://localhost:0,CONTROLLER://localhost:0", &store];
    let is_served = |node: &Node| {
        let connect =
            ["-b", &node.listener("SSL"), "--command-config", client.to_str().unwrap(), "--timeout", "5"];
        chronik(&[&["topic", "list"][..], &connect].concat(), "").status.success()
    };
    let node = Node::start(&data, &settings);
    assert!(is_served(&node));
    let required = ["config", "set", "--broker", "1", "listener.name.ssl.ssl.client.auth=required"];
    assert!(error(&node.try_run(&required, "")).contains("needs trusted certificates"));
    let location = format!("listener.name.ssl.ssl.truststore.location={}", trust.display());
    node.run(&[&required[..], &[&location]].concat(), "");
    assert!(!is_served(&node));
    node.stop();
    fs::remove_file(&trust).unwrap();
    assert!(!is_served(&Node::start(&data, &settings)));
}

#[test]
fn the_ca_between_nodes_is_changed_in_three_steps() {
    let (dir, data) = data_dir();
    let both = dir.path().join("both.pem");
    let read = |name: &str| fs::read_to_string(format!("{FIXTURES}/{name}")).unwrap();
    fs::write(&both, read("ca.pem") + &read("old-cas.pem")).unwrap();
    let own = format!("ssl.keystore.location={FIXTURES}/node.pem");
    let trust = format!("ssl.truststore.location={FIXTURES}/ca.pem");
    let listeners = "listeners=PLAINTEXT://localhost:0,SSL://localhost:0,CONTROLLER://localhost:0";
    let free = ["ssl.allow.dn.changes=true", "ssl.allow.san.changes=true"];
    let node =
        Node::start(&data, &[listeners, "inter.broker.listener.name=SSL", &own, &trust, free[0], free[1]]);
    let set = |store: &str, path: &str| {
        node.try_run(
            &["config", "set", "--broker", "1", &format!("listener.name.ssl.ssl.{store}.location={path}")],
            "",
        )
    };
    let new_key = format!("{FIXTURES}/version-1.pem");
    let new_ca = format!("{FIXTURES}/old-cas.pem");
    assert!(error(&set("keystore", &new_key)).contains("would refuse this node"));
    text(&set("truststore", both.to_str().unwrap()));
    text(&set("keystore", &new_key));
    text(&set("truststore", &new_ca));
}

#[test]
fn a_node_has_the_providers_keys_before_it_serves() {
    let provider = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("sasl.oauthbearer.jwks.endpoint.url=http://{}/keys", provider.local_addr().unwrap());
    let (answered, answers) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for status in [503, 503, 503, 200] {
            let (mut stream, _) = provider.accept().unwrap();
            assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
            answered.send(status).unwrap();
            write!(stream, "HTTP/1.1 {status} x\r\n\r\n{{\"keys\": []}}").unwrap();
        }
    });
    let expected = ["sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.expected.issuer=idp"];
    let backoff = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=50000";
    let _secured =
        Secured::start(&["sasl.enabled.mechanisms=OAUTHBEARER", &url, backoff, expected[0], expected[1]]);
    assert_eq!(answers.try_iter().last(), Some(200));
}
