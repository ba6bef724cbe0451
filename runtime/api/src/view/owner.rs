//! The app, job or submission that a task belongs to.

use super::TaskRow;
use crate::link;
use crate::model::{Cluster, Task, app_of, job_of, submission_of};
use crate::schedulers::Api;
use std::sync::Arc;

/// Any framework can imitate the task IDs of an app or a job, so check the framework too.
fn is_of(api: Api, task: &Task, cluster: &Cluster) -> bool {
    let framework = cluster.framework(&task.framework_id);
    framework.is_some_and(|framework| framework.api == Some(api))
}

pub(super) fn app_id(task: &Task, cluster: &Cluster) -> Option<Arc<str>> {
    if !is_of(Api::Marathon, task, cluster) {
        return None;
    }
    app_of(&task.id).map(Arc::from)
}

pub(super) fn job(task: &Task, cluster: &Cluster) -> Option<Arc<str>> {
    if !is_of(Api::Chronos, task, cluster) || submission_of(&task.id).is_some() {
        return None;
    }
    job_of(&task.id).map(Arc::from)
}

pub(super) fn submission(task: &Task, cluster: &Cluster) -> Option<u64> {
    if !is_of(Api::Chronos, task, cluster) {
        return None;
    }
    submission_of(&task.id)
}

impl TaskRow {
    /// `App`, `Job`, `Submission`, or `Framework` for any other task.
    #[must_use]
    pub const fn owner_kind(&self) -> &'static str {
        match (&self.app_id, &self.job) {
            (Some(_), _) => "App",
            (None, Some(_)) => "Job",
            (None, None) if self.submission.is_some() => "Submission",
            (None, None) => "Framework",
        }
    }

    /// The app's ID, the name of the job or submission, or else the framework's name.
    #[must_use]
    pub fn owner_name(&self) -> &str {
        if self.submission.is_some() {
            return &self.name;
        }
        let own = self.app_id.as_ref().or(self.job.as_ref());
        own.unwrap_or(&self.framework)
    }

    /// The app's ID, or else the name that the task shares with its other instances.
    #[must_use]
    pub fn app_name(&self) -> &str {
        self.app_id.as_ref().unwrap_or(&self.app)
    }

    /// The URL of the page of [`TaskRow::owner_name`].
    #[must_use]
    pub fn owner_link(&self) -> String {
        let page = |api: Api, name: &str| (api, link::to(&[api.things(), name]));
        let (api, mut address) = match (&self.app_id, &self.job, self.submission) {
            (Some(id), ..) => page(Api::Marathon, id.trim_start_matches('/')),
            (None, Some(job), _) => page(Api::Chronos, job),
            (None, None, Some(id)) => (Api::Chronos, link::to(&["queue", &id.to_string()])),
            (None, None, None) => return link::framework(&self.framework_id),
        };
        if *self.framework != *api.name() {
            address.push_str("?framework=");
            address.push_str(&link::encoded(&self.framework_id));
        }
        address
    }
}
