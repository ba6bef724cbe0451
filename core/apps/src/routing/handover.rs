//! Addresses that one deployment moves from one of its apps to another.
//!
//! The catalog gives such an address to its new app at once, although that app may still wait for
//! earlier definitions or for its dependencies. So load balancers serve the address from the
//! previous app until the deployment ends.

use super::Apps;
use crate::api::AppDifference;
use crate::definition::{Definition, PathId, Publication};
use alloc::sync::Arc;
use alloc::vec::Vec;

fn published(definition: Option<&Arc<Definition>>) -> &[Publication] {
    definition.map_or(&[], |one| &one.app.routing.published)
}

/// The publications whose addresses are in `from`, but not in `to`.
fn missing<'a>(from: &'a [Publication], to: &[Publication]) -> Vec<&'a Publication> {
    if from == to {
        return Vec::new();
    }
    let kept = Vec::from_iter(to.iter().map(Publication::address));
    Vec::from_iter(from.iter().filter(|one| !kept.contains(&one.address())))
}

/// What an app stops publishing, unless it stops running too.
fn given_up(app: &AppDifference) -> Vec<&Publication> {
    match &app.after {
        Some(after) if after.app.instances > 0 => {
            missing(published(app.before.as_ref()), published(Some(after)))
        }
        _ => Vec::new(),
    }
}

fn taken(app: &AppDifference) -> Vec<&Publication> {
    missing(
        published(app.after.as_ref()),
        published(app.before.as_ref()),
    )
}

impl<'a> Apps<'a> {
    /// The earlier publications that the app serves until another app takes them over.
    pub(super) fn still_served_by(self, id: &PathId) -> Vec<&'a Publication> {
        self.handovers(id, given_up, taken)
    }

    /// The new publications of the app that another app still serves.
    pub(super) fn not_yet_served_by(self, id: &PathId) -> Vec<&'a Publication> {
        self.handovers(id, taken, given_up)
    }

    /// Those of the app's `own` publications whose address is among `others` of its deployment.
    fn handovers(
        self,
        id: &PathId,
        own: fn(&AppDifference) -> Vec<&Publication>,
        others: fn(&AppDifference) -> Vec<&Publication>,
    ) -> Vec<&'a Publication> {
        let mut found = self.deployments.change_of(id).map(own).unwrap_or_default();
        if found.is_empty() {
            return found;
        }
        let beside = self.deployments.waiting_beside(id).iter();
        let addresses = Vec::from_iter(beside.flat_map(others).map(Publication::address));
        found.retain(|one| addresses.contains(&one.address()));
        found
    }
}
