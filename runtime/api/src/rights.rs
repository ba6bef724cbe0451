//! Authorization. Every view and action checks the server's [`Policy`]. Lists are filtered
//! beforehand by [`crate::model::Cluster::filtered`].

use std::fmt;

/// Who sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The name of an authenticated user.
    pub name: Option<String>,
    /// Where the request came from.
    pub address: String,
}

/// The action that a request performs. Uses the name from Mesos' ACLs where one exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verb {
    ViewCluster,
    ViewTasks,
    ViewAgents,
    ViewFrameworks,
    ViewRoles,
    ViewOffers,
    ViewMasters,
    ViewTimeline,
    GetMaintenanceSchedules,
    AccessSandboxes,
    OpenTerminals,
    KillTasks,
    DrainAgents,
    DeactivateAgents,
    ReactivateAgents,
    MarkAgentsGone,
    TeardownFrameworks,
    RescindOffers,
    UpdateQuotas,
    UpdateWeights,
    UpdateMaintenanceSchedules,
    StartMaintenances,
    StopMaintenances,
    ViewApps,
    UpdateApps,
    ViewJobs,
    UpdateJobs,
    RunJobs,
    ManageData,
    ViewSecrets,
    UpdateSecrets,
    Administer,
}

impl Verb {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Verb::ViewCluster => "view_cluster",
            Verb::ViewTasks => "view_tasks",
            Verb::ViewAgents => "view_agents",
            Verb::ViewFrameworks => "view_frameworks",
            Verb::ViewRoles => "view_roles",
            Verb::ViewOffers => "view_offers",
            Verb::ViewMasters => "view_masters",
            Verb::ViewTimeline => "view_timeline",
            Verb::GetMaintenanceSchedules => "get_maintenance_schedules",
            Verb::AccessSandboxes => "access_sandboxes",
            Verb::OpenTerminals => "launch_nested_container_sessions_as_user",
            Verb::KillTasks => "kill_tasks",
            Verb::DrainAgents => "drain_agents",
            Verb::DeactivateAgents => "deactivate_agents",
            Verb::ReactivateAgents => "reactivate_agents",
            Verb::MarkAgentsGone => "mark_agents_gone",
            Verb::TeardownFrameworks => "teardown_frameworks",
            Verb::RescindOffers => "rescind_offers",
            Verb::UpdateQuotas => "update_quotas",
            Verb::UpdateWeights => "update_weights",
            Verb::UpdateMaintenanceSchedules => "update_maintenance_schedules",
            Verb::StartMaintenances => "start_maintenances",
            Verb::StopMaintenances => "stop_maintenances",
            Verb::ViewApps => "view_apps",
            Verb::UpdateApps => "update_apps",
            Verb::ViewJobs => "view_jobs",
            Verb::UpdateJobs => "update_jobs",
            Verb::RunJobs => "run_jobs",
            Verb::ManageData => "manage_data",
            Verb::ViewSecrets => "view_secrets",
            Verb::UpdateSecrets => "update_secrets",
            Verb::Administer => "administer",
        }
    }
}

/// The object on which a permission is checked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Object {
    /// The cluster, or any object of the kind that the verb applies to. Lists are filtered
    /// separately, and a scheduler checks each app of a group itself.
    All,
    Task {
        framework_id: String,
        task_id: String,
    },
    Agent(String),
    Framework(String),
    Role(String),
    Offer(String),
    Machine(String),
    App(String),
    Job(String),
    Secret(String),
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::All => f.write_str("the cluster"),
            Object::Task {
                framework_id,
                task_id,
            } => write!(f, "task {task_id} of {framework_id}"),
            Object::Agent(id) => write!(f, "agent {id}"),
            Object::Framework(id) => write!(f, "framework {id}"),
            Object::Role(name) => write!(f, "role {name}"),
            Object::Offer(id) => write!(f, "offer {id}"),
            Object::Machine(host) => write!(f, "machine {host}"),
            Object::App(id) => write!(f, "app {id}"),
            Object::Job(name) => write!(f, "job {name}"),
            Object::Secret(name) => write!(f, "secret {name}"),
        }
    }
}

/// Decides what callers may do.
pub trait Policy: Sync {
    fn may(&self, caller: &Caller, verb: Verb, object: &Object) -> bool;

    /// Whether a page shows the menu entries and buttons for `verb`. Unlike a refusal by
    /// [`Policy::may`], the answer is never the reason why a request fails.
    fn offers(&self, caller: &Caller, verb: Verb) -> bool {
        self.may(caller, verb, &Object::All)
    }

    /// Whether the caller is authenticated. Pages then show the caller's name and a logout button.
    fn is_logged_in(&self) -> bool {
        false
    }
}

/// Every caller may do everything, as in an insecure cluster.
#[derive(Clone, Copy, Debug)]
pub struct AllowAll;

impl Policy for AllowAll {
    fn may(&self, _: &Caller, _: Verb, _: &Object) -> bool {
        true
    }
}

/// Denies everything. Used to test that every route checks permissions.
#[derive(Clone, Copy, Debug)]
pub struct DenyAll;

impl Policy for DenyAll {
    fn may(&self, _: &Caller, _: Verb, _: &Object) -> bool {
        false
    }
}
