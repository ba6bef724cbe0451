//! The job pages: the list, one job's details, the calendar and the dependency graph.

use super::graph::Drawing;
use super::{Links, clock, pretty, sentence, when};
use crate::html as h;
use crate::pages::{Button, Frame, page};
use askama::Template;
use askama::filters::Safe;
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::jobs;
use tepui_api::schedulers::{Api, Calendar, Job, JobDetail, Rows, SLOTS, Wanted};
use tepui_api::time::Moment;
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/jobs.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Rows<Job>,
    wanted: Wanted<'a>,
    buttons: Vec<Button>,
}

#[derive(Template)]
#[template(path = "schedulers/job.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a JobDetail,
    buttons: Vec<Button>,
}

impl Page<'_> {
    /// The page of the newest task that has started.
    fn last_task(&self) -> Option<Safe<String>> {
        let open = self.view.runs.iter().rev();
        let mut runs = open
            .filter(|run| run.status == "running")
            .chain(&self.view.history);
        let last = runs.find_map(|run| run.attempts.last())?;
        self.links.task(&last.task_id)
    }

    fn graph(&self) -> Safe<String> {
        self.links.with(&["graph"], &[("job", &self.view.row.name)])
    }
}

#[derive(Template)]
#[template(path = "schedulers/calendar.html")]
struct CalendarPage<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Calendar,
    /// The period that the calendar shows: `hour`, `week`, or empty for a day.
    span: &'static str,
}

impl CalendarPage<'_> {
    /// The start time of each column.
    fn columns(&self) -> Vec<Moment> {
        let count = if self.span == "week" { 7 } else { 6 };
        let length = self.view.to.since(self.view.from) / count;
        let starts = (0..count).map(|column| Moment(self.view.from.0 + column * length));
        starts.collect()
    }

    fn grid(&self) -> String {
        let slots = self.columns().into_iter().map(|at| self.view.slot(at));
        slots.map(|slot| format!("M{slot} 0v20")).collect()
    }

    /// The line that marks the current time. Empty if the calendar shows another period.
    fn present(&self) -> String {
        if (self.view.from..self.view.to).contains(&self.frame.now) {
            format!("M{} 0v20", self.view.slot(self.frame.now))
        } else {
            String::new()
        }
    }

    fn is(&self, span: &str) -> bool {
        self.span == span
    }

    fn with_span(&self, span: &str) -> Safe<String> {
        self.links.with(&["calendar"], &[("span", span)])
    }

    fn neighbour(&self, is_later: bool) -> Safe<String> {
        let Calendar { from, to, .. } = *self.view;
        let earlier = Moment(from.0.saturating_sub(to.since(from)));
        let from = if is_later { to } else { earlier }.to_string();
        let parameters = [("span", self.span), ("from", &from)];
        self.links.with(&["calendar"], &parameters)
    }
}

#[derive(Template)]
#[template(path = "schedulers/graph.html")]
struct GraphPage<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    drawing: Drawing<'a>,
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let wanted = Wanted::of(&context.parameters);
    let view = jobs::rows(context)?;
    let links = Links::new(context, &view.scheduler);
    let button = |label, verb, path| links.button(label, verb, &Object::All, path, &[]);
    let buttons = vec![
        button("Calendar", Verb::ViewJobs, &["calendar"][..]),
        button("Graph", Verb::ViewJobs, &["graph"]),
        button("New job…", Verb::UpdateJobs, &["define", "job"]),
    ];
    page(&ListPage {
        frame: Frame::new(context, "jobs", "Jobs"),
        links,
        view: &view,
        wanted,
        buttons,
    })
}

pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let name = context.name(0);
    let view = jobs::one(context)?;
    let links = Links::new(context, &view.scheduler);
    let object = Object::Job(name.to_string());
    let change = |label, verb, act| {
        links.button(
            label,
            verb,
            &object,
            &["change"],
            &[("do", act), ("job", name)],
        )
    };
    let mut buttons = vec![
        change("Run now…", Verb::RunJobs, "run-job"),
        links.button(
            "Edit…",
            Verb::UpdateJobs,
            &object,
            &["define", "job"],
            &[("job", name)],
        ),
        match view.row.disabled {
            true => change("Enable…", Verb::UpdateJobs, "enable"),
            false => change("Disable…", Verb::UpdateJobs, "disable"),
        },
    ];
    if view.row.is_held() {
        buttons.push(change("Release…", Verb::RunJobs, "release"));
    }
    if !view.runs.is_empty() {
        buttons.push(change("Kill runs…", Verb::RunJobs, "abort"));
    }
    buttons.push(change("Delete…", Verb::UpdateJobs, "delete-job"));
    page(&Page {
        frame: links.below(Api::Chronos, name),
        links,
        view: &view,
        buttons,
    })
}

pub fn calendar(context: &Context<'_>) -> Result<Response, Stop> {
    let span = match context.parameters.get("span") {
        "week" => "week",
        "hour" => "hour",
        _ => "",
    };
    let view = jobs::calendar(context)?;
    let links = Links::new(context, &view.scheduler);
    page(&CalendarPage {
        frame: links.below(Api::Chronos, "Calendar"),
        links,
        view: &view,
        span,
    })
}

pub fn graph(context: &Context<'_>) -> Result<Response, Stop> {
    let view = jobs::graph(context)?;
    let links = Links::new(context, &view.scheduler);
    page(&GraphPage {
        frame: links.below(Api::Chronos, "Job dependencies"),
        links,
        drawing: Drawing {
            view: &view,
            group: None,
        },
    })
}
