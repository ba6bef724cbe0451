//! The metrics that masters and agents have in common.

use super::reply::{Parameters, json};
use axum::response::Response;
use std::fs;
use tepui_core::resources::{Resources, Value};

/// The total of one scalar resource, counting either only revocable or only non-revocable amounts.
#[must_use]
pub fn amount(resources: &Resources, name: &str, revocable: bool) -> f64 {
    let of_name = resources.iter().filter(|i| i.name() == name);
    let amounts = of_name.filter(|i| i.kind.revocable == revocable);
    amounts
        .map(|item| match &item.value {
            Value::Scalar(scalar) => scalar.to_f64(),
            Value::Ranges(_) | Value::Set(_) => 0.0,
        })
        .sum()
}

/// Reports the host's CPU count, load averages and memory as `system/` metrics, by calling `add`
/// for each.
pub fn of_host(add: &mut impl FnMut(&str, f64)) {
    let host = Host::read();
    add("system/cpus_total", host.cpus as f64);
    for (name, load) in ["1min", "5min", "15min"].iter().zip(host.loads) {
        add(&format!("system/load_{name}"), load);
    }
    add("system/mem_total_bytes", host.memory_bytes as f64);
    add("system/mem_free_bytes", host.free_bytes as f64);
}

struct Host {
    cpus: usize,
    loads: [f64; 3],
    memory_bytes: u64,
    free_bytes: u64,
}

impl Host {
    fn read() -> Host {
        let loads = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let mut loads = loads.split(' ').map(|load| load.parse().unwrap_or(0.0));
        let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let bytes = |name: &str| {
            let line = memory.lines().find_map(|line| line.strip_prefix(name));
            let kib = line.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse().ok());
            kib.unwrap_or(0_u64) * 1024
        };
        Host {
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            loads: std::array::from_fn(|_| loads.next().unwrap_or(0.0)),
            memory_bytes: bytes("MemTotal:"),
            free_bytes: bytes("MemFree:"),
        }
    }
}

/// Handles `/system/stats.json`.
pub async fn system_page(asked: Parameters) -> Response {
    let host = Host::read();
    let page = serde_json::json!({
        "avg_load_1min": host.loads[0],
        "avg_load_5min": host.loads[1],
        "avg_load_15min": host.loads[2],
        "cpus_total": host.cpus,
        "mem_free_bytes": host.free_bytes,
        "mem_total_bytes": host.memory_bytes,
    });
    json(&page, asked.jsonp())
}
