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

/// Chooses another format. Call this before anything is written or read, as only the first choice
/// counts.
pub fn set(format: Format) {
    let _ = FORMAT.set(format);
}
