//! Text that shares the bytes it came in.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::str::Utf8Error;

use bytes::Bytes;

/// A string that is a slice of a frame, or owns its bytes; cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StrBytes(Bytes);

impl StrBytes {
    /// A copy that does not keep the request's frame alive, so that its buffer can take the next request.
    pub fn detached(&self) -> Self {
        StrBytes(Bytes::copy_from_slice(&self.0))
    }

    /// Takes bytes that are text.
    ///
    /// # Errors
    /// They are not.
    pub fn from_utf8(bytes: Bytes) -> Result<Self, Utf8Error> {
        std::str::from_utf8(&bytes)?;
        Ok(StrBytes(bytes))
    }

    /// Takes text that is always there.
    pub const fn from_static_str(text: &'static str) -> Self {
        StrBytes(Bytes::from_static(text.as_bytes()))
    }

    /// Takes a string over, without copying.
    pub fn from_string(text: String) -> Self {
        StrBytes(Bytes::from(text.into_bytes()))
    }

    /// The text.
    #[inline]
    pub fn as_str(&self) -> &str {
        // SAFETY: every way to make one takes text or checks that it is, and the bytes are never changed.
        #[expect(unsafe_code, reason = "a name is looked at many times, and need not be checked each time")]
        unsafe {
            std::str::from_utf8_unchecked(&self.0)
        }
    }

    /// The bytes of the text.
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

impl Deref for StrBytes {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for StrBytes {
    fn borrow(&self) -> &str {
        self
    }
}

/// As `str`, so that one is found by the other.
impl Hash for StrBytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl PartialOrd for StrBytes {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for StrBytes {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

impl PartialEq<str> for StrBytes {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl From<String> for StrBytes {
    fn from(text: String) -> Self {
        StrBytes::from_string(text)
    }
}

impl From<&'static str> for StrBytes {
    fn from(text: &'static str) -> Self {
        StrBytes::from_static_str(text)
    }
}

impl fmt::Debug for StrBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for StrBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), f)
    }
}
