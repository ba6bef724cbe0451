//! Forwards load measurements, and requests to move tasks, to the apps that they concern.

use super::{Services, Turn};
use crate::api::{Error, Task, Traffic};
use crate::definition::PathId;
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, TaskId};

const MOVES_MAX: usize = 1_000;

impl Services {
    /// Whether any app autoscales by CPU usage, even if it has no ready task yet.
    #[must_use]
    pub fn measures_cpu(&self) -> bool {
        self.services.values().any(Service::measures_cpu)
    }

    /// The tasks whose CPU usage the driver must report with [`crate::Request::CpuUse`]. These are
    /// the ready tasks of the apps that autoscale by CPU usage.
    #[must_use]
    pub fn measured_tasks(&self) -> Vec<Arc<Task>> {
        let services = self
            .services
            .values()
            .filter(|service| service.measures_cpu());
        let tasks = services.flat_map(|service| service.tasks().all().values());
        tasks.filter(|task| task.is_ready()).cloned().collect()
    }

    /// Records the CPU usage of tasks, in thousandths of a CPU, and then autoscales their apps.
    pub(super) fn on_cpu_use(&mut self, uses: Vec<(TaskId, u64)>, turn: &mut Turn<'_>) {
        let mut apps = BTreeSet::new();
        for (task_id, milli) in uses {
            if let Some(id) = PathId::of_task(&task_id) {
                self.with_service(&id, turn, |service, cx| {
                    service.on_cpu_use(task_id, milli, cx.now);
                });
                apps.insert(id);
            }
        }
        for id in &apps {
            self.touch_service(id, turn, Service::autoscale_to_load);
        }
    }

    /// Passes the traffic that the load balancer `name` has measured to each of the apps, which may
    /// then autoscale.
    pub(super) fn on_traffic(
        &mut self,
        name: &str,
        apps: &[(PathId, Traffic)],
        turn: &mut Turn<'_>,
    ) {
        let name = Arc::from(name);
        for (id, traffic) in apps {
            self.touch_service(id, turn, |service, cx| {
                service.on_traffic(&name, *traffic, cx);
            });
        }
    }

    /// Handles [`crate::Request::Move`]: starts replacing each task by one on another agent. A
    /// given agent is preferred for a limited time, and a move expires unless the request is
    /// repeated. Skips unknown tasks, and rejects the whole request if a known task cannot move.
    pub(super) fn start_moves(
        &mut self,
        mut moves: Vec<(TaskId, Option<AgentId>)>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        if moves.len() > MOVES_MAX {
            let message = format!("must not have more than {MOVES_MAX} entries");
            return Err(Error::invalid("/moves", message));
        }
        moves.retain(|(task_id, _)| self.task(task_id).is_some());
        for (task, to) in moves
            .iter()
            .filter_map(|(id, to)| Some((self.task(id)?, to)))
        {
            let app = &task.definition.app;
            let id = &task.id;
            let why = match to {
                _ if app.is_bound_to_host() => "has a volume: use tepui volumes move",
                _ if app.is_step() => "is a step, and cannot move: wait until it has ended",
                _ if app.every_agent => "belongs to an app on every agent, and cannot move",
                Some(to) if *to == task.agent.id => "runs on that agent already",
                _ => continue,
            };
            return Err(Error::invalid("/moves", format!("{id} {why}.")));
        }
        for (task_id, to) in moves {
            if let Some(id) = PathId::of_task(&task_id) {
                self.touch_service(&id, turn, |service, cx| {
                    service.start_move(&task_id, to, cx);
                });
            }
        }
        Ok(())
    }
}
