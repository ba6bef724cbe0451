//! Maps frameworks, tasks and executors to the objects that permissions apply to.
//!
//! A task of `tepui service` or `tepui cron` belongs to the app or job in its ID. Every other task
//! belongs to its role, regardless of its ID.

use crate::http::amounts::{role_of, user_of};
use tepui_core::access::{Action, Object, Rights};
use tepui_core::model::{ExecutorInfo, FrameworkInfo, TaskInfo};
use tepui_core::resources::Role;

/// The fields of a framework that permission checks use.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    /// The default user of the framework's tasks.
    pub user: &'a str,
    /// The framework's principal. In a secure cluster, the leader assigns the principals
    /// `service/NAME` and `cron/NAME` only to elected schedulers, so no other framework can
    /// impersonate them.
    pub principal: Option<&'a str>,
}

/// The object against which permissions for a task or an executor are checked. Unlike a plain
/// `Object`, it owns the app's ID, which is computed from the task's ID and so cannot be borrowed.
#[derive(Clone, Debug)]
pub struct Work<'a> {
    app: Option<String>,
    rest: Object<'a>,
}

impl Work<'_> {
    /// The object to pass to permission checks.
    #[must_use]
    pub fn object(&self) -> Object<'_> {
        Object {
            app: self.app.as_deref(),
            ..self.rest
        }
    }
}

impl<'a> Owner<'a> {
    /// The owner according to a `FrameworkInfo` that the leader has accepted.
    #[must_use]
    pub fn stamped(info: &'a FrameworkInfo) -> Owner<'a> {
        Owner {
            user: &info.user,
            principal: info.principal.as_deref(),
        }
    }

    fn has_principal_prefix(self, prefix: &str) -> bool {
        self.principal.is_some_and(|name| name.starts_with(prefix))
    }

    /// Whether the framework's tasks belong to apps or jobs.
    #[must_use]
    pub fn is_built_in(self) -> bool {
        self.has_principal_prefix("service/") || self.has_principal_prefix("cron/")
    }

    /// The object of the task with this ID. If a third-party framework's task has no role, access
    /// to it requires permission on the whole cluster.
    #[must_use]
    pub fn work(self, id: &'a str, role: Option<&'a str>, user: Option<&'a str>) -> Work<'a> {
        let mut app = None;
        let mut job = None;
        if self.has_principal_prefix("service/") {
            // The ID is `APP.INSTANCE`, with `_` for each `/` of the app's ID.
            app = id
                .rsplit_once('.')
                .map(|(flat, _)| format!("/{}", flat.replace('_', "/")));
        } else if self.has_principal_prefix("cron/") {
            // The ID is `ct:TIME:ATTEMPT:JOB:ARGUMENTS`.
            job = id.strip_prefix("ct:").and_then(|run| run.split(':').nth(2));
        }
        Work {
            app,
            rest: Object {
                job,
                role: if self.is_built_in() { None } else { role },
                user: user.or(Some(self.user)),
                principal: self.principal,
                ..Object::CLUSTER
            },
        }
    }

    /// Returns the object on which permissions for `task`, one of this framework's tasks, are
    /// checked.
    #[must_use]
    pub fn task(self, task: &'a TaskInfo) -> Work<'a> {
        let user = user_of(task).map(String::as_str);
        self.work(task.task_id.as_str(), role_of(&task.resources), user)
    }

    /// Describes one of the framework's executors as the object of a permission check. If the
    /// executor's tasks are known, check those instead, because that is more precise.
    #[must_use]
    pub fn executor(self, executor: &'a ExecutorInfo) -> Work<'a> {
        let id = executor.executor_id.as_str();
        let user = &executor.command.user;
        self.sandbox(id, role_of(&executor.resources), user.as_deref())
    }

    /// Like [`Owner::work`], but for a sandbox, whose `id` may belong to an executor instead of a
    /// task. The executors of apps and jobs have the same ids as their tasks.
    #[must_use]
    pub fn sandbox(self, id: &'a str, role: Option<&'a str>, user: Option<&'a str>) -> Work<'a> {
        let mut work = self.work(id, role, user);
        // The ID of an app's custom executor starts with `marathon-`, but so can an app's own name.
        // The ID is then ambiguous, so do not attribute the sandbox to any app.
        if id.starts_with("marathon-") {
            work.app = None;
        }
        work
    }

    /// The objects of the whole framework: one per role, and at least one. A change requires
    /// permission on each of them. The built-in schedulers work for all teams, so their roles are
    /// ignored.
    pub fn objects(self, roles: impl IntoIterator<Item = &'a str>) -> Vec<Object<'a>> {
        let whole = Object {
            user: Some(self.user),
            principal: self.principal,
            ..Object::CLUSTER
        };
        if self.is_built_in() {
            return vec![whole];
        }
        let each = roles.into_iter().map(|role| Object {
            role: Some(role),
            ..whole
        });
        let each = Vec::from_iter(each);
        if each.is_empty() { vec![whole] } else { each }
    }

    /// Whether the framework may be viewed. That requires permission for one of its roles, or for
    /// one of its apps or jobs.
    pub fn is_visible(self, rights: &Rights, roles: impl IntoIterator<Item = &'a str>) -> bool {
        let has = |action, names: &[String]| !names.is_empty() && rights.allows_some(action);
        let may_view = |object: &Object<'_>| rights.allows(Action::ViewFrameworks, object);
        self.has_principal_prefix("service/") && has(Action::ViewApps, &rights.apps)
            || self.has_principal_prefix("cron/") && has(Action::ViewJobs, &rights.jobs)
            // The scheduler of jobs also runs the one-off commands of apps.
            || self.has_principal_prefix("cron/") && has(Action::UpdateApps, &rights.apps)
            || self.objects(roles).iter().any(may_view)
    }
}

/// The names of a framework's roles.
pub fn roles_of(info: &FrameworkInfo) -> impl Iterator<Item = &str> {
    info.roles.iter().map(Role::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::access::Verb;

    #[test]
    fn only_the_built_in_schedulers_have_apps_and_jobs() {
        let rights = |[roles, apps, jobs]: [&[&str]; 3]| Rights {
            may: vec![Verb::View],
            roles: roles.iter().map(ToString::to_string).collect(),
            apps: apps.iter().map(ToString::to_string).collect(),
            jobs: jobs.iter().map(ToString::to_string).collect(),
            ..Rights::default()
        };
        let shop = rights([&[], &["/shop/%"], &["shop-%"]]);
        let web = rights([&["web"], &[], &[]]);
        for (principal, id, expected) in [
            ("service/marathon", "shop_v1.2.uuid", [true, false]),
            ("service/marathon", "shopping_web.uuid", [false, false]),
            ("service/marathon", "ct:1:0:shop-a:", [false, false]),
            ("cron/chronos", "ct:1:0:shop-a:x.y", [true, false]),
            ("cron/chronos", "ct:1:0:bank:shop-a", [false, false]),
            ("marathon", "shop_web.uuid", [false, true]),
            ("scheduler/own", "ct:1:0:shop-a:", [false, true]),
        ] {
            let owner = Owner {
                user: "nobody",
                principal: Some(principal),
            };
            let work = owner.work(id, Some("web"), None);
            let seen = [&shop, &web].map(|own| own.allows(Action::ViewTasks, &work.object()));
            assert_eq!(seen, expected, "{id} of {principal}");
            assert_eq!(owner.is_visible(&shop, ["web"]), owner.is_built_in());
            assert_eq!(owner.is_visible(&web, ["web"]), !owner.is_built_in());
        }
    }
}
