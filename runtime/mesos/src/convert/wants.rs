//! Which offers a framework accepts: offer constraints select agents, and offer filters say how
//! many resources an offer must contain at least.

use super::resources::scalar_to_core;
use super::{ConvertError, restore};
use crate::v1::scheduler::attribute_constraint::{Predicate, Selector, predicate, selector};
use crate::v1::scheduler::offer_constraints::{RoleConstraints, role_constraints::Group};
use crate::v1::scheduler::{AttributeConstraint, OfferConstraints};
use crate::v1::{self, offer_filters::ResourceQuantities};
use selector::PseudoattributeType;
use std::sync::Arc;
use tepui_core::model::{AgentRule, FrameworkInfo, Pattern, Property, Test};
use tepui_core::resources::{Quantities, Role};

/// The maximum number of offer constraints of one framework. The limit is needed because the master
/// evaluates each constraint for every agent.
const CONSTRAINTS_MAX: usize = 1_000;

/// Adds offer constraints and offer filters to a framework.
///
/// # Errors
/// If they are invalid.
pub fn add(info: &mut FrameworkInfo, given: &OfferConstraints) -> Result<(), ConvertError> {
    let described: v1::FrameworkInfo = restore(&info.verbatim);
    for (role, filters) in &described.offer_filters {
        let Some(least) = &filters.min_allocatable_resources else {
            continue;
        };
        let least = least
            .quantities
            .iter()
            .map(quantities)
            .collect::<Result<Vec<_>, _>>()?;
        // As in Mesos, filters have no effect for roles that the framework does not have.
        if let Ok(role) = Role::new(role) {
            info.wants.entry(role).or_default().least = Some(least);
        }
    }
    let mut count = 0;
    for (name, constraints) in &given.role_constraints {
        let Some(role) = info.roles.iter().find(|role| role.as_str() == name) else {
            return Err(ConvertError(format!(
                "Offer constraints specify `role_constraints` for a role '{name}' not contained in \
                 the set of roles"
            )));
        };
        let invalid = |why: String| ConvertError(format!("Offer constraints are not valid: {why}"));
        let groups = groups(name, constraints).map_err(invalid)?;
        count += groups.iter().map(Vec::len).sum::<usize>();
        if count > CONSTRAINTS_MAX {
            return Err(invalid(format!("more than {CONSTRAINTS_MAX} of them")));
        }
        info.wants.entry(role.clone()).or_default().agents = groups;
    }
    Ok(())
}

fn quantities(given: &ResourceQuantities) -> Result<Quantities, ConvertError> {
    if given.quantities.is_empty() {
        let text = "Resource quantities must contain at least one quantity";
        return Err(ConvertError::new(text));
    }
    let mut all = Quantities::ZERO;
    for (name, amount) in &given.quantities {
        let amount = scalar_to_core(amount).map_err(|why| {
            ConvertError(format!("Invalid resource quantity for '{name}': {why}"))
        })?;
        all.add_milli(&Arc::from(name.as_str()), amount.milli());
    }
    Ok(all)
}

fn groups(role: &str, given: &RoleConstraints) -> Result<Vec<Vec<AgentRule>>, String> {
    if given.groups.is_empty() {
        return Err(format!(
            "'OfferConstraints::role_constraints' has an empty 'RoleConstraints::groups' for role \
             {role}"
        ));
    }
    let group = |group: &Group| {
        if group.attribute_constraints.is_empty() {
            return Err(format!(
                "'OfferConstraints::RoleConstraints::groups' for role {role} contains an empty \
                 RoleConstraints::Group"
            ));
        }
        let rules = group
            .attribute_constraints
            .iter()
            .map(rule)
            .collect::<Result<_, String>>();
        rules.map_err(|why| format!("A role {role} has an invalid 'AttributeConstraint': {why}"))
    };
    given.groups.iter().map(group).collect()
}

fn rule(given: &AttributeConstraint) -> Result<AgentRule, String> {
    let selector = given.selector.clone().unwrap_or_default();
    let of = match (selector.pseudoattribute_type, selector.attribute_name) {
        (None, Some(name)) => Property::Attribute(name),
        (Some(PseudoattributeType::Hostname), None) => Property::Hostname,
        (Some(PseudoattributeType::Region), None) => Property::Region,
        (Some(PseudoattributeType::Zone), None) => Property::Zone,
        (Some(PseudoattributeType::Unknown), None) => {
            return Err(String::from("Unknown pseudoattribute type"));
        }
        _ => {
            return Err(String::from(
                "Exactly one of 'AttributeConstraint::Selector::name' or \
                 'AttributeConstraint::Selector::pseudoattribute_type' must be set",
            ));
        }
    };
    let test = test(&given.predicate.clone().unwrap_or_default())?;
    Ok(AgentRule { of, test })
}

fn test(given: &Predicate) -> Result<Test, String> {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let pattern = |text: &Option<String>| {
        let text = text.as_deref().unwrap_or_default();
        let pattern = Pattern::new(text);
        pattern.map_err(|why| format!("Failed to construct regex from pattern '{text}': {why}"))
    };
    let mut tests = [
        given.exists.as_ref().map(|_| Ok(Test::Exists)),
        given.not_exists.as_ref().map(|_| Ok(Test::Missing)),
        given
            .text_equals
            .as_ref()
            .map(|one| Ok(Test::Equals(text(&one.value)))),
        given
            .text_not_equals
            .as_ref()
            .map(|one| Ok(Test::Differs(text(&one.value)))),
        given
            .text_matches
            .as_ref()
            .map(|one| pattern(&one.regex).map(Test::Matches)),
        given
            .text_not_matches
            .as_ref()
            .map(|one| pattern(&one.regex).map(Test::Mismatches)),
    ]
    .into_iter()
    .flatten();
    match (tests.next(), tests.next()) {
        (Some(test), None) => test,
        _ => Err(String::from("Unknown predicate type")),
    }
}

/// Converts a framework's offer constraints to Mesos' v1 format, so that tools can read them.
#[must_use]
pub fn to_v1(info: &FrameworkInfo) -> OfferConstraints {
    let roles = info.wants.iter();
    let constrained = roles.filter(|(_, wanted)| !wanted.agents.is_empty());
    let role_constraints = constrained.map(|(role, wanted)| {
        let groups = wanted
            .agents
            .iter()
            .map(|rules| Group {
                attribute_constraints: rules.iter().map(rule_to_v1).collect(),
            })
            .collect();
        (role.as_str().to_owned(), RoleConstraints { groups })
    });
    OfferConstraints {
        role_constraints: role_constraints.collect(),
    }
}

fn rule_to_v1(rule: &AgentRule) -> AttributeConstraint {
    let mut selector = Selector::default();
    match &rule.of {
        Property::Attribute(name) => selector.attribute_name = Some(name.clone()),
        Property::Hostname => selector.pseudoattribute_type = Some(PseudoattributeType::Hostname),
        Property::Region => selector.pseudoattribute_type = Some(PseudoattributeType::Region),
        Property::Zone => selector.pseudoattribute_type = Some(PseudoattributeType::Zone),
    }
    let mut out = Predicate::default();
    let value = |text: &String| Some(text.clone());
    let regex = |pattern: &Pattern| Some(pattern.as_str().to_owned());
    match &rule.test {
        Test::Exists => out.exists = Some(predicate::Exists::default()),
        Test::Missing => out.not_exists = Some(predicate::NotExists::default()),
        Test::Equals(text) => out.text_equals = Some(predicate::TextEquals { value: value(text) }),
        Test::Differs(text) => {
            out.text_not_equals = Some(predicate::TextNotEquals { value: value(text) });
        }
        Test::Matches(pattern) => {
            out.text_matches = Some(predicate::TextMatches {
                regex: regex(pattern),
            });
        }
        Test::Mismatches(pattern) => {
            out.text_not_matches = Some(predicate::TextNotMatches {
                regex: regex(pattern),
            });
        }
    }
    AttributeConstraint {
        selector: Some(selector),
        predicate: Some(out),
    }
}
