//! The processes of apps and jobs. Each one writes a row to its volumes when it starts, and another
//! one when it ends.

use super::images::RunImage;
use super::{Fact, Hosts, volume_ids};
use crate::operator::model::{AppSpec, STEP, Usage};
use crate::site::driver::view::{is_in_group, key_of, short_name, spec_of};
use crate::site::generator::group::has_health_check;
use crate::site::invariants::group::host_work::is_movable;
use crate::site::{Context, services};
use std::time::Duration;
use tepui_apps::{PathId, Task};
use tepui_core::executor::Watch;
use tepui_core::ids::{AgentId, TaskId};
use tepui_sim::replicated::{Process, Program};

/// A running process.
#[derive(Debug)]
pub(crate) struct Running {
    /// The [`short_name`] of its app. `None` for a job.
    pub app: Option<String>,
    pub host: String,
    pub agent_id: AgentId,
    pub started: Duration,
    /// Whether it fails, because the disk of one of its volumes is not mounted.
    pub lacks_data: bool,
    /// From when on it passes health checks.
    pub healthy_at: Duration,
    /// Set for the apps of releases.
    pub image: Option<RunImage>,
    is_signalled: bool,
    /// The keys of its volumes.
    uses: Vec<(String, Usage)>,
}

impl Running {
    pub fn serves(&self, now: Duration) -> bool {
        self.healthy_at <= now && !self.is_signalled
    }

    pub fn is_healthy(&self, now: Duration) -> bool {
        self.healthy_at <= now
    }

    /// Whether it belongs to an app that is not in the group with named volumes.
    pub fn is_of_other_app(&self) -> bool {
        self.app.as_ref().is_some_and(|name| name.starts_with('/'))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.uses.iter().map(|(key, _)| key)
    }

    pub fn usage_of(&self, key: &str) -> Option<Usage> {
        let own = self.uses.iter().filter(|(own, _)| own == key);
        own.map(|(_, usage)| *usage).max()
    }
}

/// Whether all processes of an instance run.
pub(crate) fn has_processes(cx: &Context<'_>, task: &Task) -> bool {
    let mut ids = task
        .members()
        .map(|(_, id)| id)
        .chain(task.containers.is_empty().then(|| task.id.clone()));
    ids.all(|id| cx.processes().contains_key(&id))
}

fn uses_of(process: &Process, spec: Option<&AppSpec>) -> Vec<(String, Usage)> {
    let task = &process.task;
    // The volumes of a pod are among the resources of its executor.
    let executor = task.executor.iter().map(|one| &one.resources);
    let own = executor.chain([&task.resources]).flat_map(volume_ids);
    let mut uses = Vec::from_iter(own.map(|key| (key.to_owned(), Usage::WritesAlone)));
    for mount in &task.mounts {
        let usage = match spec.and_then(|spec| spec.usage(&short_name(&mount.name))) {
            _ if mount.read_only => Usage::Reads,
            Some(Usage::WritesAlone) => Usage::WritesAlone,
            _ => Usage::Shares,
        };
        uses.push((key_of(&mount.persistence_id).to_owned(), usage));
    }
    uses
}

impl Hosts {
    pub fn users_of<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a Running> {
        let all = self.processes.values();
        all.filter(move |one| one.usage_of(key).is_some())
    }

    /// Starts a process of the app scheduler. If `are_doomed`, those of movable apps crash.
    pub fn start_app(&mut self, cx: &mut Context<'_>, process: &Process, are_doomed: bool) {
        let task_id = &process.task.task_id;
        let id =
            PathId::of_task(&Task::instance_of(task_id)).expect("the scheduler has made the id");
        let is_member = is_in_group(id.as_str());
        let task = services(cx).and_then(|leader| leader.task(task_id));
        let spec = (task.filter(|_| is_member)).map(|task| spec_of(&task.definition.app));
        let name = short_name(id.as_str());
        let mut running = self.open_volumes(cx, process, spec.as_ref());
        let has_address = self.network.on_process_start(cx, process);
        if is_member {
            let crashes = running.lacks_data
                || (are_doomed && is_movable(&name))
                || spec.is_some_and(|spec| spec.is_broken);
            running.healthy_at = self.run_member(cx, process, &name, crashes);
        } else if running.lacks_data || !has_address {
            cx.end_process(task_id, 1);
        }
        running.app = Some(name);
        self.processes.insert(task_id.clone(), running);
    }

    /// Starts a process of another scheduler.
    pub fn start_job(&mut self, cx: &Context<'_>, process: &Process) {
        let running = self.open_volumes(cx, process, None);
        self.processes.insert(process.task.task_id.clone(), running);
    }

    fn open_volumes(
        &mut self,
        cx: &Context<'_>,
        process: &Process,
        spec: Option<&AppSpec>,
    ) -> Running {
        let mut uses = uses_of(process, spec);
        let is_missing = |key: &String| self.missing.get(key) == Some(&process.hostname);
        let lacks_data = uses.iter().any(|(key, _)| is_missing(key));
        if lacks_data {
            uses.clear();
        }
        let running = Running {
            app: None,
            host: process.hostname.clone(),
            agent_id: process.task.agent_id.clone(),
            started: cx.now(),
            lacks_data,
            healthy_at: cx.now(),
            image: None,
            is_signalled: false,
            uses,
        };
        self.write_rows(&running);
        self.facts.push(Fact::Started(process.clone()));
        running
    }

    /// Gives a process of the group a program that is slow to become healthy, and to stop. Returns
    /// from when on it is healthy.
    fn run_member(
        &mut self,
        cx: &mut Context<'_>,
        process: &Process,
        app: &str,
        crashes: bool,
    ) -> Duration {
        let now = cx.now();
        let slowest = Duration::from_millis(if self.rng.chance(1, 2) { 1_200 } else { 0 });
        let exit = if crashes {
            Some((now + Duration::from_millis(300), 1))
        } else {
            // A long one outlasts the phases with which a drain begins.
            let is_long = app == STEP && self.rng.chance(1, 3);
            (app == STEP).then(|| (now + Duration::from_secs(if is_long { 10 } else { 1 }), 0))
        };
        let program = Program {
            exit,
            healthy: Duration::ZERO..Duration::MAX,
            stops_after: self.rng.between(Duration::ZERO, slowest),
            watch: Watch::default(),
            check_timeout: Duration::ZERO,
        };
        cx.run_program(process, program);
        if crashes {
            Duration::MAX
        } else if has_health_check(app) {
            now + self.rng.between(Duration::ZERO, Duration::from_secs(1))
        } else {
            now
        }
    }

    fn write_rows(&mut self, process: &Running) {
        for (key, usage) in &process.uses {
            if *usage != Usage::Reads {
                self.rows.write(key, &process.host);
            }
        }
    }

    pub fn signal(&mut self, task_id: &TaskId) {
        if let Some(process) = self.processes.get_mut(task_id)
            && !std::mem::replace(&mut process.is_signalled, true)
        {
            self.facts.push(Fact::Signalled(task_id.clone()));
        }
    }

    /// A process writes its last row as it ends, so a copy from before that lacks it.
    pub fn end_process(&mut self, process: &Process, status: Option<i32>) {
        if let Some(running) = self.processes.remove(&process.task.task_id) {
            self.write_rows(&running);
        }
        self.balancer.routed.remove(&process.task.task_id);
        self.facts.push(Fact::Ended(process.clone(), status));
    }
}
