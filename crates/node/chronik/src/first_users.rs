//! `--add-scram`: the initial users of a new cluster, in the syntax of `kafka-storage.sh`
//! (`org.apache.kafka.metadata.storage.ScramParser`, KIP-900).

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_admin::scram::{self, Salted};
use chronik_metadata::records::UserScramCredentialRecord;
use chronik_security::sasl::Mechanism;
use chronik_security::sasl::scram::{Credential, ITERATIONS};
use chronik_types::SortedMap;

const FORM: &str = "write MECHANISM=[name=alice,password=secret], where MECHANISM is SCRAM-SHA-256 or SCRAM-SHA-512; \
    iterations=4096 and salt=BASE64 may follow, and saltedpassword=BASE64 may replace the password";

/// Parses one credential.
///
/// # Errors
/// The text is malformed. The error does not quote it, since it may contain a password.
pub fn parse(text: &str) -> Result<UserScramCredentialRecord> {
    let (mechanism, fields) = text.trim().split_once('=').with_context(|| format!("--add-scram: {FORM}"))?;
    let Some(Mechanism::Scram(hash)) = Mechanism::from_name(mechanism) else {
        bail!("--add-scram: {mechanism} is not a SCRAM mechanism; {FORM}");
    };
    let fields = fields.strip_prefix('[').and_then(|fields| fields.strip_suffix(']'));
    let fields = fields.with_context(|| format!("--add-scram: {FORM}"))?;
    let mut known = SortedMap::new();
    for field in fields.split(',') {
        let (name, value) = field.split_once('=').with_context(|| format!("--add-scram: {FORM}"))?;
        let bare = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        known.insert(name, bare.unwrap_or(value));
    }
    let name = known.remove("name").context("--add-scram: there is no name")?;
    let salt =
        known.remove("salt").map(|salt| STANDARD.decode(salt).context("--add-scram: the salt is not Base64"));
    let salt = salt.transpose()?;
    let iterations = match known.remove("iterations") {
        Some(count) => count.parse().context("--add-scram: iterations is not a number")?,
        None => scram::ITERATIONS,
    };
    if !ITERATIONS.contains(&iterations) {
        bail!("--add-scram: iterations must be from {} to {}", ITERATIONS.start(), ITERATIONS.end());
    }
    let salted = match (known.remove("password"), known.remove("saltedpassword"), salt) {
        (Some(_), Some(_), _) => bail!("--add-scram: give password or saltedpassword, not both"),
        (Some(password), None, Some(salt)) => Salted::with(hash, password, salt, iterations),
        (Some(password), None, None) => Salted::new(hash, password, iterations),
        (None, Some(password), Some(salt)) => {
            let password = STANDARD.decode(password).context("--add-scram: saltedpassword is not Base64")?;
            Salted { salt, iterations, password }
        }
        (None, Some(_), None) => bail!("--add-scram: saltedpassword needs the salt"),
        (None, None, _) => bail!("--add-scram: there is neither password nor saltedpassword"),
    };
    if let Some(name) = known.keys().next() {
        bail!("--add-scram: {name} is unknown; {FORM}");
    }
    let keys = Credential::of_salted(hash, &salted.password, salted.salt, iterations);
    Ok(UserScramCredentialRecord {
        name: name.into(),
        mechanism: hash.code(),
        salt: keys.salt.into(),
        stored_key: keys.stored_key.into(),
        server_key: keys.server_key.into(),
        iterations,
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_read_as_kafka_reads_them() {
        // RFC 7677's example.
        let salt = "salt=W22ZaJ0SNY7soEsUEjb6gQ==";
        let record = parse(&format!("SCRAM-SHA-256=[name=user,password=\"pencil\",{salt}]")).unwrap();
        assert_eq!(STANDARD.encode(&record.stored_key), "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        assert_eq!((&*record.name, record.mechanism, record.iterations), ("user", 1, 4096));
        let salted = "saltedpassword=xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=";
        assert_eq!(parse(&format!("SCRAM-SHA-256=[name=user,{salted},{salt}]")).unwrap(), record);
        parse("SCRAM-SHA-512=[name=a,password=b,iterations=8192]").unwrap();
    }

    #[test]
    fn anything_else_is_refused_without_showing_the_password() {
        for text in [
            "x",
            "PLAIN=[name=a,password=hush]",
            "SCRAM-SHA-256=name=a,password=hush",
            "SCRAM-SHA-256=[password=hush]",
            "SCRAM-SHA-256=[name=a]",
            "SCRAM-SHA-256=[name=a,password=hush,iterations=1]",
            "SCRAM-SHA-256=[name=a,saltedpassword=aGk=]",
            "SCRAM-SHA-256=[name=a,password=hush,other=1]",
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.starts_with("--add-scram") && !error.contains("hush"), "{error}");
        }
    }
}
