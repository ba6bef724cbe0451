//! Translates the errors of the CA, instant-acme and the scheduler instance for the client.

use crate::instance::Unavailable;
use instant_acme::Problem;
use std::fmt;
use tepui_acme::{Error, Refusal};
use tepui_core::scheduler::replicated::Failure;
use tepui_http::excerpt;

const PROBLEM_PREFIX: &str = "urn:ietf:params:acme:error:";

/// The link that unpauses an account at Let's Encrypt contains a signed token.
const LINK_BYTES_MAX: usize = 500;

/// Shortens a CA's explanation, but keeps the link that it ends with.
fn shortened_detail(detail: &str) -> String {
    let is_link = |word: &&str| {
        word.starts_with("https://")
            && word.len() <= LINK_BYTES_MAX
            && word.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let last_word = detail.split_whitespace().next_back();
    let Some(link) = last_word.filter(is_link) else {
        return excerpt(detail);
    };
    let before = &detail[..detail.trim_end().len() - link.len()];
    // The last space keeps punctuation out of the link.
    format!("{} {link} ", excerpt(before.trim_end()))
}

pub fn refusal(problem: &Problem) -> Refusal {
    // An order has one domain, so its subproblem is the more specific cause.
    let (kind, detail) = match problem.subproblems.first() {
        Some(part) => (&part.r#type, &part.detail),
        None => (&problem.r#type, &problem.detail),
    };
    let kind = kind.as_deref().unwrap_or_default();
    Refusal {
        status: problem.status,
        kind: excerpt(kind.trim_prefix(PROBLEM_PREFIX)),
        detail: shortened_detail(detail.as_deref().unwrap_or_default()),
        ..Refusal::default()
    }
}

pub fn protocol(why: impl fmt::Display) -> Error {
    Error::Protocol(excerpt(&why.to_string()))
}

pub fn of_library(error: instant_acme::Error) -> Error {
    match error {
        instant_acme::Error::Api(problem) => Error::Refused(refusal(&problem)),
        // The HTTP client's errors pass through the crate in this variant.
        instant_acme::Error::Other(other) => match other.downcast::<Error>() {
            Ok(own) => *own,
            Err(other) => protocol(other),
        },
        other => protocol(other),
    }
}

pub fn of_instance(why: Unavailable) -> Error {
    Error::Unavailable(match why {
        Unavailable::NotLeading => Failure::NotLeading { leader: None },
        Unavailable::Busy => Failure::Busy,
        Unavailable::Unconfirmed => Failure::UnknownOutcome,
        Unavailable::Full { bytes, limit } => Failure::Full { bytes, limit },
    })
}
