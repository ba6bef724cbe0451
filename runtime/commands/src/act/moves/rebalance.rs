//! `tepui rebalance`: has the cluster carry out the planner's moves.

use super::{Confirmed, seconds};
use crate::act::operations::follow::new_id;
use crate::act::steps::{consents, done};
use crate::act::{Consent, send};
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::span;
use crate::session::Session;
use clap::Args;
use std::time::Duration;
use tepui_api::act::{Act, Preview};
use tepui_core::procedure::Kind;

/// The timeout for the preview and the start. The leader's search for moves can take a minute in a
/// large cluster, and may wait for another one.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(180);

/// Flags of `tepui rebalance`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// Only free capacity for the waiting instances of this app.
    #[arg(long = "for", value_name = "APP")]
    waiting: Option<String>,
    /// How many tasks to move at a time.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=100))]
    #[arg(visible_alias = "parallel")]
    at_once: u16,
    /// Exit with code 124 if a replacement is not ready within this time. The original task keeps
    /// running.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "10m")]
    timeout: Duration,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let consent = flags.consent;
    let id = new_id(Kind::Rebalance);
    let act = Act::Rebalance {
        app: flags.waiting.clone(),
        at_once: Some(flags.at_once),
        timeout: Some(seconds(flags.timeout)),
        id: Some(id.to_string()),
    };
    let usual = std::mem::replace(&mut session.timeout, SEARCH_TIMEOUT);
    let preview: Preview = send(session, &act, "", true)?;
    if preview.ends == 0 {
        return done(session, consent, &preview.title);
    }
    if !consents(session, &preview, consent)? {
        return Ok(());
    }
    let confirmed = Confirmed {
        act: &act,
        id: &id,
        // The leader plans again. A script has not seen the first plan, and accepts any.
        expect: if consent.yes { "" } else { &preview.expect },
        timeout: None,
    };
    let (started, follower) = confirmed.start(session)?;
    session.timeout = usual;
    let result = match follower {
        Some(mut follower) => follower.finish(session)?,
        None => started.done,
    };
    done(session, consent, &started.success.unwrap_or(result))
}
