//! Checks that a GSSAPI listener's keytab and principal mapping rules let clients log in. No KDC is contacted.

use anyhow::{Error, Result, anyhow};
use chronik_config::{Endpoint, SaslConfig, Severity};
use chronik_net::kerberos::{OwnTickets, files, settings};
use chronik_security::sasl::kerberos::{Acceptor, Krb5Entry, Name, NameRules};

use super::report::Report;

/// Checks a listener that offers GSSAPI. `prefix` is the listener's `listener.name.NAME.`.
pub(super) fn check(report: &mut Report<'_>, prefix: &str) {
    if let Err(error) = check_acceptor(report, prefix) {
        report.fault(&error.context("GSSAPI"));
    }
}

fn check_acceptor(report: &mut Report<'_>, prefix: &str) -> Result<()> {
    let sasl = &report.security.sasl;
    let krb5 = files::krb5_conf()?;
    let entry = Krb5Entry::of(sasl, &krb5);
    let (principal, path) = match entry.as_ref().map_err(String::clone).and_then(Krb5Entry::of_service) {
        Ok(both) => both,
        Err(reason) => {
            let text = format!(
                "nobody can log in with GSSAPI (Kerberos), which is the default of sasl.enabled.mechanisms: {reason}. \
                 Choose other mechanisms, or set useKeyTab=true, keyTab and principal in \
                 {prefix}gssapi.sasl.jaas.config or in the JAAS file of \
                 KAFKA_OPTS=-Djava.security.auth.login.config=FILE"
            );
            report.add(if sasl.mechanisms.len() == 1 { Severity::Missing } else { Severity::Warning }, text);
            return Ok(());
        }
    };
    let keytab = files::keytab(path)?;
    let rules = &sasl.kerberos.rules;
    NameRules::parse(rules, None).map_err(Error::msg)?;
    let acceptor =
        Acceptor::new(principal, &keytab, &krb5, rules).map_err(|reason| anyhow!("{path}: {reason}"))?;
    let service = acceptor.service();
    if krb5.default_realm().is_none() && rules.iter().any(|rule| **rule == *"DEFAULT") {
        let text = "the rule DEFAULT of sasl.kerberos.principal.to.local.rules applies to nobody, because krb5.conf \
                    has no default_realm; KAFKA_OPTS=-Djava.security.krb5.conf=FILE names the file";
        report.add(if rules.len() == 1 { Severity::Missing } else { Severity::Warning }, text);
    }
    if keytab.has_other_types(service) {
        let text = format!(
            "{path} also has keys of {service} that are not AES. If the KDC issues tickets with those, such as RC4, \
             they are refused: `klist -e` on a client shows the types in use"
        );
        report.add(Severity::Warning, text);
    }
    Ok(())
}

/// Warns if this node's principal does not match the host in `advertised`, for which other nodes request tickets.
pub(super) fn check_host(report: &mut Report<'_>, advertised: &Endpoint) {
    let Ok((krb5, entry)) = settings(&report.security.sasl) else { return };
    let own = entry.principal.and_then(|text| Name::parse(&text, krb5.default_realm()).ok());
    let Some((own, service)) = own.zip(entry.service) else { return };
    if advertised.host.is_empty() {
        return;
    }
    let wanted = format!("{service}/{}", advertised.host.trim_end_matches('.')).to_lowercase();
    let name = own.components.join("/").to_lowercase();
    let lacks_domain = !advertised.host.contains('.') && name.starts_with(&format!("{wanted}."));
    if name != wanted && !lacks_domain {
        let text = format!(
            "other nodes will ask for a ticket for {wanted}, but this node is {own}. Chronik does not look up \
             host names in reverse: advertise the name that is in the principal"
        );
        report.add(Severity::Warning, text);
    }
}

/// Returns the user name under which other nodes see this one, assuming that they have the same mapping rules.
pub(super) fn own_user(sasl: &SaslConfig) -> Option<String> {
    let rules = NameRules::parse(&sasl.kerberos.rules, files::krb5_conf().ok()?.default_realm()).ok()?;
    rules.apply(&OwnTickets::check(sasl).ok()??)
}
