//! The files in `/etc` that depend on a container's networks.

use super::Error;
use super::attached::{Attached, Dns, Interface};
use std::fs;
use std::net::IpAddr;

/// The host's resolver files. If the first lists only a local cache, which a container cannot
/// reach, one of the others lists the upstream servers.
const RESOLVERS: [&str; 4] = [
    "/etc/resolv.conf",
    "/run/systemd/resolve/resolv.conf",
    "/run/NetworkManager/no-stub-resolv.conf",
    "/run/dnsmasq/resolv.conf",
];

/// The longest host name in Linux.
const HOSTNAME_BYTES_MAX: usize = 64;

/// The contents of a container's own files. They are mounted over those of its file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcFiles {
    /// The contents of the container's `/etc/hosts`.
    pub hosts: String,
    /// `/etc/hostname`
    pub hostname: String,
    /// `/etc/resolv.conf`
    pub resolv_conf: String,
}

impl Attached {
    /// The `/etc` files for a container with this hostname. The name servers come from the
    /// container's networks if they have any, otherwise from `default`, which is called with a
    /// network's name, and otherwise from the host.
    ///
    /// # Errors
    /// If the hostname is invalid.
    pub fn etc_files(
        &self,
        hostname: &str,
        default: impl Fn(&str) -> Dns,
    ) -> Result<EtcFiles, Error> {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        let length = hostname.len();
        if length == 0 || length > HOSTNAME_BYTES_MAX || !hostname.chars().all(is_valid) {
            return Err(Error::InvalidHostname(hostname.to_owned()));
        }
        let mut addresses = self.interfaces.iter().flat_map(|one| &one.addresses);
        let has_ipv6 = addresses.any(IpAddr::is_ipv6);
        Ok(EtcFiles {
            hosts: hosts(&self.interfaces, hostname),
            hostname: format!("{hostname}\n"),
            resolv_conf: resolv_conf(&self.interfaces, default)
                .unwrap_or_else(|| of_host(has_ipv6)),
        })
    }
}

impl EtcFiles {
    /// Whether the container has a name server.
    #[must_use]
    pub fn resolves_names(&self) -> bool {
        self.resolv_conf
            .lines()
            .any(|line| server_in(line).is_some())
    }
}

fn hosts(interfaces: &[Interface], hostname: &str) -> String {
    let own = interfaces.iter().flat_map(|interface| &interface.addresses);
    // As in Mesos, the hostname resolves only to the container's first address.
    let own = own.take(1).map(|address| format!("{address} {hostname}\n"));
    let local = String::from("127.0.0.1 localhost\n::1 localhost\n");
    [local].into_iter().chain(own).collect()
}

/// The contents of `/etc/resolv.conf`. `None` if neither the networks nor `default` provide a name
/// server.
fn resolv_conf(interfaces: &[Interface], default: impl Fn(&str) -> Dns) -> Option<String> {
    let mut merged = Dns::default();
    for interface in interfaces {
        let has_own = !interface.dns.nameservers.is_empty();
        let default = default(&interface.network);
        let dns = if has_own { &interface.dns } else { &default };
        add(&mut merged.nameservers, &dns.nameservers);
        add(&mut merged.search, &dns.search);
        add(&mut merged.options, &dns.options);
        if dns.domain.is_some() {
            merged.domain.clone_from(&dns.domain);
        }
    }
    if merged.nameservers.is_empty() {
        return None;
    }
    let mut lines = Vec::new();
    lines.extend(merged.domain.map(|domain| format!("domain {domain}")));
    for (name, values) in [("search", merged.search), ("options", merged.options)] {
        if !values.is_empty() {
            lines.push(format!("{name} {}", values.join(" ")));
        }
    }
    let servers = merged.nameservers.iter();
    lines.extend(servers.map(|server| format!("nameserver {server}")));
    Some(lines.join("\n") + "\n")
}

/// Appends the entries of `more` that are not in `list` yet.
fn add(list: &mut Vec<String>, more: &[String]) {
    for item in more {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}

/// The host's name servers that a container can reach if it has its own network without IPv6.
#[must_use]
pub fn host_name_servers() -> Vec<String> {
    let text = of_host(false);
    text.lines()
        .filter_map(server_in)
        .map(str::to_owned)
        .collect()
}

/// The name servers and search domains that the host's own programs use.
#[must_use]
pub fn host_dns() -> Dns {
    dns_in(&fs::read_to_string(RESOLVERS[0]).unwrap_or_default())
}

fn dns_in(resolv_conf: &str) -> Dns {
    let mut dns = Dns::default();
    for line in resolv_conf.lines() {
        dns.nameservers.extend(server_in(line).map(str::to_owned));
        let before_comment = line.split(['#', ';']).next().unwrap_or_default();
        let mut words = before_comment.split_ascii_whitespace();
        // As in resolv.conf(5), the last of these lines counts.
        if matches!(words.next(), Some("search" | "domain")) {
            dns.search = words.map(str::to_owned).collect();
        }
    }
    dns
}

/// The host's `resolv.conf`, without the name servers that only the host can reach.
fn of_host(has_ipv6: bool) -> String {
    let read = RESOLVERS
        .iter()
        .filter_map(|path| fs::read_to_string(path).ok());
    let mut usable = read.map(|text| without_local(&text, has_ipv6));
    let with_server = |text: &String| text.lines().any(|line| server_in(line).is_some());
    usable.find(with_server).unwrap_or_default()
}

fn server_in(line: &str) -> Option<&str> {
    line.strip_prefix("nameserver")?
        .split([' ', '\t', '#', ';'])
        .find(|word| !word.is_empty())
}

fn without_local(text: &str, has_ipv6: bool) -> String {
    let is_reachable = |server: &str| match server.parse().map(|ip: IpAddr| ip.to_canonical()) {
        Ok(ip) => !ip.is_loopback() && !ip.is_unspecified() && (has_ipv6 || ip.is_ipv4()),
        // Drop addresses that do not parse, such as `fe80::1%eth0`, which refers to an interface of
        // the host.
        Err(_) => false,
    };
    let kept = text
        .lines()
        .filter(|line| server_in(line).is_none_or(is_reachable));
    kept.map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn attached(nameservers: &[&str]) -> Attached {
        let interface = Interface {
            addresses: vec![IpAddr::from([10, 0, 0, 2])],
            dns: Dns {
                nameservers: nameservers.iter().map(ToString::to_string).collect(),
                domain: Some(String::from("cluster")),
                search: vec![String::from("a.b")],
                options: Vec::new(),
            },
            ..Interface::default()
        };
        Attached {
            namespace: PathBuf::new(),
            interfaces: vec![interface],
        }
    }

    #[test]
    fn the_networks_name_servers_go_first() {
        let files = attached(&["10.0.0.1"])
            .etc_files("web-1", |_| Dns::default())
            .unwrap();
        assert_eq!(
            files.hosts,
            "127.0.0.1 localhost\n::1 localhost\n10.0.0.2 web-1\n"
        );
        assert_eq!(files.hostname, "web-1\n");
        assert_eq!(
            files.resolv_conf,
            "domain cluster\nsearch a.b\nnameserver 10.0.0.1\n"
        );
        let default = Dns {
            nameservers: vec![String::from("10.9.9.9")],
            ..Dns::default()
        };
        let files = attached(&[])
            .etc_files("web-1", |_| default.clone())
            .unwrap();
        assert_eq!(files.resolv_conf, "nameserver 10.9.9.9\n");
    }

    #[test]
    fn a_host_name_cannot_add_lines() {
        for hostname in ["", "a\n1.2.3.4 bank", "a b", &"x".repeat(65)] {
            let files = attached(&[]).etc_files(hostname, |_| Dns::default());
            assert!(files.is_err(), "{hostname}");
        }
    }

    #[test]
    fn the_hosts_own_settings_include_local_caches() {
        let dns = dns_in("domain old\nnameserver 127.0.0.53\nsearch a b # c\n; search d\n");
        assert_eq!(dns.nameservers, ["127.0.0.53"]);
        assert_eq!(dns.search, ["a", "b"]);
    }

    #[test]
    fn local_caches_are_left_out() {
        let text = "# comment\nnameserver 127.0.0.53\nnameserver 10.0.0.1\nsearch x\n";
        assert_eq!(
            without_local(text, false),
            "# comment\nnameserver 10.0.0.1\nsearch x\n"
        );
        for server in ["127.0.0.1 # dnsmasq", "0.0.0.0", "::1", "fe80::1%eth0"] {
            assert_eq!(without_local(&format!("nameserver {server}\n"), true), "");
        }
        let text = "nameserver fd00::1\n";
        assert_eq!(
            [true, false].map(|has_ipv6| without_local(text, has_ipv6)),
            [text, ""]
        );
    }
}
