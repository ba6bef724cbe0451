//! Flags of Marathon and Chronos that are accepted, so that existing command lines work, but have
//! no effect.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use tepui_process::cli::report;

/// Groups of ignored flags, each with the reason why they are not needed.
const UNNEEDED: [(&[&str], &str); 5] = [
    (
        &[
            "zk",
            "zk_hosts",
            "zk_path",
            "zk_auth",
            "zk_timeout",
            "zk_session_timeout",
            "zk_connection_timeout",
            "zk_max_node_size",
            "zk_compression",
            "disable_zk_compression",
            "ha",
            "leader_max_idle_time",
        ],
        "the masters store the state and elect the leader",
    ),
    (
        &[
            "cassandra_contact_points",
            "cassandra_port",
            "cassandra_keyspace",
        ],
        "the masters store the history of runs",
    ),
    (
        &[
            "checkpoint",
            "mesos_checkpoint",
            "revive_offers_for_new_jobs",
            "event_subscriber",
        ],
        "this is always enabled",
    ),
    (
        &[
            "decline_offer_duration",
            "min_revive_offers_interval",
            "max_tasks_per_offer",
            "reconciliation_initial_delay",
            "reconciliation_interval",
        ],
        "the scheduler decides itself when it uses offers and asks about tasks",
    ),
    (
        &["schedule_horizon"],
        "each run starts at its scheduled time",
    ),
];

/// The ignored flags that the user passed, each with the reason why it is not needed.
#[derive(Clone, Debug, Default)]
pub struct Unneeded(Vec<(&'static str, &'static str)>);

fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    let groups = UNNEEDED.into_iter();
    groups.flat_map(|(names, why)| names.iter().map(move |name| (*name, why)))
}

impl Unneeded {
    /// Prints a note for each flag.
    pub(super) fn report(&self) {
        for (name, why) in &self.0 {
            report(format_args!("--{name} is not needed: {why}"));
        }
    }
}

impl FromArgMatches for Unneeded {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Unneeded, clap::Error> {
        let given = all().filter(|(name, _)| matches.contains_id(name));
        Ok(Unneeded(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Unneeded::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Unneeded {
    fn augment_args(command: Command) -> Command {
        command.args(all().map(|(name, _)| Arg::new(name).long(name).num_args(0..=1).hide(true)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Unneeded::augment_args(command)
    }
}
