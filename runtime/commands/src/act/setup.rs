//! Previews and applies the changes of the network, load balancers, ACME and the place for backups.

use super::schedulers::flow;
use super::steps::{consents, done};
use super::{Consent, description, would};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::change::{Change, Done, Planned};
use tepui_api::error::ErrorCode;
use tepui_api::routes::change::ChangeOptions;

/// The masters wait more than a minute for a CA or a storage server.
pub const TIMEOUT: Duration = Duration::from_secs(75);

pub fn plan(session: &mut Session<'_, '_>, change: &Change) -> Result<Planned, Failure> {
    flow::send(session, change, &Scheduler::default(), flow::dry_run(false))
}

/// Prints the preview in a dry run, or else prompts for confirmation. For a change that interrupts
/// nothing, only a protected context prompts. Returns the preview if the change is to be applied.
pub fn confirm(
    session: &mut Session<'_, '_>,
    change: &Change,
    consent: Consent,
) -> Result<Option<Preview>, Failure> {
    let planned = plan(session, change)?;
    let is_silent = planned.only_adds && !consent.dry_run && !session.target.is_protected;
    let agrees = is_silent || consents(session, &planned.preview, consent)?;
    Ok(agrees.then_some(planned.preview))
}

/// Applies a change. `expect` is that of the confirmed preview, or empty.
pub fn apply(
    session: &mut Session<'_, '_>,
    change: &Change,
    expect: &str,
) -> Result<Done, Failure> {
    let options = ChangeOptions {
        expect: expect.to_owned(),
        ..ChangeOptions::default()
    };
    let usual = std::mem::replace(&mut session.timeout, TIMEOUT);
    let applied = flow::apply(session, change, &Scheduler::default(), options);
    session.timeout = usual;
    match applied {
        Err(failure) if failure.cause == Some(ErrorCode::PreviewOutdated) => {
            let preview = plan(session, change)?.preview;
            let text = format!(
                "nothing was changed, because the preview was out of date. To confirm this one, \
                 repeat the command:\n{}",
                description(session, &preview, &would(&preview.title))
            );
            Err(Failure::new(code::FAILED, text))
        }
        applied => applied,
    }
}

/// Applies a change after the user confirms it, and prints the result.
pub fn make(
    session: &mut Session<'_, '_>,
    change: &Change,
    consent: Consent,
) -> Result<(), Failure> {
    let Some(preview) = confirm(session, change, consent)? else {
        return Ok(());
    };
    let applied = apply(session, change, &preview.expect)?;
    done(session, consent, &applied.done)
}
