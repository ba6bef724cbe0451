//! Reads the jobs that `sacct` and `squeue` print.

use super::records::{JOB_ID, Record};
use super::texts::{self, CUT, count, cut_off, gres, mib, tres};
use crate::selectors::GPU;
use tepui_core::placement::{Amounts, Dimension};

pub(super) const COMMAND: &str = "`SLURM_BITSTR_LEN=0 sacct -aXP -o \
    JobID,JobName,Partition,State,NodeList,ReqTRES,AllocTRES`";

const STATE: &str = "State STATE ST";
const HOSTS: &str = "NodeList NODELIST NODELIST(REASON)";

/// The job states, in three groups: the job holds its nodes, the job waits, and the job has ended.
const HOLDING: &str = "RUNNING R COMPLETING CG CONFIGURING CF SUSPENDED S STOPPED ST SIGNALING SI \
    STAGE_OUT SO";
const WAITING: &str = "PENDING PD REQUEUE_HOLD RH REQUEUE_FED RF RESV_DEL_HOLD RD SPECIAL_EXIT SE \
    EXPEDITING";
/// `REQUEUED` and `RESIZING` count as ended, because `sacct` lists such a job a second time, with
/// its new state.
const ENDED: &str = "COMPLETED CD CANCELLED CA FAILED F TIMEOUT TO NODE_FAIL NF PREEMPTED PR \
    BOOT_FAIL BF DEADLINE DL OUT_OF_MEMORY OOM REVOKED RV REQUEUED RQ RESIZING RS";

/// The columns with scheduling rules that the planner does not model. Each entry has the column's
/// possible headers and a readable name for the rule.
const RULES: [(&str, &str); 6] = [
    ("Constraints FEATURES", "features"),
    ("Licenses LICENSES", "licenses"),
    ("DEPENDENCY", "dependencies"),
    ("Reservation RESERVATION", "reservations"),
    ("REQ_NODES", "required nodes"),
    ("EXC_NODES", "excluded nodes"),
];

#[derive(Default)]
pub(super) struct Job {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) partitions: Option<String>,
    /// The job's hosts; empty if the job is pending.
    pub(super) hosts: Vec<String>,
    pub(super) nodes: usize,
    /// The number of identical jobs in a pending array.
    pub(super) copies: usize,
    /// The job's resources, summed over all its nodes.
    pub(super) amounts: Amounts,
    pub(super) model: Option<String>,
    pub(super) unmodelled: Vec<String>,
}

/// Whether an id names a job step, which Slurm marks with a dot. The dots in `7_[1,4,2...]` do not
/// count: they only show that a list was truncated.
pub(super) fn is_step(id: &str) -> bool {
    id.split('[').next().is_some_and(|job| job.contains('.'))
}

/// The state in a cell such as `CANCELLED by 7`.
fn state_of(cell: &str) -> &str {
    cell.split([' ', ',']).next().unwrap_or_default()
}

/// Whether `state` is in the space-separated list `states`. A state that ends with `+` was
/// truncated, and matches any state that starts with the same letters.
fn is_in(state: &str, states: &str) -> bool {
    match state.strip_suffix('+') {
        Some(start) => states.split(' ').any(|one| one.starts_with(start)),
        None => states.split(' ').any(|one| one == state),
    }
}

/// Whether a table cell contains a known Slurm job state.
pub(super) fn is_state(cell: &str) -> bool {
    let all = [HOLDING, WAITING, ENDED];
    all.iter().any(|states| is_in(state_of(cell), states))
}

/// The index ranges of a pending job array, without the brackets.
fn array<'a>(record: &'a Record<'_>, id: &'a str) -> Result<Option<&'a str>, String> {
    let Some((_, rest)) = id.split_once("_[") else {
        return Ok(record.get("ARRAY_TASK_ID"));
    };
    match rest.strip_suffix(']') {
        Some(indexes) => Ok(Some(indexes)),
        None if rest.contains(CUT) => Ok(Some(rest)),
        None => Err(cut_off(id)),
    }
}

/// The job of a record; `None` for a job that has ended, and for a step, which runs within a job.
pub(super) fn job(record: &Record<'_>) -> Result<Option<Job>, String> {
    let id = record.get(JOB_ID).ok_or("a job has no id")?;
    if is_step(id) {
        return Ok(None);
    }
    // If the table has no state column, all jobs count as pending. This allows replaying a job
    // history.
    let state = state_of(record.get(STATE).unwrap_or("PENDING"));
    if is_in(state, ENDED) {
        return Ok(None);
    }
    // Accept an unknown state in capitals, because Slurm adds states from time to time. Any other
    // word suggests that the cells are misaligned.
    let is_new = !is_state(state);
    let is_capital = |letter: char| letter.is_ascii_uppercase() || "_+".contains(letter);
    if is_new && !state.chars().all(is_capital) {
        return Err(format!("'{state}' is not a job state"));
    }
    let hosts = match record.get(HOSTS) {
        // `squeue` prints the reason for waiting in parentheses.
        Some(hosts) if is_new && !hosts.starts_with('(') => Some(hosts),
        hosts if is_in(state, HOLDING) => hosts,
        _ => None,
    };
    let array = array(record, id)?;
    let mut job = Job {
        id: id.split("_[").next().unwrap_or(id).to_owned(),
        name: record.get("JobName NAME").unwrap_or("job").to_owned(),
        partitions: record.get("Partition PARTITION").map(str::to_owned),
        hosts: hosts.map(texts::hosts).transpose()?.unwrap_or_default(),
        copies: array.map(texts::array_size).transpose()?.unwrap_or(1),
        ..Job::default()
    };
    job.add_amounts(record)?;
    if is_new {
        let rule = format!("the state {state}, in which a job counts as running if it has nodes");
        job.unmodelled.push(rule);
    }
    if array.is_some_and(|indexes| indexes.contains(CUT)) {
        let rule = "the rest of an array that is cut off, which SLURM_BITSTR_LEN=0 prints";
        job.unmodelled.push(rule.to_owned());
    }
    let rules = RULES
        .iter()
        .filter(|(names, _)| record.get(names).is_some())
        .map(|(_, rule)| *rule);
    let limit = array
        .filter(|all| all.contains('%'))
        .map(|_| "an array's limit");
    let gang = (job.nodes > 1).then_some("that a job needs all of its nodes at once");
    // `squeue -O` prints only the id of an array, without its range.
    let is_unsure = hosts.is_none() && record.has("TRES_ALLOC") && !record.has("ARRAY_TASK_ID");
    let size = is_unsure.then_some("the size of arrays, which needs the column ArrayTaskID");
    job.unmodelled.extend(
        rules
            .chain(limit)
            .chain(gang)
            .chain(size)
            .map(str::to_owned),
    );
    Ok(Some(job))
}

impl Job {
    fn add_amounts(&mut self, record: &Record<'_>) -> Result<(), String> {
        let all = record
            .get("AllocTRES TRES_ALLOC ReqTRES")
            .unwrap_or_default();
        // `squeue -O` cuts a cell off at 20 characters, and does not mark that.
        if record.has("TRES_ALLOC") && all.len() == 20 && !all.contains("billing") {
            return Err(cut_off(all));
        }
        let generic = gres(all)?;
        let nodes = tres(all, "node").or(record.get("NNodes NODES"));
        // For a range such as `2-4`, use the minimum.
        let nodes = nodes.and_then(|nodes| nodes.split('-').next()).map(count);
        let nodes = match self.hosts.len() {
            0 => nodes.transpose()?.unwrap_or(1).max(1),
            listed => listed as i64,
        };
        // A job that waits has no allocated cpus.
        let names = "AllocCPUS NCPUS ReqCPUS CPUS".split(' ');
        let mut cpus = names.filter_map(|name| record.get(name));
        let cpus = tres(all, "cpu").or(cpus.find(|cpus| *cpus != "0"));
        let cpus = count(cpus.ok_or("it does not have the cpus of each job")?)?;
        let asked = record.get("ReqMem").map(|text| text.trim_end_matches('?'));
        let memory = match (tres(all, "mem"), asked, record.get("MIN_MEMORY")) {
            (Some(total), ..) => mib(total)?,
            // Before Slurm 21.08, a suffix says whether the requested memory is per cpu (`c`) or
            // per node (`n`).
            (_, Some(asked), _) => match (asked.strip_suffix('c'), asked.strip_suffix('n')) {
                (Some(each), _) => mib(each)?.saturating_mul(cpus),
                (_, Some(each)) => mib(each)?.saturating_mul(nodes),
                _ => mib(asked)?,
            },
            (.., Some(each)) => {
                let rule = "memory for each cpu, which MIN_MEMORY shows as if for each node";
                self.unmodelled.push(rule.to_owned());
                mib(each)?.saturating_mul(nodes)
            }
            // The job lists its resources but no memory, so the cluster does not allocate memory.
            // Use zero.
            _ if !all.is_empty() => 0,
            _ => return Err("it does not have the memory of each job".to_owned()),
        };
        // The TRES column lists GPUs only if the cluster's accounting tracks them, so check the
        // GRES columns too.
        let of = |names| gres(record.get(names).unwrap_or_default());
        let each = of("TRES_PER_NODE")?;
        let whole = of("TRES_PER_JOB AllocGRES ReqGRES")?;
        let gpus = generic.gpus.max(each.gpus.saturating_mul(nodes));
        self.nodes = nodes as usize;
        self.amounts[Dimension::Cpu] = cpus * 1000;
        self.amounts[Dimension::Memory] = memory;
        self.amounts[Dimension::Gpu] = gpus.max(whole.gpus).saturating_mul(GPU);
        let requested = of("ReqTRES")?.models.into_iter();
        self.model = requested.chain(each.models).chain(whole.models).next();
        let others = generic
            .others
            .into_iter()
            .chain(each.others)
            .map(|name| format!("the resource {name}"));
        self.unmodelled.extend(others);
        self.unmodelled.dedup();
        Ok(())
    }
}
