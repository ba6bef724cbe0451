//! The page of a group, such as a Compose project.

use super::graph::Drawing;
use super::volumes::{self, NamedRow};
use super::{Links, sentence};
use crate::html as h;
use crate::pages::{Button, Frame, page};
use askama::Template;
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::apps;
use tepui_api::schedulers::{Api, GroupDetail, short_version};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/group.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a GroupDetail,
    drawing: Drawing<'a>,
    named: Vec<NamedRow<'a>>,
    buttons: Vec<Button>,
}

impl Page<'_> {
    /// An app's id, relative to the group if it is a member.
    fn short<'a>(&self, id: &'a str) -> &'a str {
        let rest = id.strip_prefix(&self.view.id);
        rest.and_then(|rest| rest.strip_prefix('/')).unwrap_or(id)
    }
}

pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let view = apps::group(context)?;
    let links = Links::new(context, &view.scheduler);
    let all = &Object::All;
    let list = [("q", &*format!("{}/", view.id))];
    let mut buttons = vec![links.button("In the list", Verb::ViewApps, all, &["apps"], &list)];
    if !view.members.is_empty() {
        let project = [("project", &*view.id)];
        buttons.push(links.button("Releases", Verb::ViewApps, all, &["releases"], &project));
        let change = [("do", "destroy-group"), ("group", &view.id)];
        buttons.push(links.button("Destroy…", Verb::UpdateApps, all, &["change"], &change));
    }
    page(&Page {
        frame: links.below(Api::Marathon, &view.id),
        links,
        view: &view,
        drawing: Drawing {
            view: &view.graph,
            group: Some(&view.id),
        },
        named: volumes::rows(&view.named_volumes, &[], None),
        buttons,
    })
}
