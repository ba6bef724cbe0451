//! Reads the columns that say whether a machine accepts tasks, and whether a task has ended.

use super::columns::{List, Mapping, plain};
use super::table::Table;
use crate::PlanError;
use csv::StringRecord;
use std::collections::BTreeSet;

// All words in these lists are normalized as by the function `word`. A column matches if its name
// ends with one of them.
const STATUS_COLUMNS: &str = "status state phase condition lifecycle availability zustand estado \
    statut stato";

/// The names of yes/no columns in machine lists. In the first list, "yes" means that the machine
/// accepts no tasks; in the second, "no" means that.
const OUT_IF_YES: &str = "cordoned unschedulable drain drained draining disabled deactivated \
    decommissioned retired offline closed down tainted inactive";
const OUT_IF_NO: &str = "active enabled schedulable online ready inservice eligible eligibility";

const YES: &str = "true yes y 1 x ja eligible";
const NO: &str = "false no n 0 nein none ineligible";

const OPEN: &str = "ready up ok online active running inservice inuse inproduction production prod \
    live healthy available enabled schedulable connected poweredon on idle alloc allocated mix \
    mixed completing deployed installed operational eligible none green spot ondemand normal";
const CLOSED: &str = "notready schedulingdisabled cordoned unschedulable drain drained draining \
    drng down offline disabled deactivated inactive decommissioned decommissioning retired dead \
    failed fail failing broken defective faulty disposed scrapped terminated stopped off \
    poweredoff deallocated disconnected notresponding outofservice ineligible unreachable";

// `Error` and `OOMKilled` are in neither list: a pod that shows them may be about to restart.
const LIVE: &str = "running run r pending pd queued waiting starting staging active ready healthy \
    unhealthy up deploying containercreating crashloopbackoff terminating killing configuring \
    completing cg suspended requeued scheduled ok live none poweredon degraded";
const ENDED: &str = "completed complete cd succeeded success successful finished done failed f \
    cancelled canceled ca killed terminated timeout to evicted dead stopped exited ended lost gone \
    dropped outofmemory nodefail bootfail deadline preempted deleted aborted poweredoff";

/// If a column's cells contain one of these words, it is treated as a status column, whatever its
/// name is.
const TELLING: &str =
    "retired decommissioned cordoned notready drained completed succeeded finished";

/// The maximum number of status words that are listed in one question to the user.
const SHOWN_MAX: usize = 12;

/// What a status cell says about its row. If a row has several status cells, the variant that sorts
/// last wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    In,
    /// The word is unknown, or it indicates maintenance, which may be over by the time that the
    /// plan is carried out.
    Unclear,
    Out,
}

fn among(word: &str, words: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

/// Normalizes a cell by lowercasing it and removing separators. Other symbols are kept, because a
/// tick mark or Slurm's `*` has a meaning.
fn word(cell: &str) -> String {
    let signs = cell
        .chars()
        .filter(|c| !c.is_whitespace() && !"_-.<>".contains(*c));
    signs.flat_map(char::to_lowercase).collect()
}

/// A function that interprets one cell of a status column, to decide whether the row's machine or
/// task is included.
type Reader = fn(&str) -> Standing;

fn of_word(word: &str, is_in: &str, is_out: &str) -> Standing {
    match word {
        word if word.is_empty() || among(word, is_in) => Standing::In,
        word if among(word.trim_end_matches(['*', '~', '+']), is_out) => Standing::Out,
        _ => Standing::Unclear,
    }
}

fn of_machine(cell: &str) -> Standing {
    let words = cell.trim_start_matches("VM ").split([',', ';', '+', '|']);
    let all = words.map(|part| of_word(&word(part), OPEN, CLOSED));
    all.max().unwrap_or(Standing::In)
}

fn of_task(cell: &str) -> Standing {
    // Slurm writes `CANCELLED by 1000`, and Mesos `TASK_FAILED`.
    let word = word(cell.split(" by ").next().unwrap_or_default());
    of_word(word.trim_start_matches("task"), LIVE, ENDED)
}

/// Determines from a machine's Kubernetes taints whether it accepts tasks. Tasks that are read from
/// a list have no tolerations, so a `NoSchedule` or `NoExecute` taint excludes them.
/// `PreferNoSchedule` does not.
fn of_taints(cell: &str) -> Standing {
    let word = word(cell);
    let binding = word.replace("prefernoschedule", "");
    if binding.contains("noschedule") || binding.contains("noexecute") {
        return Standing::Out;
    }
    if binding == word {
        of_word(&word, NO, "")
    } else {
        Standing::In
    }
}

fn of_active(cell: &str) -> Standing {
    // An empty cell is ambiguous: people tick only the active rows, or mark only the inactive ones.
    if cell.is_empty() {
        Standing::Unclear
    } else {
        of_word(&word(cell), YES, NO)
    }
}

fn reader(list: List, name: &str) -> Option<Reader> {
    let ends = |words: &str| words.split(' ').any(|word| name.ends_with(word));
    // Match only whole parts of the name: `spec.unschedulable` matches `unschedulable`, but
    // `shutdown` does not match `down`.
    let is = |words: &str| {
        among(
            name.trim_start_matches("spec").trim_start_matches("is"),
            words,
        )
    };
    let mode = name.trim_start_matches("in").trim_end_matches("mode");
    match list {
        List::Tasks if ends(STATUS_COLUMNS) || name == "st" => Some(of_task),
        List::Tasks | List::Types => None,
        List::Nodes if ends(STATUS_COLUMNS) => Some(of_machine),
        List::Nodes if ends("taints taint") => Some(of_taints),
        List::Nodes if is(OUT_IF_YES) => Some(|cell| of_word(&word(cell), NO, YES)),
        List::Nodes if is(OUT_IF_NO) => Some(of_active),
        List::Nodes if among(mode, "maintenance quarantine") => {
            Some(|cell| of_word(&word(cell), NO, ""))
        }
        List::Nodes => None,
    }
}

impl Table {
    /// The distinct values in a column.
    fn cells(&self, place: usize) -> BTreeSet<&str> {
        self.rows
            .iter()
            .map(|row| row.cells.get(place).unwrap_or_default())
            .collect()
    }

    /// The status columns, which say whether a row is in use, each with the function that
    /// interprets its cells.
    fn readers(&self, header: &StringRecord, named: Option<&str>) -> Vec<(usize, Reader)> {
        let column = |(place, name): (usize, &str)| {
            if named == Some(name) {
                return reader(self.list, &plain(name)).or(reader(self.list, "status"));
            }
            let cells = self.cells(place);
            let is_state_of_usa = |cell: &&str| {
                cell.len() == 2
                    && cell.bytes().all(|byte| byte.is_ascii_uppercase())
                    && *cell != "UP"
            };
            if self.list == List::Nodes && cells.iter().all(is_state_of_usa) {
                return None;
            }
            let is_telling = cells.iter().any(|cell| among(&word(cell), TELLING));
            let by_cells = reader(self.list, "status").filter(|_| is_telling);
            let read = reader(self.list, &plain(name)).or(by_cells)?;
            // Ignore a column that has the same unknown word in every row, because it does not
            // distinguish any rows.
            let is_uniform = self.rows.len() > 1 && cells.len() == 1;
            let is_mute = is_uniform && cells.iter().all(|cell| read(cell) == Standing::Unclear);
            (!is_mute).then_some(read)
        };
        let unread = header
            .iter()
            .enumerate()
            .filter(|(place, name)| named == Some(name) || !self.is_read(*place));
        unread
            .filter_map(|one| Some((one.0, column(one)?)))
            .collect()
    }

    /// Marks the rows of machines that accept no tasks, and of tasks that have ended.
    pub(super) fn mark(
        &mut self,
        header: &StringRecord,
        mapping: &Mapping,
    ) -> Result<(), PlanError> {
        let named = mapping.named("status", self.list, header);
        self.used.extend(named.map(|(index, _)| index));
        let named = named.map(|(_, column)| column.theirs.as_str());
        // A list with `deletion_time` is a historical trace. Its workload is all tasks that ever
        // ran, so their status is ignored.
        let is_trace = header.iter().any(|name| name == "deletion_time");
        if named == Some("") || named.is_none() && is_trace {
            return Ok(());
        }
        let is_listed = |cell: &str| mapping.out_of_use.iter().any(|out| word(out) == word(cell));
        for (place, read) in self.readers(header, named) {
            let mut unclear = self.cells(place);
            unclear.retain(|cell| read(cell) == Standing::Unclear);
            // Do not ask about unknown words if the user named the status column, or listed one of
            // these words with `--out-of-use`. The user is then assumed to have checked the others.
            let is_answered = named.is_some() || unclear.iter().any(|cell| is_listed(cell));
            if !unclear.is_empty() && !is_answered {
                return Err(self.ask_status(&header[place], &unclear));
            }
            self.consulted.push(place);
            for row in &mut self.rows {
                let cell = row.cells.get(place).unwrap_or_default();
                row.is_out |= match read(cell) {
                    Standing::In => false,
                    Standing::Unclear => is_listed(cell),
                    Standing::Out => true,
                };
            }
        }
        let all_out = !self.rows.is_empty() && self.rows.iter().all(|row| row.is_out);
        if self.list == List::Tasks && all_out {
            let question = "all of its tasks have ended. Are they the workload to plan with?";
            return Err(self.ask(question, &[("yes", "status=".to_owned())]));
        }
        Ok(())
    }

    fn ask_status(&self, name: &str, words: &BTreeSet<&str>) -> PlanError {
        let what = match self.list {
            List::Tasks => "a task is over",
            _ => "a machine is out of use",
        };
        let flags: Vec<String> = words
            .iter()
            .take(SHOWN_MAX)
            .map(|word| format!("\n  --out-of-use '{word}'"))
            .collect();
        let question = format!(
            "which words in '{name}' mean that {what}? Add the flag for each:{}",
            flags.concat()
        );
        self.ask(&question, &[("if none does", format!("status={name}"))])
    }

    /// A note for the user about the rows that were marked as out of use.
    pub(super) fn marked(&self) -> Option<String> {
        let mut out = self.rows.iter().filter(|row| row.is_out);
        let first = out.next()?;
        let others = match out.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let what = match self.list {
            List::Tasks => "left out as ended",
            _ => "closed to new tasks",
        };
        let name = self.text(first, 0);
        let list = self.list.name();
        Some(format!(
            "{what}: '{name}'{others}. To count all lines: --column {list}.status="
        ))
    }
}
