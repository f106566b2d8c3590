//! Simulated files and directories. Each has a live state that programs see and a durable state that survives a power
//! failure.
//!
//! A file keeps its writes since the last sync. A crash persists or drops each sector of each write, tears some
//! sectors, and may apply or drop each length change. A directory keeps a journal of its changes since the last sync,
//! of which a crash persists a prefix.

use chronik_types::SortedMap;

use super::dice::Rng;

/// The unit that a write is torn into, in bytes.
const SECTOR: usize = 512;

pub(super) type NodeId = u64;

#[derive(Debug)]
pub(super) enum Node {
    File(FileNode),
    Dir(DirNode),
}

#[derive(Debug, Default)]
pub(super) struct FileNode {
    pub(super) live: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Change>,
    /// Whether the file is deleted. It still takes space for as long as it is open.
    pub(super) is_deleted: bool,
}

#[derive(Debug)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Length(usize),
}

fn put(content: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    if content.len() < at + bytes.len() {
        resize(content, at + bytes.len());
    }
    content[at..at + bytes.len()].copy_from_slice(bytes);
}

/// Truncates `content`, or extends it with zeros. Avoids `Vec::resize`, which is slow in unoptimized builds.
fn resize(content: &mut Vec<u8>, len: usize) {
    content.truncate(len);
    content.append(&mut vec![0; len - content.len()]);
}

impl FileNode {
    pub(super) fn write(&mut self, at: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        put(&mut self.live, at, bytes);
        self.pending.push(Change::Write { at, bytes: bytes.to_vec() });
    }

    pub(super) fn set_len(&mut self, len: usize) {
        resize(&mut self.live, len);
        self.pending.push(Change::Length(len));
    }

    pub(super) fn flip(&mut self, byte: usize, bit: u8) {
        for content in [&mut self.live, &mut self.durable] {
            if let Some(byte) = content.get_mut(byte) {
                *byte ^= 1 << bit;
            }
        }
    }

    /// Persists the pending writes. Writes that an earlier failed sync dropped are not retried.
    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                Change::Length(len) => resize(&mut self.durable, len),
                Change::Write { at, bytes } => put(&mut self.durable, at, &bytes),
            }
        }
    }

    /// Simulates a failed sync: the kernel drops the dirty state of what it could not write, though readers still see
    /// the data.
    pub(super) fn lose_pending(&mut self, dice: &mut Rng) {
        let pending = std::mem::take(&mut self.pending);
        reach_disk(&mut self.durable, pending, dice);
    }

    pub(super) fn crash(&mut self, dice: &mut Rng) {
        self.lose_pending(dice);
        self.is_deleted = false;
        self.live.clone_from(&self.durable);
    }
}

/// Lets an arbitrary part of the changes reach the disk.
fn reach_disk(durable: &mut Vec<u8>, pending: Vec<Change>, dice: &mut Rng) {
    // Sometimes persist all changes or none. Choosing per change would almost never produce these cases.
    let fate = dice.up_to(3);
    for change in pending {
        match change {
            _ if fate == 0 => {}
            Change::Length(len) => {
                if fate == 1 || dice.coin() {
                    durable.resize(len, 0);
                }
            }
            Change::Write { at, bytes } if fate == 1 => put(durable, at, &bytes),
            Change::Write { at, bytes } => tear(durable, at, &bytes, dice),
        }
    }
}

fn tear(durable: &mut Vec<u8>, at: usize, bytes: &[u8], dice: &mut Rng) {
    let end = at + bytes.len();
    let mut from = at;
    while from < end {
        let to = ((from / SECTOR + 1) * SECTOR).min(end);
        let sector = &bytes[from - at..to - at];
        match dice.up_to(7) {
            0..=2 => {}
            3 => put(durable, from, &sector[..dice.up_to(sector.len())]),
            _ => put(durable, from, sector),
        }
        from = to;
    }
    // The length may have reached the disk without the content.
    if dice.up_to(3) == 0 && durable.len() < end {
        durable.resize(end, 0);
    }
}

#[derive(Debug, Default)]
pub(super) struct DirNode {
    pub(super) live: SortedMap<String, NodeId>,
    durable: SortedMap<String, NodeId>,
    journal: Vec<Vec<(String, Option<NodeId>)>>,
}

impl DirNode {
    /// Changes several entries atomically.
    pub(super) fn change(&mut self, entries: Vec<(String, Option<NodeId>)>) {
        apply(&mut self.live, &entries);
        self.journal.push(entries);
    }

    pub(super) fn sync(&mut self) {
        for entries in self.journal.drain(..) {
            apply(&mut self.durable, &entries);
        }
    }

    pub(super) fn crash(&mut self, dice: &mut Rng) {
        let kept = dice.up_to(self.journal.len());
        for entries in self.journal.drain(..).take(kept) {
            apply(&mut self.durable, &entries);
        }
        self.live.clone_from(&self.durable);
    }
}

fn apply(entries: &mut SortedMap<String, NodeId>, changes: &[(String, Option<NodeId>)]) {
    for (name, node) in changes {
        match node {
            Some(node) => {
                entries.insert(name.clone(), *node);
            }
            None => {
                entries.remove(name);
            }
        }
    }
}
