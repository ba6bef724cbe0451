//! The pages of the queue: the list, and one submission.

use super::{Links, clock, selected, sentence, served};
use crate::answer::{Answer, Context, Refusal};
use crate::html as h;
use crate::pages::{Button, Frame};
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::queue::{self, Submission, SubmissionDetail, User};
use tepui_api::schedulers::{Api, Rows, Wanted};
use askama::Template;
use askama::filters::Safe;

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

/// The scheduler filters the submissions. A user without permissions on jobs can still have some:
/// the commands of their apps.
fn check_permission(context: &Context<'_>) -> Result<(), Refusal> {
    // The audit log names the permission that was checked last.
    if context.may(Verb::UpdateApps, &Object::All) || context.may(Verb::ViewJobs, &Object::All) {
        Ok(())
    } else {
        Err(Refusal::Denied(Verb::ViewJobs, Object::All))
    }
}

pub fn list(context: &Context<'_>) -> Result<Answer, Refusal> {
    check_permission(context)?;
    served(context, Api::Chronos, selected(context), |to| {
        let wanted = Wanted::of(&context.parameters);
        let view = queue::list(to, &wanted, context.parameters.get("submitter"))?;
        Ok(context.show(&view, || ListPage {
            frame: context.frame("queue", "Queue"),
            links: Links::new(context, &view.rows.scheduler),
            view: &view.rows,
            users: &view.users,
            wanted,
        })?)
    })
}

pub fn one(context: &Context<'_>) -> Result<Answer, Refusal> {
    check_permission(context)?;
    served(context, Api::Chronos, selected(context), |to| {
        let is_brief = context.parameters.get("brief") == "true";
        let view = queue::one(to, context.name(0), is_brief)?;
        let links = Links::new(context, &view.scheduler);
        let id = view.row.id.to_string();
        let object = Object::Job(view.row.name.clone());
        let button = |label, change| {
            let parameters = [("do", change), ("submission", id.as_str())];
            links.button(label, Verb::RunJobs, &object, &["change"], &parameters)
        };
        let mut buttons = Vec::new();
        if view.row.counts.unsuccessful() > 0 {
            buttons.push(button("Retry…", "retry-submission"));
        }
        if view.row.counts.unfinished() > 0 {
            buttons.push(button("Cancel…", "cancel-submission"));
        }
        let frame = context.frame("queue", format!("Submission {id}"));
        Ok(context.show(&view, || Page {
            frame: frame.below("Queue", links.page("queue")),
            links,
            view: &view,
            buttons,
        })?)
    })
}
