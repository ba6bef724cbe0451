//! Finds constraints on attributes that no machine has: their names may be misspelt.

use super::{Constraint, Machine, attribute_names, some_of};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One sentence for each attribute that constraints name, but no machine has.
#[must_use]
pub fn unmatched(
    constraints: &BTreeMap<Arc<str>, Vec<Constraint>>,
    machines: &[Machine],
) -> Vec<String> {
    let mut applications: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (application, constraints) in constraints {
        for constraint in constraints {
            let named = applications.entry(&constraint.field).or_default();
            if !application.is_empty() && named.last() != Some(&&**application) {
                named.push(application);
            }
        }
    }
    applications.retain(|field, _| machines.iter().all(|one| one.value(field).is_none()));
    let known = attribute_names(machines);
    let known: Vec<&str> = ["hostname"].into_iter().chain(known).collect();
    let sentence = |(field, applications): (&str, Vec<&str>)| {
        format!(
            "No machine has the attribute '{field}', which constraints of {} name. There are: {}.",
            some_of(&applications),
            some_of(&known)
        )
    };
    applications.into_iter().map(sentence).collect()
}
