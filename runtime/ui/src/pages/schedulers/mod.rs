//! The pages of apps and jobs.

pub mod apps;
mod backups;
pub mod change;
pub mod define;
mod graph;
pub mod group;
pub mod jobs;
pub mod log;
pub mod queue;
pub mod releases;
mod volumes;

use super::{Button, Frame, html};
use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::query::start;
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::sandboxes::ID_BYTES_MAX;
use tepui_api::schedulers::{Api, Scheduler, instant};
use tepui_api::time::{HOUR, Moment};
use tepui_api::{Context, Response};

/// The maximum lengths, in bytes, of a scheduler's message and of a definition shown on a page.
const SENTENCE_MAX: usize = 1000;
const DEFINITION_MAX: usize = 32 * 1024;

#[derive(Template)]
#[template(path = "schedulers/absent.html")]
struct Absent<'a> {
    frame: Frame<'a>,
    api: Api,
}

/// The page that explains how to start a scheduler, for a cluster that has none.
pub(super) fn absent(context: &Context<'_>, api: Api) -> Response {
    let frame = Frame::new(context, api.things(), heading(api));
    html(200, &Absent { frame, api })
}

const fn heading(api: Api) -> &'static str {
    match api {
        Api::Marathon => "Apps",
        Api::Chronos => "Jobs",
    }
}

/// Builds URLs that keep the current scheduler selected.
#[derive(Clone, Copy)]
struct Links<'a> {
    context: &'a Context<'a>,
    scheduler: &'a Scheduler,
}

impl<'a> Links<'a> {
    const fn new(context: &'a Context<'a>, scheduler: &'a Scheduler) -> Links<'a> {
        Links { context, scheduler }
    }

    fn with(&self, parts: &[&str], parameters: &[(&str, &str)]) -> Safe<String> {
        Safe(self.scheduler.link(parts, parameters).replace('&', "&amp;"))
    }

    fn page(&self, name: &str) -> Safe<String> {
        self.with(&[name], &[])
    }

    fn app(&self, id: &str) -> Safe<String> {
        self.with(&["apps", id.trim_start_matches('/')], &[])
    }

    fn job(&self, name: &str) -> Safe<String> {
        self.with(&["jobs", name], &[])
    }

    /// The URL of a list with its current filter and one parameter changed.
    fn list(&self, page: &str, name: &str, value: impl std::fmt::Display) -> Safe<String> {
        let value = value.to_string();
        let kept = ["q", "label", "status"].into_iter();
        let kept = kept
            .filter(|other| *other != name)
            .map(|name| (name, self.context.parameters.get(name)));
        let all: Vec<_> = kept.chain([(name, value.as_str())]).collect();
        self.with(&[page], &all)
    }

    /// The URL of a task's page. If the master has no record of the task, that page searches the
    /// agents.
    fn task(&self, id: &str) -> Option<Safe<String>> {
        let is_valid = (1..=ID_BYTES_MAX).contains(&id.len());
        is_valid.then(|| h::link::task(&self.scheduler.framework_id, id))
    }

    fn button(
        &self,
        label: &'static str,
        verb: Verb,
        object: &Object,
        path: &[&str],
        parameters: &[(&str, &str)],
    ) -> Button {
        Button {
            label,
            address: self.with(path, parameters),
            is_allowed: self.context.may(verb, object),
        }
    }

    /// The layout of a page whose breadcrumb parent is the list of apps or jobs.
    fn below(&self, api: Api, title: &str) -> Frame<'a> {
        let frame = Frame::new(self.context, api.things(), title);
        frame.below(heading(api), self.page(api.things()))
    }
}

/// Escapes a scheduler's message, with a higher length limit than other strings.
fn sentence(text: impl AsRef<str>) -> Safe<String> {
    Safe(h::whole(start(text.as_ref(), SENTENCE_MAX)).0.to_string())
}

fn pretty(definition: &serde_json::Value) -> Safe<String> {
    bounded(&format!("{definition:#}"))
}

/// Escapes a definition, with a higher length limit than other strings.
fn bounded(text: &str) -> Safe<String> {
    let shown = start(text, DEFINITION_MAX);
    let sign = if shown.len() < text.len() { "…" } else { "" };
    Safe(format!("{}{sign}", h::whole(shown).0))
}

/// Escapes JSON for a form field. Invisible characters become JSON escapes, because the HTML
/// escaper would replace them and change the value.
fn exact(json: &str) -> Safe<String> {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        if c < '\x7f' || c.is_alphanumeric() {
            text.push(c);
        } else {
            let units = c.encode_utf16(&mut [0; 2]).to_vec();
            text.extend(units.iter().map(|unit| format!("\\u{unit:04x}")));
        }
    }
    Safe(h::whole(&text).0.to_string())
}

/// Formats a timestamp from a scheduler, for display in the user's time zone.
fn when(text: &str, now: impl h::Plain<Moment>) -> Safe<String> {
    let now = now.plain();
    instant(text).map_or_else(|| Safe(String::new()), |at| clock(at, now))
}

/// Formats a time, with seconds if it is close to now, since jobs can run several times a minute.
fn clock(at: impl h::Plain<Moment>, now: impl h::Plain<Moment>) -> Safe<String> {
    let at = at.plain();
    let now = now.plain();
    match at.0.abs_diff(now.0) < HOUR {
        true => h::exact(at),
        false => Safe(h::moment(at, now).0.to_string()),
    }
}
