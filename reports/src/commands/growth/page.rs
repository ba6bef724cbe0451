//! Judges the samples, and writes the report.

use super::cost::{Cost, Sample};
use super::{FACTOR, Measured, REASONS, Row, Subject, picture, planner};
use crate::Report;
use crate::commands::Error;
use std::collections::BTreeMap;
use tepui_render::{Cell, Table};

/// The highest ratio that counts as linear growth. It allows for a logarithmic factor and noise.
pub(super) const LIMIT: f64 = 13.0;

/// By how many rounds one side of the limit must lead. Single rounds vary with the host's load.
const LEAD: usize = 3;

/// No ratio has a smaller denominator. Less CPU time is mostly noise, and less memory fits into
/// what an allocator keeps anyway.
const FLOOR: Cost = Cost {
    seconds: 0.005,
    megabytes: 5.0,
};

const ISOLATION: &str = "`executor-tasks` and `volumes`: all that the agent can apply on this \
    host. The other rows start no container.";

const METHOD: &str = "Each sample has a new cluster with one master and default settings, except \
    that tasks are replaced without a pause. Most have 100 simulated agents. Requests are sent one \
    at a time, and a case fails unless the cluster shows the result of all its work. The data \
    files have each case's work and size, each process, and the planner's times and answers.";

const SUBTRACTION: &str = "A fixed cost would hide a quadratic one, so the cost of a single thing \
    and the idle cost are subtracted. CPU time excludes child processes such as containers, and \
    memory is the rise of the peak. A round runs both sizes. Rounds are added until three more are \
    on one side of the limit than on the other, and the median counts. A cost below 5 ms or 5 MB \
    counts as that much, so its ratio is a lower bound (`>`).";

/// A cost at both sizes.
struct Growth {
    usual: f64,
    large: f64,
    floor: f64,
}

impl Growth {
    fn ratio(&self) -> f64 {
        self.large / self.usual.max(self.floor)
    }

    fn is_above_limit(&self) -> bool {
        self.ratio() > LIMIT
    }

    fn shown(&self) -> String {
        if self.large < self.floor {
            return String::from("negligible");
        }
        let bound = if self.usual < self.floor { "> " } else { "" };
        let mark = if self.is_above_limit() { " (!)" } else { "" };
        format!("{bound}{:.1}{mark}", self.ratio())
    }
}

/// How the costs of one process grow in one row.
struct Line {
    process: &'static str,
    cpu: Growth,
    memory: Growth,
    /// The CPU ratio of each round.
    rounds: Vec<f64>,
    /// The ratio of the steps, if the process is a command that searches.
    steps: Option<f64>,
}

impl Line {
    /// Splits the CPU ratio of a search into the number of its steps and the cost of each.
    fn search(&self) -> Option<String> {
        let steps = self.steps?;
        let each = self.cpu.ratio() / steps;
        Some(format!(
            "{steps:.1} times the steps, at {each:.2} times the CPU each"
        ))
    }
}

/// The lower of the two middle values if there is no single one, because noise only adds.
fn median<T>(mut all: Vec<T>, value: impl Fn(&T) -> f64) -> T {
    all.sort_by(|a, b| value(a).total_cmp(&value(b)));
    all.swap_remove((all.len() - 1) / 2)
}

fn steps_ratio(measured: &Measured) -> Option<f64> {
    // The same input gives the same steps in each round.
    let usual = planner::steps(measured.usual[0].whole.as_ref()?);
    let large = planner::steps(measured.large[0].whole.as_ref()?);
    (usual > 0 && large > 0).then(|| large as f64 / usual as f64)
}

fn lines(measured: &Measured) -> Vec<Line> {
    let mut lines = Vec::new();
    for (index, (process, _)) in measured.usual[0].costs.iter().enumerate() {
        let rounds = |part: fn(Cost) -> f64| {
            let growth = |(usual, large): (&Sample, &Sample)| Growth {
                usual: part(usual.costs[index].1),
                large: part(large.costs[index].1),
                floor: part(FLOOR),
            };
            Vec::from_iter(measured.usual.iter().zip(&measured.large).map(growth))
        };
        let cpu = rounds(|cost| cost.seconds);
        lines.push(Line {
            process,
            rounds: cpu.iter().map(Growth::ratio).collect(),
            cpu: median(cpu, Growth::ratio),
            memory: median(rounds(|cost| cost.megabytes), Growth::ratio),
            steps: steps_ratio(measured),
        });
    }
    lines
}

/// Whether the rounds so far show on which side of the limit the CPU time of each process is.
pub(super) fn is_decided(measured: &Measured) -> bool {
    lines(measured).iter().all(|line| has_lead(&line.rounds))
}

fn has_lead(ratios: &[f64]) -> bool {
    let above = ratios.iter().filter(|ratio| **ratio > LIMIT).count();
    above.abs_diff(ratios.len() - above) >= LEAD
}

/// The ratios of a row, for the terminal.
pub(super) fn summary(row: &Row, result: &Result<Measured, Error>) -> String {
    let measured = match result {
        Ok(measured) => measured,
        Err(Error(why)) => return format!("{}: not measured: {why}", row.name),
    };
    let describe = |line: &Line| {
        let Line { cpu, memory, .. } = line;
        format!(
            "{}, {}: CPU {} ({:.3} s, {:.3} s), memory {} ({:.1} MB, {:.1} MB) {}",
            row.name,
            line.process,
            cpu.shown(),
            cpu.usual,
            cpu.large,
            memory.shown(),
            memory.usual,
            memory.large,
            line.search().unwrap_or_default()
        )
    };
    let lines: Vec<String> = lines(measured).iter().map(describe).collect();
    lines.join("\n")
}

pub(super) fn report(results: &[(Row, Result<Measured, Error>)]) -> Report {
    let mut judged = Vec::new();
    let mut failures = Table::new(&["not measured", "why"]);
    let mut answers = planner::table();
    for (row, result) in results {
        match result {
            Ok(measured) => {
                judged.push((row, lines(measured)));
                add_answers(row, measured, &mut answers);
            }
            Err(Error(why)) => failures.row([row.name.to_owned(), why.replace('\n', " ")]),
        }
    }
    let mut report = Report::new("How costs grow", ISOLATION);
    report.result(result(&judged));
    if !failures.is_empty() {
        report.table(failures);
    }
    if !judged.is_empty() {
        let bars = judged
            .iter()
            .map(|(row, lines)| (row.name, highest_ratio(lines)));
        report.picture("growth", picture::TITLE, picture::draw(bars.collect()));
        report.data("growth", figures(&judged));
    }
    if let Some(text) = exceptions(&judged) {
        report.text(text);
    }
    report.method(METHOD);
    report.method(SUBTRACTION);
    if !answers.is_empty() {
        report.method(planner::CLUSTERS);
        report.data("growth-planner", answers);
    }
    report
}

/// The highest ratio of any process, for CPU time or memory.
fn highest_ratio(lines: &[Line]) -> f64 {
    let highest = |line: &Line| line.cpu.ratio().max(line.memory.ratio());
    lines.iter().map(highest).fold(0.0, f64::max)
}

fn result(judged: &[(&Row, Vec<Line>)]) -> String {
    let within = judged
        .iter()
        .filter(|(_, lines)| highest_ratio(lines) <= LIMIT);
    format!(
        "In {} of {} cases, {FACTOR} times the work costs each process at most {LIMIT} times the \
         CPU time and memory. Linear growth gives {FACTOR}, and quadratic growth {}.",
        within.count(),
        judged.len(),
        FACTOR * FACTOR
    )
}

/// A list of the cases above the limit, in which cases with the same reason share an item.
fn exceptions(judged: &[(&Row, Vec<Line>)]) -> Option<String> {
    let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (row, lines) in judged {
        let ratio = highest_ratio(lines);
        if ratio > LIMIT {
            let reason = REASONS.iter().find(|(name, _)| *name == row.name);
            let reason = reason.map_or("No reason is known.", |(_, reason)| reason);
            let case = format!("**{}** ({ratio:.1} times)", picture::label(row.name));
            by_reason.entry(reason).or_default().push(case);
        }
    }
    if by_reason.is_empty() {
        return None;
    }
    let mut text = String::from("These cases cost more:\n");
    for (reason, cases) in by_reason {
        text += &format!("\n- {}. {reason}", cases.join(", "));
    }
    Some(text)
}

fn figures(judged: &[(&Row, Vec<Line>)]) -> Table {
    let mut table = Table::new(&[
        "row",
        "process",
        "CPU ratio",
        "in each round",
        "s at N",
        "s at 10 N",
        "memory ratio",
        "MB at N",
        "MB at 10 N",
        "search",
        "N",
        "work",
    ]);
    for (row, lines) in judged {
        for line in lines {
            let rounds: Vec<String> = line.rounds.iter().map(|it| format!("{it:.1}")).collect();
            table.row([
                Cell::from(row.name),
                Cell::from(line.process),
                Cell::from(line.cpu.shown()),
                Cell::from(rounds.join(", ")),
                Cell::number(line.cpu.usual, 3),
                Cell::number(line.cpu.large, 3),
                Cell::from(line.memory.shown()),
                Cell::number(line.memory.usual, 1),
                Cell::number(line.memory.large, 1),
                Cell::from(line.search().unwrap_or_default()),
                Cell::from(row.usual_size),
                Cell::from(row.description.as_str()),
            ]);
        }
    }
    table
}

/// Adds the median run of each size, if the row is a command of the planner.
fn add_answers(row: &Row, measured: &Measured, table: &mut Table) {
    let Subject::Planner(question) = row.subject else {
        return;
    };
    for (hosts, samples) in [
        (row.usual_size, &measured.usual),
        (row.usual_size * FACTOR, &measured.large),
    ] {
        let runs = samples.iter().filter_map(|sample| sample.whole.as_ref());
        let run = median(runs.collect(), |run| run.cost.seconds);
        table.row(question.cells(hosts, run));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_continue_while_they_disagree() {
        assert!(!has_lead(&[10.0, 10.0]));
        assert!(has_lead(&[10.0, 13.0, 10.0]));
        assert!(has_lead(&[14.0, 90.0, 14.0]));
        assert!(!has_lead(&[10.0, 14.0, 10.0, 10.0]));
        assert!(has_lead(&[10.0, 14.0, 10.0, 10.0, 10.0]));
    }

    #[test]
    fn a_cost_below_the_noise_gives_only_a_lower_bound() {
        for (usual, large, shown) in [
            (2.0, 26.0, "13.0"),
            (2.0, 28.0, "14.0 (!)"),
            (0.1, 5.0, "> 5.0"),
            (0.0, 50.0, "> 50.0 (!)"),
            (0.01, 0.5, "negligible"),
        ] {
            let floor = 1.0;
            assert_eq!(
                Growth {
                    usual,
                    large,
                    floor
                }
                .shown(),
                shown
            );
        }
    }
}
