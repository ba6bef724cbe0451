//! Runs schedulers in the simulator: the core's driver with any [`Logic`].
//!
//! A logic that implements [`Simulated`] can take part in scenarios. The built-in logics are in
//! [`known`], and [`Schedulers`] adds logics from other crates.

mod known;
mod planner;
pub mod reserver;
mod schedulers;

pub use known::BuiltIn;
pub use planner::{HostPlanner, NoPlan, Planning};
pub use schedulers::{OwnLogic, Schedulers};

use std::any::Any;
use std::fmt;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::{Cost, Violation};
use tepui_core::machine::Machine;
use tepui_core::model::FrameworkInfo;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::scheduler::{
    self, Effect, FrameworkNode, Input, Logic, RecoverError, SchedulerDriver,
};
use tepui_core::time::{Now, Time};

/// The finished tasks of a framework, including those that finished before its scheduler restarted.
#[derive(Clone, Debug, Default)]
pub struct Finished<'a> {
    /// The tasks for which the scheduler has received FINISHED. Use these to check ordering
    /// constraints, such as "the second stage never starts before the first has finished".
    pub told: Vec<&'a TaskId>,
    /// The tasks for which the scheduler has also acknowledged FINISHED. It persists that state
    /// before acknowledging it, so repeating the work of such a task means that the scheduler has
    /// lost its state.
    pub acknowledged: Vec<&'a TaskId>,
}

/// A scheduler's logic that scenarios can run.
pub trait Simulated: Logic + fmt::Debug {
    /// What the framework still has to do, such as `3 of 10 jobs are not done`, or `None` when
    /// nothing is left. A run passes only if every framework returns `None` after all faults are
    /// healed.
    fn missing(&self) -> Option<String>;

    /// Checks which tasks of the framework run at the same time. Called whenever a process starts,
    /// with the ids of all tasks that have a running process, regardless of the scheduler's view.
    ///
    /// # Errors
    /// Describes the violated invariant, such as `two backups of one database run at once`.
    fn check_running(running: &[&TaskId]) -> Result<(), String> {
        let _ = running;
        Ok(())
    }

    /// Checks a starting task against the tasks that finished earlier. The scheduler's process may
    /// be dead at this moment, so this function has no access to its state or settings. The task
    /// ids must contain everything that the check needs.
    ///
    /// # Errors
    /// Describes the violated invariant, such as `the backup of a database is made again`.
    fn check_started(started: &TaskId, finished: &Finished<'_>) -> Result<(), String> {
        let _ = (started, finished);
        Ok(())
    }
}

/// The invariant checks that a custom scheduler defines for its tasks.
#[derive(Clone, Copy, Debug)]
pub struct CustomChecks {
    /// Checks the scheduler's tasks that are currently running; see [`Simulated::check_running`].
    pub running: fn(&[&TaskId]) -> Result<(), String>,
    /// Checks a starting task against the tasks that finished earlier. See
    /// [`Simulated::check_started`].
    pub started: fn(&TaskId, &Finished<'_>) -> Result<(), String>,
}

/// A scheduler's process, with the type of its logic erased.
pub trait Framework: fmt::Debug {
    /// The scheduler's driver.
    fn driver(&self) -> &SchedulerDriver;

    /// The scheduler's logic, to be downcast to its type.
    fn any_logic(&self) -> &dyn Any;

    /// Describes what the scheduler has not achieved yet, or returns `None` if nothing is missing.
    /// See [`Simulated::missing`].
    fn missing(&self) -> Option<String>;

    /// The tasks that the scheduler considers active, each with its agent if the agent is known.
    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)>;

    /// The invariants of the driver and the logic that do not hold.
    fn violations(&self) -> Vec<Violation>;

    /// The time at which the scheduler next needs a tick.
    fn deadline(&self) -> Option<Time>;

    /// Handles one input.
    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>);
}

impl<L: Simulated> Framework for FrameworkNode<L> {
    fn driver(&self) -> &SchedulerDriver {
        FrameworkNode::driver(self)
    }

    fn any_logic(&self) -> &dyn Any {
        self.logic()
    }

    fn missing(&self) -> Option<String> {
        self.logic().missing()
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        self.logic().tasks()
    }

    fn violations(&self) -> Vec<Violation> {
        FrameworkNode::violations(self, Cost::Linear)
    }

    fn deadline(&self) -> Option<Time> {
        Machine::deadline(self)
    }

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        Machine::handle(self, now, input, fx);
    }
}

impl dyn Framework {
    /// The scheduler's logic, if it is of type `L`.
    #[must_use]
    pub fn logic<L: Simulated>(&self) -> Option<&L> {
        self.any_logic().downcast_ref()
    }
}

/// Everything that a scheduler's process starts with, besides its logic.
#[derive(Debug)]
pub struct Start<'a> {
    config: scheduler::Config,
    info: FrameworkInfo,
    masters: Vec<String>,
    rng: &'a Rng,
    now: Now,
    /// The records on the scheduler's disk, oldest first.
    writes: Vec<scheduler::Write>,
}

impl Start<'_> {
    fn with<L: Simulated>(self, logic: L) -> Result<Box<dyn Framework>, RecoverError> {
        let Start {
            config,
            info,
            masters,
            rng,
            now,
            writes,
        } = self;
        let node = FrameworkNode::recover(config, info, logic, rng, masters, now, writes)?;
        Ok(Box::new(node))
    }
}

/// A scheduler logic with its configuration.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a scenario has a handful of them"
)]
pub enum LogicSpec {
    /// One of the schedulers that the simulator provides.
    BuiltIn(BuiltIn),
    /// A user's scheduler, from another crate.
    Own(OwnLogic),
}

/// Everything that a scheduler is started with.
#[derive(Clone, Debug)]
pub struct FrameworkSpec {
    /// The configuration of the scheduler's driver.
    pub config: scheduler::Config,
    /// The `FrameworkInfo` with which the scheduler subscribes.
    pub info: FrameworkInfo,
    /// The scheduler's logic.
    pub logic: LogicSpec,
    /// The masters' addresses.
    pub masters: Vec<String>,
}

impl FrameworkSpec {
    /// Starts the scheduler. `writes` are the records on its disk.
    ///
    /// # Errors
    /// When a record cannot be read.
    pub fn build(
        &self,
        rng: &Rng,
        now: Now,
        writes: Vec<scheduler::Write>,
    ) -> Result<Box<dyn Framework>, RecoverError> {
        let start = Start {
            config: self.config.clone(),
            info: self.info.clone(),
            masters: self.masters.clone(),
            rng,
            now,
            writes,
        };
        match &self.logic {
            LogicSpec::BuiltIn(known) => known.start(start),
            LogicSpec::Own(own) => own.start(start),
        }
    }
}
