//! The pages for offers, claims, risks, maintenance, masters, the timeline, search and help.

use super::{Button, Frame, Listing, html, listed, page};
use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::model::{AgentState, Event, EventKind, TaskState, Window};
use tepui_api::problems;
use tepui_api::problems::notes::NOTES;
use tepui_api::query::{Field, Problem};
use tepui_api::rights::{Object, Verb};
use tepui_api::risks::Risks;
use tepui_api::routes::cluster;
use tepui_api::view::{self, ClaimRow, List, Masters, OfferRow, Search};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "offers.html")]
struct Offers<'a> {
    frame: Frame<'a>,
    view: &'a List<OfferRow>,
    list: Listing<'a>,
}

/// Shows the outstanding offers.
pub fn offers(context: &Context<'_>) -> Result<Response, Stop> {
    let found = view::offers(context.cluster, context.asked(), context.request.now);
    listed(context, found, "offers", "held", |status, view, list| {
        html(
            status,
            &Offers {
                frame: Frame::new(context, "more", "Offers"),
                view,
                list,
            },
        )
    })
}

#[derive(Template)]
#[template(path = "claims.html")]
struct Claims<'a> {
    frame: Frame<'a>,
    view: &'a List<ClaimRow>,
    list: Listing<'a>,
}

/// Shows the claims of waiting work.
pub fn claims(context: &Context<'_>) -> Result<Response, Stop> {
    let found = view::claims(context.cluster, context.asked(), context.request.now);
    listed(context, found, "claims", "made", |status, view, list| {
        let frame = Frame::new(context, "more", "Claims");
        html(status, &Claims { frame, view, list })
    })
}

#[derive(Template)]
#[template(path = "risks.html")]
struct RisksPage<'a> {
    frame: Frame<'a>,
    view: &'a Risks,
    /// The names of the hosts, racks and zones whose loss has no consequences.
    harmless: Vec<String>,
}

/// Shows what the loss of each host, rack and zone would do.
pub fn risks(context: &Context<'_>) -> Result<Response, Stop> {
    let view = &cluster::risks(context)?;
    let harmless = view.items.iter().filter(|row| row.findings.is_empty());
    page(&RisksPage {
        frame: Frame::new(context, "more", "Risks"),
        harmless: harmless.map(|row| row.selector.clone()).collect(),
        view,
    })
}

#[derive(Template)]
#[template(path = "maintenance.html")]
struct Maintenance<'a> {
    frame: Frame<'a>,
    view: &'a List<Window>,
    buttons: Vec<Button>,
}

/// Renders the page that lists planned and current maintenance windows.
pub fn maintenance(context: &Context<'_>) -> Result<Response, Stop> {
    let view = view::maintenance(context.cluster);
    let verb = Verb::UpdateMaintenanceSchedules;
    let buttons = vec![Button::of_act(
        context,
        "Schedule maintenance…",
        verb,
        &Object::All,
        &[("do", "schedule")],
    )];
    let frame = Frame::new(context, "more", "Maintenance");
    page(&Maintenance {
        frame,
        view: &view,
        buttons,
    })
}

#[derive(Template)]
#[template(path = "masters.html")]
struct MastersPage<'a> {
    frame: Frame<'a>,
    view: &'a Masters,
    elections: Vec<&'a Event>,
}

/// Renders the page that lists the masters and their latest events.
pub fn masters(context: &Context<'_>) -> Result<Response, Stop> {
    let view = view::masters(context.cluster);
    let events = context.cluster.timeline().iter().rev();
    let elections = events
        .filter(|event| event.kind == EventKind::Master)
        .take(20)
        .collect();
    let frame = Frame::new(context, "more", "Masters");
    page(&MastersPage {
        frame,
        view: &view,
        elections,
    })
}

#[derive(Template)]
#[template(path = "timeline.html")]
struct Timeline<'a> {
    frame: Frame<'a>,
    view: &'a List<Event>,
    list: Listing<'a>,
}

/// Shows the timeline of events.
pub fn timeline(context: &Context<'_>) -> Result<Response, Stop> {
    let found = view::timeline(context.cluster, context.asked(), context.request.now);
    listed(context, found, "timeline", "-at", |status, view, list| {
        html(
            status,
            &Timeline {
                frame: Frame::new(context, "more", "Timeline"),
                view,
                list,
            },
        )
    })
}

#[derive(Template)]
#[template(path = "search.html")]
struct SearchPage<'a> {
    frame: Frame<'a>,
    view: &'a Search,
    problem: Option<&'a Problem>,
    /// Messages about the schedulers that could not be searched.
    left_out: &'a [String],
}

/// Shows all search results. If there is exactly one, redirects the browser to it.
pub fn search(context: &Context<'_>) -> Result<Response, Stop> {
    let q = context.parameters.get("q");
    let survey = cluster::search_schedulers(context)?;
    let found = view::search(context.cluster, q, context.request.now);
    let (mut view, problem) = match found {
        Ok(view) => (view, None),
        Err(problem) => (
            Search {
                q: q.to_string(),
                ..Search::default()
            },
            Some(problem),
        ),
    };
    view.add(&survey);
    let frame = Frame::new(context, "", "Search");
    if view.total() == 1 && view.pages.is_empty() {
        let task = view
            .tasks
            .items
            .first()
            .map(|t| h::link::task(&t.framework_id, &t.task_id));
        let agent = view
            .agents
            .items
            .first()
            .map(|agent| h::link::agent(&agent.agent_id));
        let frameworks = view.frameworks.items.first();
        let framework = frameworks.map(|found| h::link::framework(&found.framework_id));
        let role = view.roles.first().map(|name| h::link::role(name));
        let scheduled = view.scheduled.first().map(|one| Safe(one.path.clone()));
        if let Some(only) = task.or(agent).or(framework).or(role).or(scheduled) {
            return Ok(Response::redirect(only.0));
        }
    }
    page(&SearchPage {
        frame,
        view: &view,
        problem: problem.as_ref(),
        left_out: &survey.problems,
    })
}

#[derive(Template)]
#[template(path = "help.html")]
struct Help<'a> {
    frame: Frame<'a>,
    fields: &'a [(&'a str, &'a [Field])],
    conditions: &'a [(&'a str, &'a str)],
}

/// Shows the help page: shortcuts, filters, icons and conditions.
pub fn help(context: &Context<'_>) -> Result<Response, Stop> {
    let all: Vec<_> = problems::meanings().chain(NOTES.iter().copied()).collect();
    let frame = Frame::new(context, "more", "Help");
    page(&Help {
        frame,
        fields: view::FIELDS,
        conditions: &all,
    })
}
