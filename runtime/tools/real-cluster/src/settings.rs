//! Turns the configurations of simulated masters and agents into the flags of real ones.

use serde_json::{Value, json};
use tepui_core::agent;
use tepui_core_master as master;
use tepui_sim::machine::Spec;
use tepui_sim::scenario::{Apps, apply};

/// The path of each setting in a scenario, and its flag if that has a different name.
const FLAGS: [(&str, &str); 19] = [
    ("master.log.heartbeat_interval", "log_heartbeat_interval"),
    ("master.log.lease_timeout", "log_lease_timeout"),
    ("master.log.election_timeout_min", "log_election_timeout"),
    ("master.registry.gc_interval", "registry_gc_interval"),
    ("master.registry.gc_age_max", "registry_max_agent_age"),
    ("master.registry.gc_count_max", "registry_max_agent_count"),
    ("master.leading.agent_ping_timeout", ""),
    ("master.leading.max_agent_ping_timeouts", ""),
    ("master.leading.agent_reregister_timeout", ""),
    ("master.leading.agent_failover_timeout", ""),
    ("master.leading.mass_failure_timeout", ""),
    ("master.leading.allocation_interval", ""),
    ("master.leading.agent_order", ""),
    ("master.leading.offer_timeout", ""),
    ("master.leading.hold_timeout", ""),
    ("master.leading.max_unreachable_tasks_per_framework", ""),
    ("agent.executor_registration_timeout", ""),
    ("agent.executor_reregistration_timeout", ""),
    (
        "agent.executor_shutdown_grace",
        "executor_shutdown_grace_period",
    ),
];

/// The flags of one node.
#[derive(Default)]
pub(crate) struct NodeFlags {
    pub flags: Vec<String>,
    /// Settings that differ from the default, and that no flag sets.
    pub without_flag: Vec<String>,
}

pub(crate) fn flags(spec: &Spec) -> NodeFlags {
    let mut found = NodeFlags::default();
    match spec {
        Spec::Master(config) => {
            let masters = config.log.bootstrap.masters().to_vec();
            let mut base = master::Config::new(config.log.me, masters)
                .expect("the simulator has used the same list");
            // A real master derives the maximum election timeout from the flag for the minimum.
            base.log.election_timeout_max = 2 * config.log.election_timeout_min;
            found.compare("master", &json!(config), &json!(base));
        }
        Spec::Agent(spec) => {
            let base = agent::Config {
                masters: spec.config.masters.clone(),
                ..agent::Config::default()
            };
            found.compare("agent", &json!(spec.config), &json!(base));
            let mut resources = spec.info.resources.to_string();
            for none in ["cpus:0", "mem:0", "disk:0", "gpus:0", "ports:[]"] {
                // Resources that the simulated agent lacks must be listed explicitly, because a
                // real agent would otherwise offer the host's amounts.
                let mut listed = spec.info.resources.iter();
                if !listed.any(|item| none.split(':').next() == Some(item.name())) {
                    resources.push_str(&format!(";{none}"));
                }
            }
            found.flags.extend([
                format!("--resources={}", resources.trim_start_matches(';')),
                format!("--attributes={}", spec.info.attributes),
                format!("--hostname={}", spec.info.hostname),
            ]);
        }
        _ => {}
    }
    found
}

/// The flags of `tepui service`.
pub(crate) fn of_apps(apps: &Apps) -> Vec<String> {
    let unset = json!({ "min_uptime": null, "drain": null, "launch_timeout": null });
    let given = apply(&unset, &apps.settings).expect("the simulator has the same three");
    let mut flags = vec![
        format!("--framework_name={}", apps.name),
        format!("--mesos_role={}", apps.role),
    ];
    for (name, value) in given.as_object().into_iter().flatten() {
        if let (Some(secs), Some(nanos)) = (value["secs"].as_u64(), value["nanos"].as_u64()) {
            let flag = name.replace("drain", "drain_time");
            let millis = secs * 1_000 + nanos / 1_000_000;
            flags.push(format!("--task_{flag}={millis}"));
        }
    }
    flags
}

impl NodeFlags {
    fn compare(&mut self, path: &str, given: &Value, base: &Value) {
        if let Some((_, flag)) = FLAGS.iter().find(|(setting, _)| *setting == path) {
            let own_name = path.rsplit('.').next().filter(|_| flag.is_empty());
            // Pass the value even if it is the simulator's default, because a real master's
            // defaults differ: its election timeouts are longer.
            let value = match (given["secs"].as_u64(), given["nanos"].as_u64(), given) {
                (Some(secs), Some(nanos), _) => format!("{secs}.{nanos:09}secs"),
                (.., Value::Null) => String::from("none"),
                (.., Value::String(text)) => text.clone(),
                (.., number) => number.to_string(),
            };
            let flag = own_name.unwrap_or(flag);
            return self.flags.push(format!("--{flag}={value}"));
        }
        match given.as_object() {
            Some(fields) if !fields.contains_key("secs") && base.is_object() => {
                for (name, field) in fields {
                    self.compare(&format!("{path}.{name}"), field, &base[name]);
                }
            }
            _ if given == base => {}
            _ if path.ends_with("election_timeout_max") => {
                let why = "it must be twice election_timeout_min";
                self.without_flag.push(format!("cluster.{path}: {why}"));
            }
            _ => (self.without_flag).push(format!("cluster.{path}: no flag sets it")),
        }
    }
}
