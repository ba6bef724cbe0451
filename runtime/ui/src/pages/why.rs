//! The pages that query the leader's allocator (why something is waiting) and the planner (how many
//! tasks fit).

use super::{Frame, page};
use crate::html as h;
use askama::Template;
use tepui_api::routes::cluster;
use tepui_api::view::{
    Fit, FrameworkRow, Overview, Remedy, Shape, Stops, Why, WhyQuestion, frameworks, overview,
};
use tepui_api::{Context, Response, Stop};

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
pub fn why(context: &Context<'_>) -> Result<Response, Stop> {
    let question = cluster::question(context);
    let mut view = None;
    if question != WhyQuestion::default() {
        view = Some(cluster::why(context)?);
    }
    let live = tepui_api::query::ListRequest {
        filter: "state:live",
        ..Default::default()
    };
    let frameworks = frameworks(context.cluster, live, context.request.now);
    page(&WhyPage {
        frame: Frame::new(context, "why", "Why is it waiting?"),
        question: &question,
        view: view.as_ref(),
        frameworks: frameworks.unwrap_or_default().items,
    })
}

/// Shows the free resources, and how many tasks of a given size fit.
pub fn capacity(context: &Context<'_>) -> Result<Response, Stop> {
    page(&Capacity {
        view: cluster::fit(context)?.as_ref(),
        frame: Frame::new(context, "more", "Capacity"),
        overview: &overview(context.cluster, context.request.now),
        asked: &cluster::shape(context),
    })
}
