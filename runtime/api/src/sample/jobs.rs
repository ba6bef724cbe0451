//! A made-up job scheduler with the jobs `export`, `poll` and `report`.

use super::{NOW, answer, ok, ordered, queue, refused};
use crate::change::words::jobs::{self as words, Effect, Part, Subject, Work};
use crate::change::{Change, Done, Noun};
use crate::schedulers::jobs::{JobPage, ListJobs, ShowJob};
use crate::schedulers::protocol::{Order, Outcome, Plan};
use crate::schedulers::{
    Attempt, Calendar, CalendarRow, Call, Graph, HeldWork, Job, JobDetail, Reply, Run, Totals,
    Waiting,
};
use crate::schedulers::{calendar::ShowCalendar, graph::ShowGraph};
use crate::time::{DAY, HOUR, MINUTE, Moment};
use serde_json::json;

const NAMES: [&str; 3] = ["export", "poll", "report"];
const NEXT_RUN: &str = "2026-12-18T02:30:00.000+01:00";
const BASIS: &str = "00000000000010b5";

pub(super) fn reply(call: &Call) -> Option<Reply> {
    if let Some(order) = ordered(call) {
        let is_own = order.noun() == Noun::Jobs;
        return is_own.then(|| change(&order, call.applies()).unwrap_or_else(|refusal| refusal));
    }
    answer(call, |asked: ListJobs| Some(list(&asked)))
        .or_else(|| answer(call, |asked: ShowJob| job(&asked.name)))
        .or_else(|| answer(call, |_: ShowCalendar| Some(calendar())))
        .or_else(|| answer(call, |asked: ShowGraph| Some(graph(&asked.job))))
        .or_else(|| queue::reply(call))
}

fn list(asked: &ListJobs) -> JobPage {
    let mut jobs: Vec<Job> = NAMES.into_iter().filter_map(job).map(|it| it.row).collect();
    jobs.retain(|job| {
        let has_status = asked.status.is_empty() || asked.status.contains(&job.status);
        has_status && job.name.contains(&asked.name)
    });
    JobPage {
        total: jobs.len(),
        counts: [("success".into(), 2), ("failure".into(), 1)].into(),
        held: HeldWork::default(),
        jobs,
    }
}

fn calendar() -> Calendar {
    let row = |name: &str| CalendarRow {
        name: name.into(),
        due: (1..12).map(|hours| Moment(NOW.0 + hours * HOUR)).collect(),
        results: vec![result(name)],
        ..CalendarRow::default()
    };
    Calendar {
        jobs: NAMES.map(row).into(),
        ..Calendar::default()
    }
}

fn graph(first: &str) -> Graph {
    let row = |name: &str| job(name).unwrap_or_default().row;
    Graph::of(&[("export", "report")].into(), first, row)
}

fn result(name: &str) -> Run {
    let (outcome, exit) = match name {
        "report" => ("failed", 3),
        _ => ("succeeded", 0),
    };
    let attempt = Attempt {
        task_id: format!("ct:1:0:{name}:"),
        hostname: "agent-0004".into(),
        seconds: Some(12.5),
        ending: Some(outcome.into()),
        exit: Some(exit),
        ..Attempt::default()
    };
    Run {
        id: json!(7),
        due: Moment(NOW.0 - HOUR),
        status: outcome.into(),
        attempts: vec![attempt],
        ..Run::default()
    }
}

fn job(name: &str) -> Option<JobDetail> {
    let mut job = JobDetail {
        row: Job {
            name: name.into(),
            status: "success".into(),
            state: "idle".into(),
            last_run: Some(result(name)),
            totals: Totals {
                succeeded: 40,
                failed: 2,
                ..Totals::default()
            },
            ..Job::default()
        },
        history: vec![result(name)],
        definition: json!({ "name": name, "command": "./work", "cpus": 2.0 }),
        ..JobDetail::default()
    };
    match name {
        "export" => {
            job.row.schedule = "30 2 * * *".into();
            job.row.zone = "Europe/Berlin".into();
            job.row.next_run = Some(NEXT_RUN.into());
            job.next_runs = vec![NEXT_RUN.into(), Moment(NOW.0 + 2 * DAY).to_string()];
            job.children = vec!["report".into()];
        }
        "report" => {
            job.row.status = "failure".into();
            job.row.parents = vec!["export".into()];
        }
        "poll" => {
            job.row.state = "queued".into();
            job.row.waiting = vec![Waiting {
                reason: "offer".into(),
                text: "No agent has 2 CPUs free: 24 of 24 have too few.".into(),
            }];
            job.runs = vec![Run {
                id: json!(8),
                due: Moment(NOW.0 - MINUTE),
                status: "queued".into(),
                ..Run::default()
            }];
        }
        _ => return None,
    }
    Some(job)
}

fn change(order: &Order, applies: bool) -> Result<Reply, Reply> {
    let parts: Vec<Part> = order.changes.iter().map(part).collect::<Result<_, _>>()?;
    let mut results = Vec::new();
    for (change, part) in order.changes.iter().zip(&parts) {
        let mut done = words::done(change, &part.subject);
        match part.effect {
            Effect::Run { .. } => done.run = json!(7),
            Effect::Submit(_) => done.submission = Some(3),
            _ => {}
        }
        results.push(done);
    }
    let basis = BASIS.to_string();
    let plan = Plan::Jobs(Box::new(words::Plan { basis, parts }));
    if !applies {
        return Ok(ok(&plan));
    }
    if order.basis.as_ref().is_some_and(|basis| basis != BASIS) {
        return Ok(ok(&Outcome::Unconfirmed(plan)));
    }
    let done = Done::of_order(results);
    Ok(ok(&Outcome::Applied(Box::new(done))))
}

fn part(change: &Change) -> Result<Part, Reply> {
    let name = change.name();
    let mut subject = Subject {
        name: name.into(),
        ..Subject::default()
    };
    let effect = match (change, job(name)) {
        (Change::PutJob { definition }, _) if definition["schedule"] == "never" => {
            return Err(refused(400, "never is not a schedule"));
        }
        (Change::PutJob { definition }, current) => {
            subject.is_new = current.is_none();
            let next_run = definition["schedule"].as_str().map(|_| NEXT_RUN.into());
            Effect::Define {
                settings: Vec::new(),
                next_runs: Vec::from_iter(next_run),
                cancelled_runs: 0,
            }
        }
        (Change::Submit { .. }, _) => Effect::Submit(Work {
            members: 1,
            hosts: 1,
            ..Work::default()
        }),
        (Change::CancelSubmission { .. } | Change::RetrySubmission { .. }, _) => {
            return queue::part(change);
        }
        (_, None) => return Err(refused(404, &crate::schedulers::jobs::unknown(name))),
        (Change::RunJob { .. }, Some(job)) => Effect::Run {
            children: job.children,
        },
        (Change::Abort { .. }, Some(job)) => Effect::Kill {
            runs: job.runs.len(),
        },
        (Change::DeleteJob { .. }, Some(job)) => Effect::Delete {
            runs: job.runs.len(),
        },
        (Change::Disable { .. } | Change::Enable { .. }, Some(_)) => Effect::SetDisabled {
            disabled: matches!(change, Change::Disable { .. }),
            cancelled_runs: 0,
        },
        (_, Some(_)) => return Err(refused(409, "It is not held")),
    };
    Ok(Part {
        subject,
        effect,
        hints: Vec::new(),
    })
}
