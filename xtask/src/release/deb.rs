//! Lays out the files of the `.deb`, which `dpkg-deb` packs.

use anyhow::Result;

use super::{CANDIDATE, Files, LICENCES, Parts, docs, pack};
use crate::image::config::ARCHITECTURE;
use crate::repo::Repo;
use crate::step::Step;

const CONFIGURATION: &str = "etc/chronik/server.properties";

/// Builds the package, and returns its file's name and content.
///
/// # Errors
/// A file is missing from the repository, or `dpkg-deb` is not installed.
pub fn build(repo: &Repo, parts: &Parts) -> Result<(String, Vec<u8>)> {
    let mut files = files(repo, parts)?;
    let bytes: usize = files.values().map(|(_, content)| content.len()).sum();
    let control = format!(
        "Package: chronik\nVersion: {}\nArchitecture: {ARCHITECTURE}\nMaintainer: The Chronik authors <chronik@localhost>\n\
         Installed-Size: {}\nDepends: libc6 (>= 2.{}), passwd\nSection: net\nPriority: optional\n\
         Description: A broker that is compatible with Apache Kafka, in one small binary\n \
         A broker and controller that speaks Kafka's protocol, and keeps Kafka's files.\n",
        // For dpkg, `1.2.3~rc4` sorts before `1.2.3`, so a release is an upgrade from its release candidates.
        parts.version.replace(CANDIDATE, "~rc"),
        bytes.div_ceil(1024),
        parts.binary.glibc_minor()?
    );
    files.insert("DEBIAN/control".to_owned(), (false, control.into_bytes()));
    files.insert("DEBIAN/conffiles".to_owned(), (false, format!("/{CONFIGURATION}\n").into_bytes()));
    for script in ["postinst", "prerm"] {
        let text = repo.read(&format!("deploy/package/{script}"))?;
        files.insert(format!("DEBIAN/{script}"), (true, text.into_bytes()));
    }
    let level = parts.compression.level();
    let tool = Step::new("deb", &format!("dpkg-deb --root-owner-group -Zgzip -z{level} --build in out"));
    // The file name has no tilde. GitHub would rename such a file, and it would no longer match `SHA256SUMS`.
    Ok((format!("chronik_{}_{ARCHITECTURE}.deb", parts.version), pack(&files, tool)?.1))
}

fn files(repo: &Repo, parts: &Parts) -> Result<Files> {
    let unit = repo.read("deploy/chronik.service")?.replace("/usr/local/", "/usr/");
    // Drop the unit's opening comment, which is for manual installation.
    let unit = &unit[unit.find("[Unit]").unwrap_or(0)..];
    let mut files = Files::from([
        ("usr/bin/chronik".to_owned(), (true, parts.binary.program.clone())),
        ("usr/lib/systemd/system/chronik.service".to_owned(), (false, unit.as_bytes().to_vec())),
        (CONFIGURATION.to_owned(), (false, repo.read("deploy/package/server.properties")?.into_bytes())),
        ("usr/share/doc/chronik/copyright".to_owned(), (false, repo.read("LICENSE")?.into_bytes())),
        (format!("usr/share/doc/chronik/{LICENCES}"), (false, parts.licences.clone())),
    ]);
    files.extend(docs::files(repo, docs::ALL, "usr/share/doc/chronik")?);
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
