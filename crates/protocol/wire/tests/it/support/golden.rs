//! The messages that Kafka's own classes wrote (`clients/codec`): a line with the name, then a line for each,
//! VERSION HEX, and a second HEX without unknown tagged fields, if there are any.

use bytes::Bytes;
use chronik_wire::messages::*;

/// The checked-in fixture.
pub(crate) const KEPT: &str = include_str!("../../fixtures/golden.txt");

include!(concat!(env!("OUT_DIR"), "/every_api.rs"));
pub(crate) use with_every_api;

/// One message of the fixture.
pub(crate) struct Golden<'a> {
    /// The message's type name, such as `MetadataRequest`.
    pub(crate) message: &'a str,
    /// The API's number.
    pub(crate) key: i16,
    pub(crate) version: i16,
    /// Whether the version uses the flexible encoding.
    pub(crate) flexible: bool,
    /// The body.
    pub(crate) bytes: Bytes,
    /// The body as we write it, without unknown fields.
    pub(crate) written: Bytes,
}

impl<'a> Golden<'a> {
    /// Parses all messages of a fixture file.
    pub(crate) fn parse(text: &'a str) -> Vec<Self> {
        let mut message = "";
        let mut all = Vec::new();
        for line in text.lines() {
            let Some((version, hex)) = line.split_once(' ') else {
                message = line;
                continue;
            };
            let version = version.parse().unwrap();
            let (bytes, written) = hex.split_once(' ').unwrap_or((hex, hex));
            let (key, first_flexible) = key_and_flexible(message);
            let bytes = unhex(bytes);
            let written = unhex(written);
            all.push(Golden { message, key, version, flexible: version >= first_flexible, bytes, written });
        }
        all
    }

    pub(crate) fn is_request(&self) -> bool {
        self.message.ends_with("Request")
    }
}

fn unhex(hex: &str) -> Bytes {
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    if hex == "-" { Bytes::new() } else { (0..hex.len()).step_by(2).map(byte).collect() }
}

fn key_and_flexible(message: &str) -> (i16, i16) {
    macro_rules! find {
        ($($request:ident $response:ident),*) => {
            match message {
                $(stringify!($request) | stringify!($response) => ($request::KEY, $request::FLEXIBLE),)*
                other => panic!("{other} is in the fixture and has no description"),
            }
        };
    }
    with_every_api!(find)
}
