//! Reads a password from a file.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, bail};

/// Returns the first line of a file, or of stdin for `-`.
pub fn read(path: &Path) -> Result<String> {
    let mut text = String::new();
    if path == Path::new("-") {
        std::io::stdin().read_to_string(&mut text).context("read the password from stdin")?;
    } else {
        text = std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    }
    match text.lines().next() {
        Some(password) if !password.is_empty() => Ok(password.to_owned()),
        _ => bail!("{}: there is no password on its first line", path.display()),
    }
}
