//! The query parameter `embed`, which requests optional parts of a response.

use super::Query;
use tepui_apps::AppView;

/// The optional parts to include for each app.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Embed {
    pub counts: bool,
    pub deployments: bool,
    pub tasks: bool,
    pub readiness: bool,
    pub last_task_failure: bool,
    pub task_stats: bool,
    /// The key `tepui`, with facts that Marathon does not report. marathon-python rejects unknown
    /// keys, so it is sent only on request.
    pub tepui: bool,
    /// Whether pods are listed among the apps. `tepui` has this effect too.
    pub pods: bool,
    /// The key `routing`, for load balancers.
    pub routes: bool,
}

impl Embed {
    /// The parts that are always included in a list of apps.
    pub fn of_lists() -> Embed {
        Embed {
            counts: true,
            deployments: true,
            ..Embed::default()
        }
    }

    /// The parts that are always included in the response for a single app.
    pub fn of_one() -> Embed {
        Embed {
            tasks: true,
            last_task_failure: true,
            ..Embed::of_lists()
        }
    }

    /// Whether to include `view` in a response that lists apps. A pod is included only if the
    /// client requested `embed=tepui` or `embed=pods`.
    pub fn shows(self, view: &AppView) -> bool {
        self.tepui || self.pods || view.definition.app.pod.is_none()
    }

    /// Adds the parts that the request names. Unknown names are ignored, as in Marathon.
    pub fn with(mut self, query: &Query) -> Embed {
        for value in query.all("embed") {
            let mut prefixes = ["apps.", "app.", "group.apps."].into_iter();
            match prefixes.find_map(|prefix| value.strip_prefix(prefix)) {
                Some("counts") => self.counts = true,
                Some("deployments") => self.deployments = true,
                Some("tasks") => (self.tasks, self.deployments) = (true, true),
                Some("readiness") => self.readiness = true,
                Some("lastTaskFailure") => self.last_task_failure = true,
                Some("taskStats") => self.task_stats = true,
                Some("tepui") => self.tepui = true,
                Some("routes") => self.routes = true,
                Some("failures") => {
                    (self.tasks, self.deployments, self.last_task_failure) = (true, true, true);
                    self.counts = true;
                }
                None if value == "pods" => self.pods = true,
                None if value == "routes" => self.routes = true,
                _ => self.tepui |= value == "tepui",
            }
        }
        self
    }
}

/// The optional parts to include for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEmbed {
    pub groups: bool,
    pub apps: bool,
    pub pods: bool,
    pub of_apps: Embed,
}

impl GroupEmbed {
    pub fn of(query: &Query) -> GroupEmbed {
        let is_default = query.text("embed").is_none();
        let has = |name| is_default || query.all("embed").any(|value| value == name);
        GroupEmbed {
            groups: has("group.groups"),
            apps: has("group.apps"),
            pods: has("group.pods"),
            of_apps: Embed::default().with(query),
        }
    }
}
