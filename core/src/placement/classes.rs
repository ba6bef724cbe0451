//! The task mix of a cluster: the classes of typical tasks, and how frequent each class is.

use super::shape::{Models, Shape};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Tasks that need the same cpus and GPUs. Their memory, disk and ports may differ, because these
/// do not count for fragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Class {
    /// The CPU request of a task in this class, in thousandths of a CPU.
    pub cpu_milli: i64,
    /// How much a task needs of each of its GPUs, in thousandths of a GPU.
    pub gpu_milli: i32,
    /// The number of GPUs that each task of this class uses.
    pub gpus: u32,
    /// The GPU models that the tasks may use.
    pub models: Models,
    /// The number of tasks in this class.
    pub count: i64,
}

impl Class {
    /// Returns a task shape with the CPU and GPU requirements of this class, and without memory,
    /// disk or ports.
    #[must_use]
    pub fn shape(&self) -> Shape {
        Shape {
            cpu_milli: self.cpu_milli,
            gpus: self.gpus,
            gpu_milli: self.gpu_milli,
            models: self.models,
            ..Shape::default()
        }
    }
}

/// The percentage of tasks that the typical classes cover (Weng et al., ATC 2023, 4.2).
const COVERED_PERCENT: u64 = 95;

/// Groups tasks with these shapes into classes, and returns the most frequent classes, which
/// together cover at least 95 % of the tasks. They are sorted by count, cpu, thousandths of a GPU,
/// number of GPUs, and GPU models as `models_text` writes them, all in descending order.
pub fn typical<'a>(
    shapes: impl IntoIterator<Item = &'a Shape>,
    models_text: impl Fn(Models) -> String,
) -> Vec<Class> {
    typical_of(shapes.into_iter().map(|shape| (shape, 1)), models_text)
}

/// Like [`typical`], but each shape comes with the number of tasks that have it.
pub fn typical_of<'a>(
    shapes: impl IntoIterator<Item = (&'a Shape, i64)>,
    models_text: impl Fn(Models) -> String,
) -> Vec<Class> {
    let mut counts: BTreeMap<(i64, i32, u32, String), (Models, i64)> = BTreeMap::new();
    let mut total = 0;
    for (shape, count) in shapes {
        total += count as u64;
        let text = models_text(shape.models);
        let key = (shape.cpu_milli, shape.gpu_milli, shape.gpus, text);
        counts.entry(key).or_insert((shape.models, 0)).1 += count;
    }
    let mut all: Vec<_> = counts.into_iter().collect();
    all.sort_by(|(left, (_, many)), (right, (_, more))| (more, right).cmp(&(many, left)));
    let mut covered = 0;
    let mut typical = Vec::new();
    for ((cpu_milli, gpu_milli, gpus, _), (models, count)) in all {
        if covered * 100 >= COVERED_PERCENT * total {
            break;
        }
        covered += count as u64;
        typical.push(Class {
            cpu_milli,
            gpu_milli,
            gpus,
            models,
            count,
        });
    }
    typical
}
