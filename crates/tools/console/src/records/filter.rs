//! Decides which records a search finds. It compares what the console shows, not the stored bytes.

use std::cell::RefCell;

use anyhow::{Context, Result};
use chronik_admin::records::{Expression, KeySearch};
use chronik_admin::text::escape::without_json_escapes;
use chronik_records::batch::Record;
use chronik_registry::framing::Part;
use chronik_schema::Json;

use super::decode::{Content, Decoded, Decoder};
use super::format::Format;
use crate::parts::quoted;
use crate::visit::Visit;

/// The separator between a name and its value in indented JSON. The compact JSON that is searched has no space there.
const INDENTED_COLON: &str = "\": ";

/// A record filter. An empty one matches everything.
#[derive(Default)]
pub(crate) struct Filter {
    /// The text that the record's key must equal.
    key: Option<Typed>,
    /// The leaders' search for that key, which skips the records that cannot have it.
    pub(super) key_search: Option<RefCell<KeySearch>>,
    /// The text that must occur in the key, the value or a header.
    text: Option<Typed>,
    /// The expression that must be true, with its source text.
    expression: Option<(String, Expression)>,
}

/// A search text, which the visitor may have copied from indented JSON or from a hex dump.
struct Typed {
    text: String,
    /// The text without the white space of indented JSON.
    compact: String,
    /// The text decoded as hexadecimal, if it consists of hexadecimal digits.
    bytes: Option<Vec<u8>>,
}

impl Typed {
    fn new(text: &str) -> Option<Typed> {
        let compact =
            Json::parse(text).map_or_else(|_| text.replace(INDENTED_COLON, "\":"), |json| json.to_string());
        let bytes = Format::Hex.encode(text).filter(|bytes| !bytes.is_empty());
        (!text.is_empty()).then(|| Typed { text: text.to_owned(), compact, bytes })
    }

    fn equals(&self, content: &Content) -> bool {
        match content {
            Content::Null => false,
            Content::Text(text) => *text == self.text || *text == self.compact,
            Content::Binary(bytes) => Some(bytes) == self.bytes.as_ref() || bytes == self.text.as_bytes(),
        }
    }

    /// Returns a search for all stored keys that [`Typed::equals`] may accept, or `None` if they cannot be listed.
    fn key_search(&self, visit: &Visit) -> Option<KeySearch> {
        // In these cases the stored bytes cannot be derived from the text: the keys of internal topics are shown
        // decoded, and many bit patterns are shown as NaN.
        if visit.field("topic").starts_with("__") || self.text == "NaN" {
            return None;
        }
        let formats = [Format::Text, Format::Int32, Format::Int64, Format::Double, Format::Hex];
        let keys = formats.iter().filter_map(|format| format.encode(&self.text));
        let keys = keys.chain([self.compact.clone().into()]).collect();
        // Only `Auto` decodes keys with a schema. `Text` is included because it shows invalid UTF-8 as the replacement
        // character, which `KeySearch` must see to know that the stored bytes cannot be listed.
        let may_decode = matches!(Format::chosen(visit, Part::Key), Format::Auto | Format::Text);
        Some(KeySearch::new(keys, may_decode.then_some(&*self.compact)))
    }

    fn occurs_in(&self, content: &Content) -> bool {
        match content {
            Content::Null => false,
            Content::Text(text) => {
                let is_in = |bytes: &[u8]| {
                    [&self.text, &self.compact].iter().any(|wanted| contains(bytes, wanted.as_bytes()))
                };
                is_in(text.as_bytes())
                    || without_json_escapes(text.as_bytes()).is_some_and(|plain| is_in(&plain))
            }
            Content::Binary(bytes) => {
                let mut wanted = self.bytes.as_deref().into_iter().chain([self.text.as_bytes()]);
                wanted.any(|wanted| contains(bytes, wanted))
            }
        }
    }
}

/// Whether `bytes` contain `wanted`. The time is linear in the size of `bytes`, whatever the visitor searches for.
fn contains(bytes: &[u8], wanted: &[u8]) -> bool {
    wanted.len() <= bytes.len() && memchr::memmem::find(bytes, wanted).is_some()
}

impl Filter {
    /// Reads the filter of a request.
    ///
    /// # Errors
    /// The expression is not valid.
    pub(super) fn of(visit: &Visit) -> Result<Filter> {
        let expression = match visit.field("where") {
            "" => None,
            text => {
                Some((text.to_owned(), text.parse::<Expression>().context("The expression is not valid")?))
            }
        };
        let key = Typed::new(visit.field("key"));
        let key_search = key.as_ref().and_then(|key| key.key_search(visit)).map(RefCell::new);
        Ok(Filter { key, key_search, text: Typed::new(visit.field("text")), expression })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.key.is_none() && self.text.is_none() && self.expression.is_none()
    }

    pub(super) fn has_expression(&self) -> bool {
        self.expression.is_some()
    }

    /// Returns whether a record matches.
    ///
    /// # Errors
    /// The expression takes too much work.
    pub(super) fn takes(&self, decoder: &Decoder<'_>, partition: i32, record: &Record<'_>) -> Result<bool> {
        let has_text = |text: &Typed| {
            let parts = [Part::Key, Part::Value].into_iter().map(|part| decoder.whole(record, part));
            let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
            let headers = headers.map(|bytes| Decoded::plain(bytes, Format::Auto, usize::MAX).content);
            parts.chain(headers).any(|content| text.occurs_in(&content))
        };
        let has_key = self.key.as_ref().is_none_or(|key| key.equals(&decoder.whole(record, Part::Key)));
        if !has_key || !self.text.as_ref().is_none_or(has_text) {
            return Ok(false);
        }
        let Some((_, expression)) = &self.expression else { return Ok(true) };
        expression.matches(partition, record, &|part| decoder.data(record, part))
    }

    /// Returns why the expression has failed for a record, if it has.
    pub(super) fn failure(&self) -> Option<String> {
        self.expression.as_ref()?.1.failure()
    }

    /// Returns the options of `chronik consume` that do the same.
    pub(super) fn options(&self) -> impl Iterator<Item = String> {
        let key = self.key.as_ref().map(|key| format!("--key {}", quoted(&key.text)));
        let pattern =
            self.text.as_ref().map(|text| regex::escape(&text.text).replace(INDENTED_COLON, "\": ?"));
        let text = pattern.map(|pattern| format!("--grep {}", quoted(&pattern)));
        let expression = self.expression.as_ref().map(|(text, _)| format!("--where {}", quoted(text)));
        [key, text, expression].into_iter().flatten()
    }
}
