//! The masters' routes for notifications. Only administrators may use them.

use crate::{Format, Message, Silence};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// `GET` returns the [`Settings`]. `POST` takes a [`Request`], and returns the new settings.
pub const PATH: &str = "/security/notify";

/// `POST` takes a receiver's name, or `null` for all. It sends a test message, and returns a list
/// of [`Tested`].
pub const TEST: &str = "/security/notify/test";

/// `POST` takes a [`Message`] that a master has sent while there was no leader.
pub const RECORD: &str = "/security/notify/record";

/// The secret that contains the [`Notifier`](crate::Notifier), because addresses contain tokens.
pub const SECRET: &str = "tepui-notify/_state";

/// A change of the settings.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "addresses are secrets")]
pub enum Request {
    /// Adds a receiver, or replaces the one with this name.
    Add {
        /// The receiver's name.
        name: String,
        /// An HTTP or HTTPS URL, which may contain a login.
        url: String,
        /// The form of its messages.
        format: Format,
        /// Whether it gets no warnings.
        #[serde(default)]
        only_critical: bool,
    },
    /// Removes the receiver with this name.
    Remove(String),
    /// Sets the address that the leader requests regularly.
    Ping {
        /// An HTTP or HTTPS URL.
        url: String,
        /// The time between two requests.
        every_seconds: u64,
    },
    /// Removes that address.
    StopPing,
    /// Sets for how many seconds a warning, or the end of a problem, must last.
    Delay(u64),
    /// Announces no new problems for a while. Replaces a silence of the same conditions.
    Silence {
        /// The conditions, or none for all.
        #[serde(default)]
        conditions: Vec<String>,
        /// For how long.
        seconds: u64,
        /// Why.
        #[serde(default)]
        reason: String,
    },
    /// Ends all silences.
    Unsilence,
}

/// The settings without their secrets, and the stored messages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    /// Who gets messages.
    pub receivers: Vec<ListedReceiver>,
    /// The regular request, if there is one.
    pub ping: Option<ListedPing>,
    /// See [`Request::Delay`].
    pub delay_seconds: u64,
    /// The silences that have not ended.
    pub silences: Vec<Silence>,
    /// The latest messages, oldest first.
    pub messages: Vec<Message>,
}

/// A receiver without its address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedReceiver {
    /// Its name.
    pub name: String,
    /// The host and the port of its address.
    pub host: String,
    /// The form of its messages.
    pub format: Format,
    /// Whether it gets no warnings.
    pub only_critical: bool,
    /// It has received all messages for it up to the one with this number.
    pub delivered: u64,
    /// Why this leader's last attempt has failed.
    pub failure: Option<String>,
}

/// The regular request without its address.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedPing {
    /// The host and the port of its address.
    pub host: String,
    /// The time between two requests.
    pub every_seconds: u64,
    /// When this leader's last request has succeeded.
    pub succeeded_at: Option<Wall>,
    /// Why this leader's last request has failed.
    pub failure: Option<String>,
}

/// The result of a test message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tested {
    /// The receiver's name.
    pub name: String,
    /// Why it was not delivered.
    pub failure: Option<String>,
}
