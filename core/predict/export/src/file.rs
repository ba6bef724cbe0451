//! The file format of an export: one JSON object, which the leader also serves at [`crate::PATH`].
//!
//! | key | value |
//! |---|---|
//! | `tepui_copy` | [`VERSION`] |
//! | `export` | the [`Export`] in the wire format, as Base64 |
//!
//! Version 1 is the format of 0.2.0, which contains a master's API responses instead of an export.

use crate::Export;
use alloc::string::{String, ToString};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tepui_core::wire;
use thiserror::Error;

/// The key that contains the format's version.
pub const VERSION_KEY: &str = "tepui_copy";
/// Increase this if a previous release would misread a new file. Files of all previous versions
/// must still open.
pub const VERSION: u64 = 2;
const EXPORT_KEY: &str = "export";

/// Why a document contains no export. The message is meant to follow the file's name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FileError {
    /// The document has no version key, so it is not a cluster snapshot.
    #[error("is not a cluster snapshot: create one with `tepui rehearse --save FILE`")]
    NoCopy,
    /// The document has format version 1, which release 0.2.0 wrote.
    #[error("is a snapshot from 0.2.0: save a new one with `tepui rehearse --save FILE`")]
    Described,
    /// A newer release of Tepui wrote the document, in this version of the format.
    #[error("is a snapshot of version {0}, and this tepui reads up to {VERSION}: upgrade it")]
    Later(u64),
    /// The document was changed after it was written.
    #[error("is damaged ({0}): save it again")]
    Damaged(String),
}

/// Converts an export to its JSON document.
#[must_use]
pub fn write(export: &Export) -> Value {
    json!({ VERSION_KEY: VERSION, EXPORT_KEY: STANDARD.encode(wire::encode(export)) })
}

/// Reads the result of [`write()`].
///
/// # Errors
/// If the document is not a valid export of the current version.
pub fn read(document: &Value) -> Result<Export, FileError> {
    match document[VERSION_KEY].as_u64() {
        None | Some(0) => return Err(FileError::NoCopy),
        Some(1) => return Err(FileError::Described),
        Some(VERSION) => {}
        Some(later) => return Err(FileError::Later(later)),
    }
    let damaged = |why: &dyn ToString| FileError::Damaged(why.to_string());
    let text = document[EXPORT_KEY].as_str().unwrap_or_default();
    let bytes = STANDARD.decode(text).map_err(|why| damaged(&why))?;
    let export: Export = wire::decode(&bytes).map_err(|why| damaged(&why))?;
    for (id, agent) in &export.agents {
        agent.total().map_err(|why| damaged(&why))?;
        if agent.info.id.as_ref() != Some(id) {
            return Err(damaged(&"an agent has two ids"));
        }
    }
    for framework in &export.frameworks {
        let mut tasks = framework.tasks.iter();
        if framework.info.id.is_none()
            || tasks.any(|one| !export.agents.contains_key(&one.agent_id))
        {
            return Err(damaged(&"a framework or an agent is missing"));
        }
    }
    Ok(export)
}
