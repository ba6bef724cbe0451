//! How this agent stores the owners of named volumes.

use super::{Isolation, Isolator};
use crate::container::privileges::IDS;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use tepui_isolation::launch::{Numbering, Part, unshifting_namespace};

impl Isolation {
    /// The owners are stored as the agent's own containers with an image store them.
    pub(in crate::container) fn numbering(&self) -> Numbering {
        Numbering {
            ids: IDS,
            is_shifted: self.has(Isolator::UserNamespace) && self.support.of(Part::IdMaps).is_ok(),
        }
    }

    /// The user namespace through which all other containers must mount named volumes, as a path
    /// that helper processes can open. `None` if they need none. Blocks.
    pub(in crate::container) fn unshifting_path(&self) -> Result<Option<PathBuf>, String> {
        if !self.numbering().is_shifted {
            return Ok(None);
        }
        let mut stored = self.unshifting.lock();
        let namespace = match stored.take() {
            Some(namespace) => namespace,
            None => unshifting_namespace(IDS)
                .map_err(|error| format!("cannot create a user namespace: {error}"))?,
        };
        let number = stored.insert(namespace).as_raw_fd();
        let path = format!("/proc/{}/fd/{number}", std::process::id());
        Ok(Some(PathBuf::from(path)))
    }
}
