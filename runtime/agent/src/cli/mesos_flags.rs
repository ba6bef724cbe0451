//! Mesos agent flags that have no effect in Tepui.
//!
//! Harmless flags are accepted with a warning, so that existing command lines keep working. A flag
//! is rejected, with a reason, if ignoring it would change how tasks run or weaken their isolation.

use Rule::{Ignored, Only, Refused, Switch};
use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

/// How the agent treats a Mesos flag that has no effect in Tepui: which values it accepts, if any.
#[derive(Clone, Copy, Debug)]
enum Rule {
    /// Any value is accepted.
    Ignored,
    /// A boolean flag for which both true and false are accepted.
    Switch,
    /// A boolean flag for which only this value is accepted.
    Only(bool),
    /// Any value is refused.
    Refused,
}

/// Each entry has a rule, the names of the flags that it applies to, and a description of what the
/// agent does instead.
const RULES: &[(Rule, &str, &str)] = &[
    (
        Ignored,
        "launcher launcher_dir cgroups_hierarchy cgroups_destroy_timeout \
         systemd_runtime_directory",
        "the agent detects the host's isolation features, and uses all of them",
    ),
    (Ignored, "docker", "the agent connects to --docker_socket"),
    (
        Ignored,
        "docker_remove_delay",
        "containers are removed when they end, and their output is in the sandbox",
    ),
    (
        Ignored,
        "docker_stop_timeout",
        "use the kill_policy of tasks",
    ),
    (
        Ignored,
        "docker_mesos_image",
        "tasks in Docker Engine have no executor process",
    ),
    (
        Ignored,
        "appc_simple_discovery_uri_prefix appc_store_dir authenticatee \
         authentication_backoff_factor authentication_timeout_max authentication_timeout_min \
         container_ports_isolated_range container_ports_watch_interval \
         docker_volume_checkpoint_dir perf_duration perf_events perf_interval xfs_project_range",
        "it configures a part of Mesos that this agent does not have",
    ),
    (
        Ignored,
        "executor_reregistration_retry_interval max_completed_executors_per_framework \
         registration_backoff_factor zk_session_timeout",
        "the agent uses its own value",
    ),
    (
        Switch,
        "cgroups_limit_swap",
        "containers never use swap space",
    ),
    (
        Switch,
        "enforce_container_disk_quota",
        "disk usage is limited, unless --no_isolation=disk is given",
    ),
    (
        Switch,
        "switch_user",
        "an agent that is root runs each task as the user that it names (see --task_users), and \
         any other agent runs all tasks as its own user",
    ),
    (
        Switch,
        "hostname_lookup",
        "the name is --hostname, or else the advertised address",
    ),
    (Switch, "quiet", "use --logging_level"),
    (
        Switch,
        "revocable_cpu_low_priority strict",
        "the agent always behaves as if it were true",
    ),
    (
        Switch,
        "cgroups_cpu_enable_pids_and_tids_count check_agent_port_range_only \
         gc_non_executor_container_sandboxes http_command_executor memory_profiling \
         network_cni_metrics network_cni_root_dir_persist systemd_enable_support",
        "the agent has no such setting",
    ),
    (
        Only(true),
        "docker_kill_orphans",
        "the agent always removes its own containers if they belong to no task",
    ),
    (
        Only(false),
        "disallow_sharing_agent_ipc_namespace disallow_sharing_agent_pid_namespace",
        "use --task_users=ordinary, with which tasks cannot share these namespaces",
    ),
    (
        Only(false),
        "enforce_container_ports",
        "ports are not watched: give tasks networks of their own",
    ),
    (
        Only(false),
        "authenticate_http_executors authenticate_http_readonly authenticate_http_readwrite",
        "a secure cluster authenticates all callers and executors: see `tepui security --help`",
    ),
    (
        Refused,
        "acls authorizer credential firewall_rules http_authenticators http_credentials \
         jwt_secret_key",
        "a secure cluster authenticates all callers and executors: see `tepui security --help`",
    ),
    (
        Refused,
        "bounding_capabilities effective_capabilities",
        "set the capabilities in linux_info of each task; --task_users decides what it may \
         request",
    ),
    (
        Refused,
        "seccomp_profile_name",
        "the default filter is built in: name another one of --seccomp_config_dir in linux_info \
         of each task",
    ),
    (
        Refused,
        "default_container_info default_container_shm_size",
        "set this in the container of each task",
    ),
    (
        Refused,
        "host_path_volume_force_creation",
        "create the directories, and allow them by --host_path_volumes",
    ),
    (
        Refused,
        "container_logger",
        "the agent rotates output itself: see --output_file_size and --output_old_files",
    ),
    (
        Refused,
        "hooks master_detector modules modules_dir secret_resolver",
        "modules cannot be loaded: output is in the sandbox, and secrets are in --secrets_dir",
    ),
    (
        Refused,
        "csi_plugin_config_dir disk_profile_adaptor resource_provider_config_dir",
        "there are no resource providers: mount the disks, and list them in --resources",
    ),
    (
        Refused,
        "ip6 ip6_discovery_command ip_discovery_command",
        "give the address to --ip",
    ),
];

/// The Mesos isolators that the agent implements wherever the host supports them.
const BUILT_IN: &str = "cgroups/all cgroups/cpu cgroups/devices cgroups/mem cgroups/pids disk/du \
    docker/runtime environment_secret filesystem/linux filesystem/posix gpu/nvidia \
    linux/capabilities linux/devices linux/nnp linux/seccomp namespaces/ipc namespaces/pid \
    network/cni posix/cpu posix/disk posix/mem posix/rlimits volume/host_path volume/sandbox_path \
    volume/secret";

/// The Mesos isolators that the agent does not implement.
const ABSENT: &str = "appc/runtime cgroups/blkio cgroups/cpuset cgroups/hugetlb cgroups/io \
    cgroups/net_cls cgroups/net_prio cgroups/perf_event disk/xfs docker/volume filesystem/shared \
    network/port_mapping network/ports volume/csi volume/image";

/// The unsupported Mesos flags that were given. Their values are not stored, because they may be
/// secret.
#[derive(Clone, Debug)]
pub(crate) struct MesosFlags {
    /// For each flag: its name, whether it is accepted, and a description of what the agent does
    /// instead.
    given: Vec<(&'static str, bool, &'static str)>,
    isolation: String,
}

fn flags() -> impl Iterator<Item = (Rule, &'static str, &'static str)> {
    let rules = RULES.iter();
    rules.flat_map(|&(rule, names, why)| names.split(' ').map(move |name| (rule, name, why)))
}

fn argument(name: &'static str) -> Arg {
    let variable = format!("TEPUI_{}", name.to_ascii_uppercase());
    Arg::new(name).long(name).env(variable).hide(true)
}

impl Args for MesosFlags {
    fn augment_args(command: Command) -> Command {
        let command = command.arg(argument("isolation"));
        flags().fold(command, |command, (rule, name, _)| match rule {
            Ignored | Refused => command.arg(argument(name)),
            Switch | Only(_) => {
                let switch = argument(name)
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true")
                    .value_parser(BoolishValueParser::new());
                let negated = Arg::new(format!("no-{name}")).long(format!("no-{name}"));
                command.args([switch, negated.action(ArgAction::SetTrue).hide(true)])
            }
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        MesosFlags::augment_args(command)
    }
}

impl FromArgMatches for MesosFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<MesosFlags, Error> {
        let switch = |name: &str| match matches.get_flag(&format!("no-{name}")) {
            true => Some(false),
            false => matches.get_one::<bool>(name).copied(),
        };
        let given = flags().filter_map(|(rule, name, why)| {
            let is_accepted = match rule {
                Ignored => matches.contains_id(name).then_some(true),
                Switch => switch(name).map(|_| true),
                Only(accepted) => switch(name).map(|value| value == accepted),
                Refused => matches.contains_id(name).then_some(false),
            };
            Some((name, is_accepted?, why))
        });
        let isolation = matches.get_one::<String>("isolation");
        Ok(MesosFlags {
            given: given.collect(),
            isolation: isolation.cloned().unwrap_or_default(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = MesosFlags::from_arg_matches(matches)?;
        Ok(())
    }
}

impl MesosFlags {
    /// Returns the warnings to log.
    ///
    /// # Errors
    /// The error lists all flags that are refused.
    pub(super) fn check(&self) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        let mut refusals = Vec::new();
        for (name, is_accepted, why) in &self.given {
            match is_accepted {
                true => warnings.push(format!("--{name} has no effect: {why}")),
                false => refusals.push(format!(
                    "--{name} is not supported, remove it or its variable: {why}"
                )),
            }
        }
        let isolators = self.isolation.split(',').map(str::trim);
        for isolator in isolators.filter(|isolator| !isolator.is_empty()) {
            let is_in = |names: &str| names.split(' ').any(|name| name == isolator);
            if is_in(ABSENT) {
                warnings.push(format!(
                    "--isolation: this agent has no {isolator}, and tasks run without it"
                ));
            } else if !is_in(BUILT_IN) {
                refusals.push(format!(
                    "--isolation: '{isolator}' is unknown, remove it: all protections that the \
                     host allows are on"
                ));
            }
        }
        match refusals.is_empty() {
            true => Ok(warnings),
            false => Err(refusals.join("\n")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Flags;
    use super::*;

    fn check(flags: &str) -> Result<Vec<String>, String> {
        let words = "agent --master=a:1 --work_dir=/w".split(' ');
        let command = Flags::augment_args(Command::new("agent"));
        let matches = command.try_get_matches_from(words.chain(flags.split(' ')));
        let flags = Flags::from_arg_matches(&matches.unwrap()).unwrap();
        flags.of_mesos.check()
    }

    #[test]
    fn harmless_flags_are_accepted_with_a_warning() {
        for (flag, text) in [
            ("--docker=/usr/bin/docker", "--docker_socket"),
            ("--no-switch_user", "--switch_user has no effect"),
            ("--switch_user=0", "--switch_user has no effect"),
            ("--docker_kill_orphans", "always removes"),
            ("--no-enforce_container_ports", "not watched"),
            ("--isolation=cgroups/mem,network/ports", "no network/ports"),
        ] {
            let warnings = check(flag).unwrap();
            assert!(warnings.len() == 1 && warnings[0].contains(text), "{flag}");
        }
        let silent = "--isolation=posix/cpu --no-cgroups_enable_cfs";
        assert_eq!(check(silent), Ok(Vec::new()));
    }

    #[test]
    fn all_other_flags_are_refused_at_once() {
        let flags = "--credential=hidden --enforce_container_ports --no-docker_kill_orphans \
                     --isolation=bogus";
        let why = check(flags).unwrap_err();
        assert_eq!(why.lines().count(), 4, "{why}");
        assert!(why.contains("'bogus'") && !why.contains("hidden"), "{why}");
    }
}
