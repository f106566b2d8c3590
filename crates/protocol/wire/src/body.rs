//! Traits for decoding request bodies and encoding response bodies, implemented by the generated messages and by the
//! hand-written Produce and Fetch codecs.

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_types::codec::{DecodeError, EncodeError, Reader, Value};

use crate::header::RequestHeader;
use crate::messages::Message;
use crate::out::Outgoing;

/// The body of a request that we serve.
pub(crate) trait RequestBody: Sized {
    /// The first version in the flexible encoding.
    const FLEXIBLE: i16;

    fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError>;
}

/// The body of a response that we give.
pub(crate) trait ResponseBody: Sized {
    /// An empty response with `code` as its top-level error, if the version has that field.
    fn refused(version: i16, code: ErrorCode) -> Self;

    /// Sets the throttle time.
    fn set_throttle_time(&mut self, version: i16, ms: i32);

    /// Passes each error code in the response to `visit`, including `NONE`.
    fn errors(&self, visit: &mut dyn FnMut(ErrorCode));

    fn encode(self, header: &RequestHeader) -> Result<Outgoing, EncodeError>;
}

impl<T: Message> RequestBody for T {
    const FLEXIBLE: i16 = T::FLEXIBLE;

    // Not inlined: one function that decodes every message would have a stack frame as large as all of them together.
    #[inline(never)]
    fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError> {
        T::read(&mut Reader::of_request(body, version, version >= T::FLEXIBLE), T::API)
    }
}

impl<T: Message> ResponseBody for T {
    fn refused(version: i16, code: ErrorCode) -> Self {
        let mut response = T::default();
        response.set_error(version, code);
        response
    }

    fn set_throttle_time(&mut self, version: i16, ms: i32) {
        Message::set_throttle_time(self, version, ms);
    }

    fn errors(&self, visit: &mut dyn FnMut(ErrorCode)) {
        Message::errors(self, visit);
    }

    #[inline(never)]
    fn encode(self, header: &RequestHeader) -> Result<Outgoing, EncodeError> {
        let mut out = header.respond(256);
        Value::write(&self, &mut out);
        Outgoing::of(out)
    }
}
