//! Finds the apps that an outage leaves without an instance, and those that depend on them.

use super::{Absent, Impact, Lasts, Stop};
use crate::orders::Question;
use crate::work::{Instance, Work, is_late, kills_from_scheduler};
use crate::{Capacity, Cause, Error, Outage, Uncertainty, Verdict};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use tepui_apps::{Change, PathId};
use tepui_core::ids::FrameworkId;
use tepui_core::placement::may_preempt;

impl Capacity<'_> {
    /// The indices of the apps that lose their last instance, each with the length of its stop.
    /// `impact` already has the masters.
    pub(super) fn stopped_apps(
        &self,
        absent: &Absent<'_>,
        outage: Outage,
        verdict: &Verdict,
        impact: &Impact,
    ) -> Vec<(Lasts, usize)> {
        let agents = absent.agents.iter().filter_map(|id| self.agents.index(id));
        let agents = BTreeSet::from_iter(agents);
        let instances = agents.iter().flat_map(|agent| &self.instances[*agent]);
        let affected = BTreeSet::from_iter(instances.map(|(app, _)| *app));
        let mut waiting = BTreeMap::new();
        if let Verdict::DoesNotFit(shortfalls) = verdict {
            let total = shortfalls.iter().filter(|one| one.missing >= one.wanted);
            waiting.extend(total.map(|one| (&one.name, one.cause)));
        }
        let export = self.agents.export;
        let serves = |one: &&Instance| {
            export.answers(&one.task.agent.id) && !is_late(&one.task, export.taken_at)
        };
        // The verdict names the losers of one order. In another one, a different app may wait.
        let is_uncertain = match verdict {
            Verdict::DoesNotFit(all) => all.iter().any(|one| one.cause == Cause::Room),
            other => !other.fits(),
        };
        let mut stopped = Vec::new();
        for app in affected {
            let work = &*self.apps[app];
            let mut serving = work.instances.iter().filter(serves).peekable();
            let has_served = serving.peek().is_some() && !work.never_passes_checks && !work.is_step;
            if !has_served || serving.any(|one| !agents.contains(&one.agent)) {
                continue;
            }
            let lasts = if work.has_volumes() || work.has_mounts {
                Lasts::UntilData
            } else if work.is_on_every_agent {
                Lasts::UntilHost
            } else if !impact.has_leader() {
                Lasts::UntilLeader
            } else if let Some(cause) = waiting.get(&work.name) {
                match cause {
                    Cause::Room | Cause::Job => Lasts::UntilCapacity,
                    Cause::Host => Lasts::UntilHost,
                    Cause::Blocked => Lasts::UntilRepair,
                }
            } else if is_uncertain {
                Lasts::Unknown
            } else if outage == Outage::Loss {
                let delay = self.replacement_delay(work, agents.len(), impact.masters.is_some());
                delay.map_or(Lasts::UntilHost, Lasts::UpTo)
            } else if outage == Outage::StartFirst || self.is_routed(app) {
                // The drain starts the replacement first.
                continue;
            } else {
                Lasts::UpTo(Duration::ZERO)
            };
            stopped.push((lasts, app));
        }
        if impact.has_leader() {
            let victims = self.endangered_apps(&agents, verdict);
            stopped.extend(victims.into_iter().map(|app| (Lasts::Unknown, app)));
        }
        stopped
    }

    /// The indices of the apps that have instances in a preemptible role.
    pub(crate) fn preemptible_apps(&self) -> impl Iterator<Item = usize> {
        let operator = &self.agents.export.operator;
        let count = if operator.preemptible.is_empty() {
            0
        } else {
            self.apps.len()
        };
        (0..count).filter(move |app| {
            let work = &self.apps[*app];
            !work.instances.is_empty() && operator.is_preemptible(&work.role)
        })
    }

    /// The apps that may be preempted for the replacements of the tasks on `agents`.
    fn endangered_apps(&self, agents: &BTreeSet<usize>, verdict: &Verdict) -> Vec<usize> {
        if !self.names_victims {
            return Vec::new();
        }
        // The verdict does not cover the tasks of other frameworks.
        let foreign = agents.iter().flat_map(|one| &self.agents.all[*one].foreign);
        let export = self.agents.export;
        let claiming = foreign.filter(|(index, _)| export.frameworks[*index].scheduler.is_some());
        let mut roles = BTreeSet::from_iter(claiming.filter_map(|(_, task)| task.role()));
        if *verdict != Verdict::Fits {
            let instances = agents.iter().flat_map(|agent| &self.instances[*agent]);
            roles.extend(instances.map(|(app, _)| &self.apps[*app].role));
        }
        let marked = &export.operator.preemptible;
        let is_endangered = |app: &usize| {
            let own = &self.apps[*app].role;
            roles.iter().any(|role| may_preempt(marked, role, own))
        };
        self.preemptible_apps().filter(is_endangered).collect()
    }

    /// A domain that may stop answering if the work in `question` preempts `victims` tasks. The
    /// master's choice depends on timing, so an app with few instances is never safe.
    pub(crate) fn endangered_domain(
        &self,
        question: &Question<'_>,
        victims: usize,
    ) -> Option<Uncertainty> {
        let roles = BTreeSet::from_iter(question.subjects.iter().map(|one| &one.work.role));
        let marked = &self.agents.export.operator.preemptible;
        let is_endangered = |app: &usize| {
            let work = &self.apps[*app];
            work.instances.len() <= victims
                && roles
                    .iter()
                    .any(|role| may_preempt(marked, role, &work.role))
        };
        let apps = self.preemptible_apps().filter(is_endangered);
        let stops = self.with_dependents(apps.map(|app| (Lasts::Unknown, app)).collect());
        self.agents.spend(stops.len() as u64);
        stops.into_iter().find_map(|stop| {
            let domain = stop.domains.into_iter().next()?;
            let app = stop.depends_on.unwrap_or(stop.app);
            Some(Uncertainty::PreemptedDomain(domain, app))
        })
    }

    fn is_routed(&self, app: usize) -> bool {
        self.apps[app].is_on_network || !self.links().domains[app].is_empty()
    }

    /// How long after the loss of `count` agents an app's replacement is launched at the latest.
    /// `None` if the app waits for them.
    fn replacement_delay(&self, work: &Work, count: usize, takes_master: bool) -> Option<Duration> {
        let settings = &self.agents.export.settings;
        // The last ping may have been answered just before the loss.
        let mut noticing = settings.agent_ping_timeout;
        if takes_master {
            // If that master leads, its successor waits for the agents to register again.
            let further = (settings.failover_timeout()).saturating_sub(settings.agent_timeout());
            noticing = noticing.saturating_add(further);
        }
        let by_master = self.delays_after_loss(work, count).map(|delays| {
            let lengths = delays.into_iter().map(|(length, _)| length);
            lengths.fold(noticing, Duration::saturating_add)
        });
        let checks = &work.instances.first()?.task.definition.app.health_checks;
        let by_checks = checks.iter().filter(|one| kills_from_scheduler(one));
        let by_checks = by_checks.map(|check| {
            let round = check.interval.saturating_add(check.timeout);
            round.saturating_mul(check.max_consecutive_failures.saturating_add(1))
        });
        // A new leader of the scheduler may grant the checks' grace period again.
        let by_checks = by_checks.filter(|_| !takes_master || by_master.is_none());
        by_checks.chain(by_master).min()
    }

    /// Describes these apps and their dependents. Each stops as long as its worst dependency.
    pub(super) fn with_dependents(&self, stopped: Vec<(Lasts, usize)>) -> Vec<Stop> {
        let stops = self.follow(stopped, BTreeSet::new(), BTreeSet::new());
        stops.into_iter().map(|(_, stop)| stop).collect()
    }

    /// The unchanged apps that depend on an app which `change` removes or suspends. A dependency on
    /// that app's group does not count.
    ///
    /// # Errors
    /// As [`Capacity::predict`].
    pub fn orphaned(
        &mut self,
        scheduler: &FrameworkId,
        change: &Change,
    ) -> Result<Vec<Stop>, Error> {
        let changed = self.plan(scheduler, change, true)?;
        let mut stopped = Vec::new();
        let mut redefined = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for app in &changed.deployment.apps {
            let Some(index) = self.index_of(scheduler, &app.id) else {
                continue;
            };
            let work = &self.apps[index];
            let ends = app.after.as_ref().is_none_or(|one| one.app.instances == 0);
            if ends && !work.instances.is_empty() && !work.is_step {
                stopped.push((Lasts::UntilRepair, index));
                groups.extend(app.id.ancestors());
            } else {
                redefined.insert(index);
            }
        }
        if stopped.is_empty() {
            return Ok(Vec::new());
        }
        let is_changed = |stop: &Stop| {
            let mut apps = changed.deployment.apps.iter();
            apps.any(|app| app.id.as_str() == stop.app)
        };
        let stops = self.follow(stopped, redefined, groups);
        let stops = stops.into_iter().map(|(_, stop)| stop);
        Ok(stops.filter(|stop| !is_changed(stop)).collect())
    }

    /// The indices of the other apps with instances that depend on one of `apps`, directly or not.
    pub(crate) fn dependents_of(&self, apps: impl Iterator<Item = usize>) -> Vec<usize> {
        let roots = BTreeSet::from_iter(apps);
        let stopped = roots.iter().map(|app| (Lasts::Unknown, *app)).collect();
        let stops = self.follow(stopped, BTreeSet::new(), BTreeSet::new());
        let all = stops.into_iter().map(|(app, _)| app);
        all.filter(|app| !roots.contains(app)).collect()
    }

    /// Follows dependencies, except through the apps in `seen` and the names in `followed`. Returns
    /// each stop with the index of its app.
    fn follow<'s>(
        &'s self,
        mut stopped: Vec<(Lasts, usize)>,
        mut seen: BTreeSet<usize>,
        mut followed: BTreeSet<&'s str>,
    ) -> Vec<(usize, Stop)> {
        let links = self.links();
        stopped.sort_by_key(|(lasts, app)| (Reverse(*lasts), *app));
        let mut stops = Vec::new();
        for (lasts, root) in stopped {
            let mut open = Vec::from([root]);
            while let Some(app) = open.pop() {
                let work = &self.apps[app];
                if work.framework_id != self.apps[root].framework_id || !seen.insert(app) {
                    continue;
                }
                // A dependency may name a group. It also leads through steps, which do not serve.
                if let Ok(id) = PathId::parse(&work.name.id) {
                    let names = id.ancestors().chain([id.as_str()]);
                    let found = names.filter_map(|name| links.dependents.get_key_value(name));
                    for (_, dependents) in found.filter(|(name, _)| followed.insert(name)) {
                        open.extend(dependents.iter().rev());
                    }
                }
                if work.instances.is_empty() || work.is_step {
                    continue;
                }
                let domains = links.domains[app].iter().filter(|one| !one.is_redirect);
                let cause: &String = &self.apps[root].name.id;
                let stop = Stop {
                    app: work.name.id.clone(),
                    domains: domains.map(|one| one.address.clone()).collect(),
                    depends_on: (app != root).then(|| cause.clone()),
                    lasts,
                };
                stops.push((app, stop));
            }
        }
        stops
    }
}
