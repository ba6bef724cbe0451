//! Builds the simulated cluster of a plan, as it is at time zero.

use super::Options;
use super::plan::{Masters, Plan};
use crate::clock::Clock;
use crate::framework::{BuiltIn, LogicSpec};
use crate::machine::Spec;
use crate::node::Role;
use crate::observe::{Observer, Timeline};
use crate::scenario::Workload;
use crate::time::SimTime;
use crate::world::World;
use std::collections::BTreeSet;
use tepui_core::model::AgentInfo;
use tepui_core::rng::Rng;

pub(super) fn world(plan: &Plan, seed: u64, options: Options) -> World {
    let observer = Observer::new(Timeline::new(options.timeline, options.chatty));
    let mut world = World::new(seed, plan.network, plan.disks, observer);
    let hosts = &plan.scenario.cluster.host;
    world.hosts.late = hosts.late;
    world.hosts.late_by = hosts.late_by.map_or(world.hosts.late_by, |span| span.0);
    world.observer.one_acting_leader = plan.scenario.expect.names("masters.one-acting-leader");
    let bounded = plan.scenario.expect.at_most.keys().cloned();
    world.observer.witnesses.want(bounded);
    let goals = plan.scenario.expect.eventually.iter().flatten();
    world.observer.log.is_unrecoverable = goals
        .into_iter()
        .any(|goal| goal.goal == "log.stands-still");
    if options.record {
        world.recorder.enable();
    }
    let root = Rng::from_seed(seed, "clocks");
    if let Some(initial) = &plan.initial {
        world.wall_offset_ms = initial.state.wall.0 - world.wall().0;
    }
    let offset_ms = world.wall_offset_ms;
    let clock = |name: &str| draw_clock(plan, &root, name, offset_ms);
    match &plan.masters {
        Masters::Log(configs) => {
            for config in configs {
                let name = config.me.to_string();
                let spec = Spec::Log(Box::new(config.clone()));
                world.add_node(&name, Role::Master, spec, clock(&name));
            }
        }
        Masters::Whole(configs) => {
            for config in configs {
                let name = config.log.me.to_string();
                let spec = Spec::Master(Box::new(config.clone()));
                world.add_node(&name, Role::Master, spec, clock(&name));
            }
        }
    }
    let mut agents = Vec::new();
    let mut sizes = Rng::from_seed(seed, "resources");
    for (spec, name) in plan.agents.iter().zip(agent_names(plan, &world)) {
        let mut spec = spec.clone();
        if !plan.random_resources.is_empty() {
            let drawn = sizes.below(plan.random_resources.len() as u64) as usize;
            spec.info.resources = plan.random_resources[drawn].clone();
        }
        let spec = Spec::Agent(Box::new(spec));
        agents.push(world.add_node(&name, Role::Agent, spec, clock(&name)));
    }
    for framework in &plan.frameworks {
        let mut spec = framework.spec.clone();
        let mut promises = None;
        match &mut spec.logic {
            LogicSpec::BuiltIn(BuiltIn::Batch(_, dice) | BuiltIn::Reserver(_, dice)) => {
                *dice = Rng::from_seed(seed, &framework.name);
            }
            LogicSpec::BuiltIn(_) => {}
            LogicSpec::Own(own) => promises = Some(own.promises),
        }
        let spec = Spec::Framework(Box::new(spec));
        let clock = clock(&framework.name);
        let node = world.add_node(&framework.name, Role::Framework, spec, clock);
        if let Some(promises) = promises {
            world.observer.custom_checks.insert(node, promises);
        }
    }
    for scheduler in &plan.replicated {
        scheduler.add_to(&mut world, seed, clock);
    }
    if let Some(initial) = &plan.initial {
        initial.load(&mut world, &agents);
    }
    start_nodes(plan, &mut world);
    world
}

fn start_nodes(plan: &Plan, world: &mut World) {
    let spares = world.masters()[plan.scenario.cluster.masters as usize..].to_vec();
    for spare in spares {
        // A spare master is started only when it is added to the masters.
        world.nodes[spare.slot()].left = true;
    }
    for node in world.indices() {
        world.set_release(node, plan.scenario.cluster.release);
        // If the scenario has an initial state, do not start the schedulers yet: the run starts
        // them later.
        if plan.initial.is_none() || world.node(node).role != Role::Framework {
            world.start(node);
        }
    }
}

/// Names each agent's node after its host. If another node has the same name, the port is appended.
fn agent_names(plan: &Plan, world: &World) -> Vec<String> {
    let masters = world.nodes.iter().map(|node| node.name.clone());
    let schedulers = plan.scenario.workload.iter();
    let mut shared: BTreeSet<String> = (schedulers.flat_map(Workload::framework_names)).collect();
    shared.extend(masters);
    let infos = plan.agents.iter().map(|spec| &spec.info);
    let first_port = plan.agents.first().map(|spec| spec.info.port);
    let further = infos.clone().filter(|info| Some(info.port) != first_port);
    shared.extend(further.map(|info| info.hostname.clone()));
    let name = |info: &AgentInfo| match shared.contains(&info.hostname) {
        true => format!("{}:{}", info.hostname, info.port),
        false => info.hostname.clone(),
    };
    infos.map(name).collect()
}

fn draw_clock(plan: &Plan, root: &Rng, name: &str, offset_ms: i64) -> Clock {
    let clocks = &plan.scenario.cluster.clock;
    let mut rng = root.fork(name);
    let skew_ms = clocks.skew.map_or(0, |span| span.0.as_millis() as i64);
    let mut within = |bound: i64| match bound {
        0 => 0,
        bound => rng.below(2 * bound as u64 + 1) as i64 - bound,
    };
    let skew_ms = within(skew_ms);
    let drift_ppm = within(i64::from(clocks.drift_ppm)) as i32;
    Clock::new(SimTime::ZERO, drift_ppm, offset_ms + skew_ms)
}
