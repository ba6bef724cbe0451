//! Reads the state of a live cluster from one of its masters.

use super::given::Given;
use super::state::Pages;
use crate::PlanError;

/// Requests a page from a master. The arguments are the addresses of the masters and the path of
/// the page. The result is the body of the response.
pub type Ask<'a> = &'a dyn Fn(&str, &str) -> Result<Vec<u8>, String>;

/// The pages to request. `/roles` has weights and quota.
const PAGES: [&str; 3] = ["/state", "/slaves", "/roles"];

/// Reads the state of a cluster from one of its masters.
///
/// # Errors
/// If no master answers, or a response is invalid.
pub fn read_master(masters: &str, ask: Ask<'_>) -> Result<Given, PlanError> {
    let mut bodies = Vec::new();
    for page in PAGES {
        let body = ask(masters, page).map_err(PlanError::Mismatch)?;
        bodies.push((format!("{masters}{page}"), body));
    }
    let mut pages = Pages::default();
    for (name, body) in &bodies {
        pages.add(name, body)?;
    }
    pages.given()
}
