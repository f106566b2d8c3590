//! `chronik user add`. The password is salted and hashed locally, so it is never sent to a broker.

use std::path::PathBuf;

use anyhow::{Result, bail};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_admin::credentials::{self, shown};
use chronik_admin::platform;
use chronik_admin::scram::{self, Salted};
use chronik_security::sasl::Mechanism;
use chronik_security::sasl::scram::{Hash, ITERATIONS};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::options::password;

/// The number of random bytes in a generated password.
const PASSWORD_BYTES: usize = 18;

#[derive(clap::Args)]
pub struct Arguments {
    /// The user's name
    name: String,
    /// File with the password on its first line; - is stdin [default: a password is generated and printed]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Change the password if the user exists
    #[arg(long)]
    replace: bool,
    /// The SCRAM mechanisms that the user may log in with
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "SCRAM-SHA-256,SCRAM-SHA-512",
        value_name = "MECHANISMS",
        value_parser = mechanism
    )]
    mechanism: Vec<Hash>,
    /// Number of hash iterations: more make the password harder to guess and logins slower
    #[arg(long, default_value_t = scram::ITERATIONS, value_parser = clap::value_parser!(i32).range(iterations()))]
    iterations: i32,
}

fn iterations() -> std::ops::RangeInclusive<i64> {
    i64::from(*ITERATIONS.start())..=i64::from(*ITERATIONS.end())
}

fn mechanism(name: &str) -> Result<Hash, String> {
    match Mechanism::from_name(&name.to_uppercase()) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("users are for SCRAM-SHA-256 and SCRAM-SHA-512; those for PLAIN are set in the broker's \
                  listener.name.NAME.plain.sasl.jaas.config"
            .to_owned()),
    }
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let name = &arguments.name;
    let given = arguments.password_file.as_deref().map(password::read).transpose()?;
    let made = given.is_none().then(|| URL_SAFE_NO_PAD.encode(platform::random_bytes::<PASSWORD_BYTES>()));
    let password = given.or_else(|| made.clone()).unwrap_or_default();
    let mut client = connect.client();
    if !arguments.replace && credentials::find(&mut client, Some(name))?.is_some() {
        bail!("user {name} exists; add --replace to change the password");
    }
    for hash in &arguments.mechanism {
        let salted = Salted::new(*hash, &password, arguments.iterations);
        credentials::set(&mut client, name, *hash, &salted)?;
    }
    let mechanisms: Vec<&str> = arguments.mechanism.iter().map(|hash| shown(*hash)).collect();
    printer.document(&json!({ "name": name, "mechanisms": mechanisms, "password": made }))?;
    printer.line(format!("user {name} can log in with {}", mechanisms.join(" and ")))?;
    made.map_or(Ok(()), |password| printer.line(format!("password: {password}")))
}
