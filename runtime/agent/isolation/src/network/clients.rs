//! The addresses that may connect to internal ports.

use ipnet::IpNet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// An IP address, or a subnet in CIDR notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AddressRange(IpNet);

/// A text that is neither an IP address nor a subnet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not an IP address or a subnet: write 203.0.113.7, 10.1.0.0/16 or 2001:db8::/32")]
pub struct InvalidRange(String);

impl AddressRange {
    pub(super) const fn is_ipv4(self) -> bool {
        matches!(self.0, IpNet::V4(_))
    }

    /// Whether this range contains all of `other`.
    #[must_use]
    pub fn covers(self, other: AddressRange) -> bool {
        self.0.contains(&other.0)
    }

    /// The first and the last byte of a single address. `None` for a subnet.
    pub(super) fn outer_bytes(self) -> Option<(u8, u8)> {
        match self.0.addr() {
            _ if self.0.prefix_len() < self.0.max_prefix_len() => None,
            IpAddr::V4(address) => Some((address.octets()[0], address.octets()[3])),
            IpAddr::V6(address) => Some((address.octets()[0], address.octets()[15])),
        }
    }
}

impl From<IpAddr> for AddressRange {
    fn from(address: IpAddr) -> AddressRange {
        // A server that listens on IPv6 sees IPv4 clients as `::ffff:a.b.c.d`.
        AddressRange(address.to_canonical().into())
    }
}

impl FromStr for AddressRange {
    type Err = InvalidRange;

    fn from_str(text: &str) -> Result<AddressRange, InvalidRange> {
        if let Ok(address) = text.trim().parse::<IpAddr>() {
            return Ok(address.into());
        }
        let subnet = text.trim().parse().map(AddressRange);
        subnet.map_err(|_| InvalidRange(text.to_owned()))
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_covers_its_addresses_and_no_others() {
        let range = |text: &str| text.parse::<AddressRange>().unwrap();
        assert!(range("10.1.0.0/16").covers(range("10.1.255.7")));
        assert!(range("::/0").covers(range("2001:db8::1")));
        for other in ["10.2.0.7", "10.0.0.0/8", "::a01:7"] {
            assert!(!range("10.1.0.0/16").covers(range(other)), "{other}");
        }
    }

    #[test]
    fn addresses_and_subnets_of_both_families_are_read() {
        let read = |text: &str| text.parse::<AddressRange>().map(|range| range.to_string());
        assert_eq!(read("::ffff:10.0.0.1").unwrap(), "10.0.0.1/32");
        assert_eq!(read("fd00::/64").unwrap(), "fd00::/64");
        for text in ["", "host", "10.0.0.0/33", "10.0.0.0/", "10.0.0.1 -j ACCEPT"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
