//! Changes to persistent volumes, and the effects of app changes on them.

use super::{Change, NAMED, Plan};
use crate::answer::Refusal;
use crate::link::encoded;
use crate::query::start;
use crate::schedulers::rollout::seconds;
use crate::schedulers::volumes::{Volume, Volumes};
use crate::schedulers::{Call, Connection, Stop, absolute, counted};
use crate::time::Moment;
use serde_json::{Value, json};
use tepui_services::App;

/// The maximum number of volumes that one change can delete. Each needs a separate request.
const DELETED_MAX: usize = 100;
/// A replaced volume that expires is kept for at least a day, whatever `--keep_volumes` says.
const REPLACED_SECONDS_MIN: f64 = 86_400.0;

pub(super) fn plan_backup(name: &str, is_named: bool) -> Plan {
    let name = absolute(name);
    let key = if is_named { "volume" } else { "appId" };
    let call = Call::new(
        "POST",
        "/v2/backups".to_string(),
        Some(&json!({ key: name })),
    );
    let mut plan = Plan::new(["Back up", "Started to back up"], &name, call);
    plan.say("Nothing is stopped. The backup is kept until you wipe it.");
    plan.planned.only_adds = true;
    plan
}

/// Plans a change of the volumes that `ids` names.
pub(super) fn plan(change: &Change, ids: &str, to: &mut Connection<'_>) -> Result<Plan, Stop> {
    let app = absolute(change.name());
    let listed = Volumes::read(to)?;
    // The permission was checked for this app only, so ignore the volumes of other apps.
    let all: Vec<&Volume> = listed.volumes.iter().filter(|one| one.app == app).collect();
    let find = |id: &str| {
        let text = format!("{app} has no volume {}.", start(id, 100));
        let unknown = Refusal::NotFound(text, "See the list of apps.".to_string());
        all.iter().copied().find(|one| one.id == id).ok_or(unknown)
    };
    let named: Vec<&Volume> = ids.split(',').map(find).collect::<Result<_, _>>()?;
    let what = format!("{} of {app}", counted(named.len(), "volume"));
    let own: Vec<&str> = all
        .iter()
        .filter(|one| one.is_attached())
        .map(|one| &*one.id)
        .collect();
    let mut plan;
    if let Change::TakeBack { .. } = change {
        // If the app has more volumes than are recovered, the user must choose which to replace.
        // The scheduler's error says so.
        let replaced = if own.len() > named.len() {
            &[][..]
        } else {
            &own
        };
        let body = json!({ "volumes": Value::from_iter(ids.split(',')), "replace": replaced });
        let call = Call::new("POST", "/v2/volumes/attach".to_string(), Some(&body));
        plan = Plan::new(["Recover", "Recovered"], &what, call);
        if replaced.is_empty() {
            plan.say("If the app does not exist, it is recreated with its last definition.");
        }
        for id in replaced.iter().take(NAMED) {
            plan.say(format!(
                "Volume {id} is replaced, and its task is stopped. {}",
                retention(&listed)
            ));
        }
        plan.apps.push(app.clone());
    } else if named.len() > DELETED_MAX {
        let text = format!("At most {DELETED_MAX} volumes are deleted at once.");
        return Err(Refusal::Invalid(text).into());
    } else {
        let mut calls = named.iter().map(|one| Call {
            done: Some(format!("Deleted volume {} of {app}.", start(&one.id, 100))),
            ..Call::new("DELETE", format!("/v2/volumes/{}", encoded(&one.id)), None)
        });
        let first = calls.next().expect("a split yields at least one part");
        plan = Plan::new(["Delete", "Deleted"], &what, first);
        plan.further = calls.collect();
        plan.say("The data is permanently deleted.");
        plan.planned.preview.typed = Some(app.clone());
    }
    for one in named.iter().take(NAMED) {
        plan.say(format!("Volume {}: {}.", one.id, one.text()));
    }
    plan.expect(&(Vec::from_iter(named.iter().map(|one| &one.state)), own));
    Ok(plan)
}

/// Plans a change of one copy of a named volume.
pub(super) fn plan_named(change: &Change, id: &str, to: &mut Connection<'_>) -> Result<Plan, Stop> {
    let name = absolute(change.name());
    let mut copies = Volumes::read(to)?.named;
    // The permission was checked for this volume only.
    copies.retain(|one| one.name == name && !one.id.is_empty());
    let Some(copy) = copies.iter().find(|one| one.id == id) else {
        let text = format!("The volume {name} has no copy {}.", start(id, 100));
        return Err(Refusal::NotFound(text, "See the list of apps.".to_string()).into());
    };
    let what = match copy.current {
        true => format!("the volume {name}"),
        false => format!("an earlier copy of the volume {name}"),
    };
    let attached = copies.iter().find(|one| one.is_attached());
    let mut plan;
    if let Change::TakeBack { .. } = change {
        let replaced = Vec::from_iter(attached.map(|one| &one.id));
        let body = json!({ "volumes": [id], "replace": replaced });
        let call = Call::new("POST", "/v2/volumes/attach".to_string(), Some(&body));
        plan = Plan::new(["Recover", "Recovered"], &what, call);
        plan.say(match attached {
            Some(_) => {
                "The current copy is replaced, and the tasks that mount it are stopped. Its data \
                 stays until you delete it."
            }
            None => "If its group does not define the volume, it is added again.",
        });
        let mut others = copies.iter().filter(|one| one.id != id);
        if others.any(|one| one.state == "unused") {
            plan.say("The unused copy is replaced. Its data stays until you delete it.");
        }
    } else {
        let call = Call::new("DELETE", format!("/v2/volumes/{}", encoded(id)), None);
        plan = Plan::new(["Delete", "Deleted"], &what, call);
        plan.say("The data is permanently deleted.");
        if copy.is_attached() {
            plan.say("Its group still defines the volume, so its apps get a new, EMPTY one.");
        }
        plan.planned.preview.typed = Some(name.clone());
    }
    plan.say(format!(
        "It is {}: {}.",
        start(&copy.state, 20),
        copy.text()
    ));
    plan.expect(&(&copy.state, attached.map(|one| &one.id)));
    Ok(plan)
}

/// Describes how long a replaced volume is certain to be kept.
fn retention(listed: &Volumes) -> String {
    if listed.keeps_replaced {
        return "Its data stays until you delete it.".to_string();
    }
    let time = seconds(listed.keep_seconds.max(REPLACED_SECONDS_MIN));
    let exception = match listed.reclaims_early {
        false => "",
        true => ", or earlier if an app needs its disk space",
    };
    format!("Its data can be deleted after {time}{exception}.")
}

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
