//! The settings that should be the same on all master hosts of a cluster. `tepui join` copies them
//! from the master that it joins.

use super::config::{self, NodeConfig, Role};
use serde::Deserialize;
use std::collections::BTreeMap;
use tepui_core_master::leading;
use tepui_mesos::duration;
use tepui_process::cli::report;

/// The flags that a joining host copies from the cluster.
const SHARED: &[(Role, &str)] = &[
    (Role::Master, "agent_ping_timeout"),
    (Role::Master, "mass_failure_timeout"),
    (Role::Master, "secret_history"),
    (Role::Master, "offer_timeout"),
    (Role::Master, "hold_timeout"),
    (Role::Master, "agent_order"),
    (Role::Master, "max_agent_ping_timeouts"),
    (Role::Master, "agent_reregister_timeout"),
    (Role::Master, "agent_failover_timeout"),
    (Role::Service, "mesos_role"),
    (Role::Service, "keep_volumes"),
    (Role::Service, "publishable_ports"),
    (Role::Service, "volume_limits"),
    (Role::Service, "image_space"),
    (Role::Service, "reclaim_volumes"),
    (Role::Service, "require_balance_permission"),
    (Role::Cron, "mesos_role"),
    (Role::Cron, "defaults"),
];

/// The master's flag through which it publishes the result of [`describe`].
pub(super) const FLAG: &str = "cluster_settings";

/// The values of the flags that all hosts of a cluster share, by component and flag name.
pub(super) type Shared = BTreeMap<(Role, String), String>;

/// What `tepui init` sets.
pub(super) fn of_new_cluster() -> Shared {
    let role = (Role::Cron, String::from("mesos_role"));
    Shared::from([(role, String::from("batch"))])
}

/// The shared settings of a host, as a JSON object with keys such as `service.mesos_role`.
pub(super) fn describe(config: &NodeConfig) -> String {
    let mut all = BTreeMap::new();
    for &(role, key) in SHARED {
        if let Some(value) = config
            .components
            .get(&role)
            .and_then(|component| component.get(key))
        {
            all.insert(format!("{}.{key}", role.name()), value);
        }
    }
    serde_json::to_string(&all).expect("plain data can be written")
}

/// A master's answer to `/flags`.
#[derive(Deserialize)]
pub(super) struct MasterFlags {
    flags: BTreeMap<String, String>,
}

/// The settings that [`describe`] has written.
pub(super) fn of_description(text: &str) -> Shared {
    let flags = BTreeMap::from([(FLAG.to_owned(), text.to_owned())]);
    MasterFlags { flags }.shared()
}

impl MasterFlags {
    /// The settings of this master's cluster.
    pub(super) fn shared(&self) -> Shared {
        let described: BTreeMap<String, String> = self
            .flags
            .get(FLAG)
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let mut shared = Shared::new();
        for &(role, key) in SHARED {
            let value = match described.get(&format!("{}.{key}", role.name())) {
                Some(value) => value,
                // Fall back to the master's own flags: its timeouts may have been set on the
                // command line or in the environment, instead of in `node.toml`.
                None => match self.flags.get(key) {
                    Some(value) if role == Role::Master && !is_default(key, value) => value,
                    _ => continue,
                },
            };
            match config::check(&role.command(), key, value) {
                Ok(()) => drop(shared.insert((role, key.to_owned()), value.clone())),
                Err(why) => report(format_args!("a setting of the cluster is left out: {why}")),
            }
        }
        shared
    }
}

/// Whether `value` is the default of this master flag, so that `node.toml` needs no line for it.
fn is_default(key: &str, value: &str) -> bool {
    let defaults = leading::Config::default();
    match key {
        "agent_ping_timeout" => duration::parse(value) == Ok(defaults.agent_ping_timeout),
        "agent_reregister_timeout" => {
            duration::parse(value) == Ok(defaults.agent_reregister_timeout)
        }
        "offer_timeout" => duration::parse(value).ok() == defaults.offer_timeout,
        "hold_timeout" => duration::parse(value).ok() == defaults.hold_timeout,
        "max_agent_ping_timeouts" => value.parse() == Ok(defaults.max_agent_ping_timeouts),
        "agent_failover_timeout" => value == "auto",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_master_without_node_toml_passes_on_only_the_timeouts_that_it_was_given() {
        let answer = json!({ "flags": {
            "agent_ping_timeout": "3secs",
            "max_agent_ping_timeouts": "9",
            "agent_reregister_timeout": "10mins",
        } });
        let flags: MasterFlags = serde_json::from_value(answer).unwrap();
        let key = (Role::Master, String::from("max_agent_ping_timeouts"));
        assert_eq!(flags.shared(), Shared::from([(key, String::from("9"))]));
    }
}
