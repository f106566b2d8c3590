//! The files in an image: the program and its data directory. The test image adds a shell, and the scripts with which
//! Testcontainers' modules start Kafka.
//!
//! Paths are sorted, so that a directory precedes its contents and the image is reproducible.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::build::check_static;
use super::config::{DATA, PROGRAM};

/// One entry of the file system.
pub enum Entry {
    Folder,
    /// An executable.
    Program(Vec<u8>),
    /// A symbolic link to this path.
    Link(String),
}

/// The entries by path, without a leading or trailing slash.
pub type Contents = BTreeMap<String, Entry>;

/// The busybox commands that the modules' start scripts and health checks use.
const APPLETS: &[&str] = &[
    "[", "awk", "cat", "chmod", "cp", "cut", "date", "echo", "env", "false", "grep", "head", "hostname",
    "id", "kill", "ls", "mkdir", "mv", "nc", "ps", "rm", "sed", "sort", "tail", "test", "touch", "tr",
    "true", "wc",
];
const RUN: &str = include_str!("../../../deploy/test-image/run");
const SHELL: &str = include_str!("../../../deploy/test-image/sh");
const CONFIGURE: &str = include_str!("../../../deploy/test-image/configure");
/// The scripts of Apache Kafka's image and of Confluent's.
const SCRIPTS: &[(&str, &str)] = &[
    ("bin/bash", SHELL),
    ("bin/sh", SHELL),
    ("etc/kafka/docker/run", RUN),
    ("etc/confluent/docker/run", RUN),
    ("etc/confluent/docker/launch", RUN),
    ("etc/confluent/docker/configure", CONFIGURE),
    ("etc/confluent/docker/ensure", CONFIGURE),
    // Empty, because another script sources it and must continue afterwards.
    ("etc/confluent/docker/bash-config", ""),
];
/// The directories in which the modules put their own scripts.
const FOLDERS: &[&str] = &["tmp", "opt/kafka", "usr/sbin", "etc/kafka/secrets"];

/// Returns the contents of the plain image: the program and an empty data directory.
pub fn plain(program: Vec<u8>) -> Contents {
    let mut contents = Contents::from([(PROGRAM.to_owned(), Entry::Program(program))]);
    add_folder(&mut contents, DATA);
    contents
}

/// Returns the contents of the image for Strimzi: the program, and the scripts that it interprets.
pub fn for_strimzi(program: Vec<u8>) -> Contents {
    let mut contents = Contents::from([(PROGRAM.to_owned(), Entry::Program(program))]);
    for name in ["run", "liveness", "readiness"] {
        let script = format!("#!/{PROGRAM} strimzi\n").into_bytes();
        add(&mut contents, &format!("opt/kafka/kafka_{name}.sh"), Entry::Program(script));
    }
    contents
}

/// Returns the contents of the test image. `busybox` is the path of a statically linked busybox.
///
/// # Errors
/// `busybox` does not exist or is dynamically linked.
pub fn for_tests(program: Vec<u8>, busybox: &Path) -> Result<Contents> {
    let mut contents = plain(program);
    let shell = fs::read(busybox).with_context(|| {
        format!("read {}: install Debian's busybox-static, or name one with --busybox", busybox.display())
    })?;
    check_static(&shell).with_context(|| format!("{}", busybox.display()))?;
    add(&mut contents, "bin/busybox", Entry::Program(shell));
    for applet in APPLETS {
        add(&mut contents, &format!("bin/{applet}"), Entry::Link("/bin/busybox".to_owned()));
    }
    add(&mut contents, "bin/chronik", Entry::Link(format!("/{PROGRAM}")));
    // For scripts that begin with `#!/usr/bin/env`.
    add(&mut contents, "usr/bin/env", Entry::Link("/bin/busybox".to_owned()));
    for (path, script) in SCRIPTS {
        add(&mut contents, path, Entry::Program(script.as_bytes().to_vec()));
    }
    for folder in FOLDERS {
        add_folder(&mut contents, folder);
    }
    Ok(contents)
}

/// Adds these files of this machine, under the same paths.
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
