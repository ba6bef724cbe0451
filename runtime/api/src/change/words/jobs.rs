//! Words the plans about jobs and the queue.

use crate::act::RoomQuestion;
use crate::change::differences::{Setting, in_words};
use crate::change::{Change, Done, NAMED, Planned, REPLACES, fit};
use crate::model::AgentState;
use crate::query::start;
use crate::schedulers::protocol::Order;
use crate::schedulers::{Connection, counted};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tepui_jobs::QueueChange;

/// The maximum number of children that a preview names.
const CHILDREN_MAX: usize = 50;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub basis: String,
    /// One for each change of the order.
    pub parts: Vec<Part>,
}

/// The plan of one change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    pub subject: Subject,
    pub effect: Effect,
    pub hints: Vec<String>,
}

/// The job or submission that a change names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subject {
    pub name: String,
    /// Whether the change creates it.
    pub is_new: bool,
    /// For an existing submission: its id and its submitter.
    pub submission: Option<(u64, String)>,
}

/// What happens to a [`Subject`]. The numbers count runs or members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Effect {
    Define {
        settings: Vec<Setting>,
        next_runs: Vec<String>,
        cancelled_runs: usize,
    },
    SetDisabled {
        disabled: bool,
        cancelled_runs: usize,
    },
    Run {
        children: Vec<String>,
    },
    Kill {
        runs: usize,
    },
    Release {},
    Delete {
        runs: usize,
    },
    Submit(Work),
    /// The change of an existing submission.
    Queue(QueueChange),
}

/// The size of a new submission. The amounts are those of one task.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Work {
    pub members: u64,
    pub hosts: u32,
    pub cpus: f64,
    pub mem: f64,
    pub gpus: u32,
    pub is_revocable: bool,
}

/// The verb of a change, as an order and in the past.
const fn verbs(change: &Change, subject: &Subject) -> [&'static str; 2] {
    match change {
        Change::PutJob { .. } if subject.is_new => ["Create", "Created"],
        Change::RunJob { .. } => ["Run", "Started"],
        Change::Disable { .. } => ["Disable", "Disabled"],
        Change::Enable { .. } => ["Enable", "Enabled"],
        Change::Abort { .. } => ["Kill", "Killed"],
        Change::Release { .. } | Change::ReleaseSubmission { .. } => ["Release", "Released"],
        Change::DeleteJob { .. } => ["Delete", "Deleted"],
        Change::Submit { .. } => ["Submit", "Submitted"],
        Change::CancelSubmission { .. } => ["Cancel", "Cancelled"],
        Change::RetrySubmission { .. } => ["Retry", "Retried"],
        _ => ["Change", "Changed"],
    }
}

/// The words that follow the verb.
fn object(change: &Change, subject: &Subject) -> String {
    let name = &subject.name;
    let text = match (change, &subject.submission) {
        (Change::Submit { .. }, _) => name.clone(),
        (Change::Abort { .. }, _) => format!("the runs of job {name}"),
        (_, Some((id, submitter))) => format!("submission {id} ({name}, by {submitter})"),
        (_, None) => format!("job {name}"),
    };
    start(&text, 300).to_string()
}

/// The result of a change, without the ids of what it has started.
#[must_use]
pub fn done(change: &Change, subject: &Subject) -> Done {
    let [_, past] = verbs(change, subject);
    Done {
        done: format!("{past} {}.", object(change, subject)),
        ..Done::default()
    }
}

pub(super) fn preview(order: &Order, plan: &Plan, to: &Connection<'_>) -> Planned {
    let mut parts = Vec::new();
    for (change, part) in order.changes.iter().zip(&plan.parts) {
        let mut planned = of_part(change, part, to);
        planned.preview.expect.clone_from(&plan.basis);
        parts.push(planned);
    }
    Planned::of_order(parts)
}

fn of_part(change: &Change, part: &Part, to: &Connection<'_>) -> Planned {
    let [verb, _] = verbs(change, &part.subject);
    let mut planned = Planned::default();
    planned.preview.title = format!("{verb} {}?", object(change, &part.subject));
    planned.preview.button = verb.to_string();
    planned.preview.effects = sentences(change, part);
    let hints = part.hints.iter().take(2 * NAMED);
    planned.hints = hints.map(|hint| start(hint, 1000).to_string()).collect();
    match &part.effect {
        Effect::Define { next_runs, .. } => {
            planned.only_adds = part.subject.is_new;
            let times = next_runs.iter().take(NAMED);
            planned.next_runs = times.map(|time| start(time, 100).to_string()).collect();
            if let Some(job) = change.definition() {
                fit::rehearse(&mut planned.preview, to.scheduler(), vec!["FILE".into()]);
                planned.preview.ask_for_room(RoomQuestion::Run {
                    framework_id: to.framework().id.to_string(),
                    job: job.clone(),
                });
            }
        }
        Effect::Submit(work) => {
            planned.only_adds = true;
            warn_of_few_agents(&mut planned, change.name(), work, to);
        }
        Effect::Run { .. }
        | Effect::Queue(QueueChange::Repeat { .. } | QueueChange::Retry { .. }) => {
            planned.only_adds = true;
        }
        Effect::Kill { runs } => planned.preview.ends = *runs,
        Effect::Delete { .. } => planned.preview.typed = Some(change.name().to_string()),
        Effect::Queue(QueueChange::Cancel { running, .. }) => {
            // The form's other button is named "Cancel".
            planned.preview.button = String::from("Cancel the submission");
            planned.preview.ends = *running as usize;
        }
        Effect::SetDisabled { .. } | Effect::Release {} | Effect::Queue(_) => {}
    }
    planned
}

fn sentences(change: &Change, part: &Part) -> Vec<String> {
    let mut all = Vec::new();
    match &part.effect {
        Effect::Define {
            settings,
            next_runs,
            cancelled_runs,
        } => {
            if !part.subject.is_new {
                all.push(REPLACES.to_string());
            }
            all.extend(in_words(settings));
            all.extend(change.definition().map(|job| trigger(job, next_runs)));
            all.extend(cancels(*cancelled_runs));
        }
        Effect::SetDisabled {
            disabled: true,
            cancelled_runs,
        } => {
            all.push("No new run starts until it is enabled.".into());
            all.extend(cancels(*cancelled_runs));
        }
        Effect::SetDisabled { .. } => all.push("It runs again at its scheduled times.".into()),
        Effect::Run { children } => {
            all.push("It runs once, now. Its schedule is unchanged.".into());
            if !children.is_empty() {
                let children = children[..children.len().min(CHILDREN_MAX)].join(", ");
                let children = start(&children, 2000);
                all.push(format!("The result can trigger its children: {children}."));
            }
        }
        Effect::Kill { runs } => all.push(format!(
            "Kills {} without retrying. Later runs start as usual.",
            counted(*runs, "active run")
        )),
        Effect::Release {} => all.push(
            "Starts the runs that were due before the restore. They may have run before.".into(),
        ),
        Effect::Delete { runs } => {
            all.push("Its definition and its history are removed.".into());
            if *runs > 0 {
                all.push(format!("Kills {}.", counted(*runs, "active run")));
            }
        }
        Effect::Submit(Work { members, hosts, .. }) => {
            let members = counted(*members, "member");
            all.push(match hosts {
                1 => format!("Adds {members} to the queue."),
                _ => format!("Adds {members} on {hosts} hosts to the queue."),
            });
        }
        Effect::Queue(QueueChange::Repeat { id }) => {
            all.push(format!("Submission {id} has its key, so nothing is added."));
        }
        Effect::Queue(QueueChange::Cancel {
            running, waiting, ..
        }) => {
            if *running > 0 {
                all.push(format!("Kills {}.", counted(*running, "running member")));
            }
            if *waiting > 0 {
                let members = counted(*waiting, "waiting member");
                all.push(format!("Does not start {members}."));
            }
            if all.is_empty() {
                all.push("It has finished, so nothing changes.".into());
            }
        }
        Effect::Queue(QueueChange::Retry {
            failed, cancelled, ..
        }) => {
            let members = counted(
                failed.saturating_add(*cancelled),
                "failed or cancelled member",
            );
            all.push(format!("Queues {members} again."));
        }
        // A new submission has its own effect, and no order deletes one.
        Effect::Queue(QueueChange::Submit { .. } | QueueChange::Forget { .. }) => {}
        Effect::Queue(QueueChange::Release { members, .. }) => all.push(format!(
            "Starts {}, which may have run since the backup.",
            counted(*members, "held member")
        )),
    }
    all
}

fn cancels(runs: usize) -> Option<String> {
    (runs > 0).then(|| format!("Cancels {}.", counted(runs, "waiting run")))
}

/// Says when the job with this definition runs.
fn trigger(job: &Value, next_runs: &[String]) -> String {
    let has_schedule = job["schedule"]
        .as_str()
        .is_some_and(|text| !text.is_empty());
    let parents = job["parents"].as_array().into_iter().flatten();
    let parents: Vec<&str> = parents.filter_map(Value::as_str).collect();
    match next_runs.first() {
        _ if job["disabled"] == true => "It is disabled, and does not run.".into(),
        Some(first) => format!("Its next run is at {}.", start(first, 100)),
        None if has_schedule => "Its schedule has no later scheduled time.".into(),
        None if !parents.is_empty() => format!("It runs after {}.", parents.join(", ")),
        None if job["manual"] == true => "It runs only on request.".into(),
        None => "It has neither a schedule nor parents: it runs once, now.".into(),
    }
}

/// Warns if too few agents could run a task even if they were empty. The queue asks the master
/// only when the submission is first, which can be days after a mistyped amount.
fn warn_of_few_agents(planned: &mut Planned, name: &str, work: &Work, to: &Connection<'_>) {
    let milli = |amount: f64| (amount * 1e3).round() as i64;
    let [cpus, mem, gpus] = [work.cpus, work.mem, work.gpus.into()].map(milli);
    let agents = to.cluster().agents().values();
    let large = agents.filter(|agent| {
        let total = &agent.total;
        agent.state != AgentState::Gone
            && total.cpus >= cpus
            && total.mem >= mem
            && total.gpus >= gpus
    });
    let large = large.count();
    // An agent can lend more than its total.
    if large < work.hosts as usize && !work.is_revocable {
        planned.preview.fits = Some(false);
        planned.hints.push(format!(
            "{name}: it needs {} with that many CPUs, GPUs and memory, and the cluster has \
             {large}. It waits until more join.",
            counted(work.hosts, "agent")
        ));
    }
}
