//! Checks every message at every version against bytes written by Kafka's own classes (`clients/codec`): decoding and
//! re-encoding must reproduce them. The hand-written codecs are compared with the generated ones. Set `WIRE_GOLDEN` to
//! use a larger fixture file.

use crate::support::golden::{Golden, KEPT, with_every_api};
use crate::support::own;
use chronik_types::Name;
use chronik_wire::messages::*;
use chronik_wire::{ApiKey, Request, RequestHeader, decode_request, encode_response};

impl Golden<'_> {
    fn name(&self) -> String {
        format!("{} version {}", self.message, self.version)
    }

    fn read<T: Message>(&self) -> T {
        T::decode(self.bytes.clone(), self.version).unwrap_or_else(|fault| panic!("{}: {fault}", self.name()))
    }

    /// Asserts that decoding and re-encoding gives Kafka's bytes, and that every truncation fails to decode.
    fn round_trip<T: Message>(&self) {
        assert_eq!(self.read::<T>().encode(self.version).unwrap(), self.written, "{}", self.name());
        for cut in 0..self.written.len() {
            assert!(
                T::decode(self.written.slice(..cut), self.version).is_err(),
                "{} cut at {cut}",
                self.name()
            );
        }
    }

    fn header(&self, api: ApiKey) -> RequestHeader {
        RequestHeader { api, version: self.version, correlation_id: 7, client_id: Name::default() }
    }

    fn request(&self, api: ApiKey) -> Request {
        decode_request(&self.header(api), self.bytes.clone())
            .unwrap_or_else(|fault| panic!("{}: {fault}", self.name()))
    }
}

#[test]
fn every_message_is_kafkas() {
    #[expect(clippy::disallowed_methods, reason = "a test may be pointed at a larger file")]
    let larger = std::env::var("WIRE_GOLDEN").map(|path| std::fs::read_to_string(path).unwrap());
    let mut seen = chronik_types::SortedSet::new();
    for golden in Golden::parse(larger.as_deref().unwrap_or(KEPT)) {
        macro_rules! by_name {
            ($($request:ident $response:ident),*) => {
                match golden.message {
                    $(stringify!($request) => golden.round_trip::<$request>(),
                    stringify!($response) => golden.round_trip::<$response>(),)*
                    other => panic!("{other} has no description"),
                }
            };
        }
        with_every_api!(by_name);
        match golden.message {
            "ProduceRequest" => {
                let expected = Request::Produce(own::produce(golden.read(), golden.version));
                assert_eq!(golden.request(ApiKey::Produce), expected, "{}", golden.name());
            }
            "FetchRequest" => {
                let expected = Request::Fetch(own::fetch(golden.read(), golden.version));
                assert_eq!(golden.request(ApiKey::Fetch), expected, "{}", golden.name());
            }
            "FetchResponse" => {
                let response = own::fetched(golden.read(), golden.version);
                let frame =
                    encode_response(&golden.header(ApiKey::Fetch), response.into()).unwrap().into_bytes();
                let head = if golden.flexible { 9 } else { 8 };
                assert_eq!(frame[..4], (frame.len() as i32 - 4).to_be_bytes());
                assert_eq!(frame[4..8], 7i32.to_be_bytes());
                assert_eq!(frame[head..], golden.written[..], "{}", golden.name());
            }
            _ => {}
        }
        seen.insert((golden.message.to_owned(), golden.version));
    }
    macro_rules! all_seen {
        ($($request:ident $response:ident),*) => {
            $(for version in $request::VERSIONS.min..=$request::VERSIONS.max {
                for message in [stringify!($request), stringify!($response)] {
                    let is_ours = $request::KEY == ApiKey::ChronikCall.key();
                    assert!(is_ours || seen.contains(&(message.to_owned(), version)), "no {message} version {version}");
                }
            })*
        };
    }
    with_every_api!(all_seen);
}
