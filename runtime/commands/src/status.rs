//! `tepui status`: the cluster's problems, leader and resource usage.

use crate::attention;
use crate::changes::{CLEAR, Changes};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::short;
use crate::leader::{self, State};
use crate::list::span;
use crate::session::Session;
use crate::show::write_json;
use crate::text::{Tone, age, clock, command, counted, first_line, percent, plain, toned, width};
use clap::Args;
use serde_json::{Map, Value, json};
use std::time::Duration;
use tepui_api::model::{AgentState, TaskState};
use tepui_api::problems::{BACKUP_PROBLEM, Fault, NO_LEADER, Severity, meanings, merge};
use tepui_api::schedulers::{
    CERTIFICATE_PROBLEM, DATA_CONFLICT, DATA_UNAVAILABLE, NETWORK_PROBLEM, ROUTE_NOT_SERVED,
};
use tepui_api::time::Moment;
use tepui_api::view::Overview;

/// How long `tepui status` waits for a scheduler's list of apps or jobs.
const SCHEDULER_TIMEOUT: Duration = Duration::from_secs(2);

/// Flags of `tepui status`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    /// Refresh the status whenever something changes.
    #[arg(short, long)]
    watch: bool,
    /// Stop watching after this time and exit with code 124.
    #[arg(long, value_name = "TIME", value_parser = span, requires = "watch")]
    timeout: Option<Duration>,
    #[command(flatten)]
    pub to: To,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let state = leader::overview(session)?;
    let at = show(session, &state, flags.json)?;
    if !flags.watch {
        return state.absence.map_or(Ok(()), |absence| Err(absence.failure));
    }
    let mut changes = Changes::new(session, flags.timeout);
    changes.at = Some(at);
    loop {
        session.around.out.flush()?;
        changes.wait(session)?;
        match leader::overview(session) {
            Ok(state) => {
                if session.around.screen.is_some() && !flags.json {
                    write!(session.around.out, "{CLEAR}")?;
                }
                changes.at = Some(show(session, &state, flags.json)?);
            }
            Err(failure) => changes.excuse(session, failure)?,
        }
    }
}

/// Prints an overview of the cluster. Returns the position in the cluster's history that the
/// overview reflects.
fn show(session: &mut Session<'_, '_>, state: &State, is_json: bool) -> Result<String, Failure> {
    let mut view = state.view.clone();
    let coverage = attention::complete(session, &mut view, SCHEDULER_TIMEOUT)?;
    let unchecked = Vec::from_iter(coverage.unchecked(true));
    merge(&mut view.faults);
    if is_json {
        // Start from the raw JSON, since a newer master may send more fields.
        let mut json: Map<String, Value> = session.parsed(&state.body)?;
        json.insert("faults".into(), json!(view.faults));
        json.insert("notes".into(), json!(view.notes));
        if !unchecked.is_empty() {
            json.insert("unchecked".into(), json!(unchecked));
        }
        write_json(session, Value::Object(json).to_string().as_bytes())?;
    } else {
        write_overview(session, &view, unchecked.len())?;
    }
    Ok(state.view.at.to_string())
}

fn write_overview(
    session: &mut Session<'_, '_>,
    view: &Overview,
    unchecked: usize,
) -> Result<(), Failure> {
    let now = session.now();
    let name = match &*view.cluster {
        "" => session
            .target
            .name
            .clone()
            .unwrap_or_else(|| session.target.masters.clone()),
        name => short(name),
    };
    let has_leader = view.masters.leader.is_some();
    let agents = agents(view);
    if !has_leader && agents == 0 {
        // Print nothing: the command exits with an error that already explains that there is no
        // leader.
        return Ok(());
    }
    let name = toned(&name, Tone::Strong, session.around.has_colour).into_owned();
    session.say(format_args!("{name}  {}", masters(view, now)))?;
    if agents == 0 {
        let masters = &session.target.masters;
        let masters = format!("--master={masters}");
        let start = command(&["agent", &masters, "--work_dir=/var/lib/tepui"]);
        session.say(format_args!("There are no agents yet. Start one: {start}"))?;
    } else {
        session.say(format_args!("{}", load(view)))?;
        if has_leader
            && let Some(line) = crate::show::queue::status_line(session, SCHEDULER_TIMEOUT)
        {
            session.say(format_args!("{line}"))?;
        }
    }
    // Omit the missing leader here, since the command then fails with a more detailed message.
    let others = view.faults.iter().filter(|fault| fault.id != NO_LEADER);
    let sign = |fault: &Fault| match fault.severity {
        Severity::Critical => ("x", Tone::Bad),
        Severity::Warning => ("!", Tone::Warning),
    };
    let mut found: Vec<_> = others.map(|fault| (sign(fault), fault)).collect();
    let conditions = meanings().count();
    if unchecked > 0 {
        let text =
            format!("Not all was checked: {unchecked} of {conditions} conditions are unknown.");
        session.say(format_args!(
            "{}",
            toned(&text, Tone::Warning, session.around.has_colour)
        ))?;
    } else if found.is_empty() && agents > 0 && has_leader {
        let verdict = if view.notes.is_empty() {
            "All is well"
        } else {
            "No problems"
        };
        session.say(format_args!(
            "{verdict}: {conditions} conditions were checked."
        ))?;
    }
    found.extend(view.notes.iter().map(|note| (("i", Tone::Warning), note)));
    faults(session, &found, now)
}

/// How many agents belong to the cluster.
fn agents(view: &Overview) -> usize {
    let agents = view
        .agents
        .iter()
        .filter(|(state, _)| **state != AgentState::Gone);
    agents.map(|(_, count)| *count as usize).sum()
}

pub fn masters(view: &Overview, now: Moment) -> String {
    let masters = &view.masters;
    let leader = match &masters.leader {
        Some(leader) => format!("master {leader} leads"),
        None => "no leader".to_string(),
    };
    // A master that has just started has no election time to report yet.
    let since = match masters.since {
        Moment(0) => return leader,
        since => clock(since, now),
    };
    let answering = masters.answering;
    let voting = masters.voting;
    let verb = if answering == 1 { "answers" } else { "answer" };
    format!("{leader} since {since} UTC, {answering} of {voting} {verb}")
}

pub fn load(view: &Overview) -> String {
    let resources = &view.resources;
    let share = |part: i64, total: i64| percent(part as f64, total as f64);
    let cpus = |part: i64| share(part, resources.total.cpus);
    let live = view
        .tasks
        .iter()
        .filter(|(state, _)| state.is_live())
        .map(|(_, count)| *count as usize)
        .sum();
    let mut text = format!(
        "CPUs {} used, {} stranded; memory {} used; {} on {}",
        cpus(resources.used.cpus),
        cpus(resources.stranded.cpus),
        share(resources.used.mem, resources.total.mem),
        counted(live, "tasks"),
        counted(agents(view), "agents"),
    );
    if !resources.held.is_zero() {
        let held = crate::text::resources(&resources.held);
        text += &format!("; {held} held for waiting work");
    }
    if let Some(staging) = view.tasks.get(&TaskState::Staging) {
        text += &format!("; {staging} staging");
    }
    text
}

/// The maximum length of a problem's text. Monitoring tools read only a few thousand bytes.
const SENTENCE_MAX: usize = 300;

/// The conditions whose text ends with the fix, which must not be cut off.
const ENDS_WITH_FIX: [&str; 6] = [
    DATA_UNAVAILABLE,
    DATA_CONFLICT,
    BACKUP_PROBLEM,
    NETWORK_PROBLEM,
    ROUTE_NOT_SERVED,
    CERTIFICATE_PROBLEM,
];

/// The maximum length of the text of those conditions.
const LONG_SENTENCE_MAX: usize = 1_000;

fn text_max(fault: &Fault) -> usize {
    match ENDS_WITH_FIX.contains(&&*fault.id) {
        true => LONG_SENTENCE_MAX,
        false => SENTENCE_MAX,
    }
}

/// When the problem started, if known.
fn since(fault: &Fault) -> Option<Moment> {
    fault.since.filter(|since| since.0 > 0)
}

/// A fault as one sentence, with the time.
pub fn sentence(fault: &Fault, now: Moment) -> String {
    let text = plain(&first_line(&fault.text, text_max(fault))).into_owned();
    match since(fault) {
        Some(since) => format!("{text} (for {})", age(now.since(since))),
        None => text,
    }
}

/// Prints each problem with the command that shows details: on the same line if it fits, or else
/// below.
fn faults(
    session: &mut Session<'_, '_>,
    faults: &[((&str, Tone), &Fault)],
    now: Moment,
) -> Result<(), Failure> {
    let columns = session
        .around
        .screen
        .map_or(usize::MAX, |screen| screen.columns);
    let lines: Vec<_> = faults
        .iter()
        .map(|(sign, fault)| {
            let since = since(fault)
                .map(|since| age(now.since(since)))
                .unwrap_or_default();
            (
                *sign,
                since,
                plain(&first_line(&fault.text, text_max(fault))).into_owned(),
                command(&fault.command),
            )
        })
        .collect();
    let widest = lines
        .iter()
        .map(|(_, _, text, _)| width(text))
        .max()
        .unwrap_or(0);
    let commands = lines
        .iter()
        .map(|(_, _, _, command)| width(command))
        .max()
        .unwrap_or(0);
    // The margin covers the symbol, the time and the spaces between them.
    let is_beside = widest <= SENTENCE_MAX && widest + commands + 10 <= columns;
    let has_colour = session.around.has_colour;
    for ((sign, tone), since, text, command) in &lines {
        let sign = toned(sign, *tone, has_colour);
        let command = toned(command, Tone::Quiet, has_colour);
        if is_beside {
            let gap = widest - width(text);
            session.say(format_args!(
                "{sign} {since:>3}  {text}{:gap$}   {command}",
                ""
            ))?;
        } else {
            session.say(format_args!("{sign} {since:>3}  {text}"))?;
            session.say(format_args!("       {command}"))?;
        }
    }
    Ok(())
}
