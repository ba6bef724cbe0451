//! Places the tasks of one moment on a mix of machines, trying several orders.
//!
//! Whether all tasks fit depends on the order in which they are placed. Kinds of tasks that do not
//! fit come first in the next try. The last successful order is tried first on the next mix. If all
//! of that fails, tasks are rearranged; see [`place_all`](crate::place::place_all). The result is
//! then a joint placement that a policy alone would not find.

use super::bound::Condition;
use super::moving::{in_order, movable};
use super::question::Question;
use super::site::Site;
use super::tries::Arrange;
use crate::cluster::{Demand, Snapshot, Task};
use crate::lists::numbered;
use crate::place::{Piece, Placement, Placer, failed_first, place_all};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::iter::repeat_n;
use tepui_core::placement::Policy;

/// How often placement is retried for one mix of machines. Before each retry, the kinds of tasks
/// that could not be placed are moved to the front of the placement order.
const RETRIES_MAX: usize = 4;

/// If the tasks do not fit on a mix of machines, the mix is tried again with machines in other
/// racks, at most this many times.
const ELSEWHERE_MAX: usize = 4;

/// How many turns without progress the search may take while it rearranges tasks. `QUICK` is for
/// testing one of many candidate mixes of machines; `THOROUGH` is for checking whether any machine
/// has to be bought at all.
pub(super) const QUICK: usize = 60;
pub(super) const THOROUGH: usize = 400;

/// The tasks to place, and the machines that exist already.
pub(super) struct Trial<'a> {
    pub(super) question: Question<'a>,
    pub(super) site: &'a Site,
    pub(super) how: How<'a>,
    /// The cluster before the new tasks are placed. Each attempt replaces the machines that the
    /// previous attempt added to it as purchases.
    cluster: RefCell<Snapshot>,
    /// The different demands of the tasks.
    pub(super) demands: Vec<Demand>,
    /// The demand of each new task, and then of each task that must fit as headroom.
    pub(super) coming: Vec<usize>,
    /// The number of new tasks at the start of `coming`. The remaining entries are the headroom
    /// tasks.
    pub(super) new: usize,
    /// The orders in which the new tasks may be placed, as indices into `coming`.
    pub(super) orders: Vec<Vec<usize>>,
    /// The conditions that every mix of new machines must meet when it is combined with the
    /// machines that were bought before.
    pub(super) conditions: &'a [Condition],
    /// How many machines of each type may be bought now.
    pub(super) most: Vec<usize>,
    /// The running tasks that may be moved: the index of each in the snapshot, and its demand.
    movable: Vec<(usize, usize)>,
}

/// The settings of the search that places tasks on the existing and the bought machines.
#[derive(Clone, Copy, Debug)]
pub(super) struct How<'a> {
    pub(super) policy: Policy,
    /// The task orders to try. In each try, the policy places the tasks in one of these orders.
    pub(super) orders: &'a [Arrange],
    /// Whether to keep searching for cheaper mixes after the first working mix for each order is
    /// found.
    pub(super) improves: bool,
    /// How many turns without progress to spend on rearranging tasks if the policy cannot place all
    /// of them; 0 disables rearranging.
    pub(super) stall_limit: usize,
    /// How many running tasks may be moved while rearranging.
    pub(super) moves: usize,
}

impl<'a> How<'a> {
    /// Creates the settings of a search for the cheapest mix of machines, in which no running task
    /// may be moved.
    pub(super) fn new(policy: Policy, orders: &'a [Arrange], stall_limit: usize) -> How<'a> {
        How {
            policy,
            orders,
            improves: true,
            stall_limit,
            moves: 0,
        }
    }
}

/// Why the tasks do not all fit on a mix of machines, and which machine types would help.
#[derive(Default)]
pub(super) struct TooFew {
    /// The demands of the tasks that the policy could not place.
    without: BTreeSet<usize>,
    /// The types of which one more machine would fit the first unplaced task.
    pub(super) helps: Vec<usize>,
}

/// A mix of machines to buy with which all tasks could be placed, and the resulting placement.
#[derive(Clone, Debug)]
pub(super) struct Fitting {
    /// How many machines of each type the mix has.
    pub(super) bought: Vec<usize>,
    /// The cluster with these machines, after the tasks were placed.
    pub(super) site: Site,
    /// The order in which the tasks were placed.
    pub(super) order: Vec<usize>,
}

impl<'a> Trial<'a> {
    /// Prepares a trial placement of `tasks`. The list begins with the tasks that earlier stages of
    /// the workload's growth have already placed in `site`.
    pub(super) fn new(
        question: Question<'a>,
        site: &'a Site,
        tasks: &[&Task],
        how: How<'a>,
    ) -> Trial<'a> {
        let cluster = site.snapshot(&question, tasks);
        let new = &tasks[site.placed.len()..];
        let movable = if how.moves > 0 {
            movable(question.snapshot)
        } else {
            Vec::new()
        };
        let rules = cluster.rules();
        let headroom = question
            .headroom
            .shapes
            .iter()
            .flat_map(|(demand, count)| repeat_n(demand.clone(), *count));
        let all = new.iter().copied().map(Demand::of).chain(headroom);
        let running = movable.iter().map(|one| &cluster.running[*one].task);
        let all = all.chain(running.map(Demand::of));
        let (demands, mut coming) = numbered(all.map(|one| rules.relevant(one)));
        let running = coming.split_off(coming.len() - movable.len());
        let mut orders = Vec::new();
        for arrange in how.orders {
            let order = arrange.order(new, &cluster.constraints);
            if !orders.contains(&order) {
                orders.push(order);
            }
        }
        let left = question
            .types
            .iter()
            .zip(&site.mix)
            .map(|(kind, now)| kind.most.map_or(usize::MAX, |most| most - now));
        // Ignore an exhausted budget here: a trial must still be prepared, or there would be no
        // result at all.
        let _ = (question.budget).spend(80 * (cluster.running.len() + new.len()) as u64);
        Trial {
            movable: movable.into_iter().zip(running).collect(),
            most: left.collect(),
            new: new.len(),
            cluster: RefCell::new(cluster),
            conditions: &[],
            question,
            site,
            how,
            demands,
            coming,
            orders,
        }
    }

    /// The cluster after buying these machines, before the new tasks are placed.
    pub(super) fn buy(&self, bought: &[usize]) -> Site {
        let mut site = self.site.clone();
        (0..bought.len()).for_each(|kind| site.buy(kind, bought[kind]));
        site
    }

    /// A placer for the machines of a site, with the tasks of earlier stages of growth already
    /// placed.
    pub(super) fn placer(&self, site: &Site) -> Placer<'_> {
        let question = &self.question;
        let mut cluster = self.cluster.borrow_mut();
        cluster.machines.truncate(question.snapshot.machines.len());
        cluster.machines.extend(site.machines(question));
        Placer::ruled(
            cluster.free(),
            cluster.rules(),
            &self.demands,
            question.measure,
            self.how.policy,
            question.seed,
        )
    }

    /// Charges the steps that `placer` has taken to the search budget. The placer's result is still
    /// used if this exhausts the budget.
    pub(super) fn spend(&self, placer: &Placer<'_>) {
        let setup = 100 * placer.free().len() + 15 * self.cluster.borrow().running.len();
        let _ = self.question.budget.spend(setup as u64 + placer.steps());
    }

    /// Returns the indices into `coming` of all tasks to place: first the new tasks in the given
    /// `order`, then the headroom tasks.
    pub(super) fn wanted(&self, order: &[usize]) -> impl Iterator<Item = usize> {
        order.iter().copied().chain(self.new..self.coming.len())
    }

    /// Adds the machines in `bought` to the cluster, and tries to place all tasks in the given
    /// `order`. If `stall_limit` is not 0, tasks are also rearranged, including those that
    /// represent the headroom.
    fn carry_out(
        &self,
        bought: &[usize],
        (order, stall_limit): (&[usize], usize),
    ) -> Result<Fitting, TooFew> {
        // `may_work` tests the purchase against conditions that already include the required
        // percentage of headroom, so that headroom needs no separate check.
        if self.question.budget.has_ended() || !self.may_work(bought) {
            return Err(TooFew::default());
        }
        let mut site = self.buy(bought);
        let spare =
            (0..bought.len()).filter(|kind| stall_limit > 0 && bought[*kind] < self.most[*kind]);
        let (spare, mut with_spare): (Vec<usize>, _) = (spare.collect(), site.clone());
        spare.iter().for_each(|kind| with_spare.buy(*kind, 1));
        let mut placer = self.placer(&with_spare);
        let places = placer.free().len() - spare.len()..placer.free().len();
        places.clone().for_each(|place| placer.close(place, true));
        let mut pieces = self.pieces();
        let mut without = BTreeSet::new();
        for number in self.wanted(order) {
            let piece = &mut pieces[number];
            if !without.contains(&piece.shape) {
                piece.at = placer.place(piece.shape);
                without.extend(piece.at.is_none().then_some(piece.shape));
            }
        }
        self.spend(&placer);
        if stall_limit > 0 {
            place_all(
                &mut placer,
                &mut pieces,
                self.how.moves,
                stall_limit,
                self.question.budget,
            );
        }
        if let Some(first) = pieces.iter().find(|piece| piece.at.is_none()) {
            let helps = spare
                .into_iter()
                .zip(places)
                .filter(|(_, place)| {
                    placer.close(*place, false);
                    !placer.is_forbidden(first.shape, *place)
                })
                .map(|(kind, _)| kind)
                .collect();
            return Err(TooFew { without, helps });
        }
        let placed = pieces[..self.new].iter().filter_map(|piece| piece.at);
        site.placed.extend(placed);
        let moved = pieces[self.coming.len()..]
            .iter()
            .zip(&self.movable)
            .filter(|(piece, _)| piece.is_moved())
            .filter_map(|(piece, (task, _))| Some((*task, piece.at?)));
        (site.moved, site.stopped) = in_order(&self.cluster.borrow(), moved);
        let bought = bought.to_vec();
        let order = order.to_vec();
        match site.stopped.is_empty() {
            true => Ok(Fitting {
                bought,
                site,
                order,
            }),
            false => Err(TooFew::default()),
        }
    }

    /// Lists all tasks that the search may place: the new tasks, the tasks that stand for the
    /// headroom, and the running tasks that may be moved.
    fn pieces(&self) -> Vec<Piece> {
        let piece = |shape: usize, at| Piece {
            shape,
            at,
            home: at,
        };
        let running = self.movable.iter().map(|(index, shape)| {
            let running = &self.question.snapshot.running[*index];
            let place = running.machine;
            let devices = running.devices;
            piece(*shape, Some(Placement { place, devices }))
        });
        let coming = self.coming.iter().map(|shape| piece(*shape, None));
        coming.chain(running).collect()
    }

    /// Calls `place` with the given order. If it returns demands that did not fit, calls it again
    /// with these moved to the front. An order that the user gave is never changed.
    pub(super) fn retry(
        &self,
        first: &[usize],
        place: impl FnMut(&[usize]) -> Option<BTreeSet<usize>>,
    ) {
        let retries = RETRIES_MAX * usize::from(self.how.orders.len() > 1);
        failed_first(first, 1 + retries, |number| self.coming[number], place);
    }

    /// Places all tasks on the mix of machines `bought`, trying the task order `first` before any
    /// other. Returns `None` if not all tasks fit, or if the search budget is used up.
    pub(super) fn fit(&self, bought: &[usize], first: &[usize]) -> Option<Fitting> {
        let mut found = None;
        self.retry(first, |order| match self.carry_out(bought, (order, 0)) {
            Ok(fitting) => found.replace(fitting).and(None),
            Err(too_few) => Some(too_few.without),
        });
        match self.how.stall_limit {
            0 => found,
            stall_limit => found.or_else(|| self.fit_together(bought, (first, stall_limit)).ok()),
        }
    }

    /// Rearranges tasks until they fit on the mix `bought`. If that fails, tries the same machines
    /// in other racks.
    ///
    /// # Errors
    /// The failure of the original mix, which lists the types that would help.
    pub(super) fn fit_together(
        &self,
        bought: &[usize],
        how: (&[usize], usize),
    ) -> Result<Fitting, TooFew> {
        self.carry_out(bought, how).or_else(|first| {
            let mut tried = vec![bought.to_vec()];
            let mut helps = first.helps.clone();
            while tried.len() <= ELSEWHERE_MAX
                && let Some(mix) = self.moved_to(&helps, &tried)
            {
                match self.carry_out(&mix, how) {
                    Ok(found) => return Ok(found),
                    Err(too_few) => helps = too_few.helps,
                }
                tried.push(mix);
            }
            Err(first)
        })
    }

    /// Returns a variant of the last machine mix in `tried`, in which one machine is replaced by
    /// the same kind of machine in another rack. The replacement's type must be in `helps`. Returns
    /// `None` if all such variants were already tried.
    fn moved_to(&self, helps: &[usize], tried: &[Vec<usize>]) -> Option<Vec<usize>> {
        let bought = tried.last()?;
        let types = self.question.types;
        let kinds = helps.iter().flat_map(|come| {
            let gone = (0..bought.len()).filter(|gone| bought[*gone] > 0);
            gone.map(|gone| (gone, *come))
        });
        let mut others = kinds
            .filter(|(gone, come)| gone != come && types[*gone].is_like(&types[*come]))
            .map(|(gone, come)| {
                let mut mix = bought.clone();
                mix[gone] -= 1;
                mix[come] += 1;
                mix
            });
        others.find(|mix| !tried.contains(mix))
    }

    /// Tries to place all tasks without buying any machine. Tries each task order in
    /// [`Trial::orders`], and returns the first placement that succeeds.
    pub(super) fn without_purchase(&self) -> Option<Fitting> {
        let nothing = vec![0; self.most.len()];
        let mut orders = self.orders.iter();
        orders.find_map(|order| self.fit(&nothing, order))
    }

    /// By how much a mix misses a condition. Zero or less if it meets the condition.
    pub(super) fn lacks(&self, condition: &Condition, bought: &[usize]) -> i64 {
        let all = bought.iter().zip(&self.site.mix).zip(&condition.each);
        let weight = all.map(|((now, before), each)| each * (now + before) as i64);
        condition.least - weight.sum::<i64>()
    }

    /// Whether the mix of machines in `bought` meets all necessary conditions. If it does not, the
    /// tasks cannot fit, however they are placed.
    fn may_work(&self, bought: &[usize]) -> bool {
        let mut all = self.conditions.iter();
        all.all(|condition| self.lacks(condition, bought) <= 0)
    }
}
