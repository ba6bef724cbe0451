//! Refuses an agent that certainly cannot hold new volumes and their tasks.

use super::super::messages::names;
use super::{Planner, refusal};
use crate::api::{AgentReport, Error, RefusalReason, VolumeState, VolumeView};
use crate::definition::App;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use tepui_workload::Census;

/// What a procedure adds to an agent.
pub(super) struct Demand<'a> {
    /// The apps that need further CPUs and memory, each with its number of tasks.
    pub apps: Vec<(&'a App, usize)>,
    /// The definition of each new volume.
    pub volumes: Vec<&'a App>,
    /// What a user can do if the disk space is lacking.
    pub disk_advice: &'static str,
}

impl<'a> Demand<'a> {
    pub fn of_volumes(volumes: Vec<&'a App>) -> Demand<'a> {
        Demand {
            apps: Vec::new(),
            volumes,
            disk_advice: "Choose another agent, or wipe a volume that `tepui volumes` lists",
        }
    }

    /// The sum of an amount over all tasks.
    fn total(&self, amount: fn(&App) -> i64) -> i64 {
        let each = self
            .apps
            .iter()
            .map(|(app, count)| amount(app).saturating_mul(*count as i64));
        each.fold(0, i64::saturating_add)
    }
}

/// The size of an app's volumes, in thousandths of a MiB.
fn defined_size(app: &App) -> i64 {
    let volumes = app.persistent_volumes().into_iter();
    let sizes = volumes.map(|(_, space)| u32::try_from(space.size_mib).unwrap_or(u32::MAX));
    sizes.map(|mib| i64::from(mib) * 1000).sum()
}

fn actual_size(volume: &VolumeView) -> i64 {
    if volume.sizes.is_empty() {
        return defined_size(&volume.definition.app);
    }
    volume.sizes.iter().map(|size| size.milli()).sum()
}

/// Formats thousandths of a MiB, as in `500M` or `1.5G`.
fn amount(milli: i64) -> String {
    let mib = milli / 1000;
    let tenths = (mib * 10 + 512) / 1024;
    match (mib, tenths % 10) {
        (0, _) => "0".into(),
        (..1024, _) => format!("{mib}M"),
        (_, 0) => format!("{}G", tenths / 10),
        (_, tenth) => format!("{}.{tenth}G", tenths / 10),
    }
}

impl Planner<'_> {
    /// `starts_instance` says whether an instance will need further CPUs and memory on the agent.
    pub(super) fn refuse_unfit(
        &self,
        target: &AgentReport,
        starts_instance: bool,
    ) -> Result<(), Error> {
        let mut demand = Demand::of_volumes(vec![self.app]);
        if starts_instance {
            demand.apps.push((self.app, 1));
        }
        self.refuse_lacking(target, &demand)
    }

    pub(super) fn refuse_lacking(
        &self,
        target: &AgentReport,
        demand: &Demand<'_>,
    ) -> Result<(), Error> {
        let mut apps = demand.apps.iter();
        let problem = (apps.find_map(|(app, _)| self.unmet_constraint(app, target)))
            .or_else(|| self.lacking_resource(target, demand))
            .or_else(|| self.lacking_disk(target, demand));
        match problem {
            Some(message) => Err(refusal(RefusalReason::Unfit, message)),
            None => Ok(()),
        }
    }

    /// Constraints that depend on where other instances run do not count, because the scheduler
    /// always starts an instance on the agent that has its volume.
    fn unmet_constraint(&self, app: &App, target: &AgentReport) -> Option<String> {
        let id = &app.id;
        let name = &target.name;
        let offered = self.view.apps.pool.agent(&target.agent.id);
        let agent = offered.unwrap_or(&target.agent);
        if Census::new(&app.constraints).matches(agent) {
            return None;
        }
        let unmet = app.constraints.iter().find(|constraint| {
            let alone = Census::new(core::slice::from_ref(*constraint));
            !alone.in_any_region().matches(agent)
        });
        let Some(constraint) = unmet else {
            return Some(format!(
                "{name} is in another region, and {id} has no constraint on @region: choose \
                 another agent"
            ));
        };
        Some(format!(
            "{name} does not meet the constraint {constraint} of {id}: choose another agent, or \
             run `tepui scale {id} 0` first and change the constraint afterwards"
        ))
    }

    /// The volumes on an agent that have no task. The masters count the others as used.
    fn unused_volumes(&self, target: &AgentReport) -> impl Iterator<Item = &VolumeView> {
        let all = self.volumes.iter();
        let there = all.filter(|one| one.agent_id == target.agent.id && one.agent.is_some());
        // A task that mounts a named volume does not use its disk space as a resource.
        there.filter(|one| one.task_id.is_none() || one.definition.app.id.is_named_volume())
    }

    fn lacking_resource(&self, target: &AgentReport, demand: &Demand<'_>) -> Option<String> {
        let mut free = target.unused;
        // A stopped instance keeps its reservation of CPUs and memory.
        for volume in self.unused_volumes(target) {
            if volume.state == VolumeState::Attached {
                free.cpus -= volume.definition.app.cpus.milli();
                free.mem -= volume.definition.app.mem.milli();
            }
        }
        let amounts = [
            ("CPUs", demand.total(|app| app.cpus.milli()), free.cpus),
            ("memory", demand.total(|app| app.mem.milli()), free.mem),
            (
                "GPUs",
                demand.total(|app| i64::from(app.gpus) * 1000),
                free.gpus,
            ),
        ];
        let mut amounts = amounts.into_iter();
        let (what, ..) = amounts.find(|(_, needed, free)| *needed > (*free).max(0))?;
        let tasks = match demand.apps[..] {
            [(_, 1)] => "an instance",
            _ => "the instances",
        };
        Some(format!(
            "{} lacks free {what} for {tasks} of {}: see `tepui agents`",
            target.name,
            names(demand.apps.iter().map(|(app, _)| &app.id))
        ))
    }

    fn lacking_disk(&self, target: &AgentReport, demand: &Demand<'_>) -> Option<String> {
        let volumes: i64 = demand.volumes.iter().copied().map(defined_size).sum();
        let needed = volumes.saturating_add(demand.total(|app| app.disk.milli()));
        let mut taken: i64 = self.unused_volumes(target).map(actual_size).sum();
        for stray in self.view.volumes.strays() {
            if stray.agent.id == target.agent.id {
                let sizes = stray.volumes.iter().map(|volume| volume.size.milli());
                taken += sizes.sum::<i64>();
            }
        }
        let free = (target.unused.disk - taken).max(0);
        if needed <= free {
            return None;
        }
        let mut spares = self.own_spares();
        let advice = match spares.find(|spare| spare.agent_id == target.agent.id) {
            Some(spare) => format!(
                "Unless another command is filling the spare volume there, `tepui volumes wipe \
                 {}` frees its space",
                spare.key
            ),
            None => demand.disk_advice.into(),
        };
        Some(format!(
            "{} lacks free disk space for {}: it needs {}, and has {}. {advice}",
            target.name,
            names(demand.volumes.iter().map(|app| &app.id)),
            amount(needed),
            amount(free)
        ))
    }
}
