//! Executes the orders about the cluster network, for hosts that are network namespaces.

use super::Soak;
use crate::support::mesh::SUBNET;
use nix::mount::{MntFlags, umount2};
use serde_json::json;
use std::fs;
use std::path::Path;
use tepui_sim_checks::operator::model::RoutingOrder;

impl Soak {
    pub(super) fn has_network(&self) -> bool {
        self.site.cluster.builder.network.is_some()
    }

    pub(super) fn enable_network(&self, mtu: u16) -> bool {
        let settings = [format!("--subnet={SUBNET}"), format!("--mtu={mtu}")];
        let words = ["network", "enable", "--tunnel=vxlan", "--no-wait", "--yes"];
        self.attempt(&[&words[..], &[&settings[0], &settings[1]]].concat())
    }

    pub(super) fn change_routing(&self, order: &RoutingOrder) -> bool {
        match order {
            RoutingOrder::EnableNetwork { mtu } => self.enable_network(*mtu),
            RoutingOrder::DisableNetwork => self.attempt(&["network", "disable", "--yes"]),
            RoutingOrder::ForgetHost(host) => self.attempt(&["network", "forget", host, "--yes"]),
            RoutingOrder::AddBalancer { agent_id } => {
                self.attempt(&["balancer", "add", agent_id, "--no-wait"])
            }
            RoutingOrder::RemoveBalancer { agent_id } => {
                self.attempt(&["balancer", "remove", agent_id, "--yes"])
            }
            // This cluster has no CA.
            RoutingOrder::EnableAcme | RoutingOrder::DisableAcme | RoutingOrder::RetryOrder => {
                false
            }
        }
    }

    /// Takes from a host that is off what its kernel would have lost: mounts, devices and rules.
    pub(super) fn reset_kernel(&mut self, host: usize) {
        let cluster = &mut self.site.cluster;
        let Some(network) = &mut cluster.builder.network else {
            return;
        };
        let node = &mut cluster.hosts[host].node;
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        for line in mounts.lines().rev() {
            let path = Path::new(line.split(' ').nth(4).unwrap());
            if path.starts_with(&node.work_dir) {
                // It may have gone with a mount above it.
                umount2(path, MntFlags::MNT_DETACH).ok();
            }
        }
        network.replace(host).unwrap();
        node.namespace = Some(network.node(host).clone());
    }

    /// Checks that a task on each host reaches an app by its name.
    pub(super) fn check_network(&self) {
        assert!(self.enable_network(1_370));
        let app = |id: &str, cmd: &str, check: &str| {
            json!({
                "id": id, "cmd": cmd, "cpus": 0.1, "mem": 32, "health": { "cmd": check },
                "networks": [{ "mode": "container" }],
            })
        };
        let serve = "echo hello >index.html; exec busybox httpd -f -p 8000";
        let server = app("server", serve, "true");
        let fetch = "busybox wget -qO- http://server:8000/";
        let mut client = app("client", "exec sleep 9999", fetch);
        client["labels"] = json!({ "TEPUI_EVERY_AGENT": "true" });
        let group = json!({ "id": "/probe", "apps": [server, client] });
        if !self.attempt(&["run", &self.site.file(&group), "--yes", "--timeout=3m"]) {
            let shown = self.site.output(&["network"]);
            self.enforce(Err(("operator.all-hosts-are-on-the-network", shown)));
        }
    }
}
