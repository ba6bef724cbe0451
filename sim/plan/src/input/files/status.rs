//! Reads the columns that say whether a machine accepts tasks, and whether a task has ended.

use super::columns::{List, Mapping, plain};
use super::table::Table;
use crate::PlanError;
use csv::StringRecord;

// All words are in the form that `plain` gives them.
const STATUS_COLUMNS: &str = "status state phase condition lifecycle powerstate connectionstate \
    nodestatus nodestate podphase jobstate jobstatus taskstate taskstatus availability";

/// Columns of machines in which "yes" means that it accepts no tasks, and those in which "no" does.
const OUT_IF_YES: &str = "cordoned unschedulable drain drained draining disabled deactivated \
    decommissioned retired offline closed down tainted";
const OUT_IF_NO: &str = "active enabled schedulable online ready inservice eligible eligibility";

const YES: &str = "true yes y 1 x ja eligible";
const NO: &str = "false no n 0 nein none ineligible";

const OPEN: &str = "ready up ok online active running inservice inuse inproduction production prod \
    live healthy available enabled schedulable connected poweredon on idle alloc allocated mix \
    mixed completing deployed operational eligible none";
const CLOSED: &str = "notready schedulingdisabled cordoned unschedulable drain drained draining \
    drng down offline disabled deactivated inactive decommissioned decommissioning retired dead \
    failed fail failing broken defective faulty disposed scrapped terminated stopped off \
    poweredoff disconnected notresponding outofservice ineligible unreachable";

const LIVE: &str = "running run r pending pd queued waiting starting staging active ready healthy \
    unhealthy up deploying containercreating crashloopbackoff terminating killing configuring \
    completing suspended requeued scheduled ok live none";
const ENDED: &str = "completed complete cd succeeded success successful finished done failed error \
    cancelled canceled killed terminated timeout evicted dead stopped exited ended lost gone \
    dropped outofmemory oomkilled nodefail bootfail deadline preempted deleted aborted";

/// What a cell says about its line. The greatest of a line's cells counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    In,
    /// The word is unknown, or it is about maintenance, which may be over when the plan counts.
    Unclear,
    Out,
}

fn among(word: &str, words: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

/// How the cells of a column are read.
type Reader = fn(&str) -> Standing;

fn of_word(word: &str, (is_in, is_out): (&str, &str)) -> Standing {
    match word {
        word if word.is_empty() || among(word, is_in) => Standing::In,
        word if among(word, is_out) => Standing::Out,
        _ => Standing::Unclear,
    }
}

fn of_machine(cell: &str) -> Standing {
    let words = cell.split([',', ';', '+', '|']).map(plain);
    let all = words.map(|word| of_word(&word, (OPEN, CLOSED)));
    all.max().unwrap_or(Standing::In)
}

fn of_task(cell: &str) -> Standing {
    // Slurm writes `CANCELLED by 1000`, and Mesos `TASK_FAILED`.
    let word = plain(cell.split(" by ").next().unwrap_or_default());
    of_word(word.trim_start_matches("task"), (LIVE, ENDED))
}

/// Tasks of a list have no tolerations, so only a taint that is a mere preference leaves room.
fn of_taints(cell: &str) -> Standing {
    let text = plain(cell).replace("prefernoschedule", "");
    match plain(cell).as_str() {
        _ if text.contains("noschedule") || text.contains("noexecute") => Standing::Out,
        word if word.contains("prefernoschedule") => Standing::In,
        word => of_word(word, (NO, "")),
    }
}

fn reader(list: List, name: &str) -> Option<Reader> {
    let is_status = among(name, STATUS_COLUMNS);
    match list {
        List::Tasks if is_status => Some(of_task),
        List::Tasks | List::Types => None,
        List::Nodes if is_status => Some(of_machine),
        List::Nodes if among(name, "taints taint") => Some(of_taints),
        List::Nodes if among(name, OUT_IF_YES) => Some(|cell| of_word(&plain(cell), (NO, YES))),
        List::Nodes if among(name, OUT_IF_NO) => Some(|cell| of_word(&plain(cell), (YES, NO))),
        List::Nodes
            if among(
                name.trim_start_matches("in").trim_end_matches("mode"),
                "maintenance quarantine",
            ) =>
        {
            Some(|cell| of_word(&plain(cell), (NO, "")))
        }
        List::Nodes => None,
    }
}

impl Table {
    /// Marks the rows of machines that accept no tasks, and of tasks that have ended. If the user
    /// names a column as `status`, unclear words count as that too.
    pub(super) fn mark(
        &mut self,
        header: &StringRecord,
        mapping: &Mapping,
    ) -> Result<(), PlanError> {
        let named = mapping.named("status", self.list, header);
        self.used.extend(named.map(|(index, _)| index));
        let named = named.map(|(_, column)| column.theirs.as_str());
        // In a trace, all tasks that ever ran are the workload.
        let is_trace = header.iter().any(|name| name == "deletion_time");
        if named == Some("") || named.is_none() && is_trace {
            return Ok(());
        }
        for (place, name) in header.iter().enumerate() {
            let guessed = reader(self.list, &plain(name)).filter(|_| !self.is_read(place));
            let by_user = reader(self.list, "status").filter(|_| named == Some(name));
            let Some(read) = guessed.or(by_user) else {
                continue;
            };
            self.status_columns.push(place);
            for index in 0..self.rows.len() {
                let cell = self.rows[index].cells.get(place).unwrap_or_default();
                let standing = read(cell);
                if standing == Standing::Unclear && named.is_none() {
                    return Err(self.ask_status(self.rows[index].line, name, cell));
                }
                self.rows[index].is_out |= standing != Standing::In;
            }
        }
        if self.list == List::Tasks
            && self
                .rows
                .first()
                .is_some_and(|_| self.rows.iter().all(|row| row.is_out))
        {
            let question = "all of its tasks have ended. Are they the workload to plan with?";
            return Err(self.ask(question, &[("yes", "status=".to_owned())]));
        }
        Ok(())
    }

    fn ask_status(&self, line: usize, name: &str, cell: &str) -> PlanError {
        let question = match self.list {
            List::Tasks => "Is that task over?",
            _ => "Is that machine out of use?",
        };
        let answers = [
            (
                "yes, and so is every line with an unknown word",
                format!("status={name}"),
            ),
            ("no, count all lines", "status=".to_owned()),
        ];
        self.ask(
            &format!("'{name}' is '{cell}' on line {line}. {question}"),
            &answers,
        )
    }

    /// A note for the user on the marked rows.
    pub(super) fn marked(&self) -> Option<String> {
        let mut out = self.rows.iter().filter(|row| row.is_out);
        let first = out.next()?;
        let others = match out.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let what = match self.list {
            List::Tasks => "left out as ended",
            _ => "without room for more tasks",
        };
        let (name, list) = (self.text(first, 0), self.list.name());
        Some(format!(
            "{what}: '{name}'{others}. To count all lines: --column {list}.status="
        ))
    }
}
