//! Gives each input sequence its own bias towards certain features and kinds of inputs. This
//! reaches states that require many similar inputs in a row.

use super::definitions::{self, FEATURES, Feature};
use super::statuses::Kind;
use crate::jobs::draw::pick;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_jobs::{After, CatchUp, JobName, OnPreempted};

/// Job names. Some are prefixes of others, so that their store keys are prefixes of each other too.
const NAMES: [&str; 6] = ["a", "a.b", "a b", "b", "c#1", "ü"];

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Wait,
    WaitForLimit,
    Pause,
    SetClock,
    FailOver,
    Teardown,
    Disconnect,
    Offer,
    Update(Kind),
    LateUpdate,
    Drop,
    Revise,
    Reschedule,
    PostSeveral,
    PostInvalid,
    Delete,
    Run,
    MarkSuccess,
    Kill,
    Complete,
    Progress,
    Secrets,
}

/// The default weight with which each action is chosen at random. The first four actions are part
/// of every mix of actions.
const ACTIONS: [(Action, u64); 29] = [
    (Action::Wait, 40),
    (Action::Offer, 40),
    (Action::Update(Kind::Running), 30),
    (Action::Update(Kind::Finished), 20),
    (Action::Update(Kind::Starting), 6),
    (Action::Update(Kind::Unreachable), 6),
    (Action::Update(Kind::Failed), 12),
    (Action::Update(Kind::Killed), 4),
    (Action::Update(Kind::Lost), 4),
    (Action::Update(Kind::Undelivered), 6),
    (Action::LateUpdate, 2),
    (Action::Drop, 4),
    (Action::WaitForLimit, 3),
    (Action::Pause, 2),
    (Action::SetClock, 1),
    (Action::FailOver, 4),
    (Action::Teardown, 1),
    (Action::Disconnect, 1),
    (Action::Revise, 10),
    (Action::Reschedule, 4),
    (Action::PostSeveral, 1),
    (Action::PostInvalid, 1),
    (Action::Delete, 3),
    (Action::Run, 10),
    (Action::MarkSuccess, 4),
    (Action::Kill, 3),
    (Action::Complete, 8),
    (Action::Progress, 3),
    (Action::Secrets, 4),
];

/// The weight that a [`Focus`] adds to each of its actions.
const FOCUS_WEIGHT: usize = 20;

/// A bias towards one part of the scheduler, whose rules apply only after a particular sequence of
/// inputs.
struct Focus {
    jobs: usize,
    actions: &'static [Action],
    /// An edit that is applied to each new job.
    prepare: Feature,
}

const ROUNDS: Focus = Focus {
    jobs: 6,
    actions: &[
        Action::Update(Kind::Finished),
        Action::Update(Kind::Finished),
        Action::Update(Kind::Failed),
        Action::Offer,
    ],
    prepare: |rng, job| {
        job.retries = 0;
        job.concurrent = rng.chance(1, 2);
        job.soft_error = rng.chance(1, 3);
        job.after = *pick(rng, &[After::Success, After::Any, job.after]);
    },
};

const FOCUSES: [Focus; 9] = [
    // Focus on many successful runs.
    Focus {
        jobs: 1,
        actions: &[Action::Run, Action::Update(Kind::Running)],
        prepare: |_, job| job.concurrent = true,
    },
    // Focus on many attempts of one run.
    Focus {
        jobs: 1,
        actions: &[Action::Update(Kind::Failed), Action::Drop, Action::Run],
        prepare: |_, job| (job.retries, job.retry_delay) = (14, Some(Duration::ZERO)),
    },
    // Focus on the tasks of deleted jobs.
    Focus {
        jobs: 1,
        actions: &[Action::Delete, Action::FailOver],
        prepare: |_, job| job.epsilon = Duration::from_secs(60),
    },
    // Focus on tasks that stay on a cut-off agent long after their job was deleted.
    Focus {
        jobs: 1,
        actions: &[
            Action::Delete,
            Action::Update(Kind::Unreachable),
            Action::Pause,
        ],
        prepare: |_, job| job.catch_up = CatchUp::All,
    },
    // Focus on queued runs while the clock is set back.
    Focus {
        jobs: 3,
        actions: &[Action::SetClock, Action::Drop, Action::Run],
        prepare: |rng, job| job.concurrent = rng.chance(1, 2),
    },
    // Focus on time limits on agents that are cut off.
    Focus {
        jobs: 2,
        actions: &[Action::Update(Kind::Unreachable), Action::WaitForLimit],
        prepare: |rng, job| {
            job.time_limit = Some(Duration::from_secs(1 + rng.below(8)));
            definitions::draw_executor(rng, job);
        },
    },
    // Focus on asynchronous jobs.
    Focus {
        jobs: 2,
        actions: &[Action::Complete, Action::Revise],
        prepare: |_, job| job.is_async = true,
    },
    // Focus on runs that compete for agents.
    Focus {
        jobs: 3,
        actions: &[Action::Run, Action::Secrets],
        prepare: |rng, job| {
            job.concurrent = true;
            definitions::draw_constraints(rng, job);
            definitions::draw_secrets(rng, job);
        },
    },
    // Focus on a dependency graph that changes.
    Focus {
        jobs: 4,
        actions: &[Action::MarkSuccess, Action::Reschedule, Action::Revise],
        prepare: ROUNDS.prepare,
    },
];

pub(super) struct Mix {
    pub names: Vec<JobName>,
    pub features: Vec<Feature>,
    /// A change that is applied to each newly generated job, after the edits in `features`.
    pub prepare: Feature,
    /// The actions to draw from. Each is repeated according to its weight.
    pub actions: Vec<Action>,
    /// How many out of four new triggers depend on parent jobs.
    pub children: u64,
    /// Whether all jobs form one dependency graph from the start.
    pub is_stable: bool,
    /// The number of inputs before all jobs are deleted.
    pub length: u64,
}

impl Mix {
    pub fn draw(rng: &mut Rng, has_drains: bool) -> Mix {
        let unfocused = Focus {
            jobs: *pick(rng, &[1, 1, 2, 3, 4, 6]),
            actions: &[],
            prepare: |_, _| (),
        };
        let is_stable = rng.chance(1, 8);
        let focus = match rng.chance(3, 5) {
            _ if is_stable => &ROUNDS,
            true => pick(rng, &FOCUSES),
            false => &unfocused,
        };
        // Decide whether this sequence of inputs is calm. A calm sequence has few disruptive
        // actions, so most job runs complete undisturbed.
        let is_calm = is_stable || (!focus.actions.is_empty() && rng.chance(1, 2));
        let mut actions = focus.actions.repeat(FOCUS_WEIGHT);
        for (index, (action, weight)) in ACTIONS.into_iter().enumerate() {
            let factors: &[u64] = match index {
                0..4 => &[1, 1, 2],
                _ if is_calm => &[0, 0, 0, 0, 1],
                _ => &[0, 0, 1, 1, 5],
            };
            actions.extend((0..weight * pick(rng, factors)).map(|_| action));
        }
        if has_drains {
            actions.extend([Action::Update(Kind::Preempted); FOCUS_WEIGHT]);
            actions.extend([Action::Update(Kind::Drained); FOCUS_WEIGHT]);
        }
        let mut features = vec![FEATURES[0]];
        let one_in = if is_calm { 8 } else { 2 };
        features.extend(FEATURES.into_iter().filter(|_| rng.chance(1, one_in)));
        if has_drains {
            features.push(|rng, job| {
                job.on_preempted = *pick(rng, &[OnPreempted::Requeue, OnPreempted::Fail]);
            });
        }
        let names = NAMES.into_iter().take(focus.jobs).map(JobName::new);
        Mix {
            names: names.map(|name| name.expect("it is a name")).collect(),
            features,
            prepare: focus.prepare,
            actions,
            children: if is_stable { 4 } else { rng.below(5) },
            is_stable,
            length: *pick(rng, &[100, 200, 200, 600]),
        }
    }
}
