//! The version of the wire format in which this process writes messages and files.

use std::sync::OnceLock;
use tepui_core::wire::Format;

static FORMAT: OnceLock<Format> = OnceLock::new();

/// The format of all messages and files of this process: the current one, unless `--wire_version`
/// selects another.
#[must_use]
pub fn get() -> &'static Format {
    FORMAT.get_or_init(|| Format::PRESENT)
}

/// Sets the wire format of this process. Call this before anything is written or read, because the
/// format cannot change once it has been set or used.
pub fn set(format: Format) {
    let _ = FORMAT.set(format);
}
