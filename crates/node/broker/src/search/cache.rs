//! The files with the Bloom filters of record keys: one file per searched partition, directly in its log directory.
//!
//! The files are a cache. They are never synced, a failed write removes the file, and they may be deleted at any time.
//! Kafka ignores them. This module keeps them within their limits, and removes the filters of records that are gone.
//! The search itself checks whether a file still matches its log.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::Replicas;
use chronik_log::disk::scheduler::Work;
use chronik_log::disk::{Disk, File, Mode};
use chronik_replica::partition::Partition;
use chronik_runtime::wait::Changes;
use chronik_tier::Lineage;
use chronik_types::lock::{Mutex, MutexGuard};
use chronik_types::{LeaderEpoch, Offset, PartitionIndex, SortedMap, TopicId};
use siphasher::sip::SipHasher13;
use uuid::Uuid;

use super::filter::{Block, HEADER_BYTES, Hashes, Header, NoBlock, Stored};

/// A file's name consists of this prefix, the topic id in hexadecimal, and the partition index.
const PREFIX: &str = "key-filters-";
/// The limits on a node's filter files. Beyond them, the least recently used files are deleted.
const BYTES_MAX: u64 = 1 << 30;
const FILES_MAX: usize = 10_000;
/// A file gets no more blocks beyond this size, since each call reads all of it.
const FILE_BYTES_MAX: u64 = 128 << 20;
/// Filters are deleted when a disk's free space drops below both this size and a fifth of the disk. They are thus
/// deleted before the retained logs of deleted topics are.
const HEADROOM_BYTES: u64 = 10 << 30;
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// While retention moves a log's start, its file is rewritten at no more than this rate on average.
const REWRITE_BYTES_PER_SECOND: u64 = 100 << 10;
pub(super) const PIECE_BYTES: usize = 1 << 20;

/// A partition's leader epoch and the generation of its log. While both stay the same, no record is replaced.
pub(super) type LogVersion = (LeaderEpoch, u64);

/// The filters of a node.
pub(crate) struct Cache {
    pub(super) replicas: Arc<Replicas>,
    /// The known files, by path. The lock is held during file I/O, so only threads that may block take it.
    files: Mutex<SortedMap<PathBuf, Known>>,
    added: Changes,
}

/// What is known of a file without reading it.
#[derive(Clone, Copy)]
struct Known {
    place: Place,
    header: Header,
    size_bytes: u64,
    /// When a search last used the file, by the monotonic clock. `rewrite_from` is the earliest time at which it may be
    /// rewritten.
    used: Duration,
    rewrite_from: Duration,
    /// The version of the log at which the file was last checked against it.
    checked: Option<LogVersion>,
}

/// Identifies the file of a partition.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// The index of the log directory.
    dir: usize,
    topic_id: TopicId,
    index: PartitionIndex,
}

/// The content of a filter file, as loaded for one search.
pub(super) struct Filters {
    place: Place,
    pub(super) header: Header,
    /// Each block, and whether it must be read.
    pub(super) blocks: Vec<(Block, bool)>,
    /// Where the last intact block ends.
    pub(super) size_bytes: u64,
    pub(super) checked: Option<LogVersion>,
}

/// Calls `each` with the blocks of a file, up to the first damaged one. Returns where they end.
fn read_blocks(file: &dyn File, header: &Header, mut each: impl FnMut(Stored<'_>)) -> io::Result<u64> {
    let mut at = HEADER_BYTES as u64;
    let mut buffer = Vec::new();
    loop {
        let buffer_end = at + buffer.len() as u64;
        if file.read_append(&mut buffer, buffer_end, PIECE_BYTES)? == 0 {
            return Ok(at);
        }
        let mut used = 0;
        loop {
            match header.decode_block(&buffer[used..]) {
                Ok(stored) => {
                    used += stored.bytes.len();
                    each(stored);
                }
                Err(NoBlock::Incomplete) => break,
                Err(NoBlock::Damaged) => return Ok(at + used as u64),
            }
        }
        buffer.drain(..used);
        at += used as u64;
    }
}

fn open(disk: &dyn Disk, path: &Path) -> Option<(Arc<dyn File>, Header)> {
    let file = disk.open(path, Mode::Read).ok()?;
    let mut bytes = [0; HEADER_BYTES];
    file.read_at(&mut bytes, 0).ok()?;
    Some((file, Header::decode(&bytes)?))
}

impl Place {
    fn parse(dir: usize, name: &str) -> Option<Place> {
        let (id, index) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(Place {
            dir,
            topic_id: TopicId(Uuid::try_parse(id).ok()?),
            index: PartitionIndex(index.parse().ok()?),
        })
    }
}

impl Cache {
    /// Creates the cache, and starts the task that sweeps it.
    pub(crate) fn start(replicas: &Arc<Replicas>) -> Arc<Cache> {
        let cache = Arc::new(Cache {
            replicas: Arc::clone(replicas),
            files: Mutex::default(),
            added: Changes::default(),
        });
        if replicas.broker_dirs().next().is_some() {
            replicas.cluster.tasks.spawn(Arc::clone(&cache).keep_sweeping());
        }
        cache
    }

    fn disk(&self, dir: usize) -> &dyn Disk {
        &**self.replicas.dirs[dir].log_dir.files().disk()
    }

    fn path(&self, Place { dir, topic_id, index }: Place) -> PathBuf {
        self.replicas.dirs[dir].data.path.join(format!("{PREFIX}{}-{index}", topic_id.0.simple()))
    }

    /// Takes the lock for a search, with a short timeout. If a hanging disk keeps the lock held, the search continues
    /// without updating the cache.
    fn try_lock(&self) -> Option<MutexGuard<'_, SortedMap<PathBuf, Known>>> {
        self.files.try_lock_for(LOCK_TIMEOUT)
    }

    fn now(&self) -> Duration {
        self.replicas.cluster.env.elapsed()
    }

    fn has_room(&self, dir: usize) -> bool {
        let dir = &self.replicas.dirs[dir];
        let is_free = |free: u64, total: u64| free >= HEADROOM_BYTES.min(total / 5);
        !dir.data.is_full() && dir.log_dir.space().is_ok_and(|it| is_free(it.available_bytes, it.total_bytes))
    }

    /// Returns the header that a new file of a partition would get, except for its hash key. Returns `None` if the log
    /// is closed, or its remote segments are not known yet.
    fn new_header(&self, partition: &Partition) -> Option<Header> {
        let (lineage, local_start, cleaned_to) =
            partition.with_log(|log, _| (Lineage::of(log), log.local_start_offset(), log.cleaned_to()))?;
        let mut state = cleaned_to.unwrap_or(Offset::NONE).0.to_be_bytes().to_vec();
        if lineage.start < local_start && partition.settings().topic.cleanup_compact {
            // Include the ids of the remote segments, which change when remote compaction rewrites them.
            let add_ids = |segments: &chronik_tier::Segments| {
                for span in
                    segments.spans(&lineage, lineage.start).take_while(|span| span.start < local_start)
                {
                    state.extend(span.segment.id.0.as_bytes());
                }
            };
            self.replicas.remote_segments(partition, add_ids).ok()?;
        }
        Some(Header { hash_key: 0, log_start: lineage.start, compaction: SipHasher13::new().hash(&state) })
    }

    /// Reads a partition's filters, and tests each against the hashes that `query` returns. Without a usable file, the
    /// result has no blocks. Returns `None` if the state of the log is unknown. May block the thread.
    pub(super) fn load(
        &self,
        partition: &Partition,
        query: impl FnOnce(&Header) -> Hashes,
    ) -> Option<Filters> {
        let dir = partition.dir_index(&self.replicas.dirs);
        let place = Place { dir, topic_id: partition.topic_id, index: partition.name.partition };
        let header = Header { hash_key: self.replicas.cluster.env.random(), ..self.new_header(partition)? };
        let path = self.path(place);
        let read = || {
            let (file, header) =
                open(self.disk(dir), &path).filter(|(_, own)| own.compaction == header.compaction)?;
            let query = query(&header);
            let mut blocks = Vec::new();
            let add = |stored: Stored<'_>| blocks.push((stored.block.clone(), stored.may_match(&query)));
            let size_bytes = read_blocks(&*file, &header, add).ok()?;
            Some(Filters { place, header, blocks, size_bytes, checked: None })
        };
        let Some(mut filters) = Work::Read.run(read) else {
            if let Some(mut files) = self.try_lock()
                && files.contains_key(&path)
            {
                self.remove(&mut files, place);
            }
            return Some(Filters { place, header, blocks: Vec::new(), size_bytes: 0, checked: None });
        };
        if let Some(known) = self.try_lock().as_mut().and_then(|files| files.get_mut(&path))
            && (known.header, known.size_bytes) == (filters.header, filters.size_bytes)
        {
            known.used = self.now();
            filters.checked = known.checked;
        }
        Some(filters)
    }

    /// Notes that a file describes its log at this version. May block the thread.
    pub(super) fn confirm(&self, filters: &mut Filters, version: LogVersion) {
        filters.checked = Some(version);
        if let Some(mut files) = self.try_lock() {
            files.insert(self.path(filters.place), self.known(filters));
            self.added.notify();
        }
    }

    fn known(&self, &Filters { place, header, size_bytes, checked, .. }: &Filters) -> Known {
        Known { place, header, size_bytes, used: self.now(), rewrite_from: Duration::ZERO, checked }
    }

    /// Removes a file that no longer matches its log, and resets `filters` for a new, empty file. May block the thread.
    pub(super) fn discard(&self, filters: &mut Filters) {
        if let Some(mut files) = self.try_lock() {
            self.remove(&mut files, filters.place);
        }
        filters.header.hash_key = self.replicas.cluster.env.random();
        (filters.blocks, filters.size_bytes, filters.checked) = (Vec::new(), 0, None);
    }

    fn remove(&self, files: &mut SortedMap<PathBuf, Known>, place: Place) {
        let path = self.path(place);
        // Ignore an error: a file that stays is checked against its log again before any use.
        let _ = self.disk(place.dir).remove_file(&path);
        files.remove(&path);
    }

    /// Appends an encoded block that was read at `version`, unless another search has changed the file. May block the
    /// thread.
    pub(super) fn append(&self, filters: &mut Filters, block: &[u8], version: LogVersion) {
        let Some(files) = &mut self.try_lock() else { return };
        let path = self.path(filters.place);
        let is_new = filters.size_bytes == 0;
        let is_unchanged = match files.get(&path) {
            Some(known) if is_new => known.checked != Some(version),
            Some(known) => {
                (known.header, known.size_bytes, known.checked)
                    == (filters.header, filters.size_bytes, Some(version))
            }
            None => is_new && files.len() < 2 * FILES_MAX,
        };
        if !is_unchanged || filters.size_bytes >= FILE_BYTES_MAX || !self.has_room(filters.place.dir) {
            return;
        }
        let disk = self.disk(filters.place.dir);
        let header = if is_new { filters.header.encode() } else { Vec::new() };
        if is_new {
            // Unlink the old file instead of overwriting it, so that a search that is reading it is not disturbed.
            let _ = disk.remove_file(&path);
        }
        let mut parts = [IoSlice::new(&header), IoSlice::new(block)];
        let written =
            disk.open(&path, Mode::Create).and_then(|file| file.write_all_at(&mut parts, filters.size_bytes));
        if written.is_err() {
            return self.remove(files, filters.place);
        }
        filters.size_bytes += (header.len() + block.len()) as u64;
        filters.checked = Some(version);
        files.insert(path, self.known(filters));
        self.added.notify();
    }

    /// Sweeps while there are files, and sleeps without a timer while there are none.
    async fn keep_sweeping(self: Arc<Self>) {
        let cluster = Arc::clone(&self.replicas.cluster);
        cluster.caught_up().await;
        cluster.env.sleep(SWEEP_INTERVAL).await;
        let cache = Arc::clone(&self);
        cluster.run_maintenance(move || cache.find_files()).await;
        loop {
            let added = self.added.next();
            let cache = Arc::clone(&self);
            if !cluster.run_maintenance(move || cache.sweep()).await {
                added.over().await;
            }
            cluster.env.sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Registers the filter files from an earlier run, and removes the unusable ones. May block the thread.
    fn find_files(&self) {
        for (at, dir) in self.replicas.broker_dirs().enumerate().filter(|(_, dir)| !dir.data.is_unusable()) {
            let disk = self.disk(at);
            let names = disk.names(&dir.data.path).unwrap_or_default();
            for entry in names.iter().filter(|entry| !entry.is_dir && entry.name.starts_with(PREFIX)) {
                let path = dir.data.path.join(&entry.name);
                let files = &mut *self.files.lock();
                let Some((place, (file, header))) = Place::parse(at, &entry.name).zip(open(disk, &path))
                else {
                    let _ = disk.remove_file(&path);
                    continue;
                };
                let size_bytes = file.len().unwrap_or(FILE_BYTES_MAX);
                let never = Duration::ZERO;
                let known =
                    Known { place, header, size_bytes, used: never, rewrite_from: never, checked: None };
                files.entry(path).or_insert(known);
            }
        }
    }

    /// Removes the files that are outdated or beyond the bounds, and the blocks that retention has passed. Returns
    /// whether any file is left. May block the thread.
    fn sweep(&self) -> bool {
        let mut all: Vec<Known> = self.files.lock().values().copied().collect();
        all.retain(|known| !self.replicas.dirs[known.place.dir].data.is_unusable());
        all.sort_by_key(|known| std::cmp::Reverse(known.used));
        let has_room: Vec<bool> = (0..self.replicas.dirs.len()).map(|dir| self.has_room(dir)).collect();
        let image = self.replicas.cluster.image();
        let mut total_bytes = 0;
        for (newer, known) in all.iter().enumerate() {
            let Place { dir, topic_id, index } = known.place;
            total_bytes += known.size_bytes;
            let assigned = image.state.topic(topic_id).and_then(|topic| topic.partition(index));
            let is_ours = assigned.is_some_and(|it| it.replicas.contains(&self.replicas.cluster.node_id()));
            let partition = self.replicas.partitions.get(topic_id, index);
            let has_moved = partition.as_ref().is_some_and(|it| !it.is_in(&self.replicas.dirs[dir].data));
            let current = partition.and_then(|partition| self.new_header(&partition));
            let is_compacted = current.is_some_and(|it| it.compaction != known.header.compaction);
            let fits = has_room[dir] && newer < FILES_MAX && total_bytes <= BYTES_MAX;
            if !is_ours || has_moved || is_compacted || !fits {
                self.remove(&mut self.files.lock(), known.place);
            } else if let Some(Header { log_start, .. }) = current
                && log_start > known.header.log_start
                && self.now() >= known.rewrite_from
            {
                let files = &mut *self.files.lock();
                let rewritten =
                    files.get_mut(&self.path(known.place)).and_then(|it| self.trim(it, log_start));
                if rewritten.is_none() {
                    self.remove(files, known.place);
                }
            }
        }
        !all.is_empty()
    }

    /// Rewrites a file without the blocks that begin before `log_start`. Returns `None` if that fails, or if no block
    /// is left. May block the thread.
    fn trim(&self, known: &mut Known, log_start: Offset) -> Option<()> {
        let disk = self.disk(known.place.dir);
        let path = self.path(known.place);
        let (old, header) = open(disk, &path)?;
        // A crash in between leaves fewer filters, which is harmless.
        disk.remove_file(&path).ok()?;
        let new = disk.open(&path, Mode::Truncate).ok()?;
        let header = Header { log_start, ..header };
        let mut written = new.write_all_at(&mut [IoSlice::new(&header.encode())], 0);
        let mut size_bytes = HEADER_BYTES as u64;
        let copy = |stored: Stored<'_>| {
            if written.is_ok() && stored.block.offsets.start >= log_start {
                written = new.write_all_at(&mut [IoSlice::new(stored.bytes)], size_bytes);
                size_bytes += stored.bytes.len() as u64;
            }
        };
        Work::Read.run(|| read_blocks(&*old, &header, copy)).and(written).ok()?;
        let rewrite_from = self.now() + Duration::from_secs(size_bytes / REWRITE_BYTES_PER_SECOND);
        *known = Known { header, size_bytes, rewrite_from, ..*known };
        (size_bytes > HEADER_BYTES as u64).then_some(())
    }
}
