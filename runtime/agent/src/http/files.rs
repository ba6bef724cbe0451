//! `/files/{browse,read,download,debug}` of an agent.

use super::needs::{CallNeed, FILES};
use super::paths::{Entry, Located, PathError, mode_text};
use super::{AgentHttp, output};
use crate::container::output::{Kept, Piece};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::Response;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use tepui_core::access::{Action, Object};
use tepui_process::access::Caller;
use tepui_process::http::file_query::{self, Portion};
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Parameters, json};
use tepui_process::http::{download, ending};

/// The virtual path under which Mesos' tools read the agent's log.
const LOG: &str = "/slave/log";

/// A portion of a file that was read.
pub(super) struct Excerpt {
    pub(super) piece: Piece,
    pub(super) size: u64,
    /// How many bytes, starting at the requested offset, have been deleted by rotation.
    missed: u64,
    /// When each line was written, if [`Reading::Timed`] was requested for `stdout` or `stderr`.
    times: Vec<Option<u64>>,
}

/// How a client reads `stdout` and `stderr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    /// Deleted output is replaced by a notice.
    Padded,
    /// Deleted output is skipped.
    Exact,
    /// Like `Exact`, and with the time of each line.
    Timed,
}

enum Opened {
    /// An output file (`stdout` or `stderr`), together with its older, rotated files.
    Output(Kept),
    File(File),
}

/// Whether the client has set `exact`, which means that it handles gaps in rotated output itself.
/// Otherwise deleted output is replaced by a notice.
fn is_exact(asked: &Parameters) -> bool {
    asked.get("exact") == Some("true")
}

fn refusal(error: &PathError) -> Response {
    super::operator::path_refusal(error).into_answer()
}

/// `/files/browse`: lists a directory.
pub async fn browse(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Response {
    let path = match file_query::path(&asked) {
        Ok(path) => path.to_owned(),
        Err(refused) => return refused.into_answer(),
    };
    match agent.list(&caller, path).await {
        Err(error) => refusal(&error),
        Ok(entries) => {
            let entries: Vec<Value> = entries.iter().map(shown).collect();
            json(&entries, asked.jsonp())
        }
    }
}

fn shown(entry: &Entry) -> Value {
    value!({
        "gid": entry.group,
        "mode": mode_text(entry.mode),
        "mtime": entry.modified as f64,
        "nlink": entry.links,
        "path": entry.path,
        "size": entry.size,
        "uid": entry.user,
    })
}

/// `/files/read`: a portion of a file as text, or only the file's size if the query has no
/// `offset`.
pub async fn read(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Response {
    let asked_for = file_query::path(&asked).and_then(|path| Ok((path, Portion::asked(&asked)?)));
    let (path, portion) = match asked_for {
        Ok((path, portion)) => (path.to_owned(), portion),
        Err(refused) => return refused.into_answer(),
    };
    let reading = if asked.get("times") == Some("true") {
        Reading::Timed
    } else if is_exact(&asked) {
        Reading::Exact
    } else {
        Reading::Padded
    };
    let read = match agent.excerpt(&caller, path, portion, reading).await {
        Ok(read) => read,
        Err(error) => return refusal(&error),
    };
    let offset = portion.offset.and(Some(read.piece.offset));
    let mut shown = Portion { offset, ..portion }.shown(&read.piece.bytes, read.size);
    if read.missed > 0 {
        shown["missed"] = read.missed.into();
        shown["size"] = read.size.into();
    }
    if !read.times.is_empty() {
        shown["times"] = read.times.into();
    }
    json(&shown, asked.jsonp())
}

/// `/files/download`: the file's bytes. With `Range: bytes=N-` or `offset=N`, only the bytes from N
/// on.
pub async fn download(
    State(agent): State<AgentHttp>,
    caller: Caller,
    headers: HeaderMap,
    asked: Parameters,
) -> Response {
    let path = match file_query::path(&asked) {
        Ok(path) => path.to_owned(),
        Err(refused) => return refused.into_answer(),
    };
    let from = headers
        .get(header::RANGE)
        .and_then(|value| value.to_str().ok())
        .and_then(|text| text.strip_prefix("bytes=")?.strip_suffix('-')?.parse().ok());
    let offset = asked.get("offset").and_then(|text| text.parse().ok());
    let name = path.rsplit('/').next().unwrap_or_default().to_owned();
    let is_exact = is_exact(&asked);
    let opening = tepui_spawn::spawn_blocking(move || {
        let file = match agent.open(&caller, &path)? {
            Opened::File(file) => file,
            Opened::Output(kept) => {
                let size = kept.size();
                return Ok(match (from, offset) {
                    (Some(from), _) => {
                        let all = output::download_from(kept, from, false, &name);
                        download::as_range(all, from, size)
                    }
                    (None, Some(from)) => output::download_from(kept, from, is_exact, &name),
                    (None, None) => output::download_all(kept, &name),
                });
            }
        };
        let answer = match from {
            Some(from) => download::partial(file, from, &name),
            None => download::answer(file, offset.unwrap_or(0), &name),
        };
        Ok(answer?)
    });
    match opening.await {
        Err(_) => ending(),
        Ok(Err(error)) => refusal(&error),
        Ok(Ok(answer)) => answer,
    }
}

/// `/files/debug`: maps the virtual paths that can be read to the real ones.
pub async fn debug(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Response {
    if let Err(refusal) = CallNeed::Endpoint(FILES).check(&caller) {
        return refusal.into_answer();
    }
    match tepui_spawn::spawn_blocking(move || agent.readable(&caller)).await {
        Err(_) => ending(),
        Ok(names) => json(&names, asked.jsonp()),
    }
}

impl AgentHttp {
    /// Returns the virtual paths that `caller` may read, each with the real path to which it maps.
    /// This accesses the disk to find them.
    fn readable(&self, caller: &Caller) -> BTreeMap<String, String> {
        let mut names = BTreeMap::new();
        let history = self.visible(caller.rights(), &[Action::AccessSandboxes]);
        let agent_id = history.agent_id.as_ref().map_or("", |id| id.as_str());
        for (framework_id, framework) in history.frameworks.iter().chain(history.completed()) {
            let over = framework.completed_executors.iter();
            for executor in over.chain(framework.executors.values()) {
                let runs = format!(
                    "/frameworks/{framework_id}/executors/{}/runs",
                    executor.info.executor_id
                );
                let root = self.work_dir.root().display();
                let absolute = format!("{root}/slaves/{agent_id}{runs}");
                let sandbox = format!("{absolute}/{}", executor.container_id);
                if !Path::new(&sandbox).is_dir() {
                    continue;
                }
                names.insert(format!("{runs}/latest"), sandbox.clone());
                names.insert(format!("{absolute}/latest"), sandbox.clone());
                names.insert(sandbox.clone(), sandbox);
            }
        }
        if let Some(log) = &self.log_file
            && caller.may(Action::AccessMesosLogs, &Object::CLUSTER)
        {
            names.insert(LOG.to_owned(), log.display().to_string());
        }
        names
    }

    fn agent_id(&self) -> String {
        let history = self.history.lock();
        let agent_id = history.agent_id.as_ref();
        agent_id
            .map(|id| id.as_str().to_owned())
            .unwrap_or_default()
    }

    /// Resolves a path in a sandbox, if the caller has permission to access that sandbox.
    fn locate(&self, caller: &Caller, path: &str) -> Result<Located, PathError> {
        let located = Located::new(&self.work_dir, &self.agent_id(), path)?;
        if caller.sees_all() {
            return Ok(located);
        }
        located.confine(|sandbox| {
            let owners = self.executors.owners_of_sandbox(sandbox);
            let decided = owners.iter().try_for_each(|owner| {
                caller.decide(Action::AccessSandboxes, &owner.work().object())
            });
            decided.map_err(|error| PathError::Forbidden(error.to_string()))
        })
    }

    /// Opens a file of a sandbox, or the log.
    fn open(&self, caller: &Caller, path: &str) -> Result<Opened, PathError> {
        if path.trim_end_matches('/') == LOG {
            let decided = caller.decide(Action::AccessMesosLogs, &Object::CLUSTER);
            decided.map_err(|error| PathError::Forbidden(error.to_string()))?;
            let log = self.log_file.as_ref().ok_or(PathError::NotFound)?;
            return Ok(Opened::File(File::open(log)?));
        }
        let located = self.locate(caller, path)?;
        match located.open_output() {
            Some(kept) => Ok(Opened::Output(kept)),
            None => located.open_file().map(Opened::File),
        }
    }

    /// Lists a directory.
    pub(super) async fn list(
        &self,
        caller: &Caller,
        path: String,
    ) -> Result<Vec<Entry>, PathError> {
        let agent = self.clone();
        let caller = caller.clone();
        let listing = tepui_spawn::spawn_blocking(move || agent.locate(&caller, &path)?.list());
        let listed = listing.await;
        listed.unwrap_or_else(|panic| Err(PathError::Failed(std::io::Error::other(panic))))
    }

    /// A portion of a file. [`output::read`] explains `is_exact`.
    pub(super) async fn portion(
        &self,
        caller: &Caller,
        path: String,
        portion: Portion,
        is_exact: bool,
    ) -> Result<Excerpt, PathError> {
        let reading = if is_exact {
            Reading::Exact
        } else {
            Reading::Padded
        };
        self.excerpt(caller, path, portion, reading).await
    }

    async fn excerpt(
        &self,
        caller: &Caller,
        path: String,
        portion: Portion,
        how: Reading,
    ) -> Result<Excerpt, PathError> {
        let agent = self.clone();
        let caller = caller.clone();
        let reading = tepui_spawn::spawn_blocking(move || {
            // The default offset is past the end of any file, so nothing is read.
            let offset = portion.offset.unwrap_or(u64::MAX);
            let mut times = Vec::new();
            let ((piece, missed), size) = match agent.open(&caller, &path)? {
                Opened::Output(mut kept) => {
                    let is_exact = how != Reading::Padded;
                    let read = output::read(&mut kept, offset, portion.length, is_exact)?;
                    if how == Reading::Timed {
                        times = kept.times(&read.0);
                    }
                    (read, kept.size())
                }
                Opened::File(file) => {
                    let (bytes, size) = portion.read(file)?;
                    ((Piece { offset, bytes }, 0), size)
                }
            };
            Ok(Excerpt {
                piece,
                size,
                missed,
                times,
            })
        });
        let read = reading.await;
        read.unwrap_or_else(|panic| Err(PathError::Failed(std::io::Error::other(panic))))
    }
}
