//! Scripts for pauses and for order by key.

use chronik_calls::share::KeyState;

use super::*;

const PAUSED: Rules = Rules { backoff: Some(BACKOFF), ..RULES };
const ORDERED: Rules = Rules { is_ordered_by_key: true, ..PAUSED };

impl World {
    fn with_keys(rules: Rules, key: fn(i64) -> Option<u8>, pieces: &[Piece]) -> World {
        let mut world = World { key, ..World::new(rules, &[]) };
        for piece in pieces {
            world.append(*piece);
        }
        world
    }

    /// Fetches, and makes the writes that the fetch waits for.
    fn take(&mut self, records_max: u64) -> Delivery {
        loop {
            let delivery = self.acquire(&demand("a", records_max, true));
            if delivery.records > 0 || !self.machine.wants_write() {
                return delivery;
            }
            self.write();
        }
    }

    /// Works until nothing is delivered. Returns how many records were accepted.
    fn work(&mut self, fails: impl Fn(i64) -> bool) -> usize {
        let mut accepted = 0;
        while let Some(range) = self.take(1).ranges.pop() {
            let offset = range.offsets.start.0;
            self.acknowledge("a", offset, offset, if fails(offset) { Release } else { Accept }).unwrap();
            accepted += usize::from(!fails(offset));
            self.write();
        }
        accepted
    }
}

#[test]
fn pauses_grow_and_outlive_the_leader() {
    let mut world = World::new(PAUSED, &[Piece::Plain(1)]);
    assert_eq!(world.fetch("a", 1), "0-0x1");
    for (count, pause) in [(2, 10), (3, 20), (4, 40), (5, 40)] {
        world.acknowledge("a", 0, 0, Release).unwrap();
        let batches = world.write().batches;
        world.now += Duration::from_secs(pause - 1);
        world.load(0, &batches);
        assert_eq!(world.fetch("a", 1), "");
        world.now += Duration::from_millis(1001);
        assert_eq!(world.fetch("a", 1), format!("0-0x{count}"));
    }
}

#[test]
fn a_member_that_closes_pauses_only_records_that_have_used_half_of_their_attempts() {
    let mut world = World::new(PAUSED, &[Piece::Plain(1)]);
    for count in 1..=3 {
        assert_eq!(world.fetch("a", 1), format!("0-0x{count}"));
        world.machine.hand_back("a", world.now);
        world.write();
    }
    assert_eq!(world.fetch("a", 1), "");
}

#[test]
fn a_stored_pause_from_a_wrong_clock_is_cut_to_the_longest() {
    let mut world = World::new(PAUSED, &[Piece::Plain(1)]);
    world.load(0, &[StateBatch { retry_at: Millis(i64::MAX), ..stored(0, 0, DeliveryState::Available, 1) }]);
    assert_eq!(world.machine.next_expiry(), Some(BACKOFF.max));
}

#[test]
fn paused_records_hold_up_no_others_until_they_pass_their_bound() {
    let mut world = World::new(PAUSED, &[Piece::Plain(100); 120]);
    assert_eq!(world.work(|offset| offset % 10 == 0), 1099 * 9);
    let status = world.machine.status(clocks(world.now)).unwrap();
    assert_eq!((status.paused, status.is_full), (1100, true));
    assert!(world.machine.runs.iter().count() <= 2 * 1100, "finished records between them are one run");
    assert_eq!(world.machine.cancel(Some(&[Offset(0), Offset(1)])), 1);
    assert_eq!(world.machine.deliver_now(None), 1099);
    assert_eq!(world.work(|_| false), 12_000 - 1099 * 9 - 1);
}

#[test]
fn a_failing_key_holds_up_only_its_own_records() {
    let mut world =
        World::with_keys(ORDERED, |offset| Some((offset % 10) as u8), &[Piece::Compressed(100); 50]);
    assert_eq!(world.work(|offset| offset == 3), 4500);
    let waiting = world.machine.waiting(10, clocks(world.now));
    let [key] = &waiting.keys[..] else { panic!("{waiting:?}") };
    assert_eq!((key.key.as_deref(), key.offset, key.blocked, key.is_failing), (Some(&[3][..]), 3, 499, true));
    assert_eq!(key.state, KeyState::Paused { until_ms: waiting.paused[0].until_ms });
    assert_eq!(world.unpacks, 50, "a batch is unpacked once");
    world.now += BACKOFF.first;
    assert_eq!(ranges(&world.take(99)), "3-3x2");
    world.acknowledge("a", 3, 3, Accept).unwrap();
    assert_eq!(world.fetch("b", 99), "", "the key passes on when that is durable");
    world.write();
    assert_eq!(ranges(&world.take(99)), "13-13x1");
}

#[test]
fn a_new_leader_pauses_only_the_keys_that_may_be_held() {
    let mut world =
        World::with_keys(ORDERED, |offset| (offset != 1).then_some(offset as u8), &[Piece::Plain(70)]);
    assert_eq!(ranges(&world.acquire(&demand("a", 1, true))), "");
    let batches = world.write().batches;
    assert_eq!(batches, [stored(0, 63, DeliveryState::Available, 0)]);
    assert_eq!(ranges(&world.take(1)), "0-0x1");
    world.load(0, &batches);
    assert_eq!(world.work(|_| false), 1 + 6);
    world.now += LOCK;
    assert_eq!(world.work(|_| false), 63);
}

/// Returns a new leader of two records with one key. A member may hold the first from the former leader.
fn after_a_failover(first: Piece) -> World {
    let mut world = World::with_keys(ORDERED, |_| Some(0), &[first, Piece::Plain(1)]);
    world.load(0, &[stored(0, 0, DeliveryState::Available, 0)]);
    world
}

fn assert_waits(world: &mut World, time: Duration, then: &str) {
    let end = world.now + time;
    for now in [world.now, end.saturating_sub(Duration::from_millis(1))] {
        world.now = now;
        assert_eq!(ranges(&world.take(1)), "");
    }
    assert_eq!(world.machine.next_expiry(), Some(end));
    world.now = end;
    assert_eq!(ranges(&world.take(1)), then);
}

#[test]
fn a_key_stays_paused_although_the_held_record_is_trimmed() {
    for is_key_read in [false, true] {
        let mut world = after_a_failover(Piece::Plain(1));
        if is_key_read {
            assert_eq!(ranges(&world.take(1)), "");
        }
        world.offsets.start = Offset(1);
        world.machine.observe(world.offsets, Millis(0));
        assert_eq!(ranges(&world.take(1)), "");
        assert_eq!(world.machine.start(), Offset(0), "a further leader finds the record too");
        assert_waits(&mut world, LOCK, "1-1x1");
    }
}

#[test]
fn a_key_stays_paused_although_the_held_record_is_compacted() {
    assert_waits(&mut after_a_failover(Piece::Removed(1)), LOCK, "1-1x1");
}

#[test]
fn a_new_leader_waits_for_the_longest_lock_that_may_be_held() {
    let lasting = |lock_duration| Rules { lock_duration, ..ORDERED };
    let mut world = World::with_keys(ORDERED, |_| Some(0), &[Piece::Plain(2)]);
    world.acquire(&demand("a", 1, true));
    let batches = world.write().batches;
    world.machine.set_rules(lasting(2 * LOCK));
    assert_eq!(world.fetch("a", 1), "", "the longer duration is stored first");
    assert_eq!(ranges(&world.take(1)), "0-0x1");
    world.machine.set_rules(lasting(LOCK / 2));
    for _ in 0..2 {
        world.append(Piece::Plain(1));
        assert_eq!(ranges(&world.take(1)), "");
        world.load(0, &batches);
    }
    assert_waits(&mut world, 2 * LOCK, "0-0x1");
}

#[test]
fn order_can_be_switched_on_and_off_while_records_are_held() {
    let mut world = World::with_keys(RULES, |_| Some(0), &[Piece::Plain(4)]);
    assert_eq!(ranges(&world.take(2)), "0-1x1");
    world.machine.set_rules(Rules { backoff: None, ..ORDERED });
    world.machine.release("a", world.now);
    assert_eq!(ranges(&world.take(9)), "0-0x2");
    world.machine.set_rules(RULES);
    assert_eq!(ranges(&world.take(9)), "1-1x2 2-3x1");
}

#[test]
fn records_whose_keys_cannot_be_read_mix_with_no_others() {
    let mut world = World::with_keys(ORDERED, |offset| Some(offset as u8), &[Piece::Compressed(2); 3]);
    let mut damaged = world.log[1].to_vec();
    damaged[chronik_records::batch::HEADER_LEN..].fill(0);
    world.log[1] = damaged.into();
    for (first, last) in [(0, 1), (2, 2), (3, 3), (4, 5)] {
        assert_eq!(ranges(&world.take(9)), format!("{first}-{last}x1"));
        world.acknowledge("a", first, last, Accept).unwrap();
    }
}

#[test]
fn delivering_or_cancelling_all_spares_the_keys_that_may_be_held() {
    let mut world = World::with_keys(ORDERED, |offset| Some(offset as u8), &[Piece::Plain(3)]);
    let retry = StateBatch { retry_at: Millis(i64::MAX), ..stored(0, 0, DeliveryState::Available, 1) };
    let batches = [retry, stored(1, 2, DeliveryState::Available, 0)];
    world.load(0, &batches);
    assert_eq!(world.work(|_| false), 0);
    assert_eq!(world.machine.cancel(None), 1);
    world.load(0, &batches);
    assert_eq!(world.work(|_| false), 0);
    assert_eq!(world.machine.deliver_now(None), 1);
    assert_eq!(world.work(|_| false), 0);
    assert_eq!(world.machine.deliver_now(Some(&[Offset(1)])), 1);
    assert_eq!(world.work(|_| false), 1);
    world.now += LOCK;
    assert_eq!(world.work(|_| false), 2);
}

#[test]
fn a_pause_that_outlasts_its_setting_holds_up_no_others() {
    let mut world = World::new(PAUSED, &[Piece::Plain(100)]);
    assert_eq!(world.work(|offset| offset == 0), 99);
    world.machine.set_rules(RULES);
    world.append(Piece::Plain(300));
    assert_eq!(world.work(|_| false), 300);
    world.now += BACKOFF.first;
    assert_eq!(world.work(|_| false), 1);
    assert_eq!(world.machine.start(), Offset(400));
}

#[test]
fn a_retry_that_cannot_be_read_holds_up_no_others() {
    for rules in [PAUSED, ORDERED] {
        let mut world = World::with_keys(rules, |offset| Some(offset as u8), &[Piece::Plain(2)]);
        assert_eq!(world.work(|offset| offset == 0), 1);
        world.append(Piece::Plain(3));
        world.machine.drop_batches();
        world.now += BACKOFF.first;
        world.readable_from = Offset(2);
        assert_eq!(world.work(|_| false), 3);
        world.readable_from = Offset::ZERO;
        assert_eq!(ranges(&world.take(9)), "0-0x2");
    }
}

#[test]
fn a_capped_share_partition_stops_growing_and_loses_nothing() {
    for rules in [PAUSED, ORDERED] {
        let mut world = World::with_keys(rules, |offset| Some(offset as u8), &[Piece::Plain(200)]);
        world.machine.set_capped(true);
        assert_eq!(world.work(|_| true), 0);
        assert_eq!(world.machine.runs.totals().deferred, 64);
        assert!(world.machine.is_at_cap());
        let memory = world.machine.deferral_memory().unwrap();
        assert!((10_000..32 << 10).contains(&memory), "{memory}");
        world.now += Duration::from_secs(11);
        assert_eq!(world.work(|_| false), 200);
        assert_eq!(world.machine.deferral_memory(), Some(0));
    }
}
