//! Reads the newest output of several tasks at once, for an app's log.

use super::files;
use super::mirror::Mirror;
use std::time::Duration;
use tepui_api::log::{Output, OutputQuery};
use tepui_api::{FileError, Part, Text};
use tepui_process::access::Caller;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long the read of one stream may take. An unresponsive agent delays the other tasks' lines by
/// this much.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of parts of one stream. It is reached only if an agent returns short parts.
const PARTS_MAX: usize = 32;

/// Runs the queries concurrently. The results are in the same order.
pub async fn read(mirror: &Mirror, caller: &Caller, queries: Vec<OutputQuery>) -> Vec<Output> {
    let mut reads = JoinSet::new();
    for (index, query) in queries.into_iter().enumerate() {
        let mirror = mirror.clone();
        let caller = caller.clone();
        reads.spawn_boxed(async move {
            let parts = timeout(TIMEOUT, newest(&mirror, &caller, &query)).await;
            let parts = match parts {
                Ok(parts) => parts.map_err(|why| why.to_string()),
                Err(_) => Err(String::from("its agent does not answer")),
            };
            (index, Output { query, parts })
        });
    }
    let mut outputs = reads.join_all().await;
    outputs.sort_by_key(|(index, _)| *index);
    outputs.into_iter().map(|(_, output)| output).collect()
}

async fn newest(
    mirror: &Mirror,
    caller: &Caller,
    query: &OutputQuery,
) -> Result<Vec<Text>, FileError> {
    let end = files::read(mirror, caller, &query.file, Part::End { length: 0 }).await?;
    let size = end.size;
    let mut offset = size.saturating_sub(query.bytes_max);
    // If the file is shorter than what the client has, then it was replaced.
    if let Some(after) = query.after
        && after <= size
    {
        offset = offset.max(after);
    }
    if offset == size {
        return Ok(vec![end]);
    }
    let mut parts = Vec::new();
    while offset < size && parts.len() < PARTS_MAX {
        let length = size - offset;
        let part = files::read(mirror, caller, &query.file, Part::From { offset, length }).await?;
        offset = part.offset.saturating_add(part.length);
        // The file ends within a character.
        let is_stuck = part.length == 0;
        parts.push(part);
        if is_stuck {
            break;
        }
    }
    Ok(parts)
}
