//! Parses descriptions of APIs and records. Fields are listed in the order in which they are encoded.
//!
//! ```text
//! Heartbeat = 12, versions 0-4, flexible 4+
//! request
//!     group_id: string
//!     generation_id: i32, default -1
//!     group_instance_id: string, 3+, null
//! response
//!     error_code: ErrorCode
//!
//! # A record has neither a key nor sections. Comments become documentation.
//! TopicRecord, versions 0-0, flexible 0+
//!     name: string  # of the topic
//!     topic_id: TopicId
//! ```
//!
//! A field's type is a number type, `bool`, `uuid`, `string`, `TopicName` (a string that names a topic), `bytes`,
//! `records` (bytes that stay a slice of the frame), a type of `chronik_types`, a struct, or an array `[T]` of one of
//! these. A struct's fields are indented below the first field of that type. These attributes may follow the type:
//!
//! - `3+` or `3-7`: the versions that have the field.
//! - `null` or `null 7+`: the field is nullable, in those versions.
//! - `tag 2`: a tagged field (KIP-482). It is written only if it differs from its default, unless marked `always`.
//! - `default -1`: the default, if it is not 0, false, empty or null. `default empty` is for nullable fields.
//! - `ignorable`: versions that lack the field drop it silently. Otherwise a value other than the default is an error.
//!   All fields of records are ignorable. So are Chronik's own fields, whose tags begin at 10000: Kafka skips them in
//!   any version, so they must never keep a request from being sent to an older one.

/// An API or a record.
pub(crate) struct Description {
    pub(crate) name: String,
    /// The API key; `None` for a record.
    pub(crate) key: Option<i16>,
    pub(crate) versions: Versions,
    /// The first version in the flexible encoding (KIP-482); `i16::MAX` for none.
    pub(crate) flexible: i16,
    /// The request and the response of an API, or the record alone. Each is a struct followed by the structs in it.
    pub(crate) bodies: Vec<Vec<Struct>>,
}

/// A range of versions, both ends included.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Versions {
    pub(crate) oldest: i16,
    pub(crate) newest: i16,
}

#[derive(Default)]
pub(crate) struct Struct {
    pub(crate) name: String,
    pub(crate) doc: String,
    pub(crate) fields: Vec<Field>,
}

pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) doc: String,
    /// The type of the field, or of the array's elements.
    pub(crate) kind: String,
    pub(crate) is_array: bool,
    pub(crate) versions: Versions,
    pub(crate) null: Option<Versions>,
    pub(crate) tag: Option<u32>,
    pub(crate) is_always_written: bool,
    pub(crate) default: Option<String>,
    pub(crate) is_ignorable: bool,
}

const FIRST_OWN_TAG: u32 = 10_000;
const EVERY: Versions = Versions { oldest: i16::MIN, newest: i16::MAX };

/// Parses a file. An error names the line.
pub(crate) fn parse(text: &str) -> Result<Vec<Description>, String> {
    let mut parser = Parser::default();
    for (index, line) in text.lines().enumerate() {
        parser.line(line).map_err(|error| format!("line {}: {error}", index + 1))?;
    }
    Ok(parser.descriptions)
}

#[derive(Default)]
struct Parser {
    descriptions: Vec<Description>,
    /// The type at each level of indentation above the next line.
    open: Vec<String>,
    /// The comment text collected for the next item.
    doc: String,
}

impl Parser {
    fn line(&mut self, line: &str) -> Result<(), String> {
        if line.trim().is_empty() {
            self.doc.clear();
        }
        let (line, comment) = line.split_once('#').unwrap_or((line, ""));
        self.doc.push_str(comment);
        let text = line.trim();
        if text.is_empty() {
            return Ok(());
        }
        let doc = std::mem::take(&mut self.doc);
        match (text, (line.len() - line.trim_start().len()) / 4) {
            ("request", 0) => self.begin_body("Request", doc),
            ("response", 0) => self.begin_body("Response", doc),
            (_, 0) => {
                let description =
                    Description::parse(text).ok_or("expected NAME[ = KEY], versions A-B[, flexible N+]")?;
                let is_record = description.key.is_none();
                self.descriptions.push(description);
                if is_record { self.begin_body("", doc) } else { Ok(()) }
            }
            (_, depth) => self.add_field(Field::parse(text, doc)?, depth),
        }
    }

    fn begin_body(&mut self, suffix: &str, doc: String) -> Result<(), String> {
        let description = self.descriptions.last_mut().ok_or("the name of the API comes first")?;
        let name = format!("{}{suffix}", description.name);
        self.open = vec![name.clone()];
        description.bodies.push(vec![Struct { name, doc, fields: Vec::new() }]);
        Ok(())
    }

    fn add_field(&mut self, mut field: Field, depth: usize) -> Result<(), String> {
        let description = self.descriptions.last_mut().ok_or("a field belongs to an API or a record")?;
        field.is_ignorable |= description.key.is_none() || field.tag >= Some(FIRST_OWN_TAG);
        let structs = description.bodies.last_mut().ok_or("fields follow `request` or `response`")?;
        let parent = self.open.get(depth - 1).ok_or("indented too far")?.clone();
        self.open.truncate(depth);
        self.open.push(field.kind.clone());
        match structs.iter_mut().find(|each| each.name == parent) {
            Some(parent) => parent.fields.push(field),
            None => structs.push(Struct { name: parent, fields: vec![field], ..Struct::default() }),
        }
        Ok(())
    }
}

impl Description {
    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(", ");
        let head = words.next()?;
        let (name, key) = match head.split_once(" = ") {
            Some((name, key)) => (name, Some(key.parse().ok()?)),
            None => (head, None),
        };
        let versions = Versions::parse(words.next()?.strip_prefix("versions ")?)?;
        let flexible = match words.next() {
            Some(word) => Versions::parse(word.strip_prefix("flexible ")?)?.oldest,
            None => i16::MAX,
        };
        Some(Description { name: name.to_owned(), key, versions, flexible, bodies: Vec::new() })
    }
}

impl Versions {
    /// Parses `3+` or `3-7`.
    fn parse(text: &str) -> Option<Self> {
        if let Some(oldest) = text.strip_suffix('+') {
            return Some(Versions { oldest: oldest.parse().ok()?, newest: i16::MAX });
        }
        let (oldest, newest) = text.split_once('-')?;
        Some(Versions { oldest: oldest.parse().ok()?, newest: newest.parse().ok()? })
    }
}

impl Field {
    fn parse(text: &str, doc: String) -> Result<Self, String> {
        let (name, rest) = text.split_once(": ").ok_or("expected NAME: TYPE")?;
        let mut words = rest.split(", ");
        let kind = words.next().unwrap_or_default();
        let element = kind.strip_prefix('[').and_then(|kind| kind.strip_suffix(']'));
        let mut field = Field {
            name: name.to_owned(),
            doc,
            kind: element.unwrap_or(kind).to_owned(),
            is_array: element.is_some(),
            versions: EVERY,
            null: None,
            tag: None,
            is_always_written: false,
            default: None,
            is_ignorable: false,
        };
        for word in words {
            let unknown = || format!("unknown attribute `{word}`");
            match word.split_once(' ') {
                Some(("null", versions)) => field.null = Some(Versions::parse(versions).ok_or_else(unknown)?),
                Some(("tag", tag)) => field.tag = Some(tag.parse().map_err(|_| unknown())?),
                Some(("default", value)) => field.default = Some(value.to_owned()),
                None if word == "null" => field.null = Some(EVERY),
                None if word == "always" => field.is_always_written = true,
                None if word == "ignorable" => field.is_ignorable = true,
                _ => field.versions = Versions::parse(word).ok_or_else(unknown)?,
            }
        }
        Ok(field)
    }
}
