//! The JSON of the masters' routes for the secrets of tasks. Only the leader answers them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use tepui_core::time::Wall;

/// `GET` returns a [`List`]. With `?after=STAMP`, it waits a few seconds for the stamp to change.
/// With `&changes=true`, the list may be [partial](List::total_values).
pub const LIST: &str = "/security/secrets";
/// `POST` takes a [`Set`], and returns a [`List`] with that secret.
pub const SET: &str = "/security/secrets/set";
/// The endpoint that deletes a secret. It takes a `POST` request with a [`Delete`] as its body.
pub const DELETE: &str = "/security/secrets/delete";
/// `POST` takes a [`Seal`], and returns [`SealedData`].
pub const SEAL: &str = "/security/secrets/seal";
/// `POST` by an agent takes a [`Fetch`], and returns [`Values`].
pub const FETCH: &str = "/security/secrets/fetch";
/// `GET` by a master's host returns the [`Value`] of [`ACME_ACCOUNT_SECRET`], or `null`.
pub const ACME_ACCOUNT: &str = "/security/secrets/acme-account";

/// The secret with the key of the cluster's ACME account. It is next to the domains' certificates,
/// and no domain has an underscore.
pub const ACME_ACCOUNT_SECRET: &str = "tepui-acme/_account";

/// The secret from which the key of each app's sealed values is derived. It never leaves the
/// masters.
pub const SEALING_SECRET: &str = "tepui-sealed/_key";

/// The bytes of a secret. In JSON, they are Base64.
#[derive(Clone)]
pub struct Value(pub Vec<u8>);

/// The values of those secrets that exist, by their names.
pub type Values = BTreeMap<String, Value>;

/// The secrets that the caller may see.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct List {
    /// Changes whenever one of the listed secrets is set or deleted.
    pub stamp: String,
    /// Whether unauthenticated callers can use the secrets.
    pub is_open: bool,
    /// The secrets without their values, ordered by name.
    pub secrets: Vec<Listed>,
    /// Present only in a partial list, which has just the secrets that were set after the caller's
    /// stamp. It counts the current and previous values of all secrets. If the caller then counts
    /// more, values were deleted, and it needs the whole list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_values: Option<usize>,
}

/// A secret without its value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Listed {
    /// The secret's name, without a leading `/`.
    pub name: String,
    /// The version, which increases with each new value.
    pub version: u64,
    /// When the value was set.
    pub changed: Wall,
    /// The versions of the previous values that are kept, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<u64>,
}

/// Adds a secret, or replaces its value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Set {
    /// The secret's name. A leading `/` is ignored.
    pub name: String,
    /// The new value.
    pub value: Value,
}

/// Deletes a secret. Running tasks keep its value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Delete {
    /// The secret's name. A leading `/` is ignored.
    pub name: String,
}

/// Encrypts variables and files for one app. The values are not stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Seal {
    /// The app's absolute id.
    pub app: String,
    /// The encoding of [`tepui_core::access::contents::Contents`].
    pub value: Value,
}

/// The answer to a [`Seal`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SealedData {
    /// What the app's definition takes as `sealed.data`.
    pub data: String,
}

/// An agent's request for the secret values that one container needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fetch {
    /// The agent that runs the container.
    pub agent_id: AgentId,
    /// The container's framework.
    pub framework_id: FrameworkId,
    /// The container's executor.
    pub executor_id: ExecutorId,
    /// The task whose container needs the secrets. `None` if they are for the executor's own
    /// container.
    pub task_id: Option<TaskId>,
    /// The secrets to fetch. The description of the task or executor must refer to all of them.
    pub names: BTreeSet<String>,
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Value(..)")
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        // Discard the errors of both decoders, which would quote the secret.
        let text = String::deserialize(deserializer).ok();
        let bytes = text.and_then(|text| STANDARD.decode(text).ok());
        bytes
            .map(Value)
            .ok_or_else(|| Error::custom("the value must be a string of Base64"))
    }
}
