//! Builds the sections of the fragmentation report that contain charts. All sections but the last
//! describe the resource that the report's headline names.

use super::{Fragmented, NAMES, Sum, UNITS, amount, in_words, is, machines_with, reason};
use crate::report::figure::{groups, row};
use crate::report::words::{count, counted, joined, number, percent};
use crate::report::{Figure, Part};
use std::collections::BTreeMap;
use tepui_render::{Row, Shape, Stacks, Tone};

/// The most bars in a picture.
pub(super) const BARS_MAX: usize = 24;

/// A stacked bar with three segments: stranded, other idle, and used. The stranded segment comes
/// first, so that it is easy to compare between bars.
fn bar(name: &str, sum: &Sum, resource: usize, scaled: impl Fn(f64) -> f64) -> Row {
    let [has, idle, stranded] = [sum.has, sum.idle, sum.stranded].map(|all| all[resource]);
    row(name, [stranded, idle - stranded, has - idle].map(scaled))
}

fn stacks(rows: Vec<Row>, shares: bool) -> Shape {
    let kinds = ["stranded", "idle and usable", "in use"];
    Shape::Stacks(Stacks {
        kinds: kinds.map(str::to_owned).to_vec(),
        rows,
        decimals: 1,
        shares,
        tones: vec![Tone::Bad, Tone::Good, Tone::Neutral],
    })
}

impl Fragmented<'_> {
    /// A picture with a bar for each machine or group that has the resource, in the given order.
    fn bars<'s>(
        &self,
        name: &str,
        title: &str,
        reading: String,
        sums: impl Iterator<Item = (&'s str, Sum)>,
    ) -> Option<Figure> {
        let resource = self.dearest();
        let sums = sums
            .filter(|(_, sum)| sum.has[resource] > 0.0)
            .take(BARS_MAX);
        let rows: Vec<Row> = sums
            .map(|(name, sum)| bar(name, &sum, resource, |of| amount(of, resource)))
            .collect();
        let labels = [title, UNITS[resource].0, ""];
        (!rows.is_empty()).then(|| Figure::new(name, reading, labels, stacks(rows, false)))
    }

    pub(super) fn by_machine(&self) -> Part {
        let title = format!(
            "The machines with the most stranded {}",
            NAMES[self.dearest()]
        );
        let sums = self
            .most_stranded()
            .into_iter()
            .map(|machine| (machine.name.as_str(), Sum::of([machine])));
        Part {
            heading: "Where".to_owned(),
            figures: Vec::from_iter(self.bars("machines", &title, self.concentration(), sums)),
            ..Part::default()
        }
    }

    /// A sentence that says how many machines account for half of the stranded resource.
    pub(crate) fn concentration(&self) -> String {
        let dearest = self.dearest();
        let mut all: Vec<i64> = self.machines.iter().map(|m| m.stranded[dearest]).collect();
        all.sort_unstable_by(|left, right| right.cmp(left));
        let total = all.iter().sum::<i64>();
        let mut before = 0;
        if total == 0 {
            return format!("No {} {} stranded anywhere.", NAMES[dearest], is(dearest));
        }
        let half = all.iter().take_while(|amount| {
            before += **amount;
            2 * (before - **amount) < total
        });
        format!(
            "The stranded {} {} on {} of {}, and half of that on {}.",
            NAMES[dearest],
            is(dearest),
            count(all.iter().filter(|amount| **amount > 0).count()),
            counted(all.len(), "machine", "machines"),
            count(half.count()),
        )
    }

    /// A sentence about the main reason why idle resources are stranded (unusable by tasks). `None`
    /// if none are.
    pub(crate) fn main_reason(&self) -> Option<String> {
        let dearest = self.dearest();
        let (why, part) = *self.reasons().first()?;
        let share = number(percent(part, self.sum().stranded[dearest]), 0);
        let name = NAMES[dearest];
        let on = machines_with(why, dearest);
        Some(format!(
            "{share} % of the stranded {name} {} on {on}.",
            is(dearest)
        ))
    }

    pub(super) fn why(&self) -> Part {
        let dearest = self.dearest();
        let bar = |(why, part)| row(reason(why, dearest), [amount(part, dearest)]);
        let shape = groups(&["stranded"], self.reasons().into_iter().map(bar), 1);
        let title = format!("Stranded {}, by what stops one more task", NAMES[dearest]);
        let labels = [&title, UNITS[dearest].0, ""];
        let picture = self
            .main_reason()
            .map(|reading| Figure::new("why", reading, labels, shape));
        Part {
            heading: "Why".to_owned(),
            text: Vec::new(),
            figures: Vec::from_iter(picture),
            tables: vec![self.table()],
        }
    }

    pub(super) fn by_group(&self, attribute: &str, groups: BTreeMap<String, Sum>) -> Part {
        let dearest = self.dearest();
        let total = self.sum().stranded[self.dearest()];
        let mut groups = Vec::from_iter(groups);
        groups
            .sort_by(|left, right| right.1.stranded[dearest].total_cmp(&left.1.stranded[dearest]));
        // Groups count as equal if their amounts look the same on the page.
        let shown = |sum: &Sum| in_words(sum.stranded[dearest], dearest);
        let (first, most) = &groups[0];
        let on = match groups
            .iter()
            .filter(|(_, sum)| shown(sum) == shown(most))
            .count()
        {
            1 => first.clone(),
            2 => format!("{first} and {} each", groups[1].0),
            same => format!("{first} and {} others each", same - 1),
        };
        let name = NAMES[dearest];
        let is = is(dearest);
        let share = percent(most.stranded[dearest], total);
        let reading = match share > 0.0 {
            true => format!(
                "The most stranded {name} {is} on {on}: {}, {share:.0} % of all.",
                shown(most)
            ),
            false => format!("No stranded {name} {is} on machines with this attribute."),
        };
        let more = groups.len().saturating_sub(BARS_MAX);
        groups.truncate(BARS_MAX);
        let text =
            format!("The {BARS_MAX} with the most stranded {name}; --csv writes {more} more.");
        let file = format!(
            "by_{}",
            attribute.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
        );
        let title = format!("Stranded {name}, by {attribute}");
        let sums = groups
            .iter()
            .map(|(name, sum)| (name.as_str(), sum.clone()));
        Part {
            heading: format!("By {attribute}"),
            text: Vec::from_iter((more > 0).then_some(text)),
            figures: Vec::from_iter(self.bars(&file, &title, reading, sums)),
            tables: vec![self.table_of(attribute, &groups)],
        }
    }

    /// Returns one sentence that says, for each resource, how much of its idle amount is stranded.
    pub(crate) fn of_each(&self) -> String {
        let sum = self.sum();
        let parts = self.resources().into_iter().map(|resource| {
            let stranded = number(amount(sum.stranded[resource], resource), 1);
            let idle = in_words(sum.idle[resource], resource);
            let name = NAMES[resource];
            let of = if UNITS[resource].0 == name {
                String::new()
            } else {
                format!(" of {name}")
            };
            format!("{stranded} of {idle}{of}")
        });
        format!("Stranded, of what is idle: {}.", joined(parts, "; "))
    }

    pub(super) fn by_resource(&self) -> Part {
        let sum = self.sum();
        let row = |at: usize| bar(NAMES[at], &sum, at, |of| percent(of, sum.has[at]));
        let shape = stacks(self.resources().into_iter().map(row).collect(), true);
        let labels = ["Each resource of the whole cluster", "% of all of it", ""];
        Part {
            heading: "All resources".to_owned(),
            figures: vec![Figure::new("resources", self.of_each(), labels, shape)],
            ..Part::default()
        }
    }
}
