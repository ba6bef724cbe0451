//! The pages that query the leader's allocator (why something is waiting) and the planner (how many
//! tasks fit).

use super::Frame;
use crate::answer::{Answer, Context, Given, Need, Refusal};
use crate::html as h;
use tepui_api::view::{
    Fit, FrameworkRow, Overview, Remedy, Shape, Stops, Why, WhyQuestion, frameworks, overview,
};
use askama::Template;

#[derive(Template)]
#[template(path = "why.html")]
struct WhyPage<'a> {
    frame: Frame<'a>,
    question: &'a WhyQuestion,
    view: Option<&'a Why>,
    /// The frameworks that the user can choose from in the page's form.
    frameworks: Vec<FrameworkRow>,
}

#[derive(Template)]
#[template(path = "capacity.html")]
struct Capacity<'a> {
    frame: Frame<'a>,
    overview: &'a Overview,
    asked: &'a Shape,
    view: Option<&'a Fit>,
}

fn command(remedy: &Remedy) -> String {
    tepui_api::text::command(&remedy.command)
}

/// Shows why something is not being scheduled, and what would help.
pub fn why(context: &Context<'_>) -> Result<Answer, Refusal> {
    let text = |name| context.parameters.get(name).trim().to_string();
    let question = WhyQuestion {
        framework: text("framework"),
        role: text("role"),
        app: text("app"),
        shape: text("shape"),
    };
    let view = match context.request.given {
        _ if question == WhyQuestion::default() => None,
        Some(Given::Why(Ok(view))) => Some(view),
        Some(Given::Why(Err(error))) => return Err(Refusal::Invalid(error.clone())),
        _ => return Ok(Answer::Needs(Need::Why(question))),
    };
    if context.is_json && view.is_none() {
        let text =
            "Specify a framework, role, app or shape, as in ?framework=marathon.".to_string();
        return Err(Refusal::Invalid(text));
    }
    let live = tepui_api::query::ListRequest {
        filter: "state:live",
        ..Default::default()
    };
    let frameworks = frameworks(context.cluster, live, context.request.now);
    context.show(&view, || WhyPage {
        frame: context.frame("why", "Why is it waiting?"),
        question: &question,
        view,
        frameworks: frameworks.unwrap_or_default().items,
    })
}

/// Shows the free resources, and how many tasks of a given size fit.
pub fn capacity(context: &Context<'_>) -> Result<Answer, Refusal> {
    let asked = Shape {
        shape: context.parameters.get("shape").trim().to_string(),
        count: context.parameters.get("count").parse().unwrap_or(10),
    };
    let view = match context.request.given {
        _ if asked.shape.is_empty() => None,
        Some(Given::Fit(Ok(view))) => Some(view),
        Some(Given::Fit(Err(error))) => return Err(Refusal::Invalid(error.clone())),
        _ => return Ok(Answer::Needs(Need::Fit(asked))),
    };
    let overview = overview(context.cluster, context.request.now);
    if context.is_json && view.is_none() {
        return Ok(Answer::Done(crate::answer::json(200, &overview.resources)));
    }
    let frame = context.frame("more", "Capacity");
    context.show(&view, || Capacity {
        frame,
        overview: &overview,
        asked: &asked,
        view,
    })
}
