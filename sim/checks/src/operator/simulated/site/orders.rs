//! Turns the operator's orders into requests to the scheduler and to the masters.

use super::super::observe::agent_reports;
use super::super::orders::{agent_id, intervention};
use super::super::rescuable::Input;
use super::tracked::{Tracked, Trouble};
use super::view::{group_of, id_of, site_id};
use super::watched::Call;
use super::{Context, SiteOperator, Stage, services};
use crate::operator::model::{
    DataSource, LONG_TIMEOUT, MEDIUM_TIMEOUTS, OperationOrder, Order, Owner, SiteFile, SiteOrder,
    VOLUME_NAMES, Work,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{self, Bytes, HostId};
use tepui_core::ids::{MasterId, TaskId};
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::procedure::{ProcedureId, Start};
use tepui_core::time::Wall;
use tepui_services::{
    AgentReport, BackupRequest, Change, ConvertedVolume, DeploymentId, Intent, Mode,
    ProcedureOrder, ProcedureRequest, Request, RestoreSource, Selection, UnusedResources,
    VolumeWork,
};
use tepui_sim::replicated::Intervention;

pub(super) const AUTHOR: &str = "ann";
/// Shorter than [`LONG_TIMEOUT`], so that the deadline does not hide a lost limit of a wait.
const LONG_WAIT: Duration = Duration::from_secs(70);

fn forced(change: Change) -> Request {
    Request::apply(Intent::of(change, true))
}

fn deployment(file: &SiteFile, force: bool, start_empty: bool) -> Request {
    let change = Change::Group {
        group: group_of(file),
        mode: Mode::Put,
    };
    if !start_empty {
        return Request::apply(Intent::of(change, force));
    }
    // The order must not extend to the last volume.
    let named = VOLUME_NAMES[..VOLUME_NAMES.len() - 1].iter();
    let named = named.map(|name| Owner::Volume(String::from(*name)));
    let owners = named.chain(file.apps.keys().cloned().map(Owner::App));
    Request::apply(Intent {
        start_empty: owners.map(|owner| id_of(&owner)).collect(),
        ..Intent::of(change, force)
    })
}

fn site_request(order: &SiteOrder) -> Request {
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
            tasks: Selection::Tasks(vec![TaskId::new(task).expect("it was listed")]),
            wipe: false,
        },
        SiteOrder::Wipe(key) => Request::Wipe(key.as_str().into()),
        SiteOrder::SetAside(key) => Request::SetAside(key.as_str().into()),
        SiteOrder::Undelete { key, replace } => forced(Change::Attach {
            volumes: [key.as_str().into()].into(),
            replace: replace.iter().map(|one| one.as_str().into()).collect(),
        }),
        SiteOrder::MakeBackup(owner) => Request::Backups(BackupRequest::Make(id_of(owner))),
        SiteOrder::WipeBackup(id) => Request::Backups(BackupRequest::Wipe(id.as_str().into())),
    }
}

impl Tracked {
    pub(super) fn start(&self) -> Start {
        Start {
            id: self.id.clone(),
            author: Some(AUTHOR.into()),
            timeout: self.timeout,
        }
    }
}

impl SiteOperator {
    pub(super) fn give(&mut self, cx: &mut Context<'_>, order: Order) {
        cx.note(|| format!("{order:?}"));
        match &order {
            Order::Site(own) => {
                let request = site_request(own);
                self.send(cx, order, request);
            }
            Order::Start(operation) => self.start(cx, operation),
            Order::Cancel { id, reactivate } => self.cancel(cx, &order, id, *reactivate),
            Order::GiveUp(id) => self.cancel(cx, &order, id, false),
            Order::Backup if cx.is_stored() => {
                self.backup = cx.leader().map(|one| Arc::new(one.inner.entries().clone()));
            }
            Order::Rescue => self.rescue(cx),
            Order::Teardown => {
                self.was_torn_down = true;
                self.weather.shake(cx.now());
                self.spoil_all();
                if let Some(asked) = intervention(&order, cx.framework_id()) {
                    cx.intervene(asked);
                }
            }
            _ => self.change_host(cx, &order),
        }
    }

    fn send(&mut self, cx: &mut Context<'_>, order: Order, request: Request) {
        let call = Call {
            order: Some(Arc::new(order)),
            input: Input::Request(request),
        };
        self.send_call(cx, call);
    }

    pub(super) fn send_call(&mut self, cx: &mut Context<'_>, call: Call) {
        let id = cx.request_in(cx.term().unwrap_or(0), call.clone());
        self.sent.insert(id, call);
    }

    fn rescue(&mut self, cx: &mut Context<'_>) {
        let Some((backup, term)) = self.backup.clone().zip(cx.term()) else {
            return;
        };
        cx.probe("site.rescued");
        self.rescued_at = Some(cx.now());
        self.weather.shake(cx.now());
        self.spoil_all();
        for one in self.operations.values_mut() {
            if one.host_work.is_none() {
                // Even one that has ended may run again.
                one.is_void = true;
                one.spoil();
            }
            // The records may name a volume that an exchange has emptied since.
            if matches!(one.order.work, Work::Convert { .. }) {
                for key in one.volumes.keys() {
                    self.rows.give_up(key, false);
                }
            }
        }
        let call = Call {
            order: None,
            input: Input::Rescue(backup),
        };
        cx.request_in(term, call);
    }

    /// Gives a host a new identity, which its agent has from its next start on. Only the first
    /// hosts have a master, and only at first.
    pub(super) fn join(&mut self, cx: &mut Context<'_>, name: &str, master: Option<MasterId>) {
        self.last_identity += 1;
        let identity = self.last_identity;
        self.weather.hosts.entry(name.into()).or_default().identity = identity;
        let host = access::Host {
            names: vec![name.into()],
            master,
            key: Bytes::from(&identity.to_le_bytes()[..]),
            authority: 1,
            joined: Wall(0),
            revoked: None,
        };
        let change = access::Change::Join {
            token: None,
            id: HostId(identity),
            host,
        };
        cx.intervene(Intervention::Ask(MasterRequest::ChangeAccess(vec![change])));
        cx.intervene(Intervention::PowerOff(name.into()));
        cx.intervene(Intervention::Identify(name.into(), identity));
        cx.intervene(Intervention::PowerOn(name.into()));
    }

    fn change_host(&mut self, cx: &mut Context<'_>, order: &Order) {
        let host = match order {
            Order::Drain { agent_id: id }
            | Order::Deactivate { agent_id: id }
            | Order::Reactivate { agent_id: id }
            | Order::MarkGone { agent_id: id } => {
                self.weather.asked.push(agent_id(id));
                self.on_direct_order(order, id);
                self.weather.host_of(id)
            }
            Order::BeginMaintenance(host)
            | Order::EndMaintenance(host)
            | Order::PowerOff(host)
            | Order::PowerOn(host)
            | Order::ReplaceDisk(host)
            | Order::Unmount(host)
            | Order::Mount(host) => Some(host.clone()),
            _ => return,
        };
        if let Some(host) = &host {
            self.disturb_host(host, cx.now());
        }
        match order {
            Order::Unmount(host) | Order::Mount(host) => {
                let own = self.weather.hosts.get_mut(host).expect("it is listed");
                own.is_unmounted = matches!(order, Order::Unmount(_));
                cx.intervene(Intervention::PowerOff(host.clone()));
                cx.intervene(Intervention::PowerOn(host.clone()));
            }
            Order::ReplaceDisk(host) => {
                cx.intervene(Intervention::ReplaceDisk(host.clone()));
                self.replaced_disks.push(host.clone());
            }
            _ => {
                if let Some(asked) = intervention(order, None) {
                    cx.intervene(asked);
                }
            }
        }
    }

    /// Forgets the contents of replaced disks. Their processes have written their last rows by now.
    pub(super) fn clear_replaced_disks(&mut self) {
        for host in std::mem::take(&mut self.replaced_disks) {
            self.rows.disks.retain(|_, content| content.host != host);
            self.agents.files.retain(|_, file| file.host != host);
        }
    }

    fn cancel(&mut self, cx: &mut Context<'_>, order: &Order, id: &str, reactivate: bool) {
        let Some(one) = self.operations.get_mut(id) else {
            return;
        };
        if *one.cancellation.get_or_insert(reactivate) != reactivate && one.host_work.is_some() {
            one.spoil();
        }
        one.may_reactivate |= reactivate;
        let id = one.id.clone();
        if one.host_work.is_some() {
            let request = MasterRequest::CancelProcedure { id, reactivate };
            return cx.intervene(Intervention::Ask(request));
        }
        let request = match order {
            Order::GiveUp(_) => ProcedureRequest::Abandon(id),
            _ => ProcedureRequest::Cancel(id),
        };
        self.send(cx, order.clone(), Request::Procedures(request));
    }

    fn draw_trouble(&mut self, order: &OperationOrder) -> Trouble {
        let possible: &[Trouble] = match order.work {
            Work::Move { .. } => &[
                Trouble::NoPath,
                Trouble::Unreadable,
                Trouble::Truncated,
                Trouble::Cramped,
                Trouble::Busy,
            ],
            Work::Restore { .. } => &[
                Trouble::Truncated,
                Trouble::EmptyUpload,
                Trouble::SlowUpload,
                Trouble::Cramped,
                Trouble::Busy,
            ],
            Work::Convert { .. } => &[
                Trouble::Unreadable,
                Trouble::Truncated,
                Trouble::Truncated,
                Trouble::Truncated,
                Trouble::Cramped,
            ],
            Work::Drain { .. } | Work::Rebalance { .. } | Work::RemoveHost { .. } => {
                &[Trouble::Crashes]
            }
        };
        // Only an operation that waits can reach such a deadline.
        let of_five = if MEDIUM_TIMEOUTS.contains(&order.timeout) {
            3
        } else {
            1
        };
        match self.stage == Stage::Random && self.rng.chance(of_five, 5) {
            true => possible[self.rng.below(possible.len() as u64) as usize],
            false => Trouble::None,
        }
    }

    fn start(&mut self, cx: &mut Context<'_>, order: &OperationOrder) {
        if let Some(known) = self.operations.get(&order.id) {
            if known.is_acknowledged && !known.is_void {
                self.repeat(cx, order);
            }
            return;
        }
        self.observe_hosts(cx);
        let trouble = self.draw_trouble(order);
        let mut one = Tracked::new(order, trouble, cx.now());
        if !self.weather.is_calm(cx.now()) {
            one.spoil();
        }
        if order.work.owner().is_none() {
            return self.start_host_work(cx, one);
        }
        // A short limit is either the deadline, or that of each wait.
        one.volumes.wait = LONG_WAIT;
        if self.rng.chance(1, 2) && !one.has_long_timeout() {
            one.volumes.wait = std::mem::replace(&mut one.timeout, LONG_TIMEOUT);
        }
        one.volumes.keeps_set_id = self.rng.chance(1, 2);
        if let Some(request) = self.volume_start(cx, &one, &order.work) {
            one.volumes.request = Some(request.clone());
            self.operations.insert(order.id.clone(), one);
            self.send(cx, Order::Start(order.clone()), request);
        }
    }

    /// Sends a start with the id of an acknowledged operation.
    fn repeat(&mut self, cx: &mut Context<'_>, order: &OperationOrder) {
        let known = &self.operations[&order.id];
        if let Some(work) = &known.host_work {
            let request = MasterRequest::StartProcedure {
                start: known.start(),
                order: Box::new(work.order_to_repeat(known.order == *order)),
            };
            return cx.intervene(Intervention::Ask(request));
        }
        let request = match known.order == *order {
            true => known.volumes.request.clone(),
            false => self.volume_start(cx, known, &order.work),
        };
        if let Some(request) = request {
            self.send(cx, Order::Start(order.clone()), request);
        }
    }

    fn volume_start(&self, cx: &Context<'_>, one: &Tracked, work: &Work) -> Option<Request> {
        let agent_on = |host: &String| self.weather.hosts[host].agent_id.clone();
        let id = id_of(work.owner()?);
        let (work, force) = match work {
            Work::Move { to, force, .. } => {
                let to = agent_on(to)?;
                let mut volumes = services(cx)?.volumes().into_iter();
                let current = volumes.find(|one| one.definition.app.id == id && one.kept.is_none());
                // A named volume can be given by its name, or by the key of its data.
                let work = match current {
                    Some(view) if !id.is_named_volume() || one.volumes.keeps_set_id => {
                        let volume = view.key;
                        VolumeWork::Move { volume, to }
                    }
                    _ => VolumeWork::MoveNamed { volume: id, to },
                };
                (work, *force)
            }
            Work::Restore {
                from, on, force, ..
            } => {
                let work = VolumeWork::Restore {
                    app: id,
                    from: match from {
                        DataSource::NewestBackup => RestoreSource::NewestBackup,
                        DataSource::Backup(id) => RestoreSource::Backup(id.as_str().into()),
                        DataSource::Upload => RestoreSource::Upload,
                        DataSource::Import => RestoreSource::Import,
                    },
                    agent: on.as_ref().and_then(agent_on),
                    replace: None,
                };
                (work, *force)
            }
            Work::Convert { to, is_unsized, .. } => {
                let new = ConvertedVolume {
                    path: None,
                    id: id_of(&Owner::Volume(to.clone())),
                };
                let work = VolumeWork::Convert {
                    from: id,
                    to: vec![new],
                    is_unsized: *is_unsized,
                };
                (work, one.volumes.keeps_set_id)
            }
            Work::Drain { .. } | Work::Rebalance { .. } | Work::RemoveHost { .. } => return None,
        };
        let mut agents = SiteOperator::reports_for(cx, one)?;
        if !work.chooses_agent() {
            // The real driver describes only these agents.
            let wanted = services(cx)?.agents_to_plan(&work);
            agents.retain(|report| wanted.contains(&report.agent.id));
        }
        let order = ProcedureOrder {
            start: one.start(),
            work,
            wait: one.volumes.wait,
            force,
            dry_run: false,
            keeps_set_id: one.volumes.keeps_set_id,
            agents,
            missing: BTreeSet::new(),
        };
        let start = ProcedureRequest::Start(Arc::new(order));
        Some(Request::Procedures(start))
    }

    /// The reports for an operation, which lack resources if that is its trouble.
    fn reports_for(cx: &Context<'_>, one: &Tracked) -> Option<Vec<AgentReport>> {
        let unless = |is_lacking: bool| if is_lacking { 0 } else { 1 << 40 };
        let is_busy = one.trouble == Trouble::Busy;
        let unused = UnusedResources {
            cpus: unless(is_busy && one.volumes.keeps_set_id),
            mem: unless(is_busy && !one.volumes.keeps_set_id),
            disk: unless(one.trouble == Trouble::Cramped),
            gpus: 0,
        };
        agent_reports(cx, unused)
    }

    /// Plays the client of an upload.
    pub(super) fn report_upload(cx: &mut Context<'_>, id: &ProcedureId, is_complete: bool) {
        let request = match is_complete {
            true => ProcedureRequest::Uploaded(id.clone()),
            false => ProcedureRequest::Renew(id.clone()),
        };
        if let Some(term) = cx.term() {
            cx.request_in(term, Call::of(Request::Procedures(request)));
        }
    }
}
