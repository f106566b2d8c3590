//! Measures the minimum CPU time that three replicas need to replicate a single record.
//!
//! A leader receives the record over TCP and sends it to two followers. All three write it to a file whose blocks are
//! allocated, and sync. The leader then answers the producer and the readers, who fetch again. There is no protocol, no
//! checksum and no index. The three servers are threads of the benchmark, and only their CPU time counts.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};

use super::everyday::Everyday;
use super::load::{Latencies, Run};
use super::peer::Peer;

/// `RECORD` is as large as a one-record batch of the everyday workloads, `MESSAGE` as a message without records.
const RECORD: [u8; 1100] = [1; 1100];
const MESSAGE: [u8; 100] = [1; 100];

/// Measures a row that has a fixed rate, for `seconds`.
pub fn run(row: &'static str, load: Everyday, seconds: u64, folder: &Path) -> Result<Run> {
    let rate = load.records_per_s.context("the floor needs a fixed rate")?;
    let count = rate * seconds;
    let cpu_s = replicate(folder, (count, Duration::from_secs(1) / rate as u32), load.readers)?;
    let gb = (count * RECORD.len() as u64) as f64 / 1e9;
    Ok(Run {
        peer: Peer::FloorSync,
        row,
        repetition: 0,
        mb_per_s: gb * 1e3 / seconds as f64,
        records_per_s: rate as f64,
        mb_per_s_on_disk: None,
        disk_bytes_per_byte: None,
        latencies: Latencies::default(),
        broker_cpu_s: cpu_s,
        broker_cpu_s_per_gb: cpu_s / gb,
        broker_cpu_us_per_record: cpu_s * 1e6 / count as f64,
        client_cpu_s_per_gb: 0.0,
        peak_rss_mib: 0.0,
        foreign_percent: 0.0,
        noisy: false,
    })
}

/// Returns the CPU seconds of the three servers.
fn replicate(folder: &Path, (count, pause): (u64, Duration), readers: u64) -> io::Result<f64> {
    let (producer, to_producer) = connections(1)?;
    let (readers, to_readers) = connections(readers)?;
    let (followers, to_followers) = connections(2)?;
    let log = |replica: usize| allocated(&folder.join(format!("floor-{replica}")), count);
    let logs = [log(0)?, log(1)?, log(2)?];
    // Each side owns its sockets, so a failure on one side ends the reads on the other.
    thread::scope(|scope| {
        let mut servers = Vec::new();
        for (to_leader, log) in followers.into_iter().zip(&logs[1..]) {
            let to_leader = [to_leader];
            servers.push(scope.spawn(move || {
                serve(count, |at| {
                    receive(&to_leader, RECORD)?;
                    store(log, at)?;
                    send(&to_leader, &MESSAGE)
                })
            }));
        }
        let log = &logs[0];
        servers.push(scope.spawn(move || {
            serve(count, |at| {
                receive(&to_producer, RECORD)?;
                send(&to_followers, &RECORD)?;
                store(log, at)?;
                receive(&to_followers, MESSAGE)?;
                send(&to_producer, &MESSAGE)?;
                send(&to_readers, &RECORD)?;
                receive(&to_readers, MESSAGE)
            })
        }));
        let clients = (producer, readers);
        let began = Instant::now();
        for at in 0..count {
            thread::sleep((pause * at as u32).saturating_sub(began.elapsed()));
            send(&clients.0, &RECORD)?;
            receive(&clients.0, MESSAGE)?;
            receive(&clients.1, RECORD)?;
            send(&clients.1, &MESSAGE)?;
        }
        servers.into_iter().map(|server| server.join().expect("a server does not panic")).sum()
    })
}

/// Runs `step` for each record, and returns the CPU seconds of this thread.
fn serve(count: u64, step: impl FnMut(u64) -> io::Result<()>) -> io::Result<f64> {
    (0..count).try_for_each(step)?;
    let used = clock_gettime(ClockId::ThreadCPUTime);
    Ok(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9)
}

/// Opens `count` connections. Returns their client ends and their server ends.
fn connections(count: u64) -> io::Result<(Vec<TcpStream>, Vec<TcpStream>)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let connect = |_| {
        let ends = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0);
        ends.0.set_nodelay(true)?;
        ends.1.set_nodelay(true)?;
        Ok(ends)
    };
    (0..count).map(connect).collect()
}

/// Returns an unlinked file with blocks allocated for `count` records.
fn allocated(path: &Path, count: u64) -> io::Result<File> {
    let mut file = File::create(path)?;
    std::fs::remove_file(path)?;
    (0..count).try_for_each(|_| file.write_all(&RECORD))?;
    file.sync_all()?;
    Ok(file)
}

fn store(log: &File, at: u64) -> io::Result<()> {
    log.write_all_at(&RECORD, at * RECORD.len() as u64)?;
    log.sync_data()
}

fn send(sockets: &[TcpStream], bytes: &[u8]) -> io::Result<()> {
    sockets.iter().try_for_each(|mut socket| socket.write_all(bytes))
}

fn receive<const N: usize>(sockets: &[TcpStream], mut buffer: [u8; N]) -> io::Result<()> {
    sockets.iter().try_for_each(|mut socket| socket.read_exact(&mut buffer))
}
