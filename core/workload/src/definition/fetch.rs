//! Files that the agent downloads before a task starts.

use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The endings of the archives that agents extract.
const ARCHIVES: [&str; 9] = [
    ".tar", ".tar.gz", ".tar.bz2", ".tar.xz", ".gz", ".tgz", ".tbz2", ".txz", ".zip",
];

/// A file that is downloaded into the sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fetch {
    /// A URL, or a path on the agent's host.
    pub uri: String,
    /// Whether the file is extracted if it is an archive.
    pub extract: bool,
    /// Whether the file is made executable.
    pub executable: bool,
    /// Whether the file is cached on the agent, so that several tasks share one download.
    pub cache: bool,
    /// The path in the sandbox. The default is the last part of `uri`.
    pub output_file: Option<String>,
}

impl Fetch {
    /// Converts an entry of the older `uris` field. The file is extracted if its name is that of an
    /// archive.
    #[must_use]
    pub fn of_uri(uri: &str) -> Fetch {
        // Signed URLs have a query string after the file name, so also check the name without it.
        // The full text is still checked, because a host path may contain `?` and `#`.
        let path = uri.split(['?', '#']).next().unwrap_or(uri);
        let is_archive = |ending: &&str| path.ends_with(ending) || uri.ends_with(ending);
        Fetch {
            uri: String::from(uri),
            extract: ARCHIVES.iter().any(is_archive),
            ..Fetch::default()
        }
    }
}
