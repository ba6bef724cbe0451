//! A scheduler that backs up each database once, and never runs two backups of the same database at
//! the same time.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_sim::author::wire::{self, DecodeError};
use tepui_sim::author::{
    Action, AgentId, Cost, Event, Filters, Finished, Interest, Invariant, Logic, Now, Offer,
    Outbox, Room, Script, Simulated, TaskId, TaskInfo, TaskState, TaskStatus, TaskTemplate, answer,
};

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// How many databases there are.
    pub databases: usize,
    /// How long a backup takes.
    pub takes: Duration,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            databases: 20,
            takes: Duration::from_secs(5),
        }
    }
}

/// The backup of one database.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Backup {
    Waiting,
    Started { task_id: TaskId, agent_id: AgentId },
    Done,
}

/// An example scheduler that runs each backup as a task, and retries it until it has finished.
#[derive(Debug)]
pub struct Backups {
    template: TaskTemplate,
    backups: Vec<Backup>,
    /// How many tasks were started. It is part of each task id, to make the id unique.
    started: u64,
    interest: Interest,
}

impl Backups {
    /// The scheduler in its initial state.
    #[must_use]
    pub fn new(config: &Config) -> Backups {
        Backups {
            template: TaskTemplate {
                name: "backup".into(),
                resources: "cpus:1;mem:256"
                    .parse()
                    .expect("the resource string is valid"),
                command: Script::sleep(config.takes).to_command(),
                ..TaskTemplate::default()
            },
            backups: vec![Backup::Waiting; config.databases],
            started: 0,
            interest: Interest::default(),
        }
    }

    fn on_offers(&mut self, offers: &[Arc<Offer>], out: &mut Outbox<Action>) {
        let tasks = offers.iter().map(|offer| self.start_on(offer)).collect();
        // Persist before launching: if the scheduler dies now, it must find these tasks at its
        // restart.
        out.push(Action::Persist(self.snapshot()));
        answer(offers, tasks, Filters::DEFAULT, out);
    }

    fn start_on(&mut self, offer: &Offer) -> Vec<Arc<TaskInfo>> {
        let mut room = Room::new(&offer.resources);
        let mut tasks = Vec::new();
        for (database, backup) in self.backups.iter_mut().enumerate() {
            if !matches!(backup, Backup::Waiting) {
                continue;
            }
            let Some(resources) = room.take(&self.template.resources) else {
                break;
            };
            self.started += 1;
            let task_id = self.template.task_id(database as u64, self.started);
            let command = self.template.command.clone();
            tasks.push(
                self.template
                    .task(task_id.clone(), command, offer, resources),
            );
            let agent_id = offer.agent_id.clone();
            *backup = Backup::Started { task_id, agent_id };
        }
        tasks
    }

    fn on_update(&mut self, status: &TaskStatus, out: &mut Outbox<Action>) {
        match status.state {
            TaskState::Finished => self.set(&status.task_id, Backup::Done),
            state if state.is_over() => self.set(&status.task_id, Backup::Waiting),
            // Leave the backup unchanged: its task is running, or may still be running on an
            // unreachable agent.
            _ => return,
        }
        out.push(Action::Persist(self.snapshot()));
    }

    fn set(&mut self, ended: &TaskId, next: Backup) {
        let mut backups = self.backups.iter_mut();
        if let Some(backup) = backups.find(|backup| backup.is_started_as(ended)) {
            *backup = next;
        }
    }
}

impl Backup {
    fn is_started_as(&self, id: &TaskId) -> bool {
        matches!(self, Backup::Started { task_id, .. } if task_id == id)
    }
}

impl Logic for Backups {
    fn on_event(&mut self, _now: Now, event: &Event, out: &mut Outbox<Action>) {
        match event {
            Event::Offers(offers) => self.on_offers(offers, out),
            Event::Update { status } => self.on_update(status, out),
            // The driver dropped these launches without sending them.
            Event::LaunchDropped { task_ids } => {
                task_ids.iter().for_each(|id| self.set(id, Backup::Waiting));
                out.push(Action::Persist(self.snapshot()));
            }
            _ => {}
        }
        let waits = self.backups.iter().any(|b| matches!(b, Backup::Waiting));
        self.interest.update(waits, out);
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let started = self.backups.iter().filter_map(|backup| match backup {
            Backup::Started { task_id, agent_id } => {
                Some((task_id.clone(), Some(agent_id.clone())))
            }
            _ => None,
        });
        started.collect()
    }

    fn snapshot(&self) -> Vec<u8> {
        wire::encode(&(&self.backups, self.started))
    }

    fn restore(&mut self, _now: Now, snapshot: &[u8]) -> Result<(), DecodeError> {
        (self.backups, self.started) = wire::decode(snapshot)?;
        Ok(())
    }

    const INVARIANTS: &'static [Invariant<Backups>] = &[Invariant {
        id: "backups.ids-are-new",
        why: "a task id that is used twice confuses masters and agents",
        cost: Cost::Linear,
        holds: |backups| match backups.tasks().len() as u64 {
            open if open <= backups.started => Ok(()),
            open => Err(format!("{open} open tasks, but {} starts", backups.started)),
        },
    }];
}

impl Simulated for Backups {
    fn missing(&self) -> Option<String> {
        let open = self
            .backups
            .iter()
            .filter(|b| !matches!(b, Backup::Done))
            .count();
        (open > 0).then(|| format!("{open} backups are not done"))
    }

    fn check_running(running: &[&TaskId]) -> Result<(), String> {
        let mut databases = BTreeSet::new();
        for task_id in running {
            if !databases.insert(database(task_id)) {
                return Err(format!(
                    "{task_id} runs, and another backup of the same database"
                ));
            }
        }
        Ok(())
    }

    fn check_started(started: &TaskId, finished: &Finished<'_>) -> Result<(), String> {
        let before = finished
            .acknowledged
            .iter()
            .find(|id| database(id) == database(started));
        match before {
            Some(id) => Err(format!("{started} starts, but {id} has made that backup")),
            None => Ok(()),
        }
    }
}

/// The number of the database in `backup.DATABASE.START`.
fn database(task_id: &TaskId) -> Option<&str> {
    task_id.as_str().split('.').nth(1)
}
