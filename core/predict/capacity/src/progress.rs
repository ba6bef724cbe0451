//! Simulates the kills and launches of one app, for one possible order of placements. The
//! simulation takes the scheduler's steps, but assumes that each task starts and stops instantly.

use crate::agents::Agents;
use crate::available::{Arrival, Available};
use crate::work::{Instance, Work};
use crate::{Cause, Shortfall};
use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::placement::Reservation;
use tepui_apps::placement::step::{Counts, Group, Hold, Limits, Step, Tally, next_step};
use tepui_core::model::REPLACED_MAX;
use tepui_core::resources::Resource;
use tepui_workload::{Agent, Needs};

/// An app with `hostname:UNIQUE` counts as a daemon if it runs on this percentage of its possible
/// hosts, and there are at least [`DAEMON_HOSTS_MIN`] such hosts.
const DAEMON_PERCENT: usize = 90;
const DAEMON_HOSTS_MIN: usize = 6;

#[derive(Clone, Debug)]
pub struct Progress {
    pub work: Rc<Work>,
    /// The app's step in its deployment. A step starts when all earlier ones are complete.
    pub step: usize,
    /// How many instances the app must reach. `None` if the app has no goal of its own, and is
    /// included only because it competes with other apps for capacity.
    pub goal: Option<usize>,
    /// Whether old instances count towards the goal. Otherwise all must be replaced.
    pub accepts_old: bool,
    /// Whether the app's canaries are not promoted, so that the goal is reached once they have
    /// started.
    pub stops_at_canaries: bool,
    /// The number of the app's instances that will remain after the change, including newly
    /// launched ones.
    pub kept: usize,
    /// Whether a rolling update is replacing outdated instances.
    is_updating: bool,
    /// If not, some old instances may be abandoned canaries. The scheduler kills those first, and
    /// may then have no surplus.
    has_one_old_version: bool,
    /// Whether [`Self::move_away`] was called.
    has_moves: bool,
    /// Whether [`Work::new_set`] has no agent yet. Until then, no task starts or is replaced.
    awaits_volumes: bool,
    /// The instances to replace, in kill order. `surplus` contains those beyond the wanted number.
    old: VecDeque<usize>,
    surplus: Vec<usize>,
    idle: VecDeque<Reservation>,
    additions: Vec<(Reservation, Needs)>,
    /// The indices of the instances that were killed or lost. They are left out of the census (the
    /// task counts for constraints) until [`Self::end`] restores it.
    ended: Vec<usize>,
    /// The agents of the newly launched instances. They are included in the census until
    /// [`Self::end`] restores it.
    launched: Vec<Arc<Agent>>,
}

impl Progress {
    /// Starts from the app's current state. The cost of this call does not depend on how many
    /// instances keep running.
    pub fn new(work: &Rc<Work>) -> Progress {
        let kept = work.instances.len() - work.old.len();
        let staying = (0..work.instances.len()).filter(|index| !work.instances[*index].is_old);
        // While a rolling update awaits approval, its new tasks run in addition to the old ones, so
        // none of them counts as surplus.
        let most = if work.is_held { kept } else { work.wanted };
        let surplus: Vec<usize> = staying.take(kept.saturating_sub(most)).collect();
        let is_outdated = |index: &usize| work.instances[*index].task.is_outdated;
        let is_deploying = !work.is_held && (work.is_restart || work.is_changing);
        let old_app = |index: usize| &work.instances[index].task.definition.app;
        let mut neighbours = work.old.windows(2);
        let has_one_old_version = neighbours.all(|two| old_app(two[0]).same_tasks(old_app(two[1])));
        Progress {
            work: Rc::clone(work),
            step: 0,
            goal: None,
            accepts_old: false,
            stops_at_canaries: false,
            kept: kept - surplus.len(),
            is_updating: is_deploying && work.old.iter().any(is_outdated),
            has_one_old_version,
            has_moves: false,
            awaits_volumes: work.new_set.is_some(),
            old: work.old.iter().copied().collect(),
            surplus,
            idle: work.idle.iter().take(work.wanted).cloned().collect(),
            additions: work.additions.clone(),
            ended: Vec::new(),
            launched: Vec::new(),
        }
    }

    /// Like [`Self::new`], for an app whose new tasks never become ready. It stops no old ones.
    pub fn of_missing(work: &Rc<Work>) -> Progress {
        let mut progress = Progress::new(work);
        let launchable = progress.launchable();
        progress.old.clear();
        progress.surplus.clear();
        progress.kept = work.wanted.saturating_sub(launchable);
        progress
    }

    pub fn missing(&self) -> usize {
        self.work.wanted.saturating_sub(self.kept)
    }

    pub fn has_kills(&self) -> bool {
        !self.old.is_empty() || !self.surplus.is_empty()
    }

    /// Whether each new task can take the place of an old one, which the master keeps for it.
    pub fn gets_back_its_own(&self, agents: &Agents<'_>) -> bool {
        let work = &self.work;
        let Some(amounts) = work.needs.claimed_amounts() else {
            return false;
        };
        let is_reusable = |instance: &Instance| {
            let used = agents.used_by(&work.framework_id, &instance.task.id);
            let is_enough = used.is_some_and(|used| {
                let is_own = |item: &Resource| {
                    item.kind.reservations.is_empty()
                        && item.kind.allocation.as_ref() == Some(&work.role)
                };
                used.iter().all(is_own) && used.quantities().contains(&amounts)
            });
            let host = &agents.all[instance.agent];
            let is_suitable = host.is_open && !host.excludes_claims && !instance.task.is_misplaced;
            is_enough && is_suitable && instance.is_counted
        };
        work.takes_idle_holds()
            && !work.has_volumes()
            && !work.has_groups
            && !self.has_moves
            && self.surplus.is_empty()
            && self.old.len() == self.missing()
            && self.old.len() <= REPLACED_MAX
            && (self.old.iter()).all(|index| is_reusable(&work.instances[*index]))
    }

    /// Whether each new task takes over an old one's reservation, so that a kill frees nothing.
    pub fn keeps_reservations(&self) -> bool {
        let work = &self.work;
        let is_reserved = |index: &usize| work.instances[*index].task.reservation.is_some();
        work.has_volumes()
            && !work.has_mounts
            && !self.has_moves
            && self.surplus.is_empty()
            && self.old.len() == self.missing()
            && self.old.iter().all(is_reserved)
    }

    /// Whether all new tasks start in free capacity, before the first old one has stopped.
    pub fn starts_before_kills(&self, agents: &Agents<'_>) -> bool {
        let mut trial = self.begin();
        trial.launch(&mut Available::new(agents), Arrival::EmptiestFirst);
        let has_all = trial.missing() == 0;
        trial.end();
        has_all
    }

    pub fn is_settled(&self) -> bool {
        self.missing() == 0 && !self.has_kills()
    }

    /// Removes an instance whose resources are not offered again. Call this before [`Self::begin`].
    pub fn lose(&mut self, index: usize) {
        let count = self.old.len() + self.surplus.len();
        self.old.retain(|other| *other != index);
        self.surplus.retain(|other| *other != index);
        // If neither list contained the lost instance, it was meant to keep running. Keep a surplus
        // instance in its place, if there is one.
        if count == self.old.len() + self.surplus.len() && self.surplus.pop().is_none() {
            self.kept -= 1;
        }
        self.ended.push(index);
    }

    /// Marks an instance to be replaced. The replacement starts first if the upgrade strategy
    /// allows an extra task.
    pub fn move_away(&mut self, index: usize) {
        if !self.old.contains(&index) && !self.surplus.contains(&index) {
            self.kept -= 1;
            self.old.push_back(index);
        }
        self.has_moves = true;
    }

    pub fn reverse_kills(&mut self) {
        self.old.make_contiguous().reverse();
    }

    /// Returns a copy of this progress, on which one possible order of launches and kills can be
    /// simulated. Call [`Self::end`] on the copy before simulating the next order.
    pub fn begin(&self) -> Progress {
        for index in &self.ended {
            self.uncount(&self.work.instances[*index]);
        }
        self.clone()
    }

    /// Undoes the simulated launches and task exits in the census, which counts the app's instances
    /// on each agent. The census is then as it was before [`Self::begin`].
    pub fn end(self) {
        let mut census = self.work.census.borrow_mut();
        if self.work.new_set.is_some() {
            census.pin(self.work.volume_host.as_ref().map(|host| host.id.clone()));
        }
        for agent in &self.launched {
            census.remove(agent);
        }
        for instance in self.ended.iter().map(|index| &self.work.instances[*index]) {
            if instance.is_counted {
                census.add_as(&instance.task.agent, instance.task.is_misplaced);
            }
        }
    }

    fn uncount(&self, instance: &Instance) {
        if instance.is_counted {
            let task = &instance.task;
            self.work
                .census
                .borrow_mut()
                .remove_as(&task.agent, task.is_misplaced);
        }
    }

    /// The scheduler's next step, apart from the kills of `surplus`. Without `may_kill`, it is
    /// always a launch.
    fn next_step(&self, may_kill: bool) -> Step {
        let work = &self.work;
        let counts = Counts {
            kept: Tally::all_ready(self.kept),
            old: Tally::all_ready(self.old.len()),
            ..Counts::default()
        };
        let awaits_canaries = self.stops_at_canaries || self.kept < work.canaries;
        let limits = Limits {
            wanted: work.wanted,
            upgrade: work.limits,
            is_updating: self.is_updating,
            has_moves: self.has_moves,
            // Tasks stop instantly here.
            waits_for_ends: false,
            paused_at: work.paused_at,
            // The missing instances of the previous version have their own `Progress`.
            hold: awaits_canaries.then(|| Hold {
                prefers_canaries: true,
                ..Hold::for_canaries(work.canaries)
            }),
            // Only a held app keeps more than it wants: its canaries run beside the others.
            may_scale_down: may_kill && self.kept <= work.wanted && self.has_one_old_version,
            may_replace: may_kill && !self.is_blocked() && self.additions.is_empty(),
        };
        next_step(&counts, &limits)
    }

    fn is_blocked(&self) -> bool {
        self.work.why_blocked.is_some() || self.awaits_volumes
    }

    /// Kills the instances that may be killed now. Returns whether there were any.
    pub fn kill(&mut self, available: &mut Available<'_>) -> bool {
        let work = Rc::clone(&self.work);
        let mut victims = core::mem::take(&mut self.surplus);
        while let Step::Kill(count, group, _) = self.next_step(true) {
            assert_eq!(group, Group::Old, "`kept` leaves out the surplus");
            victims.extend(self.old.drain(..count));
        }
        for index in &victims {
            let instance = &work.instances[*index];
            self.uncount(instance);
            self.ended.push(*index);
            if let Some(used) = available
                .agents
                .used_by(&work.framework_id, &instance.task.id)
            {
                available.release(instance.agent, used);
            }
            if let Some(reservation) = Reservation::of(&instance.task)
                && !work.has_mounts
            {
                self.idle.push_front(reservation);
            }
        }
        available.agents.spend(victims.len() as u64);
        !victims.is_empty()
    }

    /// How many tasks may be launched now.
    fn launchable(&self) -> usize {
        match self.next_step(false) {
            Step::Launch(count) => count,
            Step::Kill(..) | Step::Refill(_) => 0,
        }
    }

    /// Makes the reservations and launches the instances that fit into `available` now. Returns
    /// whether anything was reserved or launched.
    pub fn launch(&mut self, available: &mut Available<'_>, arrival: Arrival) -> bool {
        let work = Rc::clone(&self.work);
        available.place_sets(arrival);
        if let Some(set) = &work.new_set
            && self.awaits_volumes
            && let Some(agent_id) = available.agent_of_set(set, arrival)
        {
            work.census.borrow_mut().pin(Some(agent_id));
            self.awaits_volumes = false;
            if work.is_volume {
                self.kept = work.wanted;
            }
        }
        if self.is_blocked() {
            return false;
        }
        let before = (self.kept, self.additions.len());
        self.additions.retain(|(reservation, more)| {
            let role = work.needs.role.clone();
            !available.resize(
                &work,
                reservation,
                &Needs {
                    role,
                    ..more.clone()
                },
            )
        });
        let count = self.launchable();
        // An instance that has an unused volume must be launched on that volume. It never gets a
        // new volume instead.
        let pinned = count.min(self.idle.len());
        for index in (0..pinned).rev() {
            if available.relaunch(&work, &self.idle[index]) {
                self.idle.remove(index);
                self.kept += 1;
            }
        }
        if count > pinned {
            let agents = available.place(&work, count - pinned, arrival);
            self.kept += agents.len();
            self.launched.extend(agents);
        }
        before != (self.kept, self.additions.len())
    }

    /// Launches the instances for which the master would stop other tasks. Returns whether there
    /// were any.
    pub fn preempt(&mut self, available: &mut Available<'_>) -> bool {
        let count = self.launchable().saturating_sub(self.idle.len());
        if self.is_blocked() || count == 0 {
            return false;
        }
        let agents = available.preempt(&self.work, count);
        let has_launched = !agents.is_empty();
        self.kept += agents.len();
        self.launched.extend(agents);
        has_launched
    }

    fn reached(&self) -> usize {
        if self.accepts_old {
            self.kept + self.old.len()
        } else {
            self.kept
        }
    }

    pub fn has_failed(&self) -> bool {
        if self.stops_at_canaries {
            return self.goal.is_some() && self.kept < self.work.canaries;
        }
        let owes_kills = !self.accepts_old && !self.old.is_empty();
        self.goal
            .is_some_and(|goal| self.reached() < goal || owes_kills)
    }

    pub fn shortfall(&self, available: &Available<'_>) -> Shortfall {
        let wanted = self.goal.unwrap_or_default();
        Shortfall {
            name: self.work.name.clone(),
            framework_id: self.work.framework_id.clone(),
            wanted,
            missing: wanted.saturating_sub(self.reached()),
            old: self.old.len(),
            cause: self.cause(available),
            why: self.why(available),
        }
    }

    fn is_stopped_by_pause(&self) -> bool {
        self.work.paused_at.is_some_and(|most| self.kept >= most)
    }

    fn cause(&self, available: &Available<'_>) -> Cause {
        if self.work.why_blocked.is_some() || self.is_stopped_by_pause() {
            Cause::Blocked
        } else if !self.idle.is_empty() || !self.additions.is_empty() || self.is_pinned(available) {
            Cause::Host
        } else {
            Cause::Room
        }
    }

    /// Whether only one host may run the app, or it behaves like an every-agent app without having
    /// the label. The scheduler has no such notion: this estimates what the user intends, and
    /// affects only the [`Cause`] of a shortfall, never the verdict.
    fn is_pinned(&self, available: &Available<'_>) -> bool {
        available.agents.spend(available.agents.all.len() as u64);
        let census = self.work.census.borrow();
        let agents = available.agents.all.iter().map(|host| &host.agent);
        let matching = agents.filter(|agent| census.matches(agent));
        let hosts = BTreeSet::from_iter(matching.map(|agent| &agent.hostname)).len();
        let is_everywhere = self.work.instances.len() * 100 >= hosts * DAEMON_PERCENT;
        hosts <= 1 || (self.work.is_one_per_host && hosts >= DAEMON_HOSTS_MIN && is_everywhere)
    }

    fn why(&self, available: &Available<'_>) -> String {
        if let Some(why) = &self.work.why_blocked {
            return why.clone();
        }
        if self.is_stopped_by_pause() {
            let id = &self.work.name.id;
            return format!("Its deployment is paused: run `tepui resume {id}`.");
        }
        if let Some(set) = &self.work.new_set
            && self.awaits_volumes
        {
            return set.why_waiting(available);
        }
        if let Some(agent) = &self.work.volume_host {
            let waits = waits_for_mounts(&agent.hostname);
            if !available.is_offered(agent) {
                return waits;
            }
            return format!("{waits} {}", available.explain(&self.work));
        }
        if let Some(host) = &self.work.closed_host {
            return format!("Its instance on {host} would end, and that agent takes no new tasks.");
        }
        if let Some((reservation, _)) = self.additions.first() {
            let host = &reservation.agent.hostname;
            return format!("It waits for more capacity on {host}, which has its volume.");
        }
        let Some(Reservation { agent, key }) = self.idle.front() else {
            return available.explain(&self.work);
        };
        let host = &agent.hostname;
        if available.agents.missing_volumes.contains(key) {
            format!("The data of its persistent volume on {host} is missing: see `tepui volumes`.")
        } else if !self.work.census.borrow().matches(agent) {
            format!("Its persistent volume is on {host}, which its constraints rule out.")
        } else if self.work.excluded.contains(&agent.id) {
            format!("Its persistent volume is on {host}, which cannot use the cluster network.")
        } else if available.is_offered(agent) {
            format!("It waits for capacity on {host}, which has its persistent volume.")
        } else {
            waits_for(host)
        }
    }
}

pub fn waits_for(host: &str) -> String {
    format!("It waits for {host}, which has its persistent volume.")
}

pub fn waits_for_mounts(host: &str) -> String {
    format!("It can only run on {host}, which has its named volume.")
}
