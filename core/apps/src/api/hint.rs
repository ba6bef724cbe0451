//! Warnings about a request that is valid, but probably not what the user intended.

use crate::definition::PathId;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// A warning about something in a request that is valid, but probably unintended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Hint {
    /// The warning. It starts with the ID of an app or a group, and a colon.
    pub text: String,
    /// Set if `text` names an app that the caller may not be allowed to see.
    #[serde(skip)]
    pub other_app: Option<OtherApp>,
}

/// An app that a [`Hint`] names besides the app that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherApp {
    /// The app's ID.
    pub id: PathId,
    /// The hint's text without this app's ID, for callers who may not see the app.
    pub anonymous_text: String,
}

impl Hint {
    /// Returns the hint for a caller who may see only the apps that `is_visible` accepts.
    pub fn text_for(&self, is_visible: impl FnOnce(&PathId) -> bool) -> &str {
        match &self.other_app {
            Some(other) if !is_visible(&other.id) => &other.anonymous_text,
            _ => &self.text,
        }
    }
}

impl From<String> for Hint {
    fn from(text: String) -> Hint {
        Hint {
            text,
            other_app: None,
        }
    }
}
