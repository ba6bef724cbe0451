//! Turns orders into requests to the scheduler, and into actions on the cluster.

use super::apps::{definition, group, path};
use super::rescuable::{Input, Rescuable};
use super::{Context, SimulatedOperator, enforce, routing};
use crate::operator::model::{Order, Overview, Steering};
use std::sync::Arc;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::model::DrainConfig;
use tepui_services::{
    AppChange, Change, Command, Control, DeploymentId, Intent, Mode, Ratio, Request, Selection,
};
use tepui_sim::replicated::Intervention;

fn forced(change: Change) -> Request {
    Request::apply(Intent::of(change, true))
}

fn task_id(text: &str) -> TaskId {
    TaskId::new(text).expect("the scheduler has made it")
}

pub(super) fn agent_id(text: &str) -> AgentId {
    AgentId::new(text).expect("a master has made it")
}

/// Converts an order to a scheduler request, if the scheduler executes the order with a single
/// request.
fn request(order: &Order) -> Option<Request> {
    Some(match order {
        Order::Deploy { build, force } => {
            let app = Arc::new(definition(build));
            Request::apply(Intent::of(
                Change::Apps {
                    apps: vec![(app.id.clone(), AppChange::Replace(app))],
                    mode: Mode::Put,
                },
                *force,
            ))
        }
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
            tasks: Selection::Tasks(vec![task_id(task)]),
            wipe: *wipe,
        },
        Order::KillAndScale(task) => {
            forced(Change::KillAndScale(Selection::Tasks(vec![task_id(task)])))
        }
        Order::MoveTask(task) => Request::Move(vec![(task_id(task), None)]),
        Order::ResetDelay(workload) => Request::ResetDelay(path(*workload)),
        Order::TakeBack { volume, replace } => forced(Change::Attach {
            volumes: [volume.as_str().into()].into(),
            replace: replace.iter().map(|one| one.as_str().into()).collect(),
        }),
        Order::SetAside(volume) => Request::SetAside(volume.as_str().into()),
        Order::Wipe(volume) => Request::Wipe(volume.as_str().into()),
        Order::VolumeBackup(order) => super::backups::request(order),
        _ => return None,
    })
}

fn steer(id: DeploymentId, steering: Steering) -> Request {
    match steering {
        Steering::Pause => Request::command(Command::Control(id, Control::Pause)),
        Steering::Resume => Request::command(Command::Control(id, Control::Resume)),
        Steering::Promote => {
            Request::command(Command::Control(id, Control::Promote { force: false }))
        }
        Steering::Cancel => Request::command(Command::Cancel(id)),
        Steering::Rollback => forced(Change::Rollback(id)),
    }
}

/// Converts an order that the masters or a host execute to an intervention in the simulated
/// cluster. A maintenance intervention covers MasterRequest::UpdateMaintenanceSchedule,
/// MasterRequest::StartMaintenance and MasterRequest::StopMaintenance.
pub(super) fn intervention(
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
        _ => return None,
    })
}

impl SimulatedOperator {
    pub(super) fn give(&mut self, cx: &mut Context<'_>, order: Order, overview: &Overview) {
        // A backup contains only what the masters have stored, so skip the order while the
        // scheduler has pending writes.
        if order == Order::Backup && !cx.is_stored() {
            return;
        }
        if !self.can_clone(cx, &order) {
            self.operator.end_clone();
            return;
        }
        cx.note(|| format!("{order:?}"));
        self.ledger.allow(&order, overview, cx.now());
        self.approvals.allow(&order, overview);
        if let Some(backups) = &mut self.backups {
            backups.allow(&order);
        }
        if let Order::Deploy { build, .. } = &order
            && let Some(leader) = cx.leader().and_then(Rescuable::services)
        {
            enforce(cx, super::backups::check_permission(leader, build));
        }
        self.change_disks(cx, &order);
        if let Some(request) = request(&order) {
            self.send(cx, Some(order), Input::Request(request));
        } else if let Some(intervention) = intervention(&order, cx.framework_id()) {
            cx.intervene(intervention);
        } else if let Order::Route(route) = &order {
            let leader = cx.leader().and_then(Rescuable::services);
            let request = leader.and_then(|leader| routing::request(route, leader, &mut self.rng));
            if let Some(request) = request {
                self.send(cx, Some(order), Input::Request(request));
            }
        } else if order == Order::Backup {
            self.backup = cx.leader().map(Rescuable::entries).cloned().map(Arc::new);
        } else if order == Order::Rescue {
            if let Some(backup) = self.backup.clone() {
                cx.probe("operator.rescued");
                self.send(cx, Some(order), Input::Rescue(backup));
            }
        } else {
            self.start_copy(cx, &order, overview);
        }
    }

    /// Sends a request to the latest leader, which has all acknowledged changes.
    pub(super) fn send(&mut self, cx: &mut Context<'_>, order: Option<Order>, input: Input) {
        if let Some(term) = cx.term() {
            self.open = Some((cx.request_in(term, input), order));
        }
    }
}
