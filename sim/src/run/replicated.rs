//! Replicated schedulers in a run: their nodes, their goals, and their teardown.

use super::Run;
use super::operators::Want;
use crate::clock::Clock;
use crate::machine::Spec;
use crate::node::{NodeIndex, Role};
use crate::replicated::{Group, InstanceSpec, ReplicatedLogic};
use crate::scenario::numbered;
use crate::world::World;
use tepui_core::message::operator::Request;
use tepui_core::model::FrameworkInfo;
use tepui_core::rng::Rng;
use tepui_core::scheduler::{self, replicated};

/// The configuration of one replicated scheduler in a simulation plan.
#[derive(Clone, Debug)]
pub(super) struct Scheduler {
    pub name: String,
    pub instances: u32,
    pub logic: ReplicatedLogic,
    pub driver: scheduler::Config,
    pub info: FrameworkInfo,
    pub masters: Vec<String>,
}

impl Scheduler {
    /// Adds the scheduler's instances and users to the world.
    pub(super) fn add_to(&self, world: &mut World, seed: u64, clock: impl Fn(&str) -> Clock) {
        let group = world.groups.len();
        let mut nodes = Vec::new();
        for name in numbered(&self.name, self.instances) {
            let mut config = replicated::Config::new(&self.name, &name);
            config.driver = self.driver.clone();
            let mut info = self.info.clone();
            info.hostname.clone_from(&name);
            let spec = Spec::Instance(Box::new(InstanceSpec {
                group,
                config,
                info,
                masters: self.masters.clone(),
            }));
            nodes.push(world.add_node(&name, Role::Framework, spec, clock(&name)));
        }
        let rng = Rng::from_seed(seed, &self.name);
        world.add_group(Group::new(&self.name, nodes, &self.logic, rng));
    }
}

impl Run<'_> {
    /// The instance that leads the replicated scheduler with this name.
    pub(super) fn leader_of(&self, name: &str) -> Option<NodeIndex> {
        let mut groups = self.world.groups.iter();
        let group = groups.find(|group| group.name() == name)?;
        group.leader(&self.world).map(|(node, _)| node)
    }

    /// Checks that each running replicated scheduler has a leader that is subscribed to the master,
    /// and that all instances of that scheduler know this leader's address. Under an upgraded
    /// master, the leader must be upgraded if any instance is.
    pub(super) fn instances_agree(&self) -> Result<(), String> {
        let is_upgraded = |node| self.world.node(node).format.is_present();
        for group in &self.world.groups {
            let leader = group
                .leader(&self.world)
                .filter(|(_, instance)| instance.driver().is_subscribed());
            let address = leader.map(|(node, _)| self.world.node(node).name.as_str());
            for (node, instance) in group.instances(&self.world) {
                if address.is_none() {
                    return Err(format!("{} has no subscribed leader", group.name()));
                }
                if instance.leader() != address {
                    let name = self.names(&[node]);
                    let found = instance.leader();
                    return Err(format!("{name} follows {found:?}, not {address:?}"));
                }
                let is_led_by_old = leader.is_some_and(|(node, _)| !is_upgraded(node));
                if is_led_by_old && is_upgraded(node) && self.leader().is_some_and(is_upgraded) {
                    let name = self.names(&[node]);
                    return Err(format!("{name} is upgraded, but has not taken over"));
                }
            }
        }
        Ok(())
    }

    /// Checks that the simulated users of replicated schedulers are not waiting for anything, and
    /// that each leader lists all of its running tasks.
    pub(super) fn users_are_served(&self) -> Result<(), String> {
        for (index, group) in self.world.groups.iter().enumerate() {
            let Some((node, leader)) = group.leader(&self.world) else {
                return Err(format!("{} has no leader", group.name()));
            };
            if let Some(missing) = group.users().missing(&self.world, index) {
                return Err(format!("{}: {missing}", group.name()));
            }
            // A scheduler is allowed to drop the tasks of an agent that never returns.
            if self.plan.scenario.liveness.heal || self.unresponsive_agents().is_empty() {
                self.knows_its_tasks(node, leader.driver(), leader.tasks())?;
            }
        }
        Ok(())
    }

    /// If the node is an instance of a replicated scheduler, makes an operator tear down that
    /// scheduler's framework. Returns whether the node is such an instance.
    pub(super) fn tear_down_group_of(&mut self, node: NodeIndex) -> bool {
        let Some(group) = self.world.group_of(node) else {
            return false;
        };
        let group = &self.world.groups[group];
        let mut nodes = group.nodes().iter();
        let framework_id = nodes.find_map(|node| self.world.observer.frameworks.get(node));
        if let Some(framework_id) = framework_id.cloned() {
            self.announce(&format!("an operator tears down framework {framework_id}"));
            self.order(Want::Ask(Request::Teardown { framework_id }));
        }
        true
    }
}
