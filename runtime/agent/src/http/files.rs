//! `/files/{browse,read,download,debug}` of an agent.

use super::AgentHttp;
use super::paths::{self, Entry, PathError, mode_text};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::Response;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use tepui_base::http::file_query::{self, Portion};
use tepui_base::http::refusal::IntoAnswer;
use tepui_base::http::reply::{Parameters, json};
use tepui_base::http::{download, ending};

/// The virtual path under which Mesos' tools read the agent's log.
const LOG: &str = "/slave/log";

fn refusal(error: &PathError) -> Response {
    super::operator::path_refusal(error).into_answer()
}

/// `/files/browse`: lists a folder.
pub async fn browse(State(agent): State<AgentHttp>, asked: Parameters) -> Response {
    let path = match file_query::path(&asked) {
        Ok(path) => path.to_owned(),
        Err(refused) => return refused.into_answer(),
    };
    match agent.list(path).await {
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
pub async fn read(State(agent): State<AgentHttp>, asked: Parameters) -> Response {
    let asked_for = file_query::path(&asked).and_then(|path| Ok((path, Portion::asked(&asked)?)));
    let (path, portion) = match asked_for {
        Ok((path, portion)) => (path.to_owned(), portion),
        Err(refused) => return refused.into_answer(),
    };
    match agent.portion(path, portion).await {
        Err(error) => refusal(&error),
        Ok((bytes, size)) => json(&portion.shown(&bytes, size), asked.jsonp()),
    }
}

/// `/files/download`: the file's bytes. With `Range: bytes=N-` or `offset=N`, only the bytes from N
/// on.
pub async fn download(
    State(agent): State<AgentHttp>,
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
    let opening = tokio::task::spawn_blocking(move || {
        let file = agent.open(&path)?;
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
pub async fn debug(State(agent): State<AgentHttp>, asked: Parameters) -> Response {
    match tokio::task::spawn_blocking(move || agent.readable()).await {
        Err(_) => ending(),
        Ok(names) => json(&names, asked.jsonp()),
    }
}

impl AgentHttp {
    /// The virtual paths that can be read, each with the real one. Looks for them on the disk.
    fn readable(&self) -> BTreeMap<String, String> {
        let mut names = BTreeMap::new();
        let history = self.history.lock().clone();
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
        if let Some(log) = &self.log_file {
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

    /// Opens a file of a sandbox, or the log.
    fn open(&self, path: &str) -> Result<File, PathError> {
        match &self.log_file {
            Some(log) if path.trim_end_matches('/') == LOG => Ok(File::open(log)?),
            _ => paths::open_file(&self.work_dir, &self.agent_id(), path),
        }
    }

    /// Lists a folder.
    pub(super) async fn list(&self, path: String) -> Result<Vec<Entry>, PathError> {
        let (work_dir, agent_id) = (self.work_dir.clone(), self.agent_id());
        let listing = tokio::task::spawn_blocking(move || paths::list(&work_dir, &agent_id, &path));
        let listed = listing.await;
        listed.unwrap_or_else(|panic| Err(PathError::Failed(std::io::Error::other(panic))))
    }

    /// A portion of a file, and the file's size.
    pub(super) async fn portion(
        &self,
        path: String,
        portion: Portion,
    ) -> Result<(Vec<u8>, u64), PathError> {
        let agent = self.clone();
        let reading = tokio::task::spawn_blocking(move || {
            let file = agent.open(&path)?;
            Ok(portion.read(file)?)
        });
        let read = reading.await;
        read.unwrap_or_else(|panic| Err(PathError::Failed(std::io::Error::other(panic))))
    }
}
