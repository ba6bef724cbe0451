//! The fields that the planner uses from a master's pages, which are the JSON responses of
//! `/state`, `/slaves` and `/roles`. All other fields are skipped without being stored: they make
//! up most of a large cluster's `/state`.

use alloc::borrow::Cow;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tepui_core::placement::{Amounts, Dimension};

/// A JSON string that borrows from the text of the input, unless it contains escape sequences.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct Text<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

/// The JSON response of any of the master's endpoints that the planner reads. Only the fields that
/// this response contains are set.
#[derive(Debug, Deserialize)]
pub(super) struct Page<'a> {
    #[serde(borrow)]
    pub(super) slaves: Option<Vec<Agent<'a>>>,
    #[serde(borrow)]
    pub(super) frameworks: Option<Vec<Framework<'a>>>,
    #[serde(borrow)]
    pub(super) roles: Option<Vec<RolePage<'a>>>,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Framework<'a> {
    #[serde(borrow, default)]
    pub(super) name: Text<'a>,
    #[serde(borrow)]
    pub(super) role: Option<Text<'a>>,
    /// The framework's tasks. `None` if the input is `/state-summary`, which lists frameworks
    /// without their tasks.
    #[serde(borrow)]
    pub(super) tasks: Option<Vec<TaskPage<'a>>>,
    #[serde(borrow, default)]
    pub(super) executors: Vec<ExecutorPage<'a>>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ExecutorPage<'a> {
    #[serde(borrow, default)]
    pub(super) executor_id: Text<'a>,
    #[serde(borrow, default)]
    pub(super) slave_id: Text<'a>,
    #[serde(borrow, default)]
    pub(super) resources: Flat<'a>,
}

#[derive(Debug, Deserialize)]
pub(super) struct TaskPage<'a> {
    #[serde(borrow)]
    pub(super) id: Text<'a>,
    #[serde(borrow, default)]
    pub(super) name: Text<'a>,
    #[serde(borrow)]
    pub(super) slave_id: Text<'a>,
    #[serde(borrow, default)]
    pub(super) executor_id: Text<'a>,
    #[serde(borrow)]
    pub(super) state: Text<'a>,
    #[serde(borrow, default)]
    pub(super) resources: Flat<'a>,
    #[serde(borrow)]
    pub(super) role: Option<Text<'a>>,
    #[serde(borrow)]
    pub(super) labels: Option<Vec<Label<'a>>>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Label<'a> {
    #[serde(borrow)]
    pub(super) key: Text<'a>,
    #[serde(borrow)]
    pub(super) value: Option<Text<'a>>,
}

#[derive(Debug, Deserialize)]
pub(super) struct RolePage<'a> {
    #[serde(borrow)]
    pub(super) name: Text<'a>,
    #[serde(default = "one")]
    pub(super) weight: f64,
    pub(super) quota: Option<QuotaPage>,
}

fn one() -> f64 {
    1.0
}

#[derive(Debug, Deserialize)]
pub(super) struct QuotaPage {
    #[serde(default)]
    pub(super) guarantee: BTreeMap<String, f64>,
    #[serde(default)]
    pub(super) limit: BTreeMap<String, f64>,
}

/// An agent. Only `/slaves` has the fields whose names end in `full`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Agent<'a> {
    #[serde(borrow)]
    pub(super) id: Text<'a>,
    #[serde(borrow, default)]
    pub(super) hostname: Text<'a>,
    #[serde(default)]
    pub(super) active: bool,
    #[serde(default)]
    pub(super) deactivated: bool,
    #[serde(default)]
    pub(super) attributes: BTreeMap<String, serde_json::Value>,
    #[serde(default)]
    pub(super) domain: serde_json::Value,
    #[serde(borrow, default)]
    pub(super) resources: Flat<'a>,
    #[serde(borrow, default)]
    pub(super) used_resources: Flat<'a>,
    #[serde(borrow, default)]
    pub(super) reserved_resources: BTreeMap<String, Flat<'a>>,
    #[serde(borrow)]
    pub(super) unreserved_resources_full: Option<Vec<Item<'a>>>,
    #[serde(borrow, default)]
    pub(super) reserved_resources_full: BTreeMap<String, Vec<Item<'a>>>,
    #[serde(borrow)]
    pub(super) used_resources_full: Option<Vec<Item<'a>>>,
}

impl Agent<'_> {
    /// The attributes of the agent as strings, with the region and zone of its fault domain.
    pub(super) fn attributes(&self) -> BTreeMap<String, String> {
        let text = |value: &serde_json::Value| match value {
            serde_json::Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let all = self.attributes.iter();
        let mut all = BTreeMap::from_iter(all.map(|(name, value)| (name.clone(), text(value))));
        for part in ["region", "zone"] {
            if let Some(name) = self.domain["fault_domain"][part]["name"].as_str() {
                // Store the fault domain as the attributes `region` and `zone`; a constraint on
                // `@zone` falls back to `zone`. If the agent already has such an attribute, use the
                // name with `@`, which takes precedence.
                let mark = if all.contains_key(part) { "@" } else { "" };
                all.insert(format!("{mark}{part}"), name.to_owned());
            }
        }
        all
    }
}

/// Sums of resources. Revocable resources have other names, and are not included.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Flat<'a> {
    #[serde(default)]
    cpus: f64,
    #[serde(default)]
    mem: f64,
    #[serde(default)]
    disk: f64,
    #[serde(default)]
    gpus: f64,
    #[serde(borrow)]
    ports: Option<Text<'a>>,
    /// The names of all other resources.
    #[serde(flatten)]
    pub(super) others: BTreeMap<String, IgnoredAny>,
}

impl Flat<'_> {
    /// Adds up the amounts in `items` for each resource. Revocable resources are left out.
    pub(super) fn sum(items: &[Item<'_>]) -> Flat<'static> {
        let mut sum = Amounts::default();
        let firm = items.iter().filter(|item| item.revocable.is_none());
        firm.for_each(|item| item.add_to(&mut sum, 1));
        let whole = |resource: Dimension| sum[resource] as f64 / 1000.0;
        Flat {
            cpus: whole(Dimension::Cpu),
            mem: whole(Dimension::Memory),
            disk: whole(Dimension::Disk),
            gpus: whole(Dimension::Gpu),
            // Make up a range of the right length, because the planner only uses the number of
            // ports.
            ports: Some(Text(format!("[1-{}]", whole(Dimension::Ports)).into())),
            others: items
                .iter()
                .filter_map(Item::other_name)
                .map(|name| (name, IgnoredAny))
                .collect(),
        }
    }

    /// The amount of each resource, in thousandths.
    pub(super) fn exact(&self) -> Amounts {
        let mut exact = Amounts::default();
        exact[Dimension::Cpu] = thousandths(self.cpus);
        exact[Dimension::Memory] = thousandths(self.mem);
        exact[Dimension::Disk] = thousandths(self.disk);
        exact[Dimension::Gpu] = thousandths(self.gpus);
        let ports = self.ports.as_ref().map_or(0, |ports| count(&ports.0));
        exact[Dimension::Ports] = 1000 * ports;
        exact
    }
}

fn thousandths(value: f64) -> i64 {
    libm::round(value * 1000.0) as i64
}

/// Counts the ports in a list of ranges, such as `[31000-31999, 32500-32500]`.
fn count(ranges: &str) -> i64 {
    let ranges = ranges.trim_matches(['[', ']']).split(',');
    let length = |range: &str| {
        let (begin, end) = range.trim().split_once('-')?;
        let (begin, end): (i64, i64) = (begin.parse().ok()?, end.parse().ok()?);
        Some((end - begin + 1).max(0))
    };
    ranges.filter_map(length).sum()
}

/// One resource as a master's JSON response lists it, with its reservations and its disk
/// information.
#[derive(Debug, Deserialize)]
pub(super) struct Item<'a> {
    #[serde(borrow)]
    name: Text<'a>,
    scalar: Option<Scalar>,
    ranges: Option<Ranges>,
    #[serde(borrow, default)]
    reservations: Vec<Reservation<'a>>,
    /// The role for which the resource is reserved. Before Mesos 1.4, this field is the only sign
    /// of a reservation.
    #[serde(borrow)]
    role: Option<Text<'a>>,
    #[serde(borrow)]
    allocation_info: Option<Reservation<'a>>,
    disk: Option<Disk>,
    revocable: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
struct Scalar {
    value: f64,
}

#[derive(Debug, Deserialize)]
struct Ranges {
    #[serde(default)]
    range: Vec<Range>,
}

#[derive(Debug, Deserialize)]
struct Range {
    begin: u64,
    end: u64,
}

#[derive(Debug, Deserialize)]
struct Reservation<'a> {
    #[serde(borrow)]
    role: Option<Text<'a>>,
}

#[derive(Debug, Deserialize)]
struct Disk {
    persistence: Option<IgnoredAny>,
    source: Option<IgnoredAny>,
}

impl<'a> Item<'a> {
    /// The role to which this resource is allocated.
    pub(super) fn allocated_to(&self) -> Option<Text<'a>> {
        self.allocation_info.as_ref()?.role.clone()
    }

    /// The name that `/state` has for this resource, if the planner does not use it.
    fn other_name(&self) -> Option<String> {
        let is_known = Dimension::ALL.iter().any(|one| one.name() == self.name.0);
        let suffix = self.revocable.map(|_| "_revocable");
        (!is_known || suffix.is_some()).then(|| format!("{}{}", self.name.0, suffix.unwrap_or("")))
    }

    /// The role of the last reservation; empty if there is none.
    fn role(&self) -> &str {
        let last = self.reservations.last();
        let role = last.and_then(|reservation| reservation.role.as_ref());
        let role = role.or(self.role.as_ref().filter(|role| role.0 != "*"));
        role.map_or("", |role| &role.0)
    }

    /// The role for which this resource is reserved; empty if it is unreserved. `None` for
    /// resources that the planner does not use: revocable ones, volumes, and separate disks.
    pub(super) fn reserved_for(&self) -> Option<&str> {
        if self.revocable.is_some() || self.bound_for().is_some() {
            return None;
        }
        Some(self.role())
    }

    /// The role for which this volume or separate disk is reserved; empty if it is unreserved, and
    /// `None` for all other resources. Tasks that use it cannot be moved.
    pub(super) fn bound_for(&self) -> Option<&str> {
        let disk = self.disk.as_ref()?;
        let own = disk.persistence.is_some() || disk.source.is_some();
        own.then(|| self.role())
    }

    /// Adds `sign` times the amount of this resource to `sum`, in thousandths.
    pub(super) fn add_to(&self, sum: &mut Amounts, sign: i64) {
        let mut named = Dimension::ALL.into_iter();
        let Some(resource) = named.find(|resource| resource.name() == self.name.0) else {
            return;
        };
        let scalar = self.scalar.as_ref().map_or(0.0, |scalar| scalar.value);
        let ranges = self.ranges.iter().flat_map(|ranges| &ranges.range);
        let numbers: u64 = ranges
            .map(|range| (range.end + 1).saturating_sub(range.begin))
            .sum();
        sum[resource] += sign * (thousandths(scalar) + 1000 * numbers as i64);
    }
}
