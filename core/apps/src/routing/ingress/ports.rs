//! Which TCP ports apps may make load balancers listen on.

use crate::definition::{App, Listener};
use crate::{Config, balancer_labels};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

const RANGES_MAX: usize = 100;

/// The ports of HTTP and HTTPS, and those above the system ports. The gaps are the default ports of
/// Chronos' API, masters, agents, the cluster network's DNS server and Marathon's API, and those
/// that agents offer to tasks.
const NOT_OF_HOSTS: [RangeInclusive<u16>; 8] = [
    80..=80,
    443..=443,
    1024..=4399,
    4401..=5049,
    5052..=5353,
    5355..=8079,
    8081..=30_999,
    32_001..=u16::MAX,
];

/// A set of ports, written as `25,1024-65535` or `none`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortList(Vec<RangeInclusive<u16>>);

/// A text that is not a [`PortList`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use `none`, or up to {RANGES_MAX} ports and ranges from 1 to 65535, as in 25,1024-65535")]
pub struct InvalidPortList;

impl PortList {
    /// Whether the list has this port.
    #[must_use]
    pub fn contains(&self, port: u16) -> bool {
        self.0.iter().any(|range| range.contains(&port))
    }
}

impl FromStr for PortList {
    type Err = InvalidPortList;

    fn from_str(text: &str) -> Result<PortList, InvalidPortList> {
        let mut ranges = Vec::new();
        if text == "none" {
            return Ok(PortList(ranges));
        }
        let port = |text: &str| text.trim().parse::<u16>().map_err(|_| InvalidPortList);
        for item in text.split(',') {
            let (first, last) = item.split_once('-').unwrap_or((item, item));
            let range = port(first)?..=port(last)?;
            if range.is_empty() || range.contains(&0) || ranges.len() == RANGES_MAX {
                return Err(InvalidPortList);
            }
            ranges.push(range);
        }
        Ok(PortList(ranges))
    }
}

impl fmt::Display for PortList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("none");
        }
        for (index, range) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "," };
            write!(f, "{separator}{}", range.start())?;
            if range.start() != range.end() {
                write!(f, "-{}", range.end())?;
            }
        }
        Ok(())
    }
}

impl Config {
    /// Whether an app may make load balancers listen on this port.
    pub(crate) fn allows_publishing(&self, port: u16) -> bool {
        match &self.publishable_ports {
            Some(ports) => ports.contains(port),
            None => NOT_OF_HOSTS.iter().any(|all| all.contains(&port)),
        }
    }

    /// The ports that an app requests in `publish` or in a label, but may not publish.
    pub(crate) fn forbidden_ports(&self, app: &App) -> BTreeSet<u16> {
        let mut ports = BTreeSet::from_iter(balancer_labels::ports(&app.labels));
        for publication in &app.routing.published {
            if let Listener::Tcp(port) = publication.listener {
                ports.insert(port);
            }
        }
        // No load balancer listens on port 0.
        ports.retain(|port| *port != 0 && !self.allows_publishing(*port));
        ports
    }

    /// The service ports of an app that load balancers must not open.
    ///
    /// A definition may have any service port, because that number is also the host port of an app
    /// with `requirePorts`, and only some load balancers open it.
    #[must_use]
    pub fn closed_service_ports(&self, app: &App) -> BTreeSet<u16> {
        let mut ports = BTreeSet::from_iter(app.service_ports());
        // The administrator has set aside the range from which service ports are assigned.
        ports.retain(|port| !self.service_ports.contains(port));
        ports.retain(|port| *port != 0 && !self.allows_publishing(*port));
        ports
    }

    /// Why apps may not publish a port, and what to do, in whole sentences.
    pub(crate) fn why_not_publishable(&self, port: u16) -> String {
        let why = match &self.publishable_ports {
            Some(ports) => format!("Port {port} is not among those that apps may publish: {ports}"),
            None => {
                format!("Port {port} is reserved for the services of the load balancers' hosts")
            }
        };
        format!(
            "{why}. Choose another port, or ask an administrator to allow it with \
             --publishable_ports of `tepui service`, or that key under [service] in node.toml."
        )
    }
}
