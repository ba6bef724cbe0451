//! The cluster under test with its schedulers. Begins and ends faults on it.

use super::Options;
use super::apps::Apps;
use super::plan::{Allowed, Fault, Target, Way};
use crate::cluster::{Cluster, Plan};
use crate::disk::{self, Journal, SmallDisk};
use crate::left::processes_with;
use crate::random::Random;
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The size of a small disk. It is enough for a master's journals or an agent's sandboxes.
const SMALL_DISK_MIB: u32 = 96;

/// How many bytes at the end of a journal are damaged or removed.
const LOST_BYTES: u64 = 2_000;

/// The percentage of packets that a [`Way::Lossy`] fault drops.
const LOSS_PERCENT: u8 = 33;

/// The cluster under test, and the faults that are in progress.
#[derive(Debug)]
pub struct Scene {
    /// The app schedulers and their apps, if the options ask for them.
    pub apps: Option<Apps>,
    /// The processes of the cluster under test.
    pub cluster: Cluster,
    /// The index of the scheduler whose tasks run for the whole test.
    pub services: usize,
    /// The index of the scheduler whose tasks run for one second each.
    pub jobs: usize,
    /// The kinds of faults that this host allows.
    pub allowed: Allowed,
    /// The nodes with a small disk, which can be filled. The disks must be dropped after the
    /// cluster, which uses them.
    disks: BTreeMap<usize, SmallDisk>,
    /// The directory in which each task records its runs.
    pub runs: PathBuf,
    directory: PathBuf,
}

/// A fault that has been injected into the cluster.
#[derive(Debug)]
pub struct Begun {
    /// The indices of the nodes that the fault affects.
    pub nodes: Vec<usize>,
    way: Way,
}

impl Scene {
    /// Starts masters, agents and two schedulers.
    ///
    /// # Errors
    /// If an operation on the host fails, such as creating a directory or starting a process.
    pub fn start(options: &Options) -> io::Result<Scene> {
        let directory = options.directory.as_path();
        let masters = options.masters;
        let runs = directory.join("runs");
        for kind in ["services", "jobs"] {
            fs::create_dir_all(runs.join(kind))?;
        }
        let plan = Plan {
            binary: options.binary.clone(),
            directory: directory.to_owned(),
            masters,
            agents: options.agents,
            resources: String::from("cpus:8;mem:4096;disk:4096"),
            master_flags: Vec::new(),
            agent_flags: vec![String::from("--recording_size=512MB")],
            secure: options.secure,
        };
        let disks = small_disks(directory, masters);
        let small_disks = disks.is_ok();
        let disks = disks.unwrap_or_default();
        let (mut cluster, cuts) = match Cluster::start_apart(plan.clone()) {
            Ok(cluster) => (cluster, true),
            // The directory exists, so the namespaces were created and the secure cluster failed
            // for another reason. Do not fall back to running without namespaces.
            Err(error) if directory.join("host-1").exists() => return Err(error),
            Err(_) => (Cluster::start(plan)?, false),
        };
        let at = runs.display();
        let service = format!("echo run >> {at}/services/$MESOS_TASK_ID; exec sleep 1000000");
        let job = format!("exec >> {at}/jobs/$MESOS_TASK_ID; echo run; sleep 1; echo end");
        let services = cluster.add_scheduler("cpus:0.1;mem:16", &service)?;
        let jobs = cluster.add_scheduler("cpus:0.1;mem:16", &job)?;
        let start_apps = || Apps::start(&mut cluster, &options.binary, directory);
        let apps = options.apps.then(start_apps).transpose()?;
        let nft = Command::new("nft")
            .arg("--version")
            .stdout(Stdio::null())
            .status();
        Ok(Scene {
            apps,
            cluster,
            services,
            jobs,
            allowed: Allowed {
                cuts,
                losses: nft.is_ok(),
                small_disks,
            },
            disks,
            runs,
            directory: directory.to_owned(),
        })
    }

    /// All processes of the cluster other than its nodes: the processes of tasks.
    ///
    /// # Errors
    /// When `/proc` cannot be read.
    pub fn tasks_left(&self) -> io::Result<Vec<(u32, String)>> {
        let nodes: Vec<u32> = (0..self.cluster.nodes())
            .filter_map(|node| self.cluster.pid(node))
            .chain(self.apps.iter().flat_map(Apps::pids))
            .collect();
        let mut found = processes_with(&self.directory.display().to_string())?;
        found.retain(|(pid, _)| !nodes.contains(pid));
        Ok(found)
    }

    /// Copies the content of small disks to a directory that remains after they are unmounted.
    pub fn keep_small_disks(&self) {
        for node in self.disks.keys() {
            let kept = format!("{}-disk", self.cluster.name(*node));
            // Ignore a failed copy, because the logs are still available.
            let _ = disk::copy(&self.cluster.work_dir(*node), &self.directory.join(kept));
        }
    }

    /// Returns the indices of the nodes into which `fault` is injected. When it chooses a follower,
    /// it avoids the `busy` nodes, which other faults already affect.
    fn nodes(&self, fault: &Fault, leader: usize, busy: &[usize]) -> Vec<usize> {
        let agents = self.cluster.agents();
        match fault.target {
            Target::Leader => vec![leader],
            Target::Masters => (0..agents.start).collect(),
            Target::Agent => vec![agents.start + fault.number as usize % agents.len()],
            Target::Scheduler => vec![[self.services, self.jobs][fault.number as usize % 2]],
            Target::Follower => {
                let mut others = (1..agents.start).map(|more| (leader + more) % agents.start);
                others
                    .find(|other| !busy.contains(other))
                    .into_iter()
                    .collect()
            }
        }
    }

    /// Begins a fault. Returns `None` if the fault is not possible on its node, for example because
    /// only some nodes have a small disk to fill.
    ///
    /// # Errors
    /// When the kernel or the file system reports an error.
    pub fn begin(
        &mut self,
        fault: &Fault,
        leader: usize,
        busy: &[usize],
        random: &mut Random,
    ) -> io::Result<Option<Begun>> {
        let mut nodes = self.nodes(fault, leader, busy);
        nodes.retain(|node| !busy.contains(node));
        if fault.way == Way::FullDisk {
            nodes.retain(|node| self.disks.contains_key(node));
        }
        if nodes.is_empty() {
            return Ok(None);
        }
        for node in &nodes {
            self.begin_at(*node, fault.way, random)?;
            if let Some(apps) = &mut self.apps {
                apps.begin(*node, fault.way);
            }
        }
        Ok(Some(Begun {
            nodes,
            way: fault.way,
        }))
    }

    fn begin_at(&mut self, node: usize, way: Way, random: &mut Random) -> io::Result<()> {
        let cluster = &mut self.cluster;
        match way {
            Way::Killed => drop(cluster.kill(node)?),
            Way::Paused => drop(cluster.signal(node, Signal::SIGSTOP)?),
            Way::CutOff | Way::Deaf | Way::Mute => {
                let pairs = directions(cluster, node, way);
                cluster.network()?.cut(&pairs)?;
            }
            Way::Lossy => cluster.network()?.lose(node, LOSS_PERCENT)?,
            Way::FullDisk => self.disks[&node].fill()?,
            Way::OlderDisk => {
                cluster.kill(node)?;
                let saved = self.directory.join("older");
                disk::copy(&cluster.work_dir(node), &saved)?;
                cluster.restart(node)?;
            }
            Way::EmptyDisk => {
                cluster.kill(node)?;
                disk::empty(&cluster.work_dir(node))?;
            }
            Way::FlippedBit | Way::CutJournal | Way::ZeroedJournal => {
                cluster.kill(node)?;
                let journal = Journal::open(&cluster.work_dir(node))?;
                match way {
                    Way::FlippedBit => journal.flip(random.below(journal.written.max(1)))?,
                    Way::CutJournal => {
                        journal.truncate(journal.written.saturating_sub(LOST_BYTES))?;
                    }
                    _ => journal.zero_tail(LOST_BYTES)?,
                }
            }
        }
        Ok(())
    }

    /// Ends a fault, and starts the node again if necessary.
    ///
    /// # Errors
    /// When the kernel or the file system reports an error.
    pub fn end(&mut self, begun: &Begun) -> io::Result<()> {
        for node in begun.nodes.iter().copied() {
            if let Some(apps) = &mut self.apps {
                apps.end(node, begun.way)?;
            }
            let cluster = &mut self.cluster;
            match begun.way {
                Way::Paused => drop(cluster.signal(node, Signal::SIGCONT)?),
                Way::CutOff | Way::Deaf | Way::Mute => {
                    let pairs = directions(cluster, node, begun.way);
                    cluster.network()?.heal(&pairs)?;
                }
                Way::Lossy => cluster.network()?.lose(node, 0)?,
                Way::FullDisk => {
                    self.disks[&node].free()?;
                    // Restart the node if it has exited, which it may have done because it could
                    // not write to the full disk.
                    if cluster.ended(node)?.is_some() {
                        cluster.restart(node)?;
                    }
                }
                Way::OlderDisk => {
                    cluster.kill(node)?;
                    let saved = self.directory.join("older");
                    disk::restore(&saved, &cluster.work_dir(node))?;
                    fs::remove_dir_all(&saved)?;
                    cluster.restart(node)?;
                }
                _ => cluster.restart(node)?,
            }
        }
        Ok(())
    }
}

/// Mounts a small disk for one master and for one agent. The others use the host's disk.
fn small_disks(directory: &Path, masters: usize) -> io::Result<BTreeMap<usize, SmallDisk>> {
    let master = SmallDisk::mount(&directory.join("master-1"), SMALL_DISK_MIB)?;
    let agent = SmallDisk::mount(&directory.join("agent-1"), SMALL_DISK_MIB)?;
    Ok(BTreeMap::from([(0, master), (masters, agent)]))
}

/// The pairs of nodes between which packets are dropped: from the first node to the second.
fn directions(cluster: &Cluster, node: usize, way: Way) -> Vec<(usize, usize)> {
    let mut pairs = cluster.around(node);
    pairs.retain(|(from, to)| match way {
        Way::Deaf => *to == node,
        Way::Mute => *from == node,
        _ => true,
    });
    pairs
}
