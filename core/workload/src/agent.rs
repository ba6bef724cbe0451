//! The properties of an agent that constraints refer to.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, Domain, Offer};
use tepui_core::resources::Attributes;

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
        self.is_remote = match (region, &self.domain) {
            (Some(region), Some(domain)) => domain.region != region,
            _ => false,
        };
        self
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
