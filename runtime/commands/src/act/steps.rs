//! Helpers for commands that confirm a change, apply it, and then wait for its result.

pub use tepui_api::schedulers::absolute;

use super::{Consent, agree, description, would};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::{json_line, plain};
use serde_json::json;
use std::ops::ControlFlow;
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::time::{Moment, SECOND};

/// The pause between two requests while a command polls the scheduler.
const PAUSE: Duration = Duration::from_millis(250);

/// The delay before the reason for a wait is printed, and the minimum time between two reasons.
const QUIET: u64 = 5 * SECOND;

/// Builds a failure from `text`, which is escaped because it may come from a server.
pub fn failed(text: impl AsRef<str>) -> Failure {
    Failure::new(code::FAILED, plain(text.as_ref()))
}

/// Polls `look` until it returns `Break`. `Continue` carries the reason for the wait. Errors are
/// treated as reasons too, because an election can cause them.
pub fn until<T>(
    session: &mut Session<'_, '_>,
    end: Moment,
    mut look: impl FnMut(&mut Session<'_, '_>) -> Result<ControlFlow<T, String>, Failure>,
) -> Result<T, Failure> {
    let mut shown = String::new();
    let mut shown_at = session.now();
    loop {
        let why = match look(session) {
            Ok(ControlFlow::Break(result)) => return Ok(result),
            Ok(ControlFlow::Continue(why)) => session.shown(&why),
            Err(failure) if failure.code == code::REFUSED => return Err(failure),
            Err(failure) => failure.message,
        };
        if session.now() >= end {
            let text = format!("--timeout expired: {}", why.trim_end_matches('.'));
            return Err(Failure::new(code::TIMEOUT, text));
        }
        if why != shown && session.now().since(shown_at) >= QUIET {
            session.hint(format_args!("  {why}"));
            (shown, shown_at) = (why, session.now());
        }
        session.around.world.sleep(PAUSE);
    }
}

/// Returns the current time plus `time`.
pub fn after(session: &Session<'_, '_>, time: Duration) -> Moment {
    let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Moment(session.now().0.saturating_add(millis))
}

/// Appends advice to a failure's message.
pub fn advised(failure: &Failure, advice: &str) -> Failure {
    let message = format!("{}. {advice}", failure.message.trim_end_matches('.'));
    Failure::new(failure.code, message)
}

/// Prints the preview in a dry run, or else prompts for confirmation. Returns whether to apply the
/// change.
pub fn consents(
    session: &mut Session<'_, '_>,
    preview: &Preview,
    consent: Consent,
) -> Result<bool, Failure> {
    if !consent.dry_run {
        return agree(session, preview, consent).map(|()| true);
    }
    let text = if consent.json {
        json_line(&json!(preview).to_string()).into_owned()
    } else {
        description(session, preview, &would(&preview.title))
    };
    session.say(format_args!("{text}"))?;
    super::verdict(preview, consent).map(|()| false)
}

/// Writes the outcome of a change.
pub fn done(session: &mut Session<'_, '_>, consent: Consent, text: &str) -> Result<(), Failure> {
    let json = json!({ "done": text }).to_string();
    let text = match consent.json {
        true => json_line(&json),
        false => plain(text),
    };
    session.say(format_args!("{text}"))
}
