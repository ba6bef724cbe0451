//! Measures the resource usage of containers, from their cgroups or else from their processes.

mod disk;
mod docker;

pub use disk::VolumeStatus;
pub(super) use disk::bytes as size_of_disk;

use super::launch::Containers;
use super::nested::Name;
use super::share::Share;
use super::usage::{self, Usage};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::SystemTime;
use tepui_core::ids::ContainerId;
use tepui_docker::Running;
use tepui_isolation::cgroup::{Group, Limits, Statistics};
use tepui_isolation::network::Traffic;
use tepui_mesos::{json, v1};

/// The resource statistics of a container that can be read immediately. The fields are named as in
/// Mesos' `ResourceStatistics`.
#[derive(Debug, Default, Serialize)]
struct Measured {
    #[serde(flatten)]
    own: Statistics,
    /// The container's network traffic; `None` if the container uses the host's network.
    #[serde(flatten)]
    traffic: Option<Traffic>,
}

/// How much to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Only the CPU time, and the total and the anonymous memory.
    Brief,
    /// The same, and the disks.
    Usage,
    /// All statistics, including disks and network traffic.
    Full,
}

/// The information that is needed to measure the resource usage of one container.
struct Subject {
    /// The host-wide ID that names the container's files in the run directory.
    id: String,
    /// The container's resources, if it has its own limits.
    share: Option<Share>,
    group: Option<Group>,
    /// The first processes of the container and of the containers nested in it.
    roots: Vec<u32>,
    /// The container's network namespace, if it has its own.
    network: Option<PathBuf>,
    /// The container's sandbox. `None` for nested containers, whose sandboxes count towards their
    /// parent.
    sandbox: Option<PathBuf>,
    /// The directories with what the container and its nested containers have written to their root
    /// file systems.
    written: Vec<PathBuf>,
    docker: Option<Running>,
}

impl Containers {
    /// The resource usage of each of these containers. Exited containers are omitted. Blocks.
    #[must_use]
    pub fn statistics(&self, names: &[Name]) -> BTreeMap<Name, v1::ResourceStatistics> {
        self.statistics_in(Detail::Full, names)
    }

    /// Like [`Containers::statistics`], in the given detail.
    #[must_use]
    pub fn statistics_in(
        &self,
        detail: Detail,
        names: &[Name],
    ) -> BTreeMap<Name, v1::ResourceStatistics> {
        let mut subjects: BTreeMap<&Name, Subject> = names
            .iter()
            .filter_map(|name| {
                let executor = match &name[..] {
                    [id] if detail == Detail::Brief => self.processes_to_measure(id),
                    [id] => self.executor_to_measure(id),
                    _ => None,
                };
                Some((name, executor.or_else(|| self.nested_to_measure(name))?))
            })
            .collect();
        docker::find_groups(subjects.values_mut());
        let by_engine = docker::ask_engine(&subjects);
        let without_group = subjects.values().filter(|subject| subject.group.is_none());
        let roots: Vec<u32> = without_group
            .flat_map(|subject| subject.roots.iter().copied())
            .collect();
        // The host's processes are listed once, however many containers there are.
        let usages = usage::of_trees(&roots);
        let directories = subjects
            .values()
            .flat_map(|subject| self.directories_of(subject));
        let sizes = self.disk_usage().of(&directories.collect::<Vec<_>>());
        let measured = subjects.into_iter().filter_map(|(name, subject)| {
            let mut statistics = match by_engine.get(name) {
                Some(statistics) => statistics.clone(),
                None => self.measure(detail, &subject, &usages)?,
            };
            self.add_disk(&subject, &sizes, &mut statistics);
            Some((name.clone(), statistics))
        });
        measured.collect()
    }

    /// Looks up what is needed to measure the resource usage of the container `id`, which belongs
    /// to an executor or a command task. Returns `None` if there is no such container.
    fn executor_to_measure(&self, id: &str) -> Option<Subject> {
        let subject = self.processes_to_measure(id)?;
        let sandbox = self.table().sandbox(&ContainerId::new(id).ok()?);
        Some(Subject {
            network: self.network_of(id),
            sandbox,
            written: self.written_in(id),
            ..subject
        })
    }

    /// Like [`Containers::executor_to_measure`], without the container's disks and network.
    fn processes_to_measure(&self, id: &str) -> Option<Subject> {
        let container_id = ContainerId::new(id).ok()?;
        let table = self.table();
        let share = table.granted(&container_id)?;
        let own = table.tree(&container_id).map(|tree| tree.root);
        Some(Subject {
            id: id.to_owned(),
            share: Some(share),
            group: table.group(&container_id),
            roots: own
                .into_iter()
                .chain(self.nested().roots_in(&[id.to_owned()]))
                .collect(),
            network: None,
            sandbox: None,
            written: Vec::new(),
            docker: self.running_in_docker(id),
        })
    }

    /// Collects what is needed to measure the resource usage of a nested or standalone container.
    /// `None` if that container is not running.
    fn nested_to_measure(&self, name: &[String]) -> Option<Subject> {
        let entry = self.nested().living(name)?;
        Some(Subject {
            network: self.network_of(&entry.id),
            id: entry.id,
            share: entry.share,
            group: entry.tree.group,
            roots: self.nested().roots_in(name),
            sandbox: None,
            written: Vec::new(),
            docker: None,
        })
    }

    /// The directories with what an executor's container, and those nested in it, have written
    /// outside of their sandboxes.
    fn written_in(&self, id: &str) -> Vec<PathBuf> {
        let nested = self.nested().ids_in(&[id.to_owned()]);
        let ids = nested.into_iter().chain([id.to_owned()]);
        let own = ids.flat_map(|id| self.settings().roots.written(&id));
        let running = self.running_in_docker(id);
        let in_engine = running.iter().flat_map(Running::written).cloned();
        own.chain(in_engine).collect()
    }

    fn measure(
        &self,
        detail: Detail,
        subject: &Subject,
        usages: &BTreeMap<u32, Usage>,
    ) -> Option<v1::ResourceStatistics> {
        let share = subject.share.clone().unwrap_or_default();
        let limits = self.settings().isolation.limits(&share);
        let mut own = match &subject.group {
            Some(group) if detail != Detail::Full => group.brief_statistics(&limits),
            Some(group) => group.statistics(&limits),
            None => of_processes(
                &limits,
                subject.roots.iter().filter_map(|root| usages.get(root)),
            ),
        };
        if subject.share.is_none() {
            own.cpus_limit = None;
            own.cpus_soft_limit = None;
            own.mem_limit_bytes = None;
            own.mem_soft_limit_bytes = None;
        }
        if detail != Detail::Full {
            return to_message(&Measured { own, traffic: None });
        }
        if let Some([low, medium, critical]) = self.pressures().counts(&subject.id) {
            own.mem_low_pressure_counter = Some(low);
            own.mem_medium_pressure_counter = Some(medium);
            own.mem_critical_pressure_counter = Some(critical);
        }
        let traffic = subject.network.as_deref().and_then(Traffic::of_namespace);
        to_message(&Measured { own, traffic })
    }
}

/// What a container without a cgroup uses: the sum over its processes.
fn of_processes<'a>(limits: &Limits, trees: impl Iterator<Item = &'a Usage>) -> Statistics {
    let sum = trees.fold(Usage::default(), |sum, tree| Usage {
        user_secs: sum.user_secs + tree.user_secs,
        system_secs: sum.system_secs + tree.system_secs,
        rss_bytes: sum.rss_bytes + tree.rss_bytes,
        processes: sum.processes + tree.processes,
    });
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    Statistics {
        timestamp: now.ok().map(|now| now.as_secs_f64()),
        cpus_soft_limit: Some(limits.cpus),
        mem_soft_limit_bytes: Some(limits.memory_bytes),
        mem_limit_bytes: Some(limits.memory_bytes),
        cpus_user_time_secs: Some(sum.user_secs),
        cpus_system_time_secs: Some(sum.system_secs),
        mem_rss_bytes: Some(sum.rss_bytes),
        processes: Some(sum.processes.into()),
        ..Statistics::default()
    }
}

/// Converts the statistics to the API's message, which has the same field names.
fn to_message(measured: &Measured) -> Option<v1::ResourceStatistics> {
    json::decode(&serde_json::to_vec(measured).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_has_a_field_for_everything_that_is_measured() {
        let traffic = Some(Traffic::default());
        let limits = Limits::new(0.5, 64 << 20);
        let own = of_processes(&limits, [Usage::default(), Usage::default()].iter());
        let measured = Measured { own, traffic };
        let message = to_message(&measured).unwrap();
        let text = String::from_utf8(json::encode(&message)).unwrap();
        let fields = serde_json::to_value(&measured).unwrap();
        for name in fields.as_object().unwrap().keys() {
            assert!(text.contains(&format!("\"{name}\"")), "{name}: {text}");
        }
    }
}
