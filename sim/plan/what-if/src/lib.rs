//! What-if simulations: machines are lost or added, applications grow, weights and quota change.
//!
//! The answer is simulated, not calculated. The master's own allocator offers the machines to a
//! framework for each application, and starts with the tasks of the snapshot. Then the change is
//! applied, and the result is read when there are no more offers. So reservations, quota and
//! weights work as in production. Messages and their delays are not simulated.
//!
//! By default, the allocator offers agents in a random order. So if not all tasks fit, other tasks
//! may keep running in production than in the simulation. Run several seeds to see how much the
//! result depends on that.

mod best_case;
mod change;
mod cluster;
mod combinations;
mod losses;
mod offers;
mod plan;
mod remedy;
mod room;
mod simulator;
mod state;
mod unsure;
mod waiting;

pub use best_case::{BestCase, Placed, TooFew};
pub use change::{Addition, Changes, GrowBy, Growth, Loss, QuotaChange, WeightChange, values};
pub use losses::{ALL_MAX, AnyLoss, DRAWS_MAX, Losses};
pub use remedy::Remedy;
pub use simulator::Simulator;
pub use state::{ApplicationState, RoleState, Room, State};
pub use unsure::{losing_too, unsure};
pub use waiting::Waiting;

use serde::Serialize;
use std::sync::Arc;
use tepui_core::allocator::AgentOrder;
use tepui_core::placement::{Policy, Shape};

/// The settings of a simulation.
#[derive(Clone, Debug, PartialEq)]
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

/// The state of the cluster after one step of the simulation, once no more offers are made.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Stage {
    /// The name of the simulation step after which this state was taken: `now`, `changed` or
    /// `lost`.
    pub after: &'static str,
    /// The state of the cluster after this step. It is an `Arc` because the simulations of
    /// different losses share the states before the loss.
    pub state: Arc<State>,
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
    /// The random seed of the simulation that produced this answer.
    pub seed: u64,
    /// Whether all tasks that ran before still run, all added tasks run, and the master accepted
    /// all operator requests.
    pub survives: bool,
    /// The states of the cluster: at the beginning, after all changes except losses, and after the
    /// losses.
    pub stages: Vec<Stage>,
    /// Operator requests that the master rejected, with the reasons.
    pub refused: Vec<String>,
    /// Notes for the user, for example on tasks that were left out.
    pub notes: Vec<String>,
    /// Cached, because reports sort by this value, and computing it visits every application.
    #[serde(skip)]
    more_waiting: usize,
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
        self.more_waiting
    }
}
