//! Reads the numbers of JSON values for all formats: as integers, decimals and floats.
//!
//! Only floats go through a float. With doubles, 19.99 is not a multiple of 0.01, and distinct large integers compare
//! equal.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// `digits` times ten to the power of `exponent`. Equal numbers have equal fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    negative: bool,
    /// Without leading and trailing zeros, so empty for zero.
    digits: String,
    exponent: i64,
}

/// Returns the sign, the digits without leading zeros, and the exponent of a JSON number.
fn split(spelled: &str) -> (bool, String, i64) {
    let (mantissa, exponent) = spelled.split_once(['e', 'E']).unwrap_or((spelled, "0"));
    let beyond = if exponent.starts_with('-') { i32::MIN } else { i32::MAX };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let whole = whole.trim_start_matches(['+', '-', '0']);
    let digits = [whole, if whole.is_empty() { fraction.trim_start_matches('0') } else { fraction }].concat();
    let exponent = i64::from(exponent.parse().unwrap_or(beyond)) - fraction.len() as i64;
    (mantissa.starts_with('-') && !digits.is_empty(), digits, exponent)
}

/// Returns the number in a text, if it is exactly an integer of at most 38 digits.
pub(crate) fn integer(text: &str) -> Option<i128> {
    let number = Decimal::parse(text)?;
    let size = number.unscaled(38, 0)?.bytes().fold(0_i128, |sum, digit| 10 * sum + i128::from(digit - b'0'));
    Some(if number.negative { -size } else { size })
}

/// Returns a JSON number, if it is exactly an `i64`.
pub(crate) fn whole(spelled: &str) -> Option<i64> {
    integer(spelled)?.try_into().ok()
}

/// Returns how many places a JSON number has after its point, with trailing zeros: 2 for `1.50` and for `150e-2`.
pub(crate) fn places(spelled: &str) -> usize {
    usize::try_from(-split(spelled).2).unwrap_or(0)
}

/// Returns whether `text` is the name of a float for which JSON has no number.
pub(crate) fn is_special(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

/// Returns the float that is nearest to a number. Returns `None` if the number would become infinite or zero, or if it
/// is an integer without an exponent, such as an id, and would become another integer.
pub(crate) fn real<F: FromStr + fmt::Display + Copy + Into<f64>>(text: &str) -> Option<F> {
    let nearest: F = text.parse().ok()?;
    if is_special(text) {
        return Some(nearest);
    }
    let number = Decimal::parse(text)?;
    let wide: f64 = nearest.into();
    let is_kept = if !wide.is_finite() {
        false
    } else if wide == 0.0 {
        number.digits.is_empty()
    } else if number.is_integer() && !text.contains(['e', 'E']) {
        // Programs print a large float with all its digits, or with only those that identify it as a float or a double.
        let is_same = |printed: String| Decimal::new(&printed) == number;
        is_same(nearest.to_string()) || is_same(wide.to_string()) || is_same(format!("{wide:.0}"))
    } else {
        true
    };
    is_kept.then_some(nearest)
}

/// Spells a JSON number as Java's `BigDecimal` does: `2.50` stays, `1e10` is `1E+10`, and `-0.0` is `0.0`.
pub(crate) fn as_java_prints(spelled: &str) -> String {
    let (negative, digits, exponent) = split(spelled);
    let sign = if negative { "-" } else { "" };
    let digits = if digits.is_empty() { "0" } else { &digits };
    let magnitude = exponent + digits.len() as i64 - 1;
    if exponent > 0 || magnitude < -6 {
        let (first, rest) = digits.split_at(1);
        return format!("{sign}{first}{}{rest}E{magnitude:+}", if rest.is_empty() { "" } else { "." });
    }
    let places = exponent.unsigned_abs() as usize;
    let padded = "0".repeat((places + 1).saturating_sub(digits.len())) + digits;
    let (whole, fraction) = padded.split_at(padded.len() - places);
    format!("{sign}{whole}{}{fraction}", if places == 0 { "" } else { "." })
}

impl Decimal {
    /// Reads any text. Besides JSON's numbers, it takes a `+`, leading zeros, and a point without digits on one side.
    pub(crate) fn parse(text: &str) -> Option<Decimal> {
        fn unsigned(text: &str) -> &str {
            text.strip_prefix(['+', '-']).unwrap_or(text)
        }
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let digits = unsigned(mantissa).replacen('.', "", 1);
        let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        (are_digits(&digits) && are_digits(unsigned(exponent))).then(|| Decimal::new(text))
    }

    pub(crate) fn is_negative(&self) -> bool {
        self.negative
    }

    /// Returns the digits of this number times ten to the power of `scale`, if that is an integer of at most
    /// `precision` digits. Zero has no digits.
    pub(crate) fn unscaled(&self, precision: usize, scale: usize) -> Option<String> {
        if self.digits.is_empty() {
            return Some(String::new());
        }
        let zeros = usize::try_from(self.exponent.checked_add(scale.try_into().ok()?)?).ok()?;
        (self.digits.len() + zeros <= precision).then(|| self.digits.clone() + &"0".repeat(zeros))
    }

    pub(crate) fn new(spelled: &str) -> Decimal {
        let (negative, mut digits, exponent) = split(spelled);
        let significant = digits.trim_end_matches('0').len();
        let exponent = if significant == 0 { 0 } else { exponent + (digits.len() - significant) as i64 };
        digits.truncate(significant);
        Decimal { negative, digits, exponent }
    }

    pub(crate) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// Returns whether this is a multiple of `divisor`. Any number counts as a multiple of zero, and of a divisor with
    /// more than 36 significant digits.
    pub(crate) fn is_multiple_of(&self, divisor: &Decimal) -> bool {
        if divisor.digits.len() > 36 {
            return true;
        }
        let Ok(modulus) = divisor.digits.parse::<u128>() else { return true };
        // Cap the trailing zeros: the modulus has fewer than 4 factors of 2 or 5 per digit, so more change nothing.
        let zeros = (self.exponent - divisor.exponent).min(4 * divisor.digits.len() as i64);
        let digits = self.digits.bytes().map(|digit| digit - b'0').chain((0..zeros).map(|_| 0));
        let remainder = digits.fold(0, |rest, digit| (10 * rest + u128::from(digit)) % modulus);
        self.digits.is_empty() || (zeros >= 0 && remainder == 0)
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        fn size(number: &Decimal) -> (bool, i64, &str) {
            (!number.digits.is_empty(), number.exponent + number.digits.len() as i64, &number.digits)
        }
        let by_size = size(self).cmp(&size(other));
        other.negative.cmp(&self.negative).then(if self.negative { by_size.reverse() } else { by_size })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Prints equal numbers alike, and an integer that does not end in 0 as JSON does.
impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.negative { "-" } else { "" };
        match self.exponent {
            0 if self.digits.is_empty() => out.write_str("0"),
            0 => write!(out, "{sign}{}", self.digits),
            exponent => write!(out, "{sign}{}e{exponent}", self.digits),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_as_java_does() {
        let spelled = ["-0", "-0.00", "120", "12e1", "1.50e1", "0.0000012", "0.00000012", "-25e-1", "0e-9"];
        let printed = ["0", "0.00", "120", "1.2E+2", "15.0", "0.0000012", "1.2E-7", "-2.5", "0E-9"];
        assert_eq!(spelled.map(as_java_prints), printed);
    }

    #[test]
    fn a_text_is_a_number_only_as_a_whole() {
        assert_eq!(["+7", "007", "7.", ".7e1", "70E-1"].map(integer), [Some(7); 5]);
        for text in ["", "-", ".", "e1", "1e", "--1", "1.2.3", "1,5", " 1", "0x10", "NaN", "1e1.5"] {
            assert_eq!(Decimal::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_float_rounds_only_fractions_and_numbers_with_an_exponent() {
        for text in ["0.1", "3.141592653589793", "6.02214076e23", "16777216", "123456790", "-0.0", "NaN"] {
            assert!(real::<f32>(text).is_some(), "{text}");
        }
        for text in ["16777217", "16777217.0", "1e39", "1e-46", "inf"] {
            assert!(real::<f32>(text).is_none(), "{text}");
        }
        assert!(real::<f64>("9223372036854775808").is_some() && real::<f64>("9007199254740993").is_none());
    }

    #[test]
    fn computes_exactly() {
        let ascending =
            ["-1e99999999999", "-10", "-9.5", "0", "1e-400", "9007199254740992", "9007199254740993"];
        assert!(ascending.map(Decimal::new).is_sorted_by(|a, b| a < b));
        let spelled = ["-0.0", "-1.20e2", "9007199254740993.0", "1.5", "1e19", "1e999"];
        assert_eq!(spelled.map(whole), [Some(0), Some(-120), Some(9_007_199_254_740_993), None, None, None]);
        assert_eq!(Decimal::new("1.20e2"), Decimal::new("120"));
        let divides = |divisor, number| Decimal::new(number).is_multiple_of(&Decimal::new(divisor));
        assert!(divides("0.01", "19.99") && divides("1024", "1e999") && divides("50", "0"));
        assert!(!divides("0.01", "19.999") && !divides("3", "1e999") && !divides("20", "30"));
    }
}
