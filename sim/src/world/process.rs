//! Starts, stops and kills processes, and cuts the power of hosts.

use super::releases::read;
use super::{Delivery, World};
use crate::clock::Clock;
use crate::disk::{Disk, Loss};
use crate::host::Host;
use crate::machine::{SimNode, Spec};
use crate::node::{Node, NodeIndex, Process, Role};
use crate::record::Start;
use crate::replica::{Applied, LogReplica};
use crate::time::SimTime;
use std::collections::VecDeque;
use tepui_core::agent::AgentNode;
use tepui_core::time::Time;
use tepui_core::wire::Format;
use tepui_core::{agent, scheduler};
use tepui_core_master as master;
use tepui_core_master::MasterNode;
use tepui_core_master::log;
use tepui_explain::State;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The process was killed (`kill -9`). Its host still runs, and closes the connections of the
    /// process.
    Killed,
    /// The host has lost power. Other nodes are not notified of broken connections.
    PowerCut,
}

impl World {
    /// Adds a node. Its process is not started.
    pub fn add_node(&mut self, name: &str, role: Role, spec: Spec, clock: Clock) -> NodeIndex {
        let index = NodeIndex(self.nodes.len() as u32);
        let disk = match role {
            Role::Master => Disk::Master(Box::default()),
            Role::Agent => Disk::Agent(Box::default()),
            Role::Framework => Disk::Framework(Box::default()),
            Role::Executor => Disk::None,
        };
        if role == Role::Master {
            self.masters.push(index);
        }
        if role != Role::Executor {
            self.addresses.insert(format!("{name}:5050"), index);
        }
        self.net.add_node();
        self.observer.add_node(name, role);
        self.nodes.push(Node {
            name: name.to_owned(),
            role,
            process: Process::Down,
            host_up: true,
            run: 0,
            machine: None,
            spec,
            format: Format::PRESENT,
            clock,
            disk,
            host: Host::default(),
            tick_at: SimTime::MAX,
            deadline: Time::MAX,
            backlog: VecDeque::new(),
            outbound: Vec::new(),
            cancelled: Vec::new(),
            written_off: false,
            halted: None,
            left: false,
        });
        index
    }

    /// Starts a process, which recovers its state from its disk. If its host has no power, the host
    /// boots first.
    pub fn start(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        if node.process != Process::Down || node.left {
            return;
        }
        let was_dark = !node.host_up;
        node.host_up = true;
        node.run += 1;
        node.process = Process::Up;
        node.halted = None;
        node.clock.restart(self.now);
        node.tick_at = SimTime::MAX;
        let first = node.run == 1;
        let stream = format!("{}#{}", node.name, node.run);
        self.nodes[index.slot()]
            .disk
            .check_bytes(&mut self.streams.disk);
        self.observer.on_start(self.now, index, first);
        self.build(index, &stream);
        self.plan_tick(index);
        if was_dark {
            self.resume_stalled();
        }
    }

    fn build(&mut self, index: NodeIndex, stream: &str) {
        let rng = self.streams.nodes.fork(stream);
        let node = &mut self.nodes[index.slot()];
        let now = node.clock.read(self.now);
        match &node.spec {
            Spec::Log(config) => {
                let recovered = recovered(&mut node.disk, &node.format);
                self.observer.on_recovered(index);
                let config = log::Config::clone(config);
                let replica = log::Node::recover(config, rng, recovered, now, &mut self.log_fx);
                let replica = LogReplica {
                    node: replica,
                    applied: Applied::default(),
                };
                node.machine = Some(SimNode::Log(Box::new(replica)));
                self.settle_log(index);
            }
            Spec::Master(config) => {
                let recovered = recovered(&mut node.disk, &node.format);
                self.observer.on_recovered(index);
                let mut config = master::Config::clone(config);
                config.registry.format = node.format.clone();
                self.recorder.start(index, stream, now, || Start::Master {
                    config: config.clone(),
                    recovered: recovered.clone(),
                });
                let master = MasterNode::recover(config, &rng, now, recovered, &mut self.master_fx);
                node.machine = Some(SimNode::Master(Box::new(master)));
                self.settle_master(index);
            }
            Spec::Agent(spec) => {
                let Disk::Agent(storage) = &node.disk else {
                    unreachable!("agents have agents' disks");
                };
                node.host.starting.clear();
                let mut live_containers = std::mem::take(&mut node.host.ghosts);
                live_containers.extend(node.host.containers.keys().cloned());
                let recovered = agent::Recovered {
                    writes: read(&node.format, storage.durable(0)),
                    live_containers,
                    boot_id: node.host.boot_id(),
                };
                let config = spec.config.clone();
                let info = spec.info.clone();
                self.recorder.start(index, stream, now, || Start::Agent {
                    config: config.clone(),
                    info: info.clone(),
                    recovered: recovered.clone(),
                });
                let agent = AgentNode::recover(config, rng, info, now, recovered);
                node.machine = Some(SimNode::Agent(Box::new(agent)));
                if !spec.revocable.is_empty() {
                    let estimate = spec.revocable.clone();
                    self.plan_local(self.now, index, Delivery::Oversubscribed { estimate });
                }
            }
            Spec::Framework(spec) => {
                let writes = scheduler_writes(&node.disk, &node.format);
                self.observer.on_scheduler_start(index);
                self.recorder
                    .start(index, stream, now, || Start::Framework {
                        writes: writes.clone(),
                    });
                let framework = spec
                    .build(&rng, now, writes)
                    .expect("a scheduler reads what it wrote");
                node.machine = Some(SimNode::Framework(framework));
            }
            Spec::Instance(spec) => {
                let instance = self.groups[spec.group].users().start(spec, &rng, now);
                node.machine = Some(SimNode::Instance(instance));
            }
            Spec::Outside => node.machine = Some(SimNode::Outside(Vec::new())),
            Spec::Executor => unreachable!("executors are started by their agents"),
        }
    }

    /// Kills a process.
    pub fn crash(&mut self, index: NodeIndex, death: Death) {
        let node = &mut self.nodes[index.slot()];
        if node.process == Process::Down {
            // Handle a power cut even if the agent's process is already dead, because its
            // containers keep running until the host loses power.
            if death == Death::PowerCut && std::mem::take(&mut node.host_up) {
                self.reboot_host(index);
            }
            return;
        }
        node.process = Process::Down;
        node.machine = None;
        node.host_up = death == Death::Killed;
        node.backlog.clear();
        node.tick_at = SimTime::MAX;
        let now = self.now;
        let observer = &mut self.observer;
        node.disk.crash(&mut self.streams.disk, |write| {
            observer.on_log_durable(now, index, write);
        });
        self.observer.on_death(self.now, index);
        self.fail_requests_of(index);
        self.drop_connections(index);
        if death == Death::Killed {
            self.break_links(index);
        } else {
            self.reboot_host(index);
        }
    }

    /// Kills all containers on a host that has lost power, and prepares its next boot.
    fn reboot_host(&mut self, index: NodeIndex) {
        let host = &mut self.nodes[index.slot()].host;
        host.boot += 1;
        host.last_pid = 0;
        host.ghosts = host.containers.keys().cloned().collect();
        let containers: Vec<_> = host.containers.values().copied().collect();
        for executor in containers {
            self.observer.exits.on_container_lost(executor);
            self.remove_container(executor);
        }
    }

    /// Lets a process exit normally. It is not restarted when all faults are healed.
    pub fn leave(&mut self, index: NodeIndex, why: &str) {
        self.crash(index, Death::Killed);
        self.nodes[index.slot()].left = true;
        self.observer.note(self.now, index, why);
    }

    /// Breaks the connections of other masters to a master that has died.
    fn break_links(&mut self, index: NodeIndex) {
        let Some(with) = self.master_id(index) else {
            return;
        };
        for place in 0..self.masters.len() {
            let other = self.masters[place];
            if other != index && !self.net.partitions.blocks(index, other) {
                let at = self.now + self.net.latency(index, other);
                self.plan_local(at, other, Delivery::LinkBroken { with });
            }
        }
    }

    /// Halts a process that cannot continue because of an error.
    pub(super) fn halt(&mut self, index: NodeIndex, why: &str) {
        self.crash(index, Death::Killed);
        self.nodes[index.slot()].halted = Some(why.to_owned());
        self.observer
            .note(self.now, index, &format!("HALTED: {why}"));
        self.observer.on_halted(self.now, index, why);
    }

    /// Stops a process with SIGSTOP. Its inputs are queued until it resumes.
    pub fn pause(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        if node.process == Process::Up {
            node.process = Process::Paused;
            self.observer.on_pause(index);
            self.observer.trace_state(index, State::Paused, true);
        }
    }

    /// Resumes a stopped process with SIGCONT. It handles the queued inputs now, and its timers
    /// fire late.
    pub fn resume(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        if node.process != Process::Paused {
            return;
        }
        node.process = Process::Up;
        let backlog = std::mem::take(&mut node.backlog);
        self.observer.trace_state(index, State::Paused, false);
        self.plan_tick(index);
        let run = self.nodes[index.slot()].run;
        for delivery in backlog {
            if self.nodes[index.slot()].run != run {
                break;
            }
            self.deliver(index, delivery);
        }
    }

    /// Replaces the disk of a dead process by an empty one.
    pub fn wipe(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index.slot()];
        assert_eq!(
            node.process,
            Process::Down,
            "only a dead process loses its disk"
        );
        node.disk.wipe();
        node.host.is_clone = false;
        self.observer.on_wipe(self.now, index);
    }

    /// Kills a container from outside, as the kernel does when memory runs out.
    pub fn kill_executor(&mut self, index: NodeIndex) {
        self.observer.exits.on_container_lost(index);
        self.end_container(index, Some(137));
    }

    /// Changes how fast a node's monotonic clock runs from now on.
    pub fn drift(&mut self, index: NodeIndex, ppm: i32) {
        let now = self.now;
        let node = &mut self.nodes[index.slot()];
        node.clock.drift(now, ppm);
        // The time of the planned tick was computed with the old speed, so plan a new one.
        node.tick_at = SimTime::MAX;
        self.plan_tick(index);
    }

    /// Makes a dead master lose durable data, or damages it. Returns `false` if there was nothing
    /// to lose.
    pub fn lose(&mut self, index: NodeIndex, loss: Loss) -> bool {
        let rng = &mut self.streams.disk;
        let lost = self.nodes[index.slot()].disk.lose(loss, rng);
        if lost {
            self.observer.on_loss(self.now, index, loss);
        }
        lost
    }

    /// Damages at most one record on the disk of each of these dead masters. No vote is lost, and
    /// every value stays intact on one of these disks.
    pub fn rot_values(&mut self, masters: &[NodeIndex]) {
        let mut spared = Vec::new();
        for index in masters {
            let Disk::Master(storage) = &mut self.nodes[index.slot()].disk else {
                continue;
            };
            if let Some(lost) = storage.rot_value(&spared, &mut self.streams.disk) {
                spared.push(lost);
                self.observer.on_loss(self.now, *index, Loss::Rot);
            }
        }
    }
}

/// What a starting scheduler reads from its disk.
fn scheduler_writes(disk: &Disk, format: &Format) -> Vec<scheduler::Write> {
    let Disk::Framework(storage) = disk else {
        unreachable!("frameworks have frameworks' disks");
    };
    read(format, storage.durable(0))
}

/// What a starting master reads from its disk.
fn recovered(disk: &mut Disk, format: &Format) -> log::Recovered {
    let Disk::Master(storage) = disk else {
        unreachable!("masters have masters' disks");
    };
    storage.open();
    let snapshots = read(format, storage.durable(Disk::SNAPSHOT_LANE));
    let snapshot = snapshots.into_iter().rev().find_map(|write| match write {
        log::Write::Snapshot(snapshot) => Some(*snapshot),
        _ => None,
    });
    log::Recovered {
        writes: read(format, storage.durable(0)),
        gaps: storage.gaps().to_vec(),
        snapshot,
        damage: storage.damage(),
    }
}
