//! Fuzz targets for the code that parses bytes from the network, the disk and operators' files.
//!
//! `cargo xtask fuzz` builds this program with libFuzzer and the address sanitizer. In an ordinary build,
//! `CHRONIK_FUZZ_TARGET=NAME cargo run -p chronik-fuzz FILE...` repeats inputs, and the tests replay `fuzz/corpus`.
#![cfg_attr(fuzzing, no_main)]

mod acls;
mod batch;
mod certificates;
mod frame;
mod iceberg;
mod keytab;
mod login;
mod payload;
mod request;
mod schema;
mod telemetry;
#[cfg(test)]
mod tests;
mod ticket;

use std::sync::LazyLock;

type Target = fn(&[u8]);

/// The targets, by the name of their folder in `fuzz/corpus`.
const TARGETS: [(&str, Target); 12] = [
    ("acls", acls::run),
    ("batch", batch::run),
    ("certificates", certificates::run),
    ("frame", frame::run),
    ("iceberg", iceberg::run),
    ("keytab", keytab::run),
    ("login", login::run),
    ("payload", payload::run),
    ("request", request::run),
    ("schema", schema::run),
    ("telemetry", telemetry::run),
    ("ticket", ticket::run),
];

static CHOSEN: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("CHRONIK_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|(known, _)| *known == name);
    target.expect("CHRONIK_FUZZ_TARGET names a folder in fuzz/corpus").1
});

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|input: &[u8]| CHOSEN(input));

#[cfg(not(fuzzing))]
fn main() -> std::io::Result<()> {
    for file in std::env::args_os().skip(1) {
        CHOSEN(&std::fs::read(file)?);
    }
    Ok(())
}
