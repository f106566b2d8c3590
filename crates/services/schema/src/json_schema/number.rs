//! Exact decimal numbers. With doubles, 19.99 is not a multiple of 0.01, and distinct large integers compare equal.

use std::cmp::Ordering;
use std::fmt;

/// `digits` times ten to the power of `exponent`. Equal numbers have equal fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Decimal {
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
    let whole = whole.trim_start_matches(['-', '0']);
    let digits = [whole, if whole.is_empty() { fraction.trim_start_matches('0') } else { fraction }].concat();
    let exponent = i64::from(exponent.parse().unwrap_or(beyond)) - fraction.len() as i64;
    (mantissa.starts_with('-') && !digits.is_empty(), digits, exponent)
}

/// Returns a JSON number, if it is exactly an `i64`.
pub(crate) fn whole(spelled: &str) -> Option<i64> {
    let Decimal { negative, digits, exponent } = Decimal::new(spelled);
    let digits: i128 = if digits.is_empty() { 0 } else { digits.parse().ok()? };
    let size = digits.checked_mul(10_i128.checked_pow(exponent.try_into().ok()?)?)?;
    i64::try_from(if negative { -size } else { size }).ok()
}

/// Spells a JSON number as Java's `BigDecimal` does: `2.50` stays, `1e10` is `1E+10`, and `-0.0` is `0.0`.
pub(super) fn as_java_prints(spelled: &str) -> String {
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
    pub(super) fn new(spelled: &str) -> Decimal {
        let (negative, mut digits, exponent) = split(spelled);
        let significant = digits.trim_end_matches('0').len();
        let exponent = if significant == 0 { 0 } else { exponent + (digits.len() - significant) as i64 };
        digits.truncate(significant);
        Decimal { negative, digits, exponent }
    }

    pub(super) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// Returns whether this is a multiple of `divisor`. Any number counts as a multiple of zero, and of a divisor with
    /// more than 36 significant digits.
    pub(super) fn is_multiple_of(&self, divisor: &Decimal) -> bool {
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
