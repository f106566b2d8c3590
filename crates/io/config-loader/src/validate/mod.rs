//! Validates a node's whole configuration: the static settings, the dynamic ones on top, and the key and trust stores
//! they name. `start`, `config check`, `adopt`, `doctor` and every dynamic change all use [`validate`], so that they
//! apply the same rules. A dynamic change is also checked against the open listeners.

mod kerberos;
mod nodes;
mod report;
mod sasl;

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use chronik_config::{
    ClientAuth, Endpoint, Finding, Layers, ListenerConfig, ListenerSecurity, LogDirsConfig, NodeConfig,
    SecurityConfig, SecurityProtocol, Severity, check_values,
};
use chronik_net::clock;
use chronik_net::own_token::OwnToken;
use chronik_net::stores::Stores;
use chronik_security::tls::{Certificate, MappingRules};
use chronik_types::SortedMap;

use report::Report;

/// A certificate that expires within this many days causes a warning.
const EXPIRY_NOTICE_DAYS: i64 = 30;

/// A listener of a running node.
pub struct OpenListener {
    /// The configured endpoint.
    pub endpoint: Endpoint,
    /// The key and trust stores in use, if the listener has TLS.
    pub stores: Option<Arc<Stores>>,
}

/// Returns all errors and warnings for the configuration in `layers`, reading the files that it names. `open` holds the
/// listeners of a running node when a dynamic change is validated, and is empty otherwise.
pub fn validate(layers: &Layers<'_>, open: &[OpenListener]) -> Vec<Finding> {
    let resolved =
        NodeConfig::resolve(layers.file).and_then(|node| Ok((node, ListenerConfig::in_force(layers)?)));
    let mut findings = Vec::new();
    if let Some(error) = resolved.as_ref().err().or(check_values(layers).as_ref().err()) {
        findings.push(Finding {
            listener: None,
            concerns_sasl: false,
            severity: Severity::Error,
            message: error.to_string(),
        });
    }
    // Continue after the error above, to report the other findings too. If the dynamic listener settings are invalid,
    // check the listeners of the configuration file, since those then apply.
    let node = resolved.map(|(node, listeners)| NodeConfig { listeners, ..node });
    let Ok(node) = node.or_else(|_| NodeConfig::resolve(layers.file)) else { return findings };
    if let Err(error) = LogDirsConfig::resolve(layers).check(&node.log_dirs) {
        // A dynamic `cordoned.log.dirs` may name a directory that has since been removed. That must not keep the node
        // from starting.
        let is_stored = layers.broker.get("cordoned.log.dirs").is_some();
        let severity = if is_stored { Severity::Risk } else { Severity::Error };
        findings.push(Finding { listener: None, concerns_sasl: false, severity, message: error.to_string() });
    }
    findings.extend(check_prerequisites(&node));
    let security = SecurityConfig::resolve(layers);
    let of_file = SecurityConfig::resolve(&Layers { file: layers.file, ..Layers::none() });
    for (name, own) in security.listeners() {
        let mut endpoints = node.listeners.broker.iter().chain(&node.listeners.controller);
        let endpoint = endpoints.find(|endpoint| endpoint.listener == *name);
        let connects =
            *name == node.listeners.controller_names[0] || node.is_broker && security.is_between_nodes(name);
        if endpoint.is_none() && !connects {
            continue;
        }
        let in_use = open.iter().find(|known| known.endpoint.listener == *name);
        if let Some(endpoint) = endpoint.filter(|endpoint| is_unauthenticated(endpoint, own)) {
            let message = format!("listener {endpoint} is open to the network without authentication");
            findings.push(Finding {
                listener: Some(Arc::clone(name)),
                concerns_sasl: false,
                severity: Severity::Warning,
                message,
            });
        }
        let mut report = Report { name, security: own, concerns_sasl: false, findings: &mut findings };
        if in_use.is_some_and(|known| known.endpoint.protocol != own.protocol) {
            let text =
                "the security protocol of an open listener cannot be changed; remove it, and add it again";
            report.add(Severity::Error, text);
        }
        if own.protocol.has_sasl() {
            let report = &mut Report { concerns_sasl: true, findings: report.findings, ..report };
            sasl::check(report, endpoint.is_some());
            // The thread that fetches tokens is only started at node startup, so it cannot be enabled dynamically.
            let is_fetched = of_file.listener(name).is_some_and(|started| OwnToken::is_needed(started));
            if connects && OwnToken::is_needed(own) && !is_fetched {
                report.add(
                    Severity::Error,
                    "OAUTHBEARER between nodes must be set in the node's file, with a restart",
                );
            }
        }
        let stores = own.protocol.has_tls().then(|| {
            let in_use = in_use.and_then(|known| known.stores.as_deref());
            check_tls(&mut report, endpoint.is_some(), connects, in_use)
                .map_err(|error| report.fault(&error))
                .ok()
        });
        if connects {
            nodes::check(&mut report, &node, stores.flatten().as_ref());
        }
    }
    findings
}

/// Validates the startup configuration and logs the warnings.
///
/// # Errors
/// The configuration is invalid.
pub fn at_start(file: &SortedMap<String, String>) -> Result<()> {
    let (faults, warnings): (Vec<_>, Vec<_>) =
        validate(&Layers { file, ..Layers::none() }, &[]).into_iter().partition(Finding::is_fault);
    if !faults.is_empty() {
        bail!("{}", faults.into_iter().map(|fault| fault.message).collect::<Vec<_>>().join("\n  "));
    }
    for warning in warnings {
        tracing::warn!(target: "chronik_server::config::validate", "{}", warning.message);
    }
    Ok(())
}

/// Rejects an audit log or console setting whose prerequisite is missing, since it would silently have no effect.
fn check_prerequisites(node: &NodeConfig) -> Option<Finding> {
    let message = if !node.audited_reads.is_empty() && node.audit_log.is_none() {
        "chronik.audit.reads needs an audit log: set chronik.audit.log"
    } else if node.is_broker && node.console_tls_listener.is_some() && node.console_tls_endpoint().is_none() {
        "chronik.console.tls.listener must be the name of one of the broker's listeners with SSL or SASL_SSL"
    } else {
        return None;
    };
    Some(Finding {
        listener: None,
        concerns_sasl: false,
        severity: Severity::Error,
        message: message.to_owned(),
    })
}

fn check_tls(
    report: &mut Report<'_>,
    listens: bool,
    connects: bool,
    in_use: Option<&Stores>,
) -> Result<Stores> {
    let config = &report.security.tls;
    if report.security.protocol == SecurityProtocol::Ssl {
        MappingRules::parse(&config.mapping_rules)
            .map_err(|error| anyhow!("ssl.principal.mapping.rules: {error}"))?;
    }
    let stores = Stores::read(config)?;
    if listens {
        stores.for_server(config)?;
    }
    if connects && let Err(error) = stores.for_client(config) {
        ensure!(listens, error);
        report.add(Severity::Risk, format!("this node cannot connect to others: {error:#}"));
    }
    if let Some(in_use) = in_use {
        stores.may_replace(in_use, config, connects)?;
        // The other nodes presumably still use stores like the current ones, so old and new must trust each other.
        if connects && in_use.accepts(in_use, config).is_ok() {
            in_use
                .accepts(&stores, config)
                .context("other nodes would refuse this node; add its CA to all trust stores first")?;
            stores
                .accepts(in_use, config)
                .context("this node would refuse other nodes; keep their CA in the trust store")?;
        }
    }
    for certificate in
        stores.own.iter().flat_map(|own| own.chain()).filter_map(|bytes| Certificate::read(bytes))
    {
        let name = certificate.name();
        let days = (certificate.not_after.0 - clock::now().0).div_euclid(86_400_000);
        if days < 0 {
            report.add(
                Severity::Risk,
                format!("the certificate of {name} has expired; renew it in the key store"),
            );
        } else if days < EXPIRY_NOTICE_DAYS {
            let text = format!(
                "the certificate of {name} expires within {} days; renew it in the key store",
                days + 1
            );
            report.add(Severity::Warning, text);
        }
    }
    Ok(stores)
}

/// Returns whether a listener is reachable from the network and requires neither SASL nor a client certificate.
fn is_unauthenticated(endpoint: &Endpoint, security: &ListenerSecurity) -> bool {
    let needs_certificate = endpoint.protocol.has_tls() && security.tls.client_auth == ClientAuth::Required;
    let is_local = &*endpoint.host == "localhost"
        || endpoint.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    !endpoint.protocol.has_sasl() && !needs_certificate && !is_local
}

#[cfg(test)]
mod tests;
