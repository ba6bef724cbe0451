//! Converts nodes to machines, and translates what pods require of nodes to constraints.

use super::objects::{Expression, Labels, Object, Quantity, Selector, Taint};
use super::{MIB, is_extended, is_gpu};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::{Capacity, GPUS_MAX};
use tepui_plan::cluster::{Constraint, Machine, ModelNames};
use tepui_plan::input::texts::AMOUNT_MAX;

/// The attribute with the taints of a node that keep pods away.
const TAINTS: &str = "taints";

/// The control plane sets these taints for the state of a node. Such a node takes no new pods.
const STATES: &str = "unschedulable not-ready unreachable memory-pressure disk-pressure \
                      pid-pressure network-unavailable out-of-service";

fn is_state(taint: &Taint) -> bool {
    let name = taint.key.strip_prefix("node.kubernetes.io/");
    STATES.split(' ').any(|state| name == Some(state))
}

/// The attribute that a label becomes. Well-known labels get short names.
pub(super) fn attribute(label: &str) -> &str {
    match label {
        "topology.kubernetes.io/zone" | "failure-domain.beta.kubernetes.io/zone" => "zone",
        "topology.kubernetes.io/region" | "failure-domain.beta.kubernetes.io/region" => "region",
        "node.kubernetes.io/instance-type" | "beta.kubernetes.io/instance-type" => "type",
        "kubernetes.io/hostname" | "metadata.name" => "hostname",
        "beta.kubernetes.io/os" => "kubernetes.io/os",
        "beta.kubernetes.io/arch" => "kubernetes.io/arch",
        // Prefix these labels, which would otherwise collide with the short names.
        "zone" => "label.zone",
        "region" => "label.region",
        "type" => "label.type",
        "hostname" => "label.hostname",
        TAINTS => "label.taints",
        other => other,
    }
}

/// The machines of a cluster, and what is needed to select among them.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    pub(super) machines: Vec<Machine>,
    /// For each value of the attribute [`TAINTS`], the taints that it stands for.
    taints: BTreeMap<String, Vec<Taint>>,
    /// Maps the value of each node's label `kubernetes.io/hostname` to the node's name. The two may
    /// differ.
    names: BTreeMap<String, String>,
    /// The names of the resources that count as GPUs.
    pub(super) gpus: BTreeSet<String>,
    /// A cache of compiled constraints by their text, because compiling is slow. The flag says
    /// whether the constraint admits all machines.
    compiled: BTreeMap<String, (Constraint, bool)>,
    /// For each node selector that no plain constraint can express, the name of a generated
    /// attribute that is set on the matching machines.
    marks: BTreeMap<String, String>,
    domains: BTreeMap<String, usize>,
}

impl Nodes {
    /// Adds a Kubernetes node. Returns whether the node has more GPUs than the planner supports for
    /// one machine.
    pub(super) fn add(&mut self, node: &Object, models: &mut ModelNames) -> Result<bool, String> {
        let name = &node.metadata.name;
        let labels = &node.metadata.labels;
        let status = &node.status;
        let has = match status.allocatable.is_empty() {
            true => &status.capacity,
            false => &status.allocatable,
        };
        let amount = |name: &str, unit: i64| has.get(name).map_or(0, |has| has.0 / unit);
        let mut attributes = self.attributes(name, labels);
        let mut gpus = 0;
        for (resource, Quantity(milli)) in has.iter().filter(|(_, has)| has.0 > 0) {
            if is_gpu(resource) {
                gpus += (milli / 1000) as usize;
                self.gpus.insert(resource.clone());
            }
            if is_extended(resource) {
                attributes.insert(format!("has-{resource}"), "yes".to_owned());
            }
        }
        let mut capacity = Capacity {
            cpu_milli: amount("cpu", 1).min(AMOUNT_MAX),
            memory_mib: amount("memory", MIB),
            disk_mib: amount("ephemeral-storage", MIB),
            ports: amount("pods", 1000).min(AMOUNT_MAX),
            gpus: gpus.min(GPUS_MAX),
            ..Capacity::default()
        };
        if let Some(model) = labels.get("nvidia.com/gpu.product")
            && gpus > 0
        {
            capacity.model = models.bit(model).map_err(|error| error.to_string())?;
        }
        let taints = node
            .spec
            .taints
            .iter()
            .filter(|taint| taint.effect != "PreferNoSchedule");
        let (states, taints): (Vec<Taint>, Vec<Taint>) = taints.cloned().partition(is_state);
        if !taints.is_empty() {
            let words = taints.iter().map(|taint| match taint.value.as_str() {
                "" => format!("{}:{}", taint.key, taint.effect),
                value => format!("{}={value}:{}", taint.key, taint.effect),
            });
            let text = Vec::from_iter(words.collect::<BTreeSet<String>>()).join(" ");
            attributes.insert(TAINTS.to_owned(), text.clone());
            self.taints.insert(text, taints);
        }
        let mut conditions = status.conditions.iter();
        let is_down = conditions.any(|one| one.r#type == "Ready" && one.status != "True");
        self.machines.push(Machine {
            name: name.clone(),
            capacity,
            attributes,
            closed: node.spec.unschedulable || is_down || !states.is_empty(),
            ..Machine::default()
        });
        Ok(gpus > GPUS_MAX)
    }

    fn attributes(&mut self, node: &str, labels: &Labels) -> Labels {
        let all = labels
            .iter()
            .map(|(label, value)| (attribute(label).to_owned(), value.clone()));
        let mut attributes: Labels = all.collect();
        if let Some(host) = attributes.remove("hostname") {
            self.names.insert(host, node.to_owned());
        }
        attributes
    }

    /// Parses a constraint, and returns whether it admits all machines.
    pub(super) fn compile(&mut self, text: String) -> Result<(Constraint, bool), String> {
        if let Some(known) = self.compiled.get(&text) {
            return Ok(known.clone());
        }
        let constraint = text.parse::<Constraint>().map_err(|why| why.to_string())?;
        let admits_all = self.machines.iter().all(|one| constraint.admits(one));
        self.compiled.insert(text, (constraint.clone(), admits_all));
        Ok((constraint, admits_all))
    }

    /// The constraint for a pod with these tolerations; `None` if it tolerates all taints.
    pub(super) fn untolerated(&self, tolerations: &[Taint]) -> Option<String> {
        let is_tolerated = |taint| tolerations.iter().any(|one| one.tolerates(taint));
        let all = self.taints.iter();
        let barred: Vec<&str> = all
            .filter(|(_, taints)| !taints.iter().all(is_tolerated))
            .map(|(text, _)| text.as_str())
            .collect();
        match barred.len() {
            0 => None,
            all if all == self.taints.len() => Some(format!("{TAINTS}:UNLIKE:.+")),
            _ => Some(format!("{TAINTS}:UNLIKE:{}", any_of(&barred))),
        }
    }

    /// Returns a constraint which requires that `label` has one of `values`. If `is_in` is false,
    /// it requires that the label has none of them.
    pub(super) fn among(&self, label: &str, values: &[String], is_in: bool) -> String {
        let field = attribute(label);
        let values = self.renamed(label, values);
        match (&values[..], is_in) {
            // Use `IS` only for values that begin with a letter. It compares numbers numerically,
            // so it would treat 1.10 and 1.1 as equal.
            ([one], true) if one.starts_with(char::is_alphabetic) => format!("{field}:IS:{one}"),
            (_, true) => format!("{field}:LIKE:{}", any_of(&values)),
            (_, false) => format!("{field}:UNLIKE:{}", any_of(&values)),
        }
    }

    fn renamed<'a>(&'a self, label: &str, values: &'a [String]) -> Vec<&'a str> {
        let is_host = label == "kubernetes.io/hostname";
        let name = |value| self.names.get(value).filter(|_| is_host).unwrap_or(value);
        values.iter().map(|value| name(value).as_str()).collect()
    }

    /// The constraints for a required node affinity of `application`.
    pub(super) fn selecting(&mut self, terms: &[Selector], application: &str) -> Vec<String> {
        let written = |one: &Expression| match one.operator.as_str() {
            "In" => Some(self.among(&one.key, &one.values, true)),
            "NotIn" => Some(self.among(&one.key, &one.values, false)),
            "Exists" => Some(format!("{}:LIKE:.*", attribute(&one.key))),
            "DoesNotExist" => Some(format!("{}:UNLIKE:.*", attribute(&one.key))),
            _ => None,
        };
        match terms {
            [] => return Vec::new(),
            [term] if parts(term).next().is_some() => {
                if let Some(all) = parts(term).map(written).collect() {
                    return all;
                }
            }
            _ => {}
        }
        // Constraints cannot express "or" or numeric comparisons. So set a generated attribute on
        // the matching machines, and require that attribute.
        let key = format!("{terms:?}");
        if !self.marks.contains_key(&key) {
            let mark = format!("affinity-{}-of-{application}", self.marks.len() + 1);
            for place in 0..self.machines.len() {
                if terms.iter().any(|term| self.matches(term, place)) {
                    let attributes = &mut self.machines[place].attributes;
                    attributes.insert(mark.clone(), "yes".to_owned());
                }
            }
            self.marks.insert(key.clone(), mark);
        }
        vec![format!("{}:IS:yes", self.marks[&key])]
    }

    /// Returns the constraints that select the nodes from which a persistent volume can be reached,
    /// and whether the volume's data is local to one node.
    pub(super) fn reaching(&mut self, volume: &Object, application: &str) -> (Vec<String>, bool) {
        let terms = &volume.spec.node_affinity.required.node_selector_terms;
        let mut all = self.selecting(terms, application);
        // If the volume has no node affinity, use its zone label. Older volumes name their zones
        // only there.
        let mut labels = volume.metadata.labels.iter().filter(|_| terms.is_empty());
        if let Some((label, zones)) = labels.find(|(label, _)| attribute(label) == "zone") {
            let zones = Vec::from_iter(zones.split("__").map(str::to_owned));
            all.push(self.among(label, &zones, true));
        }
        let mut keys = terms.iter().flat_map(parts).map(|one| &one.key);
        let is_reached = |place: &usize| terms.iter().any(|term| self.matches(term, *place));
        let is_local = keys.any(|key| !key.contains("zone") && !key.contains("region"))
            && (0..self.machines.len()).filter(is_reached).nth(1).is_none();
        (all, is_local)
    }

    fn matches(&self, term: &Selector, machine: usize) -> bool {
        let accepts = |one: &Expression| {
            let value = self.machines[machine].value(attribute(&one.key));
            let is_listed =
                || value.is_some_and(|own| self.renamed(&one.key, &one.values).contains(&own));
            match one.operator.as_str() {
                "In" => is_listed(),
                "NotIn" => !is_listed(),
                _ => one.accepts(value),
            }
        };
        // An empty term matches no node.
        parts(term).next().is_some() && parts(term).all(accepts)
    }

    /// Counts the distinct values of `field` among the machines that the `eligible` constraints
    /// admit. Cordoned nodes are included, as in the Kubernetes scheduler.
    pub(super) fn domains(&mut self, field: &str, eligible: &[&Constraint]) -> usize {
        let key = eligible
            .iter()
            .fold(field.to_owned(), |key, one| format!("{key}\n{one}"));
        *self.domains.entry(key).or_insert_with(|| {
            let machines = self
                .machines
                .iter()
                .filter(|machine| eligible.iter().all(|one| one.admits(machine)));
            let values: BTreeSet<&str> = machines.filter_map(|one| one.value(field)).collect();
            values.len()
        })
    }
}

fn parts(term: &Selector) -> impl Iterator<Item = &Expression> {
    term.match_expressions.iter().chain(&term.match_fields)
}

/// A regular expression that matches exactly these strings.
fn any_of(texts: &[&str]) -> String {
    let escaped = texts.iter().map(|text| match *text {
        "" => "()".to_owned(),
        text => regex::escape(text).replace("\\-", "-"),
    });
    escaped.collect::<Vec<String>>().join("|")
}
