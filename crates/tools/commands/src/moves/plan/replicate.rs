//! Plans another replication factor for a topic.

use super::{Brokers, Move, Placed, changes};

/// Gives each partition of `topic` this many replicas. New ones go to `open` brokers, as in a drain. A partition never
/// loses its leader; first go replicas that are out of sync, then cordoned ones, then those that share a rack.
///
/// # Errors
/// A message about a partition for which there are too few brokers, or too few replicas in sync.
pub fn replicate(
    topic: &str,
    factor: usize,
    live: &Brokers,
    open: &Brokers,
    partitions: &[Placed],
) -> Result<Vec<Move>, String> {
    let mut load = live.load(partitions);
    let before: Vec<Placed> = partitions.iter().filter(|one| one.name.topic == topic).cloned().collect();
    let mut after = before.clone();
    for Placed { name, replicas, isr, leader, .. } in &mut after {
        while replicas.len() < factor {
            let Some(next) = live.addition(replicas, open.rack_of.keys().copied(), &load) else {
                return Err(format!(
                    "{name} can have only {} replicas, not {factor}: start or uncordon more brokers",
                    replicas.len()
                ));
            };
            *load.entry(next).or_default() += 1;
            replicas.push(next);
        }
        // The controller would not end such a move before the replicas that stay are in sync.
        if replicas.len() > factor && replicas.iter().filter(|id| isr.contains(id)).count() < factor {
            return Err(format!(
                "{name} has fewer than {factor} replicas in sync: see `chronik cluster status`"
            ));
        }
        while replicas.len() > factor {
            let expendable = |id: &i32| {
                let shares_rack = live.shares_rack(*id, replicas.iter().copied());
                (
                    Some(*id) != *leader,
                    !isr.contains(id),
                    !open.is_live(*id),
                    shares_rack,
                    load.get(id).copied(),
                )
            };
            let gone = replicas.iter().copied().max_by_key(expendable).expect("the partition has replicas");
            load.entry(gone).and_modify(|count| *count -= 1);
            replicas.retain(|id| *id != gone);
        }
    }
    Ok(changes(&before, &after))
}
