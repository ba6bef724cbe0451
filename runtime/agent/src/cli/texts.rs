//! Formats an agent's flags as Mesos agents report them to tools.

use super::Flags;
use crate::container::isolation::Isolator;
use crate::container::settings::Settings;
use clap::ValueEnum;
use std::collections::BTreeMap;
use tepui_mesos::duration;

/// Flags of Mesos' agents that Tepui does not have. Their values describe how Tepui behaves.
const FIXED: [(&str, &str); 8] = [
    ("authenticate_http_readonly", "false"),
    ("authenticate_http_readwrite", "false"),
    ("containerizers", "mesos"),
    ("http_command_executor", "false"),
    ("http_executor_domain_sockets", "false"),
    ("strict", "true"),
    ("switch_user", "true"),
    ("quiet", "false"),
];

impl Flags {
    /// All flags with their values, by the names that they have in Mesos.
    pub(super) fn as_text(&self, settings: &Settings) -> BTreeMap<String, String> {
        let isolation = &settings.isolation;
        let config = self.config();
        let log_dir = self.logging.log_dir.as_ref();
        let launcher = match isolation.has(Isolator::PidNamespace) {
            true => "linux",
            false => "posix",
        };
        let missing = isolation.explain_missing();
        let quota = self.isolation.cgroups_enable_cfs.to_string();
        let users = self.isolation.task_users.to_possible_value();
        let users = users.map(|users| users.get_name().to_owned());
        let texts = [
            ("cgroups_enable_cfs", Some(quota)),
            ("cgroups_root", Some(self.isolation.cgroups_root.clone())),
            ("isolation", Some(isolation.names())),
            ("launcher", Some(launcher.to_owned())),
            (
                "no_isolation",
                Some(missing).filter(|text| !text.is_empty()),
            ),
            ("task_users", users),
            (
                "advertise_port",
                self.listen.advertise_port.map(|port| port.to_string()),
            ),
            (
                "advertise_ip",
                self.listen.advertise_ip.map(|ip| ip.to_string()),
            ),
            ("attributes", Some(self.attributes.clone())),
            ("default_role", Some(self.default_role.to_string())),
            ("hostname", Some(self.listen.host_name())),
            ("ip", Some(self.listen.ip.to_string())),
            ("log_dir", log_dir.map(|path| path.display().to_string())),
            ("logging_level", Some(self.logging.logging_level.clone())),
            ("master", Some(self.master.addresses().join(","))),
            ("port", Some(self.port.to_string())),
            ("resources", Some(self.resources.clone())),
            ("work_dir", Some(self.work_dir.display().to_string())),
        ];
        let registration = config.executor_registration_timeout;
        let reregistration = config.executor_reregistration_timeout;
        let durations = [
            ("executor_registration_timeout", registration),
            ("executor_reregistration_timeout", reregistration),
            (
                "executor_shutdown_grace_period",
                config.executor_shutdown_grace,
            ),
            (
                "container_disk_watch_interval",
                self.isolation.container_disk_watch_interval,
            ),
            ("recovery_timeout", self.recovery_timeout),
            ("registration_backoff_factor", config.registration_backoff),
            ("http_heartbeat_interval", self.http_heartbeat_interval),
        ];
        let durations = durations.map(|(name, value)| (name, duration::format(value)));
        let texts = texts
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        let fixed = FIXED.map(|(name, value)| (name, value.to_owned()));
        let of_fetcher = self.fetcher.texts(&settings.fetcher);
        let all = texts
            .chain(durations)
            .chain(fixed)
            .chain(of_fetcher)
            .chain(self.disk.texts())
            .chain(self.recovery.texts())
            .chain(self.oversubscription.texts());
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }
}
