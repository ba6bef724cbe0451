//! The opening sentences of an answer about losses. They say which losses the cluster survives, and
//! which leave tasks waiting.

use super::Columns;
use super::words::{count, counted, listed};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use tepui_core::words::by_number;
use tepui_render::{Cell, Table};
use tepui_what_if::{BestCase, TooFew};

/// The maximum number of losses to name in one list.
const NAMES_MAX: usize = 8;

/// The maximum number of different counts of unplaced tasks to list in one sentence.
const NUMBERS_MAX: usize = 6;

/// The maximum number of applications that the report lists by name.
const APPLICATIONS_MAX: usize = 4;

/// What happens after one loss, or after a change without a loss.
#[derive(Clone, Debug)]
pub(super) struct Outcome<'a> {
    /// The machines that are lost, such as `rack=r1`.
    pub(super) lost: String,
    /// Whether the simulated cluster survives with every seed.
    pub(super) survives: bool,
    /// The increase in the number of waiting tasks that the loss causes: its median and its maximum
    /// over the simulated seeds.
    pub(super) waits: (usize, usize),
    /// The number of tasks that would wait even with the best possible placement; `None` if that is
    /// unknown.
    pub(super) best: Option<&'a BestCase>,
}

/// Why tasks wait after a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// The lower and upper bound for the number of tasks that cannot be placed in any way.
    NoPlace(usize, usize),
    /// All tasks can be placed if this many running tasks are moved.
    Moves(usize),
    /// All tasks would fit if they were placed in another order.
    Order,
    /// The tasks wait for some other reason, such as a quota, or the reason is unknown.
    Other,
}

impl Outcome<'_> {
    fn reason(&self) -> Reason {
        match self.best {
            None => Reason::Other,
            Some(best) if best.most > 0 => Reason::NoPlace(best.least, best.most),
            Some(best) if best.without_moves > 0 => Reason::Moves(best.moved),
            Some(_) => Reason::Order,
        }
    }

    /// A table cell with the number of tasks that cannot be placed in any way.
    pub(super) fn without_a_place(&self) -> Cell {
        match self.reason() {
            _ if self.survives => Cell::from(0_usize),
            Reason::NoPlace(least, most) if least < most => {
                Cell::from(format!("{} to {}", count(least), count(most)))
            }
            Reason::NoPlace(_, most) => Cell::from(most),
            Reason::Moves(_) | Reason::Order => Cell::from(0_usize),
            Reason::Other => Cell::from("-"),
        }
    }

    /// The number of tasks that are left waiting after the loss if tasks are placed in the best way
    /// found. If that is unknown, the number in the median simulation.
    pub(super) fn fewest(&self) -> usize {
        self.best.map_or(self.waits.0, |best| best.most)
    }
}

/// A machine-readable table that lists, for each loss, the machine on which each affected task can
/// be placed.
pub(super) fn places(best_cases: &[BestCase]) -> Table {
    let all = best_cases.iter();
    Columns::of(all.flat_map(|best| best.places.iter().map(move |one| (best, one))))
        .with("lost", |(best, _)| best.lost.clone())
        .with("task", |(_, one)| one.task.clone())
        .with("from", |(_, one)| one.from.clone().unwrap_or_default())
        .with("to", |(_, one)| one.to.clone())
        .table()
}

pub(super) fn more_wait(tasks: usize) -> String {
    counted(tasks, "more task waits", "more tasks wait")
}

fn range_alone((least, most): (usize, usize)) -> String {
    match least {
        least if least == most => count(most),
        0 => format!("up to {}", count(most)),
        least => format!("{} to {}", count(least), count(most)),
    }
}

fn tasks((least, most): (usize, usize)) -> String {
    let tasks = if most == 1 { "task" } else { "tasks" };
    format!("{} {tasks}", range_alone((least, most)))
}

/// The words after "no place", if a lower bound proves that.
fn proven(may_preempt: bool) -> &'static str {
    if may_preempt {
        " without preemption"
    } else {
        ", whatever is done"
    }
}

/// One sentence about a single change, named by `title`, that the cluster does not survive.
pub(super) fn of_one(outcome: &Outcome<'_>, title: &str, may_preempt: bool) -> String {
    let proven = proven(may_preempt);
    let why = match outcome.reason() {
        Reason::NoPlace(1, 1) => format!("1 task has no place{proven}"),
        Reason::NoPlace(least, most) if least == most => {
            format!("{} have no place{proven}", tasks((least, most)))
        }
        Reason::NoPlace(least, most) => format!("{} have no place", tasks((least, most))),
        Reason::Moves(moved) => {
            let moved = counted(moved, "running task is moved", "running tasks are moved");
            format!("all tasks fit, but only if {moved}")
        }
        Reason::Order => format!(
            "all tasks fit if they are placed well, but the order of the offers leaves up to {} \
             waiting",
            count(outcome.waits.1)
        ),
        Reason::Other => more_wait(outcome.waits.0),
    };
    let first = format!("The cluster does not survive {title}: {why}.");
    let too_few = too_few(std::slice::from_ref(outcome));
    [vec![first], too_few].concat().join(" ")
}

/// Sentences about several losses, at least one of which the cluster does not survive. `cases` is
/// the noun for these losses. `unlisted` is the number of survived losses that are not in
/// `outcomes`.
pub(super) fn of_many(
    outcomes: &[Outcome<'_>],
    unlisted: usize,
    cases: &str,
    may_preempt: bool,
) -> String {
    let held = outcomes.iter().filter(|one| one.survives).count() + unlisted;
    let tried = outcomes.len() + unlisted;
    let all = count(tried);
    let failed: Vec<&Outcome<'_>> = outcomes.iter().filter(|one| !one.survives).collect();
    let with = |is_it: fn(Reason) -> bool| -> Vec<&Outcome<'_>> {
        let found = failed.iter().filter(|one| is_it(one.reason()));
        found.copied().collect()
    };
    let mut sentences = Vec::new();
    if held > 0 {
        sentences.push(format!(
            "The cluster survives {} of {all} {cases}.",
            count(held)
        ));
    }
    let no_place = with(|reason| matches!(reason, Reason::NoPlace(..)));
    if !no_place.is_empty() {
        // Claim that nothing helps only if a lower bound proves it. Otherwise a better search might
        // still place all tasks.
        let is_proven = |one: &&Outcome<'_>| one.best.is_some_and(|best| best.least > 0);
        let how = match no_place.iter().all(is_proven) {
            true => proven(may_preempt),
            false => " in the best placement that was found",
        };
        let text = numbers(&no_place);
        let capital = text.strip_prefix("up").map(|rest| format!("Up{rest}"));
        sentences.push(format!("{}{how}.", capital.unwrap_or(text)));
    }
    sentences.extend(too_few(outcomes));
    let after = |group: &[&Outcome<'_>]| match group.len() {
        many if many == tried => format!("After each of {all} {cases}"),
        many if many > 1 && many + no_place.len() == tried => {
            format!("After the other {} {cases}", count(many))
        }
        _ => format!("After the loss of {}", names(group)),
    };
    let most = |group: &[&Outcome<'_>]| {
        let waits = group.iter().map(|one| one.waits.1);
        count(waits.max().unwrap_or(0))
    };
    let moved = with(|reason| matches!(reason, Reason::Moves(_)));
    if !moved.is_empty() {
        let moves = moved
            .iter()
            .filter_map(|one| one.best)
            .map(|best| best.moved)
            .max()
            .unwrap_or(0);
        sentences.push(format!(
            "{} all tasks fit, but only if up to {} moved.",
            after(&moved),
            counted(moves, "running task is", "running tasks are")
        ));
    }
    let order = with(|reason| reason == Reason::Order);
    if !order.is_empty() {
        sentences.push(format!(
            "{} all tasks fit if they are placed well, but the order of the offers leaves up to {} \
             waiting.",
            after(&order),
            most(&order)
        ));
    }
    let other = with(|reason| reason == Reason::Other);
    if !other.is_empty() {
        sentences.push(format!(
            "{} up to {} more wait.",
            after(&other),
            most(&other)
        ));
    }
    sentences.join(" ")
}

/// Lists how many tasks cannot be placed after each loss, the worst loss first: `16 tasks have no
/// place after the loss of rack=r1, 2 after r2 or r3`.
fn numbers(outcomes: &[&Outcome<'_>]) -> String {
    let range = |one: &Outcome<'_>| one.best.map(|best| (best.most, best.least));
    let ranges: BTreeSet<Reverse<(usize, usize)>> = outcomes
        .iter()
        .filter_map(|one| range(one))
        .map(Reverse)
        .collect();
    let field = common_field(outcomes);
    let shown =
        ranges
            .iter()
            .take(NUMBERS_MAX)
            .enumerate()
            .map(|(number, Reverse((most, least)))| {
                let same: Vec<&Outcome<'_>> = outcomes
                    .iter()
                    .filter(|one| range(one) == Some((*most, *least)))
                    .copied()
                    .collect();
                let names = names(&same);
                let range = (*least, *most);
                if number == 0 {
                    let have = if *most == 1 { "has" } else { "have" };
                    return format!("{} {have} no place after the loss of {names}", tasks(range));
                }
                let names = field
                    .and_then(|field| names.strip_prefix(field))
                    .unwrap_or(&names);
                format!("{} after {names}", range_alone(range))
            });
    let mut text = shown.collect::<Vec<String>>().join(", ");
    if ranges.len() > NUMBERS_MAX {
        text += ", fewer after others";
    }
    text
}

/// The prefix that the names of all these losses share, such as `rack=`. `None` unless each loss is
/// a single value of the same field.
fn common_field<'a>(outcomes: &[&'a Outcome<'_>]) -> Option<&'a str> {
    let field = |one: &&'a Outcome<'_>| match one.lost.contains(", ") {
        true => None,
        false => one.lost.find('=').map(|end| &one.lost[..=end]),
    };
    let first = outcomes.first().and_then(field)?;
    outcomes
        .iter()
        .all(|one| field(one) == Some(first))
        .then_some(first)
}

/// Lists the lost machines of these outcomes as text, for example `rack=r1, r2 or r3`.
fn names(outcomes: &[&Outcome<'_>]) -> String {
    let field = common_field(outcomes);
    let mut shown: Vec<String> = outcomes
        .iter()
        .take(NAMES_MAX)
        .enumerate()
        .map(|(number, one)| {
            let rest = field.and_then(|field| one.lost.strip_prefix(field));
            match rest {
                // Write the prefix, such as `rack=`, only before the first name.
                Some(value) if number > 0 => value.to_owned(),
                _ => one.lost.clone(),
            }
        })
        .collect();
    if outcomes.len() > NAMES_MAX {
        shown.push(format!("{} others", count(outcomes.len() - NAMES_MAX)));
    }
    let comma = if field.is_some() { ", " } else { "; " };
    listed(&shown, comma, "or")
}

/// A sentence for each constraint that needs more values, such as racks, than are left.
fn too_few(outcomes: &[Outcome<'_>]) -> Vec<String> {
    let all = outcomes
        .iter()
        .filter_map(|one| one.best)
        .flat_map(|best| &best.too_few);
    let mut constraints: BTreeSet<(&str, u32, usize)> = BTreeSet::new();
    constraints.extend(
        all.clone()
            .map(|one| (one.field.as_str(), one.needs, one.left)),
    );
    let sentence = |(field, needs, left): &(&str, u32, usize)| {
        let same =
            |one: &&TooFew| (one.field.as_str(), one.needs, one.left) == (*field, *needs, *left);
        let names: BTreeSet<&str> = all
            .clone()
            .filter(same)
            .flat_map(|one| &one.applications)
            .map(|name| &**name)
            .collect();
        let first = names.iter().take(APPLICATIONS_MAX);
        let mut shown: Vec<String> = first.map(ToString::to_string).collect();
        if names.len() > APPLICATIONS_MAX {
            shown.push(format!("{} more", names.len() - APPLICATIONS_MAX));
        }
        let need = by_number(&names.len(), "needs", "need");
        let names = format!("{} {need}", listed(&shown, ", ", "and"));
        let are = if *left == 1 { "is" } else { "are" };
        format!(
            "{names} {needs} values of {field} ({field}:GROUP_BY:{needs}), and {left} {are} left."
        )
    };
    constraints.iter().map(sentence).collect()
}
