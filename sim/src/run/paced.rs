//! Lets an external program take part in a run, and control how fast simulated time advances.

use super::{Planned, Run};
use crate::world::World;
use std::fmt;
use std::time::Duration;

/// Connects a simulation run to a scheduler that runs outside the simulator, as a real process.
pub trait Pacer: fmt::Debug {
    /// Adds a node for the external scheduler to the simulated world. Called once, before the first
    /// event of the run.
    fn join(&mut self, world: &mut World);

    /// Passes messages between the world and the scheduler. It may block; simulated time stands
    /// still meanwhile. Returns the simulated time until the next call, which must not be zero.
    fn exchange(&mut self, world: &mut World) -> Duration;

    /// Describes what the scheduler still lacks to reach the goal `frameworks.subscribed` or
    /// `tasks.all-running`. Returns `None` if it has reached the goal.
    fn missing(&self, world: &World, goal: &str) -> Option<String>;

    /// The additional flags for the command that reproduces this run. They are appended after the
    /// seed, so they need a leading space.
    fn flags(&self) -> String;
}

impl Run<'_> {
    /// Attaches `pacer` to this run, and schedules its first exchange with the simulated world. The
    /// pacer is dropped when the run ends.
    #[must_use]
    pub fn paced(mut self, mut pacer: Box<dyn Pacer>) -> Self {
        pacer.join(&mut self.world);
        self.pacer = Some(pacer);
        self.plan(self.world.now, Planned::Pace);
        self
    }

    pub(super) fn on_pace(&mut self) {
        let pacer = self.pacer.as_mut().expect("only a paced run plans this");
        let next = pacer.exchange(&mut self.world);
        self.plan(self.world.now + next, Planned::Pace);
    }

    /// Checks the outside scheduler's part of a goal, if the run has such a scheduler.
    pub(super) fn pacer_reached(&self, goal: &str) -> Result<(), String> {
        let pacer = self.pacer.as_ref();
        match pacer.and_then(|pacer| pacer.missing(&self.world, goal)) {
            Some(missing) => Err(missing),
            None => Ok(()),
        }
    }
}
