//! The pages of the queue: the list, and one submission.

use super::{Links, clock, sentence};
use crate::html as h;
use crate::pages::{Button, Frame, page};
use askama::Template;
use askama::filters::Safe;
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::jobs;
use tepui_api::schedulers::queue::{Submission, SubmissionDetail, User};
use tepui_api::schedulers::{Rows, Wanted};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/queue.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Rows<Submission>,
    users: &'a [User],
    wanted: Wanted<'a>,
}

impl ListPage<'_> {
    fn address(&self, submission: &Submission) -> Safe<String> {
        self.links.with(&["queue", &submission.id.to_string()], &[])
    }
}

#[derive(Template)]
#[template(path = "schedulers/submission.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a SubmissionDetail,
    buttons: Vec<Button>,
}

impl Page<'_> {
    /// Whether the table lacks some members.
    fn is_partial(&self) -> bool {
        let counts = self.view.row.counts;
        let total = counts.unfinished() + counts.unsuccessful() + u64::from(counts.succeeded);
        total > self.view.members.len() as u64
    }
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let wanted = Wanted::of(&context.parameters);
    let view = jobs::queue(context)?;
    page(&ListPage {
        frame: Frame::new(context, "queue", "Queue"),
        links: Links::new(context, &view.rows.scheduler),
        view: &view.rows,
        users: &view.users,
        wanted,
    })
}

pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let view = jobs::submission(context)?;
    let links = Links::new(context, &view.scheduler);
    let id = view.row.id.to_string();
    let object = Object::Job(view.row.name.clone());
    let button = |label, change| {
        let parameters = [("do", change), ("submission", id.as_str())];
        links.button(label, Verb::RunJobs, &object, &["change"], &parameters)
    };
    let mut buttons = Vec::new();
    if view.row.held {
        buttons.push(button("Release…", "release-submission"));
    }
    if view.row.counts.unsuccessful() > 0 {
        buttons.push(button("Retry…", "retry-submission"));
    }
    if view.row.counts.unfinished() > 0 {
        buttons.push(button("Cancel…", "cancel-submission"));
    }
    let frame = Frame::new(context, "queue", format!("Submission {id}"));
    page(&Page {
        frame: frame.below("Queue", links.page("queue")),
        links,
        view: &view,
        buttons,
    })
}
