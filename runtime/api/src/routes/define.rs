//! The handlers for the web UI's editor of an app or job. They check a definition, but apply no
//! change.

use super::Method;
use crate::act::Preview;
use crate::answer::{Context, Parameters, Refusal, Stop};
use crate::change::{Change, Planned};
use crate::schedulers::editor::{Editor, Subject, Syntax};
use crate::schedulers::{self, Api, Connection};
use serde::Serialize;

/// The editor's state, and the preview of its definition.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Edited {
    #[serde(flatten)]
    pub editor: Editor,
    /// Why the definition is invalid, or empty.
    pub problem: String,
    pub effects: Vec<String>,
    pub next_runs: Vec<String>,
    /// Set if the definition is valid, and the user has asked to review the change.
    #[serde(skip)]
    pub review: Option<(Change, Preview)>,
}

pub fn app(context: &Context<'_>) -> Result<Edited, Stop> {
    define(context, Api::Marathon, context.parameters.get("app"))
}

pub fn job(context: &Context<'_>) -> Result<Edited, Stop> {
    define(context, Api::Chronos, context.parameters.get("job"))
}

fn define(context: &Context<'_>, api: Api, name: &str) -> Result<Edited, Stop> {
    let to = &mut Connection::selected(context, api)?;
    let is_sent = context.request.method == Method::Post;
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
            let definition = schedulers::definition_at(to, name, version)?;
            Editor::of_stored_app(subject, definition, syntax)
        }
        Api::Chronos => Editor::of(subject, schedulers::job(to, name)?.definition, syntax),
    };
    let mut view = Edited {
        editor,
        problem: String::new(),
        effects: Vec::new(),
        next_runs: Vec::new(),
        review: None,
    };
    if !is_sent {
        return Ok(view);
    }
    let (change, mut planned) = match check(context, to, api, &view.editor) {
        Ok(checked) => checked,
        // Keep the user's text, even if the scheduler is briefly unavailable.
        Err(Stop::Refused(refusal)) => {
            view.problem = match (&refusal, refusal.form_problem()) {
                (Refusal::Forbidden(text), _) => text.clone(),
                (_, Some(text)) => text.to_string(),
                (_, None) => return Err(refusal.into()),
            };
            return Ok(view);
        }
        Err(stop) => return Err(stop),
    };
    planned.preview.add_room(context)?;
    let mut preview = planned.preview;
    preview.effects.splice(0..0, planned.hints);
    view.effects.clone_from(&preview.effects);
    view.next_runs = planned.next_runs;
    if form.get("step") == "review" {
        preview.page = change.page(to.scheduler(), planned.only_adds);
        view.review = Some((change, preview));
    }
    Ok(view)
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
