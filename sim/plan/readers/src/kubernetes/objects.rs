//! The parts of Kubernetes' objects that decide where a pod may run. All other parts are skipped
//! without being stored.

use serde::Deserialize;
use serde::de::{self, Deserializer, IgnoredAny, Visitor};
use std::collections::BTreeMap;
use std::fmt;

pub(super) type Labels = BTreeMap<String, String>;
pub(super) type Quantities = BTreeMap<String, Quantity>;

/// Deserializes `null` as the default value. Go prints an empty list or map as `null`, and so does
/// jq for a missing field.
fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// A node, a pod, a persistent volume, or a list of them. Only the fields of its kind are set.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Object {
    pub(super) kind: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) items: Vec<Object>,
    #[serde(deserialize_with = "or_default")]
    pub(super) metadata: Metadata,
    #[serde(deserialize_with = "or_default")]
    pub(super) spec: Spec,
    #[serde(deserialize_with = "or_default")]
    pub(super) status: Status,
    /// Whether the object was read from a row of a kubectl table. Tables do not show scheduling
    /// rules.
    #[serde(skip)]
    pub(super) is_row: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) labels: Labels,
    #[serde(deserialize_with = "or_default")]
    pub(super) annotations: Annotations,
    #[serde(deserialize_with = "or_default")]
    pub(super) owner_references: Vec<Reference>,
    pub(super) creation_timestamp: Option<String>,
    pub(super) deletion_timestamp: Option<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Annotations {
    #[serde(rename = "kubernetes.io/config.mirror")]
    pub(super) mirror: Option<IgnoredAny>,
    #[serde(rename = "cluster-autoscaler.kubernetes.io/safe-to-evict")]
    pub(super) safe_to_evict: Option<String>,
    #[serde(rename = "karpenter.sh/do-not-disrupt")]
    pub(super) do_not_disrupt: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Reference {
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) controller: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Spec {
    // Fields of a node.
    pub(super) unschedulable: bool,
    #[serde(deserialize_with = "or_default")]
    pub(super) taints: Vec<Taint>,
    // Fields of a persistent volume.
    pub(super) claim_ref: Option<Box<Reference>>,
    pub(super) node_affinity: Required<NodeSelector>,
    pub(super) host_path: Option<IgnoredAny>,
    // Fields of a pod.
    #[serde(deserialize_with = "or_default")]
    pub(super) node_name: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    pub(super) init_containers: Vec<Container>,
    #[serde(deserialize_with = "or_default")]
    pub(super) resources: Requirements,
    #[serde(deserialize_with = "or_default")]
    pub(super) overhead: Quantities,
    #[serde(deserialize_with = "or_default")]
    pub(super) node_selector: Labels,
    #[serde(deserialize_with = "or_default")]
    pub(super) affinity: Affinity,
    #[serde(deserialize_with = "or_default")]
    pub(super) tolerations: Vec<Taint>,
    #[serde(deserialize_with = "or_default")]
    pub(super) topology_spread_constraints: Vec<TopologySpread>,
    #[serde(deserialize_with = "or_default")]
    pub(super) volumes: Vec<Volume>,
    pub(super) scheduler_name: String,
    pub(super) priority: i64,
    #[serde(deserialize_with = "or_default")]
    pub(super) resource_claims: Vec<IgnoredAny>,
    #[serde(deserialize_with = "or_default")]
    pub(super) scheduling_gates: Vec<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub(super) phase: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) allocatable: Quantities,
    #[serde(deserialize_with = "or_default")]
    pub(super) capacity: Quantities,
    #[serde(deserialize_with = "or_default")]
    pub(super) conditions: Vec<Condition>,
    #[serde(deserialize_with = "or_default")]
    pub(super) container_statuses: Vec<ContainerStatus>,
    #[serde(deserialize_with = "or_default")]
    pub(super) init_container_statuses: Vec<ContainerStatus>,
    /// The state of an in-place resize, before Kubernetes 1.33. Later versions use the condition
    /// `PodResizePending` instead.
    #[serde(deserialize_with = "or_default")]
    pub(super) resize: String,
}

/// What a container holds, which differs from its requests during a resize.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ContainerStatus {
    pub(super) name: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) allocated_resources: Quantities,
    #[serde(deserialize_with = "or_default")]
    pub(super) resources: Requirements,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    pub(super) r#type: String,
    pub(super) status: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) reason: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Container {
    pub(super) name: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) resources: Requirements,
    pub(super) restart_policy: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) ports: Vec<Port>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Requirements {
    #[serde(deserialize_with = "or_default")]
    pub(super) requests: Quantities,
    #[serde(deserialize_with = "or_default")]
    pub(super) limits: Quantities,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Port {
    pub(super) host_port: u16,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Volume {
    pub(super) persistent_volume_claim: Option<Claim>,
    pub(super) host_path: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Claim {
    pub(super) claim_name: String,
}

/// A taint of a node, or a toleration of a pod. Only a toleration has an operator.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Taint {
    pub(super) key: String,
    pub(super) operator: String,
    pub(super) value: String,
    pub(super) effect: String,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Affinity {
    pub(super) node_affinity: Required<NodeSelector>,
    pub(super) pod_affinity: Required<Vec<PodTerm>>,
    pub(super) pod_anti_affinity: Required<Vec<PodTerm>>,
}

/// The part of an affinity that the scheduler must obey. Preferred terms are not read, because they
/// exclude no node.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Required<T: Default> {
    #[serde(alias = "requiredDuringSchedulingIgnoredDuringExecution")]
    pub(super) required: T,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NodeSelector {
    /// Alternative selectors, of which a node must match one.
    #[serde(deserialize_with = "or_default")]
    pub(super) node_selector_terms: Vec<Selector>,
}

/// A selector of pods, or a term of a selector of nodes. All its parts must match.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Selector {
    #[serde(deserialize_with = "or_default")]
    pub(super) match_labels: Labels,
    #[serde(deserialize_with = "or_default")]
    pub(super) match_expressions: Vec<Expression>,
    #[serde(deserialize_with = "or_default")]
    pub(super) match_fields: Vec<Expression>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Expression {
    pub(super) key: String,
    pub(super) operator: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) values: Vec<String>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct PodTerm {
    pub(super) label_selector: Option<Selector>,
    pub(super) topology_key: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) namespaces: Vec<String>,
    pub(super) namespace_selector: Option<Selector>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TopologySpread {
    pub(super) label_selector: Option<Selector>,
    pub(super) topology_key: String,
    pub(super) max_skew: u32,
    pub(super) min_domains: usize,
    pub(super) when_unsatisfiable: String,
    pub(super) node_affinity_policy: String,
    pub(super) node_taints_policy: String,
}

impl Object {
    /// Infers the object's kind from the fields that are set, for output without `kind`. Empty if
    /// the fields do not reveal it.
    pub(super) fn kind_by_fields(&self) -> &'static str {
        let status = &self.status;
        if status.allocatable.contains_key("cpu") || status.capacity.contains_key("cpu") {
            "Node"
        } else if !self.spec.containers.is_empty() {
            "Pod"
        } else if self.spec.claim_ref.is_some() {
            "PersistentVolume"
        } else if self.metadata.name.is_empty() {
            "List"
        } else {
            ""
        }
    }
}

impl Taint {
    /// Whether this toleration lets a pod start on a node with `taint`.
    pub(super) fn tolerates(&self, taint: &Taint) -> bool {
        let covers = |own: &str, other: &str| own.is_empty() || own == other;
        let numbers = || Some((taint.value.parse::<i64>().ok()?, self.value.parse().ok()?));
        let value_matches = match self.operator.as_str() {
            "" | "Equal" => self.value == taint.value,
            "Exists" => true,
            "Gt" => numbers().is_some_and(|(taint, own)| taint > own),
            "Lt" => numbers().is_some_and(|(taint, own)| taint < own),
            _ => false,
        };
        covers(&self.effect, &taint.effect) && covers(&self.key, &taint.key) && value_matches
    }
}

impl Selector {
    pub(super) fn matches(&self, labels: &Labels) -> bool {
        let mut equal = self.match_labels.iter();
        let mut others = self.match_expressions.iter();
        equal.all(|(key, value)| labels.get(key) == Some(value))
            && others.all(|one| one.accepts(labels.get(&one.key).map(String::as_str)))
    }
}

impl Expression {
    /// Whether a label with this value, or a missing one, satisfies the expression.
    pub(super) fn accepts(&self, value: Option<&str>) -> bool {
        let is_listed = self.values.iter().any(|one| Some(one.as_str()) == value);
        let numbers = || {
            Some((
                value?.parse::<i64>().ok()?,
                self.values.first()?.parse().ok()?,
            ))
        };
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            "Gt" => numbers().is_some_and(|(value, bound)| value > bound),
            "Lt" => numbers().is_some_and(|(value, bound)| value < bound),
            _ => false,
        }
    }
}

/// An amount in thousandths of a cpu, a byte or a device, rounded up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Quantity(pub(super) i64);

impl Quantity {
    /// Parses `250m`, `1.5`, `128Mi`, `1G` or `12e6`. Amounts over 9 * 10^15 count as that much.
    pub(super) fn parse(text: &str) -> Result<Quantity, String> {
        let number = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
        let unit = &text[number.len()..];
        let decimal = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]
            .iter()
            .zip(-2..);
        let decimal = decimal.map(|(unit, power)| (unit, 1000_f64.powi(power)));
        let binary = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].iter().zip(1..);
        let binary = binary.map(|(unit, power)| (unit, 1000.0 * 1024_f64.powi(power)));
        let factor = decimal.chain(binary).find(|(known, _)| **known == unit);
        match (number.parse::<f64>(), factor) {
            // In floating point, 0.07 * 1000 is slightly more than 70, and must not be rounded up
            // to 71.
            (Ok(number @ 0.0..), Some((_, factor))) => {
                Ok(Quantity((number * factor - 1e-7).ceil() as i64))
            }
            _ => Err(format!(
                "'{text}' is not a quantity such as 250m, 2 or 128Mi"
            )),
        }
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Quantity, D::Error> {
        deserializer.deserialize_any(Quantity(0))
    }
}

impl Visitor<'_> for Quantity {
    type Value = Quantity;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a quantity such as 250m, 2 or 128Mi")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Quantity, E> {
        Quantity::parse(text).map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Quantity, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Quantity, E> {
        self.visit_str(&number.to_string())
    }
}
