//! Checks a configuration against this machine before a node starts, for `config check` and `adopt`.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use chronik_admin::text::format_error;
use chronik_config::{Finding, Layers, Severity};
use chronik_config_loader::validate::validate;
use chronik_config_loader::{Loaded, Origin};
use chronik_object_store as store;
use chronik_types::NodeId;

/// Formats the origin of a setting, without the file name, which the user already knows.
pub fn place(origin: &Origin) -> String {
    match origin {
        Origin::File(_, line) => format!("line {line}"),
        other => other.to_string(),
    }
}

/// The result of checking a configuration on this machine.
pub struct LocalCheck {
    pub node: NodeId,
    /// Warnings for the operator, one line each.
    pub notes: Vec<String>,
    /// Whether key or certificate files are missing on this machine.
    pub lacks_files: bool,
    pub has_risks: bool,
}

/// Validates the configuration in `layers` and checks the log directories.
///
/// # Errors
/// The configuration has an error that does not depend on this machine.
pub fn on_this_machine(loaded: &Loaded, layers: &Layers<'_>) -> Result<LocalCheck> {
    let node = &loaded.node;
    let findings = validate(layers, &[]);
    let has = |severity| findings.iter().any(|finding| finding.severity == severity);
    let lacks_files = has(Severity::Missing);
    let has_risks = has(Severity::Risk);
    let (errors, others): (Vec<Finding>, _) =
        findings.into_iter().partition(|one| one.severity == Severity::Error);
    if !errors.is_empty() {
        bail!("{}", errors.into_iter().map(|error| error.message).collect::<Vec<_>>().join("\n  "));
    }
    let notes =
        loaded.notes.iter().cloned().chain(others.into_iter().map(|finding| finding.message)).collect();
    let mut here = LocalCheck { node: node.node_id, notes, lacks_files, has_risks };
    match node.tier.as_ref().map_or(Ok(()), store::check) {
        Err(error) if is_not_found(&error) => {
            here.lacks_files = true;
            here.notes.push(format_error(&error));
        }
        checked => checked?,
    }
    let is_empty = |dir: &Path| !dir.join("meta.properties").exists();
    let mut dirs = node.log_dirs.iter().map(PathBuf::as_path).chain([node.metadata_log_dir.as_path()]);
    if node.cluster_id.is_none() && !node.quorum.is_standalone() && dirs.all(is_empty) {
        here.notes.push("log.dirs has no data on this machine; a new node also needs cluster.id".to_owned());
    }
    Ok(here)
}

fn is_not_found(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref().is_some_and(|io: &std::io::Error| io.kind() == std::io::ErrorKind::NotFound)
    })
}
