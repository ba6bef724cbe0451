//! Allocates GPUs to containers. A GPU belongs to one container until that container has exited.

mod driver;

pub(super) use driver::add_driver;

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tepui_isolation::cgroup::Device;

/// The path of a GPU's device file, without its number.
const PREFIX: &str = "/dev/nvidia";

/// The devices that every program needs in order to use a GPU.
const SHARED: [&str; 3] = ["/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"];

/// The GPUs of a host.
#[derive(Debug, Default)]
pub struct Gpus {
    numbers: BTreeSet<u32>,
    /// Stores which container has which GPUs, for an agent that is restarted.
    file: PathBuf,
    allocated: Mutex<Allocated>,
}

/// The numbers of the GPUs of each container, by the container's id.
pub(super) type Allocated = BTreeMap<String, BTreeSet<u32>>;

impl Gpus {
    /// Manages the GPUs with these numbers, and restores their allocation from `file`.
    #[must_use]
    pub fn open(numbers: &[u32], file: PathBuf) -> Gpus {
        let stored = super::record::read(&file).unwrap_or_else(|error| {
            tracing::error!("{error}: new tasks may get the GPUs of tasks that still run");
            None
        });
        Gpus {
            numbers: numbers.iter().copied().collect(),
            file,
            allocated: Mutex::new(stored.unwrap_or_default()),
        }
    }

    /// Allocates `count` GPUs to a container. The container keeps its current GPUs until it needs
    /// none, because the agent cannot tell which ones its tasks are using.
    ///
    /// # Errors
    /// If too few GPUs are free, or the allocation cannot be stored.
    pub(super) fn allocate(&self, id: &str, count: usize) -> Result<(), String> {
        let mut allocated = self.allocated.lock();
        let mut own = allocated.get(id).cloned().unwrap_or_default();
        let has_enough = own.len() >= count && (count > 0 || own.is_empty());
        if self.numbers.is_empty() || has_enough {
            return Ok(());
        }
        let taken: BTreeSet<u32> = allocated.values().flatten().copied().collect();
        let free = self.numbers.difference(&taken);
        match count {
            0 => own.clear(),
            _ => own.extend(free.take(count - own.len())),
        }
        if own.len() < count {
            return Err(format!(
                "gpus: {count} are needed, and {} are free",
                own.len()
            ));
        }
        allocated.insert(id.to_owned(), own);
        self.store(&allocated)
            .map_err(|error| format!("cannot store which GPUs are in use: {error}"))
    }

    /// Releases the GPUs of containers for which `runs` is false.
    pub(super) fn release(&self, runs: impl Fn(&str) -> bool) {
        let mut allocated = self.allocated.lock();
        let before = allocated.len();
        allocated.retain(|id, _| runs(id));
        if allocated.len() < before
            && let Err(error) = self.store(&allocated)
        {
            tracing::warn!("cannot store which GPUs are in use: {error}");
        }
    }

    /// The containers that have GPUs.
    pub(super) fn holders(&self) -> Vec<String> {
        let allocated = self.allocated.lock();
        let holders = allocated.iter().filter(|(_, own)| !own.is_empty());
        holders.map(|(id, _)| id.clone()).collect()
    }

    /// How many GPUs a container has.
    pub(super) fn count(&self, id: &str) -> usize {
        self.allocated.lock().get(id).map_or(0, BTreeSet::len)
    }

    /// Whether the container `id` has fewer than `count` GPUs. Always false on a host without GPUs.
    pub(super) fn lacks(&self, id: &str, count: usize) -> bool {
        !self.numbers.is_empty() && self.count(id) < count
    }

    fn store(&self, allocated: &Allocated) -> io::Result<()> {
        let new = self.file.with_extension("new");
        fs::write(&new, serde_json::to_vec(allocated)?)?;
        fs::rename(&new, &self.file)
    }

    /// The device files of a container's GPUs, with those that all GPUs need.
    pub(super) fn files(&self, id: &str) -> Vec<PathBuf> {
        let allocated = self.allocated.lock();
        let own = allocated
            .get(id)
            .filter(|own| !own.is_empty())
            .into_iter()
            .flatten();
        let mut files: Vec<PathBuf> = own.map(|number| file_of(*number)).collect();
        if !files.is_empty() {
            let shared = SHARED.iter().map(PathBuf::from);
            files.extend(shared.filter(|path| path.exists()));
        }
        files
    }

    /// The devices of [`Gpus::files`].
    pub(super) fn devices(&self, id: &str) -> Vec<Device> {
        let files = self.files(id);
        files
            .iter()
            .filter_map(|path| Device::at(path).ok())
            .collect()
    }
}

fn file_of(number: u32) -> PathBuf {
    PathBuf::from(format!("{PREFIX}{number}"))
}

/// The numbers of this host's GPUs.
#[must_use]
pub fn find() -> Vec<u32> {
    driver::make_devices();
    numbers()
}

fn numbers() -> Vec<u32> {
    let files = fs::read_dir("/dev").into_iter().flatten().flatten();
    let mut found: Vec<u32> = files
        .filter_map(|file| {
            let path = file.path();
            path.to_str()?.strip_prefix(PREFIX)?.parse().ok()
        })
        .collect();
    found.sort_unstable();
    found
}

/// Reads a number from `--nvidia_gpu_devices`.
///
/// # Errors
/// When the host has no such GPU.
pub(crate) fn parse(text: &str) -> Result<u32, String> {
    driver::make_devices();
    let number = text
        .trim()
        .parse()
        .map_err(|_| String::from("expected numbers, for example 0,1"))?;
    Device::at(Path::new(&file_of(number)))
        .map(|_| number)
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gpu_belongs_to_one_container() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("gpus");
        let gpus = Gpus::open(&[0, 1, 2], file.clone());
        gpus.allocate("a", 2).unwrap();
        gpus.allocate("b", 1).unwrap();
        let error = gpus.allocate("c", 1).unwrap_err();
        assert_eq!(error, "gpus: 1 are needed, and 0 are free");
        // The allocation survives a restart of the agent.
        let gpus = Gpus::open(&[0, 1, 2], file);
        assert_eq!(gpus.files("b"), [Path::new("/dev/nvidia2")]);
        gpus.release(|id| id != "a");
        gpus.allocate("b", 2).unwrap();
        assert_eq!(gpus.allocated.lock()["b"], BTreeSet::from([0, 2]));
        gpus.allocate("b", 1).unwrap();
        assert_eq!(gpus.count("b"), 2);
        assert_eq!(gpus.holders(), ["b"]);
        gpus.allocate("b", 0).unwrap();
        assert!(gpus.holders().is_empty());
        assert!(gpus.files("b").is_empty());
    }
}
