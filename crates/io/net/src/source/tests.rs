//! What the client settings of a mirror can reach, and what they cannot.

use std::fs;
use std::os::unix::fs::symlink;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_client::login::Credentials;
use chronik_config::Secret;
use chronik_security::sasl::JaasEntry;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;

use super::*;

const CA: &str = include_str!("../../../../cluster/security/tests/fixtures/ca.pem");
const PLAIN: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
const MSK: &str = "b-1.orders.x1y2z3.c2.kafka.eu-west-1.amazonaws.com";

/// A node whose folder `secrets` is laid out as Kubernetes mounts a Secret. Next to it is the file `own`, which mirrors
/// must not reach.
struct Node(TempDir);

impl Node {
    fn new() -> Node {
        let node = Node(tempfile::tempdir().unwrap());
        let root = node.0.path();
        fs::create_dir_all(root.join("secrets/store")).unwrap();
        fs::write(root.join("own"), CA).unwrap();
        node.mount("..1", "first \"secret\"\n");
        for name in ["password", "ca.pem"] {
            symlink(format!("..data/{name}"), root.join("secrets").join(name)).unwrap();
        }
        symlink("../own", root.join("secrets/link")).unwrap();
        symlink("../../own", root.join("secrets/store/tls.key")).unwrap();
        node
    }

    fn mount(&self, version: &str, password: &str) {
        let dir = self.0.path().join("secrets");
        fs::create_dir(dir.join(version)).unwrap();
        fs::write(dir.join(version).join("password"), password).unwrap();
        fs::write(dir.join(version).join("ca.pem"), CA).unwrap();
        symlink(version, dir.join("..next")).unwrap();
        fs::rename(dir.join("..next"), dir.join("..data")).unwrap();
    }

    fn allowed(&self) -> Arc<Allowed> {
        Arc::new(Allowed {
            secrets_dir: Some(self.0.path().join("secrets")),
            aws_hosts: vec!["*.msk.example.com".into()],
            network: Arc::default(),
            aws_keys: |_| {
                Ok(AwsKeys { id: "OFNODE".to_owned(), secret: Secret::new("s"), session_token: None })
            },
        })
    }

    fn source(&self, client: &str) -> Source {
        let node_keys = msk::NodeKeys::default();
        Source { allowed: self.allowed(), client: client.to_owned(), identity: None, node_keys }
    }

    fn refusal(&self, client: &str, host: &str) -> String {
        format!(
            "{:#}",
            self.source(client).prepare(host).err().unwrap_or_else(|| panic!("{client} is accepted"))
        )
    }

    /// Returns the URL in the token of an IAM login.
    fn signed_url(&self, client: &str, host: &str) -> String {
        let (_, client) = self.source(client).prepare(host).unwrap().1.unwrap().begin().unwrap();
        let message = std::str::from_utf8(client.first()).unwrap();
        let token = message.split_once("Bearer ").unwrap().1.trim_end_matches('\u{1}');
        String::from_utf8(URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap()
    }
}

fn password(identity: &Identity) -> String {
    JaasEntry::own(&(identity.settings)().unwrap().sasl).unwrap().option("password").unwrap().to_owned()
}

#[test]
fn no_setting_names_a_file_outside_the_folder() {
    let node = Node::new();
    let root = node.0.path().display();
    let outside = [format!("{root}/own"), format!("{root}/secrets/../own"), format!("{root}/secrets2/none")];
    for name in outside.iter().map(String::as_str).chain(["../own", "../none", "link", "store"]) {
        for setting in [
            "ssl.keystore.location=NAME",
            "ssl.truststore.location=NAME",
            "ssl.keystore.password=${file:NAME}",
            "sasl.oauthbearer.token.endpoint.url=file:NAME",
            "sasl.oauthbearer.token.endpoint.url=file://NAME",
            "sasl.jaas.config=${file:NAME}",
            "sasl.jaas.config=m required password=\"${file:NAME}\";",
            "sasl.jaas.config=m required keyTab=\"NAME\";",
            "sasl.jaas.config=m required ticketCache=\"FILE:NAME\";",
            "sasl.jaas.config=m required ssl.keystore.location=\"NAME\";",
            "sasl.jaas.config=m required ssl.truststore.location=\"NAME\";",
        ] {
            let refusal = node.refusal(&format!("{PLAIN}{}", setting.replace("NAME", name)), "a");
            assert!(
                refusal.contains("is not in") || refusal.contains("a link that leaves"),
                "{setting}: {refusal}"
            );
        }
    }
    let without = Settings::read("security.protocol=SSL\nssl.truststore.location=ca.pem", Folder(None));
    assert!(format!("{:#}", without.err().unwrap()).contains("which this broker does not set"));
}

/// A new key that names a file must fit the rule by which `settings` recognizes one.
#[test]
fn every_key_of_a_file_is_confined() {
    let node = Node::new();
    let names = chronik_config::keys(chronik_config::Scope::Broker).map(|key| key.name);
    let is_file = |name: &&str| ["location", "file", "path", "dir"].iter().any(|word| name.contains(word));
    for name in names.filter(|name| name.starts_with("ssl.") || name.starts_with("sasl.")).filter(is_file) {
        assert!(node.refusal(&format!("security.protocol=PLAINTEXT\n{name}=../own"), "a").contains(name));
    }
}

#[test]
fn mistakes_are_named_without_the_secrets() {
    let node = Node::new();
    for (setting, expected) in [
        ("sasl.jaas.config=m required useKeyTab=true;", "useKeyTab=true needs keyTab"),
        ("sasl.jaas.config=m required useTicketCache=TRUE;", "useTicketCache=true needs ticketCache"),
        ("ssl.key.password=${env:HOME}", "the only reference"),
        ("ssl.key.password=${file:password:key}", "the only reference"),
        ("ssl.cipher.suites=${file:password}", "ssl.cipher.suites cannot refer to a file"),
        ("sasl.jaas.config=${file:password}", "must be of the form"),
        ("sasl.password=first", "sasl.password is not a setting"),
        ("sasl.login.class=a.B", "sasl.login.class asks for a Java plugin class"),
        ("sasl.login.read.timeout.ms=soon", "sasl.login.read.timeout.ms=soon is invalid"),
        ("first=1", "there is no sasl.jaas.config for PLAIN"),
    ] {
        let refusal = node.refusal(&format!("{PLAIN}{setting}"), "a");
        assert!(refusal.contains(expected) && !refusal.contains("first"), "{refusal}");
    }
    assert!(node.refusal("sasl.mechanism=PLAIN", "a").contains("no security.protocol"));
}

#[test]
fn each_connection_reads_the_secrets_of_a_mounted_folder() {
    let node = Node::new();
    let mut source = node.source(
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nacks=all\nssl.truststore.location=ca.pem\n\
         sasl.jaas.config=m required username=a password=\"${x}${file:password}\";",
    );
    let (first, _) = source.prepare("a").unwrap();
    assert_eq!(password(&first), "${x}first \"secret\"");
    assert!(Arc::ptr_eq(&first, &source.prepare("a").unwrap().0));
    node.mount("..2", "${file:ca.pem}");
    assert_eq!(password(&source.prepare("a").unwrap().0), "${x}${file:ca.pem}");
    node.mount("..3", "m required username=a password=b;\n");
    let (whole, _) =
        node.source(&format!("{PLAIN}sasl.jaas.config=${{file:password}}")).prepare("a").unwrap();
    assert_eq!(password(&whole), "b");
}

#[test]
fn the_nodes_aws_credentials_go_only_to_msk_and_to_listed_hosts() {
    const TLS: &str = "security.protocol=SASL_SSL\nssl.truststore.location=ca.pem\n";
    let node = Node::new();
    let iam =
        |options: &str| format!("{TLS}sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=m required {options};\n");
    let bearer = format!(
        "{TLS}sasl.mechanism=OAUTHBEARER\n\
         sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler"
    );
    let region = iam("awsRegion=eu-west-1");
    for (client, host) in [
        (&iam(""), MSK),
        (&bearer, "boot-x1.c1.kafka-serverless.eu-west-1.amazonaws.com"),
        (&region, "b-1.msk.example.com"),
    ] {
        let url = node.signed_url(client, host);
        assert!(
            url.starts_with("https://kafka.eu-west-1.amazonaws.com/?") && url.contains("=OFNODE%2F"),
            "{url}"
        );
    }
    for (client, host) in [
        (&region, "example.com"),
        (&region, "ec2-192-0-2-1.eu-west-1.compute.amazonaws.com"),
        (&region, "a.kafka.s3-eu-west-1.amazonaws.com"),
        (&region, &format!("{MSK}.example.com")),
        (&format!("{region}security.protocol=SASL_PLAINTEXT"), MSK),
        (&format!("{region}ssl.endpoint.identification.algorithm="), MSK),
    ] {
        assert!(node.refusal(client, host).contains("chronik.mirrors.aws.hosts"), "{host}");
    }
    let own = iam("awsRegion=us-east-2 awsAccessKeyId=GIVEN awsSecretAccessKey=\"${file:password}\"");
    assert!(node.signed_url(&own, "example.com").contains("=GIVEN%2F"));
    assert!(node.refusal(&iam("awsRegion=\"example.com/a-1\""), MSK).contains("not the name of a region"));
    assert!(node.refusal(&iam("awsRoleArn=a"), MSK).contains("awsRoleArn is not supported"));
    assert!(node.refusal(&iam(""), "b-1.msk.example.com").contains("set awsRegion"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_source_cannot_announce_a_huge_response() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut link = dial(Node::new().allowed(), "")("127.0.0.1", port, Duration::from_mins(1)).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    server.write_u32(65 << 20).await.unwrap();
    assert_eq!(std::future::poll_fn(|cx| link.poll_receive(cx)).await.unwrap_err().stage, Stage::Parse);
}
