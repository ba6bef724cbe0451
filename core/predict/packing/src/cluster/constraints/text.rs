//! Reads and writes the text of a constraint.

use super::Constraint;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use regex::bytes::Regex;
use tepui_workload::{Condition, ConstraintError, Operator};
use thiserror::Error;

/// Why the text of a constraint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{given}' is not a constraint: {}", advice(.problem))]
pub struct BadConstraint {
    given: String,
    problem: ConstraintError,
}

/// Advice for an invalid constraint. The schedulers' messages describe JSON lists, so some do not
/// suit `field:OPERATOR:value`.
fn advice(problem: &ConstraintError) -> String {
    use ConstraintError::{Field, Missing, Parts, Unused};
    match problem {
        Parts => "write rack:GROUP_BY:3, hostname:UNIQUE or zone:LIKE:z[12]".to_owned(),
        Field => "it does not start with hostname or an attribute".to_owned(),
        ConstraintError::Operator(name) => format!(
            "there is no operator '{name}': use UNIQUE, CLUSTER, GROUP_BY, LIKE, UNLIKE, MAX_PER, \
             IS or EQUALS"
        ),
        Unused(name) => format!("{name} takes no value"),
        Missing(Operator::MaxPer) => "MAX_PER needs a number".to_owned(),
        Missing(name @ (Operator::Like | Operator::Unlike)) => {
            format!("{name} needs a regular expression")
        }
        other => other.to_string(),
    }
}

impl FromStr for Constraint {
    type Err = BadConstraint;

    fn from_str(text: &str) -> Result<Constraint, BadConstraint> {
        let bad = |problem| BadConstraint {
            given: text.to_owned(),
            problem,
        };
        let mut parts: Vec<&str> = text.trim().splitn(3, ':').map(str::trim).collect();
        let mut skew = 1;
        if let [_, "GROUP_BY", value] = &mut parts[..]
            && let Some((values, more)) = value.split_once(':')
            && let Ok(more @ 1..) = more.parse()
        {
            (*value, skew) = (values, more);
        }
        let written = tepui_workload::Constraint::read(&parts).map_err(bad)?;
        let condition = planner_only(&written)
            .map_or_else(|| Condition::of(&written), Ok)
            .map_err(bad)?;
        // Constraints that differ only in the spelling of a count are equal.
        let value = match (written.operator, &condition) {
            (Operator::Unique, _) | (_, Condition::Together | Condition::Spread(0)) => None,
            (_, Condition::AtMost(count) | Condition::Spread(count)) => Some(count.to_string()),
            _ => written.value,
        };
        Ok(Constraint {
            field: Arc::from(written.field),
            operator: written.operator,
            condition,
            skew,
            value: value.map(Arc::from),
            is_daemon: None,
        })
    }
}

/// Handles the constraints that the planner must keep accepting for compatibility, but that a
/// scheduler rejects or interprets differently: a count of 0, Unicode patterns beyond a scheduler's
/// size limit, and `CLUSTER` with an exact string.
fn planner_only(written: &tepui_workload::Constraint) -> Option<Condition> {
    let value = written.value.as_deref();
    let value = value.filter(|value| !value.is_empty() && !written.field.is_empty())?;
    let pattern = || Regex::new(&format!("^(?:{value})$")).ok();
    let is_zero = value.parse() == Ok(0_u32);
    match written.operator {
        Operator::GroupBy if is_zero => Some(Condition::Spread(0)),
        Operator::MaxPer if is_zero => Some(Condition::AtMost(0)),
        Operator::Like => pattern().map(Condition::Like),
        Operator::Unlike => pattern().map(Condition::Unlike),
        Operator::Cluster => Some(Condition::Equals(Arc::from(value), None)),
        _ => None,
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.field, self.operator)?;
        match (&self.value, self.skew) {
            (None, 1) => Ok(()),
            (Some(value), 1) => write!(f, ":{value}"),
            (value, skew) => write!(f, ":{}:{skew}", value.as_deref().unwrap_or("0")),
        }
    }
}
