//! Writes Tepui's additions to the response to a change, above all its effects on data.

use super::Object;
use std::collections::BTreeMap;
use tepui_apps::{Changed, DataFate, LeftVolume, VolumeDifference};

/// Writes the keys of `tepui`. A flag that is false and a list that is empty are left out.
pub fn additions(json: &mut Object<'_>, changed: &Changed, is_dry_run: bool) {
    let plan = &changed.deployment;
    let data = &changed.data;
    // Without this key, release 0.4.0 previews with other rules.
    json.put_some("defaults", is_dry_run.then_some("0.4"));
    json.put_some("paused", changed.is_paused.then_some(true));
    json.put_some("unchanged", changed.is_unchanged.then_some(true));
    if plan.steps_to_run().next().is_some() {
        json.values("runs", plan.steps_to_run().map(ToString::to_string));
    }
    if !changed.volumes.is_empty() {
        json.objects("volumes", &changed.volumes, difference);
    }
    if !data.left_behind.is_empty() {
        json.objects("leftBehind", &data.left_behind, left_behind);
    }
    if !data.start_empty.is_empty() {
        let renames = BTreeMap::from_iter(data.renames.iter().map(|one| (&one.to, &one.from)));
        json.objects("startsEmpty", &data.start_empty, |json, empty| {
            let owner = &empty.owner;
            json.put("owner", owner.shown());
            json.put("named", owner.is_named_volume());
            json.values("paths", &empty.paths);
            json.put("needsOrder", data.unconfirmed.contains(owner));
            json.put("renamedFrom", renames.get(owner).map(|from| from.shown()));
        });
    }
    // The response for a pod is the pod's definition, which has no field for the deployment.
    if !is_dry_run && changed.apps.iter().any(|one| one.app.pod.is_some()) {
        super::deployment::started(json, plan);
    }
}

fn difference(json: &mut Object<'_>, volume: &VolumeDifference) {
    let VolumeDifference { before, after, .. } = volume;
    let action = match (before, after) {
        (None, _) => "add",
        (_, None) => "remove",
        _ => "change",
    };
    json.put("name", volume.id.shown());
    json.put("action", action);
    json.put("sizeMiB", after.as_ref().and_then(|one| one.size_mib));
    json.put(
        "previousSizeMiB",
        before.as_ref().and_then(|one| one.size_mib),
    );
}

fn left_behind(json: &mut Object<'_>, left: &LeftVolume) {
    let (fate, keep_seconds) = match left.fate {
        DataFate::StaysDefined => ("defined", None),
        DataFate::KeptIndefinitely => ("kept", None),
        DataFate::KeptFor(time) => ("expires", Some(time.as_secs())),
        DataFate::Deleted => ("deleted", None),
    };
    json.put("owner", left.owner.to_string());
    json.put("named", left.owner.volume().is_some());
    json.values("paths", &left.paths);
    json.objects("copies", &left.copies, |json, (key, host)| {
        json.put("id", &**key);
        json.put("host", host);
    });
    json.put("fate", fate);
    json.put_some("keepSeconds", keep_seconds);
}
