//! Reports the node's state to a supervisor with systemd's `Type=notify` protocol (`sd_notify(3)`), one datagram per
//! message.
//!
//! A failed notification is logged as a warning and does not stop the node.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;

use socket2::{Domain, SockAddr, Socket, Type};

/// The supervisor's socket; `None` without a supervisor.
#[derive(Clone, Debug)]
pub struct Supervisor(Option<SockAddr>);

impl Supervisor {
    /// Parses the value of `NOTIFY_SOCKET`: a path, or `@` followed by a name in Linux's abstract namespace.
    ///
    /// # Errors
    /// The value is not a valid socket address.
    pub fn at(socket: Option<&OsStr>) -> io::Result<Supervisor> {
        let Some(socket) = socket.filter(|socket| !socket.is_empty()) else { return Ok(Supervisor(None)) };
        let address = match socket.as_bytes().strip_prefix(b"@") {
            Some(name) => SockAddr::unix(OsStr::from_bytes(&[&[0], name].concat()))?,
            None => SockAddr::unix(socket)?,
        };
        Ok(Supervisor(Some(address)))
    }

    /// Reports that the node is serving.
    pub fn ready(&self) {
        self.notify("READY=1");
    }

    /// Reports that the node is shutting down.
    pub fn stopping(&self) {
        self.notify("STOPPING=1");
    }

    fn notify(&self, message: &str) {
        let Some(address) = &self.0 else { return };
        let sent = Socket::new(Domain::UNIX, Type::DGRAM, None)
            .and_then(|socket| socket.send_to(message.as_bytes(), address));
        if let Err(error) = sent {
            tracing::warn!(%error, message, "could not notify the supervisor (NOTIFY_SOCKET)");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    use super::*;

    fn hears(address: &SocketAddr, name: &OsStr) {
        let socket = UnixDatagram::bind_addr(address).unwrap();
        let supervisor = Supervisor::at(Some(name)).unwrap();
        supervisor.ready();
        supervisor.stopping();
        let mut buffer = [0; 64];
        for expected in ["READY=1", "STOPPING=1"] {
            let size = socket.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..size], expected.as_bytes());
        }
    }

    #[test]
    fn a_supervisor_hears_by_a_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        hears(&SocketAddr::from_pathname(&path).unwrap(), path.as_os_str());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_supervisor_hears_by_an_abstract_name() {
        use std::ffi::OsString;
        use std::os::linux::net::SocketAddrExt;

        let name = format!("chronik-test-{}", std::process::id());
        let shown = OsString::from(format!("@{name}"));
        hears(&SocketAddr::from_abstract_name(name).unwrap(), &shown);
    }

    #[test]
    fn without_a_supervisor_nothing_is_sent() {
        for unsupervised in [None, Some(OsStr::new(""))] {
            Supervisor::at(unsupervised).unwrap().ready();
        }
    }
}
