//! Formats the errors and warnings (findings) about a listener, and adds them to the node's list of findings.

use std::io;
use std::sync::Arc;

use anyhow::Error;
use chronik_config::{Finding, ListenerSecurity, Severity};

/// Collects the findings about one listener.
pub(super) struct Report<'a> {
    pub(super) name: &'a Arc<str>,
    pub(super) security: &'a ListenerSecurity,
    /// Whether the findings concern the listener's SASL settings.
    pub(super) concerns_sasl: bool,
    pub(super) findings: &'a mut Vec<Finding>,
}

impl Report<'_> {
    pub(super) fn add(&mut self, severity: Severity, text: impl std::fmt::Display) {
        let message = format!("listener {} ({}): {text}", self.name, self.security.protocol.name());
        self.findings.push(Finding {
            listener: Some(Arc::clone(self.name)),
            concerns_sasl: self.concerns_sasl,
            severity,
            message,
        });
    }

    pub(super) fn fault(&mut self, error: &Error) {
        let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
        let is_missing = causes.any(|cause| cause.kind() == io::ErrorKind::NotFound);
        self.add(if is_missing { Severity::Missing } else { Severity::Error }, format!("{error:#}"));
    }
}
