//! Removes a host from a secure cluster: drains its agent, removes its master, revokes it, and
//! marks its agent gone. Each step is skipped if it is already done, so the command can be
//! repeated.

mod find;

pub use find::{Machine, members};

use super::moves::drain::{move_and_drain, outlook};
use super::service::{advised, after, consents, failed, until};
use super::{Consent, Done, send, volumes};
use crate::failure::{Failure, code};
use crate::list::span;
use crate::session::{Session, encoded};
use crate::text::counted;
use clap::Args;
use find::Member;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::{Act, Preview};
use tepui_api::model::AgentState;
use tepui_api::time::Moment;
use tepui_api::view::{AgentDetail, AgentRow};
use tepui_security::api::{self, Whoami};

/// The maximum number of volumes that a message names.
const VOLUMES_NAMED: usize = 5;

/// Flags of `tepui hosts remove` and `tepui hosts replace`.
#[derive(Clone, Debug, Args)]
pub struct Removal {
    /// The host's name, address or ID.
    host: String,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Continue even if a running host has volumes, or its tasks do not fit on other hosts. No
    /// volume is deleted.
    #[arg(long)]
    force: bool,
    /// Stop after this time and exit with code 124. Repeat the command to continue.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "10m")]
    timeout: Duration,
}

/// How the user is asked.
#[derive(Clone, Copy, Debug)]
pub struct Question {
    /// The first word of the question.
    pub verb: &'static str,
    pub yes: bool,
    pub json: bool,
}

/// What the removal will do, decided before anything is stopped.
#[derive(Debug, Default)]
struct Plan {
    effects: Vec<String>,
    /// The running agents whose drain has yet to begin.
    to_drain: Vec<String>,
    /// Whether those agents have tasks, and other agents have capacity for them.
    moves_tasks: bool,
    /// Whether volumes stay on a running agent.
    leaves_volumes: bool,
}

fn is_running(agent: &AgentRow) -> bool {
    !agent.state.is_away() && agent.state != AgentState::Down
}

fn ids<'a>(agents: impl Iterator<Item = &'a AgentRow>) -> Vec<String> {
    agents.map(|agent| agent.agent_id.to_string()).collect()
}

fn detail(session: &mut Session<'_, '_>, id: &str) -> Result<AgentDetail, Failure> {
    session.view(&format!("agents/{}", encoded(id)))
}

fn unchanged(why: &str) -> Failure {
    failed(format!("nothing was changed: {why}"))
}

/// Checks that the masters keep a quorum without `member`, and describes the effect.
fn plan_master(member: &Member, members: &[Member]) -> Result<String, Failure> {
    let others = Vec::from_iter(members.iter().filter(|other| other.id != member.id));
    let answering = others.iter().filter(|other| other.answers).count();
    let needed = others.len() / 2 + 1;
    if others.is_empty() {
        return Err(unchanged(
            "this host runs the only master. Add another first, with `tepui token create --join \
             master`",
        ));
    }
    if answering < needed {
        return Err(unchanged(&format!(
            "only {answering} of the {} other masters would answer, and {needed} must. Start or \
             remove the others first: see `tepui masters`",
            others.len()
        )));
    }
    let left = counted(others.len(), "masters");
    let id = member.id;
    Ok(match answering - needed {
        0 => format!("Master {id} is removed. That leaves {left}, and none may fail."),
        spare => format!("Master {id} is removed. That leaves {left}, and {spare} may fail."),
    })
}

/// Checks that a running agent can be emptied, and describes the volumes that would stay on it.
fn plan_volumes(agent: &AgentDetail, force: bool) -> Result<Option<String>, Failure> {
    if agent.maintenance_at.is_some() {
        return Err(unchanged(
            "a host with planned maintenance cannot be drained. Cancel that first: see `tepui \
             maintenance`",
        ));
    }
    if agent.volumes.is_empty() {
        return Ok(None);
    }
    let named = agent.volumes.iter().take(VOLUMES_NAMED);
    let named = Vec::from_iter(named.map(|volume| &*volume.id)).join(", ");
    let count = counted(agent.volumes.len(), "volumes");
    if !force {
        return Err(unchanged(&format!(
            "this host has {count} ({named}). Find their apps in `tepui volumes`, and use `tepui \
             volumes move APP` or `tepui volumes wipe` first. With --force, the volumes stay on \
             the host's disk, and their apps wait"
        )));
    }
    Ok(Some(format!(
        "Warning: the host keeps {count} ({named}) on its disk. Their apps wait until you run \
         `tepui volumes restore` or `tepui volumes set-aside`."
    )))
}

fn plan_drain(
    session: &mut Session<'_, '_>,
    machine: &Machine,
    force: bool,
) -> Result<Plan, Failure> {
    let mut plan = Plan::default();
    let mut has_tasks = false;
    for agent in machine.agents.iter().filter(|agent| is_running(agent)) {
        let warning = plan_volumes(&detail(session, &agent.agent_id)?, force)?;
        plan.leaves_volumes |= warning.is_some();
        plan.effects.extend(warning);
        if !matches!(agent.state, AgentState::Draining | AgentState::Drained) {
            plan.to_drain.push(agent.agent_id.to_string());
            has_tasks |= agent.tasks > 0;
        }
    }
    if !has_tasks {
        return Ok(plan);
    }
    let obstacle = match outlook(session, &plan.to_drain) {
        Ok(outlook) if !outlook.lacks_room => {
            plan.effects.extend(outlook.effects);
            plan.moves_tasks = true;
            return Ok(plan);
        }
        Ok(_) => String::from("no other agent has capacity for some of its tasks"),
        Err(failure) => format!("its tasks cannot be moved: {}", failure.message),
    };
    let obstacle = obstacle.trim_end_matches('.');
    if !force {
        return Err(unchanged(&format!(
            "{obstacle}. See `tepui drain --start-first --dry-run {}`. With --force, the tasks \
             stop without waiting for replacements",
            machine.name()
        )));
    }
    plan.effects.push(format!(
        "Warning: {obstacle}. All its tasks stop without waiting for replacements."
    ));
    Ok(plan)
}

/// Adapts an effect of marking an agent gone to a host that is also revoked.
fn for_good(effect: String) -> String {
    match effect.strip_suffix(Preview::MAY_JOIN_AGAIN) {
        Some(rest) => rest.trim_end().to_owned(),
        None => effect,
    }
}

fn plan(
    session: &mut Session<'_, '_>,
    machine: &Machine,
    members: &[Member],
    force: bool,
) -> Result<Plan, Failure> {
    let of_master = machine.member.as_ref().map(|one| plan_master(one, members));
    let of_master = of_master.transpose()?;
    let mut plan = plan_drain(session, machine, force)?;
    let lost = ids(machine.agents.iter().filter(|agent| !is_running(agent)));
    if lost.len() < machine.agents.len() {
        let effect = String::from("Its agent is drained, and then marked gone.");
        plan.effects.insert(0, effect);
    }
    if !lost.is_empty() {
        let effect = String::from("Its agent does not answer, and is marked gone.");
        plan.effects.push(effect);
        let gone: Preview = send(session, &Act::MarkGone { agents: lost }, "", true)?;
        plan.effects.extend(gone.effects.into_iter().map(for_good));
    }
    for agent in &machine.agents {
        if !is_running(agent) {
            let detached = volumes::detached_on(session, &agent.agent_id);
            plan.effects.extend(detached);
        }
        let backups = volumes::backups_on(session, &agent.agent_id);
        plan.effects.extend(backups);
    }
    plan.effects.extend(of_master);
    if machine.host.revoked.is_none() {
        plan.effects.push(String::from(
            "The host is revoked permanently, and leaves the cluster network and the load \
             balancers.",
        ));
    }
    Ok(plan)
}

/// Previews the removal, and carries it out once the user confirms. Returns the host as it was
/// before, or `None` after a dry run.
pub fn remove(
    session: &mut Session<'_, '_>,
    flags: &Removal,
    question: Question,
) -> Result<Option<Machine>, Failure> {
    // Check this first, because a drain needs fewer permissions than the steps after it.
    let caller: Whoami = session.call(api::WHOAMI, None::<&()>)?;
    if !caller.rights.is_admin() {
        let name = session.shown(&caller.name);
        let text = format!("nothing was changed: {name} is not an administrator");
        return Err(Failure::new(code::REFUSED, text));
    }
    let members = members(session)?;
    let machine = find::machine(session, &members, &flags.host)?;
    let mut plan = plan(session, &machine, &members, flags.force)?;
    if machine.is_removed() {
        if !flags.dry_run {
            return Ok(Some(machine));
        }
        plan.effects.push(String::from("It is already removed."));
    }
    let preview = Preview {
        title: format!("{} the host {}?", question.verb, machine.name()),
        effects: plan.effects.clone(),
        typed: Some(machine.name().to_owned()),
        ..Preview::default()
    };
    let consent = Consent {
        yes: question.yes,
        dry_run: flags.dry_run,
        json: question.json,
    };
    if !consents(session, &preview, consent)? {
        return Ok(None);
    }
    if machine.member.is_some() {
        reach_other_masters(session, &members);
    }
    let end = after(session, flags.timeout);
    let removed = carry_out(session, &machine, &plan, end);
    removed.map_err(|why| advised(&why, "Repeat the command to continue"))?;
    Ok(Some(machine))
}

/// Adds all masters to the session, which may so far have only the master that is removed.
fn reach_other_masters(session: &mut Session<'_, '_>, members: &[Member]) {
    let masters = &mut session.target.masters;
    if masters.starts_with("zk://") || masters.starts_with("file://") {
        return;
    }
    for member in members {
        if !masters.split(',').any(|known| known == member.address) {
            *masters = format!("{masters},{}", member.address);
        }
    }
}

fn carry_out(
    session: &mut Session<'_, '_>,
    machine: &Machine,
    plan: &Plan,
    end: Moment,
) -> Result<(), Failure> {
    drain(session, machine, plan, end)?;
    if let Some(member) = &machine.member {
        session.hint(format_args!("Removing master {}.", member.id));
        remove_master(session, member.id, end)?;
    }
    // Revoke the host before its agent is marked gone. Otherwise a running agent would register
    // again under a new id. The steps are retried, because the leader may just have changed.
    if machine.host.revoked.is_none() {
        let id = api::Id {
            id: machine.host.id.clone(),
        };
        until(session, end, |session| {
            let revoked = session.call::<IgnoredAny>(api::REVOKE, Some(&id));
            revoked.map(|_| Break(()))
        })?;
    }
    for agent in &machine.agents {
        let act = Act::MarkGone {
            agents: vec![agent.agent_id.to_string()],
        };
        until(session, end, |session| {
            if detail(session, &agent.agent_id)?.row.state != AgentState::Gone {
                send::<Done>(session, &act, "", false)?;
            }
            Ok(Break(()))
        })?;
    }
    Ok(())
}

fn drain(
    session: &mut Session<'_, '_>,
    machine: &Machine,
    plan: &Plan,
    end: Moment,
) -> Result<(), Failure> {
    if !plan.to_drain.is_empty() {
        let name = session.shown(machine.name());
        session.hint(format_args!("Draining {name}."));
        let act = Act::Drain {
            agents: plan.to_drain.clone(),
            grace: None,
            mark_gone: false,
        };
        if plan.moves_tasks {
            move_and_drain(session, &plan.to_drain, &act, end)?;
        } else {
            send::<Done>(session, &act, "", false)?;
        }
    }
    for agent in machine.agents.iter().filter(|agent| is_running(agent)) {
        let state = until(session, end, |session| {
            use AgentState::{Drained, Gone, Unreachable};
            let now = detail(session, &agent.agent_id)?.row;
            // A host that has only just failed counts as running, but its drain never completes.
            if matches!(now.state, Drained | Gone | Unreachable) {
                return Ok(Break(now.state));
            }
            let tasks = counted(now.tasks as usize, "tasks");
            let state = now.state.names()[0];
            Ok(Continue(format!("The agent is {state}, with {tasks}.")))
        })?;
        if state != AgentState::Unreachable {
            continue;
        }
        if plan.leaves_volumes {
            // An instance that has not stopped may restart on an empty volume, which needs another
            // preview.
            return Err(failed("the host has become unreachable during its drain"));
        }
        session.hint(format_args!(
            "The host has become unreachable. Make sure that it is switched off."
        ));
    }
    Ok(())
}

fn remove_master(session: &mut Session<'_, '_>, id: u32, end: Moment) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Reply {
        state: String,
        message: String,
    }
    let request = json!({ "remove": { "id": id } });
    until(session, end, |session| {
        let reply: Reply = session.call("/masters", Some(&request))?;
        match reply.state.as_str() {
            "done" => Ok(Break(())),
            "refused" => {
                let text = format!("cannot remove master {id}: {}", reply.message);
                Err(Failure::new(code::REFUSED, text))
            }
            _ => Ok(Continue(reply.message)),
        }
    })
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
            let members = Vec::from_iter((1..).zip(answers).map(member));
            plan_master(&members[0], &members).unwrap_or_else(|failure| failure.message)
        };
        assert!(plan(&[true]).contains("the only master"));
        assert!(plan(&[true, true, false]).contains("only 1 of the 2 other masters"));
        assert!(plan(&[false, true, true]).ends_with("2 masters, and none may fail."));
        assert!(plan(&[true, true, true, true]).ends_with("3 masters, and 1 may fail."));
    }
}
