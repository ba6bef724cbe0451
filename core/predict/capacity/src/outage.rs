//! Predicts whether apps can replace their instances on other agents when some agents are lost or
//! drained.

use crate::agents::add;
use crate::available::Available;
use crate::orders::Question;
use crate::progress::{Progress, waits_for, waits_for_mounts};
use crate::quota::bounded;
use crate::work::{Work, needs_of};
use crate::{Capacity, Cause, Preempted, Shortfall, Uncertainty, Verdict, job_agents};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_apps::Task;
use tepui_core::ids::AgentId;
use tepui_core::resources::{Resources, Role};
use tepui_export::{Framework, Gap};
use tepui_workload::Needs;

/// An instance counts as lost if replacing it takes longer than this. `tepui rehearse` uses the
/// same default.
const REPLACED_WITHIN: Duration = Duration::from_secs(15 * 60);

/// The way in which agents are taken out of service in a predicted outage: by a loss or by a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// The agents become unreachable, and do not return.
    Loss,
    /// The agents' tasks are killed, and then replaced.
    Drain,
    /// The tasks of apps are replaced, and then killed, as by `tepui drain --start-first`.
    StartFirst,
}

/// Selects which tasks of the affected agents must fit on other agents when an outage is
/// predicted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    MovableApps,
    Apps,
    AllTasks,
}

/// A task that is not an app's, with the index of its framework.
type ForeignTask<'a> = (usize, &'a tepui_export::Task);

impl Capacity<'_> {
    /// Predicts the effect of an outage of `agents`: whether each app can run as many instances as
    /// before, and whether each job still has an agent to run on. Every-agent apps are not checked.
    /// Neither are the tasks of other frameworks, which only compete for capacity. Unknown agents
    /// are ignored.
    ///
    /// If there is enough capacity, the time that this call takes depends on the tasks of these
    /// agents, and not on the size of the cluster.
    #[must_use]
    pub fn outage(&self, agents: &[AgentId], outage: Outage) -> Verdict {
        self.outage_of(agents, outage, Scope::Apps)
    }

    /// Like [`Self::outage`], but ignores the instances that the scheduler would never restart on
    /// another agent.
    #[must_use]
    pub fn outage_of_movable(&self, agents: &[AgentId], outage: Outage) -> Verdict {
        self.outage_of(agents, outage, Scope::MovableApps)
    }

    /// Like [`Self::outage`], but the tasks of other frameworks must fit too, unless they are
    /// preemptible and have no guarantee. Only the sizes and roles of these tasks are known. In the
    /// verdict, their [name](crate::Name) has an empty id.
    #[must_use]
    pub fn outage_of_all_tasks(&self, agents: &[AgentId], outage: Outage) -> Verdict {
        self.outage_of(agents, outage, Scope::AllTasks)
    }

    fn outage_of(&self, agents: &[AgentId], outage: Outage, scope: Scope) -> Verdict {
        let agents: BTreeSet<usize> = agents
            .iter()
            .filter_map(|id| self.agents.index(id))
            .collect();
        self.agents.spend(1 + agents.len() as u64);
        let mut question = Question {
            available: Available::new(&self.agents),
            subjects: Vec::new(),
            is_ordered: false,
            hidden: Resources::EMPTY,
            has_retries: false,
        };
        let mut by_app: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for agent in &agents {
            question.available.close(*agent);
            if outage != Outage::StartFirst {
                question.available.vacate(*agent, outage == Outage::Loss);
                let load = &self.agents.all[*agent].exported.load;
                add(&mut question.hidden, &load.flatten());
            }
            for (app, instance) in &self.instances[*agent] {
                by_app.entry(*app).or_default().push(*instance);
            }
        }
        let mut stranded = Vec::new();
        for (app, lost) in &by_app {
            let work = &self.apps[*app];
            if work.is_on_every_agent {
                continue;
            }
            if work.never_passes_checks && outage != Outage::StartFirst {
                // This app's tasks never pass their checks, so the outage costs it no ready
                // instance. Its replacement tasks still compete with other apps for capacity.
                let mut rival = replaced(work, lost, outage);
                rival.goal = None;
                question.subjects.push(rival);
                continue;
            }
            match self.why_not_replaced(work, lost, outage, agents.len()) {
                Some(why) => stranded.push(not_replaced(work, lost, why)),
                None => question.subjects.push(replaced(work, lost, outage)),
            }
        }
        let mut foreign: Vec<ForeignTask<'_>> = Vec::new();
        if outage != Outage::StartFirst {
            let tasks = agents.iter().flat_map(|one| &self.agents.all[*one].foreign);
            foreign.extend(tasks.copied());
            question.subjects.extend(self.foreign(&foreign, scope));
            // Tasks that are already waiting cannot start now, but they can use the quota that the
            // outage frees.
            let mut subjects = question.subjects.iter();
            if subjects.any(|one| self.frees_quota(&question, one)) {
                let waiting = self.waiting_before(&question.subjects);
                add(&mut question.hidden, &waiting);
            }
        }
        match scope {
            Scope::MovableApps => stranded.clear(),
            Scope::Apps => stranded.extend(self.jobs_without_agents(&agents)),
            Scope::AllTasks => {
                stranded.extend(self.jobs_without_agents(&agents));
                stranded.extend(self.foreign_with_volumes(&agents));
            }
        }
        let mut restarting = Vec::new();
        if outage == Outage::Loss {
            restarting = self.restarting_dependents(&by_app);
        }
        let with_restarts = (!restarting.is_empty()).then(|| question.clone());
        let mut verdict = self.decide_with_gangs(question, &agents, &foreign, scope);
        if verdict.fits()
            && let Some(question) = with_restarts
            && let Some(name) = self.risky_restart(question, &restarting)
        {
            verdict = Verdict::CannotTell(Uncertainty::Dependent(name));
        } else if verdict.depends_on_order()
            && let Some(app) = restarting.first()
        {
            verdict = Verdict::CannotTell(Uncertainty::Dependent(self.apps[*app].name.clone()));
        }
        if verdict.fits()
            && let Some(work) = self.app_that_loses_a_canary(&by_app)
        {
            // The verdict so far covers only the app's regular instances. Promoting its rolling
            // update would also need capacity to replace the lost canary.
            verdict = Verdict::CannotTell(Uncertainty::OpenDeployment(work.name.clone()));
        }
        if verdict.fits()
            && scope != Scope::MovableApps
            && let Some(host) = self.host_with_copy(&agents)
        {
            // A procedure may have stopped the apps that depend on this host.
            verdict = Verdict::CannotTell(Uncertainty::Operation(host));
        }
        self.with_stranded(verdict, stranded)
    }

    /// The name of one of these agents from or to which a procedure copies data.
    fn host_with_copy(&self, agents: &BTreeSet<usize>) -> Option<String> {
        let busy = &self.agents.export.procedures.data_agents;
        let mut hosts = agents.iter().map(|agent| &self.agents.all[*agent]);
        let host = hosts.find(|host| busy.contains(host.id))?;
        Some(host.agent.hostname.clone())
    }

    /// Decides an outage of `agents`, which ends the `foreign` tasks. The queue then stops the
    /// rest of their gangs, but another framework may not. So the verdict must hold in both cases.
    fn decide_with_gangs(
        &self,
        question: Question<'_>,
        agents: &BTreeSet<usize>,
        foreign: &[ForeignTask<'_>],
        scope: Scope,
    ) -> Verdict {
        let gangs: BTreeSet<(usize, u32)> = foreign
            .iter()
            .filter_map(|(framework, task)| Some((*framework, task.group?.id)))
            .collect();
        if gangs.is_empty() {
            return self.decide(question);
        }
        let mut without_gangs = question.clone();
        let verdict = self.decide(question);
        if matches!(verdict, Verdict::Fits | Verdict::CannotTell(_)) {
            return verdict;
        }
        let export = self.agents.export;
        let available = &mut without_gangs.available;
        let mut ended = Vec::new();
        for gang in gangs {
            for &(agent, task) in &self.agents.gangs[&gang] {
                self.agents.spend(1);
                if agents.contains(&agent) || self.agents.all[agent].is_draining {
                    continue;
                }
                if !verdict.fits() {
                    available.release(agent, &task.resources);
                    ended.push((gang.0, task));
                } else if let Some(role) = task.role()
                    && export.has_guarantee(role)
                {
                    // At worst, the role has less to give up, and other work takes the capacity.
                    available.usage.give_back(role, &bounded(&task.resources));
                    ended.push((gang.0, task));
                }
            }
        }
        let Some(&(framework, task)) = ended.first() else {
            return verdict;
        };
        let is_confirmed = if verdict.fits() {
            self.decide(without_gangs).fits()
        } else {
            without_gangs.subjects.extend(self.foreign(&ended, scope));
            matches!(self.decide(without_gangs), Verdict::DoesNotFit(_))
        };
        if is_confirmed {
            return verdict;
        }
        let member = Preempted::of(export, &export.frameworks[framework], task);
        Verdict::CannotTell(Uncertainty::Gang(member.work))
    }

    /// Returns an app that loses a canary while its rolling update waits for approval. `lost` maps
    /// the index of each app to the indices of its lost instances.
    fn app_that_loses_a_canary(&self, lost: &BTreeMap<usize, Vec<usize>>) -> Option<&Work> {
        lost.iter().find_map(|(app, instances)| {
            let work = &*self.apps[*app];
            let mut tasks = instances.iter().map(|one| &work.instances[*one].task);
            // While an update waits for approval, new tasks use the app's previous version. So the
            // canaries, which run the new version, are the instances marked as outdated.
            let is_canary =
                |task: &Arc<Task>| task.is_outdated && task.definition.app.rollout.canaries > 0;
            (work.is_held && tasks.any(is_canary)).then_some(work)
        })
    }

    /// Returns why the scheduler would not replace an app's lost instances in time, or `None` if it
    /// would. `lost` contains the app's instances on the `count` agents of the outage.
    fn why_not_replaced(
        &self,
        work: &Work,
        lost: &[usize],
        outage: Outage,
        count: usize,
    ) -> Option<String> {
        let host = &work.instances[lost[0]].task.agent.hostname;
        if work.has_volumes() {
            return Some(waits_for(host));
        }
        let has_mounts = |index: &usize| work.instances[*index].task.definition.app.has_mounts();
        if work.has_mounts || lost.iter().any(has_mounts) {
            return Some(waits_for_mounts(host));
        }
        if outage != Outage::Loss || work.replaces_unhealthy {
            return None;
        }
        let Some(delays) = self.delays_after_loss(work, count) else {
            return Some(format!(
                "It waits for {host}, because its unreachableStrategy is disabled."
            ));
        };
        let total = delays
            .iter()
            .fold(Duration::ZERO, |sum, one| sum.saturating_add(one.0));
        let (_, setting) = delays.into_iter().max()?;
        let minutes = total.as_secs().div_ceil(60);
        if total <= REPLACED_WITHIN {
            return None;
        }
        Some(format!(
            "It waits up to {minutes} minutes for {host}, because of {setting}."
        ))
    }

    /// The delays before an app's instances on `count` lost agents are replaced, each with the
    /// setting that causes it. `None` if the app waits for its agents.
    pub(crate) fn delays_after_loss(
        &self,
        work: &Work,
        count: usize,
    ) -> Option<Vec<(Duration, &'static str)>> {
        let settings = &self.agents.export.settings;
        let mut delays = Vec::from([
            (work.replaces_unreachable?, "its unreachableStrategy"),
            (settings.agent_timeout(), "--agent_ping_timeout"),
        ]);
        if let Some(timeout) = settings.mass_failure_timeout
            && 2 * (count + self.agents.unresponsive) > self.agents.admitted
        {
            delays.push((timeout, "--mass_failure_timeout"));
        }
        if let Some(limit) = settings.agent_removal_rate_limit {
            let others = u32::try_from(count - 1).unwrap_or(u32::MAX);
            let delay = limit.interval().saturating_mul(others);
            delays.push((delay, "--agent_removal_rate_limit"));
        }
        Some(delays)
    }

    fn jobs_without_agents(&self, lost: &BTreeSet<usize>) -> Vec<Shortfall> {
        let is_lost = |id: &&AgentId| self.agents.index(id).is_some_and(|one| lost.contains(&one));
        let jobs = self.jobs.get_or_init(|| job_agents(self.agents.export));
        let mut all = Vec::new();
        for one in jobs {
            if !one.agents.is_empty() && one.agents.iter().all(is_lost) {
                let why = if one.job.mounts().is_empty() {
                    "No other agent has the size and the attributes that this job needs."
                } else {
                    "No other agent has the named volumes that this job mounts."
                };
                let name = one.job.name.as_str();
                all.push(one_task(one.framework, name, Cause::Job, why.into()));
            }
        }
        all
    }

    fn with_stranded(&self, verdict: Verdict, mut stranded: Vec<Shortfall>) -> Verdict {
        match verdict {
            Verdict::DoesNotFit(more) => stranded.extend(more),
            Verdict::Fits | Verdict::FitsByPreempting(_) if stranded.is_empty() => {
                // An export that was derived from the API responses of a 0.2.0 cluster may not list
                // the apps on these agents, so it cannot prove a fit.
                let is_described = self.agents.export.gaps.contains(&Gap::Described);
                if is_described {
                    return Verdict::CannotTell(Uncertainty::Gap(Gap::Described));
                }
                return verdict;
            }
            Verdict::CannotTell(_) if stranded.is_empty() => return verdict,
            Verdict::Fits | Verdict::FitsByPreempting(_) | Verdict::CannotTell(_) => {}
        }
        stranded.sort_by(|left, right| left.name.cmp(&right.name));
        Verdict::DoesNotFit(stranded)
    }

    fn foreign_with_volumes(&self, agents: &BTreeSet<usize>) -> Vec<Shortfall> {
        let mut all = Vec::new();
        for host in agents.iter().map(|agent| &self.agents.all[*agent]) {
            let tasks = host.foreign.iter();
            for (framework, _) in tasks.filter(|(_, task)| is_bound_to_host(task)) {
                let framework = &self.agents.export.frameworks[*framework];
                let why = waits_for(&host.agent.hostname);
                all.push(one_task(framework, "", Cause::Host, why));
            }
        }
        all
    }

    /// Returns the replacements for tasks of other frameworks, which are assumed to restart
    /// wherever they fit.
    fn foreign(&self, tasks: &[ForeignTask<'_>], scope: Scope) -> Vec<Progress> {
        let mut groups = BTreeMap::new();
        for (framework, task) in tasks {
            if is_bound_to_host(task) {
                continue;
            }
            let mut items = task.resources.iter();
            let role = items.find_map(|item| item.kind.allocation.clone());
            let needs = needs_of(&task.resources);
            let size = (needs.cpus, needs.mem, needs.disk, needs.gpus);
            let key = (
                *framework,
                role.unwrap_or_default(),
                size,
                needs.ports.len(),
            );
            let (_, count) = groups.entry(key).or_insert((needs, 0));
            *count += 1;
        }
        let mut all = Vec::new();
        for ((framework, role, ..), (needs, count)) in groups {
            let framework = &self.agents.export.frameworks[framework];
            let may_wait = self.agents.export.always_yields(&role);
            let work = Work::new(framework, "", role, needs, count);
            let mut progress = Progress::new(&Rc::new(work));
            if scope == Scope::AllTasks && !may_wait {
                progress.goal = Some(count);
            }
            all.push(progress);
        }
        all
    }
}

fn is_bound_to_host(task: &tepui_export::Task) -> bool {
    task.resources.has_volumes() || !task.mounts.is_empty()
}

pub fn replaced(work: &Rc<Work>, lost: &[usize], outage: Outage) -> Progress {
    let mut progress = Progress::new(work);
    progress.goal = Some(work.instances.len().min(work.wanted));
    progress.accepts_old = outage != Outage::StartFirst;
    for instance in lost {
        match outage {
            Outage::Loss | Outage::Drain => progress.lose(*instance),
            Outage::StartFirst => progress.move_away(*instance),
        }
    }
    progress
}

/// Builds the shortfall of a job, or of another framework's task if `id` is empty.
fn one_task(framework: &Framework, id: &str, cause: Cause, why: String) -> Shortfall {
    let work = Work::new(framework, id, Role::any(), Needs::default(), 1);
    Shortfall {
        name: work.name,
        framework_id: work.framework_id,
        wanted: 1,
        missing: 1,
        old: 0,
        cause,
        why,
    }
}

fn not_replaced(work: &Work, lost: &[usize], why: String) -> Shortfall {
    Shortfall {
        name: work.name.clone(),
        framework_id: work.framework_id.clone(),
        wanted: work.instances.len(),
        missing: lost.len(),
        old: 0,
        cause: Cause::Host,
        why,
    }
}
