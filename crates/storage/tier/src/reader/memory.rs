//! The readers of a node, and the memory that they share. There is no I/O here.
//!
//! Memory is reserved before a download, and free again once its batches have been sent. A client's *allowance* is
//! about what it has consumed in the last ten seconds, up to an equal share of the memory. A reader for which a client
//! is waiting queues for memory. A reader that only reads ahead gets memory only if no queued reader needs that memory.
//! A shortage of memory drops unread batches only when they have stayed unread for seconds while a client has nothing
//! to read. A reader that is closed for another reason, such as being idle, drops its batches too.
//!
//! A reader that queues holds no reservation, and partial batches take at most a quarter of the memory, so readers
//! cannot deadlock.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Duration;

use chronik_types::{ErrorCode, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};

use super::indexes::IndexCache;
use super::split::Piece;
use super::{Client, Limits, Waiter};

const MIB: u64 = 1 << 20;
/// The size of a reader's first range, and of the largest. The latter is a multiple of the usual chunk size.
const RANGE_BYTES_MIN: u64 = MIB;
const RANGE_BYTES_MAX: u64 = 12 * MIB;
/// The most that a reader has downloaded or requested ahead of its consumers.
const WINDOW_BYTES_MAX: u64 = 8 * RANGE_BYTES_MAX;
/// A client's allowance is split into at most this many ranges. With more partitions, its readers take turns instead.
const RANGES_PER_ALLOWANCE: u64 = 16;
/// The allowance of a client that has not consumed anything yet.
const ALLOWANCE_BYTES_MIN: u64 = 8 * MIB;
/// The size of already sent batches that a reader keeps while memory is free, for a repeated fetch. A reader that
/// several clients share keeps more.
const SENT_BYTES_MAX: u64 = 2 * MIB;
const SHARED_SENT_BYTES_MAX: u64 = 32 * MIB;
/// The most readers that one client has in one partition.
const PLACES_MAX: usize = 4;
/// How long a reader is kept after its last request.
pub(super) const IDLE: Duration = Duration::from_secs(30);
/// How long unread batches are kept, even if other clients wait for memory.
const GRACE: Duration = Duration::from_secs(5);

pub(super) type Key = (TopicId, PartitionIndex);

/// One position in a partition, and the batches around it.
pub(super) struct Reader {
    key: Key,
    /// The client that opened the reader, and is charged for its memory.
    pub(super) client: Client,
    pub(super) is_shared: bool,
    /// The downloaded batches. The pieces are contiguous, up to `end`. The first `sent` of them have been sent.
    pub(super) pieces: VecDeque<Piece>,
    pub(super) sent: usize,
    pub(super) end: Offset,
    pub(super) usage: Usage,
    /// The number of bytes sent or skipped. The range size and the read-ahead window grow in proportion to it.
    pub(super) progress: u64,
    /// Whether a client has come back for more, so that reading ahead is worth it.
    pub(super) is_sequential: bool,
    pub(super) asked: Duration,
    /// Whether a client waits for the batches at `end`.
    pub(super) is_awaited: bool,
    /// The highest last stable offset of a client that needs aborted transactions.
    pub(super) stable: Offset,
    /// The failure of the last download, and of the last search for aborted transactions.
    pub(super) failure: Option<ErrorCode>,
    pub(super) search_failure: Option<ErrorCode>,
    pub(super) waiters: Vec<Waiter>,
    pub(super) task: Option<Waker>,
    grant: Grant,
}

/// A reader's memory, in bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) reserved: u64,
    pub(super) unread: u64,
    pub(super) sent: u64,
    pub(super) partial: u64,
}

impl Usage {
    fn held(self) -> u64 {
        self.reserved + self.unread
    }

    pub(super) fn total(self) -> u64 {
        self.held() + self.sent + self.partial
    }

    fn replace(&mut self, old: Usage, new: Usage) {
        self.reserved = self.reserved + new.reserved - old.reserved;
        self.unread = self.unread + new.unread - old.unread;
        self.sent = self.sent + new.sent - old.sent;
        self.partial = self.partial + new.partial - old.partial;
    }
}

/// The state of a reader's request for the memory of its next range.
#[derive(Clone, Copy)]
enum Grant {
    None,
    Queued { ticket: u64, range_bytes: u64 },
    Granted { range_bytes: u64 },
}

#[derive(Default)]
struct Account {
    usage: Usage,
    readers: u64,
    /// The bytes that were consumed. A tenth is forgotten every second.
    recent: u64,
    /// The client's readers that wait for memory, by ticket: each reader's id and the bytes that it needs.
    queue: SortedMap<u64, (u64, u64)>,
    /// Whether none of the batches that the client is asking for are in memory. It may still hold unread batches of
    /// partitions that it has paused.
    is_starved: bool,
}

#[derive(Default)]
pub(super) struct Memory {
    /// The time and the limits are refreshed whenever the lock is taken.
    pub(super) now: Duration,
    pub(super) limits: Limits,
    pub(super) readers: SortedMap<u64, Reader>,
    by_partition: SortedMap<Key, Vec<u64>>,
    accounts: SortedMap<Client, Account>,
    /// The clients that have a queue, and the readers that keep sent batches.
    queued: SortedSet<Client>,
    with_sent: SortedSet<u64>,
    pub(super) usage: Usage,
    pub(super) indexes: IndexCache,
    /// Whether the next queued reader is blocked by the node's memory limit or rate quota, and not by its allowance.
    is_short: bool,
    /// The bytes that were downloaded beyond the rate quota. `repaid` is when this was last updated.
    debt: f64,
    repaid: Duration,
    next_number: u64,
    swept: Duration,
    pub(super) has_sweeper: bool,
    /// The waiters to wake once the lock is released. The `displaced` ones are woken at the next sweep.
    pub(super) woken: Vec<Waiter>,
    displaced: Vec<Waiter>,
}

impl Reader {
    pub(super) fn wake_task(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }

    pub(super) fn add_waiter(&mut self, waiter: Waiter) {
        self.waiters.retain(|other| other.is_alive() && !other.is_same(&waiter));
        self.waiters.push(waiter);
    }

    fn drop_sent(&mut self, bytes_max: u64) {
        while self.usage.sent > bytes_max {
            self.usage.sent -=
                self.pieces.pop_front().expect("a piece remains while `usage.sent` is above zero").memory();
            self.sent -= 1;
        }
    }
}

impl Memory {
    /// Returns the reader that has the batch at `offset`, or else a reader that will download that batch next.
    pub(super) fn find(&self, key: Key, offset: Offset) -> Option<u64> {
        let mut ids = self.by_partition.get(&key)?.iter().copied();
        let has = |id: &u64| {
            let reader = &self.readers[id];
            reader.pieces.front().is_some_and(|first| (first.start..reader.end).contains(&offset))
        };
        ids.clone().find(has).or_else(|| ids.find(|id| self.readers[id].end == offset))
    }

    pub(super) fn open(&mut self, key: Key, client: &Client, offset: Offset) -> u64 {
        let ids = self.by_partition.get(&key).into_iter().flatten().copied();
        let own: Vec<u64> = ids.filter(|id| self.readers[id].client == *client).collect();
        if own.len() >= PLACES_MAX
            && let Some(oldest) = own.into_iter().min_by_key(|id| self.readers[id].asked)
        {
            // Wake its waiters only at the next sweep. Woken at once, they would open a reader and displace another
            // one, in a busy loop.
            let waiters = self.change(oldest, |reader| std::mem::take(&mut reader.waiters));
            self.displaced.extend(waiters.into_iter().flatten());
            self.close(oldest);
        }
        let id = self.number();
        let reader = Reader {
            key,
            client: client.clone(),
            is_shared: false,
            pieces: VecDeque::new(),
            sent: 0,
            end: offset,
            usage: Usage::default(),
            progress: 0,
            is_sequential: false,
            asked: self.now,
            is_awaited: false,
            stable: Offset::NONE,
            failure: None,
            search_failure: None,
            waiters: Vec::new(),
            task: None,
            grant: Grant::None,
        };
        self.readers.insert(id, reader);
        self.by_partition.entry(key).or_default().push(id);
        self.accounts.entry(client.clone()).or_default().readers += 1;
        id
    }

    /// Frees a reader's memory, ends its task and wakes its waiters.
    pub(super) fn close(&mut self, id: u64) {
        self.cancel(id);
        self.change(id, |reader| reader.usage = Usage::default());
        let Some(mut reader) = self.readers.remove(&id) else { return };
        reader.wake_task();
        self.woken.append(&mut reader.waiters);
        let ids = self.by_partition.entry(reader.key).or_default();
        ids.retain(|other| *other != id);
        if ids.is_empty() {
            self.by_partition.remove(&reader.key);
        }
        let account = self.account(&reader.client);
        account.readers -= 1;
        if account.readers == 0 {
            debug_assert!(
                account.usage.total() == 0 && account.queue.is_empty(),
                "a client without readers holds no memory"
            );
            self.accounts.remove(&reader.client);
        }
    }

    /// Changes a reader, if it is still open, and accounts for its memory.
    pub(super) fn change<T>(&mut self, id: u64, change: impl FnOnce(&mut Reader) -> T) -> Option<T> {
        let reader = self.readers.get_mut(&id)?;
        let old = reader.usage;
        let result = change(reader);
        let new = reader.usage;
        self.usage.replace(old, new);
        self.accounts.get_mut(&reader.client).expect("a reader has an account").usage.replace(old, new);
        if new.sent == 0 {
            self.with_sent.remove(&id);
        } else {
            self.with_sent.insert(id);
        }
        Some(result)
    }

    /// Changes a reader, and wakes its waiters.
    pub(super) fn announce(&mut self, id: u64, change: impl FnOnce(&mut Reader)) {
        let now = self.now;
        let waiters = self.change(id, |reader| {
            change(reader);
            if reader.waiters.iter().any(Waiter::is_alive) {
                reader.asked = now;
            }
            std::mem::take(&mut reader.waiters)
        });
        self.woken.extend(waiters.into_iter().flatten());
    }

    /// Takes note that the batches below `offset` have been sent.
    pub(super) fn pass(&mut self, id: u64, offset: Offset) {
        let passed = self.change(id, |reader| {
            let mut bytes = 0;
            while let Some(piece) = reader.pieces.get(reader.sent).filter(|piece| piece.end <= offset) {
                bytes += piece.memory();
                reader.sent += 1;
            }
            (bytes > 0).then(|| {
                reader.usage.unread -= bytes;
                reader.usage.sent += bytes;
                reader.progress += bytes;
                reader.drop_sent(if reader.is_shared { SHARED_SENT_BYTES_MAX } else { SENT_BYTES_MAX });
                reader.wake_task();
                (reader.client.clone(), bytes)
            })
        });
        if let Some((client, bytes)) = passed.flatten() {
            self.account(&client).recent += bytes;
        }
    }

    /// Returns the size that the reader's next range should have, and its window.
    pub(super) fn sizes(&self, id: u64) -> Option<(u64, u64)> {
        let reader = self.readers.get(&id)?;
        let account = &self.accounts[&reader.client];
        // A range should not be larger than what the rate quota allows in one second.
        let allowance = self.allowance(account).min(self.limits.rate_max.unwrap_or(u64::MAX));
        let progress = if reader.is_sequential { reader.progress } else { 0 };
        let range = (4 * progress).min(allowance / (2 * account.readers).min(RANGES_PER_ALLOWANCE));
        let window = (8 * progress).min(allowance / account.readers);
        Some((range.clamp(RANGE_BYTES_MIN, RANGE_BYTES_MAX), window.min(WINDOW_BYTES_MAX)))
    }

    /// Reserves memory for the reader's next range. `cost` maps the range's size to the memory that it needs. Returns
    /// that size, or `None` if the reader has to ask again when its task is woken.
    pub(super) fn reserve(&mut self, id: u64, cost: impl Fn(u64) -> u64) -> Option<u64> {
        let (range_bytes, window) = self.sizes(id)?;
        let reader = &self.readers[&id];
        let client = reader.client.clone();
        let usage = reader.usage;
        match reader.grant {
            Grant::Queued { .. } => None,
            Grant::Granted { range_bytes } => {
                self.change(id, |reader| reader.grant = Grant::None);
                Some(range_bytes)
            }
            Grant::None if reader.is_awaited && usage.reserved == 0 => {
                let ticket = self.number();
                self.change(id, |reader| reader.grant = Grant::Queued { ticket, range_bytes });
                self.account(&client).queue.insert(ticket, (id, cost(range_bytes)));
                debug_assert_eq!(
                    self.readers[&id].usage.reserved, 0,
                    "a reader that queues holds no reservation"
                );
                self.queued.insert(client);
                None
            }
            Grant::None => {
                let account = &self.accounts[&client];
                let bytes = cost(range_bytes);
                let may = usage.held() + bytes <= window
                    && account.usage.held() + bytes <= self.allowance(account)
                    && account.queue.is_empty()
                    && !self.is_short;
                (may && self.has_quota() && self.make_room(bytes)).then(|| {
                    self.charge(id, bytes);
                    range_bytes
                })
            }
        }
    }

    /// Gives up a reader's reservations, its partial batch and its place in line.
    pub(super) fn cancel(&mut self, id: u64) {
        let left = self.change(id, |reader| {
            (reader.usage.reserved, reader.usage.partial) = (0, 0);
            (reader.client.clone(), std::mem::replace(&mut reader.grant, Grant::None))
        });
        if let Some((client, Grant::Queued { ticket, .. })) = left {
            self.dequeue(&client, ticket);
        }
    }

    /// Whether partial batches take more than their part of the memory.
    pub(super) fn has_too_many_partial(&self) -> bool {
        self.usage.partial > self.budget() / 4
    }

    pub(super) fn starve(&mut self, client: &Client) {
        if let Some(account) = self.accounts.get_mut(client) {
            account.is_starved = account.usage.reserved == 0;
        }
    }

    pub(super) fn has_queue(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Hands out memory to the readers in line.
    pub(super) fn grant(&mut self) {
        while let Some((client, ticket, (id, bytes))) = self.next_in_line() {
            self.is_short = !(self.has_quota() && (self.make_room(bytes) || self.usage.held() == 0));
            if self.is_short {
                return;
            }
            self.dequeue(&client, ticket);
            self.charge(id, bytes);
            self.change(id, |reader| {
                if let Grant::Queued { range_bytes, .. } = reader.grant {
                    reader.grant = Grant::Granted { range_bytes };
                }
                reader.wake_task();
            });
        }
        self.is_short = false;
    }

    /// Closes idle readers, and frees memory for starved clients. Returns whether anything is left to sweep.
    pub(super) fn sweep(&mut self) -> bool {
        let now = self.now;
        if now >= self.swept + Duration::from_secs(1) {
            self.swept = now;
            self.woken.append(&mut self.displaced);
            self.accounts.values_mut().for_each(|account| account.recent -= account.recent / 10);
            self.indexes.drop_idle(now);
            let is_idle = |it: &Reader| now >= it.asked + IDLE && !it.waiters.iter().any(Waiter::is_alive);
            let idle = self.readers.iter().filter(|(_, reader)| is_idle(reader));
            for id in idle.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.close(id);
            }
            self.take_back();
        }
        !(self.readers.is_empty() && self.indexes.bytes == 0 && self.displaced.is_empty())
    }

    fn take_back(&mut self) {
        let is_stale = |it: &Reader| it.pieces.get(it.sent).is_some_and(|it| self.now >= it.arrived + GRACE);
        let stale = self.readers.iter().filter(|(_, reader)| is_stale(reader));
        let mut stale: Vec<_> = stale.map(|(id, reader)| (reader.asked, *id)).collect();
        stale.sort_unstable();
        for (_, id) in stale {
            self.grant();
            let account = self.next_in_line().map(|(client, ..)| &self.accounts[&client]);
            if !(account.is_some_and(|it| it.is_starved || it.usage.held() == 0) && self.has_quota()) {
                return;
            }
            self.close(id);
        }
    }

    /// Returns the queued client that holds the least memory and may have more, with the first entry of its queue.
    fn next_in_line(&self) -> Option<(Client, u64, (u64, u64))> {
        let allowed = self.queued.iter().filter_map(|client| {
            let account = &self.accounts[client];
            let (&ticket, &(id, bytes)) = account.queue.first_key_value()?;
            let held = account.usage.held();
            let may = held == 0 || account.is_starved || held + bytes <= self.allowance(account);
            may.then_some((held, ticket, client, (id, bytes)))
        });
        allowed.min().map(|(_, ticket, client, entry)| (client.clone(), ticket, entry))
    }

    fn dequeue(&mut self, client: &Client, ticket: u64) {
        let account = self.account(client);
        account.queue.remove(&ticket);
        account.is_starved = false;
        if account.queue.is_empty() {
            self.queued.remove(client);
        }
    }

    /// Returns how much memory a client may hold. The equal share leaves room for one more client.
    fn allowance(&self, account: &Account) -> u64 {
        (ALLOWANCE_BYTES_MIN + account.recent).min(self.budget() / (self.accounts.len() as u64 + 1))
    }

    fn budget(&self) -> u64 {
        self.limits.memory_bytes - self.limits.index_bytes()
    }

    /// Drops sent batches until `bytes` are free. Returns whether they are.
    fn make_room(&mut self, bytes: u64) -> bool {
        while self.usage.total() + bytes > self.budget() {
            let Some(&id) = self.with_sent.first() else { return false };
            self.change(id, |reader| reader.drop_sent(0));
        }
        true
    }

    fn has_quota(&mut self) -> bool {
        let seconds = self.now.saturating_sub(std::mem::replace(&mut self.repaid, self.now)).as_secs_f64();
        // The quota of one second may be saved up.
        self.debt = self.limits.rate_max.map_or(0.0, |rate| {
            let rate = rate as f64;
            (self.debt - rate * seconds).max(-rate)
        });
        self.debt <= 0.0
    }

    fn charge(&mut self, id: u64, bytes: u64) {
        self.debt += bytes as f64;
        self.change(id, |reader| reader.usage.reserved += bytes);
    }

    fn account(&mut self, client: &Client) -> &mut Account {
        self.accounts.get_mut(client).expect("a reader has an account")
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }
}
