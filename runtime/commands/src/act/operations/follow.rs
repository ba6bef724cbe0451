//! Watches an operation: prints its progress, and turns its result into an exit code.
//!
//! ```text
//! let id = new_id(Kind::Drain);
//! let mut follower = Follower::owning(session, &id, None);
//! // Start the operation with this id. Then:
//! let text = follower.finish(session)?;
//! ```
//!
//! The follower reads through the masters, also for an app scheduler's operation. They find the
//! scheduler's leading instance, and wake the command as soon as a step is stored.

use crate::act::steps::advised;
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::text::{command, plain};
use serde::de::IgnoredAny;
use serde_json::json;
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::error::ErrorCode;
use tepui_api::routes::change::{ChangeOptions, ChangeRequest};
use tepui_api::routes::operations::CancelRequest;
use tepui_api::schedulers::with_query;
use tepui_api::time::{MINUTE, Moment, SECOND};
use tepui_api::view::OperationRow;
use tepui_core::procedure::{Kind, Outcome, ProcedureId};
use tokio::runtime::Runtime;

/// The longest pause between two reads. A stored step ends it early.
const PAUSE: Duration = Duration::from_millis(250);

/// The timeout for one read. A master waits a little less for a scheduler.
const READ_TIMEOUT: Duration = Duration::from_secs(12);

/// The delay before the reason for a wait is printed, and the minimum time between two reasons.
const QUIET: u64 = 5 * SECOND;

/// How long reads may fail before the command stops watching.
const OUTAGE_MAX: u64 = 2 * MINUTE;

/// The same if the cluster reports that there is no such operation.
const ABSENCE_MAX: u64 = 10 * SECOND;

/// How often the lease of an upload is renewed.
const RENEW_EVERY: u64 = 5 * SECOND;

/// Draws the id for a new operation.
pub fn new_id(kind: Kind) -> ProcedureId {
    // The standard library seeds each hasher from the operating system.
    let random = RandomState::new().hash_one(std::process::id());
    ProcedureId::of(kind, random as u32)
}

/// Watches one operation.
#[derive(Debug)]
pub struct Follower {
    id: String,
    /// The scheduler's framework. Empty for an operation about hosts.
    framework_id: String,
    /// Whether Ctrl-C cancels the operation. Otherwise it only ends the command.
    is_owner: bool,
    is_cancelled: bool,
    began: Moment,
    /// The time from the operation's start to its deadline, once it is known.
    timeout: Option<u64>,
    /// When to stop watching, whatever the operation's deadline.
    end: Option<Moment>,
    failing_since: Option<Moment>,
    next_note: u32,
    shown: String,
    shown_at: Moment,
}

impl Follower {
    /// For the command that starts the operation. `framework_id` names the scheduler of an
    /// operation about volumes.
    ///
    /// From now on, Ctrl-C and SIGTERM do not end the process: the follower cancels the operation
    /// instead. So call this after the last prompt, and before the start.
    pub fn owning(
        session: &mut Session<'_, '_>,
        id: &ProcedureId,
        framework_id: Option<&str>,
    ) -> Follower {
        session.around.world.catch_interrupts();
        Follower {
            is_owner: true,
            ..Follower::new(session, id.as_str(), framework_id)
        }
    }

    /// For a command that only watches, until `end` at most. Signals end the process as usual.
    pub fn watching(
        session: &Session<'_, '_>,
        row: &OperationRow,
        end: Option<Moment>,
    ) -> Follower {
        Follower {
            end,
            ..Follower::new(session, &row.id, row.framework_id.as_deref())
        }
    }

    fn new(session: &Session<'_, '_>, id: &str, framework_id: Option<&str>) -> Follower {
        Follower {
            id: id.to_owned(),
            framework_id: framework_id.unwrap_or_default().to_owned(),
            is_owner: false,
            is_cancelled: false,
            began: session.now(),
            timeout: None,
            end: None,
            failing_since: None,
            next_note: 0,
            shown: String::new(),
            shown_at: session.now(),
        }
    }

    /// Follows the operation that the cluster has named instead of starting a new one. That has its
    /// own deadline, so `end` limits the watching.
    pub fn switch_to(&mut self, id: &str, end: Option<Moment>) {
        id.clone_into(&mut self.id);
        self.end = end;
    }

    /// Leaves out the notes that `row` already has.
    pub fn skip_notes(&mut self, row: &OperationRow) {
        let last = row.notes.last();
        self.next_note = last.map_or(0, |note| note.number.saturating_add(1));
    }

    /// Waits for the end, and returns the text of a success. The caller prints it.
    ///
    /// # Errors
    /// As [`Self::until`].
    pub fn finish(&mut self, session: &mut Session<'_, '_>) -> Result<String, Failure> {
        let row = self.until(session, &|_| false)?;
        Ok(row.latest().to_owned())
    }

    /// Waits until the operation has succeeded, or `is_reached` holds while it runs.
    ///
    /// # Errors
    /// If the operation ends otherwise, with the result's text and exit code. Or if the command
    /// stops watching: the message then says that the operation continues.
    pub fn until(
        &mut self,
        session: &mut Session<'_, '_>,
        is_reached: &dyn Fn(&OperationRow) -> bool,
    ) -> Result<OperationRow, Failure> {
        let row = self.wait(session, is_reached)?;
        self.judged(session, row)
    }

    /// Like [`Self::until`], but returns an operation that has ended whatever its outcome.
    pub fn wait(
        &mut self,
        session: &mut Session<'_, '_>,
        is_reached: &dyn Fn(&OperationRow) -> bool,
    ) -> Result<OperationRow, Failure> {
        session.around.world.follow_changes(true);
        let result = loop {
            match self.look(session) {
                Ok(Some(row)) if !row.is_running() => break Ok(row),
                Ok(Some(row)) if is_reached(&row) && !self.is_interrupted(session) => {
                    break Ok(row);
                }
                Ok(_) => session.around.world.sleep(PAUSE),
                Err(failure) => break Err(failure),
            }
        };
        session.around.world.follow_changes(false);
        result
    }

    /// Runs `work`, the upload for the operation, on `runtime`. Meanwhile it watches the operation
    /// and renews the upload's lease. Afterwards it reports the upload as complete; continue with
    /// [`Self::finish`].
    ///
    /// # Errors
    /// As [`Self::until`]; `work` is then abandoned. If `work` fails, the operation is cancelled,
    /// and the error is that of `work`.
    pub fn upload(
        &mut self,
        session: &mut Session<'_, '_>,
        runtime: &Runtime,
        mut work: Pin<&mut dyn Future<Output = Result<(), Failure>>>,
    ) -> Result<(), Failure> {
        let mut renewed_at = Moment(0);
        loop {
            if self.is_interrupted(session) {
                return self.finish(session).map(drop);
            }
            if session.now().since(renewed_at) >= RENEW_EVERY {
                // The lease outlasts several failures, and the read below reports their cause.
                let _ = self.report_upload(session, false);
                renewed_at = session.now();
            }
            let slice = async { tokio::time::timeout(PAUSE, work.as_mut()).await };
            match runtime.block_on(slice) {
                Ok(Ok(())) => break,
                Ok(Err(failure)) => return Err(self.abandon(session, &failure)),
                Err(_) => {}
            }
            if let Some(row) = self.look(session)?
                && !row.is_running()
            {
                return self.judged(session, row).map(drop);
            }
        }
        // If this keeps failing, the lease expires, and that ends the operation.
        while !self.is_interrupted(session) && self.report_upload(session, true).is_err() {
            if let Some(row) = self.look(session)?
                && !row.is_running()
            {
                return self.judged(session, row).map(drop);
            }
            session.around.world.sleep(PAUSE);
        }
        Ok(())
    }

    /// A repeated report is harmless, so it needs no request key.
    fn report_upload(&self, session: &mut Session<'_, '_>, finished: bool) -> Result<(), Failure> {
        let request = ChangeRequest {
            change: Change::ReportUpload {
                operation: self.id.clone(),
                finished,
            },
            options: ChangeOptions {
                framework: self.framework_id.clone(),
                ..ChangeOptions::default()
            },
        };
        let answer = session.post::<IgnoredAny>("change", &json!(request).to_string());
        answer.map(drop)
    }

    /// Cancels the operation because the command's own part has failed. Returns the error to
    /// report.
    pub fn abandon(&mut self, session: &mut Session<'_, '_>, why: &Failure) -> Failure {
        if let Ok(row) = self.read(session)
            && let Err(earlier) = self.judged(session, row)
        {
            // The operation has ended first, which is the more likely cause.
            return advised(&earlier, &why.message);
        }
        if self.cancel(session).is_err() {
            return self.left(why);
        }
        match self.wait(session, &|_| false) {
            Ok(row) => {
                // A scheduler's result begins in lower case, as errors do.
                let mut result = plain(row.latest()).into_owned();
                if let Some(first) = result.get_mut(..1) {
                    first.make_ascii_uppercase();
                }
                advised(why, &result)
            }
            Err(_) => self.left(why),
        }
    }

    fn is_interrupted(&self, session: &mut Session<'_, '_>) -> bool {
        self.is_owner && session.around.world.interrupts() > 0
    }

    /// Reads the operation once, prints what is new, and handles signals. Returns `None` during an
    /// outage.
    fn look(&mut self, session: &mut Session<'_, '_>) -> Result<Option<OperationRow>, Failure> {
        if self.is_owner && session.around.world.interrupts() > 1 {
            return Err(self.left(&interrupted(session)));
        }
        let row = match self.read(session) {
            Ok(row) => row,
            Err(failure) => return self.excuse(session, &failure).map(|()| None),
        };
        self.timeout = Some(row.deadline.since(row.started_at));
        for note in &row.notes {
            if note.number >= self.next_note {
                session.hint(format_args!("{}", plain(&note.text)));
                self.next_note = note.number.saturating_add(1);
            }
        }
        if !row.is_running() {
            return Ok(Some(row));
        }
        if !self.is_cancelled && self.is_interrupted(session) {
            if !row.can_cancel {
                let late = advised(&interrupted(session), "It is too late to cancel");
                return Err(self.left(&late));
            }
            if let Err(failure) = self.cancel(session) {
                return self.excuse(session, &failure).map(|()| None);
            }
        }
        self.failing_since = None;
        self.check_end(session, row.latest())?;
        if let Some(why) = &row.waits_for {
            let why = session.shown(why);
            self.show_wait(session, why);
        }
        Ok(Some(row))
    }

    fn read(&self, session: &mut Session<'_, '_>) -> Result<OperationRow, Failure> {
        let path = format!("operations/{}", encoded(&self.id));
        let path = with_query(&path, &[("framework", &self.framework_id)]);
        let usual = std::mem::replace(&mut session.timeout, READ_TIMEOUT);
        let row = session.view(&path);
        session.timeout = usual;
        row
    }

    fn cancel(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let request = CancelRequest {
            framework: self.framework_id.clone(),
            // After Ctrl-C, the user often repeats the command, so no task should return meanwhile.
            keep_deactivated: true,
            ..CancelRequest::default()
        };
        let path = format!("operations/{}/cancel", encoded(&self.id));
        let answer = session.post::<IgnoredAny>(&path, &json!(request).to_string());
        self.is_cancelled = answer.is_ok();
        answer.map(drop)
    }

    /// Shows a failed request as the reason for the wait, unless it is time to give up.
    fn excuse(&mut self, session: &mut Session<'_, '_>, failure: &Failure) -> Result<(), Failure> {
        let now = session.now();
        let outage = now.since(*self.failing_since.get_or_insert(now));
        if failure.cause == Some(ErrorCode::NotFound) && outage >= ABSENCE_MAX {
            return Err(failure.clone());
        }
        if failure.code == code::REFUSED || outage >= OUTAGE_MAX {
            return Err(self.left(failure));
        }
        // The cluster enforces the deadline, but cannot report that now.
        let is_overdue = self
            .timeout
            .is_some_and(|time| now.since(self.began) > time);
        if self.is_owner && is_overdue && outage >= QUIET {
            return Err(self.expired(&failure.message));
        }
        self.check_end(session, &failure.message)?;
        self.show_wait(session, failure.message.clone());
        Ok(())
    }

    fn check_end(&self, session: &Session<'_, '_>, why: &str) -> Result<(), Failure> {
        match self.end {
            Some(end) if session.now() >= end => Err(self.expired(&session.shown(why))),
            _ => Ok(()),
        }
    }

    fn expired(&self, why: &str) -> Failure {
        let text = match why {
            "" => String::from("--timeout expired"),
            why => format!("--timeout expired: {why}"),
        };
        self.left(&Failure::new(code::TIMEOUT, text))
    }

    fn show_wait(&mut self, session: &mut Session<'_, '_>, why: String) {
        if why != self.shown && session.now().since(self.shown_at) >= QUIET {
            session.hint(format_args!("  {why}"));
            self.shown = why;
            self.shown_at = session.now();
        }
    }

    /// The error with which the command leaves an operation that has not ended.
    fn left(&self, why: &Failure) -> Failure {
        let watch = command(&["operations", "watch", &self.id]);
        advised(why, &format!("The operation continues: see `{watch}`"))
    }

    /// Fails if the operation has ended without success.
    pub fn judged(
        &self,
        session: &mut Session<'_, '_>,
        row: OperationRow,
    ) -> Result<OperationRow, Failure> {
        if row.is_running() || row.has_outcome(Outcome::Succeeded) {
            return Ok(row);
        }
        let text = plain(row.latest());
        if self.is_interrupted(session) && row.has_outcome(Outcome::Cancelled) {
            let Failure { code, message, .. } = interrupted(session);
            return Err(Failure::new(code, format!("{message}: {text}")));
        }
        let code = if row.has_outcome(Outcome::TimedOut) {
            code::TIMEOUT
        } else {
            code::FAILED
        };
        Err(Failure::new(code, text))
    }
}

fn interrupted(session: &Session<'_, '_>) -> Failure {
    Failure::new(session.around.world.interrupt_code(), "interrupted")
}
