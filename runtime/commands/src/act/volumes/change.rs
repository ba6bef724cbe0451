//! Shared code of the commands that change volumes. The scheduler checks and previews each change.

mod backups;
mod decide;
mod operation;
mod waits;

pub use operation::{Choices, Convert, Import};

use super::{Steps, Volume};
use crate::act::Consent;
use crate::act::schedulers::flow;
use crate::act::steps::consents;
use crate::contexts::To;
use crate::failure::Failure;
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use tepui_api::change::{Change, Done, Planned};
use tepui_api::error::ErrorCode;
use tepui_api::routes::change::ChangeOptions;

/// How many previews of one change may go out of date before the command gives up.
const PREVIEWS_MAX: usize = 3;

pub struct Changer<'c, 'a, 'w> {
    pub session: &'c mut Session<'a, 'w>,
    /// The id of the scheduler's framework.
    pub framework: &'c str,
    /// All volumes of the kind that the command is about, as listed when it started.
    pub all: &'c [Volume],
    /// Whether that kind is named volumes. Their `app_id` is then their name.
    pub is_named: bool,
}

fn scheduler(framework: &str) -> Scheduler {
    Scheduler {
        framework: Some(framework.to_owned()),
        to: To::default(),
    }
}

/// Applies a change once, even if it must be sent again. `framework` is empty for the default
/// scheduler.
pub fn apply(
    session: &mut Session<'_, '_>,
    framework: &str,
    change: &Change,
    options: ChangeOptions,
) -> Result<Done, Failure> {
    flow::apply(session, change, &scheduler(framework), options)
}

impl Changer<'_, '_, '_> {
    fn tell(&mut self, text: &str) {
        let text = self.session.shown(text);
        self.session.hint(format_args!("{text}"));
    }

    /// Previews a change, and applies what the user has confirmed. Returns `None` after a dry run.
    fn make(&mut self, change: &Change, consent: Consent) -> Result<Option<Done>, Failure> {
        self.make_with(change, false, consent, &mut |_| ())
    }

    /// Like [`Self::make`]. `prepare` runs between the confirmation and the change.
    fn make_with(
        &mut self,
        change: &Change,
        force: bool,
        consent: Consent,
        prepare: &mut dyn FnMut(&mut Session<'_, '_>),
    ) -> Result<Option<Done>, Failure> {
        let of = scheduler(self.framework);
        let mut previews = 0;
        loop {
            let planned: Planned = flow::send(self.session, change, &of, flow::dry_run(force))?;
            previews += 1;
            for hint in &planned.hints {
                self.tell(hint);
            }
            if !consents(self.session, &planned.preview, consent)? {
                return Ok(None);
            }
            let mut options = ChangeOptions {
                force,
                ..ChangeOptions::default()
            };
            // A user who has not seen the preview cannot be surprised by a change since then.
            if !consent.yes || self.session.target.is_protected {
                options.expect = planned.preview.expect;
            }
            prepare(self.session);
            match flow::apply(self.session, change, &of, options) {
                Err(why)
                    if why.cause == Some(ErrorCode::PreviewOutdated) && previews < PREVIEWS_MAX =>
                {
                    self.tell("The preview was out of date, so it was not applied.");
                }
                done => return done.map(Some),
            }
        }
    }
}
