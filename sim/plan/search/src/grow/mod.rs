//! Finds the cheapest mix of machines to buy, so that a workload fits with the requested headroom,
//! now and as it grows.
//!
//! Running tasks are only moved by `moving` and `exchange`, for other answers. Waiting tasks, and
//! those that growth adds, are placed on existing and on bought machines. Reservations, limits and
//! constraints apply; the lower bound ignores most of them. Per-host daemons do not grow, and each
//! bought machine runs one of each, beside the other tasks. Machines are bought for one moment of
//! growth after another, and are kept.
//!
//! `bound` proves a lower bound for the price of the cheapest mix. `search` finds a mix that is
//! known to work, because all tasks were placed on it. Before that, tasks that have no place
//! whatever is bought are left out. How much must be bought depends on the policy and on the order
//! in which tasks are placed: `trial` tries several orders, and `tries` several policies.

mod apart;
mod bound;
mod elsewhere;
mod exchange;
mod filling;
mod heaviest;
mod kept;
mod kinds;
mod left_out;
mod linear;
mod located;
mod moving;
mod patterns;
mod planner;
mod question;
mod room_left;
mod search;
mod site;
mod trial;
mod tries;

pub use bound::Because;
pub use exchange::{Exchange, exchange, price_of};
pub(crate) use kept::{Kept, kept};
pub use left_out::{LeftOut, NO_HOST, why as why_nowhere};
pub use located::Located;
pub use moving::{AfterMoves, NamedMove, after_moves, room_for_daemons};
pub use question::{Headroom, MachineType, Moment, Question};
pub use room_left::{MixLeft, mix_left, places, usual_steps};
pub use tries::{Arrange, Best, best, grow};

use crate::cluster::{Demand, Sums, shape_in_words};
use tepui_core::placement::Shape;
use thiserror::Error;

/// The plan at one stage of growth: the machines bought up to then, and the resulting state of the
/// cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    /// The stage of growth that this point describes.
    pub moment: Moment,
    /// The number of tasks at this stage of growth, except for those that the plan leaves out.
    pub tasks: usize,
    /// How many tasks of each kind are wanted at this moment, except for per-host daemons.
    pub kinds: Vec<(Demand, usize)>,
    /// How many machines of each type have been bought in total by this point in time.
    pub mix: Vec<usize>,
    /// The total price of all machines bought up to this point in time.
    pub price_milli: i64,
    /// The lower bound for this price: no mix costs less.
    pub bound_milli: i64,
    /// Of the conditions that a mix of machines must meet, the one that alone gives the highest
    /// lower bound for the price.
    pub because: Option<Because>,
    /// The total resources of all machines that accept tasks at this stage of the plan.
    pub capacity: Sums,
    /// The free part of the resources in `capacity`.
    pub free: Sums,
}

impl Point {
    /// By how much the price is above the bound, in percent. `None` if the bound is 0 but the price
    /// is not, because then there is no percentage.
    #[must_use]
    pub fn gap_percent(&self) -> Option<f64> {
        let above = (self.price_milli - self.bound_milli) as f64;
        match (self.price_milli, self.bound_milli) {
            (0, 0) => Some(0.0),
            (_, 0) => None,
            (_, bound) => Some(100.0 * above / bound as f64),
        }
    }
}

/// Why no combination of machines that could be bought has enough capacity.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NotEnough {
    /// A headroom shape does not fit, whatever is bought.
    #[error(
        "there is no capacity for the headroom's shape ({}): {why}",
        shape_in_words(shape)
    )]
    TooLarge {
        /// The shape that must fit as headroom.
        shape: Shape,
        /// Why a task of this shape fits on no machine.
        why: String,
    },
    /// Even buying all available machines is not enough at the named stage of growth. If a task is
    /// the reason, the variant also has the name of the first task that does not fit.
    #[error(
        "{0}: even all machines that can be bought are not enough{first}; allow more, or other \
         types",
        first = .1.as_ref().map_or_else(String::new, |task| format!(", and {task} has no place"))
    )]
    TooFew(String, Option<String>),
    /// The search budget ran out before a mix of machines was found for the named point in time.
    #[error("{0}: the budget ended first; allow more steps with --budget, or more machines")]
    NotFound(String),
}

/// The machines to buy, and the tasks that no purchase helps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// One entry for each stage of growth, with the machines that must have been bought by that
    /// stage.
    pub points: Vec<Point>,
    /// Tasks that cannot be placed, no matter which machines are bought.
    pub left_out: Vec<LeftOut>,
    /// What the machines for the largest workload would cost if they were bought all at once,
    /// instead of in stages. `None` if there is only one stage.
    pub at_once_milli: Option<i64>,
}
