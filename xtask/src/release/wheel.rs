//! Builds the Python wheel (PEP 427): a zip file with the package of `deploy/python`, the binary, and their metadata.

use std::env::consts::ARCH;
use std::fmt::Write as _;
use std::io::Write;

use anyhow::Result;
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};

use super::{Files, LICENCES, Parts};
use crate::repo::Repo;

const ENTRY_POINTS: &str =
    "[console_scripts]\nchronik = chronik:main\n\n[pytest11]\nchronik = chronik.fixtures\n";

/// Returns the platform tags. A static binary runs with either C library.
fn platforms() -> [String; 2] {
    ["manylinux_2_17", "musllinux_1_1"].map(|system| format!("{system}_{ARCH}"))
}

/// Returns the wheel's file name, from which pip reads where it runs.
pub fn file_name(version: &str) -> String {
    format!("chronik-{version}-py3-none-{}.whl", platforms().join("."))
}

/// Builds the wheel.
///
/// # Errors
/// A file is missing from the repository.
pub fn build(repo: &Repo, parts: &Parts) -> Result<Vec<u8>> {
    let version = &parts.version;
    let mut files = Files::from([("chronik/chronik".to_owned(), (true, parts.program.clone()))]);
    for module in ["__init__.py", "fixtures.py"] {
        let source = repo.read(&format!("deploy/python/{module}"))?;
        files.insert(format!("chronik/{module}"), (false, source.into_bytes()));
    }
    let metadata = format!(
        "Metadata-Version: 2.1\nName: chronik\nVersion: {version}\n\
         Summary: Apache Kafka, node for node, in one small binary, with a pytest fixture\n\
         License: Apache-2.0\nRequires-Python: >=3.9\nClassifier: Framework :: Pytest\n"
    );
    let tags = platforms().map(|platform| format!("Tag: py3-none-{platform}\n")).concat();
    let wheel = format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\n{tags}");
    let info = format!("chronik-{version}.dist-info");
    for (name, content) in [
        ("METADATA", metadata.into_bytes()),
        ("WHEEL", wheel.into_bytes()),
        ("entry_points.txt", ENTRY_POINTS.into()),
        ("LICENSE", repo.read("LICENSE")?.into_bytes()),
        (LICENCES, parts.licences.clone()),
    ] {
        files.insert(format!("{info}/{name}"), (false, content));
    }
    let mut record = format!("{info}/RECORD,,\n");
    for (path, (_, content)) in &files {
        let digest = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, content));
        writeln!(record, "{path},sha256={digest},{}", content.len())?;
    }
    files.insert(format!("{info}/RECORD"), (false, record.into_bytes()));
    zip(&files, parts.compression)
}

/// Writes a zip file (PKWARE's APPNOTE, 4.3): each file after a local header, then a directory of all, then its place.
fn zip(files: &Files, compression: Compression) -> Result<Vec<u8>> {
    const VERSION: u16 = 20;
    const MADE_ON_UNIX: u16 = 3 << 8;
    const DEFLATE: u16 = 8;
    /// The first day that the format has.
    const DATE: u16 = 1 << 5 | 1;
    let mut archive = Vec::new();
    let mut directory = Vec::new();
    for (path, (is_program, content)) in files {
        let mut encoder = DeflateEncoder::new(Vec::new(), compression);
        encoder.write_all(content)?;
        let deflated = encoder.finish()?;
        let mut crc = Crc::new();
        crc.update(content);
        // The fields that both headers have. The zeros are the flags, the time of day and the length of extra fields.
        let fields = [
            [VERSION, 0, DEFLATE, 0, DATE].map(u16::to_le_bytes).concat(),
            [crc.sum(), deflated.len().try_into()?, content.len().try_into()?].map(u32::to_le_bytes).concat(),
            [path.len().try_into()?, 0].map(u16::to_le_bytes).concat(),
        ]
        .concat();
        let mode: u32 = if *is_program { 0o100_755 } else { 0o100_644 };
        directory.extend(b"PK\x01\x02");
        directory.extend((MADE_ON_UNIX | VERSION).to_le_bytes());
        directory.extend(&fields);
        // No comment, the first disk, no internal attributes.
        directory.extend([0; 6]);
        directory.extend([mode << 16, archive.len().try_into()?].map(u32::to_le_bytes).concat());
        directory.extend(path.as_bytes());
        for part in [b"PK\x03\x04", &fields[..], path.as_bytes(), &deflated] {
            archive.extend_from_slice(part);
        }
    }
    let count = files.len().try_into()?;
    let place = [directory.len().try_into()?, archive.len().try_into()?].map(u32::to_le_bytes).concat();
    let counts = [0, 0, count, count].map(u16::to_le_bytes).concat();
    for part in [&directory[..], b"PK\x05\x06", &counts, &place, &[0; 2]] {
        archive.extend_from_slice(part);
    }
    Ok(archive)
}
