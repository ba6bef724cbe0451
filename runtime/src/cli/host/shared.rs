//! The settings that should be the same on all master hosts of a cluster. `tepui init` writes them
//! to `node.toml`, and `tepui join` copies them from the master that it joins.

use super::config::{self, NodeConfig, Role};
use serde::Deserialize;
use std::collections::BTreeMap;
use tepui_core::master::leading;
use tepui_mesos::duration;
use tepui_process::cli::report;

/// What `tepui init` sets. Clusters that were created without one of these settings keep the flag's
/// default.
const NEW_CLUSTER: &[(Role, &str, &str)] = &[
    (Role::Master, "agent_ping_timeout", "3secs"),
    (Role::Master, "mass_failure_timeout", "10mins"),
    (Role::Master, "secret_history", "5"),
    (Role::Master, "offer_timeout", "30secs"),
    (Role::Master, "hold_timeout", "5mins"),
    // The order with the fewest failed launches in `reports/published/planner.md`.
    (Role::Master, "agent_order", "gpupacking"),
    (Role::Service, "reclaim_volumes", "false"),
    (Role::Service, "require_balance_permission", "true"),
    (Role::Service, "defaults", "0.4"),
    (Role::Cron, "mesos_role", "batch"),
    (Role::Cron, "defaults", "0.4"),
];

/// Flags that a joining host copies from the cluster, in addition to those listed above.
const ALSO_SHARED: &[(Role, &str)] = &[
    (Role::Master, "max_agent_ping_timeouts"),
    (Role::Master, "agent_reregister_timeout"),
    (Role::Master, "agent_failover_timeout"),
    (Role::Service, "mesos_role"),
    (Role::Service, "keep_volumes"),
    (Role::Service, "publishable_ports"),
    (Role::Service, "volume_limits"),
];

/// The master's flag through which it publishes the result of [`describe`].
pub(super) const FLAG: &str = "cluster_settings";

/// The values of the flags that all hosts of a cluster share, by component and flag name.
pub(super) type Shared = BTreeMap<(Role, String), String>;

fn keys() -> impl Iterator<Item = (Role, &'static str)> {
    let set_by_init = NEW_CLUSTER.iter().map(|&(role, key, _)| (role, key));
    set_by_init.chain(ALSO_SHARED.iter().copied())
}

pub(super) fn of_new_cluster() -> Shared {
    let all = NEW_CLUSTER.iter();
    all.map(|&(role, key, value)| ((role, key.to_owned()), value.to_owned()))
        .collect()
}

/// The flags that set `keys` of a component as in a new cluster, for `tepui local`. A key is left
/// out if one of its variables is set, because a flag would override the variable.
pub(in crate::cli) fn flags_of_new_cluster(role: Role, keys: &[&str]) -> Vec<String> {
    let mut flags = Vec::new();
    for (own, key, value) in NEW_CLUSTER {
        let name = key.to_ascii_uppercase();
        let is_set = |prefix: &&str| std::env::var_os(format!("{prefix}_{name}")).is_some();
        let has_variable = ["TEPUI", "MESOS", "CHRONOS"].iter().any(is_set);
        if *own == role && keys.contains(key) && !has_variable {
            flags.push(format!("--{key}={value}"));
        }
    }
    flags
}

/// The shared settings of a host, as a JSON object with keys such as `service.mesos_role`.
pub(super) fn describe(config: &NodeConfig) -> String {
    let mut all = BTreeMap::new();
    for (role, key) in keys() {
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
        for (role, key) in keys() {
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
    fn the_settings_of_a_new_cluster_are_valid_flags() {
        for ((role, key), value) in of_new_cluster() {
            assert_eq!(config::check(&role.command(), &key, &value), Ok(()));
        }
    }

    #[test]
    fn a_master_of_an_earlier_release_passes_on_only_the_timeouts_that_it_was_given() {
        let answer = json!({ "flags": {
            "agent_ping_timeout": "15secs",
            "max_agent_ping_timeouts": "9",
            "agent_reregister_timeout": "10mins",
        } });
        let flags: MasterFlags = serde_json::from_value(answer).unwrap();
        let key = (Role::Master, String::from("max_agent_ping_timeouts"));
        assert_eq!(flags.shared(), Shared::from([(key, String::from("9"))]));
    }
}
