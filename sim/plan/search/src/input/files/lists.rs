//! Reads lists of machines and tasks from tables.

use super::cells;
use super::columns::{self, List, Mapping};
use super::grid::{Grid, Row};
use super::running::{self, Listed};
use super::table::{Kept, Table};
use super::text::{ITEMS_MAX, ListText, check_count, read_text};
use super::times::TRACE_COLUMNS;
use super::totals::is_total;
use crate::PlanError;
use crate::cluster::{Constraint, Machine, ModelNames, Task, Workload};
use crate::input::given::Given;
use crate::input::size::is_doubtful;
use crate::input::texts::{self, AMOUNT_MAX};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tepui_core::placement::{Capacity, GPUS_MAX, Models, Shape, WHOLE_GPU_MILLI};
use tepui_core::words::counted;

/// The columns of a list of machines. Other columns are ignored, unless they are attributes such as
/// `rack`.
const MACHINE_COLUMNS: [(&str, Kept); 11] = [
    ("sn", Kept::Always),
    ("cpu_milli", Kept::Always),
    ("memory_mib", Kept::Always),
    ("gpu", Kept::Optional),
    ("model", Kept::Optional),
    ("disk_mib", Kept::Optional),
    ("ports", Kept::Optional),
    ("attributes", Kept::Optional),
    ("reservations", Kept::Optional),
    ("hostname", Kept::Optional),
    ("price", Kept::Optional),
];

/// The columns of a machine list, plus one more: `count` for existing machines, or `max` for types
/// that can be bought.
const NODE_COLUMNS: [(&str, Kept); 12] = machine_columns_and("count");
const TYPE_COLUMNS: [(&str, Kept); 12] = machine_columns_and("max");

const fn machine_columns_and(last: &str) -> [(&str, Kept); 12] {
    let mut columns = [(last, Kept::Optional); 12];
    let mut column = 0;
    while column < MACHINE_COLUMNS.len() {
        columns[column] = MACHINE_COLUMNS[column];
        column += 1;
    }
    columns
}

/// The columns of a list of tasks.
const TASK_COLUMNS: [(&str, Kept); 14] = [
    ("name", Kept::Always),
    ("cpu_milli", Kept::Always),
    ("memory_mib", Kept::Always),
    ("num_gpu", Kept::Optional),
    ("gpu_milli", Kept::Optional),
    ("gpu_spec", Kept::Optional),
    ("disk_mib", Kept::Optional),
    ("ports", Kept::Optional),
    ("role", Kept::Optional),
    ("application", Kept::Optional),
    ("constraints", Kept::Optional),
    ("cost", Kept::Optional),
    ("count", Kept::Optional),
    ("agent", Kept::Optional),
];

fn task_columns(mapping: &Mapping) -> Vec<(&'static str, Kept)> {
    let mut columns = TASK_COLUMNS.to_vec();
    if mapping.reads_times {
        columns.extend(TRACE_COLUMNS);
    }
    columns
}

/// Checks that the mapping uses only names of columns that lists can have.
fn check(mapping: &Mapping) -> Result<(), PlanError> {
    let task_columns = task_columns(mapping);
    let known: Vec<&str> = MACHINE_COLUMNS
        .iter()
        .chain(&task_columns)
        .map(|(name, _)| *name)
        .chain(["status"])
        .collect();
    for column in &mapping.columns {
        if !known.contains(&column.usual.as_str()) {
            let usual = &column.usual;
            let names = known.join(", ");
            let text = format!("--column: there is no usual column '{usual}': use {names}");
            return Err(PlanError::Mismatch(text));
        }
    }
    Ok(())
}

/// Reads a list of machines and a list of tasks as a workload.
///
/// # Errors
/// If a file is invalid. The error names the line and the problem.
pub fn read(nodes: &Path, tasks: &Path, mapping: &Mapping) -> Result<Workload, PlanError> {
    Ok(read_lists(nodes, Some(tasks), mapping)?.workload())
}

/// Reads a list of machines, and optionally a list of tasks. Tasks for which the list names a
/// machine are running; the others will arrive.
///
/// # Errors
/// If a file is invalid. The error names the line and the problem.
pub fn read_lists(
    nodes: &Path,
    tasks: Option<&Path>,
    mapping: &Mapping,
) -> Result<Given, PlanError> {
    check(mapping)?;
    let read = |path: &Path| Ok::<_, PlanError>((path.display().to_string(), read_text(path)?));
    let nodes = read(nodes)?;
    let tasks = tasks.map(read).transpose()?;
    let [nodes, tasks] =
        [Some(&nodes), tasks.as_ref()].map(|file| file.map(|(name, text)| ListText { name, text }));
    read_texts(Given::default(), nodes, tasks, mapping)
}

/// Like [`read_lists`], and adds the machines and tasks to `given`.
///
/// # Errors
/// If a list is invalid. The error names the line and the problem.
pub fn read_texts(
    mut given: Given,
    nodes: Option<ListText<'_>>,
    tasks: Option<ListText<'_>>,
    mapping: &Mapping,
) -> Result<Given, PlanError> {
    check(mapping)?;
    assert!(nodes.is_none() || given.snapshot.running.is_empty());
    let mut models = ModelNames(std::mem::take(&mut given.snapshot.models));
    let mut tables = Vec::new();
    let known = given.warnings.len();
    if let Some(nodes) = nodes {
        let table = Table::read(nodes, &NODE_COLUMNS, mapping, List::Nodes)?;
        let machines = table.machines(&mut models)?;
        if machines.is_empty() {
            let text = format!("{}: there is no machine in it", nodes.name);
            return Err(PlanError::Mismatch(text));
        }
        let capacity = machines.iter().map(|machine| &machine.capacity);
        given.notes.extend(table.note());
        given
            .warnings
            .extend(table.warnings(capacity.map(|has| (has.cpu_milli, has.memory_mib))));
        given.snapshot.machines.extend(machines);
        given
            .snapshot
            .machines
            .sort_by(|left, right| left.name.cmp(&right.name));
        tables.push(table);
    }
    if let Some(tasks) = tasks {
        let mapping = Mapping {
            attributes: Vec::new(),
            ..mapping.clone()
        };
        let table = Table::read(tasks, &task_columns(&mapping), &mapping, List::Tasks)?;
        let all_little = table.has_little_memory() && tables.iter().any(Table::has_little_memory);
        for table in tables.iter().chain([&table]) {
            table.ask_units(&mapping, all_little)?;
        }
        let read = table.tasks(&mut models, &mut given.snapshot.constraints)?;
        let shapes = read.iter().map(|task| &task.task.shape);
        let sizes = shapes.map(|shape| (shape.cpu_milli, shape.memory_mib));
        given.notes.extend(table.note());
        given.warnings.extend(table.warnings(sizes));
        let read = without_trace(&mut given, &table, read);
        let (placed, arrivals): (Vec<_>, Vec<_>) =
            read.into_iter().partition(|task| !task.agent.is_empty());
        given
            .warnings
            .extend(running::repeated(&table, &placed, &arrivals));
        given
            .arrivals
            .extend(arrivals.into_iter().map(|task| task.task));
        if given.snapshot.running.is_empty() {
            let running = running::placed(&given.snapshot, &table, &placed);
            given.snapshot.running = running.map_err(|error| explained(error, &given))?;
        } else if let Some(first) = placed.first() {
            let text = "another input lists the running tasks: list only arriving tasks here";
            return Err(table.wrong_at(first.line, text.to_owned()));
        }
        tables.push(table);
    } else if let Some(table) = tables.first() {
        table.ask_units(mapping, false)?;
    }
    check_used(mapping, &tables)?;
    given.snapshot.models = models.0;
    given.notes.extend(given.warnings[known..].iter().cloned());
    Ok(given)
}

/// Moves the tasks that have times to the trace of `given`, and returns the others.
fn without_trace(given: &mut Given, table: &Table, all: Vec<Listed>) -> Vec<Listed> {
    let unknown = table.rows.iter().filter(|row| table.never_ran(row)).count();
    if unknown > 0 {
        given.warnings.push(format!(
            "{}: leaves out {} without a scheduled_time, whose run time is unknown",
            table.path,
            counted(&unknown, "line")
        ));
    }
    let mut others = Vec::new();
    for listed in all {
        match listed.lifetime {
            Some(lifetime) => given.trace.push((listed.task, lifetime)),
            None => others.push(listed),
        }
    }
    others
}

/// Rejects a `--column` mapping that names a column which none of the lists has.
fn check_used(mapping: &Mapping, tables: &[Table]) -> Result<(), PlanError> {
    for (index, column) in mapping.columns.iter().enumerate() {
        if !column.theirs.is_empty() && !tables.iter().any(|table| table.used.contains(&index)) {
            let headers = tables
                .iter()
                .map(|table| format!("{}: {}", table.path, table.header));
            return Err(columns::unused(column, &headers.collect::<Vec<_>>()));
        }
    }
    Ok(())
}

/// Appends the notes on how the input's columns were interpreted to an error about a line. They
/// help because the cause may be a column with an unexpected unit, or a column that was not
/// recognised.
fn explained(error: PlanError, given: &Given) -> PlanError {
    let PlanError::Line {
        path,
        line,
        mut problem,
    } = error
    else {
        return error;
    };
    let notes = given.notes.iter().chain(&given.warnings);
    notes.for_each(|note| problem += &format!("\n  {note}"));
    PlanError::Line {
        path,
        line,
        problem,
    }
}

/// Reads the types of machines that can be bought. Each has the number that is available, or `None`
/// for any number.
///
/// # Errors
/// If the list is invalid.
pub fn parse_types(
    list: ListText<'_>,
    models: &mut ModelNames,
) -> Result<Vec<(Machine, Option<usize>)>, PlanError> {
    let table = Table::read(list, &TYPE_COLUMNS, &Mapping::default(), List::Types)?;
    let mut types = Vec::new();
    for (machine, row) in table.machines(models)?.into_iter().zip(&table.rows) {
        let most = match table.text(row, 11) {
            "" => None,
            _ => Some(table.amount(row, 11, ITEMS_MAX as i64)? as usize),
        };
        if machine.price_milli.is_none() {
            return Err(table.wrong(row, "it has no price"));
        }
        let Capacity {
            cpu_milli,
            memory_mib,
            ..
        } = machine.capacity;
        if is_doubtful(cpu_milli, memory_mib) {
            let text = format!("{} has only {memory_mib} MiB of memory", machine.name);
            return Err(table.wrong(
                row,
                format!("{text}: write it in MiB, or call the column mem_gb"),
            ));
        }
        types.push((machine, most));
    }
    Ok(types)
}

/// Reads a forecast: moments, each with the factor by which the workload has grown until then.
///
/// # Errors
/// If the list is invalid, or has other columns than `when` and `factor`.
pub fn parse_growth(list: ListText<'_>) -> Result<Vec<(String, f64)>, PlanError> {
    let places = |names: &[&str]| {
        ["when", "factor"].map(|usual| names.iter().position(|name| columns::plain(name) == usual))
    };
    let grid = Grid::find(list, &|names| places(names).iter().flatten().count())?;
    let names: Vec<&str> = grid.header.iter().collect();
    let named = names.iter().filter(|name| !name.is_empty());
    let ([Some(when), Some(factor)], 2) = (places(&names), named.count()) else {
        let text = format!(
            "the columns must be when and factor, not {}",
            names.join(", ")
        );
        return Err(list.wrong(grid.line, text));
    };
    let moment = |row: &Row| {
        let [when, factor] = [when, factor].map(|at| row.cells.get(at).unwrap_or_default());
        let number = super::numbers::plain(factor, grid.separator).and_then(|number| {
            let why = |_| format!("factor is '{factor}': write 1.2 for 20 % more");
            number.parse().map_err(why)
        });
        Ok((
            when.to_owned(),
            number.map_err(|why| list.wrong(row.line, why))?,
        ))
    };
    grid.rows.iter().map(moment).collect()
}

impl Table {
    fn machines(&self, models: &mut ModelNames) -> Result<Vec<Machine>, PlanError> {
        let mut machines = Vec::new();
        let mut lines: BTreeMap<String, usize> = BTreeMap::new();
        for (row, count) in self.rows.iter().zip(self.counts(11, "machines")?) {
            let name = self.name(row)?;
            if count == 1 && self.list == List::Nodes && name.contains('[') && name.ends_with(']') {
                let text =
                    "seems to be several machines: write one line for each, as `sinfo -N` does";
                return Err(self.wrong(row, format!("'{name}' {text}")));
            }
            if let Some(line) = lines.insert(name.clone(), row.line) {
                return Err(self.wrong(row, format!("'{name}' is on line {line} already")));
            }
            let capacity = Capacity {
                cpu_milli: self.amount(row, 1, AMOUNT_MAX)?,
                memory_mib: self.amount(row, 2, AMOUNT_MAX)?,
                gpus: self.amount(row, 3, GPUS_MAX as i64)? as usize,
                model: self.read_cell(row, 4, |text| match text {
                    "" => Ok(Models::default()),
                    model => models.bit(model).map_err(|error| error.to_string()),
                })?,
                disk_mib: self.amount(row, 5, AMOUNT_MAX)?,
                ports: self.amount(row, 6, AMOUNT_MAX)?,
            };
            let mut attributes = self.read_cell(row, 7, cells::attributes)?;
            for (name, place) in &self.attributes {
                let value = row.cells.get(*place).unwrap_or_default();
                if !value.is_empty() {
                    attributes.insert(name.clone(), value.to_owned());
                }
            }
            let machine = Machine {
                name,
                reserved: self.read_cell(row, 8, |text| {
                    texts::parse_resources(text)
                        .and_then(|by_role| cells::reservations(by_role, &capacity))
                        .map_err(|error| error.to_string())
                })?,
                capacity,
                attributes,
                hostname: self.text(row, 9).to_owned(),
                alias: String::new(),
                price_milli: self.read_cell(row, 10, |text| match text {
                    "" => Ok(None),
                    price => cells::price(&self.plain(cells::without_currency(price))?)
                        .map(Some)
                        .map_err(|error| error.to_string()),
                })?,
                closed: row.is_out,
            };
            let numbered = |name: &str, number: usize| match (name, count) {
                ("", _) | (_, 1) => name.to_owned(),
                _ => format!("{name}-{number}"),
            };
            machines.extend((1..=count).map(|number| Machine {
                name: numbered(&machine.name, number),
                hostname: numbered(&machine.hostname, number),
                ..machine.clone()
            }));
        }
        Ok(machines)
    }

    /// How many machines or tasks each row stands for. The sum is checked against the limit before
    /// any machine or task is created.
    fn counts(&self, column: usize, what: &str) -> Result<Vec<usize>, PlanError> {
        let count = |row: &Row| match (self.count_column, self.text(row, column)) {
            (None, _) => Ok(1),
            (_, "") => {
                let text = format!("{} is empty: write 0 for none", self.names[column]);
                Err(self.wrong(row, text))
            }
            _ => Ok(self.amount(row, column, ITEMS_MAX as i64)? as usize),
        };
        let counts: Vec<usize> = self.rows.iter().map(count).collect::<Result<_, _>>()?;
        let checked = check_count(counts.iter().sum(), what).map_err(|error| error.to_string());
        checked.map_err(|why| PlanError::Mismatch(format!("{}: {why}", self.path)))?;
        Ok(counts)
    }

    fn tasks(
        &self,
        models: &mut ModelNames,
        constraints: &mut BTreeMap<Arc<str>, Vec<Constraint>>,
    ) -> Result<Vec<Listed>, PlanError> {
        let mut tasks = Vec::with_capacity(self.rows.len());
        let mut application: Arc<str> = Arc::default();
        let rows = self.rows.iter().zip(self.counts(12, "tasks")?);
        for (row, count) in rows.filter(|(row, _)| !row.is_out && !self.never_ran(row)) {
            let name = self.name(row)?;
            let named = match (self.text(row, 9), self.places[12]) {
                // In a list with counts, a row without an application is an application of its own.
                ("", Some(_)) => name.as_str(),
                (named, _) => named,
            };
            // Neighbours share the string, so that comparing their addresses is enough later.
            if *application != *named {
                application = Arc::from(named);
            }
            self.constraints(row, &application, constraints)?;
            let task = Task {
                name: name.clone(),
                shape: self.shape(row, models)?,
                role: self.read_cell(row, 8, |text| match text {
                    "" if self.qos(row).is_empty() => Ok(Arc::default()),
                    "" => Ok(Arc::from(self.qos(row))),
                    role => texts::role(role).map_err(|error| error.to_string()),
                })?,
                application: Arc::clone(&application),
                cost: self.amount(row, 11, AMOUNT_MAX)?,
            };
            let lifetime = self.lifetime(row)?;
            let listed = |task| Listed {
                task,
                lifetime,
                agent: self.text(row, 13).to_owned(),
                line: row.line,
            };
            if count == 1 {
                tasks.push(listed(task));
                continue;
            }
            tasks.extend((1..=count).map(|number| {
                listed(Task {
                    name: format!("{name}-{number}"),
                    ..task.clone()
                })
            }));
        }
        Ok(tasks)
    }

    fn shape(&self, row: &Row, models: &mut ModelNames) -> Result<Shape, PlanError> {
        let gpus = self.amount(row, 3, GPUS_MAX as i64)? as u32;
        let mut shape = Shape {
            cpu_milli: self.amount(row, 1, AMOUNT_MAX)?,
            memory_mib: self.amount(row, 2, AMOUNT_MAX)?,
            disk_mib: self.amount(row, 6, AMOUNT_MAX)?,
            ports: self.amount(row, 7, AMOUNT_MAX)?,
            gpus,
            ..Shape::default()
        };
        if gpus > 0 {
            shape.gpu_milli = match self.text(row, 4) {
                "" => WHOLE_GPU_MILLI,
                _ => self.amount(row, 4, i64::from(WHOLE_GPU_MILLI))? as i32,
            };
            shape.models = self.read_cell(row, 5, |text| {
                models.bits(text).map_err(|error| error.to_string())
            })?;
        }
        Ok(shape)
    }

    /// Adds the constraints of a row to those of its application. All rows of an application must
    /// have the same constraints, or none.
    fn constraints(
        &self,
        row: &Row,
        application: &Arc<str>,
        known: &mut BTreeMap<Arc<str>, Vec<Constraint>>,
    ) -> Result<(), PlanError> {
        let mut read = Vec::new();
        for text in self
            .text(row, 10)
            .split(';')
            .filter(|text| !text.is_empty())
        {
            let one = text.parse::<Constraint>();
            read.push(one.map_err(|error| self.wrong(row, error.to_string()))?);
        }
        if read.is_empty() {
            return Ok(());
        }
        if application.is_empty() {
            let texts = self.passed_over.iter().filter(|(_, place)| {
                let cell = row.cells.get(*place).unwrap_or_default();
                cell.contains(char::is_alphabetic)
            });
            let column = texts.map(|(name, _)| name.as_str()).next();
            let flag = format!("application={}", column.unwrap_or(&self.names[0]));
            let flag = match flag.contains(' ') {
                true => format!("'{flag}'"),
                false => flag,
            };
            let problem = format!(
                "constraints hold among the instances of an application, and this line names none: \
                 say which column does, such as --column {flag}"
            );
            return Err(self.wrong(row, problem));
        }
        let first = known
            .entry(Arc::clone(application))
            .or_insert_with(|| read.clone());
        match *first == read {
            true => Ok(()),
            false => Err(self.wrong(row, format!("'{application}' had other constraints before"))),
        }
    }

    fn name(&self, row: &Row) -> Result<String, PlanError> {
        match self.text(row, 0) {
            "" => Err(self.wrong(row, format!("{} is empty", self.names[0]))),
            name if is_total(name, self.list) => {
                let text = format!("'{name}' seems to sum up the other lines: delete this one");
                Err(self.wrong(row, text))
            }
            name => Ok(name.to_owned()),
        }
    }
}
