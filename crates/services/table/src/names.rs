//! The names of a table's files.
//!
//! Each begins with the *version* of the commit that it is written for: `data/v12-RANDOM.parquet`,
//! `metadata/v12-RANDOM-CRC.avro` and, in the form that readers look for, `metadata/00012-RANDOM-CRC.metadata.json`.
//! Once the table has reached that version, the file is garbage unless the table references it, whoever wrote it.

use crate::{Error, checksum};

const METADATA: &str = ".metadata.json";

/// Names the files of one commit.
#[derive(Clone, Debug)]
pub struct Namer {
    /// The table's location.
    location: String,
    version: u64,
    next: u64,
}

impl Namer {
    pub fn new(location: &str, version: u64, random: u128) -> Namer {
        Namer { location: location.to_owned(), version, next: random as u64 }
    }

    fn unique(&mut self) -> String {
        self.next = self.next.wrapping_add(1);
        format!("{:016x}", self.next)
    }

    pub fn data(&mut self) -> String {
        let unique = self.unique();
        format!("{}/data/v{}-{unique}.parquet", self.location, self.version)
    }

    /// Names a manifest, or a list of them.
    pub fn manifest(&mut self, bytes: &[u8]) -> String {
        let unique = self.unique();
        format!("{}/metadata/v{}-{unique}-{:08x}.avro", self.location, self.version, checksum(bytes))
    }

    /// Names the secret from which the keys of the table's readers are derived.
    pub fn secret(&mut self, bytes: &[u8]) -> String {
        let unique = self.unique();
        format!("{}/keys/v{}-{unique}-{:08x}.key", self.location, self.version, checksum(bytes))
    }

    /// Names the file that lists the offsets of the erased rows.
    pub fn erased(&mut self, bytes: &[u8]) -> String {
        let unique = self.unique();
        format!("{}/metadata/v{}-{unique}-{:08x}.erased", self.location, self.version, checksum(bytes))
    }

    pub fn metadata(&mut self, bytes: &[u8]) -> String {
        let unique = self.unique();
        format!("{}/metadata/{:05}-{unique}-{:08x}{METADATA}", self.location, self.version, checksum(bytes))
    }
}

/// Returns the last part of a path or a key.
pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether this is a file with a table's metadata, of any catalog.
pub fn is_metadata(path: &str) -> bool {
    path.ends_with(METADATA)
}

/// Returns the version in the name of a file of ours, and the checksum if it has one.
fn parse(path: &str) -> Option<(u64, Option<u32>)> {
    let (stem, _) = file_name(path).split_once('.')?;
    let mut parts = stem.strip_prefix(if is_metadata(path) { "" } else { "v" })?.split('-');
    let version = parts.next()?.parse().ok()?;
    parts.next().filter(|unique| unique.len() == 16)?;
    Some((version, parts.next().and_then(|sum| u32::from_str_radix(sum, 16).ok())))
}

/// Returns the version that a file was written for; `None` if another engine has written it.
pub fn version(path: &str) -> Option<u64> {
    parse(path).map(|(version, _)| version)
}

/// Compares a file with the checksum in its name, if it has one.
///
/// # Errors
/// [`Error::Checksum`] if they differ.
pub fn check(path: &str, bytes: &[u8]) -> Result<(), Error> {
    match parse(path) {
        Some((_, Some(sum))) if sum != checksum(bytes) => Err(Error::Checksum),
        _ => Ok(()),
    }
}
