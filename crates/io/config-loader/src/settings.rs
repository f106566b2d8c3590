//! The settings as they are gathered, each with its origin.

use std::fmt;
use std::path::PathBuf;

use chronik_types::SortedMap;

/// Where a value was set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// Built into the program.
    BuiltIn,
    /// On this line of a file.
    File(PathBuf, usize),
    /// In this environment variable.
    Variable(String),
    /// With `--set`.
    CommandLine,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::BuiltIn => f.write_str("built in"),
            Origin::File(path, line) => write!(f, "{}:{line}", path.display()),
            Origin::Variable(name) => f.write_str(name),
            Origin::CommandLine => f.write_str("--set"),
        }
    }
}

/// Every key that was set, with its effective value and that value's origin.
pub(crate) type Settings = SortedMap<String, (String, Origin)>;
