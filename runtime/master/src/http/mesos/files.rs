//! Handles a master's endpoints `/files/{browse,read,download,debug}`, which expose only the
//! master's log file.

use crate::http::master::MasterHttp;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use tepui_process::http::file_query::{self, Portion};
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tepui_process::http::{download, ending};

/// The virtual path under which Mesos' tools read the log.
pub const LOG: &str = "/master/log";

/// Reads the log file on a separate thread, if `path` is the log's virtual path.
async fn with_log<T: Send + 'static>(
    master: &MasterHttp,
    path: &str,
    read: impl FnOnce(File) -> io::Result<T> + Send + 'static,
) -> Result<T, Response> {
    let log = match &master.about.log_file {
        Some(log) if path.trim_end_matches('/') == LOG => log.clone(),
        _ => return Err(text(StatusCode::NOT_FOUND, "")),
    };
    let read = tepui_spawn::spawn_blocking(move || read(File::open(log)?)).await;
    read.map_err(|_| ending())?.map_err(|error| failed(&error))
}

/// Reads a portion of the master's log file. Returns its bytes, and the size of the whole file.
///
/// # Errors
/// The response to send if the path does not exist or cannot be read.
pub async fn portion(
    master: &MasterHttp,
    path: &str,
    portion: Portion,
) -> Result<(Vec<u8>, u64), Response> {
    with_log(master, path, move |file| portion.read(file)).await
}

/// `/files/browse`: returns 404 for every path, because a master has no directories to list.
pub async fn browse(asked: Parameters) -> Response {
    match file_query::path(&asked) {
        Ok(_) => text(StatusCode::NOT_FOUND, ""),
        Err(refused) => refused.into_answer(),
    }
}

/// `/files/read`: a portion of the log as text, or only its size if the query has no `offset`.
pub async fn read(State(master): State<MasterHttp>, asked: Parameters) -> Answered {
    let path = file_query::path(&asked).map_err(IntoAnswer::into_answer)?;
    let wanted = Portion::asked(&asked).map_err(IntoAnswer::into_answer)?;
    let (bytes, size) = portion(&master, path, wanted).await?;
    Ok(json(&wanted.shown(&bytes, size), asked.jsonp()))
}

/// `/files/download`: the whole log.
pub async fn download(State(master): State<MasterHttp>, asked: Parameters) -> Answered {
    let path = file_query::path(&asked).map_err(IntoAnswer::into_answer)?;
    with_log(&master, path, |file| download::answer(file, 0, "log")).await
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
