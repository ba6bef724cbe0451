//! Describes an app whose rolling update is *held*, which means that it waits for approval: it is
//! paused, waits for the promotion of its canaries, or lost its deployment in one of these states.
//!
//! The new version gets no more tasks than its canaries. Other missing tasks start in the last
//! version that is known to work.

use super::Service;
use super::tasks::Class;
use crate::api::ActionKind;
use crate::definition::Definition;
use crate::placement::step::{Group, Hold};
use alloc::sync::Arc;
use tepui_core::time::Now;

/// Whether the tasks of this class are up-to-date instances that need not move.
pub(super) fn is_new(class: Class) -> bool {
    class.is_instance() && !class.is_outdated && !class.must_move
}

/// The group of a task that is not being killed, while the rolling update is held.
pub(super) fn group_on_hold(class: Class, replaces_abandoned: bool) -> Option<Group> {
    if class.must_move {
        Some(Group::Moving)
    } else if !class.is_instance() {
        None
    } else if !class.is_outdated {
        Some(Group::Kept)
    } else if class.is_abandoned && replaces_abandoned {
        Some(Group::Abandoned)
    } else {
        Some(Group::Old)
    }
}

impl Service {
    /// Whether the app's rolling update waits for approval: it is paused, or its canaries are not
    /// promoted yet. Until then, outdated tasks keep running, and are relaunched if they exit.
    ///
    /// Canaries are the first few tasks of the new version. Promoting them lets the update
    /// continue.
    pub fn awaits_approval(&self) -> bool {
        match self.action() {
            Some(ActionKind::Restart) => self.is_paused() || self.canaries() > 0,
            Some(_) => false,
            // A rolling update that lost its deployment before its approval still waits for it.
            None => self.wanted() > 0 && self.fallback().is_some(),
        }
    }

    /// Returns the previous version if the next tasks are to be launched from it, to replace lost
    /// tasks while a rolling update waits for approval. `None` if they use the active version.
    pub fn refill_version(&self) -> Option<&Arc<Definition>> {
        if self.is_refilling && self.awaits_approval() {
            self.fallback()
        } else {
            None
        }
    }

    /// The state of the rolling update, if it waits for approval.
    pub(super) fn approval_hold(&self, now: Now) -> Option<Hold> {
        self.awaits_approval().then(|| Hold {
            canaries: self.canaries(),
            is_paused: self.is_paused(),
            has_deployment: self.action.is_some(),
            has_fallback: self.fallback().is_some(),
            prefers_canaries: self.is_previous_delayed(now),
        })
    }

    /// Whether abandoned tasks are replaced by the approved version. They are not during a pause,
    /// or if they have volumes, which that version may be unable to read.
    pub(super) fn replaces_abandoned(&self) -> bool {
        let mut active = self.active.iter();
        !self.is_paused() && !self.is_resident() && !active.any(|one| one.app.writes_named_volume())
    }
}
