//! Aims faults, cancellations and conflicting orders at the phases of operations.

use crate::operator::model::{Order, Work};
use crate::site::hosts::Trouble;
use crate::site::invariants::group::tracked::{Harm, Tracked};
use crate::site::{Context, Site, Stage, Wake};
use std::time::Duration;
use tepui_core::procedure::Phase;
use tepui_core_master::MasterNode;
use tepui_sim::replicated::Intervention;
use tepui_sim::scenario::{Action, Direction, Partition, Shape, Target};

/// The time after which the leading master no longer counts on a stopped one.
const ABSENCE_SHOWS_IN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blow {
    Master,
    Scheduler,
    Source,
    Target,
    Partition,
    Cancel,
    Conflict,
}

const BLOWS: [Blow; 11] = [
    Blow::Master,
    Blow::Scheduler,
    Blow::Scheduler,
    Blow::Source,
    Blow::Target,
    Blow::Partition,
    Blow::Cancel,
    Blow::Cancel,
    Blow::Conflict,
    Blow::Conflict,
    Blow::Conflict,
];

/// The names of a phase's probes, in the order of [`Blow`].
macro_rules! probes {
    ($phase:literal) => {
        [
            concat!("aimed.", $phase, ".master"),
            concat!("aimed.", $phase, ".scheduler"),
            concat!("aimed.", $phase, ".source"),
            concat!("aimed.", $phase, ".target"),
            concat!("aimed.", $phase, ".partition"),
            concat!("aimed.", $phase, ".cancel"),
            concat!("aimed.", $phase, ".conflict"),
        ]
    };
}

const fn probes_of(phase: Phase, is_about_hosts: bool) -> [&'static str; 7] {
    match phase {
        Phase::Replacing => probes!("hosts-replacing"),
        Phase::Stopping if is_about_hosts => probes!("hosts-stopping"),
        Phase::Draining => probes!("hosts-draining"),
        Phase::RemovingMaster => probes!("hosts-removing-master"),
        Phase::Revoking => probes!("hosts-revoking"),
        Phase::Undoing if is_about_hosts => probes!("hosts-undoing"),
        Phase::Preparing => probes!("volumes-preparing"),
        Phase::Stopping => probes!("volumes-stopping"),
        Phase::Copying | Phase::Loading | Phase::Checking => probes!("volumes-copying"),
        Phase::Uploading => probes!("volumes-uploading"),
        Phase::Starting => probes!("volumes-starting"),
        Phase::Undoing => probes!("volumes-undoing"),
    }
}

fn isolation(target: Target) -> Action {
    Action::Partition(Partition {
        shape: Shape::Isolate(target),
        against: None,
        direction: Direction::Both,
    })
}

impl Site {
    /// Sometimes plans a blow against an operation that has just entered `phase`.
    pub(crate) fn aim(&mut self, cx: &mut Context<'_>, id: &str, phase: Phase) {
        let is_rare = matches!(
            phase,
            Phase::Undoing | Phase::RemovingMaster | Phase::Revoking
        );
        let of_sixteen = match self.features.aim_rate {
            0 => 0,
            _ if is_rare => 8,
            rate => rate,
        };
        if self.stage != Stage::Random || !self.rng.chance(of_sixteen, 16) {
            return;
        }
        // Some phases last only for one write, and others have several steps.
        let longest_millis = match is_rare {
            true => [0, 0, 2, 20],
            false => [0, 30, 500, 2_000],
        }[self.rng.below(4) as usize];
        let longest = Duration::from_millis(longest_millis);
        let delay = self.rng.between(Duration::ZERO, longest);
        self.wake_after(cx, delay, Wake::Blow(id.to_owned(), phase));
    }

    pub(crate) fn strike(&mut self, cx: &mut Context<'_>, id: &str, phase: Phase) {
        let one = &self.operations[id];
        if self.stage != Stage::Random || !one.is_running() || one.phase != Some(phase) {
            return;
        }
        let blow = BLOWS[self.rng.below(BLOWS.len() as u64) as usize];
        cx.probe(probes_of(phase, one.host_work.is_some())[blow as usize]);
        let number = 1 + self.rng.below(self.hosts.weather.hosts.len() as u64);
        let any = format!("agent-{number}");
        let source = one.source.clone().unwrap_or_else(|| any.clone());
        let target = one.target.clone().unwrap_or(any);
        match blow {
            Blow::Master => self.hit_leader(cx, Target::Leader),
            Blow::Scheduler => self.hit_leader(cx, Target::LeaderOf(crate::site::NAME.into())),
            Blow::Source => self.hit_host(cx, &source, false),
            Blow::Target => self.hit_host(cx, &target, false),
            Blow::Partition => match self.rng.below(6) {
                0 => self.isolate_leader(cx, Target::Leader),
                1 => self.isolate_leader(cx, Target::LeaderOf(crate::site::NAME.into())),
                2 | 3 => self.hit_host(cx, &source, true),
                _ => self.hit_host(cx, &target, true),
            },
            Blow::Cancel => {
                let reactivate = self.rng.chance(3, 4);
                let id = id.to_owned();
                self.give(cx, Order::Cancel { id, reactivate });
            }
            Blow::Conflict => {
                let overview = self.overview(cx);
                if let Some(order) =
                    overview.and_then(|seen| self.generator.operator.disturb(id, &seen))
                {
                    self.give(cx, order);
                }
            }
        }
    }

    /// Gives an order. An operation about hosts is sometimes cancelled soon, and may find its agent
    /// deactivated.
    pub(crate) fn give_with_plot(&mut self, cx: &mut Context<'_>, order: Order) {
        let Order::Start(start) = &order else {
            return self.give(cx, order);
        };
        let is_new = start.work.owner().is_none() && !self.operations.contains_key(&start.id);
        if is_new && matches!(start.work, Work::RemoveHost { .. }) && self.stop_follower(cx) {
            return self.wake_after(cx, ABSENCE_SHOWS_IN, Wake::Give(Box::new(order)));
        }
        if !is_new || self.features.aim_rate == 0 || !self.rng.chance(1, 5) {
            return self.give(cx, order);
        }
        let mut wait = Duration::ZERO;
        if !matches!(start.work, Work::Rebalance { .. })
            && self.rng.chance(1, 2)
            && let Some(agent_id) = &self.hosts.weather.hosts[start.work.hosts()[0]].agent_id
        {
            let agent_id = agent_id.to_string();
            self.give(cx, Order::Deactivate { agent_id });
            wait = Duration::from_millis(700);
        }
        let cancel = Order::Cancel {
            id: start.id.clone(),
            reactivate: self.rng.chance(3, 4),
        };
        let later = wait + self.draw_time(1_500);
        self.wake_after(cx, wait, Wake::Give(Box::new(order)));
        self.wake_after(cx, later, Wake::Give(Box::new(cancel)));
    }

    /// Sometimes stops one of three masters, so that no other one can be removed. Returns whether
    /// it did.
    fn stop_follower(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(log) = cx.leading_master().map(MasterNode::log) else {
            return false;
        };
        // Further faults would leave no quorum.
        let is_safe = log.membership().count() == 3
            && self.features.aim_rate == 0
            && self.hosts.weather.random_faults == 0
            && self.hosts.weather.absent_master.is_none()
            && self
                .operations
                .values()
                .all(|one| one.host_work.is_none() || !one.is_unfinished());
        let follower = log.membership().others(log.me()).next();
        let Some(id) = follower.filter(|_| is_safe && self.rng.chance(1, 2)) else {
            return false;
        };
        let lasts = ABSENCE_SHOWS_IN + Duration::from_secs(1);
        self.inject(
            cx,
            Action::Crash(Target::Named(format!("master-{}", id.0))),
            lasts,
        );
        self.hosts.weather.absent_master =
            Some((id, cx.now() + ABSENCE_SHOWS_IN..cx.now() + lasts));
        true
    }

    /// Sometimes stops the whole scheduler or the target of a move before an operation about hosts,
    /// or plans a change of the leading master late in its wait.
    pub(crate) fn plot_against(&mut self, cx: &mut Context<'_>, one: &mut Tracked) {
        if self.stage != Stage::Random || self.features.aim_rate == 0 {
            return;
        }
        if self.rng.chance(1, 14) {
            let names = (1..=2).map(|number| format!("{}-{number}", crate::site::NAME));
            let mut all = Vec::from_iter(names.filter(|name| cx.node(name).is_some()));
            if all.is_empty() {
                all.push(crate::site::NAME.into());
            }
            let lasts = Duration::from_secs(7) + self.draw_time(11_000);
            let all = Target::List(all.into_iter().map(Target::Named).collect());
            self.inject(cx, Action::Crash(all), lasts);
            self.hosts.weather.lose_leader(cx.now() + lasts);
            self.hosts.weather.shake(cx.now() + lasts);
            self.spoil_all();
            one.spoil();
        } else if let Some(target) = one.target.clone().filter(|_| self.rng.chance(1, 8)) {
            // The replacement starts on another host after 30 s.
            let lasts = Duration::from_secs(33);
            self.inject(cx, Action::Crash(Target::Named(target.clone())), lasts);
            self.disturb_host(&target, cx.now() + lasts);
            one.spoil();
        } else if one.trouble == Trouble::Crashes && self.rng.chance(2, 3) {
            let wait = self.rng.between(one.timeout / 2, one.timeout);
            self.wake_after(cx, wait, Wake::Failover(one.order.id.clone()));
        }
    }

    pub(crate) fn fail_over_during(&mut self, cx: &mut Context<'_>, id: &str) {
        if self.stage == Stage::Random && self.operations[id].is_running() {
            self.hit_leader(cx, Target::Leader);
            self.spoil_all();
        }
    }

    fn draw_time(&mut self, longest_millis: u64) -> Duration {
        let longest = Duration::from_millis(longest_millis);
        self.rng.between(Duration::from_millis(100), longest)
    }

    fn inject(&mut self, cx: &mut Context<'_>, action: Action, lasts: Duration) {
        self.hosts.weather.aimed_faults += 1;
        cx.intervene(Intervention::Fault(Box::new(action), lasts));
    }

    fn hit_leader(&mut self, cx: &mut Context<'_>, leader: Target) {
        let lasts = self.draw_time(1_500);
        let is_pause = self.rng.chance(1, 5);
        let action = match is_pause {
            true => Action::Pause(leader),
            false => Action::Crash(leader),
        };
        self.inject(cx, action, lasts);
        self.hosts.weather.lose_leader(cx.now() + lasts);
        // After a jump of its clock, the next leader may consider any deadline passed.
        let are_clocks_right = self.hosts.weather.random_faults == 0;
        for one in self.unfinished_mut() {
            one.harm = match one.harm {
                // A paused scheduler can take a task for ready that has crashed meanwhile.
                _ if is_pause && one.trouble == Trouble::Crashes => Harm::Other,
                Harm::Nothing if are_clocks_right => Harm::Failover,
                _ => Harm::Other,
            };
        }
    }

    fn isolate_leader(&mut self, cx: &mut Context<'_>, leader: Target) {
        let lasts = self.draw_time(6_000);
        self.inject(cx, isolation(leader), lasts);
        self.hosts.weather.shake(cx.now());
        self.spoil_all();
    }

    fn hit_host(&mut self, cx: &mut Context<'_>, host: &str, is_partition: bool) {
        let target = Target::Named(host.to_owned());
        // The masters give a host up after 9 s.
        let longest_millis = if self.rng.chance(1, 3) { 20_000 } else { 2_000 };
        let lasts = self.draw_time(longest_millis);
        let action = match self.rng.chance(1, 2) {
            _ if is_partition => isolation(target),
            true => Action::Crash(target),
            false => Action::PowerCut(target),
        };
        self.inject(cx, action, lasts);
        self.disturb_host(host, cx.now() + lasts);
    }
}
