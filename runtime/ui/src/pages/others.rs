//! The web UI's pages for offers, claims, maintenance, masters, the timeline, search and help.

use super::{Button, Frame, Listing, listed};
use crate::answer::{Answer, Context, Need, Refusal, Response, html};
use tepui_api::faults;
use tepui_api::faults::notes::{NOTES, OFFERS_HOARDED};
use crate::html as h;
use tepui_api::model::{AgentState, Event, EventKind, TaskState, Window};
use tepui_api::query::{Field, Problem};
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::Survey;
use tepui_api::view::{self, ClaimRow, List, Masters, OfferRow, Search};
use askama::Template;
use askama::filters::Safe;

#[derive(Template)]
#[template(path = "offers.html")]
struct Offers<'a> {
    frame: Frame<'a>,
    view: &'a List<OfferRow>,
    list: Listing<'a>,
}

/// Shows the outstanding offers.
pub fn offers(context: &Context<'_>) -> Result<Answer, Refusal> {
    let found = view::offers(context.cluster, context.asked(), context.request.now);
    listed(context, found, "offers", "held", |status, view, list| {
        html(
            status,
            &Offers {
                frame: context.frame("more", "Offers"),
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
pub fn claims(context: &Context<'_>) -> Result<Answer, Refusal> {
    let found = view::claims(context.cluster, context.asked(), context.request.now);
    listed(context, found, "claims", "made", |status, view, list| {
        let frame = context.frame("more", "Claims");
        html(status, &Claims { frame, view, list })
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
pub fn maintenance(context: &Context<'_>) -> Result<Answer, Refusal> {
    let view = view::maintenance(context.cluster);
    let verb = Verb::UpdateMaintenanceSchedules;
    let buttons = vec![context.button(
        "Schedule maintenance…",
        verb,
        &Object::All,
        &[("do", "schedule")],
    )];
    let frame = context.frame("more", "Maintenance");
    context.show(&view, || Maintenance {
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
pub fn masters(context: &Context<'_>) -> Result<Answer, Refusal> {
    let view = view::masters(context.cluster);
    let events = context.cluster.timeline().iter().rev();
    let elections = events
        .filter(|event| event.kind == EventKind::Master)
        .take(20)
        .collect();
    let frame = context.frame("more", "Masters");
    context.show(&view, || MastersPage {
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
pub fn timeline(context: &Context<'_>) -> Result<Answer, Refusal> {
    let found = view::timeline(context.cluster, context.asked(), context.request.now);
    listed(context, found, "timeline", "-at", |status, view, list| {
        html(
            status,
            &Timeline {
                frame: context.frame("more", "Timeline"),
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
pub fn search(context: &Context<'_>) -> Result<Answer, Refusal> {
    let q = context.parameters.get("q");
    // Schedulers can only search by substring, not by filter terms.
    let word = q.trim();
    let survey = if word.is_empty() || word.contains([':', '=', '<', '>', ' ', '"', ',']) {
        Survey::default()
    } else {
        match Survey::named(context, word) {
            Ok(survey) => survey,
            Err(calls) => return Ok(Answer::Needs(Need::Calls(calls))),
        }
    };
    let found = view::search(context.cluster, q, context.request.now);
    let (mut view, problem) = match found {
        Ok(view) => (view, None),
        Err(problem) if context.is_json => return Err(Refusal::Filter(problem)),
        Err(problem) => (
            Search {
                q: q.to_string(),
                ..Search::default()
            },
            Some(problem),
        ),
    };
    view.add(&survey);
    let frame = context.frame("", "Search");
    if !context.is_json && view.total() == 1 && view.pages.is_empty() {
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
            return Ok(Answer::Done(Response::redirect(only.0)));
        }
    }
    context.show(&view, || SearchPage {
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
pub fn help(context: &Context<'_>) -> Result<Answer, Refusal> {
    let all: Vec<_> = faults::meanings().chain(NOTES.iter().copied()).collect();
    let conditions: std::collections::BTreeMap<&str, &str> = all.iter().copied().collect();
    let frame = context.frame("more", "Help");
    context.show(&conditions, || Help {
        frame,
        fields: view::FIELDS,
        conditions: &all,
    })
}

/// Returns the cluster's current problems as JSON.
pub fn faults(context: &Context<'_>) -> Result<Answer, Refusal> {
    let mut faults = faults::find(context.cluster, context.request.now);
    if context.parameters.get("also") == OFFERS_HOARDED {
        faults.extend(faults::sharing::hoarders(
            context.cluster,
            context.request.now,
        ));
    }
    Ok(Answer::Done(crate::answer::json(200, &faults)))
}

/// Opens the event stream that notifies clients of changes.
pub fn events(context: &Context<'_>) -> Result<Answer, Refusal> {
    let after = context.parameters.get("after");
    let after = (!after.is_empty()).then(|| after.to_string());
    Ok(Answer::Needs(Need::Stream { after }))
}
