//! Pretty-prints JSON by changing only its white space, so that numbers keep their digits and keys their order.

use serde::de::IgnoredAny;

/// Indentation may add at most this many bytes plus [`GROWTH_FACTOR`] times the input length. Without a limit, the
/// output would grow with the square of the nesting depth.
const GROWTH_BYTES: usize = 16 << 10;
const GROWTH_FACTOR: usize = 4;

/// Indents a JSON object or array. Returns `None` if the text is neither, or is nested too deeply.
pub(crate) fn indented(text: &str) -> Option<String> {
    if !text.trim_start().starts_with(['{', '[']) || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return None;
    }
    let mut out = String::with_capacity(text.len() * 2);
    let mut depth = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    let line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth));
    };
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        if out.len() > GROWTH_BYTES + (1 + GROWTH_FACTOR) * text.len() {
            return None;
        }
        if in_string {
            out.push(letter);
            in_string = is_escaped || letter != '"';
            is_escaped = !is_escaped && letter == '\\';
            continue;
        }
        match letter {
            letter if letter.is_whitespace() => {}
            '{' | '[' => {
                out.push(letter);
                while letters.next_if(|next| next.is_whitespace()).is_some() {}
                match letters.next_if(|next| matches!(next, '}' | ']')) {
                    Some(end) => out.push(end),
                    None => {
                        depth += 1;
                        line(&mut out, depth);
                    }
                }
            }
            '}' | ']' => {
                depth -= 1;
                line(&mut out, depth);
                out.push(letter);
            }
            ',' => {
                out.push(',');
                line(&mut out, depth);
            }
            ':' => out.push_str(": "),
            letter => {
                in_string = letter == '"';
                out.push(letter);
            }
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::indented;

    #[test]
    fn a_document_stays_what_it_is() {
        let text = r#" {"b":12345678901234567890.10, "a":[1,{}, [ ],"x\"{,:"],"":null}"#;
        let wanted = "{\n  \"b\": 12345678901234567890.10,\n  \"a\": [\n    1,\n    {},\n    [],\n    \"x\\\"{,:\"\n  ],\n  \"\": null\n}";
        assert_eq!(indented(text).as_deref(), Some(wanted));
        for other in ["", "12", "\"text\"", "{", "[1,]", "hello"] {
            assert_eq!(indented(other), None, "{other}");
        }
    }

    #[test]
    fn deep_nesting_is_not_indented() {
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        assert!(indented(&nested(40)).is_some());
        assert_eq!(indented(&nested(60_000)), None);
    }
}
