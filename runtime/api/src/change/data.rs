//! The changes that start an operation in the app scheduler: moves, restores, imports and
//! conversions of volumes.

mod preview;

pub use preview::{PlannedVolume, Replaced, VolumePlan, Warning, Work};

use super::{Change, Plan};
use crate::answer::Refusal;
use crate::model::{AgentState, Cluster};
use crate::query::start;
use crate::schedulers::{Call, Connection, Reply, Stop, absolute};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::hash::{DefaultHasher, Hash, Hasher};
use tepui_core::procedure::{Kind, ProcedureId};

const OPERATIONS: &str = "/v2/operations";

/// A named volume that a conversion creates.
#[derive(Clone, Debug, Hash, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewVolume {
    /// The full name, such as `/shop/data`.
    pub volume: String,
    /// The path of the app's volume that has the data. Needed if the app has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

/// A change, in the terms of `POST /v2/operations`.
struct Order<'a> {
    work: Work<'a>,
    /// The id that the client has chosen.
    id: Option<&'a str>,
    /// The request's body, without the id.
    body: Value,
}

impl Change {
    /// Gives the operation that this change starts an id, unless it has one. Sending the change
    /// twice then starts only one operation.
    pub fn name_operation(&mut self, now: Moment) {
        let mut hasher = DefaultHasher::new();
        (now.0, json!(self).to_string()).hash(&mut hasher);
        let (kind, id) = match self {
            Change::MoveVolume { id, .. } => (Kind::Move, id),
            Change::RestoreVolume { id, .. } => (Kind::Restore, id),
            Change::ImportVolume { id, .. } => (Kind::Import, id),
            Change::ConvertVolume { id, .. } => (Kind::Convert, id),
            _ => return,
        };
        id.get_or_insert_with(|| ProcedureId::of(kind, hasher.finish() as u32).to_string());
    }
}

/// Resolves an agent's id, or the name or address of an agent that is not gone.
fn agent_id(cluster: &Cluster, name: &str) -> Result<String, Refusal> {
    if cluster.agent(name).is_some() {
        return Ok(name.to_string());
    }
    let mut found = Vec::from_iter(cluster.agents().values().filter(|agent| {
        let names = [cluster.name(&agent.id), &agent.hostname, &agent.address];
        agent.state != AgentState::Gone && names.iter().any(|own| ***own == *name)
    }));
    // A host that has joined under a new id is also listed under its old one.
    if found.len() > 1 {
        found.retain(|agent| agent.state == AgentState::InUse);
    }
    match found[..] {
        [agent] => Ok(agent.id.to_string()),
        _ => {
            let text = format!("No single agent is named {}.", start(name, 100));
            let next = "See the list of agents.".to_string();
            Err(Refusal::NotFound(text, next))
        }
    }
}

impl<'a> Order<'a> {
    fn of(change: &'a Change, cluster: &Cluster) -> Result<Order<'a>, Refusal> {
        let is_named = change.is_of_named_volume();
        let chosen = |agent: &Option<String>| {
            let agent = agent.as_ref().map(|name| agent_id(cluster, name));
            agent.transpose()
        };
        let (work, mut body) = match change {
            Change::MoveVolume { volume, agent, .. } => {
                let body = json!({
                    "kind": "move",
                    "volumeId": (!is_named).then_some(volume),
                    "agentId": agent_id(cluster, agent)?,
                });
                (Work::Move, body)
            }
            Change::RestoreVolume {
                volume,
                backup,
                file,
                agent,
                ..
            } => {
                let body = json!({
                    "kind": "restore",
                    "replace": volume.as_ref().map(|volume| [volume]),
                    "backupId": backup,
                    "upload": file.is_some(),
                    "agentId": chosen(agent)?,
                });
                (
                    file.as_deref()
                        .map_or(Work::RestoreBackup, Work::RestoreFile),
                    body,
                )
            }
            Change::ImportVolume {
                volume,
                file,
                agent,
                ..
            } => {
                let body = json!({
                    "kind": "import",
                    "replace": volume.as_ref().map(|volume| [volume]),
                    "agentId": chosen(agent)?,
                });
                (Work::Import(file), body)
            }
            Change::ConvertVolume {
                to, without_size, ..
            } => {
                let body = json!({ "kind": "convert", "to": to, "withoutSize": without_size });
                (
                    if is_named {
                        Work::Rename
                    } else {
                        Work::Convert
                    },
                    body,
                )
            }
            _ => unreachable!("this change starts no operation"),
        };
        let (Change::MoveVolume {
            id, wait_seconds, ..
        }
        | Change::RestoreVolume {
            id, wait_seconds, ..
        }
        | Change::ImportVolume {
            id, wait_seconds, ..
        }
        | Change::ConvertVolume {
            id, wait_seconds, ..
        }) = change
        else {
            unreachable!("this change starts no operation");
        };
        body["waitSeconds"] = json!(wait_seconds);
        if is_named {
            body["volume"] = json!(absolute(change.name()));
        } else if work != Work::Move {
            body["appId"] = json!(absolute(change.name()));
        }
        let id = id.as_deref();
        Ok(Order { work, id, body })
    }

    fn call(&self, query: &str) -> Call {
        Call::new("POST", format!("{OPERATIONS}?{query}"), Some(&self.body))
    }

    /// Fixes the choices of the dry run, so that the operation does what its preview has said.
    fn follow(&mut self, dry_run: &VolumePlan) {
        if matches!(self.work, Work::Convert | Work::Rename) {
            return;
        }
        self.body["agentId"] = json!(dry_run.agent_id);
        if self.work != Work::Move {
            self.body["backupId"] = json!(dry_run.backup.as_ref().map(|backup| &backup.id));
            // The restore of a named volume may also replace the others of its set.
            let name = self.body["volume"].as_str();
            let own = dry_run
                .volumes
                .iter()
                .filter(|one| one.volume.as_deref() == name);
            let replaced = Value::from_iter(own.flat_map(|one| &one.replaces).map(|old| &*old.id));
            self.body["replace"] = replaced;
        }
    }

    /// The plan that starts the operation with this id. `what` is the object of its verb.
    fn into_plan(mut self, id: &str, what: &str, force: bool) -> Plan {
        self.body["id"] = json!(id);
        let past = format!("Started to {}", self.work.verb().to_lowercase());
        let verbs = [self.work.verb(), &past];
        let mut plan = Plan::new(verbs, what, self.call(&format!("force={force}")));
        plan.starts_operation = true;
        plan
    }
}

fn reason(reply: &Reply) -> String {
    let body: Value = reply.parse().unwrap_or_default();
    body["reason"].as_str().unwrap_or_default().to_string()
}

/// Like [`Reply::check`], but decides by the `reason` of a refusal.
pub(super) fn check(reply: &Reply) -> Result<(), Refusal> {
    reply.check().map_err(|refusal| match refusal {
        Refusal::Invalid(text) => match &*reason(reply) {
            "deploying" => Refusal::DeploymentInProgress(text),
            "conflict" => Refusal::Rejected(text),
            "ambiguous" => Refusal::NotFound(text, String::new()),
            _ => Refusal::Invalid(text),
        },
        other => other,
    })
}

/// Whether the operation that the client has named exists already.
fn has_started(id: &str, to: &mut Connection<'_>) -> Result<bool, Stop> {
    if ProcedureId::parse(id).is_none() {
        let text = "The id must have 1 to 64 lower-case letters, digits and hyphens.";
        return Err(Refusal::Invalid(text.to_string()).into());
    }
    let [reply] = to.ask([Call::get(format!("{OPERATIONS}/{id}"))])?;
    Ok(reply.is_success())
}

pub(super) fn plan(
    change: &Change,
    to: &mut Connection<'_>,
    may_force: bool,
) -> Result<Plan, Stop> {
    let app = absolute(change.name());
    let mut order = Order::of(change, to.cluster())?;
    if let Some(id) = order.id
        && has_started(id, to)?
    {
        // The scheduler answers a repeated start like the first one, and changes nothing.
        let mut plan = order.into_plan(id, &format!("the data of {app}"), false);
        plan.say(format!("The operation {id} has already been started."));
        plan.continued.repeated = true;
        return Ok(plan);
    }
    let [mut reply] = to.ask([order.call("dryRun=true")])?;
    let force = may_force && reason(reply) == "deploying";
    if force {
        [reply] = to.ask([order.call("dryRun=true&force=true")])?;
    }
    check(reply)?;
    let dry_run: VolumePlan = reply.parse()?;
    let mut planned = dry_run.describe(order.work, &app, to.now());
    order.follow(&dry_run);

    let mut named = change.clone();
    named.name_operation(to.now());
    let id = json!(named)["id"].take();
    let what = dry_run.subject(order.work, &app);
    let mut plan = order.into_plan(id.as_str().unwrap_or_default(), &what, force);
    if force {
        let text = format!("{app} is being deployed, and this does not wait for the deployment.");
        planned.preview.effects.push(text);
    }
    plan.planned = planned;
    let backup = dry_run.backup.as_ref().map(|backup| &backup.id);
    let replaced = Vec::from_iter(dry_run.replaced());
    plan.expect(&(&dry_run.agent_id, backup, replaced));
    Ok(plan)
}
