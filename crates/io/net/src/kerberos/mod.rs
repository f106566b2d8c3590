//! The Kerberos tickets with which this process logs in: one for each node that it connects to.
//!
//! A ticket is replaced before it expires (`sasl.kerberos.ticket.renew.*`). While no KDC answers, the old one stays in
//! use. `krb5.conf` is read again for each ticket, and the keytab for each ticket-granting ticket, so both may change
//! at any time.

pub mod files;
mod network;
mod renewal;

use std::fs;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, ensure};
use chronik_config::{ListenerSecurity, SaslConfig, Secret};
use chronik_security::sasl::Mechanism;
use chronik_security::sasl::kerberos::kdc::{self, Proof};
use chronik_security::sasl::kerberos::{Krb5Conf, Krb5Entry, Name, Ticket};
use chronik_types::{Millis, SortedMap};
use parking_lot::Mutex;

use crate::clock::now;
use network::Kdcs;

pub use renewal::Settings;

/// The delay before a failed renewal is retried, and the minimum age at which a rejected ticket is replaced.
const RETRY_MS: i64 = 5000;
/// How long the renewal of an expired ticket is still tried. After that, the target is probably gone.
const EXPIRED_KEPT_MS: i64 = 600_000;
/// How long a failure to get a ticket is remembered, so that reconnections do not flood the KDC.
const FAILURE_KEPT: Duration = Duration::from_secs(1);
const NO_SERVICE: &str =
    "sasl.kerberos.service.name is not set; it is the first part of the nodes' principals";

/// This process's tickets. A `target` is a node's host name, or the whole principal of its service.
#[derive(Debug, Default)]
pub struct OwnTickets {
    /// The tickets by target. This lock is never held during I/O.
    held: Mutex<SortedMap<String, Held>>,
    /// The state for asking KDCs. This lock is held during a request to a KDC.
    fetcher: Mutex<Fetcher>,
    is_kept_fresh: AtomicBool,
}

#[derive(Clone, Debug)]
struct Held {
    ticket: Ticket,
    obtained: Millis,
    /// When to replace it.
    due: Millis,
    /// The JAAS entry with which it was obtained.
    jaas: Option<Secret>,
}

#[derive(Debug, Default)]
struct Fetcher {
    granting: Option<Held>,
    preferred_kdc: String,
    failures: SortedMap<String, (Instant, String)>,
}

impl Held {
    fn new(ticket: Ticket, sasl: &SaslConfig) -> Held {
        let obtained = now();
        let due = ticket.due(&sasl.kerberos, obtained, rand::random()).max(Millis(obtained.0 + 1000));
        Held { ticket, obtained, due, jaas: jaas(sasl).cloned() }
    }

    fn is_due(&self, sasl: &SaslConfig) -> bool {
        self.due <= now() || self.jaas.as_ref() != jaas(sasl)
    }
}

impl OwnTickets {
    /// Returns whether this process uses GSSAPI to log in at the listener.
    pub fn is_needed(listener: &ListenerSecurity) -> bool {
        listener.protocol.has_sasl() && *listener.sasl.own_mechanism == *Mechanism::Gssapi.name()
    }

    /// Checks the settings and the keytab without contacting a KDC. Returns this process's principal, if configured.
    ///
    /// # Errors
    /// The settings are invalid or name no service, or the keytab is unreadable or has no key for the principal.
    pub fn check(sasl: &SaslConfig) -> Result<Option<Name>> {
        let (krb5, entry) = settings(sasl)?;
        ensure!(entry.service.is_some(), NO_SERVICE);
        let client = client(&entry, &krb5)?;
        if !entry.uses_cache
            && let Some((client, path)) = client.as_ref().zip(entry.keytab.as_ref())
        {
            kdc::check_keytab(client, &files::keytab(path)?, &krb5)
                .map_err(|reason| anyhow!("{path}: {reason}"))?;
        }
        Ok(client)
    }

    /// Gets the ticket-granting ticket. Blocks.
    ///
    /// # Errors
    /// The settings or credentials are unusable, or no KDC grants the ticket.
    pub fn log_in(&self, sasl: &SaslConfig) -> Result<()> {
        let (krb5, entry) = settings(sasl)?;
        self.fetcher.lock().granting(sasl, &krb5, &entry).map(drop)
    }

    /// Returns the ticket for `target` if there is one that has not expired. Never waits.
    pub fn held(&self, target: &str) -> Option<Ticket> {
        self.held.lock().get(target).map(|held| held.ticket.clone()).filter(|ticket| ticket.ends > now())
    }

    /// Returns a ticket for `target`, which it gets or replaces if necessary. Blocks.
    ///
    /// # Errors
    /// No new ticket can be obtained, and no unexpired ticket is cached.
    pub fn get(&self, sasl: &SaslConfig, target: &str) -> Result<Ticket> {
        self.refresh(sasl, target).or_else(|error| self.held(target).ok_or(error))
    }

    /// Replaces the tickets that are due, and forgets those that expired long ago. Blocks. Returns the outcome of each
    /// attempt.
    fn renew(&self, sasl: &SaslConfig) -> Vec<Result<Ticket>> {
        let due: Vec<String> = self
            .held
            .lock()
            .iter()
            .filter(|(_, held)| held.is_due(sasl))
            .map(|(target, _)| target.clone())
            .collect();
        let outcomes = due.iter().map(|target| self.refresh(sasl, target)).collect();
        self.held.lock().retain(|_, held| held.ticket.ends.0 + EXPIRED_KEPT_MS > now().0);
        outcomes
    }

    /// Schedules an early replacement of the ticket that `target` has rejected. The target's keys may have changed.
    pub fn refused(&self, target: &str) {
        if let Some(held) = self.held.lock().get_mut(target) {
            held.due = held.due.min(Millis(held.obtained.0 + RETRY_MS));
        }
    }

    fn refresh(&self, sasl: &SaslConfig, target: &str) -> Result<Ticket> {
        let mut fetcher = self.fetcher.lock();
        if let Some(held) =
            self.held.lock().get(target).filter(|held| !held.is_due(sasl) && held.ticket.ends > now())
        {
            return Ok(held.ticket.clone());
        }
        fetcher.failures.retain(|_, (at, _)| at.elapsed() < FAILURE_KEPT);
        if let Some((_, reason)) = fetcher.failures.get(target) {
            return Err(anyhow!("{reason}"));
        }
        let fetched = fetcher.fetch(sasl, target);
        let mut held = self.held.lock();
        match &fetched {
            Ok(ticket) => drop(held.insert(target.to_owned(), Held::new(ticket.clone(), sasl))),
            Err(error) => {
                fetcher.failures.insert(target.to_owned(), (Instant::now(), format!("{error:#}")));
                if let Some(old) = held.get_mut(target) {
                    (old.obtained, old.due, old.jaas) =
                        (now(), Millis(now().0 + RETRY_MS), jaas(sasl).cloned());
                }
            }
        }
        fetched
    }
}

impl Fetcher {
    fn fetch(&mut self, sasl: &SaslConfig, target: &str) -> Result<Ticket> {
        let (krb5, entry) = settings(sasl)?;
        let granting = self.granting(sasl, &krb5, &entry)?;
        let network = &mut Kdcs { krb5: &krb5, preferred: &mut self.preferred_kdc };
        let services = services(target, &entry, &krb5, &granting.client.realm)?;
        let mut outcome = Err(kdc::Error::Refused(kdc::UNKNOWN_SERVICE));
        for service in &services {
            if matches!(outcome, Err(kdc::Error::Refused(kdc::UNKNOWN_SERVICE))) {
                outcome = kdc::service_ticket(network, &krb5, &granting, service);
            }
        }
        if matches!(outcome, Err(kdc::Error::Refused(code)) if code != kdc::UNKNOWN_SERVICE) {
            // The KDC may no longer honor the ticket-granting ticket.
            self.granting = None;
        }
        outcome.with_context(|| format!("get a ticket for {}", services[0]))
    }

    /// Returns the ticket-granting ticket, which it gets or replaces if necessary.
    fn granting(&mut self, sasl: &SaslConfig, krb5: &Krb5Conf, entry: &Krb5Entry) -> Result<Ticket> {
        self.granting.take_if(|held| held.ticket.ends <= now() || held.jaas.as_ref() != jaas(sasl));
        if let Some(held) = self.granting.as_ref().filter(|held| !held.is_due(sasl)) {
            return Ok(held.ticket.clone());
        }
        let old = self.granting.as_ref().map(|held| held.ticket.clone());
        let network = &mut Kdcs { krb5, preferred: &mut self.preferred_kdc };
        let client = client(entry, krb5)?;
        let cached = entry.uses_cache.then(|| from_cache(network, entry, client.as_ref(), old));
        let has_keys = entry.keytab.is_some() || entry.password.is_some();
        // As in Java, the cache comes before the keytab.
        let ticket = match (cached, client) {
            (Some(Ok(ticket)), _) => ticket,
            (_, Some(client)) if has_keys => {
                log_in(network, entry, &client).with_context(|| format!("log in as {client}"))?
            }
            (cached, _) => cached.expect("an entry has a cache or keys")?,
        };
        Ok(self.granting.insert(Held::new(ticket, sasl)).ticket.clone())
    }
}

fn jaas(sasl: &SaslConfig) -> Option<&Secret> {
    sasl.jaas.get(Mechanism::Gssapi.name())
}

/// Returns `krb5.conf` and the Kerberos options of a listener or a client.
///
/// # Errors
/// `krb5.conf` cannot be read, or the options are invalid.
pub fn settings(sasl: &SaslConfig) -> Result<(Krb5Conf, Krb5Entry)> {
    let krb5 = files::krb5_conf()?;
    let entry = Krb5Entry::of(sasl, &krb5).map_err(Error::msg)?;
    Ok((krb5, entry))
}

fn client(entry: &Krb5Entry, krb5: &Krb5Conf) -> Result<Option<Name>> {
    entry
        .principal
        .as_ref()
        .map(|text| Name::parse(text, krb5.default_realm()))
        .transpose()
        .map_err(Error::msg)
}

fn log_in(network: &mut Kdcs<'_>, entry: &Krb5Entry, client: &Name) -> Result<Ticket> {
    let keytab = entry.keytab.as_deref().map(files::keytab).transpose()?;
    let krb5 = network.krb5;
    let password = entry.password.as_ref().map(|password| Proof::Password(password.reveal()));
    let proof = password.or(keytab.as_ref().map(Proof::Keytab)).expect("the caller has checked for keys");
    Ok(kdc::log_in(network, krb5, client, proof)?)
}

/// Returns the ticket from the ticket cache. `old` is the ticket that is due for replacement. If the cached ticket is
/// no newer, tries to renew `old` instead, without writing to the cache.
fn from_cache(
    network: &mut Kdcs<'_>,
    entry: &Krb5Entry,
    client: Option<&Name>,
    old: Option<Ticket>,
) -> Result<Ticket> {
    let krb5 = network.krb5;
    let mut ticket = files::cached_ticket(entry, krb5)?;
    let owner = ticket.client.clone();
    ensure!(
        client.is_none_or(|client| *client == owner),
        "the ticket cache is that of {owner}, not of `principal`"
    );
    if let Some(old) = old.filter(|old| old.client == owner && old.ends >= ticket.ends) {
        let renewed = (old.renewable_until > old.ends).then(|| kdc::renew(network, krb5, &old));
        ticket = renewed.and_then(Result::ok).unwrap_or(old);
    }
    ensure!(ticket.ends > now(), "the ticket of {owner} in the ticket cache has expired; run kinit");
    Ok(ticket)
}

/// Returns the candidate service principals for `target`, in the order in which to try them. A host name without a dot
/// is also tried with the default domain appended.
fn services(target: &str, entry: &Krb5Entry, krb5: &Krb5Conf, own_realm: &str) -> Result<Vec<Name>> {
    if target.contains('@') {
        return Ok(vec![Name::parse(target, None).map_err(Error::msg)?]);
    }
    let service = entry.service.as_ref().context(NO_SERVICE)?;
    let host = target.trim_end_matches('.');
    let qualified =
        (!host.contains('.')).then(|| domain(krb5)).flatten().map(|domain| format!("{host}.{domain}"));
    let name = |host: String| {
        let host = host.to_lowercase();
        let realm = krb5.realm_of(&host).or(krb5.default_realm()).unwrap_or(own_realm).to_owned();
        Name { components: vec![service.clone(), host], realm }
    };
    Ok([host.to_owned()].into_iter().chain(qualified).map(name).collect())
}

/// Returns `qualify_shortname`, or else the resolver's first search domain.
fn domain(krb5: &Krb5Conf) -> Option<String> {
    let searched = || {
        let text = fs::read_to_string("/etc/resolv.conf").ok()?;
        let domains =
            text.lines().rev().find_map(|line| line.strip_prefix("search").or(line.strip_prefix("domain")));
        domains?.split_whitespace().next().map(|domain| domain.trim_end_matches('.').to_owned())
    };
    krb5.setting("qualify_shortname").map(str::to_owned).or_else(searched).filter(|domain| !domain.is_empty())
}
