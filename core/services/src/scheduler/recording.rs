//! The form of [`Services`] in a flight recording.
//!
//! A recording identifies fields and variants by their positions, and each build of a release must
//! replay the recordings of the others. So this form is independent of which machine has a field.
//! It has one set of timers, and no indices. The recorder hides values by the names of fields, such
//! as `callbacks`.

use super::Services;
use super::roles::Roles;
use crate::Config;
use crate::api::{CheckId, Notices};
use crate::catalog::Catalog;
use crate::definition::PathId;
use crate::deployments::Deployments;
use crate::routing::{ClusterNetwork, Routing};
use crate::service::{self, Balancers, Service, Shared};
use crate::volumes::{self, Hosts, KeptVolumes, Volumes};
use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::rng::Rng;
use tepui_core::time::Time;
use tepui_core::timers::Timers;
use tepui_workload::{Kills, Pool, SecretVersions};

type Probes = BTreeMap<(TaskId, CheckId), (u64, Time)>;

#[derive(Serialize, Deserialize)]
struct Recorded<'a> {
    catalog: Cow<'a, Catalog>,
    deployments: Cow<'a, Deployments>,
    services: Cow<'a, BTreeMap<PathId, Service>>,
    touched: Cow<'a, BTreeSet<PathId>>,
    kept: Cow<'a, KeptVolumes>,
    /// Always `None`.
    failure: Option<String>,
    callbacks: Cow<'a, BTreeSet<String>>,
    framework_id: Option<FrameworkId>,
    roles: Cow<'a, Roles>,
    config: Cow<'a, Config>,
    term: u64,
    rng: Cow<'a, Rng>,
    pool: Cow<'a, Pool>,
    kills: Cow<'a, Kills>,
    balancers: Cow<'a, Balancers>,
    timers: Timers<Timer>,
    queue: Cow<'a, BTreeSet<(Time, PathId)>>,
    by_agent: Cow<'a, BTreeMap<AgentId, BTreeSet<TaskId>>>,
    probes: Cow<'a, Probes>,
    probe_serial: u64,
    is_reconciled: bool,
    is_sweeping: bool,
    has_kept_volumes: bool,
    launched: u64,
    secrets: Cow<'a, SecretVersions>,
    with_old_secrets: Cow<'a, BTreeSet<PathId>>,
    prescribed: Cow<'a, BTreeMap<PathId, BTreeMap<AgentId, usize>>>,
    hosts: Cow<'a, Hosts>,
    network: Cow<'a, ClusterNetwork>,
    budget: usize,
    volumes: Cow<'a, Volumes>,
    routing: Cow<'a, Routing>,
    notices: Cow<'a, BTreeMap<PathId, Arc<Notices>>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Timer {
    Task(TaskId),
    Check(TaskId, CheckId),
    Delay(PathId),
    Vacancies(PathId),
    Reservation(PathId, Arc<str>),
    Stay(AgentId),
    Reconciliation,
    Sweep,
    Balancer(Arc<str>),
    Rollout(PathId),
    Moves(PathId),
    Kept(Arc<str>),
    Hosts,
    Forget(Arc<str>),
    Search,
    NetworkDrain(TaskId),
    Claim(PathId),
}

/// Yields all timers with their deadlines.
fn each<K: Ord + Clone>(mut timers: Timers<K>) -> impl Iterator<Item = (K, Time)> {
    core::iter::from_fn(move || {
        let at = timers.next()?;
        Some((timers.pop_due(at)?, at))
    })
}

fn join_timers(
    of_apps: &Timers<service::Timer>,
    of_volumes: &Timers<volumes::Timer>,
    of_routing: &Timers<TaskId>,
) -> Timers<Timer> {
    let mut all = Timers::default();
    for (timer, at) in each(of_apps.clone()) {
        let timer = match timer {
            service::Timer::Task(task_id) => Timer::Task(task_id),
            service::Timer::Check(task_id, check) => Timer::Check(task_id, check),
            service::Timer::Delay(id) => Timer::Delay(id),
            service::Timer::Vacancies(id) => Timer::Vacancies(id),
            service::Timer::Reservation(id, key) => Timer::Reservation(id, key),
            service::Timer::Stay(agent_id) => Timer::Stay(agent_id),
            service::Timer::Reconciliation => Timer::Reconciliation,
            service::Timer::Sweep => Timer::Sweep,
            service::Timer::Balancer(name) => Timer::Balancer(name),
            service::Timer::Rollout(id) => Timer::Rollout(id),
            service::Timer::Moves(id) => Timer::Moves(id),
            service::Timer::Claim(id) => Timer::Claim(id),
        };
        all.set(timer, at);
    }
    for (timer, at) in each(of_volumes.clone()) {
        let timer = match timer {
            volumes::Timer::Kept(key) => Timer::Kept(key),
            volumes::Timer::Hosts => Timer::Hosts,
            volumes::Timer::Forget(key) => Timer::Forget(key),
            volumes::Timer::Search => Timer::Search,
        };
        all.set(timer, at);
    }
    for (task_id, at) in each(of_routing.clone()) {
        all.set(Timer::NetworkDrain(task_id), at);
    }
    all
}

/// The opposite of [`join_timers`].
fn split_timers(
    all: Timers<Timer>,
) -> (
    Timers<service::Timer>,
    Timers<volumes::Timer>,
    Timers<TaskId>,
) {
    let mut apps = Timers::default();
    let mut volumes = Timers::default();
    let mut routing = Timers::default();
    for (timer, at) in each(all) {
        match timer {
            Timer::Task(task_id) => apps.set(service::Timer::Task(task_id), at),
            Timer::Check(task_id, check) => apps.set(service::Timer::Check(task_id, check), at),
            Timer::Delay(id) => apps.set(service::Timer::Delay(id), at),
            Timer::Vacancies(id) => apps.set(service::Timer::Vacancies(id), at),
            Timer::Reservation(id, key) => apps.set(service::Timer::Reservation(id, key), at),
            Timer::Stay(agent_id) => apps.set(service::Timer::Stay(agent_id), at),
            Timer::Reconciliation => apps.set(service::Timer::Reconciliation, at),
            Timer::Sweep => apps.set(service::Timer::Sweep, at),
            Timer::Balancer(name) => apps.set(service::Timer::Balancer(name), at),
            Timer::Rollout(id) => apps.set(service::Timer::Rollout(id), at),
            Timer::Moves(id) => apps.set(service::Timer::Moves(id), at),
            Timer::Kept(key) => volumes.set(volumes::Timer::Kept(key), at),
            Timer::Hosts => volumes.set(volumes::Timer::Hosts, at),
            Timer::Forget(key) => volumes.set(volumes::Timer::Forget(key), at),
            Timer::Search => volumes.set(volumes::Timer::Search, at),
            Timer::NetworkDrain(task_id) => routing.set(task_id, at),
            Timer::Claim(id) => apps.set(service::Timer::Claim(id), at),
        }
    }
    (apps, volumes, routing)
}

impl Serialize for Services {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let shared = &self.shared;
        let (kept, hosts, volume_timers) = self.volumes.recorded_apart();
        let (network, routing_timers) = self.routing.recorded_apart();
        let recorded = Recorded {
            catalog: Cow::Borrowed(&self.catalog),
            deployments: Cow::Borrowed(&self.deployments),
            services: Cow::Borrowed(&self.services),
            touched: Cow::Borrowed(&self.touched),
            kept: Cow::Borrowed(kept),
            failure: None,
            callbacks: Cow::Borrowed(&self.callbacks),
            framework_id: self.framework_id.clone(),
            roles: Cow::Borrowed(&self.roles),
            config: Cow::Borrowed(&shared.config),
            term: shared.term,
            rng: Cow::Borrowed(&shared.rng),
            pool: Cow::Borrowed(&shared.pool),
            kills: Cow::Borrowed(&shared.kills),
            balancers: Cow::Borrowed(&shared.balancers),
            timers: join_timers(&shared.timers, volume_timers, routing_timers),
            queue: Cow::Borrowed(&shared.queue),
            by_agent: Cow::Borrowed(&shared.by_agent),
            probes: Cow::Borrowed(&shared.probes),
            probe_serial: shared.probe_serial,
            is_reconciled: shared.is_reconciled,
            is_sweeping: shared.is_sweeping,
            has_kept_volumes: shared.has_kept_volumes,
            launched: shared.launched,
            secrets: Cow::Borrowed(&shared.secrets),
            with_old_secrets: Cow::Borrowed(&shared.with_old_secrets),
            prescribed: Cow::Borrowed(&shared.prescribed),
            hosts: Cow::Borrowed(hosts),
            network: Cow::Borrowed(network),
            budget: self.budget,
            volumes: Cow::Borrowed(&self.volumes),
            routing: Cow::Borrowed(&self.routing),
            notices: Cow::Borrowed(&self.notices),
        };
        recorded.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Services {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Services, D::Error> {
        Recorded::deserialize(deserializer).map(Recorded::into_state)
    }
}

impl Recorded<'_> {
    fn into_state(self) -> Services {
        let (timers, volume_timers, routing_timers) = split_timers(self.timers);
        let catalog = self.catalog.into_owned();
        let mut services = self.services.into_owned();
        services.values_mut().for_each(Service::rebuild_indices);
        let kept = self.kept.into_owned();
        let hosts = self.hosts.into_owned();
        let network = self.network.into_owned();
        let shared = Shared {
            config: self.config.into_owned(),
            term: self.term,
            rng: self.rng.into_owned(),
            pool: self.pool.into_owned(),
            kills: self.kills.into_owned(),
            balancers: self.balancers.into_owned(),
            timers,
            queue: self.queue.into_owned(),
            by_agent: self.by_agent.into_owned(),
            probes: self.probes.into_owned(),
            probe_serial: self.probe_serial,
            is_reconciled: self.is_reconciled,
            is_sweeping: self.is_sweeping,
            has_kept_volumes: self.has_kept_volumes,
            launched: self.launched,
            secrets: self.secrets.into_owned(),
            with_old_secrets: self.with_old_secrets.into_owned(),
            prescribed: self.prescribed.into_owned(),
        };
        let volumes = self.volumes.into_owned();
        let routing = self.routing.into_owned();
        Services {
            deployments: self.deployments.into_owned(),
            volumes: volumes.rejoined(kept, hosts, volume_timers),
            routing: routing.rejoined(network, routing_timers, &catalog),
            catalog,
            services,
            touched: self.touched.into_owned(),
            shared,
            budget: self.budget,
            callbacks: self.callbacks.into_owned(),
            framework_id: self.framework_id,
            roles: self.roles.into_owned(),
            notices: self.notices.into_owned(),
        }
    }
}
