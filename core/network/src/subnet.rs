//! Ranges of IPv4 addresses.

use alloc::string::{String, ToString};
use core::fmt;
use core::net::Ipv4Addr;
use core::str::FromStr;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A range of IPv4 addresses, written as `10.60.0.0/14`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subnet {
    first: u32,
    prefix: u8,
}

/// Why a string is not a [`Subnet`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SubnetError {
    /// The text is not in CIDR notation.
    #[error("'{0}' is not an IPv4 subnet, such as 10.60.0.0/14")]
    Syntax(String),
    /// The address has bits set beyond the prefix.
    #[error("{given} is not the first address of its subnet: use {meant}")]
    NotAligned {
        /// The address in the text.
        given: Ipv4Addr,
        /// The subnet that contains the address.
        meant: Subnet,
    },
}

impl Subnet {
    /// The subnet with this prefix length that contains `address`. A prefix above 32 counts as 32.
    #[must_use]
    pub const fn containing(address: Ipv4Addr, prefix: u8) -> Subnet {
        let prefix = if prefix > 32 { 32 } else { prefix };
        let mask = (u64::MAX << (32 - prefix)) as u32;
        Subnet {
            first: address.to_bits() & mask,
            prefix,
        }
    }

    /// The length of the prefix, in bits.
    #[must_use]
    pub const fn prefix(self) -> u8 {
        self.prefix
    }

    /// The number of addresses.
    #[must_use]
    pub const fn size(self) -> u64 {
        1 << 32_u8.saturating_sub(self.prefix)
    }

    /// The address at this offset from the first one.
    #[must_use]
    pub const fn address(self, offset: u32) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.first.wrapping_add(offset))
    }

    /// For a host's subnet: the host's own address, which is the gateway of its containers.
    #[must_use]
    pub const fn gateway(self) -> Ipv4Addr {
        self.address(1)
    }

    /// Whether `address` is in this subnet.
    #[must_use]
    pub fn contains(self, address: Ipv4Addr) -> bool {
        Subnet::containing(address, self.prefix) == self
    }

    /// Whether the two subnets have an address in common.
    #[must_use]
    pub fn overlaps(self, other: Subnet) -> bool {
        self.contains(other.address(0)) || other.contains(self.address(0))
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address(0), self.prefix)
    }
}

impl FromStr for Subnet {
    type Err = SubnetError;

    fn from_str(text: &str) -> Result<Subnet, SubnetError> {
        let parsed = text.trim().parse::<Ipv4Net>();
        let net = parsed.map_err(|_| SubnetError::Syntax(text.to_string()))?;
        let given = net.addr();
        let meant = Subnet::containing(given, net.prefix_len());
        if meant.address(0) != given {
            return Err(SubnetError::NotAligned { given, meant });
        }
        Ok(meant)
    }
}
