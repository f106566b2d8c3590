//! Host name resolution that also works without `/etc/hosts`, which a `scratch` container image lacks.
//!
//! `localhost` is the loopback address by definition (RFC 6761), so it is resolved without DNS. IPv4 addresses come
//! first, since nodes listen on IPv4 and most clients try it first.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// Resolves a host to its addresses, IPv4 first. May block on DNS.
///
/// # Errors
/// The name cannot be resolved.
pub fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Some(known) = loopback(host, port) {
        return Ok(known);
    }
    let mut found: Vec<SocketAddr> = (host, port).to_socket_addrs()?.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    Ok(found)
}

/// Like [`look_up`], but does not block the thread.
///
/// # Errors
/// As [`look_up`].
pub async fn look_up_async(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Some(known) = loopback(host, port) {
        return Ok(known);
    }
    let mut found: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    Ok(found)
}

fn loopback(host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    let is_local = host.trim_end_matches('.').eq_ignore_ascii_case("localhost");
    is_local.then(|| vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()])
}

#[cfg(test)]
mod tests {
    use super::look_up;

    #[test]
    fn localhost_is_resolved_without_a_name_server() {
        for name in ["localhost", "LocalHost", "localhost."] {
            let found = look_up(name, 9092).unwrap();
            assert_eq!(found[0].to_string(), "127.0.0.1:9092");
        }
        assert_eq!(look_up("10.0.0.1", 1).unwrap()[0].to_string(), "10.0.0.1:1");
    }
}
