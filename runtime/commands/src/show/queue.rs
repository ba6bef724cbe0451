//! What the queue reports: its list, one submission, and its parts of `why`, `logs` and `status`.

use super::schedulers::{self, Scheduler, joined, state};
use super::{Facts, write_json};
use crate::attention;
use crate::failure::Failure;
use crate::find::nothing;
use crate::list::Shown;
use crate::session::{Session, encoded};
use crate::table::{Cell, Head, Table};
use crate::text::{self, clock, count, day_clock, json_line};
use clap::Args;
use std::fmt::Display;
use std::time::Duration;
use tepui_api::schedulers::queue::{
    Address, Member, Queue, Submission, SubmissionDetail, UNFINISHED,
};
use tepui_api::time::Moment;

/// How many submissions are fetched in one request.
const PAGE: usize = 1000;

/// A list ends after this many rows, even if the scheduler reports more.
const ROWS_MAX: usize = 1_000_000;

/// How many finished submissions the default list has, and how many members a detail view.
const SHOWN: usize = 10;

/// How long an error waits for the queue, only to give better advice.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(2);

/// Flags that select submissions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct ListFlags {
    /// List all finished submissions that are kept, not only the last ten.
    #[arg(long)]
    all: bool,
    /// Only list submissions in this state.
    #[arg(long, value_parser = ["waiting", "running", "succeeded", "failed", "cancelled"])]
    state: Option<String>,
    /// Only list the submissions of this user.
    #[arg(long, value_name = "NAME")]
    submitter: Option<String>,
    /// List what each user has used, which decides the order, instead of the submissions.
    #[arg(long, conflicts_with_all = ["all", "state", "submitter"])]
    usage: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
}

/// Formats a subcommand of `tepui queue` for one submission.
pub fn command(of: &Scheduler, verb: &str, id: impl Display) -> String {
    let id = id.to_string();
    let flag = of.framework.iter().flat_map(|own| ["--framework", own]);
    text::command(&Vec::from_iter(
        ["queue", verb, &id].into_iter().chain(flag),
    ))
}

fn table(session: &Session<'_, '_>, titles: &[&'static str], numbers: &[&str]) -> Table {
    let heads = titles.iter().map(|&title| Head {
        title,
        is_number: numbers.contains(&title),
    });
    let screen = session.around.screen.map(|screen| screen.columns);
    Table::new(heads.collect(), screen, session.around.has_colour)
}

fn write_lines(
    session: &mut Session<'_, '_>,
    all: &[impl serde::Serialize],
) -> Result<(), Failure> {
    for item in all {
        let json = serde_json::to_string(item).unwrap_or_default();
        session.say(format_args!("{}", json_line(&json)))?;
    }
    Ok(())
}

pub fn list(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    flags: &ListFlags,
) -> Result<(), Failure> {
    let keys = ["id", "name"];
    flags
        .shown
        .list(session, flags.json, &keys, &mut |session, json| {
            print_list(session, of, flags, json)
        })
}

fn print_list(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    flags: &ListFlags,
    is_json: bool,
) -> Result<(), Failure> {
    if flags.usage {
        return list_usage(session, of, is_json);
    }
    let titles = ["ID", "NAME", "USER", "STATE", "MEMBERS", "SUBMITTED", "WHY"];
    let mut table = table(session, &titles, &["ID"]);
    table.keep_reasons();
    let status = flags.state.as_deref().unwrap_or_default();
    let submitter = encoded(flags.submitter.as_deref().unwrap_or_default());
    let path = format!("queue?status={status}&submitter={submitter}&{}", of.query());
    for offset in (0..ROWS_MAX).step_by(PAGE) {
        let Queue { mut rows, .. } =
            session.view(&format!("{path}&limit={PAGE}&offset={offset}"))?;
        if rows.total == 0 {
            session.hint(format_args!("There are no such submissions."));
        }
        // The unfinished submissions come first.
        let mut wanted = rows.total;
        if !flags.all && flags.state.is_none() {
            let unfinished = rows.count("waiting") + rows.count("running");
            wanted = wanted.min(unfinished as usize + SHOWN);
        }
        rows.items.truncate(wanted.saturating_sub(offset));
        if is_json {
            write_lines(session, &rows.items)?;
        } else if !rows.items.is_empty() {
            let now = session.now();
            let cells = rows.items.iter().map(|one| row(one, now));
            table.write(session.around.out, cells.collect())?;
        }
        if rows.next.is_none_or(|next| next >= wanted) {
            if wanted < rows.total {
                let more = rows.total - wanted;
                session.hint(format_args!(
                    "And {more} more that have finished: add --all."
                ));
            }
            break;
        }
    }
    Ok(())
}

fn row(one: &Submission, now: Moment) -> Vec<Cell> {
    vec![
        one.id.to_string().into(),
        one.name.clone().into(),
        one.submitter.clone().into(),
        state(&one.status),
        one.members().into(),
        clock(one.submitted, now).into(),
        one.obstacle(now).unwrap_or_default().into(),
    ]
}

fn list_usage(session: &mut Session<'_, '_>, of: &Scheduler, is_json: bool) -> Result<(), Failure> {
    let Queue { users, .. } = session.view(&format!("queue?limit=1&{}", of.query()))?;
    if is_json {
        return write_lines(session, &users);
    }
    let titles = ["USER", "CPU HOURS", "CPUS NOW", "UNFINISHED"];
    let rows = users.iter().map(|user| -> Vec<Cell> {
        vec![
            user.name.clone().into(),
            user.cpu_hours().into(),
            user.running_cpus.to_string().into(),
            user.submissions.to_string().into(),
        ]
    });
    let mut table = table(session, &titles, &titles[1..]);
    Ok(table.write(session.around.out, rows.collect())?)
}

pub fn show(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    address: Address,
    is_json: bool,
) -> Result<(), Failure> {
    let body = session.get(&of.path("queue", &address.to_string()))?;
    if is_json {
        return write_json(session, &body);
    }
    let view: SubmissionDetail = session.parsed(&body)?;
    let one = &view.row;
    let now = session.now();
    let time = |at: Option<Moment>| at.map(|at| day_clock(at, now)).unwrap_or_default();
    let mut facts = Facts::new(session.shown(&format!("{}  {}  {}", one.id, one.name, one.status)));
    facts.add("waits", one.obstacle(now).unwrap_or_default());
    for (name, text) in view.settings() {
        facts.add(name, text);
    }
    let submitted = time(Some(one.submitted));
    facts.add("submitted", format!("{submitted} by {}", one.submitter));
    facts.add("started", time(one.started));
    facts.add("finished", time(one.finished));
    if one.is_array {
        facts.add("members", one.counts.text());
        facts.add("failed", view.failed());
    }
    let mut members = Vec::from_iter(view.members.iter().filter(|one| one.task_id.is_some()));
    members.sort_by_key(|member| (member.status != "failed", member.status != "running"));
    members.truncate(SHOWN);
    let lines = members.iter().map(|member| describe(one, member));
    facts.add("attempts", lines.collect::<Vec<_>>().join("\n"));
    if let Some(member) = members.first() {
        let name = format!("q{}", address_of(one, member));
        facts.add("output", text::command(&["logs", &name]));
    }
    facts.write(session)
}

fn address_of(submission: &Submission, member: &Member) -> Address {
    Address {
        id: submission.id,
        index: submission.is_array.then_some(member.index),
    }
}

fn describe(submission: &Submission, member: &Member) -> String {
    let head = if submission.is_array {
        format!("{} {}", address_of(submission, member), member.status)
    } else {
        // The ID alone would read as a count: "6 failed".
        member.status.clone()
    };
    let hosts = member.hostnames.join(" ");
    joined(&[&head, &hosts, &member.took(), &member.note()])
}

/// Finds the submission `name` in any scheduler. Sends no request if `name` cannot be one.
fn find(session: &mut Session<'_, '_>, name: &str) -> Option<(Address, SubmissionDetail)> {
    let address = Address::parse(name)?;
    Some((address, schedulers::find(session, "queue", name)?))
}

/// The sentences of `tepui why`. `None` if `name` is neither a submission nor a member.
pub fn why(session: &mut Session<'_, '_>, name: &str) -> Option<Vec<String>> {
    let (address, view) = find(session, name)?;
    let one = &view.row;
    let counts = if one.is_array {
        one.counts.text()
    } else {
        one.status.clone()
    };
    let mut sentences = vec![format!("Submission {} ({}): {counts}.", one.id, one.name)];
    if one.status == "waiting" {
        sentences.extend(attention::of_agents(session));
    }
    sentences.extend(one.obstacle(session.now()));
    // The master does not know the time limits, so its advice would contradict an expected start.
    if one.why.is_some() && one.expected_start.is_none() {
        attention::add_claim(session, &format!("submission {}", one.id), &mut sentences);
    }
    let is_notable = |member: &&Member| address.index.is_some() || !member.note().is_empty();
    if let Some(member) = view.members.iter().find(is_notable) {
        let subject = if one.is_array {
            "Member"
        } else {
            "Latest attempt:"
        };
        sentences.push(format!("{subject} {}.", describe(one, member)));
    }
    Some(sentences)
}

/// The id of the latest task of the submission or member `name`. `None` if there is no such thing.
///
/// # Errors
/// If the member has never started, or `name` is a whole array.
pub fn task_of(session: &mut Session<'_, '_>, name: &str) -> Result<Option<String>, Failure> {
    let Some((address, view)) = find(session, name) else {
        return Ok(None);
    };
    let member = view.members.into_iter().next().unwrap_or_default();
    if view.row.is_array && address.index.is_none() {
        let id = address.id;
        let text = format!("submission {id} is an array: name one member, as in q{id}.INDEX");
        return Err(Failure::missing(text));
    }
    let text = format!("{address} has not started: see `tepui why q{address}`");
    member.task_id.map(Some).ok_or(Failure::missing(text))
}

/// The error for a `name` that matches no task, if it is that of a waiting submission, or is
/// spelled like `q7` or `q7.2`. A number alone may be meant as a task's id.
pub fn unknown(session: &mut Session<'_, '_>, name: &str) -> Option<Failure> {
    let Some(address) = Address::parse(name).filter(|_| name.starts_with('q')) else {
        let mut all = unfinished(session, ADVICE_TIMEOUT)?.rows.items.into_iter();
        let id = all
            .find(|one| one.name == name && one.started.is_none())?
            .id;
        let text = format!("submission {id} has not started: see `tepui why q{id}`");
        return Some(Failure::missing(text));
    };
    let (thing, list) = match address.index {
        Some(_) => ("member", format!("queue show {}", address.id)),
        None => ("submission", "queue".to_string()),
    };
    Some(nothing(thing, &list, &address.to_string()))
}

/// The first page of the default scheduler's unfinished submissions, if it responds in time.
fn unfinished(session: &mut Session<'_, '_>, timeout: Duration) -> Option<Queue> {
    let usual = std::mem::replace(&mut session.timeout, timeout);
    let read = session.view(&format!("queue?status={UNFINISHED}&limit={PAGE}"));
    session.timeout = usual;
    read.ok()
}

/// The line of `tepui status` about the default scheduler's queue. `None` if no submission is
/// unfinished, or the scheduler does not respond within `timeout`.
pub fn status_line(session: &mut Session<'_, '_>, timeout: Duration) -> Option<String> {
    let rows = unfinished(session, timeout)?.rows;
    let [running, waiting] = ["running", "waiting"].map(|state| rows.count(state));
    if running + waiting == 0 {
        return None;
    }
    Some(summary(running, waiting, &rows.items))
}

/// `running` and `waiting` count all submissions, and `listed` is their first page.
fn summary(running: u64, waiting: u64, listed: &[Submission]) -> String {
    let mut text = format!(
        "Queue: {} running, {} waiting",
        count(running),
        count(waiting)
    );
    // Otherwise "0 waiting" would hide the backlog of an array that has started.
    let started = listed.iter().filter(|one| one.status == "running");
    let backlog: usize = started.map(|one| one.counts.waiting as usize).sum();
    if backlog > 0 {
        let is_partial = (listed.len() as u64) < running + waiting;
        let bound = if is_partial { "at least " } else { "" };
        let members = text::counted(backlog, "waiting members");
        text += &format!("; running arrays have {bound}{members}");
    }
    if let Some(one) = listed.iter().find(|one| one.never_fits) {
        text += &format!("; submission {} can never fit", one.id);
    }
    text + ". See `tepui queue`."
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_api::schedulers::queue::Counts;

    #[test]
    fn the_status_counts_the_waiting_members_of_running_arrays() {
        let listed = [Submission {
            status: "running".into(),
            counts: Counts {
                running: 4,
                waiting: 996,
                ..Counts::default()
            },
            ..Submission::default()
        }];
        let whole = summary(1, 0, &listed);
        assert!(whole.contains("have 996 waiting members"), "{whole}");
        let partial = summary(2, 0, &listed);
        assert!(partial.contains("have at least 996"), "{partial}");
    }

    #[test]
    fn only_the_member_of_an_array_has_a_number() {
        let member = Member {
            index: 7,
            status: "failed".into(),
            ..Member::default()
        };
        let mut submission = Submission {
            id: 6,
            ..Submission::default()
        };
        assert_eq!(describe(&submission, &member), "failed");
        submission.is_array = true;
        assert_eq!(describe(&submission, &member), "6.7 failed");
    }
}
