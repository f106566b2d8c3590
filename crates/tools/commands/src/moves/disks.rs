//! Plans moves between the log directories of one broker: to even them out, or to empty one.
//!
//! Directories are compared by the bytes of their replicas, in proportion to the size of their disks. A replica moves
//! at most once in a plan, and only to a directory that has room for it.

use chronik_types::SortedSet;

use crate::options::partition_name::PartitionName;

/// Two directories are even if less than this fraction (1/n) of the fuller one's bytes would have to move.
const TOLERANCE_DIVISOR: u64 = 20;

/// A log directory, as it will be once the moves in progress have ended.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// Whether the directory is online and not cordoned.
    pub is_open: bool,
    /// The bytes of all its replicas.
    pub used_bytes: u64,
    /// The replicas that may move, by size.
    pub replicas: SortedSet<(u64, PartitionName)>,
}

/// The move of a replica, between directories that are given by their indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskMove {
    pub name: PartitionName,
    pub bytes: u64,
    pub from: usize,
    pub to: usize,
}

impl Disk {
    fn share_with(&self, bytes: u64) -> f64 {
        (self.used_bytes + bytes) as f64 / self.total_bytes.max(1) as f64
    }

    /// Returns the most bytes that the directory can accept. A broker keeps 1% of the disk free, up to 1 GiB.
    fn room(&self) -> u64 {
        self.free_bytes.saturating_sub((self.total_bytes / 100).min(1 << 30))
    }
}

/// Plans to move every replica out of directory `from`, the largest first. Each replica goes to the directory that
/// would be least full after receiving it.
///
/// # Errors
/// No open directory has room for a replica. The error holds that replica's size and name.
pub fn empty(disks: &[Disk], from: usize) -> Result<Vec<DiskMove>, (u64, PartitionName)> {
    let mut disks = disks.to_vec();
    let mut counts: Vec<usize> = disks.iter().map(|disk| disk.replicas.len()).collect();
    let mut moves = Vec::new();
    while let Some((bytes, name)) = disks[from].replicas.last().cloned() {
        let open =
            (0..disks.len()).filter(|at| *at != from && disks[*at].is_open && disks[*at].room() >= bytes);
        // Spread empty replicas by replica count, since they do not change how full a directory is.
        let share = |at: usize| if bytes == 0 { 0.0 } else { disks[at].share_with(bytes) };
        let to = open.min_by(|a, b| share(*a).total_cmp(&share(*b)).then(counts[*a].cmp(&counts[*b])));
        let Some(to) = to else { return Err((bytes, name)) };
        counts[to] += 1;
        moves.push(apply(&mut disks, DiskMove { name, bytes, from, to }));
    }
    Ok(moves)
}

/// Returns the moves that even out the open directories.
pub fn even(disks: &[Disk]) -> Vec<DiskMove> {
    let mut disks = disks.to_vec();
    let mut moves = Vec::new();
    while let Some(next) = best_move(&disks) {
        moves.push(apply(&mut disks, next));
    }
    moves
}

/// Finds the next move. It tries the fullest source directory first, and for each source the emptiest destination
/// first.
fn best_move(disks: &[Disk]) -> Option<DiskMove> {
    let mut order: Vec<usize> = (0..disks.len()).filter(|at| disks[*at].is_open).collect();
    order.sort_by(|a, b| disks[*a].share_with(0).total_cmp(&disks[*b].share_with(0)));
    let mut pairs = (0..order.len()).rev().flat_map(|high| (0..high).map(move |low| (high, low)));
    pairs.find_map(|(high, low)| {
        let from = order[high];
        let to = order[low];
        let (bytes, name) = best_replica(&disks[from], &disks[to])?.clone();
        Some(DiskMove { name, bytes, from, to })
    })
}

/// Finds the replica whose move makes two directories most even. Returns `None` if the gain is not worth the copy.
fn best_replica<'a>(from: &'a Disk, to: &Disk) -> Option<&'a (u64, PartitionName)> {
    let [from_total, to_total] = [from, to].map(|disk| u128::from(disk.total_bytes.max(1)));
    let gap = (u128::from(from.used_bytes) * to_total).checked_sub(u128::from(to.used_bytes) * from_total)?;
    let ideal = u64::try_from(gap / (from_total + to_total)).ok()?;
    if ideal <= from.used_bytes / TOLERANCE_DIVISOR {
        return None;
    }
    let bound = (ideal.min(to.room()) + 1, PartitionName::default());
    let nearest = [from.replicas.range(..&bound).next_back(), from.replicas.range(&bound..).next()];
    let helps = |bytes: u64| bytes > 0 && bytes <= to.room() && bytes <= ideal + ideal / 2;
    nearest
        .into_iter()
        .flatten()
        .filter(|(bytes, _)| helps(*bytes))
        .min_by_key(|(bytes, _)| bytes.abs_diff(ideal))
}

fn apply(disks: &mut [Disk], one: DiskMove) -> DiskMove {
    disks[one.from].replicas.remove(&(one.bytes, one.name.clone()));
    // Do not add to the source's free bytes: the original is deleted only after `file.delete.delay.ms`.
    disks[one.from].used_bytes -= one.bytes;
    disks[one.to].used_bytes += one.bytes;
    disks[one.to].free_bytes -= one.bytes;
    one
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(total_bytes: u64, topic: &str, sizes: &[u64]) -> Disk {
        let used_bytes = sizes.iter().sum();
        let replicas = sizes
            .iter()
            .zip(0..)
            .map(|(bytes, index)| (*bytes, PartitionName { topic: topic.to_owned(), index }))
            .collect();
        Disk { total_bytes, free_bytes: total_bytes - used_bytes, is_open: true, used_bytes, replicas }
    }

    fn shown(moves: &[DiskMove]) -> Vec<(u64, usize, usize)> {
        moves.iter().map(|one| (one.bytes, one.from, one.to)).collect()
    }

    #[test]
    fn disks_are_evened_out_in_proportion_to_their_size() {
        let full = disk(1000, "a", &[100, 100, 100, 100, 0]);
        assert_eq!(shown(&even(&[full.clone(), disk(1000, "b", &[])])), [(100, 0, 1); 2]);
        assert_eq!(shown(&even(&[full.clone(), disk(3000, "b", &[])])), [(100, 0, 1); 3]);
        assert_eq!(even(&[full.clone(), Disk { is_open: false, ..disk(1000, "b", &[]) }]), []);
        assert_eq!(even(&[full, Disk { free_bytes: 50, ..disk(1000, "b", &[]) }]), [], "other files fill it");
    }

    #[test]
    fn a_move_that_gains_little_is_not_made() {
        assert_eq!(even(&[disk(1000, "a", &[500]), disk(1000, "b", &[])]), []);
        assert_eq!(even(&[disk(1000, "a", &[400, 10]), disk(1000, "b", &[390])]), []);
        let blocked = [disk(1000, "a", &[900]), disk(1000, "b", &[200, 200]), disk(1000, "c", &[])];
        assert_eq!(shown(&even(&blocked)), [(200, 1, 2)], "the fullest cannot be helped, the next can");
    }

    #[test]
    fn a_disk_is_emptied_if_the_others_have_room() {
        let disks = [disk(1000, "a", &[300, 200, 0, 0]), disk(1000, "b", &[200]), disk(1000, "c", &[])];
        assert_eq!(shown(&empty(&disks, 0).unwrap()), [(300, 0, 2), (200, 0, 1), (0, 0, 2), (0, 0, 1)]);
        let tight = [disks[0].clone(), disk(1000, "b", &[600])];
        assert_eq!(empty(&tight, 0), Err((200, PartitionName { topic: "a".to_owned(), index: 1 })));
    }
}
