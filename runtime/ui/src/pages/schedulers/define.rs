//! The editor for an app or job. It applies no change itself: its button opens the confirmation
//! form.

use super::{Links, change, exact, sentence};
use crate::html as h;
use crate::pages::{Frame, page};
use askama::Template;
use askama::filters::Safe;
use tepui_api::routes::define::{self, Edited};
use tepui_api::schedulers::editor::Syntax;
use tepui_api::schedulers::{Api, Connection};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/define.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Edited,
    /// The name of the list page to which the definition belongs: `apps` or `jobs`.
    list: &'a str,
}

impl Page<'_> {
    fn text(&self) -> Safe<String> {
        let editor = &self.view.editor;
        match editor.syntax {
            Syntax::Json => exact(&editor.text),
            Syntax::Yaml => Safe(h::whole(&editor.text).0.to_string()),
        }
    }
}

pub fn app(context: &Context<'_>) -> Result<Response, Stop> {
    show(context, Api::Marathon, "app", &define::app(context)?)
}

pub fn job(context: &Context<'_>) -> Result<Response, Stop> {
    show(context, Api::Chronos, "job", &define::job(context)?)
}

fn show(context: &Context<'_>, api: Api, thing: &str, view: &Edited) -> Result<Response, Stop> {
    let to = Connection::selected(context, api)?;
    let links = Links::new(context, to.scheduler());
    if let Some(review) = &view.review {
        let confirmation = change::Confirmation {
            change: &review.change,
            preview: &review.preview,
            base: &review.base,
            mismatch: None,
        };
        return Ok(change::form(&links, &confirmation));
    }
    let title = match context.parameters.get(thing) {
        "" => format!("New {thing}"),
        name => format!("Edit {name}"),
    };
    page(&Page {
        frame: links.below(api, &title),
        links,
        view,
        list: api.things(),
    })
}
