//! Tells the user of a stop that needed SIGKILL, and of an image's data that no volume keeps.

use crate::session::Session;
use crate::show::schedulers::Scheduler;
use crate::text::day_clock;
use tepui_api::schedulers::{App, AppDetail, ForcedStop, Notices};
use tepui_api::time::Moment;

/// Reads an app's notices. Errors are ignored, because they only add to a command's result.
fn read(session: &mut Session<'_, '_>, of: &Scheduler, app: &str) -> Notices {
    let path = format!("{}&notices=true", of.path("apps", app));
    session.view(&path).unwrap_or_default()
}

fn describe(stop: &ForcedStop, is_pod: bool, now: Moment) -> String {
    let key = if is_pod {
        "lifecycle.killGracePeriodSeconds"
    } else {
        "taskKillGracePeriodSeconds"
    };
    format!(
        "At {} UTC, a task on {} was killed with SIGKILL, because it did not stop within its grace \
         period. It may have lost unsaved data. Raise {key}, or make it handle its stop signal.",
        day_clock(stop.at, now),
        stop.host
    )
}

/// Prints the warnings about an app that the deployment with this id has changed.
pub(super) fn warn(session: &mut Session<'_, '_>, of: &Scheduler, app: &App, deployment_id: &str) {
    let notices = read(session, of, &app.id);
    let mut warnings = Vec::new();
    if let Some(stop) = &notices.forced_stop
        && stop.deployment_id.as_deref() == Some(deployment_id)
    {
        warnings.push(describe(stop, app.progress.pod, session.now()));
    }
    for path in &notices.uncovered_volumes {
        warnings.push(format!(
            "The image declares {path} as a VOLUME, but no volume covers it. Its files are lost \
             when a task stops. To keep them, add a persistent volume at that path."
        ));
    }
    for warning in warnings {
        let text = session.shown(&format!("Warning: {}: {warning}", app.id));
        session.hint(format_args!("{text}"));
    }
}

/// The sentence of `tepui why` about the last stop of one of the app's tasks that needed SIGKILL.
pub fn why(session: &mut Session<'_, '_>, view: &AppDetail) -> Option<String> {
    let of = Scheduler {
        framework: Some(view.scheduler.framework_id.clone()),
        ..Scheduler::default()
    };
    let stop = read(session, &of, &view.app.id).forced_stop?;
    Some(describe(&stop, view.app.progress.pod, session.now()))
}
