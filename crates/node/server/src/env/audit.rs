//! The audit log: a file of JSON lines, one per event.
//!
//! Each line is written immediately, in a single write. The file is opened in append mode, so logrotate's
//! `copytruncate` works.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use chronik_runtime::audit::{AuditEvent, AuditedAction, Outcome, bounded};
use serde_json::{Map, Value};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime as Now};

/// The audit log file, which stays open while the node runs.
pub(crate) struct AuditLog {
    path: PathBuf,
    file: File,
    /// Whether the last write failed, so that a run of failures is logged only once.
    is_broken: AtomicBool,
}

impl AuditLog {
    /// Opens the file for appending, or `stderr`. A new file is readable by its owner only.
    ///
    /// # Errors
    /// The file cannot be opened for writing.
    pub(crate) fn open(path: &str) -> Result<AuditLog> {
        let mut options = OpenOptions::new();
        options.create(true).append(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = match path {
            "stderr" => std::io::stderr().as_fd().try_clone_to_owned().map(File::from),
            _ => options.open(path),
        };
        let file = file.with_context(|| format!("open the audit log {path} (chronik.audit.log)"))?;
        Ok(AuditLog { path: path.into(), file, is_broken: AtomicBool::new(false) })
    }

    /// Writes one event. A failure is logged once and does not stop the node.
    pub(crate) fn write(&self, event: &AuditEvent<'_>) {
        let mut time = String::new();
        // Ignore a formatting error: the event is useful without its timestamp.
        let _ = Now.format_time(&mut Writer::new(&mut time));
        let mut line = line(&time, event).to_string();
        line.push('\n');
        match (&self.file).write_all(line.as_bytes()) {
            Ok(()) => self.is_broken.store(false, Ordering::Relaxed),
            Err(error) => {
                if !self.is_broken.swap(true, Ordering::Relaxed) {
                    tracing::error!(path = %self.path.display(), %error, "the audit log cannot be written: events are being lost");
                }
            }
        }
    }
}

fn line(time: &str, event: &AuditEvent<'_>) -> Value {
    let mut line = Map::new();
    let mut put = |key: &str, value: Value| drop(line.insert(key.to_owned(), value));
    put("time", time.into());
    let what = match &event.outcome {
        Outcome::LoggedIn => "login",
        Outcome::NotLoggedIn { .. } => "login-refused",
        Outcome::Allowed(_) => "allowed",
        Outcome::Change(_) => "change",
        Outcome::Read(_) => "read",
        Outcome::Refused { .. } => "refused",
    };
    put("event", what.into());
    if let Some(principal) = event.principal {
        put("principal", bounded(principal).into());
    }
    put("address", event.address.to_string().into());
    put("api", event.api.into());
    if let Outcome::Allowed(wanted)
    | Outcome::Change(wanted)
    | Outcome::Read(wanted)
    | Outcome::Refused { wanted, .. } = &event.outcome
    {
        let AuditedAction { operation, resource, name, detail } = wanted;
        put("operation", operation.to_string().into());
        put("resource", resource.to_string().into());
        put("name", bounded(name).into());
        if let Some(detail) = detail {
            put("detail", bounded(detail).into());
        }
    }
    match &event.outcome {
        Outcome::NotLoggedIn { because, left_out } => {
            put("because", bounded(because).into());
            if *left_out > 0 {
                put("logins_left_out", (*left_out).into());
            }
        }
        Outcome::Refused { because, left_out, .. } => {
            put("because", bounded(because).into());
            if *left_out > 0 {
                put("refusals_left_out", (*left_out).into());
            }
        }
        _ => {}
    }
    Value::Object(line)
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    #[test]
    fn a_line_is_short_whatever_the_client_has_sent() {
        let long = "\u{20ac}".repeat(10_000);
        let wanted =
            AuditedAction { operation: &"READ", resource: &"TOPIC", name: &long, detail: Some(&long) };
        let outcomes = [
            Outcome::Refused { wanted, because: &long, left_out: 0 },
            Outcome::NotLoggedIn { because: &long, left_out: 0 },
        ];
        for outcome in outcomes {
            let event = AuditEvent {
                principal: Some(&long),
                address: Ipv4Addr::LOCALHOST.into(),
                api: "Fetch",
                outcome,
            };
            assert!(line("", &event).to_string().len() < 4500);
        }
    }

    #[test]
    fn each_event_is_a_line_of_json() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let wanted = || AuditedAction {
            operation: &"DELETE",
            resource: &"TOPIC",
            name: "a \"quoted\"\nname",
            detail: None,
        };
        let outcomes = [
            Outcome::NotLoggedIn { because: "a wrong password", left_out: 0 },
            Outcome::Allowed(wanted()),
            Outcome::Refused { wanted: wanted(), because: &"no rule", left_out: 3 },
        ];
        for outcome in outcomes {
            // Reopen the file for each event, to check that a restart appends to it.
            let log = AuditLog::open(path.to_str().unwrap()).unwrap();
            let address = IpAddr::V4(Ipv4Addr::LOCALHOST);
            log.write(&AuditEvent { principal: Some(&"User:alice"), address, api: "DeleteTopics", outcome });
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let events: Vec<&str> = lines.iter().filter_map(|line| line["event"].as_str()).collect();
        assert_eq!(events, ["login-refused", "allowed", "refused"]);
        assert_eq!(
            (&lines[2]["name"], &lines[2]["refusals_left_out"]),
            (&"a \"quoted\"\nname".into(), &3.into())
        );
    }
}
