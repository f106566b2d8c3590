//! The text of the audit log's lines.
//!
//! The output for a request must stay within a small multiple of the request's size. So the resources of one request
//! share their lines, and a control character is replaced by its symbol in Unicode's Control Pictures, which takes half
//! the bytes of JSON's escape. As a result, a line break within a text never comes from the client: it always separates
//! two values.

use std::fmt::Display;
use std::net::IpAddr;

use chronik_runtime::audit::{Act, AuditEvent, Change, FailedLogin, Outcome, bounded};
use chronik_runtime::owner::Party;
use serde_json::{Map, Value};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// A line is ended when its resources and values have about this many bytes, so that it usually fits into one atomic
/// write to a pipe.
const PACKED_BYTES: usize = 3000;

struct Line(Map<String, Value>);

impl Line {
    fn new(event: &str) -> Line {
        let mut time = String::new();
        // Ignore a formatting error: the event is useful without its timestamp.
        let _ = SystemTime.format_time(&mut Writer::new(&mut time));
        Line(Map::new()).with("time", time).with("event", event)
    }

    fn about(event: &AuditEvent<'_>, name: &str) -> Line {
        Line::new(name)
            .text("principal", event.principal)
            .with("address", event.address.to_string())
            .with("api", event.api)
    }

    fn with(mut self, key: &str, value: impl Into<Value>) -> Line {
        self.0.insert(key.to_owned(), value.into());
        self
    }

    /// Adds a text that a client may have chosen.
    fn text(self, key: &str, text: Option<impl Display>) -> Line {
        match text {
            Some(text) => self.with(key, printable(&bounded(&text))),
            None => self,
        }
    }

    fn end(self) -> String {
        Value::Object(self.0).to_string() + "\n"
    }
}

/// Replaces line breaks, terminal control characters and Unicode bidirectional controls.
fn printable(text: &str) -> String {
    let replace = |letter| match letter {
        '\0'..'\x20' => char::from_u32(0x2400 + u32::from(letter)).unwrap_or(char::REPLACEMENT_CHARACTER),
        '\x7f'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => char::REPLACEMENT_CHARACTER,
        other => other,
    };
    text.chars().map(replace).collect()
}

/// Returns the value of the `event` field in the first line that is written for `act`.
pub(super) fn name(act: &Act<'_>) -> &'static str {
    match act {
        Act::LoggedIn { .. } => "login",
        Act::NotLoggedIn(_) => "login-refused",
        Act::Read(_) => "read",
        Act::Refused { .. } => "refused",
        Act::Changed(_) => "allowed",
    }
}

/// Returns the line for any event but [`Act::Changed`].
pub(super) fn of(event: &AuditEvent<'_>) -> String {
    let line = Line::about(event, name(&event.act));
    match event.act {
        Act::LoggedIn { mechanism } => line.text("mechanism", Some(mechanism)),
        Act::NotLoggedIn(FailedLogin { mechanism, user, because, .. }) => {
            line.text("mechanism", Some(mechanism)).text("user", user).text("because", Some(because))
        }
        Act::Read(topic) => {
            line.with("operation", "READ").with("resource", "TOPIC").text("name", Some(topic))
        }
        Act::Refused { operation, resource, name, because } => {
            let line = line.with("operation", operation.word()).with("resource", resource.word());
            line.text("name", Some(name)).text("because", Some(because))
        }
        Act::Changed(_) => unreachable!("changes have lines of their own"),
    }
    .end()
}

/// Returns the lines for a request's changes: `allowed` lines name the resources, and `change` lines hold the values.
pub(super) fn of_changes(event: &AuditEvent<'_>, mut changes: Vec<&(Change, Outcome)>) -> Vec<String> {
    fn kind((change, outcome): &(Change, Outcome)) -> impl Ord {
        (change.operation, change.resource, outcome)
    }
    changes.sort_by(|one, other| kind(one).cmp(&kind(other)));
    let mut lines = Vec::new();
    for alike in changes.chunk_by(|one, other| kind(one) == kind(other)) {
        let (Change { operation, resource, .. }, outcome) = alike[0];
        let shown =
            |text: &str| if outcome.may_have_effect { printable(text) } else { printable(&bounded(&text)) };
        let head = |name| {
            let line = Line::about(event, name).with("operation", operation.word());
            line.with("resource", resource.word()).with("outcome", &*outcome.text)
        };
        let details =
            alike.iter().map(|(change, _)| (shown(&change.name), change.detail.as_deref().map(shown)));
        pack(details, || head("allowed"), &mut lines);
        let values = alike.iter().flat_map(|(change, _)| {
            let name = shown(&change.name);
            let texts = join(change.values.iter().map(|value| shown(value)), PACKED_BYTES.max(name.len()));
            texts.into_iter().map(move |text| (name.clone(), Some(text)))
        });
        pack(values, || head("change"), &mut lines);
    }
    lines
}

/// Joins values by line breaks into texts of about `bytes` each.
fn join(values: impl Iterator<Item = String>, bytes: usize) -> Vec<String> {
    let mut texts: Vec<String> = Vec::new();
    for value in values {
        match texts.last_mut().filter(|last| last.len() < bytes) {
            Some(last) => last.extend(["\n", &value]),
            None => texts.push(value),
        }
    }
    texts
}

/// Puts resources with their details into lines: the first of each line as `name` and `detail`, and others in `more`.
fn pack(
    entries: impl Iterator<Item = (String, Option<String>)>,
    head: impl Fn() -> Line,
    lines: &mut Vec<String>,
) {
    let size =
        |(name, detail): &(String, Option<String>)| name.len() + detail.as_ref().map_or(3, |it| it.len() + 8);
    let mut entries = entries.peekable();
    while let Some(first) = entries.next() {
        let mut bytes = size(&first);
        let mut more = Vec::new();
        while let Some(next) = entries.next_if(|next| bytes + size(next) <= PACKED_BYTES) {
            bytes += size(&next);
            more.push(match next {
                (name, Some(detail)) => Value::from([name, detail]),
                (name, None) => Value::from(name),
            });
        }
        let mut line = head().with("name", first.0);
        line.0.extend(first.1.map(|detail| ("detail".to_owned(), detail.into())));
        lines.push(if more.is_empty() { line } else { line.with("more", more) }.end());
    }
}

/// Returns the line that reports `count` dropped events of one kind.
pub(super) fn of_drops(
    event: &str,
    party: Option<&Party>,
    address: Option<IpAddr>,
    user: Option<&str>,
    count: u64,
) -> String {
    let line = Line::new("dropped").with("kind", event).with("count", count).text("address", address);
    match party {
        Some(Party::User(name)) => line.text("principal", Some(format_args!("User:{name}"))),
        Some(Party::Anonymous(address)) => {
            line.with("principal", "User:ANONYMOUS").text("address", Some(address))
        }
        Some(Party::Service(call)) => line.with("api", *call),
        Some(Party::Node | Party::Strangers | Party::Queues(_)) | None => line.text("user", user),
    }
    .end()
}
