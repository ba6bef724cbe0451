//! Executes the operations of a [`Setup`](tepui_network::host::Setup).

use crate::key::KeyPair;
use crate::lock::Lock;
use crate::probe::Probes;
use crate::rules::{self, Rules, trusted_users};
use crate::{Problem, checks, device, flows, iptables, peers};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use tepui_isolation::network::Children;
use tepui_network::host::{Difference, Element, Layout, Operation, Outcome, Peers, Targets};
use tepui_network::{Subnet, Tunnel};
use tracing::{info, warn};

const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";

pub struct Kernel {
    children: Arc<dyn Children>,
    state_dir: PathBuf,
    plugins_dirs: Vec<PathBuf>,
    probes: Arc<Mutex<Probes>>,
    key: Option<KeyPair>,
    lock: Option<Lock>,
    /// `None` unless the latest transaction has succeeded.
    rules: Option<Rules>,
}

impl Kernel {
    pub fn new(
        state_dir: PathBuf,
        plugins_dirs: Vec<PathBuf>,
        children: Arc<dyn Children>,
        probes: Arc<Mutex<Probes>>,
    ) -> Kernel {
        Kernel {
            children,
            state_dir,
            plugins_dirs,
            probes,
            key: None,
            lock: None,
            rules: None,
        }
    }

    pub fn key(&mut self) -> Result<&KeyPair, Problem> {
        let key = match self.key.take() {
            Some(key) => key,
            None => KeyPair::open(&*self.children, &self.state_dir)?,
        };
        Ok(self.key.insert(key))
    }

    pub fn execute(&mut self, operation: Operation) -> Outcome {
        Outcome::Done(match operation {
            Operation::Check { layout, overlap } => self.check(&layout, overlap),
            Operation::ReplaceTable { layout, elements } => self.replace_table(&layout, elements),
            Operation::ChangeTable(difference) => self.change_table(&difference),
            Operation::OpenFirewall(layout) => iptables::ensure(&*self.children, &layout),
            Operation::Connect {
                layout,
                known,
                peers,
            } => self.connect(&layout, known, &peers),
            Operation::Probe(layout, targets) => self.probe(&layout, &targets),
            Operation::StopProbes => {
                *self.probes.lock() = Probes::default();
                Ok(())
            }
            Operation::Examine(routes) => return self.examine(&routes),
            Operation::Inspect {
                layout,
                has_containers,
            } => return self.inspect(&layout, has_containers),
            Operation::ListFlows(settings) => {
                let used = flows::in_use(&*self.children, &settings).inspect_err(|problem| {
                    warn!(%problem, "UDP flows may stay with stopped instances");
                });
                return Outcome::Flows(used.unwrap_or_default());
            }
            Operation::Remove { was_installed } => {
                self.remove(was_installed);
                Ok(())
            }
        })
    }

    fn check(&mut self, layout: &Layout, overlap: Option<Problem>) -> Result<(), Problem> {
        let settings = &layout.settings;
        if self.lock.is_none() {
            self.lock = Some(Lock::acquire()?);
        }
        // An overlap that has appeared since the setup must not freeze the running containers'
        // rules when the agent restarts. `inspect` reports it.
        if !device::routes()?.contains(&settings.subnet) {
            checks::no_overlap(&*self.children, settings.subnet)?;
            if let Some(overlap) = overlap {
                return Err(overlap);
            }
        }
        let device = device::read(&*self.children)?;
        if device.and_then(|device| device.tunnel) != Some(settings.tunnel) {
            checks::check_support(settings.tunnel, &*self.children)?;
        }
        if settings.tunnel == Tunnel::WireGuard {
            self.key()?;
        }
        checks::port_is_available(&*self.children, settings.port)?;
        let tunnel = settings.tunnel.name();
        info!(subnet = %layout.own, tunnel, "setting up the cluster network");
        Ok(())
    }

    fn replace_table(&mut self, layout: &Layout, elements: Vec<Element>) -> Result<(), Problem> {
        self.rules = None;
        let (rules, script) = Rules::build(layout, elements, trusted_users());
        rules::commit(&*self.children, &script)?;
        self.rules = Some(rules);
        Ok(())
    }

    fn change_table(&mut self, difference: &Difference) -> Result<(), Problem> {
        let mut rules = self.rules.take().expect("a failed table is replaced");
        rules::commit(&*self.children, &rules.update(difference)).inspect_err(|problem| {
            warn!(%problem, "replacing the cluster network's nftables table");
        })?;
        self.rules = Some(rules);
        Ok(())
    }

    fn connect(
        &mut self,
        layout: &Layout,
        known: Option<Peers>,
        peers: &Peers,
    ) -> Result<(), Problem> {
        let children = Arc::clone(&self.children);
        if known.is_none() {
            device::create(&*children, layout)?;
        }
        if layout.settings.tunnel == Tunnel::WireGuard {
            peers::configure_wireguard(&*children, layout, self.key()?, peers)?;
        }
        if known.is_none() {
            device::configure(&*children, layout)?;
        }
        peers::route(&*children, layout, &known.unwrap_or_default(), peers)
    }

    fn probe(&self, layout: &Layout, targets: &Targets) -> Result<(), Problem> {
        let mut probes = self.probes.lock();
        if !probes.is_open() {
            *probes = Probes::open(layout)?;
        }
        probes.schedule.retarget(targets);
        Ok(())
    }

    /// This is cheap enough to run every second.
    fn examine(&self, routes: &BTreeSet<Subnet>) -> Outcome {
        let rules = self.rules.as_ref();
        let has_table = rules.is_none_or(|rules| rules.is_current(&*self.children) != Ok(false));
        if !has_table {
            warn!("the cluster network's nftables table was removed or replaced: restoring it");
        }
        let has_routes = match device::routes() {
            Ok(found) => routes.is_subset(&found),
            Err(_) => true,
        };
        if !has_routes {
            warn!("the cluster network's device or routes were removed: restoring them");
        }
        Outcome::Examined {
            has_table,
            has_routes,
        }
    }

    fn inspect(&self, layout: &Layout, has_containers: bool) -> Outcome {
        let children = &*self.children;
        let has_rules = self.rules.as_ref().is_none_or(|rules| {
            rules::has_rules(children) != Ok(false) && rules.users == trusted_users()
        });
        // The `ptp` plugin enables forwarding, but `sysctl --system` may disable it again.
        let is_forwarding = fs::read(FORWARDING).is_ok_and(|value| value.starts_with(b"1"));
        if !is_forwarding
            && has_containers
            && let Err(error) = fs::write(FORWARDING, "1")
        {
            warn!(%error, "cannot enable {FORWARDING}");
        }
        let finding = iptables::ensure(children, layout)
            .and_then(|()| checks::no_overlap(children, layout.settings.subnet))
            .and_then(|()| checks::answers_pings())
            .and_then(|()| checks::has_plugins(&self.plugins_dirs))
            .err();
        Outcome::Inspected { has_rules, finding }
    }

    fn remove(&mut self, was_installed: bool) {
        self.rules = None;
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
