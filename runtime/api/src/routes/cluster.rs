//! The handlers for the cluster's own state.

use super::Streamed;
use crate::answer::{Context, Given, Need, Refusal, Stop};
use crate::model::{Event, Window};
use crate::problems::notes::{NOTES, OFFERS_HOARDED};
use crate::problems::{self, Fault};
use crate::risks::{self, Risks};
use crate::schedulers::{Survey, absent_schedulers, is_early};
use crate::view::{
    self, AgentDetail, AgentRow, ClaimRow, Fit, FrameworkDetail, FrameworkRow, List, Masters,
    OfferRow, Overview, Resources, RoleDetail, RoleRow, Search, Shape, Why, WhyQuestion,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// The meaning of each problem and note, by its id.
pub type Meanings = BTreeMap<&'static str, &'static str>;

/// The cluster's resources, or, for a request with a `shape`, how many such tasks fit.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Capacity {
    Resources(Box<Resources>),
    Fit(Box<Fit>),
}

/// Monitoring tools read this, so it does not wait for the schedulers.
pub fn overview(context: &Context<'_>) -> Result<Overview, Stop> {
    let mut view = view::overview(context.cluster, context.request.now);
    problems::merge(&mut view.faults);
    Ok(view)
}

pub fn faults(context: &Context<'_>) -> Result<Vec<Fault>, Stop> {
    let now = context.request.now;
    let mut faults = problems::find(context.cluster, now);
    if context.parameters.get("also") == OFFERS_HOARDED {
        faults.extend(problems::sharing::hoarders(context.cluster, now));
    }
    Ok(faults)
}

pub fn events(context: &Context<'_>) -> Result<Streamed, Stop> {
    let after = context.parameters.get("after");
    let after = (!after.is_empty()).then(|| after.to_string());
    Err(Need::Stream { after }.into())
}

/// The apps and jobs that match a search.
pub fn search_schedulers(context: &Context<'_>) -> Result<Survey, Stop> {
    // Schedulers can only search by substring, not by filter terms.
    let word = context.parameters.get("q").trim();
    if word.is_empty() || word.contains([':', '=', '<', '>', ' ', '"', ',']) {
        return Ok(Survey::default());
    }
    Ok(Survey::named(context, word)?)
}

pub fn search(context: &Context<'_>) -> Result<Search, Stop> {
    let survey = search_schedulers(context)?;
    let q = context.parameters.get("q");
    let found = view::search(context.cluster, q, context.request.now);
    let mut view = found.map_err(Refusal::Filter)?;
    view.add(&survey);
    view.unchecked.clone_from(&survey.problems);
    for api in survey.absent {
        let things = api.things();
        view.unchecked.push(format!(
            "The {things} are left out: their scheduler is disconnected."
        ));
    }
    Ok(view)
}

pub fn help(_: &Context<'_>) -> Result<Meanings, Stop> {
    Ok(problems::meanings().chain(NOTES.iter().copied()).collect())
}

/// What a request for `why` asks about.
#[must_use]
pub fn question(context: &Context<'_>) -> WhyQuestion {
    let text = |name| context.parameters.get(name).trim().to_string();
    WhyQuestion {
        framework: text("framework"),
        role: text("role"),
        app: text("app"),
        shape: text("shape"),
    }
}

pub fn why(context: &Context<'_>) -> Result<Why, Stop> {
    let question = question(context);
    if question == WhyQuestion::default() {
        let text = "Specify a framework, role, app or shape, as in ?framework=marathon.";
        return Err(Refusal::Invalid(text.to_string()).into());
    }
    match context.request.given {
        Some(Given::Why(result)) => Ok(result.clone().map_err(Refusal::Invalid)?),
        _ => Err(Need::Why(question).into()),
    }
}

/// What a request for `capacity` asks about.
#[must_use]
pub fn shape(context: &Context<'_>) -> Shape {
    Shape {
        shape: context.parameters.get("shape").trim().to_string(),
        count: context.parameters.get("count").parse().unwrap_or(10),
    }
}

/// How many tasks of the request's shape fit. `None` if the request has no shape.
pub fn fit(context: &Context<'_>) -> Result<Option<Fit>, Stop> {
    let asked = shape(context);
    match context.request.given {
        _ if asked.shape.is_empty() => Ok(None),
        Some(Given::Fit(result)) => Ok(Some(result.clone().map_err(Refusal::Invalid)?)),
        _ => Err(Need::Fit(asked).into()),
    }
}

pub fn capacity(context: &Context<'_>) -> Result<Capacity, Stop> {
    if let Some(fit) = fit(context)? {
        return Ok(Capacity::Fit(Box::new(fit)));
    }
    let overview = view::overview(context.cluster, context.request.now);
    Ok(Capacity::Resources(Box::new(overview.resources)))
}

pub fn agents(context: &Context<'_>) -> Result<List<AgentRow>, Stop> {
    let found = view::agents(context.cluster, context.asked(), context.request.now);
    Ok(found.map_err(Refusal::Filter)?)
}

pub fn agent(context: &Context<'_>) -> Result<AgentDetail, Stop> {
    let name = context.name(0);
    let next = "Agents that are gone are forgotten after a while.";
    let unknown = || Refusal::NotFound(format!("There is no agent {name}."), next.to_string());
    Ok(view::agent(context.cluster, name).ok_or_else(unknown)?)
}

pub fn frameworks(context: &Context<'_>) -> Result<List<FrameworkRow>, Stop> {
    let found = view::frameworks(context.cluster, context.asked(), context.request.now);
    Ok(found.map_err(Refusal::Filter)?)
}

pub fn framework(context: &Context<'_>) -> Result<FrameworkDetail, Stop> {
    let name = context.name(0);
    let next = "A master keeps the last frameworks that ended.";
    let unknown = || {
        let mut absent = absent_schedulers(context.cluster);
        match absent.find(|one| one.name == name || is_early(context)) {
            Some(scheduler) => scheduler.refusal(context),
            None => Refusal::NotFound(format!("There is no framework {name}."), next.to_string()),
        }
    };
    Ok(view::framework(context.cluster, name).ok_or_else(unknown)?)
}

pub fn roles(context: &Context<'_>) -> Result<List<RoleRow>, Stop> {
    Ok(view::roles(context.cluster))
}

pub fn role(context: &Context<'_>) -> Result<RoleDetail, Stop> {
    let name = context.name(0);
    let next = "A role exists only while a framework, a quota or a weight refers to it.";
    let unknown = || Refusal::NotFound(format!("There is no role {name}."), next.to_string());
    Ok(view::role(context.cluster, name).ok_or_else(unknown)?)
}

pub fn offers(context: &Context<'_>) -> Result<List<OfferRow>, Stop> {
    let found = view::offers(context.cluster, context.asked(), context.request.now);
    Ok(found.map_err(Refusal::Filter)?)
}

pub fn claims(context: &Context<'_>) -> Result<List<ClaimRow>, Stop> {
    let found = view::claims(context.cluster, context.asked(), context.request.now);
    Ok(found.map_err(Refusal::Filter)?)
}

pub fn risks(context: &Context<'_>) -> Result<Risks, Stop> {
    Ok(risks::risks(context.cluster))
}

pub fn maintenance(context: &Context<'_>) -> Result<List<Window>, Stop> {
    Ok(view::maintenance(context.cluster))
}

pub fn masters(context: &Context<'_>) -> Result<Masters, Stop> {
    Ok(view::masters(context.cluster))
}

pub fn timeline(context: &Context<'_>) -> Result<List<Event>, Stop> {
    let found = view::timeline(context.cluster, context.asked(), context.request.now);
    Ok(found.map_err(Refusal::Filter)?)
}
