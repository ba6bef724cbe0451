//! How fragmented the cluster is, which resources are stranded, and how many more tasks fit. This
//! uses the same code that orders agents and plans capacity.
//!
//! The metrics are computed on request, from the collected figures and outside the node's thread.

use super::NodeMetrics;
use tepui_core::allocator::CLASSES_MAX;
use tepui_core::placement::{Amounts, Capacity, Free, Outlook, Shape};

/// Adds the metrics on placement, such as the fragmentation of free resources. Only the leader
/// reports them.
pub(super) fn collect(seen: &NodeMetrics, add: &mut impl FnMut(&str, f64)) {
    if !seen.elected {
        return;
    }
    let outlook = Outlook::of(&idle(seen), &seen.mix, CLASSES_MAX);
    let of_idle = |part: f64, idle: i64| if idle > 0 { part / idle as f64 } else { 0.0 };
    let fragments = outlook.fragment_milli();
    let idle = outlook.idle.gpu_milli;
    add("allocator/fragmentation/gpu_milli", fragments);
    add("allocator/fragmentation/gpu_milli_idle", idle as f64);
    add(
        "allocator/fragmentation/gpu_percent",
        of_idle(fragments, idle),
    );
    let all = named(&outlook.idle);
    let stranded = named(&outlook.stranded);
    for ((name, unit, idle), (_, _, stranded)) in all.into_iter().zip(stranded) {
        let at = format!("allocator/stranded/{name}");
        add(&at, stranded as f64 / unit);
        add(&format!("{at}_idle"), idle as f64 / unit);
        add(&format!("{at}_percent"), of_idle(stranded as f64, idle));
    }
    let mut full = 0;
    for room in &outlook.rooms {
        let at = format!("allocator/headroom/{}", path(&room.shape));
        add(&format!("{at}/fits"), room.fits as f64);
        add(&format!("{at}/tasks"), room.tasks as f64);
        full += u32::from(room.fits == 0);
    }
    add("allocator/headroom/shapes", outlook.rooms.len() as f64);
    add("allocator/headroom/shapes_full", f64::from(full));
    let least = outlook.rooms.iter().map(|room| room.fits).min();
    add("allocator/headroom/least_fits", least.unwrap_or(0) as f64);
}

/// The idle resources of each active agent: those that no task uses, whether they are offered or
/// not.
fn idle(seen: &NodeMetrics) -> Vec<Free> {
    let active = seen
        .agents
        .iter()
        .filter(|known| known.is_active && !known.agent.unlisted);
    let idle = active.map(|known| {
        let offered = known
            .offers
            .iter()
            .map(|offer| offer.resources.unallocated());
        // Offers of one agent are disjoint parts of it, so adding them never fails.
        let all = offered.fold(known.agent.free.clone(), |sum, offered| {
            sum.checked_add(&offered).unwrap_or(sum)
        });
        let lasting = all.filter(|item| !item.kind.revocable && !item.kind.shared);
        Free::all_of(&Capacity::of(&lasting))
    });
    idle.collect()
}

/// For each resource: its name, the divisor that converts its amount to the metric's unit, and its
/// amount.
fn named(amounts: &Amounts) -> [(&'static str, f64, i64); 5] {
    [
        ("cpus", 1e3, amounts.cpu_milli),
        ("disk", 1.0, amounts.disk_mib),
        ("gpus", 1e3, amounts.gpu_milli),
        ("mem", 1.0, amounts.memory_mib),
        ("ports", 1.0, amounts.ports),
    ]
}

/// Formats a task's resource requirements for use in a metric's name, e.g.
/// `cpus_0.5_mem_128_gpus_1`.
fn path(shape: &Shape) -> String {
    let amounts = [
        ("cpus", shape.cpu_milli as f64 / 1e3),
        ("mem", shape.memory_mib as f64),
        ("disk", shape.disk_mib as f64),
        ("ports", shape.ports as f64),
        ("gpus", f64::from(shape.gpus)),
    ];
    let there = amounts.iter().filter(|(_, amount)| *amount > 0.0);
    let parts: Vec<String> = there
        .map(|(name, amount)| format!("{name}_{amount}"))
        .collect();
    if parts.is_empty() {
        return String::from("nothing");
    }
    parts.join("_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shapes_are_parts_of_paths() {
        let path = |text: &str| path(&Shape::of(&text.parse().unwrap()));
        assert_eq!(path("mem:128;cpus:0.5;gpus:1"), "cpus_0.5_mem_128_gpus_1");
        assert_eq!(path("disk:1;ports:[3-4]"), "disk_1_ports_2");
        assert_eq!(path("licences:1"), "nothing");
    }
}
