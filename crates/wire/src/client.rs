//! The client's side: requests framed, responses decoded; for our command line, for brokers that ask other
//! brokers, and for tests.

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::messages::{Message, RequestMessage};
use crate::read::Reader;
use crate::write::Writer;

/// The versions of a request that can be asked of a server, oldest and newest.
pub fn versions<R: RequestMessage>() -> (i16, i16) {
    (R::VERSIONS.min, R::VERSIONS.max)
}

/// Frames a request: size, header, body.
///
/// # Errors
/// A field is set that the version cannot carry.
pub fn encode_request<R: RequestMessage>(
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &R,
) -> Result<Bytes, EncodeError> {
    let mut out = Writer::new(R::API, version, version >= R::FLEXIBLE, 256);
    out.i32(0);
    out.i16(R::KEY);
    out.i16(version);
    out.i32(correlation_id);
    out.client_id(client_id);
    out.tag_count(0);
    request.write(&mut out);
    Ok(out.finish()?.into_bytes())
}

/// Decodes the response to a request sent at `version` from a frame without its size; returns its correlation id
/// with it.
///
/// # Errors
/// The bytes are not such a response: the connection is of no further use.
pub fn decode_response<R: RequestMessage>(
    version: i16,
    frame: Bytes,
) -> Result<(i32, R::Response), DecodeError> {
    // The answer to ApiVersions can be read before anything is known (KIP-511).
    let has_tags = version >= R::FLEXIBLE && R::KEY != crate::ApiKey::ApiVersions.key();
    let mut header = Reader::new(frame, has_tags);
    let correlation_id = header.i32("correlation id")?;
    header.skip_tags()?;
    let response = R::Response::decode(header.rest(), version)?;
    Ok((correlation_id, response))
}
