//! The resource usage of a container, with the field names of Mesos' `/monitor/statistics`.

use super::directory::Directory;
use super::files::{number, numbers};
use super::group::Group;
use super::hierarchy::{Controller, Version};
use super::io::{self, BlockIoStatistics};
use super::limits::Limits;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::SystemTime;

/// The clock ticks per second in the kernel's statistics files. Linux fixes this value, regardless
/// of the kernel's internal tick rate.
const TICKS_PER_SEC: f64 = 100.0;

/// Declares the `Statistics` struct. Its JSON form omits the values that the host does not measure.
macro_rules! statistics {
    ($($name:ident: $kind:ty,)*) => {
        /// The resource usage of a container. The field names are those of Mesos'
        /// `ResourceStatistics`, and include the units. A field is `None` if the host does not
        /// measure it.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        #[expect(missing_docs, reason = "Mesos' names, with units")]
        pub struct Statistics {
            $(
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub $name: Option<$kind>,
            )*
        }
    };
}

statistics! {
    timestamp: f64,
    processes: u64,
    threads: u64,
    cpus_user_time_secs: f64,
    cpus_system_time_secs: f64,
    cpus_limit: f64,
    cpus_soft_limit: f64,
    cpus_nr_periods: u64,
    cpus_nr_throttled: u64,
    cpus_throttled_time_secs: f64,
    mem_total_bytes: u64,
    mem_total_memsw_bytes: u64,
    mem_kmem_usage_bytes: u64,
    mem_kmem_tcp_usage_bytes: u64,
    mem_limit_bytes: u64,
    mem_soft_limit_bytes: u64,
    mem_file_bytes: u64,
    mem_anon_bytes: u64,
    mem_cache_bytes: u64,
    mem_rss_bytes: u64,
    mem_mapped_file_bytes: u64,
    mem_swap_bytes: u64,
    mem_unevictable_bytes: u64,
    mem_low_pressure_counter: u64,
    mem_medium_pressure_counter: u64,
    mem_critical_pressure_counter: u64,
    blkio_statistics: BlockIoStatistics,
}

impl Group {
    /// Like [`Group::statistics`], but only the CPU time and the main figures of memory. It reads a
    /// third of the files, which matters to callers that measure all containers regularly.
    #[must_use]
    pub fn brief_statistics(&self, limits: &Limits) -> Statistics {
        let mut statistics = Statistics::of_limits(limits);
        for directory in &self.directories {
            statistics.add_cpu(directory);
            if directory.has(Controller::Memory) {
                statistics.add_brief_memory(directory);
            }
        }
        statistics
    }
}

impl Statistics {
    /// Creates statistics that contain only the current time and the limits. Without a memory
    /// limit, the host's total memory is reported as the limit.
    pub(super) fn of_limits(limits: &Limits) -> Statistics {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let host_memory = || {
            let host = rustix::system::sysinfo();
            host.totalram * u64::from(host.mem_unit)
        };
        Statistics {
            timestamp: now.ok().map(|now| now.as_secs_f64()),
            cpus_soft_limit: Some(limits.cpus),
            cpus_limit: limits.cpus_max,
            mem_soft_limit_bytes: Some(limits.memory_bytes),
            mem_limit_bytes: Some(limits.memory_max_bytes.unwrap_or_else(host_memory)),
            ..Statistics::default()
        }
    }

    /// Fills in all values that the controllers of `directory` measure.
    pub(super) fn add(&mut self, directory: &Directory) {
        self.add_cpu(directory);
        if directory.has(Controller::Pids) {
            self.threads = number(&directory.path.join("pids.current"));
        }
        if directory.has(Controller::Memory) {
            match directory.version {
                Version::One => self.add_memory_1(&directory.path),
                Version::Two => self.add_memory_2(&directory.path),
            }
        }
        if directory.has(Controller::Io) {
            self.blkio_statistics = Some(io::read(directory));
        }
    }

    fn add_cpu(&mut self, directory: &Directory) {
        if directory.version == Version::Two {
            self.add_cpu_time_2(&directory.path);
        } else if directory.has(Controller::CpuAccounting) {
            self.add_cpu_time_1(&directory.path);
        }
        if directory.version == Version::One && directory.has(Controller::Cpu) {
            self.add_throttling_1(&directory.path);
        }
    }

    fn add_brief_memory(&mut self, directory: &Directory) {
        let (total, anonymous) = match directory.version {
            Version::One => ("memory.usage_in_bytes", "total_rss"),
            Version::Two => ("memory.current", "anon"),
        };
        self.mem_total_bytes = number(&directory.path.join(total));
        let used = numbers(&directory.path.join("memory.stat"));
        self.mem_rss_bytes = used.get(anonymous).copied();
    }

    fn add_cpu_time_1(&mut self, path: &Path) {
        let used = numbers(&path.join("cpuacct.stat"));
        let seconds = |name| used.get(name).map(|ticks| *ticks as f64 / TICKS_PER_SEC);
        self.cpus_user_time_secs = seconds("user");
        self.cpus_system_time_secs = seconds("system");
    }

    fn add_throttling_1(&mut self, path: &Path) {
        let used = numbers(&path.join("cpu.stat"));
        self.cpus_nr_periods = used.get("nr_periods").copied();
        self.cpus_nr_throttled = used.get("nr_throttled").copied();
        let nanos = used.get("throttled_time");
        self.cpus_throttled_time_secs = nanos.map(|nanos| *nanos as f64 / 1e9);
    }

    fn add_cpu_time_2(&mut self, path: &Path) {
        let used = numbers(&path.join("cpu.stat"));
        let seconds = |name| used.get(name).map(|micros| *micros as f64 / 1e6);
        self.cpus_user_time_secs = seconds("user_usec");
        self.cpus_system_time_secs = seconds("system_usec");
        // The throttling counters exist only if the `cpu` controller is enabled in cgroup v2.
        if let Some(periods) = used.get("nr_periods") {
            self.cpus_nr_periods = Some(*periods);
            self.cpus_nr_throttled = used.get("nr_throttled").copied();
            self.cpus_throttled_time_secs = seconds("throttled_usec");
        }
    }

    fn add_memory_1(&mut self, path: &Path) {
        let file = |name| number(&path.join(name));
        self.mem_total_bytes = file("memory.usage_in_bytes");
        self.mem_total_memsw_bytes = file("memory.memsw.usage_in_bytes");
        self.mem_kmem_usage_bytes = file("memory.kmem.usage_in_bytes");
        self.mem_kmem_tcp_usage_bytes = file("memory.kmem.tcp.usage_in_bytes");
        let used = numbers(&path.join("memory.stat"));
        let part = |name| used.get(name).copied();
        self.set_memory_parts(part("total_rss"), part("total_cache"));
        self.mem_mapped_file_bytes = part("total_mapped_file");
        self.mem_swap_bytes = part("total_swap");
        self.mem_unevictable_bytes = part("total_unevictable");
    }

    fn add_memory_2(&mut self, path: &Path) {
        self.mem_total_bytes = number(&path.join("memory.current"));
        self.mem_swap_bytes = number(&path.join("memory.swap.current"));
        let used = numbers(&path.join("memory.stat"));
        let part = |name| used.get(name).copied();
        self.set_memory_parts(part("anon"), part("file"));
        self.mem_kmem_usage_bytes = part("kernel");
        self.mem_kmem_tcp_usage_bytes = part("sock");
        self.mem_mapped_file_bytes = part("file_mapped");
        self.mem_unevictable_bytes = part("unevictable");
    }

    /// Sets the anonymous memory (`programs`) and the page cache (`files`). Mesos reports each of
    /// them under both an old and a new name.
    fn set_memory_parts(&mut self, programs: Option<u64>, files: Option<u64>) {
        self.mem_rss_bytes = programs;
        self.mem_anon_bytes = programs;
        self.mem_cache_bytes = files;
        self.mem_file_bytes = files;
    }
}
