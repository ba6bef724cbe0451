//! Splits the tables of `sinfo`, `sacct` and `squeue` into records.

use crate::Document;
use tepui_plan::PlanError;
use tepui_plan::input::files::Grid;

/// The columns of `sinfo`. A table with any other column is a user's own list.
const SINFO: &str = "ACTIVE_FEATURES ALLOCMEM ALLOCNODES AVAIL_FEATURES CLUSTER COMMENT CORES \
    CPUS(A/I/O/T) CPU_LOAD DEFAULTTIME EXTRA FREE_MEM GRES_USED GROUPS HOSTNAMES JOB_SIZE \
    MAX_CPUS_PER_NODE MEMORY NODELIST NODES(A/I) NODES(A/I/O/T) NODE_ADDR OVERSUBSCRIBE PARTITION \
    PORT PREEMPT_MODE PRIO_JOB_FACTOR PRIO_TIER REASON RESERVATION ROOT S:C:T SOCKETS \
    STATECOMPLETE THREADS TIMELIMIT TIMESTAMP TMP_DISK USER VERSION WEIGHT";

/// A table counts as output of `sacct` or `squeue` if it has a job ID column and one of these
/// columns.
const OF_JOBS: &str = "AllocTRES ReqTRES AllocCPUS ReqCPUS NCPUS ReqMem NNodes ExitCode \
    TRES_ALLOC MIN_MEMORY NODELIST NODELIST(REASON)";

/// The possible names of the job ID column.
pub(super) const JOB_ID: &str = "JobID JOBID JobIDRaw";

/// One record of Slurm's output, which describes a node, a group of nodes or a job. It holds pairs
/// of a column name and that column's value.
pub(super) struct Record<'a>(Vec<(&'a str, &'a str)>);

impl Record<'_> {
    /// Returns the first cell that has a value among the columns in `names`, a space-separated
    /// list. Placeholders such as `N/A` count as no value.
    pub(super) fn get(&self, names: &str) -> Option<&str> {
        let mut values = names.split(' ').filter_map(|name| self.raw(name));
        values.find(|value| !["", "(null)", "N/A", "n/a", "None assigned"].contains(value))
    }

    /// Whether the table has one of these columns, even if the cell is empty.
    pub(super) fn has(&self, names: &str) -> bool {
        names.split(' ').any(|name| self.raw(name).is_some())
    }

    fn raw(&self, name: &str) -> Option<&str> {
        Some(self.0.iter().find(|(key, _)| *key == name)?.1)
    }
}

/// Returns the number of columns if `names` is the header of a Slurm table, and 0 otherwise.
fn score(names: &[&str]) -> usize {
    let has_any = |wanted: &str| wanted.split(' ').any(|name| names.contains(&name));
    // Match by prefix, because Slurm truncates a column's name to the width of the column.
    let is_known = |name: &&str| SINFO.split(' ').any(|known| known.starts_with(name));
    let of_nodes = has_any("NODELIST HOSTNAMES") && names.iter().all(is_known);
    let of_jobs = has_any(JOB_ID) && has_any(OF_JOBS);
    names.len() * usize::from(of_nodes || of_jobs)
}

/// Whether this is Slurm output in a format other than a table. It is recognised only to be
/// rejected.
fn is_other_form(document: &Document) -> bool {
    let head = document.head().trim_start();
    let is_json = document.is_json() && document.has_key("meta") && document.has_key("plugin");
    is_json || head.starts_with("JobId=") || head.starts_with("NodeName=")
}

pub(crate) fn recognises(document: &Document) -> bool {
    is_other_form(document) || !document.is_json() && Grid::score(document.head(), &score) > 0
}

/// Calls `each` for every record of a document. The line number is added to any error that it
/// returns.
pub(super) fn for_each(
    document: &Document,
    mut each: impl FnMut(&Record<'_>) -> Result<(), String>,
) -> Result<(), PlanError> {
    if is_other_form(document) {
        let nodes = super::nodes::COMMAND;
        let jobs = super::jobs::COMMAND;
        return Err(document.wrong(format!(
            "only Slurm's tables are read: save {nodes} and {jobs}"
        )));
    }
    let quoted = super::bars::quoted(document.text(), |names| score(names) > 0);
    let mut list = document.list();
    list.text = quoted.as_deref().unwrap_or(list.text);
    let grid = Grid::find(list, &score)?;
    grid.rows.iter().try_for_each(|row| {
        let cells = row.cells.iter().chain(std::iter::repeat(""));
        each(&Record(grid.header.iter().zip(cells).collect()))
            .map_err(|why| document.wrong_at(row.line, why))
    })
}
