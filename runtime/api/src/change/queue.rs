//! Plans the changes that a user requests of the queue.

use super::Plan;
use crate::answer::Refusal;
use crate::model::AgentState;
use crate::schedulers::queue::{self, Address, Checked, PATH, Submission};
use crate::schedulers::{Call, Connection, Stop, counted};
use serde_json::Value;

pub(super) fn submit(to: &mut Connection<'_>, name: &str, work: &Value) -> Result<Plan, Stop> {
    let [reply] = to.ask([Call::new("POST", format!("{PATH}?dryRun=true"), Some(work))])?;
    let checked: Checked = reply.read()?;
    let call = Call::new("POST", PATH.to_string(), Some(work));
    let mut plan = Plan::new(["Submit", "Submitted"], name, call);
    plan.planned.only_adds = true;
    plan.warn(&checked.hints);
    let members = counted(checked.members, "member");
    let hosts = work["hosts"].as_u64().unwrap_or(1);
    plan.say(match hosts {
        1 => format!("Adds {members} to the queue."),
        _ => format!("Adds {members} on {hosts} hosts to the queue."),
    });
    let large = large_agents(to, &checked);
    // An agent can lend more than its total.
    if large < hosts && work["revocable"] != true {
        plan.planned.preview.fits = Some(false);
        plan.planned.hints.push(format!(
            "{name}: it needs {} with that many CPUs, GPUs and memory, and the cluster has \
             {large}. It waits until more join.",
            counted(hosts, "agent")
        ));
    }
    Ok(plan)
}

/// How many agents could run a task with `needs` if they were empty. The queue asks the master
/// only when the submission is first, which can be days after a mistyped amount.
fn large_agents(to: &Connection<'_>, needs: &Checked) -> u64 {
    let milli = |amount: f64| (amount * 1e3).round() as i64;
    let [cpus, mem, gpus] = [needs.cpus, needs.mem, needs.gpus.into()].map(milli);
    let agents = to.cluster().agents().values();
    let large = agents.filter(|agent| {
        let total = &agent.total;
        agent.state != AgentState::Gone
            && total.cpus >= cpus
            && total.mem >= mem
            && total.gpus >= gpus
    });
    large.count() as u64
}

pub(super) fn cancel(to: &mut Connection<'_>, id: &str) -> Result<Plan, Stop> {
    let (mut plan, Submission { counts, .. }) = of_existing(to, id, ["Cancel", "Cancelled"])?;
    // The form's other button is named "Cancel".
    plan.planned.preview.button = "Cancel the submission".to_string();
    plan.planned.preview.ends = counts.running as usize;
    if counts.running > 0 {
        plan.say(format!(
            "Kills {}.",
            counted(counts.running, "running member")
        ));
    }
    if counts.waiting > 0 {
        let members = counted(counts.waiting, "waiting member");
        plan.say(format!("Does not start {members}."));
    }
    if counts.unfinished() == 0 {
        plan.say("It has finished, so nothing changes.");
        plan.call.done = Some(format!("Submission {id} had already finished."));
    }
    Ok(plan)
}

pub(super) fn retry(to: &mut Connection<'_>, id: &str) -> Result<Plan, Stop> {
    let (mut plan, Submission { counts, .. }) = of_existing(to, id, ["Retry", "Retried"])?;
    if counts.unsuccessful() == 0 {
        let text = format!("Submission {id} has no member that failed or was cancelled.");
        return Err(Refusal::Invalid(text).into());
    }
    plan.planned.only_adds = true;
    let members = counted(counts.unsuccessful(), "failed or cancelled member");
    plan.say(format!("Queues {members} again."));
    Ok(plan)
}

pub(super) fn release(to: &mut Connection<'_>, id: &str) -> Result<Plan, Stop> {
    let (mut plan, row) = of_existing(to, id, ["Release", "Released"])?;
    if !row.held {
        return Err(Refusal::Invalid(format!("Submission {id} is not held.")).into());
    }
    let members = counted(row.counts.waiting, "held member");
    plan.say(format!(
        "Starts {members}, which may have run since the backup."
    ));
    Ok(plan)
}

/// The first of `verbs` is also the last segment of the request's path.
fn of_existing(
    to: &mut Connection<'_>,
    id: &str,
    verbs: [&str; 2],
) -> Result<(Plan, Submission), Stop> {
    let verb = verbs[0].to_lowercase();
    if let Some(Address { id, index: Some(_) }) = Address::parse(id) {
        let text = format!("You can {verb} only a whole submission: use {id}.");
        return Err(Refusal::Invalid(text).into());
    }
    let row = queue::one(to, id, true)?.row;
    let call = Call::new("POST", format!("{PATH}/{}/{verb}", row.id), None);
    let what = format!("submission {} ({}, by {})", row.id, row.name, row.submitter);
    Ok((Plan::new(verbs, &what, call), row))
}
