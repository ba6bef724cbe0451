//! One constraint, compiled, with the number of instances on each value of its field.

use super::{Constraint, ConstraintError, Operator};
use crate::Agent;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tepui_core::resources::Scalar;

/// The largest size of a compiled pattern, in bytes. A list of a thousand host names fits.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Returns the limit on a pattern's compiled size. It depends on the pattern's length, so that a
/// short pattern such as `(.{30}){30}` cannot be expensive.
fn size_limit(text: &str) -> usize {
    ((16 << 10) + 100 * text.len()).min(PATTERN_BYTES_MAX)
}

/// Estimates the compiled size of a pattern. Only counted repetitions make it much larger than its
/// source.
pub(super) fn pattern_cost(text: &str) -> usize {
    if text.contains('{') {
        size_limit(text)
    } else {
        (1 << 10) + 64 * text.len()
    }
}

/// What a constraint requires of a field's value. Schedulers and the planner share it.
#[derive(Clone, Debug)]
pub enum Condition {
    /// The field's value must equal the first string, which is the value as written, or the second,
    /// which is its canonical form if it is a number.
    Equals(Arc<str>, Option<Arc<str>>),
    /// Matches a regular expression that is anchored at both ends.
    Like(Regex),
    /// The field's value must not match this regular expression. This is the opposite of
    /// [`Condition::Like`].
    Unlike(Regex),
    /// At most this many instances may run for each value of the field.
    AtMost(u32),
    /// The operator `CLUSTER` without a value: all instances must run on agents with the same value
    /// of the field.
    Together,
    /// `GROUP_BY`, with the expected number of groups; 0 if the constraint does not specify it.
    Spread(u32),
    /// An invalid constraint, which no agent satisfies.
    Never,
}

impl Condition {
    /// Compiles a constraint.
    ///
    /// # Errors
    /// The first problem found.
    pub fn of(constraint: &Constraint) -> Result<Condition, ConstraintError> {
        if constraint.field.is_empty() {
            return Err(ConstraintError::Field);
        }
        let operator = constraint.operator;
        let count = |text: &str| match text.parse() {
            Ok(count) if count > 0 => Ok(count),
            _ => Err(ConstraintError::Number(operator, text.to_string())),
        };
        // Treat an empty value as missing, because web forms send an empty third field of a
        // constraint instead of omitting it.
        let value = constraint.value.as_deref().filter(|text| !text.is_empty());
        match (operator, value) {
            (Operator::Unique, None) => Ok(Condition::AtMost(1)),
            (Operator::Unique, Some(_)) => Err(ConstraintError::Unused(operator)),
            (Operator::Cluster, None) => Ok(Condition::Together),
            (Operator::GroupBy, None) => Ok(Condition::Spread(0)),
            (_, None) => Err(ConstraintError::Missing(operator)),
            (Operator::GroupBy, Some(text)) => count(text).map(Condition::Spread),
            (Operator::MaxPer, Some(text)) => count(text).map(Condition::AtMost),
            (Operator::Like, Some(text)) => pattern(text).map(Condition::Like),
            (Operator::Unlike, Some(text)) => pattern(text).map(Condition::Unlike),
            (Operator::Is, Some(text)) if text.starts_with(['[', '{']) => {
                Err(ConstraintError::Several(text.to_string()))
            }
            (Operator::Is | Operator::Equals | Operator::Cluster, Some(text)) => {
                let number = Scalar::parse(text).ok().map(|number| number.to_string());
                Ok(Condition::Equals(text.into(), number.map(Arc::from)))
            }
        }
    }

    /// Whether an agent's field satisfies the condition, ignoring where other instances run.
    /// Conditions that count instances, such as `UNIQUE`, therefore accept any value. `value` is
    /// `None` if the agent lacks the field, which satisfies only `UNLIKE`.
    #[must_use]
    pub fn accepts(&self, value: Option<&str>) -> bool {
        let Some(value) = value else {
            return matches!(self, Condition::Unlike(_));
        };
        match self {
            Condition::Equals(text, number) => value == &**text || Some(value) == number.as_deref(),
            Condition::Like(pattern) => pattern.is_match(value.as_bytes()),
            Condition::Unlike(pattern) => !pattern.is_match(value.as_bytes()),
            Condition::AtMost(_) | Condition::Together | Condition::Spread(_) => true,
            Condition::Never => false,
        }
    }

    /// Whether the condition depends on where other instances run, so that they must be counted.
    #[must_use]
    pub fn counts_instances(&self) -> bool {
        matches!(
            self,
            Condition::AtMost(_) | Condition::Together | Condition::Spread(_)
        )
    }

    /// How many more instances may run on a value of the field that already has `here` instances.
    /// `is_first` says that no value has any. `None` if the condition sets no limit there, which
    /// includes `GROUP_BY`: that depends on the counts of all values.
    #[must_use]
    #[inline]
    pub fn room(&self, here: u32, is_first: bool) -> Option<u32> {
        match self {
            Condition::AtMost(most) => Some(most.saturating_sub(here)),
            Condition::Together if here == 0 && !is_first => Some(0),
            _ => None,
        }
    }
}

/// Compiles an expression that must match the whole text. As in Java, classes are ASCII.
fn pattern(text: &str) -> Result<Regex, ConstraintError> {
    let compile = |expression: &str| {
        let mut builder = RegexBuilder::new(expression);
        let built = builder.unicode(false).size_limit(size_limit(text)).build();
        built.map_err(|error| {
            // Keep only the last line of the error. The others repeat the expression.
            let report = error.to_string();
            let reason = report.lines().last().unwrap_or_default();
            ConstraintError::Pattern(text.to_string(), reason.replace("error: ", ""))
        })
    };
    // Check `text` on its own first, because unbalanced parentheses in it could close the group
    // that is added below.
    if text.contains(')') {
        compile(text)?;
    }
    compile(&format!("\\A(?:{text})\\z"))
}

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) constraint: Constraint,
    pub(super) condition: Condition,
    /// The number of instances for each value of the field. Values without instances have no entry.
    /// Empty for conditions that do not depend on other instances.
    pub(super) counts: BTreeMap<String, u32>,
}

/// Omits the condition, which is compiled again from the constraint.
impl Serialize for Rule {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.constraint, &self.counts).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Rule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Rule, D::Error> {
        let (constraint, counts) = Deserialize::deserialize(deserializer)?;
        Ok(Rule {
            counts,
            ..Rule::new(&constraint)
        })
    }
}

impl Rule {
    pub(super) fn new(constraint: &Constraint) -> Rule {
        Rule {
            constraint: constraint.clone(),
            condition: Condition::of(constraint).unwrap_or(Condition::Never),
            counts: BTreeMap::new(),
        }
    }

    pub(super) fn is_about_hosts(&self) -> bool {
        matches!(&*self.constraint.field, "hostname" | "@hostname")
    }

    pub(super) fn value<'a>(&self, agent: &'a Agent) -> Option<&'a str> {
        agent.field(&self.constraint.field)
    }

    /// The number of instances on agents that have the same value as `agent` in the constraint's
    /// field.
    pub(super) fn count(&self, agent: &Agent) -> u32 {
        let count = self.value(agent).and_then(|value| self.counts.get(value));
        count.copied().unwrap_or(0)
    }

    /// Whether the agent satisfies the rule, ignoring where other instances run.
    pub(super) fn matches(&self, agent: &Agent) -> bool {
        self.condition.accepts(self.value(agent))
    }

    /// Whether another instance may run on the agent. `GROUP_BY` is decided by `Shares`.
    pub(super) fn admits(&self, agent: &Agent) -> bool {
        let room = || {
            self.condition
                .room(self.count(agent), self.counts.is_empty())
        };
        self.matches(agent) && room() != Some(0)
    }

    pub(super) fn add(&mut self, agent: &Agent) {
        if self.condition.counts_instances()
            && let Some(value) = self.value(agent)
        {
            *self.counts.entry(value.to_string()).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, agent: &Agent) {
        if let Some(value) = self.value(agent)
            && let Some(count) = self.counts.get_mut(value)
        {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(value);
            }
        }
    }
}
