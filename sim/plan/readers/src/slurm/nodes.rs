//! Reads the nodes that `sinfo` prints.

use super::records::Record;
use super::texts::{self, count, gres, mib};
use crate::selectors::GPU;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::{Amounts, Dimension};
use tepui_plan::input::files::check_count;

pub(super) const COMMAND: &str = "`sinfo -N -O 'NodeList:|,Partition:|,StateLong:|,CPUsState:|,\
    Memory:|,AllocMem:|,Gres:|,GresUsed:'`";

/// The prefixes of the Slurm states and flags in which a node accepts jobs. They include the
/// powered-down states, because Slurm starts such a node when a job needs it.
const OPEN: &str = "idle mix alloc comp plan plnd cloud dynamic pow";

pub(super) const STATE: &str = "STATECOMPLETE STATE";

#[derive(Clone, Default)]
pub(super) struct Node {
    pub(super) has: Amounts,
    /// The allocated amount of each resource. Resources for which the output has no such figure are
    /// absent.
    pub(super) allocated: BTreeMap<Dimension, i64>,
    /// Whether the node's Slurm state shows that jobs are running on it.
    pub(super) is_busy: bool,
    pub(super) is_closed: bool,
    pub(super) models: Vec<String>,
    pub(super) partitions: BTreeSet<String>,
    pub(super) features: Option<String>,
}

/// Adds the nodes of a record. `sinfo` lists a node once for each of its partitions.
pub(super) fn add(record: &Record<'_>, nodes: &mut BTreeMap<String, Node>) -> Result<(), String> {
    // Skip a record without nodes: it describes an empty Slurm partition.
    let Some(hosts) = record.get("NODELIST HOSTNAMES") else {
        return Ok(());
    };
    let hosts = texts::hosts(hosts)?;
    if nodes.len() / 4096 != (nodes.len() + hosts.len()) / 4096 {
        check_count(nodes.len() + hosts.len(), "nodes").map_err(|error| error.to_string())?;
    }
    let node = Node::of(record, hosts.len())?;
    for host in hosts {
        let known = nodes.entry(host).or_insert_with(|| node.clone());
        known.partitions.extend(node.partitions.iter().cloned());
        known.allocated.extend(&node.allocated);
        known.is_closed &= node.is_closed;
    }
    Ok(())
}

impl Node {
    fn of(record: &Record<'_>, hosts: usize) -> Result<Node, String> {
        let number = |names| record.get(names).map(count).transpose();
        let mut sizes = ["CPUS", "MEMORY", "S:C:T"]
            .into_iter()
            .filter_map(|name| record.get(name));
        if sizes.any(|size| size.contains('+')) {
            return Err("it has only the least size of nodes that differ".to_owned());
        }
        let split = |name, sign| {
            let parts = record
                .get(name)
                .into_iter()
                .flat_map(|all: &str| all.split(sign));
            parts.map(count).collect::<Result<Vec<i64>, String>>()
        };
        // This column has the numbers of allocated, idle, other and total CPUs. Each number is a
        // sum over all nodes on the line, so the column is used only if the line has one node.
        let by_state = split("CPUS(A/I/O/T)", '/')?;
        let by_state = Some(by_state).filter(|all| all.len() == 4 && hosts == 1);
        let layout = split("S:C:T", ':')?.into_iter().reduce(i64::saturating_mul);
        let cpus = number("CPUS")?
            .or(by_state.as_ref().map(|all| all[3]))
            .or(layout);
        let (Some(cpus @ ..=1_000_000), Some(memory)) = (cpus, record.get("MEMORY")) else {
            return Err("it does not have the cpus and the memory of each node".to_owned());
        };
        let generic = gres(record.get("GRES").unwrap_or_default())?;
        let mut node = Node {
            models: generic.models,
            ..Node::default()
        };
        node.has[Dimension::Cpu] = cpus * 1000;
        node.has[Dimension::Memory] = mib(memory)?;
        node.has[Dimension::Disk] = number("TMP_DISK")?.unwrap_or(0);
        node.has[Dimension::Gpu] = generic.gpus * GPU;
        if hosts == 1 {
            let cpus = by_state.map(|all| all[0] * 1000);
            let memory = number("ALLOCMEM")?;
            let gpus = record
                .get("GRES_USED")
                .map(gres)
                .transpose()?
                .map(|used| used.gpus * GPU);
            let all = [Dimension::Cpu, Dimension::Memory, Dimension::Gpu];
            let all = all.into_iter().zip([cpus, memory, gpus]);
            node.allocated = all.filter_map(|(one, used)| Some((one, used?))).collect();
        }
        let partitions = record
            .get("PARTITION")
            .into_iter()
            .flat_map(|all| all.split(','));
        node.partitions = partitions
            .map(|one| one.trim_end_matches('*').to_owned())
            .collect();
        let features = record.get("AVAIL_FEATURES");
        node.features = features.map(str::to_owned);
        node.with_state(record)
    }

    fn with_state(mut self, record: &Record<'_>) -> Result<Node, String> {
        if record.has(STATE) && record.get(STATE).is_none() {
            return Err("its state is missing, or has run into the cell before".to_owned());
        }
        let state = record.get(STATE).unwrap_or_default().to_lowercase();
        let words = || state.split(['+', ',']).filter(|word| !word.is_empty());
        let begins = |word: &str, all: &str| all.split(' ').any(|one| word.starts_with(one));
        // These suffixes mean: not responding, in maintenance, and about to reboot.
        self.is_closed = state.contains(['*', '$', '@', '^'])
            || !words().all(|word| begins(word, OPEN))
            || record
                .get("AVAIL")
                .is_some_and(|partition| partition != "up");
        self.is_busy = words().any(|word| begins(word, "mix alloc comp drng draining"))
            || self.allocated.values().any(|amount| *amount > 0);
        Ok(self)
    }
}
