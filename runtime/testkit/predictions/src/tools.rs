//! Runs the predicting tools on a simulated cluster.

use crate::change::{Action, Change};
use crate::simulated::WITHIN_S;
use clap::Parser;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tepui_api::act::{AppQuestion, RoomQuestion};
use tepui_capacity::{Capacity, Outage, Verdict};
use tepui_export::Export;

/// A tool's prediction for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prediction {
    Fits,
    /// The tool predicts that the change fails, or that it is invalid.
    Wrong,
    /// The tool cannot tell, or has failed.
    NoVerdict,
}

/// A tool's prediction for one case, together with the text that the tool printed.
pub type Answer = (Prediction, String);

impl Prediction {
    /// The prediction that an exit code of `tepui rehearse` stands for.
    pub fn of_rehearsal(code: u8) -> Prediction {
        match code {
            0 => Prediction::Fits,
            1 | 2 => Prediction::Wrong,
            _ => Prediction::NoVerdict,
        }
    }

    /// The prediction that the field `fits` of a preview stands for.
    pub fn of_preview(fits: Option<bool>) -> Prediction {
        match fits {
            Some(true) => Prediction::Fits,
            Some(false) => Prediction::Wrong,
            None => Prediction::NoVerdict,
        }
    }

    /// The prediction that an exit code of `tepui plan what-if` stands for.
    pub fn of_plan(code: ExitCode) -> Prediction {
        if code == ExitCode::SUCCESS {
            Prediction::Fits
        } else if code == ExitCode::from(2) {
            Prediction::Wrong
        } else {
            Prediction::NoVerdict
        }
    }
}

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    flags: tepui_rehearse::Flags,
}

/// Runs `tepui rehearse` on `copy.json` in `directory`, with further `flags`.
pub fn rehearse(directory: &Path, change: &Change, flags: &[String]) -> Answer {
    let mut words = vec![
        "rehearse".to_owned(),
        format!("--from={}", directory.join("copy.json").display()),
        format!("--within={WITHIN_S}s"),
        "--jobs=1".to_owned(),
    ];
    words.extend_from_slice(flags);
    words.extend(change.rehearsal(directory));
    let interrupt: OnceLock<Arc<AtomicBool>> = OnceLock::new();
    let mut answer = String::new();
    let mut say = |line: &str| {
        if answer.is_empty() && !line.starts_with("So far:") {
            answer = line.into();
            // The verdict has arrived, so interrupt the rehearsal as Ctrl-C would. All that remains
            // is the slow search for remedies, which is not needed.
            interrupt
                .get()
                .inspect(|flag| flag.store(true, Ordering::Relaxed));
        }
    };
    let watch = |flag| drop(interrupt.set(flag));
    match tepui_rehearse::rehearse(&Arguments::parse_from(words).flags, &mut say, &watch) {
        Ok(code) => (Prediction::of_rehearsal(code), answer),
        Err(failure) => (Prediction::of_rehearsal(failure.code), failure.message),
    }
}

/// Calls the function behind `--dry-run` and the previews of the web UI. `None` if the change has
/// no preview, or the preview makes no statement about capacity.
pub fn preview(export: &Export, change: &Change) -> Option<Answer> {
    let agents = export
        .agents
        .iter()
        .filter(|(_, agent)| Some(&*agent.info.hostname) == change.host());
    let agents = Vec::from_iter(agents.map(|(id, _)| id.clone()));
    let scheduler = export.frameworks.iter().find(|one| one.apps().is_some())?;
    let framework_id = scheduler.info.id.as_ref()?.to_string();
    let of_app = |id: &str, change| RoomQuestion::App {
        framework_id: framework_id.clone(),
        id: id.into(),
        change,
    };
    let question = match &change.action {
        Action::Run(group) if group["apps"].is_array() => RoomQuestion::Group {
            framework_id,
            definition: group.clone(),
            replaced: Vec::new(),
        },
        Action::Run(app) => of_app(app["id"].as_str()?, AppQuestion::Define(app.clone())),
        Action::RunJob(job) => {
            let scheduler = export.frameworks.iter().find(|one| one.jobs().is_some())?;
            RoomQuestion::Run {
                framework_id: scheduler.info.id.as_ref()?.to_string(),
                job: job.clone(),
            }
        }
        Action::Scale(id, count) => of_app(id, AppQuestion::Scale(*count)),
        Action::Restart(id) => of_app(id, AppQuestion::Restart),
        Action::Drain { starts_first, .. } if *starts_first => {
            let capacity = Capacity::of(export).expect("the master created the export");
            let verdict = capacity.outage(&agents, Outage::StartFirst);
            let prediction = match verdict {
                Verdict::Fits | Verdict::FitsByPreempting(_) => Prediction::Fits,
                Verdict::DoesNotFit(_) => Prediction::Wrong,
                Verdict::CannotTell(_) => Prediction::NoVerdict,
            };
            return Some((prediction, format!("{verdict:?}")));
        }
        Action::Drain { .. } => {
            RoomQuestion::Drain(agents.iter().map(ToString::to_string).collect())
        }
        Action::Lose(_) => return None,
    };
    let answer = question.answer(export);
    Some((Prediction::of_preview(answer.fits), answer.sentence?))
}

/// Runs `tepui plan what-if` on `copy.json` in `directory`. It prints its answer itself.
pub fn what_if(directory: &Path, host: &str) -> Answer {
    let words = [
        "what-if".to_owned(),
        format!("--state={}", directory.join("copy.json").display()),
        format!("--lose=host={host}"),
    ];
    let no_master = |_: &str, _: &str| Err("there is no master".to_owned());
    let code = tepui_plan_cli::cli::run(words.map(OsString::from), &no_master);
    let prediction = Prediction::of_plan(code);
    (prediction, format!("{prediction:?}"))
}
