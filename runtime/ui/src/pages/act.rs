//! Forms for changes. The first request shows a preview, and the second applies the change.

use super::{Frame, html, page};
use crate::html as h;
use askama::Template;
use tepui_api::act::{Act, Preview};
use tepui_api::routes::act::{self, ActDone, ActRequest, Acted};
use tepui_api::schedulers::with_query;
use tepui_api::{Context, Refusal, Response, Stop, link};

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
    "key",
];

/// A link to the preview of a variant of the change.
struct Alternative {
    label: &'static str,
    address: String,
}

impl Form<'_> {
    fn alternative(&self) -> Option<Alternative> {
        let (label, option) = match self.act? {
            Act::StartDrain {
                start_first: false, ..
            } => ("Replace the instances of all apps first…", "start_first"),
            Act::RemoveHost { force: false, .. } if self.preview.button.is_empty() => {
                ("Preview it with --force…", "force")
            }
            _ => return None,
        };
        let mut parameters = self.hidden.clone();
        parameters.push((option, "yes"));
        let address = with_query(&link::to(&["act"]), &parameters);
        Some(Alternative { label, address })
    }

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
        frame: Frame::new(context, "", preview.title.clone()),
        act,
        preview,
        hidden: hidden.collect(),
        problem,
    };
    html(status, &page)
}

/// Shows the form for a change, with its preview.
pub fn form(context: &Context<'_>) -> Result<Response, Stop> {
    let preview = match act::preview(context) {
        // The form says why the operation cannot start, and may offer an alternative.
        Err(Stop::Refused(Refusal::Rejected(why) | Refusal::Unsupported(why))) => Preview {
            title: String::from("This is not possible now"),
            effects: vec![why],
            page: link::to(&["agents"]),
            ..Preview::default()
        },
        preview => preview?,
    };
    let act = match context.parameters.get("do") {
        // The user has yet to describe the new window.
        "schedule" => None,
        _ => Some(ActRequest::of_form(context)?.act),
    };
    Ok(show(context, 200, act.as_ref(), &preview, None))
}

/// Applies the change in a form, once the user has seen the preview.
pub fn act(context: &Context<'_>) -> Result<Response, Stop> {
    let request = ActRequest::of_form(context)?;
    let act = Some(&request.act);
    match act::apply(context, &request) {
        Ok(Acted::Preview(preview)) => Ok(show(context, 200, act, &preview, None)),
        Ok(Acted::Done(ActDone {
            operation: Some(id),
            ..
        })) => Ok(Response::redirect(link::to(&["operations", &id]))),
        Ok(Acted::Done(result)) => page(&Done {
            frame: Frame::new(context, "", result.done.trim_end_matches('.')),
            page: &act::page_after(context, &request.act),
        }),
        Err(Stop::Refused(Refusal::Unconfirmed(mismatch, preview))) => {
            let status = mismatch.code().status();
            Ok(show(context, status, act, &preview, Some(mismatch.text())))
        }
        Err(stop) => Err(stop),
    }
}
