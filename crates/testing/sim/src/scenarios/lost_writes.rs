//! A broker restarts without records that it had acknowledged, and must not become leader with the incomplete log.
//! The cause is a power loss with `flush.messages` relaxed, a damaged or lost journal, an old copy of its disk, or an
//! unmounted log directory. In the first three cases, the broker returns before the other replicas.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use chronik_fakes::disk::MemoryDisk;
use chronik_log::disk::{Disk, Mode};
use chronik_types::NodeId;

use super::cluster::SETTLE_MAX;
use super::workload::{self, Configs};
use crate::cluster::{Cluster, Tally};
use crate::journal;
use crate::node::Death;
use crate::plan::{DATA, Plan};
use crate::world::World;

/// With `min.insync.replicas` equal to the replication factor, a replica that leaves the ISR stays eligible for
/// leadership.
const DURABLE: Configs = &[("min.insync.replicas", "3")];
const RELAXED: Configs =
    &[("min.insync.replicas", "3"), ("flush.messages", "1000000"), ("segment.bytes", "1048576")];
/// How long the victim runs before the next step of the scenario.
const ALONE: Duration = Duration::from_secs(2);
const UNMOUNTED: &str = "/unmounted";
const COPY: &str = "/copy";
const DEVICE: &str = "/device";

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut cluster = Cluster::new(world, Plan::separate_controller())?;
    let Some(victim) = world.pick(&cluster.plan.broker_ids()) else { return Ok(Vec::new()) };
    match world.below(5) {
        4 => workload::run(cluster, 3, DURABLE, tally, |cluster, _| {
            cluster.run_for(Duration::from_millis(500))?;
            copy_folder(&cluster.nodes[&victim].disk, Path::new(DATA), Path::new(COPY))?;
            come_back_first(cluster, victim, |disk| {
                journal::note(&format!("n{victim} gets an old copy of its disk"));
                disk.remove_dir_all(Path::new(DATA))?;
                Ok(disk.rename(Path::new(COPY), Path::new(DATA))?)
            })
        }),
        0 => workload::run(cluster, 3, RELAXED, tally, |cluster, _| {
            come_back_first(cluster, victim, |_| Ok(()))
        }),
        1 => {
            if let Some(node) = cluster.nodes.get_mut(&victim)
                && world.below(2) == 0
            {
                node.disk.create_dir_all(Path::new(DEVICE))?;
                node.disk.sync_dir(Path::new("/"))?;
                node.file.insert("chronik.journal.dir".to_owned(), DEVICE.to_owned());
            }
            workload::run(cluster, 3, DURABLE, tally, |cluster, _| {
                come_back_first(cluster, victim, |disk| damage_journal(world, disk))
            })
        }
        choice => {
            let replication_factor = if choice == 2 { 1 } else { 3 };
            workload::run(cluster, replication_factor, &[], tally, |cluster, _| {
                start_unmounted(cluster, victim)
            })
        }
    }
}

/// Cuts the victim's power, kills the other brokers, applies `damage`, and restarts the victim first.
fn come_back_first(
    cluster: &mut Cluster,
    victim: NodeId,
    damage: impl FnOnce(&MemoryDisk) -> Result<()>,
) -> Result<()> {
    cluster.run_for(cluster.world.duration(Duration::from_millis(200), Duration::from_secs(3)))?;
    cluster.crash(victim, Death::PowerLoss);
    cluster.expect_within(SETTLE_MAX, "the victim is fenced", |cluster| !cluster.is_in_sync(victim))?;
    for id in cluster.plan.broker_ids() {
        cluster.crash(id, Death::Killed);
    }
    let has_no_leader =
        |cluster: &Cluster| cluster.partitions().iter().all(|partition| !partition.has_leader());
    cluster.expect_within(SETTLE_MAX, "no partition has a leader", has_no_leader)?;
    damage(&cluster.nodes[&victim].disk)?;
    cluster.tally.disk_faults += 1;
    cluster.start(victim)?;
    cluster.run_for(ALONE)?;
    cluster.start_all()
}

/// Copies a folder durably, in one instant, as a snapshot of a volume does.
pub(super) fn copy_folder(disk: &MemoryDisk, from: &Path, to: &Path) -> Result<()> {
    disk.create_dir_all(to)?;
    for entry in disk.list(from)? {
        if entry.is_dir {
            copy_folder(disk, &from.join(&entry.name), &to.join(&entry.name))?;
        } else {
            let file = disk.open(&to.join(&entry.name), Mode::Truncate)?;
            file.write_all_at(&mut [IoSlice::new(&disk.content(&from.join(&entry.name))?)], 0)?;
            file.sync_data()?;
        }
    }
    disk.sync_dir(to)?;
    Ok(disk.sync_dir(to.parent().unwrap_or(to))?)
}

fn damage_journal(world: &World, disk: &MemoryDisk) -> Result<()> {
    let marker = Path::new(DATA).join("chronik-journal");
    if !disk.exists(&marker)? {
        // The journal is created when it is first used.
        return Ok(());
    }
    let on_device = disk.content(&marker.join("location")).ok().map(String::from_utf8).transpose()?;
    let folder = on_device.map_or_else(|| marker.clone(), PathBuf::from);
    let how = world.below(6);
    journal::note(&format!("the journal in {} is damaged in way {how}", folder.display()));
    if how == 5 {
        // The device is replaced, and the operator removes the marker directory, as the startup error advises.
        return Ok([folder, marker].iter().try_for_each(|path| disk.remove_dir_all(path))?);
    }
    for entry in disk.list(&folder)? {
        let path = folder.join(entry.name);
        let used = disk.content(&path)?.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
        let file = disk.open(&path, Mode::Write)?;
        let at = world.below(used as u64);
        match how {
            // A node refuses to start if `owner` does not match, so remove that file, as the error advises.
            _ if path.ends_with("owner") => disk.remove_file(&path)?,
            0 => disk.remove_file(&path)?,
            1 => file.set_len(at)?,
            2 => disk.flip(&path, at as usize, world.below(8) as u8),
            3 => file.write_all_at(&mut [IoSlice::new(&[0; 64])], at)?,
            _ => file.write_all_at(&mut [IoSlice::new(&vec![0; used - at as usize])], at)?,
        }
    }
    Ok(())
}

/// The victim starts once with an empty mount point, which it formats, and then with its disk again.
fn start_unmounted(cluster: &mut Cluster, victim: NodeId) -> Result<()> {
    let disk = cluster.nodes[&victim].disk.clone();
    let data = Path::new(DATA);
    cluster.run_for(Duration::from_millis(500))?;
    cluster.crash(victim, Death::Killed);
    journal::note(&format!("the disk of n{victim} is not mounted"));
    disk.rename(data, Path::new(UNMOUNTED))?;
    cluster.tally.disk_faults += 1;
    cluster.start(victim)?;
    cluster.run_for(ALONE)?;
    cluster.crash(victim, Death::Killed);
    journal::note(&format!("the disk of n{victim} is mounted"));
    disk.remove_dir_all(data)?;
    disk.rename(Path::new(UNMOUNTED), data)?;
    cluster.start(victim)
}
