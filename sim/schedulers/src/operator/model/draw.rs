//! Draws the operator's next order.

use super::{Build, HostRow, Order, Overview, Steering, VolumeRow, Workload};
use std::collections::BTreeSet;
use tepui_core::rng::Rng;

const VOLUME_SIZE_MIN: u32 = 10;
const VOLUME_SIZE_MAX: u32 = 20;

type Draw = fn(&mut Operator, &Overview) -> Option<Order>;

/// The groups of orders, each with its weight.
const GROUPS: [(u64, Draw); 8] = [
    (5, Operator::deploy),
    (3, Operator::change_app),
    (2, Operator::steer),
    (2, Operator::end_task),
    (3, Operator::copy_volume),
    (3, Operator::decide_on_volume),
    (4, Operator::change_host),
    (2, Operator::change_masters),
];

/// Draws orders, and remembers what it must undo.
#[derive(Debug)]
pub struct Operator {
    rng: Rng,
    /// Each run leaves some groups out, so that long sequences of the others occur.
    groups: Vec<(u64, Draw)>,
    builds: u64,
    volume_size: u32,
    has_backup: bool,
    in_maintenance: BTreeSet<String>,
    /// The agents that are drained or deactivated.
    closed: BTreeSet<String>,
    /// Whether the hosts have directories that can be lost. Simulated hosts have none.
    has_directories: bool,
    unmounted: BTreeSet<String>,
}

impl Operator {
    /// An operator of an empty cluster.
    #[must_use]
    pub fn new(mut rng: Rng) -> Operator {
        let mut groups = vec![GROUPS[0]];
        groups.extend(GROUPS[1..].iter().filter(|_| rng.chance(3, 4)));
        Operator {
            rng,
            groups,
            builds: 0,
            volume_size: VOLUME_SIZE_MIN,
            has_backup: false,
            in_maintenance: BTreeSet::new(),
            closed: BTreeSet::new(),
            has_directories: false,
            unmounted: BTreeSet::new(),
        }
    }

    /// Also draws [`Order::Unmount`] and [`Order::Mount`].
    #[must_use]
    pub fn with_directories(mut self) -> Operator {
        self.has_directories = true;
        self
    }

    /// The next order; `None` if the drawn kind has no object now.
    pub fn draw(&mut self, overview: &Overview) -> Option<Order> {
        let total: u64 = self.groups.iter().map(|(weight, _)| weight).sum();
        let mut drawn = self.rng.below(total);
        for (weight, draw) in self.groups.clone() {
            if drawn < weight {
                return draw(self, overview);
            }
            drawn -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }

    /// The next order that brings a host back; `None` if all are in use.
    pub fn undo(&mut self, overview: &Overview) -> Option<Order> {
        if let Some(host) = self.in_maintenance.pop_first() {
            return Some(Order::EndMaintenance(host));
        }
        if let Some(host) = self.unmounted.pop_first() {
            return Some(Order::Mount(host));
        }
        if let Some(stopped) = overview.hosts.iter().find(|host| !host.is_running) {
            return Some(Order::PowerOn(stopped.name.clone()));
        }
        // A drain can end only while its agent runs.
        let agent_id = self.closed.pop_first()?;
        Some(Order::Reactivate { agent_id })
    }

    /// A build that works, with the most instances and the largest volume.
    pub fn good_build(&mut self, workload: Workload) -> Build {
        self.builds += 1;
        Build {
            workload,
            number: self.builds,
            is_broken: false,
            instances: workload.instances_max(),
            memory: 64,
            volume_size: self.volume_size,
        }
    }

    fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items = Vec::from_iter(items);
        if items.is_empty() {
            return None;
        }
        let index = self.rng.below(items.len() as u64);
        Some(items.swap_remove(index as usize))
    }

    fn instances(&mut self, workload: Workload) -> u32 {
        if self.rng.chance(1, 6) {
            return 0;
        }
        1 + self.rng.below(u64::from(workload.instances_max())) as u32
    }

    fn deploy(&mut self, _: &Overview) -> Option<Order> {
        let workload = self.pick(Workload::ALL)?;
        if self.volume_size < VOLUME_SIZE_MAX && self.rng.chance(1, 8) {
            self.volume_size += 1;
        }
        let build = Build {
            is_broken: self.rng.chance(1, 6),
            instances: self.instances(workload),
            memory: self.pick([32, 64, 64, 96])?,
            ..self.good_build(workload)
        };
        let force = self.rng.chance(2, 3);
        Some(Order::Deploy { build, force })
    }

    fn change_app(&mut self, overview: &Overview) -> Option<Order> {
        let workload = self.pick(&overview.apps)?.workload;
        Some(match self.rng.below(8) {
            0..=2 => Order::Scale {
                workload,
                instances: self.instances(workload),
            },
            3 | 4 => Order::Restart(workload),
            5 => Order::ResetDelay(workload),
            _ => Order::Destroy {
                workload,
                wipe: self.rng.chance(1, 4),
            },
        })
    }

    fn steer(&mut self, overview: &Overview) -> Option<Order> {
        use Steering::{Cancel, Pause, Promote, Resume, Rollback};
        let id = self.pick(&overview.deployments)?.id.clone();
        let steering = self.pick([Pause, Resume, Promote, Cancel, Rollback])?;
        Some(Order::Steer(id, steering))
    }

    fn end_task(&mut self, overview: &Overview) -> Option<Order> {
        let tasks = overview.apps.iter().flat_map(|app| &app.tasks);
        let task = self.pick(tasks)?.clone();
        Some(match self.rng.below(6) {
            0 => Order::MoveTask(task),
            1 => Order::KillAndScale(task),
            2 => Order::Kill { task, wipe: true },
            _ => Order::Kill { task, wipe: false },
        })
    }

    fn copy_volume(&mut self, overview: &Overview) -> Option<Order> {
        let attached = overview.volumes.iter().filter(|one| one.is_attached);
        let volume = self.pick(attached)?.id.clone();
        let running = overview.hosts.iter().filter(|host| host.is_running);
        let host = self.pick(running)?.name.clone();
        if self.rng.chance(1, 2) {
            return Some(Order::Restore { volume, on: host });
        }
        let step = self.rng.below(4) as usize;
        Some(Order::MoveVolume {
            volume,
            to: host,
            interrupted_after: self.rng.chance(1, 4).then_some(step),
        })
    }

    fn decide_on_volume(&mut self, overview: &Overview) -> Option<Order> {
        let unused = (overview.volumes.iter()).filter(|one| one.task.is_none() || one.is_attached);
        let volume: &VolumeRow = self.pick(unused)?;
        Some(match self.rng.below(5) {
            0 => Order::Wipe(volume.id.clone()),
            1 => Order::SetAside(volume.id.clone()),
            _ if volume.is_attached => return None,
            _ => overview.take_back(volume),
        })
    }

    fn change_host(&mut self, overview: &Overview) -> Option<Order> {
        let stopped = overview.hosts.iter().filter(|host| !host.is_running);
        let impaired = stopped.count() + self.closed.len() + self.unmounted.len();
        if impaired >= 2 || self.rng.chance(1, 4) {
            return self.undo(overview);
        }
        let usable = |host: &&HostRow| !self.in_maintenance.contains(&host.name);
        let hosts: Vec<&HostRow> = overview.hosts.iter().filter(usable).collect();
        let stopped = hosts.iter().copied().find(|host| !host.is_running);
        // Most hosts are marked gone after they have stopped.
        if let Some(host) = stopped
            && self.rng.chance(1, 2)
        {
            let agent_id = host.agent_id.clone()?;
            return Some(Order::MarkGone { agent_id });
        }
        let host = self.pick(hosts)?;
        let name = host.name.clone();
        let agent_id = host.agent_id.clone()?;
        Some(match self.rng.below(10) {
            0 => Order::MarkGone { agent_id },
            1 => Order::ReplaceDisk(name),
            2 | 3 => {
                self.in_maintenance.insert(name.clone());
                Order::BeginMaintenance(name)
            }
            4 => {
                self.closed.insert(agent_id.clone());
                Order::Drain { agent_id }
            }
            5 => {
                self.closed.insert(agent_id.clone());
                Order::Deactivate { agent_id }
            }
            6 | 7 if self.has_directories => {
                self.unmounted.insert(name.clone());
                Order::Unmount(name)
            }
            _ => Order::PowerOff(name),
        })
    }

    fn change_masters(&mut self, _: &Overview) -> Option<Order> {
        Some(match self.rng.below(8) {
            0 => Order::Teardown,
            1..=3 if self.has_backup => Order::Rescue,
            _ if self.has_backup && self.rng.chance(2, 3) => return None,
            _ => {
                self.has_backup = true;
                Order::Backup
            }
        })
    }
}
