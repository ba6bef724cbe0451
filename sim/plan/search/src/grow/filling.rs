//! Places tasks one by one, and buys a machine whenever a task does not fit. This gives a first mix
//! in one pass, regardless of the budget, and finds the tasks that no purchase helps.

use super::left_out::why_not;
use super::trial::{Fitting, Trial};
use crate::place::Placement;
use std::collections::BTreeMap;

/// The initial size, over all types, of the pool of closed machines that are opened as they are
/// bought.
const SPARE: usize = 48;

/// The tasks without a place, as indices into [`Trial::coming`], and the reason for each.
pub(super) type Hopeless = BTreeMap<usize, String>;

impl Trial<'_> {
    /// Adds machines to a mix until all tasks have a place, but no more than `most` of each type.
    ///
    /// # Errors
    /// The tasks that have no place even then, in the order that leaves out the fewest.
    pub(super) fn complete(
        &self,
        bought: &[usize],
        most: &[usize],
        first: &[usize],
    ) -> Result<Fitting, Hopeless> {
        let mut best: Option<Result<Fitting, Hopeless>> = None;
        self.retry(first, |order| {
            let found = self.fill(bought, most, order);
            let failed = found
                .as_ref()
                .err()
                .map(Hopeless::keys)
                .map(|all| all.map(|number| self.coming[*number]).collect());
            let left = |one: &Result<_, Hopeless>| one.as_ref().map_or_else(Hopeless::len, |_| 0);
            if best.as_ref().is_none_or(|best| left(&found) < left(best)) {
                best = Some(found);
            }
            failed
        });
        best.expect("the first order is tried")
    }

    /// The tasks that cannot be placed even if up to `most` machines of each type are bought.
    /// Several orders are tried, and the one that leaves out the fewest tasks is used.
    pub(super) fn hopeless(&self, most: &[usize]) -> Hopeless {
        let nothing = vec![0; most.len()];
        let mut fewest = None::<Hopeless>;
        for order in &self.orders {
            let found = self.complete(&nothing, most, order).err();
            let all = fewest.into_iter().chain([found.unwrap_or_default()]);
            fewest = all.min_by_key(Hopeless::len);
            if fewest.as_ref().is_some_and(Hopeless::is_empty) || self.question.budget.has_ended() {
                break;
            }
        }
        fewest.unwrap_or_default()
    }

    /// Places all tasks in the given `order`. Whenever a task fits on no machine, adds the cheapest
    /// machine on which that task may run.
    fn fill(&self, start: &[usize], most: &[usize], order: &[usize]) -> Result<Fitting, Hopeless> {
        let types = self.question.types;
        let there = self.question.snapshot.machines.len();
        let mut by_price: Vec<usize> = (0..types.len()).collect();
        by_price.sort_by_key(|kind| types[*kind].price_milli);
        // Machines cannot be added to a placer. So the pool contains closed machines, which are
        // opened when they are bought, and the placer is rebuilt when all machines of a type are
        // open.
        let mut pool = self.buy(start);
        let mut bought = start.to_vec();
        let mut spare: Vec<Vec<usize>> = vec![Vec::new(); types.len()];
        let mut at: Vec<Option<Placement>> = vec![None; self.coming.len()];
        let mut hopeless = Hopeless::new();
        let mut reasons = BTreeMap::new();
        let mut wanted = self.wanted(order).peekable();
        while wanted.peek().is_some() {
            for (kind, spare) in spare.iter_mut().enumerate() {
                let more = SPARE.div_ceil(types.len()) + 3 * (bought[kind] - start[kind]);
                let more = more.min(most[kind] - bought[kind]);
                let more = more.saturating_sub(spare.len());
                let first = there + pool.bought.len();
                spare.splice(..0, (first..first + more).rev());
                pool.buy(kind, more);
            }
            let mut placer = self.placer(&pool);
            (spare.iter().flatten()).for_each(|place| placer.close(*place, true));
            for (demand, at) in self.coming.iter().zip(&at) {
                at.iter().for_each(|at| placer.put(*demand, *at));
            }
            let mut has_spare = true;
            while has_spare && let Some(number) = wanted.next() {
                let demand = self.coming[number];
                at[number] = placer.place(demand).or_else(|| {
                    let shape = &self.demands[demand].shape;
                    let allows = |place: &usize| {
                        placer.free()[*place].fits(shape)
                            && placer.obstacles(demand, *place).is_empty()
                    };
                    let mut all = by_price.iter().copied();
                    let kind = all.find(|kind| spare[*kind].last().is_some_and(allows))?;
                    let place = spare[kind].pop()?;
                    bought[kind] += 1;
                    has_spare = !spare[kind].is_empty() || bought[kind] == most[kind];
                    placer.close(place, false);
                    placer.place_on(demand, place)
                });
                if at[number].is_none() {
                    let why = || why_not(&placer, demand, &self.question.snapshot.models);
                    hopeless.insert(number, reasons.entry(demand).or_insert_with(why).clone());
                }
            }
            self.spend(&placer);
        }
        if !hopeless.is_empty() {
            return Err(hopeless);
        }
        // Remove the pool's machines that were not bought, and renumber the machines after them.
        let mut site = self.site.clone();
        let mut unused = spare.concat();
        unused.sort_unstable();
        let new = pool
            .bought
            .iter()
            .zip(there..)
            .skip(site.bought.len())
            .filter(|(_, place)| unused.binary_search(place).is_err());
        new.for_each(|(kind, _)| site.buy(*kind, 1));
        for mut at in at.into_iter().take(self.new).flatten() {
            at.place -= unused.partition_point(|place| *place < at.place);
            site.placed.push(at);
        }
        Ok(Fitting {
            bought,
            site,
            order: order.to_vec(),
        })
    }
}
