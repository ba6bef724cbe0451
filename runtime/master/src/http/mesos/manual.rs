//! Serves the manual's site, which the packages install beside the binary.

use super::webui::{serve, within};
use axum::extract::Path;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{Redirect, Response};
use std::path::PathBuf;
use tepui_process::http::reply::{not_found, text};

/// The site shares its origin with the web UI, so it may load only its own files.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
    img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The directory of the site: the one in `TEPUI_MANUAL_DIR`, the package's, or `target/manual` for
/// a binary in a checkout.
fn directory() -> Option<PathBuf> {
    if let Some(directory) = std::env::var_os("TEPUI_MANUAL_DIR") {
        return Some(directory.into());
    }
    let binary = std::env::current_exe().ok()?;
    let prefix = binary.parent()?.parent()?;
    let mut places = ["share/tepui/manual", "manual"]
        .map(|path| prefix.join(path))
        .into_iter();
    places.find(|place| place.join("toc.html").exists())
}

/// Handles `/manual/`, which the server routes without its last slash.
pub async fn index() -> Redirect {
    Redirect::temporary("/manual/index.html")
}

/// Handles the paths below `/manual/`.
pub async fn page(Path(path): Path<String>) -> Response {
    let Some(directory) = directory() else {
        let source = path
            .replace("index.html", "README.md")
            .replace(".html", ".md");
        let advice = format!(
            "The manual is not installed on this master. The packages contain it.\n\
             In a checkout, read runtime/docs/{source}, or build the site with \
             runtime/docs/site/build.py and reload this page.\n"
        );
        return text(StatusCode::NOT_FOUND, advice);
    };
    let Some(file) = within(&directory, &path) else {
        return not_found();
    };
    let mut response = serve(file).await;
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(POLICY),
    );
    response
}
