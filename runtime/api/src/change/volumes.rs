//! The effects of app changes on persistent volumes.

use super::Plan;
use crate::schedulers::rollout::seconds;
use crate::schedulers::volumes::Volumes;
use crate::schedulers::{Connection, Stop};
use crate::time::Moment;
use tepui_services::App;

/// Describes what happens to the volumes of an app that is destroyed.
pub(super) fn say_fate(plan: &mut Plan, to: &mut Connection<'_>, wipe: bool) -> Result<(), Stop> {
    let volumes = match wipe {
        true => Volumes::default(),
        false => Volumes::read(to)?,
    };
    let keep = volumes.keep_seconds;
    let exception = match volumes.reclaims_early {
        false => "",
        true => ", unless another app needs their disk space",
    };
    let until = Moment(to.now().0.saturating_add((keep * 1e3) as u64));
    plan.say(match () {
        () if keep > 0.0 => format!(
            "Its persistent volumes are kept for {}, until {} UTC{exception}. Until then you can \
             recover them.",
            seconds(keep),
            until.near(to.now()),
        ),
        () if wipe => "Its persistent volumes are deleted, with all their data.".to_string(),
        () => "Its persistent volumes are deleted, with all their data: the scheduler runs \
               without --keep_volumes."
            .to_string(),
    });
    Ok(())
}

/// Describes the effects of resizing an app that has volumes.
pub(super) fn say_resizing(plan: &mut Plan, old: &App, new: &App) {
    let [before, after] = [old, new].map(|app| {
        let volumes = app.persistent_volumes().into_iter();
        Vec::from_iter(volumes.map(|(_, volume)| volume.size_mib))
    });
    let amounts = |app: &App| [app.cpus, app.mem, app.disk];
    if !before.is_empty() && (before != after || amounts(old) != amounts(new)) {
        plan.say(
            "Each instance is resized on its agent, and keeps its volumes. The extra resources \
             are reserved before it stops; if they are not available, it keeps running unchanged.",
        );
    }
    if before.len() < after.len() {
        plan.say(
            "Each instance gets a new, empty volume. Once that exists, it cannot be removed from \
             the app, even by a rollback.",
        );
    }
    if before.len() > after.len() {
        plan.say("A volume that was added later stays, with its data, if any instance has it.");
    }
    if before.iter().zip(&after).any(|(old, new)| new < old) {
        plan.say("A volume that has grown keeps its size.");
    }
}
