//! Random lifecycle events: schedulers and executors die, frameworks are torn down and recreated,
//! services scale up and down, and clocks drift severely.

use super::operators::Want;
use super::{Run, Undo};
use crate::framework::{BuiltIn, LogicSpec};
use crate::machine::Spec;
use crate::node::{NodeIndex, Process, Role};
use crate::scenario::{Random, Rate, Target};
use crate::world::{Death, Delivery};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::message::operator::Request;
use tepui_core::wire;
use tepui_frameworks::service::Request as ServiceRequest;

/// The clock drifts to choose from, in parts per million. They range from a fifth of the normal
/// speed to almost twice the normal speed.
const DRIFTS: [i32; 4] = [-800_000, -400_000, 500_000, 900_000];

/// How often a scheduler that lost its disk reconciles all tasks.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(15);

impl Run<'_> {
    /// Injects one fault of the given `kind`, such as an executor crash or a clock drift. It
    /// affects the target that `rate` names, or else a random node.
    pub(super) fn random_life(&mut self, kind: &str, rate: &Rate, lasts: Duration) {
        let role = match kind {
            "crash_executor" => Role::Executor,
            "drift" => Role::Master,
            _ => Role::Framework,
        };
        let target = rate.of.clone().unwrap_or(Target::Random(1, role));
        let nodes = self.resolve(&target);
        let Some(node) = nodes.first().copied() else {
            return;
        };
        self.world.counts.faults += 1;
        match kind {
            "crash_executor" => {
                let names = self.names(&[node]);
                self.spell("crash: @", &[node], None);
                self.announce(&format!("killed: {names}"));
                self.world.kill_executor(node);
            }
            "crash_scheduler" => self.crash_scheduler(node, lasts),
            "forget" => self.forget(node, lasts),
            "scale" => self.random_scale(node),
            "teardown" => self.random_teardown(node, lasts),
            "drift" => self.random_drift(node, lasts),
            other => unreachable!("unknown kind of fault: {other}"),
        }
    }

    /// Kills a scheduler and starts it again later, one time in three on another host.
    fn crash_scheduler(&mut self, node: NodeIndex, lasts: Duration) {
        let moves = self.world.streams.faults.chance(1, 3);
        let names = self.names(&[node]);
        let elsewhere = if moves {
            ", to return on another host"
        } else {
            ""
        };
        let already = if self.world.nodes[node.slot()].machine.is_none() {
            ", which is dead already"
        } else {
            ""
        };
        self.spell("crash: @", &[node], Some(lasts));
        self.announce(&format!("kill -9: {names}{already}{elsewhere}"));
        self.world.crash(node, Death::Killed);
        if let Spec::Framework(spec) = &mut self.world.nodes[node.slot()].spec
            && moves
        {
            spec.info.hostname.push_str("-b");
        }
        self.later(Some(lasts), Undo::Start(vec![node]));
    }

    /// Simulates a scheduler that loses its disk and is restarted by its operator with the same
    /// framework id. The scheduler has no record of its earlier task names, so it is configured
    /// with different names to avoid collisions.
    fn forget(&mut self, node: NodeIndex, lasts: Duration) {
        let Some(framework) = self.world.observer.frameworks.get(&node).cloned() else {
            return;
        };
        let Spec::Framework(spec) = &mut self.world.nodes[node.slot()].spec else {
            return;
        };
        match &mut spec.logic {
            LogicSpec::BuiltIn(BuiltIn::Service(config)) => config.task.name.push_str("-b"),
            LogicSpec::BuiltIn(BuiltIn::Batch(config, _)) => config.task.name.push_str("-b"),
            // The other logics have no setting for the names of tasks.
            _ => return,
        }
        let names = self.names(&[node]);
        self.announce(&format!("disk lost, but not the framework's id: {names}"));
        self.world.crash(node, Death::PowerCut);
        self.world.wipe(node);
        self.world.observer.tasks.on_forgotten(&framework);
        if let Spec::Framework(spec) = &mut self.world.nodes[node.slot()].spec {
            spec.info.id = Some(framework);
            // The scheduler can rediscover its earlier tasks only by reconciliation. It must
            // reconcile repeatedly, because some agents may be disconnected for now.
            spec.config.reconcile_interval = RECONCILE_INTERVAL;
        }
        self.later(Some(lasts), Undo::Start(vec![node]));
    }

    fn random_scale(&mut self, node: NodeIndex) {
        let Some(wanted) = self.instances_of(node) else {
            return;
        };
        let instances = self.world.streams.faults.below(2 * u64::from(wanted) + 1);
        let names = self.names(&[node]);
        let step = format!("scale: {{ service: @, instances: {instances} }}");
        self.spell(&step, &[node], None);
        self.announce(&format!("scale to {instances}: {names}"));
        self.scale_to(node, instances as u32);
    }

    /// How many instances the scenario sets for a service.
    fn instances_of(&self, node: NodeIndex) -> Option<u32> {
        let Spec::Framework(spec) = &self.world.node(node).spec else {
            return None;
        };
        match &spec.logic {
            LogicSpec::BuiltIn(BuiltIn::Service(config)) => Some(config.instances),
            _ => None,
        }
    }

    fn scale_to(&mut self, node: NodeIndex, instances: u32) {
        let request = ServiceRequest::Scale { instances };
        let body: Arc<[u8]> = Arc::from(wire::encode(&request));
        let now = self.world.now;
        self.world.plan_local(now, node, Delivery::Request { body });
    }

    /// Tears down a framework, through a call of its scheduler or an operator request. Some time
    /// later, the scheduler restarts as a new framework.
    fn random_teardown(&mut self, node: NodeIndex, lasts: Duration) {
        if self.tear_down_group_of(node) || self.world.node(node).process != Process::Up {
            return;
        }
        let names = self.names(&[node]);
        let framework_id = self.world.observer.frameworks.get(&node).cloned();
        match framework_id {
            Some(framework_id) if self.world.streams.faults.chance(1, 2) => {
                self.announce(&format!("an operator tears down: {names}"));
                self.order(Want::Ask(Request::Teardown { framework_id }));
            }
            _ => {
                self.announce(&format!("torn down: {names}"));
                let now = self.world.now;
                let stop = Delivery::Stop { teardown: true };
                self.world.plan_local(now, node, stop);
            }
        }
        self.later(Some(lasts), Undo::Renew(node));
    }

    /// Restarts a scheduler whose framework was torn down. It gets a new framework id.
    pub(super) fn renew(&mut self, node: NodeIndex) {
        let state = &mut self.world.nodes[node.slot()];
        if state.role != Role::Framework || !std::mem::take(&mut state.left) {
            return;
        }
        if let Spec::Framework(spec) = &mut state.spec {
            spec.info.id = None;
        }
        self.world.wipe(node);
        self.world.start(node);
    }

    fn random_drift(&mut self, node: NodeIndex, lasts: Duration) {
        let place = self.world.streams.faults.below(DRIFTS.len() as u64);
        let ppm = DRIFTS[place as usize];
        let names = self.names(&[node]);
        self.announce(&format!("clock drifts by {ppm} ppm: {names}"));
        let own = self.world.node(node).clock.drift_ppm();
        let step = |ppm: i32| format!("clock_drift: {{ of: @, ppm: {ppm} }}");
        self.spell(&step(ppm), &[node], None);
        self.spell_undo(&step(0), &[node], self.world.now + lasts);
        self.drifted.entry(node).or_insert(own);
        self.world.drift(node, ppm);
        self.later(Some(lasts), Undo::Drift(node));
    }

    /// Restores the normal speed of a drifting clock.
    pub(super) fn end_drift(&mut self, node: NodeIndex) {
        if let Some(ppm) = self.drifted.remove(&node) {
            self.world.drift(node, ppm);
        }
    }

    /// Called when all faults are healed. Stops clock drift, restarts torn-down frameworks, and
    /// scales services back to their original size.
    pub(super) fn restore_lives(&mut self) {
        for node in self.drifted.clone().into_keys() {
            self.end_drift(node);
        }
        self.renew_ended();
        let random = self.plan.scenario.random.as_ref();
        let scales = random.is_some_and(|random| random.scale.is_some());
        for node in self.world.indices() {
            if scales && let Some(instances) = self.instances_of(node) {
                self.scale_to(node, instances);
            }
        }
    }

    /// Restarts the frameworks that a random event has torn down.
    pub(super) fn renew_ended(&mut self) {
        for node in self.to_renew() {
            self.renew(node);
        }
    }

    /// The frameworks that a random event has torn down, and that have not restarted yet.
    pub(super) fn to_renew(&self) -> Vec<NodeIndex> {
        let random = self.plan.scenario.random.as_ref();
        let ends = |random: &Random| random.teardown.is_some() || random.crash_scheduler.is_some();
        if !random.is_some_and(ends) {
            return Vec::new();
        }
        let ended = |node: &NodeIndex| {
            let state = self.world.node(*node);
            state.role == Role::Framework && state.left
        };
        self.world.indices().filter(ended).collect()
    }
}
