//! Adds a capacity check to a preview, and the command that rehearses the change.

use super::{Change, Plan};
use crate::act::{AppQuestion, Preview, RoomQuestion};
use crate::schedulers::{Connection, Scheduler, absolute};
use serde_json::Value;

/// Adds to `plan` the question whether the cluster has enough capacity for a change of an app.
///
/// `current` is the current JSON of that app, or null. `replaced` lists the apps whose instances
/// are replaced. Call this only after the scheduler's dry run has succeeded, because the dry run
/// rejects oversized constraints.
pub(super) fn of_app(
    plan: &mut Plan,
    to: &Connection<'_>,
    change: &Change,
    current: &Value,
    replaced: Vec<String>,
) {
    let id = absolute(change.name());
    let (arguments, question) = match change {
        Change::Scale { instances, .. } => {
            let arguments = vec!["--scale".into(), format!("{id}={instances}")];
            (arguments, AppQuestion::Scale(*instances))
        }
        Change::Destroy { .. } => {
            return plan.planned.preview.ask_for_room(RoomQuestion::App {
                framework_id: to.framework().id.to_string(),
                id,
                change: AppQuestion::Destroy,
            });
        }
        Change::Restart { .. } => (vec!["--restart".into(), id.clone()], AppQuestion::Restart),
        Change::PutApp { definition } | Change::PutPod { definition } => {
            let question = if !replaced.is_empty() || current.is_null() {
                AppQuestion::Define(definition.clone())
            } else {
                AppQuestion::Adjust(definition.clone())
            };
            (vec!["FILE".into()], question)
        }
        Change::PutGroup { definition } => {
            rehearse(
                &mut plan.planned.preview,
                to.scheduler(),
                vec!["FILE".into()],
            );
            return plan.planned.preview.ask_for_room(RoomQuestion::Group {
                framework_id: to.framework().id.to_string(),
                definition: definition.clone(),
                replaced,
            });
        }
        _ => return,
    };
    rehearse(&mut plan.planned.preview, to.scheduler(), arguments);
    plan.planned.preview.ask_for_room(RoomQuestion::App {
        framework_id: to.framework().id.to_string(),
        id,
        change: question,
    });
}

pub(super) fn of_job(plan: &mut Plan, to: &Connection<'_>, job: &Value) {
    rehearse(
        &mut plan.planned.preview,
        to.scheduler(),
        vec!["FILE".into()],
    );
    // Check only jobs with short constraints: the scheduler has not validated this job yet, and a
    // long pattern can be slow to compile.
    if job["constraints"].to_string().len() <= 200 {
        plan.planned.preview.ask_for_room(RoomQuestion::Run {
            framework_id: to.framework().id.to_string(),
            job: job.clone(),
        });
    }
}

/// Sets the command that rehearses the change. `arguments` follow `tepui rehearse`.
pub(super) fn rehearse(preview: &mut Preview, scheduler: &Scheduler, mut arguments: Vec<String>) {
    arguments.insert(0, "rehearse".into());
    let selector = &scheduler.selector;
    arguments.extend((!selector.is_empty()).then(|| format!("--framework={selector}")));
    preview.rehearse = arguments;
}
