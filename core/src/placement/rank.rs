//! The order in which machines are offered, when the task is not known yet.
//!
//! A [`Policy`] scores a machine for a given task, but an offer is sent before the task is known.
//! So the machine on which the fewest typical tasks fit comes first. Most tasks cannot use that
//! machine, and a task that can use it leaves the emptier machines to other tasks. Among machines
//! on which equally many tasks fit, the policy's score decides. It is the mean score over the
//! classes that fit, weighted by their task counts. (The mean alone would be misleading: it could
//! compare one machine's score for one-GPU tasks with another machine's score for eight-GPU tasks.)
//!
//! `BestFit` and `WorstFit` order machines in the same way for every task. For these two policies,
//! machines are compared exactly here, and not by scores that are rounded to a hundred steps.

use super::free::Free;
use super::measure::Measure;
use super::policy::{Policy, QUANTUM_MILLI, USUAL_CPU_MILLI, USUAL_GPU_MILLI};
use serde::{Deserialize, Serialize};

/// How many cpus count as much as one GPU for `BestFit` and `WorstFit`.
const CPUS_PER_GPU: i64 = USUAL_CPU_MILLI as i64 / USUAL_GPU_MILLI;

/// Mean scores are multiplied by this before they are rounded, to keep their fractions.
const STEPS: i128 = 1_000;

/// A machine's place in the order of offers. The lowest rank comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank(i64, i64, i64);

impl Policy {
    /// The rank of a machine with these free resources. If two machines have the same mean score,
    /// the one with less free capacity comes first, except with `FgdQ40`.
    #[must_use]
    pub fn rank(self, free: &Free, typical: &Measure) -> Rank {
        let left = free.cpu_milli + CPUS_PER_GPU * free.gpu_milli;
        match self {
            Policy::Random | Policy::FirstFit => Rank::default(),
            Policy::BestFit => Rank(left, free.memory_mib, 0),
            Policy::WorstFit => Rank(-left, -free.memory_mib, 0),
            Policy::FgdQ40 => {
                // Round scores down to multiples of `quantum`, so that machines with similar scores
                // get the same rank and stay in their original order.
                let quantum = STEPS as i64 * QUANTUM_MILLI * typical.count.max(1);
                let (fitting, score) = mean_score(Policy::FgdX, free, typical);
                Rank(fitting, -score.div_euclid(quantum), 0)
            }
            Policy::DotProd
            | Policy::GpuPacking
            | Policy::GpuClustering
            | Policy::Fgd
            | Policy::FgdX => {
                let (fitting, score) = mean_score(self, free, typical);
                Rank(fitting, -score, left)
            }
        }
    }
}

/// How many of the typical tasks fit on the machine, and the mean score of the machine for these
/// tasks, multiplied by [`STEPS`].
fn mean_score(policy: Policy, free: &Free, typical: &Measure) -> (i64, i64) {
    let before = typical.of(free);
    let mut sum = 0;
    let mut fitting = 0;
    for class in typical.classes() {
        let shape = class.shape();
        if !free.runs(&shape) {
            continue;
        }
        let (score, _) = policy.score(free, &shape, typical, before);
        sum += i128::from(score) * i128::from(class.count);
        fitting += class.count;
    }
    let mean = (sum * STEPS).div_euclid(i128::from(fitting.max(1)));
    (fitting, mean as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::{Capacity, Mix, Models, Shape, WHOLE_GPU_MILLI};
    use alloc::vec;
    use alloc::vec::Vec;

    fn free(cpus: i64, gpus: usize) -> Free {
        Free::all_of(&Capacity {
            cpu_milli: cpus * 1000,
            memory_mib: 1,
            gpus,
            ..Capacity::default()
        })
    }

    fn typical(tasks: &[(i64, u32, usize)]) -> Measure {
        let mut mix = Mix::default();
        for (cpus, gpus, times) in tasks {
            for _ in 0..*times {
                mix.add(Shape {
                    cpu_milli: cpus * 1000,
                    gpus: *gpus,
                    gpu_milli: if *gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
                    ..Shape::default()
                });
            }
        }
        Measure::new(&mix.classes(9), [Models::default()])
    }

    /// The indexes of the machines in the order of a policy.
    fn order(policy: Policy, machines: &[Free], typical: &Measure) -> Vec<usize> {
        let mut places: Vec<usize> = (0..machines.len()).collect();
        places.sort_by_key(|place| policy.rank(&machines[*place], typical));
        places
    }

    #[test]
    fn the_least_or_the_most_left_comes_first() {
        let machines = [free(64, 4), free(8, 1), free(64, 0), free(0, 8)];
        let none = typical(&[]);
        // Counting each GPU as 16 cpus, the machines have the equivalent of 128, 24, 64 and 128
        // cpus free.
        let best = order(Policy::BestFit, &machines, &none);
        assert_eq!(best, [1, 2, 0, 3]);
        let worst = order(Policy::WorstFit, &machines, &none);
        assert_eq!(worst, [0, 3, 2, 1]);
        assert_eq!(order(Policy::FirstFit, &machines, &none), [0, 1, 2, 3]);
    }

    #[test]
    fn best_fit_agrees_with_its_scores_for_any_task() {
        let machines: Vec<Free> = (0..40)
            .map(|n| free(20 + n * 7 % 41, n as usize % 9))
            .collect();
        let none = typical(&[]);
        let task = Shape {
            cpu_milli: 3_000,
            ..Shape::default()
        };
        let score = |place: usize| Policy::BestFit.score(&machines[place], &task, &none, 0).0;
        let ordered = order(Policy::BestFit, &machines, &none);
        let falling = ordered
            .windows(2)
            .all(|pair| score(pair[0]) >= score(pair[1]));
        assert!(falling);
    }

    #[test]
    fn the_least_growth_of_fragments_comes_first() {
        // Half of the tasks need eight GPUs and half need one. Once a one-GPU task runs on a
        // machine with eight GPUs, the eight-GPU tasks cannot use that machine.
        let typical = typical(&[(8, 8, 50), (1, 1, 50)]);
        let machines = [
            free(64, 8),
            free(64, 3),
            free(64, 1),
            free(0, 4),
            free(64, 0),
        ];
        for policy in [Policy::FgdX, Policy::Fgd, Policy::FgdQ40] {
            let ordered = order(policy, &machines, &typical);
            // First come the machines on which nothing fits, then those on which one class fits,
            // and last the one on which both fit.
            assert_eq!(ordered[..2].iter().sum::<usize>(), 7, "{policy}");
            assert_eq!(ordered[2..4].iter().sum::<usize>(), 3, "{policy}");
            assert_eq!(ordered[4], 0, "{policy}");
        }
        // On the machine with eight GPUs, a one-GPU task leaves seven GPUs that half of the tasks
        // cannot use, so the fragment grows by 3.5. An eight-GPU task leaves it unchanged. The mean
        // growth is 1.75, which is scaled by 100 tasks, 1000 thousandths and 1000 steps. On a
        // machine with three GPUs, a one-GPU task shrinks the fragment by 0.5.
        let score = |place: usize| mean_score(Policy::FgdX, &machines[place], &typical);
        let expected = [(100, -175_000), (50, 50_000), (50, 50_000)];
        let expected = expected.map(|(fitting, score)| (fitting, score * STEPS as i64));
        assert_eq!([score(0), score(1), score(2)], expected);
        let ties = [free(64, 8), free(63, 8)];
        let by = |policy| order(policy, &ties, &typical);
        assert_eq!(
            (by(Policy::FgdX), by(Policy::FgdQ40)),
            (vec![1, 0], vec![0, 1])
        );
    }

    #[test]
    fn idle_gpus_are_kept_whole_by_packing() {
        let typical = typical(&[(1, 1, 3)]);
        let mut used = free(64, 8);
        let task = typical.classes()[0].shape();
        used.take(&task, used.usual_devices(&task));
        assert_eq!(
            order(Policy::GpuPacking, &[free(64, 8), used], &typical),
            [1, 0]
        );
        // The dot product is smallest on the machine with the least free capacity.
        assert_eq!(
            order(Policy::DotProd, &[free(64, 8), used], &typical),
            [1, 0]
        );
    }
}
