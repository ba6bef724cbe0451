//! The properties of an agent that constraints refer to.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, Domain, Offer};
use tepui_core::resources::{Attribute, AttributeValue, Attributes};

/// An agent, as its offers describe it. It is small enough to be stored with each instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agent {
    /// The agent's id. It changes when the agent registers as a new one.
    pub id: AgentId,
    /// The name by which clients reach the agent's tasks.
    pub hostname: String,
    /// The port of the agent's own HTTP API.
    pub port: u16,
    /// The agent's attributes, as names and values. Numbers and ranges are written as text, such as
    /// `1.5` and `[1-5]`.
    pub attributes: Vec<(String, String)>,
    /// The region and zone, if the operator configured them.
    pub domain: Option<Domain>,
    /// Whether the agent is in another region than the masters. Only work with a constraint on
    /// `@region` runs there. See [`Agent::seen_from`].
    #[serde(default)]
    pub is_remote: bool,
}

fn texts(attributes: &Attributes) -> Vec<(String, String)> {
    let all = attributes.iter();
    all.map(|one| (one.name.to_string(), one.value.to_string()))
        .collect()
}

/// Whether [`texts`] would turn `attribute` into this name and value.
fn is_text_of((name, value): &(String, String), attribute: &Attribute) -> bool {
    let has_value = match &attribute.value {
        AttributeValue::Text(text) => **text == **value,
        other => other.to_string() == *value,
    };
    has_value && *attribute.name == **name
}

impl Agent {
    /// The agent of an offer.
    #[must_use]
    pub fn of(offer: &Offer) -> Agent {
        Agent {
            id: offer.agent_id.clone(),
            hostname: offer.hostname.clone(),
            port: offer.port,
            attributes: texts(&offer.attributes),
            domain: offer.domain.clone(),
            is_remote: false,
        }
    }

    /// The agent with this id and description.
    #[must_use]
    pub fn of_info(id: &AgentId, info: &AgentInfo) -> Agent {
        Agent {
            id: id.clone(),
            hostname: info.hostname.clone(),
            port: info.port,
            attributes: texts(&info.attributes),
            domain: info.domain.clone(),
            is_remote: false,
        }
    }

    /// The agent in a cluster whose masters are in `region`.
    #[must_use]
    pub fn seen_from(mut self, region: Option<&str>) -> Agent {
        self.is_remote = self.is_outside(region);
        self
    }

    fn is_outside(&self, region: Option<&str>) -> bool {
        match (region, &self.domain) {
            (Some(region), Some(domain)) => domain.region != region,
            _ => false,
        }
    }

    /// Whether this agent equals `Agent::of(offer).seen_from(region)`, without building that one.
    /// Each request for offers brings one from every agent, and their agents rarely change.
    pub(crate) fn is_of(&self, offer: &Offer, region: Option<&str>) -> bool {
        let Agent {
            id,
            hostname,
            port,
            attributes,
            domain,
            is_remote,
        } = self;
        let mut pairs = attributes.iter().zip(offer.attributes.iter());
        *id == offer.agent_id
            && *hostname == offer.hostname
            && *port == offer.port
            && *domain == offer.domain
            && *is_remote == self.is_outside(region)
            && attributes.len() == offer.attributes.iter().len()
            && pairs.all(|(own, offered)| is_text_of(own, offered))
    }

    /// The value of a constraint's field: `hostname`, `@hostname`, `@region`, `@zone`, or the first
    /// attribute of that name.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&str> {
        match name {
            "hostname" | "@hostname" => Some(&self.hostname),
            "@region" => Some(&self.domain.as_ref()?.region),
            "@zone" => Some(&self.domain.as_ref()?.zone),
            _ => {
                let found = self.attributes.iter().find(|(own, _)| own == name);
                found.map(|(_, value)| value.as_str())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::tests::offer;

    #[test]
    fn comparing_with_an_offer_agrees_with_building_its_agent() {
        let attributes = ["", "a:x", "a:y", "b:x", "a:1", "a:2", "a:[1-2]", "a:x;b:x"];
        let mut offers = Vec::from(attributes.map(|text| offer("one", "cpus:1", text)));
        let changes: [fn(&mut Offer); 4] = [
            |offer| offer.agent_id = AgentId::new("other").unwrap(),
            |offer| offer.hostname.push('2'),
            |offer| offer.port += 1,
            |offer| offer.domain = Some(Domain::default()),
        ];
        for change in changes {
            let mut changed = offers[0].clone();
            change(&mut changed);
            offers.push(changed);
        }
        let mut cases = Vec::new();
        for offer in &offers {
            cases.extend([(offer, None), (offer, Some("east"))]);
        }
        for &(earlier, earlier_region) in &cases {
            let known = Agent::of(earlier).seen_from(earlier_region);
            for &(offer, region) in &cases {
                let built = Agent::of(offer).seen_from(region);
                assert_eq!(known.is_of(offer, region), known == built, "{built:?}");
            }
        }
    }
}
