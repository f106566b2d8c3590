//! The result of a check.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Fine,
    Warning,
    Wrong,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Severity::Fine => "ok",
            Severity::Warning => "warning",
            Severity::Wrong => "wrong",
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// The area that was checked, such as "disk" or "quorum".
    pub about: &'static str,
    pub text: String,
    /// The details or the cause; may be empty.
    pub why: String,
    /// How to fix the problem; empty if there is none.
    pub remedy: String,
}

impl Finding {
    pub fn fine(about: &'static str, text: impl Into<String>) -> Finding {
        Finding { severity: Severity::Fine, ..Finding::wrong(about, text, "") }
    }

    pub fn warning(about: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Warning, ..Finding::wrong(about, text, remedy) }
    }

    pub fn wrong(about: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding {
            severity: Severity::Wrong,
            about,
            text: text.into(),
            why: String::new(),
            remedy: remedy.into(),
        }
    }

    pub fn is_wrong(&self) -> bool {
        self.severity == Severity::Wrong
    }

    /// Returns the problem and its remedy as one line.
    pub fn with_remedy(&self) -> String {
        format!("{self}; {}", self.remedy)
    }

    pub(super) fn because(self, why: impl Into<String>) -> Finding {
        Finding { why: why.into(), ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.text, if self.why.is_empty() { "" } else { ": " }, self.why)
    }
}
