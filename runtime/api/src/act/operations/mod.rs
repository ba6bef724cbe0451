//! The changes that start an operation about hosts: their previews, and their orders.
//!
//! A handler asks the server for a [`Plan`], because planning reads an export and can take
//! seconds. The decisions are in [`tepui_packing::procedures`].

pub mod drain;
pub mod rebalance;
pub mod removal;
pub mod stored;

use super::preview::fingerprint;
use super::{Act, Preview};
use crate::answer::{Context, Given, Need, Refusal, Stop};
use crate::link;
use crate::query;
use crate::routes::act::ActDone;
use crate::schedulers::{Api, Connection};
use removal::{HostAgents, Member};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_core::message::hosts::HostOrder;
use tepui_core::procedure::{Kind, Phase, ProcedureId};
use tepui_export::Export;
use tepui_packing::procedures::Survey;
use tepui_security::api::ListedHost;

/// The timeout of a removal, of the moves of a drain, and of each batch of a rebalance, unless the
/// request has one.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(600);

/// A change that needs a [`Plan`].
#[derive(Clone, Debug, PartialEq)]
pub struct PlanQuestion {
    act: Act,
    /// Empty unless a host is removed.
    host_agents: HostAgents,
    /// For a drain that marks its agents gone: what happens to their volumes.
    data_effects: Vec<String>,
}

/// An operation that the leader stores.
#[derive(Clone, Debug)]
pub struct KnownOperation {
    pub id: ProcedureId,
    pub kind: Kind,
    pub author: Option<String>,
    pub phase: Phase,
    /// `None` once it has ended.
    pub order: Option<HostOrder>,
}

/// What a plan needs from the leader, besides an export.
#[derive(Clone, Debug, Default)]
pub struct PlanFacts {
    /// The caller's name, as it is recorded in an operation.
    pub author: Option<String>,
    pub hosts: Vec<ListedHost>,
    pub members: Vec<Member>,
    pub operations: Vec<KnownOperation>,
}

/// What a change would do.
#[derive(Clone, Debug)]
pub struct Plan {
    /// For a drain, only what differs from the preview of an immediate one.
    pub preview: Preview,
    pub action: PlannedAction,
}

/// What the confirmation of a [`Plan`] does.
#[derive(Clone, Debug)]
pub enum PlannedAction {
    Start(Box<NewOperation>),
    /// This operation already does the same, or is the result of the same request.
    Continue(ProcedureId),
    /// There is nothing to do, for the reason in this sentence.
    Nothing(String),
}

/// An operation that the server is to start.
#[derive(Clone, Debug, PartialEq)]
pub struct NewOperation {
    /// If `None`, the server chooses one.
    pub id: Option<ProcedureId>,
    pub order: HostOrder,
    pub timeout: Duration,
    /// The apps whose tasks the caller must be allowed to move, if the order does not name them.
    pub moved_apps: Vec<String>,
    /// What it does, for the timeline and the audit log, as in `Drain host-7`.
    pub title: String,
    /// See [`ActDone::success`].
    pub success: Option<String>,
}

impl Plan {
    fn start(preview: Preview, order: HostOrder, timeout: Duration) -> Plan {
        let action = PlannedAction::Start(Box::new(NewOperation {
            id: None,
            order,
            timeout,
            moved_apps: Vec::new(),
            title: String::new(),
            success: None,
        }));
        Plan { preview, action }
    }

    fn continuing(mut preview: Preview, id: &ProcedureId) -> Plan {
        let effect = format!("The operation {id} already does this, so no other one is started.");
        preview.effects.insert(0, effect);
        // If the operation ends first, this preview must not confirm the effects of a new one.
        preview.expect = fingerprint(id.as_str());
        let action = PlannedAction::Continue(id.clone());
        Plan { preview, action }
    }
}

impl PlanFacts {
    /// The running operation whose order satisfies `is_same`.
    fn running(&self, is_same: &dyn Fn(&HostOrder) -> bool) -> Option<&ProcedureId> {
        // A drain that only waits would not drain an agent again that was reactivated meanwhile.
        let mut acting = self.operations.iter().filter(|one| {
            one.phase != Phase::Undoing && (one.kind, one.phase) != (Kind::Drain, Phase::Draining)
        });
        let found = acting.find(|one| one.order.as_ref().is_some_and(is_same));
        found.map(|one| &one.id)
    }
}

/// Reads the cluster if a plan needs that. The error consists of complete sentences.
pub type Surveyor<'a> = &'a dyn Fn() -> Result<Survey, String>;

/// Returns the cluster as the caller may see it, or else a sentence that says why it cannot.
pub type Exporter<'a> = &'a dyn Fn() -> Result<Export, String>;

impl PlanQuestion {
    /// Whether the answer needs the planner's search for moves, which is slow.
    #[must_use]
    pub const fn is_search(&self) -> bool {
        matches!(self.act, Act::Rebalance { .. })
    }

    /// Plans the change.
    ///
    /// # Errors
    /// If the change is invalid, or impossible now.
    pub fn answer(&self, facts: &PlanFacts, export: Exporter<'_>) -> Result<Plan, Refusal> {
        let survey =
            || Survey::of(export()?).map_err(|why| format!("The export is unusable: {why}."));
        let (kind, id) = identity(&self.act).expect("only such changes are planned");
        let id = id.map(parsed_id).transpose()?;
        // A repeated request must not be planned again, because its operation has changed things.
        if let Some(known) = facts.operations.iter().find(|one| {
            Some(&one.id) == id.as_ref() && one.kind == kind && one.author == facts.author
        }) {
            return Ok(Plan::continuing(Preview::default(), &known.id));
        }
        let mut plan = match kind {
            Kind::Drain => drain::plan(&self.act, facts, &survey)?,
            Kind::Rebalance => {
                rebalance::of_survey(&self.act, &survey().map_err(Refusal::Rejected)?)?
            }
            _ => removal::of_act(&self.act, &self.host_agents, facts, &survey)?,
        };
        plan.preview.effects.extend_from_slice(&self.data_effects);
        if let PlannedAction::Start(new) = &mut plan.action {
            new.id = id;
        }
        Ok(plan)
    }
}

/// The kind of operation that `act` starts, and the id that the client has chosen.
pub(crate) fn identity(act: &Act) -> Option<(Kind, Option<&str>)> {
    let (kind, id) = match act {
        Act::StartDrain { id, .. } => (Kind::Drain, id),
        Act::Rebalance { id, .. } => (Kind::Rebalance, id),
        Act::RemoveHost { id, replace, .. } if *replace => (Kind::ReplaceHost, id),
        Act::RemoveHost { id, .. } => (Kind::RemoveHost, id),
        _ => return None,
    };
    Some((kind, id.as_deref()))
}

fn parsed_id(id: &str) -> Result<ProcedureId, Refusal> {
    ProcedureId::parse(id).ok_or_else(|| {
        let text = "The id of an operation has 1 to 64 lower-case letters, digits and hyphens.";
        Refusal::Invalid(text.to_string())
    })
}

/// Completes `preview`, which the model of the cluster alone has given, and returns what its
/// confirmation does.
pub(crate) fn complete<'a>(
    context: &Context<'a>,
    act: &Act,
    preview: &mut Preview,
) -> Result<&'a PlannedAction, Stop> {
    let plan = match context.request.given {
        Some(Given::Planned(plan)) => plan.as_ref().map_err(Refusal::clone)?,
        _ => return Err(Need::Plan(Box::new(question(context, act)?)).into()),
    };
    match act {
        Act::StartDrain { start_first, .. } => drain::merge(preview, &plan.preview, *start_first),
        _ => *preview = plan.preview.clone(),
    }
    Ok(&plan.action)
}

fn question(context: &Context<'_>, act: &Act) -> Result<PlanQuestion, Stop> {
    let host_agents = match act {
        Act::RemoveHost { host, .. } => HostAgents::of(context, host)?,
        Act::Rebalance { .. } => {
            // Just after an election, the export has no apps, and no move would seem to help.
            Connection::to(context, Api::Marathon, "")?;
            HostAgents::default()
        }
        _ => HostAgents::default(),
    };
    let mut data = Preview::default();
    if act.gone_agents().is_some() {
        super::add_effects(&stored::read(context, false)?, act, &mut data);
    }
    Ok(PlanQuestion {
        act: act.clone(),
        host_agents,
        data_effects: data.effects,
    })
}

/// Carries out a confirmed plan.
pub(crate) fn start(action: &PlannedAction, preview: &Preview) -> Result<ActDone, Stop> {
    match action {
        PlannedAction::Start(new) => {
            let mut new = new.clone();
            new.title = preview.title.trim_end_matches('?').to_string();
            Err(Need::Start(new).into())
        }
        PlannedAction::Continue(id) => Ok(ActDone {
            operation: Some(id.to_string()),
            ..ActDone::of(format!(
                "Continuing with the operation {id}, which was started before."
            ))
        }),
        PlannedAction::Nothing(why) => Ok(ActDone::of(why.clone())),
    }
}

/// Why the server has just refused to plan an operation, if it has no record to store one in.
pub(crate) fn why_unsupported<'a>(context: &Context<'a>) -> Option<&'a str> {
    match context.request.given {
        Some(Given::Planned(Err(Refusal::Unsupported(why)))) => Some(why),
        _ => None,
    }
}

fn agents_page() -> String {
    link::to(&["agents"])
}

/// Joins the first few distinct names, and counts the rest.
fn some_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    tepui_core::words::some_of(BTreeSet::from_iter(names))
}

/// The refusal to move tasks while their scheduler, which has this name, is away.
fn without_scheduler(name: &str) -> Refusal {
    Refusal::Rejected(format!(
        "The scheduler {} is disconnected. Check that one of its instances is running.",
        query::start(name, 80)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_drain_continues_only_one_that_still_acts() {
        let act = Act::StartDrain {
            agents: vec![String::from("S1"), String::from("S2")],
            grace: None,
            mark_gone: false,
            start_first: false,
            timeout: None,
            id: None,
        };
        let plan = |operations| {
            let facts = PlanFacts {
                operations,
                ..PlanFacts::default()
            };
            drain::plan(&act, &facts, &|| Err(String::new())).unwrap()
        };
        let PlannedAction::Start(first) = plan(Vec::new()).action else {
            panic!("nothing runs yet");
        };
        let during = |phase| {
            plan(vec![KnownOperation {
                id: ProcedureId::of(Kind::Drain, 1),
                kind: Kind::Drain,
                author: None,
                phase,
                order: Some(first.order.clone()),
            }])
        };
        let repeated = during(Phase::Replacing);
        assert!(matches!(repeated.action, PlannedAction::Continue(_)));
        assert!(!repeated.preview.expect.is_empty());
        let action = during(Phase::Draining).action;
        assert!(matches!(action, PlannedAction::Start(_)));
    }
}
