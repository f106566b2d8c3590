//! Lists the pending records, tables, ACLs and settings that Kafka would ignore if the cluster were rolled back to
//! Kafka.

use chronik_config::ShareConfig;
use chronik_metadata::acl::Acl;
use chronik_types::SortedSet;

use super::{Finding, answering, has_tables};
use crate::facts::Facts;
use crate::schedule::Schedule;
use crate::table::{Table, TableState};
use crate::text::named;
use crate::{Client, Owner, Source};

const ABOUT: &str = "way back";
/// The prefix of the share group settings for retry pauses and per-key ordering.
const GROUP_PREFIX: &str = "chronik.share.";

/// Returns a finding for each feature in use that Kafka lacks. Their severity is `Fine`, because they matter only for a
/// rollback.
pub fn way_back(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    let schedules = Schedule::among(client, &facts.topics, &answering(facts));
    let schedules = schedules.iter().map(|one| format!("{} ({})", one.name(), one.undelivered())).collect();
    let acls = client.acls().unwrap_or_default();
    let user_groups = |of: fn(&Acl) -> Option<&str>| -> Vec<String> {
        acls.iter().filter_map(of).collect::<SortedSet<_>>().into_iter().map(str::to_owned).collect()
    };
    let remarks: [(&str, Vec<String>); 8] = [
        ("Kafka would name OAuth users without the prefix", user_prefixes(client, facts)),
        ("Kafka would ignore the ACLs of the groups of users", user_groups(Acl::user_group)),
        (
            "before going back to Kafka, which would allow what they deny, replace the DENY ACLs of the groups",
            user_groups(Acl::denied_group),
        ),
        ("before going back to Kafka, which writes no tables, switch off", tables(client, facts)),
        ("before going back to Kafka, drain and delete the schedules", schedules),
        (
            "Kafka would retry at once, and in no order, in the groups with chronik.share settings",
            groups(client),
        ),
        (
            "to fetch from followers, Kafka needs client.rack, and replica.selector.class in its files; it \
             would ignore",
            zone_settings(client, facts),
        ),
        (
            "before going back to Kafka, which ignores these dynamic settings, add them to each node's file",
            share_limits(client, facts),
        ),
    ];
    let remarks = remarks.into_iter().filter(|(_, names)| !names.is_empty());
    remarks.map(|(text, names)| Finding::fine(ABOUT, text).because(named(&names))).collect()
}

fn tables(client: &mut Client, facts: &Facts) -> Vec<String> {
    let all =
        if has_tables(facts) { Table::among(client, &facts.topics, &answering(facts)) } else { Vec::new() };
    all.into_iter().filter(|one| one.status.state == TableState::Active).map(|one| one.status.name).collect()
}

fn user_prefixes(client: &mut Client, facts: &Facts) -> Vec<String> {
    const KEY: &str = "chronik.sasl.oauthbearer.user.prefix";
    let Some(id) = answering(facts).pop() else { return Vec::new() };
    // Request the key without a listener prefix explicitly, because a broker omits it from the full list.
    let general = client.setting(Owner::Broker(id), KEY).ok().flatten();
    let settings = client.settings(&Owner::Broker(id)).unwrap_or_default().into_iter();
    let of_listeners = settings.filter(|one| one.name.ends_with(KEY)).filter_map(|one| one.value);
    of_listeners.chain(general).filter(|prefix| !prefix.is_empty()).collect()
}

fn zone_settings(client: &mut Client, facts: &Facts) -> Vec<String> {
    if facts.brokers.values().all(|broker| broker.rack.is_none()) {
        return Vec::new();
    }
    let names = client.settings(&Owner::AllBrokers).unwrap_or_default().into_iter().map(|one| one.name);
    names
        .filter(|name| ["replica.selector.class", chronik_config::ClientRacks::KEY].contains(&name.as_str()))
        .collect()
}

/// Returns the share group limits that are set as dynamic broker configs, cluster-wide or for one broker.
fn share_limits(client: &mut Client, facts: &Facts) -> Vec<String> {
    let of_broker = |id| client.settings_of(&[Owner::Broker(id)], Some(&ShareConfig::DYNAMIC_LIMITS));
    let all = answering(facts).into_iter().flat_map(of_broker).flatten().flatten();
    let dynamic = all.filter(|one| matches!(one.source, Source::Broker | Source::AllBrokers));
    let lines: SortedSet<_> =
        dynamic.filter_map(|one| Some(format!("{}={}", one.name, one.value?))).collect();
    lines.into_iter().collect()
}

fn groups(client: &mut Client) -> Vec<String> {
    let groups = client.configured_groups().unwrap_or_default();
    let owners: Vec<Owner> = groups.iter().cloned().map(Owner::Group).collect();
    let settings = client.settings_of(&owners, None).unwrap_or_default();
    let with_own = groups.into_iter().zip(settings).filter(|(_, settings)| {
        settings.iter().any(|one| one.source == Source::Group && one.name.starts_with(GROUP_PREFIX))
    });
    with_own.map(|(group, _)| group).collect()
}
