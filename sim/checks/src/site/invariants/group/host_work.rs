//! Starts the operations about hosts, and judges the masters' responses.

use super::tracked::{Harm, Tracked};
use crate::operator::model::{LONG_TIMEOUT, Order, Owner, SITE, Storage, Verdict, Work};
use crate::site::driver::view::site_view;
use crate::site::hosts::Trouble;
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, MasterId};
use tepui_core::message::hosts::{
    DrainMethod, DrainOrder, HostOrder, PlannedMove, RebalanceOrder, RemovalOrder, RemovedHost,
};
use tepui_core::message::operator::{Answer, Refusal, Request as MasterRequest};
use tepui_core::model::DrainConfig;
use tepui_core::procedure::{Kind, Phase};
use tepui_core_master::MasterNode;
use tepui_sim::replicated::Intervention;

const REASONS: &str = "operations.refusals-have-a-reason";
pub(crate) const CANCELS: &str = "operations.a-cancellation-works";
/// The time for replacements, orderly stops and the master's drain.
const DRAIN_TAKES: Duration = Duration::from_secs(20);
const MOVE_TAKES: Duration = Duration::from_secs(9);
/// How long a plain drain waits for replacements that are predicted not to fit.
const NO_CAPACITY_WAIT: Duration = Duration::from_secs(10);
/// The time within which the master learns of a change in the scheduler's operations.
const REPORT_TAKES: Duration = Duration::from_millis(1500);
/// The time in which a restarted master catches up.
const MASTER_RETURNS_IN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct HostWork {
    pub order: HostOrder,
    /// The apps without data that had all their instances at the start, and have not changed, each
    /// with that number.
    pub full_apps: BTreeMap<String, u32>,
    /// Whether every replacement can become ready, and nothing else moves tasks.
    pub is_feasible: bool,
    /// For a rebalance: the tasks of each app on each host afterwards. `None` if it is impossible.
    pub goal: Option<BTreeMap<(String, String), u32>>,
    /// How many tasks of the moved apps have started since.
    pub started: usize,
    /// The master that a removal takes away.
    pub master: Option<MasterId>,
    pub were_marked: BTreeSet<AgentId>,
    /// When all its agents were first deactivated.
    pub marked_at: Option<Duration>,
    /// Whether an operator has reactivated one of its agents in time to end it.
    pub is_overruled: bool,
    pub is_cancel_accepted: bool,
    /// Whether the master's drain of one of its agents has begun.
    pub has_drained: bool,
    /// Whether a note has said that requests can fail.
    pub has_warned: bool,
}

impl HostWork {
    pub fn drain(&self) -> Option<&DrainOrder> {
        match &self.order {
            HostOrder::Drain(drain) => Some(drain),
            HostOrder::Remove(removal) => Some(&removal.drain),
            HostOrder::Rebalance(_) => None,
        }
    }

    pub fn starts_first(&self) -> bool {
        let method = self.drain().map(|drain| &drain.method);
        matches!(method, Some(DrainMethod::StartFirst { .. }))
    }

    pub fn empties(&self, agent_id: &str) -> bool {
        let mut agents = self.drain().into_iter().flat_map(|drain| &drain.agents);
        agents.any(|id| id.as_str() == agent_id)
    }

    /// Whether this work, which belongs to `own`, takes away a host that `other` needs.
    pub fn is_in_the_way_of(&self, other: &Tracked, own: &Tracked) -> bool {
        let mut hosts = own.hosts.iter().chain(&own.lost_hosts);
        self.drain().is_some()
            && hosts.any(|host| other.hosts.contains(host) || other.lost_hosts.contains(host))
    }

    pub fn on_changed(&mut self, owners: &BTreeSet<Owner>) {
        for owner in owners {
            if self.full_apps.remove(owner.name()).is_some() || is_movable(owner.name()) {
                self.is_feasible = false;
            }
        }
    }

    /// The same order, or another one that the masters must refuse under the same id.
    pub fn order_to_repeat(&self, is_same: bool) -> HostOrder {
        match &self.order {
            order if is_same => order.clone(),
            HostOrder::Rebalance(_) => HostOrder::Drain(DrainOrder {
                agents: Vec::new(),
                method: DrainMethod::Immediate,
                config: DrainConfig::default(),
            }),
            HostOrder::Drain(_) | HostOrder::Remove(_) => HostOrder::Rebalance(RebalanceOrder {
                moves: Vec::new(),
                at_once: 1,
                batch_timeout: LONG_TIMEOUT,
            }),
        }
    }

    /// The age from which a plain drain may stop routed tasks without a replacement.
    pub fn gives_up_after(&self, timeout: Duration) -> Option<Duration> {
        match &self.drain()?.method {
            DrainMethod::RoutedFirst { without_capacity } if without_capacity.is_empty() => {
                Some(timeout / 2)
            }
            DrainMethod::RoutedFirst { .. } => Some(NO_CAPACITY_WAIT.min(timeout / 2)),
            DrainMethod::Immediate => Some(Duration::ZERO),
            DrainMethod::StartFirst { .. } => None,
        }
    }

    /// The age by which an undisturbed operation has ended.
    pub fn time_limit(&self, one: &Tracked) -> Option<Duration> {
        match &self.order {
            HostOrder::Rebalance(plan) if self.is_feasible => {
                Some(MOVE_TAKES.min(plan.batch_timeout + REPORT_TAKES) * plan.moves.len() as u32)
            }
            HostOrder::Rebalance(plan) => {
                Some((plan.batch_timeout + REPORT_TAKES) * plan.moves.len() as u32)
            }
            _ if self.is_feasible => Some(DRAIN_TAKES),
            _ => match self.gives_up_after(one.timeout) {
                // An app with a new build may have stopped being routed.
                Some(wait) => Some(wait + DRAIN_TAKES),
                None if one.phase == Some(Phase::Replacing) => {
                    Some(one.order.timeout + REPORT_TAKES)
                }
                None => None,
            },
        }
    }
}

/// Whether the app has no data, and does not run on every agent.
pub(crate) fn is_movable(app: &str) -> bool {
    matches!(app, "front" | "worker")
}

pub(crate) fn is_known(master: &MasterNode, id: &AgentId) -> bool {
    let registry = master.registry();
    registry.admitted().contains_key(id) || registry.unreachable().contains_key(id)
}

impl Site {
    fn removal(&mut self, cx: &Context<'_>, host: &str, timeout: Duration) -> Option<RemovalOrder> {
        let mut order = cx.removal_of(&[host], timeout)?;
        let identity = HostId(self.hosts.weather.hosts[host].identity);
        let registry = cx.leading_master()?.registry();
        registry.access().hosts.get(&identity)?;
        // An agent from before the host joined again belongs to another identity.
        let admitted = registry.admitted();
        (order.drain.agents).retain(|id| admitted[id].info.host == Some(identity.0));
        let unreachable = registry.unreachable();
        (order.lost).retain(|id| unreachable[id].admission.info.host == Some(identity.0));
        order.host = RemovedHost::Joined(identity);
        order.leaves_volumes = self.rng.chance(1, 2);
        if order.drain.agents.is_empty() || self.rng.chance(1, 5) {
            order.drain.method = DrainMethod::Immediate;
        }
        Some(order)
    }

    /// Builds the order. A short limit is either the deadline, or that of the moves.
    fn host_order(&mut self, cx: &Context<'_>, one: &mut Tracked) -> Option<HostOrder> {
        let framework_id = cx.framework_id()?;
        let mut limit = LONG_TIMEOUT;
        let is_plain = matches!(
            one.order.work,
            Work::Drain {
                start_first: false,
                ..
            }
        );
        if self.rng.chance(1, 2) && !is_plain {
            std::mem::swap(&mut limit, &mut one.timeout);
        }
        let is_constrained = self.rng.chance(1, 4);
        let hosts = &self.hosts.weather.hosts;
        Some(match &one.order.work {
            Work::Drain { hosts: names, .. } => {
                let mut without_capacity = Vec::new();
                if self.rng.chance(1, 2) {
                    without_capacity.push((framework_id.clone(), format!("{SITE}/front")));
                }
                let agents = names.iter().map(|name| hosts[name].agent_id.clone());
                HostOrder::Drain(DrainOrder {
                    agents: agents.collect::<Option<_>>()?,
                    method: match is_plain {
                        true => DrainMethod::RoutedFirst { without_capacity },
                        false => DrainMethod::StartFirst {
                            moves_timeout: limit,
                        },
                    },
                    config: DrainConfig {
                        max_grace_period: is_constrained.then_some(Duration::from_secs(1)),
                        mark_gone: false,
                    },
                })
            }
            Work::Rebalance { moves, at_once } => {
                let mut planned = Vec::new();
                for one in moves {
                    planned.push(PlannedMove {
                        framework_id: framework_id.clone(),
                        app: format!("{SITE}/{}", one.app),
                        from: hosts[&one.from].agent_id.clone()?,
                        to: hosts[&one.to].agent_id.clone()?,
                        is_constrained,
                    });
                }
                HostOrder::Rebalance(RebalanceOrder {
                    moves: planned,
                    at_once: *at_once,
                    batch_timeout: limit,
                })
            }
            Work::RemoveHost { host, is_replaced } => HostOrder::Remove(RemovalOrder {
                is_replaced: *is_replaced,
                ..self.removal(cx, host, limit)?
            }),
            Work::Move { .. } | Work::Restore { .. } | Work::Convert { .. } => return None,
        })
    }

    /// How many processes each movable app has on each host.
    pub(crate) fn places(&self) -> BTreeMap<(String, String), u32> {
        let mut places = BTreeMap::new();
        for process in self.hosts.processes.values() {
            if let Some(app) = process.app.as_ref().filter(|app| is_movable(app)) {
                *places
                    .entry((app.clone(), process.host.clone()))
                    .or_default() += 1;
            }
        }
        places
    }

    fn goal_of(&self, work: &Work) -> Option<BTreeMap<(String, String), u32>> {
        let Work::Rebalance { moves, .. } = work else {
            return None;
        };
        let mut places = self.places();
        for one in moves {
            let count = places.get_mut(&(one.app.clone(), one.from.clone()))?;
            *count = count.checked_sub(1)?;
            *places.entry((one.app.clone(), one.to.clone())).or_default() += 1;
            if self.hosts.weather.hosts[&one.to].mark.is_some() {
                return None;
            }
        }
        places.retain(|_, count| *count > 0);
        Some(places)
    }

    /// Whether a patient operator leaves this order out, because its result could not be judged.
    pub(crate) fn is_too_early(&self, order: &Order, now: Duration) -> bool {
        let Order::Start(order) = order else {
            return false;
        };
        if !self.features.is_patient || order.work.owner().is_some() {
            return false;
        }
        let weather = &self.hosts.weather;
        let is_certain = |name: &String| weather.is_certain(name, now);
        let is_rival = |one: &Tracked| {
            one.host_work.is_some()
                && one.order.id != order.id
                && one.is_recent(now, REPORT_TAKES)
                && one.age(now) < DRAIN_TAKES
        };
        !weather.is_calm(now)
            || !weather.hosts.keys().all(is_certain)
            || self.operations.values().any(is_rival)
    }

    pub(crate) fn start_host_work(&mut self, cx: &mut Context<'_>, mut one: Tracked) {
        let now = cx.now();
        let order = self.host_order(cx, &mut one);
        let Some(((order, leader), master)) = order.zip(services(cx)).zip(cx.leading_master())
        else {
            return;
        };
        let site = site_view(leader, self.features.limit_mib);
        let marks = &master.registry().operator().marks;
        let were_marked = order
            .agents()
            .into_iter()
            .filter(|id| marks.contains_key(*id));
        let mut work = HostWork {
            full_apps: BTreeMap::new(),
            is_feasible: one.trouble == Trouble::None,
            goal: self.goal_of(&one.order.work),
            started: 0,
            master: None,
            were_marked: were_marked.cloned().collect(),
            marked_at: None,
            is_overruled: false,
            is_cancel_accepted: false,
            has_drained: false,
            has_warned: false,
            order,
        };
        if let HostOrder::Remove(removal) = &work.order
            && let RemovedHost::Joined(id) = removal.host
        {
            let own = master.registry().access().hosts[&id].master;
            work.master = own.filter(|id| master.log().membership().contains(*id));
        }
        for host in one.order.work.hosts() {
            let is_removal = matches!(one.order.work, Work::RemoveHost { .. });
            match is_removal && self.hosts.weather.is_lost(host, now) {
                true => one.lost_hosts.insert(host.clone()),
                false => one.hosts.insert(host.clone()),
            };
            one.source.get_or_insert_with(|| host.clone());
        }
        if let Work::Rebalance { moves, .. } = &one.order.work {
            one.target = moves.first().map(|first| first.to.clone());
        }
        for (name, app) in site.file.apps.iter().filter(|(name, _)| is_movable(name)) {
            let own = self
                .hosts
                .processes
                .values()
                .filter(|one| one.app.as_ref() == Some(name));
            let serving = own.clone().filter(|one| one.serves(now)).count();
            let tasks = site.tasks.iter().filter(|task| task.app == *name);
            let ready = tasks.clone().filter(|task| task.is_serving).count();
            let counts = [own.count(), serving, tasks.count(), ready];
            let is_settled = !app.is_broken && !self.is_changing(&Owner::App(name.clone()), now);
            if is_settled && counts == [app.instances as usize; 4] && app.storage == Storage::None {
                work.full_apps.insert(name.clone(), app.instances);
            } else {
                work.is_feasible = false;
            }
        }
        let weather = &self.hosts.weather;
        let mut names = weather.hosts.keys();
        work.is_feasible &= match work.drain() {
            Some(_) => {
                names.any(|name| !one.hosts.contains(name) && weather.is_in_service(name, now))
            }
            None => one
                .hosts
                .iter()
                .all(|name| weather.is_in_service(name, now)),
        };
        let is_certain = |name: &String| match one.hosts.contains(name) {
            true => weather.is_steady(name, now),
            false => weather.is_certain(name, now),
        };
        let absent_master = weather.absent_master.as_ref();
        // The leader may remove itself, and a random fault may have set its successor's clock.
        let risks_master = work.master.is_some()
            && (weather.random_faults > 0
                || absent_master.is_some_and(|(_, time)| now < time.end + MASTER_RETURNS_IN));
        if !weather.hosts.keys().all(is_certain) || !weather.asked.is_empty() || risks_master {
            one.spoil();
        }
        if self.features.apps {
            // It also waits for the apps outside the group, which may be broken or paused.
            one.spoil();
        }
        self.mark_rivals(&mut one, &work, now);
        self.plot_against(cx, &mut one);
        let request = MasterRequest::StartProcedure {
            start: one.start(),
            order: Box::new(work.order.clone()),
        };
        cx.intervene(Intervention::Ask(request));
        one.host_work = Some(work);
        self.operations.insert(one.order.id.clone(), one);
    }

    /// Records which operations may get in each other's way, once `new` is sent.
    fn mark_rivals(&mut self, new: &mut Tracked, work: &HostWork, now: Duration) {
        let mut is_spoiled = false;
        for other in self.operations.values_mut() {
            let is_rival = other.host_work.is_some() || work.is_in_the_way_of(other, new);
            if is_rival && other.is_recent(now, REPORT_TAKES) {
                is_spoiled = true;
                // An order that conflicts outright is refused, and must do no harm.
                let is_refused = other.is_running()
                    && other.age(now) > REPORT_TAKES
                    && other.host_work.as_ref().is_some_and(|own| {
                        !own.order.agents().is_disjoint(&work.order.agents())
                            && other.phase != Some(Phase::Draining)
                    });
                other.is_challenged |= is_refused;
                if !is_refused {
                    other.spoil();
                }
            }
        }
        if is_spoiled {
            new.spoil();
        }
    }

    /// Call this when an operator sends an order about one agent to the masters.
    pub(crate) fn on_direct_order(&mut self, order: &Order, agent_id: &str) {
        for work in self
            .unfinished_mut()
            .filter_map(|one| one.host_work.as_mut())
        {
            if work.empties(agent_id) && !matches!(order, Order::Reactivate { .. }) {
                // The operation may never see the agent in use.
                work.is_overruled = false;
                work.marked_at = Some(Duration::MAX);
            }
        }
    }

    pub(crate) fn on_masters_answer(
        &mut self,
        cx: &mut Context<'_>,
        request: &MasterRequest,
        answer: &Result<Answer, Refusal>,
    ) -> Verdict {
        self.follow_host_work(cx, true)?;
        match request {
            MasterRequest::StartProcedure { start, order } => {
                self.judge_host_start(cx, start.id.as_str(), order, answer)
            }
            MasterRequest::CancelProcedure { id, .. } => {
                self.judge_host_cancel(cx, id.as_str(), answer)
            }
            MasterRequest::DrainAgent { agent_id, .. }
            | MasterRequest::DeactivateAgent { agent_id }
            | MasterRequest::ReactivateAgent { agent_id }
            | MasterRequest::MarkAgentGone { agent_id } => {
                if let Some(history) = self.marks.get_mut(agent_id) {
                    history.is_answered = true;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn judge_host_start(
        &mut self,
        cx: &mut Context<'_>,
        id: &str,
        order: &HostOrder,
        answer: &Result<Answer, Refusal>,
    ) -> Verdict {
        let now = cx.now();
        let one = &self.operations[id];
        let work = one.host_work.as_ref().expect("it is about hosts");
        if one.is_acknowledged || one.started_at.is_some() && answer.is_err() {
            cx.probe("site.start-repeated");
            if answer.is_ok() != (work.order == *order) {
                let found = format!("{order:?} under the id {id} gets {answer:?}");
                return Err(("operations.a-repeated-start-is-harmless", found));
            }
            return Ok(());
        }
        let is_prompt = self.hosts.weather.is_calm(now) && one.age(now) < REPORT_TAKES / 3;
        if let Some(master) = cx.leading_master().filter(|_| is_prompt) {
            let (required, is_possible) = self.obstacles_of(master, one, work, now);
            match (answer, required) {
                (Ok(_), Some(why)) => {
                    let found = format!("{id} is accepted, but {why}");
                    return Err(("operations.never-overlap", found));
                }
                (Err(refusal), None) if !is_possible => {
                    return Err((REASONS, format!("{id} ({order:?}) gets {refusal:?}")));
                }
                _ => {}
            }
        }
        let one = self.operations.get_mut(id).expect("it was sent");
        one.is_acknowledged = answer.is_ok();
        one.is_refused = answer.is_err();
        cx.probe(match answer {
            Ok(_) => "site.host-work-started",
            Err(_) => "site.host-work-refused",
        });
        if answer.is_ok() {
            // It was expected to conflict with these, but they have just moved on.
            for other in self.unfinished_mut().filter(|other| other.is_challenged) {
                other.spoil();
            }
        }
        Ok(())
    }

    /// Returns why the masters must refuse a start, and whether they may.
    fn obstacles_of(
        &self,
        master: &MasterNode,
        one: &Tracked,
        work: &HostWork,
        now: Duration,
    ) -> (Option<String>, bool) {
        let agents = work.order.agents();
        let mut required = None;
        let mut is_possible = !agents.iter().all(|id| is_known(master, id))
            || !one
                .hosts
                .iter()
                .all(|host| self.hosts.weather.is_steady(host, now))
            || (one.lost_hosts.iter()).any(|host| self.hosts.weather.hosts[host].has_maintenance);
        is_possible |= now < self.other_operations_at + REPORT_TAKES;
        let absent_master = self.hosts.weather.absent_master.as_ref();
        is_possible |= work.master.is_some()
            && absent_master.is_some_and(|(_, time)| now < time.end + MASTER_RETURNS_IN);
        if work.master.is_some() && master.log().membership().count() == 1 {
            required = Some(String::from("its host has the only master"));
        }
        if let Some(((absent, time), own)) =
            self.hosts.weather.absent_master.as_ref().zip(work.master)
            && time.contains(&now)
            && *absent != own
            && master.log().membership().contains(*absent)
        {
            required = Some(format!("the masters need {own} while {absent} is down"));
        }
        let machines = &master.registry().operator().machines;
        let mut drained = work.drain().into_iter().flat_map(|drain| &drain.agents);
        if drained.any(|id| {
            let admission = master.registry().admitted().get(id);
            admission.is_some_and(|own| {
                let host = &own.info.hostname;
                machines.keys().any(|one| one.hostname == *host)
                    && self.hosts.weather.hosts[host].has_maintenance
            })
        }) {
            required = Some(String::from("its host has planned maintenance"));
        }
        if matches!(&work.order, HostOrder::Rebalance(plan) if plan.moves.is_empty()) {
            required = Some(String::from("it has no move"));
        }
        let others = self.operations.values().filter(|other| other.id != one.id);
        for other in others.filter(|other| other.is_recent(now, REPORT_TAKES)) {
            if let Some(own) = &other.host_work {
                let only_waits = own.order.kind() == Kind::Drain
                    && other.phase == Some(Phase::Draining)
                    && other.phase_since < one.sent_at;
                let is_same_host = matches!((&own.order, &work.order),
                    (HostOrder::Remove(first), HostOrder::Remove(second))
                        if first.host == second.host);
                is_possible |=
                    is_same_host || (!only_waits && !own.order.agents().is_disjoint(&agents));
            } else if work.is_in_the_way_of(other, one) {
                let has_swapped = other.phase == Some(Phase::Starting);
                is_possible |= !has_swapped || now < other.phase_since + REPORT_TAKES;
                let is_reported = other.is_running() && other.age(now) > REPORT_TAKES;
                if is_reported && !has_swapped && Site::uses_agent_of(other, work) {
                    required = Some(format!("{} uses its agent", other.id));
                }
            }
        }
        (required, is_possible)
    }

    /// Whether an operation about volumes reads or writes data on an agent that `work` empties.
    pub(crate) fn uses_agent_of(other: &Tracked, work: &HostWork) -> bool {
        let agents = other.agents_with_data();
        !other.is_void && agents.iter().any(|id| work.empties(id.as_str()))
    }

    fn judge_host_cancel(
        &mut self,
        cx: &Context<'_>,
        id: &str,
        answer: &Result<Answer, Refusal>,
    ) -> Verdict {
        let one = self.operations.get_mut(id).expect("it was sent");
        let is_running = one.is_running();
        let work = one.host_work.as_mut().expect("it is about hosts");
        let is_drain = work.order.kind() == Kind::Drain;
        let is_too_late = match one.phase {
            Some(Phase::Draining) => is_drain,
            Some(Phase::RemovingMaster | Phase::Revoking) => true,
            _ => false,
        };
        let is_wrong = match answer {
            Ok(_) if is_running => one.phase != Some(Phase::Undoing),
            Ok(_) => is_too_late && one.harm != Harm::Other,
            // The master's drain begins within the phase before `Draining`.
            Err(_) => {
                is_running && !is_too_late && !(is_drain && one.phase == Some(Phase::Stopping))
            }
        };
        work.is_cancel_accepted |= answer.is_ok();
        if is_wrong && cx.leading_master().is_some() {
            let found = format!("cancelling {id} in {:?} gets {answer:?}", one.phase);
            return Err((CANCELS, found));
        }
        Ok(())
    }
}
