//! Writes the binary's software bill of materials, as JSON of `CycloneDX` 1.6.
//!
//! It lists the crates, their dependencies on each other, and the console's scripts. Like the other files of a release
//! it is reproducible: it has no timestamp, and its serial number is derived from the binary.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::crates::{Crates, Package};
use crate::image::archive::sha256;
use crate::repo::Repo;

/// The console's scripts. Each entry holds the npm package, its licence, its file, and the text that precedes the
/// version in that file.
const SCRIPTS: [[&str; 4]; 2] =
    [["htmx.org", "0BSD", "htmx.min.js", "version:\""], ["uplot", "MIT", "uPlot.iife.min.js", "uPlot (v"]];

/// Returns the document for the binary `program`.
///
/// # Errors
/// A crate declares no licence, or a script's version cannot be found.
pub fn build(repo: &Repo, crates: &Crates, program: &[u8]) -> Result<Vec<u8>> {
    let scripts = SCRIPTS.into_iter().map(|row| script(repo, row)).collect::<Result<Vec<_>>>()?;
    let mut components = scripts.clone();
    let mut dependencies = Vec::new();
    let mut binary = Value::Null;
    for package in crates.reached_from(&["chronik"]) {
        let mut needed: Vec<_> = crates.dependencies(package).map(|other| json!(url(other))).collect();
        if package.name == "chronik-console" {
            needed.extend(scripts.iter().map(|script| script["purl"].clone()));
        }
        dependencies.push(json!({ "ref": url(package), "dependsOn": needed }));
        let described = component(&url(package), &package.name, &package.version, &package.licence()?);
        if package.name == "chronik" {
            binary = described;
        } else {
            components.push(described);
        }
    }
    let hash = sha256(program);
    binary["type"] = "application".into();
    binary["hashes"] = json!([{ "alg": "SHA-256", "content": hash }]);
    // A version 8 UUID, whose bits may be chosen freely (RFC 9562).
    let uuid =
        format!("{}-{}-8{}-8{}-{}", &hash[..8], &hash[8..12], &hash[12..15], &hash[15..18], &hash[18..30]);
    Ok(serde_json::to_vec_pretty(&json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": format!("urn:uuid:{uuid}"),
        "version": 1,
        "metadata": { "component": binary },
        "components": components,
        "dependencies": dependencies,
    }))?)
}

/// Returns the package URL, by which scanners look up advisories. Our own crates are in no registry.
fn url(package: &Package) -> String {
    let kind = if package.source.is_some() { "cargo" } else { "generic" };
    format!("pkg:{kind}/{}@{}", package.name, package.version.replace('+', "%2B"))
}

fn script(repo: &Repo, [name, licence, file, marker]: [&str; 4]) -> Result<Value> {
    let text = repo.read(&format!("crates/tools/console/src/assets/{file}"))?;
    let version = text.split_once(marker).and_then(|(_, rest)| rest.split(['"', ')']).next());
    let version = version.with_context(|| format!("{file} has no version after `{marker}`"))?;
    Ok(component(&format!("pkg:npm/{name}@{version}"), name, version, licence))
}

fn component(url: &str, name: &str, version: &str, licence: &str) -> Value {
    json!({
        "type": "library",
        "bom-ref": url,
        "purl": url,
        "name": name,
        "version": version,
        "licenses": [{ "expression": licence }],
    })
}
