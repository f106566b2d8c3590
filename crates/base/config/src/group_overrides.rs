//! Reads the values that a group sets for itself, within the broker's bounds.

use chronik_types::Name;

use super::Value;
use super::setting::Known;

/// Reads the [`Bounded`] number that groups of a type may override.
macro_rules! bounded {
    ($read:ident, $type:literal, $what:literal) => {
        Bounded {
            default: $read.get(key!(concat!("group.", $type, ".", $what))),
            min: $read.get(key!(concat!("group.", $type, ".min.", $what))),
            max: $read.get(key!(concat!("group.", $type, ".max.", $what))),
        }
    };
}
pub(crate) use bounded;

/// A number that a group may override: the broker's default, and its bounds on overrides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounded {
    /// `group.TYPE.*`.
    pub default: i32,
    /// `group.TYPE.min.*`.
    pub min: i32,
    /// `group.TYPE.max.*`.
    pub max: i32,
}

impl Bounded {
    /// Returns a group's own value, clamped to the bounds, or the default if the group has no valid one.
    pub fn choose(self, own: Option<&str>) -> i32 {
        let own = own.and_then(|text| text.trim().parse::<i32>().ok());
        own.map_or(self.default, |value| value.min(self.max).max(self.min))
    }
}

/// Reads a group's overrides, through a function that returns the override of a key.
pub(crate) struct GroupReader<'a>(pub(crate) &'a dyn Fn(&str) -> Option<Name>);

impl GroupReader<'_> {
    pub(crate) fn text(&self, key: Known) -> Option<Name> {
        self.0(key.name)
    }

    pub(crate) fn is(&self, key: Known, word: &str) -> bool {
        self.text(key).is_some_and(|text| text.trim().eq_ignore_ascii_case(word))
    }

    /// Reads a numeric key that has no broker-level bounds. Returns the key's default if it is unset.
    pub(crate) fn number(&self, key: Known) -> f64 {
        match self.text(key).and_then(|text| key.row.parse_stored(&text)).or_else(|| key.row.default_value())
        {
            Some(Value::Int(number)) => number.into(),
            Some(Value::Double(number)) => number,
            _ => unreachable!("{} is a number with a default", key.name),
        }
    }

    pub(crate) fn within(&self, key: Known, bounds: Bounded) -> i32 {
        bounds.choose(self.text(key).as_deref())
    }
}
