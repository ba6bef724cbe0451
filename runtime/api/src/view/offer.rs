use super::{List, list};
use crate::model::{Amounts, Cluster, Offer};
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An offer that has not been answered.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OfferRow {
    pub offer_id: Arc<str>,
    pub framework_id: Arc<str>,
    /// The framework's name.
    pub framework: Arc<str>,
    pub agent_id: Arc<str>,
    pub hostname: Arc<str>,
    pub role: Arc<str>,
    pub resources: Amounts,
    pub since: Moment,
}

#[derive(Clone, Copy)]
struct OfferEntry<'a>(&'a Offer, &'a Cluster);

impl Row for OfferEntry<'_> {
    const FIELDS: &'static [Field] = &[
        Field::searched("framework", "framework:spark"),
        Field::searched("agent", "agent:agent-0412"),
        Field::searched("id", "id:O17"),
        Field::of("role", Kind::Text, "role=web"),
        Field::of("cpus", Kind::Number, "cpus>4"),
        Field::of("mem", Kind::Size, "mem>16g"),
        Field::of("gpus", Kind::Number, "gpus>0"),
        Field::of("held", Kind::Time, "until:1m"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        let OfferEntry(offer, cluster) = *self;
        match field {
            "framework" => Value::Text(cluster.framework_name(&offer.framework_id)),
            "agent" => Value::Either(
                cluster.name(&offer.agent_id),
                cluster.hostname(&offer.agent_id),
            ),
            "id" => Value::Text(&offer.id),
            "role" => Value::Text(&offer.role),
            "cpus" => Value::Number(offer.resources.cpus as f64 / 1000.0),
            "mem" => Value::Number(offer.resources.mem as f64 / 1000.0),
            "gpus" => Value::Number(offer.resources.gpus as f64 / 1000.0),
            "held" => Value::Time(offer.since),
            _ => Value::Nothing,
        }
    }

    fn id(&self) -> [&str; 2] {
        ["", &self.0.id]
    }
}

/// Lists outstanding offers, oldest first by default.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn offers(
    cluster: &Cluster,
    asked: ListRequest<'_>,
    now: Moment,
) -> Result<List<OfferRow>, Problem> {
    let asked = asked.or_sorted_by("held");
    let all = cluster
        .offers()
        .values()
        .map(|offer| OfferEntry(offer, cluster));
    list(all, &asked, now, &cluster.at, |OfferEntry(offer, _)| {
        OfferRow {
            offer_id: offer.id.clone(),
            framework_id: offer.framework_id.clone(),
            framework: cluster.framework_name(&offer.framework_id).clone(),
            agent_id: offer.agent_id.clone(),
            hostname: cluster.hostname(&offer.agent_id).clone(),
            role: offer.role.clone(),
            resources: offer.resources,
            since: offer.since,
        }
    })
}

/// The fields that filters of offers may name.
pub const FIELDS: &[Field] = OfferEntry::FIELDS;
