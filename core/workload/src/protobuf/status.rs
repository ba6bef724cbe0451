//! Reads the addresses in a `TaskStatus`.

use super::writer::{DELIMITED, FIXED_32, FIXED_64, VARINT};
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::model::TaskStatus;

/// The IP addresses of the task's container. Only some statuses contain them, such as the first
/// `TASK_RUNNING`, so an empty result must not replace an earlier one.
#[must_use]
pub fn ip_addresses(status: &TaskStatus) -> Vec<String> {
    // The path is container_status.network_infos.ip_addresses.ip_address.
    fields(&status.verbatim, 13)
        .flat_map(|container| fields(container, 1))
        .flat_map(|network| fields(network, 5))
        .flat_map(|address| fields(address, 2))
        .filter_map(|text| core::str::from_utf8(text).ok())
        .map(String::from)
        .collect()
}

/// The values of a field that is a text or a message. Ends at the first invalid byte.
fn fields(mut message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || {
        loop {
            let tag = varint(&mut message)?;
            let length = match tag & 7 {
                VARINT => varint(&mut message).map(|_| 0)?,
                FIXED_64 => 8,
                FIXED_32 => 4,
                DELIMITED => usize::try_from(varint(&mut message)?).ok()?,
                _ => return None,
            };
            let value = message.split_off(..length)?;
            if tag == number << 3 | DELIMITED {
                return Some(value);
            }
        }
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
