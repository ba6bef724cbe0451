//! Validates one app. The paths in problems are those of Marathon's JSON.

mod adaptive;
mod backup;
mod checks;
mod container;
mod launch;
mod lifecycle;
mod mounts;
mod naming;
mod network;
mod pod;
mod routing;

use super::{App, Ratio, SINGLE_INSTANCE_LABEL, UnreachableStrategy};
use crate::Config;
use crate::api::Problem;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::wire;
use tepui_workload::Limit;

/// The maximum number of dependencies of one app or group.
pub const DEPENDENCIES_MAX: usize = 1_000;
const INSTANCES_MAX: u32 = 1_000_000;
const CONSTRAINTS_MAX: usize = 100;
/// The maximum size of one stored definition.
const APP_BYTES_MAX: usize = 512 << 10;
/// Apps cannot have these names, because the API's paths would be ambiguous.
const RESERVED_NAMES: [&str; 3] = ["restart", "tasks", "versions"];

struct Rules<'a> {
    app: &'a App,
    config: &'a Config,
    problems: Vec<Problem>,
}

impl App {
    /// The problems that this app has as a new app of any scheduler. The scheduler checks further
    /// rules, which depend on its settings and on the other apps.
    #[must_use]
    pub fn own_problems(mut self) -> Vec<Problem> {
        self.normalise();
        self.has_group_role = true;
        let config = Config {
            min_uptime: core::time::Duration::ZERO,
            ..Config::default()
        };
        self.problems(None, &config)
    }

    /// Validates a normalised app, and returns all its problems. `before` is the definition that it
    /// would replace.
    pub(crate) fn problems(&self, before: Option<&App>, config: &Config) -> Vec<Problem> {
        let mut rules = Rules {
            app: self,
            config,
            problems: Vec::new(),
        };
        // Check the size first, because the other rules could be slow for a huge definition.
        if wire::encoded_len(self) > APP_BYTES_MAX {
            let message = format!("The app must not be larger than {APP_BYTES_MAX} bytes.");
            return alloc::vec![Problem::new("/", message)];
        }
        rules.identity();
        rules.same_kind(before);
        if self.pod.is_none() {
            rules.command();
            rules.launch(before);
        }
        rules.resources();
        rules.limits();
        rules.constraints(before);
        rules.policies();
        rules.rollout();
        rules.autoscale();
        rules.networks();
        rules.ports();
        rules.routing();
        rules.naming();
        rules.lifecycle();
        rules.container();
        rules.mounts();
        rules.secrets();
        rules.residency(before);
        rules.disk_constraints(before);
        rules.backup();
        match &self.pod {
            Some(pod) => rules.pod(pod),
            None => rules.health_checks(),
        }
        rules.readiness_checks();
        rules.problems
    }
}

impl Rules<'_> {
    /// Reports a problem at `path` unless `holds` is true.
    fn require(&mut self, holds: bool, path: &str, message: &str) {
        if !holds {
            self.problems.push(Problem::new(path, message));
        }
    }

    /// Reports a problem if a list has too many entries. Returns whether it is within the limit.
    fn at_most(&mut self, count: usize, most: usize, path: &str) -> bool {
        if count > most {
            let message = format!("must not have more than {most} entries");
            self.problems.push(Problem::new(path, message));
        }
        count <= most
    }

    /// Checks the app's id, role and number of dependencies. Ids that would be ambiguous in the
    /// API's URLs are rejected. Each violation is added to the problems that are returned to the
    /// user.
    fn identity(&mut self) {
        let app = self.app;
        let name = app.id.parts().next_back();
        self.require(name.is_some(), "/id", "must not be empty or the root group");
        self.require(
            !name.is_some_and(|name| RESERVED_NAMES.contains(&name)),
            "/id",
            "must not end with any of the following reserved keywords: restart, tasks, versions",
        );
        // The API would read `/a/tasks/b` as a task of `/a`, and `/a/versions/b` as a version.
        self.require(
            app.id
                .parts()
                .rev()
                .skip(1)
                .all(|group| group != "versions"),
            "/id",
            "must not be within a group named versions: rename that group",
        );
        let mut groups = app.id.parts().rev().skip(1);
        self.require(
            groups.next() != Some("tasks") || groups.next().is_none(),
            "/id",
            "must not have the form /GROUP/tasks/NAME, which names a task: rename the group tasks",
        );
        self.at_most(app.dependencies.len(), DEPENDENCIES_MAX, "/dependencies");
        let role = &self.config.role;
        if let Some(other) = app
            .role
            .as_ref()
            .filter(|other| *other != role && !app.has_group_role)
        {
            let message = format!(
                "got {other}, expected the scheduler's role {role}, or the name of the app's \
                 top-level group"
            );
            self.problems.push(Problem::new("/role", message));
        }
    }

    /// Validates what the app runs: its command or arguments, variables, user, executor, and the
    /// files that it fetches.
    fn command(&mut self) {
        let app = self.app;
        let has_cmd = app.cmd.is_some();
        let has_args = !app.args.is_empty();
        self.require(
            !(has_cmd && has_args) && (has_cmd || has_args || app.image().is_some()),
            "/",
            "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'.",
        );
        let is_blank = app.cmd.as_ref().is_some_and(|cmd| cmd.trim().is_empty());
        self.require(!is_blank, "/cmd", "must not be empty");
        // The operating system cannot pass strings with a NUL to a process.
        let no_nul = |text: &String| !text.contains('\0');
        let message = "must not contain the character NUL";
        self.require(app.cmd.iter().all(no_nul), "/cmd", message);
        self.require(app.args.iter().all(no_nul), "/args", message);
        self.require(app.env.values().all(no_nul), "/env", message);
        self.require(app.user.iter().all(no_nul), "/user", message);
        let is_name = |name: &String| !name.is_empty() && !name.contains(['=', '\0']);
        let message = "names of variables must not be empty or contain '='";
        self.require(app.env.keys().all(is_name), "/env", message);
        if let Some(path) = app.custom_executor() {
            let is_path = !path.contains("//") && !path.contains('\0') && !path.ends_with('/');
            self.require(is_path, "/executor", "must be empty, '//cmd' or a path");
        }
        for (index, file) in app.fetch.iter().enumerate() {
            let forbidden = |c: char| c.is_control() || " \"<>\\^`{|}".contains(c);
            let is_uri = !file.uri.is_empty() && !file.uri.contains(forbidden);
            let path = format!("/fetch({index})/uri");
            self.require(is_uri, &path, "URI has invalid syntax.");
            let leaves = |to: &String| to.starts_with('/') || to.split('/').any(|p| p == "..");
            let path = format!("/fetch({index})/destPath");
            let message = "must be a relative path within the sandbox";
            self.require(!file.output_file.iter().any(leaves), &path, message);
        }
    }

    fn secrets(&mut self) {
        for (path, message) in self.app.secrets.problems(self.app.container.as_ref()) {
            self.problems.push(Problem::new(path, message));
        }
    }

    /// Validates the app's CPUs and its number of instances.
    fn resources(&mut self) {
        let app = self.app;
        self.require(app.cpus.milli() > 0, "/cpus", "must be at least 0.001");
        if app.instances > INSTANCES_MAX {
            let message = format!("got {}, expected at most {INSTANCES_MAX}", app.instances);
            self.problems.push(Problem::new("/instances", message));
        }
        self.require(
            !app.every_agent || app.instances <= 1,
            "/instances",
            "must be 1 (run) or 0 (suspend) for an app on every agent",
        );
    }

    /// Checks that each resource limit is at least the requested amount.
    fn limits(&mut self) {
        let app = self.app;
        for (name, limit) in app.limits.named() {
            let amount = if name == "cpus" { app.cpus } else { app.mem };
            let is_above = match limit {
                Limit::Unlimited => true,
                Limit::AtMost(most) => most >= amount,
            };
            let message = format!("must not be less than {name}, and needs {name} above 0");
            let path = format!("/resourceLimits/{name}");
            // Masters reject the limit of a resource that the task does not have.
            self.require(is_above && !amount.is_zero(), &path, &message);
        }
    }

    /// Validates the app's placement constraints. `before` is the stored definition, if any.
    fn constraints(&mut self, before: Option<&App>) {
        let constraints = &self.app.constraints;
        if !self.at_most(constraints.len(), CONSTRAINTS_MAX, "/constraints") {
            return;
        }
        for (index, constraint) in constraints.iter().enumerate() {
            // A stored constraint is valid, and its pattern need not be compiled again.
            let is_stored = before.is_some_and(|app| app.constraints.contains(constraint));
            if !is_stored && let Err(error) = constraint.validate() {
                let path = format!("/constraints({index})");
                self.problems.push(Problem::new(path, error.to_string()));
            }
        }
    }

    /// Checks the upgrade strategy, the backoff, the unreachable strategy and the single-instance
    /// label. Each violation is added to the problems for which the submitted app is rejected.
    fn policies(&mut self) {
        let app = self.app;
        let minimum = app.upgrade.minimum_health_capacity;
        let over = app.upgrade.maximum_over_capacity;
        let message = "must be between 0 and 1";
        let path = "/upgradeStrategy/minimumHealthCapacity";
        self.require(minimum <= Ratio::ONE, path, message);
        let path = "/upgradeStrategy/maximumOverCapacity";
        self.require(over <= Ratio::ONE, path, message);
        let grows = app.backoff.factor >= Ratio::ONE;
        self.require(grows, "/backoffFactor", "must be at least 1");
        if let UnreachableStrategy::Enabled {
            inactive_after,
            expunge_after,
        } = app.unreachable
        {
            let message = "inactiveAfterSeconds must be less or equal to expungeAfterSeconds";
            let is_ordered = inactive_after <= expunge_after;
            self.require(is_ordered, "/unreachableStrategy", message);
        }
        if app.is_single_instance() {
            let with = format!("with the label {SINGLE_INSTANCE_LABEL}");
            let is_one = app.instances <= 1 && !app.every_agent;
            self.require(is_one, "/instances", &format!("must be 0 or 1 {with}"));
            let message = format!("both capacities must be 0 {with}");
            let is_zero = minimum == Ratio::ZERO && over == Ratio::ZERO;
            self.require(is_zero, "/upgradeStrategy", &message);
        }
    }
}
