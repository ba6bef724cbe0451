//! The user for tasks whose app or job specifies none.

use super::TaskSpec;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_core::model::CommandInfo;

/// Who runs a task that has neither a user nor an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefaultUser {
    /// The framework's user. The masters keep the user from its first subscription.
    #[default]
    Framework,
    /// The framework's user. If that is root and the agent does not allow root, this user is used
    /// instead.
    InsteadOfRoot(String),
    /// The default user is the one with this name.
    Named(String),
}

impl DefaultUser {
    /// The name of the user that tasks without their own user run as. `None` unless that name is
    /// the same on all agents and for all such tasks.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            DefaultUser::Named(name) => Some(name),
            DefaultUser::Framework | DefaultUser::InsteadOfRoot(_) => None,
        }
    }

    /// Sets this default user in `spec`, unless the task already has a user or has an image.
    pub fn apply(&self, spec: &mut TaskSpec) {
        // Leave tasks with an image alone: an image has its own user accounts and its own default
        // user.
        let has_image = spec
            .container
            .as_ref()
            .is_some_and(|own| own.image.is_some());
        if has_image || spec.command.user.is_some() {
            return;
        }
        match self {
            DefaultUser::Framework => {}
            DefaultUser::InsteadOfRoot(name) => {
                let variable = (CommandInfo::USER_INSTEAD_OF_ROOT.into(), name.clone());
                // Insert it first, so that a variable of the same name in the definition overrides
                // it.
                spec.command.environment.insert(0, variable);
            }
            DefaultUser::Named(name) => spec.command.user = Some(name.clone()),
        }
    }
}
