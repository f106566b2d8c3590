#!/usr/bin/env bash
# The crate sd-notify 0.5.0 does not reach a supervisor whose NOTIFY_SOCKET begins with `@`.
#
# By sd_notify(3), that is a name in Linux's abstract namespace. The crate takes it for a relative path.
#
# Needs Linux and Rust. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   path: Ok(())
#   abstract name: Err(NotFound)
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir src
cat > Cargo.toml <<'TOML'
[package]
name = "notice"
edition = "2024"
[dependencies]
sd-notify = "=0.5.0"
TOML
cat > src/main.rs <<'RUST'
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

fn main() {
    let socket = std::env::var("NOTIFY_SOCKET").unwrap();
    let (kind, address) = match socket.strip_prefix('@') {
        Some(name) => ("abstract name", SocketAddr::from_abstract_name(name)),
        None => ("path", SocketAddr::from_pathname(&socket)),
    };
    let _supervisor = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
    let sent = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    println!("{kind}: {:?}", sent.map_err(|error| error.kind()));
}
RUST
for socket in "$work/socket" "@notice-$$"; do
    NOTIFY_SOCKET=$socket cargo run --quiet
done | tee seen
[[ $(sed 's/.*: //' seen | xargs) == "Ok(()) Err(NotFound)" ]]
