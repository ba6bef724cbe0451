//! The audit log: one line of JSON for each change and each refusal.

use super::How;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The route at which every server returns its audit log, as a JSON list, oldest first. Its
/// parameters are `principal`, `since` (milliseconds since the Unix epoch) and `limit`.
pub const AUDIT: &str = "/security/audit";

/// The size in bytes at which an audit log file is rotated to `NAME.1`.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The maximum number of lines in a response. A process without a directory also keeps this many
/// changes and this many refusals in memory.
pub(super) const LINES_MAX: usize = 10_000;
/// The maximum number of characters of a string in an audit line. Longer strings are truncated.
const TEXT_CHARS_MAX: usize = 400;

/// The file names of the audit log, for changes and for refusals. Refusals have their own file, so
/// that a flood of them cannot push changes out of the log.
const FILES: [&str; 2] = ["audit.jsonl", "refusals.jsonl"];
/// The indexes of the two logs (changes and refusals), both in [`FILES`] and in the lists of lines
/// in memory.
const CHANGES: usize = 0;
const REFUSALS: usize = 1;

/// One line of the audit log, which records a change or a refused request. Fields may be added to
/// this format, but never removed or changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLine {
    /// Milliseconds since the Unix epoch.
    pub time: i64,
    /// The caller's principal. Empty if the caller is not authenticated.
    pub principal: String,
    /// How the caller authenticated.
    pub how: How,
    /// The id of the token, if there was one.
    pub token: Option<String>,
    /// The client's address.
    pub address: IpAddr,
    /// The method and the path, without the query; or the kind of a native connection.
    pub request: String,
    /// The action that the request attempted. Empty if the request was refused before its action
    /// was known.
    pub action: String,
    /// The object of the action.
    pub object: String,
    /// The HTTP status of the response.
    pub status: u16,
    /// Why the request was refused; `None` if it was allowed.
    pub refusal: Option<String>,
}

/// A server's audit log.
#[derive(Clone, Debug)]
pub struct Audit {
    directory: Option<Arc<Path>>,
    /// The latest lines, if there is no directory. The lock also serializes writes to the files.
    recent: Arc<Mutex<[VecDeque<AuditLine>; 2]>>,
}

impl Audit {
    /// Writes files in `directory`. Without one, the lines go to the process' log, and the latest
    /// stay in memory.
    #[must_use]
    pub fn new(directory: Option<&Path>) -> Audit {
        Audit {
            directory: directory.map(Arc::from),
            recent: Arc::default(),
        }
    }

    /// Records an action that this server took automatically, not in response to a request.
    pub fn record(&self, server: &str, action: &str, object: String) {
        self.write(AuditLine {
            time: tepui_security::token::now().0,
            principal: server.to_owned(),
            how: How::Certificate,
            token: None,
            address: Ipv4Addr::UNSPECIFIED.into(),
            request: String::new(),
            action: action.to_owned(),
            object,
            status: 200,
            refusal: None,
        });
    }

    pub(super) fn write(&self, mut line: AuditLine) {
        let texts = [&mut line.request, &mut line.object]
            .into_iter()
            .chain(&mut line.refusal);
        for text in texts {
            let end = text.char_indices().nth(TEXT_CHARS_MAX);
            text.truncate(end.map_or(text.len(), |(at, _)| at));
        }
        let json = serde_json::to_string(&line).expect("plain data");
        let kind = match line.refusal {
            None => CHANGES,
            Some(_) => REFUSALS,
        };
        let mut recent = self.recent.lock();
        if let Some(directory) = &self.directory {
            // Do not fail the request: a full disk must not block the operator who wants to free
            // space.
            if let Err(error) = append(&directory.join(FILES[kind]), &json) {
                tracing::error!(%error, "cannot write the audit log: {json}");
            }
            return;
        }
        match line.refusal {
            None => tracing::info!("audit: {json}"),
            Some(_) => tracing::debug!("audit: {json}"),
        }
        if recent[kind].len() == LINES_MAX {
            recent[kind].pop_front();
        }
        recent[kind].push_back(line);
    }

    /// The latest `limit` lines that are `wanted`, the oldest first. This reads files.
    pub(super) fn read(&self, wanted: impl Fn(&AuditLine) -> bool, limit: usize) -> Vec<AuditLine> {
        let mut lines: Vec<_> = self
            .recent
            .lock()
            .iter()
            .flatten()
            .filter(|line| wanted(line))
            .cloned()
            .collect();
        let files = self
            .directory
            .iter()
            .flat_map(|directory| FILES.map(|name| directory.join(name)));
        for path in files.flat_map(|path| [rotated_path(&path), path]) {
            let bytes = fs::read(path).unwrap_or_default();
            // Skip any line that a crash has truncated.
            let read = bytes
                .rsplit(|byte| *byte == b'\n')
                .filter_map(|line| serde_json::from_slice(line).ok());
            let mut latest: Vec<_> = read.filter(&wanted).take(limit).collect();
            latest.reverse();
            lines.append(&mut latest);
        }
        lines.sort_by_key(|line| line.time);
        lines.split_off(lines.len().saturating_sub(limit))
    }
}

fn rotated_path(path: &Path) -> PathBuf {
    path.with_extension("jsonl.1")
}

fn append(path: &Path, json: &str) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|file| file.len() >= FILE_BYTES_MAX) {
        fs::rename(path, rotated_path(path))?;
    }
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(format!("{json}\n").as_bytes())
}
