//! `tepui rehearse`: simulates a change on a snapshot of a cluster. The guide is
//! `sim/docs/rehearse.md`.
//!
//! | module | contents |
//! |---|---|
//! | `copy`, `described` | reads the export of a cluster, or builds one from a 0.2.0 snapshot |
//! | `cluster` | that export, with its apps, jobs and hosts |
//! | `flags`, `file`, `change` | the requested change |
//! | `scenario` | one run as a scenario, which is all that the simulator receives |
//! | `preemption` | the tasks that the simulated master may stop, and those that it has stopped |
//! | `site` | the consequences for domains, the leader, data and jobs |
//! | `uncertainties`, `rivals` | what a rehearsal cannot determine |
//! | `runs`, `rehearsal` | runs seeds, and finds the smallest run that fails |
//! | `remedies`, `words` | what would help; the output text |

mod change;
mod cluster;
mod copy;
mod described;
mod file;
mod flags;
mod preemption;
mod rehearsal;
mod remedies;
mod rivals;
mod runs;
mod scenario;
mod site;
#[cfg(test)]
mod tests;
mod uncertainties;
mod words;

pub use flags::Flags;

use change::Change;
use cluster::{Cluster, choose_scheduler};
use copy::{Programs, Selectors};
use rehearsal::{Rehearsal, Say};
use runs::{RunFailure, Runner};
use serde_json::{Value, json};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tepui_api::text::counted;
use tepui_commands::daily::Get;
use tepui_commands::{code, command_line, daily};
use tepui_export::Scheduler;
use tepui_process::cli::{Failure, process, report};
use tepui_render::{plain, say};
use tepui_sim::explain;

/// The maximum size of a definition file in bytes, the same as for `tepui run`.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Runs `tepui rehearse`.
pub fn run(flags: &Flags) -> ExitCode {
    let say = &mut |line: &str| say::sentence(line);
    let done = rehearse(flags, say, &process::watch_interrupts);
    ExitCode::from(done.unwrap_or_else(|failure| {
        report(plain(&failure.message));
        failure.code
    }))
}

/// Reads the saved snapshot or the live cluster. Only a live cluster provides the apps' current
/// programs, with which the definitions in `file` are compared.
fn read_cluster(
    flags: &Flags,
    file: Option<&Value>,
) -> Result<(Cluster, Option<Programs>), Failure> {
    let chosen = flags.framework.as_deref().unwrap_or_default();
    let mut selectors = Selectors::default();
    if file.is_some_and(tepui_formats::is_job) {
        selectors.jobs = chosen;
    } else {
        selectors.apps = chosen;
    }
    let has_apps = file.is_some_and(|file| !tepui_formats::is_job(file));
    let mut read_live = |get: Get<'_>| {
        let export = copy::take(get)?;
        let programs = has_apps.then(|| copy::programs(get, selectors.apps));
        Ok((export, programs.transpose()?))
    };
    let (name, (mut export, programs)) = match &flags.from {
        Some(path) => (path.display().to_string(), (copy::load(path)?, None)),
        None => (
            "the cluster".into(),
            daily::reading(&flags.to, &mut read_live)?,
        ),
    };
    let missing = |message| Failure {
        message,
        code: code::MISSING,
    };
    let is_of_apps = |one: &Scheduler| matches!(one, Scheduler::Apps(_));
    choose_scheduler(&mut export, is_of_apps, selectors.apps, "marathon").map_err(missing)?;
    let is_of_jobs = |one: &Scheduler| matches!(one, Scheduler::Jobs(_));
    choose_scheduler(&mut export, is_of_jobs, selectors.jobs, "chronos").map_err(missing)?;
    let cluster = Cluster::of(&name, export).map_err(Failure::usage)?;
    Ok((cluster, programs))
}

/// Runs `tepui rehearse`, and returns the exit code. `say` is called with each line of standard
/// output. `watch` is called with the flag that the caller should set on Ctrl-C.
///
/// # Errors
/// If the cluster or the change cannot be read.
pub fn rehearse(
    flags: &Flags,
    say: &mut dyn FnMut(&str),
    watch: &dyn Fn(Arc<AtomicBool>),
) -> Result<u8, Failure> {
    let file = flags
        .file
        .as_deref()
        .map(|path| copy::read_definitions(path, FILE_BYTES_MAX));
    let (file, notes) = file.transpose()?.unzip();
    file.iter().try_for_each(file::check_keys)?;
    let (mut cluster, programs) = read_cluster(flags, file.as_ref())?;
    cluster.notes.extend(notes.into_iter().flatten());
    write(flags.save.as_deref(), &|| {
        format!("{}\n", tepui_export::file::write(&cluster.export))
    })?;
    preemption::mark(&mut cluster, &flags.preemptible)?;
    let change = Change::of(flags, file.as_ref(), &cluster, programs.as_ref())?;
    if !change.deploys() && !change.removes_hosts() {
        let agents = cluster.machines.len();
        let apps = cluster.apps.len();
        say(&match (flags.outputs.json, &flags.save) {
            (_, None) => return Err(Failure::usage("the file defines no app")),
            (true, _) => json!({ "agents": agents, "apps": apps }).to_string(),
            (false, _) => format!(
                "Saved {} and {}.",
                counted(agents, "agent"),
                counted(apps, "app")
            ),
        });
        return Ok(code::DONE);
    }
    let mut changed = change.orders.new_versions.iter();
    if programs.is_none() && file.is_some() && changed.any(|id| cluster.serving(id) > 0) {
        let text =
            "The file replaces all instances: a snapshot has no commands to compare it with.";
        cluster.notes.push(text.into());
    }
    let interrupted = Arc::new(AtomicBool::new(false));
    watch(Arc::clone(&interrupted));
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    let runner = Runner {
        cluster: &cluster,
        site: &site::Site::of(&cluster, &change),
        threads: flags.outputs.jobs.map_or_else(cores, usize::from),
        interrupted: &interrupted,
    };
    // With --json, standard output has only the one object.
    let mut early = |line: &str| match flags.outputs.json {
        true => eprintln!("{}", plain(line)),
        false => say(line),
    };
    let Some(rehearsal) = Rehearsal::play(&runner, change, flags.outputs.runs, &mut early)? else {
        return Ok(code::INTERRUPTED);
    };
    conclude(flags, &runner, &rehearsal, say)
}

fn write(path: Option<&Path>, text: &dyn Fn() -> String) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    std::fs::write(path, text())
        .map_err(|error| Failure::usage(format!("cannot write {}: {error}", path.display())))
}

/// Prints the verdict, writes the requested files, and returns the exit code.
fn conclude(
    flags: &Flags,
    runner: &Runner<'_>,
    rehearsal: &Rehearsal,
    say: Say<'_>,
) -> Result<u8, Failure> {
    let outputs = &flags.outputs;
    let change = &rehearsal.change;
    let shown = rehearsal.shown();
    let mut line = |text: &str| (!outputs.json).then(|| say(text));
    let answer = rehearsal.answer();
    // Print the verdict first, because finding remedies takes more runs.
    for text in [&answer].into_iter().chain(&rehearsal.notes) {
        line(text);
    }
    let remedies = match shown.wrong {
        None | Some(RunFailure::Broken(_) | RunFailure::Refused(_)) => Vec::new(),
        Some(_) if rehearsal.unsimulated_capacity.is_some() => Vec::new(),
        Some(_) => remedies::find(runner, change, &rehearsal.failed()),
    };
    let assumed = words::assumed(runner.cluster, change, shown);
    for (title, items) in [("What would help:", &remedies), ("Assumed:", &assumed)] {
        if !items.is_empty() {
            line("");
            line(title);
        }
        items.iter().for_each(|item| _ = line(&format!("  {item}")));
    }
    let file = outputs
        .scenario
        .as_ref()
        .map(|path| path.display().to_string());
    let repeat = file
        .as_ref()
        .map(|file| command_line(&["sim", "run", file]));
    write(outputs.scenario.as_deref(), &|| {
        scenario::text(&runner.scenario(change, shown.seed))
    })?;
    if outputs.html.is_some() || outputs.svg.is_some() {
        let name = file.as_deref().unwrap_or("rehearsal");
        let plan = runner.plan(change, shown.seed, name)?;
        let mut story = explain::story(&plan, &explain::outcome(&plan, shown.seed));
        story.title = format!("Rehearsal of {}", words::what(change, shown.seed));
        story.answer.clone_from(&answer);
        story.repeat = repeat.clone().unwrap_or_default();
        story.notes.clone_from(&rehearsal.notes);
        (story.notes).extend(remedies.iter().map(|one| format!("Would help: {one}")));
        story.notes.push(format!("Assumed: {}", assumed.join(" ")));
        write(outputs.html.as_deref(), &|| story.html(&Default::default()))?;
        write(outputs.svg.as_deref(), &|| story.svg())?;
    }
    let has_run = !matches!(
        shown.wrong,
        None | Some(RunFailure::Refused(_) | RunFailure::Site(_))
    );
    if has_run || repeat.is_some() {
        line("");
        line(&match &repeat {
            Some(command) => format!("Repeat the run: {command}"),
            None => "To see this run, add --html FILE or --scenario FILE.".into(),
        });
    }
    let (verdict, code) = verdict(rehearsal, outputs.runs);
    if outputs.json {
        let mut all = as_json(rehearsal);
        all["verdict"] = verdict.into();
        let impact = runner.site.impact(change, shown.seed);
        let stops = impact.stops.iter().map(tepui_api::risks::StopRow::from);
        all["run"]["stops"] = json!(Vec::from_iter(stops));
        all["run"]["has_leader"] = impact.has_leader().into();
        (all["would_help"], all["assumed"]) = (remedies.into(), assumed.into());
        say(&all.to_string());
    }
    Ok(code)
}

/// Returns the verdict for the `--json` output, and the exit code. `runs` is the number of runs
/// that the user requested.
fn verdict(rehearsal: &Rehearsal, runs: u64) -> (&'static str, u8) {
    let shown = rehearsal.shown();
    match shown.wrong {
        Some(RunFailure::Broken(_)) => ("simulation_failed", runs::BROKEN),
        Some(_) if rehearsal.unsimulated_capacity.is_some() => ("cannot_tell", code::CANNOT_TELL),
        Some(RunFailure::Site(_)) => ("site_fails", code::FAILED),
        Some(RunFailure::NotDone(_)) => ("not_done", code::FAILED),
        Some(RunFailure::Failed(_)) => ("deployment_failed", code::FAILED),
        Some(RunFailure::TooFew(_)) => ("too_few_serve", code::FAILED),
        Some(RunFailure::Refused(_)) => ("refused", code::FAILED),
        None if (rehearsal.count as u64) < runs => ("interrupted", code::INTERRUPTED),
        None if !rehearsal.uncertainties.is_empty() => ("cannot_tell", code::CANNOT_TELL),
        None if shown.returned.is_some() => ("returned", code::DONE),
        None => ("fits", code::DONE),
    }
}

fn as_json(rehearsal: &Rehearsal) -> Value {
    let run = rehearsal.shown();
    let apps = run.apps.iter().map(|(id, one)| {
        json!({
            "id": id, "instances": one.wanted, "must_serve": one.floor, "least_serving": one.least,
            "serving_at_end": one.at_end, "too_few_for_s": one.short_for.as_secs_f64(),
        })
    });
    let lost = rehearsal.change.lost(run.seed).map(|hosts| &hosts.name);
    let times = rehearsal.times().map(
        |[median, most]| json!({ "median": median.as_secs_f64(), "most": most.as_secs_f64() }),
    );
    let preempted = rehearsal.preempted().iter().map(|one| {
        json!({
            "task_id": one.task_id.as_str(), "of": one.work, "role": one.role.as_str(),
            "host": one.host,
        })
    });
    json!({
        "preempted": Value::from_iter(preempted),
        "answer": rehearsal.answer(), "notes": rehearsal.notes, "done_after_s": times,
        "runs": rehearsal.count, "runs_wrong": rehearsal.wrong,
        "removes": rehearsal.change.orders.removed, "unknown": rehearsal.uncertainties,
        "run": { "seed": run.seed, "lost": lost, "apps": Value::from_iter(apps) },
    })
}
