//! Compares the committed records of both clusters, and the last value of each key (`mirror verify --batches`).
//!
//! In each call, a broker compares the records of one fetch. The clusters compact independently, so a record that is
//! missing on one side is a difference only if no later record has its key. This module tracks such keys across calls.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_calls::CompareMirrorRecords;
use chronik_calls::mirror::{ComparedRecords, Comparison, Impact, KeyedRecord, SharedRange, Side, Verdict};
use chronik_config::StateKind;
use chronik_types::{Offset, SortedMap};

use super::{Mirror, MirrorState, Verified};
use crate::text::counted;
use crate::{Client, platform};

/// The most calls at a time.
const CALLS_MAX: usize = 16;
/// Roughly how many bytes one call reads from the source.
const CALL_BYTES: u64 = 1 << 20;
/// If a round of concurrent calls takes longer than this, the link to the source is the bottleneck, and the next round
/// has fewer calls.
const SLOW_CALLS: Duration = Duration::from_secs(2);

/// The comparison of one partition.
struct Scan {
    /// The next call.
    call: CompareMirrorRecords,
    /// The calls that read each cluster's log beyond the shared offsets, where a key may have a newer value.
    tails: Vec<CompareMirrorRecords>,
    /// The keys whose latest value so far exists only at the source, each with that value's offset. `only_here` is the
    /// same for this cluster.
    only_there: SortedMap<u64, Offset>,
    only_here: SortedMap<u64, Offset>,
    compacted: usize,
    may_have_deleted: bool,
}

impl Mirror {
    /// Compares every record in [`Verified::ranges`], within the mirror's throttle. `advance` is called with the number
    /// of offsets that each step has compared.
    pub fn compare_records(
        &self,
        client: &mut Client,
        verified: &mut Verified,
        advance: &mut dyn FnMut(u64),
    ) {
        let mut pending: VecDeque<_> =
            verified.ranges().into_iter().map(|range| Scan::new(self.name(), range)).collect();
        let copying = super::names(&self.topics_in(&MirrorState::is_read_only));
        let throttle = self.config.bytes_per_second;
        let count_max = throttle.map_or(CALLS_MAX, |rate| ((rate / CALL_BYTES) as usize).clamp(1, CALLS_MAX));
        let mut count = 1;
        while !pending.is_empty() {
            let found = verified.kinds.entry(StateKind::Records).or_default();
            let scans: Vec<Scan> = pending.drain(..count.min(pending.len())).collect();
            let calls: Vec<_> = scans.iter().map(|scan| scan.call.clone()).collect();
            let began = platform::elapsed();
            let mut bytes = 0;
            for ((mut scan, call), step) in
                scans.into_iter().zip(&calls).zip(client.ask_mirror_together(&calls))
            {
                let CompareMirrorRecords { topic, partition, from, to, side, .. } = call;
                bytes += step.as_ref().map_or(0, |step| step.bytes);
                match step {
                    Err(error) => {
                        found.add(
                            Verdict::NotChecked,
                            topic,
                            partition,
                            format!("from offset {from} on: {error}"),
                        );
                    }
                    Ok(ComparedRecords { difference: Some(text), .. }) => {
                        found.add(Verdict::Differs, topic, partition, text);
                    }
                    Ok(step) if step.next <= *from => {
                        let text = format!("from offset {from} on: a transaction is open");
                        found.add(Verdict::NotChecked, topic, partition, text).impact =
                            if copying.contains(topic) { Impact::Nothing } else { Impact::Shutdown };
                    }
                    Ok(step) => {
                        if *side == Side::Both {
                            advance(step.next.min(*to).0.abs_diff(from.0));
                        }
                        if scan.advance(&step) { pending.push_front(scan) } else { scan.report(found) }
                    }
                }
            }
            let is_slow = platform::elapsed() > began + SLOW_CALLS;
            count = if is_slow { count.div_ceil(2) } else { count_max.min(2 * count) };
            if let Some(rate) = throttle {
                client.sleep(Duration::from_millis(bytes * 1000 / rate.max(1)));
            }
        }
    }
}

impl Scan {
    fn new(mirror: &str, SharedRange { topic, partition, from, to }: SharedRange) -> Scan {
        let mirror = mirror.to_owned();
        Scan {
            call: CompareMirrorRecords {
                mirror,
                topic,
                partition,
                from,
                to,
                side: Side::Both,
                wants_keys: false,
            },
            tails: Vec::new(),
            only_there: SortedMap::new(),
            only_here: SortedMap::new(),
            compacted: 0,
            may_have_deleted: false,
        }
    }

    /// Processes the answer to `self.call`, and returns whether another call is needed.
    fn advance(&mut self, step: &ComparedRecords) -> bool {
        let is_shared = self.call.side == Side::Both;
        if step.has_expired {
            self.only_there.clear();
            self.only_here.clear();
        }
        for &KeyedRecord { key, offset, side, is_tombstone } in &step.keys {
            for (own, values) in [(Side::Source, &mut self.only_there), (Side::Here, &mut self.only_here)] {
                if !is_shared || side == Side::Both || side == own && is_tombstone {
                    values.remove(&key);
                } else if side == own {
                    values.insert(key, offset);
                }
            }
        }
        self.call.from = step.next;
        self.call.wants_keys = !self.only_there.is_empty() || !self.only_here.is_empty();
        if is_shared {
            self.compacted += step.compacted;
            self.may_have_deleted = step.may_have_deleted;
            let tail = |(side, to)| CompareMirrorRecords { side, to, ..self.call.clone() };
            self.tails = [(Side::Source, step.source_end), (Side::Here, step.own_end)].map(tail).into();
        }
        while self.call.from >= self.call.to {
            match self.tails.pop() {
                Some(tail) if self.call.wants_keys => self.call = tail,
                _ => return false,
            }
        }
        self.call.side == Side::Both || self.call.wants_keys
    }

    fn report(&self, found: &mut Comparison) {
        let CompareMirrorRecords { topic, partition, .. } = &self.call;
        if let Some(first) = self.only_here.values().min() {
            let keys = counted(self.only_here.len(), "key");
            let text = format!("only this cluster still has a value for {keys}, first at offset {first}");
            found.add(Verdict::Differs, topic, partition, text);
        }
        if let Some(first) = self.only_there.values().min() {
            let keys = counted(self.only_there.len(), "key");
            let text = format!("only the source has the last value of {keys}, first at offset {first}");
            if self.may_have_deleted {
                let text = format!("{text}; tombstones may have been written here since, and have expired");
                found.add(Verdict::NotChecked, topic, partition, text);
            } else {
                found.add(Verdict::Missing, topic, partition, text);
            }
        } else if self.compacted > 0 {
            let text = format!("the log here is compacted, and lacks {}", counted(self.compacted, "record"));
            found.add(Verdict::NotChecked, topic, partition, text).impact = Impact::Nothing;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdicts for a log of one key. Each letter is a record: `s` exists only at the source, `h` only
    /// here, and `b` in both clusters. A capital letter is a tombstone.
    fn verdicts(shared: &str, written_here: &str) -> Vec<Verdict> {
        let to = Offset(shared.len() as i64);
        let mut scan =
            Scan::new("old", SharedRange { topic: "t".into(), partition: 0, from: Offset::ZERO, to });
        for (offset, letter) in (0..).map(Offset).zip(shared.chars().chain(written_here.chars())) {
            let side =
                [Side::Source, Side::Here, Side::Both]["shb".find(letter.to_ascii_lowercase()).unwrap()];
            let keys = vec![KeyedRecord { key: 1, offset, side, is_tombstone: letter.is_uppercase() }];
            let own_end = to.plus(written_here.len() as i64);
            let step = ComparedRecords { next: offset.plus(1), keys, own_end, ..ComparedRecords::default() };
            assert_eq!(scan.advance(&step), step.next < own_end);
        }
        let mut found = Comparison::default();
        scan.report(&mut found);
        found.differences.iter().map(|one| one.verdict).collect()
    }

    #[test]
    fn only_the_last_value_of_a_key_counts() {
        for shared in ["shb", "sS", "hH", "hB", "H"] {
            assert_eq!(verdicts(shared, ""), [], "{shared}");
        }
        assert_eq!(verdicts("h", ""), [Verdict::Differs]);
        assert_eq!(verdicts("hS", ""), [Verdict::Differs]);
        assert_eq!(verdicts("bs", ""), [Verdict::Missing]);
        assert_eq!(verdicts("s", "h"), []);
    }
}
