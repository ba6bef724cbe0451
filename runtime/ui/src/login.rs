//! The login form for unauthenticated users. It reveals nothing about the cluster.

use crate::assets;
use crate::html as h;
use crate::pages::html;
use askama::Template;
use tepui_api::Response;

/// The path that the login form posts to.
pub const LOGIN: &str = "/ui/login";

/// The path that the logout button posts to.
pub const LOGOUT: &str = "/ui/logout";

const NEXT_BYTES_MAX: usize = 2_000;

#[derive(Template)]
#[template(path = "login.html")]
struct Form<'a> {
    assets: &'static str,
    next: &'a str,
    problem: Option<&'a str>,
    is_from_elsewhere: bool,
}

/// Renders the login form, with status 401 if there is a `problem`. `next` is the path to open
/// after login. `is_from_elsewhere` means that the user followed a link from another site, so the
/// browser withheld its cookie.
#[must_use]
pub fn form(next: &str, problem: Option<&str>, is_from_elsewhere: bool) -> Response {
    let form = Form {
        assets: assets::directory(),
        next: own_page(next),
        problem,
        is_from_elsewhere,
    };
    html(if problem.is_some() { 401 } else { 200 }, &form)
}

#[derive(Template)]
#[template(path = "sharing.html")]
struct Sharing<'a> {
    assets: &'static str,
    next: &'a str,
}

/// Renders the page that takes a new session to the other masters, and then opens `next`. On those
/// masters, the same page receives the session.
#[must_use]
pub fn sharing(next: &str) -> Response {
    let page = Sharing {
        assets: assets::directory(),
        next: own_page(next),
    };
    let mut response = html(200, &page);
    for (name, value) in &mut response.headers {
        // The script checks which masters it can reach. A policy cannot list IPv6 addresses.
        if *name == "content-security-policy" {
            *value = value
                .replace("connect-src 'self'", "connect-src https:")
                .into();
        }
    }
    response
}

/// Returns `next` if it is a page of this server, or else the home page.
#[must_use]
pub fn own_page(next: &str) -> &str {
    let is_plain = next.len() <= NEXT_BYTES_MAX && next.bytes().all(|byte| byte.is_ascii_graphic());
    let is_form = next.starts_with(LOGIN) || next.starts_with(LOGOUT);
    match next {
        "/" => next,
        _ if next.starts_with("/ui/") && is_plain && !is_form => next,
        _ => "/ui/",
    }
}
