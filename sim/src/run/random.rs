//! Injects random faults. Each kind of fault has its own rate.

use super::faults::reset;
use super::{Planned, Run, Undo};
use crate::disk::Loss;
use crate::net::Latency;
use crate::node::{NodeIndex, Role};
use crate::scenario::{Clog, LIVES, REQUESTS, Rate, Target};
use crate::time::SimTime;
use crate::units::Span;
use crate::world::Death;
use std::time::Duration;

/// The shortest and the longest duration of a random fault, unless the scenario sets them.
const LASTS: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

/// How much longer each sync of a slow disk takes: the shortest and the longest additional time.
const SLOW: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

impl Run<'_> {
    pub(super) fn plan_random(&mut self) {
        let Some(random) = &self.plan.scenario.random else {
            return;
        };
        let faults = &mut self.world.streams.faults;
        let has_faults = random.share.is_none_or(|share| share.draw(faults));
        let from = SimTime::ZERO + random.from.unwrap_or_default().0;
        for (index, (kind, rate)) in random.rates().iter().enumerate() {
            let takes_part = random
                .mix
                .is_none_or(|mix| mix.draw(&mut self.world.streams.faults));
            let is_fault = !REQUESTS.contains(kind) && !["hoard", "reclaim"].contains(kind);
            if !takes_part || is_fault && !has_faults {
                continue;
            }
            let gap = self.gap(rate);
            self.plan(from + gap, Planned::Random(index));
        }
    }

    /// The time until the next fault of a kind. It is exponentially distributed, so that faults
    /// also come in bursts.
    fn gap(&mut self, rate: &Rate) -> Duration {
        let per_minute = rate.per_minute.max(0.001);
        let mean = Duration::from_nanos((60e9 / per_minute) as u64);
        let latency = Latency::Exponential {
            least: Span(Duration::ZERO),
            mean: Span(mean),
        };
        latency.draw(&mut self.world.streams.faults)
    }

    pub(super) fn on_random(&mut self, index: usize) {
        let plan = self.plan;
        let Some(random) = &plan.scenario.random else {
            return;
        };
        let until = random.until.map(|span| SimTime::ZERO + span.0);
        // Even with `heal: false`, random faults stop when the liveness phase starts.
        let is_over = self.healing || self.world.now > self.healed_at;
        if is_over || until.is_some_and(|until| self.world.now >= until) {
            return;
        }
        let (kind, rate) = random.rates()[index];
        if !self.are_faults_suspended {
            *self.kinds.entry(kind).or_default() += 1;
            self.break_something(kind, rate);
        }
        let gap = self.gap(rate);
        let at = self.world.now + gap;
        self.plan(at, Planned::Random(index));
    }

    fn break_something(&mut self, kind: &str, rate: &Rate) {
        let lasts = rate.lasts.map_or(LASTS, |(low, high)| (low.0, high.0));
        let lasts = self.world.streams.faults.between(lasts.0, lasts.1);
        match kind {
            "masters" => return self.random_masters(),
            "relay" => {
                self.world.counts.faults += 1;
                return self.random_relay(lasts);
            }
            "strand" => return self.random_strand(rate, lasts),
            "hoard" => return self.random_hoard(rate, lasts),
            "reclaim" => return self.reclaim(),
            _ if REQUESTS.contains(&kind) => return self.random_request(kind, rate, lasts),
            _ if LIVES.contains(&kind) => return self.random_life(kind, rate, lasts),
            _ => {}
        }
        let target = rate.of.clone().unwrap_or(Target::Random(1, Role::Master));
        let nodes = self.resolve(&target);
        let Some(first) = nodes.first().copied() else {
            return;
        };
        self.world.counts.faults += 1;
        match kind {
            "crash" => self.random_death(nodes, lasts, Death::Killed),
            "power_cut" | "torn" => self.random_death(nodes, lasts, Death::PowerCut),
            "wipe" if self.may_lose_disk(first) => {
                let name = self.world.node(first).name.clone();
                self.spell("wipe: @", &[first], Some(lasts));
                self.wipe(&Target::Named(name), Some(lasts));
            }
            "rot" | "cut" | "old_copy" if self.may_lose_disk(first) => {
                self.random_loss(kind, first, lasts);
            }
            "rot_two" => self.rot_two(lasts),
            "wipe" | "rot" | "cut" | "old_copy" => {}
            "pause" => {
                let names = self.names(&nodes);
                self.spell("pause: @", &nodes, Some(lasts));
                self.announce(&format!("stopped (SIGSTOP): {names}"));
                for node in &nodes {
                    self.world.pause(*node);
                }
                self.later(Some(lasts), Undo::Resume(nodes));
            }
            "isolate" | "one_way" | "halves" => self.random_cut(kind, &nodes, lasts),
            "clog" => self.random_clog(&target, lasts),
            "upgrade" => self.random_upgrade(nodes, lasts),
            "reset" => {
                let names = self.names(&nodes);
                self.spell("reset: @", &nodes, None);
                self.announce(&format!("all connections reset: {names}"));
                for node in nodes {
                    reset(&mut self.world, node);
                }
            }
            "lossy" => self.lossy(lasts),
            "clock_jump" => self.random_jump(first),
            _ => self.random_disk(kind, nodes, lasts),
        }
    }

    fn random_loss(&mut self, kind: &str, node: NodeIndex, lasts: Duration) {
        let marked = true;
        let (loss, mut keys) = match kind {
            "rot" => (Loss::Rot, "rot: true"),
            "cut" => (Loss::Cut { marked }, "cut: true"),
            _ => (Loss::OldCopy { marked }, "restore: true"),
        };
        self.world.crash(node, Death::PowerCut);
        if !self.world.lose(node, loss) {
            // The fault had no effect, because there was nothing to lose or no older copy exists.
            // Save a copy for the next fault of this kind.
            self.world.nodes[node.slot()].disk.save();
            keys = "save: true, torn: true";
        }
        self.spell(&format!("disk: {{ of: @, {keys} }}"), &[node], Some(lasts));
        self.later(Some(lasts), Undo::Start(vec![node]));
    }

    fn rot_two(&mut self, lasts: Duration) {
        let masters = self.resolve(&Target::Random(2, Role::Master));
        if masters.iter().all(|master| self.may_lose_disk(*master)) {
            self.spell("disk: { of: @, rot_values: true }", &masters, Some(lasts));
            for master in &masters {
                self.world.crash(*master, Death::PowerCut);
            }
            self.world.rot_values(&masters);
            self.later(Some(lasts), Undo::Start(masters));
        }
    }

    fn random_clog(&mut self, target: &Target, lasts: Duration) {
        let low = Duration::from_millis(20);
        let high = Duration::from_secs(2);
        let delay = self.world.streams.faults.between(low, high);
        let nodes = self.resolve(target);
        let step = format!("clog: {{ nodes: @, delay: {}ms }}", delay.as_millis());
        self.spell(&step, &nodes, Some(lasts));
        let named = |node: &NodeIndex| Target::Named(self.world.node(*node).name.clone());
        let clog = Clog {
            nodes: Target::List(nodes.iter().map(named).collect()),
            delay: Span(delay),
            swizzle: None,
        };
        self.clog(&clog, Some(lasts));
    }

    fn random_death(&mut self, nodes: Vec<NodeIndex>, lasts: Duration, death: Death) {
        let names = self.names(&nodes);
        let (what, step) = match death {
            Death::Killed => ("kill -9:", "crash: @"),
            Death::PowerCut => ("power cut:", "power_cut: @"),
        };
        self.spell(step, &nodes, Some(lasts));
        self.announce(&format!("{what} {names}"));
        for node in &nodes {
            if self.world.node(*node).role == Role::Executor {
                self.world.kill_executor(*node);
            } else {
                self.world.crash(*node, death);
            }
        }
        self.later(Some(lasts), Undo::Start(nodes));
    }

    fn random_cut(&mut self, kind: &str, nodes: &[NodeIndex], lasts: Duration) {
        let (a, b) = if kind == "halves" {
            let masters = self.all(Role::Master);
            self.halves(masters)
        } else {
            let outside = self
                .everyone()
                .into_iter()
                .filter(|node| !nodes.contains(node));
            (nodes.to_vec(), outside.collect())
        };
        let one_way = kind == "one_way";
        let inward = one_way && self.world.streams.faults.chance(1, 2);
        let groups = match (one_way, inward) {
            (true, true) => vec![(b, a)],
            (true, false) => vec![(a, b)],
            (false, _) => vec![(a.clone(), b.clone()), (b, a)],
        };
        let names = self.names(&groups[0].0);
        let way = if one_way { "one way" } else { "both ways" };
        self.announce(&format!(
            "partition, {way}: {names} cannot reach the others"
        ));
        self.spell_cuts(&groups, Some(lasts));
        let cuts = self.cut_all(&groups);
        self.later(Some(lasts), Undo::Heal(cuts));
    }

    fn random_jump(&mut self, node: NodeIndex) {
        let by = self.world.streams.faults.below(600_000) as i64 - 300_000;
        let names = self.names(&[node]);
        let size = by.abs();
        let back = by < 0;
        let step = format!("clock_jump: {{ of: @, by: {size}ms, back: {back} }}");
        self.spell(&step, &[node], None);
        self.announce(&format!("wall clock of {names} jumps by {by} ms"));
        self.world.nodes[node.slot()].clock.jump_wall(by);
    }

    fn random_disk(&mut self, kind: &str, nodes: Vec<NodeIndex>, lasts: Duration) {
        let names = self.names(&nodes);
        self.announce(&format!("{}: {names}", kind.replace('_', " ")));
        let slow = self.world.streams.faults.between(SLOW.0, SLOW.1);
        let key = match kind {
            "slow_disk" => format!("slow: {}ms", slow.as_millis()),
            other => format!("{}: true", other.trim_start_matches("disk_")),
        };
        self.spell(&format!("disk: {{ of: @, {key} }}"), &nodes, Some(lasts));
        for node in &nodes {
            if let Some(faults) = self.world.disk_faults(*node) {
                match kind {
                    "disk_full" => faults.full = true,
                    "fail_sync" => faults.fail_sync = true,
                    "slow_disk" => faults.slow = slow,
                    other => unreachable!("unknown kind of fault: {other}"),
                }
            }
        }
        self.later(Some(lasts), Undo::RepairDisk(nodes));
    }
}
