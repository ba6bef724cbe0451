//! Asks the tools.

use crate::change::Change;
use crate::truth::WITHIN_S;
use clap::Parser;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tepui_capacity::{Capacity, Outage, Verdict};
use tepui_export::Export;

/// What a tool says about a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prediction {
    Fits,
    /// It goes wrong, or is invalid.
    Wrong,
    /// The tool cannot tell, or has failed.
    NoVerdict,
}

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    flags: tepui_rehearse::Flags,
}

/// Runs `tepui rehearse` on `copy.json` in `folder`. Also returns its answer.
pub fn rehearse(folder: &Path, change: &Change, runs: u64) -> (Prediction, String) {
    let path = |name: &str| folder.join(name).display().to_string();
    let mut words = vec![
        "rehearse".to_owned(),
        format!("--from={}", path("copy.json")),
        format!("--runs={runs}"),
        format!("--within={WITHIN_S}s"),
        "--jobs=1".to_owned(),
    ];
    match change {
        Change::Run(definition) => {
            std::fs::write(path("app.json"), definition.to_string()).expect("it is writable");
            words.push(path("app.json"));
        }
        Change::Scale(app, count) => words.push(format!("--scale={app}={count}")),
        Change::Restart(app) => words.push(format!("--restart={app}")),
        Change::Drain { host, starts_first } => {
            words.push(format!("--drain={host}"));
            words.extend(starts_first.then(|| "--start-first".to_owned()));
        }
        Change::Lose(host) => words.push(format!("--lose={host}")),
    }
    let interrupt: OnceLock<Arc<AtomicBool>> = OnceLock::new();
    let mut answer = String::new();
    let mut say = |line: &str| {
        if answer.is_empty() && !line.starts_with("So far:") {
            answer = line.into();
            // As by Ctrl-C. The search for remedies follows, and takes longer than the verdict.
            interrupt
                .get()
                .inspect(|flag| flag.store(true, Ordering::Relaxed));
        }
    };
    let watch = |flag| drop(interrupt.set(flag));
    match tepui_rehearse::rehearse(&Arguments::parse_from(words).flags, &mut say, &watch) {
        Ok(0) => (Prediction::Fits, answer),
        Ok(1) => (Prediction::Wrong, answer),
        Ok(_) => (Prediction::NoVerdict, answer),
        Err(failure) if failure.code == 2 => (Prediction::Wrong, failure.message),
        Err(failure) => (Prediction::NoVerdict, failure.message),
    }
}

/// Asks the calculation behind `--dry-run`, the previews and the reserve of `tepui status`.
pub fn preview(export: &Export, change: &Change) -> (Prediction, String) {
    let mut capacity = Capacity::of(export).expect("the master has made it");
    let agents = export.agents.iter();
    let agents = agents.filter(|(_, agent)| Some(&*agent.info.hostname) == change.host());
    let agents = Vec::from_iter(agents.map(|(id, _)| id.clone()));
    let verdict = match (change, change.request()) {
        (_, Some(request)) => {
            let mut frameworks = export.frameworks.iter();
            let apps = frameworks.find(|one| one.apps().is_some());
            let id = apps.and_then(|one| one.info.id.as_ref());
            match capacity.predict(id.expect("it has subscribed"), &request, false) {
                Ok(prediction) => prediction.verdict,
                Err(why) => return (Prediction::Wrong, why.to_string()),
            }
        }
        (Change::Drain { starts_first, .. }, _) if *starts_first => {
            capacity.outage(&agents, Outage::StartFirst)
        }
        (Change::Drain { .. }, _) => capacity.outage(&agents, Outage::Drain),
        _ => capacity.outage(&agents, Outage::Loss),
    };
    let prediction = match verdict {
        Verdict::Fits => Prediction::Fits,
        Verdict::DoesNotFit(_) => Prediction::Wrong,
        Verdict::CannotTell(_) => Prediction::NoVerdict,
    };
    (prediction, format!("{verdict:?}"))
}

/// Runs `tepui plan what-if` on `copy.json` in `folder`. It prints its answer itself.
pub fn what_if(folder: &Path, host: &str) -> Prediction {
    let words = [
        "what-if".to_owned(),
        format!("--state={}", folder.join("copy.json").display()),
        format!("--lose=host={host}"),
    ];
    let no_master = |_: &str, _: &str| Err("there is no master".to_owned());
    match tepui_plan_cli::cli::run(words.map(OsString::from), &no_master) {
        code if code == ExitCode::SUCCESS => Prediction::Fits,
        code if code == ExitCode::from(2) => Prediction::Wrong,
        _ => Prediction::NoVerdict,
    }
}
