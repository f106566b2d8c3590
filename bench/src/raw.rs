//! Loads of prebuilt requests, for the rows in which a client library would be the limit.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::fs::{Advice, fadvise};

use super::client::{Client, FETCH, PRODUCE, batch, frame, produce_body, put_string};

/// The size of the records of [`flood`], and how many of them a request holds: together just below 1 MB.
pub const RECORD_BYTES: u64 = 1024;
pub const RECORDS_PER_REQUEST: u64 = 960;
/// The size of the records of [`crowd`].
pub const SMALL_BYTES: u64 = 100;
/// Over how many partitions a request is spread at most, which makes batches of 16 KB.
const WIDTH_MAX: i32 = 60;
const IN_FLIGHT: u64 = 5;
const PRODUCE_VERSION: i16 = 7;

/// Sends so many requests with acks=all, to the topic's partitions in turn.
pub fn flood(port: u16, topic: &str, partitions: i32, requests: u64) -> Result<()> {
    let width = partitions.min(WIDTH_MAX);
    let batch = batch(RECORDS_PER_REQUEST as usize / width as usize, RECORD_BYTES as usize);
    let request = |first: i32| {
        let indexes: Vec<i32> = (first..first + width).map(|index| index % partitions).collect();
        frame(PRODUCE, PRODUCE_VERSION, 0, &produce_body(topic, &indexes, &batch))
    };
    let frames: Vec<Vec<u8>> = (0..partitions).step_by(width as usize).map(request).collect();
    let mut client = Client::connect(port)?;
    for (number, frame) in (0..requests + IN_FLIGHT).zip(frames.iter().cycle()) {
        if number < requests {
            client.send(frame)?;
        }
        if number >= IN_FLIGHT {
            acknowledged(&mut client)?;
        }
    }
    Ok(())
}

/// Reads a partition that [`flood`] has written, one batch at a time.
pub fn drain(port: u16, topic: &str, batches: u64) -> Result<()> {
    let mut client = Client::connect(port)?;
    let mut response = Vec::new();
    for offset in (0..batches).map(|number| number * RECORDS_PER_REQUEST) {
        // A consumer, no wait, at least one byte, at most 1 MiB; then read_uncommitted, and one topic.
        let mut body = [-1_i32, 0, 1, 1 << 20].map(i32::to_be_bytes).concat();
        body.extend([0, 0, 0, 0, 1]);
        put_string(&mut body, topic);
        body.extend([1_i32, 0].map(i32::to_be_bytes).concat());
        body.extend(offset.to_be_bytes());
        body.extend((1_i32 << 20).to_be_bytes());
        client.send(&frame(FETCH, 4, 0, &body))?;
        client.receive_into(&mut response)?;
        ensure!(response.len() as u64 > RECORDS_PER_REQUEST * RECORD_BYTES, "no batch at offset {offset}");
    }
    Ok(())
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
    let batch = batch(1, SMALL_BYTES as usize);
    let request = |index: i32| frame(PRODUCE, PRODUCE_VERSION, 0, &produce_body(topic, &[index], &batch));
    let frames: Vec<Vec<u8>> = (0..partitions).map(request).collect();
    let mut clients = (0..producers).map(|_| Client::connect(port)).collect::<Result<Vec<_>>>()?;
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

/// Writes the segments of a topic's partition 0 to the disk, and drops them from the page cache.
pub fn evict(directory: &Path, topic: &str) -> Result<()> {
    let partition = format!("/{topic}-0");
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            evict(&path, topic)?;
        } else if path.extension().is_some_and(|it| it == "log")
            && path.to_string_lossy().contains(&partition)
        {
            let file = File::open(&path)?;
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
