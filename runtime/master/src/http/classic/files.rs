//! `/files/{browse,read,download,debug}` of a master, which shows its log file and nothing else.

use crate::http::master::MasterHttp;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use tepui_base::http::file_query::{self, Portion};
use tepui_base::http::refusal::IntoAnswer;
use tepui_base::http::reply::{Parameters, json, text};
use tepui_base::http::{download, ending};

/// The virtual path under which Mesos' tools read the log.
pub const LOG: &str = "/master/log";

/// The log file, if that is what `path` names.
fn resolve(master: &MasterHttp, path: &str) -> Option<PathBuf> {
    let log = master.about.log_file.clone();
    log.filter(|_| path.trim_end_matches('/') == LOG)
}

/// A portion of the log file, and its size.
///
/// # Errors
/// The answer to send if the path does not exist or cannot be read.
pub async fn portion(
    master: &MasterHttp,
    path: &str,
    portion: Portion,
) -> Result<(Vec<u8>, u64), Response> {
    let Some(file) = resolve(master, path) else {
        return Err(text(StatusCode::NOT_FOUND, ""));
    };
    let reading = tokio::task::spawn_blocking(move || portion.read(File::open(file)?));
    match reading.await {
        Err(_) => Err(ending()),
        Ok(Ok(read)) => Ok(read),
        Ok(Err(error)) => Err(failed(&error)),
    }
}

/// `/files/browse`: answers 404 for every path, because a master has no folders to list.
pub async fn browse(asked: Parameters) -> Response {
    match file_query::path(&asked) {
        Ok(_) => text(StatusCode::NOT_FOUND, ""),
        Err(refused) => refused.into_answer(),
    }
}

/// `/files/read`: a portion of the log as text, or only its size if the query has no `offset`.
pub async fn read(State(master): State<MasterHttp>, asked: Parameters) -> Response {
    let asked_for = file_query::path(&asked).and_then(|path| Ok((path, Portion::asked(&asked)?)));
    let (path, wanted) = match asked_for {
        Ok(asked_for) => asked_for,
        Err(refused) => return refused.into_answer(),
    };
    match portion(&master, path, wanted).await {
        Err(refused) => refused,
        Ok((bytes, size)) => json(&wanted.shown(&bytes, size), asked.jsonp()),
    }
}

/// `/files/download`: the whole log.
pub async fn download(State(master): State<MasterHttp>, asked: Parameters) -> Response {
    let path = match file_query::path(&asked) {
        Ok(path) => path,
        Err(refused) => return refused.into_answer(),
    };
    let Some(file) = resolve(&master, path) else {
        return text(StatusCode::NOT_FOUND, "");
    };
    let opening =
        tokio::task::spawn_blocking(move || download::answer(File::open(file)?, 0, "log"));
    match opening.await {
        Err(_) => ending(),
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) => failed(&error),
    }
}

fn failed(error: &io::Error) -> Response {
    match error.kind() {
        io::ErrorKind::NotFound => text(StatusCode::NOT_FOUND, ""),
        _ => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}.\n")),
    }
}

/// `/files/debug`: maps the virtual paths that can be read to the real ones.
pub async fn debug(State(master): State<MasterHttp>, asked: Parameters) -> Response {
    let log = master.about.log_file.iter();
    let names: BTreeMap<&str, String> = log.map(|at| (LOG, at.display().to_string())).collect();
    json(&names, asked.jsonp())
}
