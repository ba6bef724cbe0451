//! The operations that the operator starts. Hosts are given by their names.

use super::Owner;
use std::ops::Range;
use std::time::Duration;

/// A timeout that no operation reaches without a fault.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(90);

/// Timeouts that only an operation reaches that waits in vain.
pub const MEDIUM_TIMEOUTS: Range<Duration> = Duration::from_secs(14)..Duration::from_secs(30);

/// The start of an operation. The operator does not wait for its end, and may repeat the order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationOrder {
    /// A valid id for the operation.
    pub id: String,
    /// What it does.
    pub work: Work,
    /// [`LONG_TIMEOUT`], one of [`MEDIUM_TIMEOUTS`], or a few seconds.
    pub timeout: Duration,
    /// Whether the client disappears after the start. That stops an upload.
    pub is_abandoned: bool,
}

/// What an operation does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "these are the names of commands and their arguments"
)]
pub enum Work {
    Drain {
        hosts: Vec<String>,
        start_first: bool,
    },
    /// A client that cannot dictate the moves lets the planner choose them.
    Rebalance { moves: Vec<TaskMove>, at_once: u16 },
    /// Always forced. A later `PowerOn` joins the host again, with its disk.
    RemoveHost { host: String, is_replaced: bool },
    Move {
        owner: Owner,
        to: String,
        force: bool,
    },
    Restore {
        owner: Owner,
        from: DataSource,
        on: Option<String>,
        force: bool,
    },
    /// `to` is the name of the new volume. If `from` is a named volume, this renames it.
    Convert {
        from: Owner,
        to: String,
        is_unsized: bool,
    },
}

impl Work {
    /// The app or named volume that the work is about. `None` for work about hosts.
    #[must_use]
    pub fn owner(&self) -> Option<&Owner> {
        match self {
            Work::Move { owner, .. }
            | Work::Restore { owner, .. }
            | Work::Convert { from: owner, .. } => Some(owner),
            Work::Drain { .. } | Work::Rebalance { .. } | Work::RemoveHost { .. } => None,
        }
    }

    /// The hosts that the order names.
    #[must_use]
    pub fn hosts(&self) -> Vec<&String> {
        match self {
            Work::Drain { hosts, .. } => hosts.iter().collect(),
            Work::Rebalance { moves, .. } => {
                let ends = moves.iter().flat_map(|one| [&one.from, &one.to]);
                ends.collect()
            }
            Work::RemoveHost { host, .. } | Work::Move { to: host, .. } => vec![host],
            Work::Restore { on, .. } => on.iter().collect(),
            Work::Convert { .. } => Vec::new(),
        }
    }
}

/// The move of one task in a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskMove {
    /// The name of one of the site's apps.
    pub app: String,
    /// The host that the task leaves.
    pub from: String,
    /// The host of its replacement.
    pub to: String,
}

/// Where the data of a restore comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataSource {
    /// The owner's newest backup.
    NewestBackup,
    /// The backup with this id.
    Backup(String),
    /// A file from `tepui volumes save`.
    Upload,
    /// A tar file, for `tepui volumes import`.
    Import,
}
