//! Lends what tasks have requested but do not use to tasks that can be ended at any time, and ends
//! those when the host needs its resources back.
//!
//! [`estimator`] calculates how much can be lent, and [`controller`] decides when the host is under
//! pressure. Both are off unless the operator wants them.

mod controller;
mod estimator;

pub use controller::Thresholds;

use super::launch::Containers;
use super::nested::Name;
use controller::Controller;
use estimator::{Estimator, Sample};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tepui_core::agent::{AgentNode, Input};
use tepui_core::ids::ContainerId;
use tepui_core::model::{Reason, Termination};
use tepui_core::resources::{Resource, Resources};
use tepui_node::driver::Handle;

/// How often containers are measured, unless estimates are wanted more often.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// A container lends nothing for its first minute, or this many intervals between estimates.
const WARM_UP_INTERVALS: u32 = 4;

/// How often the pressure on the host is read.
const PRESSURE_INTERVAL: Duration = Duration::from_secs(1);

/// What the operator wants.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Options {
    /// How often the masters are told a new estimate. `None` lends nothing.
    pub estimates: Option<Duration>,
    /// When containers with revocable resources are ended. `None` never ends them.
    pub thresholds: Option<Thresholds>,
}

/// Estimates and protects until the node ends.
pub async fn run(options: Options, containers: Containers, node: Handle<AgentNode>) {
    let protecting = async {
        if let Some(thresholds) = options.thresholds {
            protect(Controller::new(thresholds), &containers, &node).await;
        }
    };
    let lending = async {
        if let Some(interval) = options.estimates {
            lend(interval, &containers, &node).await;
        }
    };
    tokio::join!(protecting, lending);
}

async fn lend(interval: Duration, containers: &Containers, node: &Handle<AgentNode>) {
    if let Some(why) = containers.settings().isolation.unmeasured() {
        tracing::warn!(
            "--resource_estimator=usage lends nothing of the agent's own containers, because their \
             memory is not measured: {why}. 'tepui doctor' prints the cure"
        );
    }
    let mut estimator = Estimator::new(interval * WARM_UP_INTERVALS);
    let began = Instant::now();
    let mut told = Instant::now();
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL.min(interval)).await;
        let measuring = containers.clone();
        // Reading the files of many cgroups takes a while.
        let measured = tokio::task::spawn_blocking(move || measuring.samples()).await;
        estimator.observe(began.elapsed(), &measured.unwrap_or_default());
        if told.elapsed() < interval {
            continue;
        }
        told = Instant::now();
        let estimate = estimator.estimate();
        if !node.input(Input::Oversubscribed { estimate }).await {
            return;
        }
    }
}

async fn protect(mut controller: Controller, containers: &Containers, node: &Handle<AgentNode>) {
    loop {
        tokio::time::sleep(PRESSURE_INTERVAL).await;
        let revocable = containers.revocable();
        if let Some((container_id, why)) = controller.choose(&revocable, Instant::now()) {
            tracing::warn!(%container_id, "ends a container with revocable resources: {why}");
            let history = &containers.settings().history;
            history.lock().counts.preempted += 1;
            // As in Mesos, its tasks are gone, not failed.
            let message = "Container preempted by QoS correction";
            let why = Termination::new(Reason::ContainerPreempted, message);
            if !node.input(Input::End { container_id, why }).await {
                return;
            }
        }
    }
}

fn is_revocable(item: &Resource) -> bool {
    item.kind.revocable
}

impl Containers {
    /// The containers that have revocable resources.
    fn revocable(&self) -> Vec<ContainerId> {
        let is_lent = |id: &ContainerId| {
            let granted = self.table().granted(id);
            granted.is_some_and(|share| share.requested.iter().any(is_revocable))
        };
        let ids = self.table().ids().into_iter();
        ids.filter(is_lent).collect()
    }

    /// What each container has requested and uses. Blocks.
    fn samples(&self) -> BTreeMap<ContainerId, Sample> {
        let ids = self.table().ids().into_iter();
        let names: Vec<Name> = ids.map(|id| vec![id.to_string()]).collect();
        let samples = self
            .statistics(&names)
            .into_iter()
            .filter_map(|(name, used)| {
                let id = ContainerId::new(name.first()?).ok()?;
                let requested = self.table().granted(&id)?.requested;
                let own: Resources = requested.filter(|item| !is_revocable(item));
                let seconds = [used.cpus_user_time_secs, used.cpus_system_time_secs];
                let sample = Sample {
                    cpus: own.scalar("cpus").to_f64(),
                    megabytes: own.scalar("mem").to_f64(),
                    cpu_secs: seconds.into_iter().flatten().sum(),
                    // With its files in memory: too little is lent rather than too much.
                    used_megabytes: used.mem_total_bytes? as f64 / f64::from(1 << 20),
                };
                Some((id, sample))
            });
        samples.collect()
    }
}
