//! Reports what a change does to named volumes, and to the data of apps.

use std::collections::BTreeMap;
use tepui_api::schedulers::ChangeReport;
use tepui_api::schedulers::named::{ChangedVolume, LeftBehind, LeftCopy, StartsEmpty};
use tepui_services::{Changed, DataFate, LeftVolume, VolumeDifference};

pub fn add(report: &mut ChangeReport, changed: &Changed) {
    let data = &changed.data;
    report.volumes = changed.volumes.iter().map(difference).collect();
    report.left_behind = data.left_behind.iter().map(left_behind).collect();
    let renames = BTreeMap::from_iter(data.renames.iter().map(|one| (&one.to, &one.from)));
    for empty in &data.start_empty {
        report.starts_empty.push(StartsEmpty {
            owner: empty.owner.shown(),
            named: empty.owner.is_named_volume(),
            paths: empty.paths.iter().cloned().collect(),
            needs_order: data.unconfirmed.contains(&empty.owner),
            renamed_from: renames.get(&empty.owner).map(|from| from.shown()),
        });
    }
}

fn difference(volume: &VolumeDifference) -> ChangedVolume {
    let action = match (&volume.before, &volume.after) {
        (None, _) => "add",
        (_, None) => "remove",
        _ => "change",
    };
    ChangedVolume {
        name: volume.id.shown(),
        action: action.into(),
        size_mib: volume.after.as_ref().and_then(|one| one.size_mib),
        previous_size_mib: volume.before.as_ref().and_then(|one| one.size_mib),
    }
}

fn left_behind(left: &LeftVolume) -> LeftBehind {
    let (fate, keep_seconds) = match left.fate {
        DataFate::StaysDefined => ("defined", None),
        DataFate::KeptIndefinitely => ("kept", None),
        DataFate::KeptFor(time) => ("expires", Some(time.as_secs())),
        DataFate::Deleted => ("deleted", None),
    };
    let copies = left.copies.iter().map(|(key, host)| LeftCopy {
        id: key.to_string(),
        host: host.clone(),
    });
    LeftBehind {
        owner: left.owner.shown(),
        named: left.owner.is_named_volume(),
        paths: left.paths.iter().cloned().collect(),
        copies: copies.collect(),
        fate: fate.into(),
        keep_seconds,
    }
}
