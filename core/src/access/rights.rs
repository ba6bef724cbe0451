//! Authorization: decides whether a principal may perform an action on an object.

use super::image::{CLUSTER_REGISTRY, ImageName};
use super::{Action, Verb};
use crate::resources::Resource;

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The pattern that covers all names.
const ALL: &str = "%";

/// With an app's id after it, this names the key of that app's sealed values. The masters derive
/// such keys, and no stored secret can have a colon in its name.
pub const SEALING_KEY_PREFIX: &str = "sealed:";

/// What a principal may do. The lists of names contain patterns: see [`covers`]. The default allows
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rights {
    /// The permission levels. They apply to the roles, apps and jobs listed below.
    pub may: Vec<Verb>,
    /// Framework roles. Listing a role grants no permission on the apps and jobs that run in it.
    pub roles: Vec<String>,
    /// The ids of the apps that the permissions apply to, with their leading slash.
    pub apps: Vec<String>,
    /// The names of the jobs that these permissions apply to.
    pub jobs: Vec<String>,
    /// The users that tasks may run as. No pattern covers root: it must be listed.
    pub users: Vec<String>,
    /// The names of the secrets to which the principal's permissions apply.
    pub secrets: Vec<String>,
    /// Names of replicated schedulers whose instances the principal may run.
    pub schedulers: Vec<String>,
    /// Host directories that tasks may use, including their subdirectories: `PATH` or `PATH:ro`.
    pub host_paths: Vec<String>,
    /// Whether tasks may use settings that are equivalent to root access on their host.
    pub privileged: bool,
    /// If set, these ACLs replace the verbs for the actions that Mesos defines.
    pub acls: Option<Acls>,
}

/// The entries of a Mesos ACL file that apply to one principal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acls {
    /// The rules, in order. The first one that matches an action decides whether it is allowed.
    pub rules: Vec<Rule>,
    /// Whether an action is allowed if no rule matches.
    pub permissive: bool,
}

/// One entry of [`Acls`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The action that the rule applies to, as given by [`Action::name`].
    pub action: String,
    /// The objects that the rule matches; `None` matches all. `ROLE/%` matches the sub-roles of
    /// `ROLE`.
    pub objects: Option<Vec<String>>,
    /// Whether a matching request is allowed or denied.
    pub allows: bool,
}

/// The target of a request. If role, app, job, secret and scheduler are all `None`, the target is
/// the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Object<'a> {
    /// A role. Permission checks by verb ignore the role if an app or a job is set.
    pub role: Option<&'a str>,
    /// The id of the app or group that the request targets, with its leading slash.
    pub app: Option<&'a str>,
    /// A job's name.
    pub job: Option<&'a str>,
    /// A secret's name.
    pub secret: Option<&'a str>,
    /// A replicated scheduler's name.
    pub scheduler: Option<&'a str>,
    /// The user that a task runs as.
    pub user: Option<&'a str>,
    /// The principal of a framework, reservation or volume. Only ACLs use it.
    pub principal: Option<&'a str>,
    /// The path of an endpoint. Only ACLs use it.
    pub path: Option<&'a str>,
}

/// The permissions that launching a task requires, apart from its resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Launch {
    /// The users that the task's processes run as.
    pub users: Vec<String>,
    /// The names of the task's settings that are equivalent to root access on the host.
    pub privileges: Vec<String>,
    /// The host files and directories that the task uses.
    pub host_paths: Vec<HostPath>,
    /// The names of the secrets that the task uses.
    pub secrets: Vec<String>,
    /// The names of the task's images.
    pub images: Vec<String>,
}

/// A file or directory of the host that a task uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostPath {
    /// The absolute path.
    pub path: String,
    /// Whether the task can write to the path.
    pub is_writable: bool,
}

/// The part of a [`Launch`] that a principal is not allowed to use. The message completes a
/// sentence such as "ci may not ...".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LaunchDenied {
    /// The principal may not run tasks as this user.
    #[error("run tasks as user '{0}'")]
    User(String),
    /// This setting is equivalent to root access on the host.
    #[error("use {0}, which requires the permission 'privileged'")]
    Privilege(String),
    /// The principal may not read this host path.
    #[error("read the host's path '{0}'")]
    ReadHostPath(String),
    /// The principal may not write to this host path.
    #[error("write the host's path '{0}'")]
    WriteHostPath(String),
    /// The principal may not use this secret.
    #[error("use the secret '{0}'")]
    Secret(String),
    /// The principal may not deploy the app with this id, after which a pushed image is named.
    #[error("use the image {CLUSTER_REGISTRY}{0}, which requires the permission to deploy {0}")]
    Image(String),
}

/// Whether `pattern` matches `name`. A trailing `%` matches any non-empty string, so `/shop/%`
/// matches everything below `/shop`. `%` alone matches everything.
#[must_use]
pub fn covers(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix(ALL) {
        Some("") => true,
        Some(start) => name.len() > start.len() && name.starts_with(start),
        None => pattern == name,
    }
}

/// Like [`covers`], but for a name in a Mesos ACL, where the only pattern is `ROLE/%`.
#[must_use]
pub fn acl_covers(listed: &str, name: &str) -> bool {
    listed == name || (listed.ends_with("/%") && covers(listed, name))
}

fn any_covers(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| covers(pattern, name))
}

impl Rights {
    /// The permissions of an administrator.
    #[must_use]
    pub fn all() -> Rights {
        Rights {
            may: vec![Verb::Admin],
            ..Rights::default()
        }
    }

    /// Whether everything is allowed.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.may.contains(&Verb::Admin)
    }

    /// Whether all roles, apps, jobs and their tasks may be viewed, so that no view needs a filter.
    #[must_use]
    pub fn sees_all(&self) -> bool {
        if self.is_admin() {
            return true;
        }
        self.acls.is_none() && self.allows(Action::ViewTasks, &Object::CLUSTER)
    }

    /// Whether `action` could be allowed on at least one object. If not, a request can be rejected
    /// without reading its body.
    #[must_use]
    pub fn allows_some(&self, action: Action) -> bool {
        if self.is_admin() {
            return true;
        }
        match self.acls_for(action) {
            Some(acls) => acls.permissive || acls.of(action).any(|rule| rule.allows),
            None => self.has_verb_for(action),
        }
    }

    /// Whether `action` is allowed on `object`.
    #[must_use]
    pub fn allows(&self, action: Action, object: &Object<'_>) -> bool {
        if self.is_admin() {
            return true;
        }
        if let Some(acls) = self.acls_for(action) {
            return acls.allows(action, action.subject_of(object));
        }
        if action.acts_as_user()
            && let Some(user) = object.user
            && !self.lists_user(user)
        {
            return false;
        }
        self.has_verb_for(action) && (action.is_common() || self.covers_object(object))
    }

    /// Checks the users, privileges, host paths and secrets that a task requires.
    /// [`Rights::allows`] checks the task's role, app or job.
    ///
    /// # Errors
    /// The first requirement that is not allowed.
    pub fn may_launch(&self, launch: &Launch) -> Result<(), LaunchDenied> {
        if self.is_admin() {
            return Ok(());
        }
        let may_be = |user: &str| match &self.acls {
            Some(acls) => acls.allows(Action::RunTasks, Some(user)),
            None => self.lists_user(user),
        };
        if let Some(user) = launch.users.iter().find(|user| !may_be(user)) {
            return Err(LaunchDenied::User(user.clone()));
        }
        if !self.privileged
            && let Some(setting) = launch.privileges.first()
        {
            return Err(LaunchDenied::Privilege(setting.clone()));
        }
        let is_listed = |used: &HostPath| self.host_paths.iter().any(|own| used.is_within(own));
        if let Some(used) = launch.host_paths.iter().find(|used| !is_listed(used)) {
            let path = used.path.clone();
            if used.is_writable {
                return Err(LaunchDenied::WriteHostPath(path));
            }
            return Err(LaunchDenied::ReadHostPath(path));
        }
        for name in &launch.secrets {
            let is_allowed = match name.strip_prefix(SEALING_KEY_PREFIX) {
                Some(app) => self.acts_for_app(app),
                None => any_covers(&self.secrets, name),
            };
            if !is_allowed {
                return Err(LaunchDenied::Secret(name.clone()));
            }
        }
        let pushed = launch.images.iter();
        for path in pushed.filter_map(|name| ImageName::of(name).cluster_path()) {
            if !self.acts_for_app(path) {
                return Err(LaunchDenied::Image(path.into()));
            }
        }
        Ok(())
    }

    /// Whether the principal's tasks may use the sealed values and the images of this app.
    fn acts_for_app(&self, app: &str) -> bool {
        // A scheduler launches the tasks of all apps, and has all secrets.
        self.allows(Action::UpdateApps, &Object::app(app))
            || self.secrets.iter().any(|pattern| pattern == ALL)
    }

    /// Whether apps, jobs and one-off commands of the principal may mount the named volume with
    /// this full name. That takes the permission to deploy every app in the volume's group, because
    /// any of them may mount it.
    #[must_use]
    pub fn may_mount(&self, volume: &str) -> bool {
        let group = volume.rsplit_once('/').map_or("", |(group, _)| group);
        let members = alloc::format!("{group}/{ALL}");
        self.allows(Action::UpdateApps, &Object::app(&members))
    }

    /// All lists of patterns.
    pub(super) fn lists(&self) -> [&[String]; 7] {
        [
            &self.roles,
            &self.apps,
            &self.jobs,
            &self.users,
            &self.secrets,
            &self.schedulers,
            &self.host_paths,
        ]
    }

    fn acls_for(&self, action: Action) -> Option<&Acls> {
        if !action.is_of_mesos() {
            return None;
        }
        self.acls.as_ref()
    }

    fn has_verb_for(&self, action: Action) -> bool {
        action.verbs().iter().any(|verb| self.may.contains(verb))
    }

    fn covers_object(&self, object: &Object<'_>) -> bool {
        // A one-off command has the app's variables and secrets, so it belongs to the app.
        if let Some(app) = object.job.and_then(super::one_off::app_of) {
            return any_covers(&self.apps, &app);
        }
        let named = [
            (object.secret, &self.secrets),
            (object.scheduler, &self.schedulers),
            (object.app, &self.apps),
            (object.job, &self.jobs),
            // The role is checked last, because apps of different teams may share a role.
            (object.role, &self.roles),
        ];
        for (name, patterns) in named {
            if let Some(name) = name {
                return any_covers(patterns, name);
            }
        }
        // No role, app or job is named, so the target is the whole cluster. That requires access to
        // all roles, apps and jobs.
        [&self.roles, &self.apps, &self.jobs]
            .iter()
            .all(|patterns| patterns.iter().any(|pattern| pattern == ALL))
    }

    fn lists_user(&self, user: &str) -> bool {
        // Images and Docker accept USER:GROUP and numeric IDs, so `0`, `00` and `+0` all mean root.
        let is_root = |part: &str| part == "root" || part.trim().parse::<i64>() == Ok(0);
        if user.split(':').any(is_root) {
            // Root must be listed explicitly: no pattern matches it.
            return self.users.iter().any(|listed| listed == "root");
        }
        any_covers(&self.users, user)
    }
}

impl Acls {
    fn of(&self, action: Action) -> impl Iterator<Item = &Rule> {
        self.rules
            .iter()
            .filter(move |rule| rule.action == action.name())
    }

    /// Whether the ACLs allow `action` on the object named `subject`. The first matching rule
    /// decides. As in Mesos, a request that names no object matches only the rules that apply to
    /// all objects.
    fn allows(&self, action: Action, subject: Option<&str>) -> bool {
        let found = self.of(action).find(|rule| match (&rule.objects, subject) {
            (None, _) => true,
            (Some(listed), Some(name)) => listed.iter().any(|one| acl_covers(one, name)),
            (Some(_), None) => false,
        });
        found.map_or(self.permissive, |rule| rule.allows)
    }
}

impl HostPath {
    fn is_within(&self, allowed: &str) -> bool {
        let read_only = allowed.strip_suffix(":ro");
        let directory = read_only.unwrap_or(allowed).trim_end_matches('/');
        if self.is_writable && read_only.is_some() {
            return false;
        }
        if self.path.split('/').any(|part| part == "..") {
            // Reject a path with `..`, because it could lead out of the allowed directory.
            return false;
        }
        match self.path.strip_prefix(directory) {
            // `/data` must not match `/database`.
            Some(rest) => rest.is_empty() || rest.starts_with('/'),
            None => false,
        }
    }
}

impl<'a> Object<'a> {
    /// The object of actions that apply to the whole cluster. It names no role, app, job or other
    /// specific object.
    pub const CLUSTER: Object<'static> = Object {
        role: None,
        app: None,
        job: None,
        secret: None,
        scheduler: None,
        user: None,
        principal: None,
        path: None,
    };

    /// Creates the object of a permission check for the role `name`.
    #[must_use]
    pub const fn role(name: &'a str) -> Object<'a> {
        Object {
            role: Some(name),
            ..Object::CLUSTER
        }
    }

    /// The object of a permission check for an app or a group. `name` is its id, with the leading
    /// slash.
    #[must_use]
    pub const fn app(name: &'a str) -> Object<'a> {
        Object {
            app: Some(name),
            ..Object::CLUSTER
        }
    }

    /// The object of a permission check for the job with this name.
    #[must_use]
    pub const fn job(name: &'a str) -> Object<'a> {
        Object {
            job: Some(name),
            ..Object::CLUSTER
        }
    }

    /// The object on which permissions for the secret `name` are checked.
    #[must_use]
    pub const fn secret(name: &'a str) -> Object<'a> {
        Object {
            secret: Some(name),
            ..Object::CLUSTER
        }
    }

    /// An endpoint, identified by the path that Mesos' ACLs use for it.
    #[must_use]
    pub const fn endpoint(path: &'a str) -> Object<'a> {
        Object {
            path: Some(path),
            ..Object::CLUSTER
        }
    }

    /// The reservation or the volume in `item` that `action` changes.
    #[must_use]
    pub fn resource(action: Action, item: &'a Resource) -> Object<'a> {
        let reservation = item.kind.reservations.last();
        let principal = match action {
            Action::ReserveResources | Action::UnreserveResources => {
                reservation.and_then(|level| level.principal.as_deref())
            }
            _ => item.kind.volume().and_then(|own| own.principal.as_deref()),
        };
        Object {
            role: reservation.map(|level| level.role.as_str()),
            principal,
            ..Object::CLUSTER
        }
    }

    /// The object of a permission check for the replicated scheduler with this name.
    #[must_use]
    pub const fn scheduler(name: &'a str) -> Object<'a> {
        Object {
            scheduler: Some(name),
            ..Object::CLUSTER
        }
    }
}

impl fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = [
            ("secret", self.secret),
            ("scheduler", self.scheduler),
            ("app", self.app),
            ("job", self.job),
            ("role", self.role),
        ];
        match named
            .into_iter()
            .find_map(|(kind, name)| Some((kind, name?)))
        {
            Some((kind, name)) => write!(f, "{kind} {name}")?,
            None => f.write_str("the cluster")?,
        }
        self.user.map_or(Ok(()), |user| write!(f, " (user {user})"))
    }
}
