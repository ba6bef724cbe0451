//! The schedulers whose state the masters store, but that the leader has not heard of. A leader
//! learns of a framework only from its scheduler or its tasks.

use super::Api;
use crate::answer::Context;
use crate::answer::Refusal;
use crate::model::Cluster;
use crate::text::command;
use crate::time::{Moment, SECOND};

/// How long a scheduler may take to find a new leader.
const AWAITED_MAX: u64 = 30 * SECOND;

/// A scheduler of apps or jobs that should be running.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AbsentScheduler<'a> {
    pub api: Api,
    /// The name of its framework.
    pub name: &'a str,
    /// The name of its stored state.
    pub stored: &'a str,
}

pub(crate) fn absent_schedulers(cluster: &Cluster) -> impl Iterator<Item = AbsentScheduler<'_>> {
    cluster.expected_schedulers.iter().filter_map(|stored| {
        let (_, name) = stored.split_once('/')?;
        let api = Api::of_stored(stored, name)?;
        let is_known = cluster.frameworks().values().any(|one| *one.name == *name);
        (!is_known).then_some(AbsentScheduler { api, name, stored })
    })
}

/// Whether all running schedulers should have found the leader by now.
pub(crate) fn are_overdue(cluster: &Cluster, now: Moment) -> bool {
    now.since(cluster.about.elected_at) >= AWAITED_MAX
}

/// Whether schedulers may still be looking for the leader.
pub(crate) fn is_early(context: &Context<'_>) -> bool {
    !are_overdue(context.cluster, context.request.now)
}

impl AbsentScheduler<'_> {
    /// What is wrong once it is overdue, and what to do.
    pub fn problem(self) -> String {
        let AbsentScheduler { name, stored, api } = self;
        format!(
            "The scheduler of {name} has not connected since the last election. Start it again. If \
             its {} are no longer needed, `{}` deletes them",
            api.things(),
            command(["forget-scheduler", stored])
        )
    }

    /// The answer to a request for it.
    pub fn refusal(self, context: &Context<'_>) -> Refusal {
        match is_early(context) {
            true => Refusal::AwaitsScheduler(self.api),
            false => Refusal::SchedulerUnreachable(self.problem() + "."),
        }
    }
}
