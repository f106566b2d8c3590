//! A range of IP addresses in CIDR notation, as in the host of an ACL (KIP-1276).
//!
//! An IPv4-mapped IPv6 address is treated as IPv4, because a dual-stack socket reports IPv4 clients in that form.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The length of the prefix that all IPv4-mapped IPv6 addresses share.
const MAPPED_PREFIX_BITS: u8 = 96;

/// One address, or all addresses with a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    /// `None`: written as a single address.
    prefix_bits: Option<u8>,
}

/// The error for a string that does not parse as a [`Network`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an IP address or a network, such as 10.1.2.3, 10.0.0.0/8 or fd00::/8")]
pub struct InvalidNetwork;

impl Network {
    /// Returns the address as it was written, without masking the host bits.
    pub fn address(self) -> IpAddr {
        self.address
    }

    /// Returns the number of address bits after the prefix. A smaller network has fewer.
    pub fn host_bits(self) -> u8 {
        let all_bits = if self.address.is_ipv4() { 32 } else { 128 };
        self.prefix_bits.map_or(0, |bits| all_bits - bits)
    }

    /// Whether `address` is in the network. An IPv6 network other than a mapped one has no IPv4 addresses.
    pub fn contains(self, address: IpAddr) -> bool {
        let mut own = self.address;
        let mut bits = self.prefix_bits.unwrap_or(u8::MAX);
        if own != own.to_canonical() && bits >= MAPPED_PREFIX_BITS {
            (own, bits) = (own.to_canonical(), bits - MAPPED_PREFIX_BITS);
        }
        let (equal_bits, all_bits) = match (own, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => ((own.to_bits() ^ other.to_bits()).leading_zeros(), 32),
            (IpAddr::V6(own), IpAddr::V6(other)) => ((own.to_bits() ^ other.to_bits()).leading_zeros(), 128),
            _ => return false,
        };
        equal_bits >= u32::from(bits).min(all_bits)
    }
}

impl FromStr for Network {
    type Err = InvalidNetwork;

    fn from_str(text: &str) -> Result<Network, InvalidNetwork> {
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        // Java accepts brackets around an IPv6 address, and writes a link-local one with its interface.
        let address = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
        let address = address.split_once('%').map_or(address, |(address, _)| address);
        let address: IpAddr = address.parse().map_err(|_| InvalidNetwork)?;
        let prefix_bits = bits.map(str::parse::<u8>).transpose().map_err(|_| InvalidNetwork)?;
        if prefix_bits > Some(if address.is_ipv4() { 32 } else { 128 }) {
            return Err(InvalidNetwork);
        }
        Ok(Network { address, prefix_bits })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.prefix_bits {
            Some(bits) => write!(f, "{}/{bits}", self.address),
            None => self.address.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.0"),
            ("127.0.0.1/8", "::ffff:127.9.9.9", "::1"),
            ("10.0.0.1", "10.0.0.1", "10.0.0.0"),
            ("10.0.0.2/31", "10.0.0.3", "10.0.0.1"),
            ("0.0.0.0/0", "203.0.113.9", "::2"),
            ("::/0", "fd00::1", "10.0.0.1"),
            ("::1/128", "::1", "::"),
            ("0:0:0:0:0:0:0:1", "::1", "::3"),
            ("fe80:0:0:0:0:0:0:1%eth0", "fe80::1", "fe80::2"),
            ("::ffff:10.0.0.0/104", "10.1.1.1", "11.1.1.1"),
            ("::ffff:10.0.0.1", "10.0.0.1", "10.0.0.2"),
        ] {
            let contains =
                |address: &str| network.parse::<Network>().unwrap().contains(address.parse().unwrap());
            assert!(contains(inside) && !contains(outside), "{network}");
        }
        for invalid in ["", "a/b", "10.0.0.0/33", "::/129", "10.0.0.0/", "10.0.0.0/-1", "10.0.0/8", "::/8/8"]
        {
            assert_eq!(invalid.parse::<Network>(), Err(InvalidNetwork), "{invalid}");
        }
    }
}
