//! What a plan says about the instances of an app, and what else follows from its change.

use super::order::Target;
use super::report::{SubjectFacts, difference};
use tepui_api::change::Change;
use tepui_api::change::words::apps::{Effect, Pace, Part, Remark};
use tepui_apps::{App, Changed, Effect as Planned, PathId, RollingLimits};
use tepui_core::resources::Scalar;

/// The app whose instances an effect starts or stops, and how.
pub fn of_instances<'a>(effect: &'a Planned, changed: &Changed) -> Option<(&'a PathId, Effect)> {
    Some(match *effect {
        Planned::Create { ref app, instances } if instances > 0 => (app, Effect::Start(instances)),
        Planned::Scale {
            ref app, from, to, ..
        } if to > from => (app, Effect::Start(to - from)),
        Planned::Scale {
            ref app,
            to,
            running,
            ..
        } => (app, Effect::Stop(running.saturating_sub(to))),
        // A release only waits for this app, whose version has not been ready yet.
        Planned::Replace {
            ref app,
            to,
            running,
            outdated: 0,
            ..
        } if running <= to && keeps_tasks(app, changed) => (
            app,
            Effect::Start(Some(to - running).filter(|count| *count > 0)?),
        ),
        Planned::Replace {
            ref app,
            to,
            running,
            outdated,
            limits,
            ..
        } => {
            let effect = Effect::Replace {
                outdated,
                surplus: running.saturating_sub(to),
                pace: pace(app, limits, changed),
            };
            (app, effect)
        }
        Planned::RunStep(ref app) => (app, Effect::Run),
        Planned::Remove { ref app, running } => (app, Effect::Remove { running }),
        _ => return None,
    })
}

fn keeps_tasks(id: &PathId, changed: &Changed) -> bool {
    let after = difference(&changed.deployment, id).and_then(|one| one.after.as_ref());
    after.is_some_and(|one| one.last_config_change_at != one.version)
}

fn pace(id: &PathId, limits: RollingLimits, changed: &Changed) -> Option<Pace> {
    if limits.most == 0 {
        return None;
    }
    if limits.has_downtime {
        return Some(Pace::StopsFirst);
    }
    let found = difference(&changed.deployment, id)?;
    let peak = |amount: fn(&App) -> Scalar| {
        let versions = found.before.iter().chain(&found.after);
        let larger = versions
            .map(|one| amount(&one.app).to_f64())
            .fold(0.0, f64::max);
        ((larger * f64::from(limits.most)).min(1e12) * 1e3).round() as i64
    };
    Some(Pace::Within {
        ready_min: limits.least_ready as usize,
        running_max: limits.most as usize,
        cpus: peak(|app| app.cpus),
        mem: peak(|app| app.mem),
    })
}

/// Adds the remarks about a change of an existing app. `part` already has its effects.
pub fn add(part: &mut Part, subject: &SubjectFacts, change: &Change, changed: &Changed) {
    let (Target::App(id), Some(view)) = (&subject.target, &subject.view) else {
        return;
    };
    let old = &*view.definition.app;
    let remarks = &mut part.remarks;
    // These take over the rolling update, and do not approve it.
    let continues = matches!(
        change,
        Change::Scale { instances: 1.., .. } | Change::Restart { .. }
    );
    if continues && subject.has_canaries {
        remarks.extend(canaries(old));
    }
    match (change, subject.wanted.first()) {
        (Change::Scale { instances: 0, .. }, _) => {
            if old.autoscale.is_some_and(|rules| rules.min == 0) {
                remarks.push(Remark::StaysAsleep);
            }
        }
        (Change::Scale { .. }, _) if old.autoscale.is_some() => remarks.push(Remark::Autoscaled),
        // A restart keeps the app's version, so it adds no canaries.
        (Change::Restart { .. }, _) => remarks.extend(deadline(old)),
        (_, Some(wanted)) => {
            let after = difference(&changed.deployment, id).and_then(|one| one.after.as_ref());
            let new = after.map_or(old, |one| &one.app);
            if old.network.is_cluster() && !new.network.is_cluster() {
                remarks.push(Remark::LeavesNetwork);
            }
            let is_replaced = |(app, effect): &(String, Effect)| {
                app == id.as_str() && matches!(effect, Effect::Replace { .. })
            };
            if part.effects.iter().any(is_replaced) {
                add_resizing(remarks, old, wanted);
                remarks.extend(canaries(new));
                remarks.extend(deadline(new));
            } else if wanted.persistent_volumes().len() < old.persistent_volumes().len() {
                remarks.push(Remark::KeepsAddedVolumeSettings);
            }
        }
        _ => {}
    }
}

fn canaries(app: &App) -> Option<Remark> {
    (app.rollout.canaries > 0).then(|| Remark::Canaries {
        count: app.rollout.canaries,
        promote_seconds: app.rollout.auto_promote.map(|time| time.as_secs_f64()),
    })
}

fn deadline(app: &App) -> Option<Remark> {
    Some(Remark::Deadline {
        seconds: app.rollout.deadline?.as_secs_f64(),
        rolls_back: app.rollout.auto_revert,
    })
}

/// `wanted` is the requested definition, because the stored one keeps what volumes cannot give up.
fn add_resizing(remarks: &mut Vec<Remark>, old: &App, wanted: &App) {
    let [before, after] = [old, wanted].map(|app| {
        let volumes = app.persistent_volumes().into_iter();
        Vec::from_iter(volumes.map(|(_, volume)| volume.size_mib))
    });
    let amounts = |app: &App| [app.cpus, app.mem, app.disk];
    if !before.is_empty() && (before != after || amounts(old) != amounts(wanted)) {
        remarks.push(Remark::Resized);
    }
    if before.len() < after.len() {
        remarks.push(Remark::GainsVolume);
    }
    if before.len() > after.len() {
        remarks.push(Remark::KeepsAddedVolume);
    }
    if before.iter().zip(&after).any(|(old, new)| new < old) {
        remarks.push(Remark::KeepsGrownVolume);
    }
}
