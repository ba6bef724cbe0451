//! The pages under `/ui`. A route of the API without a page is served there as it is.

use crate::pages::access::{audit, principals, secrets, tokens};
use crate::pages::schedulers::{apps, change, define, jobs, log, queue};
use crate::pages::{
    act, agents, files, frameworks, operations, others, overview, roles, tasks, terminal, why,
};
use tepui_api::rights::Verb::{self, Administer, UpdateSecrets};
use tepui_api::routes::Method::{self, Get, Post};
use tepui_api::routes::{Handler, ROUTES, Route, Scope};

/// The routes that have a page.
pub static PAGES: &[Route] = &[
    page(Get, "", overview::show),
    page(Get, "overview", overview::show),
    page(Get, "search", others::search),
    page(Get, "help", others::help),
    page(Get, "why", why::why),
    page(Get, "capacity", why::capacity),
    page(Get, "tasks", tasks::list),
    page(Get, "tasks/*/*", tasks::one),
    page(Get, "tasks/*/*/log", files::log),
    page(Get, "tasks/*/*/files", files::directory),
    page(Get, "tasks/*/*/terminal", terminal::show),
    page(Get, "agents", agents::list),
    page(Get, "agents/*", agents::one),
    page(Get, "frameworks", frameworks::list),
    page(Get, "frameworks/*", frameworks::one),
    page(Get, "roles", roles::list),
    page(Get, "roles/*", roles::one),
    page(Get, "offers", others::offers),
    page(Get, "claims", others::claims),
    page(Get, "risks", others::risks),
    page(Get, "maintenance", others::maintenance),
    page(Get, "masters", others::masters),
    page(Get, "timeline", others::timeline),
    page(Get, "operations", operations::list),
    page(Get, "operations/*", operations::one),
    page(Get, "operations/*/cancel", operations::cancel),
    page(Post, "operations/*/cancel", operations::cancel),
    page(Get, "apps", apps::list),
    page(Get, "apps/*", apps::one),
    page(Get, "group", crate::pages::schedulers::group::one),
    page(Get, "releases", crate::pages::schedulers::releases::list),
    page(Get, "log", log::log),
    page(Get, "deployments", apps::deployments),
    page(Get, "jobs", jobs::list),
    page(Get, "jobs/*", jobs::one),
    page(Get, "calendar", jobs::calendar),
    page(Get, "graph", jobs::graph),
    page(Get, "queue", queue::list),
    page(Get, "queue/*", queue::one),
    page(Get, "secrets", secrets::list),
    page(Get, "principals", principals::list),
    page(Get, "tokens", tokens::list),
    page(Get, "audit", audit::list),
    page(Get, "define/app", define::app),
    page(Post, "define/app", define::app),
    page(Get, "define/job", define::job),
    page(Post, "define/job", define::job),
    page(Get, "change", change::change),
    page(Post, "change", change::change),
    page(Get, "act", act::form),
    page(Post, "act", act::act),
    form(
        Get,
        "secrets/set",
        UpdateSecrets,
        Scope::Secret,
        secrets::set,
    ),
    form(
        Post,
        "secrets/set",
        UpdateSecrets,
        Scope::Secret,
        secrets::set,
    ),
    form(
        Get,
        "secrets/delete",
        UpdateSecrets,
        Scope::Secret,
        secrets::delete,
    ),
    form(
        Post,
        "secrets/delete",
        UpdateSecrets,
        Scope::Secret,
        secrets::delete,
    ),
    form(
        Get,
        "principals/add",
        Administer,
        Scope::All,
        principals::add,
    ),
    form(
        Post,
        "principals/add",
        Administer,
        Scope::All,
        principals::add,
    ),
    form(
        Get,
        "principals/delete",
        Administer,
        Scope::All,
        principals::delete,
    ),
    form(
        Post,
        "principals/delete",
        Administer,
        Scope::All,
        principals::delete,
    ),
    form(Get, "tokens/add", Administer, Scope::All, tokens::add),
    form(Post, "tokens/add", Administer, Scope::All, tokens::add),
    form(Get, "tokens/delete", Administer, Scope::All, tokens::delete),
    form(
        Post,
        "tokens/delete",
        Administer,
        Scope::All,
        tokens::delete,
    ),
];

/// Every route under `/ui`.
pub fn all() -> impl Iterator<Item = &'static Route> {
    let has_page = |route: &Route| {
        let mut pages = PAGES.iter();
        pages.any(|page| (page.method, page.path) == (route.method, route.path))
    };
    let others = ROUTES.iter().filter(move |route| !has_page(route));
    PAGES.iter().chain(others)
}

/// The page of a route of the API, which has that route's permission. It does not compile if there
/// is no such route.
const fn page(method: Method, path: &str, handler: Handler) -> Route {
    let mut index = 0;
    while index < ROUTES.len() {
        let route = ROUTES[index];
        let is_same_path = route.path.as_bytes().eq_ignore_ascii_case(path.as_bytes());
        if is_same_path && route.method as u8 == method as u8 {
            return Route { handler, ..route };
        }
        index += 1;
    }
    panic!("the API has no such route")
}

/// A form that only the web UI has.
const fn form(
    method: Method,
    path: &'static str,
    verb: Verb,
    scope: Scope,
    handler: Handler,
) -> Route {
    Route {
        method,
        path,
        verb,
        scope,
        handler,
    }
}
