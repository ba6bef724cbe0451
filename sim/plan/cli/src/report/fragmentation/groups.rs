//! Shows where resources are stranded: in which racks, zones and the like, and on which machines.

use super::{Fragmented, NAMES, OfMachine, Sum, UNITS, amount, blamed, is, kinds, most_on};
use crate::report::words::{number, percent};
use crate::report::{Figure, Part};
use std::collections::BTreeMap;
use tepui_plan::fit::stranded::{COUNT, GPUS, RESOURCES};
use tepui_show::{Cell, Heat, Plot, Shape, Table};

/// The most values of an attribute, such as racks, that a picture shows.
const GROUPS_MAX: usize = 24;

impl Fragmented<'_> {
    /// For each attribute, such as `rack`, the sums over the machines with each value.
    #[must_use]
    pub fn groups(&self) -> BTreeMap<String, BTreeMap<String, Sum>> {
        let mut members: BTreeMap<&str, BTreeMap<&str, Vec<&OfMachine>>> = BTreeMap::new();
        for machine in self.machines {
            for (attribute, value) in &machine.groups {
                let groups = members.entry(attribute).or_default();
                groups.entry(value).or_default().push(machine);
            }
        }
        let sums = |groups: BTreeMap<&str, Vec<&OfMachine>>| {
            let sums = groups.into_iter();
            sums.map(|(value, machines)| (value.to_owned(), Sum::of(machines)))
                .collect()
        };
        // Skip attributes that have a different value on almost every machine, because such groups
        // say nothing.
        let tells = |values: usize| values <= GROUPS_MAX || 2 * values <= self.machines.len();
        let all = members.into_iter();
        let all = all.filter(|(_, groups)| tells(groups.len()));
        all.map(|(name, groups)| (name.to_owned(), sums(groups)))
            .collect()
    }

    pub(super) fn by_group(&self, attribute: &str) -> Part {
        let groups = self.groups().remove(attribute).unwrap_or_default();
        let resources = self.resources();
        let dearest = self.dearest();
        let mut shown: Vec<(&String, &Sum)> = groups.iter().collect();
        shown.sort_by(|left, right| {
            let stranded = right.1.stranded[dearest].total_cmp(&left.1.stranded[dearest]);
            stranded.then(left.0.cmp(right.0))
        });
        shown.truncate(GROUPS_MAX);
        let total: f64 = groups.values().map(|sum| sum.stranded[dearest]).sum();
        let reading = match most_on(&groups, dearest) {
            Some((on, most)) if total > 0.0 => format!(
                "The most stranded {} {} on {on}: {} {}, {} % of all.",
                NAMES[dearest],
                is(dearest),
                number(amount(most, dearest), 1),
                UNITS[dearest].0,
                number(percent(most, total), 0)
            ),
            _ => format!("No {} {} stranded anywhere.", NAMES[dearest], is(dearest)),
        };
        let cells = |(_, sum): &(&String, &Sum)| {
            let share = |resource: &usize| sum.share(&sum.stranded, *resource);
            resources.iter().map(share).collect()
        };
        let listed: BTreeMap<String, Sum> = shown
            .iter()
            .map(|(name, sum)| ((*name).clone(), (*sum).clone()))
            .collect();
        Part {
            heading: format!("By {attribute}"),
            text: match groups.len() - shown.len() {
                0 => Vec::new(),
                left => vec![format!(
                    "The {GROUPS_MAX} with the most stranded {}; {left} more are in the values \
                     that --csv writes.",
                    NAMES[dearest]
                )],
            },
            figures: vec![Figure {
                name: format!("by_{}", file_name(attribute)),
                reading,
                plot: Plot {
                    title: format!("Stranded, by {attribute}"),
                    x: String::new(),
                    y: "share of what these machines have together".to_owned(),
                    shape: Shape::Heat(Heat {
                        rows: shown.iter().map(|(name, _)| (*name).clone()).collect(),
                        columns: resources.iter().map(|r| NAMES[*r].to_owned()).collect(),
                        cells: shown.iter().map(cells).collect(),
                        most: "all of it is stranded".to_owned(),
                    }),
                },
            }],
            tables: vec![self.table_of(attribute, listed)],
        }
    }

    /// A table with a row for each value of an attribute.
    pub(super) fn table_of(&self, attribute: &str, groups: BTreeMap<String, Sum>) -> Table {
        let resources = self.resources();
        let mut headers = Vec::new();
        headers.extend((!attribute.is_empty()).then(|| attribute.to_owned()));
        headers.push("machines".to_owned());
        for resource in &resources {
            headers.push(format!("idle {}", in_words(*resource)));
            headers.push("stranded".to_owned());
        }
        let mut table = Table::new(&headers);
        for (name, sum) in groups {
            let mut row = Vec::new();
            row.extend((!attribute.is_empty()).then(|| Cell::from(name)));
            row.push(Cell::from(sum.machines));
            for resource in &resources {
                row.push(Cell::number(amount(sum.idle[*resource], *resource), 1));
                row.push(Cell::number(amount(sum.stranded[*resource], *resource), 1));
            }
            table.row(row);
        }
        table
    }

    pub(super) fn one_by_one(&self) -> Part {
        Part {
            heading: match self.dearest() {
                GPUS => "The machines with the most fragments".to_owned(),
                other => format!("The machines with the most stranded {}", NAMES[other]),
            },
            text: match self.dearest() {
                GPUS => {
                    let text = "Fragments weigh what is idle of the GPUs over all usual tasks.";
                    vec![text.to_owned()]
                }
                _ => Vec::new(),
            },
            figures: Vec::new(),
            tables: vec![self.table()],
        }
    }

    /// A table of the machines with the most fragments.
    #[must_use]
    pub fn table(&self) -> Table {
        if self.dearest() != GPUS {
            return self.table_without_gpus();
        }
        let mut table = Table::new(&[
            "machine",
            "fragments, GPUs",
            "stranded GPUs",
            "idle GPUs",
            "idle cpus",
            "idle GiB",
            "why GPUs are stranded",
        ]);
        for machine in self.worst() {
            let idle = |resource: usize| amount(machine.idle[resource] as f64, resource);
            let stranded = amount(machine.stranded[GPUS] as f64, GPUS);
            table.row([
                Cell::from(machine.name.as_str()),
                Cell::number(machine.fragment_milli / 1000.0, 2),
                Cell::number(stranded, 2),
                Cell::number(idle(GPUS), 2),
                Cell::number(idle(0), 1),
                Cell::number(idle(1), 1),
                Cell::from(machine.because[GPUS].map_or("", blamed)),
            ]);
        }
        table
    }

    fn table_without_gpus(&self) -> Table {
        let (resources, dearest) = (self.resources(), self.dearest());
        let mut headers = vec!["machine".to_owned()];
        for resource in &resources {
            headers.push(format!("idle {}", in_words(*resource)));
            headers.push("stranded".to_owned());
        }
        headers.push(format!("why {} {} stranded", NAMES[dearest], is(dearest)));
        let mut table = Table::new(&headers);
        for machine in self.worst() {
            let mut row = vec![Cell::from(machine.name.as_str())];
            for resource in &resources {
                let cell =
                    |of: &[i64; COUNT]| Cell::number(amount(of[*resource] as f64, *resource), 1);
                row.extend([cell(&machine.idle), cell(&machine.stranded)]);
            }
            row.push(Cell::from(machine.because[dearest].map_or("", blamed)));
            table.row(row);
        }
        table
    }

    pub(super) fn data(&self) -> Vec<(String, Table)> {
        let names = |prefix: &str| RESOURCES.map(|r| format!("{prefix}_{r}"));
        let headers = [names("has"), names("idle"), names("stranded")].concat();
        let amounts = |of: &[f64; COUNT]| of.map(|amount| Cell::number(amount, 0));
        let row = |sum: &Sum| [&sum.has, &sum.idle, &sum.stranded].map(amounts).concat();
        let last = ["frag_gpu_milli".to_owned()];
        let first = ["name".to_owned(), "because_gpus".to_owned()];
        let mut machines = Table::new(&[&first[..], &headers, &last].concat());
        for machine in self.machines {
            let because = machine.because[GPUS].map_or("", blamed);
            let mut cells = vec![Cell::from(machine.name.as_str()), Cell::from(because)];
            cells.extend(row(&Sum::of([machine])));
            cells.push(Cell::number(machine.fragment_milli, 1));
            machines.row(cells);
        }
        let first = ["attribute", "value", "machines"].map(str::to_owned);
        let mut groups = Table::new(&[&first[..], &headers, &last].concat());
        for (attribute, values) in self.groups() {
            for (value, sum) in values {
                let mut cells = vec![Cell::from(attribute.as_str()), Cell::from(value)];
                cells.push(Cell::from(sum.machines));
                cells.extend(row(&sum));
                cells.push(Cell::number(sum.fragment_milli, 1));
                groups.row(cells);
            }
        }
        vec![
            ("machines".to_owned(), machines),
            ("groups".to_owned(), groups),
            (
                "kinds".to_owned(),
                self.table_of_kinds(&kinds::COLUMNS, usize::MAX),
            ),
        ]
    }
}

/// A resource with its unit, for the header of a column.
fn in_words(resource: usize) -> &'static str {
    match resource {
        1 => "memory, GiB",
        2 => "disk, GiB",
        other => NAMES[other],
    }
}

/// The name of an attribute, as a part of a file name.
fn file_name(attribute: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    attribute.chars().map(plain).collect()
}
