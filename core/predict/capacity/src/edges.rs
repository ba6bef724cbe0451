//! Deployments with steps or `dependsOn`, whose apps each wait for their own dependencies.
//!
//! The real order lies between two that can be tried: all apps at once, and rank by rank. A step
//! also frees its capacity again, which neither does. So a verdict needs all variants to agree.

use crate::change::Prediction;
use crate::progress::Progress;
use crate::{Capacity, Uncertainty, Verdict};
use alloc::vec::Vec;

impl Capacity<'_> {
    pub(crate) fn prediction(&self, subjects: Vec<Progress>) -> Prediction {
        if !subjects.iter().any(|one| one.work.follows_edges) {
            return self.prediction_by_ranks(subjects);
        }
        let mut prediction = self.prediction_by_ranks(subjects.clone());
        let is_certain = match prediction.verdict {
            Verdict::CannotTell(_) => true,
            Verdict::DoesNotFit(_) => {
                let (steps, lasting): (Vec<_>, Vec<_>) =
                    subjects.into_iter().partition(|one| one.work.is_step);
                let lacks_capacity = |subjects: Vec<Progress>| {
                    matches!(
                        self.prediction_by_ranks(subjects).verdict,
                        Verdict::DoesNotFit(_)
                    )
                };
                let frees_capacity = lasting.iter().any(Progress::has_kills);
                let mut steps = steps.into_iter();
                lacks_capacity(lasting)
                    || (!frees_capacity && steps.any(|step| lacks_capacity(Vec::from([step]))))
            }
            _ => self.prediction_by_ranks(ranked(subjects)).verdict.fits(),
        };
        if !is_certain {
            prediction.verdict = Verdict::CannotTell(Uncertainty::Dependencies);
        }
        prediction
    }
}

/// Puts each app into a later step of the plan than the apps that it waits for.
fn ranked(mut subjects: Vec<Progress>) -> Vec<Progress> {
    // The scheduler refuses cycles, so no path is longer than this.
    for _ in 0..subjects.len() {
        let mut has_moved = false;
        for index in 0..subjects.len() {
            let awaited = &subjects[index].work.awaited;
            let earlier = subjects
                .iter()
                .filter(|one| awaited.contains(&one.work.name.id));
            let least = earlier.map(|one| one.step + 1).max().unwrap_or(0);
            has_moved |= subjects[index].step < least;
            subjects[index].step = subjects[index].step.max(least);
        }
        if !has_moved {
            break;
        }
    }
    subjects.sort_by_key(|progress| progress.step);
    subjects
}
