//! Tracks the volumes that contain data. They must not be destroyed, or abandoned for new volumes.

use crate::operator::model::Verdict;
use crate::site::Context;
use crate::site::generator::deployers::apps::path;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{Retention, Services, Task, VolumeState, VolumeView};
use tepui_core::ids::TaskId;
use tepui_core::model::{OfferOperation, ResourceOperation};
use tepui_core::resources::Resources;
use tepui_sim::replicated::Process;

const PROMISE: &str = "services.volumes-are-kept";

#[derive(Debug, Default)]
pub(crate) struct Volumes {
    /// The ids of the volumes whose data must not be lost: a process has used them, and no user has
    /// given them up.
    precious: BTreeSet<String>,
    /// The tasks that were placed on a new volume although every instance of the app already had a
    /// volume.
    surplus: BTreeSet<TaskId>,
    /// Whether the last request wipes volumes.
    pub is_wiping: bool,
}

fn ids(resources: &Resources) -> impl Iterator<Item = String> {
    let volumes = resources.iter().filter_map(|item| item.kind.volume());
    volumes.map(|volume| volume.id.to_string())
}

/// Finds a leftover volume that remains until a user wipes it. That happens if its app gave it up
/// before the scheduler had seen it, if its host was disconnected when it was detached, or if
/// another volume has replaced it.
pub(crate) fn left_over(cx: &mut Context<'_>, leader: &Services) -> Option<Arc<str>> {
    if let Some(stray) = leader.strays().pop() {
        if stray.is_disputed {
            let found = format!("{} has no record, although no backup was used", stray.key);
            cx.violate(PROMISE, found);
        }
        return Some(stray.key);
    }
    let is_lost = |one: &VolumeView| match one.retention {
        Retention::Lost | Retention::Returned(_) => true,
        Retention::Indefinite => one.state == VolumeState::Replaced,
        _ => false,
    };
    let lost = leader.volumes().into_iter().find(is_lost)?;
    Some(lost.key)
}

impl Volumes {
    pub fn give_up(&mut self) {
        self.precious.clear();
        self.surplus.clear();
    }

    /// Marks volumes as containing data once the scheduler has stored that a task ran on them.
    pub fn watch(&mut self, cx: &Context<'_>, leader: &Services) {
        let db = leader.app(&path("/shop/db"));
        if self.is_wiping {
            return self.give_up();
        }
        let Some(db) = db else {
            return self.give_up();
        };
        if cx.is_stored() {
            let serving = db.tasks.values().filter(|task| task.is_ready());
            let processes = serving.filter_map(|task| cx.processes().get(&task.id));
            let used = processes.flat_map(|process| ids(&process.task.resources));
            self.precious.extend(used);
        }
    }

    /// Called when the leader has decided to launch the task.
    pub fn on_placed(&mut self, task: &Task) {
        let app = &task.definition.app;
        let is_new = task.reservation.as_deref() == Some(task.id.as_str());
        if is_new && self.precious.len() >= app.instances as usize {
            self.surplus.insert(task.id.clone());
        }
    }

    pub fn on_operation(&self, cx: &mut Context<'_>, operation: &OfferOperation) -> Verdict {
        let mut tasks = operation.tasks().iter();
        if let Some(task) = tasks.find(|task| self.surplus.contains(&task.task_id)) {
            let found = format!("{} gets a new volume in place of a used one", task.task_id);
            return Err((PROMISE, found));
        }
        if let OfferOperation::Resources {
            operation: ResourceOperation::Destroy { volumes },
            ..
        } = operation
        {
            cx.probe("services.volume-destroyed");
            if let Some(id) = ids(volumes).find(|id| self.precious.contains(id)) {
                return Err((PROMISE, format!("{id} is destroyed")));
            }
        }
        Ok(())
    }

    /// Checks that no two processes use the same volume.
    pub fn on_process_start(&self, cx: &mut Context<'_>, process: &Process) -> Verdict {
        let task = &process.task;
        for own in ids(&task.resources) {
            if self.precious.contains(&own) {
                cx.probe("services.volume-reused");
            }
            let mut others = cx.processes().iter().filter(|(id, _)| **id != task.task_id);
            if let Some((id, _)) = others.find(|(_, p)| ids(&p.task.resources).any(|v| v == own)) {
                return Err((
                    PROMISE,
                    format!("{} and {id} have one volume", task.task_id),
                ));
            }
        }
        Ok(())
    }
}
