//! Decides whether competing apps fit in the cluster, by trying different orders in which they
//! could receive their offers.

use crate::available::{Arrival, Available};
use crate::preemption::all_preempt_freely;
use crate::progress::Progress;
use crate::work::Work;
use crate::{Capacity, Joining, Preempted, Shortfall, Uncertainty, Verdict, proof};
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_apps::Services;
use tepui_core::resources::Resources;
use tepui_core::rng::SplitMix64;
use tepui_export::Claim;

/// All possible orders are tried if at most this many apps compete.
const PERMUTED_MAX: usize = 5;
/// How many random orders are tried if more than [`PERMUTED_MAX`] apps compete.
const SAMPLES: u64 = 24;
/// Only this many of the tested orders of apps are each tried with several arrival orders of the
/// offers.
const VARIED_MAX: usize = 6;
/// How many trials are run in which the offers arrive one at a time, each trial with a different
/// random order.
const SINGLY: u64 = 8;
/// How many random orders with one offer at a time are tried, instead of [`SINGLY`], if tasks use
/// less quota on some agents than on others. The choice of agent can then decide whether the quota
/// is enough.
const SINGLY_WITH_QUOTA: u64 = 48;
/// Random orders are tried only in clusters of up to this many agents. In larger clusters they are
/// not worth their cost, since a sample cannot prove that apps fit.
const SAMPLED_AGENTS_MAX: usize = 200;

/// The apps that need capacity after a change or an outage.
#[derive(Clone)]
pub struct Question<'a> {
    pub available: Available<'a>,
    pub subjects: Vec<Progress>,
    /// Whether the apps in `subjects` are guaranteed to get their offers in the order in which they
    /// are listed.
    pub is_ordered: bool,
    /// The total resources of other waiting tasks, whose individual sizes are unknown.
    pub hidden: Resources,
    /// Whether the apps that keep failing compete too.
    pub has_retries: bool,
}

impl Question<'_> {
    pub fn has_app(&self, work: &Work) -> bool {
        let mut subjects = self.subjects.iter();
        subjects.any(|progress| progress.work.is_same_app(work))
    }
}

/// One possible order in which apps receive offers and progress. The prediction tries several such
/// orders.
#[derive(Clone)]
struct Order {
    subjects: Vec<usize>,
    arrival: Arrival,
    /// Whether the apps are deployed one after another: each app progresses as far as it can before
    /// the next one starts.
    is_sequential: bool,
    /// Whether the running deployments of other apps continue.
    deploys_others: bool,
}

/// The state that is shared by all orders that are tried for one [`Question`].
struct Trial<'q, 'a> {
    question: &'q Question<'a>,
    /// The other apps that also need capacity. They have waited longer than the apps in `question`,
    /// so their tasks are placed first.
    others: Vec<&'q Progress>,
    names_victims: bool,
}

impl Capacity<'_> {
    pub(crate) fn decide_orders(&self, question: &Question<'_>) -> Verdict {
        let with_goal = || {
            question
                .subjects
                .iter()
                .filter(|progress| progress.goal.is_some())
        };
        if with_goal().next().is_none() {
            return Verdict::Fits;
        }
        if self.is_spent() {
            return Verdict::CannotTell(Uncertainty::TooLarge);
        }
        let trial = Trial {
            question,
            others: self.others(question),
            names_victims: self.names_victims,
        };
        let verdict = trial.verdict();
        let uncertainty = match &verdict {
            // A search that ran out of budget may have missed free capacity.
            _ if self.agents.is_spent() => Some(Uncertainty::TooLarge),
            Verdict::Fits | Verdict::FitsByPreempting(_) => with_goal()
                .find_map(|progress| progress.work.uncertainty_if_fits.clone())
                .or_else(|| self.address_uncertainty(&question.subjects)),
            Verdict::DoesNotFit(shortfalls) => {
                let has_failed = |progress: &&Progress| {
                    let mut names = shortfalls.iter().map(|shortfall| &shortfall.name);
                    names.any(|name| *name == progress.work.name)
                };
                let failed = with_goal().filter(has_failed);
                let uncertainties: Option<Vec<_>> = failed
                    .map(|progress| progress.work.uncertainty_if_shortfall.clone())
                    .collect();
                uncertainties.and_then(|mut all| all.pop())
            }
            Verdict::CannotTell(_) => None,
        };
        uncertainty.map_or(verdict, Verdict::CannotTell)
    }

    fn address_uncertainty(&self, subjects: &[Progress]) -> Option<Uncertainty> {
        let on_network = subjects.iter().filter(|one| one.work.is_on_network);
        let joining = Vec::from_iter(on_network.map(|progress| Joining {
            name: &progress.work.name,
            needs: &progress.work.needs,
            count: progress.missing(),
            asks_for_regions: progress.work.census.borrow().asks_for_regions(),
        }));
        let agents = &self.agents;
        agents.networks.of_instances(agents.export, &joining)
    }

    /// Whether waiting work can take what the kills of `subjects` free, while those still need it.
    pub(crate) fn frees_for_others(&self, subjects: &[Progress]) -> bool {
        let [only] = subjects else {
            return subjects.iter().any(Progress::has_kills);
        };
        if !only.has_kills() || only.keeps_reservations() {
            return false;
        }
        // During a search for volumes, apps make no claims, so the master may keep no vacancy.
        let is_searching = self.schedulers.values().any(Services::is_searching);
        if !is_searching && only.gets_back_its_own(&self.agents) {
            return false;
        }
        let mut claims = self.agents.export.claims.iter();
        let is_contested = !self.advancing.is_empty() || claims.any(Claim::has_holds);
        is_contested || only.work.depends_on_first_choice || !only.starts_before_kills(&self.agents)
    }

    pub(crate) fn others<'q>(&'q self, question: &Question<'_>) -> Vec<&'q Progress> {
        let frees_resources = self.frees_for_others(&question.subjects)
            || self.advancing.iter().any(Progress::has_kills);
        // A stuck app can advance only if kills free resources, or if the app's role gets more
        // quota. An outage frees no resources, but it does free quota.
        let may_advance = |one: &&Progress| frees_resources || self.frees_quota(question, one);
        let retrying = self.retrying.iter().filter(|_| question.has_retries);
        let others = self
            .stuck
            .iter()
            .filter(may_advance)
            .chain(&self.advancing)
            .chain(retrying);
        // A preemptible rival loses again whatever it takes first.
        let is_free_to_preempt = all_preempt_freely(&self.agents, &question.subjects);
        let yields = |other: &Progress| {
            is_free_to_preempt && self.agents.export.always_yields(&other.work.role)
        };
        others
            .filter(|other| !question.has_app(&other.work) && !yields(other))
            .collect()
    }

    /// Whether the change or outage in `question` leaves more quota for the role of the app
    /// `waiting` than before. An outage frees no resources, but it does free quota.
    pub(crate) fn frees_quota(&self, question: &Question<'_>, waiting: &Progress) -> bool {
        let role = &waiting.work.role;
        let Some(before) = self.agents.usage.allowance(&self.agents, role) else {
            return false;
        };
        question
            .available
            .allowance(role)
            .is_some_and(|after| !before.contains(&after))
    }
}

impl Trial<'_, '_> {
    fn verdict(&self) -> Verdict {
        let Question {
            available,
            subjects,
            hidden,
            ..
        } = self.question;
        let all: Vec<&Progress> = subjects.iter().chain(self.others.iter().copied()).collect();
        let is_alone = all.len() == 1 && hidden.is_empty();
        let port_uncertainty = || proof::endangered_port(available, &all).map(Verdict::CannotTell);
        let fits_without_yielding = || {
            available.agents.has_stoppable
                && all_preempt_freely(available.agents, subjects)
                && proof::holds(&available.without_yielding(), &all, hidden)
        };
        if !self.names_victims && fits_without_yielding() {
            return port_uncertainty().unwrap_or(Verdict::Fits);
        }
        if is_alone && !subjects[0].work.depends_on_first_choice && !self.mixes_quota() {
            return self.verdict_of(&[self.cheap_order()]);
        }
        if proof::holds(available, &all, hidden) {
            return port_uncertainty().unwrap_or(Verdict::Fits);
        }
        if self.names_victims && fits_without_yielding() {
            // The tasks fit in any order, so one order is enough to name the victims.
            let verdict = self.verdict_of(&[self.cheap_order()]);
            if verdict.fits() {
                return port_uncertainty().unwrap_or(verdict);
            }
        }
        let is_sampled = !self.has_one_order() && subjects.len() > PERMUTED_MAX;
        let verdict = if is_sampled && available.agents.all.len() > SAMPLED_AGENTS_MAX {
            self.verdict_of(&[self.cheap_order()])
        } else {
            self.verdict_of(&self.orders())
        };
        if !verdict.fits() {
            verdict
        } else if !hidden.is_empty() {
            Verdict::CannotTell(Uncertainty::HiddenLoad)
        } else if is_sampled {
            Verdict::CannotTell(Uncertainty::TooManyApps(subjects.len()))
        } else {
            port_uncertainty().unwrap_or(verdict)
        }
    }

    fn verdict_of(&self, orders: &[Order]) -> Verdict {
        let mut failure: Option<Vec<Shortfall>> = None;
        let mut has_fitted = false;
        let mut most_victims = Vec::new();
        for order in orders {
            match self.run(order, failure.is_none()) {
                Ok(victims) => {
                    has_fitted = true;
                    if victims.len() > most_victims.len() {
                        most_victims = victims;
                    }
                }
                Err(shortfalls) => drop(failure.get_or_insert(shortfalls)),
            }
            if has_fitted && let Some(shortfalls) = failure.take() {
                return Verdict::CannotTell(match self.changing_other() {
                    Some(other) if !order.deploys_others => {
                        Uncertainty::OpenDeployment(other.work.name.clone())
                    }
                    _ => Uncertainty::Order(shortfalls),
                });
            }
            if self.question.available.agents.is_spent() {
                break;
            }
        }
        match failure {
            Some(shortfalls) => Verdict::DoesNotFit(shortfalls),
            None if most_victims.is_empty() => Verdict::Fits,
            None => Verdict::FitsByPreempting(most_victims),
        }
    }

    /// Whether a task can use less of a quota on some agents, because they have reserved resources.
    fn mixes_quota(&self) -> bool {
        let Question {
            available,
            subjects,
            ..
        } = self.question;
        let has_quota = |progress: &Progress| available.allowance(&progress.work.role).is_some();
        available.agents.has_reservations && subjects.iter().any(has_quota)
    }

    fn changing_other(&self) -> Option<&Progress> {
        self.others
            .iter()
            .copied()
            .find(|progress| progress.work.is_changing)
    }

    fn has_one_order(&self) -> bool {
        let subjects = &self.question.subjects;
        let mut neighbours = subjects.windows(2);
        self.question.is_ordered || neighbours.all(|pair| pair[0].step != pair[1].step)
    }

    /// Returns a single order that is cheap to try. Large tasks come first, because small ones fit
    /// into the remaining gaps.
    fn cheap_order(&self) -> Order {
        let all = &self.question.subjects;
        let mut subjects: Vec<usize> = (0..all.len()).collect();
        subjects.sort_by_key(|index| {
            let needs = &all[*index].work.needs;
            Reverse((needs.gpus, needs.cpus, needs.mem))
        });
        Order {
            subjects,
            arrival: Arrival::EmptiestFirst,
            is_sequential: false,
            deploys_others: true,
        }
    }

    fn permutations(&self) -> Vec<Vec<usize>> {
        let count = self.question.subjects.len();
        if self.has_one_order() {
            return Vec::from([(0..count).collect()]);
        }
        let largest_first = self.cheap_order().subjects;
        let smallest_first = largest_first.iter().rev().copied().collect();
        let mut all = Vec::from([largest_first, smallest_first]);
        if count > PERMUTED_MAX {
            all.extend((0..SAMPLES).map(|seed| SplitMix64::new(seed).shuffled(count)));
            return all;
        }
        for number in 0..(1..=count).product() {
            let permutation = nth_permutation(count, number);
            if !all[..2].contains(&permutation) {
                all.push(permutation);
            }
        }
        all
    }

    /// Returns the arrival orders of offers to try. Offers can arrive one at a time if the master
    /// divides agents among frameworks and roles, if quotas trim offers, or if competing apps lose
    /// their tasks at different times.
    fn arrivals(&self) -> Vec<Arrival> {
        let export = self.question.available.agents.export;
        let clients = export.frameworks.iter().map(|one| one.info.roles.len());
        let mut arrivals = Vec::from([Arrival::Together, Arrival::Reversed]);
        if clients.sum::<usize>() > 1
            || self.others.len() + self.question.subjects.len() > 1
            || !export.operator.quotas.is_empty()
            || export.agents.values().any(|agent| !agent.load.is_empty())
        {
            let count = if self.mixes_quota() {
                SINGLY_WITH_QUOTA
            } else {
                SINGLY
            };
            arrivals.extend((0..count).map(Arrival::Singly));
        }
        arrivals
    }

    fn orders(&self) -> Vec<Order> {
        let arrivals = self.arrivals();
        let mut orders = Vec::new();
        for (index, subjects) in self.permutations().into_iter().enumerate() {
            let count = if index < VARIED_MAX {
                arrivals.len()
            } else {
                1
            };
            orders.extend(arrivals[..count].iter().map(|arrival| Order {
                subjects: subjects.clone(),
                arrival: *arrival,
                is_sequential: false,
                deploys_others: true,
            }));
        }
        let subjects = &self.question.subjects;
        if subjects.len() > 1 && subjects.iter().any(Progress::has_kills) {
            let mut more = orders.clone();
            more.iter_mut().for_each(|one| one.is_sequential = true);
            orders.extend(more);
        }
        if self.changing_other().is_some() {
            let mut more = orders.clone();
            more.iter_mut().for_each(|one| one.deploys_others = false);
            orders.extend(more);
        }
        orders
    }

    /// Simulates one order, and returns the tasks that are preempted. Fails if an app does not
    /// reach its goal; the error lists those apps only if `explains` is set.
    fn run(&self, order: &Order, explains: bool) -> Result<Vec<Preempted>, Vec<Shortfall>> {
        let available = &mut self.question.available.clone();
        let mut others: Vec<Progress> = self
            .others
            .iter()
            .filter(|progress| order.deploys_others || !progress.work.is_changing)
            .map(|one| one.begin())
            .collect();
        let mut subjects: Vec<Progress> = order
            .subjects
            .iter()
            .map(|index| self.question.subjects[*index].begin())
            .collect();
        subjects.sort_by_key(|progress| progress.step);
        // The real order of kills depends on the health of the tasks, and it decides which capacity
        // the other apps get first. So try the reverse order of kills too.
        if matches!(order.arrival, Arrival::Singly(seed) if seed % 2 == 1) && !others.is_empty() {
            subjects.iter_mut().for_each(Progress::reverse_kills);
        }
        if let Arrival::Singly(seed) = order.arrival
            && seed >= SINGLY / 2
            && (subjects.len() > 1 || self.mixes_quota())
        {
            available.victim_order = Some(seed);
        }
        let mut result = Ok(());
        for step in subjects.chunk_by_mut(|one, next| one.step == next.step) {
            if order.is_sequential {
                for one in step.chunks_mut(1) {
                    advance(available, &mut others, one, order.arrival);
                }
            }
            advance(available, &mut others, step, order.arrival);
            if step.iter().any(Progress::has_failed) {
                let failed = step.iter().filter(|one| explains && one.has_failed());
                let mut shortfalls: Vec<_> = failed.map(|one| one.shortfall(available)).collect();
                shortfalls.sort_by(|left, right| left.name.cmp(&right.name));
                result = Err(shortfalls);
                break;
            }
        }
        others.into_iter().chain(subjects).for_each(Progress::end);
        // The master would not choose these victims if it had all claims at once.
        let is_likely = available.victim_order.is_none();
        result.map(|()| {
            if is_likely {
                available.victims()
            } else {
                Vec::new()
            }
        })
    }
}

/// Repeats the apps' simulated task kills and launches until nothing changes any more. This
/// terminates, because a newly launched task is never killed.
fn advance(
    available: &mut Available<'_>,
    others: &mut [Progress],
    own: &mut [Progress],
    arrival: Arrival,
) {
    // Claims are sent before groups may become uneven.
    available.keeps_groups_even = available.victim_order.is_some();
    let mut has_advanced = true;
    while has_advanced && !available.agents.is_spent() && !own.iter().all(Progress::is_settled) {
        has_advanced = false;
        // Launch before killing: a kill takes longer than a launch, so the first launches cannot
        // use the resources that the kills free.
        for progress in others.iter_mut().chain(&mut *own) {
            has_advanced |= progress.launch(available, arrival);
        }
        // A scheduler claims capacity within a second, usually before its old tasks have stopped.
        for progress in others.iter_mut().chain(&mut *own) {
            has_advanced |= progress.preempt(available);
        }
        for progress in others.iter_mut().chain(&mut *own) {
            has_advanced |= progress.kill(available);
        }
        has_advanced |= core::mem::take(&mut available.keeps_groups_even);
    }
}

fn nth_permutation(count: usize, mut number: usize) -> Vec<usize> {
    let mut left: Vec<usize> = (0..count).collect();
    let mut permutation = Vec::new();
    while !left.is_empty() {
        let choices = left.len();
        permutation.push(left.remove(number % choices));
        number /= choices;
    }
    permutation
}
