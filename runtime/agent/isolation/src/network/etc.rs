//! The files in `/etc` that depend on a container's networks.

use super::attached::{Attached, Dns, Interface};
use std::fs;
use std::net::IpAddr;

/// The host's name servers. The second file has the real ones where the first only names a local
/// cache, which a container cannot reach.
const RESOLVERS: [&str; 2] = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];

/// The longest host name in Linux.
const HOSTNAME_BYTES_MAX: usize = 64;

/// The contents of a container's own files. They are mounted over those of its file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcFiles {
    /// `/etc/hosts`
    pub hosts: String,
    /// `/etc/hostname`
    pub hostname: String,
    /// `/etc/resolv.conf`
    pub resolv_conf: String,
}

impl Attached {
    /// The files for a container with this host name. Its name servers are those of its networks,
    /// otherwise the `default`, otherwise the host's.
    ///
    /// # Errors
    /// When the host name is invalid.
    pub fn etc_files(&self, hostname: &str, default: &Dns) -> Result<EtcFiles, String> {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        let length = hostname.len();
        if length == 0 || length > HOSTNAME_BYTES_MAX || !hostname.chars().all(is_valid) {
            return Err(format!("invalid host name '{hostname}'"));
        }
        Ok(EtcFiles {
            hosts: hosts(&self.interfaces, hostname),
            hostname: format!("{hostname}\n"),
            resolv_conf: resolv_conf(&self.interfaces, default).unwrap_or_else(of_host),
        })
    }
}

fn hosts(interfaces: &[Interface], hostname: &str) -> String {
    let own = interfaces.iter().flat_map(|interface| &interface.addresses);
    // As in Mesos, the name stands for one address only.
    let own = own.take(1).map(|address| format!("{address} {hostname}\n"));
    let local = String::from("127.0.0.1 localhost\n::1 localhost\n");
    [local].into_iter().chain(own).collect()
}

/// `None` if neither the networks nor the default name a server.
fn resolv_conf(interfaces: &[Interface], default: &Dns) -> Option<String> {
    let mut merged = Dns::default();
    for interface in interfaces {
        let has_own = !interface.dns.nameservers.is_empty();
        let dns = if has_own { &interface.dns } else { default };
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

/// Adds what is not in the list yet.
fn add(list: &mut Vec<String>, more: &[String]) {
    for item in more {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}

/// The host's settings, without name servers that only the host can reach.
fn of_host() -> String {
    let read = RESOLVERS.map(|path| fs::read_to_string(path).unwrap_or_default());
    let usable = read.iter().map(|text| without_local(text));
    let with_server = |text: &String| text.lines().any(|line| line.starts_with("nameserver"));
    usable.into_iter().find(with_server).unwrap_or_default()
}

fn without_local(text: &str) -> String {
    let is_local = |line: &str| {
        let server = line.strip_prefix("nameserver").map(str::trim);
        let address = server.and_then(|server| server.parse().ok());
        address.is_some_and(|address: IpAddr| address.is_loopback())
    };
    let kept = text.lines().filter(|line| !is_local(line));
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
        let files = attached(&["10.0.0.1"]).etc_files("web-1", &Dns::default());
        let files = files.unwrap();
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
        let files = attached(&[]).etc_files("web-1", &default).unwrap();
        assert_eq!(files.resolv_conf, "nameserver 10.9.9.9\n");
    }

    #[test]
    fn a_host_name_cannot_add_lines() {
        for hostname in ["", "a\n1.2.3.4 bank", "a b", &"x".repeat(65)] {
            let files = attached(&[]).etc_files(hostname, &Dns::default());
            assert!(files.is_err(), "{hostname}");
        }
    }

    #[test]
    fn local_caches_are_left_out() {
        let text = "# comment\nnameserver 127.0.0.53\nnameserver 10.0.0.1\nsearch x\n";
        assert_eq!(
            without_local(text),
            "# comment\nnameserver 10.0.0.1\nsearch x\n"
        );
    }
}
