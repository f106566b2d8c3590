//! Reads the parts of Avro's binary encoding, and says where a payload is wrong.
//!
//! It refuses some payloads that Java accepts but other readers do not: a string must be UTF-8, a boolean 0 or 1, and
//! the size of a block, if given, must be correct. Nothing is allocated unless reading fails.

use super::name::clip;
use crate::InvalidPayload;

/// The maximum number of path steps in an error. The innermost steps are kept.
const PATH_STEPS_MAX: usize = 32;

/// An error in a payload or a value. Each enclosing value adds a step to its path as the error is returned.
#[derive(Debug)]
pub(super) struct Fault(Box<Details>);

#[derive(Debug)]
struct Details {
    problem: String,
    /// The steps of the path, innermost first.
    steps: Vec<String>,
}

impl Fault {
    #[cold]
    pub(super) fn new(problem: impl Into<String>) -> Fault {
        Fault(Box::new(Details { problem: problem.into(), steps: Vec::new() }))
    }

    #[cold]
    pub(super) fn in_field(self, name: &str) -> Fault {
        self.within(|| [".", &clip(name)].concat())
    }

    #[cold]
    pub(super) fn in_item(self, index: usize) -> Fault {
        self.within(|| format!("[{index}]"))
    }

    #[cold]
    pub(super) fn in_entry(self, key: &str) -> Fault {
        self.within(|| format!("[{:?}]", clip(key)))
    }

    fn within(mut self, step: impl FnOnce() -> String) -> Fault {
        match self.0.steps.len() {
            ..PATH_STEPS_MAX => self.0.steps.push(step()),
            PATH_STEPS_MAX => self.0.steps.push("(...)".to_owned()),
            _ => {}
        }
        self
    }
}

impl From<Fault> for InvalidPayload {
    fn from(fault: Fault) -> InvalidPayload {
        let Details { problem, steps } = *fault.0;
        let path: String = steps.into_iter().rev().collect();
        InvalidPayload { path: path.trim_start_matches('.').to_owned(), problem }
    }
}

/// A run of the items of an array or a map.
pub(super) struct Block {
    pub(super) count: usize,
    /// The number of bytes that must be left after the items, if the writer gave their size.
    left_after: Option<usize>,
}

/// The part of a payload that is not read yet.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        let zigzag = match self.0 {
            [byte @ ..0x80, rest @ ..] => {
                self.0 = rest;
                u64::from(*byte)
            }
            _ => self.long_varint()?,
        };
        Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    fn long_varint(&mut self) -> Result<u64, Fault> {
        let mut value = 0;
        for (at, &byte) in self.0.iter().take(10).enumerate() {
            if at == 9 && byte > 1 {
                return Err(Fault::new("a number has more than 64 bits"));
            }
            value |= u64::from(byte & 0x7f) << (7 * at);
            if byte < 0x80 {
                self.0 = &self.0[at + 1..];
                return Ok(value);
            }
        }
        Err(Fault::new("the payload ends too early"))
    }

    #[inline]
    pub(super) fn int(&mut self) -> Result<i32, Fault> {
        let before = self.0.len();
        match i32::try_from(self.long()?) {
            Ok(value) if before - self.0.len() <= 5 => Ok(value),
            _ => Err(Fault::new("an int has more than 32 bits")),
        }
    }

    /// Reads the position of a symbol or a branch, of which there are `count`.
    #[inline]
    pub(super) fn index(&mut self, count: usize, what: &'static str) -> Result<usize, Fault> {
        let index = self.int()?;
        usize::try_from(index).ok().filter(|&index| index < count).ok_or_else(|| no_such(what, index, count))
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err(Fault::new("a boolean is neither 0 nor 1")),
        }
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(|| too_short(N, self.0.len()))?;
        self.0 = rest;
        Ok(*bytes)
    }

    #[inline]
    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], Fault> {
        let (bytes, rest) = self.0.split_at_checked(count).ok_or_else(|| too_short(count, self.0.len()))?;
        self.0 = rest;
        Ok(bytes)
    }

    #[inline]
    fn length(&mut self) -> Result<usize, Fault> {
        usize::try_from(self.long()?).map_err(|_| Fault::new("a length is negative"))
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.length()?;
        self.take(length)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        utf8(self.bytes()?)
    }

    /// Checks a string and returns its bytes. ASCII is checked faster than UTF-8.
    #[inline]
    pub(super) fn string_bytes(&mut self) -> Result<&'a [u8], Fault> {
        let bytes = self.bytes()?;
        if bytes.is_ascii() { Ok(bytes) } else { utf8(bytes).map(str::as_bytes) }
    }

    /// Reads the start of the next block, or the end of the array or map.
    #[inline]
    pub(super) fn block(&mut self) -> Result<Option<Block>, Fault> {
        let count = self.long()?;
        let left_after = if count < 0 {
            let size = self.length()?;
            Some(self.0.len().checked_sub(size).ok_or_else(|| too_short(size, self.0.len()))?)
        } else {
            None
        };
        let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        Ok((count > 0).then_some(Block { count, left_after }))
    }

    #[inline]
    pub(super) fn end_block(&self, block: &Block) -> Result<(), Fault> {
        match block.left_after {
            Some(left) if left != self.0.len() => {
                Err(Fault::new("the size of a block is not that of its items"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn end(&self) -> Result<(), Fault> {
        match self.0.len() {
            0 => Ok(()),
            1 => Err(Fault::new("1 byte is left after the value")),
            left => Err(Fault::new(format!("{left} bytes are left after the value"))),
        }
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, Fault> {
    str::from_utf8(bytes).map_err(|_| Fault::new("a string is not UTF-8"))
}

#[cold]
fn too_short(needed: usize, left: usize) -> Fault {
    Fault::new(format!("the payload ends too early: {left} of {needed} bytes are there"))
}

#[cold]
fn no_such(what: &str, index: i32, count: usize) -> Fault {
    Fault::new(format!("there is no {what} {index}: the schema has {count}, counted from 0"))
}
