//! Simulates agents, and the containers on their hosts.

use super::{Delivery, Payload, World};
use crate::clock::Clock;
use crate::disk::Disk;
use crate::host::ExecutorSim;
use crate::machine::{SimNode, Spec};
use crate::node::{NodeIndex, Process, Role};
use crate::record::Start;
use std::time::Duration;
use tepui_core::agent::{ContainerLaunch, Effect, Input, Notice};
use tepui_core::executor::{CommandExecutor, Identity, Mode};
use tepui_core::ids::ContainerId;
use tepui_core::machine::Machine as _;
use tepui_core::message::agent::ToMaster;
use tepui_core::model::{Reason, Termination};
use tepui_core::resources::Resources;

/// The exit status of a container that was destroyed: 128 + SIGKILL.
const DESTROYED: i32 = 137;

impl World {
    /// Sets the resources that an agent has after its next start.
    ///
    /// # Panics
    /// If the node is not an agent.
    pub fn set_resources(&mut self, node: NodeIndex, resources: &Resources) {
        let Spec::Agent(spec) = &mut self.nodes[node.slot()].spec else {
            panic!("only agents have resources");
        };
        spec.info.resources = resources.clone();
    }

    /// Copies the durable data and the settings of the agent `of` to the dead agent `to`. The agent
    /// `to` keeps its address, and with `renamed` also its host name.
    ///
    /// # Panics
    /// If one of the nodes is not an agent.
    pub fn clone_agent(&mut self, of: NodeIndex, to: NodeIndex, renamed: bool) {
        self.wipe(to);
        let original = &self.nodes[of.slot()];
        let (Disk::Agent(storage), Spec::Agent(spec)) = (&original.disk, &original.spec) else {
            panic!("only agents are cloned");
        };
        let storage = storage.cloned();
        let mut info = spec.info.clone();
        // Give the clone a large offset, so that its boot id differs from the original host's even
        // after either host reboots again.
        let boot = original.host.boot + 1_000 * (to.0 + 1);
        let copy = &mut self.nodes[to.slot()];
        let Spec::Agent(spec) = &mut copy.spec else {
            panic!("only agents are cloned");
        };
        info.ip.clone_from(&copy.name);
        if renamed {
            info.hostname.clone_from(&spec.info.hostname);
        }
        spec.info = info;
        copy.disk = Disk::Agent(Box::new(storage));
        copy.host.boot += boot;
        copy.host.is_clone = true;
    }

    pub(super) fn step_agent(&mut self, index: NodeIndex, delivery: Delivery) {
        let input = match delivery {
            Delivery::Tick => Input::Tick,
            Delivery::Persisted { up_to, .. } => Input::Persisted { up_to },
            Delivery::Connected { peer } => Input::Connected { peer },
            Delivery::Disconnected { peer } => Input::Disconnected { peer },
            Delivery::Message { peer, payload } => match payload {
                Payload::MasterToAgent(message) => Input::FromMaster { peer, message },
                Payload::ExecutorToAgent(message) => Input::FromExecutor { peer, message },
                other => unreachable!("an agent never receives {other:?}"),
            },
            Delivery::LaunchContainer(launch) => {
                let Some(input) = self.launch_container(index, &launch) else {
                    return;
                };
                input
            }
            Delivery::ContainerExited {
                container_id,
                status,
            } => Input::ContainerExited {
                container_id,
                status,
                message: String::new(),
            },
            Delivery::Shutdown => Input::Shutdown,
            Delivery::Oversubscribed { estimate } => Input::Oversubscribed { estimate },
            Delivery::Reclaim { container_id } => Input::End {
                container_id,
                why: Termination::new(Reason::ContainerPreempted, "its resources were revoked"),
            },
            other => unreachable!("an agent never receives {other:?}"),
        };
        let node = &mut self.nodes[index.slot()];
        let now = node.clock.read(self.now);
        let Some(SimNode::Agent(agent)) = &mut node.machine else {
            unreachable!("the caller checked the node's role");
        };
        self.recorder.input(index, now, &input);
        agent.handle(now, input, &mut self.agent_fx);
        self.settle_agent(index);
    }

    /// Executes the effects that an agent has emitted.
    pub(super) fn settle_agent(&mut self, index: NodeIndex) {
        let mut effects = std::mem::take(&mut self.agent_scratch);
        self.agent_fx.swap_into(&mut effects);
        for effect in effects.drain(..) {
            if self.nodes[index.slot()].machine.is_none() {
                // The node has halted, so its remaining effects are not executed.
                break;
            }
            self.trace.value(&effect);
            self.recorder.effect(index, &effect);
            self.on_agent_effect(index, effect);
        }
        self.agent_scratch = effects;
    }

    fn on_agent_effect(&mut self, index: NodeIndex, effect: Effect) {
        match effect {
            Effect::Connect { peer, address } => self.dial(index, peer, &address),
            Effect::Close { peer } => self.close_stream(index, peer),
            Effect::ToMaster { peer, message } => {
                self.watch_agent(index, &message);
                self.send_stream(index, peer, Payload::AgentToMaster(message));
            }
            Effect::ToExecutor { peer, event } => {
                self.send_stream(index, peer, Payload::AgentToExecutor(event));
            }
            Effect::Launch(launch) => {
                let starting = &mut self.nodes[index.slot()].host.starting;
                starting.insert(launch.container_id.clone());
                let at = self.now + self.hosts.launch + self.lateness();
                self.plan_local(at, index, Delivery::LaunchContainer(launch));
            }
            // Simulated hosts have no files to delete. The observer only checks that deleting these
            // volumes is allowed.
            Effect::WipeVolumes { volumes } => {
                self.observer.on_volumes_wiped(self.now, index, &volumes);
            }
            Effect::Destroy { container_id } => self.destroy_container(index, &container_id),
            Effect::Persist { sequence, write } => self.persist_agent(index, sequence, write),
            Effect::Notice(notice) => {
                let is_accepted = matches!(
                    notice,
                    Notice::Registered { .. } | Notice::Reregistered { .. }
                );
                if is_accepted && self.nodes[index.slot()].host.is_clone {
                    self.observer.on_clone_accepted(self.now, index);
                }
                self.observer.on_agent_notice(self.now, index, &notice);
            }
            Effect::Exit => self.leave(index, "shut down for good"),
            Effect::Halt(fatal) => self.halt(index, &fatal.to_string()),
        }
    }

    /// Lets the observer check an agent's message to a master.
    fn watch_agent(&mut self, index: NodeIndex, message: &ToMaster) {
        let node = &self.nodes[index.slot()];
        let (Disk::Agent(storage), Some(SimNode::Agent(agent))) = (&node.disk, &node.machine)
        else {
            unreachable!("the caller checked the node's role");
        };
        let now = self.now;
        match message {
            ToMaster::Update(update) => {
                let unsynced = storage.under_way(0);
                self.observer
                    .on_agent_update(now, index, &update.status, unsynced);
            }
            ToMaster::Operation(report) => {
                let unsynced = storage.under_way(0);
                self.observer
                    .on_agent_operation(now, index, report, unsynced);
            }
            ToMaster::Register { .. } | ToMaster::Reregister(_) => {
                self.observer.on_agent_report(now, index, agent.total());
            }
            ToMaster::Pong
            | ToMaster::ExecutorMessage { .. }
            | ToMaster::ExecutorExited { .. }
            | ToMaster::Unregister
            | ToMaster::Room { .. }
            | ToMaster::Empty => {}
        }
    }

    /// Randomly chooses by how much the start of a container or a process is delayed. The delay is
    /// usually zero.
    pub(super) fn lateness(&mut self) -> Duration {
        let faults = &mut self.streams.faults;
        if self.hosts.late.draw(faults) {
            faults.between(Duration::ZERO, self.hosts.late_by)
        } else {
            Duration::ZERO
        }
    }

    /// Starts the executor in a new container. Returns `None` if the agent has destroyed the
    /// container before it started.
    fn launch_container(&mut self, agent: NodeIndex, launch: &ContainerLaunch) -> Option<Input> {
        let container_id = launch.container_id.clone();
        let host = &mut self.nodes[agent.slot()].host;
        if !host.starting.remove(&container_id) {
            return None;
        }
        let pid = host.next_pid();
        let identity = Identity {
            framework_id: launch.framework_id.clone(),
            executor_id: launch.executor_id.clone(),
            container_id: container_id.clone(),
        };
        // An executor with its own command is a framework's custom executor. It can run several
        // tasks, and exits when it is shut down. The default executor of a pod has an empty
        // command.
        let mode = match &launch.command {
            None => Mode::Single,
            Some(command) if *command == tepui_core::model::CommandInfo::default() => Mode::Groups,
            Some(_) => Mode::Shared,
        };
        self.start_executor(agent, identity, mode);
        Some(Input::ContainerStarted { container_id, pid })
    }

    /// Starts an executor on an agent's host, and returns its node.
    pub(super) fn start_executor(
        &mut self,
        agent: NodeIndex,
        identity: Identity,
        mode: Mode,
    ) -> NodeIndex {
        let Spec::Agent(spec) = &self.nodes[agent.slot()].spec else {
            unreachable!("only agents launch containers");
        };
        let config = spec.executor.clone();
        let agent_name = self.nodes[agent.slot()].name.as_str();
        let name = [agent_name, "/", identity.container_id.as_str()].concat();
        let clock = self.nodes[agent.slot()].clock;
        let index = self.executor_slot(&name, clock);
        // The executor keeps running the agent's current release, even if the agent is upgraded
        // later.
        self.nodes[index.slot()].format = self.nodes[agent.slot()].format.clone();
        let host = &mut self.nodes[agent.slot()].host;
        host.containers.insert(identity.container_id.clone(), index);
        let node = &mut self.nodes[index.slot()];
        node.run += 1;
        node.process = Process::Up;
        node.clock.restart(self.now);
        let stream = [name.as_str(), "#", &node.run.to_string()].concat();
        let rng = self.streams.nodes.fork(&stream);
        let now = node.clock.read(self.now);
        self.recorder
            .start(index, &stream, now, || Start::Executor {
                config: config.clone(),
                identity: identity.clone(),
                mode,
            });
        let machine = CommandExecutor::new(config, identity, mode, &rng, now);
        node.machine = Some(SimNode::Executor(Box::new(ExecutorSim {
            node: machine,
            agent,
            processes: Vec::with_capacity(1),
            serial: 0,
            status_details: None,
        })));
        self.plan_tick(index);
        index
    }

    /// Returns a node for a new executor. If possible, the node of an exited executor is reused.
    fn executor_slot(&mut self, name: &str, clock: Clock) -> NodeIndex {
        if let Some(index) = self.executors_free.pop() {
            let node = &mut self.nodes[index.slot()];
            name.clone_into(&mut node.name);
            node.clock = clock;
            node.host_up = true;
            self.observer.rename(index, name);
            return index;
        }
        self.add_node(name, Role::Executor, Spec::Executor, clock)
    }

    fn destroy_container(&mut self, agent: NodeIndex, container_id: &ContainerId) {
        let host = &mut self.nodes[agent.slot()].host;
        host.starting.remove(container_id);
        match host.containers.get(container_id).copied() {
            Some(executor) => {
                self.check_kills(executor);
                self.observer.exits.on_container_lost(executor);
                self.end_container(executor, Some(DESTROYED));
            }
            // The container has already exited or was never started. Report an exit anyway, because
            // the agent waits for it.
            None => {
                let delivery = Delivery::ContainerExited {
                    container_id: container_id.clone(),
                    status: None,
                };
                let at = self.now + self.hosts.die;
                self.plan_local(at, agent, delivery);
            }
        }
    }

    /// Called when a container is destroyed. Checks that its executor has sent a signal to all
    /// tasks that it was asked to kill.
    fn check_kills(&mut self, executor: NodeIndex) {
        let Some(SimNode::Executor(machine)) = &self.nodes[executor.slot()].machine else {
            return;
        };
        let mut processes = machine.processes.iter();
        let ignored = processes.find(|(_, process)| {
            process.has_started && process.is_kill_requested && !process.is_signalled
        });
        if let Some((task, _)) = ignored {
            let found = format!("{task} was to be killed, and never got a SIGTERM");
            let now = self.now;
            self.observer
                .violate(now, executor, "tasks.kills-are-gentle", found);
        }
    }

    /// Kills a container with all its processes, and reports the exit to the agent.
    pub(super) fn end_container(&mut self, executor: NodeIndex, status: Option<i32>) {
        let Some((agent, container_id)) = self.remove_container(executor) else {
            return;
        };
        let delivery = Delivery::ContainerExited {
            container_id,
            status,
        };
        let at = self.now + self.hosts.die;
        self.plan_local(at, agent, delivery);
    }

    /// Kills an executor and all its processes, and closes its connections. Does not report the
    /// exit to the agent. Returns the agent and the container, or `None` if the executor has
    /// already exited.
    pub(super) fn remove_container(
        &mut self,
        executor: NodeIndex,
    ) -> Option<(NodeIndex, ContainerId)> {
        let node = &mut self.nodes[executor.slot()];
        let Some(SimNode::Executor(machine)) = node.machine.take() else {
            return None;
        };
        node.process = Process::Down;
        node.backlog.clear();
        node.tick_at = crate::time::SimTime::MAX;
        self.drop_connections(executor);
        for (task, _) in &machine.processes {
            let framework = machine.framework_id();
            self.observer
                .on_process_end(self.now, executor, framework, task);
            self.report_process_end(framework, task, None);
        }
        let container_id = machine.node.identity().container_id.clone();
        let host = &mut self.nodes[machine.agent.slot()].host;
        host.containers.remove(&container_id);
        // Reusing the node is safe: the next executor increments `run`, so that pending events for
        // this executor are ignored.
        self.executors_free.push(executor);
        Some((machine.agent, container_id))
    }
}
