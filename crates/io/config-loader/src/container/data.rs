//! Finds the data that is mounted in a container, and keeps a node from starting empty while that data goes unused.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use chronik_os::Mount;
use chronik_types::{SortedSet, properties};

use super::user::exists;
use super::{Container, set_cluster_id};
use crate::Loaded;

pub(super) const OWN: &str = "/var/lib/chronik";
const CONFLUENT: &str = "/var/lib/kafka/data";
const BITNAMI: &str = "/bitnami/kafka/data";
/// The volume of wurstmeister's image, which gives each container a directory in it.
const WURSTMEISTER: &str = "/kafka";
/// Where Kafka's images keep their data by default. Apache's uses one of the two in `/tmp`, depending on whether any
/// setting is given.
const PLACES: [&str; 6] =
    [OWN, BITNAMI, CONFLUENT, "/tmp/kafka-logs", "/tmp/kraft-combined-logs", "/kafka/kafka-logs"];
pub(super) const META: &str = "meta.properties";
pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";
/// The variable that lets a node format its directory although another directory holds data.
const OVERRIDE: &str = "CHRONIK_IGNORE_OTHER_DATA";

/// Returns the default for `log.dirs`: the known directory that holds data, or else a known directory on a volume
/// that the user has mounted, or else the image's own default.
pub(super) fn default_dir(container: &Container) -> Result<String> {
    match &places_with_data()?[..] {
        [] => {}
        [only] => return Ok(only.clone()),
        several => {
            let why = format!(
                "{} each hold a node's data, and no setting says which to use",
                several.join(" and ")
            );
            return Err(container.refusal(&why, &[("log.dirs", "<one of them>")]));
        }
    }
    let mounts = chronik_os::mounts().unwrap_or_default();
    let mounted = PLACES.into_iter().find(|place| outlives_container(Path::new(place), &mounts));
    Ok(mounted.unwrap_or(if container.is_compat { CONFLUENT } else { OWN }).to_owned())
}

/// Returns whether the node has no data yet.
///
/// # Errors
/// The node has no data while another known directory has some, or its data needs ZooKeeper or other voters.
pub(super) fn check(container: &Container, loaded: &mut Loaded) -> Result<bool> {
    let Loaded { node, notes, .. } = loaded;
    let first = &node.metadata_log_dir;
    let dirs = || node.log_dirs.iter().chain([first]);
    if let Some(dir) = dirs().find(|dir| stored(dir, "version").as_deref() == Some("0")) {
        ensure!(
            exists(&first.join(METADATA_LOG))?,
            "{} is the directory of a broker with ZooKeeper: first migrate the cluster to KRaft with Kafka 3.9. If you \
             do not need its records, delete the volumes with `docker compose down --volumes`",
            dir.display()
        );
    }
    // Some images have a default for `controller.quorum.voters`. If the data was written with that default and the
    // setting is now missing, the node would wait for a quorum forever.
    let state = fs::read_to_string(first.join(METADATA_LOG).join("quorum-state")).unwrap_or_default();
    if node.quorum.is_standalone() && state.contains("voterId") {
        let why =
            format!("{} belongs to a quorum with fixed voters, which no setting names", first.display());
        let id = node.node_id.to_string();
        let port = node.listeners.controller.first().map(|own| own.port).filter(|port| *port != 0);
        let voters = format!("{id}@localhost:{}", port.unwrap_or(9093));
        let own = [
            ("controller.quorum.voters", &*voters),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://localhost:9093"),
            ("node.id", &id),
            ("process.roles", "broker,controller"),
        ];
        let unset = own.into_iter().filter(|(key, _)| !container.sets(key));
        return Err(container.refusal(&why, &unset.collect::<Vec<_>>()));
    }
    let mut is_new = true;
    for dir in dirs() {
        is_new &= !holds_data(dir)?;
    }
    if container.variables.get(OVERRIDE).is_none_or(|value| value != "true") {
        let found = if is_new { places_with_data()? } else { places_with_data().unwrap_or_default() };
        for other in found.into_iter().filter(|place| dirs().all(|dir| dir != Path::new(place))) {
            if is_new {
                let why = format!(
                    "{other} holds a node's data, but this node would start empty in {}. If you want that, set \
                     {OVERRIDE}=true; otherwise point the node to the data",
                    first.display()
                );
                return Err(container.refusal(&why, &[("log.dirs", &other)]));
            }
            notes.push(format!("{other} holds a node's data too, which is not used: it is not in log.dirs"));
        }
    }
    if let Some(mounts) = chronik_os::mounts()
        && let Some(dir) = dirs().find(|dir| !outlives_container(dir, &mounts))
    {
        notes.push(format!(
            "{}{} is on no named volume or host directory, so its data is lost with this container: mount one there",
            if is_new { "the node starts empty. " } else { "" },
            dir.display()
        ));
    }
    Ok(is_new)
}

/// Checks the configured cluster id against the stored one. If they are two spellings of one id, uses the stored one.
///
/// The last of an id's 22 characters has four unused bits. Some releases of Kafka clear them when they format, and the
/// ids in widely copied compose files have them set.
pub(super) fn reconcile_cluster_id(container: &Container, loaded: &mut Loaded) -> Result<()> {
    let dir = &loaded.node.metadata_log_dir;
    let Some((given, stored)) = loaded.node.cluster_id.as_deref().zip(stored(dir, "cluster.id")) else {
        return Ok(());
    };
    if given != stored && with_unused_bits_cleared(given).as_ref() != Some(&stored) {
        let why = format!(
            "{} belongs to another cluster than {given}. Check that it is the right volume",
            dir.display()
        );
        return Err(container.refusal(&why, &[("cluster.id", stored)]));
    }
    set_cluster_id(loaded, &stored);
    Ok(())
}

fn with_unused_bits_cleared(id: &str) -> Option<String> {
    let digits = base64::alphabet::URL_SAFE.as_str();
    let (start, last) = id.split_at_checked(21).filter(|(_, last)| last.len() == 1)?;
    Some(format!("{start}{}", digits.chars().nth(digits.find(last)? & 0b11_0000)?))
}

/// Returns a value of the directory's `meta.properties`. The node reports a damaged file when it opens the directory.
fn stored(dir: &Path, key: &str) -> Option<String> {
    let entries = properties::parse(&fs::read(dir.join(META)).ok()?).ok()?;
    entries.into_iter().find(|entry| entry.key == key).map(|entry| entry.value)
}

/// Returns whether Bitnami's directory holds data, or is on a volume that the user has mounted.
pub(super) fn has_bitnami_volume() -> bool {
    let dir = Path::new(BITNAMI);
    holds_data(dir).unwrap_or(true) || outlives_container(dir, &chronik_os::mounts().unwrap_or_default())
}

fn places_with_data() -> Result<Vec<String>> {
    let mut found = SortedSet::new();
    for place in PLACES {
        if holds_data(Path::new(place))? {
            found.insert(place.to_owned());
        }
    }
    // Ignore errors here: `/kafka` may hold other mounts, which the node's user may not read.
    let inner = fs::read_dir(WURSTMEISTER).into_iter().flatten().flatten().map(|entry| entry.path());
    let others = inner.chain([WURSTMEISTER.into()]).filter(|dir| holds_data(dir).unwrap_or(false));
    found.extend(others.map(|dir| dir.display().to_string()));
    Ok(found.into_iter().collect())
}

fn holds_data(dir: &Path) -> Result<bool> {
    Ok(exists(&dir.join(META))? || exists(&dir.join(METADATA_LOG))?)
}

/// Returns whether `dir` survives when the container is recreated, which it does on a named volume or a host directory.
/// An anonymous volume is recognized by its name of 64 hexadecimal digits.
fn outlives_container(dir: &Path, mounts: &[Mount]) -> bool {
    let around = mounts.iter().filter(|mount| dir.starts_with(&mount.point));
    around.max_by_key(|mount| mount.point.len()).is_some_and(|mount| {
        let volume = mount.source.strip_suffix("/_data").and_then(|path| path.rsplit('/').next());
        let is_anonymous =
            volume.is_some_and(|name| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit()));
        mount.point != "/" && !mount.is_memory && !is_anonymous
    })
}
