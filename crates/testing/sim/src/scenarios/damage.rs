//! Damaged files: one node or the whole cluster is stopped or killed. One node then restarts with a flipped bit, a
//! zeroed range, or a log without its last segment. No acknowledged record may be lost, whichever node starts first,
//! and the damaged node must repair itself.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use chronik_fakes::disk::MemoryDisk;
use chronik_log::disk::{Disk, Mode};
use chronik_records::batch::BatchIter;
use chronik_types::{NodeId, Offset};

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::workload;
use crate::cluster::{Cluster, Tally};
use crate::journal;
use crate::node::Death;
use crate::plan::Plan;
use crate::world::World;

const ROUNDS: u64 = 4;
/// Files that identify or lock the directory. They are never damaged, because the node could not start then.
const IDENTITY: [&str; 2] = ["meta.properties", ".lock"];

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let cluster = Cluster::new(world, Plan::draw_redundant(world))?;
    // With `min.insync.replicas=1`, the damaged replica could be the only one with all acknowledged records.
    workload::run(cluster, 3, &[("min.insync.replicas", "2")], tally, |cluster, _| rounds(cluster))
}

fn rounds(cluster: &mut Cluster) -> Result<()> {
    for _ in 0..ROUNDS {
        cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        let work = cluster.world.duration(Duration::from_millis(100), Duration::from_secs(3));
        cluster.run_until(cluster.world.now() + work, |_| false)?;
        let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
        let Some(victim) = cluster.world.pick(&ids) else { return Ok(()) };
        let is_clean = cluster.world.chance(35);
        let all = cluster.world.chance(60);
        for id in ids.iter().filter(|id| all || **id == victim) {
            if is_clean { cluster.stop(*id) } else { cluster.crash(*id, Death::Killed) }
        }
        let is_down =
            |cluster: &Cluster| cluster.down().contains(&victim) && (!all || cluster.alive().is_empty());
        cluster.run_until(cluster.world.now() + SETTLE_MAX, is_down)?;
        cluster.crash(victim, Death::Killed);
        damage(cluster, victim);
        cluster.start_all()?;
    }
    Ok(())
}

/// Damages one of the node's files: removes or empties a last segment, zeroes a range, or flips a bit.
fn damage(cluster: &mut Cluster, id: NodeId) {
    let world = cluster.world.clone();
    let disk = cluster.nodes[&id].disk.clone();
    let mut files = Vec::new();
    list(&disk, Path::new("/data"), &mut files);
    let logs: Vec<PathBuf> = files.iter().filter(|path| is_log(path)).cloned().collect();
    // Aim half of the bit flips at log segments, which are few among many small files.
    let from = if world.chance(50) { &logs } else { &files };
    if world.chance(15) {
        let last =
            world.pick(&logs).and_then(|log| logs.iter().rfind(|other| other.parent() == log.parent()));
        let Some(last) = last else { return };
        journal::note(&format!("n{id}: {} is gone", last.display()));
        let _ =
            if world.chance(50) { disk.remove_file(last) } else { disk.open(last, Mode::Truncate).map(drop) };
        cluster.tally.disk_faults += 1;
        return;
    }
    if world.chance(15)
        && let Some(path) = world.pick(&logs)
    {
        let len = disk.content(&path).map_or(0, |content| content.len()) as u64;
        let from = world.below(len.max(1));
        journal::note(&format!("n{id}: {} has zeros from {from} on", path.display()));
        let zeros = vec![0; (len - from).min(512) as usize];
        let _ = disk.open(&path, Mode::Write).and_then(|file| {
            file.write_all_at(&mut [IoSlice::new(&zeros)], from)?;
            file.sync_data()
        });
        cluster.tally.disk_faults += 1;
        return;
    }
    for _ in 0..20 {
        let Some(path) = world.pick(from) else { return };
        let len = disk.content(&path).map_or(0, |content| content.len());
        if len == 0 {
            continue;
        }
        let byte = world.below(len as u64) as usize;
        let bit = world.below(8) as u8;
        disk.flip(&path, byte, bit);
        if is_log(&path) && disk.content(&path).is_ok_and(|content| seems_sound(&content)) {
            // Undo a flip that cannot be detected, because all checksums and offsets are still valid.
            disk.flip(&path, byte, bit);
            continue;
        }
        journal::note(&format!("n{id}: bit {bit} of byte {byte} of {} flips", path.display()));
        cluster.tally.disk_faults += 1;
        return;
    }
}

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

fn list(disk: &MemoryDisk, dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in disk.list(dir).unwrap_or_default() {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            list(disk, &path, into);
        } else if !IDENTITY.contains(&&*entry.name) {
            into.push(path);
        }
    }
}

/// Whether a segment's batches all have valid checksums and consecutive offsets.
fn seems_sound(content: &[u8]) -> bool {
    let mut end = None;
    BatchIter::new(content).all(|batch| {
        batch.is_ok_and(|batch| {
            let header = batch.header();
            let follows = end.is_none_or(|end: Offset| end == header.base_offset());
            end = Some(header.next_offset());
            follows && batch.verify_crc().is_ok()
        })
    })
}
