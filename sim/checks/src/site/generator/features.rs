//! What a run consists of. The scenario decides some of it, and the seed the rest.

use super::pick;
use super::script::Script;
use crate::operator::model::APPS_ROLE;
use crate::site::hosts::Faults;
use crate::site::invariants::deployments::adaptive::data::KEEP_VOLUMES;
use crate::site::invariants::deployments::effects::VERSIONS_MAX;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{Config, Reclaim, VolumeLimits};
use tepui_core::resources::Role;
use tepui_core::rng::Rng;

/// A choice of features.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preset {
    /// The seed chooses the users. Mostly it chooses among the features of `Operator` and `Site`,
    /// and weights their orders.
    WholeSite,
    /// The operator's apps.
    Operator,
    /// The group with named volumes, and all operations.
    Site,
    /// Apps whose backups go to a place outside the cluster.
    Place,
    /// A greedy team beside another one.
    Teams,
    /// Publishers, on hosts that run the agent's machines, with CAs that fail.
    Network,
    /// Deployers.
    Services,
    /// Releases of one project, with slow pulls and a registry that fails.
    Releases,
}

impl Preset {
    /// In the order of their numbers.
    pub const ALL: [Preset; 8] = [
        Preset::WholeSite,
        Preset::Operator,
        Preset::Site,
        Preset::Place,
        Preset::Teams,
        Preset::Network,
        Preset::Services,
        Preset::Releases,
    ];
}

/// The settings that a scenario can change. The seed of [`Preset::WholeSite`] chooses those that
/// are `None`. See [`Features`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    every: Option<Duration>,
    host_weight: Option<u64>,
    routing: Option<bool>,
    backups: Option<bool>,
    steps: Option<bool>,
    /// No seed chooses this, because it needs a queue in the scenario.
    sharing: bool,
    // The settings below are for other users than the operator.
    /// Whether the publishers enable the cluster network. Its hosts take most of the time of a long
    /// run.
    network: bool,
    domains: u32,
    // See `Deploying` for these.
    agents: usize,
    calm: bool,
    steady: bool,
    /// The percentage of runs in which no app has a health check.
    unchecked: u64,
    min_uptime: Duration,
    adaptive: bool,
    experiments: bool,
    #[serde(skip)]
    pub script: Option<Script>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: None,
            host_weight: None,
            routing: None,
            backups: None,
            steps: None,
            sharing: false,
            network: true,
            domains: 0,
            agents: 4,
            calm: false,
            steady: false,
            unchecked: 25,
            min_uptime: Duration::from_secs(2),
            adaptive: false,
            experiments: false,
            script: None,
        }
    }
}

impl Settings {
    pub fn with_script(script: Script) -> Settings {
        Settings {
            script: Some(script),
            ..Settings::default()
        }
    }
}

/// The features of a run with deployers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deploying {
    /// How many agents the cluster has; at least four, in the racks `a` and `b`. For adaptive
    /// users, two without racks are enough.
    pub agents: usize,
    /// The scenario has no faults, which allows stricter checks.
    pub is_calm: bool,
    /// Only agents fail in the scenario, and no agent is scheduled for maintenance.
    pub is_steady: bool,
    /// No app has a health check.
    pub is_unchecked: bool,
    /// For how long a task without health checks must run before it replaces another one.
    pub min_uptime: Duration,
    pub launch_timeout: Duration,
    /// The users also use canaries, deadlines and autoscaling, move tasks, and resize and recover
    /// volumes.
    pub is_adaptive: bool,
    /// The run begins with each of the [experiments](crate::services::experiments).
    pub has_experiments: bool,
}

impl Deploying {
    fn draw(preset: Preset, settings: &Settings, rng: &Rng) -> Deploying {
        // The shorter of these timeouts expires before the masters notice that an agent is cut off.
        let launch_timeout = pick(&mut rng.fork("launch timeout"), &[4, 30]);
        Deploying {
            agents: settings.agents,
            is_calm: settings.calm,
            is_steady: settings.calm || settings.steady,
            is_unchecked: rng.fork("unchecked").below(100) < settings.unchecked,
            min_uptime: settings.min_uptime,
            launch_timeout: Duration::from_secs(launch_timeout),
            // The whole site has no racks.
            is_adaptive: settings.adaptive || preset == Preset::WholeSite,
            has_experiments: settings.experiments,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Features {
    /// The operator has apps and a pod with volumes of their own, canaries, and an app on every
    /// agent.
    pub apps: bool,
    /// These apps use the cluster network and domains.
    pub routing: bool,
    /// The volumes of these apps are backed up.
    pub backups: bool,
    /// The operator mostly lets the apps with backups run, so that these accumulate.
    pub accumulates_backups: bool,
    /// The operator marks the roles `batch` and `services` as preemptible.
    pub sharing: bool,
    /// The operator has a group with named volumes, and starts all kinds of operations.
    pub named_volumes: bool,
    /// The apps and the group have a step, and dependencies.
    pub steps: bool,
    /// See [`Preset::Place`].
    pub place: bool,
    /// See [`Preset::Teams`].
    pub teams: bool,
    /// See [`Preset::Releases`].
    pub releases: bool,
    /// Users change apps without volumes, and compete for their domains.
    pub publishers: bool,
    /// How many further domains one of their apps publishes all the time.
    pub domains: u32,
    /// They use the cluster network, and each host runs the agent's machines for it.
    pub machines: bool,
    /// Their certificates come from CAs that fail.
    pub acme: bool,
    /// Users send all kinds of changes of apps, whose every launch, kill and timeout is judged.
    pub deployers: Option<Deploying>,
    /// Whether the seed makes some kinds of orders more frequent.
    pub is_weighted: bool,
    /// The mean time between two orders.
    pub every: Duration,
    /// How frequent the operations about hosts are. With 3, they are as frequent as the others.
    pub host_weight: u64,
    /// The chance of a blow in each phase of an operation, in sixteenths.
    pub aim_rate: u64,
    /// Whether operations about hosts start only in a quiet cluster, so that they must succeed.
    pub is_patient: bool,
    /// How long the volumes of destroyed apps are kept.
    pub keep_volumes: Duration,
    /// The limit on the size of the group's volumes.
    pub limit_mib: Option<u64>,
}

impl Features {
    pub fn draw(preset: Preset, settings: &Settings, run: &Rng) -> Features {
        let rng = &mut run.fork("features");
        let is_drawn = preset == Preset::WholeSite;
        let users = match rng.fork("users").below(12) {
            0 if is_drawn => Preset::Network,
            1 if is_drawn => Preset::Services,
            2 if is_drawn => Preset::Releases,
            _ => preset,
        };
        let publishers = users == Preset::Network;
        let (apps, named_volumes) = match users {
            Preset::WholeSite => match rng.below(6) {
                0 => (true, false),
                1 => (false, true),
                _ => (true, true),
            },
            _ => (preset == Preset::Operator, preset == Preset::Site),
        };
        let mut switch = |set: Option<bool>| set.unwrap_or_else(|| is_drawn && rng.chance(1, 2));
        let routing = switch(settings.routing) && apps;
        let backups = switch(settings.backups) && apps;
        let steps = switch(settings.steps);
        let host_weight = match settings.host_weight {
            Some(weight) => weight,
            None if is_drawn => [1, 1, 3, 8][rng.below(4) as usize],
            None => 1,
        };
        let keep_seconds = match preset {
            Preset::Place | Preset::Teams => 3_600,
            _ if rng.chance(if apps { 2 } else { 1 }, 6) => 0,
            _ => 30,
        };
        let every = match settings.every {
            Some(every) => every,
            None if preset == Preset::Services => Duration::from_millis(1_500),
            None => Duration::from_secs(1),
        };
        // The operations of the group need time, unless orders about the apps come in between.
        let slowness = if named_volumes && !apps && rng.chance(1, 2) {
            2
        } else {
            1
        };
        Features {
            apps,
            routing,
            backups,
            accumulates_backups: backups && rng.chance(if named_volumes { 1 } else { 2 }, 3),
            sharing: settings.sharing && apps,
            named_volumes,
            steps,
            place: preset == Preset::Place,
            teams: preset == Preset::Teams,
            releases: users == Preset::Releases,
            publishers,
            domains: settings.domains,
            machines: publishers && settings.network,
            // The deadlines of certificates assume that the leader's clock does not jump.
            acme: preset == Preset::Network,
            deployers: (users == Preset::Services).then(|| Deploying::draw(preset, settings, run)),
            is_weighted: is_drawn,
            every: every * slowness,
            host_weight,
            aim_rate: [0, 2, 4, 8][rng.below(4) as usize],
            is_patient: rng.chance(1, 2),
            keep_volumes: Duration::from_secs(keep_seconds),
            limit_mib: (named_volumes && rng.chance(1, 5)).then_some(70),
        }
    }

    /// Whether an operator gives random orders, and removes everything at the end.
    pub fn has_operator(&self) -> bool {
        self.apps || self.named_volumes
    }

    pub fn faults(&self) -> Faults {
        Faults {
            // The teams' limits allow only for the time that the other team takes.
            loses_results: !self.teams,
            breaks_transfers: self.apps,
            troubles_backups: self.accumulates_backups,
        }
    }

    pub fn config(&self) -> Config {
        let mut config = Config {
            role: Role::new(APPS_ROLE).expect("it is a role"),
            launch_timeout: Duration::from_secs(30),
            min_uptime: Duration::from_secs(1),
            keep_volumes: self.keep_volumes,
            reclaim: Reclaim::Never,
            // Keep the range small, because each check restores a scheduler, and restoring builds a
            // list of all free ports.
            service_ports: 10_000..=10_099,
            volume_limits: VolumeLimits {
                each_mib: self.limit_mib,
                groups: BTreeMap::new(),
            },
            ..Config::default()
        };
        if self.named_volumes {
            config.drain = Duration::from_millis(300);
        }
        if self.releases {
            // Releases are dropped within a run.
            config.versions_max = 5;
        }
        if self.publishers {
            // Hosts often take longer than this, so only their confirmations protect a kill.
            config.drain = Duration::from_millis(100);
            config.min_uptime = Duration::ZERO;
        }
        if let Some(deployers) = &self.deployers {
            // Use a smaller range, so that service ports are reused.
            config.service_ports = 10_000..=10_019;
            config.versions_max = VERSIONS_MAX;
            config.launch_timeout = deployers.launch_timeout;
            config.min_uptime = deployers.min_uptime;
            config.reclaim = Reclaim::Always;
            config.keep_volumes = match deployers.is_adaptive {
                true => KEEP_VOLUMES,
                false => Duration::ZERO,
            };
        }
        config
    }
}
