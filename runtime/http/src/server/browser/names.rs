//! The names by which clients may address a node, and the addresses of the cluster's masters.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;

/// A host and its port. The default ports 80 and 443 are stored as `None`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Authority {
    host: String,
    port: Option<u16>,
}

impl Authority {
    /// Parses `host`, `host:port` or `[address]:port`.
    #[must_use]
    pub fn read(text: &str) -> Option<Authority> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') && !host.ends_with(':') => {
                (host, Some(port.parse().ok()?))
            }
            _ => (text, None),
        };
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_text = |c: char| c.is_ascii_alphanumeric() || "-_.:[]*".contains(c);
        let is_host = !host.is_empty() && host.chars().all(is_text);
        is_host.then_some(Authority {
            host,
            port: port.filter(|port| !matches!(port, 80 | 443)),
        })
    }

    /// Parses the host and port of a URL.
    #[must_use]
    pub fn of_url(text: &str) -> Option<Authority> {
        let (_, rest) = text.split_once("://")?;
        Authority::read(rest.split(['/', '?', '#']).next()?)
    }

    fn ip(&self) -> Option<IpAddr> {
        let host = self.host.trim_start_matches('[').trim_end_matches(']');
        host.parse().ok()
    }
}

/// Suffixes of names that the public DNS never resolves.
const PRIVATE: [&str; 9] = [
    "cluster.local",
    "consul",
    "home.arpa",
    "internal",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "mesos",
];

/// The host names by which a node may be addressed, and the hosts whose web pages may send requests
/// to it.
#[derive(Clone, Debug, Default)]
pub struct Names {
    own: BTreeSet<String>,
    allowed: Vec<Authority>,
    masters: BTreeSet<Authority>,
}

impl Names {
    /// This host's names, and those in its `/etc/hosts`, which only an administrator can write.
    #[must_use]
    pub fn of_host() -> Names {
        let hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
        let resolver = fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let name = crate::server::host_name().unwrap_or_default();
        Names::found(&name, &hosts, &resolver)
    }

    fn found(name: &str, hosts: &str, resolver: &str) -> Names {
        let mut names = Names::default();
        names.add(name);
        for line in hosts.lines() {
            let line = line.split('#').next().unwrap_or_default();
            line.split_whitespace()
                .skip(1)
                .for_each(|name| names.add(name));
        }
        for line in resolver.lines() {
            let mut words = line.split_whitespace();
            if matches!(words.next(), Some("search" | "domain")) {
                words.for_each(|domain| names.add(&format!("{name}.{domain}")));
            }
        }
        names
    }

    /// Adds a name of this node. A port is ignored.
    pub fn add(&mut self, name: &str) {
        if let Some(Authority { host, .. }) = Authority::read(name) {
            self.own.insert(host);
        }
    }

    /// Adds a master of the cluster, whose pages may read this node. Its address also becomes a
    /// name of this node, because a proxy or a name server may send clients to any master.
    pub fn add_master(&mut self, address: &str) {
        self.add(address);
        self.masters.extend(Authority::read(address));
    }

    /// Adds hosts that the operator allows, with or without a port. `*.example.com` stands for all
    /// names below it, `*` for every name.
    pub fn allow(&mut self, hosts: &[Authority]) {
        self.allowed.extend_from_slice(hosts);
    }

    /// Whether `called`, the host that a request was addressed to, is accepted as a name of this
    /// node. IP addresses, names without a dot and names that the public DNS does not resolve are
    /// always accepted, because a foreign page cannot use them for DNS rebinding.
    #[must_use]
    pub fn is_own(&self, called: &Authority) -> bool {
        let host = called.host.as_str();
        let is_private = PRIVATE.iter().any(|end| {
            let rest = host.strip_suffix(end);
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        });
        called.ip().is_some()
            || !host.contains('.')
            || is_private
            || self.own.contains(host)
            || self
                .allowed
                .iter()
                .any(|allowed| covers(&allowed.host, host))
    }

    /// Whether the operator allowed this host and, if a port was given, this port.
    #[must_use]
    pub fn is_allowed(&self, other: &Authority) -> bool {
        let fits = |port: Option<u16>| port.is_none() || port == other.port;
        self.allowed
            .iter()
            .any(|allowed| covers(&allowed.host, &other.host) && fits(allowed.port))
    }

    /// Whether this is one of the cluster's masters.
    #[must_use]
    pub fn is_master(&self, other: &Authority) -> bool {
        self.masters.contains(other)
    }
}

fn covers(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(end) => host.ends_with(end),
        None => pattern == host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_own(names: &Names, called: &str) -> bool {
        Authority::read(called).is_some_and(|called| names.is_own(&called))
    }

    #[test]
    fn a_host_answers_to_the_names_that_its_administrator_gave_it() {
        let hosts =
            "127.0.0.1 localhost\n10.0.0.1 m1.example.com m1 # first master\n# 1.1.1.1 x.org\n";
        let mut names = Names::found("n7", hosts, "nameserver 10.0.0.2\nsearch dc.example.com\n");
        for own in [
            "127.0.0.1:5050",
            "10.9.8.7",
            "[::1]:5050",
            "localhost:5050",
            "M1.example.com.:5050",
            "n7",
            "n7.dc.example.com:5050",
            "leader.mesos:5050",
            "mesos-master.service.consul",
            "master.ns.svc.cluster.local",
            "any-name-without-a-dot",
        ] {
            assert!(is_own(&names, own), "{own}");
        }
        for foreign in [
            "evil.example",
            "x.org",
            "notlocal.com",
            "a.mylocal",
            "a b",
            "",
        ] {
            assert!(!is_own(&names, foreign), "{foreign}");
        }
        names.allow(&["*.example", "a.org"].map(|host| Authority::read(host).unwrap()));
        assert!(is_own(&names, "evil.example:1") && is_own(&names, "a.org:5050"));
        assert!(!is_own(&names, "b.org"));
    }

    #[test]
    fn ports_count_for_pages_and_the_schemes_own_are_left_out() {
        let read = |text: &str| Authority::of_url(text).unwrap();
        assert_eq!(read("https://a.org/x"), read("http://a.org:80#/y"));
        assert_ne!(read("http://a.org:5050"), read("http://a.org:31000"));
        assert_eq!(Authority::of_url("null"), None);
        assert_eq!(
            read("http://[::1]:5050/").ip(),
            Some("::1".parse().unwrap())
        );
        let mut names = Names::default();
        names.allow(&[Authority::read("a.org:8080").unwrap()]);
        assert!(names.is_allowed(&read("http://a.org:8080")));
        assert!(!names.is_allowed(&read("http://a.org:31000")));
    }
}
