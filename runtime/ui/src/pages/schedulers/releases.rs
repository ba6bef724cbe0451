//! The page with the releases of a project.

use super::Links;
use crate::html as h;
use crate::pages::{Button, Frame, page};
use askama::Template;
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::apps;
use tepui_api::schedulers::Api;
use tepui_api::schedulers::releases::{Release, Releases};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/releases.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Releases,
}

impl Page<'_> {
    fn buttons(&self, release: &Release) -> Vec<Button> {
        let number = release.number.to_string();
        let is_running = release.is_current && release.changed_since.is_empty();
        let (label, number) = match release.state.as_str() {
            "fetching" | "deploying" => ("Roll back…", ""),
            "succeeded" if !is_running => ("Return to it…", number.as_str()),
            _ => return Vec::new(),
        };
        let change = [
            ("do", "rollback-project"),
            ("project", &release.project),
            ("to", number),
        ];
        let all = &Object::All;
        vec![(self.links).button(label, Verb::UpdateApps, all, &["change"], &change)]
    }
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let view = apps::releases(context)?;
    let links = Links::new(context, &view.scheduler);
    page(&Page {
        frame: links.below(Api::Marathon, &format!("Releases of {}", view.project)),
        links,
        view: &view,
    })
}
