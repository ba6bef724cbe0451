//! Reports on idle resources that tasks cannot use: how much, where and why.
//!
//! The HTML report uses a single metric, the stranded amount. It focuses on one resource, from the
//! headline down to the individual machines. GPU fragmentation appears only in the JSON and CSV
//! output.

mod groups;
mod kinds;
mod pictures;

use super::Report;
use super::words::{number, percent};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_core::placement::{Amounts, Free, Lacks};
use tepui_plan::cluster::Machine;
use tepui_plan::fit::Cause;
use tepui_plan::fit::stranded::{COUNT, GPUS, Kind, Stranded};

/// The name of each resource as it appears in the report's text.
const NAMES: [&str; COUNT] = ["cpus", "memory", "disk", "ports", "GPUs"];

/// For each resource, the unit in which it is shown, and the divisor that converts an input amount
/// to that unit.
const UNITS: [(&str, f64); COUNT] = [
    ("cpus", 1000.0),
    ("GiB", 1024.0),
    ("GiB", 1024.0),
    ("ports", 1.0),
    ("GPUs", 1000.0),
];

/// The figures of one machine in the fragmentation report.
#[derive(Clone, Debug, PartialEq)]
pub struct OfMachine {
    /// The machine's name.
    pub name: String,
    /// The machine's attributes with their values, by which the report groups machines. This
    /// includes the attribute "kind of machine", which the report adds itself.
    pub groups: BTreeMap<String, String>,
    /// How much of each resource the machine has, in the units of the input.
    pub has: [i64; COUNT],
    /// How much of each resource is idle.
    pub idle: [i64; COUNT],
    /// How much of each resource is stranded.
    pub stranded: [i64; COUNT],
    /// Why each stranded resource is stranded.
    pub because: [Option<Cause>; COUNT],
    /// The machine's GPU fragmentation, in thousandths of a GPU.
    pub fragment_milli: f64,
}

/// An attribute that the report adds to every machine: how many GPUs the machine has, and of which
/// model.
const KIND: &str = "kind of machine";

impl OfMachine {
    /// Collects the values of a machine: `model` is the name of its GPU model, `free` has its free
    /// resources.
    #[must_use]
    pub fn new(
        machine: &Machine,
        model: &str,
        free: &Free,
        fragment_milli: f64,
        stranded: &Stranded,
    ) -> OfMachine {
        let mut groups = machine.attributes.clone();
        let has = &machine.capacity;
        let kind = match (has.gpus, model) {
            (0, _) => format!(
                "{} cpus and {} GiB",
                has.cpu_milli as f64 / 1000.0,
                has.memory_mib / 1024
            ),
            (1, "") => "1 GPU".to_owned(),
            (gpus, "") => format!("{gpus} GPUs"),
            (gpus, model) => format!("{gpus} × {model}"),
        };
        groups.insert(KIND.to_owned(), kind);
        OfMachine {
            name: machine.name.clone(),
            groups,
            has: Amounts::of_capacity(&machine.capacity).to_array(),
            idle: Amounts::of_free(free).to_array(),
            stranded: stranded.amounts,
            because: stranded.because,
            fragment_milli,
        }
    }
}

/// The input of the report on stranded resources: a cluster's machines and its kinds of tasks.
#[derive(Clone, Debug)]
pub struct Fragmented<'a> {
    /// The fragmentation figures of each machine.
    pub machines: &'a [OfMachine],
    /// The kinds of tasks that could use idle resources, the most frequent first.
    pub kinds: &'a [Kind],
    /// For each resource, whether any task requests it. Other resources are left out of the report,
    /// except for GPUs.
    pub asked: [bool; COUNT],
    /// The maximum number of machines that a table in the report lists.
    pub top: usize,
}

/// The total, idle and stranded resources of a group of machines, and their fragmentation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sum {
    /// The number of machines included in these sums.
    pub machines: usize,
    /// How much of each resource these machines have.
    pub has: [f64; COUNT],
    /// How much of each resource is idle on these machines.
    pub idle: [f64; COUNT],
    /// How much of each resource is stranded on these machines.
    pub stranded: [f64; COUNT],
    /// The fragmentation of the machines together, in thousandths of a GPU.
    pub fragment_milli: f64,
}

impl Sum {
    fn of<'a>(machines: impl IntoIterator<Item = &'a OfMachine>) -> Sum {
        let mut sum = Sum::default();
        for machine in machines {
            sum.machines += 1;
            sum.fragment_milli += machine.fragment_milli;
            for resource in 0..COUNT {
                sum.has[resource] += machine.has[resource] as f64;
                sum.idle[resource] += machine.idle[resource] as f64;
                sum.stranded[resource] += machine.stranded[resource] as f64;
            }
        }
        sum
    }

    fn share(&self, of: &[f64; COUNT], resource: usize) -> Option<f64> {
        (self.has[resource] > 0.0).then(|| of[resource] / self.has[resource])
    }
}

/// Describes in words why a machine accepts no more tasks once it has been filled as far as
/// possible.
fn blamed(cause: Cause) -> &'static str {
    let lacks = match cause {
        Cause::Forbidden => return "a constraint or a limit",
        Cause::Lacks(lacks) => lacks,
    };
    match lacks {
        Lacks::Cpu => "cpus run out first",
        Lacks::Memory => "memory runs out first",
        Lacks::Disk => "disk runs out first",
        Lacks::Ports => "ports run out first",
        Lacks::Gpu => "GPUs run out first",
        Lacks::Model => "GPUs of the wrong model",
    }
}

/// Like [`blamed`], except if the resource that runs out is `resource` itself. "GPUs run out first"
/// would not explain why GPUs are idle, so the text then says that the remainder is too small.
fn reason(cause: Cause, resource: usize) -> &'static str {
    match blamed(cause).strip_prefix(NAMES[resource]) {
        Some(rest) if rest.starts_with(" run") => TOO_SMALL,
        _ => blamed(cause),
    }
}

const TOO_SMALL: &str = "the rest is too small";

/// Describes the machines on which a resource is stranded for this reason.
fn machines_with(cause: Cause, resource: usize) -> String {
    match cause {
        _ if reason(cause, resource) == TOO_SMALL => format!("machines where {TOO_SMALL}"),
        Cause::Forbidden => "machines where a constraint or a limit allows no more".to_owned(),
        Cause::Lacks(Lacks::Model) => format!("machines with {}", blamed(cause)),
        cause => format!("machines where {} if tasks are added", blamed(cause)),
    }
}

/// The verb after the name of a resource: memory and disk are singular, the others are plural.
fn is(resource: usize) -> &'static str {
    if matches!(NAMES[resource], "memory" | "disk") {
        "is"
    } else {
        "are"
    }
}

fn amount(value: f64, resource: usize) -> f64 {
    value / UNITS[resource].1
}

fn in_words(value: f64, resource: usize) -> String {
    format!(
        "{} {}",
        number(amount(value, resource), 1),
        UNITS[resource].0
    )
}

impl Fragmented<'_> {
    /// The indexes of the resources to report on: those that some machine has and some task
    /// requests. GPUs are included whenever a machine has any, even if no task requests them.
    fn resources(&self) -> Vec<usize> {
        let sum = self.sum();
        let counts = |resource: &usize| {
            sum.has[*resource] > 0.0 && (self.asked[*resource] || *resource == GPUS)
        };
        (0..COUNT).filter(counts).collect()
    }

    /// The most important resource, by which machines are sorted. It is GPUs if any GPUs are
    /// stranded. Otherwise it is the resource with the smallest idle share among those that are
    /// partly stranded, because stranding matters little when plenty of a resource is idle.
    fn dearest(&self) -> usize {
        let sum = self.sum();
        let idle = |resource: &usize| sum.share(&sum.idle, *resource).unwrap_or(0.0);
        let resources = self.resources().into_iter();
        let first = resources.min_by(|left, right| {
            let rank = |resource: usize| (sum.stranded[resource] <= 0.0, resource != GPUS);
            let idle = || idle(left).total_cmp(&idle(right));
            rank(*left).cmp(&rank(*right)).then_with(idle)
        });
        first.unwrap_or(0)
    }

    /// The totals over all machines.
    #[must_use]
    pub fn sum(&self) -> Sum {
        Sum::of(self.machines)
    }

    /// Returns the `self.top` machines with the greatest `key`, in descending order. Machines with
    /// equal keys are sorted by name.
    fn first_by<K: Ord>(&self, key: impl Fn(&OfMachine) -> K) -> Vec<&OfMachine> {
        let mut all: Vec<&OfMachine> = self.machines.iter().collect();
        all.sort_by_key(|machine| (Reverse(key(machine)), &machine.name));
        all.truncate(self.top);
        all
    }

    fn most_stranded(&self) -> Vec<&OfMachine> {
        let at = self.dearest();
        self.first_by(|machine| (machine.stranded[at], machine.has[at] > 0, machine.idle[at]))
    }

    /// The machines for the JSON output. If GPUs are the most important resource, these are the
    /// machines with the most GPU fragments; otherwise those with the most of that resource
    /// stranded.
    #[must_use]
    pub fn worst(&self) -> Vec<&OfMachine> {
        match self.dearest() {
            // Non-negative floats sort in the same order as their bit patterns.
            GPUS => self.first_by(|machine| machine.fragment_milli.to_bits()),
            other => self.first_by(|machine| machine.stranded[other]),
        }
    }

    /// Builds the report on the cluster's fragmentation.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut parts = vec![self.by_machine(), self.why()];
        let groups = self
            .groups()
            .into_iter()
            .filter(|(_, values)| values.len() > 1);
        parts.extend(groups.map(|(name, values)| self.by_group(&name, values)));
        parts.extend([self.by_resource(), self.kinds()]);
        Report {
            title: "What is stranded, and where".to_owned(),
            parts,
            data: self.data(),
            ..Report::default()
        }
    }

    /// One sentence about how much of the idle resources is stranded.
    #[must_use]
    pub fn verdict(&self) -> String {
        let sum = self.sum();
        let dearest = self.dearest();
        let name = NAMES[dearest];
        if self.kinds.is_empty() {
            return "No tasks are running or arriving, so all idle resources are stranded."
                .to_owned();
        }
        if sum.idle[dearest] <= 0.0 {
            return format!("No {name} {} idle.", is(dearest));
        }
        if sum.stranded[dearest] <= 0.0 {
            return "All that is idle can be used by some mix of tasks.".to_owned();
        }
        format!(
            "{} % of the idle {name} {} stranded: {} that no mix of tasks can use.",
            number(percent(sum.stranded[dearest], sum.idle[dearest]), 0),
            is(dearest),
            in_words(sum.stranded[dearest], dearest),
        )
    }

    /// The reasons why the resource is stranded, with the amount of each, the largest first.
    fn reasons(&self) -> Vec<(Cause, f64)> {
        let resource = self.dearest();
        let mut reasons: BTreeMap<Cause, f64> = BTreeMap::new();
        for machine in self.machines {
            if let Some(why) = machine.because[resource] {
                *reasons.entry(why).or_default() += machine.stranded[resource] as f64;
            }
        }
        let mut reasons: Vec<_> = reasons.into_iter().collect();
        reasons.sort_by(|left, right| right.1.total_cmp(&left.1).then(left.0.cmp(&right.0)));
        reasons
    }
}
