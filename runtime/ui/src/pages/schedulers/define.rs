//! The editor for an app or job. It applies no change itself: its button opens the confirmation
//! form.

use super::{Links, change, exact, selected, sentence, served};
use crate::answer::{Answer, Context, Parameters, Refusal};
use crate::html as h;
use crate::pages::Frame;
use tepui_api::routes::Method;
use tepui_api::schedulers::editor::{Editor, Subject, Syntax};
use tepui_api::change::{Change, Planned};
use tepui_api::schedulers::{self, Api, Connection, Stop};
use askama::Template;
use askama::filters::Safe;
use serde::Serialize;

/// The editor's state and the preview of its definition. The page's script reads this as JSON.
#[derive(Serialize)]
struct View {
    #[serde(flatten)]
    editor: Editor,
    problem: String,
    effects: Vec<String>,
    next_runs: Vec<String>,
}

#[derive(Template)]
#[template(path = "schedulers/define.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a View,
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

pub fn app(context: &Context<'_>) -> Result<Answer, Refusal> {
    define(context, Api::Marathon, "app")
}

pub fn job(context: &Context<'_>) -> Result<Answer, Refusal> {
    define(context, Api::Chronos, "job")
}

fn define(context: &Context<'_>, api: Api, thing: &str) -> Result<Answer, Refusal> {
    let name = context.parameters.get(thing);
    let is_sent = context.request.method == Method::Post;
    served(context, api, selected(context), |to| {
        let scheduler = to.scheduler().clone();
        let links = Links::new(context, &scheduler);
        let form = Parameters::parse(context.request.body);
        let is_new = name.is_empty();
        let subject = Subject { api, is_new };
        let syntax = match context.is_json {
            true => Syntax::Json,
            false => Syntax::Yaml,
        };
        let editor = match api {
            _ if is_sent => Editor::sent(subject, &form),
            _ if is_new => Editor::blank(subject, syntax),
            Api::Marathon => {
                let version = context.parameters.get("version");
                Editor::of(
                    subject,
                    schedulers::definition_at(to, name, version)?,
                    syntax,
                )
            }
            Api::Chronos => Editor::of(subject, schedulers::job(to, name)?.definition, syntax),
        };
        let mut checked = is_sent.then(|| check(context, to, api, &editor));
        let mut warning = String::new();
        if let Some(Ok((_, planned))) = &mut checked {
            if let Some(need) = planned.preview.add_room(context) {
                return Ok(need);
            }
            // The editor shows unknown keys as prominently as an error. For scripts, `problem`
            // still means that the definition is invalid.
            if context.request.path.starts_with("/ui/") && form.get("step") != "review" {
                warning = planned.warning.take().unwrap_or_default();
            }
            let hints = std::mem::take(&mut planned.hints);
            let warnings = planned.warning.take().into_iter().chain(hints);
            planned.preview.effects.splice(0..0, warnings);
        }
        let (planned, problem) = match checked {
            None => Default::default(),
            Some(Ok((change, mut planned))) if form.get("step") == "review" => {
                planned.preview.page = change::page(&links, &change, planned.only_adds);
                return Ok(change::form(&links, &change, 200, &planned.preview, None).into());
            }
            Some(Ok((_, planned))) => (planned, warning),
            // Keep the user's text, even if the scheduler is briefly unavailable.
            Some(Err(Stop::Refused(
                Refusal::Invalid(text)
                | Refusal::Failed(text)
                | Refusal::Forbidden(text)
                | Refusal::NotFound(text, _),
            ))) => (Planned::default(), text),
            Some(Err(stop)) => return Err(stop),
        };
        let view = View {
            editor,
            problem,
            effects: planned.preview.effects,
            next_runs: planned.next_runs,
        };
        let title = match name {
            "" => format!("New {thing}"),
            name => format!("Edit {name}"),
        };
        Ok(context.show(&view, || Page {
            frame: links.below(api, &title),
            links,
            view: &view,
            list: api.things(),
        })?)
    })
}

fn check(
    context: &Context<'_>,
    to: &mut Connection<'_>,
    api: Api,
    editor: &Editor,
) -> Result<(Change, Planned), Stop> {
    let definition = editor.definition.clone().map_err(Refusal::Invalid)?;
    let change = match api {
        Api::Marathon => Change::put_app_or_group(definition),
        Api::Chronos => Change::PutJob { definition },
    };
    change.allowed(context)?;
    let planned = change.plan(to, true)?.planned;
    Ok((change, planned))
}
