//! Runs one seed, and shows its timeline, its result and its causes.

use super::args::{RunArguments, Show};
use super::seeds::{SEED, catch, check_again};
use super::{json, print};
use crate::explain::{self, Filter};
use crate::observe::{Timeline, Trace, Tracer};
use crate::run::{Options, Outcome, Pacer, Plan, Run, Verdict};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_core::wire;
use tepui_render::{say, say_part};

/// Explaining a run with more events than this takes noticeable time, so a notice is printed first.
const LONG_RUN: u64 = 1_000_000;

/// Why a single run could not be executed or shown.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The time range selects nothing, because `--from` is later than `--until`.
    #[error("--from is later than --until: swap them")]
    EmptyTimeRange,
    /// `--node` names a node that the scenario does not have.
    #[error("--node: no node is called '{name}'{hint}")]
    UnknownNode {
        /// The unknown node name, as given on the command line.
        name: String,
        /// A suggestion to append to the message. May be empty.
        hint: String,
    },
    /// The path of `--html` looks like an input file.
    #[error("--html would overwrite {}: name a page, as in --html failure.html", .0.display())]
    WouldOverwrite(PathBuf),
    /// An output file cannot be written.
    #[error("{}: {error}", .path.display())]
    Write {
        /// The output file.
        path: PathBuf,
        /// The error of the operating system.
        error: std::io::Error,
    },
}

/// Runs one seed, and prints the output that the flags request. A run with a pacer involves an
/// external process, so it is never repeated.
///
/// # Errors
/// If a filter is invalid, or the HTML report cannot be written.
pub fn run_one(
    plan: &Plan,
    seed: u64,
    show: &Show,
    pacer: Option<Box<dyn Pacer>>,
) -> Result<Verdict, RunError> {
    Ok(run(plan, seed, show, pacer, None)?.verdict)
}

pub(super) fn run_as_asked(plan: &Plan, arguments: &RunArguments) -> Result<Outcome, String> {
    let seed = arguments.seed.or(plan.scenario.seed).unwrap_or(SEED);
    run(plan, seed, &arguments.show, None, Some(arguments)).map_err(|error| error.to_string())
}

fn run(
    plan: &Plan,
    seed: u64,
    show: &Show,
    pacer: Option<Box<dyn Pacer>>,
    arguments: Option<&RunArguments>,
) -> Result<Outcome, RunError> {
    let record = arguments.and_then(|arguments| arguments.record.as_ref());
    let tracer = pacer.as_ref().map(|_| Tracer::new(Trace::default()));
    let options = Options {
        timeline: !show.json || tracer.is_some() || !show.app.is_empty(),
        chatty: show.verbose && !show.json,
        record: record.is_some(),
    };
    let filter = filter(show)?;
    check_page(plan, show)?;
    let flags = pacer.as_ref().map(|pacer| pacer.flags());
    let caught = catch(|| {
        let mut run = Run::new(plan, seed, options).filtered(&filter);
        if let Some((pacer, tracer)) = pacer.zip(tracer.as_ref()) {
            run = run.paced(pacer).traced(tracer);
        }
        check_nodes(&run, &filter)?;
        let (mut outcome, mut world) = run.finish();
        if arguments.is_some_and(|arguments| arguments.twice) {
            check_again(plan, &mut outcome);
        }
        let timeline = std::mem::take(&mut world.observer.timeline);
        let entries = world.recorder.take();
        // Freeing a large cluster object by object takes seconds, so do it only if a second run
        // needs the memory.
        if outcome.verdict == Verdict::Passed && show.html.is_none() {
            std::mem::forget(world);
        }
        Ok::<_, RunError>((outcome, timeline, entries))
    });
    let crashed = |text| {
        Ok((
            Outcome::crashed(plan, seed, text),
            Timeline::default(),
            Vec::new(),
        ))
    };
    let (mut outcome, timeline, entries) = caught.unwrap_or_else(crashed)?;
    outcome.repeat.extend(flags);
    if let Some(path) = record {
        write(path, &wire::encode(&entries))?;
    }
    if show.json {
        say!("{}", json::line(&outcome));
    } else {
        print::timeline(&timeline, show);
        print::outcome(&outcome);
    }
    add_story(plan, &outcome, show, &filter, tracer.as_ref())?;
    // Warn about unknown `--app` names only now. Simulated users may create apps during the run, so
    // the names cannot be validated in advance.
    for app in timeline.unnamed_apps() {
        let app = tepui_render::plain(app);
        eprintln!("--app: no line of the timeline names '{app}'. Is it spelled right?");
    }
    Ok(outcome)
}

fn add_story(
    plan: &Plan,
    outcome: &Outcome,
    show: &Show,
    filter: &Filter,
    tracer: Option<&Tracer>,
) -> Result<(), RunError> {
    let explains = outcome.verdict != Verdict::Passed && !show.json;
    if !explains && show.html.is_none() {
        return Ok(());
    }
    if outcome.events > LONG_RUN && tracer.is_none() {
        eprintln!("Repeating the run to trace its causes. Press Ctrl-C to skip this.");
    }
    let story = match tracer {
        Some(tracer) => explain::story_from_trace(outcome, tracer),
        None => explain::story(plan, outcome),
    };
    if explains {
        say_part!("\n{}\n", story.text());
    }
    if let Some(path) = &show.html {
        write(path, story.html(filter).as_bytes())?;
        eprintln!("Wrote the HTML report to {}", path.display());
    } else if tracer.is_none() {
        say!("As HTML:    {} --html failure.html", outcome.repeat);
    }
    if explains
        && tracer.is_none()
        && let Some(program) = plan.command.strip_suffix("run")
    {
        say!(
            "To shrink:  {program}shrink {} --seed {}",
            plan.file,
            outcome.seed
        );
    }
    Ok(())
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), RunError> {
    std::fs::write(path, bytes).map_err(|error| RunError::Write {
        path: path.into(),
        error,
    })
}

/// Fails if the HTML report would overwrite a scenario or another YAML or JSON file. This catches
/// `run --html a.yaml b.yaml`, where the user forgot the report's file name.
fn check_page(plan: &Plan, show: &Show) -> Result<(), RunError> {
    let Some(page) = show.html.as_ref().and_then(|page| page.canonicalize().ok()) else {
        return Ok(());
    };
    let ending = page.extension().and_then(|ending| ending.to_str());
    let is_scenario = (Path::new(&plan.file).canonicalize()).is_ok_and(|file| file == page);
    if is_scenario || matches!(ending, Some("yaml" | "yml" | "json")) {
        return Err(RunError::WouldOverwrite(page));
    }
    Ok(())
}

fn filter(show: &Show) -> Result<Filter, RunError> {
    if show
        .from
        .zip(show.until)
        .is_some_and(|(from, until)| from > until)
    {
        return Err(RunError::EmptyTimeRange);
    }
    let nanos = |time: Duration| time.as_nanos() as u64;
    Ok(Filter {
        nodes: show.node.clone(),
        apps: show.app.clone(),
        from: show.from.map(nanos),
        until: show.until.map(nanos),
    })
}

fn check_nodes(run: &Run<'_>, filter: &Filter) -> Result<(), RunError> {
    let is_unknown = |name: &&String| !run.node_names().any(|known| known == *name);
    let Some(name) = filter.nodes.iter().find(is_unknown) else {
        return Ok(());
    };
    let near = crate::scenario::nearest(name, run.node_names());
    let hint = near.map_or(String::new(), |near| format!(": did you mean '{near}'?"));
    Err(RunError::UnknownNode {
        name: name.clone(),
        hint,
    })
}
