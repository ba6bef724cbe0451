//! Forms for changes. The first request shows a preview, and the second applies the change.

use super::Frame;
use tepui_api::act::{self, Act, Preview};
use crate::answer::{Answer, Context, Given, Need, Refusal, Response, html, json};
use crate::html as h;
use tepui_api::routes::Method;
use askama::Template;
use serde_json::Value;

#[derive(Template)]
#[template(path = "act.html")]
struct Form<'a> {
    frame: Frame<'a>,
    act: Option<&'a Act>,
    preview: &'a Preview,
    /// The submitted fields that are passed on as hidden inputs.
    hidden: Vec<(&'a str, &'a str)>,
    /// An error that the user must fix.
    problem: Option<&'a str>,
}

#[derive(Template)]
#[template(path = "done.html")]
struct Done<'a> {
    frame: Frame<'a>,
    page: &'a str,
}

/// The fields that the form displays or sets itself. All other submitted fields are passed on as
/// hidden inputs.
const SHOWN: &[&str] = &[
    "grace",
    "mark_gone",
    "weight",
    "expect",
    "typed",
    "confirmed",
];

impl Form<'_> {
    /// Whether the form's button applies the change, rather than showing a preview.
    fn is_final(&self) -> bool {
        self.act.is_some()
    }

    /// The current quota amount, used to prefill the form's field.
    fn quota(&self, kind: &str, resource: &str) -> String {
        let Some(Act::Quota {
            guarantee, limit, ..
        }) = self.act
        else {
            return String::new();
        };
        let sure = |milli: i64| (milli > 0).then_some(milli as f64 / 1000.0);
        let amount = match (kind, resource) {
            ("guarantee", "cpus") => sure(guarantee.cpus),
            ("guarantee", "mem") => sure(guarantee.mem),
            ("guarantee", "disk") => sure(guarantee.disk),
            ("guarantee", "gpus") => sure(guarantee.gpus),
            ("limit", "cpus") => limit.cpus,
            ("limit", "mem") => limit.mem,
            ("limit", "disk") => limit.disk,
            ("limit", "gpus") => limit.gpus,
            _ => None,
        };
        amount.map(|amount| amount.to_string()).unwrap_or_default()
    }
}

/// The request's fields other than the change itself.
#[derive(Default)]
struct Sent {
    is_confirmed: bool,
    expect: String,
    typed: Option<String>,
}

fn show(
    context: &Context<'_>,
    status: u16,
    act: Option<&Act>,
    preview: &Preview,
    problem: Option<&str>,
) -> Response {
    let hidden = context.parameters.iter().filter(|(name, value)| {
        let is_amount = name.starts_with("guarantee-") || name.starts_with("limit-");
        !value.is_empty() && !SHOWN.contains(name) && !is_amount
    });
    let page = Form {
        frame: context.frame("", preview.title.clone()),
        act,
        preview,
        hidden: hidden.collect(),
        problem,
    };
    html(status, &page)
}

/// Shows the form for a change, with its preview.
pub fn form(context: &Context<'_>) -> Result<Answer, Refusal> {
    let is_new_window = context.parameters.get("do") == "schedule";
    if is_new_window && context.request.method == Method::Get {
        let preview = Preview {
            title: "Plan maintenance".to_string(),
            button: "Review the plan".to_string(),
            effects: vec!["Frameworks are asked to leave these machines in time.".to_string()],
            page: h::link::to(&["maintenance"]).0,
            ..Preview::default()
        };
        return Ok(Answer::Done(show(context, 200, None, &preview, None)));
    }
    let act = act::read(&context.parameters, context.cluster).map_err(Refusal::Invalid)?;
    allowed(context, &act)?;
    let mut preview = act::preview(&act, context.cluster).map_err(Refusal::Invalid)?;
    if let Some(need) = preview.add_room(context) {
        return Ok(need);
    }
    if let Err(calls) = act::add_effects(context, &act, &mut preview) {
        return Ok(Answer::Needs(Need::Calls(calls)));
    }
    if context.is_json {
        return Ok(Answer::Done(json(200, &preview)));
    }
    Ok(Answer::Done(show(context, 200, Some(&act), &preview, None)))
}

fn allowed(context: &Context<'_>, act: &Act) -> Result<(), Refusal> {
    let denied = act
        .objects()
        .into_iter()
        .find(|object| !context.may(act.verb(), object));
    denied.map_or(Ok(()), |object| Err(Refusal::Denied(act.verb(), object)))
}

/// Parses a change from JSON, along with the sibling fields `dry_run`, `expect` and `typed`.
fn from_json(body: &str) -> Result<(Act, Sent), String> {
    let mut value: Value = serde_json::from_str(body).map_err(|error| format!("{error}."))?;
    let fields = value.as_object_mut().ok_or("The body is not an object.")?;
    let mut text = |name| match fields.remove(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(format!("The field {name} must be a string.")),
    };
    let expect = text("expect")?.unwrap_or_default();
    let typed = text("typed")?;
    let is_dry = match fields.remove("dry_run") {
        None => false,
        Some(Value::Bool(is_dry)) => is_dry,
        Some(_) => return Err("The field dry_run is neither true nor false.".to_string()),
    };
    let act = serde_json::from_value(value).map_err(|error| format!("{error}."))?;
    // An API client identifies the object by its id, so it need not type the name as well.
    Ok((
        act,
        Sent {
            is_confirmed: !is_dry,
            expect,
            typed,
        },
    ))
}

/// Applies the change in a form, once the user has seen the preview.
pub fn act(context: &Context<'_>) -> Result<Answer, Refusal> {
    let (act, sent) = if context.is_json {
        from_json(context.request.body).map_err(Refusal::Invalid)?
    } else {
        let body = crate::answer::Parameters::parse(context.request.body);
        let sent = Sent {
            // Read the confirmation only from the request body, so that following a link can never
            // apply a change.
            is_confirmed: body.get("confirmed") == "yes",
            expect: body.get("expect").to_string(),
            typed: Some(body.get("typed").trim().to_string()),
        };
        let act = act::read(&context.parameters, context.cluster).map_err(Refusal::Invalid)?;
        (act, sent)
    };
    allowed(context, &act)?;
    match context.request.given {
        Some(Given::Acted(Ok(text))) => return Ok(Answer::Done(done(context, text, &act))),
        Some(Given::Acted(Err(error))) => return Err(Refusal::Rejected(error.clone())),
        _ => {}
    }
    let mut preview = act::preview(&act, context.cluster).map_err(Refusal::Invalid)?;
    let is_same = sent.expect.is_empty() || sent.expect == preview.expect;
    let is_typed = sent.typed.is_none() || preview.typed.is_none() || sent.typed == preview.typed;
    let (status, problem) = match () {
        () if !sent.is_confirmed => (200, None),
        () if !is_same => (
            409,
            Some("This has changed since you saw it. Please review it again."),
        ),
        () if !is_typed => (400, Some("The name that you typed does not match.")),
        () => return Ok(Answer::Needs(Need::Act(act))),
    };
    if let Some(need) = preview.add_room(context) {
        return Ok(need);
    }
    if let Err(calls) = act::add_effects(context, &act, &mut preview) {
        return Ok(Answer::Needs(Need::Calls(calls)));
    }
    if context.is_json {
        return Ok(Answer::Done(json(status, &preview)));
    }
    Ok(Answer::Done(show(
        context,
        status,
        Some(&act),
        &preview,
        problem,
    )))
}

fn done(context: &Context<'_>, text: &str, act: &Act) -> Response {
    if context.is_json {
        return json(200, &serde_json::json!({ "done": text }));
    }
    let page = act::preview(act, context.cluster)
        .map(|preview| preview.page)
        .unwrap_or_else(|_| h::link::to(&["overview"]).0);
    html(
        200,
        &Done {
            frame: context.frame("", text.trim_end_matches('.')),
            page: &page,
        },
    )
}
