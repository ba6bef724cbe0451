//! Simulated users of a cluster that apps and batch work share.
//!
//! [`AppOwners`] deploy and scale apps, and act as the operator who marks roles and sets quotas.
//! [`Submitters`] use the queue and run jobs. Each checks its own scheduler against the processes
//! that really run. The simulator checks the masters' side of claims in every run.
//! `sim/docs/sharing.md` lists all these invariants.

mod apps;
mod queue;

pub(crate) use apps::AppOwners;
pub(crate) use queue::Submitters;

use std::time::Duration;
use tepui_core::executor::Watch;
use tepui_core::model::AgentInfo;
use tepui_core::resources::{Quantities, Scalar};
use tepui_core::rng::Rng;
use tepui_sim::replicated::Program;

/// The result of a check. The error holds the name of the violated invariant, and what was found.
type Verdict = Result<(), (&'static str, String)>;

fn require(holds: bool, invariant: &'static str, found: impl FnOnce() -> String) -> Verdict {
    if holds {
        return Ok(());
    }
    Err((invariant, found()))
}

fn pick<T: Clone>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.below(items.len() as u64) as usize].clone()
}

fn seconds(rng: &mut Rng, least: u64, most: u64) -> Duration {
    rng.between(Duration::from_secs(least), Duration::from_secs(most))
}

/// A program that runs until it is stopped. Some take long to stop, or ignore SIGTERM.
fn program(rng: &mut Rng) -> Program {
    Program {
        exit: None,
        healthy: Duration::ZERO..Duration::MAX,
        stops_after: Duration::from_secs(pick(rng, &[0, 0, 1, 60])),
        watch: Watch::default(),
        check_timeout: Duration::ZERO,
    }
}

/// The resources of one task, in whole units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Size {
    cpus: u32,
    mem: u32,
    gpus: u32,
}

impl Size {
    /// The most that any agent has of each resource.
    fn largest<'a>(agents: impl Iterator<Item = &'a AgentInfo>) -> Size {
        let totals: Vec<Quantities> = agents.map(|one| one.resources.quantities()).collect();
        let most = |name: &str| {
            let milli = totals.iter().map(|total| total.milli(name)).max();
            (milli.unwrap_or(0) / 1000) as u32
        };
        Size {
            cpus: most("cpus"),
            mem: most("mem"),
            gpus: most("gpus"),
        }
    }

    /// Draws a part of `self`, which is the size of the largest agent. Rarely, it is larger.
    fn draw(self, rng: &mut Rng) -> Size {
        let quarters = pick(rng, &[1, 1, 1, 2, 2, 3, 4]);
        let mut size = Size {
            cpus: (self.cpus * quarters / 4).max(1),
            mem: (self.mem / pick(rng, &[32, 32, 32, 32, 4, 2])).max(32),
            gpus: 0,
        };
        if rng.chance(1, 8) {
            size.gpus = self.gpus.min(1);
        }
        if rng.chance(1, 25) {
            size.cpus = self.cpus + 1;
        }
        size
    }

    fn amounts(self) -> Quantities {
        let mut amounts = Quantities::ZERO;
        for (name, units) in [("cpus", self.cpus), ("mem", self.mem), ("gpus", self.gpus)] {
            amounts.add_milli(&name.into(), Scalar::from_units(units).milli());
        }
        amounts
    }

    fn fits(self, agent: &AgentInfo) -> bool {
        agent.resources.quantities().contains(&self.amounts())
    }
}
