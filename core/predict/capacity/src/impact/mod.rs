//! What an outage means for the site: which domains stop answering and for how long, whether the
//! cluster keeps a leader, and which data is lost.
//!
//! Three assumptions hold throughout. Clients find any load balancer that is left. An app fails
//! while an app that it depends on has no instance. The schedulers run beside the masters.
//!
//! | module | contents |
//! |---|---|
//! | `units` | the hosts, racks and zones that can be lost |
//! | `links` | an index of dependencies, domains, volumes and backups |
//! | `stops` | the apps that stop, and for how long |
//! | `words` | the findings and their remedies |

mod links;
mod stops;
mod units;
mod words;

pub(crate) use links::Links;
pub use units::{Unit, UnitKind, units};
pub use words::{Finding, Subject};

use crate::{Capacity, Outage, Verdict};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_apps::PathId;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_export::{BackupCopy, Daemon};

/// The consequences of an outage, besides those for capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// Set if the outage takes a master that answers.
    pub masters: Option<Masters>,
    /// The apps that are left without a ready instance, depend on such an app, or lose their last
    /// load balancer. The longest stops come first.
    pub stops: Vec<Stop>,
    /// The volumes on the lost agents.
    pub data: Vec<LostData>,
    /// The apps and named volumes whose data is elsewhere, but whose only backups are lost.
    pub unprotected: Vec<PathId>,
}

/// The masters after an outage or a removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Masters {
    /// How many there are, including those that do not answer.
    pub all: usize,
    /// How many still answer.
    pub left: usize,
}

impl Masters {
    /// How many must answer for a leader to be elected.
    #[must_use]
    pub const fn quorum(self) -> usize {
        tepui_core::ballot::quorum(self.all)
    }
}

/// An app that stops serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The app's id.
    pub app: String,
    /// The domains, paths and TCP ports that stop answering with it.
    pub domains: Vec<String>,
    /// The id of the app without an instance on which it depends, directly or not.
    pub depends_on: Option<String>,
    /// When it serves again.
    pub lasts: Lasts,
}

/// How long a [`Stop`] lasts. Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lasts {
    /// A replacement is launched within this time. Its own start takes further time.
    UpTo(Duration),
    /// The prediction cannot tell whether a replacement fits.
    Unknown,
    /// No replacement fits.
    UntilCapacity,
    /// No replacement would become ready.
    UntilRepair,
    /// Nothing is replaced without a leader.
    UntilLeader,
    /// The app waits for its host.
    UntilHost,
    /// The app waits for the volumes on its host.
    UntilData,
    /// No load balancer is left.
    UntilBalancer,
}

impl Lasts {
    /// Whether the stop is certain to last until a person acts, or until the hosts return.
    #[must_use]
    pub const fn is_lasting(self) -> bool {
        !matches!(self, Lasts::UpTo(_) | Lasts::Unknown)
    }
}

/// The volumes of one instance, or a named volume, on a lost agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostData {
    /// The app or named volume.
    pub owner: PathId,
    /// The size of the volumes, which their data may not fill. `None` if only the disk limits it.
    pub size_mib: Option<u64>,
    /// Whether the app has other instances with volumes.
    pub has_siblings: bool,
    /// Whether one of those is left, and so may have a copy of the data.
    pub has_survivor: bool,
    /// The newest backup that is left.
    pub backup: Option<LeftBackup>,
}

/// A backup that an outage does not affect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftBackup {
    /// The writes of this last period are lost.
    pub age: Duration,
    /// The host that has it; `None` if it is outside the cluster.
    pub host: Option<String>,
}

impl Impact {
    /// Whether the masters that are left can elect a leader.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.masters.is_none_or(|one| one.left >= one.quorum())
    }

    /// Whether the outage takes the leader or the last load balancer of a domain. No choice of an
    /// app can make up for that.
    #[must_use]
    pub fn takes_infrastructure(&self) -> bool {
        let mut stops = self.stops.iter();
        !self.has_leader() || stops.any(|stop| stop.lasts == Lasts::UntilBalancer)
    }

    /// Removes what concerns the apps and named volumes that `is_visible` rejects.
    pub fn retain(&mut self, is_visible: &dyn Fn(&str) -> bool) {
        self.stops.retain(|stop| is_visible(&stop.app));
        for id in self.stops.iter_mut().flat_map(|one| &mut one.depends_on) {
            if !is_visible(id) {
                *id = String::from("another group's app");
            }
        }
        self.data.retain(|one| is_visible(one.owner.as_str()));
        self.unprotected.retain(|id| is_visible(id.as_str()));
    }
}

/// The agents and hosts that are out of service.
struct Absent<'a> {
    agents: BTreeSet<&'a AgentId>,
    /// The name of a lost host without agents.
    bare_host: Option<&'a str>,
}

impl<'a> Absent<'a> {
    fn of(agents: &'a [AgentId]) -> Absent<'a> {
        Absent {
            agents: agents.iter().collect(),
            bare_host: None,
        }
    }

    fn takes(&self, daemon: &Daemon) -> bool {
        match daemon.agents.as_slice() {
            [] => self.bare_host == Some(&daemon.host),
            agents => agents.iter().all(|id| self.agents.contains(id)),
        }
    }

    /// How many of `daemons` still answer, if any that answers is lost.
    fn leaves(&self, daemons: &[Daemon]) -> Option<usize> {
        let answering = daemons.iter().filter(|daemon| daemon.answers);
        let (lost, left): (Vec<_>, Vec<_>) = answering.partition(|daemon| self.takes(daemon));
        (!lost.is_empty()).then_some(left.len())
    }
}

impl Capacity<'_> {
    /// Predicts what an outage of `agents` means for the site. `verdict` is the result of one of
    /// the `outage` methods for the same question. A drain leaves masters, load balancers and data
    /// in place.
    ///
    /// After the first call, the time depends on what is affected, not on the size of the cluster.
    #[must_use]
    pub fn impact(&self, agents: &[AgentId], outage: Outage, verdict: &Verdict) -> Impact {
        self.impact_of(&Absent::of(agents), outage, verdict)
    }

    /// Predicts the loss of a host, rack or zone. The verdict is [`Self::outage_of_movable`].
    #[must_use]
    pub fn lose(&self, unit: &Unit) -> (Verdict, Impact) {
        let verdict = self.outage_of_movable(&unit.agents, Outage::Loss);
        let absent = Absent {
            bare_host: unit.agents.is_empty().then_some(&unit.name),
            ..Absent::of(&unit.agents)
        };
        let impact = self.impact_of(&absent, Outage::Loss, &verdict);
        (verdict, impact)
    }

    /// Predicts only the effect of the end of the load balancers on these agents' hosts.
    #[must_use]
    pub fn unserved_without(&self, agents: &[AgentId]) -> Impact {
        let mut impact = Impact::default();
        self.add_unserved(&Absent::of(agents), &mut impact);
        impact
    }

    /// The apps that depend on the app `id`, directly or not, and have instances.
    #[must_use]
    pub fn dependents(&self, scheduler: &FrameworkId, id: &PathId) -> Vec<Stop> {
        let found = self.index_of(scheduler, id);
        let own = found.map(|app| (Lasts::UntilRepair, app));
        let mut stops = self.with_dependents(Vec::from_iter(own));
        stops.retain(|stop| stop.depends_on.is_some());
        stops
    }

    fn links(&self) -> &Links {
        self.links.get_or_init(|| Links::of(self))
    }

    fn impact_of(&self, absent: &Absent<'_>, outage: Outage, verdict: &Verdict) -> Impact {
        let mut impact = Impact::default();
        let topology = self.agents.export.topology.as_ref();
        if let Some(topology) = topology.filter(|_| outage == Outage::Loss) {
            let all = topology.masters.len();
            let left = absent.leaves(&topology.masters);
            impact.masters = left.map(|left| Masters { all, left });
        }
        let stopped = self.stopped_apps(absent, outage, verdict, &impact);
        impact.stops = self.with_dependents(stopped);
        if outage == Outage::Loss {
            self.add_unserved(absent, &mut impact);
        }
        if outage == Outage::Loss && topology.is_some() {
            self.add_data(absent, &mut impact);
        }
        impact
    }

    /// Adds all published apps, if no load balancer is left.
    fn add_unserved(&self, absent: &Absent<'_>, impact: &mut Impact) {
        let topology = self.agents.export.topology.as_ref();
        if topology.and_then(|all| absent.leaves(&all.balancers)) != Some(0) {
            return;
        }
        let mut stops = Vec::new();
        for (work, domains) in self.apps.iter().zip(&self.links().domains) {
            if !domains.is_empty() && !work.instances.is_empty() {
                stops.push(Stop {
                    app: work.name.id.clone(),
                    domains: domains.iter().map(|one| one.address.clone()).collect(),
                    depends_on: None,
                    lasts: Lasts::UntilBalancer,
                });
            }
        }
        impact.stops.splice(0..0, stops);
    }

    fn add_data(&self, absent: &Absent<'_>, impact: &mut Impact) {
        let export = self.agents.export;
        let links = self.links();
        let stays = |id: &AgentId| !absent.agents.contains(id) && export.answers(id);
        let is_left = |copy: &&BackupCopy| copy.agent.as_ref().is_none_or(stays);
        let mut backed_up = BTreeSet::new();
        for agent in &absent.agents {
            for volume in links.volumes_on(agent) {
                let left = volume.backups.iter().filter(is_left);
                let backup = left.max_by_key(|copy| copy.taken_at).map(|copy| {
                    let millis = export.taken_at.0.saturating_sub(copy.taken_at.0);
                    LeftBackup {
                        age: Duration::from_millis(millis.try_into().unwrap_or(0)),
                        host: copy.agent.as_ref().map(|id| export.host_name(id).into()),
                    }
                });
                impact.data.push(LostData {
                    owner: volume.owner.clone(),
                    size_mib: volume.size_mib,
                    has_siblings: volume.all_agents.len() > 1,
                    has_survivor: volume.all_agents.iter().any(stays),
                    backup,
                });
            }
            for volume in links.backed_up_on(agent) {
                let has_other = volume.backups.iter().any(|copy| is_left(&copy));
                if !has_other && !absent.agents.contains(&volume.agent) {
                    backed_up.insert(volume.owner.clone());
                }
            }
        }
        impact.unprotected.extend(backed_up);
    }
}
