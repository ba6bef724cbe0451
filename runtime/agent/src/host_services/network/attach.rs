//! Attaches containers to the cluster network, and detaches them.

use super::{ClusterNetwork, Member, NEEDS_ROOT, State};
use rustix::process::geteuid;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::thread;
use std::time::Duration;
use tepui_host_network::{Problem, monotonic_now, redirect_docker_resolver};
use tepui_isolation::network::{Attached, Dns, Join as Request, Networks};
use tepui_network::host::{Admission, Readiness};
use tepui_network::{JOIN_NAME, Join, Settings};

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
            && let Some(join) = parse(&found.request)
        {
            members.insert(found.container, Member { address, join });
        }
    }
    members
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
                "the network '{JOIN_NAME}' needs the label 'group' with a path such as /shop. \
                 The label 'segments' must be absent, or list names with commas between them"
            ))
        })?;
        let (configuration, settings) =
            self.begin_attaching(&join, is_cancelled).map_err(failed)?;
        let networks = &self.0.options.networks;
        let attached = networks.attach_with(container, request, &configuration);
        let mut state = self.0.state.lock();
        state.follower.end_attaching();
        let attached = attached.map_err(|error| failed(error.to_string()))?;
        let children = &*self.0.options.children;
        let redirect =
            || redirect_docker_resolver(children, &attached.namespace, settings.name_server());
        // Both steps wait for `nft`, in different namespaces.
        let admitted = thread::scope(|scope| {
            let redirecting = thread::Builder::new().spawn_scoped(scope, redirect);
            let admitted = self.admit(&mut state, container, &attached, join);
            drop(state);
            let redirecting = redirecting.map_err(|error| error.to_string())?;
            let redirected = redirecting.join().expect("the thread does not panic");
            admitted.and(redirected.map_err(|problem| problem.to_string()))
        });
        if let Err(reason) = admitted {
            self.leave(container);
            // Report the original error. If this cleanup fails too, the next agent retries it.
            let _ = networks.detach(container);
            return Err(failed(reason));
        }
        Ok(attached)
    }

    /// Waits until the host is on the network, and returns the CNI configuration and the network's
    /// settings. The caller must call `end_attaching` afterwards.
    fn begin_attaching(
        &self,
        join: &Join,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<(String, Settings), String> {
        if !geteuid().is_root() {
            return Err(String::from(NEEDS_ROOT));
        }
        let mut state = self.0.state.lock();
        let deadline = state.follower.launch_deadline(monotonic_now());
        loop {
            let list = match &state.kernel {
                Some(kernel) => kernel.cni_config(),
                None => Err(Problem::NotJoined),
            };
            let host = Readiness {
                setup_problem: list.as_ref().err().cloned(),
                has_name_server: state.name_server.is_running(),
                name_server_problem: state.name_server.problem(),
                poll_error: self.0.poll_error.lock().clone(),
            };
            match state.follower.admit(monotonic_now(), deadline, join, host) {
                Admission::Granted(settings) => {
                    let list = list.expect("a container is admitted only without a problem");
                    return Ok((self.with_dns(&list, &settings), settings));
                }
                Admission::Refused(reason) => return Err(reason),
                Admission::Delayed(reason) if is_cancelled() => return Err(reason),
                Admission::Delayed(_) => {
                    self.0.changed.wait_for(&mut state, CANCEL_POLL);
                }
            }
        }
    }

    /// Adds a container's resolver settings to a CNI configuration list.
    fn with_dns(&self, list: &str, settings: &Settings) -> String {
        // The first plugin copies these settings into its result. They are stored with it, so
        // nested containers get them even while the agent has no view.
        let dns = container_dns(settings.name_server(), self.0.outside_dns());
        let mut list: Value = serde_json::from_str(list).expect("the list is JSON");
        list["plugins"][0]["dns"] = json!(dns);
        list.to_string()
    }

    /// Registers a container's address with the firewall and the name server.
    fn admit(
        &self,
        state: &mut State,
        container: &str,
        attached: &Attached,
        join: Join,
    ) -> Result<(), String> {
        let interface = attached.interfaces.first();
        let address = interface.and_then(|interface| first_ipv4(&interface.addresses));
        let address = address.ok_or("the CNI plugins have assigned no IPv4 address")?;
        let endpoint = join.endpoint();
        state.name_server.set_container(address, Some(&join));
        self.0.keep_name_server(state);
        let member = Member { address, join };
        self.0.members.lock().insert(container.to_owned(), member);
        let kernel = state.kernel.as_ref();
        let kernel = kernel.expect("the network stays while a container is being attached");
        let added = kernel.add_container(address, endpoint);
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
        state.name_server.set_container(member.address, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
