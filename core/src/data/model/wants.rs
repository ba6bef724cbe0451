//! A framework's conditions for agents and offers: Mesos' offer constraints and offer filters.

use super::AgentInfo;
use crate::resources::{AttributeValue, Quantities, Role};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// The largest size of a compiled pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 64 << 10;

/// A framework's conditions by role. Roles without an entry have no conditions.
pub type Wants = BTreeMap<Role, OfferConditions>;

/// The conditions that an offer must meet for one role of a framework: which agents are acceptable,
/// and the minimum size.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Wanted")]
pub struct OfferConditions {
    /// An agent is offered only if it satisfies all rules of at least one group. Without groups,
    /// every agent is accepted.
    pub agents: Vec<Vec<AgentRule>>,
    /// The minimum sizes of an offer: an offer must reach at least one of them. `None` applies the
    /// cluster's minimum.
    pub least: Option<Vec<Quantities>>,
}

/// A rule about one property of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgentRule {
    /// The property to test.
    pub of: Property,
    /// The condition that the property must satisfy.
    pub test: Test,
}

/// A property that a rule can test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Property {
    /// The value of the agent's first attribute with this name.
    Attribute(String),
    /// The agent's host name.
    Hostname,
    /// The agent's region.
    Region,
    /// The agent's zone.
    Zone,
}

/// A condition that an agent's property must satisfy. If the property is an attribute whose value
/// is a number or a list of ranges, it satisfies every condition except [`Test::Missing`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Test {
    /// The property exists.
    Exists,
    /// The property is missing.
    Missing,
    /// The property equals this text.
    Equals(String),
    /// The property is missing or differs from this text.
    Differs(String),
    /// The whole property matches this pattern.
    Matches(Pattern),
    /// The property is missing or does not match this pattern.
    Mismatches(Pattern),
}

/// A regular expression that must match the whole text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern {
    text: String,
    whole: Regex,
}

impl OfferConditions {
    /// Whether the agent satisfies these rules, so that it may be offered.
    #[must_use]
    pub fn takes(&self, agent: &AgentInfo) -> bool {
        let mut groups = self.agents.iter();
        self.agents.is_empty() || groups.any(|rules| rules.iter().all(|rule| rule.holds_of(agent)))
    }
}

impl AgentRule {
    fn holds_of(&self, agent: &AgentInfo) -> bool {
        let domain = agent.domain.as_ref();
        let found = match &self.of {
            Property::Hostname => Some(&*agent.hostname),
            Property::Region => domain.map(|domain| &*domain.region),
            Property::Zone => domain.map(|domain| &*domain.zone),
            Property::Attribute(name) => match agent.attributes.find(name) {
                None => None,
                Some(AttributeValue::Text(text)) => Some(&**text),
                Some(_) => return self.test != Test::Missing,
            },
        };
        self.passes(found)
    }

    /// Like `holds_of`, but compares attributes that are numbers or ranges as text.
    pub(super) fn holds_as_text(&self, agent: &AgentInfo) -> bool {
        if let Property::Attribute(name) = &self.of
            && let Some(value) = agent.attributes.find(name)
            && !matches!(value, AttributeValue::Text(_))
        {
            return self.passes(Some(&value.to_string()));
        }
        self.holds_of(agent)
    }

    fn passes(&self, found: Option<&str>) -> bool {
        match &self.test {
            Test::Exists => found.is_some(),
            Test::Missing => found.is_none(),
            Test::Equals(text) => found == Some(text),
            Test::Differs(text) => found != Some(text),
            Test::Matches(pattern) => found.is_some_and(|text| pattern.whole.is_match(text)),
            Test::Mismatches(pattern) => !found.is_some_and(|text| pattern.whole.is_match(text)),
        }
    }
}

/// A regular expression is invalid, or its compiled form is too large.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct PatternError(regex::Error);

impl Pattern {
    /// Compiles a regular expression.
    ///
    /// # Errors
    /// When the text is not a valid regular expression, or the compiled form is too large.
    pub fn new(text: &str) -> Result<Pattern, PatternError> {
        let translate = |text: &str| {
            let mut builder = RegexBuilder::new(text);
            let built = builder.size_limit(PATTERN_BYTES_MAX).build();
            built.map_err(PatternError)
        };
        // Compile `text` alone first: unbalanced parentheses in it could close the group that is
        // added below.
        translate(text)?;
        Ok(Pattern {
            text: text.to_string(),
            whole: translate(&format!("\\A(?:{text})\\z"))?,
        })
    }

    /// The expression as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.text == other.text
    }
}

impl TryFrom<String> for Pattern {
    type Error = PatternError;

    fn try_from(text: String) -> Result<Pattern, PatternError> {
        Pattern::new(&text)
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> String {
        pattern.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Domain;
    use crate::resources::{Attributes, Resources};

    fn agent() -> AgentInfo {
        AgentInfo {
            id: None,
            hostname: "db-7.example".into(),
            ip: String::new(),
            port: 5051,
            resources: Resources::EMPTY,
            attributes: Attributes::parse("rack:r1;cores:8").unwrap(),
            domain: Some(Domain {
                region: "eu".into(),
                zone: "a".into(),
            }),
            host: None,
        }
    }

    fn holds(of: Property, test: Test) -> bool {
        AgentRule { of, test }.holds_of(&agent())
    }

    #[test]
    fn rules_are_about_whole_texts() {
        let attribute = |name: &str| Property::Attribute(name.into());
        let pattern = |text: &str| Pattern::new(text).unwrap();
        assert!(holds(attribute("rack"), Test::Equals("r1".into())));
        assert!(holds(attribute("rack"), Test::Matches(pattern("r[12]"))));
        assert!(!holds(attribute("rack"), Test::Matches(pattern("r"))));
        assert!(holds(attribute("rack"), Test::Mismatches(pattern("1|r"))));
        assert!(holds(Property::Hostname, Test::Matches(pattern("db-.*"))));
        assert!(holds(Property::Zone, Test::Differs("b".into())));
        assert!(!holds(Property::Region, Test::Missing));
        assert!(holds(attribute("disk"), Test::Differs("ssd".into())));
        assert!(!holds(attribute("disk"), Test::Equals("ssd".into())));
        // An attribute that is a number satisfies every text condition.
        assert!(holds(attribute("cores"), Test::Equals("9".into())));
        assert!(!holds(attribute("cores"), Test::Missing));
    }

    #[test]
    fn patterns_are_checked_by_themselves() {
        for bad in ["(", "a)|(b", "(?:x{500}){500}"] {
            assert!(Pattern::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn one_group_is_enough() {
        let rule = |text: &str| AgentRule {
            of: Property::Attribute("rack".into()),
            test: Test::Equals(text.into()),
        };
        let wanted = |agents| OfferConditions {
            agents,
            least: None,
        };
        assert!(OfferConditions::default().takes(&agent()));
        assert!(wanted([[rule("r2")].into(), [rule("r1")].into()].into()).takes(&agent()));
        assert!(!wanted([[rule("r2"), rule("r1")].into()].into()).takes(&agent()));
    }
}
