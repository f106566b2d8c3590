//! The tokens of a `.proto` file: words, strings and punctuation, between white space and comments.
//!
//! A word is any run of letters, digits, `_`, `-` and `.`. So names, dotted names and numbers are all words,
//! as they are for Confluent's parser.

use crate::InvalidSchema;

pub(super) type Parsed<T> = Result<T, InvalidSchema>;

pub(super) struct Scanner<'a> {
    text: &'a str,
    /// The next byte. Always at a character boundary.
    at: usize,
}

/// Returns whether a text is read back as one word.
pub(in crate::protobuf) fn is_word(text: &str) -> bool {
    !text.is_empty() && word_length(text) == text.len()
}

/// Replaces the escape sequences in the body of a string. `\xff` is U+00FF, and an unknown `\q` is `q`.
pub(in crate::protobuf) fn unescape(mut rest: &str) -> Option<String> {
    let mut text = String::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        text.push_str(plain);
        let first = escaped.chars().next()?;
        let (digits, radix, count) = match first {
            'x' | 'X' => (&escaped[1..], 16, 2),
            '0'..='7' => (escaped, 8, 3),
            _ => {
                let control = "abtnvfr".find(first).map(|index| char::from(7 + index as u8));
                text.push(control.unwrap_or(first));
                rest = &escaped[first.len_utf8()..];
                continue;
            }
        };
        let count = digits.chars().take(count).take_while(|digit| digit.is_digit(radix)).count();
        text.push(char::from_u32(u32::from_str_radix(&digits[..count], radix).ok()?)?);
        rest = &digits[count..];
    }
    text.push_str(rest);
    Some(text)
}

fn word_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let is_exponent_sign = |at: usize| {
        at > 1 && matches!(bytes[0], b'0'..=b'9' | b'-' | b'.') && bytes[at - 1].eq_ignore_ascii_case(&b'e')
    };
    let belongs = |at: &usize| match bytes[*at] {
        b'+' => is_exponent_sign(*at),
        byte => byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'),
    };
    (0..bytes.len()).take_while(belongs).count()
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, at: 0 }
    }

    pub(super) fn error(&self, problem: &str) -> InvalidSchema {
        let before = &self.text[..self.at];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.rsplit('\n').next().unwrap_or_default().chars().count();
        InvalidSchema(format!("{problem} at line {line}, column {column}"))
    }

    /// Skips white space and comments, and returns the byte that follows them.
    pub(super) fn peek(&mut self) -> Parsed<Option<u8>> {
        loop {
            match self.text.as_bytes()[self.at..] {
                [b' ' | b'\t' | b'\n' | b'\r', ..] => self.at += 1,
                [b'/', b'/', ..] => self.at += self.rest().find('\n').unwrap_or(self.rest().len()),
                [b'/', b'*', ..] => self.block_comment()?,
                ref rest => return Ok(rest.first().copied()),
            }
        }
    }

    /// Takes `byte` if it is the next token.
    pub(super) fn take(&mut self, byte: u8) -> Parsed<bool> {
        let found = self.peek()? == Some(byte);
        self.at += usize::from(found);
        Ok(found)
    }

    pub(super) fn expect(&mut self, byte: u8) -> Parsed<()> {
        if self.take(byte)? { Ok(()) } else { Err(self.error(&format!("expected '{}'", char::from(byte)))) }
    }

    /// Takes `word` if it is the next token.
    pub(super) fn take_word(&mut self, word: &str) -> Parsed<bool> {
        self.peek()?;
        let found = self.rest().starts_with(word) && word_length(self.rest()) == word.len();
        self.at += if found { word.len() } else { 0 };
        Ok(found)
    }

    pub(super) fn word(&mut self) -> Parsed<&'a str> {
        if self.peek()?.is_none() {
            return Err(self.error("unexpected end of the file"));
        }
        let word = &self.rest()[..word_length(self.rest())];
        self.at += word.len();
        if word.is_empty() { Err(self.error("expected a name or a number")) } else { Ok(word) }
    }

    /// Reads a decimal or hexadecimal number. As in Confluent, and unlike `protoc`, a leading zero does not mean octal.
    pub(super) fn integer(&mut self) -> Parsed<i32> {
        let word = self.word()?;
        let (sign, digits) = word.strip_prefix('-').map_or(("", word), |digits| ("-", digits));
        let parsed = match digits.strip_prefix("0x").or(digits.strip_prefix("0X")) {
            Some(digits) => i32::from_str_radix(&format!("{sign}{digits}"), 16),
            None => word.parse(),
        };
        parsed.map_err(|_| self.error("expected a 32-bit integer"))
    }

    pub(super) fn at_string(&mut self) -> Parsed<bool> {
        Ok(matches!(self.peek()?, Some(b'"' | b'\'')))
    }

    /// Reads a string, and joins those that follow it.
    pub(super) fn string(&mut self) -> Parsed<String> {
        if !self.at_string()? {
            return Err(self.error("expected a string"));
        }
        let mut text = String::new();
        while self.at_string()? {
            let bytes = self.rest().as_bytes();
            let mut end = 1;
            while *bytes.get(end).ok_or_else(|| self.error("unclosed string"))? != bytes[0] {
                end += if bytes[end] == b'\\' { 2 } else { 1 };
            }
            text += &unescape(&self.rest()[1..end]).ok_or_else(|| self.error("invalid escape sequence"))?;
            self.at += end + 1;
        }
        Ok(text)
    }

    /// Reads the `;` after a field or an enum value. Confluent refuses a `/* */` there that does not end its line.
    pub(super) fn end_of_member(&mut self) -> Parsed<()> {
        self.expect(b';')?;
        self.skip_blanks();
        if self.rest().starts_with("/*") {
            self.block_comment()?;
            self.skip_blanks();
            if !self.rest().is_empty() && !self.rest().starts_with(['\n', '\r']) {
                return Err(self.error("a comment after a declaration must be the last thing on its line"));
            }
        }
        Ok(())
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn skip_blanks(&mut self) {
        self.at += self.rest().bytes().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    }

    fn block_comment(&mut self) -> Parsed<()> {
        self.at += 4 + self.rest()[2..].find("*/").ok_or_else(|| self.error("unclosed comment"))?;
        Ok(())
    }
}
