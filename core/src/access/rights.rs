//! The one decision: whether a principal may do an action on an object.

use super::{Action, Verb};
use crate::resources::Resource;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The pattern that covers all names.
const ALL: &str = "%";

/// What a principal may do. The lists of names contain patterns: see [`covers`]. The default allows
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rights {
    /// The verbs. They apply to the roles, apps and jobs below.
    pub may: Vec<Verb>,
    /// Roles of frameworks. They give no right to apps and jobs that run in these roles.
    pub roles: Vec<String>,
    /// Ids of apps, with their leading slash.
    pub apps: Vec<String>,
    /// Names of jobs.
    pub jobs: Vec<String>,
    /// The users that tasks may run as. No pattern covers root: it must be listed.
    pub users: Vec<String>,
    /// Names of secrets.
    pub secrets: Vec<String>,
    /// Names of replicated schedulers whose instances the principal may run.
    pub schedulers: Vec<String>,
    /// Directories of hosts that tasks may use, with all below them: `PATH` or `PATH:ro`.
    pub host_paths: Vec<String>,
    /// Whether tasks may have what amounts to root on their host.
    pub privileged: bool,
    /// If present, these decide Mesos' actions in place of the verbs.
    pub acls: Option<Acls>,
}

/// The entries of a Mesos ACL file that apply to one principal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acls {
    /// The first rule that matches decides.
    pub rules: Vec<Rule>,
    /// Whether an action is allowed if no rule matches.
    pub permissive: bool,
}

/// One entry of [`Acls`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The [`Action::name`].
    pub action: String,
    /// The objects that match; `None` if all do. `ROLE/%` matches the roles below.
    pub objects: Option<Vec<String>>,
    /// The decision.
    pub allows: bool,
}

/// What a request concerns. Without role, app, job, secret and scheduler, it is the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Object<'a> {
    /// Verbs ignore it if there is an app or a job.
    pub role: Option<&'a str>,
    /// An app or a group, with its leading slash.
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

/// What a task needs beyond its resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Launch {
    /// The users that its processes run as.
    pub users: Vec<String>,
    /// The settings that amount to root on the host, by their names for messages.
    pub privileges: Vec<String>,
    /// The files and directories of the host that it uses.
    pub host_paths: Vec<HostPath>,
    /// The names of its secrets.
    pub secrets: Vec<String>,
}

/// A file or directory of the host that a task uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostPath {
    /// The absolute path.
    pub path: String,
    /// Whether the task can change it.
    pub is_writable: bool,
}

/// Whether `pattern` covers `name`. A final `%` stands for any text that is not empty, so `/shop/%`
/// covers all below `/shop`. `%` alone covers everything.
#[must_use]
pub fn covers(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix(ALL) {
        Some("") => true,
        Some(start) => name.len() > start.len() && name.starts_with(start),
        None => pattern == name,
    }
}

/// Like [`covers`], for a name in one of Mesos' ACLs. There only `ROLE/%` is a pattern.
#[must_use]
pub fn acl_covers(listed: &str, name: &str) -> bool {
    listed == name || listed.ends_with("/%") && covers(listed, name)
}

fn any_covers(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| covers(pattern, name))
}

impl Rights {
    /// The rights of an administrator.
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
        self.is_admin() || self.acls.is_none() && self.allows(Action::ViewTasks, &Object::CLUSTER)
    }

    /// Whether `action` may be allowed on some object. If not, a request is refused unread.
    #[must_use]
    pub fn allows_some(&self, action: Action) -> bool {
        match self.acls_for(action) {
            _ if self.is_admin() => true,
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
        let user = object.user.filter(|_| action.acts_as_user());
        self.has_verb_for(action)
            && (action.is_common() || self.reaches(object))
            && user.is_none_or(|user| self.lists_user(user))
    }

    /// Checks what a task needs. Its role, app or job is checked by [`Rights::allows`].
    ///
    /// # Errors
    /// The first thing that is not allowed, as the end of a sentence such as "ci may not ..".
    pub fn may_launch(&self, launch: &Launch) -> Result<(), String> {
        if self.is_admin() {
            return Ok(());
        }
        let may_be = |user: &str| match &self.acls {
            Some(acls) => acls.allows(Action::RunTasks, Some(user)),
            None => self.lists_user(user),
        };
        if let Some(user) = launch.users.iter().find(|user| !may_be(user)) {
            return Err(format!("run tasks as user '{user}'"));
        }
        if let Some(setting) = launch.privileges.first().filter(|_| !self.privileged) {
            return Err(format!("use {setting}, which needs the right 'privileged'"));
        }
        let is_listed = |used: &HostPath| self.host_paths.iter().any(|own| used.is_within(own));
        if let Some(used) = launch.host_paths.iter().find(|used| !is_listed(used)) {
            let verb = if used.is_writable { "write" } else { "read" };
            return Err(format!("{verb} the host's path '{}'", used.path));
        }
        match launch
            .secrets
            .iter()
            .find(|name| !any_covers(&self.secrets, name))
        {
            Some(name) => Err(format!("use the secret '{name}'")),
            None => Ok(()),
        }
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
        self.acls.as_ref().filter(|_| action.is_of_mesos())
    }

    fn has_verb_for(&self, action: Action) -> bool {
        action.verbs().iter().any(|verb| self.may.contains(verb))
    }

    fn reaches(&self, object: &Object<'_>) -> bool {
        let named = [
            (object.secret, &self.secrets),
            (object.scheduler, &self.schedulers),
            (object.app, &self.apps),
            (object.job, &self.jobs),
            // Apps of all teams may share a role, so it counts last.
            (object.role, &self.roles),
        ];
        match named
            .into_iter()
            .find_map(|(name, list)| Some((name?, list)))
        {
            Some((name, patterns)) => any_covers(patterns, name),
            None => [&self.roles, &self.apps, &self.jobs]
                .iter()
                .all(|patterns| patterns.iter().any(|pattern| pattern == ALL)),
        }
    }

    fn lists_user(&self, user: &str) -> bool {
        // Images and Docker take USER:GROUP, and numbers in any spelling.
        let is_root = |part: &str| part == "root" || part.trim().parse::<i64>() == Ok(0);
        match user.split(':').any(is_root) {
            true => self.users.iter().any(|own| own == "root"),
            false => any_covers(&self.users, user),
        }
    }
}

impl Acls {
    fn of(&self, action: Action) -> impl Iterator<Item = &Rule> {
        self.rules
            .iter()
            .filter(move |rule| rule.action == action.name())
    }

    /// As in Mesos, a request without a subject matches only the rules for all objects.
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
        let rest = self.path.strip_prefix(directory);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            && !self.path.split('/').any(|part| part == "..")
            && !(self.is_writable && read_only.is_some())
    }
}

impl<'a> Object<'a> {
    /// The whole cluster.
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

    /// A role.
    #[must_use]
    pub const fn role(name: &'a str) -> Object<'a> {
        Object {
            role: Some(name),
            ..Object::CLUSTER
        }
    }

    /// An app or a group, with its leading slash.
    #[must_use]
    pub const fn app(name: &'a str) -> Object<'a> {
        Object {
            app: Some(name),
            ..Object::CLUSTER
        }
    }

    /// A job.
    #[must_use]
    pub const fn job(name: &'a str) -> Object<'a> {
        Object {
            job: Some(name),
            ..Object::CLUSTER
        }
    }

    /// A secret.
    #[must_use]
    pub const fn secret(name: &'a str) -> Object<'a> {
        Object {
            secret: Some(name),
            ..Object::CLUSTER
        }
    }

    /// An endpoint, by the path that Mesos' ACLs have for it.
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

    /// A replicated scheduler.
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
