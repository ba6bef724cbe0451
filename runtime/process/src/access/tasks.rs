//! Finds out whether a socket on this host belongs to a task.
//!
//! The kernel does not report a socket's process, so this searches `/proc`. The search is short
//! because of its order: a client has usually connected before, or has only just started.

use crate::net::client_socket::ClientSocket;
use nix::unistd::geteuid;
use rustix::fs::readlinkat_raw;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::sync::LazyLock;
use tokio::sync::Mutex;

/// The start of a variable in the environment of each container's supervisor, and of the first
/// process of a task in Docker Engine. All other processes of the task descend from that one, so
/// it does not matter whether they keep their own environment.
const MARK: &[u8] = b"MESOS_SANDBOX=";

/// How many clients are remembered.
const CLIENTS_MAX: usize = 16;

/// How many descriptors on each side of a client's previous socket are tried first.
const NEIGHBOURS: u32 = 4;

/// The processes among this many of the latest pids are searched before the remembered clients,
/// which may have thousands of descriptors.
const YOUNG_PIDS: u32 = 64;

/// The maximum number of ancestors to follow.
const DEPTH_MAX: usize = 1_000;

/// The clients that have connected last, starting with the latest. Only one search runs at a time.
static CLIENTS: Mutex<VecDeque<Client>> = Mutex::const_new(VecDeque::new());

/// The marks of this process, which may be part of a task itself.
static OWN_MARKS: LazyLock<BTreeSet<Vec<u8>>> = LazyLock::new(|| marks(std::process::id()));

/// A process that has connected.
struct Client {
    pid: u32,
    /// Its `/proc/PID/fd`, which never refers to a later process with the same pid.
    descriptors: File,
    /// The descriptor of its latest socket.
    latest: u32,
    /// The descriptors of all its sockets at the last search, by inode. So one search is enough
    /// for a burst of connections.
    sockets: BTreeMap<u32, u32>,
    is_task: bool,
}

/// Whether the process that holds `socket` is part of a task. `None` if no visible process holds
/// the socket.
pub(super) async fn is_of_task(socket: ClientSocket) -> Option<bool> {
    let own = geteuid();
    // Only root can see the descriptors of other users.
    if !own.is_root() && own.as_raw() != socket.uid {
        return None;
    }
    let inode = socket.inode;
    let mut clients = CLIENTS.lock().await;
    // Most clients have one connection at a time, and reuse its descriptor. That takes one
    // system call, which is not worth another thread.
    if let Some(last) = clients.front()
        && socket_at(&last.descriptors, last.latest) == Some(inode)
    {
        return Some(last.is_task);
    }
    let searching = tepui_spawn::spawn_blocking(move || {
        let client = take_known(&mut clients, inode).or_else(|| search(&clients, inode))?;
        let is_task = client.is_task;
        clients.retain(|other| other.pid != client.pid);
        clients.truncate(CLIENTS_MAX - 1);
        clients.push_front(client);
        Some(is_task)
    });
    // A search that has failed admits no caller.
    searching.await.unwrap_or(Some(true))
}

/// Removes the client that had the socket at the last search, or has it next to its previous one.
fn take_known(clients: &mut VecDeque<Client>, inode: u32) -> Option<Client> {
    let (index, latest) = clients.iter().enumerate().find_map(|(index, client)| {
        let near = client.latest.saturating_sub(NEIGHBOURS)..=client.latest + NEIGHBOURS;
        let mut likely = client.sockets.get(&inode).copied().into_iter().chain(near);
        let found = likely.find(|number| socket_at(&client.descriptors, *number) == Some(inode))?;
        Some((index, found))
    })?;
    let client = clients.remove(index)?;
    Some(Client { latest, ..client })
}

/// Searches all processes, from the youngest to the oldest.
fn search(clients: &VecDeque<Client>, inode: u32) -> Option<Client> {
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let newest = load.split_whitespace().next_back();
    let newest: u32 = newest.and_then(|pid| pid.parse().ok()).unwrap_or(u32::MAX);
    let mut pids = numbers_in("/proc");
    pids.sort_by_cached_key(|pid| {
        // Pids wrap around, so those above the newest one are the oldest.
        let age = newest.wrapping_sub(*pid);
        if clients.iter().any(|client| client.pid == *pid) {
            age.min(YOUNG_PIDS)
        } else {
            age
        }
    });
    pids.into_iter().find_map(|pid| {
        let path = format!("/proc/{pid}/fd");
        let descriptors = File::open(&path).ok()?;
        let entry = |number| Some((socket_at(&descriptors, number)?, number));
        let sockets = BTreeMap::from_iter(numbers_in(&path).into_iter().filter_map(entry));
        let latest = *sockets.get(&inode)?;
        let is_task = !marks(pid).is_subset(&OWN_MARKS);
        // A process that has exited in the meantime shows no marks.
        (socket_at(&descriptors, latest) == Some(inode)).then_some(Client {
            pid,
            descriptors,
            latest,
            sockets,
            is_task,
        })
    })
}

/// The inode of the socket that has this descriptor.
fn socket_at(descriptors: &File, number: u32) -> Option<u32> {
    let mut target = [0_u8; 32];
    let length = readlinkat_raw(descriptors, number.to_string(), &mut target).ok()?;
    let target = str::from_utf8(&target[..length]).ok()?;
    target.strip_circumfix("socket:[", "]")?.parse().ok()
}

/// The entries of a directory whose names are numbers.
fn numbers_in(directory: &str) -> Vec<u32> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    numbers.collect()
}

/// The variables that start with [`MARK`] in the environments of a process and of its ancestors.
fn marks(pid: u32) -> BTreeSet<Vec<u8>> {
    let mut found = BTreeSet::new();
    for pid in std::iter::successors(Some(pid), |pid| parent(*pid)).take(DEPTH_MAX) {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        let mut variables = environment.split(|byte| *byte == 0);
        let mark = variables.find(|variable| variable.starts_with(MARK));
        found.extend(mark.map(<[u8]>::to_vec));
    }
    found
}

fn parent(pid: u32) -> Option<u32> {
    let line = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The program's name may contain any bytes. The state and the parent follow it.
    let after_name = line.rsplit(|byte| *byte == b')').next()?;
    let mut fields = str::from_utf8(after_name).ok()?.split_whitespace();
    fields.nth(1)?.parse().ok()
}
