//! Plans and describes the removal of a host from a secure cluster.

use super::{Plan, PlanFacts, PlannedAction, Surveyor, TIMEOUT_DEFAULT};
use super::{agents_page, drain, stored};
use crate::act::preview::fingerprint;
use crate::act::{Act, Preview, add_effects};
use crate::answer::{Context, Refusal, Stop};
use crate::model::{AgentState, Volume};
use crate::query::start;
use crate::text::{command, counted};
use crate::view::{self, AgentDetail};
use serde::Deserialize;
use std::time::Duration;
use tepui_capacity::impact::Masters;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{DrainMethod, HostOrder, RemovalOrder, RemovedHost};
use tepui_packing::procedures::{DrainOutlook, HostAgent, Obstacle, Removal};
use tepui_security::api::ListedHost;

/// The maximum number of volumes that a message names.
const VOLUMES_NAMED: usize = 5;

/// One of the cluster's masters, as in the leader's response to `/masters`.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    pub id: u32,
    pub address: String,
    pub leads: bool,
    pub answers: bool,
}

/// The agents of a host that are not marked gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAgents {
    agents: Vec<HostAgent>,
    /// What marking the lost agents gone does, and which data stays on the host.
    effects: Vec<String>,
}

impl HostAgents {
    #[must_use]
    pub fn new(details: &[AgentDetail]) -> HostAgents {
        use AgentState::{Down, Drained, Draining};
        let agents = details.iter().filter_map(|agent| {
            let state = agent.row.state;
            Some(HostAgent {
                id: AgentId::new(&agent.row.agent_id).ok()?,
                is_running: !state.is_away() && state != Down,
                has_tasks_to_move: agent.row.tasks > 0 && !matches!(state, Draining | Drained),
                has_maintenance: agent.maintenance_at.is_some(),
                volumes: agent.volumes.iter().map(Volume::label).collect(),
            })
        });
        HostAgents {
            agents: agents.collect(),
            effects: Vec::new(),
        }
    }

    /// The change that marks the lost agents gone, if there are any.
    #[must_use]
    pub fn mark_gone(&self) -> Option<Act> {
        let lost = self.agents.iter().filter(|agent| !agent.is_running);
        let agents = Vec::from_iter(lost.map(|agent| agent.id.to_string()));
        (!agents.is_empty()).then_some(Act::MarkGone { agents })
    }

    /// Adds the preview of [`Self::mark_gone`].
    pub fn add_gone(&mut self, gone: &Preview) {
        let effect = String::from("Its agent does not answer, and is marked gone.");
        self.effects.push(effect);
        for effect in &gone.effects {
            // The host is also revoked.
            let rest = effect.strip_suffix(Preview::MAY_JOIN_AGAIN);
            let effect = rest.unwrap_or(effect).trim_end();
            self.effects.push(effect.to_owned());
        }
    }

    /// Adds the data that one scheduler has on the agents.
    pub fn add_stored(&mut self, stored: &stored::Stored) {
        for agent in &self.agents {
            if !agent.is_running {
                self.effects.extend(stored.detached_on(agent.id.as_str()));
            }
            self.effects.extend(stored.backups_on(agent.id.as_str()));
        }
    }

    pub(super) fn of(context: &Context<'_>, host: &str) -> Result<HostAgents, Stop> {
        let cluster = context.cluster;
        let host = u64::from_str_radix(host, 16).ok();
        let agents = cluster.agents().values().filter(|agent| {
            host.is_some() && agent.host_id == host && agent.state != AgentState::Gone
        });
        let details = agents.filter_map(|agent| view::agent(cluster, &agent.id));
        let mut own = HostAgents::new(&Vec::from_iter(details));
        if own.agents.is_empty() {
            return Ok(own);
        }
        let all = stored::read(context, true)?;
        if let Some(act) = own.mark_gone() {
            let mut gone = crate::act::preview(&act, cluster).map_err(Refusal::Invalid)?;
            add_effects(&all, &act, &mut gone);
            own.add_gone(&gone);
        }
        all.iter().for_each(|one| own.add_stored(one));
        Ok(own)
    }
}

/// The host's name, or else its address.
#[must_use]
pub fn name_of(host: &ListedHost) -> &str {
    let name = host.name.as_ref().or(host.names.first());
    name.unwrap_or(&host.id)
}

/// The host's master, unless it was removed.
#[must_use]
pub fn master_of<'a>(
    host: &ListedHost,
    hosts: &[ListedHost],
    members: &'a [Member],
) -> Option<&'a Member> {
    // A host that joins at the address of a revoked master takes over that master's number.
    let is_heir = |other: &ListedHost| {
        other.id != host.id && other.master == host.master && other.revoked.is_none()
    };
    if hosts.iter().any(is_heir) {
        return None;
    }
    members.iter().find(|one| Some(one.id) == host.master)
}

/// Plans `act`. [`PlanFacts::hosts`] and [`PlanFacts::members`] must be complete.
///
/// # Errors
/// If the host does not exist, or cannot be removed now.
///
/// # Panics
/// Unless `act` is [`Act::RemoveHost`].
pub fn of_act(
    act: &Act,
    agents: &HostAgents,
    facts: &PlanFacts,
    survey: Surveyor<'_>,
) -> Result<Plan, Refusal> {
    let Act::RemoveHost {
        host: wanted,
        replace,
        force,
        timeout,
        id: _,
    } = act
    else {
        unreachable!("the caller has matched the kind");
    };
    let host = facts.hosts.iter().find(|one| one.id == *wanted);
    let Some((host, id)) = host.zip(wanted.parse().ok()) else {
        let text = format!("There is no host with the id {}.", start(wanted, 80));
        let next = "In a secure cluster, `tepui hosts` lists them.";
        return Err(Refusal::NotFound(text, next.to_string()));
    };
    let name = name_of(host);
    let master = master_of(host, &facts.hosts, &facts.members);
    let removal = Removal {
        name,
        host: RemovedHost::Joined(id),
        is_replaced: *replace,
        agents: &agents.agents,
        other_masters: master.map(|master| others_than(master, &facts.members)),
        force: *force,
        timeout: timeout.map_or(TIMEOUT_DEFAULT, Duration::from_secs),
    };
    let verb = if *replace { "Replace" } else { "Remove" };
    let mut preview = Preview {
        title: format!("{verb} the host {name}?"),
        button: verb.to_string(),
        typed: Some(name.to_owned()),
        page: agents_page(),
        ..Preview::default()
    };
    let is_same =
        |other: &HostOrder| matches!(other, HostOrder::Remove(one) if one.host == removal.host);
    if let Some(id) = facts.running(&is_same) {
        return Ok(Plan::continuing(preview, id));
    }
    if host.revoked.is_some() && agents.agents.is_empty() && master.is_none() {
        preview.effects.push(String::from("It is already removed."));
        let action = PlannedAction::Nothing(format!("{name} is already removed."));
        return Ok(Plan { preview, action });
    }
    let order = check(&removal, survey, &mut preview)?;
    preview.effects.extend_from_slice(&agents.effects);
    if let Some((master, others)) = master.zip(removal.other_masters) {
        preview.effects.push(of_master(master.id, others));
    }
    if host.revoked.is_none() {
        preview.effects.push(String::from(
            "The host is revoked permanently, and leaves the cluster network and the load \
             balancers.",
        ));
    }
    let order = HostOrder::Remove(order);
    Ok(Plan::start(preview, order, removal.timeout))
}

fn others_than(master: &Member, members: &[Member]) -> Masters {
    let others = members.iter().filter(|other| other.id != master.id);
    Masters {
        all: others.clone().count(),
        left: others.filter(|other| other.answers).count(),
    }
}

fn of_master(id: u32, others: Masters) -> String {
    let left = counted(others.all, "master");
    match others.left - others.quorum() {
        0 => format!("Master {id} is removed. That leaves {left}, and none may fail."),
        spare => format!("Master {id} is removed. That leaves {left}, and {spare} may fail."),
    }
}

/// Decides the order, and adds the effects of its drain to `preview`.
fn check(
    removal: &Removal<'_>,
    survey: Surveyor<'_>,
    preview: &mut Preview,
) -> Result<RemovalOrder, Refusal> {
    let evacuated = removal.evacuated();
    let mut outlook = DrainOutlook::default();
    let mut unserved = Vec::new();
    // A host that is already lost serves nothing, and its removal must not need an export.
    if removal.agents.iter().any(|agent| agent.is_running) {
        let survey = survey();
        let agents = Vec::from_iter(removal.agents.iter().map(|agent| agent.id.clone()));
        unserved.extend(survey.iter().flat_map(|one| one.unserved_without(&agents)));
        if !evacuated.is_empty() {
            outlook = drain::outlook(survey, &evacuated);
        }
    }
    let (order, overridden) = removal.decide(&outlook).map_err(|obstacle| {
        let why = refusal(&obstacle, removal.name);
        Refusal::Rejected(format!("Nothing was changed: {why}."))
    })?;
    if !order.drain.agents.is_empty() {
        let effect = String::from("Its agent is drained, and then marked gone.");
        preview.effects.push(effect);
    }
    preview.effects.extend(overridden.iter().map(warning));
    if order.drain.method != DrainMethod::Immediate {
        preview.effects.extend(drain::of_outlook(&outlook).effects);
        preview.cannot_tell = outlook.uncertainty.is_some();
    } else {
        preview.effects.extend(drain::of_steps(&outlook.steps));
    }
    let warnings = unserved.iter().map(|text| format!("Warning: {text}"));
    preview.effects.extend(warnings);
    // A confirmation covers only the losses that the preview has shown.
    let lost = order.lost.iter().map(AgentId::to_string);
    let losses = Vec::from_iter(lost.chain(overridden.iter().map(cause)));
    preview.expect = fingerprint(&format!("{} {}", preview.title, losses.join(" ")));
    Ok(order)
}

/// Names an obstacle, as a part of a sentence.
fn cause(obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::NoQuorum(others) if others.all == 0 => {
            String::from("this host runs the only master")
        }
        Obstacle::NoQuorum(others) => format!(
            "only {} of the {} other masters would answer, and {} must",
            others.left,
            others.all,
            others.quorum()
        ),
        Obstacle::Maintenance => String::from("a host with planned maintenance cannot be drained"),
        Obstacle::Volumes(ids) => {
            let named = ids[..ids.len().min(VOLUMES_NAMED)].join(", ");
            format!("{} ({named})", counted(ids.len(), "volume"))
        }
        Obstacle::NoCapacity => String::from("no other agent has capacity for some of its tasks"),
        Obstacle::AbsentScheduler(name) => format!(
            "its tasks cannot be moved: the scheduler {} is disconnected",
            start(name, 80)
        ),
    }
}

fn refusal(obstacle: &Obstacle, host: &str) -> String {
    let cause = cause(obstacle);
    match obstacle {
        Obstacle::NoQuorum(others) if others.all == 0 => {
            format!("{cause}. Add another first, with `tepui token create --join master`")
        }
        Obstacle::NoQuorum(_) => {
            format!("{cause}. Start or remove the others first: see `tepui masters`")
        }
        Obstacle::Maintenance => format!("{cause}. Cancel that first: see `tepui maintenance`"),
        Obstacle::Volumes(_) => format!(
            "this host has {cause}. Find their apps in `tepui volumes`, and use `tepui volumes \
             move APP` or `tepui volumes wipe` first. With --force, the volumes stay on the \
             host's disk, and their apps wait"
        ),
        Obstacle::NoCapacity | Obstacle::AbsentScheduler(_) => format!(
            "{cause}. See `{}`. With --force, the tasks stop without waiting for replacements",
            command(["drain", "--start-first", "--dry-run", host])
        ),
    }
}

fn warning(obstacle: &Obstacle) -> String {
    let cause = cause(obstacle);
    match obstacle {
        Obstacle::Volumes(_) => format!(
            "Warning: the host keeps {cause} on its disk. Their apps wait until you run `tepui \
             volumes restore` or `tepui volumes set-aside`."
        ),
        _ => format!("Warning: {cause}. All its tasks stop without waiting for replacements."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_is_removed_only_if_a_majority_of_the_others_answers() {
        let plan = |answers: &[bool]| {
            let member = |(id, answers): (u32, &bool)| Member {
                id,
                address: String::new(),
                leads: false,
                answers: *answers,
            };
            let host = ListedHost {
                id: format!("{:016x}", 1),
                name: None,
                names: Vec::new(),
                master: Some(1),
                authority: 1,
                joined: 0,
                revoked: None,
            };
            let act = Act::RemoveHost {
                host: host.id.clone(),
                replace: false,
                force: true,
                timeout: None,
                id: None,
            };
            let facts = PlanFacts {
                hosts: vec![host],
                members: (1..).zip(answers).map(member).collect(),
                ..PlanFacts::default()
            };
            match of_act(&act, &HostAgents::default(), &facts, &|| unreachable!()) {
                Ok(mut plan) => plan.preview.effects.remove(0),
                Err(refusal) => format!("{refusal:?}"),
            }
        };
        assert!(plan(&[true]).contains("the only master"));
        assert!(plan(&[true, true, false]).contains("only 1 of the 2 other masters"));
        assert!(plan(&[false, true, true]).ends_with("2 masters, and none may fail."));
        assert!(plan(&[true, true, true, true]).ends_with("3 masters, and 1 may fail."));
    }
}
