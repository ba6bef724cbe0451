//! Tracks the launches that leaders have sent, for as long as the scheduler cannot be sure that
//! their tasks have terminated.

use super::cluster::Cluster;
use super::model::Model;
use super::words::{list, time};
use super::{Broken, Context, require};
use tepui_core::ids::{AgentId, TaskId};
use tepui_jobs::OnLost;

/// How long a launch whose task has no process is tracked, in milliseconds. The task's agent must
/// be usable, and a leader present, for this time. That is long enough for one lost update to be
/// resent.
const SETTLED_AFTER: i64 = 15_000;
/// If a launch is unanswered for this many milliseconds, the scheduler must prefer other agents.
const SILENCE_MAX: i64 = 1_000;
/// An agent that has been usable for this many milliseconds is assumed to have been offered to the
/// scheduler.
const OFFERED_AFTER: i64 = 2_000;

#[derive(Clone, Debug)]
pub(super) struct Launch {
    pub(super) agent_id: AgentId,
    pub(super) at: i64,
    pub(super) term: u64,
    /// The [`Model::generation`] of the launched job.
    pub(super) generation: u32,
    /// Whether the agent was already cut off when the task was launched, but the master had not
    /// noticed that yet.
    pub(super) is_blind: bool,
    /// The latest time at which the scheduler could legitimately assume that the task was running.
    pub(super) open_until: i64,
}

impl Model {
    pub(super) fn settle_launches(&mut self, cx: &Context<'_>, cluster: &Cluster) {
        let now = cluster.now;
        let has_leader = cx.is_subscribed();
        self.launches.retain(|task_id, launch| {
            let is_usable = cluster.usable_for(&launch.agent_id).is_some();
            if !is_usable || !has_leader || cx.processes().contains_key(task_id) {
                launch.open_until = now;
            }
            now - launch.open_until < SETTLED_AFTER
        });
    }

    /// Finds a launch that blocks the job, because its task may be running on an unreachable agent.
    /// Runs must not overlap, so any scheduler has to wait then.
    pub(super) fn uncertain_launch(&self, cx: &Context<'_>, cluster: &Cluster) -> Option<&Launch> {
        // A task does not block the job if the scheduler received its terminal state before the
        // agent was lost.
        let is_awaited = |task_id: &TaskId| {
            let status = cx.leader().map(|jobs| jobs.job_of_task(task_id));
            status.is_none_or(|status| status.is_some())
        };
        let mut launches = self.launches.iter();
        let found = launches.find(|(task_id, launch)| {
            let is_previous = launch.generation != self.generation;
            cluster.usable_for(&launch.agent_id).is_none() && (is_previous || is_awaited(task_id))
        });
        found.map(|(_, launch)| launch)
    }

    /// The running tasks of deleted jobs that had the same name as this job.
    pub(super) fn previous_processes<'a>(
        &'a self,
        cx: &'a Context<'_>,
    ) -> impl Iterator<Item = (&'a TaskId, &'a Launch)> {
        self.launches.iter().filter(|(task_id, launch)| {
            launch.generation != self.generation && cx.processes().contains_key(*task_id)
        })
    }

    /// Checks that a job that was deleted and posted again waits for its previous tasks, unless
    /// their agent was reported as unreachable.
    pub(super) fn check_previous(&self, cx: &Context<'_>, cluster: &Cluster) -> Result<(), Broken> {
        let may_overlap = self.job.concurrent || self.job.on_lost == OnLost::Retry;
        let beside = self
            .previous_processes(cx)
            .find(|(_, launch)| !cluster.was_maybe_unreachable(&launch.agent_id, launch.at));
        require(
            may_overlap || beside.is_none(),
            "jobs.no-runs-overlap",
            || {
                let name = &self.job.name;
                let beside = list(beside.map(|(task_id, _)| task_id.to_string()));
                format!("{name} starts beside the task of a deleted job of its name: {beside}")
            },
        )
    }
}

/// Checks that, after one launch on a cut-off agent has blocked its job, later launches prefer
/// other agents.
pub(super) fn check_blind<'a>(
    launch: &Launch,
    mut earlier: impl Iterator<Item = &'a Launch>,
    cluster: &Cluster,
) -> Result<(), Broken> {
    let has_choice = cluster.usable_hosts(OFFERED_AFTER).next().is_some();
    let warning = earlier.find(|one| {
        let is_same = one.agent_id == launch.agent_id && one.term == launch.term;
        is_same && one.is_blind && launch.at - one.at > SILENCE_MAX
    });
    let is_careless = launch.is_blind && has_choice && warning.is_some();
    require(!is_careless, "jobs.silent-agent-is-avoided", || {
        let agent = &launch.agent_id;
        let first = list(warning.map(|one| time(one.at)));
        format!("a launch goes to {agent}, which has not answered the launch at {first}")
    })
}
