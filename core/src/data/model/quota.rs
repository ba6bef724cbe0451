use crate::resources::{Quantities, Scalar};
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;
use core::fmt;
use serde::{Deserialize, Serialize};

/// Upper limits, by the name of a scalar resource. Resources without an entry are unlimited; an
/// entry of zero allows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits(BTreeMap<Arc<str>, Scalar>);

impl Limits {
    /// Without any limit.
    pub const NONE: Limits = Limits(BTreeMap::new());

    /// Whether there are no limits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets the limit of `name`.
    pub fn set(&mut self, name: &str, limit: Scalar) {
        self.0.insert(Arc::from(name), limit);
    }

    /// The limit of `name` in thousandths, or `None` if it is unlimited.
    #[must_use]
    pub fn milli(&self, name: &str) -> Option<i64> {
        self.0.get(name).map(|limit| limit.milli())
    }

    /// The names and limits, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Scalar)> {
        self.0.iter().map(|(name, limit)| (&**name, *limit))
    }

    /// Whether all `amounts` are within the limits.
    #[must_use]
    pub fn contains(&self, amounts: &Quantities) -> bool {
        let mut bounds = self.0.iter();
        bounds.all(|(name, limit)| amounts.milli(name) <= limit.milli())
    }
}

/// Prints the limits for operators, such as `cpus:2; mem:1024`, or `{}`.
impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("{}");
        }
        for (i, (name, limit)) in self.0.iter().enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            write!(f, "{separator}{name}:{limit}")?;
        }
        Ok(())
    }
}

/// The guarantees and limits of a top-level role, including all roles below it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The amounts that are kept free for the role until it has received them.
    pub guarantees: Quantities,
    /// The maximum amounts that the role can hold. It receives no offers beyond these limits.
    pub limits: Limits,
}

impl Quota {
    /// Whether there are neither guarantees nor limits.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.guarantees.is_zero() && self.limits.is_empty()
    }
}

/// Formats amounts for operators, such as `cpus:2; mem:1024`, or `{}`.
#[must_use]
pub fn listed(amounts: &Quantities) -> alloc::string::String {
    if amounts.is_zero() {
        return "{}".to_string();
    }
    let mut sorted = Limits::NONE;
    for (name, milli) in amounts.iter() {
        let amount = Scalar::from_milli(milli.min(Scalar::MAX.milli()));
        sorted.set(name, amount.expect("capped, and never negative"));
    }
    sorted.to_string()
}
