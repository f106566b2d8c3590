//! Builds the `.deb`: an `ar` archive of the format version, dpkg's control files (`deb(5)`), and the files to install.

use anyhow::Result;

use super::{Files, LICENCES, Parts, tar_gz};
use crate::repo::Repo;

/// The CPU architecture, by its Debian name.
const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
const CONFIGURATION: &str = "etc/chronik/server.properties";

/// Returns the package's file name, following Debian's convention.
pub fn file_name(version: &str) -> String {
    format!("chronik_{version}_{ARCHITECTURE}.deb")
}

/// Builds the package.
///
/// # Errors
/// A file is missing from the repository.
pub fn build(repo: &Repo, parts: &Parts) -> Result<Vec<u8>> {
    let files = files(repo, parts)?;
    let bytes: usize = files.values().map(|(_, content)| content.len()).sum();
    let control = format!(
        "Package: chronik\nVersion: {}\nArchitecture: {ARCHITECTURE}\nMaintainer: The Chronik authors <chronik@localhost>\n\
         Installed-Size: {}\nDepends: passwd\nSection: net\nPriority: optional\n\
         Description: Apache Kafka, node for node, in one small binary\n \
         A broker and controller that speaks Kafka's protocol, and keeps Kafka's files.\n",
        parts.version,
        bytes.div_ceil(1024)
    );
    let mut control_files = Files::from([
        ("control".to_owned(), (false, control.into_bytes())),
        ("conffiles".to_owned(), (false, format!("/{CONFIGURATION}\n").into_bytes())),
    ]);
    for script in ["postinst", "prerm"] {
        control_files
            .insert(script.to_owned(), (true, repo.read(&format!("deploy/package/{script}"))?.into_bytes()));
    }
    let members = [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", tar_gz(&control_files, parts.compression)?),
        ("data.tar.gz", tar_gz(&files, parts.compression)?),
    ];
    Ok(ar(&members))
}

fn files(repo: &Repo, parts: &Parts) -> Result<Files> {
    let unit = repo.read("deploy/chronik.service")?.replace("/usr/local/bin/chronik", "/usr/bin/chronik");
    // Drop the unit's opening comment, which is for manual installation.
    let unit = &unit[unit.find("[Unit]").unwrap_or(0)..];
    let mut files = Files::from([
        ("usr/bin/chronik".to_owned(), (true, parts.program.clone())),
        ("usr/lib/systemd/system/chronik.service".to_owned(), (false, unit.as_bytes().to_vec())),
        (CONFIGURATION.to_owned(), (false, repo.read("deploy/package/server.properties")?.into_bytes())),
        ("usr/share/doc/chronik/copyright".to_owned(), (false, repo.read("LICENSE")?.into_bytes())),
        (format!("usr/share/doc/chronik/{LICENCES}"), (false, parts.licences.clone())),
    ]);
    let places = [
        ("bash", "usr/share/bash-completion/completions/chronik"),
        ("zsh", "usr/share/zsh/vendor-completions/_chronik"),
        ("fish", "usr/share/fish/vendor_completions.d/chronik.fish"),
    ];
    for (shell, place) in places {
        files.insert(place.to_owned(), (false, parts.completions[shell].clone()));
    }
    Ok(files)
}

/// Writes an archive in the common `ar(5)` format: each member follows a 60-byte header and is padded to an even
/// length.
fn ar(members: &[(&str, Vec<u8>)]) -> Vec<u8> {
    let mut archive = b"!<arch>\n".to_vec();
    for (name, content) in members {
        let header = format!("{name:<16}{:<12}{:<6}{:<6}{:<8}{:<10}`\n", 0, 0, 0, 100_644, content.len());
        archive.extend_from_slice(header.as_bytes());
        archive.extend_from_slice(content);
        if content.len() % 2 == 1 {
            archive.push(b'\n');
        }
    }
    archive
}

#[cfg(test)]
mod tests {
    use super::ar;

    #[test]
    fn members_have_a_header_and_even_padding() {
        let archive = ar(&[("a", b"odd".to_vec()), ("b", b"even".to_vec())]);
        assert_eq!(archive.len(), 8 + 60 + 4 + 60 + 4);
        assert_eq!(&archive[8 + 58..8 + 60 + 4], b"`\nodd\n");
        assert!(archive[8 + 60 + 4..].starts_with(b"b               0"));
    }
}
