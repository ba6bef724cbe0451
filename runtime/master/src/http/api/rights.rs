//! Applies the caller's permissions to the web UI.

use parking_lot::Mutex;
use tepui_api::model::{Cluster, Framework, Task, Visible};
use tepui_api::rights::{self, Object as Named, Policy, Verb};
use tepui_core::access::{Action, Object};
use tepui_process::access::Caller;
use tepui_process::access::objects::{Owner, Work};

/// Decides which roles, apps and other objects a caller with limited permissions may see in the web
/// UI.
pub struct Limits<'a>(pub &'a Caller);

impl Visible for Limits<'_> {
    fn may(&self, action: Action, object: &Object<'_>) -> bool {
        self.0.may(action, object)
    }

    fn framework(&self, framework: &Framework) -> bool {
        owner(framework).is_visible(self.0.rights(), roles(framework))
    }

    fn task(&self, framework: &Framework, id: &str, task: Option<&Task>) -> bool {
        self.0
            .may(Action::ViewTasks, &work(framework, id, task).object())
    }

    fn is_own(&self, by: &str) -> bool {
        by.rsplit_once('@')
            .is_some_and(|(name, _)| self.0.name() == Some(name))
    }
}

/// The part of `whole` that `caller` may see. `None` if that is all of it.
pub fn filtered(caller: &Caller, whole: &Cluster) -> Option<Cluster> {
    (!caller.sees_all()).then(|| whole.filtered(&Limits(caller)))
}

fn owner(framework: &Framework) -> Owner<'_> {
    Owner {
        user: &framework.user,
        principal: Some(&*framework.principal).filter(|name| !name.is_empty()),
    }
}

fn roles(framework: &Framework) -> impl Iterator<Item = &str> {
    framework.roles.iter().map(|role| &**role)
}

fn work<'a>(framework: &'a Framework, id: &'a str, task: Option<&'a Task>) -> Work<'a> {
    match task.and_then(|task| Some((task, task.info.as_ref()?))) {
        Some((task, info)) => owner(framework).work(id, Some(&task.role), info.user()),
        // The leader has no record of the task. Its role is certain only if the framework has just
        // one role.
        None => {
            let role = if framework.roles.len() == 1 {
                roles(framework).next()
            } else {
                None
            };
            owner(framework).sandbox(id, role, None)
        }
    }
}

/// Answers the web UI's permission checks for one request.
pub struct CallerPolicy<'a> {
    caller: &'a Caller,
    /// The part of the cluster that the caller may see.
    cluster: &'a Cluster,
    is_logged_in: bool,
    last_refused: Mutex<Option<(Verb, Named)>>,
}

impl Policy for CallerPolicy<'_> {
    fn may(&self, _: &rights::Caller, verb: Verb, named: &Named) -> bool {
        let is_allowed = self.check(verb, named, &|action, object| {
            self.caller.may(action, object)
        });
        if !is_allowed {
            *self.last_refused.lock() = Some((verb, named.clone()));
        }
        is_allowed
    }

    fn offers(&self, _: &rights::Caller, verb: Verb) -> bool {
        self.check(verb, &Named::All, &|action, object| {
            self.caller.may(action, object)
        })
    }

    fn is_logged_in(&self) -> bool {
        self.is_logged_in
    }
}

impl<'a> CallerPolicy<'a> {
    pub fn new(caller: &'a Caller, cluster: &'a Cluster, is_logged_in: bool) -> CallerPolicy<'a> {
        CallerPolicy {
            caller,
            cluster,
            is_logged_in,
            last_refused: Mutex::default(),
        }
    }

    /// Records the missing permission in the audit log. Most checks only decide whether to show a
    /// button, so this is called only after the web UI has refused the request.
    pub fn audit_refusal(&self) {
        if let Some((verb, named)) = self.last_refused.lock().take() {
            self.check(verb, &named, &|action, object| {
                self.caller.decide(action, object).is_ok()
            });
        }
    }

    /// Whether the verb concerns apps or jobs, and the caller's permissions cover no app or no job,
    /// respectively.
    fn has_none(&self, verb: Verb) -> bool {
        match verb {
            Verb::ViewApps | Verb::UpdateApps => self.caller.rights().apps.is_empty(),
            Verb::ViewJobs | Verb::UpdateJobs => self.caller.rights().jobs.is_empty(),
            _ => false,
        }
    }

    fn has_no_secrets(&self) -> bool {
        self.caller.rights().secrets.is_empty()
    }

    fn check(&self, verb: Verb, named: &Named, may: &dyn Fn(Action, &Object<'_>) -> bool) -> bool {
        if !may(Action::ViewCluster, &Object::CLUSTER) {
            return false;
        }
        let action = action(verb);
        let whole = || may(action, &Object::CLUSTER);
        let some = || self.caller.rights().allows_some(action) || whole();
        // The decision for an object that is not found. It must not let the caller distinguish a
        // hidden object from one that does not exist.
        let unknown = || if action.is_read() { some() } else { whole() };
        let of_framework = |id: &str| match self.cluster.framework(id) {
            Some(one) if !action.is_read() => {
                let objects = owner(one).objects(roles(one));
                objects.iter().all(|object| may(action, object))
            }
            _ => unknown(),
        };
        match named {
            // A teardown that names no framework can only be the deletion of a scheduler's stored
            // state, which requires an administrator.
            Named::All if verb == Verb::TeardownFrameworks => {
                may(Action::Administer, &Object::CLUSTER)
            }
            Named::All if verb == Verb::UpdateSecrets && self.has_no_secrets() => {
                may(Action::Administer, &Object::CLUSTER)
            }
            Named::All if is_of_hosts(verb) => whole(),
            // If the caller's permissions cover no app (or no job) at all, require cluster-wide
            // permission. Such a caller cannot see the scheduler, so the web UI would otherwise
            // wrongly advise starting one.
            Named::All if self.has_none(verb) => whole(),
            Named::All => some(),
            Named::Agent(_) | Named::Machine(_) => whole(),
            Named::Role(name) => may(action, &Object::role(name)),
            Named::App(id) => may(action, &Object::app(id)),
            Named::Job(name) => may(action, &Object::job(name)),
            Named::Secret(name) => may(action, &Object::secret(name)),
            Named::Framework(id) => of_framework(id),
            Named::Offer(id) => match self.cluster.offers().get(id.as_str()) {
                Some(offer) => of_framework(&offer.framework_id),
                None => unknown(),
            },
            Named::Task {
                framework_id,
                task_id,
            } => {
                let task = self.cluster.tasks().get(framework_id, task_id);
                match self.cluster.framework(framework_id).zip(task) {
                    Some((of, task)) => may(action, &work(of, task_id, Some(task)).object()),
                    None => unknown(),
                }
            }
        }
    }
}

/// Whether the verb changes agents or machines, which belong to no role.
const fn is_of_hosts(verb: Verb) -> bool {
    matches!(
        verb,
        Verb::DrainAgents
            | Verb::DeactivateAgents
            | Verb::ReactivateAgents
            | Verb::MarkAgentsGone
            | Verb::UpdateMaintenanceSchedules
            | Verb::StartMaintenances
            | Verb::StopMaintenances
    )
}

const fn action(verb: Verb) -> Action {
    match verb {
        // These verbs need no action of their own, because the lists that they guard are filtered
        // for each caller.
        Verb::ViewCluster
        | Verb::ViewAgents
        | Verb::ViewFrameworks
        | Verb::ViewOffers
        | Verb::ViewMasters
        | Verb::ViewTimeline => Action::ViewCluster,
        Verb::ViewTasks => Action::ViewTasks,
        Verb::ViewRoles => Action::ViewRoles,
        Verb::GetMaintenanceSchedules => Action::GetMaintenanceSchedules,
        Verb::AccessSandboxes => Action::AccessSandboxes,
        Verb::OpenTerminals => Action::LaunchNestedContainerSessionsAsUser,
        Verb::KillTasks => Action::KillTasks,
        Verb::DrainAgents => Action::DrainAgents,
        Verb::DeactivateAgents => Action::DeactivateAgents,
        Verb::ReactivateAgents => Action::ReactivateAgents,
        Verb::MarkAgentsGone => Action::MarkAgentsGone,
        Verb::TeardownFrameworks => Action::TeardownFrameworks,
        Verb::RescindOffers => Action::RescindOffers,
        Verb::UpdateQuotas => Action::UpdateQuotas,
        Verb::UpdateWeights => Action::UpdateWeights,
        Verb::UpdateMaintenanceSchedules => Action::UpdateMaintenanceSchedules,
        Verb::StartMaintenances => Action::StartMaintenances,
        Verb::StopMaintenances => Action::StopMaintenances,
        Verb::ViewApps => Action::ViewApps,
        Verb::UpdateApps => Action::UpdateApps,
        Verb::ViewJobs => Action::ViewJobs,
        Verb::UpdateJobs => Action::UpdateJobs,
        Verb::RunJobs => Action::RunJobs,
        Verb::ManageData => Action::ManageData,
        Verb::ViewSecrets => Action::ViewSecrets,
        Verb::UpdateSecrets => Action::UpdateSecrets,
        Verb::Administer => Action::Administer,
    }
}
