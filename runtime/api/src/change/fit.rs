//! Adds a capacity check to a preview, and the command that rehearses the change.

use super::Change;
use super::words::apps::{Effect, Part, Subject};
use crate::act::{AppQuestion, Preview, RoomQuestion};
use crate::schedulers::{Scheduler, absolute};
use serde_json::{Value, json};

/// Adds the question whether the cluster has enough capacity for a change of an app or a group.
/// The scheduler has planned it, so it has no oversized constraints.
pub(super) fn of_app(preview: &mut Preview, scheduler: &Scheduler, change: &Change, part: &Part) {
    let id = absolute(change.name());
    let framework_id = scheduler.framework_id.clone();
    let effects = part.effects.iter();
    let replaced =
        effects.filter(|(_, effect)| matches!(effect, Effect::Replace { .. } | Effect::Run));
    let replaced = Vec::from_iter(replaced.map(|(app, _)| app.clone()));
    let define = |definition| {
        let definition = with_instances(definition, part);
        if part.is_new || !replaced.is_empty() {
            AppQuestion::Define(definition)
        } else {
            AppQuestion::Adjust(definition)
        }
    };
    let (arguments, question) = match change {
        Change::Scale { instances, .. } => {
            let arguments = vec!["--scale".into(), format!("{id}={instances}")];
            (arguments, AppQuestion::Scale(*instances))
        }
        Change::Destroy { .. } => (Vec::new(), AppQuestion::Destroy),
        Change::Restart { .. } => (vec!["--restart".into(), id.clone()], AppQuestion::Restart),
        // A file with only an id and a version has reverted a group.
        Change::PutApp { .. } if matches!(part.subject, Subject::Group) => return,
        Change::PutApp { definition } | Change::PutPod { definition } => {
            (vec!["FILE".into()], define(definition))
        }
        Change::Revert { .. } if let Some(definition) = &part.reverted => {
            (Vec::new(), define(definition))
        }
        Change::Rollback { deployment } => {
            return preview.ask_for_room(RoomQuestion::Rollback {
                framework_id,
                deployment: deployment.clone(),
            });
        }
        Change::RollbackProject { .. } => match &part.reverted {
            Some(definition) if definition.get("apps").is_some() => {
                return preview.ask_for_room(RoomQuestion::Group {
                    framework_id,
                    definition: definition.clone(),
                    replaced,
                });
            }
            Some(definition) => (Vec::new(), define(definition)),
            None if part.effects.is_empty() => return,
            None => {
                preview.cannot_tell = true;
                let text =
                    "Cannot tell whether this fits: the capacity check takes one group or app.";
                return preview.effects.push(text.into());
            }
        },
        Change::PutGroup { definition } => {
            rehearse(preview, scheduler, vec!["FILE".into()]);
            return preview.ask_for_room(RoomQuestion::Group {
                framework_id,
                definition: definition.clone(),
                replaced,
            });
        }
        _ => return,
    };
    if !arguments.is_empty() {
        rehearse(preview, scheduler, arguments);
    }
    preview.ask_for_room(RoomQuestion::App {
        framework_id,
        id,
        change: question,
    });
}

/// The definition, with the number of instances that its autoscaling begins with.
fn with_instances(definition: &Value, part: &Part) -> Value {
    let mut definition = definition.clone();
    let count = part.instances[1];
    if !part.is_autoscaled {
        return definition;
    }
    match part.subject {
        Subject::Pod if definition["scaling"].is_object() => {
            definition["scaling"]["instances"] = count.into();
        }
        Subject::Pod => definition["scaling"] = json!({ "instances": count }),
        _ => definition["instances"] = count.into(),
    }
    definition
}

/// Sets the command that rehearses the change. `arguments` follow `tepui rehearse`.
pub(super) fn rehearse(preview: &mut Preview, scheduler: &Scheduler, mut arguments: Vec<String>) {
    arguments.insert(0, "rehearse".into());
    let selector = &scheduler.selector;
    arguments.extend((!selector.is_empty()).then(|| format!("--framework={selector}")));
    preview.rehearse = arguments;
}
