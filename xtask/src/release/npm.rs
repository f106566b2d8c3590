//! Lays out the npm package: the files of `deploy/node` and the binary, in a gzipped tar as `npm pack` writes it. Its
//! manifest gets the version, and the system and processor on which npm may install it.

use std::env::consts::{ARCH, OS};

use anyhow::Result;
use serde_json::{Value, json};

use super::{Files, LICENCES, Parts, tar_gz};
use crate::repo::Repo;

/// Builds the package, and returns its file's name and content.
pub fn build(repo: &Repo, parts: &Parts) -> Result<(String, Vec<u8>)> {
    let mut manifest: Value = serde_json::from_str(&repo.read("deploy/node/package.json")?)?;
    manifest["version"] = json!(parts.version);
    manifest["bin"] = json!({ "chronik": "chronik" });
    manifest["os"] = json!([OS.replace("macos", "darwin")]);
    manifest["cpu"] = json!([ARCH.replace("x86_64", "x64").replace("aarch64", "arm64")]);
    let mut files = Files::from([("package/chronik".to_owned(), (true, parts.binary.program.clone()))]);
    for (name, content) in [
        ("package.json", serde_json::to_vec_pretty(&manifest)?),
        ("index.js", repo.read("deploy/node/index.js")?.into_bytes()),
        ("index.d.ts", repo.read("deploy/node/index.d.ts")?.into_bytes()),
        ("LICENSE", repo.read("LICENSE")?.into_bytes()),
        (LICENCES, parts.licences.clone()),
    ] {
        files.insert(format!("package/{name}"), (false, content));
    }
    Ok((format!("chronik-npm-{}-{OS}-{ARCH}.tgz", parts.version), tar_gz(&files, parts.compression)?))
}
