//! Decides which column contains an amount, and in which unit. If the list is ambiguous, the user
//! gets a question instead of a result that may be wrong.

use super::columns::{self, List, Mapping, plain};
use super::grid::Row;
use super::table::{Table, with_unit};
use crate::PlanError;
use crate::input::size::is_doubtful;
use csv::StringRecord;

/// The standard columns whose values are amounts.
const AMOUNTS: [&str; 6] = [
    "cpu_milli",
    "memory_mib",
    "disk_mib",
    "gpu",
    "num_gpu",
    "count",
];

/// Two columns count as having the same values if they differ by at most this fraction. That covers
/// the difference between GB and GiB.
const TOLERANCE: f64 = 0.08;

/// Ambiguous column names: hardware inventories use them for the number of sockets, and other lists
/// for the number of cores.
const CPUS_OR_SOCKETS: [&str; 4] = ["cpu", "cpus", "cpucount", "numcpus"];
const SOCKETS: [&str; 6] = [
    "sockets",
    "socket",
    "cpusockets",
    "numsockets",
    "socketcount",
    "processors",
];
const CORES_PER_SOCKET: [&str; 5] = [
    "corespercpu",
    "corespersocket",
    "coresperprocessor",
    "corescpu",
    "coressocket",
];
const SOCKETS_MAX: f64 = 8.0;

/// With this much memory per "cpu", the column probably counts sockets. Machines do not have this
/// much per core, but many have it per socket.
const MIB_PER_SOCKET: f64 = 48.0 * 1024.0;

/// If a list has more memory per cpu than this, its memory column is probably in KiB or bytes, not
/// MiB.
const MIB_PER_CPU_MAX: i64 = 256 * 1024;

/// Parts of the names of columns that may say how many machines or tasks a line stands for.
const HOW_MANY: &str = "qty quantity count replica instances number desired copies amount units \
                        servers nodes hosts machines tasks stück stueck menge \
    quantit cantidad pcs pieces aantal antal 数量 台数 количество";

/// Parts of column names which show that the column is not the number of machines or tasks, but
/// counts or numbers something else.
const SOMETHING_ELSE: &str = "cpu core gpu disk drive nic socket restart vm thread port dimm mem \
                              ram account serial asset rack slot retr fail error order phone part";

/// The index of a column in the file, and the factor by which its values are multiplied.
type Choice = (usize, f64);

impl Table {
    fn number(&self, row: &Row, place: usize) -> Option<f64> {
        self.plain(row.cells.get(place)?).ok()?.parse().ok()
    }

    /// Parses the amount in the cell at index `place` of `row`, and converts it to the unit of the
    /// standard column named `usual`. `None` if the cell is missing or is not a number.
    fn value(&self, row: &Row, (place, factor): Choice, usual: &str) -> Option<f64> {
        let (number, factor) = with_unit(row.cells.get(place)?, usual, factor);
        Some(self.plain(number).ok()?.parse::<f64>().ok()? * factor)
    }

    /// The amounts in a requested column.
    fn values(&self, column: usize) -> impl Iterator<Item = f64> {
        let usual = self.usual[column];
        let factor = self.factors[column];
        let value = move |row| self.value(row, (self.places[column]?, factor), usual);
        self.rows.iter().filter_map(value)
    }

    fn numbers(&self, place: usize) -> impl Iterator<Item = f64> {
        self.rows
            .iter()
            .filter_map(move |row| self.number(row, place))
    }

    /// Whether the numbers in these columns pass `test`, in all rows that have them.
    fn always<const N: usize>(&self, places: [usize; N], test: impl Fn([f64; N]) -> bool) -> bool {
        self.rows.iter().all(|row| {
            let numbers = places.map(|place| self.number(row, place));
            numbers.contains(&None) || test(numbers.map(Option::unwrap_or_default))
        })
    }

    pub(super) fn ask(&self, question: &str, answers: &[(&str, String)]) -> PlanError {
        let list = self.list.name();
        let lines = answers.iter().map(|(when, column)| match self.list {
            List::Types => String::new(),
            _ => format!("\n  {when}: --column '{list}.{column}'"),
        });
        let advice = match self.list {
            List::Types => " Delete the other one.".to_owned(),
            _ => lines.collect(),
        };
        PlanError::Mismatch(format!("{}: {question}{advice}", self.path))
    }

    /// Chooses the file's column for the standard column `usual`, if the file has it only under
    /// other names. This may append a computed column to the table.
    pub(super) fn choose(
        &mut self,
        usual: &str,
        header: &mut StringRecord,
    ) -> Result<Option<Choice>, PlanError> {
        let named = columns::guess(usual, self.list, header);
        if !AMOUNTS.contains(&usual) {
            return Ok(named.first().copied());
        }
        // Consider only columns that contain numbers: a column named `CPU` may hold the processor's
        // model instead.
        let has_numbers =
            |one: &Choice| (self.rows.iter()).any(|row| self.value(row, *one, usual).is_some());
        let found: Vec<Choice> = named.iter().copied().filter(has_numbers).collect();
        if usual == "cpu_milli"
            && let Some(cores) = self.cores_of_sockets(&found, header)?
        {
            return Ok(Some(cores));
        }
        let Some((first, others)) = found.split_first() else {
            // No candidate contains numbers. Return the first one anyway, so that reading its first
            // cell gives a specific error.
            return Ok(named.first().copied());
        };
        let agrees = |other: &Choice| {
            let near = |(one, other): (f64, f64)| (one - other).abs() <= TOLERANCE * one.max(other);
            let both = |row| {
                self.value(row, *first, usual)
                    .zip(self.value(row, *other, usual))
            };
            self.rows.iter().filter_map(both).all(near)
        };
        if others.iter().all(agrees) {
            return Ok(Some(*first));
        }
        let answer = |(place, factor): &Choice| {
            let theirs = columns::shown(&header[*place], *factor).replace('\'', "");
            (&header[*place], format!("{usual}={theirs}"))
        };
        let question = format!(
            "which column has {}? These differ:",
            columns::meaning(usual)
        );
        Err(self.ask(&question, &Vec::from_iter(found.iter().map(answer))))
    }

    /// Handles lists that give sockets and cores per socket. Returns the column with each machine's
    /// total number of cores.
    fn cores_of_sockets(
        &mut self,
        found: &[Choice],
        header: &mut StringRecord,
    ) -> Result<Option<Choice>, PlanError> {
        let find = |names: &[&str]| header.iter().position(|own| names.contains(&&*plain(own)));
        let each = find(&CORES_PER_SOCKET);
        let named = find(&SOCKETS);
        let sockets = named.or_else(|| find(&CPUS_OR_SOCKETS));
        let mut totals: Vec<Choice> = found
            .iter()
            .filter(|(place, _)| Some(*place) != sockets)
            .copied()
            .collect();
        if each.is_some() && totals.len() > 1 {
            // In a list that also describes the hardware, `vcpus` is the sum over the host's
            // virtual machines, and not the host's capacity.
            totals.retain(|(place, _)| plain(&header[*place]) != "vcpus");
        }
        let (sockets, each) = match (sockets, each, &*totals) {
            (Some(sockets), Some(each), [total]) => {
                let is_product = |[sockets, each, all]: [f64; 3]| sockets * each == all;
                let is_settled = self.always([sockets, each, total.0], is_product);
                return Ok(is_settled.then_some(*total));
            }
            (Some(sockets), Some(each), []) => (sockets, each),
            // Ask the user what `Cores` means. In the output of Slurm and other tools, a table that
            // also has a column of sockets gives cores per socket, not the total.
            (Some(sockets), None, [(cores, _)])
                if named.is_some()
                    && ["cores", "cpucores"].contains(&&*plain(&header[*cores]))
                    && self.numbers(sockets).any(|count| count > 1.0) =>
            {
                return Err(self.ask_sockets(&header[*cores], &header[sockets]));
            }
            _ => return Ok(None),
        };
        let are_sockets = |[sockets, each]: [f64; 2]| sockets <= SOCKETS_MAX && sockets < each;
        if named.is_none() && !self.always([sockets, each], are_sockets) {
            return match self.numbers(sockets).all(|count| count > SOCKETS_MAX) {
                true => Ok(None),
                false => Err(self.ask_sockets(&header[sockets], &header[each])),
            };
        }
        let place = header.len();
        for index in 0..self.rows.len() {
            let [sockets, each] = [sockets, each].map(|at| self.number(&self.rows[index], at));
            let cores = sockets.zip(each).map(|(sockets, each)| sockets * each);
            let cells = &mut self.rows[index].cells;
            cells.truncate(place);
            (cells.len()..place).for_each(|_| cells.push_field(""));
            cells.push_field(&cores.map(|cores| cores.to_string()).unwrap_or_default());
        }
        self.consulted.extend([sockets, each]);
        header.push_field(&format!("{} times {}", &header[sockets], &header[each]));
        Ok(Some((place, 1e3)))
    }

    fn ask_sockets(&self, column: &str, times: &str) -> PlanError {
        let question = format!(
            "does '{column}' count all cores of a machine? If it must be multiplied by \
             '{times}', add a column `cpus` with the product, and name that one."
        );
        self.ask(
            &question,
            &[("if it does", format!("cpu_milli={column}*1000"))],
        )
    }

    /// Returns an error that asks the user whether a column is the number of machines or tasks per
    /// line, if that is unclear.
    pub(super) fn ask_count(
        &self,
        header: &StringRecord,
        mapping: &Mapping,
    ) -> Result<(), PlanError> {
        if self.list == List::Types || mapping.named("count", self.list, header).is_some() {
            return Ok(());
        }
        let has = |name: &str, parts: &str| parts.split(' ').any(|part| name.contains(part));
        let is_line_number = |place: usize| {
            let mut numbers = self.numbers(place).zip(1..);
            self.rows.len() > 2 && numbers.all(|(number, line)| number == f64::from(line))
        };
        let is_doubtful = |(place, name): &(usize, &str)| match self.count_column {
            // A count column named `number` may really hold IDs. Ask if its values are ascending,
            // as IDs are even after lines were deleted.
            Some(count) => {
                let goes_up = || self.numbers(count).is_sorted_by(|one, next| one < next);
                count == *place && plain(name) == "number" && self.rows.len() > 1 && goes_up()
            }
            None => {
                let name = name.to_lowercase();
                !self.is_read(*place)
                    && (has(&name, HOW_MANY) || name == "n")
                    && !has(&name, SOMETHING_ELSE)
                    && self.numbers(*place).any(|number| number != 1.0)
                    && self.numbers(*place).all(|number| number.fract() == 0.0)
                    && !is_line_number(*place)
            }
        };
        let Some((_, name)) = header.iter().enumerate().find(is_doubtful) else {
            return Ok(());
        };
        let what = if self.list == List::Nodes {
            "machines"
        } else {
            "tasks"
        };
        let question = format!("does '{name}' say how many {what} a line stands for?");
        let answers = [
            ("yes", format!("count={name}")),
            ("no", "count=".to_owned()),
        ];
        Err(self.ask(&question, &answers))
    }

    /// Returns the total CPUs (in thousandths) and the total memory (in MiB) of the table's rows.
    fn sums(&self) -> (i64, i64) {
        let sum = |column| self.values(column).sum::<f64>() as i64;
        (sum(1), sum(2))
    }

    /// Whether any cell of the memory column ends with a unit, as in `2 GiB`.
    fn has_units(&self) -> bool {
        (self.rows.iter()).any(|row| self.text(row, 2).ends_with(char::is_alphabetic))
    }

    /// Whether the memory seems to be in GiB, though it was read as MiB.
    pub(super) fn has_little_memory(&self) -> bool {
        let (cpu_milli, memory_mib) = self.sums();
        is_doubtful(cpu_milli, memory_mib) && !self.has_units()
    }

    /// Returns an error that asks the user for the unit of a column, if its name has no unit and
    /// its amounts are implausible. Very little memory is accepted if `all_little` is set, because
    /// the lists of machines and tasks then evidently use the same unit.
    pub(super) fn ask_units(&self, mapping: &Mapping, all_little: bool) -> Result<(), PlanError> {
        let is_guessed = |usual: &str| {
            self.used
                .iter()
                .all(|at| mapping.columns[*at].usual != usual)
        };
        let cpus = &self.names[1];
        let memory = &self.names[2];
        let (cpu_milli, memory_mib) = self.sums();
        let mib_per_cpu = memory_mib.saturating_mul(1000) / cpu_milli.max(1);
        let hints = "core kern socket sockel thread xeon epyc processor";
        let is_hint = |text: &str| hints.split(' ').any(|hint| plain(text).contains(hint));
        let has_hint = self.passed_over.iter().any(|(name, place)| {
            let first = self.rows.first().and_then(|row| row.cells.get(*place));
            is_hint(name) || first.is_some_and(is_hint)
        });
        let may_be_sockets = self.list == List::Nodes
            && is_guessed("cpu_milli")
            && CPUS_OR_SOCKETS.contains(&&*plain(cpus))
            && self
                .values(1)
                .all(|milli| milli <= SOCKETS_MAX * 1e3 && milli % 1e3 == 0.0)
            && (has_hint
                || (MIB_PER_SOCKET..64.0 * MIB_PER_SOCKET).contains(&(mib_per_cpu as f64)));
        if may_be_sockets {
            let question = format!("does '{cpus}' count cores or sockets?");
            let answers = [
                ("cores", format!("cpu_milli={cpus}*1000")),
                ("sockets of 16 cores", format!("cpu_milli={cpus}*16000")),
            ];
            return Err(self.ask(&question, &answers));
        }
        let has_unit = !["mem", "memory", "ram"].contains(&&*plain(memory)) || self.has_units();
        let is_much = cpu_milli > 0 && mib_per_cpu > MIB_PER_CPU_MAX;
        let is_odd = is_much || !all_little && is_doubtful(cpu_milli, memory_mib);
        if has_unit || !is_guessed("memory_mib") || !is_odd {
            return Ok(());
        }
        let question =
            format!("in which unit is '{memory}'? In MiB, it is {mib_per_cpu} MiB for each cpu.");
        let units = [
            ("GiB", "*1024"),
            ("MiB", "*1"),
            ("KiB", "/1024"),
            ("bytes", "/1048576"),
        ];
        let answers = units.map(|(unit, by)| (unit, format!("memory_mib={memory}{by}")));
        Err(self.ask(&question, &answers))
    }
}
