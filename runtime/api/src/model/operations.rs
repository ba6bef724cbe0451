//! What a caller with limited permissions sees of the master's operations.

use super::Visible;
use crate::view::OperationRow;
use tepui_core::message::hosts::SUBJECTS_MAX;
use tepui_core::procedure::Outcome;

const HIDDEN: &str = "The details can name any app, so they require permission to view all tasks.";

/// Hosts are visible to everyone, but the sentences about them can name any app or task. Returns
/// `None` for an operation that is only about hidden apps.
pub(super) fn filtered(row: &OperationRow, visible: &dyn Visible) -> Option<OperationRow> {
    let mut own = row.clone();
    if row.is_about_apps() {
        own.subjects.retain(|id| visible.app(id));
        if own.subjects.is_empty() {
            return None;
        }
    }
    // As in the timeline, a caller does not see what other users have done.
    own.author
        .take_if(|name| !visible.is_own(&format!("{name}@")));
    // A rebalance names only the apps that it moves. A full list of subjects may lack some.
    let count = row.subjects.len();
    if row.is_about_apps() && own.subjects.len() == count && count < SUBJECTS_MAX {
        return Some(own);
    }
    own.notes.clear();
    own.waits_for = None;
    // The results with these outcomes name only hosts and numbers.
    let is_harmless = row.has_outcome(Outcome::Succeeded) || row.has_outcome(Outcome::Cancelled);
    if let Some(result) = &mut own.result
        && !is_harmless
    {
        result.text = format!(
            "The operation has {}. {HIDDEN}",
            row.state.replace('-', " ")
        );
    }
    Some(own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Framework, Task};
    use crate::sample::{self, Size};
    use tepui_core::access::{Action, Object};

    /// Sees the apps with this prefix.
    struct Team(&'static str);

    impl Visible for Team {
        fn may(&self, _: Action, object: &Object<'_>) -> bool {
            object.app.is_some_and(|id| id.starts_with(self.0))
        }

        fn framework(&self, _: &Framework) -> bool {
            false
        }

        fn task(&self, _: &Framework, _: &str, _: Option<&Task>) -> bool {
            false
        }

        fn is_own(&self, _: &str) -> bool {
            false
        }
    }

    #[test]
    fn a_team_learns_why_the_rebalance_of_its_own_apps_has_failed() {
        let cluster = sample::cluster(Size::Small);
        let mut rows = cluster.operations.iter();
        let row = rows.find(|row| row.is_about_apps()).unwrap();
        let result = |prefix| filtered(row, &Team(prefix)).unwrap().result.unwrap().text;
        assert!(result("/shop/").contains("No agent has 2 CPUs free"));
        assert!(result("/shop/web").ends_with(HIDDEN));
    }
}
