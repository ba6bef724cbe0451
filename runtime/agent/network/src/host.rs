//! What the kernel should have and what it has, and the steps that close the gap.

use crate::flows::Translation;
use crate::key::KeyPair;
use crate::layout::{Layout, trusted_users};
use crate::lock::Lock;
use crate::peers::{self, Peers};
use crate::probe::Probes;
use crate::rules::{self, Facts, Rules, Subject};
use crate::{Options, Problem, Status, checks, device, flows, iptables};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tepui_isolation::network::Children;
use tepui_network::{Change, Settings, Subnet, Tunnel, Update, View, Zone};
use tracing::{info, warn};

const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";

/// With more retired translations than this, it is faster to list the ones that flows use.
const RETIRED_MAX: usize = 256;

/// The network as it is set up in the kernel. A part that is `None` is in an unknown state, and the
/// next [`Host::synchronize`] sets it up from scratch.
struct Installed {
    layout: Layout,
    rules: Option<Rules>,
    /// Also stands for the device and its routes.
    peers: Option<Peers>,
}

pub struct Host {
    children: Arc<dyn Children>,
    options: Options,
    probes: Arc<Mutex<Probes>>,
    key: Option<KeyPair>,
    lock: Option<Lock>,

    view: View,
    /// The subnet that the scheduler has assigned to this host.
    assigned: Option<Subnet>,
    /// The hosts that get no new connections.
    avoided: BTreeSet<Subnet>,

    installed: Option<Installed>,
    /// What has changed since the last [`Host::synchronize`].
    changed: BTreeSet<Subject>,
    /// The translations whose flows must still be moved.
    retired: BTreeSet<Translation>,
    /// Whether flows may use retired translations that are missing from `retired`.
    has_unknown_flows: bool,

    /// Why the view's settings are not installed. The previous ones stay in effect.
    refusal: Option<Problem>,
    /// Why the last [`Host::synchronize`] failed.
    failure: Option<Problem>,
    /// What the last [`Host::inspect`] has found.
    finding: Option<Problem>,
}

impl Host {
    pub fn new(options: Options, children: Arc<dyn Children>, probes: Arc<Mutex<Probes>>) -> Host {
        Host {
            children,
            options,
            probes,
            key: None,
            lock: None,
            view: View::default(),
            assigned: None,
            avoided: BTreeSet::new(),
            installed: None,
            changed: BTreeSet::new(),
            retired: BTreeSet::new(),
            has_unknown_flows: false,
            refusal: None,
            failure: None,
            finding: None,
        }
    }

    pub fn key(&mut self) -> Result<&KeyPair, Problem> {
        let key = match self.key.take() {
            Some(key) => key,
            None => KeyPair::open(&*self.children, &self.options.state_dir)?,
        };
        Ok(self.key.insert(key))
    }

    /// The status without the results of probes.
    pub fn status(&self) -> Status {
        let problems = [&self.refusal, &self.failure, &self.finding];
        let mut status = Status {
            problem: problems.into_iter().flatten().next().cloned(),
            ..Status::default()
        };
        if let Some(installed) = &self.installed {
            status.subnet = Some(installed.layout.own);
            if installed.peers.is_some() {
                status.gateway = Some(installed.layout.gateway());
            }
        } else if let Some(address) = self.options.containers.keys().next() {
            status.subnet = Some(Settings::host_subnet_of(*address));
        }
        status
    }

    /// The layout that new containers use, or why none can start.
    pub fn usable_layout(&self) -> Result<Layout, Problem> {
        match &self.installed {
            Some(Installed {
                layout,
                rules: Some(_),
                peers: Some(_),
            }) => Ok(*layout),
            _ => Err(self.status().problem.unwrap_or(Problem::NotJoined)),
        }
    }

    pub fn apply(&mut self, update: &Update) {
        let wanted_before = self.wanted_layout();
        self.assigned = update.subnet;
        if update.is_snapshot {
            update.apply_to(&mut self.view);
            self.mark_all();
        } else {
            for change in &update.changes {
                self.apply_change(change);
            }
        }
        if self.view.settings().is_none() {
            self.teardown();
            return;
        }
        let is_new = self.wanted_layout() != wanted_before;
        if is_new {
            self.adopt_layout();
        }
        self.synchronize();
        if is_new {
            self.inspect();
        }
    }

    fn apply_change(&mut self, change: &Change) {
        match change {
            Change::Settings(_) => {}
            Change::Host(..) => {
                self.changed.insert(Subject::Hosts);
            }
            Change::App(id, _) => {
                self.changed.insert(Subject::App(Arc::clone(id)));
                for (address, _) in self.view.instances_of(id) {
                    self.changed.insert(Subject::Container(address));
                }
            }
            Change::Instance(address, after) => {
                let address = Ipv4Addr::from_bits(*address);
                self.changed.insert(Subject::Container(address));
                for instance in self.view.instance(address).into_iter().chain(after) {
                    self.changed.insert(Subject::App(Arc::clone(&instance.app)));
                }
            }
        }
        self.view.apply(change);
    }

    /// Each new leader sends a snapshot. Comparing it with the table usually finds no difference,
    /// which is safer for traffic than replacing the table.
    fn mark_all(&mut self) {
        let Some(installed) = &self.installed else {
            return;
        };
        let facts = Facts {
            layout: &installed.layout,
            view: &self.view,
            containers: &self.options.containers,
            unresponsive: &self.avoided,
        };
        self.changed.extend(facts.subjects());
        if let Some(rules) = &installed.rules {
            self.changed.extend(rules.subjects().cloned());
        }
    }

    pub fn add_container(&mut self, address: Ipv4Addr, zone: &Zone) -> Result<(), Problem> {
        self.options.containers.insert(address, zone.clone());
        self.changed.insert(Subject::Container(address));
        self.synchronize();
        let own = self.usable_layout().map(|layout| layout.own);
        let problem = match own {
            Ok(own) if own.contains(address) => return Ok(()),
            Ok(own) => Problem::ForeignAddress(address, own),
            Err(problem) => problem,
        };
        self.remove_container(address);
        Err(problem)
    }

    pub fn remove_container(&mut self, address: Ipv4Addr) {
        if self.options.containers.remove(&address).is_some() {
            self.changed.insert(Subject::Container(address));
            self.synchronize();
        }
    }

    /// Takes the instances on unresponsive hosts out of use, and those on recovered hosts back.
    pub fn follow_probes(&mut self) {
        let avoided = self.probes.lock().schedule.avoided();
        if avoided == self.avoided {
            return;
        }
        for host in avoided.symmetric_difference(&self.avoided) {
            let responds = !avoided.contains(host);
            info!(subnet = %host, responds, "a host's state on the cluster network has changed");
            for (_, instance) in self.view.instances_on(*host) {
                self.changed.insert(Subject::App(Arc::clone(&instance.app)));
            }
        }
        self.avoided = avoided;
        self.synchronize();
    }

    fn wanted_layout(&self) -> Option<Layout> {
        let own = self.assigned?;
        Some(Layout {
            settings: *self.view.settings()?,
            own,
            address: self.view.hosts().get(&own)?.address.parse().ok()?,
        })
    }

    /// Switches to the view's settings, unless the host cannot use them.
    pub fn adopt_layout(&mut self) {
        let Some(layout) = self.wanted_layout() else {
            return;
        };
        if self.installed.as_ref().map(|one| one.layout) == Some(layout) {
            self.refusal = None;
            return;
        }
        self.refusal = self.check_layout(&layout).err();
        if self.refusal.is_none() {
            let tunnel = layout.settings.tunnel.name();
            info!(subnet = %layout.own, tunnel, "setting up the cluster network");
            *self.probes.lock() = Probes::default();
            self.installed = Some(Installed {
                layout,
                rules: None,
                peers: None,
            });
        }
    }

    fn check_layout(&mut self, layout: &Layout) -> Result<(), Problem> {
        let settings = &layout.settings;
        if self.lock.is_none() {
            self.lock = Some(Lock::acquire()?);
        }
        // An overlap that has appeared since the setup must not freeze the running containers'
        // rules when the agent restarts. `inspect` reports it.
        if !device::routes()?.contains(&settings.subnet) {
            checks::no_overlap(&*self.children, settings.subnet)?;
            checks::no_host_inside(&self.view, settings.subnet)?;
        }
        let device = device::read(&*self.children)?;
        if device.and_then(|device| device.tunnel) != Some(settings.tunnel) {
            checks::check_support(settings.tunnel, &*self.children)?;
        }
        if settings.tunnel == Tunnel::WireGuard {
            self.key()?;
        }
        checks::port_is_available(&*self.children, settings.port)
    }

    /// Applies the changes to the kernel, and sets up the parts whose state is unknown.
    pub fn synchronize(&mut self) {
        let changed = std::mem::take(&mut self.changed);
        let Some(mut installed) = self.installed.take() else {
            return;
        };
        let mut result = self.synchronize_rules(&mut installed, &changed);
        if result.is_ok() {
            result = self.synchronize_tunnel(&mut installed, &changed);
        } else {
            // A new device must not carry packets before the rules filter them.
            installed.peers = None;
        }
        if result.is_ok() {
            result = self.synchronize_probes(&installed.layout, &changed);
        }
        self.failure = result.err();
        self.installed = Some(installed);
    }

    fn synchronize_rules(
        &mut self,
        installed: &mut Installed,
        changed: &BTreeSet<Subject>,
    ) -> Result<(), Problem> {
        let facts = Facts {
            layout: &installed.layout,
            view: &self.view,
            containers: &self.options.containers,
            unresponsive: &self.avoided,
        };
        if let Some(rules) = &mut installed.rules {
            let transaction = rules.update(&facts, changed);
            match transaction.commit(&*self.children) {
                Ok(()) => {
                    self.retired.extend(transaction.retired);
                    if self.retired.len() > RETIRED_MAX {
                        self.retired.clear();
                        self.has_unknown_flows = true;
                    }
                    return Ok(());
                }
                Err(problem) => warn!(%problem, "replacing the cluster network's nftables table"),
            }
        }
        installed.rules = None;
        let (rules, transaction) = Rules::build(&facts, trusted_users());
        transaction.commit(&*self.children)?;
        installed.rules = Some(rules);
        self.has_unknown_flows = true;
        // Whatever has removed the table has probably removed these rules too.
        self.finding = iptables::ensure(&*self.children, &installed.layout)
            .err()
            .or(self.finding.take());
        Ok(())
    }

    fn synchronize_tunnel(
        &mut self,
        installed: &mut Installed,
        changed: &BTreeSet<Subject>,
    ) -> Result<(), Problem> {
        if installed.peers.is_some() && !changed.contains(&Subject::Hosts) {
            return Ok(());
        }
        let children = Arc::clone(&self.children);
        let layout = installed.layout;
        let peers = peers::reachable(&self.view, &layout);
        let known = installed.peers.take();
        if known.as_ref() != Some(&peers) {
            if known.is_none() {
                device::create(&*children, &layout)?;
            }
            if layout.settings.tunnel == Tunnel::WireGuard {
                peers::configure_wireguard(&*children, &layout, self.key()?, &peers)?;
            }
            if known.is_none() {
                device::configure(&*children, &layout)?;
            }
            peers::route(&*children, &layout, &known.unwrap_or_default(), &peers)?;
        }
        installed.peers = Some(peers);
        Ok(())
    }

    fn synchronize_probes(
        &self,
        layout: &Layout,
        changed: &BTreeSet<Subject>,
    ) -> Result<(), Problem> {
        let mut probes = self.probes.lock();
        let mut hosts = BTreeSet::new();
        // After a failure, the changes of that attempt have not reached the schedule.
        if changed.contains(&Subject::Hosts) || !probes.is_open() || self.failure.is_some() {
            hosts.extend(self.view.hosts().keys().copied());
            hosts.extend(probes.schedule.hosts());
        }
        if !probes.is_open() {
            *probes = Probes::open(layout)?;
        }
        for subject in changed {
            if let Subject::Container(address) = subject {
                hosts.insert(Settings::host_subnet_of(*address));
            }
        }
        for host in hosts {
            if host != layout.own && self.view.hosts().contains_key(&host) {
                let has_instances = self.view.instances_on(host).next().is_some();
                probes.schedule.insert(host, has_instances);
            } else {
                probes.schedule.remove(host);
            }
        }
        Ok(())
    }

    /// Sets up again what someone has removed, and retries what has failed. It is cheap enough to
    /// run every second.
    pub fn repair(&mut self) {
        let Some(installed) = &mut self.installed else {
            return;
        };
        if let Some(rules) = &installed.rules
            && rules.is_current(&*self.children) == Ok(false)
        {
            warn!("the cluster network's nftables table was removed or replaced: restoring it");
            installed.rules = None;
        }
        // The kernel removes the routes if the device is deleted, goes down or loses its address.
        if let Some(peers) = &installed.peers
            && let Ok(routes) = device::routes()
        {
            let network = installed.layout.settings.subnet;
            if !routes.contains(&network) || !peers.keys().all(|peer| routes.contains(peer)) {
                warn!("the cluster network's device or routes were removed: restoring them");
                installed.peers = None;
            }
        }
        self.synchronize();
    }

    /// The slower checks and repairs.
    pub fn inspect(&mut self) {
        let Some(installed) = &mut self.installed else {
            return;
        };
        let children = &*self.children;
        if let Some(rules) = &installed.rules
            && (rules::has_rules(children) == Ok(false)
                || rules.users != trusted_users()
                || rules.has_many_unused_zones())
        {
            installed.rules = None;
        }
        // The `ptp` plugin enables forwarding, but `sysctl --system` may disable it again.
        let is_forwarding = fs::read(FORWARDING).is_ok_and(|value| value.starts_with(b"1"));
        if !is_forwarding
            && !self.options.containers.is_empty()
            && let Err(error) = fs::write(FORWARDING, "1")
        {
            warn!(%error, "cannot enable {FORWARDING}");
        }
        let layout = installed.layout;
        self.finding = iptables::ensure(children, &layout)
            .and_then(|()| checks::no_overlap(children, layout.settings.subnet))
            .and_then(|()| checks::answers_pings())
            .and_then(|()| checks::has_plugins(&self.options.plugins_dirs))
            .err();
        self.synchronize();
    }

    /// Takes one translation whose flows the caller must release.
    pub fn next_retired(&mut self) -> Option<Translation> {
        if self.has_unknown_flows
            && let Some(installed) = &self.installed
            && let Some(rules) = &installed.rules
        {
            self.has_unknown_flows = false;
            match flows::in_use(&*self.children, &installed.layout.settings) {
                Ok(used) => {
                    let current = rules.translations();
                    self.retired.extend(used.difference(&current).copied());
                }
                Err(problem) => warn!(%problem, "UDP flows may stay with stopped instances"),
            }
        }
        self.retired.pop_first()
    }

    /// Removes the network from the kernel, even if an earlier process has set it up.
    pub fn teardown(&mut self) {
        let was_installed = self.installed.take().is_some();
        *self.probes.lock() = Probes::default();
        self.view = View::default();
        self.assigned = None;
        self.avoided.clear();
        self.changed.clear();
        self.retired.clear();
        self.refusal = None;
        self.failure = None;
        self.finding = None;
        let lock = self.lock.take();
        if !was_installed && !device::is_configured() {
            return;
        }
        // Without the lock, the device belongs to another agent.
        let Ok(_lock) = lock.map_or_else(Lock::acquire, Ok) else {
            return;
        };
        info!("removing the cluster network from this host");
        let children = &*self.children;
        let results = [
            device::remove(children),
            iptables::remove(children),
            rules::remove(children),
        ];
        for problem in results.into_iter().filter_map(Result::err) {
            warn!(%problem, "cannot remove a part of the cluster network");
        }
    }
}
