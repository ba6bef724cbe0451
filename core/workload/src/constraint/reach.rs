//! Translates constraints into the rules of a claim.
//!
//! The master stops tasks for a claim, so a claim must name no agent that the constraints would
//! reject afterwards. Where the rules cannot express a constraint, the claim asks for less.

use super::Census;
use super::rule::{Condition, Rule};
use crate::Agent;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentRule, CLAIM_AGENTS_MAX, Pattern, Property, Test};

/// The most values of one field that a claim rules out one by one.
const VALUES_MAX: usize = 32;

/// Where further instances may run, in the terms of a claim.
#[derive(Default)]
pub(crate) struct Reach {
    /// An agent must satisfy all of these.
    pub(crate) rules: Vec<AgentRule>,
    pub(crate) avoid: Vec<AgentId>,
    pub(crate) per_agent_max: Option<u32>,
    /// Whether each new instance changes where the next may run, in a way that rules cannot say.
    pub(crate) is_one_at_a_time: bool,
    /// Whether a constraint was too large for a claim. It must then list its agents.
    pub(crate) is_incomplete: bool,
}

/// The next instances of work with `GROUP_BY`, which may all go to one group.
pub(crate) struct Spread {
    pub(crate) count: u32,
    /// Rules that keep them out of the largest groups.
    pub(crate) rules: Vec<AgentRule>,
}

fn rule(field: &str, test: Test) -> AgentRule {
    let of = match field {
        "hostname" | "@hostname" => Property::Hostname,
        "@region" => Property::Region,
        "@zone" => Property::Zone,
        name => Property::Attribute(name.into()),
    };
    AgentRule { of, test }
}

/// Compiles a constraint's pattern, unless one of the `earlier` rules already has it.
fn pattern(text: &str, earlier: &[AgentRule]) -> Option<Pattern> {
    // Classes of constraints are ASCII, as in Java. The master's patterns allow that only if they
    // have no `.` or negated class.
    let ascii = format!("(?-u){text}");
    for one in earlier {
        if let Test::Matches(known) | Test::Mismatches(known) = &one.test
            && [text, &ascii].contains(&known.as_str())
        {
            return Some(known.clone());
        }
    }
    // A flag such as `(?i)` has another meaning with Unicode.
    let plain = Pattern::new(text).ok().filter(|_| !text.contains("(?"));
    plain.or_else(|| Pattern::new(&ascii).ok())
}

impl Reach {
    fn limit_per_agent(&mut self, most: u32) {
        self.per_agent_max = Some(self.per_agent_max.map_or(most, |other| other.min(most)));
    }

    fn add(&mut self, own: &Rule, census: &Census, earlier: &[AgentRule]) {
        let field = own.constraint.field.as_str();
        let text = own.constraint.value.as_deref().unwrap_or_default();
        let test = match &own.condition {
            Condition::Equals(text, number) => {
                let is_attribute = matches!(rule(field, Test::Exists).of, Property::Attribute(_));
                match number {
                    // Agents store a numeric attribute in its canonical form.
                    Some(number) if is_attribute => Some(Test::Equals((**number).into())),
                    _ => Some(Test::Equals((**text).into())),
                }
            }
            Condition::Like(_) => pattern(text, earlier).map(Test::Matches),
            Condition::Unlike(_) => pattern(text, earlier).map(Test::Mismatches),
            Condition::AtMost(most) => {
                self.add_limit(own, *most, census);
                Some(Test::Exists)
            }
            Condition::Together => {
                let value = own.counts.keys().next();
                self.is_one_at_a_time |= value.is_none();
                Some(value.map_or(Test::Exists, |value| Test::Equals(value.clone())))
            }
            Condition::Spread(_) => Some(Test::Exists),
            Condition::Never => None,
        };
        match test {
            Some(test) => self.rules.push(rule(field, test)),
            None => self.is_incomplete = true,
        }
    }

    /// Adds `UNIQUE` or `MAX_PER`.
    fn add_limit(&mut self, own: &Rule, most: u32, census: &Census) {
        let field = own.constraint.field.as_str();
        if own.is_about_hosts() {
            return self.add_agent_limit(most, census);
        }
        self.is_one_at_a_time = true;
        let full = own.counts.iter().filter(|(_, count)| **count >= most);
        if full.clone().count() > VALUES_MAX {
            self.is_incomplete = true;
        } else {
            let differs = full.map(|(value, _)| rule(field, Test::Differs(value.clone())));
            self.rules.extend(differs);
        }
    }

    fn add_agent_limit(&mut self, most: u32, census: &Census) {
        self.limit_per_agent(most);
        for (agent_id, count) in census.by_agent() {
            if *count < most {
                self.limit_per_agent(most - count);
            } else if self.avoid.len() < CLAIM_AGENTS_MAX {
                self.avoid.push(agent_id.clone());
            } else {
                self.is_incomplete = true;
                return;
            }
        }
    }
}

impl Census {
    /// Where further instances may run. Patterns are taken from the `earlier` rules if possible,
    /// because they take long to compile.
    pub(crate) fn reach(&self, earlier: &[AgentRule]) -> Reach {
        let mut reach = Reach::default();
        for own in self.rules() {
            reach.add(own, self, earlier);
        }
        if self.is_one_per_agent() {
            reach.add_agent_limit(1, self);
        }
        reach
    }

    /// For instances that start together under a `CLUSTER` constraint without a value: the rule for
    /// the value that most of `agents` have.
    pub(crate) fn largest_cluster<'a>(
        &self,
        agents: impl Iterator<Item = &'a Agent>,
    ) -> Option<AgentRule> {
        let field = self.undecided()?;
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        let admitted = agents.filter(|agent| self.admits(agent));
        for value in admitted.filter_map(|agent| agent.field(field)) {
            *sizes.entry(value).or_default() += 1;
        }
        let (value, _) = sizes.into_iter().max_by_key(|(_, size)| *size)?;
        Some(rule(field, Test::Equals(value.into())))
    }

    /// Plans the next of `missing` instances so that the `GROUP_BY` groups of `agents` stay even.
    pub(crate) fn spread(&self, missing: u32, agents: &[&Agent]) -> Spread {
        let mut spread = Spread {
            count: missing,
            rules: Vec::new(),
        };
        for own in self.rules() {
            let Condition::Spread(expected) = own.condition else {
                continue;
            };
            let mut sizes: BTreeMap<&str, u32> = BTreeMap::new();
            let matching = agents.iter().filter(|agent| self.matches(agent));
            sizes.extend(matching.filter_map(|agent| Some((own.value(agent)?, 0))));
            sizes.extend(own.counts.iter().map(|(value, count)| (&**value, *count)));
            let known = u32::try_from(sizes.len()).unwrap_or(u32::MAX);
            // Full agents send no offers, so there may be more groups than are known.
            let groups = known.max(expected).max(2);
            spread.count = spread.count.min(missing / groups).max(1);
            let least = if known < expected {
                0
            } else {
                sizes.values().copied().min().unwrap_or(0)
            };
            let larger = sizes.into_iter().filter(|(_, size)| *size > least);
            let field = own.constraint.field.as_str();
            let differs = larger.map(|(value, _)| rule(field, Test::Differs(value.into())));
            spread.rules.extend(differs.take(VALUES_MAX));
        }
        spread
    }
}
