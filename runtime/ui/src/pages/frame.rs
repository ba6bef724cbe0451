use crate::assets;
use crate::html::link;
use askama::filters::Safe;
use std::borrow::Borrow;
use std::sync::LazyLock;
use tepui_api::model::{About, Cluster};
use tepui_api::query::{ListRequest, Problem};
use tepui_api::rights::{Object, Verb};
use tepui_api::time::Moment;
use tepui_api::view::OperationRow;
use tepui_api::{Context, FormKey, Request};

static NOTHING: LazyLock<Cluster> = LazyLock::new(Cluster::default);

/// The layout data shared by all pages: title, navigation and the state of the masters.
pub struct Frame<'a> {
    pub title: String,
    /// The navigation entry to highlight for this page.
    pub section: &'static str,
    pub about: &'a About,
    pub now: Moment,
    pub as_of: Moment,
    /// The position in the cluster's history that the page shows.
    pub at: &'a str,
    /// Breadcrumbs, each with its name and URL.
    pub crumbs: Vec<(String, Safe<String>)>,
    /// The URL that returns this page's data as JSON.
    pub json: Safe<String>,
    /// This page's path and query.
    pub path: Safe<String>,
    /// The URL prefix of scripts and styles.
    pub assets: &'static str,
    /// The addresses of all masters. Each of them serves the same web UI.
    pub masters: Vec<&'a str>,
    /// For the field `key` of a form that changes something.
    pub key: FormKey,
    request: &'a Request<'a>,
    cluster: &'a Cluster,
}

impl<'a> Frame<'a> {
    pub fn new(
        context: &'a Context<'_>,
        section: &'static str,
        title: impl Into<String>,
    ) -> Frame<'a> {
        // A caller who may not view the cluster gets a layout that reveals nothing about it.
        let may_see = context.may(Verb::ViewCluster, &Object::All);
        let cluster = if may_see { context.cluster } else { &NOTHING };
        let request = context.request;
        let below = request
            .path
            .strip_prefix("/ui")
            .unwrap_or_default()
            .trim_end_matches('/');
        let below = if below.is_empty() { "/overview" } else { below };
        let query = if request.query.is_empty() { "" } else { "?" };
        let json = format!("/tepui/v1{below}{query}{}", request.query);
        // The path and query are untrusted input from the browser. A valid URL contains no markup
        // characters, so filtering them does no harm.
        let plain = |text: String| {
            Safe(
                text.replace(['<', '>', '"', '\''], "")
                    .replace('&', "&amp;"),
            )
        };
        Frame {
            title: title.into(),
            section,
            about: &cluster.about,
            now: request.now,
            as_of: cluster.as_of,
            at: &cluster.at,
            crumbs: Vec::new(),
            json: plain(json),
            path: plain(format!("{}{query}{}", request.path, request.query)),
            assets: assets::directory(),
            key: FormKey::new(context),
            masters: cluster
                .masters
                .iter()
                .map(|master| &*master.address)
                .collect(),
            request,
            cluster,
        }
    }

    /// The page of the manual that explains this one, without its ending.
    pub fn manual(&self) -> &'static str {
        super::manual::page_for(self.request.path)
    }

    /// The name of the logged-in user.
    pub fn user(&self) -> Option<&str> {
        if !self.request.policy.is_logged_in() {
            return None;
        }
        self.request.caller.name.as_deref()
    }

    /// Whether the user has this permission on any object.
    pub fn may(&self, verb: impl Borrow<Verb>) -> bool {
        let Request { policy, caller, .. } = self.request;
        policy.offers(caller, *verb.borrow())
    }

    /// The name of an agent's host, or `hostname` if the host has no name.
    pub fn host<'b>(&'b self, agent_id: &str, hostname: &'b str) -> &'b str {
        let name = self.cluster.host_name(agent_id);
        name.map_or(hostname, |name| name)
    }

    /// Like [`Frame::host`], for the agent of a task.
    pub fn host_of_task<'b>(&'b self, framework_id: &str, id: &str, hostname: &'b str) -> &'b str {
        match self.cluster.tasks().get(framework_id, id) {
            Some(task) => self.host(&task.agent_id, hostname),
            None => hostname,
        }
    }

    /// The master's running operations that act on an agent.
    pub fn operations_on(&self, agent_id: &str) -> Vec<&OperationRow> {
        let all = self.cluster.operations.iter();
        all.filter(|row| row.agent_ids.iter().any(|id| **id == *agent_id))
            .collect()
    }

    /// Adds a breadcrumb.
    #[must_use]
    pub fn below(mut self, name: impl Into<String>, address: Safe<String>) -> Frame<'a> {
        self.crumbs.push((name.into(), address));
        self
    }

    /// Returns the attribute that marks `section` as the current navigation entry, for screen
    /// readers and the style sheet.
    pub fn current(&self, section: &str) -> Safe<&'static str> {
        Safe(if self.section == section {
            r#" aria-current="page""#
        } else {
            ""
        })
    }
}

/// A button that opens the form for a change.
pub struct Button {
    pub label: &'static str,
    pub address: Safe<String>,
    /// Whether the caller has permission. The button is hidden otherwise.
    pub is_allowed: bool,
}

impl Button {
    /// Whether the change is irreversible. Such buttons are styled differently.
    pub fn is_final(&self) -> bool {
        let of_hosts = ["Mark gone…", "Remove host…", "Replace host…"];
        ["Destroy…", "Delete…", "Tear down…"].contains(&self.label)
            || of_hosts.contains(&self.label)
    }
}

impl Button {
    /// A button that opens the form for a change. `parameters` identify the change and its object.
    pub(super) fn of_act(
        context: &Context<'_>,
        label: &'static str,
        verb: Verb,
        object: &Object,
        parameters: &[(&str, &str)],
    ) -> Button {
        let Safe(mut address) = link::to(&["act"]);
        for (index, (key, value)) in parameters.iter().enumerate() {
            address.push_str(if index == 0 { "?" } else { "&amp;" });
            address.push_str(&format!("{key}={}", link::encoded(value)));
        }
        Button {
            label,
            address: Safe(address),
            is_allowed: context.may(verb, object),
        }
    }
}

/// The state of a list's controls.
pub struct Listing<'a> {
    pub page: &'static str,
    pub asked: ListRequest<'a>,
    /// The list's sort order, even if the user did not choose one.
    pub sort: &'a str,
    pub next: Option<&'a str>,
    pub problem: Option<&'a Problem>,
}

impl Listing<'_> {
    /// The URL of this list with another sort order.
    fn sorted(&self, sort: &str) -> String {
        let Safe(path) = link::to(&[self.page]);
        let filter = link::encoded(self.asked.filter);
        format!("{path}?q={filter}&amp;sort={}", link::encoded(sort))
    }

    /// Renders the HTML heading of a sortable table column. It links to the list sorted by `field`,
    /// or reverses the order if the list is already sorted by it.
    pub fn column(&self, name: &str, field: &str, class: &str) -> Safe<String> {
        let (order, next) = match self.sort.strip_prefix('-') {
            Some(sorted) if sorted == field => ("descending", field.to_string()),
            _ if self.sort == field => ("ascending", format!("-{field}")),
            // Sort amounts and times in descending order first.
            _ if class.starts_with("number") => ("none", format!("-{field}")),
            _ => ("none", field.to_string()),
        };
        let address = self.sorted(&next);
        Safe(format!(
            concat!(
                r#"<th scope="col" class="{}" aria-sort="{}">"#,
                r#"<a href="{}">{}</a></th>"#
            ),
            class, order, address, name
        ))
    }

    /// The URL of the next page.
    pub fn next(&self) -> Option<Safe<String>> {
        let after = link::encoded(self.next?);
        Some(Safe(format!(
            "{}&amp;after={after}",
            self.sorted(self.sort)
        )))
    }

    /// The URL of the first page, without the filter.
    pub fn unfiltered(&self) -> Safe<String> {
        link::to(&[self.page])
    }

    /// The URL of the first page, with the same filter and order.
    pub fn first(&self) -> Safe<String> {
        Safe(self.sorted(self.sort))
    }

    /// Whether the filter is exactly this term.
    pub fn is(&self, field: &str, value: &str) -> bool {
        self.asked.filter.split_once(':') == Some((field, value))
    }

    /// Whether the filter is exactly this state.
    pub fn is_state(&self, name: &str) -> bool {
        self.is("state", name)
    }

    /// The URL of this list with the map grouped by `by`.
    pub fn grouped(&self, by: &str) -> Safe<String> {
        let by = link::encoded(by);
        Safe(format!("{}&amp;group={by}", self.sorted(self.sort)))
    }

    /// Splits the filter into the parts before, at and after the invalid term.
    pub fn marked(&self) -> Option<[&str; 3]> {
        let Problem {
            filter, from, to, ..
        } = self.problem?;
        Some([&filter[..*from], &filter[*from..*to], &filter[*to..]])
    }

    /// The noun for the list's items, singular or plural according to `count`.
    pub fn things(&self, count: &usize) -> &'static str {
        let things = if self.page == "timeline" {
            "events"
        } else {
            self.page
        };
        if *count == 1 {
            &things[..things.len() - 1]
        } else {
            things
        }
    }

    /// Whether the list shows a page after the first one.
    pub const fn is_later(&self) -> bool {
        !self.asked.after.is_empty()
    }
}
