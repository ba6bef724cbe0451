//! Attaches containers to the cluster network, and detaches them.

use super::{ClusterNetwork, Member, NEEDS_ROOT, State};
use rustix::process::geteuid;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};
use tepui_isolation::network::{Attached, Dns, Join as Request, Networks};
use tepui_network::{JOIN_NAME, Join, Version, Zone};

/// How long a launch waits for the host to be on the network.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long a launch waits if another one has just given up. A waiting launch occupies one of the
/// few threads that start containers, including those on other networks.
const SHORT_WAIT_MAX: Duration = Duration::from_secs(1);

/// How often a waiting launch checks whether it was cancelled.
const CANCEL_POLL: Duration = Duration::from_millis(100);

fn parse(request: &Request) -> Option<Join> {
    let mut labels = BTreeMap::new();
    for label in &request.labels {
        labels.insert(label.key.clone(), label.value.clone().unwrap_or_default());
    }
    Join::from_labels(&labels)
}

fn first_ipv4(addresses: &[IpAddr]) -> Option<Ipv4Addr> {
    addresses.iter().find_map(|address| match address {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    })
}

/// The attached containers according to their CNI records, by their IDs.
pub(super) fn recover_members(networks: &Networks) -> BTreeMap<String, Member> {
    let mut members = BTreeMap::new();
    for found in networks.members(JOIN_NAME) {
        // A container has no address if its agent died while attaching it. It was never started.
        if let Some(address) = first_ipv4(&found.addresses)
            && let Some(Join { group, .. }) = parse(&found.request)
        {
            members.insert(found.container, Member { address, group });
        }
    }
    members
}

/// Whether a host that has applied the first version will still receive the second.
fn is_behind(applied: Version, wanted: Version) -> bool {
    if wanted.has_leader_of(applied) {
        applied.changes < wanted.changes
    } else {
        applied.term < wanted.term
    }
}

/// The resolver settings of a container. With `ndots:0`, a name such as `db` is tried as it is,
/// before the search domains are appended.
fn container_dns(name_server: Ipv4Addr, mut outside: Dns) -> Dns {
    outside.nameservers = vec![name_server.to_string()];
    outside.options.retain(|text| !text.starts_with("ndots:"));
    outside.options.push(String::from("ndots:0"));
    outside
}

impl ClusterNetwork {
    /// Creates a container's network namespace on the cluster network. Its traffic passes, and its
    /// names resolve, as soon as this returns.
    pub(crate) fn attach(
        &self,
        container: &str,
        request: &Request,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<Attached, String> {
        let failed = |reason: String| format!("cannot join the cluster network: {reason}");
        let join = parse(request).ok_or_else(|| {
            failed(format!(
                "the network '{JOIN_NAME}' needs the label 'group' with a path such as /shop"
            ))
        })?;
        let configuration = self.begin_attaching(&join, is_cancelled).map_err(failed)?;
        let networks = &self.0.options.networks;
        let attached = networks.attach_with(container, request, &configuration);
        let mut state = self.0.state.lock();
        state.attaching -= 1;
        let attached = attached.map_err(|error| failed(error.to_string()))?;
        let admitted = self.admit(&mut state, container, &attached, join.group);
        drop(state);
        if let Err(reason) = admitted {
            self.leave(container);
            // Report the original error. If this cleanup fails too, the next agent retries it.
            let _ = networks.detach(container);
            return Err(failed(reason));
        }
        Ok(attached)
    }

    /// Waits until the host is on the network, and returns the CNI configuration. The caller must
    /// decrement `attaching` afterwards.
    fn begin_attaching(
        &self,
        join: &Join,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<String, String> {
        if !geteuid().is_root() {
            return Err(String::from(NEEDS_ROOT));
        }
        let began = Instant::now();
        let mut state = self.0.state.lock();
        let wait_max = match state.gave_up_at {
            Some(at) if at.elapsed() < WAIT_MAX => SHORT_WAIT_MAX,
            _ => WAIT_MAX,
        };
        loop {
            match self.configuration(&state, join) {
                Ok(configuration) => {
                    state.attaching += 1;
                    state.gave_up_at = None;
                    return Ok(configuration);
                }
                Err(reason) if is_cancelled() => return Err(reason),
                Err(reason) if began.elapsed() >= wait_max => {
                    state.gave_up_at = Some(Instant::now());
                    return Err(reason);
                }
                Err(_) => {
                    self.0.changed.wait_for(&mut state, CANCEL_POLL);
                }
            }
        }
    }

    /// The CNI configuration for a new container, or why it cannot be attached now.
    fn configuration(&self, state: &State, join: &Join) -> Result<String, String> {
        if !state.is_enabled {
            return Err(String::from(
                "it is not enabled, or no master has told this agent about it: see `tepui network`",
            ));
        }
        let late = || {
            let poll_error = self.0.poll_error.lock().clone();
            let reason = poll_error.or_else(|| state.problem.clone());
            reason.unwrap_or_else(|| {
                String::from("this host has not received its current state: see `tepui network`")
            })
        };
        let (Some(kernel), Some(settings), Some(applied)) =
            (&state.kernel, state.settings, state.version)
        else {
            return Err(late());
        };
        if !state.is_current || join.version.is_some_and(|one| is_behind(applied, one)) {
            return Err(late());
        }
        let text = kernel.cni_config();
        let text = text.map_err(|problem| problem.to_string())?;
        if !state.name_server.is_running() {
            return Err(state.name_server.problem().unwrap_or_else(late));
        }
        // The first plugin copies these settings into its result. They are stored with it, so
        // nested containers get them even while the agent has no view.
        let dns = container_dns(settings.name_server(), self.0.outside_dns());
        let mut list: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        list["plugins"][0]["dns"] = json!(dns);
        Ok(list.to_string())
    }

    /// Registers a container's address with the firewall and the name server.
    fn admit(
        &self,
        state: &mut State,
        container: &str,
        attached: &Attached,
        group: String,
    ) -> Result<(), String> {
        let interface = attached.interfaces.first();
        let address = interface.and_then(|interface| first_ipv4(&interface.addresses));
        let address = address.ok_or("the CNI plugins have assigned no IPv4 address")?;
        let zone = Zone::of_group(&group);
        state.name_server.set_group(address, Some(group.clone()));
        self.0.keep_name_server(state);
        let member = Member { address, group };
        self.0.members.lock().insert(container.to_owned(), member);
        let kernel = state.kernel.as_ref();
        let kernel = kernel.expect("the network stays while a container is being attached");
        let added = kernel.add_container(address, &zone);
        added.map_err(|problem| problem.to_string())
    }

    /// Takes a container's address out of its zone. Call this before the container is detached,
    /// which frees the address for a container of another zone. Does nothing for containers that
    /// are not on this network.
    pub(crate) fn leave(&self, container: &str) {
        if !self.0.members.lock().contains_key(container) {
            return;
        }
        let mut state = self.0.state.lock();
        let Some(member) = self.0.members.lock().remove(container) else {
            return;
        };
        // Without `kernel`, no container can be attached before the rules are rebuilt.
        if let Some(kernel) = &state.kernel {
            kernel.remove_container(member.address);
        }
        state.name_server.set_group(member.address, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_launch_waits_only_for_a_version_that_will_come() {
        let version = |term, began, changes| Version {
            term,
            began,
            changes,
        };
        let applied = version(5, 100, 10);
        assert!(is_behind(applied, version(5, 100, 11)));
        assert!(is_behind(applied, version(6, 200, 0)));
        assert!(!is_behind(applied, version(5, 100, 10)));
        assert!(!is_behind(applied, version(4, 50, 99)));
        // The masters were restored from a backup, and the term has repeated.
        assert!(!is_behind(applied, version(5, 70, 99)));
    }

    #[test]
    fn a_container_keeps_the_search_domains_but_tries_names_as_they_are() {
        let outside = Dns {
            nameservers: vec![String::from("127.0.0.53")],
            domain: None,
            search: vec![String::from("corp.example")],
            options: vec![String::from("ndots:5"), String::from("edns0")],
        };
        let dns = container_dns(Ipv4Addr::new(10, 63, 0, 1), outside);
        assert_eq!(dns.nameservers, ["10.63.0.1"]);
        assert_eq!(dns.search, ["corp.example"]);
        assert_eq!(dns.options, ["edns0", "ndots:0"]);
    }
}
