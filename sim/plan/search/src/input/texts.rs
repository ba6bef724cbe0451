//! Parses resources in the text form that operators use.

pub use tepui_packing::input::texts::{AMOUNT_MAX, capacity, role};

use crate::InvalidValue;
use crate::cluster::roles::ANY;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::resources::{Resources, Role, Value};

/// Parses the text form of the agents' flag, such as `cpus:16;ports:[31000-32000];cpus(web):2`,
/// into amounts by role. Unreserved amounts are under `*`.
///
/// # Errors
/// If the text is invalid, or has an unknown resource.
pub fn parse_resources(text: &str) -> Result<BTreeMap<Arc<str>, Amounts>, InvalidValue> {
    let resources =
        Resources::parse(text, &Role::any()).map_err(|error| InvalidValue::Syntax(error.into()))?;
    let mut by_role: BTreeMap<Arc<str>, Amounts> = BTreeMap::new();
    for item in resources.iter() {
        let resource = Dimension::ALL
            .into_iter()
            .find(|one| one.name() == item.name());
        let Some(resource) = resource else {
            return Err(InvalidValue::UnknownResource(item.name().to_owned()));
        };
        let amount = match &item.value {
            Value::Scalar(scalar) => scalar.milli() * resource.units() / 1000,
            Value::Ranges(ranges) => ranges.count() as i64,
            Value::Set(set) => set.as_slice().len() as i64,
        };
        if amount > AMOUNT_MAX {
            return Err(InvalidValue::TooLarge {
                resource,
                max: AMOUNT_MAX,
            });
        }
        let role = item.kind.reserved_role().map_or(ANY, Role::as_str);
        by_role.entry(Arc::from(role)).or_default()[resource] += amount;
    }
    Ok(by_role)
}
