//! The default DNS servers of containers, from `--default_container_dns`.

use serde::Deserialize;
use std::fs;
use std::net::IpAddr;
use std::sync::Once;
use tepui_isolation::network::Dns;
use tepui_mesos::v1;
use tepui_mesos::v1::Parameter;
use tepui_mesos::v1::container_info::docker_info::Network;

/// Mesos' `ContainerDNSInfo`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NameServers {
    mesos: Vec<Entry>,
    docker: Vec<Entry>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    network_mode: Mode,
    /// The network that this entry applies to. `None` means all networks that have no entry of
    /// their own.
    network_name: Option<String>,
    dns: Dns,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Mode {
    Cni,
    Bridge,
    User,
}

impl NameServers {
    /// Parses comma-separated addresses, Mesos' JSON format, or a file that contains either.
    ///
    /// # Errors
    /// If the value is invalid, or lists a server that containers cannot reach.
    pub(crate) fn parse(text: &str) -> Result<NameServers, String> {
        let path = text
            .strip_prefix("file://")
            .or(text.starts_with('/').then_some(text));
        let read = |path| fs::read_to_string(path).map_err(|error| format!("{path}: {error}"));
        let text = path.map_or_else(|| Ok(text.to_owned()), read)?;
        let found = match text.trim_start().starts_with('{') {
            true => serde_json::from_str(&text).map_err(|error| error.to_string())?,
            false => NameServers::for_all(&text),
        };
        if found
            .mesos
            .iter()
            .any(|entry| entry.network_mode != Mode::Cni)
            || found
                .docker
                .iter()
                .any(|entry| entry.network_mode == Mode::Cni)
        {
            return Err(String::from(
                "'network_mode' must be CNI in 'mesos', and BRIDGE or USER in 'docker'",
            ));
        }
        let mut all = found.mesos.iter().chain(&found.docker);
        all.try_for_each(|entry| check(&entry.dns))?;
        Ok(found)
    }

    fn for_all(addresses: &str) -> NameServers {
        let entry = |network_mode| Entry {
            network_mode,
            network_name: None,
            dns: Dns {
                nameservers: addresses
                    .split(',')
                    .map(|one| one.trim().to_owned())
                    .collect(),
                ..Dns::default()
            },
        };
        NameServers {
            mesos: vec![entry(Mode::Cni)],
            docker: vec![entry(Mode::Bridge), entry(Mode::User)],
        }
    }

    /// The DNS settings for this CNI network.
    pub(crate) fn of(&self, network: &str) -> Dns {
        find(&self.mesos, Mode::Cni, Some(network))
            .cloned()
            .unwrap_or_default()
    }

    /// Adds the DNS settings to a Docker container's parameters, unless it specifies its own.
    pub(super) fn add_to(&self, info: &mut v1::ContainerInfo) {
        let Some(docker) = &mut info.docker else {
            return;
        };
        let name = info
            .network_infos
            .first()
            .and_then(|network| network.name.as_deref());
        let dns = match docker.network {
            Some(Network::Bridge) => find(&self.docker, Mode::Bridge, None),
            Some(Network::User) => find(&self.docker, Mode::User, name),
            _ => None,
        };
        let is_own = |one: &Parameter| one.key.as_ref().is_some_and(|key| key.starts_with("dns"));
        if docker.parameters.iter().any(is_own) {
            // The task's own DNS parameters take precedence.
            return;
        }
        let Some(dns) = dns else {
            return;
        };
        for (key, values) in [
            ("dns", &dns.nameservers),
            ("dns-search", &dns.search),
            ("dns-opt", &dns.options),
        ] {
            docker
                .parameters
                .extend(values.iter().map(|value| Parameter {
                    key: Some(key.to_owned()),
                    value: Some(value.clone()),
                }));
        }
    }
}

fn find<'a>(entries: &'a [Entry], mode: Mode, name: Option<&str>) -> Option<&'a Dns> {
    let named = |name| {
        let mut all = entries.iter();
        all.find(|entry| entry.network_mode == mode && entry.network_name.as_deref() == name)
    };
    named(name).or_else(|| named(None)).map(|entry| &entry.dns)
}

fn check(dns: &Dns) -> Result<(), String> {
    if dns.nameservers.is_empty() {
        return Err(String::from("'nameservers' is missing"));
    }
    for server in &dns.nameservers {
        let address: IpAddr = server
            .parse()
            .map_err(|_| format!("'{server}' is not an IP address"))?;
        if address.is_loopback() || address.is_unspecified() {
            return Err(format!(
                "in a container, {server} is the container itself: use another address of this host"
            ));
        }
    }
    Ok(())
}

/// Logs a warning, at most once, that a container got no name server.
pub(super) fn warn_of_none() {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!(
            "containers on a network cannot resolve names, because /etc/resolv.conf has no name \
             server that they can reach: set --default_container_dns=ADDRESS"
        );
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_mesos::json;

    #[test]
    fn each_network_gets_its_entry_or_the_general_one() {
        let text = r#"{"mesos": [{"network_mode": "CNI", "dns": {"nameservers": ["10.0.0.1"]}},
            {"network_mode": "CNI", "network_name": "b", "dns": {"nameservers": ["10.0.0.2"]}}]}"#;
        let servers = NameServers::parse(text).unwrap();
        let found = ["a", "b"].map(|name| servers.of(name).nameservers);
        assert_eq!(found, [["10.0.0.1"], ["10.0.0.2"]]);
        for invalid in ["x", "127.0.0.1", "/no/file", &text.replace("CNI", "USER")] {
            assert!(NameServers::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn docker_engine_gets_them_unless_the_task_has_its_own() {
        let servers = NameServers::parse("10.0.0.1, 10.0.0.2").unwrap();
        for (docker, expected) in [
            (r#""network":"BRIDGE""#, "10.0.0.1 10.0.0.2"),
            (r#""network":"HOST""#, ""),
            (
                r#""network":"USER","parameters":[{"key":"dns","value":"own"}]"#,
                "own",
            ),
        ] {
            let text = format!(r#"{{"type":"DOCKER","docker":{{"image":"a",{docker}}}}}"#);
            let mut info: v1::ContainerInfo = json::decode(text.as_bytes()).unwrap();
            servers.add_to(&mut info);
            let values = info
                .docker
                .unwrap()
                .parameters
                .into_iter()
                .filter_map(|one| one.value);
            assert_eq!(Vec::from_iter(values).join(" "), expected);
        }
    }
}
