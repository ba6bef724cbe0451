//! Finds the cause of a failure. Before 0.17, restic exits with 1 for every cause, and it has no
//! exit code for the storage's errors in any version. So its messages decide.

use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fmt, io};

/// The maximum length of restic's own words in a message.
const DETAIL_CHARS_MAX: usize = 260;

/// Replaces the system's words in a message about a file of this host.
pub(crate) const NO_LOCAL_SPACE: &str = "no local space";

/// Why restic has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// restic is missing or too old.
    NotInstalled,
    /// The repository does not exist.
    NoRepository,
    /// The password does not open it.
    WrongKey,
    /// Another process has locked it, or has crashed with a lock.
    Locked,
    /// The storage refuses the credentials.
    Credentials,
    /// The server's certificate or host key is not trusted.
    Untrusted,
    /// This user may not write there.
    Denied,
    /// The storage has no space.
    Full,
    /// The disk of this host has no space.
    HostFull,
    /// The storage does not respond.
    Unreachable,
    /// Stored data is missing or was modified.
    Damaged,
    /// Anything else. The detail is the whole message.
    Other,
}

/// A failure of restic. Its message has the cause and the fix, and can follow "because".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The cause.
    pub cause: Cause,
    /// The words of restic or of the storage.
    pub detail: String,
}

impl std::error::Error for Error {}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, fix) = match self.cause {
            Cause::NotInstalled => (
                "restic cannot run",
                "Install restic 0.14 or newer on each host, as with `apt-get install restic`",
            ),
            Cause::NoRepository => (
                "the place has no such repository",
                "Check its address. If it is a directory, mount it on each host",
            ),
            Cause::WrongKey => (
                "the recovery key does not open the repository",
                "Use the key that was saved for this place. A further cluster needs its own place",
            ),
            Cause::Locked => (
                "the repository is locked",
                "Wait for that process. If it has crashed, Tepui removes its lock within 30 \
                 minutes",
            ),
            Cause::Credentials => (
                "the storage refuses the credentials",
                "Check the access key or SSH key. `tepui backups enable` gives a cluster a new one",
            ),
            Cause::Untrusted => (
                "the storage's server is not trusted",
                "Pass its CA with --storage-ca-file, or its host key with --known-hosts-file",
            ),
            Cause::Denied => (
                "the place cannot be used by this user",
                "Let the agents' user and the masters' user write there",
            ),
            Cause::Full => (
                "the place is full",
                "Enlarge it, or free space with `tepui volumes wipe-backup`",
            ),
            Cause::HostFull => ("this host's disk is full", "Free space on this host"),
            Cause::Unreachable => (
                "the storage does not respond",
                "Check its server and its free space, and the network from each host",
            ),
            Cause::Damaged => {
                return write!(f, "restic cannot read the stored data ({})", self.detail);
            }
            Cause::Other => return f.write_str(&self.detail),
        };
        write!(f, "{what} ({}). {fix}", self.detail)
    }
}

/// The words that show a cause, in lower case. The first cause that matches counts.
const SIGNS: &[(Cause, &[&str])] = &[
    (Cause::HostFull, &[NO_LOCAL_SPACE]),
    (Cause::WrongKey, &["wrong password or no key found"]),
    (Cause::Locked, &["repository is already locked"]),
    (Cause::Untrusted, &["x509:", "host key verification failed"]),
    (
        Cause::Credentials,
        &[
            "signature we calculated",
            "access key id",
            "access denied",
            "token has expired",
            "token is malformed",
            "security token",
            "permission denied (",
            "load key ",
        ],
    ),
    (
        Cause::Full,
        &[
            "no space left",
            "quota exceeded",
            "cap exceeded",
            "insufficient storage",
            "minimum free drive threshold",
        ],
    ),
    (
        Cause::Denied,
        &["permission denied", "read-only file system"],
    ),
    (
        Cause::Unreachable,
        &[
            "connection refused",
            "connection reset",
            "connection closed",
            "connection lost",
            "no such host",
            "could not resolve",
            "no route to host",
            "network is unreachable",
            "timeout",
            "timed out",
            "internal error",
            "service unavailable",
            "bad gateway",
        ],
    ),
    (
        Cause::Damaged,
        &[
            "ciphertext verification failed",
            "not found in repository",
            "not found in index",
            "invalid data returned",
            "wrong data returned",
            "file is too short",
            "range is not satisfiable",
            "index is not complete",
            "missing in repo",
        ],
    ),
];

impl Cause {
    /// The cause that one of restic's messages shows.
    pub(crate) fn of(message: &str) -> Cause {
        let text = message.to_lowercase();
        let has_any = |signs: &[&str]| signs.iter().any(|sign| text.contains(sign));
        if let Some((cause, _)) = SIGNS.iter().find(|(_, signs)| has_any(signs)) {
            return *cause;
        }
        let is_absent = has_any(&["no such file", "does not exist"]);
        if is_absent && has_any(&["unable to open config file", "stat(<config"]) {
            Cause::NoRepository
        } else if has_any(&["(<data/", "(<index/", "(<snapshot/"])
            && !text.contains("save(")
            && !text.contains("bucket does not exist")
            && (is_absent || text.ends_with("eof"))
        {
            Cause::Damaged
        } else {
            Cause::Other
        }
    }

    /// Whether repeating the request at once cannot help.
    pub(crate) fn is_lasting(self) -> bool {
        !matches!(self, Cause::Unreachable | Cause::Damaged | Cause::Other)
    }
}

impl Error {
    pub(crate) fn new(cause: Cause, detail: &str) -> Error {
        let words = Vec::from_iter(detail.split_whitespace()).join(" ");
        let words = words.trim_start_matches("Fatal: ");
        // restic appends the repository's address to this question.
        let words = words
            .split(" Is there a repository")
            .next()
            .unwrap_or(words);
        let mut chars = Vec::from_iter(words.trim_end_matches('.').chars());
        if chars.len() > DETAIL_CHARS_MAX {
            // The innermost error comes last.
            let half = DETAIL_CHARS_MAX / 2;
            chars.splice(half..chars.len() - half, " .. ".chars());
        }
        let detail = String::from_iter(chars);
        Error { cause, detail }
    }

    /// A failure that has no cause in restic's terms.
    pub fn other(why: impl fmt::Display) -> Error {
        Error {
            cause: Cause::Other,
            detail: why.to_string(),
        }
    }

    /// A failure to write a file in the directory `scratch`.
    pub(crate) fn in_scratch(scratch: &Path, error: &io::Error) -> Error {
        let cause = match error.kind() {
            io::ErrorKind::StorageFull => Cause::HostFull,
            _ => Cause::Other,
        };
        Error::new(cause, &format!("cannot use {}: {error}", scratch.display()))
    }

    /// The failure of a run that has ended with `status`, and has printed these `lines`.
    pub(crate) fn of_run(status: i32, lines: &[String]) -> Error {
        let by_status = match status {
            10 => Some(Cause::NoRepository),
            11 => Some(Cause::Locked),
            12 => Some(Cause::WrongKey),
            _ => None,
        };
        // The last message is the most recent, but may only count the earlier ones.
        let mut causes = lines.iter().rev().map(|line| (Cause::of(line), line));
        let found =
            causes.find(|(cause, _)| by_status.map_or(*cause != Cause::Other, |own| own == *cause));
        if let Some((cause, line)) = found {
            return Error::new(cause, line);
        }
        let last = lines[lines.len().saturating_sub(2)..].join(" ");
        match by_status {
            Some(cause) => Error::new(cause, &last),
            None => Error::new(
                Cause::Other,
                &format!("restic exited with status {status}: {last}"),
            ),
        }
    }
}
