//! Faults that happen at random.

use super::Target;
use crate::units::{Chance, Span};
use serde::Deserialize;

/// The keys of `random` that are operator requests.
pub const REQUESTS: &[&str] = &[
    "drain",
    "deactivate",
    "mark_gone",
    "maintenance",
    "quota",
    "weight",
    "preemptible",
    "reserve",
    "revoke_host",
    "delete_token",
];

/// The keys of `random` that affect schedulers, executors and clocks.
pub const LIVES: &[&str] = &[
    "crash_scheduler",
    "crash_executor",
    "forget",
    "scale",
    "teardown",
    "drift",
];

/// The random faults of a scenario. Each kind of fault has its own rate; a kind without one never
/// happens.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Random {
    /// When random faults start. The default is the start of the run.
    pub from: Option<Span>,
    /// When random faults stop. The default is the time at which all faults are healed.
    pub until: Option<Span>,
    /// The probability that each kind of fault is enabled in a run. It is drawn separately for each
    /// kind and seed. If absent, all kinds are always enabled. Enabling only some kinds finds more
    /// bugs: some faults hide bugs that other faults would reveal, and runs with fewer kinds are
    /// faster.
    pub mix: Option<Chance>,
    /// The probability that a run has any random faults. The default is all runs. Some invariants
    /// are checked only in runs without faults. Operators' requests, `hoard` and `reclaim` happen
    /// in these runs too.
    pub share: Option<Chance>,
    /// Processes are killed with SIGKILL, and started again some time later.
    pub crash: Option<Rate>,
    /// Hosts lose power, and boot again some time later.
    pub power_cut: Option<Rate>,
    /// A process is killed and its disk is lost. A master is affected only while all other masters
    /// are able to vote.
    pub wipe: Option<Rate>,
    /// Processes are stopped with SIGSTOP, and continue some time later.
    pub pause: Option<Rate>,
    /// Some nodes are cut off from all others, in both directions.
    pub isolate: Option<Rate>,
    /// Some nodes are cut off from all others, in one direction only.
    pub one_way: Option<Rate>,
    /// The masters are split into two halves that cannot reach each other.
    pub halves: Option<Rate>,
    /// The leader is cut off. Each new leader is cut off in turn as soon as it starts to write, and
    /// the previous leader is reconnected.
    pub relay: Option<Rate>,
    /// Messages from and to some nodes become slow.
    pub clog: Option<Rate>,
    /// All connections of some nodes are reset.
    pub reset: Option<Rate>,
    /// A disk has no space left.
    pub disk_full: Option<Rate>,
    /// A sync fails.
    pub fail_sync: Option<Rate>,
    /// A disk is slow.
    pub slow_disk: Option<Rate>,
    /// Hosts lose power, and boot again some time later. The write that was in progress may be only
    /// partly on the disk.
    pub torn: Option<Rate>,
    /// A record on a disk is corrupted. A master is affected only while all other masters are able
    /// to vote.
    pub rot: Option<Rate>,
    /// A journal is truncated. A master is affected only while all other masters are able to vote.
    pub cut: Option<Rate>,
    /// A disk is replaced by an older copy. The node detects this by the journal's mark, a count of
    /// durable records that is stored elsewhere. A master is affected only while all other masters
    /// are able to vote.
    pub old_copy: Option<Rate>,
    /// Records are corrupted on two masters at the same time, while all masters are able to vote.
    /// None of these records holds a vote that is still needed, and each lost value is intact on
    /// the other master.
    pub rot_two: Option<Rate>,
    /// Wall clocks jump forward or back.
    pub clock_jump: Option<Rate>,
    /// A tenth of the datagrams between masters is lost.
    pub lossy: Option<Rate>,
    /// Masters are added, removed and replaced.
    pub masters: Option<Rate>,
    /// Operators drain agents, and reactivate them some time later.
    pub drain: Option<Rate>,
    /// Operators deactivate agents, and reactivate them some time later.
    pub deactivate: Option<Rate>,
    /// Operators mark agents as permanently gone.
    pub mark_gone: Option<Rate>,
    /// Operators take machines down for maintenance, and up again some time later.
    pub maintenance: Option<Rate>,
    /// Operators set the quota of some role, and remove it some time later.
    pub quota: Option<Rate>,
    /// Operators set the weight of some role.
    pub weight: Option<Rate>,
    /// Operators reserve resources of agents and create volumes from them, and undo both some time
    /// later.
    pub reserve: Option<Rate>,
    /// A scheduler is killed, and returns some time later, sometimes on another host.
    pub crash_scheduler: Option<Rate>,
    /// A container is killed, as by the kernel when memory runs out.
    pub crash_executor: Option<Rate>,
    /// A scheduler loses its disk, and returns with the same framework id.
    pub forget: Option<Rate>,
    /// A service is scaled to a random number of instances, at most twice its original number.
    pub scale: Option<Rate>,
    /// A framework is torn down, and a new one starts some time later.
    pub teardown: Option<Rate>,
    /// A monotonic clock runs much too fast or too slow for a while.
    pub drift: Option<Rate>,
    /// A process is restarted with the other release: the previous release if it ran the current
    /// release, and vice versa.
    pub upgrade: Option<Rate>,
    /// Agents are cut off from the leader, in one direction or both, but still reach the other
    /// masters. Without `of`, half of these faults affect all agents, and the rest affect a random
    /// fraction of the agents.
    pub strand: Option<Rate>,
    /// Operators join a new host, and revoke it some time later.
    pub revoke_host: Option<Rate>,
    /// Operators create a token, and delete it some time later.
    pub delete_token: Option<Rate>,
    /// A framework requests offers, and does not decline the unused ones for a while.
    pub hoard: Option<Rate>,
    /// An agent kills a container that uses revocable resources, because their owners need them.
    pub reclaim: Option<Rate>,
    /// Operators mark some role as preemptible, and remove the mark some time later.
    pub preemptible: Option<Rate>,
}

/// How often one kind of fault happens, to which nodes, and for how long.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Rate {
    /// How often this fault happens per minute, on average.
    pub per_minute: f64,
    /// The affected nodes. The default is one random node of the kind that the fault applies to,
    /// usually a master.
    #[serde(default)]
    pub of: Option<Target>,
    /// The shortest and the longest duration of this fault.
    #[serde(default, rename = "for")]
    pub lasts: Option<(Span, Span)>,
}

impl Random {
    /// The kinds of faults that have a rate, always in the same order.
    #[must_use]
    pub fn rates(&self) -> Vec<(&'static str, &Rate)> {
        let all = [
            ("crash", &self.crash),
            ("power_cut", &self.power_cut),
            ("wipe", &self.wipe),
            ("pause", &self.pause),
            ("isolate", &self.isolate),
            ("one_way", &self.one_way),
            ("halves", &self.halves),
            ("relay", &self.relay),
            ("clog", &self.clog),
            ("reset", &self.reset),
            ("disk_full", &self.disk_full),
            ("fail_sync", &self.fail_sync),
            ("slow_disk", &self.slow_disk),
            ("torn", &self.torn),
            ("rot", &self.rot),
            ("cut", &self.cut),
            ("old_copy", &self.old_copy),
            ("rot_two", &self.rot_two),
            ("clock_jump", &self.clock_jump),
            ("lossy", &self.lossy),
            ("masters", &self.masters),
            ("drain", &self.drain),
            ("deactivate", &self.deactivate),
            ("mark_gone", &self.mark_gone),
            ("maintenance", &self.maintenance),
            ("quota", &self.quota),
            ("weight", &self.weight),
            ("reserve", &self.reserve),
            ("crash_scheduler", &self.crash_scheduler),
            ("crash_executor", &self.crash_executor),
            ("forget", &self.forget),
            ("scale", &self.scale),
            ("teardown", &self.teardown),
            ("drift", &self.drift),
            ("upgrade", &self.upgrade),
            ("strand", &self.strand),
            ("revoke_host", &self.revoke_host),
            ("delete_token", &self.delete_token),
            ("hoard", &self.hoard),
            ("reclaim", &self.reclaim),
            ("preemptible", &self.preemptible),
        ];
        let given = all.into_iter();
        given
            .filter_map(|(name, rate)| Some((name, rate.as_ref()?)))
            .collect()
    }
}
