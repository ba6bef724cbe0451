//! The command `tepui sim replay`, which replays flight recordings.

use crate::copy::{self, Part};
use crate::decide::{Finding, Order};
use crate::incident::{Incident, Segment};
use crate::nodes::{Query, decide_any};
use crate::observe::Observed;
use crate::{overview, page, say, utc};
use clap::Args;
use std::path::PathBuf;
use std::process::ExitCode;
use tepui_core::allocator::Wanted;
use tepui_core::resources::Resources;
use tepui_core::resources::written;
use tepui_core::words::counted;
use tepui_explain::{Filter, Story};
use tepui_process::cli::Failure;
use tepui_scenario::units::parse_duration;

const EXIT_DIFFERENT: u8 = 1;
const EXIT_OTHER_BUILD: u8 = 3;

/// The most inputs that are kept for the HTML report.
const MESSAGES_MAX: usize = 50_000;

#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 all decisions are identical, 1 one differs, 2 bad flags or a \
                        damaged file, 3 another release must replay it."
)]
pub struct Flags {
    /// A file from `tepui sim gather`, or a node's directory of segments, or one segment.
    file: PathBuf,
    /// Write an HTML report with a timeline of the incident to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// With --html: the start time of the report, in any format of --at.
    #[arg(long, value_name = "TIME", requires = "html")]
    from: Option<String>,
    /// With --html: the end time of the report.
    #[arg(long, value_name = "TIME", requires = "html")]
    until: Option<String>,
    /// With --html: draw this app first, and list only its messages. May be repeated.
    #[arg(long, value_name = "ID", requires = "html")]
    app: Vec<String>,
    /// Show the state, and why frameworks wait, at a time: a timestamp such as
    /// 2026-03-01T02:30:00Z, an offset in the report such as 90s, or `end`.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// With --at: explain why a task with these resources waits, such as cpus=4,mem=8Gi.
    #[arg(long, value_name = "RESOURCES", requires = "at", value_parser = written::resources)]
    needs: Option<Resources>,
    /// With --at: list the tasks whose ids contain this text.
    #[arg(long, value_name = "TEXT", requires = "at")]
    task: Option<String>,
    /// With --at: save a snapshot of the cluster at that time, for `tepui rehearse --from`.
    #[arg(long, value_name = "COPY", requires = "at")]
    save: Option<PathBuf>,
    /// Only this node, such as master-2. May be repeated.
    #[arg(long, value_name = "NAME")]
    node: Vec<String>,
}

impl Flags {
    fn incident(&self) -> Result<Incident, String> {
        let mut incident = Incident::read(&self.file)?;
        let names: Vec<&str> = incident.nodes().map(|all| &*all[0].header.node).collect();
        if let Some(node) = self
            .node
            .iter()
            .find(|node| !names.contains(&node.as_str()))
        {
            return Err(format!(
                "--node: the recording has no {node}, but {}",
                names.join(", ")
            ));
        }
        let is_meant = |one: &Segment| self.node.is_empty() || self.node.contains(&one.header.node);
        incident
            .segments
            .iter_mut()
            .for_each(|one| one.has_state &= is_meant(one));
        Ok(incident)
    }

    fn query(&self, at: i64) -> Query {
        Query {
            at,
            wanted: self.needs.as_ref().map(Wanted::like),
            task: self.task.clone(),
            saves: self.save.is_some(),
        }
    }
}

/// Parses the time in a flag, if the flag is given.
fn moment(flag: &str, text: Option<&String>, span: (i64, i64)) -> Result<Option<i64>, Failure> {
    let Some(text) = text else { return Ok(None) };
    let (from, until) = span;
    let refuse = |why: String| Err(Failure::usage(format!("--{flag}={text} {why}")));
    let at = match (text.parse::<jiff::Timestamp>(), parse_duration(text)) {
        _ if text == "end" => until,
        (Ok(time), _) => time.as_millisecond(),
        (_, Ok(after)) => from.saturating_add(after.as_millis().try_into().unwrap_or(i64::MAX)),
        _ => return refuse(format!("must be like {}, 90s or end", utc(from))),
    };
    match (from..=until).contains(&at) {
        true => Ok(Some(at)),
        false => refuse(format!(
            "is outside of the recording: {} to {}",
            utc(from),
            utc(until)
        )),
    }
}

/// The combined results of replaying all segments of a recording.
#[derive(Default)]
struct Total {
    inputs: u64,
    effects: u64,
    /// The differences and reproduced panics. The flag is true for a difference; the string is the
    /// node.
    findings: Vec<(bool, String, Finding)>,
    /// The builds that wrote segments which this build cannot replay.
    builds: Vec<String>,
    messages: Vec<(String, i64, String)>,
    observed: Observed,
    parts: Vec<Part>,
}

impl Total {
    /// Replays one segment of a recording, and adds its results to the totals. Returns lines that
    /// describe the node's replayed state.
    fn add(&mut self, segment: &Segment, order: Order<'_>) -> Vec<String> {
        let node = &segment.header.node;
        let is_ours = segment.header.release == env!("CARGO_PKG_VERSION");
        let Some(Ok(decided)) = is_ours.then(|| decide_any(segment, order)) else {
            if !self.builds.contains(&segment.build()) {
                self.builds.push(segment.build());
            }
            return Vec::new();
        };
        self.inputs += decided.inputs;
        self.effects += decided.effects;
        for (differs, mut found) in [(true, decided.difference), (false, decided.panic)] {
            if let Some(found) = &mut found {
                found
                    .details
                    .push(format!("recorded by tepui {}", segment.build()));
            }
            self.findings
                .extend(found.map(|found| (differs, node.clone(), found)));
        }
        self.parts.extend(decided.part);
        self.observed.append(decided.observed);
        let messages = decided.messages.into_iter();
        self.messages
            .extend(messages.map(|(at, text)| (node.clone(), at, text)));
        if self.messages.len() > 2 * MESSAGES_MAX {
            self.messages
                .sort_by_key(|(_, at, _)| std::cmp::Reverse(*at));
            self.messages.truncate(MESSAGES_MAX);
        }
        decided.state
    }

    /// The result in one sentence, and the exit status.
    fn answer(&self) -> (String, u8) {
        let inputs = counted(&self.inputs, "input");
        let effects = counted(&self.effects, "effect");
        match self.findings.first() {
            Some((true, node, Finding { at, what, .. })) => {
                let answer = format!("Different. At {}, {node}: {what}.", utc(*at));
                (answer, EXIT_DIFFERENT)
            }
            _ if !self.builds.is_empty() => {
                let builds = self.builds.join(" and ");
                let answer = format!(
                    "This build has replayed {inputs}, and cannot replay all. To decide again, use \
                     tepui {builds}, which wrote the rest."
                );
                (answer, EXIT_OTHER_BUILD)
            }
            Some((false, node, Finding { at, what, .. })) => {
                let at = utc(*at);
                (
                    format!("Identical, with the panic of {node} at {at}: {what}."),
                    0,
                )
            }
            None if self.inputs == 0 => (String::from("There is no input to compare."), 0),
            None => (format!("Identical: {inputs} caused the same {effects}."), 0),
        }
    }
}

pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let incident = flags.incident().map_err(Failure::usage)?;
    if !incident.segments.iter().any(|segment| segment.has_state) {
        return Err(Failure::usage(
            "the recording ends before its first state is complete",
        ));
    }
    let span = incident.span();
    let query = moment("at", flags.at.as_ref(), span)?.map(|at| flags.query(at));
    let from = moment("from", flags.from.as_ref(), span)?.unwrap_or(span.0);
    let until = moment("until", flags.until.as_ref(), span)?.unwrap_or(span.1);
    if until < from {
        return Err(Failure::usage("--until must not be before --from"));
    }
    let order = Order {
        query: query.as_ref(),
        shown: flags.html.as_ref().map(|_| (from, until)),
    };
    let (mut total, mut lines) = decide_all(&incident, order);
    let (answer, code) = total.answer();
    say(&answer);
    if let Some((.., found)) = total.findings.first() {
        found
            .details
            .iter()
            .for_each(|line| say(&format!("  {line}")));
    }
    match &query {
        Some(query) => say(&format!("At {}:", utc(query.at))),
        None => lines = incident.contents(),
    }
    lines.iter().for_each(|line| say(line));
    if let Some((path, query)) = flags.save.as_ref().zip(query) {
        if total.parts.is_empty() && code == EXIT_OTHER_BUILD {
            say("Nothing was saved.");
            return Ok(code.into());
        }
        let saved = copy::save(std::mem::take(&mut total.parts), query.at, path);
        saved
            .map_err(Failure::usage)?
            .iter()
            .for_each(|line| say(line));
    }
    if let Some(path) = &flags.html {
        let story = story(flags, &incident, total, (from, until));
        let filter = Filter {
            nodes: flags.node.clone(),
            from: flags.from.as_ref().map(|_| page::since(span.0, from)),
            until: flags.until.as_ref().map(|_| page::since(span.0, until)),
            apps: flags.app.clone(),
        };
        let failed = |error| Failure::usage(format!("cannot write {}: {error}", path.display()));
        std::fs::write(path, story.html(&filter)).map_err(failed)?;
        say(&format!("Wrote {}.", path.display()));
    }
    Ok(code.into())
}

/// The content of the HTML report, which covers the time from `shown.0` to `shown.1`.
fn story(flags: &Flags, incident: &Incident, total: Total, shown: (i64, i64)) -> Story {
    let (answer, code) = total.answer();
    let mut story = page::story(incident, total.messages);
    story.answer = answer;
    if let Some((_, node, found)) = total.findings.first() {
        story.failure = Some(tepui_explain::Failure {
            at: page::since(incident.span().0, found.at),
            node: story.names.get(node).copied(),
            found: found.what.clone(),
            ..tepui_explain::Failure::default()
        });
        story.notes.splice(..0, found.details.clone());
    }
    let why_partial = match code {
        EXIT_DIFFERENT => Some("the replay differs"),
        EXIT_OTHER_BUILD => Some("another release has written it"),
        _ if flags.at.is_some() => Some("of --at"),
        _ if !flags.node.is_empty() => Some("of --node"),
        _ => None,
    };
    overview::add(&mut story, incident, total.observed, shown, why_partial);
    story
}

/// Replays the recordings of all nodes. Returns the combined results and, if `order` has a query,
/// the lines that describe the state at the queried time.
fn decide_all(incident: &Incident, order: Order<'_>) -> (Total, Vec<String>) {
    let mut total = Total::default();
    let mut lines = Vec::new();
    for segments in incident.nodes() {
        let whole: Vec<&Segment> = segments.iter().filter(|one| one.has_state).collect();
        match order.query {
            Some(query) => lines.extend(state_at(query.at, &whole, order, &mut total)),
            None => whole
                .iter()
                .for_each(|segment| drop(total.add(segment, order))),
        }
    }
    total
        .findings
        .sort_by_key(|(differs, _, found)| (!differs, found.at));
    (total, lines)
}

/// Describes one node's state at the time `at`. Only the segment that contains this time is
/// replayed.
fn state_at(at: i64, segments: &[&Segment], order: Order<'_>, total: &mut Total) -> Vec<String> {
    let Some(first) = segments.first() else {
        return Vec::new();
    };
    let node = &first.header.node;
    // Skip segments without inputs. A recorded state gets its time from an input, so such a segment
    // cannot be queried.
    let has_begun = |one: &&&Segment| one.header.at <= at && one.all.inputs > 0;
    let Some(segment) = segments.iter().rfind(has_begun) else {
        return vec![format!(
            "{node} is recorded only from {} on",
            utc(first.header.at)
        )];
    };
    let heading = match segment.all.until {
        // The process may have exited, so its state at the requested time may differ.
        until if until < at => format!("{node}, after its last input at {}", utc(until)),
        _ => node.clone(),
    };
    let state = total
        .add(segment, order)
        .into_iter()
        .map(|line| format!("  {line}"));
    [heading].into_iter().chain(state).collect()
}
