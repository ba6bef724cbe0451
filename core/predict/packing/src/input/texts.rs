//! Checks the amounts of a machine, and the names of roles.

use crate::InvalidValue;
use alloc::sync::Arc;
use tepui_core::placement::{Amounts, Capacity, Dimension, GPUS_MAX, WHOLE_GPU_MILLI};
use tepui_core::resources::Role;

/// The largest amount of a resource. It is small enough that the sum over all machines does not
/// overflow.
pub const AMOUNT_MAX: i64 = 1 << 40;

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
