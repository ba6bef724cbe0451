//! What a route consists of, and how a path is matched.

use super::PREFIX;
use crate::answer::{Context, Refusal, Request, Response, Stop};
use crate::rights::{Object, Verb};
use percent_encoding::percent_decode_str;
use serde::Serialize;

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

/// Handles a request whose permission has been checked.
pub type Handler = fn(&Context<'_>) -> Result<Response, Stop>;

/// A method and a path, with the permission that they require and their handler.
#[derive(Clone, Copy)]
pub struct Route {
    pub method: Method,
    /// The path relative to `/tepui/v1` or `/ui`. Each `*` stands for one of the scope's
    /// [`Scope::path_parameters`].
    pub path: &'static str,
    pub verb: Verb,
    pub scope: Scope,
    pub handler: Handler,
}

impl Route {
    /// Whether any master can serve the route, even when there is no leader.
    #[must_use]
    pub fn is_known_without_leader(&self) -> bool {
        ["", "overview", "faults", "masters", "help"].contains(&self.path)
    }

    /// The decoded path segments that match the route's `*`. `None` if the path does not match.
    fn names(&self, parts: &[&str]) -> Option<Vec<String>> {
        // App ids and role names can contain slashes, which users do not percent-encode. So join
        // the remaining segments into one name.
        let count = self.path.split('/').count();
        let may_have_slashes = matches!(self.scope, Scope::App | Scope::Role);
        if may_have_slashes && self.path.ends_with('*') && parts.len() > count {
            let (start, name) = parts.split_at(count - 1);
            return self.names(&[start, &[name.join("/").as_str()]].concat());
        }
        if count != parts.len() {
            return None;
        }
        let mut names = Vec::new();
        for (wanted, part) in self.path.split('/').zip(parts) {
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
}

/// What a route is about. Its permission is checked on that object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The cluster, or any object of the kind that the verb applies to.
    All,
    Task,
    Agent,
    Framework,
    Role,
    /// The app in the path, or else in the parameter `app`, or else any app.
    App,
    /// The job in the path, or else in the parameter `job`, or else any job.
    Job,
    /// The submission in the path. The scheduler checks the permission on it.
    Submission,
    /// The operation in the path. Its handler checks the permission on it.
    Operation,
    /// The secret in the parameter `name`, or else any secret.
    Secret,
}

impl Scope {
    /// The names of the `*` segments, for a path that has any.
    #[must_use]
    pub const fn path_parameters(self) -> &'static [&'static str] {
        match self {
            Scope::All | Scope::Secret => &[],
            Scope::Task => &["framework_id", "task_id"],
            Scope::Agent => &["agent_id"],
            Scope::Framework => &["framework_id"],
            Scope::Role => &["role"],
            Scope::App => &["app"],
            Scope::Job => &["job"],
            Scope::Submission => &["submission"],
            Scope::Operation => &["operation"],
        }
    }

    pub(crate) fn object(self, context: &Context<'_>) -> Object {
        let first = context.name(0).to_string();
        let first_or = |parameter| match context.name(0) {
            "" => context.parameters.get(parameter),
            name => name,
        };
        match self {
            Scope::All | Scope::Submission | Scope::Operation => Object::All,
            Scope::Task => Object::Task {
                framework_id: first,
                task_id: context.name(1).to_string(),
            },
            Scope::Agent => Object::Agent(first),
            Scope::Framework => Object::Framework(first),
            Scope::Role => Object::Role(first),
            Scope::App => match first_or("app") {
                "" => Object::All,
                id => Object::App(crate::schedulers::absolute(id)),
            },
            Scope::Job => match first_or("job") {
                "" => Object::All,
                name => Object::Job(name.to_string()),
            },
            Scope::Secret => match super::access::secrets::name(context) {
                "" => Object::All,
                name => Object::Secret(name.to_string()),
            },
        }
    }
}

/// The JSON body of a request. The server has limited its size.
pub(crate) trait Body: Sized {
    fn read(text: &str) -> Result<Self, Refusal>;

    /// Reads the body of a request that has no query. If `?dry_run=true` were ignored, a request
    /// for a preview would apply the change.
    fn of_request(request: &Request<'_>) -> Result<Self, Refusal> {
        if !request.query.is_empty() {
            let text = "This route takes no query parameters, so nothing was changed. Put each \
                        option into the JSON body, as in \"dry_run\": true.";
            return Err(Refusal::Invalid(text.to_string()));
        }
        Self::read(request.body)
    }
}

/// The response type of a route whose response the server streams. Its handler always stops with a
/// [`crate::Need`].
#[derive(Debug, Serialize)]
pub struct Streamed;

/// Splits a path under `/ui` or `/tepui/v1` into the segments after that prefix.
fn parts(path: &str) -> Option<Vec<&str>> {
    let below = path
        .strip_prefix("/ui")
        .or_else(|| path.strip_prefix(PREFIX))?;
    match below.trim_end_matches('/') {
        "" => Some(vec![""]),
        below => Some(below.strip_prefix('/')?.split('/').collect()),
    }
}

/// Finds the first route in `tables` for a path, and returns it with the path parameters.
pub(crate) fn find(
    tables: &[&'static [Route]],
    method: Method,
    path: &str,
) -> Option<(&'static Route, Vec<String>)> {
    let parts = parts(path)?;
    let routes = tables.iter().copied().flatten();
    let mut routes = routes.filter(|route| route.method == method);
    routes.find_map(|route| Some((route, route.names(&parts)?)))
}

/// The methods that the routes in `tables` support for a path.
#[must_use]
pub fn methods(tables: &[&'static [Route]], path: &str) -> Vec<Method> {
    let methods = [Method::Get, Method::Post].into_iter();
    methods
        .filter(|method| find(tables, *method, path).is_some())
        .collect()
}
