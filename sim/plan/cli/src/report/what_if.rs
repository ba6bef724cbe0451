//! Reports on what-if simulations.

use super::figure::{groups, row, stacks};
use super::losses::{self, Outcome, more_wait};
use super::words::{count, counted, first_of};
use super::{Columns, Figure, Part, Report};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_render::{Table, Tone};
use tepui_what_if::{Answer, BestCase, Losses, Waiting};

pub use super::states::tables;

/// The maximum number of lost racks, hosts or other failure domains that the report names
/// individually.
const NAMED_MAX: usize = 3;

/// The maximum number of machine losses that a chart shows. If there are more, it shows the worst
/// ones.
const BARS_MAX: usize = 24;

/// The most kinds of waiting tasks for which the reason is given. The kinds with the most tasks are
/// chosen.
const KINDS_MAX: usize = 4;

/// The maximum number of further kinds of waiting tasks that are only named, without a reason.
const NAMES_MAX: usize = 12;

/// The results of several simulations of one cluster.
#[derive(Clone, Copy, Debug)]
pub struct Futures<'a> {
    /// The result of each simulation. There are one or more for each loss, with different seeds.
    pub answers: &'a [Answer],
    /// How the losses were chosen; empty if the user named them.
    pub how: &'a str,
    /// The losses that were checked, which may be more than those in `answers`. `None` if the user
    /// named them.
    pub losses: Option<&'a Losses>,
    /// The minimum number of tasks that must wait, for each loss that the cluster does not survive.
    pub best_cases: &'a [BestCase],
    /// Whether the cluster has preemptible roles. The simulations never preempt.
    pub may_preempt: bool,
}

/// The results for one loss, or for a change without a loss, with different seeds.
#[derive(Clone, Debug)]
struct Case<'a> {
    /// The results, the one with the fewest waiting tasks first.
    answers: Vec<&'a Answer>,
}

impl<'a> Case<'a> {
    fn survives(&self) -> bool {
        self.answers.iter().all(|answer| answer.survives)
    }

    /// The result that represents this loss: the median over the seeds. If the cluster survives in
    /// the median result but not with every seed, the worst result is used instead.
    fn typical(&self) -> &'a Answer {
        let median = self.answers[(self.answers.len() - 1) / 2];
        match median.survives {
            true => self.answers[self.answers.len() - 1],
            false => median,
        }
    }

    /// How many more tasks wait than before: the fewest, the median and the most over all seeds.
    fn waiting(&self) -> [usize; 3] {
        let last = self.answers.len() - 1;
        [0, last / 2, last].map(|place| self.answers[place].more_waiting())
    }

    /// One sentence on how much the result depends on the seed; `None` if there is only one seed.
    fn seeds(&self, of: Option<&str>) -> Option<String> {
        let [least, median, most] = self.waiting();
        let seeds = self.answers.len();
        let range = || format!("{least} to {most} more tasks wait; the median is {median}");
        (seeds > 1).then(|| match (of, least == most) {
            (None, true) => format!("The result is the same with each of {seeds} seeds."),
            (None, false) => format!("With {seeds} seeds, {}.", range()),
            (Some(lost), true) => format!(
                "After the loss of {lost}, {} with each of {seeds} seeds.",
                more_wait(most)
            ),
            (Some(lost), false) => {
                format!("After the loss of {lost}, with {seeds} seeds, {}.", range())
            }
        })
    }
}

impl<'a> Futures<'a> {
    /// Groups the results by loss, in the order of the first simulation of each loss.
    fn cases(&self) -> Vec<Case<'a>> {
        let mut places: BTreeMap<&str, usize> = BTreeMap::new();
        let mut cases: Vec<Case<'a>> = Vec::new();
        for answer in self.answers {
            let place = *places.entry(&answer.lost).or_insert(cases.len());
            match cases.get_mut(place) {
                Some(case) => case.answers.push(answer),
                None => cases.push(Case {
                    answers: vec![answer],
                }),
            }
        }
        for case in &mut cases {
            let rank = |one: &&Answer| (!one.survives, one.more_waiting());
            case.answers.sort_by_key(rank);
        }
        cases
    }

    fn outcome(&self, case: &Case<'a>) -> Outcome<'a> {
        let [_, median, most] = case.waiting();
        let mut all = self.best_cases.iter();
        Outcome {
            lost: lost(case.answers[0]),
            survives: case.survives(),
            waits: (median, most),
            best: all.find(|best| best.lost == case.answers[0].lost),
        }
    }

    /// The worst loss: the one after which the most additional tasks wait. If several are equal,
    /// the first of them.
    fn worst_case(&self) -> Option<Case<'a>> {
        let all = self.cases().into_iter().enumerate();
        let worst = all.max_by_key(|(place, case)| {
            let outcome = self.outcome(case);
            let hit = case.answers[0].hit;
            let waits = (outcome.fewest(), outcome.waits);
            (!outcome.survives, waits, hit, Reverse(*place))
        });
        worst.map(|(_, case)| case)
    }

    /// Returns the representative simulation result of the worst loss of machines.
    #[must_use]
    pub fn worst(&self) -> Option<&'a Answer> {
        self.worst_case().map(|case| case.typical())
    }

    /// One sentence on whether the cluster survives the losses.
    #[must_use]
    pub fn verdict(&self) -> String {
        let Some(worst) = self.worst() else {
            return String::new();
        };
        let all = self.cases();
        let outcomes: Vec<Outcome<'_>> = all.iter().map(|case| self.outcome(case)).collect();
        let survives = outcomes.iter().all(|outcome| outcome.survives);
        let cases = match self.how.is_empty() {
            true => "futures",
            false => "losses",
        };
        let unlisted = self.losses.map_or(0, |losses| losses.survived);
        let tried = outcomes.len() + unlisted;
        match self.losses {
            _ if tried == 1 && survives => format!("The cluster survives {}.", title(worst)),
            _ if tried == 1 => losses::of_one(&outcomes[0], &title(worst), self.may_preempt),
            _ if !survives => losses::of_many(&outcomes, unlisted, cases, self.may_preempt),
            Some(losses) if !losses.is_sample() => {
                format!("The cluster survives the loss of {}.", losses.name)
            }
            _ => format!("The cluster survives these {} {cases}.", count(tried)),
        }
    }

    /// Sentences about how much the worst case depends on the seed, and how losses were chosen.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        let are_many = self.are_many();
        let seeds = self.worst_case().and_then(|case| {
            let of = are_many.then(|| lost(case.answers[0]));
            case.seeds(of.as_deref())
        });
        let how = (!self.how.is_empty()).then(|| format!("Lost: {}.", self.how));
        seeds.into_iter().chain(how).collect()
    }

    /// A bar for each loss of machines: how many more tasks wait than before it, the largest number
    /// first. If only one loss was simulated, a curve of how many tasks run and wait at each stage.
    fn picture(&self) -> Figure {
        let cases = self.cases();
        if let [case] = cases.as_slice() {
            return stages(case.typical());
        }
        let mut worst: Vec<&Answer> = cases.iter().map(Case::typical).collect();
        worst.sort_by_key(|answer| Reverse(answer.more_waiting()));
        let harmless = worst
            .iter()
            .filter(|answer| answer.more_waiting() == 0)
            .count();
        let reading = match harmless {
            0 => "After every loss more tasks wait.".to_owned(),
            all if all == worst.len() => "All tasks are placed after each loss.".to_owned(),
            _ => format!(
                "After {harmless} of {} losses, no additional task waits.",
                worst.len()
            ),
        };
        let bar = |one: &&Answer| row(&lost(one), [one.more_waiting() as f64]);
        let shape = groups(
            &["more tasks wait"],
            worst.iter().take(BARS_MAX).map(bar),
            0,
        );
        let title = "Tasks that wait in the simulation, by what is lost";
        Figure::new(
            "losses",
            reading,
            [title, "more tasks that wait", ""],
            shape,
        )
    }

    /// Whether the report covers more than one simulated loss of machines.
    #[must_use]
    pub fn are_many(&self) -> bool {
        self.cases().len() > 1
    }

    /// A table with a row for each loss, the worst first, up to `most` rows.
    #[must_use]
    pub fn table(&self, most: usize) -> Table {
        let mut rows = self.cases();
        rows.sort_by_key(|case| {
            let outcome = self.outcome(case);
            (outcome.survives, Reverse((outcome.fewest(), outcome.waits)))
        });
        let held = |case: &Case<'_>| case.answers.iter().filter(|one| one.survives).count();
        Columns::of(rows.iter().take(most))
            .with("lost", |case| lost(case.typical()))
            .with("machines left", |case| case.typical().after().machines)
            .with("without a place", |case| {
                self.outcome(case).without_a_place()
            })
            .with("tasks that wait", |case| case.typical().more_waiting())
            .with("at least", |case| case.waiting()[0])
            .with("at most", |case| case.waiting()[2])
            .with("seeds", |case| case.answers.len())
            .with("survives", |case| match held(case) {
                0 => "no".to_owned(),
                held if held == case.answers.len() => "yes".to_owned(),
                held => format!("with {held} seeds"),
            })
            .table()
    }

    fn data(&self) -> Vec<(&'static str, Table)> {
        let mut data = vec![("what_if", self.simulations())];
        if self.best_cases.iter().any(|best| !best.places.is_empty()) {
            data.push(("places", losses::places(self.best_cases)));
        }
        data
    }

    /// Builds a machine-readable table with the result of each simulation.
    fn simulations(&self) -> Table {
        Columns::of(self.answers)
            .with("lost", |one| one.lost.clone())
            .with("seed", |one| one.seed.to_string())
            .with("machines left", |one| one.after().machines)
            .with("more tasks wait", Answer::more_waiting)
            .with("survives", |one| if one.survives { "yes" } else { "no" })
            .table()
    }

    /// Builds the report on the what-if simulation.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut parts = Vec::new();
        if let Some(worst) = self.worst() {
            parts.push(Part {
                heading: match self.are_many() {
                    _ if worst.survives => format!("What is left after {}", title(worst)),
                    false => format!("What becomes of it after {}", title(worst)),
                    true => format!("The worst: {}", title(worst)),
                },
                text: sentences(worst),
                tables: tables(worst),
                figures: vec![self.picture()],
            });
        }
        if self.are_many() {
            parts.push(Part {
                heading: match self.losses {
                    Some(losses) if losses.survived > 0 => "The worst losses".to_owned(),
                    _ => "Every loss".to_owned(),
                },
                tables: vec![self.table(usize::MAX)],
                ..Part::default()
            });
        }
        Report {
            title: "What if".to_owned(),
            summary: self.summary(),
            parts,
            data: self.data(),
            ..Report::default()
        }
    }
}

/// A short name for what is simulated: the change, or the loss of certain machines.
fn title(answer: &Answer) -> String {
    match answer.lost.as_str() {
        "" => "the change".to_owned(),
        _ => format!("the loss of {}", lost(answer)),
    }
}

/// The names of what was lost; only the first ones if there are many.
fn lost(answer: &Answer) -> String {
    let rest = |more| format!(" and {more} more");
    first_of(answer.lost.split(", "), NAMED_MAX, rest)
}

/// A picture of how many tasks run and wait after each step.
fn stages(answer: &Answer) -> Figure {
    let stages = answer.stages.iter();
    let rows = stages.map(|one| row(one.after, [one.state.runs as f64, one.state.waits as f64]));
    let reading = match answer.more_waiting() {
        0 => "Every task that ran before runs afterwards.".to_owned(),
        more => format!("{} than before.", more_wait(more)),
    };
    let shape = stacks(&["run", "wait"], &[Tone::Neutral, Tone::Bad], rows);
    let labels = ["Tasks that run and that wait", "tasks", ""];
    Figure::new("stages", reading, labels, shape)
}

/// The tasks that wait after the changes, but did not wait before.
fn newly_waiting(answer: &Answer) -> Vec<Waiting> {
    let before = |one: &Waiting| {
        let mut all = answer.best().waiting.iter();
        let same = |was: &&Waiting| {
            (&was.role, &was.application, &was.shape) == (&one.role, &one.application, &one.shape)
        };
        all.find(same).map_or(0, |was| was.tasks)
    };
    let after = answer.after().waiting.iter();
    let mut new: Vec<Waiting> = after
        .map(|one| Waiting {
            tasks: one.tasks.saturating_sub(before(one)),
            ..one.clone()
        })
        .filter(|one| one.tasks > 0)
        .collect();
    new.sort_by_key(|one| Reverse(one.tasks));
    new
}

/// Sentences that explain a result: what happened to the tasks on lost machines, why more tasks
/// wait than before, which requests the master rejected, and notes.
#[must_use]
pub fn sentences(answer: &Answer) -> Vec<String> {
    let kinds = newly_waiting(answer);
    let first = kinds.iter().take(KINDS_MAX);
    let waiting = first.map(|one| format!("{}.", one.words()));
    let rest = kinds.iter().skip(KINDS_MAX);
    let mut names: Vec<&str> = rest.clone().map(Waiting::name).collect();
    names.dedup();
    let more: usize = rest.map(|one| one.tasks).sum();
    let more = (more > 0).then(|| {
        let rest = |more| format!(" and {}", counted(more, "other kind", "other kinds"));
        let names = first_of(&names, NAMES_MAX, rest);
        format!("{}, of {names}.", more_wait(more))
    });
    let all = answer.hit + answer.ended;
    let hit = (all > 0).then(|| {
        let tasks = counted(all, "task", "tasks");
        let (ended, found) = match answer.ended {
            0 => (String::new(), "all of them find another place"),
            1 => (
                ", 1 of them a per-host daemon that ends with it".to_owned(),
                "all others find another place",
            ),
            ended => (
                format!(", {ended} of them per-host daemons that end with it"),
                "all others find another place",
            ),
        };
        let rest = match answer.more_waiting() {
            0 if answer.hit == 0 => "nothing needs another place".to_owned(),
            0 => found.to_owned(),
            more => format!("afterwards {}", more_wait(more)),
        };
        format!("{tasks} ran on {}{ended}: {rest}.", lost(answer))
    });
    let refused = answer
        .refused
        .iter()
        .map(|what| format!("The master refuses {what}."));
    let notes = answer.notes.iter().map(|note| format!("Note: {note}."));
    let lines = hit.into_iter().chain(waiting).chain(more);
    lines.chain(refused).chain(notes).collect()
}
