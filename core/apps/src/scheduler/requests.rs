//! Passes requests to the machines and apps. Each is checked completely before anything is changed.

use super::{Services, Turn};
use crate::api::{Answer, Command, Error, KillCause, Reply, Request, Selection, Task};
use crate::definition::PathId;
use crate::keys::CALLBACKS;
use crate::volumes::{self, Input as ToVolumes};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::wire;

const CALLBACKS_MAX: usize = 100;
const URL_BYTES_MAX: usize = 2_048;

impl Services {
    /// Dispatches one request. Requests come from the HTTP API and from the driver, and `turn`
    /// collects the resulting writes, calls and events. The answer is `Reply::Done` unless the
    /// request has a result.
    pub(super) fn handle_request(&mut self, request: Request, turn: &mut Turn<'_>) -> Answer {
        self.refuse_in_trial(&request)?;
        match request {
            Request::Plan { intent, rights } => {
                let plan = self.plan(&intent, &rights, turn.now)?;
                return Ok(Reply::Planned(Box::new(plan)));
            }
            Request::Apply {
                intent,
                rights,
                basis,
                key,
            } => return self.apply(&intent, &rights, basis, key, turn),
            Request::Kill { tasks, wipe } => return self.kill(&tasks, wipe, turn),
            Request::ResetDelay(id) => self.run_command(&Command::ResetDelay(id), turn)?,
            Request::Subscribe(url) => self.subscribe(url, turn)?,
            Request::Unsubscribe(url) => {
                self.callbacks.remove(&url);
                turn.step
                    .put(CALLBACKS.into(), wire::encode(&self.callbacks));
            }
            Request::Balancer { name, removed } => {
                self.shared
                    .on_balancer(&name, &removed, turn.now, turn.step)?;
            }
            Request::CpuUse(uses) => self.on_cpu_use(uses, turn),
            Request::Traffic { name, apps } => self.on_traffic(&name, &apps, turn),
            Request::Move(moves) => self.start_moves(moves, turn)?,
            Request::Spare(id, on) => {
                return self.ask_volumes(volumes::Request::Spare(id, on, Duration::ZERO), turn);
            }
            Request::Wipe(key) => {
                self.procedures.check_wipe(&key)?;
                return self.ask_volumes(volumes::Request::Wipe(key), turn);
            }
            Request::SetAside(key) => {
                return self.ask_volumes(volumes::Request::SetAside(key), turn);
            }
            Request::StoreSettings => self.store_settings(turn),
            Request::Routing(request) => {
                self.with_routing(turn, |machine, turn| machine.request(request, turn))?;
            }
            Request::Backups(request) => {
                let needed = self.procedures.needed_backups();
                return self.ask_volumes(volumes::Request::Backups(request, needed), turn);
            }
            Request::Procedures(request) => return self.ask_procedures(request, turn),
            Request::Recovery(request) => return self.ask_recovery(request, turn),
            Request::Images(request) => self.ask_images(request, turn)?,
            Request::StoreMoves => self.store_moves(turn),
            Request::StoreMissingVolumes(keys) => super::export::store_missing(&keys, turn),
            // The simulator dictates the agents of the next launches.
            Request::Prescribe(agents) => self.shared.prescribed = agents,
            Request::Secrets(versions) => self.on_secrets(versions, turn),
            Request::ChangedSecrets(changes) => self.on_changed_secrets(&changes, turn),
            Request::Probed(result) => {
                if let Some(id) = PathId::of_task(&result.id.task_id) {
                    self.touch_service(&id, turn, |service, cx| service.on_probed(result, cx));
                }
            }
        }
        Ok(Reply::Done)
    }

    /// Stores a callback URL that receives all events. This implements Marathon's event
    /// subscriptions. Fails if the URL is too long, or if too many are subscribed.
    fn subscribe(&mut self, url: String, turn: &mut Turn<'_>) -> Result<(), Error> {
        let is_full = self.callbacks.len() >= CALLBACKS_MAX;
        if url.len() > URL_BYTES_MAX || (is_full && !self.callbacks.contains(&url)) {
            let message =
                format!("At most {CALLBACKS_MAX} URLs of {URL_BYTES_MAX} bytes can be subscribed.");
            return Err(Error::invalid("/callbackUrl", message));
        }
        self.callbacks.insert(url);
        turn.step
            .put(CALLBACKS.into(), wire::encode(&self.callbacks));
        Ok(())
    }

    /// Returns the tasks that a kill request's `selection` refers to. Fails if it names an app or a
    /// single task that does not exist. Unknown ids in a list are skipped.
    pub(super) fn select(&self, selection: &Selection) -> Result<Vec<Arc<Task>>, Error> {
        let app = |id: &PathId| self.app(id).ok_or_else(|| Error::NoApp(id.clone()));
        Ok(match selection {
            Selection::Task(id, task_id) => {
                let task = app(id)?.tasks.get(task_id).cloned();
                alloc::vec![task.ok_or_else(|| Error::NoTask(task_id.clone()))?]
            }
            Selection::Tasks(ids) => {
                let ids: BTreeSet<_> = ids.iter().collect();
                let tasks = ids.into_iter().filter_map(|id| self.task(id));
                tasks.cloned().collect()
            }
            Selection::App { id, host } => {
                let is_there = |task: &&Arc<Task>| host.iter().all(|h| *h == task.agent.hostname);
                app(id)?.tasks.values().filter(is_there).cloned().collect()
            }
        })
    }

    /// Handles [`Request::Kill`]: kills the selected tasks, and returns them. With `wipe`, also
    /// deletes their volumes.
    fn kill(&mut self, selection: &Selection, wipe: bool, turn: &mut Turn<'_>) -> Answer {
        let mut killed = Vec::new();
        for task in self.select(selection)? {
            if let Some(key) = &task.reservation
                && wipe
            {
                self.tell_volumes(ToVolumes::WipeAttached(key), turn);
            }
            self.touch_service(task.app_id(), turn, |service, cx| {
                killed.extend(service.kill(&task.id, KillCause::Requested, cx));
            });
        }
        // Wiping a whole app includes the volumes that have no task.
        if wipe && let Selection::App { id, host } = selection {
            let idle = self.with_service(id, turn, |service, _| service.idle_on(host.as_deref()));
            for key in idle.iter().flatten() {
                self.tell_volumes(ToVolumes::WipeAttached(key), turn);
            }
        }
        Ok(Reply::Killed(killed))
    }
}
