//! A master's flags, in the format in which Mesos' masters show them to tools. The list has Tepui's
//! own flags, and the flags of Mesos for which Tepui has a fixed behavior.

use super::Flags;
use crate::http::operator::events::LISTENERS_MAX;
use std::collections::BTreeMap;
use tepui_core::allocator::Options;
use tepui_core_master::Config;
use tepui_mesos::duration;

/// Flags of the Mesos master that cannot be set in Tepui, each with the fixed value that describes
/// how Tepui behaves.
const ALWAYS: [(&str, &str); 27] = [
    ("allocator", "hierarchical"),
    ("authenticate_agents", "false"),
    ("authenticate_frameworks", "false"),
    ("authenticate_http_frameworks", "false"),
    ("authenticate_http_readonly", "false"),
    ("authenticate_http_readwrite", "false"),
    ("filter_gpu_resources", "true"),
    ("framework_sorter", "drf"),
    // With one of these flags, the process only prints something and exits. So a running master
    // never has them.
    ("help", "false"),
    ("version", "false"),
    // Tepui never looks up the host's name in DNS.
    ("hostname_lookup", "false"),
    // Only programs that link Mesos' driver use this flag.
    ("initialize_driver_logging", "true"),
    ("log_auto_initialize", "true"),
    // Tepui buffers log lines for a few milliseconds at most.
    ("logbufsecs", "0"),
    ("memory_profiling", "false"),
    ("quiet", "false"),
    ("registry", "replicated_log"),
    // An agent may register again even if its entry has been removed from the registry.
    ("registry_strict", "false"),
    ("require_agent_domain", "false"),
    ("role_sorter", "drf"),
    ("root_submissions", "true"),
    // In Mesos, these flags select authentication and authorization modules. Tepui has no such
    // modules: a secure cluster authenticates without them.
    ("authenticators", "none"),
    ("http_authenticators", "none"),
    ("authorizers", "none"),
    ("authentication_v0_timeout", "15secs"),
    // These limits are for Mesos' regex library. Tepui uses another one, with a fixed limit.
    ("offer_constraints_re2_max_mem", "0B"),
    ("offer_constraints_re2_max_program_size", "0"),
];

/// Returns the name and the value, as text, of each of the master's flags.
pub(super) fn of(flags: &Flags, config: &Config) -> BTreeMap<String, String> {
    let mut all = given(flags);
    let always = ALWAYS.iter();
    all.extend(always.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    all.extend(
        configured(config)
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value)),
    );
    all
}

/// The flags of this process that are not part of the master's `Config`, each with its given or
/// default value.
fn given(flags: &Flags) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let mut set = |name: &str, value: String| all.insert(name.to_owned(), value);
    set("ip", flags.listen.ip.to_string());
    set("port", flags.port.to_string());
    set("hostname", flags.listen.host_name());
    set("work_dir", flags.work_dir.display().to_string());
    set(
        "quorum",
        tepui_core::ballot::quorum(flags.masters.len()).to_string(),
    );
    let level = flags.logging.logging_level.to_ascii_uppercase();
    set("logging_level", level);
    let per_framework = flags.publish_per_framework_metrics;
    set("publish_per_framework_metrics", per_framework.to_string());
    let listeners = LISTENERS_MAX.to_string();
    set("max_operator_event_stream_subscribers", listeners);
    #[cfg(feature = "zookeeper")]
    {
        let timeout = duration::format(flags.zk_session_timeout);
        set("zk_session_timeout", timeout);
    }
    if let Some(ip) = flags.listen.advertise_ip {
        set("advertise_ip", ip.to_string());
    }
    if let Some(order) = flags.agent_order {
        set("agent_order", order.to_string());
    }
    if let Some(port) = flags.listen.advertise_port {
        set("advertise_port", port.to_string());
    }
    if let Some(directory) = &flags.logging.log_dir {
        set("log_dir", directory.display().to_string());
    }
    if let Some(file) = &flags.whitelist {
        set("whitelist", file.display().to_string());
    }
    if flags.drivers.libprocess {
        set("libprocess", String::from("true"));
        let networks = flags.drivers.libprocess_networks.join(",");
        set("libprocess_networks", networks);
    }
    if let Some(directory) = &flags.webui_dir {
        set("webui_dir", directory.display().to_string());
    }
    for (name, time) in flags.tuning.elections() {
        set(name, duration::format(time));
    }
    for (name, value) in flags.waits.given() {
        set(name, value);
    }
    if let Some(settings) = &flags.cluster_settings {
        set("cluster_settings", settings.clone());
    }
    if !flags.cluster.is_empty() {
        set("cluster", flags.cluster.clone());
    }
    all
}

/// Mesos' flags whose values come from the master's configuration or the allocator's defaults, even
/// if Tepui has no such flag.
fn configured(config: &Config) -> Vec<(&'static str, String)> {
    let leading = &config.leading;
    let registry = &config.registry;
    let time = duration::format;
    let percent = f64::from(leading.quota_recovery_agents_percent);
    let removal_limit = leading.recovery_agent_removal_limit_percent;
    let mut all = vec![
        ("agent_ping_timeout", time(leading.agent_ping_timeout)),
        (
            "agent_reregister_timeout",
            time(leading.agent_reregister_timeout),
        ),
        ("allocation_interval", time(leading.allocation_interval)),
        (
            "allocator_agent_recovery_factor",
            (percent / 1e2).to_string(),
        ),
        (
            "allocator_recovery_timeout",
            time(leading.quota_recovery_timeout),
        ),
        (
            "max_agent_ping_timeouts",
            leading.max_agent_ping_timeouts.to_string(),
        ),
        (
            "max_completed_frameworks",
            leading.max_completed_frameworks.to_string(),
        ),
        (
            "max_completed_tasks_per_framework",
            leading.max_completed_tasks_per_framework.to_string(),
        ),
        (
            "max_unreachable_tasks_per_framework",
            leading.max_unreachable_tasks_per_framework.to_string(),
        ),
        ("min_allocatable_resources", min_allocatable()),
        ("recovery_agent_removal_limit", format!("{removal_limit}%")),
        ("registry_store_timeout", time(registry.store_timeout)),
        ("registry_gc_interval", time(registry.gc_interval)),
        ("registry_max_agent_age", time(registry.gc_age_max)),
        (
            "registry_max_agent_count",
            registry.gc_count_max.to_string(),
        ),
        // A new leader does not fetch the registry: it has the whole registry as soon as it has
        // stored its first log record. So report the timeout for storing that record.
        ("registry_fetch_timeout", time(registry.store_timeout)),
    ];
    if let Some(timeout) = leading.offer_timeout {
        all.push(("offer_timeout", time(timeout)));
    }
    if let Some(timeout) = leading.hold_timeout {
        all.push(("hold_timeout", time(timeout)));
    }
    if let Some(limit) = &leading.agent_removal_rate_limit {
        let rate = format!("{}/{}", limit.permits, time(limit.per));
        all.push(("agent_removal_rate_limit", rate));
    }
    all
}

/// The smallest amounts that are offered, as Mesos writes them.
fn min_allocatable() -> String {
    let options = Options::default();
    let choices = options.min_allocatable.iter().map(|least| {
        let amounts = least
            .iter()
            .map(|(name, milli)| format!("{name}:{}", milli as f64 / 1e3));
        amounts.collect::<Vec<_>>().join(";")
    });
    choices.collect::<Vec<_>>().join("|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_written_as_mesos_does() {
        assert_eq!(min_allocatable(), "cpus:0.01|mem:32");
    }
}
