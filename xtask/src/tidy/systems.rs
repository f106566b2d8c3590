//! Only `crates/base/os` tells Linux from macOS. A test may still say by `cfg` that it needs Linux.
//!
//! The check for macOS finds calls that do not exist there. This rule finds what compiles everywhere.

use anyhow::Result;

use super::Finding;
use super::source::{is_test_file, without_tests};
use super::statements::line_of;
use crate::repo::Repo;

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for file in repo.files_ending(".rs") {
        if !file.starts_with("crates/") || file.starts_with("crates/base/os/") || is_test_file(file) {
            continue;
        }
        let text = repo.read(file)?;
        let code = without_tests(&text);
        for word in ["target_os", "\"/proc/", "\"/sys/"] {
            let Some(at) = code.find(word) else { continue };
            let remedy = "move it to crates/base/os, with a portable form";
            let line = line_of(code, at);
            findings.push(Finding::new(file, line, format!("`{word}` depends on the system"), remedy));
        }
    }
    Ok(findings)
}
