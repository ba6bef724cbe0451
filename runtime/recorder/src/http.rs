//! The routes from which recordings are downloaded after an incident. Like all routes below
//! `/debug`, they are for administrators only.

use crate::directory::{Listed, list};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use tepui_process::http::Routes;
use tepui_process::http::reply;

/// Lists the segments. `ROUTE/NUMBER/OFFSET` returns a piece of segment `NUMBER`, starting at byte
/// `OFFSET`.
pub const ROUTE: &str = "/debug/recording";

const PIECE_BYTES: u64 = 2 << 20;

/// Reads a piece of limited size from a segment, starting at `offset`.
///
/// # Errors
/// If the file cannot be read.
pub fn piece(directory: &std::path::Path, number: u64, offset: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(Listed::path(directory, number))?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(PIECE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Serves the segments in `directory`.
pub fn router(directory: PathBuf) -> Routes {
    let all = async |State(directory): State<PathBuf>| {
        answer(Box::new(move || Ok(reply::json(&list(&directory)?, None)))).await
    };
    let one = async |State(directory): State<PathBuf>, Path((number, offset))| {
        let read = move || Ok(piece(&directory, number, offset)?.into_response());
        answer(Box::new(read)).await
    };
    Routes::new()
        .route(ROUTE, get(all))
        .route("/debug/recording/{number}/{offset}", get(one))
        .with_state(directory)
}

async fn answer(read: Box<dyn FnOnce() -> io::Result<Response> + Send>) -> Response {
    let read = tepui_spawn::spawn_blocking(read).await;
    match read.unwrap_or_else(|error| Err(error.into())) {
        Ok(answer) => answer,
        Err(error) if error.kind() == io::ErrorKind::NotFound => reply::not_found(),
        Err(error) => reply::text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}
