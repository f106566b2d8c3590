//! Generates an offset commit load at the maximum rate: many groups, one offset per request, over a few connections.
//!
//! Requests are encoded once and then patched, so that the client uses almost no CPU.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::client::put_string;

pub const OFFSET_COMMIT: i16 = 8;
const VERSION: i16 = 2;
const CONNECTIONS: usize = 16;
/// Requests in flight on a connection.
const IN_FLIGHT: usize = 64;
const CLIENT: &str = "bench";

/// The result of a commit run. Latencies are in microseconds.
pub struct Commits {
    pub count: u64,
    pub request_bytes: u64,
    pub elapsed: Duration,
    pub latencies: Vec<f64>,
}

/// Commits offsets for the duration `lasting`. The broker must coordinate all groups, and `topic` must have
/// `partitions` partitions.
pub fn run(port: u16, topic: &str, partitions: i32, groups: usize, lasting: Duration) -> Result<Commits> {
    let begin = Instant::now();
    let end = begin + lasting;
    let results: Vec<Result<(u64, Vec<f64>)>> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..CONNECTIONS)
            .map(|number| {
                scope.spawn(move || Committer::new(topic, number, groups)?.run(port, partitions, end))
            })
            .collect();
        threads.into_iter().map(|thread| thread.join().expect("a committer does not panic")).collect()
    });
    let elapsed = begin.elapsed();
    let mut count = 0;
    let mut latencies = Vec::new();
    for result in results {
        let (answered, delays) = result?;
        count += answered;
        latencies.extend(delays);
    }
    let request_bytes = request(topic, 0).len() as u64;
    Ok(Commits { count, request_bytes, elapsed, latencies })
}

/// One connection, which commits for its own share of the groups.
struct Committer {
    requests: Vec<Vec<u8>>,
    response_bytes: usize,
    sent: usize,
}

impl Committer {
    fn new(topic: &str, number: usize, groups: usize) -> Result<Committer> {
        let requests: Vec<Vec<u8>> =
            (number..groups).step_by(CONNECTIONS).map(|group| request(topic, group)).collect();
        ensure!(!requests.is_empty(), "fewer groups than connections");
        // Size, correlation id, one topic with its name, one partition with its index and error.
        let response_bytes = 4 + 4 + 4 + 2 + topic.len() + 4 + 4 + 2;
        Ok(Committer { requests, response_bytes, sent: 0 })
    }

    fn run(mut self, port: u16, partitions: i32, end: Instant) -> Result<(u64, Vec<f64>)> {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_mins(1)))?;
        let mut in_flight = VecDeque::new();
        let mut delays = Vec::new();
        let mut arrived: Vec<u8> = Vec::new();
        let mut buffer = vec![0; self.response_bytes * IN_FLIGHT];
        let mut out = Vec::new();
        let mut wanted = IN_FLIGHT;
        loop {
            out.clear();
            for _ in 0..wanted {
                self.next(&mut out, partitions);
            }
            if !out.is_empty() {
                in_flight.push_back((wanted, Instant::now()));
                stream.write_all(&out)?;
            }
            let read = stream.read(&mut buffer).context("read the answers to commits")?;
            ensure!(read > 0, "the broker has closed the connection");
            arrived.extend(&buffer[..read]);
            let mut whole = 0;
            for answer in arrived.chunks_exact(self.response_bytes) {
                let error = answer.last_chunk().map_or(-1, |code| i16::from_be_bytes(*code));
                ensure!(error == 0, "OffsetCommit: error {error}");
                whole += 1;
            }
            arrived.drain(..whole * self.response_bytes);
            note(&mut in_flight, whole, &mut delays);
            if Instant::now() < end {
                wanted = whole;
            } else if in_flight.is_empty() {
                return Ok((delays.len() as u64, delays));
            } else {
                wanted = 0;
            }
        }
    }

    /// Appends the next request to `out`, cycling through the groups and then the partitions.
    fn next(&mut self, out: &mut Vec<u8>, partitions: i32) {
        let round = self.sent / self.requests.len();
        let group = self.sent % self.requests.len();
        let request = &mut self.requests[group];
        let partition = round as i32 % partitions;
        // Patch the request's last 14 bytes: the partition (4), the offset (8) and null metadata (2).
        let at = request.len() - 14;
        request[at..at + 4].copy_from_slice(&partition.to_be_bytes());
        request[at + 4..at + 12].copy_from_slice(&(round as i64).to_be_bytes());
        out.extend_from_slice(request);
        self.sent += 1;
    }
}

/// Records the latencies of the `answered` oldest requests in flight.
fn note(in_flight: &mut VecDeque<(usize, Instant)>, mut answered: usize, delays: &mut Vec<f64>) {
    while let Some((count, sent)) = in_flight.front_mut() {
        let of_these = answered.min(*count);
        if of_these == 0 {
            return;
        }
        delays.extend(std::iter::repeat_n(sent.elapsed().as_secs_f64() * 1e6, of_these));
        answered -= of_these;
        *count -= of_these;
        if *count > 0 {
            return;
        }
        in_flight.pop_front();
    }
}

/// Encodes an OffsetCommit v2 frame without a member id, as tools and standalone consumers send it.
fn request(topic: &str, group: usize) -> Vec<u8> {
    let mut frame = vec![0; 4];
    frame.extend(OFFSET_COMMIT.to_be_bytes());
    frame.extend(VERSION.to_be_bytes());
    frame.extend(0_i32.to_be_bytes()); // correlation id
    put_string(&mut frame, CLIENT);
    put_string(&mut frame, &format!("bench-group-{group:06}"));
    frame.extend((-1_i32).to_be_bytes()); // generation
    put_string(&mut frame, ""); // member
    frame.extend((-1_i64).to_be_bytes()); // retention time
    frame.extend(1_i32.to_be_bytes());
    put_string(&mut frame, topic);
    frame.extend(1_i32.to_be_bytes());
    frame.extend([0; 12]); // partition, offset
    frame.extend((-1_i16).to_be_bytes()); // no metadata
    let size = frame.len() as i32 - 4;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame
}
