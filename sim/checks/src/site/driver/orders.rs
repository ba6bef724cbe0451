//! Executes the operator's orders.

use super::overview::{PLENTY, agent_reports};
use super::requests::request;
use super::view::is_tracked;
use super::watched::Call;
use super::{routing, tell};
use crate::operator::model::{Order, Work};
use crate::site::{Context, Site, services};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    PathId, Plan, ProcedureOrder, ProcedureRequest, Request, RestoreSource, Services, VolumeWork,
};
use tepui_core::procedure::{ProcedureId, Start};

/// The time from the start of a move or a restore of an app's own volume to its deadline.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);
/// About how long one step of such a move takes.
const STEP_TAKES: Duration = Duration::from_millis(400);

/// The plan that the leader shows for a request, if that has an intent and is not refused.
fn plan_of(cx: &Context<'_>, request: &Request) -> Option<Plan> {
    let Request::Apply { intent, rights, .. } = request else {
        return None;
    };
    services(cx)?.plan(intent, rights, cx.leader_now()?).ok()
}

impl Site {
    pub(crate) fn give(&mut self, cx: &mut Context<'_>, order: Order) {
        // A backup contains only what the masters have stored.
        if order == Order::Backup && !cx.is_stored() {
            return;
        }
        let request = match (&order, services(cx)) {
            (Order::Route(route), Some(leader)) => routing::request(route, leader, &mut self.rng),
            _ => request(&order),
        };
        if let Some(request) = request {
            return self.send_orders(cx, vec![order], request);
        }
        self.announce(cx, &order);
        match &order {
            Order::Start(operation) => self.start(cx, operation),
            Order::Cancel { id, reactivate } => self.cancel(cx, &order, id, *reactivate),
            Order::GiveUp(id) => self.cancel(cx, &order, id, false),
            Order::MoveVolume { .. } | Order::Restore { .. } => self.start_copy(cx, &order),
            Order::Backup => {
                self.driver.backup = cx.leader().map(|one| Arc::new(one.entries().clone()));
            }
            Order::Rescue => self.rescue(cx),
            Order::Route(_) => {}
            _ => self.change_cluster(cx, &order),
        }
    }

    fn announce(&mut self, cx: &mut Context<'_>, order: &Order) {
        cx.note(|| format!("{order:?}"));
        self.driver.given.push(order.clone());
    }

    /// Gives orders whose changes can be combined, as one intent.
    pub(crate) fn give_together(&mut self, cx: &mut Context<'_>, orders: Vec<Order>) {
        let mut requests = orders.iter().filter_map(request);
        let mut first = requests.next().expect("there is an order");
        for next in requests {
            let (Request::Apply { intent, .. }, Request::Apply { intent: other, .. }) =
                (&mut first, next)
            else {
                unreachable!("only intents can be combined");
            };
            intent.changes.extend(other.changes);
            cx.probe("site.changes-combined");
        }
        self.send_orders(cx, orders, first);
    }

    /// Sends a user's request that is not an order of the operator.
    pub(crate) fn send_request(&mut self, cx: &mut Context<'_>, request: Request) {
        self.send_orders(cx, Vec::new(), request);
    }

    /// Sends the request of some orders. Half of the intents have the basis of a fresh plan.
    fn send_orders(&mut self, cx: &mut Context<'_>, orders: Vec<Order>, request: Request) {
        let confirmed = match self.rng.chance(1, 2) {
            true => plan_of(cx, &request),
            false => None,
        };
        self.confirm(cx, orders, request, confirmed);
    }

    fn confirm(
        &mut self,
        cx: &mut Context<'_>,
        mut orders: Vec<Order>,
        request: Request,
        plan: Option<Plan>,
    ) {
        for order in &orders {
            self.announce(cx, order);
        }
        let judged = orders.pop_if(|order| matches!(order, Order::Site(_)));
        let call = Call::Request(request, judged.map(Arc::new));
        self.driver.submit(cx, call, orders, plan);
    }

    /// Lets the operator read the plan of an order now, and confirm it after other orders. Returns
    /// whether the order has to wait.
    pub(crate) fn open_form(&mut self, cx: &Context<'_>, order: &Order) -> bool {
        let plan = request(order).and_then(|request| plan_of(cx, &request));
        let Some(plan) = plan.filter(|_| !self.driver.has_old_form()) else {
            return false;
        };
        self.driver.form = Some((order.clone(), plan));
        true
    }

    pub(crate) fn submit_old_form(&mut self, cx: &mut Context<'_>) {
        if let Some((order, plan)) = self.driver.form.take() {
            let request = request(&order).expect("it has a plan");
            self.confirm(cx, vec![order], request, Some(plan));
        }
    }

    fn change_cluster(&mut self, cx: &mut Context<'_>, order: &Order) {
        match order {
            Order::Teardown => {
                self.was_torn_down = true;
                self.hosts.weather.shake(cx.now());
                self.spoil_all();
            }
            Order::Drain { agent_id }
            | Order::Deactivate { agent_id }
            | Order::Reactivate { agent_id }
            | Order::MarkGone { agent_id } => self.on_direct_order(order, agent_id),
            _ => {}
        }
        if let Some(host) = self.hosts.execute(cx, order) {
            self.disturb_host(&host, cx.now());
        }
    }

    fn rescue(&mut self, cx: &mut Context<'_>) {
        let Some(backup) = self.driver.backup.clone() else {
            return;
        };
        cx.probe("operator.rescued");
        self.rescued_at = Some(cx.now());
        self.hosts.weather.shake(cx.now());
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
                    self.hosts.rows.give_up(key, false);
                }
            }
        }
        (self.driver).submit(cx, Call::Rescue(backup), vec![Order::Rescue], None);
    }

    /// Starts the move or the restore of an app's own volume.
    fn start_copy(&mut self, cx: &mut Context<'_>, order: &Order) {
        let Some((work, agents)) = self.work_of(cx, order).zip(agent_reports(cx, PLENTY)) else {
            return;
        };
        self.driver.copies += 1;
        self.other_operations_at = cx.now();
        let id = ProcedureId::of(work.kind(), self.driver.copies);
        if let Order::MoveVolume {
            interrupted_after: Some(steps),
            ..
        } = order
        {
            let at = cx.now() + STEP_TAKES * *steps as u32;
            self.driver.cancels.push((at, id.clone()));
        }
        let order = ProcedureOrder {
            start: Start {
                id,
                author: None,
                timeout: COPY_TIMEOUT,
            },
            work,
            wait: COPY_TIMEOUT,
            force: true,
            dry_run: false,
            keeps_set_id: true,
            agents,
            missing: self.hosts.missing_keys(),
        };
        let start = ProcedureRequest::Start(Arc::new(order));
        self.driver.send(cx, Request::Procedures(start));
    }

    fn work_of(&mut self, cx: &Context<'_>, order: &Order) -> Option<VolumeWork> {
        let agent_on = |name: &str| self.hosts.weather.hosts[name].agent_id.clone();
        match order {
            Order::MoveVolume { volume, to, .. } => Some(VolumeWork::Move {
                volume: volume.as_str().into(),
                to: agent_on(to)?,
            }),
            Order::Restore { volume, on } => {
                let statuses = services(cx)?.backup_statuses();
                let mut own = statuses.iter().filter(|one| *one.volume == **volume);
                let has_backup = own.any(|status| status.newest.is_some());
                let from = match has_backup && self.rng.chance(2, 3) {
                    true => RestoreSource::NewestBackup,
                    false => RestoreSource::Upload,
                };
                Some(VolumeWork::Restore {
                    app: PathId::of_volume(volume)?,
                    from,
                    agent: Some(agent_on(on)?),
                    replace: Some(vec![volume.as_str().into()]),
                })
            }
            _ => None,
        }
    }

    /// Plays the clients of these operations: they upload files, and cancel.
    pub(crate) fn attend_copies(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let now = cx.now();
        for (_, id) in self.driver.cancels.extract_if(.., |(at, _)| *at <= now) {
            tell(cx, ProcedureRequest::Cancel(id));
        }
        let Some(leader_now) = cx.leader_now() else {
            return;
        };
        for view in leader.procedures(leader_now) {
            if is_tracked(&view) || !view.view.procedure.is_running() {
                continue;
            }
            self.other_operations_at = now;
            let Some(spare) = view.upload.as_ref().filter(|_| cx.is_stored()) else {
                continue;
            };
            let id = view.view.procedure.id.clone();
            let exists = (self.hosts)
                .find(cx, &spare.agent.hostname, &spare.key)
                .is_ok();
            if exists && self.rng.chance(1, 2) {
                self.hosts.upload(&id, spare);
                tell(cx, ProcedureRequest::Uploaded(id));
            } else {
                tell(cx, ProcedureRequest::Renew(id));
            }
        }
    }
}
