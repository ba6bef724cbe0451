//! Reads the parameters of a URL. Errors are sentences for the user.

use crate::instance::Parameters;

/// Reads the URL parameter `key` as a number from 0 to `max`. Returns `default` if the parameter is
/// missing or empty.
pub(crate) fn parameter(
    asked: &Parameters,
    key: &str,
    default: usize,
    max: usize,
) -> Result<usize, String> {
    match asked
        .get(key)
        .filter(|text| !text.is_empty())
        .map(str::parse)
    {
        None => Ok(default),
        Some(Ok(number)) if number <= max => Ok(number),
        Some(Ok(_)) => Err(format!("'{key}' must be at most {max}")),
        Some(Err(_)) => Err(format!("'{key}' must be a non-negative whole number")),
    }
}

/// A parameter that is `true` or `false`, in any case. Without a value it is true.
pub(crate) fn switch(asked: &Parameters, key: &str) -> Result<bool, String> {
    match asked.get(key).map(str::to_lowercase).as_deref() {
        None | Some("false") => Ok(false),
        Some("" | "true") => Ok(true),
        Some(_) => Err(format!("'{key}' must be true or false")),
    }
}
