//! Randomly generates the simulated operator's next order.

use super::draw_site::{HOST_GROUPS, Started, VOLUME_GROUPS};
use super::{
    APPS_ROLE, BATCH_ROLE, BackupOrder, Build, HostRow, Order, Overview, RoutingOrder, Steering,
    VolumeRow, Workload,
};
use std::collections::BTreeSet;
use tepui_core::rng::Rng;

const VOLUME_SIZE_MIN: u32 = 10;
const VOLUME_SIZE_MAX: u32 = 20;

pub(super) type Draw = fn(&mut Operator, &Overview) -> Option<Order>;

/// The functions that generate a random operator order, each with the weight by which it is chosen.
const GROUPS: [(u64, Draw); 11] = [
    (5, Operator::deploy),
    (3, Operator::change_app),
    (1, Operator::change_group),
    (2, Operator::steer),
    (3, Operator::hold_upgrade),
    (2, Operator::end_task),
    (3, Operator::copy_volume),
    (3, Operator::decide_on_volume),
    (4, Operator::change_host),
    (3, Operator::change_clone),
    (2, Operator::change_masters),
];

/// A simulated operator that generates random orders, and tracks which of them must be undone
/// later.
#[derive(Debug)]
pub struct Operator {
    pub(super) rng: Rng,
    /// The groups of orders that this run uses. Each run omits some groups, so that long sequences
    /// of the remaining orders occur.
    groups: Vec<(u64, Draw)>,
    builds: u64,
    volume_size: u32,
    /// The restrictions on hosts that the masters had stored at the last backup.
    backup: Option<Restrictions>,
    restrictions: Restrictions,
    unmounted: BTreeSet<String>,
    clone: Option<Cloned>,
    has_backups: bool,
    /// Whether the role of the apps may be marked as preemptible.
    are_apps_marked: bool,
    /// Whether the site's file has a step.
    pub(super) has_step: bool,
    pub(super) started: Started,
}

/// A host that was cloned from another host.
#[derive(Clone, Debug)]
struct Cloned {
    host: String,
    original: String,
}

/// The restrictions that prevent tasks from being scheduled on hosts.
#[derive(Clone, Debug, Default)]
struct Restrictions {
    in_maintenance: BTreeSet<String>,
    /// The agents that are drained or deactivated.
    closed: BTreeSet<String>,
}

impl Operator {
    /// Creates a simulated operator for a cluster that is still empty. It will issue a random
    /// selection of the kinds of orders.
    #[must_use]
    pub fn new(mut rng: Rng) -> Operator {
        let mut groups = vec![GROUPS[0]];
        groups.extend(GROUPS[1..].iter().filter(|_| rng.chance(3, 4)));
        Operator {
            rng,
            groups,
            builds: 0,
            volume_size: VOLUME_SIZE_MIN,
            backup: None,
            restrictions: Restrictions::default(),
            unmounted: BTreeSet::new(),
            clone: None,
            has_backups: false,
            are_apps_marked: false,
            has_step: false,
            started: Started::default(),
        }
    }

    /// An operator who has only the site. `host_weight` is as for [`Self::add_site`].
    #[must_use]
    pub fn of_site(rng: Rng, host_weight: u64) -> Operator {
        let mut operator = Operator::new(rng);
        operator.groups.clear();
        if operator.rng.chance(1, 3) {
            operator.groups.push((3, Operator::change_host));
        }
        if operator.rng.chance(1, 6) {
            operator.groups.push((3, Operator::change_masters));
        }
        operator.add_site(host_weight);
        operator
    }

    /// Adds the orders about the site, and all operations. With a `host_weight` of 3, those about
    /// hosts are about as frequent as those about volumes.
    pub fn add_site(&mut self, host_weight: u64) {
        self.groups.push((7, Operator::deploy_site));
        self.groups.push((3, Operator::disturb_any));
        self.groups
            .push((4 + 3 * host_weight, Operator::repair_hosts));
        let of_hosts = HOST_GROUPS.map(|(weight, draw)| (weight * host_weight, draw));
        let of_volumes = VOLUME_GROUPS.map(|(weight, draw)| (weight * 2, draw));
        for group in of_volumes.into_iter().chain(of_hosts) {
            if self.rng.chance(4, 5) {
                self.groups.push(group);
            }
        }
    }

    /// Adds the orders about the cluster network, domains and certificates, and builds that use
    /// them.
    pub fn add_routing(&mut self) {
        self.groups.push((4, Operator::change_routing));
        self.groups.push((8, Operator::deploy_routed));
    }

    /// Adds the orders about backups of volumes, and gives most builds a schedule for them.
    pub fn add_backups(&mut self) {
        self.has_backups = true;
        self.groups.push((3, Operator::change_backups));
    }

    /// Adds the orders that mark the role of the batch work, or that of the apps, as preemptible.
    pub fn add_sharing(&mut self) {
        self.groups.push((4, Operator::change_marks));
    }

    /// Makes some of the kinds of orders that were added so far two or four times as frequent.
    pub fn vary_weights(&mut self) {
        for (weight, _) in &mut self.groups {
            *weight *= [1, 1, 2, 4][self.rng.below(4) as usize];
        }
    }

    /// Chooses whether the site's file has a step.
    #[must_use]
    pub fn with_step(self, has_step: bool) -> Operator {
        Operator { has_step, ..self }
    }

    /// Adds deployments with a step and with `dependsOn`.
    pub fn add_steps(&mut self) {
        self.groups.push((10, Operator::deploy_with_step));
    }

    /// If a cloned host exists, returns the order that removes the clone by replacing its disk.
    pub fn end_clone(&mut self) -> Option<Order> {
        Some(Order::ReplaceDisk(self.clone.take()?.host))
    }

    /// Generates the next random order. Returns `None` if the randomly chosen kind of order
    /// currently has nothing to act on.
    pub fn draw(&mut self, overview: &Overview) -> Option<Order> {
        if let Some(order) = self.drain_under_step(overview) {
            return Some(order);
        }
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

    /// The next order that returns a host to service. `None` if all hosts are in service.
    pub fn undo(&mut self, overview: &Overview) -> Option<Order> {
        if std::mem::take(&mut self.are_apps_marked) {
            return Some(Order::SetPreemptible {
                role: APPS_ROLE,
                preemptible: false,
            });
        }
        if let Some(host) = self.restrictions.in_maintenance.pop_first() {
            return Some(Order::EndMaintenance(host));
        }
        if let Some(host) = self.unmounted.pop_first() {
            return Some(Order::Mount(host));
        }
        if let Some(stopped) = overview.hosts.iter().find(|host| !host.is_running) {
            return Some(Order::PowerOn(stopped.name.clone()));
        }
        if let Some(order) = self.end_clone() {
            return Some(order);
        }
        // Reactivate agents last, because a drain can end only while the agent is running.
        let closed = self.restrictions.closed.pop_first();
        let agent_id = closed.or_else(|| overview.inactive_agents.first().cloned())?;
        Some(Order::Reactivate { agent_id })
    }

    /// A working build with the maximum number of instances and the maximum volume size.
    pub fn good_build(&mut self, workload: Workload) -> Build {
        Build {
            workload,
            number: self.next_build(),
            is_broken: false,
            instances: workload.instances_max(),
            canaries: 1,
            memory: 64,
            volume_size: self.volume_size,
            is_on_network: false,
            routing_seed: None,
            has_backups: self.has_backups,
            awaits: false,
        }
    }

    pub(super) fn next_build(&mut self) -> u64 {
        self.builds += 1;
        self.builds
    }

    pub(super) fn begin_maintenance(&mut self, host: String) -> Order {
        self.restrictions.in_maintenance.insert(host.clone());
        Order::BeginMaintenance(host)
    }

    pub(super) fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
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
            canaries: self.pick([0, 1])?,
            memory: self.pick([32, 64, 64, 96])?,
            ..self.good_build(workload)
        };
        let force = self.rng.chance(2, 3);
        Some(Order::Deploy { build, force })
    }

    fn deploy_routed(&mut self, overview: &Overview) -> Option<Order> {
        let mut order = self.deploy(overview)?;
        if let Order::Deploy { build, .. } = &mut order {
            build.is_on_network = self.rng.chance(3, 4);
            build.routing_seed = Some(self.rng.next_u64());
        }
        Some(order)
    }

    fn deploy_with_step(&mut self, _: &Overview) -> Option<Order> {
        let workload = self.pick([Workload::Web, Workload::Migration])?;
        let build = Build {
            is_broken: self.rng.chance(1, 5),
            instances: self.instances(workload),
            canaries: self.pick([0, 1])?,
            awaits: self.rng.chance(5, 6),
            ..self.good_build(workload)
        };
        let force = self.rng.chance(1, 2);
        Some(Order::Deploy { build, force })
    }

    fn change_backups(&mut self, overview: &Overview) -> Option<Order> {
        let order = match self.rng.below(4) {
            0 => BackupOrder::Wipe(self.pick(&overview.backups)?.clone()),
            1 => BackupOrder::Make(self.pick(&overview.apps)?.workload),
            _ => {
                let workload = self.pick([Workload::Database, Workload::Pair])?;
                let build = Build {
                    has_backups: self.rng.chance(3, 4),
                    ..self.good_build(workload)
                };
                return Some(Order::Deploy { build, force: true });
            }
        };
        Some(Order::VolumeBackup(order))
    }

    fn change_marks(&mut self, _: &Overview) -> Option<Order> {
        let role = self.pick([APPS_ROLE, BATCH_ROLE])?;
        let preemptible = self.rng.chance(2, 3);
        if role == APPS_ROLE {
            self.are_apps_marked = preemptible;
        }
        Some(Order::SetPreemptible { role, preemptible })
    }

    fn change_routing(&mut self, overview: &Overview) -> Option<Order> {
        let host = self.pick(&overview.hosts)?;
        let agent_id = host.agent_id.clone()?;
        Some(Order::Route(match self.rng.below(12) {
            0 => RoutingOrder::DisableNetwork,
            1 => RoutingOrder::ForgetHost(host.name.clone()),
            2 => RoutingOrder::AddBalancer { agent_id },
            3 => RoutingOrder::RemoveBalancer { agent_id },
            4 => RoutingOrder::EnableAcme,
            5 => RoutingOrder::DisableAcme,
            6 => RoutingOrder::RetryOrder,
            _ => RoutingOrder::EnableNetwork {
                mtu: self.pick([1_280, 1_370])?,
            },
        }))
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

    fn change_group(&mut self, _: &Overview) -> Option<Order> {
        let scale = |percent| Order::ScaleGroup { percent };
        self.pick([scale(0), scale(50), scale(50), Order::DestroyGroup])
    }

    /// Starts a rolling update with canaries, and then pauses or changes it.
    fn hold_upgrade(&mut self, overview: &Overview) -> Option<Order> {
        let workload = Workload::Web;
        let Some(deployment) = overview.deployment_of(workload) else {
            let build = Build {
                canaries: self.pick([0, 1])?,
                ..self.good_build(workload)
            };
            return Some(Order::Deploy { build, force: true });
        };
        Some(match self.rng.below(2) {
            0 => Order::Steer(deployment.id.clone(), Steering::Pause),
            _ => Order::Scale {
                workload,
                instances: self.pick([2, 3])?,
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
        let task = self.pick(tasks)?.id.clone();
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
        let is_usable = |host: &&HostRow| host.is_running && !self.is_clone(&host.name);
        let usable: Vec<&HostRow> = overview.hosts.iter().filter(is_usable).collect();
        let host = self.pick(usable)?.name.clone();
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

    fn is_clone(&self, host: &str) -> bool {
        self.clone.as_ref().is_some_and(|one| one.host == host)
    }

    /// Returns the next operator action of a cloning scenario. If no clone exists, it clones a
    /// running host that has volumes. Otherwise it chooses a random follow-up, such as removing the
    /// original host or restarting a host.
    fn change_clone(&mut self, overview: &Overview) -> Option<Order> {
        let Some(clone) = self.clone.clone() else {
            return self.begin_clone(overview);
        };
        let mut hosts = overview.hosts.iter();
        let original = hosts.find(|host| host.name == clone.original)?;
        match self.rng.below(8) {
            0 => self.end_clone(),
            1 | 2 => Some(Order::MarkGone {
                agent_id: original.agent_id.clone()?,
            }),
            3 | 4 => Some(Order::PowerOff(clone.original)),
            _ => {
                let stopped = overview.hosts.iter().filter(|host| !host.is_running);
                Some(Order::PowerOn(self.pick(stopped)?.name.clone()))
            }
        }
    }

    fn begin_clone(&mut self, overview: &Overview) -> Option<Order> {
        if !self.unmounted.is_empty() || !self.restrictions.in_maintenance.is_empty() {
            return None;
        }
        let of = self.pick(&overview.volumes)?.host.clone()?;
        let running = overview.hosts.iter().filter(|host| host.is_running);
        let (original, others): (Vec<_>, Vec<_>) = running.partition(|host| host.name == of);
        let to = self.pick(others)?.name.clone();
        self.clone = Some(Cloned {
            original: original.first()?.name.clone(),
            host: to.clone(),
        });
        Some(Order::CloneHost { of, to })
    }

    fn change_host(&mut self, overview: &Overview) -> Option<Order> {
        let stopped = overview.hosts.iter().filter(|host| !host.is_running);
        let impaired = stopped.count() + self.restrictions.closed.len() + self.unmounted.len();
        if impaired >= 2 || self.rng.chance(1, 4) {
            return self.undo(overview);
        }
        let in_maintenance = &self.restrictions.in_maintenance;
        let usable = |host: &&HostRow| !in_maintenance.contains(&host.name);
        let hosts: Vec<&HostRow> = overview.hosts.iter().filter(usable).collect();
        let stopped = hosts.iter().copied().find(|host| !host.is_running);
        // Prefer stopped hosts, because operators usually mark a host as gone after it has stopped.
        if let Some(host) = stopped
            && self.rng.chance(1, 2)
        {
            let agent_id = host.agent_id.clone()?;
            return Some(Order::MarkGone { agent_id });
        }
        let host = self.pick(hosts)?;
        let name = host.name.clone();
        let agent_id = host.agent_id.clone()?;
        if self.is_clone(&name) {
            return Some(Order::PowerOff(name));
        }
        Some(match self.rng.below(10) {
            0 => Order::MarkGone { agent_id },
            1 => Order::ReplaceDisk(name),
            2 | 3 => self.begin_maintenance(name),
            4 => {
                self.restrictions.closed.insert(agent_id.clone());
                Order::Drain { agent_id }
            }
            5 => {
                self.restrictions.closed.insert(agent_id.clone());
                Order::Deactivate { agent_id }
            }
            6 | 7 => {
                self.unmounted.insert(name.clone());
                Order::Unmount(name)
            }
            _ => Order::PowerOff(name),
        })
    }

    fn change_masters(&mut self, _: &Overview) -> Option<Order> {
        Some(match (self.rng.below(8), &self.backup) {
            (0, _) => Order::Teardown,
            (1..=3, Some(backup)) => {
                // Restoring the backup brings its restrictions back, so they must be undone again.
                let own = &mut self.restrictions;
                own.in_maintenance.extend(backup.in_maintenance.clone());
                own.closed.extend(backup.closed.clone());
                Order::Rescue
            }
            (_, Some(_)) if self.rng.chance(2, 3) => return None,
            _ => {
                self.backup = Some(self.restrictions.clone());
                Order::Backup
            }
        })
    }
}
