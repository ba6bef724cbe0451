//! The permission that a change requires. The master checks it early, and the scheduler decides.

use super::{Change, Noun};
use crate::answer::{Context, Refusal};
use crate::rights::{Object, Verb};
use crate::schedulers::{Api, absolute, named_volumes};

impl Change {
    /// The permission that the change requires.
    #[must_use]
    pub fn verb(&self) -> Verb {
        match self {
            Change::All { changes } => changes.first().map_or(Verb::UpdateApps, Change::verb),
            Change::RunJob { .. }
            | Change::Abort { .. }
            | Change::Release { .. }
            | Change::ReleaseSubmission { .. }
            | Change::CancelSubmission { .. }
            | Change::RetrySubmission { .. } => Verb::RunJobs,
            // A requested backup replaces no other, so the permission to deploy suffices.
            Change::BackUp { .. } => Verb::UpdateApps,
            _ => match self.noun() {
                Noun::Apps => Verb::UpdateApps,
                Noun::Jobs => Verb::UpdateJobs,
                Noun::Routing => Verb::Administer,
                Noun::Volumes => Verb::ManageData,
            },
        }
    }

    /// The object on which the permission is checked. A change to a group or deployment can affect
    /// any app.
    #[must_use]
    pub fn object(&self) -> Object {
        match self {
            Change::All { .. }
            | Change::PutGroup { .. }
            | Change::DestroyGroup { .. }
            | Change::RollbackProject { .. }
            | Change::Rollback { .. }
            | Change::Cancel { .. } => Object::All,
            // The scheduler checks the submission's name and its submitter.
            Change::CancelSubmission { .. }
            | Change::RetrySubmission { .. }
            | Change::ReleaseSubmission { .. } => Object::All,
            _ if self.noun() == Noun::Routing => Object::All,
            // The scheduler checks the apps of the backups, or of the operation.
            Change::VerifyBackups { .. }
            | Change::CancelOperation { .. }
            | Change::ReportUpload { .. } => Object::All,
            _ if self.is_of_named_volume() => named_volumes::object(self.name()),
            _ if self.api() == Api::Marathon => Object::App(absolute(self.name())),
            _ => Object::Job(self.name().to_string()),
        }
    }

    /// Fails if the caller lacks the permission that this change requires.
    pub(crate) fn allowed(&self, context: &Context<'_>) -> Result<(), Refusal> {
        for one in self.each() {
            // Only the scheduler knows which apps and tasks these are about.
            let is_left_to_scheduler = matches!(
                one,
                Change::Pause { .. }
                    | Change::Resume { .. }
                    | Change::Promote { .. }
                    | Change::ResetDelay { .. }
                    | Change::PutRelease { .. }
            );
            if !is_left_to_scheduler && !context.may(one.verb(), &one.object()) {
                return Err(Refusal::Denied(one.verb(), one.object()));
            }
        }
        Ok(())
    }
}
