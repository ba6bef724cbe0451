//! `tepui drain`, until the master's drain has begun.

use super::{Confirmed, seconds};
use crate::act::operations::follow::new_id;
use crate::act::steps::{consents, done};
use crate::act::{Consent, approve, send};
use crate::failure::Failure;
use crate::session::Session;
use std::time::Duration;
use tepui_api::act::{Act, Preview};
use tepui_core::procedure::{Kind, Phase};

/// The maximum number of agents that the result names.
const NAMED: usize = 5;

/// What the user has asked for.
#[derive(Debug)]
pub struct DrainRequest {
    pub agents: Vec<String>,
    pub grace: Option<Duration>,
    pub mark_gone: bool,
    pub start_first: bool,
    pub timeout: Option<Duration>,
    pub consent: Consent,
}

impl DrainRequest {
    /// Prints the preview in a dry run, or else asks. Returns whether to drain.
    fn confirm(&self, session: &mut Session<'_, '_>, preview: &Preview) -> Result<bool, Failure> {
        if self.start_first {
            return consents(session, preview, self.consent);
        }
        let is_confirmed = approve(session, preview, self.consent)?;
        if is_confirmed && let Some(names) = &preview.routed_apps {
            session.hint(format_args!(
                "Taking {} off the agents first. If you interrupt this, they stay deactivated.",
                session.shown(names)
            ));
        }
        Ok(is_confirmed)
    }

    fn result(&self) -> String {
        let named = self.agents.iter().take(NAMED);
        let text = Vec::from_iter(named.map(|id| format!("Drains agent {id}."))).join(" ");
        match self.agents.len().saturating_sub(NAMED) {
            0 => text,
            more => format!("{text} and {more} more"),
        }
    }

    /// Returns once the master stops the remaining tasks, with the part of the timeout that is used
    /// up. Returns `None` after a dry run.
    pub fn run(&self, session: &mut Session<'_, '_>) -> Result<Option<Duration>, Failure> {
        let id = new_id(Kind::Drain);
        let act = Act::StartDrain {
            agents: self.agents.clone(),
            grace: self.grace.map(seconds),
            mark_gone: self.mark_gone,
            start_first: self.start_first,
            timeout: self.timeout.map(seconds),
            id: Some(id.to_string()),
        };
        let preview: Preview = send(session, &act, "", true)?;
        if !self.confirm(session, &preview)? {
            return Ok(None);
        }
        let start = session.now();
        let confirmed = Confirmed {
            act: &act,
            id: &id,
            expect: if self.start_first {
                ""
            } else {
                &preview.expect
            },
            timeout: self.timeout,
        };
        if let (_, Some(mut follower)) = confirmed.start(session)? {
            let row = follower.wait(session, &|row| row.is_in(Phase::Draining))?;
            // The master's drain continues even if the operation's deadline has passed.
            if !row.is_in(Phase::Draining) {
                follower.judged(session, row)?;
            }
        }
        done(session, self.consent, &self.result())?;
        let mut used = Duration::ZERO;
        // The moves of --start-first have a timeout of their own.
        if !self.start_first {
            used = Duration::from_millis(session.now().since(start));
        }
        Ok(Some(used))
    }
}
