//! Turns the bytes of a user's file into text: the one place that does so for commands, the console and the HTTP API.
//!
//! A byte order mark selects UTF-8 or UTF-16, and is dropped. Without a mark the bytes are UTF-8. Nothing is guessed,
//! and nothing is replaced: bytes that are no text are an error.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use anyhow::{Context, Result};
use encoding_rs::{Decoder, DecoderResult, UTF_8};

const BUFFER_BYTES: usize = 64 << 10;

/// Yields the text of its input as UTF-8, as soon as it arrives. All text before a malformed byte is yielded, and then
/// an error of the kind `InvalidData`.
pub struct Text<R> {
    input: BufReader<R>,
    decoder: Decoder,
    decoded: Box<[u8]>,
    /// The part of `decoded` that has not been consumed.
    unread: std::ops::Range<usize>,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Malformed,
    Ended,
}

impl<R: Read> Text<R> {
    pub fn new(input: R) -> Text<R> {
        Text {
            input: BufReader::with_capacity(BUFFER_BYTES, input),
            decoder: UTF_8.new_decoder(),
            decoded: vec![0; BUFFER_BYTES].into(),
            unread: 0..0,
            state: State::Open,
        }
    }
}

impl<R: Read> BufRead for Text<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() && self.state == State::Open {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.decoded, is_last);
            self.input.consume(read);
            self.unread = 0..written;
            self.state = match result {
                DecoderResult::Malformed(..) => State::Malformed,
                DecoderResult::InputEmpty if is_last => State::Ended,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => State::Open,
            };
        }
        if self.unread.is_empty() && self.state == State::Malformed {
            let reason = format!("it is not valid {} text; save it as UTF-8", self.decoder.encoding().name());
            return Err(io::Error::new(ErrorKind::InvalidData, reason));
        }
        Ok(&self.decoded[self.unread.clone()])
    }

    fn consume(&mut self, amount: usize) {
        self.unread.start += amount;
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }
}

/// Returns all text of `input`. An error calls the input `name`.
///
/// # Errors
/// The input cannot be read, or is no text.
pub fn decode(name: &str, input: impl Read) -> Result<String> {
    io::read_to_string(Text::new(input)).with_context(|| format!("read {name}"))
}

/// Returns the text of a file.
///
/// # Errors
/// As [`decode`].
pub fn read(path: &Path) -> Result<String> {
    let name = path.display().to_string();
    decode(&name, File::open(path).with_context(|| format!("read {name}"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_selects_the_encoding_and_is_dropped() {
        let text = "Müller 😀\r\n".repeat(20_000);
        let units = || "\u{feff}".encode_utf16().chain(text.encode_utf16());
        for bytes in [
            text.clone().into_bytes(),
            format!("\u{feff}{text}").into_bytes(),
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert!(decode("f", &bytes[..]).unwrap() == text);
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_an_error_after_the_lines_before_them() {
        let mut lines = Text::new(&b"one\nM\xfcller\n"[..]).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "one");
        assert_eq!(lines.next().unwrap().unwrap_err().kind(), ErrorKind::InvalidData);
        let error = decode("a.json", &b"\xff\xfea"[..]).unwrap_err();
        assert_eq!(format!("{error:#}"), "read a.json: it is not valid UTF-16LE text; save it as UTF-8");
    }
}
