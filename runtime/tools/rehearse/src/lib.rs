//! `tepui rehearse`: plays a change on a simulated copy of a cluster. The guide is
//! `sim/docs/rehearse.md`.
//!
//! | module | contents |
//! |---|---|
//! | `copy`, `strip` | reads a cluster, and drops all that could be secret |
//! | `twin` | the planner's snapshot of that copy, with its apps and jobs |
//! | `flags`, `file`, `change` | what the user asks |
//! | `scenario` | one run as the text of a scenario, which is all that the simulator receives |
//! | `runs`, `rehearsal` | runs seeds, and finds the smallest run that goes wrong |
//! | `remedies`, `words` | what would help; the sentences |

mod change;
mod copy;
mod file;
mod flags;
mod rehearsal;
mod remedies;
mod runs;
mod scenario;
mod strip;
#[cfg(test)]
mod tests;
mod twin;
mod words;

pub use flags::Flags;

use change::Change;
use rehearsal::{Rehearsal, Say};
use runs::{Player, Wrong};
use serde_json::{Value, json};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tepui_commands::{code, command_line, daily};
use tepui_node::cli::{Failure, process, report};
use tepui_page::text::counted;
use tepui_render::{plain, say};
use tepui_sim::explain;
use twin::Twin;

/// The most bytes of a definition, as for `tepui run`.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Runs `tepui rehearse`.
#[must_use]
pub fn run(flags: &Flags) -> ExitCode {
    let say = &mut |line: &str| say::sentence(line);
    let done = rehearse(flags, say, &process::watch_interrupts);
    ExitCode::from(done.unwrap_or_else(|failure| {
        report(plain(&failure.message));
        failure.code
    }))
}

/// Returns the exit code. `say` receives each line of the standard output.
fn rehearse(flags: &Flags, say: Say<'_>, watch: &dyn Fn(Arc<AtomicBool>)) -> Result<u8, Failure> {
    let file = flags
        .file
        .as_deref()
        .map(|path| copy::read_json(path, FILE_BYTES_MAX));
    let file = file.transpose()?;
    let (name, copy, originals) = match &flags.from {
        Some(path) => (path.display().to_string(), copy::load(path)?, None),
        None => {
            let mut selectors = ["", ""];
            selectors[usize::from(file.as_ref().is_some_and(file::is_job))] =
                flags.framework.as_deref().unwrap_or_default();
            let (copy, originals) =
                daily::reading(&flags.to, &mut |get| copy::take(get, selectors))?;
            ("the cluster".to_owned(), copy, Some(originals))
        }
    };
    let mut twin = Twin::of(&name, &copy).map_err(Failure::usage)?;
    write(flags.save.as_deref(), &|| format!("{copy}\n"))?;
    let change = Change::of(flags, file.as_ref(), &twin, originals.as_ref())?;
    if !change.deploys() && !change.removes_hosts() {
        let (agents, apps) = (twin.snapshot.machines.len(), twin.apps.len());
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
    if originals.is_none() && file.is_some() && change.after.keys().any(|id| twin.running(id) > 0) {
        let text = "The file replaces all instances: a copy has no commands to compare it with.";
        twin.doubts.push(text.into());
    }
    let definitions = file.iter().flat_map(file::definitions).cloned();
    twin.doubts
        .extend(definitions.filter_map(file::ignored_keys));
    let interrupted = Arc::new(AtomicBool::new(false));
    watch(Arc::clone(&interrupted));
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    let player = Player {
        twin: &twin,
        threads: flags.outputs.jobs.map_or_else(cores, usize::from),
        interrupted: &interrupted,
    };
    // With --json, standard output has only the one object.
    let mut early = |line: &str| match flags.outputs.json {
        true => eprintln!("{}", plain(line)),
        false => say(line),
    };
    let Some(rehearsal) = Rehearsal::play(&player, change, flags.outputs.runs, &mut early)? else {
        return Ok(code::INTERRUPTED);
    };
    conclude(flags, &player, &rehearsal, say)
}

fn write(path: Option<&Path>, text: &dyn Fn() -> String) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    std::fs::write(path, text())
        .map_err(|error| Failure::usage(format!("cannot write {}: {error}", path.display())))
}

/// Writes the answer and all that belongs to it, and returns the exit code.
fn conclude(
    flags: &Flags,
    player: &Player<'_>,
    rehearsal: &Rehearsal,
    say: Say<'_>,
) -> Result<u8, Failure> {
    let (outputs, change, shown) = (&flags.outputs, &rehearsal.change, rehearsal.shown());
    let mut line = |text: &str| (!outputs.json).then(|| say(text));
    let answer = rehearsal.answer();
    // The rest needs more runs, so the answer is written first.
    for text in [&answer].into_iter().chain(&rehearsal.notes) {
        line(text);
    }
    let remedies = match shown.wrong {
        None | Some(Wrong::Broken(_)) => Vec::new(),
        Some(_) => remedies::find(player, change, &rehearsal.failed()),
    };
    let assumed = words::assumed(player.twin, change, shown, rehearsal.count);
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
        scenario::text(player.twin, change, shown.seed, shown.draw)
    })?;
    if outputs.html.is_some() || outputs.svg.is_some() {
        let name = file.as_deref().unwrap_or("rehearsal");
        let plan = player.plan(change, [shown.seed, shown.draw], name)?;
        let mut story = explain::story(&plan, &explain::outcome(&plan, shown.draw));
        story.title = format!("Rehearsal of {}", words::what(change, shown.seed));
        story.answer.clone_from(&answer);
        story.repeat = repeat.clone().unwrap_or_default();
        story.notes.clone_from(&rehearsal.notes);
        (story.notes).extend(remedies.iter().map(|one| format!("Would help: {one}")));
        story.notes.push(format!("Assumed: {}", assumed.join(" ")));
        write(outputs.html.as_deref(), &|| story.html(&Default::default()))?;
        write(outputs.svg.as_deref(), &|| story.svg())?;
    }
    if shown.wrong.is_some() || repeat.is_some() {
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
        (all["would_help"], all["assumed"]) = (remedies.into(), assumed.into());
        say(&all.to_string());
    }
    Ok(code)
}

/// The verdict of `--json`, and the exit code. `runs` were requested.
fn verdict(rehearsal: &Rehearsal, runs: u64) -> (&'static str, u8) {
    let shown = rehearsal.shown();
    match shown.wrong {
        Some(Wrong::Broken(_)) => ("simulation_failed", runs::BROKEN),
        Some(Wrong::NotDone(_)) => ("not_done", code::FAILED),
        Some(Wrong::Failed(_)) => ("deployment_failed", code::FAILED),
        Some(Wrong::TooFew(_)) => ("too_few_serve", code::FAILED),
        None if (rehearsal.count as u64) < runs => ("interrupted", code::INTERRUPTED),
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
    json!({
        "answer": rehearsal.answer(), "notes": rehearsal.notes, "done_after_s": times,
        "runs": rehearsal.count, "runs_wrong": rehearsal.wrong,
        "run": { "seed": run.seed, "lost": lost, "apps": Value::from_iter(apps) },
    })
}
