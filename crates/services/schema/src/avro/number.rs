//! Numbers as Java prints them.
//!
//! Jackson reads a number with a fraction or an exponent as a double, so a stored text has Java's spelling of
//! it. The digits are those of Java 19 and later: the fewest that identify the value, but at least two.

use std::fmt::LowerExp;

use crate::Json;

/// Returns `Double.toString` or `Float.toString` of a value.
pub(super) fn java_text<F: LowerExp + Copy + Into<f64>>(value: F) -> String {
    let wide: f64 = value.into();
    if wide.is_nan() {
        return "NaN".to_owned();
    }
    let sign = if wide.is_sign_negative() { "-" } else { "" };
    if wide.is_infinite() {
        return format!("{sign}Infinity");
    }
    let mut scientific = format!("{value:e}");
    if !scientific.contains('.') && wide.abs() < 1e-37 {
        // Java prints the closest two digits even if one digit identifies the value. Only for a subnormal number can
        // that second digit be other than 0.
        scientific = format!("{value:.1e}");
    }
    let (mantissa, exponent) = scientific.trim_start_matches('-').split_once('e').unwrap_or(("0", "0"));
    let digits = mantissa.replace('.', "");
    let digits = digits.trim_end_matches('0');
    let split = |whole: usize| match digits.split_at_checked(whole) {
        Some((whole, fraction)) if !fraction.is_empty() => format!("{sign}{whole}.{fraction}"),
        _ => format!("{sign}{digits:0<whole$}.0"),
    };
    match exponent.parse::<i32>().unwrap_or(0) {
        exponent @ 0..7 => split(exponent as usize + 1),
        exponent @ -3..0 => format!("{sign}0.{}{digits}", "0".repeat((-exponent - 1) as usize)),
        exponent => format!("{}E{exponent}", split(1)),
    }
}

/// Returns a number as JSON. JSON has no NaN and no infinity, so Jackson writes those as strings.
pub(super) fn to_json(text: String) -> Json {
    if is_finite(&text) { Json::Number(text) } else { Json::String(text) }
}

pub(super) fn is_finite(text: &str) -> bool {
    text.ends_with(|last: char| last.is_ascii_digit())
}

pub(super) fn is_integer(text: &str) -> bool {
    text.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit())
}

/// Parses a string as `Double.parseDouble` does, except for hexadecimal numbers.
pub(super) fn parse_java(text: &str) -> Option<f64> {
    let text = text.trim_matches(|c| c <= ' ');
    if matches!(text.strip_prefix(['+', '-']).unwrap_or(text), "NaN" | "Infinity") {
        return text.parse().ok();
    }
    let text = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    if text.contains(|c: char| c.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Gives every number in a value Java's spelling. One that overflows becomes the number `Infinity`.
pub(super) fn respell(value: &mut Json) {
    match value {
        Json::Number(text) if text == "-0" => "0".clone_into(text),
        Json::Number(text) if !is_integer(text) => *text = java_text(text.parse().unwrap_or(f64::NAN)),
        Json::Array(items) => items.iter_mut().for_each(respell),
        Json::Object(members) => members.values_mut().for_each(respell),
        _ => {}
    }
}

/// Respells a value's numbers as a round trip through Jackson with default settings would: `1.10` becomes `1.1`.
pub fn respell_as_java(value: &mut Json) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(respell_as_java),
        Json::Object(members) => members.values_mut().for_each(respell_as_java),
        scalar => {
            respell(scalar);
            if let Json::Number(text) = scalar {
                *scalar = to_json(std::mem::take(text));
            }
        }
    }
}
