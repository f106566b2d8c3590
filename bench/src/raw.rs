//! Load generators that send prebuilt requests, for the workloads in which a client library would be the bottleneck.

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::fs::{Advice, fadvise};

use super::batch::Values;
use super::client::{API_VERSIONS, Client, FETCH, PRODUCE, frame, produce_body, put_string};
use super::peer::Running;

/// A load that writes identical batches to all partitions of a topic in turn, as fast as the brokers acknowledge them.
#[derive(Clone, Copy, Debug)]
pub struct Flood {
    pub partitions: i32,
    pub values: Values,
    /// The number of records per batch.
    pub records: usize,
    /// About how many batches a request holds, each for another partition.
    pub width: usize,
    /// How much a full run writes to a single node.
    pub megabytes: u64,
}

/// Batches of just below 1 MB in one partition, which is what [`drain`] reads.
pub const BACKLOG: Flood =
    Flood { partitions: 1, values: Values::Random(1024), records: 960, width: 1, megabytes: 1500 };
/// The size of the records of [`crowd`].
pub const SMALL_BYTES: u64 = 100;
const IN_FLIGHT: usize = 5;

/// What a flood has written.
pub struct Written {
    pub records: u64,
    /// The size of the batches, each counted once however many replicas it has.
    pub bytes: u64,
    pub elapsed: Duration,
}

impl Flood {
    /// Writes about `bytes` bytes with acks=all, on one connection to each leader.
    ///
    /// The baseline ("floor") brokers do not replicate: each claims to lead every partition, so the client sends it all
    /// batches, with as many requests in flight as the leaders of a real cluster have together.
    pub fn write(self, broker: &Running, topic: &str, bytes: u64) -> Result<Written> {
        let batch = self.values.batch(self.records);
        let rounds = bytes.div_ceil(batch.len() as u64 * self.partitions as u64);
        let leaders = broker.leaders(topic, self.partitions)?;
        let copies = leaders.iter().map(|(_, led)| led.len()).sum::<usize>() / self.partitions as usize;
        ensure!(copies > 0, "some partitions of {topic} have no leader");
        let begin = Instant::now();
        std::thread::scope(|scope| {
            let mut writers = Vec::new();
            for (port, led) in &leaders {
                let requests = ((led.len() + self.width / 2) / self.width).max(1);
                let parts = led.chunks(led.len().div_ceil(requests));
                let frames: Vec<_> = parts.map(|part| produce(topic, part, &batch)).collect();
                writers.push(scope.spawn(move || pipeline(*port, &frames, rounds, IN_FLIGHT * copies)));
            }
            writers.into_iter().try_for_each(|writer| writer.join().expect("a writer does not panic"))
        })?;
        let elapsed = begin.elapsed();
        let batches = rounds * self.partitions as u64;
        Ok(Written { records: batches * self.records as u64, bytes: batches * batch.len() as u64, elapsed })
    }
}

/// Encodes a Produce request with the same batch for each partition.
pub fn produce(topic: &str, partitions: &[i32], batch: &[u8]) -> Vec<u8> {
    frame(PRODUCE, 7, 0, &produce_body(topic, partitions, batch))
}

/// Sends the Produce requests `rounds` times over, with at most `in_flight` of them unacknowledged.
pub fn pipeline(port: u16, frames: &[Vec<u8>], rounds: u64, in_flight: usize) -> Result<()> {
    let mut client = Client::connect(port)?;
    let count = frames.len() * rounds as usize;
    for (sent, frame) in frames.iter().cycle().take(count).enumerate() {
        if sent >= in_flight {
            acknowledged(&mut client)?;
        }
        client.send(frame)?;
    }
    (0..count.min(in_flight)).try_for_each(|_| acknowledged(&mut client))
}

/// Reads a partition that [`BACKLOG`] has filled with `records` records, one batch at a time. Returns the bytes read.
pub fn drain(port: u16, topic: &str, records: u64) -> Result<u64> {
    let mut client = Client::connect(port)?;
    let mut response = Vec::new();
    let mut bytes = 0;
    for offset in (0..records).step_by(BACKLOG.records) {
        // A consumer, no wait, at least one byte, at most 1 MiB; then read_uncommitted, and one topic.
        let mut body = [-1_i32, 0, 1, 1 << 20].map(i32::to_be_bytes).concat();
        body.extend([0, 0, 0, 0, 1]);
        put_string(&mut body, topic);
        body.extend([1_i32, 0].map(i32::to_be_bytes).concat());
        body.extend(offset.to_be_bytes());
        body.extend((1_i32 << 20).to_be_bytes());
        client.send(&frame(FETCH, 4, 0, &body))?;
        client.receive_into(&mut response)?;
        ensure!(response.len() > BACKLOG.records * 1024, "no batch at offset {offset}");
        bytes += response.len() as u64;
    }
    Ok(bytes)
}

/// Keeps one request with one record in flight on each of many connections. Returns how many were acknowledged, and in
/// what time.
pub fn crowd(
    port: u16,
    topic: &str,
    partitions: i32,
    producers: usize,
    lasting: Duration,
) -> Result<(u64, Duration)> {
    let batch = Values::Random(SMALL_BYTES as usize).batch(1);
    let frames: Vec<Vec<u8>> = (0..partitions).map(|index| produce(topic, &[index], &batch)).collect();
    let mut clients = Vec::new();
    for _ in 0..producers {
        // Wait until the broker has accepted the connection: one that overflows its backlog is retried after a second.
        let mut client = Client::connect(port)?;
        client.send(&frame(API_VERSIONS, 0, 0, &[]))?;
        client.receive()?;
        clients.push(client);
    }
    let begin = Instant::now();
    let mut rounds = 0;
    while begin.elapsed() < lasting {
        for (client, frame) in clients.iter_mut().zip(frames.iter().cycle()) {
            if rounds > 0 {
                acknowledged(client)?;
            }
            client.send(frame)?;
        }
        rounds += 1;
    }
    clients.iter_mut().try_for_each(acknowledged)?;
    Ok((rounds * producers as u64, begin.elapsed()))
}

fn acknowledged(client: &mut Client) -> Result<()> {
    let error = client.receive()?.produce_error()?;
    ensure!(error == 0, "Produce: error {error}");
    Ok(())
}

/// Writes the segments of a topic to the disk, and drops them from the page cache.
pub fn evict(broker: &Running, topic: &str) -> Result<()> {
    for path in broker.segments(topic)? {
        let file = File::open(&path)?;
        file.sync_data()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}
