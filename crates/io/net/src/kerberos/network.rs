//! Blocking calls to the KDCs that `krb5.conf` lists, over TCP (RFC 4120, 7.2.2).

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use chronik_config::parse_address;
use chronik_security::sasl::kerberos::{Krb5Conf, kdc};
use chronik_types::Millis;

use crate::clock;
use crate::names;

const PORT: u16 = 88;
/// How long one KDC may take, unless `kdc_timeout` is set.
const TIMEOUT_MS: i64 = 5000;
const REPLY_BYTES_MAX: usize = 1 << 20;
/// The error code of a KDC that cannot serve at the moment.
const UNAVAILABLE: i64 = 29;

/// The KDCs of all realms.
pub(super) struct Kdcs<'a> {
    pub(super) krb5: &'a Krb5Conf,
    /// The KDC that answered last. It is asked first, so that a dead one costs its timeout only once.
    pub(super) preferred: &'a mut String,
}

impl kdc::Network for Kdcs<'_> {
    fn call(&mut self, realm: &str, request: &[u8]) -> Result<Vec<u8>, String> {
        let mut kdcs = self.krb5.kdcs(realm);
        let mut failures = Vec::new();
        let realm = realm.escape_debug();
        if kdcs.is_empty() {
            return Err(format!(
                "krb5.conf has no kdc for {realm} in [realms]; KDCs are not looked up in DNS"
            ));
        }
        kdcs.sort_by_key(|kdc| kdc != self.preferred);
        let timeout_ms = self.krb5.duration_ms("kdc_timeout", 1).unwrap_or(TIMEOUT_MS).clamp(1000, 30_000);
        for kdc in kdcs {
            match call(kdc, request, Duration::from_millis(timeout_ms as u64)) {
                Ok(reply) if kdc::refusal(&reply) == Some(UNAVAILABLE) => {
                    failures.push(format!("{kdc}: unavailable"));
                }
                Ok(reply) => {
                    kdc.clone_into(self.preferred);
                    return Ok(reply);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    failures.push(format!("{kdc}: timed out"));
                }
                Err(error) => failures.push(format!("{kdc}: {error}")),
            }
        }
        Err(format!("no KDC of {realm} answers over TCP ({})", failures.join("; ")))
    }

    fn now(&self) -> Millis {
        clock::now()
    }

    fn random(&mut self) -> u128 {
        rand::random()
    }
}

fn call(kdc: &str, request: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let kdc = kdc.strip_prefix("tcp/").unwrap_or(kdc);
    let (host, port) = parse_address(kdc).unwrap_or_else(|| (kdc.trim_matches(['[', ']']).into(), PORT));
    let mut stream = Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
    for address in names::look_up(&host, port)? {
        stream = stream.or_else(|_| TcpStream::connect_timeout(&address, timeout));
    }
    let mut stream = stream?;
    let deadline = Instant::now() + timeout;
    stream.set_write_timeout(Some(timeout))?;
    stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat())?;
    let mut received = Vec::new();
    let mut part = [0; 4096];
    loop {
        if let Some((length, reply)) = received.split_first_chunk() {
            let length = u32::from_be_bytes(*length) as usize;
            if length > REPLY_BYTES_MAX {
                return Err(io::Error::other("the reply is not a KDC's"));
            } else if let Some(reply) = reply.get(..length) {
                return Ok(reply.to_vec());
            }
        }
        let rest = deadline.checked_duration_since(Instant::now()).filter(|rest| !rest.is_zero());
        stream.set_read_timeout(Some(rest.ok_or(io::ErrorKind::TimedOut)?))?;
        match stream.read(&mut part) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => received.extend(&part[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
