//! The name of a job.

use crate::api::request::Error;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use serde::{Deserialize, Serialize, Serializer};

/// The maximum length of a job's name, in bytes. The name is part of each task's id, so it must
/// leave space for the id's other parts.
const NAME_BYTES_MAX: usize = 160;

/// The name of a job: letters, digits, spaces and `_ - . #`. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct JobName(Arc<str>);

impl JobName {
    /// Validates a name.
    ///
    /// # Errors
    /// [`Error::Name`].
    pub fn new(text: &str) -> Result<JobName, Error> {
        let is_allowed = |c: char| c.is_alphanumeric() || "_-.# ".contains(c);
        // Clients remove `.` and `..` from the path of a URL, so such a job could not be addressed.
        let is_usable = !matches!(text.trim(), "" | "." | "..");
        if is_usable && text.len() <= NAME_BYTES_MAX && text.chars().all(is_allowed) {
            Ok(JobName(Arc::from(text)))
        } else {
            Err(Error::Name(text.chars().take(64).collect()))
        }
    }

    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for JobName {
    type Error = Error;

    fn try_from(text: String) -> Result<JobName, Error> {
        JobName::new(&text)
    }
}

impl Serialize for JobName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl Borrow<str> for JobName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for JobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Joins names for a message. A long list is truncated.
pub(in crate::api) fn listed(names: &[JobName], separator: &str) -> String {
    const SHOWN_MAX: usize = 12;
    let shown: Vec<&str> = names.iter().take(SHOWN_MAX).map(JobName::as_str).collect();
    match names.len() - shown.len() {
        0 => shown.join(separator),
        more => format!("{} and {more} more", shown.join(separator)),
    }
}
