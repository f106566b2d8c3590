//! The floor broker, which does only what the benchmark requires: parse a request, verify each batch's checksum, assign
//! offsets, write to one file per partition (optionally making it durable), and respond. It does not decompress.
//!
//! It shows the limit of the machine, as a baseline for real brokers. It has no recovery, no configuration, and no
//! error handling beyond closing the connection. It supports only the request versions that librdkafka picks when a
//! broker offers no newer ones.
//!
//! Each of the first connections gets its own thread. All further connections share one thread, which syncs once and
//! then answers all that are ready.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};

use super::client::put_string;
use super::journal::{Blocks, Journal, sync_file_system};

/// Serve as the floor broker (started by `bench`)
#[derive(clap::Args)]
pub struct Options {
    #[arg(long)]
    port: u16,
    #[arg(long)]
    directory: PathBuf,
    /// Make the batches durable before a produce request is answered
    #[arg(long)]
    sync: bool,
}

const READ_BYTES: usize = 4 << 20;
/// The maximum number of connections with a dedicated thread. Each further one gets a buffer of `SHARED_READ_BYTES`.
const THREADS_MAX: usize = 32;
const SHARED_READ_BYTES: usize = 4 << 10;
/// Up to this many files are synced one by one. For more, the journal or one `syncfs` is cheaper.
const SINGLY_MAX: usize = 3;
/// The largest batch size for which a second write to the journal is cheaper than a `syncfs`.
const JOURNALED_BYTES_MAX: usize = 32 << 10;
/// The most reads that a connection makes before it syncs.
const READS_MAX: usize = 16;
/// The API key and its oldest and newest version. FindCoordinator (10) is listed only because librdkafka otherwise
/// assumes that the broker is too old for lz4.
const VERSIONS: [(i16, i16, i16); 9] =
    [(0, 3, 7), (1, 4, 4), (2, 1, 1), (3, 0, 4), (10, 0, 0), (18, 0, 0), (19, 2, 2), (20, 1, 1), (22, 0, 0)];
const CRC_AT: usize = 17;
const LAST_DELTA_AT: usize = 23;

struct Broker {
    port: u16,
    directory: PathBuf,
    sync: bool,
    topics: Mutex<BTreeMap<String, Vec<Arc<Partition>>>>,
    /// Created when it is first needed.
    journal: Mutex<Option<Journal>>,
}

/// What a thread has appended since its last sync.
#[derive(Default)]
struct Round {
    dirty: Vec<Arc<Partition>>,
    /// A copy of the batches, unless `has_large` is set.
    batches: Blocks,
    has_large: bool,
}

struct Partition {
    file: File,
    log: Mutex<Log>,
    grown: Condvar,
}

#[derive(Default)]
struct Log {
    next_offset: i64,
    end: u64,
    /// Base offset, position and length of every batch.
    batches: Vec<(i64, u64, u32)>,
    /// Whether a fetch has ever waited on this log. If not, appends skip the notification, which costs a system call
    /// even without waiters.
    is_awaited: bool,
}

/// A part of a response: bytes, or a range of a partition's file.
enum Piece {
    Bytes(Vec<u8>),
    Range(Arc<Partition>, u64, u32),
}

pub fn run(options: Options) -> Result<()> {
    std::fs::create_dir_all(&options.directory)?;
    let listener = TcpListener::bind(("127.0.0.1", options.port))?;
    let broker = Arc::new(Broker {
        port: options.port,
        directory: options.directory,
        sync: options.sync,
        topics: Mutex::default(),
        journal: Mutex::default(),
    });
    let shared = Arc::new(Shared::new()?);
    let threads = Arc::new(AtomicUsize::new(0));
    let serving = Arc::clone(&shared);
    let of = Arc::clone(&broker);
    std::thread::spawn(move || serving.serve(&of));
    for stream in listener.incoming() {
        let stream = stream?;
        if threads.load(Ordering::Relaxed) >= THREADS_MAX {
            shared.add(Connection::new(stream, SHARED_READ_BYTES)?)?;
            continue;
        }
        let broker = Arc::clone(&broker);
        let threads = Arc::clone(&threads);
        threads.fetch_add(1, Ordering::Relaxed);
        std::thread::spawn(move || {
            let _ = Connection::new(stream, READ_BYTES).and_then(|connection| connection.serve(&broker));
            threads.fetch_sub(1, Ordering::Relaxed);
        });
    }
    Ok(())
}

struct Connection {
    stream: TcpStream,
    /// The bytes from `low` to `high` have been read and not processed.
    buffer: Vec<u8>,
    low: usize,
    high: usize,
    out: Vec<Piece>,
}

impl Connection {
    fn new(stream: TcpStream, read_bytes: usize) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection { stream, buffer: vec![0; read_bytes], low: 0, high: 0, out: Vec::new() })
    }

    /// Processes all complete requests that have arrived, syncs once for all of them, and then responds.
    fn serve(mut self, broker: &Broker) -> io::Result<()> {
        let mut round = Round::default();
        loop {
            for _ in 0..READS_MAX {
                self.read(broker, &mut round)?;
                if !broker.sync || rustix::io::ioctl_fionread(&self.stream)? == 0 {
                    break;
                }
            }
            settle(broker, &mut round)?;
            self.respond()?;
        }
    }

    /// Reads once, and processes the complete requests. The end of the stream is an error.
    fn read(&mut self, broker: &Broker, round: &mut Round) -> io::Result<()> {
        let Connection { stream, buffer, low, high, out } = self;
        match stream.read(&mut buffer[*high..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => *high += count,
        }
        while *high - *low >= 4 {
            let size = u32::from_be_bytes(array(&buffer[*low..])) as usize;
            if *high - *low < 4 + size {
                if buffer.len() < 4 + size {
                    buffer.resize(4 + size + READ_BYTES, 0);
                }
                break;
            }
            answer(broker, &mut buffer[*low + 4..*low + 4 + size], out, round)?;
            *low += 4 + size;
        }
        if low == high {
            (*low, *high) = (0, 0);
        } else if buffer.len() - *high < (1 << 20) {
            buffer.copy_within(*low..*high, 0);
            (*low, *high) = (0, *high - *low);
        }
        Ok(())
    }

    fn respond(&mut self) -> io::Result<()> {
        send(&mut self.stream, std::mem::take(&mut self.out))
    }
}

/// The connections that share a thread, by file descriptor.
struct Shared {
    epoll: OwnedFd,
    connections: Mutex<BTreeMap<u64, Connection>>,
}

impl Shared {
    fn new() -> io::Result<Shared> {
        Ok(Shared { epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?, connections: Mutex::default() })
    }

    fn add(&self, connection: Connection) -> io::Result<()> {
        let key = connection.stream.as_raw_fd() as u64;
        let mut connections = lock(&self.connections);
        epoll::add(&self.epoll, &connection.stream, EventData::new_u64(key), EventFlags::IN)?;
        connections.insert(key, connection);
        Ok(())
    }

    fn serve(&self, broker: &Broker) -> io::Result<()> {
        let mut ready = Vec::with_capacity(1024);
        let mut round = Round::default();
        loop {
            ready.clear();
            rustix::io::retry_on_intr(|| epoll::wait(&self.epoll, spare_capacity(&mut ready), None))?;
            let mut connections = lock(&self.connections);
            let mut each = |work: &mut dyn FnMut(&mut Connection) -> io::Result<()>| {
                for key in ready.iter().map(|event| event.data.u64()) {
                    if connections.get_mut(&key).is_some_and(|connection| work(connection).is_err()) {
                        connections.remove(&key);
                    }
                }
            };
            each(&mut |connection| connection.read(broker, &mut round));
            settle(broker, &mut round)?;
            each(&mut Connection::respond);
        }
    }
}

fn settle(broker: &Broker, round: &mut Round) -> io::Result<()> {
    if broker.sync {
        sync(broker, round)?;
    }
    for partition in round.dirty.drain(..).filter(|partition| lock(&partition.log).is_awaited) {
        partition.grown.notify_all();
    }
    round.batches.clear();
    round.has_large = false;
    Ok(())
}

fn sync(broker: &Broker, round: &mut Round) -> io::Result<()> {
    if round.dirty.len() <= SINGLY_MAX {
        return round.dirty.iter().try_for_each(|partition| partition.file.sync_data());
    }
    if round.has_large {
        return sync_file_system(&round.dirty[0].file);
    }
    match &mut *lock(&broker.journal) {
        Some(journal) => journal.write(&mut round.batches),
        none => none.insert(Journal::create(&broker.directory.join("journal"))?).write(&mut round.batches),
    }
}

fn send(stream: &mut TcpStream, pieces: Vec<Piece>) -> io::Result<()> {
    let mut bytes = Vec::new();
    for piece in pieces {
        match piece {
            Piece::Bytes(more) => bytes.extend(more),
            Piece::Range(partition, position, length) => {
                stream.write_all(&bytes)?;
                bytes.clear();
                let mut at = position;
                let end = position + u64::from(length);
                while at < end {
                    let left = (end - at) as usize;
                    if rustix::fs::sendfile(&*stream, &partition.file, Some(&mut at), left)? == 0 {
                        return Err(bad("a file that ends early"));
                    }
                }
            }
        }
    }
    stream.write_all(&bytes)
}

fn answer(broker: &Broker, request: &mut [u8], out: &mut Vec<Piece>, round: &mut Round) -> io::Result<()> {
    let mut reader = Reader { bytes: request, at: 0 };
    let key = reader.i16()?;
    let version = reader.i16()?;
    let correlation = reader.i32()?;
    reader.string()?;
    let mut body = correlation.to_be_bytes().to_vec();
    match key {
        18 => api_versions(version, &mut body),
        3 => metadata(broker, &mut reader, version, &mut body)?,
        19 => create_topics(broker, &mut reader, &mut body)?,
        20 => delete_topics(broker, &mut reader, &mut body)?,
        22 => put(
            &mut body,
            &[&0_i32.to_be_bytes(), &0_i16.to_be_bytes(), &1_i64.to_be_bytes(), &0_i16.to_be_bytes()],
        ),
        2 => list_offsets(broker, &mut reader, &mut body)?,
        1 => return fetch(broker, &mut reader, &body, out),
        0 => {
            if !produce(broker, &mut reader, version, &mut body, round)? {
                return Ok(());
            }
        }
        _ => return Err(bad("a request that the floor does not know")),
    }
    out.push(Piece::Bytes((body.len() as i32).to_be_bytes().to_vec()));
    out.push(Piece::Bytes(body));
    Ok(())
}

fn api_versions(version: i16, body: &mut Vec<u8>) {
    body.extend((if version > 0 { 35_i16 } else { 0 }).to_be_bytes());
    body.extend((VERSIONS.len() as i32).to_be_bytes());
    for (key, oldest, newest) in VERSIONS {
        put(body, &[&key.to_be_bytes(), &oldest.to_be_bytes(), &newest.to_be_bytes()]);
    }
}

fn metadata(broker: &Broker, reader: &mut Reader, version: i16, body: &mut Vec<u8>) -> io::Result<()> {
    let mut names = Vec::new();
    for _ in 0..reader.i32()? {
        names.push(reader.string()?.to_owned());
    }
    if version >= 3 {
        body.extend(0_i32.to_be_bytes());
    }
    put(body, &[&1_i32.to_be_bytes(), &1_i32.to_be_bytes()]);
    put_string(body, "127.0.0.1");
    body.extend(i32::from(broker.port).to_be_bytes());
    if version >= 1 {
        body.extend((-1_i16).to_be_bytes());
    }
    if version >= 2 {
        put_string(body, "floor");
    }
    if version >= 1 {
        body.extend(1_i32.to_be_bytes());
    }
    body.extend((names.len() as i32).to_be_bytes());
    for name in &names {
        let partitions = broker.topic(name, 1)?.len() as i32;
        body.extend(0_i16.to_be_bytes());
        put_string(body, name);
        if version >= 1 {
            body.push(0);
        }
        body.extend(partitions.to_be_bytes());
        for partition in 0..partitions {
            body.extend(0_i16.to_be_bytes());
            body.extend(partition.to_be_bytes());
            for one in [1_i32; 5] {
                body.extend(one.to_be_bytes()); // leader; one replica, 1; one in sync, 1
            }
        }
    }
    Ok(())
}

fn create_topics(broker: &Broker, reader: &mut Reader, body: &mut Vec<u8>) -> io::Result<()> {
    let count = reader.i32()?;
    put(body, &[&0_i32.to_be_bytes(), &count.to_be_bytes()]);
    for _ in 0..count {
        let name = reader.string()?.to_owned();
        let partitions = reader.i32()?;
        reader.skip(2 + 4 + 4)?; // replication factor, no assignments, no configs
        broker.topic(&name, usize::try_from(partitions).unwrap_or(1))?;
        put_string(body, &name);
        put(body, &[&0_i16.to_be_bytes(), &(-1_i16).to_be_bytes()]);
    }
    Ok(())
}

fn delete_topics(broker: &Broker, reader: &mut Reader, body: &mut Vec<u8>) -> io::Result<()> {
    let count = reader.i32()?;
    put(body, &[&0_i32.to_be_bytes(), &count.to_be_bytes()]);
    for _ in 0..count {
        let name = reader.string()?;
        let partitions = lock(&broker.topics).remove(name).unwrap_or_default();
        (0..partitions.len()).try_for_each(|number| std::fs::remove_file(broker.path(name, number)))?;
        put_string(body, name);
        body.extend(0_i16.to_be_bytes());
    }
    Ok(())
}

/// Handles Produce. Returns whether the client expects a response.
fn produce(
    broker: &Broker,
    reader: &mut Reader,
    version: i16,
    body: &mut Vec<u8>,
    round: &mut Round,
) -> io::Result<bool> {
    reader.string()?; // transactional id
    let acks = reader.i16()?;
    reader.i32()?;
    let topics = reader.i32()?;
    body.extend(topics.to_be_bytes());
    for _ in 0..topics {
        let name = reader.string()?.to_owned();
        let count = reader.i32()?;
        put_string(body, &name);
        body.extend(count.to_be_bytes());
        for _ in 0..count {
            let number = reader.i32()?;
            let partition = broker.partition(&name, number)?;
            let batch = reader.bytes()?;
            let base = append(&partition, batch)?;
            if broker.sync && !round.has_large {
                round.has_large = batch.len() > JOURNALED_BYTES_MAX || !round.batches.push(batch);
            }
            put(
                body,
                &[&number.to_be_bytes(), &0_i16.to_be_bytes(), &base.to_be_bytes(), &(-1_i64).to_be_bytes()],
            );
            if version >= 5 {
                body.extend(0_i64.to_be_bytes());
            }
            if !round.dirty.iter().any(|d| Arc::ptr_eq(d, &partition)) {
                round.dirty.push(partition);
            }
        }
    }
    body.extend(0_i32.to_be_bytes());
    Ok(acks != 0)
}

fn append(partition: &Partition, batch: &mut [u8]) -> io::Result<i64> {
    if batch.len() < 61 {
        return Err(bad("a batch shorter than its header"));
    }
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &batch[CRC_AT + 4..]) as u32;
    if crc != u32::from_be_bytes(array(&batch[CRC_AT..])) {
        return Err(bad("a batch with a wrong checksum"));
    }
    let records = i64::from(i32::from_be_bytes(array(&batch[LAST_DELTA_AT..]))) + 1;
    let mut log = lock(&partition.log);
    let base = log.next_offset;
    let position = log.end;
    batch[..8].copy_from_slice(&base.to_be_bytes());
    partition.file.write_all_at(batch, position)?;
    log.batches.push((base, position, batch.len() as u32));
    log.end += batch.len() as u64;
    log.next_offset += records;
    Ok(base)
}

fn list_offsets(broker: &Broker, reader: &mut Reader, body: &mut Vec<u8>) -> io::Result<()> {
    reader.i32()?;
    let topics = reader.i32()?;
    body.extend(topics.to_be_bytes());
    for _ in 0..topics {
        let name = reader.string()?.to_owned();
        let count = reader.i32()?;
        put_string(body, &name);
        body.extend(count.to_be_bytes());
        for _ in 0..count {
            let number = reader.i32()?;
            let time = reader.i64()?;
            let next = lock(&broker.partition(&name, number)?.log).next_offset;
            let offset = if time == -2 { 0 } else { next };
            put(
                body,
                &[
                    &number.to_be_bytes(),
                    &0_i16.to_be_bytes(),
                    &(-1_i64).to_be_bytes(),
                    &offset.to_be_bytes(),
                ],
            );
        }
    }
    Ok(())
}

/// Handles Fetch. Waits for data only if a single partition is requested, which is all that the benchmark does.
fn fetch(broker: &Broker, reader: &mut Reader, head: &[u8], out: &mut Vec<Piece>) -> io::Result<()> {
    reader.i32()?;
    let wait = Duration::from_millis(reader.i32()?.max(0) as u64);
    reader.i32()?;
    let mut left = reader.i32()? as u32;
    reader.skip(1)?;
    let topics = reader.i32()?;
    let mut bytes = head.to_vec();
    let mut pieces = Vec::new();
    let mut total = 0;
    put(&mut bytes, &[&0_i32.to_be_bytes(), &topics.to_be_bytes()]);
    for _ in 0..topics {
        let name = reader.string()?.to_owned();
        let count = reader.i32()?;
        put_string(&mut bytes, &name);
        bytes.extend(count.to_be_bytes());
        for _ in 0..count {
            let number = reader.i32()?;
            let from = reader.i64()?;
            let most = reader.i32()? as u32;
            let partition = broker.partition(&name, number)?;
            let (end, position, length) = find(
                &partition,
                from,
                most.min(left),
                if topics == 1 && count == 1 { wait } else { Duration::ZERO },
            );
            left = left.saturating_sub(length);
            put(
                &mut bytes,
                &[&number.to_be_bytes(), &0_i16.to_be_bytes(), &end.to_be_bytes(), &end.to_be_bytes()],
            );
            put(&mut bytes, &[&0_i32.to_be_bytes(), &length.to_be_bytes()]);
            if length > 0 {
                total += bytes.len() + length as usize;
                pieces.push(Piece::Bytes(std::mem::take(&mut bytes)));
                pieces.push(Piece::Range(partition, position, length));
            }
        }
    }
    total += bytes.len();
    pieces.push(Piece::Bytes(bytes));
    out.push(Piece::Bytes((total as i32).to_be_bytes().to_vec()));
    out.extend(pieces);
    Ok(())
}

/// Returns the end offset, and the file position and length of the batches from offset `from` on. Includes at least one
/// batch if there is any.
fn find(partition: &Partition, from: i64, most: u32, wait: Duration) -> (i64, u64, u32) {
    let mut log = lock(&partition.log);
    if from >= log.next_offset && !wait.is_zero() {
        log.is_awaited = true;
        log = partition.grown.wait_timeout(log, wait).unwrap_or_else(PoisonError::into_inner).0;
    }
    if from >= log.next_offset {
        return (log.next_offset, 0, 0);
    }
    let first = log.batches.partition_point(|b| b.0 <= from).saturating_sub(1);
    let mut length = 0;
    for batch in &log.batches[first..] {
        if length > 0 && length + batch.2 > most {
            break;
        }
        length += batch.2;
    }
    (log.next_offset, log.batches[first].1, length)
}

impl Broker {
    /// Returns a topic's partitions, creating the topic if it does not exist.
    fn topic(&self, name: &str, partitions: usize) -> io::Result<Vec<Arc<Partition>>> {
        let mut topics = lock(&self.topics);
        if let Some(found) = topics.get(name) {
            return Ok(found.clone());
        }
        let mut made = Vec::new();
        for number in 0..partitions {
            let path = self.path(name, number);
            let file = File::options().create(true).truncate(true).read(true).write(true).open(path)?;
            made.push(Arc::new(Partition { file, log: Mutex::default(), grown: Condvar::new() }));
        }
        topics.insert(name.to_owned(), made.clone());
        Ok(made)
    }

    fn path(&self, topic: &str, partition: usize) -> PathBuf {
        self.directory.join(format!("{topic}-{partition}.log"))
    }

    fn partition(&self, name: &str, number: i32) -> io::Result<Arc<Partition>> {
        let known = lock(&self.topics).get(name).map(|all| all.get(number as usize).cloned());
        let found = match known {
            Some(found) => found,
            None => self.topic(name, 1)?.get(number as usize).cloned(),
        };
        found.ok_or_else(|| bad("a partition that is not there"))
    }
}

struct Reader<'a> {
    bytes: &'a mut [u8],
    at: usize,
}

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let part = self.bytes.get(self.at..self.at + N).ok_or_else(|| bad("a request that ends early"))?;
        self.at += N;
        Ok(array(part))
    }

    fn i16(&mut self) -> io::Result<i16> {
        self.take().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> io::Result<i32> {
        self.take().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> io::Result<i64> {
        self.take().map(i64::from_be_bytes)
    }

    fn skip(&mut self, count: usize) -> io::Result<()> {
        self.range(count).map(|_| ())
    }

    fn range(&mut self, count: usize) -> io::Result<&mut [u8]> {
        let start = self.at;
        self.at += count;
        self.bytes.get_mut(start..start + count).ok_or_else(|| bad("a request that ends early"))
    }

    fn string(&mut self) -> io::Result<&str> {
        let length = usize::try_from(self.i16()?).unwrap_or(0);
        std::str::from_utf8(self.range(length)?).map_err(|_| bad("a name that is not text"))
    }

    fn bytes(&mut self) -> io::Result<&mut [u8]> {
        let length = usize::try_from(self.i32()?).unwrap_or(0);
        self.range(length)
    }
}

fn put(out: &mut Vec<u8>, parts: &[&[u8]]) {
    for part in parts {
        out.extend_from_slice(part);
    }
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[..N]);
    out
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn bad(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
