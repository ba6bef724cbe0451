//! Plans and applies changes of apps, pods, groups and deployments.

mod data;
mod order;
mod release;
mod remarks;
mod report;

use crate::marathon::error::Error;
use crate::marathon::routes::call::{Call, aside};
use crate::marathon::routes::intents::Author;
use order::ParsedOrder;
use report::Facts;
use std::collections::BTreeSet;
use tepui_api::change::words::apps::{self as words, Started};
use tepui_api::change::{Change, Done};
use tepui_api::schedulers::protocol::{Order, Outcome, Plan};
use tepui_apps::{
    Effect, Error as Rejected, PathId, Plan as CorePlan, Receipt, Reply, Request, Services,
};
use tepui_core::access::Action;
use tepui_core::time::Now;
use tepui_workload::{Basis, RequestKey};

/// How many changed objects get an audit line of their own. A request has at most 16 lines.
const AUDITED_MAX: usize = 15;

pub async fn plan(call: &Call, order: Order) -> Result<Plan, Error> {
    let (order, parsed) = ParsedOrder::of(call, order).await?;
    let author = call.author();
    let facts = call.read(move |services, now| Facts::read(services, now, &author, parsed));
    let (facts, _) = facts.await?.map_err(|error| in_words(error, &order))?;
    let (_, plan) = report(call, order, facts).await?;
    Ok(Plan::Apps(Box::new(plan)))
}

/// What the scheduler's loop has made of an order, before it applies it.
enum Prepared {
    Planned(Box<Facts>),
    /// The order repeats an applied one. A deployment that is paused is left out.
    Repeated(Receipt),
}

pub async fn apply(call: &Call, order: Order) -> Result<Outcome, Error> {
    let key = order.request_key(call.caller.name());
    let key = key.map_err(Rejected::Key)?;
    let basis = order.confirmed_basis();
    let (order, parsed) = ParsedOrder::of(call, order).await?;
    let author = call.author();
    let prepare =
        move |services: &Services, now| prepare(services, now, &author, parsed, basis, key);
    let prepared = call.in_one_step(prepare).await;
    let (prepared, answer) = prepared.map_err(|error| in_words(error, &order))?;
    let applied = match answer {
        Ok(Reply::Applied(plan)) => Some(plan),
        Ok(_) | Err(Rejected::Stale(_)) => None,
        Err(rejected) => return Err(in_words(call.author().refusal(rejected), &order)),
    };
    // The lines so far are about what the order names, whether or not that has changed.
    let is_command = applied.as_ref().is_some_and(|plan| plan.changed.is_none());
    if !is_command {
        call.caller.audit_only_refusals();
    }
    let facts = match prepared {
        Prepared::Planned(facts) => *facts,
        Prepared::Repeated(receipt) => {
            return Ok(Outcome::Applied(Box::new(repeated(&order, &receipt))));
        }
    };
    let mut started = facts.continued();
    if let Some(plan) = &applied
        && let Some(changed) = &plan.changed
    {
        audit(call, plan);
        let is_of_apps = |one: &Change| !matches!(one, Change::PutGroup { .. });
        let names_apps = !changed.apps.is_empty() && order.changes.iter().all(is_of_apps);
        call.announce(changed, names_apps, call.head.uri.path());
        started = Some(Started {
            deployment: changed.deployment.id.to_string(),
            version: changed.deployment.version.to_string(),
            release: changed.release.as_ref().map(Into::into),
        });
    }
    let (order, plan) = report(call, order, facts).await?;
    if applied.is_none() {
        return Ok(Outcome::Unconfirmed(Plan::Apps(Box::new(plan))));
    }
    for hint in plan.parts.iter().flat_map(|part| &part.hints) {
        call.hints.add(hint);
    }
    call.hints.log();
    let done = words::done(&order, &plan, started.as_ref());
    Ok(Outcome::Applied(Box::new(done)))
}

/// Returns no request if the order repeats another one, or the user must confirm its plan.
fn prepare(
    services: &Services,
    now: Now,
    author: &Author,
    parsed: ParsedOrder,
    basis: Option<Basis>,
    key: Option<RequestKey>,
) -> Result<(Prepared, Option<Request>), Error> {
    // The first request may have removed what the order names, so the key comes first.
    if let Some(key) = &key
        && let Some(receipt) = services.receipt(key)?
    {
        let mut receipt = receipt.clone();
        let paused = services
            .deployments()
            .into_iter()
            .filter(|one| one.is_paused);
        for view in paused {
            receipt
                .deployment
                .take_if(|(id, _)| *id == view.deployment.id);
        }
        return Ok((Prepared::Repeated(receipt), None));
    }
    let (facts, intent) = Facts::read(services, now, author, parsed)?;
    let mut needs_order = facts
        .plan
        .changed
        .iter()
        .flat_map(|one| &one.data.unconfirmed);
    let is_confirmed = needs_order.all(|owner| intent.start_empty.contains(owner));
    let request = is_confirmed.then(|| author.request(intent, basis, key));
    Ok((Prepared::Planned(Box::new(facts)), request))
}

fn repeated(order: &Order, receipt: &Receipt) -> Done {
    let started = receipt.deployment.as_ref().map(|(id, version)| Started {
        deployment: id.to_string(),
        version: version.to_string(),
        release: receipt.release.as_ref().map(Into::into),
    });
    let apps = Vec::from_iter(receipt.apps.iter().map(PathId::to_string));
    words::repeated(order, started.as_ref(), &apps)
}

/// Compares the definitions outside the scheduler's loop. Also returns the order.
async fn report(call: &Call, order: Order, facts: Facts) -> Result<(Order, words::Plan), Error> {
    let caller = call.caller.clone();
    let reclaims_early = call.api.settings.config.reclaim != tepui_apps::Reclaim::Never;
    aside(call.raw_body().len(), move || {
        let plan = facts.report(&order, &caller, reclaims_early);
        (order, plan)
    })
    .await
}

/// Writes an audit line for each app and named volume that an applied plan has changed. Groups get
/// lines only if nothing else has changed.
fn audit(call: &Call, plan: &CorePlan) {
    let mut objects = BTreeSet::new();
    let mut groups = BTreeSet::new();
    for effect in &plan.effects {
        match effect {
            Effect::Create { app, .. }
            | Effect::Update(app)
            | Effect::Scale { app, .. }
            | Effect::Replace { app, .. }
            | Effect::RunStep(app)
            | Effect::Remove { app, .. } => objects.insert(format!("app {app}")),
            Effect::RollBack(id) => groups.insert(format!("deployment {id}")),
            Effect::CreateGroup(id) | Effect::UpdateGroup(id) | Effect::RemoveGroup(id) => {
                groups.insert(format!("group {id}"))
            }
            _ => continue,
        };
    }
    if let Some(changed) = &plan.changed {
        // A new number of instances has no effect yet if autoscaling overrides it.
        let apps = changed
            .deployment
            .apps
            .iter()
            .filter(|one| report::differs(one));
        objects.extend(apps.map(|one| format!("app {}", one.id)));
        let volumes = changed.volumes.iter();
        objects.extend(volumes.map(|one| format!("volume {}", one.id.shown())));
    }
    let mut objects = if objects.is_empty() { groups } else { objects }.into_iter();
    for object in objects.by_ref().take(AUDITED_MAX) {
        call.caller.record_as(Action::UpdateApps, &object);
    }
    if let Some(next) = objects.next() {
        let text = match objects.len() {
            0 => next,
            more => format!("{next}, and {more} more"),
        };
        call.caller.record_as(Action::UpdateApps, &text);
    }
}

/// In a list, names the change that a validation error is about.
fn in_words(mut error: Error, order: &Order) -> Error {
    let path = error.body["details"][0]["path"]
        .as_str()
        .unwrap_or_default();
    let problem = tepui_apps::Problem::new(path, "");
    if order.changes.len() > 1
        && let Some((index, _)) = problem.in_list()
        && let Some(change) = order.changes.get(index)
    {
        let name = tepui_http::excerpt(change.name());
        let message = error.body["message"].as_str().unwrap_or_default();
        error.body["message"] = format!("{name}: {message}").into();
    }
    error
}
