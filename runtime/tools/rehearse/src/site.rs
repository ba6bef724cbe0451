//! What the change does to domains, the leader, data and jobs. The runs have one master and no load
//! balancer, so this comes from the calculation of previews.

use crate::change::Change;
use crate::cluster::Cluster;
use tepui_capacity::impact::{Finding, Impact, Stop};
use tepui_capacity::{Capacity, Outage, runs_without_retry};
use tepui_core::ids::AgentId;
use tepui_core::words::some_of;

/// The consequences of the drain and of each loss of a change.
#[derive(Clone, Debug, Default)]
pub struct Site {
    drain: Impact,
    /// In the order of [`Change::losses`].
    losses: Vec<Impact>,
    /// Set if the change stops an app on which the domain of another one depends.
    orphans: Option<Finding>,
}

fn agents(cluster: &Cluster, machines: &[usize]) -> Vec<AgentId> {
    Vec::from_iter(machines.iter().map(|one| cluster.agent_ids[*one].clone()))
}

fn orphans(cluster: &Cluster, change: &Change) -> Option<Finding> {
    let mut after = change.orders.after.values();
    after.find(|app| app.instances == 0)?;
    let scheduler = cluster.framework_of_apps()?.info.id.as_ref()?;
    let mut capacity = Capacity::of(&cluster.export).ok()?;
    let mut stops = Vec::new();
    for request in change.orders.requests()? {
        stops.extend(capacity.orphaned(scheduler, &request).ok()?);
    }
    stops.retain(|stop| !change.orders.after.contains_key(&stop.app));
    Stop::of_orphans(&stops).filter(|finding| finding.is_severe)
}

impl Site {
    pub fn of(cluster: &Cluster, change: &Change) -> Site {
        let orphans = orphans(cluster, change);
        if !change.removes_hosts() {
            return Site {
                orphans,
                ..Site::default()
            };
        }
        let Ok(mut capacity) = Capacity::of(&cluster.export) else {
            return Site::default();
        };
        capacity.skip_victims();
        let impact = |machines: &[usize], outage| {
            let agents = agents(cluster, machines);
            let verdict = capacity.outage_of_movable(&agents, outage);
            capacity.impact(&agents, outage, &verdict)
        };
        let drain = match change.starts_first {
            true => Outage::StartFirst,
            false => Outage::Drain,
        };
        let losses = change.losses.iter();
        Site {
            orphans,
            drain: impact(&change.drain.machines, drain),
            losses: (losses.map(|hosts| impact(&hosts.machines, Outage::Loss))).collect(),
        }
    }

    /// Those of the loss in the run with this seed, if there is one, or else those of the drain.
    pub fn impact(&self, change: &Change, seed: u64) -> &Impact {
        let index = change.loss_index(seed);
        index.map_or(&self.drain, |index| &self.losses[index])
    }

    /// The findings for which the run with this seed fails, whatever happens in it.
    pub fn fatal(&self, change: &Change, seed: u64) -> Vec<Finding> {
        let mut findings = self.impact(change, seed).findings();
        findings.retain(Finding::is_fatal);
        findings.extend(self.orphans.clone());
        findings
    }

    /// Says how the site fails in the run with this seed, if it does.
    pub fn failure(&self, change: &Change, seed: u64) -> Option<String> {
        let texts = Vec::from_iter(self.fatal(change, seed).into_iter().map(|one| one.text));
        (!texts.is_empty()).then(|| texts.join(" "))
    }
}

/// A note about the runs of jobs that the drain ends for good.
pub fn failing_runs(cluster: &Cluster, change: &Change) -> Option<String> {
    let jobs = runs_without_retry(&cluster.export, &agents(cluster, &change.drain.machines));
    let names = some_of(&jobs);
    (!jobs.is_empty()).then(|| format!("The current run of {names} fails, because retries is 0."))
}

/// A note about the jobs for which the change leaves no capacity.
pub fn crowded_out_jobs(cluster: &Cluster, change: &Change) -> Option<String> {
    let scheduler = cluster.framework_of_apps()?.info.id.as_ref()?;
    cluster.jobs.first()?;
    let mut capacity = Capacity::of(&cluster.export).ok()?;
    let mut jobs = Vec::new();
    for request in change.orders.requests()? {
        jobs.extend(capacity.crowded_out_jobs(scheduler, &request).ok()?);
    }
    let names = some_of(&jobs);
    let note = format!("Afterwards there is no capacity for runs of {names}.");
    (!jobs.is_empty()).then_some(note)
}
