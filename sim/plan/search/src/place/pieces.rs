//! Places the tasks that a [`Placer`] could not place, by rearranging the others.

use super::{Crowd, Placement, Placer};
use crate::budget::Budget;
use crate::lists::total;
use tepui_core::placement::Amounts;

/// [`place_all`] gives up immediately if more tasks than this are unplaced, because it then rarely
/// succeeds.
const WITHOUT_MAX: usize = 60;

/// A task that the search may place or rearrange.
#[derive(Clone, Debug)]
pub struct Piece {
    /// Its shape, as an index into those of the placer.
    pub shape: usize,
    /// The task's placement in the search so far; `None` if it is unplaced.
    pub at: Option<Placement>,
    /// Where the task runs in the real cluster; `None` if it has yet to start.
    pub home: Option<Placement>,
}

impl Piece {
    /// Whether the task already runs, and the search has placed it elsewhere.
    #[must_use]
    pub fn is_moved(&self) -> bool {
        self.home.is_some() && self.at != self.home
    }
}

/// Places all pieces, and moves at most `moves` running ones. The search stops when the budget is
/// exhausted, or after `stall_limit` turns in which no more pieces were placed. The placer must
/// contain all placed pieces. Returns whether it succeeded. If not, the pieces and the placer get
/// the best placement that was found.
pub fn place_all(
    placer: &mut Placer<'_>,
    pieces: &mut [Piece],
    moves: usize,
    stall_limit: usize,
    budget: &Budget,
) -> bool {
    let without = (0..pieces.len()).filter(|piece| pieces[*piece].at.is_none());
    let (without, free): (Vec<usize>, _) = (without.collect(), placer.free().to_vec());
    let steps = 5 * (free.len() + pieces.len()) as u64;
    if without.is_empty() || without.len() > WITHOUT_MAX || !budget.spend(steps) {
        return without.is_empty();
    }
    let rules = (placer.rules.clone(), placer.tenants.clone());
    // Measure sizes against the resources that the search can distribute: what is free, plus what
    // the pieces request. Other tasks never move, so their resources are left out.
    let asked = |piece: &Piece| Amounts::of_shape(placer.shape(piece.shape));
    let total = total(
        free.iter()
            .map(Amounts::of_free)
            .chain(pieces.iter().map(asked)),
    );
    let place = |at: Option<Placement>| at.map(|at| (at.place, at.devices));
    let tasks = pieces.iter().map(|one| (one.shape, place(one.at)));
    let mut crowd = Crowd::of(free, rules, tasks.unzip(), &total);
    let open = crowd.open.iter_mut().zip(&placer.closed);
    open.for_each(|(open, closed)| *open &= !closed);
    crowd.loose.fill(true);
    crowd.limit_moves(
        pieces.iter().map(|piece| place(piece.home)).collect(),
        moves,
    );
    let found = crowd.take_turns(without, stall_limit, budget);
    for step in crowd.steps() {
        let piece = &mut pieces[step.task];
        let to = step.to.map(|(place, devices)| Placement { place, devices });
        to.iter().for_each(|to| placer.put(piece.shape, *to));
        let from = std::mem::replace(&mut piece.at, to);
        from.iter().for_each(|at| placer.remove(piece.shape, *at));
    }
    found
}
