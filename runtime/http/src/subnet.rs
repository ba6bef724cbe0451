//! Subnets, as flags, variables and permissions write them.

use ipnet::IpNet;
use std::net::IpAddr;

/// Parses `ADDRESS/BITS`, or an `ADDRESS` as the subnet that contains only this address.
#[must_use]
pub fn parse_subnet(text: &str) -> Option<IpNet> {
    match text.split_once('/') {
        Some((address, bits)) => IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok(),
        None => text.parse::<IpAddr>().ok().map(IpNet::from),
    }
}
