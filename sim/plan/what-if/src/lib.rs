//! What-if simulations: machines are lost or added, applications grow, weights and quota change.
//!
//! The answer is simulated, not calculated. The simulation runs the core's own master, agents and
//! schedulers, and starts with the tasks of the snapshot. Then the change is applied. When no more
//! offers, launches or losses happen, the result is read from the master. So reservations, quota,
//! weights and constraints work as in production. The agent of a lost machine loses its power and
//! is marked as gone.
//!
//! By default, the allocator offers agents in a random order. So if not all tasks fit, other tasks
//! may keep running in production than in the simulation. Run several seeds to see how much the
//! result depends on that.

mod best_case;
mod change;
mod cluster;
mod instances;
mod losses;
mod plan;
mod remedy;
mod state;
mod unsure;
mod waiting;

pub use best_case::{BestCase, Placed, TooFew, best_case, fewest_waiting};
pub use change::{Addition, Changes, GrowBy, Growth, Loss, QuotaChange, WeightChange, values};
pub use cluster::Cluster;
pub use instances::Instances;
pub use losses::{ALL_MAX, Losses, any};
pub use plan::{AGENTS_MAX, FRAMEWORKS_MAX, Plan, TASKS_MAX, Unit};
pub use remedy::{Remedy, remedy};
pub use state::{ApplicationState, RoleState, Room, State};
pub use unsure::{losing_too, unsure};
pub use waiting::Waiting;

use serde::Serialize;
use std::sync::Arc;
use tepui_core::allocator::AgentOrder;
use tepui_core::placement::{Policy, Shape};
use tepui_plan::PlanError;
use tepui_plan::cluster::{Snapshot, Task};

/// The settings of a simulation.
#[derive(Clone, Debug)]
pub struct Settings {
    /// How frameworks choose among the offered machines.
    pub policy: Policy,
    /// The order in which the master offers agents.
    pub agent_order: AgentOrder,
    /// The seed of all random choices.
    pub seed: u64,
    /// Shapes of tasks. The answer says how many more of each fit.
    pub shapes: Vec<Shape>,
}

impl Settings {
    /// The same settings with another seed.
    #[must_use]
    pub fn with_seed(&self, seed: u64) -> Settings {
        Settings {
            seed,
            ..self.clone()
        }
    }
}

/// The state of the cluster after one step, when it had come to rest.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Stage {
    /// The step: `now`, `changed` or `lost`.
    pub after: &'static str,
    /// The state of the cluster after this step.
    pub state: State,
}

/// The result of a simulation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Answer {
    /// The lost machines as text; empty if none were lost.
    pub lost: String,
    /// How many tasks of the snapshot ran on the lost machines, without those of per-host daemons.
    /// They start again on other machines, or wait.
    pub hit: usize,
    /// How many tasks of per-host daemons ran on the lost machines. They end with these machines.
    pub ended: usize,
    /// The seed.
    pub seed: u64,
    /// Whether all tasks that ran before still run, all added tasks run, and the master accepted
    /// all operator requests.
    pub survives: bool,
    /// The cluster at the beginning, after all changes except losses, and after the losses.
    pub stages: Vec<Stage>,
    /// Operator requests that the master rejected, with the reasons.
    pub refused: Vec<String>,
    /// Notes for the user, for example on tasks that were left out.
    pub notes: Vec<String>,
}

impl Answer {
    /// The cluster before any change.
    #[must_use]
    pub fn before(&self) -> &State {
        &self.stages.first().expect("there is a first").state
    }

    /// The cluster after the last step.
    #[must_use]
    pub fn after(&self) -> &State {
        &self.stages.last().expect("there is a last").state
    }

    /// The state with the fewest waiting tasks before the last step. Tasks that wait after the last
    /// step are compared with this state. So a task that ran only thanks to added machines counts
    /// as lost if it waits again after the losses.
    #[must_use]
    pub fn best(&self) -> &State {
        let (last, earlier) = self.stages.split_last().expect("there is a first");
        let best = earlier.iter().min_by_key(|stage| stage.state.waits);
        &best.unwrap_or(last).state
    }

    /// Whether the result may be different with another seed. It may if any task had to find a new
    /// machine.
    #[must_use]
    pub fn depends_on_seed(&self) -> bool {
        let changed = self.stages.iter().any(|stage| stage.after == "changed");
        self.hit > 0 || changed || self.stages.iter().any(|stage| stage.state.waits > 0)
    }

    /// How many more tasks wait after the last step than in [`Answer::best`].
    #[must_use]
    pub fn more_waiting(&self) -> usize {
        let before = |one: &ApplicationState| {
            let mut all = self.best().applications.iter();
            let same = |other: &&ApplicationState| {
                (&other.role, &other.application) == (&one.role, &one.application)
            };
            all.find(same).map_or(0, |other| other.waits)
        };
        let after = self.after().applications.iter();
        after.map(|one| one.waits.saturating_sub(before(one))).sum()
    }
}

/// Simulates a cluster with its running and waiting tasks: first all changes, and then all losses
/// at once.
///
/// # Errors
/// If the cluster is too large to simulate, or a change names something that does not exist.
pub fn what_if(
    now: (&Snapshot, &[Task]),
    changes: &Changes,
    settings: &Settings,
) -> Result<Answer, PlanError> {
    let plan = Arc::new(Plan::new(now, changes, settings.policy)?);
    // An added machine is lost as well, for example if it is in a rack that is lost.
    let lost = changes.lost(&plan.machines)?;
    let is_hit = |unit: &&Unit| {
        let home = unit.home.map(|(machine, _)| machine);
        home.is_some_and(|machine| lost.binary_search(&machine).is_ok())
    };
    let hit = plan.units.iter().filter(is_hit);
    let (ended, hit): (Vec<&Unit>, Vec<&Unit>) = hit.partition(|unit| unit.ends);
    let (ended, hit) = (ended.len(), hit.len());
    let mut cluster = Cluster::start(&plan, settings.agent_order, settings.seed)?;
    let mut refused = present_settings(&mut cluster)?;
    let stage = |cluster: &Cluster, after| Stage {
        after,
        state: State::of(cluster, &settings.shapes),
    };
    let mut stages = vec![stage(&cluster, "now")];
    let mut notes = plan.notes.clone();
    if stages[0].state.waits > 0 {
        notes.push(format!(
            "{} {} before anything changes",
            stages[0].state.waits,
            tepui_core::words::by_number(&stages[0].state.waits, "task waits", "tasks wait")
        ));
    }
    if changes.change_more_than_losses() {
        refused.extend(apply(&mut cluster, changes)?);
        stages.push(stage(&cluster, "changed"));
    }
    if !lost.is_empty() {
        cluster.lose(&lost)?;
        cluster.rest()?;
        stages.push(stage(&cluster, "lost"));
    }
    let named: Vec<String> = changes.lose.iter().map(ToString::to_string).collect();
    let mut answer = Answer {
        lost: named.join(", "),
        hit,
        ended,
        seed: settings.seed,
        survives: false,
        stages,
        notes,
        refused,
    };
    answer.survives = answer.more_waiting() == 0 && answer.refused.is_empty();
    Ok(answer)
}

/// Applies the settings of the snapshot: closed machines, weights and quota. Then starts the tasks
/// that wait, as far as these settings allow. Returns the requests that the master rejected.
fn present_settings(cluster: &mut Cluster) -> Result<Vec<String>, PlanError> {
    let mut refused = Vec::new();
    let plan = cluster.plan.clone();
    let closed = plan.machines[..plan.present].iter().enumerate();
    for (machine, _) in closed.filter(|(_, machine)| machine.closed) {
        cluster.close(machine)?;
    }
    for (role, settings) in &plan.roles.0 {
        let weight = WeightChange {
            role: role.to_string(),
            weight_milli: settings.weight_milli,
        };
        if settings.weight_milli != 1000
            && let Err(why) = cluster.set_weight(&weight)?
        {
            refused.push(format!("weight {weight}: {why}"));
        }
        let quota = QuotaChange::of(role, settings);
        let none = quota.guarantees.is_empty() && quota.limits.is_empty();
        if !none && let Err(why) = cluster.set_quota(&quota, true)? {
            refused.push(format!("quota {quota}: {why}"));
        }
    }
    cluster.allow_any_machine();
    cluster.rest()?;
    Ok(refused)
}

/// Applies all changes except losses. Returns the requests that the master rejected.
fn apply(cluster: &mut Cluster, changes: &Changes) -> Result<Vec<String>, PlanError> {
    let mut refused = Vec::new();
    cluster.add_machines()?;
    for weight in &changes.weights {
        if let Err(why) = cluster.set_weight(weight)? {
            refused.push(format!("weight {weight}: {why}"));
        }
    }
    for quota in &changes.quotas {
        if let Err(why) = cluster.set_quota(quota, false)? {
            refused.push(format!("quota {quota}: {why}"));
        }
    }
    cluster.grow();
    cluster.rest()?;
    Ok(refused)
}
