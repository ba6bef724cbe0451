//! Lists tokens.

use super::{Filtered, Servers};
use crate::answer::{Context, Stop};
use std::cmp::Reverse;
use tepui_security::api::{self, ListedToken, Purpose};

/// What a token is for, in a few words.
#[must_use]
pub fn purpose(token: &ListedToken) -> String {
    let name = token.principal.as_deref().unwrap_or_default();
    match token.purpose {
        Purpose::Agent => String::from("joining agents"),
        Purpose::Master => String::from("joining masters"),
        Purpose::Principal => name.to_owned(),
        Purpose::Login => format!("a login link of {name}"),
    }
}

pub fn list(context: &Context<'_>) -> Result<Filtered<ListedToken>, Stop> {
    let mut all: Vec<ListedToken> = Servers::new(context).get(api::TOKENS)?;
    all.sort_by_key(|token| Reverse(token.created));
    Ok(Filtered::new(context, all, |token| {
        format!("{} {} {}", token.id, purpose(token), token.note)
    }))
}
