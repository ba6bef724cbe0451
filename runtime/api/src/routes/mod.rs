//! The routes under `/tepui/v1`, and their handlers.
//!
//! To add a route, write a handler that returns a named type, add a line to [`ROUTES`], and list
//! the route in `runtime/docs/reference/api.md`. The line's permission is checked before the
//! handler runs. A handler that needs IO returns a [`crate::Stop`], and runs again with the result.

pub mod access;
pub mod act;
pub mod apps;
pub mod change;
pub mod cluster;
pub mod define;
pub mod jobs;
mod map;
mod route;
pub mod sandboxes;
pub mod tasks;
#[cfg(test)]
mod tests;

pub(crate) use route::find;
pub use route::{Handler, Method, Route, Scope, Streamed, methods};

use crate::act::Preview;
use crate::answer::{Entry, Text, json};
use crate::faults::Fault;
use crate::log::Log;
use crate::model::{Event, Window};
use crate::rights::Verb;
use crate::schedulers::queue::{Queue, SubmissionDetail};
use crate::schedulers::{Calendar, Deployment, Graph, JobDetail, Rows};
use crate::terminal::Size;
use crate::view::{
    AgentDetail, AgentRow, ClaimRow, FrameworkDetail, FrameworkRow, List, Map, Masters, OfferRow,
    Overview, RoleDetail, RoleRow, Search, TaskDetail, TaskRow, Why,
};
use access::Filtered;
use access::audit::AuditLog;
use access::secrets::Secrets;
use act::{ActRequest, Acted};
use apps::{AppList, OneApp};
use change::{ChangeRequest, Changed};
use cluster::{Capacity, Meanings};
use define::Edited;
use jobs::JobList;
use route::Body;
use sandboxes::Recalled;
use tepui_security::api::{ListedPrincipal, ListedToken};
use tepui_usage_history::AppUsage;

/// What the paths of all routes begin with.
pub const PREFIX: &str = "/tepui/v1";

/// Declares routes, each as `METHOD "PATH" [QUERY]: VERB on SCOPE => HANDLER(BODY) -> RESPONSE`.
/// The query parameters and the body are optional. The compiler checks both types against the
/// handler.
macro_rules! routes {
    (@name) => { None };
    (@name $request:ty) => { Some(stringify!($request)) };
    ($(
        $(#[doc = $description:literal])+
        $method:ident $path:literal $([$($query:ident),+])?: $verb:ident on $scope:ident
            => $($handler:ident)::+ $(($request:ty))? -> $response:ty;
    )+) => {
        &[$(Route {
            method: Method::$method,
            path: $path,
            verb: Verb::$verb,
            scope: Scope::$scope,
            handler: |context| {
                let response: $response =
                    $($handler)::+(context $(, &<$request>::read(context.request.body)?)?)?;
                Ok(json(200, &response))
            },
            description: concat!($($description),+),
            query: &[$($(stringify!($query)),+)?],
            request: routes!(@name $($request)?),
            response: stringify!($response),
        }),+]
    };
}

/// The routes that the leader serves. Other masters forward them.
pub static ROUTES: &[Route] = routes! {
    /// The same as `overview`.
    Get "": ViewCluster on All => cluster::overview -> Overview;
    /// The cluster's masters, resources, counts and problems.
    Get "overview": ViewCluster on All => cluster::overview -> Overview;
    /// The problems that need an operator.
    Get "faults" [also]: ViewCluster on All => cluster::faults -> Vec<Fault>;
    /// Server-sent events that say when the cluster has changed.
    Get "events" [after]: ViewCluster on All => cluster::events -> Streamed;
    /// Searches tasks, agents, frameworks, roles, apps and jobs.
    Get "search" [q]: ViewCluster on All => cluster::search -> Search;
    /// The meaning of each kind of problem and note.
    Get "help": ViewCluster on All => cluster::help -> Meanings;
    /// Why a framework, role, app or task shape gets no resources.
    Get "why" [framework, role, app, shape]: ViewCluster on All => cluster::why -> Why;
    /// The free resources, or how many tasks of a shape fit.
    Get "capacity" [shape, count]: ViewCluster on All => cluster::capacity -> Capacity;
    /// Lists tasks.
    Get "tasks" [q, sort, limit, after]: ViewTasks on All => tasks::list -> List<TaskRow>;
    /// One task.
    Get "tasks/*/*": ViewTasks on Task => tasks::one -> TaskDetail;
    /// A part of a file in the task's sandbox. The default is the end of `stdout`.
    Get "tasks/*/*/log" [path, offset, length]: AccessSandboxes on Task => tasks::log -> Text;
    /// Lists a directory of the task's sandbox.
    Get "tasks/*/*/files" [path]: AccessSandboxes on Task => tasks::directory -> Vec<Entry>;
    /// The bytes of a file in the task's sandbox.
    Get "tasks/*/*/download" [path, from]: AccessSandboxes on Task => tasks::download -> Streamed;
    /// The task in which a terminal would open.
    Get "tasks/*/*/terminal": OpenTerminals on Task => tasks::known -> TaskDetail;
    /// Starts a shell in the task's container, and streams its output.
    Post "tasks/*/*/terminal": OpenTerminals on Task => tasks::open_terminal(Size) -> Streamed;
    /// Searches the agents for finished tasks, and adds them to the list of tasks.
    Get "sandboxes" [name]: AccessSandboxes on All => sandboxes::search -> Recalled;
    /// Lists agents.
    Get "agents" [q, sort, limit, after]: ViewAgents on All => cluster::agents -> List<AgentRow>;
    /// One agent.
    Get "agents/*": ViewAgents on Agent => cluster::agent -> AgentDetail;
    /// The state and load of all agents, in groups.
    Get "map" [group]: ViewAgents on All => map::data -> Map;
    /// The agent at a position in the map.
    Get "map/agent" [by, group, index]: ViewAgents on All => map::agent -> AgentRow;
    /// Lists frameworks.
    Get "frameworks" [q, sort, limit, after]:
        ViewFrameworks on All => cluster::frameworks -> List<FrameworkRow>;
    /// One framework.
    Get "frameworks/*": ViewFrameworks on Framework => cluster::framework -> FrameworkDetail;
    /// Lists roles.
    Get "roles": ViewRoles on All => cluster::roles -> List<RoleRow>;
    /// One role.
    Get "roles/*": ViewRoles on Role => cluster::role -> RoleDetail;
    /// Lists outstanding offers.
    Get "offers" [q, sort, limit, after]: ViewOffers on All => cluster::offers -> List<OfferRow>;
    /// Lists the claims of waiting work.
    Get "claims" [q, sort, limit, after]: ViewOffers on All => cluster::claims -> List<ClaimRow>;
    /// Lists maintenance windows.
    Get "maintenance": GetMaintenanceSchedules on All => cluster::maintenance -> List<Window>;
    /// Lists the masters.
    Get "masters": ViewMasters on All => cluster::masters -> Masters;
    /// Lists past events.
    Get "timeline" [q, sort, limit, after]:
        ViewTimeline on All => cluster::timeline -> List<Event>;
    /// Lists apps and pods, or their definitions.
    Get "apps" [framework, q, status, offset, limit, label, definitions, balancers]:
        ViewApps on All => apps::list -> AppList;
    /// One app or pod, or its notices.
    Get "apps/*" [framework, changes, notices]: ViewApps on App => apps::one -> OneApp;
    /// What an app has used during the last hour or day.
    Get "usage/*" [framework, range]: ViewApps on App => apps::usage -> AppUsage;
    /// The output of an app's tasks. Also requires `access_sandboxes` on each task.
    Get "log" [app, framework, task, q, after]: ViewApps on App => apps::log -> Log;
    /// Lists the deployments in progress.
    Get "deployments" [framework, id]: ViewApps on All => apps::deployments -> Rows<Deployment>;
    /// Lists jobs, or their definitions.
    Get "jobs" [framework, q, status, offset, limit, definitions]:
        ViewJobs on All => jobs::list -> JobList;
    /// One job, with its runs.
    Get "jobs/*" [framework]: ViewJobs on Job => jobs::one -> JobDetail;
    /// Past and scheduled runs during an hour, a day or a week.
    Get "calendar" [framework, span, from]: ViewJobs on All => jobs::calendar -> Calendar;
    /// The dependencies between jobs.
    Get "graph" [framework, job]: ViewJobs on All => jobs::graph -> Graph;
    /// Lists submissions. Also requires `view_jobs` or `update_apps`.
    Get "queue" [framework, q, status, offset, limit, submitter]:
        ViewCluster on All => jobs::queue -> Queue;
    /// One submission. Also requires `view_jobs` or `update_apps`.
    Get "queue/*" [framework, brief]:
        ViewCluster on Submission => jobs::submission -> SubmissionDetail;
    /// Lists the names and users of secrets.
    Get "secrets" [q]: ViewSecrets on All => access::secrets::list -> Secrets;
    /// Lists principals.
    Get "principals" [q]:
        Administer on All => access::principals::list -> Filtered<ListedPrincipal>;
    /// Lists tokens, without their secrets.
    Get "tokens" [q]: Administer on All => access::tokens::list -> Filtered<ListedToken>;
    /// The newest lines of the audit log.
    Get "audit" [q, principal, since, agent, refused, limit]:
        Administer on All => access::audit::list -> AuditLog;
    /// The state of the web UI's editor for an app.
    Get "define/app" [app, framework, version]: ViewApps on App => define::app -> Edited;
    /// Checks the editor's form, which is the body. Also requires `update_apps`.
    Post "define/app" [app, framework]: ViewApps on App => define::app -> Edited;
    /// The state of the web UI's editor for a job.
    Get "define/job" [job, framework]: ViewJobs on Job => define::job -> Edited;
    /// Checks the editor's form, which is the body. Also requires `update_jobs`.
    Post "define/job" [job, framework]: ViewJobs on Job => define::job -> Edited;
    /// Previews a change of an app or job. Also requires the change's permission.
    Get "change" [
        do, framework, app, job, version, deployment, volumes, submission, wipe,
        early, instances, definition
    ]:
        ViewCluster on All => change::preview -> Changed;
    /// Applies or previews a change of an app or job. Also requires its permission.
    Post "change": ViewCluster on All => change::apply(ChangeRequest) -> Changed;
    /// Previews the change in a form of the web UI. Also requires the change's permission.
    Get "act" [do]: ViewCluster on All => act::preview -> Preview;
    /// Applies or previews a change of the cluster. Also requires its permission.
    Post "act": ViewCluster on All => act::apply(ActRequest) -> Acted;
};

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
    pub description: &'static str,
}

/// The routes whose handlers are in the master's package.
pub static LOCAL_ROUTES: &[LocalRoute] = &[
    // Commands probe this without TLS, before they have chosen a master.
    LocalRoute {
        path: "ready",
        access: Access::Public,
        description: "Has the status 200 if this master can handle requests, and otherwise 503.",
    },
    // This is for load balancers, and reveals no more than `/redirect` does.
    LocalRoute {
        path: "leads",
        access: Access::Anybody,
        description: "Has the status 200 if this master leads, and otherwise 503.",
    },
    LocalRoute {
        path: "next-change",
        access: Access::Viewers,
        description: "Waits up to `millis` for a version of the registry that follows `after`.",
    },
    LocalRoute {
        path: "history",
        access: Access::Administrators,
        description: "This master's timeline, for the other masters.",
    },
    LocalRoute {
        path: "disk",
        access: Access::Administrators,
        description: "The state of this master's disk, for the leader.",
    },
];
