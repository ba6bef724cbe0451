//! Helpers that the Nomad and Slurm readers share, for building constraints that select machines,
//! and task shapes (resource requests).

use tepui_core::placement::{Amounts, Dimension, Shape, WHOLE_GPU_MILLI};
use tepui_plan::cluster::{Constraint, Machine, Spread};
use tepui_plan::input::texts::AMOUNT_MAX;

/// The value that represents one whole GPU in [`Amounts`], which counts thousandths of a GPU.
pub(crate) const GPU: i64 = WHOLE_GPU_MILLI as i64;

/// Returns the text of a constraint which requires that the attribute `field`, a comma-separated
/// list, contains one of the `wanted` items.
pub(crate) fn lists_any(field: &str, wanted: &str) -> String {
    let wanted = wanted
        .split(',')
        .map(|one| regex::escape(one.trim()))
        .collect::<Vec<String>>()
        .join("|");
    format!("{field}:LIKE:(.*, *)?({wanted})( *,.*)?")
}

/// How many of the machines an application's first instance may use.
pub(crate) fn allowed(constraints: &[Constraint], machines: &[&Machine]) -> usize {
    let spread = Spread::new(constraints, machines);
    let all = 0..machines.len();
    all.filter(|one| spread.forbids(*one).is_none()).count()
}

/// Whether a constraint excludes any existing machine. Callers drop constraints that do not,
/// because these could wrongly exclude new machines, whose attributes are unknown.
pub(crate) fn matters(constraint: &Constraint, machines: &[Machine]) -> bool {
    let machines: Vec<&Machine> = machines.iter().collect();
    !constraint.is_fixed() || allowed(std::slice::from_ref(constraint), &machines) < machines.len()
}

/// The shape of a task with whole GPUs. The inventory limits their number.
pub(crate) fn shape(amounts: &Amounts) -> Result<Shape, String> {
    let gpus = amounts[Dimension::Gpu] / GPU;
    if let Some((resource, _)) = amounts.iter().find(|(_, amount)| *amount > AMOUNT_MAX) {
        let most = resource.shown(AMOUNT_MAX);
        return Err(format!("{resource} must be at most {most}"));
    }
    Ok(Shape {
        cpu_milli: amounts[Dimension::Cpu],
        memory_mib: amounts[Dimension::Memory],
        disk_mib: amounts[Dimension::Disk],
        ports: amounts[Dimension::Ports],
        gpus: gpus as u32,
        gpu_milli: if gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
        ..Shape::default()
    })
}
