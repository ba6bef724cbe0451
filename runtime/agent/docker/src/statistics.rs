//! The resource usage of a container, with Mesos' field names.

use crate::error::Error;
use crate::running::Running;
use bollard::models::{ContainerMemoryStats, ContainerStatsResponse};
use bollard::query_parameters::StatsOptions;
use futures_util::StreamExt;
use std::time::SystemTime;
use tepui_mesos::v1::ResourceStatistics;

const NANOS_PER_SEC: f64 = 1e9;

impl Running {
    /// Measures the container's resource usage. Values that the host does not measure are `None`,
    /// and so are all limits except the memory limit. This takes up to a second, which is the
    /// engine's sampling interval, so measure several containers concurrently.
    ///
    /// # Errors
    /// If the engine does not respond, or the container has exited.
    pub async fn statistics(&self) -> Result<ResourceStatistics, Error> {
        let action = "measure a container";
        let options = StatsOptions {
            stream: false,
            // Without `one_shot`, the engine would wait for a second sample.
            one_shot: true,
        };
        let measured = self.engine.call(action, async |client| {
            let mut answers = client.stats(&self.state.name, Some(options));
            answers.next().await.transpose()
        });
        let measured = measured.await?.unwrap_or_default();
        // Return an error if the container has exited. The engine reports only zeros for such a
        // container.
        if measured
            .cpu_stats
            .as_ref()
            .is_none_or(|cpu| cpu.online_cpus.is_none())
        {
            return Err(Error::unavailable(action, "it has ended"));
        }
        let mut statistics = convert(&measured);
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        statistics.timestamp = now.ok().map(|now| now.as_secs_f64());
        statistics.mem_limit_bytes = self.state.memory_max_bytes;
        Ok(statistics)
    }
}

fn convert(measured: &ContainerStatsResponse) -> ResourceStatistics {
    let cpu = measured.cpu_stats.clone().unwrap_or_default();
    let used = cpu.cpu_usage.unwrap_or_default();
    let throttled = cpu.throttling_data.unwrap_or_default();
    let seconds = |nanos: Option<u64>| nanos.map(|nanos| nanos as f64 / NANOS_PER_SEC);
    let count = |count: Option<u64>| count.and_then(|count| u32::try_from(count).ok());
    let threads = measured.pids_stats.as_ref().and_then(|pids| pids.current);
    let mut statistics = ResourceStatistics {
        threads: count(threads),
        cpus_user_time_secs: seconds(used.usage_in_usermode),
        cpus_system_time_secs: seconds(used.usage_in_kernelmode),
        cpus_nr_periods: count(throttled.periods),
        cpus_nr_throttled: count(throttled.throttled_periods),
        cpus_throttled_time_secs: seconds(throttled.throttled_time),
        ..ResourceStatistics::default()
    };
    if let Some(memory) = &measured.memory_stats {
        add_memory(memory, &mut statistics);
    }
    let networks = measured.networks.iter().flatten();
    for (_, network) in networks {
        for (total, part) in [
            (&mut statistics.net_rx_packets, network.rx_packets),
            (&mut statistics.net_rx_bytes, network.rx_bytes),
            (&mut statistics.net_rx_errors, network.rx_errors),
            (&mut statistics.net_rx_dropped, network.rx_dropped),
            (&mut statistics.net_tx_packets, network.tx_packets),
            (&mut statistics.net_tx_bytes, network.tx_bytes),
            (&mut statistics.net_tx_errors, network.tx_errors),
            (&mut statistics.net_tx_dropped, network.tx_dropped),
        ] {
            *total = Some(total.unwrap_or(0) + part.unwrap_or(0));
        }
    }
    statistics
}

fn add_memory(memory: &ContainerMemoryStats, statistics: &mut ResourceStatistics) {
    // Each counter is looked up under two names: its name in cgroup v1, and in cgroup v2.
    let part = |names: [&str; 2]| {
        let parts = memory.stats.as_ref()?;
        names.iter().find_map(|name| parts.get(*name)).copied()
    };
    let programs = part(["total_rss", "anon"]);
    let files = part(["total_cache", "file"]);
    statistics.mem_total_bytes = memory.usage;
    statistics.mem_rss_bytes = programs;
    statistics.mem_anon_bytes = programs;
    statistics.mem_cache_bytes = files;
    statistics.mem_file_bytes = files;
    statistics.mem_mapped_file_bytes = part(["total_mapped_file", "file_mapped"]);
    statistics.mem_unevictable_bytes = part(["total_unevictable", "unevictable"]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_control_groups_are_read() {
        let measured = |stats: &str| {
            let text = format!(
                r#"{{"cpu_stats": {{"cpu_usage": {{"usage_in_usermode": 1500000000}}}},
                "memory_stats": {{"usage": 9, "stats": {stats}}},
                "networks": {{"eth0": {{"rx_bytes": 1}}, "eth1": {{"rx_bytes": 2}}}}}}"#
            );
            convert(&serde_json::from_str(&text).unwrap())
        };
        for stats in [
            r#"{"total_rss": 4, "total_cache": 5}"#,
            r#"{"anon": 4, "file": 5}"#,
        ] {
            let statistics = measured(stats);
            assert_eq!(statistics.cpus_user_time_secs, Some(1.5));
            assert_eq!(
                (statistics.mem_rss_bytes, statistics.mem_file_bytes),
                (Some(4), Some(5))
            );
            assert_eq!(statistics.net_rx_bytes, Some(3));
        }
    }
}
