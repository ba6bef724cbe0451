//! Measures fragmentation: how much of the free GPU capacity is of no use to typical tasks (Weng et
//! al., "Beware of Fragmentation: Scheduling GPU-Sharing Workloads with Fragmentation Gradient
//! Descent", USENIX ATC 2023, section 4).
//!
//! For one class of tasks, the fragment of a machine is the free capacity that the class cannot
//! use. If no such task fits on the machine, this is all of the machine's free GPU capacity.
//! Otherwise it is the free capacity of those GPUs that have too little left for one task. The
//! measure is the sum over the typical classes, weighted by their task counts. It is kept as an
//! integer and divided by the sum of the counts only for display.

use super::classes::Class;
use super::free::Free;
use super::shape::Models;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Measures the fragmentation of machines, for a given mix of typical tasks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Measure {
    classes: Vec<Class>,
    /// The number of tasks in all classes together.
    pub count: i64,
    by_model: BTreeMap<Models, OfModel>,
}

/// The task classes, arranged for measuring fragmentation on machines that have one particular GPU
/// model.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct OfModel {
    /// The number of tasks in classes that need no GPU or may not use this model.
    never_fitting: i64,
    /// The classes whose tasks need GPUs and may use this model, grouped by how much of each GPU
    /// their tasks need.
    levels: Vec<Level>,
}

/// The classes of tasks that all need the same share of each GPU that they use.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Level {
    gpu_milli: i32,
    /// For each class: the number of GPUs that a task needs, its thousandths of a cpu, and the
    /// number of tasks.
    classes: Vec<(u32, i64, i64)>,
}

impl Measure {
    /// Prepares the fragmentation measure for these task classes, on machines with these GPU
    /// models.
    pub fn new(classes: &[Class], models: impl IntoIterator<Item = Models>) -> Measure {
        let mut by_model = BTreeMap::new();
        for model in models {
            by_model
                .entry(model)
                .or_insert_with(|| OfModel::new(classes, model));
        }
        Measure {
            classes: classes.to_vec(),
            count: classes.iter().map(|class| class.count).sum(),
            by_model,
        }
    }

    /// The classes of typical tasks against which fragmentation is measured.
    #[must_use]
    pub fn classes(&self) -> &[Class] {
        &self.classes
    }

    /// The free GPU capacity of one machine that a typical task cannot use, in thousandths of a
    /// GPU. It is summed over all typical tasks: divide by [`Measure::count`] for the mean.
    ///
    /// # Panics
    /// When the machine's GPU model was not passed to [`Measure::new`].
    #[must_use]
    pub fn of(&self, free: &Free) -> i64 {
        if free.gpu_milli == 0 {
            return 0;
        }
        let of_model = self
            .by_model
            .get(&free.model)
            .expect("all models are named");
        let mut weight = of_model.never_fitting;
        let mut sum = 0;
        for level in &of_model.levels {
            let mut enough = 0;
            let mut small = 0;
            for device in free.devices() {
                if *device >= level.gpu_milli {
                    enough += 1;
                } else {
                    small += i64::from(*device);
                }
            }
            for (gpus, cpu_milli, count) in &level.classes {
                if *gpus <= enough && *cpu_milli <= free.cpu_milli {
                    sum += count * small;
                } else {
                    weight += count;
                }
            }
        }
        sum + weight * free.gpu_milli
    }

    /// The same result as [`Measure::of`], computed directly from the definition, class by class.
    /// This is slow. Tests compare the two.
    #[must_use]
    pub fn by_definition(&self, free: &Free) -> i64 {
        let weighted = |class: &Class| class.count * fragment_for(class, free);
        self.classes.iter().map(weighted).sum()
    }
}

/// The free GPU capacity that one class cannot use, in thousandths of a GPU.
fn fragment_for(class: &Class, free: &Free) -> i64 {
    if class.gpus == 0 || !free.runs(&class.shape()) {
        return free.gpu_milli;
    }
    let small = free.devices().iter().filter(|d| **d < class.gpu_milli);
    small.map(|device| i64::from(*device)).sum()
}

impl OfModel {
    fn new(classes: &[Class], model: Models) -> OfModel {
        let mut of_model = OfModel::default();
        let mut levels: BTreeMap<i32, Vec<(u32, i64, i64)>> = BTreeMap::new();
        for class in classes {
            if class.gpus == 0 || !class.models.allow(model) {
                of_model.never_fitting += class.count;
                continue;
            }
            let level = levels.entry(class.gpu_milli).or_default();
            level.push((class.gpus, class.cpu_milli, class.count));
        }
        let level = |(gpu_milli, classes)| Level { gpu_milli, classes };
        of_model.levels = levels.into_iter().map(level).collect();
        of_model
    }
}
