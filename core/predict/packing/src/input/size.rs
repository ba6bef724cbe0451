//! Parses and checks amounts that users write, with their units.

pub use tepui_core::resources::written::{mib_in, milli_in, parse_cpus, parse_mib, split_unit};

/// Whether the amount of memory was probably given in GiB instead of MiB: it is below 24 MiB for
/// each cpu. Real values lie between 24 MiB and 24 GiB for each cpu.
#[must_use]
pub fn is_doubtful(cpu_milli: i64, memory_mib: i64) -> bool {
    memory_mib > 0 && memory_mib.saturating_mul(1000) < cpu_milli.saturating_mul(24)
}

#[test]
fn memory_in_gib_is_doubted() {
    assert!(is_doubtful(2_000, 8) && !is_doubtful(100, 16));
}
