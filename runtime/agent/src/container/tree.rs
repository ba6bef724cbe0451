//! Finds and kills all processes of a container, even those that try to hide.
//!
//! If a container has a cgroup, its processes are the members of that cgroup. Otherwise they are
//! the session of its first process, all their descendants, and orphans with the container's marker
//! in their environment: a daemon that forks twice and starts a new session loses its parents, but
//! not its marker. A process that also clears its environment can only be found through a cgroup.

use super::proc_fs::Process;
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;
use tepui_isolation::cgroup::Group;
use tepui_isolation::launch::first_process;
use tepui_isolation::spec;

/// How many times to scan for a container's processes and kill them before giving up. A limit is
/// needed because a fork bomb may create processes faster than they are killed.
const ROUNDS_MAX: usize = 400;

/// The pause between two scans for processes to kill, so that those already killed have time to
/// exit.
const ROUND_PAUSE: Duration = Duration::from_millis(2);

/// The processes that may adopt orphans. The kernel gives an orphan to its nearest ancestor that is
/// a subreaper: `me`, one of its own ancestors, or process 1.
#[must_use]
pub fn adopters(me: u32) -> Vec<u32> {
    /// The maximum number of ancestors to follow. No real process has this many.
    const DEPTH_MAX: usize = 1_000;
    let mut found = vec![1];
    let mut next = me;
    while next > 1 && found.len() < DEPTH_MAX {
        found.push(next);
        next = Process::read(next).map_or(0, |process| process.parent);
    }
    found
}

/// The data by which the agent tells a container's processes apart from all other processes on the
/// host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    /// The pid of the container's supervisor, which is also the id of its session. 0 if the
    /// supervisor exited before the agent could observe it.
    pub root: u32,
    /// The start time of the supervisor, in clock ticks since the host's boot.
    pub root_start_ticks: u64,
    /// `NAME=value` in the environment of all processes of the container, by which they are found.
    pub marker: String,
    /// The container's cgroup, if it has one.
    pub group: Option<Group>,
}

impl Tree {
    /// Kills all processes of the container and returns when only zombies are left. Blocks for a
    /// few ms. `adopters` are the processes that may adopt orphans.
    ///
    /// # Errors
    /// The error explains how many processes could not be killed.
    pub(crate) fn kill(&self, adopters: &[u32]) -> Result<(), String> {
        let mut left = 0;
        for round in 0..ROUNDS_MAX {
            left = match self.kill_group() {
                Some(left) => left,
                None => {
                    let all =
                        Process::all().map_err(|error| format!("cannot read /proc: {error}"))?;
                    ProcessSnapshot::new(all, adopters, &mut Marks::default()).kill(self)
                }
            };
            if left == 0 {
                return Ok(());
            }
            if round > 0 {
                thread::sleep(ROUND_PAUSE);
            }
        }
        Err(format!("{left} processes could not be killed"))
    }

    /// Kills the processes in the container's cgroup. Returns 0 if there were none, and `None` if
    /// there is no group.
    #[must_use]
    pub fn kill_group(&self) -> Option<usize> {
        let group = self.group.as_ref().filter(|group| group.exists())?;
        // Kill the first process separately, because it may not have entered the cgroup yet.
        let root = Process::read(self.root)
            .filter(|now| now.start_ticks == self.root_start_ticks && !now.zombie);
        let killed = root.is_some_and(|root| root.signal(Signal::KILL));
        let populated = group.is_populated();
        if populated && let Err(error) = group.kill() {
            tracing::warn!("{error}");
        }
        Some(usize::from(killed) + usize::from(populated))
    }

    /// Signals the container's program, through its supervisor. Do not use this for SIGKILL.
    pub fn signal(&self, signal: Signal) {
        let root = Process::read(self.root).filter(|now| now.start_ticks == self.root_start_ticks);
        // Ignore a failure to send the signal, because the container may have exited already.
        let _ = root.is_some_and(|root| root.signal(signal));
    }

    /// The first process within the container, whose namespaces another program can enter. `None`
    /// if the container has exited.
    #[must_use]
    pub fn first_process(&self) -> Option<spec::Process> {
        let is_same = || {
            let root = Process::read(self.root);
            root.is_some_and(|root| root.start_ticks == self.root_start_ticks)
        };
        // Verify the supervisor after the lookup, because its pid may have been reused in the
        // meantime.
        let first = first_process(self.root)?;
        if is_same() { Some(first) } else { None }
    }

    /// Whether any process is in the container's cgroup; `None` if there is no group.
    #[must_use]
    pub fn is_populated(&self) -> Option<bool> {
        let group = self.group.as_ref().filter(|group| group.exists())?;
        Some(group.is_populated())
    }
}

/// The markers that were found in the environments of orphans: by the variable's name, then by pid
/// and start time. A process keeps its marker, so each environment is read only once.
#[derive(Debug, Default)]
pub struct Marks {
    read: BTreeMap<String, MarkByProcess>,
}

type MarkByProcess = BTreeMap<(u32, u64), Option<Vec<u8>>>;

impl Marks {
    fn of(&mut self, process: &Process, name: &str) -> Option<Vec<u8>> {
        let key = (process.pid, process.start_ticks);
        let read = self.read.entry(name.to_owned()).or_default();
        if let Some(mark) = read.get(&key) {
            return mark.clone();
        }
        let environment = process.environment();
        let mark = environment.variable(name);
        // An empty environment may belong to a process that is just starting its program, so it is
        // read again the next time.
        if !environment.is_empty() {
            read.insert(key, mark.clone());
        }
        mark
    }
}

/// All processes of the host at one moment, indexed so that the members of many trees can be found
/// at little cost.
#[derive(Debug)]
pub struct ProcessSnapshot<'a> {
    all: Vec<Process>,
    by_number: BTreeMap<u32, usize>,
    by_session: BTreeMap<u32, Vec<usize>>,
    by_parent: BTreeMap<u32, Vec<usize>>,
    orphans: Vec<usize>,
    marks: &'a mut Marks,
    /// The orphans, by the name of the marker variable and then by the marker. Each name is indexed
    /// on first use.
    marked: BTreeMap<String, BTreeMap<Vec<u8>, Vec<usize>>>,
}

impl ProcessSnapshot<'_> {
    /// Indexes `all`. `adopters` are the processes that may adopt orphans.
    #[must_use]
    pub fn new<'a>(
        all: Vec<Process>,
        adopters: &[u32],
        marks: &'a mut Marks,
    ) -> ProcessSnapshot<'a> {
        let mut snapshot = ProcessSnapshot {
            all: Vec::new(),
            by_number: BTreeMap::new(),
            by_session: BTreeMap::new(),
            by_parent: BTreeMap::new(),
            orphans: Vec::new(),
            marks,
            marked: BTreeMap::new(),
        };
        for (place, process) in all.iter().enumerate() {
            snapshot.by_number.insert(process.pid, place);
            let sessions = snapshot.by_session.entry(process.session);
            sessions.or_default().push(place);
            let children = snapshot.by_parent.entry(process.parent);
            children.or_default().push(place);
            if adopters.contains(&process.parent) && !process.zombie {
                snapshot.orphans.push(place);
            }
        }
        snapshot.all = all;
        snapshot
    }

    /// The tree's living processes.
    pub fn members(&mut self, tree: &Tree) -> Vec<Process> {
        let root = self.by_number.get(&tree.root).copied();
        // The kernel does not reuse a session ID while the session has members. So if another
        // process has the root's PID, the container's session is over, and that ID may belong to a
        // new session. Session 0 means that a process is outside this PID namespace.
        let stranger = tree.root == 0
            || root.is_some_and(|place| self.all[place].start_ticks != tree.root_start_ticks);
        let mut reached = self.marked(&tree.marker);
        if !stranger {
            // Until it starts its session, the first process can only be found by its pid.
            reached.extend(root);
            reached.extend(self.by_session.get(&tree.root).into_iter().flatten());
        }
        let found = self.with_descendants(reached);
        let living = found.into_iter().map(|place| self.all[place]);
        living.filter(|process| !process.zombie).collect()
    }

    /// The indices of these processes and of all their descendants.
    fn with_descendants(&self, mut reached: Vec<usize>) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        while let Some(place) = reached.pop() {
            if found.insert(place) {
                let children = self.by_parent.get(&self.all[place].pid);
                reached.extend(children.into_iter().flatten());
            }
        }
        found
    }

    /// Kills the tree's living processes and returns how many there were.
    pub fn kill(&mut self, tree: &Tree) -> usize {
        let members = self.members(tree);
        // Kill whole process groups first, because their members cannot outrun that by forking.
        // This is safe for groups in the container's own session, which contain no other processes.
        let own = members
            .iter()
            .filter(|process| process.session == tree.root && tree.root != 0);
        let groups: BTreeMap<u32, &Process> = own.map(|process| (process.group, process)).collect();
        for (group, member) in groups {
            // Check that a member of the group still exists. As long as it does, the kernel cannot
            // have reused the group's ID.
            let still =
                Process::read(member.pid).is_some_and(|now| now.start_ticks == member.start_ticks);
            let leader = i32::try_from(group).ok().and_then(Pid::from_raw);
            if still && let Some(leader) = leader {
                // Ignore errors, because all processes in the group may have exited already.
                let _ = kill_process_group(leader, Signal::KILL);
            }
        }
        for process in &members {
            // A process that has exited needs no signal.
            let _ = process.signal(Signal::KILL);
        }
        members.len()
    }

    /// Returns the indices of the orphaned processes that have the environment variable `marker`,
    /// given as `NAME=value`.
    fn marked(&mut self, marker: &str) -> Vec<usize> {
        let Some((name, _)) = marker.split_once('=') else {
            return Vec::new();
        };
        let marked = self.marked.entry(name.to_owned()).or_insert_with(|| {
            let mut marked: BTreeMap<Vec<u8>, Vec<usize>> = BTreeMap::new();
            for place in &self.orphans {
                if let Some(mark) = self.marks.of(&self.all[*place], name) {
                    marked.entry(mark).or_default().push(*place);
                }
            }
            marked
        });
        let of_tree = marked.get(marker.as_bytes());
        of_tree.cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(pid: u32, parent: u32, session: u32) -> Process {
        Process {
            pid,
            parent,
            group: session,
            session,
            zombie: false,
            start_ticks: u64::from(pid),
        }
    }

    fn tree() -> Tree {
        Tree {
            root: 10,
            root_start_ticks: 10,
            marker: String::from("TEPUI_TEST_MARK=1"),
            group: None,
        }
    }

    fn members(all: &[Process], tree: &Tree) -> Vec<u32> {
        let mut marks = Marks::default();
        let members = ProcessSnapshot::new(all.to_vec(), &[1], &mut marks).members(tree);
        members.iter().map(|process| process.pid).collect()
    }

    #[test]
    fn a_tree_is_its_session_and_all_that_descends_from_it() {
        let all = [
            process(30, 20, 30),
            process(40, 30, 40),
            process(20, 10, 10),
            process(10, 5, 10),
            process(50, 5, 50),
        ];
        assert_eq!(members(&all, &tree()), [30, 40, 20, 10]);
    }

    #[test]
    fn a_tree_without_a_first_process_has_no_strangers() {
        let all = [process(1, 0, 0), process(20, 0, 0)];
        let ended = Tree {
            root: 0,
            root_start_ticks: 0,
            ..tree()
        };
        assert!(members(&all, &ended).is_empty());
    }

    #[test]
    fn a_session_outlives_its_leader() {
        let all = [process(20, 1, 10), process(50, 5, 50)];
        assert_eq!(members(&all, &tree()), [20]);
    }

    #[test]
    fn orphans_are_found_by_marks_of_different_names() {
        let start = |name: &str| {
            let mut command = std::process::Command::new("sleep");
            command.arg("1000").env(name, "1").spawn().unwrap()
        };
        let names = ["TEPUI_TEST_ONE", "TEPUI_TEST_TWO"];
        let mut children = names.map(start);
        let all = children.each_ref().map(std::process::Child::id);
        let read = all.map(|pid| Process::read(pid).unwrap());
        // Wait for the marker to appear. A new child shows this process's environment at first,
        // then an empty one during `exec`, and only then its own.
        for (child, name) in read.iter().zip(names) {
            while child.environment().variable(name).is_none() {
                thread::yield_now();
            }
        }
        let mut marks = Marks::default();
        let mut snapshot = ProcessSnapshot::new(read.to_vec(), &[std::process::id()], &mut marks);
        let found = names.map(|name| {
            let marker = format!("{name}=1");
            let tree = Tree { marker, ..tree() };
            let members = snapshot.members(&tree);
            members
                .iter()
                .map(|process| process.pid)
                .collect::<Vec<_>>()
        });
        for child in &mut children {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        assert_eq!(found, all.map(|pid| vec![pid]));
    }

    #[test]
    fn a_reused_number_is_a_stranger() {
        let stranger = Process {
            start_ticks: 99,
            ..process(10, 5, 10)
        };
        let all = [stranger, process(20, 10, 10)];
        assert!(members(&all, &tree()).is_empty());
    }
}
