//! A minimal client for the few requests that the benchmark sends itself, in old versions that every broker supports:
//! ApiVersions 0, Metadata 4, CreateTopics 2, DeleteTopics 1, IncrementalAlterConfigs 0, Produce 7, ListOffsets 1 and
//! FindCoordinator 0. It is used to time the startup, manage topics, and check that a broker has what it acknowledged.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::batch::Values;

pub const PRODUCE: i16 = 0;
pub const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const FIND_COORDINATOR: i16 = 10;
pub const API_VERSIONS: i16 = 18;
const CREATE_TOPICS: i16 = 19;
const DELETE_TOPICS: i16 = 20;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const LATEST: i64 = -1;

/// A blocking connection to one broker.
pub struct Client {
    stream: BufReader<TcpStream>,
    correlation: i32,
}

impl Client {
    pub fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_mins(1)))?;
        Ok(Self { stream: BufReader::new(stream), correlation: 0 })
    }

    /// Sends a request with a v1 header and returns the response body.
    fn call(&mut self, key: i16, version: i16, body: &[u8]) -> Result<Answer> {
        self.correlation += 1;
        self.send(&frame(key, version, self.correlation, body))?;
        self.receive()
    }

    /// Sends a frame. When used without `call`, the frame's correlation id must be 0, and the connection must not have
    /// been used for a `call`.
    pub fn send(&mut self, frame: &[u8]) -> Result<()> {
        Ok(self.stream.get_mut().write_all(frame)?)
    }

    /// Returns the body of the next response.
    pub fn receive(&mut self) -> Result<Answer> {
        let mut answer = Answer { bytes: Vec::new(), at: 0 };
        self.receive_into(&mut answer.bytes)?;
        ensure!(answer.i32()? == self.correlation, "an answer out of order");
        Ok(answer)
    }

    /// Reads the next response into a buffer that can be reused.
    pub fn receive_into(&mut self, bytes: &mut Vec<u8>) -> Result<()> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let size = usize::try_from(i32::from_be_bytes(size))?;
        ensure!((4..RESPONSE_BYTES_MAX).contains(&size), "a response of {size} bytes");
        bytes.resize(size, 0);
        Ok(self.stream.read_exact(bytes)?)
    }

    pub fn api_versions(&mut self) -> Result<()> {
        let error = self.call(API_VERSIONS, 0, &[])?.i16()?;
        ensure!(error == 0, "ApiVersions: error {error}");
        Ok(())
    }

    /// Creates a topic. Fails if it already exists.
    pub fn create_topic(&mut self, topic: &str, partitions: i32, replicas: i16) -> Result<()> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        put_string(&mut body, topic);
        body.extend(partitions.to_be_bytes());
        body.extend(replicas.to_be_bytes());
        body.extend(0_i32.to_be_bytes()); // assignments
        body.extend(0_i32.to_be_bytes()); // configs
        body.extend(30_000_i32.to_be_bytes());
        body.push(0);
        let mut answer = self.call(CREATE_TOPICS, 2, &body)?;
        answer.i32()?; // throttle time
        answer.i32()?; // one topic
        answer.string()?;
        let error = answer.i16()?;
        ensure!(error == 0, "CreateTopics {topic}: error {error}");
        Ok(())
    }

    pub fn delete_topic(&mut self, topic: &str) -> Result<()> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        put_string(&mut body, topic);
        body.extend(30_000_i32.to_be_bytes());
        let mut answer = self.call(DELETE_TOPICS, 1, &body)?;
        answer.i32()?; // throttle time
        answer.i32()?; // one topic
        answer.string()?;
        let error = answer.i16()?;
        ensure!(error == 0, "DeleteTopics {topic}: error {error}");
        Ok(())
    }

    /// Sets one config of a topic.
    pub fn configure(&mut self, topic: &str, key: &str, value: &str) -> Result<()> {
        let mut body = vec![0, 0, 0, 1, 2]; // one resource, a topic
        put_string(&mut body, topic);
        body.extend(1_i32.to_be_bytes());
        put_string(&mut body, key);
        body.push(0); // set
        put_string(&mut body, value);
        body.push(0); // not only validate
        let mut answer = self.call(INCREMENTAL_ALTER_CONFIGS, 0, &body)?;
        answer.i32()?; // throttle time
        answer.i32()?; // one resource
        let error = answer.i16()?;
        ensure!(error == 0, "IncrementalAlterConfigs {topic}, {key}={value}: error {error}");
        Ok(())
    }

    /// Whether every partition of the topic has a leader.
    pub fn has_leaders(&mut self, topic: &str, partitions: i32) -> Result<bool> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        put_string(&mut body, topic);
        body.push(0); // no auto-creation
        let mut answer = self.call(METADATA, 4, &body)?;
        answer.i32()?; // throttle time
        for _ in 0..answer.i32()? {
            answer.i32()?;
            answer.string()?;
            answer.i32()?;
            answer.string()?; // rack
        }
        answer.string()?; // cluster id
        answer.i32()?; // controller
        answer.i32()?; // one topic
        let error = answer.i16()?;
        answer.string()?;
        answer.i8()?; // internal
        let count = answer.i32()?;
        let mut led = 0;
        for _ in 0..count {
            let error = answer.i16()?;
            answer.i32()?;
            let leader = answer.i32()?;
            led += i32::from(error == 0 && leader >= 0);
            for _ in 0..2 {
                for _ in 0..answer.i32()? {
                    answer.i32()?;
                }
            }
        }
        Ok(error == 0 && led == partitions)
    }

    /// Produces one record to each of the partitions `0..partitions`, with acks=all. Returns the first non-zero error
    /// code, or 0 if all succeed.
    pub fn produce_one(&mut self, topic: &str, partitions: i32) -> Result<i16> {
        let indexes: Vec<i32> = (0..partitions).collect();
        self.call(PRODUCE, 7, &produce_body(topic, &indexes, &Values::Random(1).batch(1)))?.produce_error()
    }

    /// Sends FindCoordinator, which makes the broker create the offsets topic if necessary.
    pub fn find_coordinator(&mut self, group: &str) -> Result<()> {
        let mut body = Vec::new();
        put_string(&mut body, group);
        self.call(FIND_COORDINATOR, 0, &body).map(|_| ())
    }

    /// Returns the latest offset of each partition in `0..partitions`, or its error code if this broker does not lead
    /// it.
    pub fn latest(&mut self, topic: &str, partitions: i32) -> Result<Vec<Result<i64, i16>>> {
        let mut body = (-1_i32).to_be_bytes().to_vec();
        body.extend(1_i32.to_be_bytes());
        put_string(&mut body, topic);
        body.extend(partitions.to_be_bytes());
        for partition in 0..partitions {
            body.extend(partition.to_be_bytes());
            body.extend(LATEST.to_be_bytes());
        }
        let mut answer = self.call(LIST_OFFSETS, 1, &body)?;
        answer.i32()?; // one topic
        answer.string()?;
        let mut found = vec![Err(-1); usize::try_from(partitions)?];
        for _ in 0..answer.i32()? {
            let partition = usize::try_from(answer.i32()?)?;
            let error = answer.i16()?;
            answer.i64()?;
            let offset = answer.i64()?;
            let place = found.get_mut(partition).context("a partition that was not asked for")?;
            *place = if error == 0 { Ok(offset) } else { Err(error) };
        }
        Ok(found)
    }
}

/// Encodes a request with a v1 header.
pub fn frame(key: i16, version: i16, correlation: i32, body: &[u8]) -> Vec<u8> {
    let mut header = [key, version].map(i16::to_be_bytes).concat();
    header.extend(correlation.to_be_bytes());
    put_string(&mut header, "bench");
    [&((header.len() + body.len()) as i32).to_be_bytes()[..], &header, body].concat()
}

/// Encodes a Produce request with acks=all, with the same batch for each partition.
pub fn produce_body(topic: &str, partitions: &[i32], batch: &[u8]) -> Vec<u8> {
    let mut body = (-1_i16).to_be_bytes().to_vec(); // no transactional id
    body.extend((-1_i16).to_be_bytes());
    body.extend(30_000_i32.to_be_bytes());
    body.extend(1_i32.to_be_bytes());
    put_string(&mut body, topic);
    body.extend((partitions.len() as i32).to_be_bytes());
    for partition in partitions {
        body.extend(partition.to_be_bytes());
        body.extend((batch.len() as i32).to_be_bytes());
        body.extend(batch);
    }
    body
}

pub fn put_string(out: &mut Vec<u8>, text: &str) {
    out.extend((text.len() as i16).to_be_bytes());
    out.extend(text.as_bytes());
}

/// A response's body, read from front to back.
pub struct Answer {
    bytes: Vec<u8>,
    at: usize,
}

impl Answer {
    /// Reads a Produce response about one topic. Returns the first non-zero error code, or 0 if there is none.
    pub fn produce_error(mut self) -> Result<i16> {
        self.i32()?; // one topic
        self.string()?;
        for _ in 0..self.i32()? {
            self.i32()?;
            let error = self.i16()?;
            if error != 0 {
                return Ok(error);
            }
            self.take::<24>()?; // offset, time, start of the log
        }
        Ok(0)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let part = self.bytes.get(self.at..self.at + N).context("a response that ends early")?;
        self.at += N;
        Ok(part.try_into()?)
    }

    fn i8(&mut self) -> Result<i8> {
        Ok(i8::from_be_bytes(self.take()?))
    }

    fn i16(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(self.take()?))
    }

    fn i32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take()?))
    }

    fn i64(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(self.take()?))
    }

    fn string(&mut self) -> Result<()> {
        let length = self.i16()?;
        let end = self.at + usize::try_from(length).unwrap_or(0);
        if end > self.bytes.len() {
            bail!("a string that ends after the response");
        }
        self.at = end;
        Ok(())
    }
}
