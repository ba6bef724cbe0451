//! Why an app, a job or a submission waits.

use super::find;
use crate::attention;
use crate::failure::Failure;
use crate::session::Session;
use crate::show::{operations, queue, volumes, write_json};
use crate::text::{day_clock, plain};
use tepui_api::schedulers::{AppDetail, JobDetail};

/// Handles `tepui why` for an app, a job or a submission, using its scheduler's reasons. Returns
/// false if no responding scheduler has this name.
pub fn why(session: &mut Session<'_, '_>, name: &str, json: bool) -> Result<bool, Failure> {
    let now = session.now();
    let mut sentences: Vec<String> = Vec::new();
    let mut not_reachable = None;
    if let Some(view) = find::<AppDetail>(session, "apps", name) {
        let forced_stop = crate::act::schedulers::notices::why(session, &view);
        let operations = operations::of_app(session, &view);
        let AppDetail {
            app, last_failure, ..
        } = view;
        let state = format!(
            "{} {} is {}: {}.",
            if app.progress.pod { "Pod" } else { "App" },
            app.id,
            app.word(),
            app.summary()
        );
        sentences.push(state);
        sentences.extend(operations);
        if app.progress.status == "waiting" {
            sentences.extend(attention::of_agents(session));
        }
        sentences.extend(app.progress.why_not_ready().map(str::to_owned));
        attention::add_claim(session, &app.id, &mut sentences);
        not_reachable = app.progress.not_reachable;
        let rollout = app.progress.rollout;
        let load = app.progress.autoscale;
        sentences.extend(rollout.map(|one| format!("Rolling update: {}.", one.text())));
        sentences.extend(load.map(|one| format!("Autoscaling: {}", one.text())));
        // The scheduler's own reason already describes the failed deployment, unless the app has
        // another problem.
        let is_said = |reason: &String| sentences.iter().any(|one| one.contains(reason.as_str()));
        let failed_deployment = app
            .progress
            .failed_deployment
            .filter(|last| last.is_current && !last.reason.iter().any(is_said));
        sentences.extend(failed_deployment.map(|last| {
            let at = day_clock(last.at, now);
            format!("At {at} UTC, its last deployment {}", last.text())
        }));
        sentences.extend(last_failure.map(|last| {
            let at = day_clock(last.at, now);
            format!(
                "Last failure at {at} UTC on {}: {}",
                last.host, last.message
            )
        }));
        sentences.extend(forced_stop);
    } else if let Some(view) = find::<JobDetail>(session, "jobs", name) {
        let job = view.row;
        sentences.push(format!("Job {}: {}.", job.name, job.word()));
        if job.word() == "queued" {
            sentences.extend(attention::of_agents(session));
        }
        sentences.extend(job.waiting.iter().map(|one| one.text.clone()));
        attention::add_claim(session, &format!("job {}", job.name), &mut sentences);
        sentences.extend(job.trouble());
    } else if let Some(of_submission) = queue::why(session, name) {
        sentences = of_submission;
    } else if let Some(of_volume) = volumes::why(session, name) {
        sentences = of_volume;
    } else {
        return Ok(false);
    }
    if json {
        sentences.extend(not_reachable);
        let json = serde_json::json!({ "asked": name, "sentences": sentences });
        return write_json(session, json.to_string().as_bytes()).map(|()| true);
    }
    for sentence in sentences {
        session.say(format_args!("{}", session.shown(&sentence)))?;
    }
    // Do not shorten this text, which ends with the fix.
    if let Some(text) = not_reachable {
        session.say(format_args!("{}", plain(&text)))?;
    }
    Ok(true)
}
