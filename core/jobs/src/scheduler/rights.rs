//! Decides who may do what to jobs and submissions.
//!
//! The permissions for a submission are those for a job with its name. In addition, only its
//! submitter or an operator may change it.

use super::Jobs;
use crate::{Denied, Error, Intent, Job, JobName, Requester};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object, Verb, one_off};
use tepui_network::{JOIN_NAME, Join, Zone};
use tepui_queue::{Request, Submission};
use tepui_workload::{KnownVolumes, Mount, Network};

impl Requester {
    pub(super) fn sees(&self, job: &str) -> bool {
        self.rights.allows(Action::ViewJobs, &Object::job(job))
    }

    fn may_update(&self, job: &str) -> bool {
        self.rights.allows(Action::UpdateJobs, &Object::job(job))
    }

    fn require_update(&self, job: &str) -> Result<(), Denied> {
        if !self.may_update(job) {
            return Err(Denied::Update(job.into()));
        }
        Ok(())
    }

    fn require_run(&self, job: &str) -> Result<(), Denied> {
        if !self.rights.allows(Action::RunJobs, &Object::job(job)) {
            return Err(Denied::Run(job.into()));
        }
        Ok(())
    }

    /// On the cluster network, a job can connect to every app of its top-level group.
    fn require_group(&self, job: &str, group: &str) -> Result<(), Denied> {
        // A one-off command in the group of its app reaches no more than the app does.
        if one_off::is_in_group(job, group) {
            return Ok(());
        }
        let zone = Zone::of_group(group);
        let apps = format!("{}/%", zone.as_str().trim_end_matches('/'));
        if !self.rights.allows(Action::UpdateApps, &Object::app(&apps)) {
            return Err(Denied::NetworkGroup {
                job: job.into(),
                zone: zone.to_string(),
                apps,
            });
        }
        Ok(())
    }

    /// Checks the permissions to post `job` without a scheduler, except those that
    /// [`Jobs::authorize`] leaves to the driver.
    ///
    /// # Errors
    /// The first permission that is missing.
    pub fn may_define(&self, job: &Job) -> Result<(), Denied> {
        self.require_definition(job, &KnownVolumes(None))
    }

    fn require_definition(&self, job: &Job, volumes: &KnownVolumes) -> Result<(), Denied> {
        let name = job.name.as_str();
        self.require_update(name)?;
        // A child's runs reveal when its parents succeeded.
        let mut parents = job.trigger.parents().map(JobName::as_str);
        if let Some(hidden) = parents.find(|parent| !self.sees(parent)) {
            return Err(Denied::View(hidden.into()));
        }
        if let Some(group) = &job.network_group {
            self.require_group(name, group)?;
        }
        self.require_mounts(name, job.mounts(), volumes)
    }

    /// The requester must already have the permission to change `job`. For a one-off command, that
    /// is the permission on its app.
    fn require_mounts(
        &self,
        job: &str,
        mounts: &[Mount],
        volumes: &KnownVolumes,
    ) -> Result<(), Denied> {
        let app = one_off::app_of(job);
        for mount in mounts {
            let is_of_app = |app: &str| volumes.is_mounted_by(app, mount);
            if !self.rights.may_mount(&mount.volume) && !app.as_deref().is_some_and(is_of_app) {
                return Err(Denied::Mount {
                    job: job.into(),
                    volume: mount.volume.clone(),
                });
            }
        }
        Ok(())
    }
}

impl Jobs {
    /// Checks the permissions for `intent`, except those for the users, privileges, host paths and
    /// secrets of [`Self::launched_by`]. Those depend on Mesos' messages, so the driver checks
    /// them, without another step in between.
    ///
    /// # Errors
    /// [`Error::Forbidden`], or that a task or a submission is unknown.
    pub fn authorize(&self, intent: &Intent, requester: &Requester) -> Result<(), Error> {
        if requester.rights.is_admin() {
            return Ok(());
        }
        match intent {
            Intent::Post(_) => {}
            Intent::SetDisabled { name, .. } => requester.require_update(name.as_str())?,
            Intent::Delete { name, .. } => self.authorize_delete(name, requester)?,
            Intent::Run { name, .. }
            | Intent::MarkSuccess { name }
            | Intent::Kill { name }
            | Intent::Release { name } => requester.require_run(name.as_str())?,
            Intent::Complete { task_id, .. } | Intent::Progress { task_id, .. } => {
                requester.require_run(self.job_of(task_id)?.name.as_str())?;
            }
            Intent::KillAll if requester.rights.allows(Action::RunJobs, &Object::CLUSTER) => {}
            Intent::KillAll => return Err(Denied::KillAll.into()),
            Intent::Queue(request) => self.authorize_queue(request, requester)?,
        }
        for job in self.launched_by(intent) {
            requester.require_definition(job, self.volumes())?;
        }
        Ok(())
    }

    /// The jobs for which `intent` needs the permissions of their author.
    #[must_use]
    pub fn launched_by<'a>(&'a self, intent: &'a Intent) -> Vec<&'a Arc<Job>> {
        let stored = |name: &JobName| self.table.get(name).map(|status| &status.job);
        match intent {
            Intent::Post(posts) => posts.iter().map(|post| &post.job).collect(),
            // Chronos' clients post the whole job for this, and both ways must need the same.
            Intent::SetDisabled { name, .. } => Vec::from_iter(stored(name)),
            // Arguments become part of the shell command.
            Intent::Run { name, arguments } if !arguments.is_empty() => {
                Vec::from_iter(stored(name))
            }
            _ => Vec::new(),
        }
    }

    fn authorize_delete(&self, name: &JobName, requester: &Requester) -> Result<(), Denied> {
        requester.require_update(name.as_str())?;
        // The children change too: they lose a parent, or inherit its schedule.
        let mut children = self.children.of(name);
        if children.any(|child| !requester.may_update(child.as_str())) {
            return Err(Denied::Children(name.to_string()));
        }
        Ok(())
    }

    fn authorize_queue(&self, request: &Request, requester: &Requester) -> Result<(), Error> {
        if let Request::Submit(submission) = request {
            return Ok(self.authorize_submit(submission, requester)?);
        }
        let id = request.id().expect("only a new submission has no id");
        let submission = match self.submissions.submission_of(request) {
            Some(submission) if requester.sees(&submission.name) => submission,
            // A refusal would reveal the name of a hidden submission.
            _ => return Err(tepui_queue::Error::Unknown(id).into()),
        };
        if !requester.rights.may.contains(&Verb::Operate) && requester.name != submission.owner {
            return Err(Error::Forbidden(Denied::OthersSubmission {
                id,
                job: submission.name.clone(),
                owner: submission.owner.clone(),
            }));
        }
        Ok(requester.require_run(&submission.name)?)
    }

    fn authorize_submit(
        &self,
        submission: &Submission,
        requester: &Requester,
    ) -> Result<(), Denied> {
        let name = &submission.name;
        let spec = &submission.template.spec;
        requester.require_update(name)?;
        if let Network::Named(networks) = &spec.network {
            let joined = networks.iter().filter(|network| network.name == JOIN_NAME);
            for join in joined.filter_map(|network| Join::from_labels(&network.labels)) {
                requester.require_group(name, &join.group)?;
            }
        }
        requester.require_mounts(name, spec.mounts(), self.volumes())
    }
}
