//! The pages of secrets, principals, tokens and the audit log.
//!
//! They call the routes under `/security/` on behalf of the caller, as the commands do. So the same
//! code checks permissions, validates changes and writes the audit log.

pub mod audit;
pub mod principals;
pub mod secrets;
pub mod tokens;

use super::{Frame, html};
use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::error::Mismatch;
use tepui_api::routes::Method;
use tepui_api::{Context, Parameters, Refusal, Response, Stop};

/// The fields of a submitted form. They come only from the body, so that a link changes nothing.
fn submitted(context: &Context<'_>) -> Option<Parameters> {
    match context.request.method {
        Method::Post => Some(Parameters::parse(context.request.body)),
        Method::Get => None,
    }
}

/// Turns a rejected change into the text that its form shows.
fn problem(stop: Stop) -> Result<String, Stop> {
    if let Stop::Refused(refusal) = &stop
        && let Some(text) = refusal.form_problem()
    {
        return Ok(text.to_owned());
    }
    Err(stop)
}

fn form_page(problem: &str, page: &impl Template) -> Response {
    let status = if problem.is_empty() { 200 } else { 400 };
    html(status, page)
}

fn back_to(list: &str) -> Response {
    Response::redirect(h::link::to(&[list]).0)
}

/// The form that confirms a deletion. It posts to its own URL.
#[derive(Template)]
#[template(path = "access/delete.html")]
struct Deletion<'a> {
    frame: Frame<'a>,
    effects: Vec<String>,
    /// The name that the user must type, if the deletion can stop work.
    typed: Option<&'a str>,
    list: Safe<String>,
}

/// Whether the request is a submitted [`Deletion`].
fn is_confirmed(context: &Context<'_>, typed: Option<&str>) -> Result<bool, Refusal> {
    let Some(form) = submitted(context) else {
        return Ok(false);
    };
    if typed.is_some_and(|name| name != form.get("typed").trim()) {
        return Err(Refusal::Invalid(Mismatch::WrongName.text().to_owned()));
    }
    Ok(form.get("confirmed") == "yes")
}
