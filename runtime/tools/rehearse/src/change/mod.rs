//! The change that is rehearsed, with all names resolved.

mod hosts;
mod orders;

pub use hosts::Hosts;
pub use orders::Orders;

use crate::cluster::Cluster;
use crate::copy;
use crate::flags::{Flags, Programs};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{NETWORK_POLLING, Services};
use tepui_commands::code;
use tepui_core::resources::Role;
use tepui_core::rng::SplitMix64;
use tepui_process::cli::Failure;

/// The maximum number of instances in a rehearsal. Larger rehearsals take minutes, and more memory
/// than most computers have.
const TASKS_MAX: usize = 50_000;

/// The change to rehearse, and the conditions that must hold while it happens.
#[derive(Clone, Debug)]
pub struct Change {
    pub orders: Orders,
    pub drain: Hosts,
    /// Whether instances are moved before their hosts are drained.
    pub starts_first: bool,
    /// The groups of hosts to lose. Each run loses one group, in turn.
    pub losses: Vec<Hosts>,
    /// How long the first part of a combined change takes, such as the deployment. The later parts,
    /// a drain or a loss, start at random times within this span.
    pub span: Duration,
    /// The master's ping interval. A host can fail at any moment between two pings.
    pub ping_interval: Duration,
    /// How long the simulated cluster runs before the change begins.
    pub warm_up: Duration,
    pub programs: Programs,
    /// The minimum number of ready instances, by app. The empty name applies to all apps.
    pub at_least: BTreeMap<String, u32>,
    pub within: Duration,
    /// Only set when testing a remedy: the index of a machine to copy, and the number of copies to
    /// add.
    pub added: (usize, usize),
    /// A role whose quota limit is removed in the simulation. Only set when testing a remedy.
    pub unlimited: Option<Role>,
    /// A further role that is preemptible in the simulation. Only set when testing a remedy.
    pub marked: Option<Role>,
    /// Only set when testing a remedy: ignores the instances that are already waiting, so that they
    /// do not compete for capacity.
    pub is_alone: bool,
}

fn missing(message: String) -> Failure {
    let code = code::MISSING;
    Failure { message, code }
}

fn absolute(id: &str) -> String {
    format!("/{}", id.trim_matches('/'))
}

fn unknown_app(id: &str) -> Failure {
    missing(format!("there is no app {id}: `tepui apps` lists them"))
}

/// The time after which a new scheduler behaves like the real one. It must reconcile its tasks. It
/// also delays kills for the lost hosts of the cluster network at first, which would hide outages.
fn warm_up(cluster: &Cluster) -> Duration {
    let export = &cluster.export;
    let network = cluster.services.as_ref().map(Services::network);
    let has_network = network.is_some_and(|network| network.settings().is_some());
    if has_network && export.agents.keys().any(|id| !export.answers(id)) {
        NETWORK_POLLING
    } else {
        Duration::from_secs(1)
    }
}

impl Change {
    /// Resolves the flags to a change. `programs` is `None` for a saved snapshot.
    pub fn of(
        flags: &Flags,
        file: Option<&Value>,
        cluster: &Cluster,
        programs: Option<&copy::Programs>,
    ) -> Result<Change, Failure> {
        let mut change = Change {
            orders: Orders::of(flags, file, cluster, programs)?,
            drain: hosts::named(&flags.drain, cluster)?,
            starts_first: flags.start_first,
            losses: match &flags.lose_any {
                Some(field) => hosts::any(field, cluster)?,
                None if flags.lose.is_empty() => Vec::new(),
                None => vec![hosts::named(&flags.lose, cluster)?],
            },
            span: Duration::ZERO,
            ping_interval: cluster.export.settings.agent_ping_timeout,
            warm_up: warm_up(cluster),
            programs: flags.programs.clone(),
            at_least: BTreeMap::new(),
            within: flags.within,
            added: (0, 0),
            unlimited: None,
            marked: None,
            is_alone: false,
        };
        for (name, count) in &flags.at_least {
            let mut id = String::new();
            if !name.is_empty() {
                id = absolute(name);
                if !cluster.apps.contains_key(&id) && !change.orders.after.contains_key(&id) {
                    return Err(unknown_app(&id));
                }
            }
            change.at_least.insert(id, *count);
        }
        let instances = change
            .orders
            .after
            .values()
            .map(|app| app.instances as usize);
        if instances.sum::<usize>() > TASKS_MAX {
            return Err(Failure::usage(format!(
                "a rehearsal has at most {TASKS_MAX} instances"
            )));
        }
        if flags.programs.are_broken() && change.orders.definitions.is_empty() {
            let text = "--never-healthy and --crashes-after describe a new version of an app: \
                        name its file, or use --restart";
            return Err(Failure::usage(text));
        }
        if flags.programs.are_broken() && change.orders.new_versions.is_empty() {
            let text = "--never-healthy and --crashes-after describe a new version of an app, and \
                        the file has none: change it, or use --restart";
            return Err(Failure::usage(text));
        }
        Ok(change)
    }

    /// Whether apps or jobs are changed.
    pub fn deploys(&self) -> bool {
        !self.orders.after.is_empty() || !self.orders.jobs.is_empty()
    }

    /// Whether agents are drained or lost.
    pub fn removes_hosts(&self) -> bool {
        !self.losses.is_empty() || !self.drain.machines.is_empty()
    }

    /// Splits a combined change, such as a deployment with a host loss in the middle, into its
    /// first part and the rest. `None` if the change has only one part.
    pub fn parts(&self) -> Option<[Change; 2]> {
        let mut first = self.clone();
        let mut rest = self.clone();
        first.losses.clear();
        if self.deploys() {
            first.drain = Hosts::default();
            rest.orders = Orders::default();
        } else {
            rest.drain = Hosts::default();
        }
        ((first.deploys() || first.removes_hosts()) && rest.removes_hosts())
            .then_some([first, rest])
    }

    /// The index in `losses` of the hosts that are lost in the run with this seed. Seeds begin at
    /// 1.
    pub fn loss_index(&self, seed: u64) -> Option<usize> {
        Some((seed - 1).checked_rem(self.losses.len() as u64)? as usize)
    }

    /// The hosts that are lost in the run with this seed.
    pub fn lost(&self, seed: u64) -> Option<&Hosts> {
        self.losses.get(self.loss_index(seed)?)
    }

    /// Whether `machine` is drained or lost in the simulated run with this `seed`.
    pub fn removes(&self, machine: usize, seed: u64) -> bool {
        let mut all = self.lost(seed).into_iter().chain([&self.drain]);
        all.any(|hosts| hosts.machines.binary_search(&machine).is_ok())
    }

    /// Returns three durations for the run with this seed: the time at which the change begins, the
    /// delay from then until the drain, and the delay from then until the loss of machines.
    pub fn times(&self, seed: u64) -> [Duration; 3] {
        let mut random = SplitMix64::new(seed);
        let mut up_to = |most: Duration, is_drawn: bool| {
            let millis = random.draw() % (most.as_millis() as u64 + 1);
            Duration::from_millis(if is_drawn { millis } else { 0 })
        };
        let is_second = self.deploys() || !self.drain.machines.is_empty();
        [
            self.warm_up + up_to(self.ping_interval, !self.losses.is_empty()),
            up_to(self.span, self.deploys() && !self.drain.machines.is_empty()),
            up_to(self.span, is_second && !self.losses.is_empty()),
        ]
    }

    /// Whether an app counts for the verdict of a seed's run: the app is changed, is named in a
    /// flag, or loses an instance.
    pub fn concerns(&self, id: &str, cluster: &Cluster, seed: u64) -> bool {
        if self.orders.after.contains_key(id) || self.at_least.contains_key(id) {
            return true;
        }
        // An app that runs on every agent is not affected by removing a host, because that host's
        // instance needs no replacement.
        let service = cluster.apps.get(id).filter(|one| !one.app().every_agent);
        service.is_some_and(|one| one.homes.iter().any(|home| self.removes(*home, seed)))
    }

    /// The ids of the apps that this change does not touch, but that have instances waiting for
    /// capacity.
    pub fn rivals<'a>(&self, cluster: &'a Cluster) -> Vec<&'a str> {
        let apps = cluster.apps.iter();
        let waiting = apps.filter(|(id, one)| one.waits() && !self.orders.after.contains_key(*id));
        waiting.map(|(id, _)| &**id).collect()
    }

    /// How long a run continues after the change is done, so that a later crash is still detected.
    pub fn aftermath(&self) -> Duration {
        match self.programs.crashes_after {
            Some([_, latest]) if self.deploys() => latest + Duration::from_secs(1),
            _ => Duration::ZERO,
        }
    }

    /// How many instances of an app should be ready at the end.
    pub fn wanted(&self, id: &str, cluster: &Cluster) -> u32 {
        match self.orders.after.get(id) {
            Some(app) if app.is_step() => 0,
            Some(app) if !app.every_agent || app.instances == 0 => app.instances,
            _ => cluster.serving(id),
        }
    }

    /// How many instances of an app must be ready at all times.
    pub fn floor(&self, id: &str, cluster: &Cluster) -> u32 {
        let most = self.wanted(id, cluster).min(cluster.serving(id));
        let promised = self.orders.after.get(id).map_or(most, |app| {
            let wanted = self.wanted(id, cluster) as usize;
            let least = app.upgrade.min_healthy(wanted);
            // While an app is replaced in place, one instance at a time is not ready.
            let in_place = app.is_replaced_in_place();
            (least.min(wanted.saturating_sub(in_place.into())) as u32).min(most)
        });
        match (self.at_least.get(id), self.at_least.get("")) {
            (Some(count), _) => *count,
            (None, Some(count)) => most.min(*count),
            (None, None) if self.removes_hosts() => promised.min(1),
            (None, None) => promised,
        }
    }
}
