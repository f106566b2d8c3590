//! Generates Rust types, decoders and encoders for everything that uses Kafka's schema encoding: protocol messages,
//! metadata records, coordinator records and KRaft's control records.
//!
//! A crate keeps descriptions in a folder of text files, calls [`messages`] or [`records`] in its build script, and
//! includes the result. `describe.rs` documents the format. The generated code runs on `chronik_types::codec`.

mod describe;
mod generate;
mod message;

use std::path::Path;
use std::{env, fs};

use crate::describe::Description;
pub use crate::generate::Options;

/// Generates the requests and responses described in `folder`, one module each, as `$OUT_DIR/messages.rs`.
///
/// `$OUT_DIR/every_api.rs` gets a macro that lists all of them, for tests.
///
/// # Panics
/// If a description is invalid. The message names the file and the line.
pub fn messages(folder: &str) {
    let mut apis = read(folder);
    apis.sort_by_key(|api| api.key);
    write("messages.rs", &message::modules(&apis));
    write("every_api.rs", &message::every_api(&apis));
}

/// Generates the records described in `path`, a file or a folder, as `$OUT_DIR/<name of path>.rs`.
///
/// # Panics
/// If a description is invalid. The message names the file and the line.
pub fn records(path: &str, options: Options) {
    let name = Path::new(path).file_stem().expect("a path has a name").display();
    write(&format!("{name}.rs"), &generate::records(&read(path), options));
}

#[expect(clippy::print_stdout, reason = "cargo reads the output of build scripts")]
fn read(path: &str) -> Vec<Description> {
    println!("cargo::rerun-if-changed={path}");
    let mut files = match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| entry.expect("the folder can be read").path()).collect(),
        Err(_) => vec![Path::new(path).to_owned()],
    };
    files.sort();
    let descriptions = files.iter().flat_map(|file| {
        let text = fs::read_to_string(file).map_err(|error| error.to_string());
        text.and_then(|text| describe::parse(&text))
            .unwrap_or_else(|error| panic!("{}: {error}", file.display()))
    });
    descriptions.collect()
}

fn write(name: &str, text: &str) {
    let folder = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR for build scripts");
    fs::write(Path::new(&folder).join(name), text).expect("OUT_DIR is writable");
}
