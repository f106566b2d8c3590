//! Checks that the machine and the configuration are fit to run a node.

use super::cluster::FREE_PERCENT;

use std::fs;
use std::path::{Path, PathBuf};

use chronik_admin::Space;
use chronik_admin::health::{self, Finding};
use chronik_config::{Layers, Severity};
use chronik_config_loader::Loaded;
use chronik_config_loader::validate::validate;
use chronik_os::UnfitFileSystem;
use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};

/// The recommended open file limit: enough for 13,000 clients and any number of partitions.
const OPEN_FILES: u64 = 20_000;
const CORRECT: &str =
    "change the node's file or environment; `chronik config explain KEY` describes a setting";

/// Checks the open file limit and the configuration and, if the user named a configuration, its log directories.
pub fn check(loaded: &anyhow::Result<Loaded>, is_named: bool) -> Vec<Finding> {
    let mut findings = vec![open_files(getrlimit(Resource::Nofile).maximum)];
    match loaded {
        Err(error) => {
            findings.push(Finding::wrong("configuration", format!("{error:#}"), CORRECT));
        }
        Ok(loaded) => {
            let warnings = loaded.warnings().into_iter();
            findings.extend(warnings.map(|warning| Finding::warning("configuration", warning, CORRECT)));
            let validated = validate(&Layers { file: &loaded.file, ..Layers::none() }, &[]);
            let can_start = !validated.iter().any(chronik_config::Finding::is_fault);
            findings.extend(validated.into_iter().map(|found| {
                let finding =
                    if found.severity == Severity::Warning { Finding::warning } else { Finding::wrong };
                finding("configuration", found.message, CORRECT)
            }));
            if is_named {
                let text = format!("node {} can start with it", loaded.node.node_id);
                findings.extend(can_start.then(|| Finding::fine("configuration", text)));
                findings.extend(loaded.node.log_dirs.iter().flat_map(|dir| directory(dir)));
            }
        }
    }
    findings
}

fn open_files(limit: Option<u64>) -> Finding {
    match limit {
        Some(limit) if limit < OPEN_FILES => Finding::warning(
            "limits",
            format!("a process may open {limit} files"),
            format!(
                "allow {OPEN_FILES} or more: LimitNOFILE in the unit, ulimits in a compose file, or /etc/security/limits.conf"
            ),
        ),
        _ => Finding::fine("limits", "a process may open enough files"),
    }
}

/// Checks that a log directory is writable, has free space, and is on a persistent local file system.
fn directory(dir: &Path) -> Vec<Finding> {
    // A node creates missing directories, so check the nearest one that exists.
    let there = existing(dir);
    let shown = dir.display();
    if !there.is_dir() {
        return vec![Finding::wrong(
            "disk",
            format!("{} is not a directory", there.display()),
            "correct log.dirs",
        )];
    }
    let mut findings = Vec::new();
    if let Err(error) = tempfile::tempfile_in(&there) {
        let remedy = format!("`chown -R` it to the user that runs the node (this is {})", user());
        findings.push(Finding::wrong(
            "disk",
            format!("{} cannot be written to: {error}", there.display()),
            remedy,
        ));
    }
    match chronik_os::unfit_file_system(&there) {
        Some(UnfitFileSystem::Memory) => findings.push(Finding::warning(
            "disk",
            format!("{shown} is on a file system in memory"),
            "set log.dirs to a disk: this data is lost when the machine restarts",
        )),
        Some(UnfitFileSystem::Network) => findings.push(Finding::warning(
            "disk",
            format!("{shown} is on NFS"),
            "set log.dirs to a local disk: the node treats a lost connection to the server as a failed disk",
        )),
        None => {}
    }
    match statvfs(&there) {
        Ok(found) => {
            let space =
                Space { total: found.f_blocks * found.f_frsize, free: found.f_bavail * found.f_frsize };
            findings.push(health::free_space(&shown.to_string(), space, FREE_PERCENT));
        }
        Err(error) => findings.push(Finding::wrong(
            "disk",
            format!("{shown}: {error}"),
            "see whether the disk is mounted",
        )),
    }
    findings
}

/// Returns `dir`, or its nearest ancestor that exists.
fn existing(dir: &Path) -> PathBuf {
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    absolute.ancestors().find(|above| above.exists()).unwrap_or(Path::new("/")).to_owned()
}

fn user() -> String {
    let id = rustix::process::getuid().as_raw().to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mut lines = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let name = lines.find(|fields| fields.get(2) == Some(&id.as_str())).map(|fields| fields[0].to_owned());
    name.unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_admin::health::Severity;

    #[test]
    fn a_low_limit_is_reported() {
        assert_eq!(open_files(Some(1024)).severity, Severity::Warning);
        assert_eq!(open_files(Some(1 << 20)).severity, Severity::Fine);
        assert_eq!(open_files(None).severity, Severity::Fine);
    }

    #[test]
    fn a_directory_that_a_node_would_make_is_fine_and_a_file_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let findings = directory(&dir.path().join("not/yet"));
        assert!(findings.iter().all(|finding| finding.severity != Severity::Wrong), "{findings:?}");
        assert_eq!(existing(&dir.path().join("not/yet")), dir.path());
        fs::write(dir.path().join("file"), "").unwrap();
        assert_eq!(directory(&dir.path().join("file"))[0].severity, Severity::Wrong);
    }
}
