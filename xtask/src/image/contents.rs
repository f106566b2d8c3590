//! The files in an image: the program, its C library, the public root certificates and the data directory. What
//! `chronik-compat` adds is in `deploy/compat-image`.
//!
//! Paths are sorted, so that a directory precedes its contents and the image is reproducible.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};

use super::build::output;
use super::config::{PROGRAM, WRITABLE};
use crate::repo::Repo;

/// One entry of the file system.
pub enum Entry {
    Folder,
    File(Vec<u8>),
    /// An executable.
    Program(Vec<u8>),
    /// A symbolic link to this path.
    Link(String),
}

/// The entries by path, without a leading or trailing slash.
pub type Contents = BTreeMap<String, Entry>;

/// The first path at which a node looks for the system's trust store.
const ROOTS: &str = "etc/ssl/certs/ca-certificates.crt";

/// Returns what every image has: the program and the root certificates.
fn base(program: Vec<u8>) -> Contents {
    let mut contents = Contents::from([(PROGRAM.to_owned(), Entry::Program(program))]);
    add(&mut contents, ROOTS, Entry::File(roots()));
    contents
}

/// Returns Mozilla's root certificates as PEM. The building machine's own file would add its owner's private CAs.
fn roots() -> Vec<u8> {
    const BYTES_PER_LINE: usize = 48;
    let mut pem = String::new();
    for certificate in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        pem.push_str("-----BEGIN CERTIFICATE-----\n");
        for line in certificate.chunks(BYTES_PER_LINE) {
            BASE64_STANDARD.encode_string(line, &mut pem);
            pem.push('\n');
        }
        pem.push_str("-----END CERTIFICATE-----\n");
    }
    pem.into_bytes()
}

/// Returns the contents of the plain image, which adds empty data directories.
pub fn plain(program: Vec<u8>) -> Contents {
    let mut contents = base(program);
    for (folder, _) in WRITABLE {
        add_folder(&mut contents, folder);
    }
    contents
}

/// Returns the contents of `chronik-compat`.
pub fn compat(repo: &Repo, program: Vec<u8>) -> Result<Contents> {
    let root = tempfile::tempdir()?;
    output(install(repo).arg(root.path()))?;
    let mut contents = plain(program);
    add_tree(&mut contents, root.path(), root.path())?;
    Ok(contents)
}

/// Returns the command that installs the extra files of `chronik-compat` into the directory given as its argument.
/// Without an argument, the command only checks this machine's prerequisites.
pub fn install(repo: &Repo) -> Command {
    let mut command = Command::new("bash");
    command.arg(repo.root().join("deploy/compat-image/install"));
    command
}

/// Adds everything below `dir`, with paths relative to `root`.
fn add_tree(contents: &mut Contents, root: &Path, dir: &Path) -> Result<()> {
    for found in fs::read_dir(dir)? {
        let path = found?.path();
        let metadata = path.symlink_metadata()?;
        let entry = if metadata.is_dir() {
            add_tree(contents, root, &path)?;
            Entry::Folder
        } else if metadata.is_symlink() {
            Entry::Link(fs::read_link(&path)?.to_string_lossy().into_owned())
        } else if metadata.permissions().mode() & 0o100 == 0 {
            Entry::File(fs::read(&path)?)
        } else {
            Entry::Program(fs::read(&path)?)
        };
        add(contents, &path.strip_prefix(root)?.to_string_lossy(), entry);
    }
    Ok(())
}

/// Returns the contents of the image for Strimzi, which adds the scripts that the program interprets.
pub fn for_strimzi(program: Vec<u8>) -> Contents {
    let mut contents = base(program);
    for name in ["run", "liveness", "readiness"] {
        let script = format!("#!/{PROGRAM} strimzi\n").into_bytes();
        add(&mut contents, &format!("opt/kafka/kafka_{name}.sh"), Entry::Program(script));
    }
    contents
}

/// Copies the libraries at `paths` from this machine to the same paths in the image.
pub fn add_libraries(contents: &mut Contents, paths: &[String]) -> Result<()> {
    for path in paths {
        let library = fs::read(path).with_context(|| format!("read {path}"))?;
        add(contents, path.trim_start_matches('/'), Entry::Program(library));
    }
    Ok(())
}

fn add(contents: &mut Contents, path: &str, entry: Entry) {
    if let Some((folder, _)) = path.rsplit_once('/') {
        add_folder(contents, folder);
    }
    contents.insert(path.to_owned(), entry);
}

fn add_folder(contents: &mut Contents, path: &str) {
    let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
    for end in ends {
        contents.insert(path[..end].to_owned(), Entry::Folder);
    }
}
