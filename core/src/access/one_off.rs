//! The names of the temporary jobs of `tepui run --app`.
//!
//! Such a job is named `tepui-run.APP.ID`, with `_` for each `/` in the app's id. Permissions on
//! the app apply to the job and to its task, and permissions on jobs do not.

use alloc::format;
use alloc::string::String;

const PREFIX: &str = "tepui-run.";

/// The name of a job that runs a command for `app`. `id` must not contain a dot.
#[must_use]
pub fn job_name(app: &str, id: &str) -> String {
    assert!(!id.contains('.'), "the last dot ends the app's id");
    let flat = app.trim_matches('/').replace('/', "_");
    format!("{PREFIX}{flat}.{id}")
}

/// The id of the app that `job` runs a command for. `None` for an ordinary job.
#[must_use]
pub fn app_of(job: &str) -> Option<String> {
    let (flat, _) = job.strip_prefix(PREFIX)?.rsplit_once('.')?;
    Some(format!("/{}", flat.replace('_', "/")))
}

/// Whether `job` runs a command for an app that is directly in `group`.
#[must_use]
pub fn is_in_group(job: &str, group: &str) -> bool {
    let Some(app) = app_of(job) else {
        return false;
    };
    match app.rsplit_once('/') {
        Some(("", _)) => group == "/",
        Some((parent, _)) => group == parent,
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Action, Object, Rights, Verb};
    use alloc::vec;

    #[test]
    fn only_permissions_on_the_app_cover_its_commands() {
        let job = job_name("/shop/api.v2", "17-4");
        assert_eq!(job, "tepui-run.shop_api.v2.17-4");
        for (apps, jobs, expected) in [
            ("/shop/api.v2", "none", true),
            ("/shop/%", "none", true),
            ("/shop/api", "%", false),
        ] {
            let rights = Rights {
                may: vec![Verb::Run],
                apps: vec![apps.into()],
                jobs: vec![jobs.into()],
                ..Rights::default()
            };
            for action in [Action::UpdateJobs, Action::AccessSandboxes] {
                assert_eq!(rights.allows(action, &Object::job(&job)), expected);
            }
        }
    }

    #[test]
    fn a_command_is_only_in_the_group_of_its_app() {
        let job = job_name("/shop/back/api", "1");
        assert!(is_in_group(&job, "/shop/back"));
        assert!(!is_in_group(&job, "/shop") && !is_in_group(&job, "/bank"));
        assert!(is_in_group(&job_name("/web", "1"), "/"));
        assert!(!is_in_group("shop_web.1", "/shop"));
    }
}
