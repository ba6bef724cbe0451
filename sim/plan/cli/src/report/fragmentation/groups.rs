//! Adds up the machines' figures by attribute, such as rack or zone, and builds the tables of the
//! fragmentation report.

use super::pictures::BARS_MAX;
use super::{Fragmented, NAMES, OfMachine, Sum, amount, blamed, is, kinds, reason};
use crate::report::Columns;
use std::collections::BTreeMap;
use tepui_plan::fit::stranded::{COUNT, GPUS, RESOURCES};
use tepui_render::{Cell, Table};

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
        // are not informative.
        let tells = |values: usize| values <= BARS_MAX || 2 * values <= self.machines.len();
        let all = members
            .into_iter()
            .filter(|(_, groups)| tells(groups.len()));
        all.map(|(name, groups)| (name.to_owned(), sums(groups)))
            .collect()
    }

    /// Adds two columns for each resource: what is idle, and what is stranded.
    fn with_amounts<T: Copy>(&self, mut columns: Columns<T>, sum: impl Fn(T) -> Sum) -> Columns<T> {
        for at in self.resources() {
            let unit = if matches!(at, 1 | 2) { ", GiB" } else { "" };
            // Show GPUs with two decimals, because a task may use only a few percent of a GPU.
            let cell = |of: f64| Cell::number(amount(of, at), if at == GPUS { 2 } else { 1 });
            let idle = format!("idle {}{unit}", NAMES[at]);
            columns = columns
                .with(&idle, |one| cell(sum(one).idle[at]))
                .with("stranded", |one| cell(sum(one).stranded[at]));
        }
        columns
    }

    /// A table with a row for each value of an attribute.
    pub(super) fn table_of(&self, attribute: &str, groups: &[(String, Sum)]) -> Table {
        let names = Columns::of(groups).with(attribute, |(name, _)| name.as_str());
        self.with_amounts(names, |(_, sum)| sum.clone())
            .with("machines", |(_, sum)| sum.machines)
            .table()
    }

    /// A table of the machines with the most of the stranded resource.
    #[must_use]
    pub fn table(&self) -> Table {
        let dearest = self.dearest();
        let header = format!("why {} {} stranded", NAMES[dearest], is(dearest));
        let why = |one: &OfMachine| one.because[dearest].map_or("", |why| reason(why, dearest));
        let names = Columns::of(self.most_stranded()).with("machine", |one| &*one.name);
        let amounts = self.with_amounts(names, |one| Sum::of([one]));
        amounts.with(&header, why).table()
    }

    pub(super) fn data(&self) -> Vec<(&'static str, Table)> {
        let machines = Columns::of(self.machines)
            .with("name", |one| &*one.name)
            .with("because_gpus", |one| one.because[GPUS].map_or("", blamed));
        let all = self.groups();
        let all = all.iter().flat_map(|(attribute, values)| {
            values
                .iter()
                .map(move |(value, sum)| (attribute, value, sum))
        });
        let groups = Columns::of(all)
            .with("attribute", |(attribute, ..)| attribute.as_str())
            .with("value", |(_, value, _)| value.as_str())
            .with("machines", |(.., sum)| sum.machines);
        vec![
            ("machines", with_sums(machines, |one| Sum::of([one]))),
            ("groups", with_sums(groups, |(.., sum)| sum.clone())),
            ("kinds", self.table_of_kinds(&kinds::COLUMNS, usize::MAX)),
        ]
    }
}

/// Appends columns for all figures of a `Sum`, with machine-readable headers, and returns the
/// finished table.
fn with_sums<T: Copy>(mut columns: Columns<T>, sum: impl Fn(T) -> Sum) -> Table {
    let has: fn(Sum) -> [f64; COUNT] = |sum| sum.has;
    for (prefix, of) in [
        ("has", has),
        ("idle", |sum| sum.idle),
        ("stranded", |sum| sum.stranded),
    ] {
        for (at, resource) in RESOURCES.iter().enumerate() {
            let header = format!("{prefix}_{resource}");
            columns = columns.with(&header, |one| Cell::number(of(sum(one))[at], 0));
        }
    }
    let fragments = |one| Cell::number(sum(one).fragment_milli, 1);
    columns.with("frag_gpu_milli", fragments).table()
}
