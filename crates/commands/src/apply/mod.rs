//! `chronik apply`: makes the cluster have the topics, users and ACLs of a file.
//!
//! It creates and changes, and never deletes: what the file does not name stays as it is. The whole plan is made
//! before the first change, so most mistakes in the file change nothing.

mod file;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::scram::{ITERATIONS, Salted};
use chronik_admin::text::acl::sentence;
use chronik_admin::text::time;
use chronik_admin::{
    Client, ClientOptions, Error, NewTopic, Owner, Source, Topic, credentials, note, platform,
};
use chronik_security::sasl::scram::Hash;
use chronik_state::acl::Acl;
use chronik_types::ErrorCode;
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::options::password;
use crate::output::print::printable;
use file::Declared;

const PAUSE: Duration = Duration::from_millis(500);
const HASHES: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

#[derive(clap::Args)]
pub struct Arguments {
    /// YAML or JSON with the lists topics, users and acls
    file: PathBuf,
    /// Only show the differences
    #[arg(long)]
    dry_run: bool,
    /// Wait up to this long, such as 5m, for a cluster that does not answer or has too few brokers yet
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    connect: Connect,
}

enum Change {
    CreateTopic(NewTopic),
    AddPartitions { topic: String, count: i32 },
    Configure { topic: String, settings: Vec<(String, Option<String>)> },
    SetPassword { user: String, password: String, hashes: Vec<Hash> },
    AddAcl(Acl),
}

/// Each change with its line of the diff. The line is empty if the change is made only because nothing shows that it is
/// needless.
type Plan = Vec<(String, Change)>;

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let declared = Declared::read(&arguments.file)?;
    let deadline = platform::elapsed() + arguments.wait.unwrap_or_default();
    let plan = loop {
        match plan(&arguments.connect, &declared) {
            Err(error) if is_starting(&error) && platform::elapsed() < deadline => platform::sleep(PAUSE),
            plan => break plan?,
        }
    };
    let mut client = arguments.connect.client();
    for (line, change) in &plan {
        if !arguments.dry_run {
            execute(&mut client, change)?;
        }
        if !line.is_empty() {
            printer.line(printable(line))?;
        }
    }
    let changes: Vec<&String> = plan.iter().map(|(line, _)| line).filter(|line| !line.is_empty()).collect();
    printer.document(&json!({ "executed": !arguments.dry_run, "changes": changes }))?;
    match (changes.is_empty(), arguments.dry_run) {
        (true, _) => printer.line("nothing to change"),
        (false, true) => printer.line("nothing was changed; run this without --dry-run to do it"),
        (false, false) => Ok(()),
    }
}

/// Whether the error is one of a cluster that does not answer yet, or has too few brokers.
fn is_starting(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(Error::Refused { code, .. }) => {
            code.is_retriable() || *code == ErrorCode::InvalidReplicationFactor
        }
        Some(Error::Login { .. } | Error::Tls { .. }) | None => false,
        Some(_) => true,
    }
}

fn plan(connect: &Connect, declared: &Declared) -> Result<Plan> {
    let mut client = connect.client();
    let mut plan = Plan::new();
    plan_topics(&mut client, &declared.topics, &mut plan)?;
    plan_users(connect, &declared.users, &mut plan)?;
    let mut acls = if declared.acls.is_empty() { Vec::new() } else { client.acls()? };
    for rule in &declared.acls {
        for acl in rule.acls()? {
            if !acls.contains(&acl) {
                plan.push((format!("+ ACL: {}", sentence(&acl)), Change::AddAcl(acl.clone())));
                acls.push(acl);
            }
        }
    }
    Ok(plan)
}

fn plan_topics(client: &mut Client, declared: &[file::Topic], plan: &mut Plan) -> Result<()> {
    let existing = client.retry(Client::all_topics)?;
    for wanted in declared {
        if let Some(topic) = existing.iter().find(|topic| topic.name == wanted.name) {
            plan_topic(client, wanted, topic, plan)?;
            continue;
        }
        let new = NewTopic {
            name: wanted.name.clone(),
            partitions: wanted.partitions,
            replication_factor: wanted.replication_factor,
            settings: wanted.settings()?,
        };
        let checked = client.create_topic(&new, true)?;
        let settings: Vec<String> =
            new.settings.iter().map(|(key, value)| format!(", {key}={value}")).collect();
        let count = checked.partitions;
        let factor = checked.replication_factor;
        let settings = settings.concat();
        let line = format!("+ topic {}: partitions {count}, replication factor {factor}{settings}", new.name);
        plan.push((line, Change::CreateTopic(new)));
    }
    Ok(())
}

fn plan_topic(client: &mut Client, wanted: &file::Topic, topic: &Topic, plan: &mut Plan) -> Result<()> {
    let name = &topic.name;
    let count = i32::try_from(topic.partitions.len())?;
    match wanted.partitions {
        Some(fewer) if fewer < count => {
            bail!("topic {name} has {count} partitions, and cannot shrink to {fewer}")
        }
        Some(more) if more > count => {
            let change = Change::AddPartitions { topic: name.clone(), count: more };
            plan.push((format!("~ topic {name}: partitions {count} -> {more}"), change));
        }
        _ => {}
    }
    // A partition that is being moved has more replicas for a while.
    let factor = topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
    if wanted.replication_factor.is_some_and(|wanted| usize::try_from(wanted) != Ok(factor)) {
        note!(
            "warning: topic {name} keeps its replication factor {factor}; `chronik cluster move` changes it"
        );
    }
    let current = client.settings(&Owner::Topic(name.clone()))?;
    let mut lines = Vec::new();
    let mut settings = Vec::new();
    for (key, value) in wanted.settings()? {
        let own = current.iter().find(|setting| setting.name == key && setting.source == Source::Topic);
        let before = own.and_then(|setting| setting.value.as_deref());
        let are_equal_numbers = before.and_then(|text| text.parse::<f64>().ok()).is_some_and(|number| {
            before.is_some_and(|text| text.contains('.')) && value.parse() == Ok(number)
        });
        if before != Some(&value) && !are_equal_numbers {
            lines.push(format!("{key} {} -> {value}", before.unwrap_or("(default)")));
            settings.push((key, Some(value)));
        }
    }
    if !settings.is_empty() {
        let line = format!("~ topic {name}: {}", lines.join(", "));
        plan.push((line, Change::Configure { topic: name.clone(), settings }));
    }
    Ok(())
}

fn plan_users(connect: &Connect, declared: &[file::User], plan: &mut Plan) -> Result<()> {
    for user in declared {
        let name = &user.name;
        let password = password::read(&user.password_file)?;
        let mut hashes = HASHES.to_vec();
        let line = match credentials::find(&mut connect.client(), Some(name))? {
            None => format!("+ user {name}"),
            Some(_) => match untested_hashes(connect.options(), name, &password) {
                Some(untested) => {
                    hashes = untested;
                    String::new()
                }
                None => format!("~ user {name}: password"),
            },
        };
        plan.push((line, Change::SetPassword { user: name.clone(), password, hashes }));
    }
    Ok(())
}

/// Brokers reveal nothing of a stored password, so only a login shows whether it is this one, and each hash has its
/// own. Returns `None` unless the password works with all that the listener offers, and otherwise those that it does
/// not.
fn untested_hashes(options: ClientOptions, user: &str, password: &str) -> Option<Vec<Hash>> {
    let own = options.security.as_ref().filter(|security| security.protocol.has_sasl())?;
    let mut untested = Vec::new();
    for hash in HASHES {
        let security = Some(own.as_scram_user(credentials::shown(hash), user, password).ok()?);
        match Client::new(ClientOptions { security, ..options.clone() }).brokers() {
            Ok(_) => {}
            Err(Error::Login { lacks_mechanism: true, .. }) => untested.push(hash),
            Err(_) => return None,
        }
    }
    (untested.len() < HASHES.len()).then_some(untested)
}

fn execute(client: &mut Client, change: &Change) -> Result<()> {
    match change {
        Change::CreateTopic(topic) => client.create_topic(topic, false).map(drop)?,
        Change::AddPartitions { topic, count } => client.add_partitions(topic, *count)?,
        Change::Configure { topic, settings } => {
            client.alter_settings(&[(Owner::Topic(topic.clone()), settings.clone())])?;
        }
        Change::SetPassword { user, password, hashes } => {
            for &hash in hashes {
                credentials::set(client, user, hash, &Salted::new(hash, password, ITERATIONS))?;
            }
        }
        Change::AddAcl(acl) => client.add_acl(acl)?,
    }
    Ok(())
}
