//! What a change is about: its noun, its scheduler, its name and its page.

use super::Change;
use crate::rights::Verb;
use crate::schedulers::{Api, Scheduler, named_volumes};

/// What a change is about. Each noun has its own plan, and its own module in [`words`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noun {
    /// Apps, pods, groups and deployments.
    Apps,
    /// Jobs and the queue.
    Jobs,
    /// The network, load balancers, certificates and the place for backups.
    Routing,
    /// Volumes, backups and their operations.
    Volumes,
}

impl Change {
    #[must_use]
    pub fn api(&self) -> Api {
        match self.verb() {
            Verb::UpdateApps | Verb::ManageData | Verb::Administer => Api::Marathon,
            _ => Api::Chronos,
        }
    }

    #[must_use]
    pub fn noun(&self) -> Noun {
        match self {
            // A list has only definitions. Any other list is refused as a change of apps.
            Change::All { changes } => match changes.first() {
                Some(Change::PutJob { .. }) => Noun::Jobs,
                _ => Noun::Apps,
            },
            Change::PutApp { .. }
            | Change::PutPod { .. }
            | Change::PutGroup { .. }
            | Change::Scale { .. }
            | Change::Restart { .. }
            | Change::Revert { .. }
            | Change::Destroy { .. }
            | Change::DestroyGroup { .. }
            | Change::RollbackProject { .. }
            | Change::PutRelease { .. }
            | Change::Promote { .. }
            | Change::Pause { .. }
            | Change::Resume { .. }
            | Change::ResetDelay { .. }
            | Change::Rollback { .. }
            | Change::Cancel { .. } => Noun::Apps,
            Change::PutJob { .. }
            | Change::RunJob { .. }
            | Change::Disable { .. }
            | Change::Enable { .. }
            | Change::Abort { .. }
            | Change::Release { .. }
            | Change::DeleteJob { .. }
            | Change::Submit { .. }
            | Change::CancelSubmission { .. }
            | Change::RetrySubmission { .. }
            | Change::ReleaseSubmission { .. } => Noun::Jobs,
            Change::EnableNetwork(_)
            | Change::DisableNetwork {}
            | Change::ForgetHost { .. }
            | Change::AddBalancer(_)
            | Change::RemoveBalancer { .. }
            | Change::EnableAcme(_)
            | Change::DisableAcme {}
            | Change::RetryCertificate { .. }
            | Change::EnableBackups(_)
            | Change::DisableBackups {}
            | Change::SaveState {}
            | Change::ContinueRestore {} => Noun::Routing,
            Change::TakeBack { .. }
            | Change::SetAside { .. }
            | Change::DeleteVolumes { .. }
            | Change::MoveVolume { .. }
            | Change::RestoreVolume { .. }
            | Change::ImportVolume { .. }
            | Change::ConvertVolume { .. }
            | Change::BackUp { .. }
            | Change::VerifyBackups { .. }
            | Change::DeleteBackups { .. }
            | Change::TestRestore { .. }
            | Change::CancelOperation { .. }
            | Change::ReportUpload { .. } => Noun::Volumes,
        }
    }

    /// Whether [`Self::name`] is that of a named volume.
    #[must_use]
    pub const fn is_of_named_volume(&self) -> bool {
        match self {
            Change::TakeBack { named, .. }
            | Change::BackUp { named, .. }
            | Change::SetAside { named, .. }
            | Change::DeleteBackups { named, .. }
            | Change::TestRestore { named, .. }
            | Change::DeleteVolumes { named, .. }
            | Change::MoveVolume { named, .. }
            | Change::RestoreVolume { named, .. }
            | Change::ImportVolume { named, .. }
            | Change::ConvertVolume { named, .. } => *named,
            _ => false,
        }
    }

    /// The name of the app, group, deployment, job or submission that is changed.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Change::PutApp { definition }
            | Change::PutPod { definition }
            | Change::PutGroup { definition } => definition["id"].as_str().unwrap_or_default(),
            Change::PutJob { definition } | Change::Submit { definition } => {
                definition["name"].as_str().unwrap_or_default()
            }
            Change::CancelSubmission { submission }
            | Change::RetrySubmission { submission }
            | Change::ReleaseSubmission { submission } => submission,
            Change::Scale { app, .. }
            | Change::Restart { app }
            | Change::Revert { app, .. }
            | Change::Destroy { app, .. }
            | Change::Promote { app, .. }
            | Change::Pause { app }
            | Change::Resume { app }
            | Change::TakeBack { app, .. }
            | Change::BackUp { app, .. }
            | Change::SetAside { app, .. }
            | Change::DeleteBackups { app, .. }
            | Change::TestRestore { app, .. }
            | Change::DeleteVolumes { app, .. }
            | Change::MoveVolume { app, .. }
            | Change::RestoreVolume { app, .. }
            | Change::ImportVolume { app, .. }
            | Change::ConvertVolume { app, .. }
            | Change::ResetDelay { app } => app,
            Change::DestroyGroup { group } => group,
            Change::RollbackProject { project, .. } | Change::PutRelease { project } => project,
            Change::VerifyBackups { backups } => backups.first().map_or("", String::as_str),
            Change::CancelOperation { operation, .. } | Change::ReportUpload { operation, .. } => {
                operation
            }
            Change::Rollback { deployment } | Change::Cancel { deployment } => deployment,
            Change::RunJob { job }
            | Change::Disable { job }
            | Change::Enable { job }
            | Change::Abort { job }
            | Change::Release { job }
            | Change::DeleteJob { job } => job,
            Change::All { changes } => changes.first().map_or("", Change::name),
            Change::EnableNetwork(_)
            | Change::DisableNetwork {}
            | Change::ForgetHost { .. }
            | Change::AddBalancer(_)
            | Change::RemoveBalancer { .. }
            | Change::EnableAcme(_)
            | Change::DisableAcme {}
            | Change::RetryCertificate { .. }
            | Change::EnableBackups(_)
            | Change::DisableBackups {}
            | Change::SaveState {}
            | Change::ContinueRestore {} => "the cluster",
        }
    }

    /// The web UI's page of the changed app or job. If that may not exist (`may_be_absent`), the
    /// page that lists the apps or jobs.
    #[must_use]
    pub fn page(&self, of: &Scheduler, may_be_absent: bool) -> String {
        let list = self.api().things();
        let name = self.name();
        match (self, self.api()) {
            _ if self.noun() == Noun::Routing => of.link(&[list], &[]),
            (Change::All { .. } | Change::VerifyBackups { .. }, _) => of.link(&[list], &[]),
            (Change::CancelOperation { .. } | Change::ReportUpload { .. }, _) => {
                of.link(&["operations", name], &[])
            }
            (Change::Rollback { .. } | Change::Cancel { .. }, _) => of.link(&["deployments"], &[]),
            (
                Change::BackUp {
                    mounted_by: Some(app),
                    ..
                },
                _,
            ) => of.link(&[list, app.trim_start_matches('/')], &[]),
            _ if self.is_of_named_volume() => named_volumes::page(of, name),
            // Link to the list, because volumes can belong to an app that was already destroyed.
            (Change::TakeBack { .. } | Change::DeleteVolumes { .. }, _) => of.link(&[list], &[]),
            (Change::RollbackProject { .. } | Change::PutRelease { .. }, _) => {
                of.link(&["releases"], &[("project", name)])
            }
            (Change::Submit { .. }, _) => of.link(&["queue"], &[]),
            (
                Change::CancelSubmission { .. }
                | Change::RetrySubmission { .. }
                | Change::ReleaseSubmission { .. },
                _,
            ) => of.link(&["queue", name], &[]),
            (Change::PutGroup { .. } | Change::DestroyGroup { .. }, _) => {
                of.link(&[list], &[("q", name)])
            }
            (Change::RunJob { .. }, _) => of.link(&[list, name], &[]),
            _ if may_be_absent => of.link(&[list], &[]),
            (_, Api::Marathon) => of.link(&[list, name.trim_start_matches('/')], &[]),
            (_, Api::Chronos) => of.link(&[list, name], &[]),
        }
    }
}
