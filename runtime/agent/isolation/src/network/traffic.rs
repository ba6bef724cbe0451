//! How much a container sent and received.

use super::namespace::within;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;

/// The network traffic of all of a container's interfaces since it started. The field names are
/// those of Mesos' `ResourceStatistics`, and include the units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "Mesos' names, with units")]
pub struct Traffic {
    pub net_rx_bytes: u64,
    pub net_rx_packets: u64,
    pub net_rx_errors: u64,
    pub net_rx_dropped: u64,
    pub net_tx_bytes: u64,
    pub net_tx_packets: u64,
    pub net_tx_errors: u64,
    pub net_tx_dropped: u64,
}

impl Traffic {
    /// The traffic in a network namespace. `None` if it does not exist any more.
    #[must_use]
    pub fn of_namespace(path: &Path) -> Option<Traffic> {
        let text = within(path, || fs::read_to_string("/proc/thread-self/net/dev"));
        Some(parse(&text.ok()?.ok()?))
    }
}

/// Sums up lines such as `eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0`. The first eight numbers are about
/// received packets.
fn parse(text: &str) -> Traffic {
    let mut sum = Traffic::default();
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    for (_, numbers) in lines.filter(|(name, _)| name.trim() != "lo") {
        let numbers: Vec<u64> = numbers
            .split_whitespace()
            .filter_map(|number| number.parse().ok())
            .collect();
        let number = |index: usize| numbers.get(index).copied().unwrap_or(0);
        sum.net_rx_bytes += number(0);
        sum.net_rx_packets += number(1);
        sum.net_rx_errors += number(2);
        sum.net_rx_dropped += number(3);
        sum.net_tx_bytes += number(8);
        sum.net_tx_packets += number(9);
        sum.net_tx_errors += number(10);
        sum.net_tx_dropped += number(11);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_interfaces_but_the_loopback_count() {
        let text = "Inter-|   Receive\n face |bytes\n    lo: 9 9 9 9 0 0 0 0 9 9 9 9 0 0 0 0\n  \
                    eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\neth1:10 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n";
        let found = parse(text);
        assert_eq!((found.net_rx_bytes, found.net_rx_dropped), (11, 4));
        assert_eq!((found.net_tx_bytes, found.net_tx_dropped), (5, 8));
    }
}
