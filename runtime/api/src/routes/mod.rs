//! The routes under `/tepui/v1`, and their handlers.
//!
//! To add a route, write a handler that returns a named type, add a line to [`ROUTES`], list the
//! route in `runtime/docs/reference/api.md`, and rewrite `openapi.json` with
//! `TEPUI_REWRITE=1 cargo test -p tepui-api openapi`. The line's permission is checked before the
//! handler runs. A handler that needs IO returns a [`crate::Stop`], and runs again with the result.

pub mod access;
pub mod act;
pub mod apps;
pub mod change;
pub mod cluster;
pub mod define;
pub mod images;
pub mod jobs;
mod map;
pub mod operations;
mod route;
pub mod sandboxes;
mod setup;
pub mod tasks;
#[cfg(test)]
mod tests;
mod volumes;

pub(crate) use route::{Body, find};
pub use route::{Handler, Method, Route, Scope, Streamed, methods};

use crate::act::Preview;
use crate::answer::{Entry, Text, json};
use crate::log::Log;
use crate::model::{Event, Window};
#[cfg(test)]
use crate::openapi;
use crate::problems::Fault;
use crate::rights::Verb;
use crate::risks::Risks;
use crate::schedulers::Domains;
use crate::schedulers::network::{Account, BackupPlace, Balancers, Network};
use crate::schedulers::operations::OperationData;
use crate::schedulers::queue::{Queue, SubmissionDetail};
use crate::schedulers::storage::{Backups, Listed};
use crate::schedulers::{Calendar, Deployment, Graph, GroupDetail, JobDetail, Rows};
use crate::terminal::Size;
use crate::view::{
    AgentDetail, AgentRow, ClaimRow, FrameworkDetail, FrameworkRow, List, Map, Masters, OfferRow,
    OperationRow, Overview, RoleDetail, RoleRow, Search, TaskDetail, TaskRow, Why,
};
use access::Filtered;
use access::audit::AuditLog;
use access::secrets::Secrets;
use act::{ActRequest, Acted};
use apps::{AppList, OneApp};
use change::{ChangeRequest, Changed};
use cluster::{Capacity, Meanings};
use define::Edited;
use images::{Images, RemoveImage, RemovedImage};
use jobs::JobList;
use operations::{CancelRequest, Cancellation, Operations};
use sandboxes::Recalled;
use tepui_security::api::{ListedPrincipal, ListedToken};
use tepui_usage_history::AppUsage;

/// What the paths of all routes begin with.
pub const PREFIX: &str = "/tepui/v1";

/// Declares [`ROUTES`], each as
/// `ID = METHOD "PATH" [QUERY]: VERB on SCOPE => HANDLER(BODY) -> RESPONSE as SCHEMA`. The query
/// parameters and the body are optional. The compiler checks both types against the handler.
/// `SCHEMA` describes a response whose type is in another package. Clients that are generated from
/// the OpenAPI description name their functions after `ID`, so it never changes.
macro_rules! routes {
    (@schema) => { None };
    (@schema $type:ty) => { Some(|generator| generator.subschema_for::<$type>()) };
    (@schema $type:ty, $schema:ty) => { routes!(@schema $schema) };
    ($(
        $(#[doc = $description:literal])+
        $id:ident = $method:ident $path:literal $([$($query:tt),+])?: $verb:ident on $scope:ident
            => $($handler:ident)::+ $(($request:ty))? -> $response:ty $(as $schema:ty)?;
    )+) => {
        /// The routes that the leader serves. Other masters forward them.
        pub static ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            verb: Verb::$verb,
            scope: Scope::$scope,
            handler: |context| {
                let response: $response =
                    $($handler)::+(context $(, &<$request>::of_request(context.request)?)?)?;
                Ok(json(200, &response))
            },
        }),+];

        /// What the OpenAPI description says about each of the [`ROUTES`], in the same order.
        #[cfg(test)]
        pub(crate) static OPERATIONS: &[openapi::Operation] = &[$(openapi::Operation {
            id: stringify!($id),
            description: concat!($($description),+),
            query: &[$($(stringify!($query)),+)?],
            request: routes!(@schema $($request)?),
            response: routes!(@schema $response $(, $schema)?),
        }),+];
    };
}

routes! {
    /// The same as `overview`.
    get_root = Get "": ViewCluster on All => cluster::overview -> Overview;
    /// The cluster's masters, resources, counts and problems.
    get_overview = Get "overview": ViewCluster on All => cluster::overview -> Overview;
    /// The problems that need an operator.
    list_faults = Get "faults" [also]: ViewCluster on All => cluster::faults -> Vec<Fault>;
    /// Server-sent events that say when the cluster has changed.
    watch_events = Get "events" [after]: ViewCluster on All => cluster::events -> Streamed;
    /// Searches tasks, agents, frameworks, roles, apps and jobs.
    search = Get "search" [q]: ViewCluster on All => cluster::search -> Search;
    /// The meaning of each kind of problem and note.
    get_help = Get "help": ViewCluster on All => cluster::help -> Meanings;
    /// Why a framework, role, app or task shape gets no resources.
    explain_waiting = Get "why" [framework, role, app, shape]:
        ViewCluster on All => cluster::why -> Why;
    /// The free resources, or how many tasks of a shape fit.
    get_capacity = Get "capacity" [shape, count]:
        ViewCluster on All => cluster::capacity -> Capacity;
    /// Lists tasks.
    list_tasks = Get "tasks" [q, sort, limit, after]:
        ViewTasks on All => tasks::list -> List<TaskRow>;
    /// One task.
    get_task = Get "tasks/*/*": ViewTasks on Task => tasks::one -> TaskDetail;
    /// A part of a file in the task's sandbox. The default is the end of `stdout`.
    read_task_file = Get "tasks/*/*/log" [path, offset, length]:
        AccessSandboxes on Task => tasks::log -> Text;
    /// Lists a directory of the task's sandbox.
    list_task_files = Get "tasks/*/*/files" [path]:
        AccessSandboxes on Task => tasks::directory -> Vec<Entry>;
    /// The bytes of a file in the task's sandbox.
    download_task_file = Get "tasks/*/*/download" [path, from]:
        AccessSandboxes on Task => tasks::download -> Streamed;
    /// The task in which a terminal would open.
    get_terminal_task = Get "tasks/*/*/terminal":
        OpenTerminals on Task => tasks::known -> TaskDetail;
    /// Starts a shell in the task's container, and streams its output.
    open_terminal = Post "tasks/*/*/terminal":
        OpenTerminals on Task => tasks::open_terminal(Size) -> Streamed;
    /// Searches the agents for finished tasks, and adds them to the list of tasks.
    search_sandboxes = Get "sandboxes" [name]:
        AccessSandboxes on All => sandboxes::search -> Recalled;
    /// Lists agents.
    list_agents = Get "agents" [q, sort, limit, after]:
        ViewAgents on All => cluster::agents -> List<AgentRow>;
    /// One agent.
    get_agent = Get "agents/*": ViewAgents on Agent => cluster::agent -> AgentDetail;
    /// The state and load of all agents, in groups.
    get_map = Get "map" [group]: ViewAgents on All => map::data -> Map;
    /// The agent at a position in the map.
    get_map_agent = Get "map/agent" [by, group, index]: ViewAgents on All => map::agent -> AgentRow;
    /// Lists frameworks.
    list_frameworks = Get "frameworks" [q, sort, limit, after]:
        ViewFrameworks on All => cluster::frameworks -> List<FrameworkRow>;
    /// One framework.
    get_framework = Get "frameworks/*":
        ViewFrameworks on Framework => cluster::framework -> FrameworkDetail;
    /// Lists roles.
    list_roles = Get "roles": ViewRoles on All => cluster::roles -> List<RoleRow>;
    /// One role.
    get_role = Get "roles/*": ViewRoles on Role => cluster::role -> RoleDetail;
    /// Lists outstanding offers.
    list_offers = Get "offers" [q, sort, limit, after]:
        ViewOffers on All => cluster::offers -> List<OfferRow>;
    /// Lists the claims of waiting work.
    list_claims = Get "claims" [q, sort, limit, after]:
        ViewOffers on All => cluster::claims -> List<ClaimRow>;
    /// What the loss of each host, rack and zone would do.
    get_risks = Get "risks": ViewAgents on All => cluster::risks -> Risks;
    /// Lists maintenance windows.
    list_maintenance = Get "maintenance":
        GetMaintenanceSchedules on All => cluster::maintenance -> List<Window>;
    /// Lists the masters.
    list_masters = Get "masters": ViewMasters on All => cluster::masters -> Masters;
    /// Lists past events.
    list_timeline = Get "timeline" [q, sort, limit, after]:
        ViewTimeline on All => cluster::timeline -> List<Event>;
    /// Lists the operations of the master and of all app schedulers.
    list_operations = Get "operations" [q, sort, limit, after, framework]:
        ViewCluster on All => operations::list -> Operations;
    /// One operation, with its notes and its result.
    get_operation = Get "operations/*" [framework]:
        ViewCluster on Operation => operations::one -> OperationRow;
    /// The backup that an operation about volumes restores, or where it expects a file.
    get_operation_data = Get "operations/*/data" [framework]:
        ViewCluster on Operation => operations::data -> OperationData;
    /// Previews the cancellation of an operation. Also requires the permissions of its start.
    preview_cancellation = Get "operations/*/cancel" [framework, keep_deactivated]:
        ViewCluster on Operation => operations::preview -> Cancellation;
    /// Cancels an operation, or previews that. Also requires the permissions of its start.
    cancel_operation = Post "operations/*/cancel":
        ViewCluster on Operation => operations::cancel(CancelRequest) -> Cancellation;
    /// Lists apps and pods, or their definitions.
    list_apps = Get "apps" [framework, q, status, offset, limit, label, definitions, balancers]:
        ViewApps on All => apps::list -> AppList;
    /// One app or pod, or its notices.
    get_app = Get "apps/*" [framework, changes, notices]: ViewApps on App => apps::one -> OneApp;
    /// A group or a Compose project: its apps, their dependencies and addresses, and its volumes.
    get_group = Get "group" [framework, id]: ViewApps on All => apps::group -> GroupDetail;
    /// The releases of a project, and the newest one of each project below it.
    list_releases = Get "releases" [framework, project, number, since]:
        ViewApps on All => apps::releases -> crate::schedulers::releases::Releases;
    /// What an app has used during the last hour or day.
    get_app_usage = Get "usage/*" [framework, range]: ViewApps on App => apps::usage -> AppUsage;
    /// The output of an app's tasks. Also requires `access_sandboxes` on each task.
    read_app_log = Get "log" [app, framework, task, q, after]: ViewApps on App => apps::log -> Log;
    /// Lists the deployments in progress.
    list_deployments = Get "deployments" [framework, id]:
        ViewApps on All => apps::deployments -> Rows<Deployment>;
    /// The cluster network's settings, hosts, apps and problems.
    get_network = Get "network" [framework]: ViewApps on All => setup::network -> Network;
    /// Lists the load balancers. Requires the permission on all apps.
    list_balancers = Get "balancers" [framework]: ViewApps on All => setup::balancers -> Balancers;
    /// Lists what apps publish, with the state of the certificates.
    list_domains = Get "domains" [framework]: ViewApps on All => setup::domains -> Domains;
    /// The account at the ACME CA.
    get_acme = Get "acme" [framework]: ViewApps on All => setup::acme -> Account;
    /// The place for backups outside the cluster. Requires the permission on all apps.
    get_backup_place = Get "backup-place" [framework]:
        ViewApps on All => setup::backup_place -> BackupPlace;
    /// Lists the volumes of apps, and the copies of named volumes.
    list_volumes = Get "volumes" [framework, after]: ViewApps on All => volumes::list -> Listed;
    /// Lists the backups of volumes.
    list_backups = Get "backups" [framework, name, after]:
        ViewApps on All => volumes::backups -> Backups;
    /// Lists the images that the cluster keeps, with their copies.
    list_images = Get "images" [group, offset, limit]: ViewApps on All => images::list -> Images;
    /// Removes a tag of a pushed image, or by its digest the image with all its tags.
    remove_image = Post "images/remove":
        UpdateApps on All => images::remove(RemoveImage) -> RemovedImage;
    /// Lists jobs, or their definitions.
    list_jobs = Get "jobs" [framework, q, status, offset, limit, definitions]:
        ViewJobs on All => jobs::list -> JobList;
    /// One job, with its runs.
    get_job = Get "jobs/*" [framework]: ViewJobs on Job => jobs::one -> JobDetail;
    /// Past and scheduled runs during an hour, a day or a week.
    get_calendar = Get "calendar" [framework, span, from]:
        ViewJobs on All => jobs::calendar -> Calendar;
    /// The dependencies between jobs.
    get_job_graph = Get "graph" [framework, job]: ViewJobs on All => jobs::graph -> Graph;
    /// Lists submissions. Also requires `view_jobs` or `update_apps`.
    list_submissions = Get "queue" [framework, q, status, offset, limit, submitter]:
        ViewCluster on All => jobs::queue -> Queue;
    /// One submission. Also requires `view_jobs` or `update_apps`.
    get_submission = Get "queue/*" [framework, brief]:
        ViewCluster on Submission => jobs::submission -> SubmissionDetail;
    /// Lists the names and users of secrets.
    list_secrets = Get "secrets" [q]: ViewSecrets on All => access::secrets::list -> Secrets;
    /// Lists principals.
    list_principals = Get "principals" [q]:
        Administer on All => access::principals::list -> Filtered<ListedPrincipal>
        as Filtered<openapi::Principal>;
    /// Lists tokens, without their secrets.
    list_tokens = Get "tokens" [q]:
        Administer on All => access::tokens::list -> Filtered<ListedToken>
        as Filtered<openapi::Token>;
    /// The newest lines of the audit log.
    list_audit = Get "audit" [q, principal, since, agent, refused, limit]:
        Administer on All => access::audit::list -> AuditLog;
    /// The state of the web UI's editor for an app.
    get_app_editor = Get "define/app" [app, framework, version]:
        ViewApps on App => define::app -> Edited;
    /// Checks the editor's form, which is the body. Also requires `update_apps`.
    check_app_form = Post "define/app" [app, framework]: ViewApps on App => define::app -> Edited;
    /// The state of the web UI's editor for a job.
    get_job_editor = Get "define/job" [job, framework]: ViewJobs on Job => define::job -> Edited;
    /// Checks the editor's form, which is the body. Also requires `update_jobs`.
    check_job_form = Post "define/job" [job, framework]: ViewJobs on Job => define::job -> Edited;
    /// Previews a change of an app or job. Also requires the change's permission.
    preview_change = Get "change" [
        do, framework, app, job, version, deployment, volumes, submission, group, wipe, early,
        instances, definition, project, to
    ]:
        ViewCluster on All => change::preview -> Changed;
    /// Applies or previews a change of an app or job. Also requires its permission.
    apply_change = Post "change": ViewCluster on All => change::apply(ChangeRequest) -> Changed;
    /// Previews the change in a form of the web UI. Also requires the change's permission.
    preview_act = Get "act" [
        do, agent, task, offer, machine, framework, role, grace, mark_gone, weight, from, for,
        "guarantee-cpus", "guarantee-mem", "guarantee-disk", "guarantee-gpus", "limit-cpus",
        "limit-mem", "limit-disk", "limit-gpus", start_first, app, host, force
    ]:
        ViewCluster on All => act::preview -> Preview;
    /// Applies or previews a change of the cluster. Also requires its permission.
    apply_act = Post "act": ViewCluster on All => act::apply(ActRequest) -> Acted;
}

/// Who may call one of the [`LOCAL_ROUTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Every client, even without TLS.
    Public,
    /// Every client with TLS.
    Anybody,
    /// Callers with the permission `view_cluster`.
    Viewers,
    /// Administrators and other masters.
    Administrators,
}

/// A `GET` route that each master answers from its own state, without the leader.
#[derive(Clone, Copy, Debug)]
pub struct LocalRoute {
    /// The path relative to `/tepui/v1`.
    pub path: &'static str,
    pub access: Access,
}

/// The routes whose handlers are in the master's package.
pub static LOCAL_ROUTES: &[LocalRoute] = &[
    // Commands probe this without TLS, before they have chosen a master.
    LocalRoute {
        path: "ready",
        access: Access::Public,
    },
    // This is for load balancers, and reveals no more than `/redirect` does.
    LocalRoute {
        path: "leads",
        access: Access::Anybody,
    },
    LocalRoute {
        path: "openapi.json",
        access: Access::Viewers,
    },
    LocalRoute {
        path: "next-change",
        access: Access::Viewers,
    },
    LocalRoute {
        path: "history",
        access: Access::Administrators,
    },
    LocalRoute {
        path: "disk",
        access: Access::Administrators,
    },
];
