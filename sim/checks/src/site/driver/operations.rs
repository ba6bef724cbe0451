//! Starts and cancels the operations that the driver tracks, and plays their clients.

use super::overview::agent_reports;
use super::tell;
use super::view::id_of;
use crate::operator::model::{
    DataSource, LONG_TIMEOUT, MEDIUM_TIMEOUTS, OperationOrder, Order, Owner, Work,
};
use crate::site::hosts::{Trouble, has_volume};
use crate::site::invariants::group::tracked::Tracked;
use crate::site::invariants::group::volume_work::SLOW_UPLOAD_TAKES;
use crate::site::{Context, QUIET_FOR, Site, Stage, services};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentReport, Answer, ConvertedVolume, ProcedureOrder, ProcedureRequest, Request, RestoreSource,
    UnusedResources, VolumeWork,
};
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::procedure::Phase;
use tepui_sim::replicated::Intervention;

/// Shorter than [`LONG_TIMEOUT`], so that the deadline does not hide a lost limit of a wait.
const LONG_WAIT: Duration = Duration::from_secs(70);
const RENEW_EVERY: Duration = Duration::from_secs(10);

impl Site {
    /// Records the answer to a start, or its loss. Returns whether the client repeats the start.
    pub(crate) fn on_start_answered(
        &mut self,
        id: &str,
        answer: Option<&Answer>,
        now: Duration,
    ) -> bool {
        let one = self.operations.get_mut(id).expect("it was sent");
        match answer {
            Some(Ok(_)) => one.is_acknowledged = true,
            Some(Err(_)) => {}
            None if one.is_acknowledged => {}
            None if one.order.is_abandoned || one.is_void || one.age(now) > 2 * QUIET_FOR => {
                one.is_refused = one.started_at.is_none();
                one.spoil();
            }
            None => {
                // The order has what the masters reported before the fault.
                one.spoil();
                one.volumes.has_outdated_reports = true;
                return true;
            }
        }
        false
    }

    pub(crate) fn cancel(
        &mut self,
        cx: &mut Context<'_>,
        order: &Order,
        id: &str,
        reactivate: bool,
    ) {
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
        self.driver
            .send_judged(cx, order.clone(), Request::Procedures(request));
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

    pub(crate) fn start(&mut self, cx: &mut Context<'_>, order: &OperationOrder) {
        if let Some(known) = self.operations.get(&order.id) {
            if known.is_acknowledged && !known.is_void {
                self.repeat(cx, order);
            }
            return;
        }
        self.observe_hosts(cx);
        let trouble = self.draw_trouble(order);
        let mut one = Tracked::new(order, trouble, cx.now());
        if !self.hosts.weather.is_calm(cx.now()) {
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
            self.hosts.prepare(one.id.clone(), one.trouble);
            one.volumes.request = Some(request.clone());
            self.operations.insert(order.id.clone(), one);
            self.driver
                .send_judged(cx, Order::Start(order.clone()), request);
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
            self.driver
                .send_judged(cx, Order::Start(order.clone()), request);
        }
    }

    fn volume_start(&self, cx: &Context<'_>, one: &Tracked, work: &Work) -> Option<Request> {
        let agent_on = |host: &String| self.hosts.weather.hosts[host].agent_id.clone();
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
        let mut agents = Site::reports_for(cx, one)?;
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

    /// Plays the clients that upload a file into the group's volumes.
    pub(crate) fn attend_uploads(&mut self, cx: &mut Context<'_>) {
        let Some((leader, leader_now)) = services(cx).zip(cx.leader_now()) else {
            return;
        };
        let now = cx.now();
        for one in self.operations.values_mut() {
            let is_due = one.is_running() && one.phase == Some(Phase::Uploading);
            if !is_due || one.order.is_abandoned || !cx.is_stored() {
                continue;
            }
            let view = leader.procedure(leader_now, &one.id);
            let Some(spare) = view.and_then(|view| view.upload) else {
                continue;
            };
            let takes = match one.trouble {
                Trouble::SlowUpload => SLOW_UPLOAD_TAKES,
                _ => self.rng.between(Duration::ZERO, Duration::from_secs(2)),
            };
            let host = &spare.agent.hostname;
            let is_over = *one.volumes.upload_ends.get_or_insert(now + takes) <= now;
            if is_over && has_volume(cx, host, &spare.key) == Some(true) {
                if one.trouble == Trouble::EmptyUpload {
                    one.has_met_trouble = true;
                } else if !one.volumes.delivered.contains_key(&*spare.key) {
                    self.hosts.upload(&one.id, &spare);
                }
                tell(cx, ProcedureRequest::Uploaded(one.id.clone()));
            } else if one.volumes.renewed_at + RENEW_EVERY <= now {
                one.volumes.renewed_at = now;
                tell(cx, ProcedureRequest::Renew(one.id.clone()));
            }
        }
    }
}
