//! The scheduler logics that are built into the simulator.

use super::reserver::{self, Reserver};
use super::{Framework, Simulated, Start};
use tepui_core::frameworks::execute::{self, Execute, InstanceState};
use tepui_core::rng::Rng;
use tepui_core::scheduler::RecoverError;
use tepui_frameworks::batch::{self, Batch};
use tepui_frameworks::service::{self, Service};

/// A built-in scheduler logic, with its configuration.
#[derive(Clone, Debug)]
pub enum BuiltIn {
    /// A scheduler that runs commands until they finish.
    Execute(execute::Config),
    /// The built-in service framework, which keeps a number of tasks running.
    Service(service::Config),
    /// Runs batch jobs, which are generated randomly with the given random number generator.
    Batch(batch::Config, Rng),
    /// Reserves resources and creates volumes, at random.
    Reserver(reserver::Config, Rng),
}

impl BuiltIn {
    pub(super) fn start(&self, start: Start<'_>) -> Result<Box<dyn Framework>, RecoverError> {
        const CHECKED: &str = "the configuration was checked when the scenario was read";
        match self {
            BuiltIn::Execute(config) => start.with(Execute::new(config.clone()).expect(CHECKED)),
            BuiltIn::Service(config) => start.with(Service::new(config.clone()).expect(CHECKED)),
            // The random number stream `jobs` is copied, so the scheduler generates the same jobs
            // after every restart.
            BuiltIn::Batch(config, jobs) => {
                start.with(Batch::new(config.clone(), jobs).expect(CHECKED))
            }
            BuiltIn::Reserver(config, dice) => {
                let role = start.info.roles[0].clone();
                start.with(Reserver::new(config.clone(), role, dice.clone()).expect(CHECKED))
            }
        }
    }
}

fn some(count: u64, what: &str) -> Option<String> {
    (count > 0).then(|| format!("{count} {what}"))
}

impl Simulated for Execute {
    fn missing(&self) -> Option<String> {
        let is_open = |instance: &&InstanceState| !matches!(instance, InstanceState::Over { .. });
        let open = self.instances().iter().filter(is_open).count();
        some(open as u64, "tasks are not over")
    }
}

impl Simulated for Service {
    fn missing(&self) -> Option<String> {
        let running = self.running();
        let wanted = self.wanted();
        let unwanted = self.unwanted();
        (!self.is_settled())
            .then(|| format!("{running} of {wanted} instances run, {unwanted} tasks are to end"))
    }
}

impl Simulated for Batch {
    fn missing(&self) -> Option<String> {
        if self.is_done() {
            return None;
        }
        let open = self.outstanding().max(1) as u64;
        some(open, "jobs are not over")
    }
}

impl Simulated for Reserver {
    fn missing(&self) -> Option<String> {
        some(self.outstanding(), "operations are not over")
    }
}
