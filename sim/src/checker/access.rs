//! Checks that revoked hosts and deleted tokens stay invalid under every later leader.

use super::Broken;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::access::{Access, Change, HostId, TokenId};
use tepui_core::message::operator::{Request, RequestId};

const NAME: &str = "operators.revoked-stays-revoked";

/// The revocations and deletions that operators have requested.
#[derive(Debug, Default)]
pub struct AccessChecker {
    open: BTreeMap<RequestId, Vec<Change>>,
    revoked: BTreeSet<HostId>,
    deleted: BTreeSet<TokenId>,
}

impl AccessChecker {
    /// Handles an operator request that a master has received. If it changes access, records the
    /// changes until the request is answered.
    pub fn on_request(&mut self, id: RequestId, request: &Request) {
        let Request::ChangeAccess(changes) = request else {
            return;
        };
        for change in changes {
            // Real token ids are random and never repeat, but a scenario may reuse the number of a
            // deleted token. That id is then valid again.
            if let Change::AddToken { id, .. } = change {
                self.deleted.remove(id);
            }
        }
        self.open.insert(id, changes.clone());
    }

    /// Handles the answer to an operator request. If the request succeeded (`is_done`), records the
    /// hosts that it revoked and the tokens that it deleted.
    pub fn on_answer(&mut self, id: RequestId, is_done: bool) {
        let changes = self.open.remove(&id);
        if !is_done {
            return;
        }
        for change in changes.unwrap_or_default() {
            match change {
                Change::Revoke { id, .. } => self.revoked.extend([id]),
                Change::DeleteToken { id } => self.deleted.extend([id]),
                _ => {}
            }
        }
    }

    /// Called after the leader has handled an input.
    ///
    /// # Errors
    /// If the leader would accept a revoked host or a deleted token.
    pub fn on_registry(&self, access: &Access) -> Result<(), Broken> {
        for id in &self.revoked {
            Broken::unless(access.is_revoked(*id), NAME, || {
                format!(
                    "host {} was reported as revoked, but the leader accepts it",
                    id.0
                )
            })?;
        }
        for id in &self.deleted {
            Broken::unless(!access.tokens.contains_key(id), NAME, || {
                format!(
                    "token {} was reported as deleted, but the leader still has it",
                    id.0
                )
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::time::Wall;

    #[test]
    fn a_revocation_that_the_leader_lacks_is_found_once_it_is_answered() {
        let mut checker = AccessChecker::default();
        let access = Access::default();
        let revoke = Change::Revoke {
            id: HostId(1),
            at: Wall(0),
        };
        checker.on_request(RequestId(1), &Request::ChangeAccess(vec![revoke]));
        assert!(checker.on_registry(&access).is_ok());
        checker.on_answer(RequestId(1), true);
        assert!(checker.on_registry(&access).is_err());
    }
}
