//! The client side of the protocol: frames requests and decodes responses. Used by the CLI, by brokers that call other
//! nodes, and by tests.

use bytes::Bytes;
use chronik_types::codec::{DecodeError, EncodeError, Reader, Writer};
use chronik_types::{ErrorCode, SortedMap};

use crate::messages::api_versions_response::ApiVersion;
use crate::messages::{ApiVersionsRequest, Message, RequestMessage};
use crate::out::Outgoing;

/// The version of the ApiVersions request that opens a connection. Every Kafka since 2.4 has it.
pub const NEGOTIATION_VERSION: i16 = 3;

/// The software name in that request. A node announces ChronikCall only to a client that gives this name.
pub const SOFTWARE_NAME: &str = "chronik";

/// The oldest and newest version that a peer offers of each API, by key.
#[derive(Clone, Debug, Default)]
pub struct PeerVersions(SortedMap<i16, (i16, i16)>);

impl PeerVersions {
    /// Decodes the response to an ApiVersions request at `version`. Returns its error code too.
    ///
    /// # Errors
    /// The frame is not such a response.
    pub fn decode(version: i16, frame: Bytes) -> Result<(ErrorCode, PeerVersions), DecodeError> {
        // A peer that is too old for this version answers in version 0 (KIP-511).
        let is_too_old = frame.get(4..6) == Some(&ErrorCode::UnsupportedVersion.code().to_be_bytes()[..]);
        let version = if is_too_old { 0 } else { version };
        let (_, response) = decode_response::<ApiVersionsRequest>(version, frame)?;
        Ok((response.error_code, response.api_keys.into_iter().collect()))
    }

    /// Whether the peer offers any version of an API.
    pub fn offers(&self, api: i16) -> bool {
        self.0.contains_key(&api)
    }

    /// The newest version from `min` to `max` that the peer offers of an API.
    pub fn choose(&self, api: i16, (min, max): (i16, i16)) -> Option<i16> {
        self.shared(api, (min, max)).map(|(_, newest)| newest)
    }

    /// The oldest and newest version from `min` to `max` that the peer offers of an API.
    pub fn shared(&self, api: i16, (min, max): (i16, i16)) -> Option<(i16, i16)> {
        let (oldest, newest) = *self.0.get(&api)?;
        Some((min.max(oldest), max.min(newest))).filter(|(oldest, newest)| oldest <= newest)
    }
}

impl FromIterator<ApiVersion> for PeerVersions {
    fn from_iter<I: IntoIterator<Item = ApiVersion>>(apis: I) -> PeerVersions {
        PeerVersions(apis.into_iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect())
    }
}

/// Builds an ApiVersions request with this program's name and version. Every live node answers it, whatever its state.
pub fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: SOFTWARE_NAME.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

/// The correlation id of a response, from its frame without the size.
pub fn correlation_id(frame: &[u8]) -> Option<i32> {
    frame.first_chunk().map(|id| i32::from_be_bytes(*id))
}

/// Returns the oldest and newest version in which the request can be encoded.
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
    Ok(Outgoing::of(out)?.into_bytes())
}

/// Decodes the response to a request that was sent at `version`. `frame` excludes the size prefix. Returns the
/// correlation id and the response.
///
/// # Errors
/// The bytes are not such a response: the connection is of no further use.
pub fn decode_response<R: RequestMessage>(
    version: i16,
    frame: Bytes,
) -> Result<(i32, R::Response), DecodeError> {
    // The ApiVersions response header has no tagged fields, so that it can be parsed before versions are negotiated
    // (KIP-511).
    let has_tags = version >= R::FLEXIBLE && R::KEY != crate::ApiKey::ApiVersions.key();
    let mut header = Reader::new(frame, has_tags);
    let correlation_id = header.i32("correlation id")?;
    header.skip_tags()?;
    let response = R::Response::decode(header.rest(), version)?;
    Ok((correlation_id, response))
}
