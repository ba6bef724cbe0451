//! The networks from which principals may call without TLS.

use std::net::IpAddr;

pub(crate) use tepui_http::parse_subnet as parse;

pub(crate) fn contains(network: &str, address: IpAddr) -> bool {
    parse(network).is_some_and(|network| network.contains(&address.to_canonical()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, address, is_inside) in [
            ("10.1.0.0/16", "10.1.255.3", true),
            ("10.1.0.0/16", "::ffff:10.1.0.1", true),
            ("10.1.0.0/16", "10.0.255.255", false),
            ("10.1.0.1", "10.1.0.1", true),
            ("10.1.0.1", "10.1.0.0", false),
            ("0.0.0.0/0", "200.0.0.1", true),
            ("0.0.0.0/0", "fd00::1", false),
            ("fd00::/8", "fdff::1", true),
            ("10.1.0.0/33", "10.1.0.0", false),
            ("10.1.0.0/", "10.1.0.0", false),
        ] {
            let found = contains(network, address.parse().unwrap());
            assert_eq!(found, is_inside, "{network} {address}");
        }
    }
}
