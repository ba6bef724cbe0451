//! Keeps machines and tasks within the planner's limit on GPUs per machine. A machine can exceed
//! that limit with time slicing or MIG, because it then reports each slice as a GPU.

use tepui_core::placement::{GPUS_MAX, Models, Shape};
use tepui_plan::cluster::Task;
use tepui_plan::input::Unmodelled;

/// Cuts the request of a task to `most` GPUs, and counts the rest as not modelled.
pub(crate) fn limit(task: &mut Task, most: u32, unmodelled: &mut Unmodelled) {
    if task.shape.gpus <= most {
        return;
    }
    task.shape.gpus = most;
    if most == 0 {
        task.shape = Shape {
            gpu_milli: 0,
            models: Models::default(),
            ..task.shape
        };
    }
    let name = match &*task.application {
        "" => &task.name,
        application => application,
    };
    unmodelled.add(&format!("GPUs beyond {GPUS_MAX} on one machine"), name, 1);
}
