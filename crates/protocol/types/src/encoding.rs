//! Checks the encoding of files that Kafka or a cloud's tools read too: properties, PEM, JAAS, tokens and secrets.
//!
//! Those programs do not read UTF-16, so such a file is refused and not converted. A UTF-8 byte order mark is dropped.

use std::fmt;

/// Why a file cannot be read as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    Utf16,
    NotUtf8,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unreadable::Utf16 => "the file is in UTF-16, or is no text; save it as UTF-8",
            Unreadable::NotUtf8 => "the file is not valid UTF-8 text; save it as UTF-8",
        })
    }
}

impl std::error::Error for Unreadable {}

/// Returns a file's bytes without a UTF-8 byte order mark.
///
/// # Errors
/// The file has a mark of UTF-16, or a zero byte, which no text in another encoding has.
pub fn without_mark(bytes: &[u8]) -> Result<&[u8], Unreadable> {
    if matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) || bytes.contains(&0) {
        return Err(Unreadable::Utf16);
    }
    Ok(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes))
}

/// Returns the text of a file that must be UTF-8, without a byte order mark.
///
/// # Errors
/// The file has another encoding.
pub fn utf_8(bytes: &[u8]) -> Result<&str, Unreadable> {
    std::str::from_utf8(without_mark(bytes)?).map_err(|_| Unreadable::NotUtf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_dropped_and_utf_16_is_refused() {
        assert_eq!(utf_8("\u{feff}té".as_bytes()), Ok("té"));
        assert_eq!(utf_8(b"t\xe9"), Err(Unreadable::NotUtf8));
        for text in ["\u{feff}a", "a=", "日本=tea"] {
            for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = text.encode_utf16().flat_map(to_bytes).collect();
                assert_eq!(utf_8(&bytes), Err(Unreadable::Utf16), "{text}");
            }
        }
    }
}
