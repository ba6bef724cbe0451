//! Changes of persistent volumes, and what changes of their apps do to them.

use super::{Change, NAMED, Plan};
use crate::answer::Refusal;
use crate::html::link::encoded;
use crate::query::start;
use crate::schedulers::rollout::seconds;
use crate::schedulers::volumes::{Volume, Volumes, persistent};
use crate::schedulers::{Call, Connection, Stop, absolute, counted};
use crate::time::Moment;
use serde_json::{Value, json};

/// The most volumes that one change deletes. Each costs a request.
const DELETED_MAX: usize = 100;

/// Plans a change of the volumes that `ids` names.
pub(super) fn plan(change: &Change, ids: &str, to: &mut Connection<'_>) -> Result<Plan, Stop> {
    let app = absolute(change.name());
    let all = Volumes::read(to)?.volumes;
    // The right was checked for this app, so volumes of others do not count.
    let all: Vec<&Volume> = all.iter().filter(|one| one.app == app).collect();
    let find = |id: &str| {
        let text = format!("{app} has no volume {}.", start(id, 100));
        let unknown = Refusal::NotFound(text, "Look at the list of apps.".to_string());
        all.iter().copied().find(|one| one.id == id).ok_or(unknown)
    };
    let named: Vec<&Volume> = ids.split(',').map(find).collect::<Result<_, _>>()?;
    let what = format!("{} of {app}", counted(named.len(), "volume"));
    let own: Vec<&str> = all
        .iter()
        .filter(|one| ["used", "idle"].contains(&&*one.state))
        .map(|one| &*one.id)
        .collect();
    let mut plan;
    if let Change::TakeBack { .. } = change {
        // With more of them, only a user can choose. The scheduler then says so.
        let replaced = if own.len() > named.len() {
            &[][..]
        } else {
            &own
        };
        let body = json!({ "volumes": Value::from_iter(ids.split(',')), "replace": replaced });
        let call = Call::new("POST", "/v2/volumes/attach".to_string(), Some(&body));
        plan = Plan::new(["Take back", "Took back"], &what, call);
        if replaced.is_empty() {
            plan.say("If the app does not exist, it is created from the definition that it had.");
        }
        for id in replaced.iter().take(NAMED) {
            plan.say(format!(
                "Volume {id} makes way, and is kept. Its task ends."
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
        plan.say("The data is deleted forever.");
        plan.planned.preview.typed = Some(app.clone());
    }
    for one in named.iter().take(NAMED) {
        plan.say(format!("Volume {}: {}.", one.id, one.text()));
    }
    plan.expect(&(Vec::from_iter(named.iter().map(|one| &one.state)), own));
    Ok(plan)
}

/// Says what becomes of the volumes of an app that is destroyed.
pub(super) fn say_fate(plan: &mut Plan, to: &mut Connection<'_>, wipe: bool) -> Result<(), Stop> {
    let volumes = match wipe {
        true => Volumes::default(),
        false => Volumes::read(to)?,
    };
    let keep = volumes.keep_seconds;
    let exception = match volumes.reclaims_early {
        Some(false) => "",
        Some(true) | None => ", unless another app needs their disk space",
    };
    let until = Moment(to.now().0.saturating_add((keep * 1e3) as u64));
    plan.say(match () {
        () if keep > 0.0 => format!(
            "Its persistent volumes are kept for {}, until {} UTC{exception}. Until then you can \
             take them back.",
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

/// Says so if an app with volumes gets another size.
pub(super) fn say_resizing(plan: &mut Plan, old: &Value, new: &Value) {
    let sizes = |app: &Value| {
        let volumes = persistent(app).into_iter().map(|one| one["size"].as_f64());
        let own = [("cpus", 1.0), ("mem", 128.0), ("disk", 0.0)];
        let own = own.map(|(key, default)| app[key].as_f64().or(Some(default)));
        own.into_iter().chain(volumes).collect::<Vec<_>>()
    };
    if !persistent(old).is_empty() && sizes(old) != sizes(new) {
        plan.say(
            "Each instance is resized on its agent, and keeps its volumes. What it needs in \
             addition is reserved before it ends; without room, it goes on as it is.",
        );
    }
    let mut both = persistent(old).into_iter().zip(persistent(new));
    if both.any(|(old, new)| new["size"].as_f64() < old["size"].as_f64()) {
        plan.say("A volume that has grown keeps its size.");
    }
}
