//! The made-up scheduler's answers about volumes, backups and operations.

use super::{NOW, ago, answer, edit, edit_app, ok, ordered};
use crate::change::{Change, Noun, words};
use crate::schedulers::named::{MountingApp, NamedDetails, OtherTask};
use crate::schedulers::operations::ListOperations;
use crate::schedulers::protocol::{Outcome, Plan};
use crate::schedulers::storage::{Backups, ListBackups, ListVolumes, Listed, Mounted, Volume};
use crate::schedulers::usage::ShowVolumeUsage;
use crate::schedulers::{Call, ListApps, Reply, ShowGroup};
use crate::time::{DAY, Moment};
use serde_json::json;
use std::sync::Arc;
use tepui_apps::{
    PathId, PlanWarning, PlannedCopy, ReplacedVolume, VolumeCondition, VolumeCopy, VolumeEffect,
    VolumePlan,
};
use tepui_core::ids::AgentId;
use tepui_core::procedure::Kind;
use tepui_core::time::Wall;
use tepui_workload::Agent;

const BASIS: &str = "00000000000000b1";

pub(super) fn reply(call: &Call) -> Option<Reply> {
    let operations = |question: ListOperations| {
        let mut rows = vec![super::operations::of_volume()];
        rows.retain(|row| question.id.as_ref().is_none_or(|id| *id == row.id));
        Some(rows)
    };
    answer(call, |_: ListVolumes| Some(listed()))
        .or_else(|| answer(call, |_: ListBackups| Some(Backups::default())))
        .or_else(|| answer(call, operations))
        .or_else(|| order(call))
}

/// `/shop/db` uses `v-1`. The destroyed `/old` has left `v-2` and `v-3`, and the replaced `v-4`.
pub(super) fn listed() -> Listed {
    let volume = |number: u32, app: &str, state: &str| Volume {
        id: format!("v-{number}"),
        app_id: app.into(),
        host: Some(format!("agent-000{}", number - 1)),
        state: state.into(),
        kept_since: (state != "used").then_some(ago(DAY)),
        kept_until: (state == "kept").then_some(Moment(NOW.0 + 2 * DAY)),
        paths: vec![Mounted {
            container_path: "data".into(),
            size_mib: 100,
            ..Mounted::default()
        }],
        ..Volume::default()
    };
    Listed {
        keep_seconds: 259_200,
        reclaims_early: true,
        volumes: vec![
            volume(1, "/shop/db", "used"),
            volume(2, "/old", "kept"),
            volume(3, "/old", "kept"),
            volume(4, "/old", "replaced"),
        ],
        ..Listed::default()
    }
}

/// Adds the named volumes of [`super::with_named_volumes`] to the answer in `reply`.
pub(super) fn add_named(call: &Call, reply: &mut Reply) {
    let all = || {
        vec![
            named("data", "used"),
            named("old", "unused"),
            named("uploads", "used"),
        ]
    };
    edit(call, reply, |_: ListVolumes, listed| {
        listed.named_volumes = all();
    });
    edit(call, reply, |_: ListApps, apps| {
        if let Some(listed) = &mut apps.volumes {
            listed.named_volumes = all();
        }
    });
    edit(call, reply, |_: ShowGroup, group| {
        group.named_volumes = all().iter().map(Into::into).collect();
    });
    edit_app(call, reply, |asked, view| {
        if asked.is_complete && view.app.id == "/shop/web" {
            view.named_volumes = vec![(&named("data", "used")).into()];
        }
    });
    edit(call, reply, |_: ShowVolumeUsage, usage| {
        let series = json!({ "volume_used": vec![39; 1000] });
        let own = json!({ "app": "/shop/data", "range": "hour", "series": series });
        usage.push(serde_json::from_value(own).expect("it is valid"));
    });
}

fn named(name: &str, state: &str) -> Volume {
    let mut details = NamedDetails {
        current: true,
        size_mib: (name == "data").then_some(1024),
        ..NamedDetails::default()
    };
    if state == "used" {
        details.apps.push(MountingApp {
            id: "/shop/web".into(),
            path: format!("/{name}"),
            ..MountingApp::default()
        });
        details.other_tasks.push(OtherTask {
            task_id: "ct:1:0:export:".into(),
            ..OtherTask::default()
        });
    }
    Volume {
        id: format!("shop_versions_{name}.1"),
        name: Some(format!("/shop/{name}")),
        state: state.into(),
        host: Some("agent-0001".into()),
        paths: vec![Mounted {
            container_path: "named-volume".into(),
            used_mib: Some(39),
            ..Mounted::default()
        }],
        named: Some(details),
        ..Volume::default()
    }
}

fn agent_id(id: &str) -> AgentId {
    AgentId::new(id).expect("it is valid")
}

/// The volume of `/shop/db`, as a plan replaces it.
pub(crate) fn replaced() -> ReplacedVolume {
    ReplacedVolume {
        key: "v-1".into(),
        agent: Arc::new(Agent {
            id: agent_id("a-1"),
            hostname: "one".into(),
            port: 5051,
            attributes: Vec::new(),
            domain: None,
            is_remote: false,
        }),
        has_task: true,
        absence: None,
        kept_for: None,
        may_be_reclaimed: false,
    }
}

fn order(call: &Call) -> Option<Reply> {
    let order = ordered(call).filter(|order| order.noun() == Noun::Volumes)?;
    let mut change = order.changes[0].clone();
    change.name_operation(&order.key);
    let effects = effects(&change);
    if call.applies() && order.basis.is_none_or(|basis| basis == BASIS) {
        let done = words::volumes::done(&change, &effects, NOW);
        return Some(ok(&Outcome::Applied(Box::new(done))));
    }
    let basis = BASIS.to_string();
    let plan = Plan::Volumes(Box::new(words::volumes::Plan { basis, effects }));
    Some(match call.applies() {
        true => ok(&Outcome::Unconfirmed(plan)),
        false => ok(&plan),
    })
}

fn effects(change: &Change) -> Vec<VolumeEffect> {
    let copy = |id: &str| VolumeCopy {
        key: id.into(),
        condition: VolumeCondition::Kept,
        agent_id: agent_id("a-1"),
        place: "one".into(),
        number: None,
        kept_since: Some(Wall(ago(DAY).0 as i64)),
        has_task: false,
    };
    match change {
        Change::TakeBack { volumes, .. } => {
            let recovered = volumes.split(',').map(copy).map(VolumeEffect::Recover);
            recovered.chain([VolumeEffect::Recreate]).collect()
        }
        Change::DeleteVolumes { volumes, .. } => {
            let copies = volumes.split(',').map(copy);
            copies.map(VolumeEffect::Delete).collect()
        }
        Change::SetAside { volume, .. } => vec![VolumeEffect::SetAside(copy(volume))],
        _ if change.operation_id().is_some() => vec![VolumeEffect::Start(Arc::new(start(change)))],
        _ => vec![VolumeEffect::Control {
            kind: Kind::Move,
            subjects: vec!["/shop/db".into()],
            started_at: Wall(0),
        }],
    }
}

fn start(change: &Change) -> VolumePlan {
    let app = |id: &str| PathId::parse(id).expect("it is valid");
    let volume = |name: &str| PathId::of_volume_name(name).expect("it is valid");
    let (owners, apps) = match change.is_of_named_volume() {
        true => (
            vec![volume("/shop/data"), volume("/shop/uploads")],
            vec![app("/shop/web")],
        ),
        false => (vec![app("/shop/db")], Vec::new()),
    };
    let copy = |app| PlannedCopy {
        app,
        backup: None,
        replaced: Some(replaced()),
        has_instance: true,
    };
    VolumePlan {
        target: agent_id("a-2"),
        target_name: "two".into(),
        copies: owners.into_iter().map(copy).collect(),
        backup: None,
        apps,
        advice: None,
        warnings: vec![PlanWarning::SeveralLost(2)],
    }
}
