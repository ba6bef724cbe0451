//! Translates the scheduler's events to Marathon's. marathon-python fails on unknown types, so
//! Tepui's own types are sent only to streams that request them.

use super::hub::{BACKUP_DELETED, BACKUP_MADE, Hub, PlanFormat, ROUTES_CHANGED, VOLUME_DELETED};
use crate::marathon::write::task::condition;
use crate::marathon::write::{Object, Timestamp, app, backup, deployment, task, volume};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tepui_api::schedulers::Report;
use tepui_apps::{Definition, Deployment, Event, PathId, Task};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::time::Wall;

struct Publisher<'a> {
    hub: &'a Hub,
    at: Timestamp,
    apps: Vec<&'a PathId>,
}

/// The apps that an event concerns. Empty for an event about the scheduler or a group.
fn apps_of(event: &Event) -> Vec<&PathId> {
    match event {
        Event::Status { task, .. }
        | Event::HealthChanged { task, .. }
        | Event::HealthCheckFailed { task, .. }
        | Event::UnhealthyKill { task, .. } => vec![task.app_id()],
        Event::HealthChecksAdded(one) | Event::HealthChecksRemoved(one) => vec![&one.app.id],
        Event::StepStarted(plan, _)
        | Event::StepSucceeded(plan, _)
        | Event::StepFailed(plan, _)
        | Event::DeploymentSucceeded(plan)
        | Event::DeploymentFailed(plan, _) => plan.apps.iter().map(|app| &app.id).collect(),
        Event::AppTerminated(id) | Event::RoutesChanged(Some(id)) => vec![id],
        Event::VolumeDeleted(deletion) => vec![deletion.owner.id()],
        Event::BackupMade(backup) | Event::BackupDeleted(backup, _) => vec![backup.owner.id()],
        _ => Vec::new(),
    }
}

pub fn publish(hub: &Hub, at: Wall, event: &Event) {
    let at = Timestamp(at);
    let apps = apps_of(event);
    let to = Publisher { hub, at, apps };
    match event {
        Event::Status { task, message } => to.status(task, message),
        Event::HealthChanged { task, alive } => to.health(task, *alive),
        Event::HealthCheckFailed { task, check } => to.send("failed_health_check_event", |json| {
            ids(json, task);
            if let Some(check) = task.definition.app.health_checks.get(*check) {
                json.object("healthCheck", |json| app::health_check(json, check));
            }
        }),
        Event::UnhealthyKill { task, reason } => to.send("unhealthy_instance_kill_event", |json| {
            ids(json, task);
            json.put("reason", reason);
            json.put("host", &task.agent.hostname);
            json.put("slaveId", task.agent.id.as_str());
        }),
        Event::HealthChecksAdded(app) => to.checks("add_health_check_event", app),
        Event::HealthChecksRemoved(app) => to.checks("remove_health_check_event", app),
        Event::GroupChanged(id, version) => to.send("group_change_success", |json| {
            json.put("groupId", id.as_str());
            json.put("version", Timestamp::from(*version));
        }),
        Event::StepStarted(plan, step) => to.step("deployment_info", plan, *step),
        Event::StepSucceeded(plan, step) => to.step("deployment_step_success", plan, *step),
        Event::StepFailed(plan, step) => to.step("deployment_step_failure", plan, *step),
        Event::DeploymentSucceeded(plan) => to.end("deployment_success", plan, None),
        Event::DeploymentFailed(plan, reason) => to.end("deployment_failed", plan, Some(reason)),
        Event::AppTerminated(id) => {
            to.send("app_terminated_event", |json| {
                json.put("appId", id.as_str());
            });
        }
        Event::UnknownTaskEnded(id, state) => {
            to.send("unknown_instance_terminated_event", |json| {
                json.put("instanceId", task::instance_id(id));
                json.put(
                    "runSpecId",
                    PathId::of_task(id).as_ref().map(PathId::as_str),
                );
                json.put("condition", condition(*state));
            });
        }
        Event::Registered {
            framework_id,
            master,
            again,
        } => {
            let kinds = ["scheduler_registered_event", "scheduler_reregistered_event"];
            to.send(kinds[usize::from(*again)], |json| {
                json.put("frameworkId", framework_id.as_str());
                json.put("master", &master.address);
            });
        }
        Event::VolumeDeleted(one) => {
            to.send(VOLUME_DELETED, |json| volume::deletion(one).write(json));
        }
        Event::BackupMade(one) => to.send(BACKUP_MADE, |json| backup::backup(one).write(json)),
        Event::BackupDeleted(one, cause) => to.send(BACKUP_DELETED, |json| {
            backup::backup(one).write(json);
            json.put("cause", cause.name());
        }),
        Event::RoutesChanged(id) => to.send(ROUTES_CHANGED, |json| {
            json.put_some("appId", id.as_ref().map(PathId::as_str));
        }),
        // Hosts get these changes through their polls.
        Event::NetworkChanged | Event::TransfersChanged => {}
        Event::Disconnected => to.send("scheduler_disconnected_event", |_| {}),
        Event::Message {
            agent_id,
            executor_id,
            data,
        } => to.send("framework_message_event", |json| {
            json.put("slaveId", agent_id.as_str());
            json.put("executorId", executor_id.as_str());
            json.put("message", STANDARD.encode(data));
        }),
    }
}

impl Publisher<'_> {
    fn send(&self, kind: &str, keys: impl Fn(&mut Object<'_>)) {
        self.hub
            .publish_about(&self.apps, kind, self.at, &|json, _| keys(json));
    }

    fn status(&self, task: &Task, message: &str) {
        let update = |task_id: &TaskId, state: TaskState| {
            self.send("status_update_event", |json| {
                json.put("slaveId", task.agent.id.as_str());
                json.put("taskId", task_id.as_str());
                json.put("taskStatus", state.name());
                json.put("message", message);
                json.put("appId", task.app_id().as_str());
                json.put("host", &task.agent.hostname);
                task::ip_addresses(json, task);
                json.put("ports", &task.host_ports);
                json.put("version", Timestamp::from(task.definition.version));
            });
        };
        if task.containers.is_empty() {
            update(&task.id, task.state());
        }
        for ((_, task_id), own) in task.members().zip(&task.containers) {
            update(&task_id, task.container_state(own));
        }
        self.send("instance_changed_event", |json| {
            instance(json, task);
            match task.state() {
                TaskState::Unreachable if task.is_inactive => {
                    json.put("condition", "UnreachableInactive");
                }
                state => json.put("condition", condition(state)),
            }
            json.put("agentId", task.agent.id.as_str());
            json.put("host", &task.agent.hostname);
        });
    }

    fn health(&self, task: &Task, alive: bool) {
        self.send("health_status_changed_event", |json| {
            ids(json, task);
            json.put("alive", alive);
        });
        self.send("instance_health_changed_event", |json| {
            instance(json, task);
            json.put("healthy", alive);
        });
    }

    fn checks(&self, kind: &str, definition: &Definition) {
        for check in &definition.app.health_checks {
            self.send(kind, |json| {
                json.put("appId", definition.app.id.as_str());
                json.put("version", Timestamp::from(definition.version));
                json.object("healthCheck", |json| app::health_check(json, check));
            });
        }
    }

    fn step(&self, kind: &str, plan: &Deployment, step: usize) {
        let actions = plan.steps.get(step).map_or(&[][..], Vec::as_slice);
        self.with_plan(kind, plan, |json| {
            json.object("currentStep", |json| {
                deployment::step(json, plan, actions, false);
            });
        });
    }

    fn end(&self, kind: &str, plan: &Deployment, reason: Option<&str>) {
        self.with_plan(kind, plan, |json| {
            json.put("id", plan.id.as_str());
            json.put_some("reason", reason);
        });
    }

    fn with_plan(&self, kind: &str, plan: &Deployment, keys: impl Fn(&mut Object<'_>)) {
        self.hub
            .publish_about(&self.apps, kind, self.at, &|json, format| {
                keys(json);
                json.object("plan", |json| {
                    deployment::plan(json, plan, format == PlanFormat::Full);
                });
            });
    }
}

/// Writes both ids, because clients of Marathon 0.13 read `taskId`, while later clients read
/// `instanceId`.
fn ids(json: &mut Object<'_>, task: &Task) {
    json.put("appId", task.app_id().as_str());
    json.put("taskId", task.id.as_str());
    json.put("instanceId", task::instance_of(task));
    json.put("version", Timestamp::from(task.definition.version));
}

fn instance(json: &mut Object<'_>, task: &Task) {
    json.put("instanceId", task::instance_of(task));
    json.put("runSpecId", task.app_id().as_str());
    json.put("runSpecVersion", Timestamp::from(task.definition.version));
}
