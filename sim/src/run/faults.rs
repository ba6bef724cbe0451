//! Executes the steps of a scenario.

use super::{Run, Undo};
use crate::disk::Loss;
use crate::net::{NodeFilter, Rule, RuleAction};
use crate::node::{NodeIndex, Process, Role};
use crate::replicated::Cue;
use crate::scenario::{
    Action, AppendStep, ClockDrift, ClockJump, CloneStep, Disk, Scale, Script, Step, Target,
};
use crate::world::{Death, Delivery, World};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::wire;
use tepui_frameworks::service::Request;

impl Run<'_> {
    /// Executes `step`, the scenario's step number `index`. Returns `false` if the step's target
    /// currently selects no node.
    pub(super) fn act(&mut self, index: usize, step: &Step) -> bool {
        let lasts = step.lasts;
        match &step.action {
            Action::Crash(target) => self.kill(target, lasts, Death::Killed),
            Action::PowerCut(target) => self.kill(target, lasts, Death::PowerCut),
            Action::RollingRestart(restart) => self.begin_rolling(index, restart),
            Action::Start(target) => self.hit_each(target, "started:", World::start),
            Action::Wipe(target) => self.wipe(target, lasts),
            Action::Clone(step) => self.clone_disk(step, lasts),
            Action::Pause(target) => {
                let nodes = self.hit(target, "stopped (SIGSTOP):");
                for node in &nodes {
                    self.world.pause(*node);
                }
                let found = !nodes.is_empty();
                self.later(lasts, Undo::Resume(nodes));
                found
            }
            Action::Resume(target) => self.hit_each(target, "resumed (SIGCONT):", World::resume),
            Action::Reset(target) => self.hit_each(target, "all connections reset:", reset),
            Action::Partition(partition) => self.part(partition, lasts),
            Action::Heal => {
                self.announce("the network heals");
                self.heal_network();
                true
            }
            Action::Clog(clog) => self.clog(clog, lasts),
            Action::Drop(script) => self.add_rule(index, script, RuleAction::Drop, lasts),
            Action::Delay(script) => {
                self.add_rule(index, script, RuleAction::Delay(script.by.0), lasts)
            }
            Action::Hold(script) => self.add_rule(index, script, RuleAction::Hold, lasts),
            Action::Duplicate(script) => self.add_rule(index, script, RuleAction::Duplicate, lasts),
            Action::Release(name) => {
                self.announce(&format!(
                    "the messages that '{name}' held back are released"
                ));
                let held = self.world.net.rules.release(name);
                self.world.send_held(held);
                true
            }
            Action::Disk(disk) => self.break_disk(disk, lasts),
            Action::ClockJump(jump) => self.jump_clocks(jump),
            Action::ClockDrift(ClockDrift { of, ppm }) => {
                self.hit_each(of, "clock drifts:", |world, node| world.drift(node, *ppm))
            }
            Action::Append(append) => self.append_at(append),
            Action::Scale(scale) => self.scale(scale),
            Action::Teardown(target) => {
                self.tell(target, "torn down:", &Delivery::Stop { teardown: true })
            }
            Action::Stop(target) => {
                self.tell(target, "told to stop:", &Delivery::Stop { teardown: false })
            }
            Action::Shutdown(target) => {
                self.tell(target, "shut down for good:", &Delivery::Shutdown)
            }
            Action::Operator(step) => {
                self.on_operator_step(step, self.steps[index].no_target_since)
            }
            Action::Apps(_) | Action::Submit(_) => {
                self.world.cue(Cue::Step(index));
                true
            }
            Action::FailTasks(target) => self.fail_tasks(target, lasts),
            Action::FailChecks(app) => self.fail_checks(app, lasts),
            Action::FailCa => self.fail_ca(lasts),
            Action::Misbehave(step) => self.misbehave(step, lasts),
            Action::Masters(step) => self.on_masters_step(step),
        }
    }

    /// Resolves the nodes that a target currently selects, and adds a line about the fault to the
    /// timeline.
    fn hit(&mut self, target: &Target, what: &str) -> Vec<NodeIndex> {
        let nodes = self.resolve(target);
        if !nodes.is_empty() {
            let names = self.names(&nodes);
            self.announce(&format!("{what} {names}"));
        }
        nodes
    }

    /// Calls `act` for each node of a target. Returns `false` if the target selects no node.
    fn hit_each(
        &mut self,
        target: &Target,
        what: &str,
        act: impl Fn(&mut World, NodeIndex),
    ) -> bool {
        let nodes = self.hit(target, what);
        for node in &nodes {
            act(&mut self.world, *node);
        }
        !nodes.is_empty()
    }

    fn kill(&mut self, target: &Target, lasts: Option<Duration>, death: Death) -> bool {
        let what = match death {
            Death::Killed => "kill -9:",
            Death::PowerCut => "power cut:",
        };
        let nodes = self.hit(target, what);
        for node in &nodes {
            if self.world.node(*node).role == Role::Executor {
                self.world.kill_executor(*node);
            } else {
                self.world.crash(*node, death);
            }
        }
        let found = !nodes.is_empty();
        self.later(lasts, Undo::Start(nodes));
        found
    }

    pub(super) fn wipe(&mut self, target: &Target, lasts: Option<Duration>) -> bool {
        let nodes = self.hit(target, "disk lost:");
        for node in &nodes {
            self.world.crash(*node, Death::PowerCut);
            self.world.wipe(*node);
        }
        let found = !nodes.is_empty();
        let lasts = lasts.unwrap_or(Duration::from_millis(500));
        self.later(Some(lasts), Undo::Start(nodes));
        found
    }

    fn clone_disk(&mut self, step: &CloneStep, lasts: Option<Duration>) -> bool {
        let mut originals = self.resolve(&step.of);
        let mut copies = self.resolve(&step.to);
        let is_agent = |node: &NodeIndex| self.world.node(*node).role == Role::Agent;
        originals.retain(is_agent);
        let Some(&original) = originals.first() else {
            return false;
        };
        copies.retain(|node| is_agent(node) && *node != original);
        if copies.is_empty() {
            return false;
        }
        let of = self.names(&[original]);
        let to = self.names(&copies);
        self.announce(&format!("the disk of {of} is copied to: {to}"));
        for copy in &copies {
            self.world.crash(*copy, Death::PowerCut);
            self.world.clone_agent(original, *copy, step.renamed);
        }
        let lasts = lasts.unwrap_or(Duration::from_millis(500));
        self.later(Some(lasts), Undo::Start(copies));
        true
    }

    fn jump_clocks(&mut self, jump: &ClockJump) -> bool {
        let by = i64::try_from(jump.by.0.as_millis()).unwrap_or(i64::MAX);
        let by = if jump.back { -by } else { by };
        let way = if jump.back { "back" } else { "ahead" };
        let what = format!(
            "wall clock jumps {} {way}:",
            crate::units::show_duration(jump.by.0)
        );
        self.hit_each(&jump.of, &what, |world, node| {
            world.nodes[node.slot()].clock.jump_wall(by);
        })
    }

    fn add_rule(
        &mut self,
        index: usize,
        script: &Script,
        action: RuleAction,
        lasts: Option<Duration>,
    ) -> bool {
        let word = match action {
            RuleAction::Drop => "lost",
            RuleAction::Delay(_) => "late",
            RuleAction::Hold => "held back",
            RuleAction::Duplicate => "doubled",
        };
        let from = script.from.as_ref().map(|target| self.node_filter(target));
        let to = script.to.as_ref().map(|target| self.node_filter(target));
        let no_node = NodeFilter::Of(Vec::new());
        if [&from, &to]
            .into_iter()
            .flatten()
            .any(|whose| *whose == no_node)
        {
            return false;
        }
        let show = |target: &Option<Target>| {
            target
                .as_ref()
                .map_or("any node".into(), ToString::to_string)
        };
        self.announce(&format!(
            "{} {} from {} to {} {word}",
            script.count.map_or("all".into(), |count| count.to_string()),
            script.kind.as_deref().unwrap_or("messages"),
            show(&script.from),
            show(&script.to),
        ));
        let key = self.world.net.rules.add(Rule {
            from,
            to,
            kind: script.kind.clone(),
            skip: script.skip,
            count: script.count,
            action,
            name: script.name.clone(),
        });
        self.steps[index].rule.get_or_insert(key);
        self.later(lasts, Undo::EndRule(key));
        true
    }

    fn node_filter(&mut self, target: &Target) -> NodeFilter {
        match target {
            Target::All(Role::Executor) => NodeFilter::From(self.world.first_executor()),
            target => NodeFilter::Of(self.resolve(target)),
        }
    }

    fn break_disk(&mut self, disk: &Disk, lasts: Option<Duration>) -> bool {
        let nodes = self.hit(&disk.of, "disk trouble:");
        for node in &nodes {
            if let Some(faults) = self.world.disk_faults(*node) {
                faults.full |= disk.full;
                faults.fail_sync |= disk.fail_sync;
                faults.slow = disk.slow.map_or(faults.slow, |span| span.0);
            }
            if disk.save {
                self.world.nodes[node.slot()].disk.save();
            }
        }
        let found = !nodes.is_empty();
        let marked = !disk.unmarked;
        let losses = [
            disk.rot.then_some(Loss::Rot),
            disk.cut.then_some(Loss::Cut { marked }),
            disk.restore.then_some(Loss::OldCopy { marked }),
        ];
        let losses: Vec<Loss> = losses.into_iter().flatten().collect();
        if losses.is_empty() && !disk.torn && !disk.rot_values {
            self.later(lasts, Undo::RepairDisk(nodes));
            return found;
        }
        for node in &nodes {
            self.world.crash(*node, Death::PowerCut);
            for loss in &losses {
                self.world.lose(*node, *loss);
            }
        }
        if disk.rot_values {
            self.world.rot_values(&nodes);
        }
        let lasts = lasts.unwrap_or(Duration::from_millis(500));
        self.later(Some(lasts), Undo::Start(nodes));
        found
    }

    fn append_at(&mut self, step: &AppendStep) -> bool {
        let what = format!("a client appends '{}' at", step.value);
        let nodes = self.hit(&step.to, &what);
        for node in &nodes {
            self.append(*node, Arc::from(step.value.as_bytes()));
        }
        !nodes.is_empty()
    }

    fn scale(&mut self, scale: &Scale) -> bool {
        let instances = scale.instances;
        let body: Arc<[u8]> = Arc::from(wire::encode(&Request::Scale { instances }));
        let what = format!("scale to {instances}:");
        self.tell(&scale.service, &what, &Delivery::Request { body })
    }

    /// Delivers an input to each process of a target. Returns `false` if none of these processes
    /// runs.
    fn tell(&mut self, target: &Target, what: &str, delivery: &Delivery) -> bool {
        let now = self.world.now;
        let mut delivered = false;
        for node in self.hit(target, what) {
            if *delivery == (Delivery::Stop { teardown: true }) && self.tear_down_group_of(node) {
                delivered = true;
            } else if self.world.node(node).process != Process::Down {
                self.world.plan_local(now, node, delivery.clone());
                delivered = true;
            }
        }
        delivered
    }
}

/// Breaks all connections of a node.
pub(super) fn reset(world: &mut World, node: NodeIndex) {
    for (key, _) in world.connections_of(node) {
        world.sever(key);
    }
}
