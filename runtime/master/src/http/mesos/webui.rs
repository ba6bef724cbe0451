//! Serves Mesos' own web UI from `--webui_dir`. Without that flag, `/` leads to Tepui's web UI.

use crate::http::master::MasterHttp;
use axum::extract::{Path, State};
use axum::http::header;
use axum::response::{IntoResponse, Redirect, Response};
use std::path::{Component, Path as FilePath, PathBuf};
use tepui_process::http::ending;
use tepui_process::http::reply::not_found;

/// The largest file that is served. The manual's search index has about half that size.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Handles `/`.
pub async fn index(State(master): State<MasterHttp>) -> Response {
    match &master.about.webui_dir {
        Some(directory) => serve(directory.join("index.html")).await,
        None => Redirect::temporary("/ui/").into_response(),
    }
}

/// Handles the paths below `/app/`.
pub async fn app(State(master): State<MasterHttp>, Path(path): Path<String>) -> Response {
    below(&master, "app", &path).await
}

/// Handles the paths below `/assets/`.
pub async fn assets(State(master): State<MasterHttp>, Path(path): Path<String>) -> Response {
    below(&master, "assets", &path).await
}

async fn below(master: &MasterHttp, directory: &str, path: &str) -> Response {
    let Some(root) = &master.about.webui_dir else {
        return not_found();
    };
    match within(&root.join(directory), path) {
        Some(file) => serve(file).await,
        None => not_found(),
    }
}

/// The path of a file in `directory`, or `None` if `path` leads out of it.
pub(super) fn within(directory: &FilePath, path: &str) -> Option<PathBuf> {
    let path = FilePath::new(path);
    let inside = path
        .components()
        .all(|part| matches!(part, Component::Normal(_)));
    inside.then(|| directory.join(path))
}

pub(super) async fn serve(file: PathBuf) -> Response {
    let kind = match file.extension().and_then(|name| name.to_str()) {
        Some("html") => "text/html",
        Some("js") => "text/javascript",
        Some("css") => "text/css",
        Some("json") => "application/json",
        Some("txt" | "csv") => "text/plain; charset=utf-8",
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        Some("ico") => "image/x-icon",
        Some("woff") => "font/woff",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    };
    let reading = tepui_spawn::spawn_blocking(move || {
        let metadata = std::fs::metadata(&file).ok()?;
        let small = metadata.is_file() && metadata.len() <= FILE_BYTES_MAX;
        small.then(|| std::fs::read(&file).ok())?
    });
    match reading.await {
        Err(_) => ending(),
        Ok(None) => not_found(),
        Ok(Some(bytes)) => ([(header::CONTENT_TYPE, kind)], bytes).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leads_out_of_the_directory() {
        let directory = FilePath::new("/webui/app");
        let inside = Some(PathBuf::from("/webui/app/controllers.js"));
        assert_eq!(within(directory, "controllers.js"), inside);
        for bad in ["../secret", "a/../../b", "/etc/passwd", ".."] {
            assert_eq!(within(directory, bad), None, "{bad}");
        }
    }
}
