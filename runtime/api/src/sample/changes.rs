//! The made-up scheduler's plans for changes of apps and deployments. It stores nothing.

use super::{ok, ordered, refused};
use crate::change::words::apps::{
    self as words, DefinedVolume, EarlierData, Effect, EmptyData, LeftData, Pace, Part, Remark,
    Started, Subject, VolumeChange,
};
use crate::change::{Change, Noun, differences};
use crate::schedulers::definitions::ShowDefinition;
use crate::schedulers::protocol::{Order, Outcome, Plan, Question};
use crate::schedulers::{
    App, Call, Deployment, ListDeployments, Reply, ShowApp, absolute, is_short_version,
    short_version,
};
use serde_json::{Value, json};
use tepui_apps::{DataFate, PathId};

const VERSION: &str = "2026-12-17T13:58:00.000Z";
const EARLIER: &str = "2026-12-09T09:30:00.000Z";
const BASIS: &str = "00000000ba515000";

pub(super) fn reply(call: &Call) -> Option<Reply> {
    respond(call, |_, _| {})
}

/// Like [`reply`], for [`super::with_named_volumes`].
pub(super) fn with_named_volumes(call: &Call) -> Option<Reply> {
    respond(call, add_named_volumes)
}

fn respond(call: &Call, complete: fn(&Change, &mut Part)) -> Option<Reply> {
    let order = ordered(call)?;
    if order.noun() != Noun::Apps {
        return None;
    }
    let mut plan = words::Plan {
        basis: BASIS.into(),
        balancers: 1,
        ..words::Plan::default()
    };
    for change in &order.changes {
        let mut part = match part(change, order.force) {
            Ok(part) => part,
            Err(refusal) => return Some(refusal),
        };
        complete(change, &mut part);
        plan.parts.push(part);
    }
    Some(match call.applies() {
        true => ok(&outcome(&order, plan)),
        false => ok(&Plan::Apps(Box::new(plan))),
    })
}

fn outcome(order: &Order, plan: words::Plan) -> Outcome {
    let mut empty = plan.parts.iter().flat_map(|part| &part.data.empty);
    let lacks_order =
        empty.any(|empty| empty.needs_order && !order.start_empty.contains(&empty.owner.shown()));
    if lacks_order || order.basis.as_ref().is_some_and(|basis| basis != BASIS) {
        return Outcome::Unconfirmed(Plan::Apps(Box::new(plan)));
    }
    let deployment = match order.changes[0] {
        Change::Pause { .. } | Change::Cancel { .. } | Change::ResetDelay { .. } => None,
        Change::Promote { .. } | Change::Resume { .. } => Some("d-1"),
        _ => Some("d-2"),
    };
    let started = deployment.map(|id| Started {
        deployment: id.into(),
        version: VERSION.into(),
        release: None,
    });
    Outcome::Applied(Box::new(words::done(order, &plan, started.as_ref())))
}

fn ask<Q: Question>(question: &Q) -> Option<Q::Answer> {
    super::reply(&Call::question(question)).read().ok()
}

fn definition(id: &str, version: &str) -> Option<Value> {
    let question = ShowDefinition {
        id: id.into(),
        version: version.into(),
    };
    ask(&question).map(Value::Object)
}

fn read(definition: &Value) -> Option<tepui_apps::App> {
    let mut app = tepui_formats::apps(definition).ok()?.pop()?;
    app.normalise();
    Some(app)
}

fn refusal(status: u16, body: &Value) -> Reply {
    Reply { status, ..ok(body) }
}

fn part(change: &Change, force: bool) -> Result<Part, Reply> {
    let id = absolute(change.name());
    if change
        .definition()
        .is_some_and(|one| one["cpus"].is_string())
    {
        let details = json!([{ "path": "/cpus", "errors": ["must be a number"] }]);
        let body = json!({ "message": "Invalid JSON", "details": details });
        return Err(refusal(422, &body));
    }
    let current = ask(&ShowApp {
        id: id.clone(),
        ..ShowApp::default()
    });
    match (change, current) {
        (Change::PutGroup { .. } | Change::DestroyGroup { .. }, _) => Ok(Part {
            subject: Subject::Group,
            is_new: id != "/shop",
            ..Part::default()
        }),
        (Change::Promote { .. } | Change::Pause { .. } | Change::Resume { .. }, _)
        | (Change::Rollback { .. } | Change::Cancel { .. }, _) => of_deployment(change),
        (Change::PutApp { definition } | Change::PutPod { definition }, None) => {
            let count = read(definition).map_or(1, |app| app.instances);
            Ok(Part {
                is_new: true,
                instances: [0, count],
                effects: vec![(id, Effect::Start(count))],
                ..Part::default()
            })
        }
        (_, None) => Err(refused(404, &format!("There is no app {id}."))),
        (_, Some(view)) => {
            let takes_over = view.deployment.is_some();
            let stops = matches!(change, Change::Destroy { .. } | Change::ResetDelay { .. });
            if takes_over && !force && !stops {
                let text =
                    format!("A deployment of {id} is in progress. Wait for it, or use --force.");
                let body = json!({ "message": text, "reason": "deploying" });
                return Err(refusal(409, &body));
            }
            let part = of_app(change, &view.app, &view.definition)?;
            Ok(Part { takes_over, ..part })
        }
    }
}

fn of_app(change: &Change, app: &App, current: &Value) -> Result<Part, Reply> {
    let old = read(current).expect("the sample's definitions are valid");
    let mut part = Part {
        instances: [app.instances; 2],
        ..Part::default()
    };
    let mut compare = |new: &Value, written: &Value| {
        let new = read(new).ok_or_else(|| refused(422, "Object is not valid"))?;
        part.settings = differences::of_apps(&old, &new, written);
        part.instances[1] = new.instances;
        Ok::<_, Reply>(new.instances)
    };
    let scale = |to: u32| match to.checked_sub(app.instances) {
        Some(more) if more > 0 => Effect::Start(more),
        _ => Effect::Stop(app.running.saturating_sub(to)),
    };
    let effect = match change {
        Change::PutApp { definition } => {
            compare(definition, definition)?;
            replacement(app)
        }
        Change::Revert { version, .. } => {
            // Every full version has the earlier definition.
            let is_short = is_short_version(version);
            if is_short && *version != short_version(EARLIER) {
                let text = format!("{} has no version {version}.", app.id);
                return Err(refused(404, &text));
            }
            let earlier = definition(&app.id, EARLIER).expect("each app has an earlier version");
            let count = compare(&earlier, &Value::Null)?;
            part.version = if is_short { EARLIER } else { version }.into();
            scale(count)
        }
        Change::Scale { instances, .. } => {
            part.remarks
                .extend(old.autoscale.map(|_| Remark::Autoscaled));
            scale(*instances)
        }
        Change::Restart { .. } => {
            part.remarks
                .extend(old.rollout.deadline.map(|time| Remark::Deadline {
                    seconds: time.as_secs_f64(),
                    rolls_back: true,
                }));
            replacement(app)
        }
        Change::Destroy { wipe, .. } => {
            part.remarks.extend(old.is_resident().then_some(match wipe {
                true => Remark::VolumesWiped,
                false => Remark::VolumesKept {
                    seconds: 259_200,
                    reclaims_early: true,
                },
            }));
            Effect::Remove {
                running: app.running,
            }
        }
        _ => return Ok(part),
    };
    part.effects.push((app.id.clone(), effect));
    Ok(part)
}

/// Half of the instances stay ready. Only `/shop/db` gets no further ones.
fn replacement(app: &App) -> Effect {
    let more = if app.id == "/shop/db" {
        0
    } else {
        app.instances / 2
    };
    let most = app.instances + more;
    Effect::Replace {
        outdated: app.running,
        surplus: 0,
        pace: Some(Pace::Within {
            ready_min: app.instances as usize / 2,
            running_max: most as usize,
            cpus: i64::from(most) * 2000,
            mem: i64::from(most) * 512_000,
        }),
    }
}

fn of_deployment(change: &Change) -> Result<Part, Reply> {
    let id = absolute(change.name());
    let listed = ask(&ListDeployments::default()).expect("the sample has a deployment");
    let is_named = |one: &Deployment| one.id == change.name() || one.apps[0].starts_with(&id);
    let Some(found) = listed.items.into_iter().find(is_named) else {
        let next = "`tepui apps` shows the state of each app. For a host, use `tepui reactivate`.";
        let message = format!("No deployment is in progress for {id}.");
        return Err(refusal(404, &json!({ "message": message, "next": next })));
    };
    let app = found.apps[0].clone();
    let mut part = Part::default();
    match change {
        Change::Cancel { .. } => {}
        Change::Rollback { .. } => {
            let effect = Effect::Replace {
                outdated: 1,
                surplus: 0,
                pace: None,
            };
            part.effects.push((app.clone(), effect));
        }
        _ => {
            let current = found.current.apps.into_iter();
            part.remarks = current.map(|app| Remark::Progress(Box::new(app))).collect();
        }
    }
    part.subject = Subject::Deployment { app, app_count: 1 };
    Ok(part)
}

fn add_named_volumes(change: &Change, part: &mut Part) {
    let owner = |name: &str| match name.starts_with("/shop/") {
        true => PathId::of_volume_name(name).expect("it is valid"),
        false => PathId::parse(name).expect("it is valid"),
    };
    let empty = |name: &str, earlier| EmptyData {
        owner: owner(name),
        paths: vec![String::from("/data")],
        needs_order: name == "/shop/files",
        earlier,
    };
    let defined = |name: &str, change| DefinedVolume {
        name: name.into(),
        change,
    };
    let data = &mut part.data;
    match (change, &*absolute(change.name())) {
        (Change::Destroy { .. }, "/shop/web") => data.staying.push(owner("/shop/data")),
        (Change::PutGroup { .. }, "/shop") => {
            let hint = "/shop/files: first run `tepui volumes rename /shop/data /shop/files`.";
            part.hints.push(hint.into());
            data.defined = vec![
                defined("/shop/data", VolumeChange::Remove),
                defined("/shop/files", VolumeChange::Add(Some(1024))),
            ];
            data.left.push(LeftData {
                copies: 1,
                owner: owner("/shop/data"),
                paths: vec![String::from("/data")],
                hosts: vec![String::from("agent-0001")],
                fate: DataFate::KeptIndefinitely,
            });
            data.empty.push(empty("/shop/files", None));
        }
        (Change::PutApp { .. }, "/shop/new") => {
            let earlier = EarlierData::Unused(owner("/shop/old"));
            data.empty.push(empty("/shop/new", Some(earlier)));
        }
        (Change::PutApp { .. }, "/new") => {
            let earlier = EarlierData::Kept {
                app: owner("/old"),
                id: String::from("v-2"),
            };
            data.empty.push(empty("/new", Some(earlier)));
        }
        _ => {}
    }
}
