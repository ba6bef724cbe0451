//! Estimates the work that waits in frameworks whose queue the master cannot read.

use tepui_apps::{Task, export as stored};
use tepui_core::resources::Scalar;
use tepui_core_master::leading::FrameworkPart;
use tepui_core_master::registry::SchedulerRecord;
use tepui_export::Export;
use tepui_workload::Needs;

/// Adds an estimate for a third-party framework that wants offers. Its real demand is unknown,
/// so assume that it wants one more task as large as its largest, and at least 1 CPU and 128
/// MiB.
pub(super) fn add_waiting_framework(export: &mut Export, part: &FrameworkPart) {
    let mut roles = part.info.roles.iter();
    if !part.connected || roles.all(|role| part.suppressed.contains(role)) {
        return;
    }
    let largest = |name: &str, least: Scalar| {
        let amounts = part.tasks.iter().map(|one| one.info.resources.scalar(name));
        amounts.fold(least, Scalar::max)
    };
    let needs = Needs {
        cpus: largest("cpus", Scalar::from_units(1)),
        mem: largest("mem", Scalar::from_units(128)),
        ..Needs::default()
    };
    export.add_waiting(&part.info.roles, &needs, 1);
}

/// Adds the replacements of the tasks that `tepui rebalance` or `tepui drain --start-first` is
/// moving.
pub(super) fn add_waiting_moves(
    export: &mut Export,
    record: &SchedulerRecord,
    part: &FrameworkPart,
) {
    let entry = |key: &str| record.entries().get(key).map(|value| &*value.0);
    let moving = stored::stored_moves(entry, record.term().number);
    if moving.is_empty() {
        return;
    }
    for task in part.tasks.iter().map(|task| &task.info) {
        if moving.contains(&Task::instance_of(&task.task_id)) {
            let needs = Needs {
                cpus: task.resources.scalar("cpus"),
                mem: task.resources.scalar("mem"),
                ..Needs::default()
            };
            export.add_waiting(&part.info.roles, &needs, 1);
        }
    }
}
