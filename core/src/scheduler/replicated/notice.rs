//! Events in one replica of a replicated scheduler that operators may want to read about.

use crate::scheduler;
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};

/// An event for the timeline and the log file. It may be dropped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Notice {
    /// An event of the scheduler driver.
    Driver(scheduler::Notice),
    /// This instance was elected, and loads the stored entries.
    Elected {
        /// The instance's term.
        term: u64,
    },
    /// This instance has restored its logic, and handles requests.
    Leading {
        /// The leadership term for which this scheduler replica was elected.
        term: u64,
        /// The number of stored entries.
        entries: u64,
        /// The total size in bytes of the keys and values of the stored entries.
        bytes: u64,
    },
    /// This instance continues its term on a new connection.
    Resumed {
        /// The leadership term that this scheduler instance continues.
        term: u64,
    },
    /// This instance no longer leads.
    SteppedDown {
        /// The term that has ended.
        term: u64,
        /// The reason, for operators.
        why: String,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Driver(notice) => notice.fmt(f),
            Notice::Elected { term } => write!(f, "elected in term {term}"),
            Notice::Leading {
                term,
                entries,
                bytes,
            } => write!(f, "leads in term {term}: {entries} entries, {bytes} bytes"),
            Notice::Resumed { term } => write!(f, "continues term {term}"),
            Notice::SteppedDown { term, why } => write!(f, "term {term} has ended: {why}"),
        }
    }
}
