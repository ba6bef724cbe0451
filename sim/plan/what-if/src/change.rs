//! The changes to simulate, and how users write them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use tepui_core::placement::{Dimension, GPUS_MAX};
use tepui_core::resources::written::{self, Part};
use tepui_plan::PlanError;
use tepui_plan::cluster::{Machine, attribute_names, is_host, same_name};

/// The most machines or instances that one change can add.
const COUNT_MAX: usize = 100_000;

/// Machines that are lost at the same time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    /// `host`, or the name of an attribute.
    pub field: String,
    /// The value of this attribute on the lost machines.
    pub value: String,
}

/// A what-if change that adds `count` machines of one kind to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addition {
    /// The machine to copy: the name of a machine, a value of the attribute `type`, or amounts such
    /// as `cpus=32`. Attributes may follow.
    pub what: String,
    /// How many machines are added.
    pub count: usize,
}

/// An application that grows.
#[derive(Clone, Debug, PartialEq)]
pub struct Growth {
    /// The name of the application that grows.
    pub application: Arc<str>,
    /// By how much the application's number of instances grows.
    pub by: GrowBy,
}

/// By how much an application grows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum GrowBy {
    /// Multiplies the number of instances.
    Factor(f64),
    /// Adds this many instances.
    More(usize),
}

/// The new quota of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaChange {
    /// The name of the role.
    pub role: String,
    /// The amount of each resource that the quota guarantees to the role.
    pub guarantees: BTreeMap<Dimension, i64>,
    /// The most that the role may use.
    pub limits: BTreeMap<Dimension, i64>,
}

/// The new weight of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WeightChange {
    /// The name of the role.
    pub role: String,
    /// The weight in thousandths.
    pub weight_milli: i64,
}

/// All changes of one simulation. Machines are lost last, after the cluster has settled with the
/// other changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    /// Machines to lose.
    pub lose: Vec<Loss>,
    /// Machines to add.
    pub add: Vec<Addition>,
    /// Applications that grow.
    pub grow: Vec<Growth>,
    /// The quotas that the simulated change sets.
    pub quotas: Vec<QuotaChange>,
    /// The role weights that the simulation sets.
    pub weights: Vec<WeightChange>,
}

impl Changes {
    /// Adds the changes of `more` to these.
    pub fn extend(&mut self, more: Changes) {
        self.lose.extend(more.lose);
        self.add.extend(more.add);
        self.grow.extend(more.grow);
        self.quotas.extend(more.quotas);
        self.weights.extend(more.weights);
    }

    /// The indices of all machines that are lost, sorted.
    ///
    /// # Errors
    /// If a loss matches no machine.
    pub fn lost(&self, machines: &[Machine]) -> Result<Vec<usize>, PlanError> {
        let mut lost = Vec::new();
        // There may be thousands of hosts, so all values of a field are looked up at once.
        for losses in self.lose.chunk_by(|one, next| one.field == next.field) {
            let by_value = by_value(machines, &losses[0].field);
            for loss in losses {
                let found = by_value.get(loss.value.as_str());
                lost.extend(found.ok_or_else(|| loss.unknown(machines))?);
            }
        }
        lost.sort_unstable();
        lost.dedup();
        Ok(lost)
    }

    /// The changes other than losses.
    pub(super) fn without_losses(&self) -> Changes {
        Changes {
            lose: Vec::new(),
            ..self.clone()
        }
    }
}

impl FromStr for Loss {
    type Err = String;

    fn from_str(text: &str) -> Result<Loss, String> {
        let (field, value) = text.split_once('=').unwrap_or(("host", text));
        if text.trim().is_empty() {
            return Err(format!(
                "'{text}' names no machine: write HOST, rack=r1 or zone=z1"
            ));
        }
        Ok(Loss {
            field: field.trim().to_owned(),
            value: value.trim().to_owned(),
        })
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.field, self.value)
    }
}

/// All values that machines have for a field, sorted.
///
/// # Errors
/// If no machine has a value.
pub fn values(machines: &[Machine], field: &str) -> Result<Vec<String>, PlanError> {
    let all: BTreeSet<&str> = machines.iter().filter_map(|m| m.value(field)).collect();
    if all.is_empty() {
        let names = attribute_names(machines);
        let known: Vec<&str> = ["host"].into_iter().chain(names).take(12).collect();
        return Err(PlanError::Mismatch(format!(
            "no machine has an attribute '{field}': there are {}",
            known.join(", ")
        )));
    }
    Ok(all.into_iter().map(str::to_owned).collect())
}

impl Loss {
    /// The indices of the machines that are lost.
    ///
    /// # Errors
    /// If no machine matches.
    pub fn machines(&self, machines: &[Machine]) -> Result<Vec<usize>, PlanError> {
        let found = by_value(machines, &self.field).remove(self.value.as_str());
        found.ok_or_else(|| self.unknown(machines))
    }

    fn unknown(&self, machines: &[Machine]) -> PlanError {
        let known = match values(machines, &self.field) {
            Ok(known) => known,
            Err(error) => return error,
        };
        let count = known.len();
        let some = known[..known.len().min(10)].join(", ");
        PlanError::Mismatch(format!(
            "no machine has {self}: there are {count}, such as {some}"
        ))
    }
}

/// Groups the indices of `machines` by each machine's value of `field`. If the field is the host,
/// each machine is also listed under its own name and its alias.
pub(super) fn by_value<'a>(machines: &'a [Machine], field: &str) -> BTreeMap<&'a str, Vec<usize>> {
    let (by_name, mut all) = (is_host(field), BTreeMap::<_, Vec<_>>::new());
    for (number, machine) in machines.iter().enumerate() {
        let value = machine.value(field);
        let names = [machine.name.as_str(), machine.alias.as_str()];
        let names = names.into_iter().filter(|name| by_name && !name.is_empty());
        for value in BTreeSet::from_iter(value.into_iter().chain(names)) {
            all.entry(value).or_default().push(number);
        }
    }
    all
}

impl FromStr for Addition {
    type Err = String;

    fn from_str(text: &str) -> Result<Addition, String> {
        let (what, count) = text.rsplit_once('*').unwrap_or((text, "1"));
        let count = count.trim().parse().ok();
        let count = count
            .filter(|count| (1..=COUNT_MAX).contains(count))
            .ok_or_else(|| {
                format!("'{text}' adds nothing: write MACHINE*3, TYPE*3 or cpus=32,mem=65536*3")
            })?;
        Ok(Addition {
            what: what.trim().to_owned(),
            count,
        })
    }
}

impl fmt::Display for Addition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}*{}", self.what, self.count)
    }
}

impl Addition {
    /// The machine to copy: the one with this name or the first one of this type, or one with these
    /// amounts. Amounts and attributes after a name replace those of the machine, as in
    /// `m1,rack=r9`.
    ///
    /// # Errors
    /// If `what` is neither a name, a type, nor a list of amounts and known attributes.
    pub fn like(&self, machines: &[Machine]) -> Result<Machine, PlanError> {
        let existing = |what: &str| {
            let named = machines.iter().find(|machine| machine.name == what);
            let of_type = || machines.iter().find(|one| one.value("type") == Some(what));
            named.or_else(of_type).cloned()
        };
        if let Some(machine) = existing(&self.what) {
            return Ok(machine);
        }
        let (first, rest) = self.what.split_once(',').unwrap_or((&self.what, ""));
        let changed = match existing(first) {
            Some(machine) => changed(machine, rest, machines),
            None => changed(Machine::default(), &self.what, machines),
        };
        changed.map_err(|why| {
            PlanError::Mismatch(format!(
                "'{}' is not a machine's name, a value of the attribute 'type', or a list of \
                 amounts: {why}",
                self.what
            ))
        })
    }
}

/// The machine with the amounts and attributes in `text` instead of its own. An attribute must
/// exist on another machine. Otherwise a misspelt resource would be taken for an attribute.
fn changed(mut machine: Machine, text: &str, machines: &[Machine]) -> Result<Machine, String> {
    for part in written::parts(text) {
        let attribute = part.text.split_once('=').and_then(|(name, value)| {
            let mut known = machines.iter().flat_map(|one| one.attributes.keys());
            let known = known.find(|known| same_name(known, name))?;
            Some((known.clone(), value.trim().to_owned()))
        });
        if let Some((name, value)) = attribute {
            machine.attributes.insert(name, value);
            continue;
        }
        let (resource, amount) = amount(part)?;
        let capacity = &mut machine.capacity;
        match resource {
            Dimension::Cpu => capacity.cpu_milli = amount,
            Dimension::Memory => capacity.memory_mib = amount,
            Dimension::Disk => capacity.disk_mib = amount,
            Dimension::Ports => capacity.ports = amount,
            Dimension::Gpu if amount % 1000 == 0 && amount <= 1000 * GPUS_MAX as i64 => {
                capacity.gpus = (amount / 1000) as usize;
            }
            Dimension::Gpu => return Err(format!("a machine has up to {GPUS_MAX} whole GPUs")),
        }
    }
    Ok(machine)
}

/// Parses a resource and its amount, such as `cpus=1.5`.
fn amount(part: Part<'_>) -> Result<(Dimension, i64), String> {
    let text = part.text;
    let wrong = || format!("'{text}' is not an amount: write cpus=1.5 or mem=2Gi");
    let mut all = Dimension::ALL.into_iter();
    let resource = all
        .find(|resource| resource.name() == part.name)
        .ok_or_else(wrong)?;
    let value = part.amount().ok_or_else(wrong)?;
    if !(0.0..=1e12).contains(&value) {
        return Err(format!("'{text}' is too small or too large"));
    }
    Ok((resource, (value * resource.units() as f64).round() as i64))
}

impl FromStr for Growth {
    type Err = String;

    fn from_str(text: &str) -> Result<Growth, String> {
        let wrong = || format!("'{text}' grows nothing: write web*1.5 or web+10");
        let (at, _) = text.rmatch_indices(['*', '+']).next().ok_or_else(wrong)?;
        let application = text[..at].trim();
        let by = text[at + 1..].trim();
        let by = match &text[at..=at] {
            "*" => GrowBy::Factor(by.parse().map_err(|_| wrong())?),
            _ => GrowBy::More(by.parse().map_err(|_| wrong())?),
        };
        let enough = match by {
            GrowBy::Factor(factor) => (1.0..=1e6).contains(&factor),
            GrowBy::More(more) => (1..=COUNT_MAX).contains(&more),
        };
        if application.is_empty() || !enough {
            return Err(wrong());
        }
        Ok(Growth {
            application: Arc::from(application),
            by,
        })
    }
}

impl Growth {
    /// How many instances to add if there are `instances` now. `None` if more would be added than
    /// one change may add.
    #[must_use]
    pub fn more(&self, instances: usize) -> Option<usize> {
        let more = match self.by {
            GrowBy::More(more) => more,
            GrowBy::Factor(factor) => (instances as f64 * (factor - 1.0)).ceil() as usize,
        };
        (more <= COUNT_MAX).then_some(more)
    }
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.by {
            GrowBy::Factor(factor) => write!(f, "{}*{factor}", self.application),
            GrowBy::More(more) => write!(f, "{}+{more}", self.application),
        }
    }
}

impl FromStr for QuotaChange {
    type Err = String;

    fn from_str(text: &str) -> Result<QuotaChange, String> {
        let wrong = || format!("'{text}' is not a quota: write web:cpus=10,mem=20480,max.cpus=40");
        let (role, rest) = text.split_once(':').ok_or_else(wrong)?;
        let mut change = QuotaChange {
            role: role.trim().to_owned(),
            guarantees: BTreeMap::new(),
            limits: BTreeMap::new(),
        };
        for mut part in written::parts(rest) {
            let mut into = &mut change.guarantees;
            if let Some(name) = part.name.strip_prefix("max.") {
                part.name = written::usual_name(name);
                into = &mut change.limits;
            }
            let (resource, value) = amount(part)?;
            if resource == Dimension::Ports {
                return Err("ports have no quota".to_owned());
            }
            into.insert(resource, value);
        }
        Ok(change)
    }
}

fn shown(amounts: &BTreeMap<Dimension, i64>, prefix: &str) -> Vec<String> {
    let all = amounts.iter();
    all.map(|(resource, amount)| format!("{prefix}{resource}={}", resource.shown(*amount)))
        .collect()
}

impl fmt::Display for QuotaChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = shown(&self.guarantees, "");
        parts.extend(shown(&self.limits, "max."));
        write!(f, "{}:{}", self.role, parts.join(","))
    }
}

impl FromStr for WeightChange {
    type Err = String;

    fn from_str(text: &str) -> Result<WeightChange, String> {
        let wrong = || format!("'{text}' is not a weight: write web=2");
        let (role, weight) = text.split_once('=').ok_or_else(wrong)?;
        let weight: f64 = weight.trim().parse().map_err(|_| wrong())?;
        let weight_milli = (weight * 1000.0).round();
        if !(1.0..=1e9).contains(&weight_milli) {
            return Err(wrong());
        }
        Ok(WeightChange {
            role: role.trim().to_owned(),
            weight_milli: weight_milli as i64,
        })
    }
}

impl fmt::Display for WeightChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.role, self.weight_milli as f64 / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_read_back_as_they_are_shown() {
        fn same<T: FromStr<Err = String> + fmt::Display>(text: &str) {
            let read: Result<T, String> = text.parse();
            assert_eq!(read.map(|change| change.to_string()), Ok(text.to_owned()));
        }
        same::<Loss>("rack=r1");
        same::<Addition>("cpus=32,mem=65536*3");
        same::<Growth>("web*1.5");
        same::<Growth>("a+b+10");
        same::<QuotaChange>("web:cpus=1.5,mem=2048,max.cpus=3");
        same::<WeightChange>("web=2.5");
        assert!("".parse::<Loss>().is_err());
        assert_eq!("h3".parse::<Loss>().unwrap().to_string(), "host=h3");
        assert!("m*0".parse::<Addition>().is_err());
        assert!("web*0.5".parse::<Growth>().is_err() && "web".parse::<Growth>().is_err());
        assert!("web:ports=1".parse::<QuotaChange>().is_err());
        assert!("web=0".parse::<WeightChange>().is_err());
    }
}
