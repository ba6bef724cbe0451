//! Collects what happens to apps, jobs and hosts while a segment is replayed.

use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::{
    ActionKind, Deployment, Event, FailedDeployment, Outcome, PathId, Services, Task,
};
use tepui_core::ids::AgentId;
use tepui_core::model::TaskState;
use tepui_core_master as master;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::Notice;
use tepui_explain::overview::Happening;
use tepui_queue::MemberState;

/// The maximum number of events, and of samples of ready instances, that a replay stores.
const KEPT_MAX: usize = 200_000;
/// The minimum interval between two samples of the number of ready instances.
const COUNT_EVERY_MS: i64 = 200;
/// The interval between samples is one millisecond for every `TASKS_PER_MS` tasks. It grows with
/// the cluster because each sample visits every task.
const TASKS_PER_MS: usize = 10;

/// The events and counts of a replay. Times are milliseconds since 1970.
#[derive(Debug, Default)]
pub struct Observed {
    pub happenings: Vec<(i64, Happening)>,
    /// A time, an app, and its number of ready instances from then on.
    pub serving: Vec<(i64, PathId, u64)>,
    /// Whether events or samples were dropped because there were too many.
    pub is_cut: bool,
    last_counts: BTreeMap<PathId, u64>,
    next_count: i64,
}

impl Observed {
    pub fn add(&mut self, at: i64, happening: Option<Happening>) {
        self.happenings.extend(happening.map(|what| (at, what)));
        self.limit();
    }

    pub fn append(&mut self, mut other: Observed) {
        self.happenings.append(&mut other.happenings);
        self.serving.append(&mut other.serving);
        self.is_cut |= other.is_cut;
        self.limit();
    }

    fn limit(&mut self) {
        self.is_cut |= self.happenings.len().max(self.serving.len()) > KEPT_MAX;
        self.happenings.truncate(KEPT_MAX);
        self.serving.truncate(KEPT_MAX);
    }

    pub fn count_serving(&mut self, at: i64, services: &Services) {
        if at < self.next_count {
            return;
        }
        let mut counts = BTreeMap::new();
        let mut visited = 0;
        for view in services.apps(&PathId::root()) {
            let serving = view.tasks.values().filter(|task| task.is_ready());
            counts.insert(view.definition.app.id.clone(), serving.count() as u64);
            visited += 1 + view.tasks.len();
        }
        for (app, count) in &counts {
            if self.last_counts.remove(app) != Some(*count) {
                self.serving.push((at, app.clone(), *count));
            }
        }
        let removed = std::mem::replace(&mut self.last_counts, counts);
        (self.serving).extend(removed.into_keys().map(|app| (at, app, 0)));
        self.next_count = at.saturating_add(COUNT_EVERY_MS.max((visited / TASKS_PER_MS) as i64));
        self.limit();
    }
}

fn is_failure(state: TaskState) -> bool {
    matches!(state, TaskState::Failed | TaskState::Error)
}

/// The name of an agent's host, or its id if the registry no longer has it.
fn host(master: &MasterNode, agent_id: &AgentId) -> String {
    let registry = master.registry();
    let unreachable = registry
        .unreachable()
        .get(agent_id)
        .map(|one| &one.admission);
    match registry.admitted().get(agent_id).or(unreachable) {
        Some(admission) => admission.info.hostname.clone(),
        None => agent_id.to_string(),
    }
}

pub fn of_master(master: &MasterNode, effect: &master::Effect) -> Option<Happening> {
    let master::Effect::Notice(master::Notice::Cluster(notice)) = effect else {
        return None;
    };
    match notice {
        Notice::AgentUnreachable { agent_id, .. } => Some(Happening::HostLost {
            host: host(master, agent_id),
        }),
        Notice::AgentReregistered {
            agent_id,
            was_unreachable: true,
            ..
        } => {
            let host = host(master, agent_id);
            Some(Happening::HostReturned { host })
        }
        Notice::TaskState {
            task_id,
            agent_id,
            from: Some(_),
            to,
            ..
        } if is_failure(*to) => {
            let task_id = Task::instance_of(task_id);
            let app = PathId::of_task(&task_id);
            Some(Happening::TaskFailed {
                task: task_id.to_string(),
                app: app.map_or("jobs or other frameworks".into(), |app| app.to_string()),
                host: host(master, agent_id),
                message: String::new(),
            })
        }
        _ => None,
    }
}

/// Converts an event of the service scheduler to a `Happening`, if it is relevant to the replay.
/// `services` is `None` if the scheduler instance lost its leadership in the step that emitted the
/// event.
pub fn of_services(services: Option<&Services>, event: &Event) -> Option<Happening> {
    match event {
        Event::Status { task, message } if is_failure(task.reported) => {
            Some(task_failed(task, message.clone()))
        }
        Event::UnhealthyKill { task, reason } => {
            Some(task_failed(task, format!("Killed as unhealthy. {reason}")))
        }
        Event::StepStarted(deployment, 0) => Some(Happening::DeploymentBegan {
            name: name(services, deployment),
        }),
        Event::DeploymentSucceeded(deployment) if !deployment.steps.is_empty() => {
            let name = name(services, deployment);
            Some(Happening::DeploymentDone { name })
        }
        Event::DeploymentFailed(deployment, why) => {
            let name = name(services, deployment);
            let why = why.clone();
            let own = failed_deployments(services, deployment)
                .filter(|one| one.deployment == deployment.id);
            let outcomes = Vec::from_iter(own.map(|one| one.outcome));
            let is_by_user =
                |one: &Outcome| matches!(one, Outcome::Cancelled | Outcome::Superseded);
            if outcomes.iter().any(is_by_user) {
                return Some(Happening::DeploymentCancelled { name, why });
            }
            let is_rolled_back = outcomes
                .iter()
                .any(|one| matches!(one, Outcome::Reverted(_)));
            Some(Happening::DeploymentFailed {
                name,
                why,
                is_rolled_back,
            })
        }
        _ => None,
    }
}

fn task_failed(task: &Task, message: String) -> Happening {
    Happening::TaskFailed {
        task: task.id.to_string(),
        app: task.app_id().to_string(),
        host: task.agent.hostname.to_string(),
        message,
    }
}

/// For each app in a deployment, the app's most recent deployment that did not succeed.
fn failed_deployments(
    services: Option<&Services>,
    deployment: &Deployment,
) -> impl Iterator<Item = Arc<FailedDeployment>> {
    let apps = deployment.apps.iter();
    apps.filter_map(move |app| services?.app(&app.id)?.failed_deployment)
}

/// The name of a deployment, such as `The rollback of /shop`.
fn name(services: Option<&Services>, deployment: &Deployment) -> String {
    let undoes = |one: Arc<FailedDeployment>| {
        matches!(one.outcome, Outcome::Reverted(_))
            && one.successor.as_ref() == Some(&deployment.id)
    };
    let only = |kind| {
        deployment
            .steps
            .iter()
            .flatten()
            .all(|action| action.kind == kind)
    };
    let kind = if failed_deployments(services, deployment).any(undoes) {
        "rollback"
    } else if only(ActionKind::Scale) {
        "scaling"
    } else if only(ActionKind::Stop) {
        "removal"
    } else {
        "deployment"
    };
    match &deployment.apps[..] {
        [] => format!("The {kind} {}", deployment.id),
        [app] => format!("The {kind} of {}", app.id),
        [app, others @ ..] => format!("The {kind} of {} and {} more", app.id, others.len()),
    }
}

pub fn of_jobs(output: &tepui_jobs::Output) -> Option<Happening> {
    let (job, record) = match output {
        tepui_jobs::Output::Ended { job, record } => (job, record),
        tepui_jobs::Output::Queue(output) => return of_queue(output),
        _ => return None,
    };
    match record.outcome {
        tepui_jobs::Outcome::Failed | tepui_jobs::Outcome::Missed(_) => {
            Some(Happening::RunFailed {
                job: job.name.to_string(),
                outcome: record.outcome.to_string(),
            })
        }
        tepui_jobs::Outcome::Succeeded | tepui_jobs::Outcome::Skipped(_) => None,
    }
}

/// Reports a member that has failed, and has no retry left.
fn of_queue(output: &tepui_queue::Output) -> Option<Happening> {
    match output {
        tepui_queue::Output::Ended {
            id,
            how,
            state: MemberState::Failed,
            ..
        } => Some(Happening::RunFailed {
            job: format!("submission {id}"),
            outcome: how.name().into(),
        }),
        _ => None,
    }
}

#[test]
fn a_member_is_reported_when_it_has_failed_for_good() {
    let ended = |state| {
        of_jobs(&tepui_jobs::Output::Queue(tepui_queue::Output::Ended {
            id: 12,
            index: 3,
            attempt: 1,
            how: tepui_queue::Ending::TimedOut,
            state,
        }))
    };
    assert!(ended(MemberState::Waiting).is_none());
    let Some(Happening::RunFailed { job, outcome }) = ended(MemberState::Failed) else {
        panic!("the failure is not reported");
    };
    assert_eq!((&*job, &*outcome), ("submission 12", "timed out"));
}
