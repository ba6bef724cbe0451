//! `tepui apps` and `tepui jobs`: what the schedulers of services and jobs report.

mod details;
mod reasons;

pub use reasons::why;

use super::{Facts, write_json};
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::list::Shown;
use crate::session::{Session, encoded};
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, command, cpus, day_clock, json_line, mib};
use clap::Args;
use details::{app_facts, job_facts};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tepui_api::error::ErrorCode;
use tepui_api::schedulers::{
    App, AppDetail, GroupDetail, Job, JobDetail, Rows, Run, TROUBLED_JOBS, instant,
};
use tepui_api::time::Moment;

/// How many rows of a scheduler's list of apps or jobs are fetched in one request.
const PAGE: usize = 1000;

/// A list ends after this many rows, even if the scheduler reports more.
const ROWS_MAX: usize = 1_000_000;

/// Flags that select a scheduler.
#[derive(Clone, Debug, Default, Args)]
pub struct Scheduler {
    /// The scheduler's framework name or ID, if the cluster has several schedulers.
    #[arg(long, value_name = "FRAMEWORK", help_heading = "Cluster")]
    pub framework: Option<String>,
    #[command(flatten)]
    pub to: To,
}

impl Scheduler {
    /// The query parameter that selects the scheduler.
    pub fn query(&self) -> String {
        let name = self.framework.as_deref().unwrap_or_default();
        format!("framework={}", encoded(name))
    }

    /// Formats a `tepui` command for one app or job of this scheduler.
    pub fn command(&self, verb: &str, name: &str) -> String {
        let flag = self.framework.iter().flat_map(|own| ["--framework", own]);
        command(&Vec::from_iter([verb, name].into_iter().chain(flag)))
    }

    /// The path of a group's view.
    pub fn group_path(&self, id: &str) -> String {
        format!("group?id={}&{}", encoded(id), self.query())
    }

    /// The path of one app or job.
    pub fn path(&self, list: &str, name: &str) -> String {
        format!("{list}/{}?{}", encoded(name), self.query())
    }
}

/// Flags of `tepui apps`.
#[derive(Clone, Debug, Default, Args)]
pub struct Apps {
    /// An app's ID, to show it in detail. Part of an ID lists the matching apps. For a group or a
    /// Compose project, its addresses and volumes follow.
    name: Option<String>,
    /// Only list apps in this state.
    #[arg(long, value_parser = ["running", "deploying", "waiting", "delayed", "degraded",
                                "suspended", "completed"])]
    state: Option<String>,
    /// Only list apps with these labels, such as team=shop or 'tier in (web,api)'.
    #[arg(short, long, value_name = "SELECTOR")]
    label: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    pub of: Scheduler,
}

/// Flags of `tepui jobs`.
#[derive(Clone, Debug, Default, Args)]
pub struct Jobs {
    /// A job's name, to show it in detail. Part of a name lists the matching jobs.
    name: Option<String>,
    /// Only list jobs whose last run failed or was missed.
    #[arg(long)]
    failed: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    pub of: Scheduler,
}

/// Which apps or jobs to show, and in which format.
struct Selection<'a> {
    list: &'static str,
    name: &'a str,
    /// Additional query parameters for the list request.
    filter: String,
    json: bool,
    of: &'a Scheduler,
}

pub fn apps(session: &mut Session<'_, '_>, flags: &Apps) -> Result<(), Failure> {
    let print = &mut |session: &mut Session<'_, '_>, json| print_apps(session, flags, json);
    flags
        .shown
        .list(session, flags.json, &["id", "app/id"], print)
}

/// Marathon's selectors have only `==`, but `tepui tasks --label` and other tools have `=`.
fn selector(text: &str) -> String {
    let is_plain = !["==", "!=", "\\"].iter().any(|mark| text.contains(mark));
    if is_plain {
        text.replace('=', "==")
    } else {
        text.to_owned()
    }
}

fn print_apps(session: &mut Session<'_, '_>, flags: &Apps, json: bool) -> Result<(), Failure> {
    let given = |flag: &Option<String>| encoded(flag.as_deref().unwrap_or_default());
    let asked = Selection {
        list: "apps",
        name: flags.name.as_deref().unwrap_or_default(),
        filter: format!(
            "status={}&label={}",
            given(&flags.state),
            given(&flags.label.as_deref().map(selector))
        ),
        json,
        of: &flags.of,
    };
    let titles = ["APP", "STATE", "SERVING", "CPUS", "MEMORY", "WHY"];
    let shown = show(session, &asked, (&titles, app_row), app_facts);
    if !json
        && !asked.name.is_empty()
        && let Ok(group) = session.view::<GroupDetail>(&flags.of.group_path(asked.name))
    {
        say_addresses(session, &group);
        for one in &group.named_volumes {
            let text = joined(&[&one.name, &one.state, &one.text()]);
            session.hint(format_args!("Volume {}.", session.shown(&text)));
        }
    }
    shown
}

/// Tells the user where the apps of a group are published.
pub fn say_addresses(session: &mut Session<'_, '_>, group: &GroupDetail) {
    for member in group.members.iter().filter(|one| !one.urls.is_empty()) {
        let text = format!("{} is at {}", member.app.id, member.urls.join(", "));
        session.hint(format_args!("{}", session.shown(&text)));
    }
}

pub fn jobs(session: &mut Session<'_, '_>, flags: &Jobs) -> Result<(), Failure> {
    let print = &mut |session: &mut Session<'_, '_>, json| print_jobs(session, flags, json);
    flags.shown.list(session, flags.json, &["name"], print)
}

fn print_jobs(session: &mut Session<'_, '_>, flags: &Jobs, json: bool) -> Result<(), Failure> {
    let asked = Selection {
        list: "jobs",
        name: flags.name.as_deref().unwrap_or_default(),
        filter: format!("status={}", if flags.failed { TROUBLED_JOBS } else { "" }),
        json,
        of: &flags.of,
    };
    let titles = ["JOB", "STATE", "RUNS", "NEXT", "LAST", "WHY"];
    show(session, &asked, (&titles, job_row), job_facts)
}

type Columns<'a, R> = (&'a [&'static str], fn(&R, Moment) -> Vec<Cell>);

fn show<R: Serialize + DeserializeOwned, D: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    asked: &Selection<'_>,
    (titles, row): Columns<'_, R>,
    facts: fn(&Session<'_, '_>, &D) -> Facts,
) -> Result<(), Failure> {
    let mut missing = None;
    if !asked.name.is_empty() {
        let path = asked.of.path(asked.list, asked.name);
        match session.get(&format!("{path}&changes=true")) {
            Ok(body) if asked.json => return write_json(session, &body),
            Ok(body) => {
                let mut facts = facts(session, &session.parsed(&body)?);
                if asked.list == "apps" {
                    super::usage::add(session, asked.of, asked.name, &mut facts);
                }
                return facts.write(session);
            }
            // A permission on the apps of a group does not cover the group's own id.
            Err(failure)
                if failure.code == code::MISSING
                    || failure.cause == Some(ErrorCode::PermissionDenied) =>
            {
                missing = Some(failure);
            }
            Err(failure) => return Err(failure),
        }
    }
    let heads = titles.iter().map(|&title| Head {
        title,
        is_number: ["CPUS", "MEMORY"].contains(&title),
    });
    let screen = session.around.screen.map(|screen| screen.columns);
    let mut table = Table::new(heads.collect(), screen, session.around.has_colour);
    table.keep_reasons();
    let name = encoded(asked.name);
    let scheduler = asked.of.query();
    let path = format!("{}?q={name}&{}&{scheduler}", asked.list, asked.filter);
    for offset in (0..ROWS_MAX).step_by(PAGE) {
        let page: Rows<R> = session.view(&format!("{path}&limit={PAGE}&offset={offset}"))?;
        if page.total == 0 {
            if missing.is_none() {
                session.hint(format_args!("There are no such {}.", asked.list));
            }
            name_others(session, asked, &page.scheduler.others);
            return missing.map_or(Ok(()), Err);
        }
        if asked.json {
            for item in &page.items {
                let json = serde_json::to_string(item).unwrap_or_default();
                session.say(format_args!("{}", json_line(&json)))?;
            }
        } else {
            let rows = page
                .items
                .iter()
                .map(|item| row(item, session.now()))
                .collect();
            table.write(session.around.out, rows)?;
        }
        if page.next.is_none() {
            name_others(session, asked, &page.scheduler.others);
            break;
        }
    }
    Ok(())
}

/// Tells the user that other schedulers have apps or jobs too.
fn name_others(session: &mut Session<'_, '_>, asked: &Selection<'_>, others: &[(String, String)]) {
    if asked.of.framework.is_none() && !asked.json {
        for (_, name) in others {
            let other = session.shown(&command(&[asked.list, "--framework", name]));
            session.hint(format_args!("There is another scheduler: `{other}`"));
        }
    }
}

/// Finds an app or job by name, trying the default scheduler first.
fn search<D: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    list: &str,
    name: &str,
) -> Result<D, Failure> {
    let mut of = Scheduler::default();
    let missing = match session.view(&of.path(list, name)) {
        Err(failure) if failure.code == code::MISSING => failure,
        result => return result,
    };
    let first = session.view::<Rows<IgnoredAny>>(&format!("{list}?limit=1"));
    let others = first.map(|first| first.scheduler.others);
    let found = others.unwrap_or_default().into_iter().find_map(|(id, _)| {
        of.framework = Some(id);
        session.view(&of.path(list, name)).ok()
    });
    found.ok_or(missing)
}

pub(super) fn find<D: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    list: &str,
    name: &str,
) -> Option<D> {
    search(session, list, name).ok()
}

/// Finds an app or a pod in any scheduler.
pub fn find_app(session: &mut Session<'_, '_>, id: &str) -> Result<AppDetail, Failure> {
    search(session, "apps", id)
}

/// Returns the id of one of this app's tasks.
pub fn task_of_app(session: &mut Session<'_, '_>, id: &str) -> Option<String> {
    let view: AppDetail = find(session, "apps", id)?;
    let running = view.instances.into_iter().next().map(|one| {
        // A pod instance is not a task itself, so use the task of its first container.
        let first = one.service.containers.into_iter().next();
        first.map_or(one.id, |container| container.task_id)
    });
    running.or(view.last_failure.map(|last| last.task_id))
}

/// Returns the task id of this job's latest attempt.
pub fn task_of_job(session: &mut Session<'_, '_>, name: &str) -> Option<String> {
    let view: JobDetail = find(session, "jobs", name)?;
    let mut runs = view.runs.into_iter().rev().chain(view.history);
    runs.find_map(|mut run| run.attempts.pop())
        .map(|last| last.task_id)
}

pub(super) fn state(word: &str) -> Cell {
    let tone = match word {
        "failed" | "delayed" => Tone::Bad,
        "waiting" | "degraded" | "missed" | "paused" => Tone::Warning,
        "deploying" | "queued" => Tone::Coming,
        "suspended" | "completed" | "sleeping" | "disabled" | "new" | "cancelled" => Tone::Quiet,
        _ => Tone::Plain,
    };
    Cell::new(word, tone)
}

/// Converts CPUs or MiB to thousandths, the master's unit.
fn milli(amount: f64) -> i64 {
    (amount.clamp(0.0, 1e12) * 1e3).round() as i64
}

fn app_row(app: &App, _: Moment) -> Vec<Cell> {
    vec![
        app.id.clone().into(),
        state(app.word()),
        app.serving().into(),
        cpus(milli(app.cpus)).into(),
        mib(milli(app.mem)).into(),
        app.note().unwrap_or_default().into(),
    ]
}

fn time(text: &str, now: Moment) -> String {
    instant(text).map_or_else(String::new, |at| day_clock(at, now))
}

fn job_row(job: &Job, now: Moment) -> Vec<Cell> {
    let next = if job.disabled {
        None
    } else {
        job.next_run.as_deref()
    };
    let last = job.last_run.as_ref();
    let why = job.obstacle().map(str::to_string).or(last.map(Run::note));
    vec![
        job.name.clone().into(),
        state(job.word()),
        job.trigger().into(),
        time(next.unwrap_or_default(), now).into(),
        last.map_or_else(String::new, |run| day_clock(run.due, now))
            .into(),
        why.unwrap_or_default().into(),
    ]
}

/// Joins the parts that are not empty.
pub(super) fn joined(parts: &[&str]) -> String {
    let parts = parts.iter().copied().filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join(", ")
}
