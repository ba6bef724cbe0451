//! Checks that a new leader continues where the previous leader stopped: restores a second
//! scheduler from the stored entries, and compares what users can read from both.

use std::fmt::Debug;
use std::sync::Arc;
use tepui_apps::{AppView, Health, PathId, Services, Task};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::Now;
use tepui_core::wire;
use tepui_jobs::Jobs;
use tepui_sim::replicated::Context;

/// The entries that the masters have stored. `None` if the leader has writes that are not stored
/// yet.
pub(crate) fn entries<L: Replicated>(cx: &Context<'_, L>) -> Option<Entries> {
    if !cx.is_stored() {
        return None;
    }
    let stored = cx.stored()?.iter();
    Some(
        stored
            .map(|(key, value)| (key.clone(), Arc::clone(&value.0)))
            .collect(),
    )
}

/// Applies the writes and deletions of a scheduler's step to `entries`, the scheduler's stored
/// state.
pub(crate) fn store<O>(entries: &mut Entries, step: &Step<O>) {
    for (key, value) in &step.writes {
        match value {
            Some(value) => entries.insert(key.clone(), Arc::clone(value)),
            None => entries.remove(key),
        };
    }
}

/// Restores a scheduler from the stored `entries`, as a new leader would do now. The error
/// describes an unreadable entry.
pub(crate) fn restore<L: Replicated>(
    config: &L::Config,
    now: Now,
    entries: &Entries,
) -> Result<L, String> {
    let rng = Rng::from_seed(0, "unused");
    L::restore(config, now, 0, rng, entries).map_err(|why| why.to_string())
}

/// Compares the leader with a restored scheduler. The error describes the first difference.
pub(crate) fn compare_services(live: &Services, next: &Services, now: Now) -> Result<(), String> {
    let root = PathId::root();
    same([live, next], |one| {
        one.apps(&root).iter().map(stored).collect()
    })?;
    same([live, next], |one| {
        let all = one.deployments().into_iter();
        Vec::from_iter(all.map(|view| (view.deployment, view.step, view.is_paused)))
    })?;
    for view in live.apps(&root) {
        let id = &view.definition.app.id;
        same([live, next], |one| vec![one.app_versions(id)])?;
        same([live, next], |one| vec![one.app_history(now, id)])?;
    }
    same([live, next], |one| vec![one.group(&root)])?;
    same([live, next], |one| vec![one.group_versions(&root)])?;
    same([live, next], |one| one.balancers().into_keys().collect())?;
    same([live, next], Services::callbacks)?;
    same([live, next], |one| {
        let mut volumes = one.volumes();
        for view in &mut volumes {
            // Only the master knows which jobs mount a named volume.
            view.task_id
                .take_if(|_| view.definition.app.id.is_named_volume());
        }
        volumes
    })?;
    same([live, next], Services::strays)?;
    same([live, next], Services::pending_deletions)?;
    same([live, next], |one| Vec::from_iter(one.lasting_state()))
}

/// An app's view without the parts that a new leader recomputes.
fn stored(view: &AppView) -> AppView {
    let task = |task: &Arc<Task>| {
        let mut task = Task::clone(task);
        task.readiness = None;
        task.is_evacuating = false;
        // Only changes of a health check's result are stored, so ignore its other details.
        for health in &mut task.health {
            *health = Health {
                alive: health.alive,
                first_success: health.first_success,
                ..Health::default()
            };
        }
        (task.id.clone(), Arc::new(task))
    };
    AppView {
        tasks: Arc::new(view.tasks.values().map(task).collect()),
        // Ignore the warning's text. It depends on the masters' list of secrets, which is not part
        // of the scheduler's stored state.
        secret_warning: view.secret_warning.as_ref().map(|_| String::new()),
        notices: None,
        ..view.clone()
    }
}

/// Compares the leader with a restored scheduler. The error describes the first difference.
pub(crate) fn compare_jobs(live: &Jobs, next: &Jobs) -> Result<(), String> {
    same([live, next], |one| {
        Vec::from_iter(one.jobs().map(|status| Arc::clone(status.job())))
    })?;
    for (one, other) in live.jobs().zip(next.jobs()) {
        if wire::encode(one) != wire::encode(other) {
            return Err(format!(
                "the leader has {one:?}, and its successor {other:?}"
            ));
        }
        let name = &one.job().name;
        same([live, next], |one| one.children(name).cloned().collect())?;
    }
    same([live, next], Jobs::tasks)
}

fn same<L, T: PartialEq + Debug>(both: [&L; 2], read: impl Fn(&L) -> Vec<T>) -> Result<(), String> {
    let [live, next] = both.map(read);
    for index in 0..live.len().max(next.len()) {
        let live = live.get(index);
        let next = next.get(index);
        if live != next {
            return Err(format!(
                "the leader has {live:?}, and its successor {next:?}"
            ));
        }
    }
    Ok(())
}
