//! Oversubscription: offers resources that tasks have requested but do not use as revocable
//! resources, and kills the tasks that use them when the host needs them back.
//!
//! [`estimator`] computes the amount to offer, and [`controller`] detects pressure on the host.
//! Both are disabled by default.

mod controller;
mod estimator;

pub use controller::Thresholds;

use super::launch::Containers;
use super::nested::Name;
use controller::Controller;
use estimator::{Estimator, Sample};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_core::agent::{AgentNode, Input};
use tepui_core::ids::ContainerId;
use tepui_core::model::{Reason, Termination};
use tepui_core::resources::Resources;
use tepui_process::driver::Handle;

/// How often containers are measured, unless estimates are wanted more often.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// How long a new container is observed before its unused resources are offered, as a multiple of
/// the interval between estimates. By default that is one minute.
const WARM_UP_INTERVALS: u32 = 4;

/// How often the agent checks whether the host is under memory or CPU pressure.
const PRESSURE_INTERVAL: Duration = Duration::from_secs(1);

/// The operator's oversubscription settings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Options {
    /// How often to send a new estimate to the masters. `None` disables oversubscription.
    pub estimates: Option<Duration>,
    /// When to kill containers with revocable resources. `None` never kills them.
    pub thresholds: Option<Thresholds>,
}

/// Runs oversubscription until the agent stops. The estimator finds unused resources to offer as
/// revocable, and the controller kills containers with revocable resources when thresholds are
/// exceeded. Each runs only if `options` enables it.
pub async fn run(options: Options, containers: Containers, node: Handle<AgentNode>) {
    let may_lend = AtomicBool::new(true);
    let protecting = async {
        if let Some(thresholds) = options.thresholds {
            protect(Controller::new(thresholds), &may_lend, &containers, &node).await;
        }
    };
    let lending = async {
        if let Some(interval) = options.estimates {
            lend(interval, &may_lend, &containers, &node).await;
        }
    };
    tokio::join!(protecting, lending);
}

async fn lend(
    interval: Duration,
    may_lend: &AtomicBool,
    containers: &Containers,
    node: &Handle<AgentNode>,
) {
    if let Some(why) = containers.settings().isolation.unmeasured() {
        tracing::warn!(
            "oversubscription ignores the agent's own containers, because their memory is not \
             measured: {why}. Run 'tepui doctor' to see how to fix this"
        );
    }
    let mut estimator = Estimator::new(interval * WARM_UP_INTERVALS);
    let began = Instant::now();
    let mut told = Instant::now();
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL.min(interval)).await;
        let measuring = containers.clone();
        // Measure on a blocking thread, because reading the files of many cgroups takes a while.
        let measured = tepui_spawn::spawn_blocking(move || measuring.samples()).await;
        estimator.observe(began.elapsed(), &measured.unwrap_or_default());
        if told.elapsed() < interval {
            continue;
        }
        told = Instant::now();
        let estimate = if may_lend.load(Ordering::Relaxed) {
            estimator.estimate()
        } else {
            Resources::default()
        };
        if !node.input(Input::Oversubscribed { estimate }).await {
            return;
        }
    }
}

async fn protect(
    mut controller: Controller,
    may_lend: &AtomicBool,
    containers: &Containers,
    node: &Handle<AgentNode>,
) {
    loop {
        tokio::time::sleep(PRESSURE_INTERVAL).await;
        let revocable = containers.revocable();
        let now = Instant::now();
        let victim = controller.choose(&revocable, now);
        let lends = controller.may_lend(now);
        let has_lent = may_lend.swap(lends, Ordering::Relaxed);
        if has_lent && !lends {
            tracing::info!(
                "offering no revocable resources while memory is low or the load is high"
            );
        }
        if !lends {
            // Do not wait for the next estimate, or a killed task's resources would be offered
            // again. The agent keeps counting resources as revocable while they are in use.
            let estimate = Resources::default();
            if !node.input(Input::Oversubscribed { estimate }).await {
                return;
            }
        }
        if let Some((container_id, why)) = victim {
            tracing::warn!(%container_id, "killing a container with revocable resources: {why}");
            let history = &containers.settings().history;
            history.lock().counts.preempted += 1;
            // As in Mesos, the container's tasks are reported as gone, not as failed.
            let message = "Container preempted by QoS correction";
            let why = Termination::new(Reason::ContainerPreempted, message);
            if !node.input(Input::End { container_id, why }).await {
                return;
            }
        }
    }
}

impl Containers {
    /// The containers that have revocable resources.
    fn revocable(&self) -> Vec<ContainerId> {
        let is_lent = |id: &ContainerId| {
            let granted = self.table().granted(id);
            granted.is_some_and(|share| share.is_revocable())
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
                let own: Resources = requested.filter(|item| !item.kind.revocable);
                let seconds = [used.cpus_user_time_secs, used.cpus_system_time_secs];
                let sample = Sample {
                    cpus: own.scalar("cpus").to_f64(),
                    megabytes: own.scalar("mem").to_f64(),
                    cpu_secs: seconds.into_iter().flatten().sum(),
                    // Include the page cache: it is safer to offer too little than too much.
                    used_megabytes: used.mem_total_bytes? as f64 / f64::from(1 << 20),
                };
                Some((id, sample))
            });
        samples.collect()
    }
}
