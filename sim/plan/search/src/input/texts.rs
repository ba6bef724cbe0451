//! Parses resources and attributes in the text forms that operators use.

use crate::InvalidValue;
use crate::cluster::roles::ANY;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Amounts, Capacity, Dimension, GPUS_MAX, WHOLE_GPU_MILLI};
use tepui_core::resources::{Resources, Role, Value};

/// The largest amount of a resource. It is small enough that the sum over all machines does not
/// overflow.
pub const AMOUNT_MAX: i64 = 1 << 40;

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

/// The capacity that has these amounts.
///
/// # Errors
/// If there are too many GPUs, or not a whole number of them.
pub fn capacity(amounts: &Amounts) -> Result<Capacity, InvalidValue> {
    let gpus = amounts[Dimension::Gpu];
    let whole = i64::from(WHOLE_GPU_MILLI);
    if gpus % whole != 0 || gpus / whole > GPUS_MAX as i64 {
        return Err(InvalidValue::Gpus {
            milli: gpus,
            max: GPUS_MAX,
        });
    }
    Ok(Capacity {
        cpu_milli: amounts[Dimension::Cpu],
        memory_mib: amounts[Dimension::Memory],
        disk_mib: amounts[Dimension::Disk],
        ports: amounts[Dimension::Ports],
        gpus: (gpus / whole) as usize,
        ..Capacity::default()
    })
}

/// Parses the name of a role.
///
/// # Errors
/// If the text is invalid.
pub fn role(text: &str) -> Result<Arc<str>, InvalidValue> {
    let role = Role::new(text).map_err(|error| InvalidValue::Syntax(error.into()))?;
    Ok(Arc::from(role.as_str()))
}
