//! `chronik dev --secure`: generates what a cluster with TLS, SASL and ACLs needs: a CA, a certificate for the nodes, a
//! super user, and that user's client properties for Java and for librdkafka.
//!
//! The files are stored next to the cluster's data and reused by the next run.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_metadata::records::UserScramCredentialRecord;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};

use crate::first_users;

/// The name of the super user.
pub const USER: &str = "admin";
const PASSWORD_BYTES: usize = 15;
/// The file that records the host name, besides `localhost`, for which the nodes' certificate is valid.
const HOST_FILE: &str = "host";

/// The certificates and credentials of a secure development cluster.
pub struct Secured {
    dir: PathBuf,
    /// The password with which the nodes authenticate to each other, generated for each run.
    node_password: String,
    /// The SCRAM credentials to format a new cluster with. Empty if the cluster already exists.
    pub users: Vec<UserScramCredentialRecord>,
}

impl Secured {
    /// Generates the certificates and the user, if the cluster is new. Files from a failed first start are replaced,
    /// and so are certificates that are not valid for `host`.
    ///
    /// # Errors
    /// The files cannot be written, or the cluster was created without `--secure`.
    pub fn prepare(root: &Path, host: &str, is_new: bool) -> Result<Secured> {
        let mut secured = Secured { dir: root.join("secure"), node_password: password(), users: Vec::new() };
        if !is_new && !secured.client_file().exists() {
            bail!(
                "{} holds a cluster that was made without --secure: choose another --data-dir",
                root.display()
            );
        }
        fs::create_dir_all(&secured.dir).with_context(|| format!("make {}", secured.dir.display()))?;
        let certified = fs::read_to_string(secured.dir.join(HOST_FILE)).unwrap_or_default();
        if is_new || !(host == "localhost" || host == certified) {
            secured.make_certificates(host).context("make certificates")?;
        }
        if is_new {
            secured.make_user()?;
        }
        Ok(secured)
    }

    /// Returns the path of the file to pass to `--command-config`.
    pub fn client_file(&self) -> PathBuf {
        self.dir.join("client.properties")
    }

    /// Returns the path of the file for librdkafka, as `kcat -F` reads it.
    pub fn librdkafka_file(&self) -> PathBuf {
        self.dir.join("librdkafka.properties")
    }

    /// Updates both files for clients. Every run does so, because the ports and the folder's path may change.
    pub fn write_client_files(&self, bootstrap: &str) -> Result<()> {
        let path = self.client_file();
        let java = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let password = java.split_once("password=\"").and_then(|(_, rest)| rest.split('"').next());
        let password = password
            .with_context(|| format!("{} has no password: choose another --data-dir", path.display()))?;
        let key = "ssl.truststore.location=";
        if let Some(line) = java.lines().find(|line| line.starts_with(key) && line.ends_with("secure/ca.pem"))
        {
            let moved = java.replace(line, &format!("{key}{}", self.trusted_for_java()));
            self.write("client.properties", &moved)?;
        }
        let properties = format!(
            "bootstrap.servers={bootstrap}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism=SCRAM-SHA-512\n\
             sasl.username={USER}\n\
             sasl.password={password}\n\
             ssl.ca.location={}\n",
            self.dir.join("ca.pem").display()
        );
        self.write("librdkafka.properties", &properties)
    }

    /// Returns the security settings for every node.
    pub fn settings(&self, has_internal_listener: bool) -> Vec<(&'static str, String)> {
        let of = |name: &str| self.dir.join(name).display().to_string();
        let jaas = format!(
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" password=\"{0}\" user_node=\"{0}\";",
            self.node_password
        );
        let mut settings = vec![
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN".to_owned()),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN".to_owned()),
            ("sasl.mechanism.controller.protocol", "PLAIN".to_owned()),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", jaas.clone()),
            ("listener.name.controller.plain.sasl.jaas.config", jaas.clone()),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned()),
            ("super.users", format!("User:node;User:{USER}")),
            ("ssl.keystore.type", "PEM".to_owned()),
            ("ssl.keystore.location", of("node.pem")),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", of("ca.pem")),
        ];
        if has_internal_listener {
            settings.push(("listener.name.internal.plain.sasl.jaas.config", jaas));
        }
        settings
    }

    fn make_certificates(&self, host: &str) -> Result<()> {
        let mut authority = CertificateParams::new(Vec::new())?;
        authority.distinguished_name.push(DnType::CommonName, "chronik dev");
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        // The CA's key is not saved, since it signs only this one certificate.
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
        let mut names = [host, "localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
        names.dedup();
        let mut node = CertificateParams::new(names)?;
        node.distinguished_name.push(DnType::CommonName, "localhost");
        node.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // Strict verification requires this, as in Python 3.13.
        node.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = node.signed_by(&key, &authority)?;
        self.write("ca.pem", &authority.pem())?;
        self.write("node.pem", &format!("{}{}", key.serialize_pem(), certificate.pem()))?;
        self.write(HOST_FILE, host)
    }

    fn make_user(&mut self) -> Result<()> {
        let password = password();
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            self.users.push(first_users::parse(&format!("{mechanism}=[name={USER},password={password}]"))?);
        }
        let properties = format!(
            "security.protocol=SASL_SSL\n\
             sasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{USER}\" password=\"{password}\";\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={}\n",
            self.trusted_for_java()
        );
        self.write("client.properties", &properties)
    }

    /// Returns the path of the CA's certificate, as a value of a properties file.
    fn trusted_for_java(&self) -> String {
        chronik_types::properties::escape_value(&self.dir.join("ca.pem").to_string_lossy())
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.join(name);
        // Do not rewrite an unchanged file: clients may be reading it, and it may hold the only copy of the password.
        if fs::read_to_string(&path).is_ok_and(|present| present == text) {
            return Ok(());
        }
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .with_context(|| format!("write {}", path.display()))
    }
}

/// Returns a random password, which may also be a part of a URL.
pub fn password() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; PASSWORD_BYTES]>())
}
