//! Launches a task for each instance of the service, and updates the instance when it no longer has
//! that task.

use super::placement::{Needs, group, place};
use super::record::{Launch, Record, Snapshot};
use super::{Instance, Run, Service, Timer};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::frameworks::Context;
use tepui_core::frameworks::{answer, filters};
use tepui_core::model::{Offer, TaskInfo, TaskState};
use tepui_core::scheduler::{KillCause, Notice};
use tepui_core::timers::Timers;

impl Service {
    /// Changes the number of instances. Added instances wait for offers. Instances are removed from
    /// the highest number down, and their tasks are killed.
    pub(super) fn resize(&mut self, wanted: u32) {
        for number in self.wanted..wanted {
            self.instances.insert(number, Instance::default());
            self.waiting.insert(number);
        }
        for number in wanted..self.wanted {
            self.timers.cancel(&Timer::Start(number));
            self.waiting.remove(&number);
            let serial = self.instances[&number].run.as_ref().map(|run| run.serial);
            if let Some(run) = serial.and_then(|serial| self.take_run(number, serial)) {
                let task_id = self.task_id(number, &run);
                let agent_id = Some(run.agent_id);
                self.unwanted.add(task_id, agent_id, KillCause::ScaledDown);
            }
            self.instances.remove(&number);
        }
        self.wanted = wanted;
        assert_eq!(self.instances.len(), wanted as usize);
    }

    /// Records a launched task as the current task of its service instance. The scheduler gives up
    /// on the instance's previous task, if there is one.
    pub(super) fn place_run(&mut self, launch: Launch) {
        self.serial = self.serial.max(launch.serial);
        let Some(instance) = self.instances.get_mut(&launch.instance) else {
            return;
        };
        if let Some(old) = instance.run.take() {
            self.forget(launch.instance, &old);
        }
        self.census.add(&launch.agent_id, &launch.group);
        self.set_run(launch);
    }

    /// Like [`Self::place_run`], for a task that the caller has already counted in `census`.
    fn set_run(&mut self, launch: Launch) {
        self.serial = self.serial.max(launch.serial);
        self.waiting.remove(&launch.instance);
        self.timers.cancel(&Timer::Start(launch.instance));
        if launch.hostname.is_empty() {
            let unlocated = (launch.agent_id.clone(), launch.instance);
            self.unlocated.insert(unlocated);
        }
        let run = Run {
            serial: launch.serial,
            agent_id: launch.agent_id,
            hostname: launch.hostname,
            state: TaskState::Staging,
            group: launch.group,
            running_since: None,
        };
        if let Some(instance) = self.instances.get_mut(&launch.instance) {
            instance.run = Some(run);
        }
    }

    /// Removes and returns the current task of an instance, if the task has this serial.
    pub(super) fn take_run(&mut self, number: u32, serial: u64) -> Option<Run> {
        let instance = self.instances.get_mut(&number)?;
        let run = instance.run.take_if(|run| run.serial == serial)?;
        self.forget(number, &run);
        Some(run)
    }

    fn forget(&mut self, number: u32, run: &Run) {
        self.census.remove(&run.agent_id, &run.group);
        if run.hostname.is_empty() {
            self.unlocated.remove(&(run.agent_id.clone(), number));
        }
        self.timers.cancel(&Timer::Replace(number));
        let task_id = self.task_id(number, run);
        self.unwanted.remove(&task_id);
        if run.state == TaskState::Running {
            self.running -= 1;
        }
    }

    /// Fills in the hostname and group of adopted tasks on this offer's agent, which were unknown
    /// when the tasks were adopted.
    fn locate(&mut self, offer: &Offer) {
        let place = |number| (offer.agent_id.clone(), number);
        let here = self.unlocated.range(place(0)..=place(u32::MAX));
        let numbers: Vec<u32> = here.map(|(_, number)| *number).collect();
        for number in numbers {
            self.unlocated.remove(&place(number));
            let instance = self.instances.get_mut(&number);
            let run = instance
                .and_then(|instance| instance.run.as_mut())
                .expect("an instance that loses its task is not listed any more");
            self.census.remove(&run.agent_id, &run.group);
            run.hostname.clone_from(&offer.hostname);
            run.group = group(offer, self.config.spread_by.as_deref());
            self.census.add(&run.agent_id, &run.group);
        }
    }

    /// Launches tasks for waiting instances. Declines the offers that are left.
    pub(super) fn on_offers(&mut self, offers: &[Arc<Offer>], cx: &mut Context<'_>) {
        if !self.unlocated.is_empty() {
            offers.iter().for_each(|offer| self.locate(offer));
        }
        let needs = Needs {
            resources: &self.config.task.resources,
            spread_by: self.config.spread_by.as_deref(),
            agent_instances_max: self.config.agent_instances_max,
        };
        let places = place(offers, self.waiting.len(), &needs, &mut self.census);
        let mut tasks: Vec<Vec<Arc<TaskInfo>>> = vec![Vec::new(); offers.len()];
        let mut launches = Vec::with_capacity(places.len());
        for placement in places {
            let number = self
                .waiting
                .first()
                .copied()
                .expect("no more places than instances that wait");
            let offer = &offers[placement.offer];
            let launch = Launch {
                instance: number,
                serial: self.serial + 1,
                agent_id: offer.agent_id.clone(),
                hostname: offer.hostname.clone(),
                group: placement.group,
            };
            let template = &self.config.task;
            let task_id = template.task_id(u64::from(number), launch.serial);
            cx.launching(&task_id, offer);
            let command = template.command.clone();
            let task = template.task(task_id, command, offer, placement.resources);
            tasks[placement.offer].push(task);
            self.set_run(launch.clone());
            launches.push(launch);
            self.counters.launched += 1;
        }
        if !launches.is_empty() {
            cx.persist(&Record::Launched(launches));
        }
        let filters = filters(self.waiting.is_empty(), self.config.refuse);
        answer(offers, tasks, filters, cx.fx);
    }

    /// Abandons the task of instance `number` after it has been unreachable for too long. The
    /// instance then waits for an offer on which to launch a new task. Does nothing if the task is
    /// no longer unreachable.
    pub(super) fn replace(&mut self, number: u32, cx: &mut Context<'_>) {
        let instance = self.instances.get(&number);
        let Some(run) = instance.and_then(|instance| instance.run.as_ref()) else {
            return;
        };
        if run.state != TaskState::Unreachable {
            return;
        }
        let serial = run.serial;
        let task_id = self.task_id(number, run);
        let given_up = self.take_run(number, serial);
        if let Some(instance) = self.instances.get_mut(&number) {
            instance.given_up = given_up.map(Into::into);
        }
        self.waiting.insert(number);
        self.counters.replaced += 1;
        cx.notice(Notice::Replacing { task_id });
    }

    /// An operator has requested a restart. Kills the task; the next one is launched once it has
    /// ended. Returns false if the instance has no task.
    pub(super) fn restart(&mut self, number: u32, cx: &mut Context<'_>) -> bool {
        let instance = self.instances.get(&number);
        let Some(run) = instance.and_then(|instance| instance.run.as_ref()) else {
            return false;
        };
        let task_id = self.task_id(number, run);
        let agent_id = Some(run.agent_id.clone());
        self.kill(task_id, agent_id, KillCause::Requested, cx);
        true
    }

    pub(super) fn to_snapshot(&self) -> Snapshot {
        let runs = self.instances.iter().filter_map(|(number, instance)| {
            let run = instance.run.as_ref()?;
            Some(Launch {
                instance: *number,
                serial: run.serial,
                agent_id: run.agent_id.clone(),
                hostname: run.hostname.clone(),
                group: run.group.clone(),
            })
        });
        Snapshot {
            wanted: self.wanted,
            serial: self.serial,
            runs: runs.collect(),
            unwanted: self.unwanted.tasks(),
        }
    }

    pub(super) fn become_snapshot(&mut self, snapshot: Snapshot) {
        self.resize(0);
        self.unwanted.clear();
        self.timers = Timers::default();
        self.resize(snapshot.wanted);
        for launch in snapshot.runs {
            self.place_run(launch);
        }
        self.serial = self.serial.max(snapshot.serial);
        for (task_id, agent_id) in snapshot.unwanted {
            self.unwanted.add(task_id, agent_id, KillCause::ScaledDown);
        }
    }
}
