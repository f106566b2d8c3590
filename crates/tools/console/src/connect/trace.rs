//! Removes secrets from a connector's stack trace.
//!
//! There is no way to know which settings are secret: a password may be part of a URL, or have any key. Every value is
//! therefore replaced with its key, except for a few harmless keys of Connect itself. Values from a config provider
//! (`${file:...}`) are known only to the worker and cannot be searched for. For such a connector, the trace keeps its
//! exception classes and frames, and all messages are hidden. So it is for a visitor who may not read the records that
//! a message could quote.

use std::sync::LazyLock;

use chronik_types::SortedMap;
use regex::Regex;

/// A connector's configuration.
pub(super) type Settings = SortedMap<String, Option<String>>;

const PUBLIC_KEYS: [&str; 9] = [
    "name",
    "connector.class",
    "tasks.max",
    "topic",
    "topics",
    "topics.regex",
    "key.converter",
    "value.converter",
    "header.converter",
];
/// Words that mark a name as that of a credential.
const SECRET_WORDS: &str = "pass|pwd|secret|token|credential|key|signature|auth";
/// The shortest value that is replaced. Shorter ones occur in messages by chance, and are replaced only if their key is
/// named like a credential.
const VALUE_BYTES_MIN: usize = 4;
const LINE_BYTES_MAX: usize = 2000;
const LINES_MAX: usize = 500;
const HIDDEN: &str = "hidden";

static FRAME: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^\t+(at [\w.$/@<>-]+\([\w$ .:]*\)|\.\.\. \d+ more)$"));
static EXCEPTION: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"^\t*(Caused by: |Suppressed: )?([a-z]\w*\.)+[\w$]*(Exception|Error|Throwable)(: |$)")
});
static SECRET_KEY: LazyLock<Regex> = LazyLock::new(|| pattern(&format!("(?i){SECRET_WORDS}")));
/// The patterns of credentials that are not in the connector's settings, such as those from the worker's own config
/// file: in a URL, in an HTTP header, or after a name such as `password=`.
static CREDENTIALS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
    let named = format!(
        r#"(?i)(?:{SECRET_WORDS})(?:word|phrase|s)?\\?["']?\s*[=:]\s*(\\?"(?:\\.|[^"])*"?|'[^']*'?|\S+)"#
    );
    [r"://(\S+)@", r"(?i)(?:Basic|Bearer) (\S+)", &named].map(pattern)
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// Redacts the traces of one connector. It maps each text to replace to its setting's key. The map is `None` if some
/// secrets are unknown, in which case whole messages are hidden.
pub(super) struct Redactor<'a>(Option<SortedMap<String, &'a str>>);

impl<'a> Redactor<'a> {
    pub(super) fn new(settings: Option<&'a Settings>) -> Redactor<'a> {
        // A config provider reference has a colon. `${topic}`, for example, is only the connector's own placeholder.
        let has_provider =
            |value: &String| value.split_once("${").is_some_and(|(_, rest)| rest.contains(':'));
        Redactor(settings.filter(|settings| !settings.values().flatten().any(has_provider)).map(texts))
    }

    pub(super) fn hides_messages(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn redact(&self, trace: &str) -> String {
        let lines = trace.lines().take(LINES_MAX).map(|line| {
            let public = FRAME.find(line).or_else(|| EXCEPTION.find(line)).map_or(0, |found| found.end());
            match (line.split_at(public), &self.0) {
                ((head, ""), _) => head.to_owned(),
                ((head, message), Some(texts)) => format!("{head}{}", redact_message(message, texts)),
                ((head, _), None) => format!("{head}[{HIDDEN}]"),
            }
        });
        lines.chain(trace.lines().nth(LINES_MAX).map(|_| "…".to_owned())).collect::<Vec<_>>().join("\n")
    }
}

/// Returns the line of the innermost exception.
pub(super) fn root_cause(trace: &str) -> &str {
    let cause = trace.lines().rev().find_map(|line| line.strip_prefix("Caused by: "));
    cause.or(trace.lines().next()).unwrap_or_default()
}

/// Returns the forms in which a message may quote the values: whole or in parts, escaped for a URL or unescaped.
fn texts(settings: &Settings) -> SortedMap<String, &str> {
    let is_separator = |letter: char| letter.is_whitespace() || "\"'\\,;:=&?@/{}()[]<>".contains(letter);
    let mut texts = SortedMap::new();
    for (key, value) in settings.iter().filter(|(key, _)| !PUBLIC_KEYS.contains(&key.as_str())) {
        let value = value.as_deref().unwrap_or_default().trim();
        if ["", "true", "false"].contains(&value) {
            continue;
        }
        let parts = value
            .split(is_separator)
            .chain(value.split(','))
            .chain([value])
            .filter(|part| part.len() >= VALUE_BYTES_MIN);
        for part in parts.chain(SECRET_KEY.is_match(key).then_some(value)) {
            let escaped = form_urlencoded::byte_serialize(part.as_bytes()).collect();
            let unescaped = form_urlencoded::parse(part.as_bytes()).map(|(text, _)| text.into_owned());
            let forms =
                unescaped.filter(|text| text.len() >= VALUE_BYTES_MIN).chain([part.to_owned(), escaped]);
            texts.extend(forms.map(|text| (text, key.as_str())));
        }
    }
    texts
}

/// Replaces the secrets in a message with labels, and truncates it. All matches are found first, because replacing or
/// truncating earlier could split a secret and leave part of it visible.
fn redact_message(message: &str, texts: &SortedMap<String, &str>) -> String {
    let shown = &message[..message.floor_char_boundary(LINE_BYTES_MAX)];
    let mut labels: Vec<Option<&str>> = vec![None; shown.len()];
    let mut found = Vec::new();
    for credential in &*CREDENTIALS {
        let ranges = credential.captures_iter(message).filter_map(|captures| Some(captures.get(1)?.range()));
        found.extend(ranges.take_while(|range| range.start < shown.len()).map(|range| (range, HIDDEN)));
    }
    for (text, key) in texts {
        let searched = &message[..message.floor_char_boundary(shown.len() + text.len() - 1)];
        found.extend(searched.match_indices(text.as_str()).map(|(at, _)| (at..at + text.len(), *key)));
    }
    // Apply the longest matches last, so that their labels win where matches overlap.
    found.sort_by_key(|(range, _)| range.len());
    for (range, label) in found {
        labels[range.start..range.end.min(shown.len())].fill(Some(label));
    }
    let mut redacted = String::new();
    for (at, letter) in shown.char_indices() {
        match labels[at] {
            None => redacted.push(letter),
            Some(label) if at == 0 || labels[at - 1].is_none() => redacted.extend(["[", label, "]"]),
            Some(_) => {}
        }
    }
    if shown.len() < message.len() {
        redacted.push('…');
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redact(key: &str, value: &str, trace: &str) -> String {
        Redactor::new(Some(&Settings::from([(key.to_owned(), Some(value.to_owned()))]))).redact(trace)
    }

    #[test]
    fn values_become_their_keys() {
        for (key, value, message, expected) in [
            ("x", "hunter2", "login with hunter2 failed", "login with [x] failed"),
            ("url", "pg://db/a?pw=hunter2", "no driver for pg://db/a?pw=hunter2", "no driver for [url]"),
            ("url", "pg://me:h%40nter2@db", "h@nter2 is wrong", "[url] is wrong"),
            ("x", "h@n/ü2", "GET /?p=h%40n%2F%C3%BC2", "GET /?p=[x]"),
            ("jaas", "M required p=\"hunter2\";", "no value for 'hunter2'", "no value for '[jaas]'"),
            ("files", "/a/first,/a/second", "no /a/second", "no [files]"),
            ("pem", "AAAA\nBBBB", "bad AAAA\nBBBB", "bad [pem]\n[pem]"),
            ("db.password", "q7", "tried q7", "tried [db.password]"),
            ("retries", "3", "3 attempts", "3 attempts"),
            ("topics", "orders", "orders is missing", "orders is missing"),
            ("table", "${topic}", "no table", "no table"),
        ] {
            assert_eq!(redact(key, value, message), expected);
        }
    }

    #[test]
    fn credentials_from_elsewhere_are_recognized_by_their_form() {
        for message in [
            "https://me:hunter2@host/",
            "Authorization: Basic hunter2",
            "Module required password=\"a hunter2\";",
            r#"{"client_secret": "a\" hunter2"}"#,
            "?apiKey=hunter2&a=b",
        ] {
            assert!(!redact("x", "", message).contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn a_line_is_not_cut_inside_a_secret() {
        let line = "-".repeat(LINE_BYTES_MAX - 3) + "hunter2";
        assert!(redact("x", "hunter2", &line).ends_with("-[x]…"));
    }

    #[test]
    fn with_unknown_values_only_classes_and_frames_stay() {
        let trace = "a.b.OuterException: hunter2\nhunter2\n\tat a.b.C.run(C.java:7)\n\
                     Caused by: java.io.IOException: hunter2\n\t... 3 more";
        let redacted = redact("x", "${file:/secrets:x}", trace);
        assert_eq!(redacted, trace.replace("hunter2", "[hidden]"));
        assert_eq!(redacted, Redactor::new(None).redact(trace));
        assert_eq!(root_cause(&redacted), "java.io.IOException: [hidden]");
    }
}
