//! How many more tasks fit, how many would fit if all free resources were on one machine, and why
//! no more fit.

pub mod explain;
mod fitting;
mod release;
pub mod stranded;

pub use release::{FitResult, place_all};
pub use tepui_packing::fit::{Cause, Occupied, Shortfall, WhyNot, by_totals, demands, fit_more};

use crate::cluster::{Demand, Snapshot, Workload};
use fitting::Fitter;
use std::collections::BTreeMap;
use tepui_core::placement::{Amounts, Shape};

/// How many more tasks of one shape fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Headroom {
    /// The resources that each task requests. Also contains the task's role and application if they
    /// restrict where it may run.
    pub demand: Demand,
    /// How many tasks of this shape the workload has.
    pub count: usize,
    /// How many more tasks of this shape fit on the machines as they are.
    pub fit_more: i64,
    /// How many more tasks of this shape would fit if all free resources were on one machine.
    pub by_totals: i64,
    /// Counts the machines by the reason why no further task of this shape fits on them. The reason
    /// is either an exhausted resource, or the task's constraints and limits.
    pub causes: BTreeMap<Cause, usize>,
}

/// Whether a shape requests no resources at all. Any number of such tasks fit.
#[must_use]
pub fn asks_for_nothing(shape: &Shape) -> bool {
    Amounts::of_shape(shape) == Amounts::default()
}

/// The headroom of a cluster for each shape of a workload, the most common shape first. Shapes that
/// request nothing are left out.
#[must_use]
pub fn headroom(snapshot: &Snapshot, workload: &Workload) -> Vec<Headroom> {
    let occupied = Occupied::of(snapshot);
    let mut counts = vec![0; workload.shapes.len()];
    for shape in &workload.shape_of {
        counts[*shape] += 1;
    }
    let mut demands: Vec<(&Demand, usize)> = workload
        .demands
        .iter()
        .zip(counts)
        .filter(|(demand, _)| !asks_for_nothing(&demand.shape))
        .collect();
    demands.sort_unstable();
    let mut all = Vec::new();
    let mut fitter = Fitter::new(&occupied);
    for alike in demands.chunk_by(|(a, _), (b, _)| (a.shape, &a.role) == (b.shape, &b.role)) {
        let by_totals = occupied.by_totals(&occupied.tenant(alike[0].0));
        for (demand, count) in alike.iter().copied() {
            let fitting = fitter.of(demand);
            all.push(Headroom {
                demand: demand.clone(),
                count,
                fit_more: fitting.total(),
                by_totals,
                causes: fitting.causes(),
            });
        }
    }
    all.sort_by(|left, right| (right.count, &left.demand).cmp(&(left.count, &right.demand)));
    all
}
