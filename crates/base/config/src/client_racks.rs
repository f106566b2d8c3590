//! `chronik.client.racks`, which assigns a rack by IP address to clients that do not set `client.rack`.

use std::net::IpAddr;
use std::sync::Arc;

use chronik_types::Network;

use super::ConfigError;

/// A map from networks to racks. The smallest network that contains an address decides its rack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRacks(Vec<(Network, Arc<str>)>);

impl ClientRacks {
    /// The name of the setting.
    pub const KEY: &str = "chronik.client.racks";

    /// Parses entries of the form `NETWORK=RACK`.
    ///
    /// # Errors
    /// An entry has another form, or a network is in two racks.
    pub fn parse(entries: &[Arc<str>]) -> Result<ClientRacks, ConfigError> {
        let mut racks: Vec<(Network, Arc<str>)> = Vec::new();
        for entry in entries {
            let invalid = |why: &dyn std::fmt::Display| {
                ConfigError::Conflict(format!("{} has an invalid entry `{entry}`: {why}", Self::KEY))
            };
            let parts = entry.split_once('=').map(|(network, rack)| (network.trim(), rack.trim()));
            let Some((network, rack)) = parts.filter(|(_, rack)| !rack.is_empty() && !rack.contains('='))
            else {
                return Err(invalid(&"use NETWORK=RACK, as in 10.0.0.0/20=a,10.0.16.0/20=b"));
            };
            let network = network.parse::<Network>().map_err(|error| invalid(&error))?;
            let is_same = |other: Network| {
                other.host_bits() == network.host_bits() && other.contains(network.address())
            };
            if let Some((other, known)) =
                racks.iter().find(|(other, known)| is_same(*other) && **known != *rack)
            {
                return Err(invalid(&format_args!("{other} is already in the rack {known}")));
            }
            racks.push((network, rack.into()));
        }
        racks.sort_by_key(|(network, _)| network.host_bits());
        Ok(ClientRacks(racks))
    }

    /// Returns the rack of an address, or `None` if no network contains the address.
    pub fn of(&self, address: IpAddr) -> Option<&Arc<str>> {
        self.0.iter().find(|(network, _)| network.contains(address)).map(|(_, rack)| rack)
    }

    /// Returns the rack of each network.
    pub fn racks(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, rack)| &**rack)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Layers, Resource, Scope, check_overrides, concern};

    #[test]
    fn the_smallest_network_decides() {
        let entries = ["10.0.0.0/8=a", "10.1.2.3 = c", "::ffff:10.1.0.0/112=b", "::/0=d", "fd00:1::/64=e"];
        let racks = ClientRacks::parse(&entries.map(Arc::from)).unwrap();
        for (address, rack) in [
            ("10.9.9.9", Some("a")),
            ("10.1.9.9", Some("b")),
            ("::ffff:10.1.2.3", Some("c")),
            ("fd00:2::1", Some("d")),
            ("fd00:1::1", Some("e")),
            ("192.168.0.1", None),
        ] {
            assert_eq!(racks.of(address.parse().unwrap()).map(|rack| &**rack), rack, "{address}");
        }
    }

    #[test]
    fn a_file_and_a_dynamic_change_are_refused_alike() {
        for (text, why) in [
            ("10.0.0.0/8", "use NETWORK=RACK"),
            ("10.0.0.0/8=", "use NETWORK=RACK"),
            ("10.0.0.0/8=a;11.0.0.0/8=b", "use NETWORK=RACK"),
            ("a=10.0.0.0/8", "expected an IP address or a network"),
            ("10.0.0.0/33=a", "expected an IP address or a network"),
            ("10.0.0.0/8=a,10.1.0.0/8=b", "10.0.0.0/8 is already in the rack a"),
        ] {
            let in_file = concern(Scope::Broker, ClientRacks::KEY, text).unwrap_err().to_string();
            let changed = check_overrides(Resource::AllBrokers, [(ClientRacks::KEY, text)], &Layers::none());
            assert!(in_file.contains(why), "{in_file}");
            assert_eq!(changed.unwrap_err().to_string(), in_file);
        }
    }
}
