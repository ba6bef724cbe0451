//! Maps the column names in a user's CSV file to the standard column names, and converts their
//! units.

use super::grid::Grid;
use crate::PlanError;
use crate::input::size::is_doubtful;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// What an input table lists: machines, tasks or machine types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum List {
    Nodes,
    Tasks,
    /// Types of machines that can be bought.
    Types,
}

impl List {
    pub(super) const fn name(self) -> &'static str {
        match self {
            List::Nodes => "nodes",
            List::Tasks => "tasks",
            List::Types => "types",
        }
    }
}

/// Maps a column of a file to a standard column, as in `cpu_milli=Cores*1000`. With a prefix, as in
/// `tasks.memory_mib=RAM/1048576`, it applies to that list only.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnName {
    list: Option<List>,
    /// The standard name of the column, such as `cpu_milli`.
    pub(super) usual: String,
    /// The name of the column in the file. Empty if the user says that the file has none.
    pub(super) theirs: String,
    /// The factor by which the values of the column are multiplied, if one is given.
    pub(super) factor: Option<f64>,
}

impl ColumnName {
    pub(super) fn is_for(&self, list: List) -> bool {
        self.list.is_none_or(|own| own == list)
    }
}

impl FromStr for ColumnName {
    type Err = String;

    fn from_str(text: &str) -> Result<ColumnName, String> {
        let (usual, theirs) = text.split_once('=').ok_or_else(|| {
            format!("'{text}' does not name two columns: write memory_mib=ram*1024")
        })?;
        let (list, usual) = match usual.split_once('.') {
            Some(("nodes", usual)) => (Some(List::Nodes), usual),
            Some(("tasks", usual)) => (Some(List::Tasks), usual),
            Some((other, _)) => {
                return Err(format!(
                    "there is no list '{other}': write nodes. or tasks."
                ));
            }
            None => (None, usual),
        };
        let number = |text: &str| text.trim().parse::<f64>().ok().filter(|n| *n > 0.0);
        let scaled = theirs.rsplit_once(['*', '/']).and_then(|(name, by)| {
            let by = number(by).filter(|by| by.is_finite())?;
            let divides = theirs.as_bytes()[name.len()] == b'/';
            Some((name, Some(if divides { 1.0 / by } else { by })))
        });
        let (theirs, factor) = scaled.unwrap_or((theirs, None));
        Ok(ColumnName {
            list,
            usual: usual.to_owned(),
            theirs: theirs.trim().to_owned(),
            factor,
        })
    }
}

impl fmt::Display for ColumnName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(list) = self.list {
            write!(f, "{}.", list.name())?;
        }
        let theirs = match self.factor {
            Some(1.0) => format!("{}*1", self.theirs),
            factor => shown(&self.theirs, factor.unwrap_or(1.0)).replace('\'', ""),
        };
        write!(f, "{}={theirs}", self.usual)
    }
}

/// Tells how to read lists: which columns have other names than the usual ones, and which columns
/// are attributes of machines.
#[derive(Clone, Debug, Default)]
pub struct Mapping {
    /// The columns whose headers in the input differ from the standard column names.
    pub columns: Vec<ColumnName>,
    /// Columns of the list of machines. Each is read as an attribute of the same name.
    pub attributes: Vec<String>,
    /// Words in a status that mean that a machine accepts no tasks, or that a task has ended.
    pub out_of_use: Vec<String>,
    /// Whether the times and the class of service of tasks are read. The class then stands for the
    /// role of a task that has none.
    pub reads_times: bool,
}

impl Mapping {
    /// Makes the reader include tasks that have ended, by treating the task list as having no
    /// status column. A status column that the user names explicitly still applies.
    pub fn keep_ended_tasks(&mut self) {
        self.columns.push(ColumnName {
            list: Some(List::Tasks),
            usual: "status".to_owned(),
            theirs: String::new(),
            factor: None,
        });
    }

    /// Finds the user's `--column` entry for the standard column `usual`, and returns it with its
    /// index. An entry applies if the column that it names is in `header`, or if it says that the
    /// file has no such column.
    pub(super) fn named(
        &self,
        usual: &str,
        list: List,
        header: &csv::StringRecord,
    ) -> Option<(usize, &ColumnName)> {
        self.columns.iter().enumerate().find(|(_, own)| {
            let is_there = own.theirs.is_empty() || header.iter().any(|name| name == own.theirs);
            own.usual == usual && own.is_for(list) && is_there
        })
    }
}

/// Alternative names for a standard column, the most likely first. Each entry has a space-separated
/// list of names, and the factor that converts such a column's values to the standard unit.
type Others = &'static [(&'static str, f64)];

const CPUS: Others = &[
    ("cpu_m millicores", 1.0),
    (
        "cpus cpu cores cpu_cores vcpus vcpu cpu_count vcpu_count num_cpus num_cores core_count \
         cpu_core_count total_cores physical_cores logical_cores logical_cpus logical_processors",
        1e3,
    ),
];
const MEMORY: Others = &[
    (
        "mem memory ram mem_mb mem_mib memory_mb ram_mb ram_mib",
        1.0,
    ),
    ("mem_gb mem_gib memory_gb memory_gib ram_gb ram_gib", 1024.0),
    ("memory_bytes", 1.0 / 1_048_576.0),
];
const TYPE_MEMORY: Others = &[MEMORY[0], MEMORY[1], MEMORY[2], ("instance_memory", 1.0)];
const DISK: Others = &[
    ("disk disk_mb", 1.0),
    ("disk_gb disk_gib storage_gb", 1024.0),
    ("disk_tb", 1_048_576.0),
];
const MACHINES: &str = "name hostname host node machine server machine_name server_name \
    asset_name asset fqdn id";
const TASKS: &str = "task task_name pod job service app application workload id";
const TYPES: &str = "name type machine_type instance_type sku model";
const PRICES: &str = "cost unit_price monthly_price price_eur price_usd";
const TYPE_PRICES: Others = &[
    (PRICES, 1.0),
    ("on_demand price_per_hour hourly_price", 1.0),
];
const PLACES: &str =
    "runs_on running_on host hostname node machine machine_name server server_name";
const APPLICATIONS: &str = "application service app app_name application_name deployment";
const COUNT: &str = "instances replicas quantity qty number number_of_instances number_of_tasks \
    how_many scale anzahl";

/// Names for a column with the number of machines, in lists that have one line per machine model
/// instead of one per machine.
const MACHINE_COUNT: &str = "quantity qty number_of_machines number_of_servers number_of_hosts \
    number_of_nodes node_count how_many anzahl";

/// Columns of machines that are always read as attributes.
const ATTRIBUTES: [&str; 5] = ["rack", "zone", "region", "datacenter", "row"];

/// Normalizes a column name, so that `RAM (GB)` and `ram_gb` are equal. `CPU %` stays different
/// from `CPU`.
pub(super) fn plain(name: &str) -> String {
    let letters = name
        .chars()
        .filter(|c| c.is_ascii_alphanumeric() || *c == '%');
    letters.map(|c| c.to_ascii_lowercase()).collect()
}

/// The attribute with the name of this column, if it is a known one.
pub(super) fn attribute(column: &str) -> Option<&'static str> {
    ATTRIBUTES.into_iter().find(|name| *name == plain(column))
}

/// The factor for the values of a mapped column. If none is given, it follows from the unit in the
/// column's name.
pub(super) fn factor(column: &ColumnName) -> f64 {
    let is_amount = ["memory_mib", "disk_mib"].contains(&column.usual.as_str());
    let name = plain(&column.theirs);
    let in_gib = name.ends_with("gb") || name.ends_with("gib");
    match column.factor {
        None if is_amount && in_gib => 1024.0,
        factor => factor.unwrap_or(1.0),
    }
}

/// Formats a column's name and its conversion factor in the syntax of `--column`, such as
/// `'ram'*1024`.
pub(super) fn shown(column: &str, factor: f64) -> String {
    match factor {
        1.0 => format!("'{column}'"),
        factor if factor < 1.0 => format!("'{column}'/{}", 1.0 / factor),
        factor => format!("'{column}'*{factor}"),
    }
}

/// Other common names for the standard column `usual`.
fn others(usual: &str, list: List) -> Others {
    match usual {
        "sn" if list == List::Types => &[(TYPES, 1.0)],
        "sn" => &[(MACHINES, 1.0)],
        "price" if list == List::Types => TYPE_PRICES,
        "price" => &[(PRICES, 1.0)],
        "model" => &[("gpu_model gpu_type", 1.0)],
        "agent" => &[(PLACES, 1.0)],
        "name" => &[(TASKS, 1.0)],
        "cpu_milli" => CPUS,
        "memory_mib" if list == List::Types => TYPE_MEMORY,
        "memory_mib" => MEMORY,
        "disk_mib" => DISK,
        "gpu" | "num_gpu" => &[("gpus gpu num_gpu gpu_count", 1.0)],
        "count" if list == List::Nodes => &[(MACHINE_COUNT, 1.0)],
        "count" => &[(COUNT, 1.0)],
        "application" => &[(APPLICATIONS, 1.0)],
        _ => &[],
    }
}

/// Finds the columns in `header` whose names are common alternatives for the standard column
/// `usual`, the likeliest first. Returns the index of each, and the factor for its values.
pub(super) fn guess(usual: &str, list: List, header: &csv::StringRecord) -> Vec<(usize, f64)> {
    let names: Vec<String> = header.iter().map(plain).collect();
    let mut found: Vec<(usize, f64)> = Vec::new();
    let known = others(usual, list).iter().copied().chain([(usual, 1.0)]);
    for (name, factor) in known.flat_map(|(all, by)| all.split(' ').map(move |name| (name, by))) {
        let name = plain(name);
        for place in (0..names.len()).filter(|place| names[*place] == name) {
            if found.iter().all(|(other, _)| *other != place) {
                found.push((place, factor));
            }
        }
    }
    found
}

/// Whether a file has columns for cpus and memory, or is a forecast.
#[must_use]
pub fn is_list(text: &str) -> bool {
    let score = |names: &[&str]| {
        let has = |usual: &&str| !guess(usual, List::Types, &names.into()).is_empty();
        ["cpu_milli", "memory_mib", "when", "factor"]
            .into_iter()
            .filter(has)
            .count()
    };
    Grid::score(text, &score) > 1
}

/// Describes in words what the standard column named `usual` contains, for use in error messages.
pub(super) fn meaning(usual: &str) -> &'static str {
    match usual {
        "sn" => "the machine's name",
        "name" => "the task's name",
        "cpu_milli" => "the cpus",
        "memory_mib" => "the memory",
        "disk_mib" => "the disk",
        "gpu" | "num_gpu" => "the GPUs",
        "count" => "their number",
        _ => "this",
    }
}

/// The largest amounts in a list, and the columns from which they come. They show whether a column
/// probably has other units than expected.
pub(super) struct Largest<'a> {
    pub list: List,
    pub cpu_milli: i64,
    pub memory_mib: i64,
    /// The sums of cpus and memory in the whole list.
    pub sums: (i64, i64),
    /// The factors by which the values of the cpu column and the memory column were multiplied.
    pub factors: [f64; 2],
    pub columns: [&'a str; 2],
}

impl Largest<'_> {
    /// Returns a warning for the user if the largest CPU or memory amount in the list is
    /// unrealistic. Such an amount suggests that its column uses a different unit than assumed.
    pub fn warnings(&self) -> Vec<String> {
        let (what, cpus, memory) = match self.list {
            List::Nodes | List::Types => ("machine has", 1_000..4_096_000, 1_024..1 << 26),
            List::Tasks => ("task wants", 20..4_096_000, 8..1 << 26),
        };
        let list = self.list.name();
        // Builds the warning for an unrealistic value in a column. The warning suggests a unit
        // factor that would make the value realistic.
        let warning = |place: usize,
                       shown: String,
                       usual: &str,
                       (value, usually): (i64, &Range<i64>)| {
            let column = self.columns[place];
            let said = value as f64 / self.factors[place];
            let units = [("*1", 1.0), ("*1000", 1e3), ("*1024", 1024.0)];
            let small = [
                ("/1000", 1e-3),
                ("/1024", 1.0 / 1024.0),
                ("/1048576", 1.0 / 1_048_576.0),
            ];
            let all = units.into_iter().chain(small);
            let mut fitting = all.filter(|(by, factor)| {
                let in_bytes = usual == "memory_mib";
                in_bytes != by.contains("1000") && usually.contains(&((said * factor) as i64))
            });
            let by = fitting.next().map_or("*1", |(by, _)| by);
            format!(
                "the largest {what} {shown}. If '{column}' counts in other units, say so: --column \
                 '{list}.{usual}={column}{by}'"
            )
        };
        let mut warnings = Vec::new();
        if self.cpu_milli > 0 && !cpus.contains(&self.cpu_milli) {
            let shown = format!("{} cpus", self.cpu_milli as f64 / 1e3);
            warnings.push(warning(0, shown, "cpu_milli", (self.cpu_milli, &cpus)));
        }
        let is_little = is_doubtful(self.sums.0, self.sums.1);
        if self.memory_mib > 0 && (is_little || !memory.contains(&self.memory_mib)) {
            let shown = format!("{} MiB of memory", self.memory_mib);
            // A single task may request very little memory, but if all tasks do, the unit is
            // probably wrong.
            let usually = if is_little { 1_024..memory.end } else { memory };
            warnings.push(warning(1, shown, "memory_mib", (self.memory_mib, &usually)));
        }
        warnings
    }
}

/// The error for a column that the user names with `--column`, if no list has it.
pub(super) fn unused(column: &ColumnName, headers: &[String]) -> PlanError {
    PlanError::Mismatch(format!(
        "--column {column}: no list has a column '{}' for it: {}",
        column.theirs,
        headers.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_named_with_their_units() {
        for (text, factor) in [
            ("cpu_milli=Cores*1000", 1000.0),
            ("nodes.memory_mib=RAM/1048576", 1.0 / 1_048_576.0),
            ("tasks.name=pod", 1.0),
        ] {
            let column: ColumnName = text.parse().unwrap();
            assert_eq!(
                (column.to_string(), column.factor.unwrap_or(1.0)),
                (text.to_owned(), factor)
            );
        }
        for bad in ["cpu_milli", "racks.cpu_milli=x"] {
            assert!(bad.parse::<ColumnName>().is_err(), "{bad}");
        }
        let named: ColumnName = "sn=a/b".parse().unwrap();
        assert_eq!(named.theirs, "a/b");
    }

    #[test]
    fn sizes_that_nobody_has_are_questioned() {
        let largest = |list, cpu_milli, memory_mib| Largest {
            list,
            cpu_milli,
            memory_mib,
            sums: (cpu_milli, memory_mib),
            factors: [1.0, 1.0],
            columns: ["Cores", "RAM"],
        };
        let warnings = largest(List::Nodes, 64, 262_144).warnings();
        assert!(warnings[0].contains("0.064 cpus"), "{warnings:?}");
        assert!(
            warnings[0].contains("'nodes.cpu_milli=Cores*1000'"),
            "{warnings:?}"
        );
        let warnings = largest(List::Nodes, 64_000, 1 << 38).warnings();
        assert!(warnings[0].contains("RAM/1048576"), "{warnings:?}");
        assert!(largest(List::Tasks, 500, 64).warnings().is_empty());
        let warnings = largest(List::Tasks, 48_000, 384).warnings();
        assert!(
            warnings[0].contains("'tasks.memory_mib=RAM*1024'"),
            "{warnings:?}"
        );
    }
}
