//! The master's web UI under `/ui`. It renders the views of `tepui-api` as HTML, and does no IO.
//!
//! A server calls [`answer`] as it would call [`tepui_api::answer`].
//!
//! | module | contents |
//! |---|---|
//! | [`routes`] | every page |
//! | `pages`, `templates/` | the handlers and templates of the pages |
//! | `graphs` | an app's usage |
//! | `assets/` | scripts and styles, embedded in the binary |
//! | [`login`] | the login form |

pub mod assets;
mod graphs;
mod html;
pub mod login;
mod pages;
pub mod routes;

use tepui_api::model::Cluster;
use tepui_api::routes::{PREFIX, ROUTES};
use tepui_api::{Answer, Refusal, Request, serve};

/// Handles a request for a path under `/ui` or `/tepui/v1`. Does no IO.
#[must_use]
pub fn answer(cluster: &Cluster, request: &Request<'_>) -> Answer {
    if let Some(asset) = request.path.strip_prefix(assets::DIRECTORY) {
        Answer::Done(assets::answer(asset))
    } else if request.path.starts_with(PREFIX) || request.accept_json {
        // Releases serve the web UI's forms under both prefixes.
        serve(cluster, request, &[ROUTES, routes::PAGES], Refusal::as_json)
    } else {
        serve(cluster, request, &[routes::PAGES, ROUTES], pages::refused)
    }
}
