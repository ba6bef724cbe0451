//! Every route, with the permission that it requires. Pages are under `/ui`, and their JSON
//! equivalents under `/tepui/v1`.

use crate::answer::{Answer, Context, Refusal};
use crate::pages::access::{audit, principals, secrets, tokens};
use crate::pages::schedulers::{apps, change, define, jobs, log, queue};
use crate::pages::{
    act, agents, files, frameworks, map, others, overview, roles, sandboxes, tasks, terminal, why,
};
use crate::rights::{Object, Verb};
use percent_encoding::percent_decode_str;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
}

impl Method {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Method::Get => "GET",
            Method::Post => "POST",
        }
    }
}

/// A route of the web UI and its JSON API: an HTTP method and a path, with the required permission
/// and the handler.
#[derive(Clone, Copy)]
pub struct Route {
    pub method: Method,
    /// The path relative to `/ui` and `/tepui/v1`. A `*` segment matches any name.
    pub path: &'static str,
    pub verb: Verb,
    pub(crate) object: fn(&Context<'_>) -> Object,
    pub(crate) answer: fn(&Context<'_>) -> Result<Answer, Refusal>,
}

const fn get(
    path: &'static str,
    verb: Verb,
    object: fn(&Context<'_>) -> Object,
    answer: fn(&Context<'_>) -> Result<Answer, Refusal>,
) -> Route {
    Route {
        method: Method::Get,
        path,
        verb,
        object,
        answer,
    }
}

impl Route {
    const fn posted(self) -> Route {
        Route {
            method: Method::Post,
            ..self
        }
    }

    /// Whether any master can serve the route, even when there is no leader.
    #[must_use]
    pub fn is_known_without_leader(&self) -> bool {
        ["", "overview", "faults", "masters", "help"].contains(&self.path)
    }
}

/// All routes.
pub const ROUTES: &[Route] = &[
    get("", Verb::ViewCluster, all, overview::page),
    get("overview", Verb::ViewCluster, all, overview::page),
    get("faults", Verb::ViewCluster, all, others::faults),
    get("events", Verb::ViewCluster, all, others::events),
    get("search", Verb::ViewCluster, all, others::search),
    get("help", Verb::ViewCluster, all, others::help),
    get("why", Verb::ViewCluster, all, why::why),
    get("capacity", Verb::ViewCluster, all, why::capacity),
    get("tasks", Verb::ViewTasks, all, tasks::list),
    get("tasks/*/*", Verb::ViewTasks, task, tasks::one),
    get("tasks/*/*/log", Verb::AccessSandboxes, task, files::log),
    get(
        "tasks/*/*/files",
        Verb::AccessSandboxes,
        task,
        files::directory,
    ),
    get(
        "tasks/*/*/download",
        Verb::AccessSandboxes,
        task,
        files::download,
    ),
    get(
        "tasks/*/*/terminal",
        Verb::OpenTerminals,
        task,
        terminal::page,
    ),
    get(
        "tasks/*/*/terminal",
        Verb::OpenTerminals,
        task,
        terminal::open,
    )
    .posted(),
    get("sandboxes", Verb::AccessSandboxes, all, sandboxes::search),
    get("agents", Verb::ViewAgents, all, agents::list),
    get("agents/*", Verb::ViewAgents, agent, agents::one),
    get("map", Verb::ViewAgents, all, map::data),
    get("map/agent", Verb::ViewAgents, all, map::agent),
    get("frameworks", Verb::ViewFrameworks, all, frameworks::list),
    get(
        "frameworks/*",
        Verb::ViewFrameworks,
        framework,
        frameworks::one,
    ),
    get("roles", Verb::ViewRoles, all, roles::list),
    get("roles/*", Verb::ViewRoles, role, roles::one),
    get("offers", Verb::ViewOffers, all, others::offers),
    get("claims", Verb::ViewOffers, all, others::claims),
    get(
        "maintenance",
        Verb::GetMaintenanceSchedules,
        all,
        others::maintenance,
    ),
    get("masters", Verb::ViewMasters, all, others::masters),
    get("timeline", Verb::ViewTimeline, all, others::timeline),
    get("apps", Verb::ViewApps, all, apps::list),
    get("apps/*", Verb::ViewApps, app, apps::one),
    get(
        "usage/*",
        Verb::ViewApps,
        app,
        crate::schedulers::usage::answer,
    ),
    // The handler also checks the permission for each task's sandbox.
    get("log", Verb::ViewApps, app, log::log),
    get("deployments", Verb::ViewApps, all, apps::deployments),
    get("jobs", Verb::ViewJobs, all, jobs::list),
    get("jobs/*", Verb::ViewJobs, job, jobs::one),
    get("calendar", Verb::ViewJobs, all, jobs::calendar),
    get("graph", Verb::ViewJobs, all, jobs::graph),
    // The handlers also require a permission on jobs or apps.
    get("queue", Verb::ViewCluster, all, queue::list),
    get("queue/*", Verb::ViewCluster, all, queue::one),
    get("secrets", Verb::ViewSecrets, all, secrets::list),
    get("secrets/set", Verb::UpdateSecrets, secret, secrets::set),
    get("secrets/set", Verb::UpdateSecrets, secret, secrets::set).posted(),
    get(
        "secrets/delete",
        Verb::UpdateSecrets,
        secret,
        secrets::delete,
    ),
    get(
        "secrets/delete",
        Verb::UpdateSecrets,
        secret,
        secrets::delete,
    )
    .posted(),
    get("principals", Verb::Administer, all, principals::list),
    get("principals/add", Verb::Administer, all, principals::add),
    get("principals/add", Verb::Administer, all, principals::add).posted(),
    get(
        "principals/delete",
        Verb::Administer,
        all,
        principals::delete,
    ),
    get(
        "principals/delete",
        Verb::Administer,
        all,
        principals::delete,
    )
    .posted(),
    get("tokens", Verb::Administer, all, tokens::list),
    get("tokens/add", Verb::Administer, all, tokens::add),
    get("tokens/add", Verb::Administer, all, tokens::add).posted(),
    get("tokens/delete", Verb::Administer, all, tokens::delete),
    get("tokens/delete", Verb::Administer, all, tokens::delete).posted(),
    get("audit", Verb::Administer, all, audit::list),
    // These routes also check the permission for the change that they preview or apply.
    get("define/app", Verb::ViewApps, app, define::app),
    get("define/app", Verb::ViewApps, app, define::app).posted(),
    get("define/job", Verb::ViewJobs, job, define::job),
    get("define/job", Verb::ViewJobs, job, define::job).posted(),
    get("change", Verb::ViewCluster, all, change::change),
    get("change", Verb::ViewCluster, all, change::change).posted(),
    // Both routes also check the permission for the change itself, on every object that it affects.
    get("act", Verb::ViewCluster, all, act::form),
    Route {
        method: Method::Post,
        ..get("act", Verb::ViewCluster, all, act::act)
    },
];

fn all(_: &Context<'_>) -> Object {
    Object::All
}

fn task(context: &Context<'_>) -> Object {
    let [framework_id, task_id] = [0, 1].map(|part| context.name(part).to_string());
    Object::Task {
        framework_id,
        task_id,
    }
}

fn agent(context: &Context<'_>) -> Object {
    Object::Agent(context.name(0).to_string())
}

fn framework(context: &Context<'_>) -> Object {
    Object::Framework(context.name(0).to_string())
}

/// The app that a request names in its URL path or, failing that, in its `app` parameter.
/// `Object::All` if it names no app.
fn app(context: &Context<'_>) -> Object {
    match (context.name(0), context.parameters.get("app")) {
        ("", "") => Object::All,
        ("", id) | (id, _) => Object::App(crate::schedulers::absolute(id)),
    }
}

/// The job in the path, or else in the query.
fn job(context: &Context<'_>) -> Object {
    match (context.name(0), context.parameters.get("job")) {
        ("", "") => Object::All,
        ("", name) | (name, _) => Object::Job(name.to_string()),
    }
}

fn secret(context: &Context<'_>) -> Object {
    match secrets::name(context) {
        "" => Object::All,
        name => Object::Secret(name.to_string()),
    }
}

fn role(context: &Context<'_>) -> Object {
    Object::Role(context.name(0).to_string())
}

/// Splits a path under `/ui` or `/tepui/v1` into the segments after that prefix.
fn parts(path: &str) -> Option<Vec<&str>> {
    let below = path
        .strip_prefix("/ui")
        .or_else(|| path.strip_prefix("/tepui/v1"))?;
    match below.trim_end_matches('/') {
        "" => Some(vec![""]),
        below => Some(below.strip_prefix('/')?.split('/').collect()),
    }
}

/// The decoded path segments that match the route's `*`. `None` if the path does not match the
/// route.
fn names(route: &Route, parts: &[&str]) -> Option<Vec<String>> {
    // App ids and role names can contain slashes, which users do not percent-encode. So join the
    // remaining segments into one name.
    if let ("apps/*" | "usage/*" | "roles/*", [list, name @ ..]) = (route.path, parts)
        && name.len() > 1
    {
        return names(route, &[*list, name.join("/").as_str()]);
    }
    let wanted = route.path.split('/');
    if wanted.clone().count() != parts.len() {
        return None;
    }
    let mut names = Vec::new();
    for (wanted, part) in wanted.zip(parts) {
        match wanted {
            "*" if !part.is_empty() => {
                names.push(percent_decode_str(part).decode_utf8_lossy().into_owned());
            }
            wanted if wanted == *part => {}
            _ => return None,
        }
    }
    Some(names)
}

/// Finds the route for a path, and returns it with the path parameters.
#[must_use]
pub fn find(method: Method, path: &str) -> Option<(&'static Route, Vec<String>)> {
    let parts = parts(path)?;
    let mut routes = ROUTES.iter().filter(|route| route.method == method);
    routes.find_map(|route| Some((route, names(route, &parts)?)))
}

/// The methods that a path supports.
#[must_use]
pub fn methods(path: &str) -> Vec<Method> {
    let methods = [Method::Get, Method::Post].into_iter();
    methods
        .filter(|method| find(*method, path).is_some())
        .collect()
}
