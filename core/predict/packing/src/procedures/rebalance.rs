//! Plans the moves of a rebalance.

use super::{Survey, SurveyedApp};
use crate::budget::Budget;
use crate::moves::balance::balance;
use crate::moves::room::make_room;
use crate::moves::{Move, Terms, usual_steps};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{MOVES_MAX, PlannedMove};
use tepui_core::resources::Role;

/// What the moves of a rebalance achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The load of the agents becomes more even.
    Balance,
    /// Waiting instances of an app fit afterwards.
    Capacity {
        /// How many fit.
        placed: usize,
        /// How many wait, up to [`MOVES_MAX`].
        waiting: usize,
    },
}

/// The result of the search for moves.
#[derive(Clone, Debug)]
pub struct RebalancePlan {
    /// The moves in their order. Empty if none helps.
    pub moves: Vec<PlannedMove>,
    /// What they achieve.
    pub goal: Goal,
    /// Whether the search has reached a limit, so that another one may find more moves.
    pub is_cut: bool,
}

/// Why a rebalance is impossible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoRebalance {
    /// The app scheduler with this name is disconnected.
    AbsentScheduler(String),
    /// The app for which capacity is wanted does not exist.
    UnknownApp,
    /// The app waits for the agent of a volume, for specific ports or for reserved resources.
    NotModelled,
    /// No moves free enough capacity for an instance.
    NoCapacity,
}

impl SurveyedApp {
    /// Whether the planner models all of the app's placement rules. The planner ignores port
    /// numbers, and lets every task use unreserved resources.
    fn is_modelled(&self) -> bool {
        let accepted = &self.rules.needs.accepted_roles;
        (accepted.is_empty() || accepted.iter().any(Role::is_any)) && !self.rules.has_fixed_ports()
    }

    fn may_rebalance(&self) -> bool {
        self.can_move()
            && self.is_settled
            && !self.kills_first()
            && self.is_modelled()
            && !self.rules.is_pinned
    }
}

impl Survey {
    /// Plans moves that balance the load or, with the absolute id of an app, that free capacity for
    /// its waiting instances. This can take as long as [`usual_steps`] says.
    ///
    /// # Errors
    /// If no task can move now, or moves cannot help the app.
    pub fn rebalance(&self, app: Option<&str>) -> Result<RebalancePlan, NoRebalance> {
        if let Some(name) = self.absent_scheduler(&|_| true) {
            return Err(NoRebalance::AbsentScheduler(name));
        }
        let terms = self.terms();
        let budget = Budget::of(usual_steps(&self.snapshot));
        let (moves, goal) = match app {
            None => {
                let moves = balance(&self.snapshot, &terms, MOVES_MAX, &budget);
                (moves, Goal::Balance)
            }
            Some(id) => self.capacity_for(id, &terms, &budget)?,
        };
        Ok(RebalancePlan {
            moves: moves.iter().map(|one| self.planned(one)).collect(),
            goal,
            is_cut: moves.len() == MOVES_MAX || budget.has_ended(),
        })
    }

    fn terms(&self) -> Terms {
        let tasks = self.snapshot.running.len();
        let machines = &self.snapshot.machines;
        let is_movable = |task| self.app(task).is_some_and(SurveyedApp::may_rebalance);
        Terms {
            movable: (0..tasks).map(is_movable).collect(),
            open: machines.iter().map(|machine| !machine.closed).collect(),
            exempt: vec![false; machines.len()],
            cost: vec![1; tasks],
            ends: vec![false; tasks],
        }
    }

    fn capacity_for(
        &self,
        id: &str,
        terms: &Terms,
        budget: &Budget,
    ) -> Result<(Vec<Move>, Goal), NoRebalance> {
        let app = self.apps.iter().find(|app| app.key.1 == id);
        let app = app.ok_or(NoRebalance::UnknownApp)?;
        let waiting = app.waiting.min(MOVES_MAX);
        if waiting == 0 {
            return Ok((Vec::new(), Goal::Capacity { placed: 0, waiting }));
        }
        let task = app.rules.instance("*");
        let tasks = self.snapshot.tasks();
        let present = tasks.filter(|one| one.application == task.application);
        // An instance whose volume already exists must wait for that volume's agent.
        let has_all_volumes = app.rules.app.is_resident() && present.count() >= app.instances;
        if has_all_volumes || app.rules.app.has_mounts() || !app.is_modelled() {
            return Err(NoRebalance::NotModelled);
        }
        let tasks = vec![task; waiting];
        let made = make_room(&self.snapshot, terms, &tasks, MOVES_MAX, budget);
        match made.places.iter().flatten().count() {
            0 => Err(NoRebalance::NoCapacity),
            placed => Ok((made.moves, Goal::Capacity { placed, waiting })),
        }
    }

    fn planned(&self, one: &Move) -> PlannedMove {
        let app = self.app(one.task).expect("only tasks of apps move");
        let agent = |machine: usize| {
            let name = &self.snapshot.machines[machine].name;
            AgentId::new(name).expect("an export's machines are named after their agents")
        };
        PlannedMove {
            framework_id: app.key.0.clone(),
            app: app.key.1.clone(),
            from: agent(one.from),
            to: agent(one.to),
            is_constrained: !app.rules.app.constraints.is_empty(),
        }
    }
}
