//! Identifies the executor behind a connection by querying the kernel. Some executors send no
//! token, and those started before the cluster was secured have none.

use super::launch::Containers;
use super::pid_file::PidFile;
use super::proc_fs::Process;
use super::tree::{Marks, ProcessSnapshot, Tree};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use tepui_core::ids::ContainerId;
use tepui_isolation::cgroup::Group;
use tepui_isolation::network::within;
use tepui_process::net::client_socket::{ClientSocket, client_socket};

/// The maximum number of a process's open files that are examined to find out whether it owns a
/// socket.
const FILES_MAX: usize = 4_096;

impl Containers {
    /// The processes of a container, even if its launch has not returned yet.
    pub(super) fn found_tree(&self, id: &ContainerId) -> Option<Tree> {
        self.tree(id).or_else(|| {
            let file = PidFile::read(&self.settings().run_dir.pid_file(id.as_str()));
            Some(file.ok()??.tree(id.as_str()))
        })
    }

    /// The containers of custom executors. All other executors run inside the agent.
    fn custom_executors(&self) -> Vec<ContainerId> {
        let history = self.settings().history.lock();
        let all = history
            .frameworks
            .values()
            .flat_map(|framework| framework.executors.values());
        let custom = all.filter(|executor| executor.is_custom());
        custom.map(|found| found.container_id.clone()).collect()
    }

    /// The executor that owns this socket in the host's network namespace. Blocks.
    #[must_use]
    pub fn executor_with(&self, socket: ClientSocket) -> Option<ContainerId> {
        let mut undecided = Vec::new();
        for id in self.custom_executors() {
            let Some(tree) = self.found_tree(&id) else {
                continue;
            };
            match socket
                .cgroup_id
                .zip(tree.group.as_ref().and_then(Group::id))
            {
                Some((found, own)) if found == own => return Some(id),
                Some(_) => {}
                None => undecided.push((id, tree)),
            }
        }
        let name = PathBuf::from(format!("socket:[{}]", socket.inode));
        let has_socket = |pid: u32| {
            let mut files = fs::read_dir(format!("/proc/{pid}/fd"))
                .into_iter()
                .flatten()
                .flatten()
                .take(FILES_MAX);
            files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target == name))
        };
        let mut marks = Marks::default();
        let mut snapshot = None;
        if undecided.iter().any(|(_, tree)| tree.group.is_none()) {
            snapshot = Some(ProcessSnapshot::new(Process::all().ok()?, &[], &mut marks));
        }
        let found = undecided.into_iter().find(|(_, tree)| {
            if let Some(group) = &tree.group {
                let pids = group.processes().into_iter();
                return pids.map(i32::cast_unsigned).any(has_socket);
            }
            // Do not trust the container's environment marker, which any process can set. The
            // snapshot is built without orphan adopters, so `members` ignores markers and returns
            // only the container's session and its descendants.
            let mut members = snapshot.iter_mut().flat_map(|all| all.members(tree));
            members.any(|process| has_socket(process.pid))
        });
        found.map(|(id, _)| id)
    }

    /// The executor that has opened a connection in its own network namespace. Blocks.
    #[must_use]
    pub fn executor_at(&self, from: SocketAddr, to: SocketAddr) -> Option<ContainerId> {
        self.custom_executors().into_iter().find(|id| {
            let Ok(Some(attached)) = self.settings().networks.recover(id.as_str()) else {
                return false;
            };
            let mut addresses = attached.interfaces.iter().flat_map(|own| &own.addresses);
            // The address alone proves nothing: another container on the same network can spoof it.
            let ask = || within(&attached.namespace, || client_socket(from, to));
            addresses.any(|own| *own == from.ip().to_canonical())
                && matches!(ask(), Ok(Ok(Some(_))))
        })
    }
}
