//! Request and response headers.
//!
//! Request header v1 is key, version, correlation id and client id; v2 (flexible APIs) adds tagged fields, while
//! the client id stays a classic string. Response header v0 is the correlation id, v1 adds tagged fields. The
//! response to ApiVersions always has v0, so that a client can read it before it knows anything (KIP-511).

use bytes::Bytes;
use chronik_types::codec::{DecodeError, Reader, Writer};

use crate::api::{ApiKey, lookup};
use chronik_types::Name;

/// A parsed request header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    /// Which API.
    pub api: ApiKey,
    /// The API version. It is in the API's range, except for ApiVersions: see
    /// [`RequestHeader::unsupported_api_versions`].
    pub version: i16,
    /// Echoed in the response.
    pub correlation_id: i32,
    /// The client id. As in Kafka, null becomes empty and invalid UTF-8 is replaced.
    pub client_id: Name,
}

impl RequestHeader {
    /// Takes the header off a frame (without its size) and returns it with the body.
    ///
    /// # Errors
    /// The API is unknown, the version is unsupported (except for ApiVersions), or the header is malformed. Kafka
    /// closes the connection in each case.
    pub fn parse(frame: Bytes) -> Result<(RequestHeader, Bytes), DecodeError> {
        let mut reader = Reader::new(frame, false);
        let key = reader.i16("API key")?;
        let version = reader.i16("API version")?;
        let info = lookup(key, version)?;
        let correlation_id = reader.i32("correlation id")?;
        let client_id = reader.lossy_string("client id")?;
        reader.set_flexible(info.is_flexible(version));
        reader.skip_tags()?;
        Ok((RequestHeader { api: info.key, version, correlation_id, client_id }, reader.rest()))
    }

    /// Whether this is an ApiVersions request of an unsupported version. Its body is not decoded, and the response is
    /// `UNSUPPORTED_VERSION` at version 0, listing only the version range of ApiVersions (KIP-511).
    pub fn unsupported_api_versions(&self) -> bool {
        self.api == ApiKey::ApiVersions && !self.api.info().has_version(self.version)
    }

    /// The version that the response is written at: the request's, or 0 for an ApiVersions we do not know.
    pub fn response_version(&self) -> i16 {
        if self.unsupported_api_versions() { 0 } else { self.version }
    }

    /// Starts the response: room for its size, and its header.
    pub(crate) fn respond(&self, capacity: usize) -> Writer {
        let api = self.api.info();
        let version = self.response_version();
        let mut out = Writer::new(api.name, version, api.is_flexible(version), capacity);
        out.i32(0);
        out.i32(self.correlation_id);
        if api.response_has_tags(version) {
            out.tag_count(0);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &'static [u8]) -> Result<(RequestHeader, Bytes), DecodeError> {
        RequestHeader::parse(Bytes::from_static(bytes))
    }

    #[test]
    fn a_classic_header_is_followed_by_the_body() {
        let (header, body) = parse(b"\0\x03\0\x01\0\0\0\x05\0\x02me body").unwrap();
        assert_eq!((header.api, header.version, header.correlation_id), (ApiKey::Metadata, 1, 5));
        assert_eq!((&*header.client_id, &body[..]), ("me", &b" body"[..]));
    }

    #[test]
    fn a_flexible_header_has_tagged_fields_which_are_skipped() {
        let (header, body) = parse(b"\0\x03\0\x0c\0\0\0\x05\0\x01x\x01\x07\x03abcbody").unwrap();
        assert_eq!((header.version, &body[..]), (12, &b"body"[..]));
        assert!(parse(b"\0\x03\0\x0c\0\0\0\x05\0\x01x\x01\x07\x04abc").is_err());
    }

    #[test]
    fn a_client_id_may_be_null_or_not_text() {
        assert_eq!(&*parse(b"\0\x12\0\0\0\0\0\x05\xff\xff").unwrap().0.client_id, "");
        assert_eq!(&*parse(b"\0\x12\0\0\0\0\0\x05\0\x01\xff").unwrap().0.client_id, "\u{fffd}");
    }

    #[test]
    fn an_invalid_header_is_refused() {
        assert!(matches!(parse(b""), Err(DecodeError::Short { .. })));
        assert!(matches!(parse(b"\0\x12\0\0\0\0\0"), Err(DecodeError::Short { .. })));
        assert_eq!(parse(b"\x03\xe7\0\0\0\0\0\x05\0\0"), Err(DecodeError::UnknownApi { key: 999 }));
        let produce_2 = DecodeError::UnsupportedVersion { api: "Produce", version: 2 };
        assert_eq!(parse(b"\0\0\0\x02\0\0\0\x05\0\0"), Err(produce_2));
    }

    #[test]
    fn api_versions_of_the_future_is_answered_at_version_0() {
        let (header, _) = parse(b"\0\x12\0\x63\0\0\0\x05\0\0\0").unwrap();
        assert!(header.unsupported_api_versions());
        assert_eq!((header.version, header.response_version()), (99, 0));
        let (header, _) = parse(b"\0\x12\xff\xff\0\0\0\x05\0\0").unwrap();
        assert!(header.unsupported_api_versions());
    }
}
