//! Turns orders into requests to the scheduler, and into actions on the cluster.

use super::view::{id_of, site_id};
use crate::operator::model::{
    BackupOrder, Order, Owner, SiteFile, SiteOrder, Steering, VOLUME_NAMES,
};
use crate::site::generator::apps::{definition, group, path};
use crate::site::generator::group::group_of;
use std::sync::Arc;
use tepui_apps::{
    App, AppChange, BackupRequest, Change, Command, Control, DeploymentId, Intent, Mode, Ratio,
    Request, Selection, SetupChange,
};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::model::DrainConfig;
use tepui_sim::replicated::Intervention;

pub(crate) fn change(changes: Vec<Change>, force: bool) -> Request {
    Request::apply(Intent {
        changes,
        force: force.into(),
        ..Intent::default()
    })
}

pub(crate) fn forced(change: Change) -> Request {
    Request::apply(Intent::of(change, true))
}

pub(crate) fn setup(change: SetupChange) -> Request {
    Request::command(Command::Setup(Box::new(change)))
}

pub(crate) fn put(app: App) -> Change {
    Change::Apps {
        apps: vec![(app.id.clone(), AppChange::Replace(Arc::new(app)))],
        mode: Mode::Put,
    }
}

fn task_id(text: &str) -> TaskId {
    TaskId::new(text).expect("the scheduler has made it")
}

fn one_task(id: &str) -> Selection {
    Selection::Tasks(vec![task_id(id)])
}

pub(crate) fn agent_id(text: &str) -> AgentId {
    AgentId::new(text).expect("a master has made it")
}

fn attach(key: &str, replace: Option<&String>) -> Request {
    forced(Change::Attach {
        volumes: [key.into()].into(),
        replace: replace.iter().map(|one| one.as_str().into()).collect(),
    })
}

/// The request of an order, if the scheduler executes it with one that depends on nothing else.
pub(super) fn request(order: &Order) -> Option<Request> {
    Some(match order {
        Order::Site(order) => group_request(order),
        Order::Deploy { build, force } => change(vec![put(definition(build))], *force),
        Order::Scale {
            workload,
            instances,
        } => forced(Change::Apps {
            apps: vec![(path(*workload), AppChange::Scale(*instances))],
            mode: Mode::Update,
        }),
        Order::Restart(workload) => forced(Change::Restart(path(*workload))),
        Order::Destroy { workload, wipe } => Request::apply(Intent {
            wipe: *wipe,
            ..Intent::of(Change::DeleteApp(path(*workload)), true)
        }),
        Order::ScaleGroup { percent } => {
            forced(Change::ScaleGroup(group(), Ratio::percent(*percent)))
        }
        Order::DestroyGroup => forced(Change::DeleteGroup(group())),
        Order::Steer(id, steering) => steer(DeploymentId::new(id), *steering),
        Order::Kill { task, wipe } => Request::Kill {
            tasks: one_task(task),
            wipe: *wipe,
        },
        Order::KillAndScale(task) => forced(Change::KillAndScale(one_task(task))),
        Order::MoveTask(task) => Request::Move(vec![(task_id(task), None)]),
        Order::ResetDelay(workload) => Request::command(Command::ResetDelay(path(*workload))),
        Order::TakeBack { volume, replace } => attach(volume, replace.as_ref()),
        Order::SetAside(volume) => Request::SetAside(volume.as_str().into()),
        Order::Wipe(volume) => Request::Wipe(volume.as_str().into()),
        Order::VolumeBackup(order) => Request::Backups(match order {
            BackupOrder::Make(workload) => BackupRequest::Make(path(*workload)),
            BackupOrder::Wipe(id) => BackupRequest::Wipe(id.as_str().into()),
        }),
        _ => return None,
    })
}

fn steer(id: DeploymentId, steering: Steering) -> Request {
    let command = match steering {
        Steering::Pause => Command::Control(id, Control::Pause),
        Steering::Resume => Command::Control(id, Control::Resume),
        Steering::Promote => Command::Control(id, Control::Promote { force: false }),
        Steering::Cancel => Command::Cancel(id),
        Steering::Rollback => return forced(Change::Rollback(id)),
    };
    Request::command(command)
}

fn deployment(file: &SiteFile, force: bool, start_empty: bool) -> Request {
    let change = Change::Group {
        group: group_of(file),
        mode: Mode::Put,
    };
    let mut intent = Intent::of(change, force);
    if start_empty {
        // The order must not extend to the last volume.
        let named = VOLUME_NAMES[..VOLUME_NAMES.len() - 1].iter();
        let named = named.map(|name| Owner::Volume(String::from(*name)));
        let owners = named.chain(file.apps.keys().cloned().map(Owner::App));
        intent.start_empty = owners.map(|owner| id_of(&owner)).collect();
    }
    Request::apply(intent)
}

fn group_request(order: &SiteOrder) -> Request {
    match order {
        SiteOrder::Deploy {
            file,
            force,
            start_empty,
        } => deployment(file, *force, *start_empty),
        SiteOrder::Rollback(id) => forced(Change::Rollback(DeploymentId::new(id))),
        SiteOrder::DestroyApp(name) => forced(Change::DeleteApp(id_of(&Owner::App(name.clone())))),
        SiteOrder::Destroy => forced(Change::DeleteGroup(site_id())),
        SiteOrder::Kill(task) => Request::Kill {
            tasks: one_task(task),
            wipe: false,
        },
        SiteOrder::Wipe(key) => Request::Wipe(key.as_str().into()),
        SiteOrder::SetAside(key) => Request::SetAside(key.as_str().into()),
        SiteOrder::Undelete { key, replace } => attach(key, replace.as_ref()),
        SiteOrder::MakeBackup(owner) => Request::Backups(BackupRequest::Make(id_of(owner))),
        SiteOrder::WipeBackup(id) => Request::Backups(BackupRequest::Wipe(id.as_str().into())),
    }
}

/// Converts an order that the masters or a host execute to an intervention in the simulated
/// cluster. A maintenance intervention covers MasterRequest::UpdateMaintenanceSchedule,
/// MasterRequest::StartMaintenance and MasterRequest::StopMaintenance.
pub(crate) fn intervention(
    order: &Order,
    framework_id: Option<&FrameworkId>,
) -> Option<Intervention> {
    let ask = Intervention::Ask;
    Some(match order {
        Order::Drain { agent_id: id } => ask(MasterRequest::DrainAgent {
            agent_id: agent_id(id),
            config: DrainConfig::default(),
        }),
        Order::Deactivate { agent_id: id } => ask(MasterRequest::DeactivateAgent {
            agent_id: agent_id(id),
        }),
        Order::Reactivate { agent_id: id } => ask(MasterRequest::ReactivateAgent {
            agent_id: agent_id(id),
        }),
        Order::MarkGone { agent_id: id } => ask(MasterRequest::MarkAgentGone {
            agent_id: agent_id(id),
        }),
        Order::SetPreemptible { role, preemptible } => ask(MasterRequest::SetPreemptible {
            role: (*role).to_owned(),
            preemptible: *preemptible,
        }),
        Order::Teardown => ask(MasterRequest::Teardown {
            framework_id: framework_id?.clone(),
        }),
        Order::BeginMaintenance(host) => Intervention::BeginMaintenance(host.clone()),
        Order::EndMaintenance(host) => Intervention::EndMaintenance(host.clone()),
        Order::PowerOff(host) => Intervention::PowerOff(host.clone()),
        Order::PowerOn(host) => Intervention::PowerOn(host.clone()),
        Order::ReplaceDisk(host) => Intervention::ReplaceDisk(host.clone()),
        Order::CloneHost { of, to } => Intervention::CloneHost {
            of: of.clone(),
            to: to.clone(),
        },
        _ => return None,
    })
}
