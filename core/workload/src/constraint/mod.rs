//! Marathon's and Chronos' constraints on the agents of an app or a job.
//!
//! All constraints must hold for the same agent. An agent that lacks the field satisfies only
//! `UNLIKE`.

mod census;
mod reach;
mod rule;

pub use census::Census;
pub(crate) use census::Shares;
pub use rule::Condition;

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A constraint as users write it: `["rack", "LIKE", "r[1-3]"]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Constraint {
    /// The name of the agent's property that the constraint tests, such as `hostname` or an
    /// attribute. [`crate::Agent::field`] looks up its value.
    pub field: String,
    /// The test of the field's value.
    pub operator: Operator,
    /// The operator's parameter.
    pub value: Option<String>,
}

/// The operators of constraints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operator {
    /// Allows at most one instance for each value of the constraint's field.
    Unique,
    /// All instances run on agents where the field has the given value. If no value is given, the
    /// scheduler chooses one.
    Cluster,
    /// Instances are spread evenly over the values of the field, as far as the agents have
    /// capacity. The parameter is the number of values to expect. See [`crate::GROUP_BY_TIMEOUT`].
    GroupBy,
    /// The agent's value for the field must match a regular expression in full.
    Like,
    /// The opposite of [`Operator::Like`].
    Unlike,
    /// At most the given number of instances may run for each value of the constraint's field, for
    /// example in each rack.
    MaxPer,
    /// The value equals the given one. Numbers are compared to three decimals.
    Is,
    /// Chronos' name for [`Operator::Is`].
    Equals,
}

/// Why a constraint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConstraintError {
    /// The list does not have 2 or 3 items.
    #[error("Each constraint must have either 2 or 3 fields")]
    Parts,
    /// The constraint's field, which must be `hostname` or the name of an agent's attribute, is
    /// empty.
    #[error("The field of a constraint must not be empty: use hostname or an agent's attribute")]
    Field,
    /// The operator does not exist.
    #[error(
        "Constraint operator must be one of the following UNIQUE, CLUSTER, GROUP_BY, LIKE, \
         UNLIKE, MAX_PER, IS, EQUALS, but is '{0}'"
    )]
    Operator(String),
    /// The operator takes no parameter, but one was given.
    #[error("{0} takes no value: remove the third field")]
    Unused(Operator),
    /// The constraint's operator needs a parameter, but none was given.
    #[error("{0} needs a value: add a third field")]
    Missing(Operator),
    /// The constraint's parameter is not a whole number above 0, which this operator requires.
    #[error("The value of {0} must be a whole number above 0, but is '{1}'")]
    Number(Operator, String),
    /// The parameter is a list or a range.
    #[error("IS compares with one text or number, but '{0}' is a set or a range: use LIKE")]
    Several(String),
    /// The parameter is not a regular expression. The second field is the reason.
    #[error("'{0}' is not a valid regular expression: {1}")]
    Pattern(String, String),
}

impl Operator {
    const ALL: [Operator; 8] = [
        Operator::Unique,
        Operator::Cluster,
        Operator::GroupBy,
        Operator::Like,
        Operator::Unlike,
        Operator::MaxPer,
        Operator::Is,
        Operator::Equals,
    ];

    /// The name in the APIs, such as `GROUP_BY`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Operator::Unique => "UNIQUE",
            Operator::Cluster => "CLUSTER",
            Operator::GroupBy => "GROUP_BY",
            Operator::Like => "LIKE",
            Operator::Unlike => "UNLIKE",
            Operator::MaxPer => "MAX_PER",
            Operator::Is => "IS",
            Operator::Equals => "EQUALS",
        }
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Constraint {
    /// Parses and validates a constraint in the format of the REST APIs, which is a list of
    /// strings.
    ///
    /// # Errors
    /// Returns the first problem found.
    pub fn parse<S: AsRef<str>>(parts: &[S]) -> Result<Constraint, ConstraintError> {
        let constraint = Constraint::read(parts)?;
        constraint.validate()?;
        Ok(constraint)
    }

    /// Like [`Self::parse`], but does not check the value, which may take long. See [`Self::cost`].
    ///
    /// # Errors
    /// If the list has the wrong length, or the operator does not exist.
    pub fn read<S: AsRef<str>>(parts: &[S]) -> Result<Constraint, ConstraintError> {
        let (field, name, value) = match parts {
            [field, name] => (field, name.as_ref(), None),
            [field, name, value] => (field, name.as_ref(), Some(value.as_ref())),
            _ => return Err(ConstraintError::Parts),
        };
        let is_named = |one: &Operator| one.name().eq_ignore_ascii_case(name);
        let operator = Operator::ALL.into_iter().find(is_named);
        Ok(Constraint {
            field: field.as_ref().to_string(),
            operator: operator.ok_or_else(|| ConstraintError::Operator(name.to_string()))?,
            value: value.map(String::from),
        })
    }

    /// The approximate size of the compiled pattern in bytes; 0 if the constraint has no pattern.
    /// [`Self::validate`] takes time proportional to this size, so check the total for a request
    /// before you validate its constraints.
    #[must_use]
    pub fn cost(&self) -> usize {
        let pattern = if self.is_pattern() {
            self.value.as_deref()
        } else {
            None
        };
        pattern.map_or(0, rule::pattern_cost)
    }

    /// Whether the value is a regular expression.
    #[must_use]
    pub fn is_pattern(&self) -> bool {
        matches!(self.operator, Operator::Like | Operator::Unlike)
    }

    /// Checks that the value suits the operator.
    ///
    /// # Errors
    /// The first problem found.
    pub fn validate(&self) -> Result<(), ConstraintError> {
        Condition::of(self).map(drop)
    }

    /// The reverse of [`Self::parse`].
    #[must_use]
    pub fn parts(&self) -> Vec<String> {
        let fixed = [self.field.clone(), self.operator.to_string()];
        fixed.into_iter().chain(self.value.clone()).collect()
    }
}

/// Formats the constraint with colons between its parts, as in `rack:LIKE:r[1-3]`.
impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.parts().join(":"))
    }
}

#[cfg(test)]
mod tests;
