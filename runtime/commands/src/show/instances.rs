//! Finds the tasks of an app, a pod or a job by its name, and a task by its short id.

use crate::failure::Failure;
use crate::find::short;
use crate::list::{ListRequest, first, term};
use crate::session::Session;
use crate::text::{age, counted};
use tepui_api::model::{TaskState, short_id};
use tepui_api::query::LIMIT_MAX;
use tepui_api::view::TaskRow;
use tepui_formats::TaskIdParts;

/// The id of a task without most of its UUID, such as `shop_web.59cf1a2b`, or `shop.59cf1a2b_db`
/// for a pod's container. Other ids are unchanged.
pub fn abbreviated(task_id: &str) -> String {
    match parts(task_id) {
        Some(parts) => format!("{}.{}", parts.flat_app_id, label(task_id)),
        None => task_id.to_owned(),
    }
}

/// Like [`abbreviated`], but without the app.
pub fn label(task_id: &str) -> String {
    let id = short_id(task_id);
    match parts(task_id).and_then(|parts| parts.container) {
        Some(container) => format!("{id}_{container}"),
        None => id.to_owned(),
    }
}

/// The parts of the id of an app's or a pod's task. `None` for any other task.
fn parts(task_id: &str) -> Option<TaskIdParts<'_>> {
    if short_id(task_id) == task_id {
        return None;
    }
    TaskIdParts::parse(task_id)
}

/// Whether `name` is one of the short forms of `task_id`.
pub fn is_short_for(name: &str, task_id: &str) -> bool {
    let Some(parts) = parts(task_id) else {
        return false;
    };
    let own = name.strip_prefix(parts.flat_app_id);
    let own = own.and_then(|rest| rest.strip_prefix('.')).unwrap_or(name);
    own == short_id(task_id) || own == label(task_id)
}

/// The tasks whose short id is `name`. A pod's instance has one task for each container.
pub fn with_short_id(session: &mut Session<'_, '_>, name: &str) -> Result<Vec<TaskRow>, Failure> {
    let own = name.rsplit('.').next().unwrap_or(name);
    let digits = own.split('_').next().unwrap_or(own);
    if digits.len() != 8 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(Vec::new());
    }
    let filter = term("task", ':', &format!(".{digits}-"));
    let asked = ListRequest::first(&filter, LIMIT_MAX).by("task");
    let (mut tasks, _) = first::<TaskRow>(session, "tasks", &asked)?;
    tasks.retain(|task| is_short_for(name, &task.task_id));
    Ok(tasks)
}

/// Whether `task_id` belongs to the app or the pod `name`.
pub fn is_of_app(task_id: &str, name: &str) -> bool {
    let flat = name.trim_matches('/').replace('/', "_");
    parts(task_id).is_some_and(|parts| parts.flat_app_id == flat)
}

/// Whether `task_id` belongs to the job `name`. Such ids have the form `ct:DUE:ATTEMPT:JOB:..`.
pub fn is_of_job(task_id: &str, name: &str) -> bool {
    task_id.starts_with("ct:") && task_id.split(':').nth(3) == Some(name)
}

/// An app, a pod or a job of which the leader lists tasks.
pub struct Workload {
    name: String,
    pub is_job: bool,
    /// The filter that selects its tasks.
    pub filter: String,
}

impl Workload {
    /// Looks for tasks of an app or a pod with the id `name`, and then of a job with that name.
    pub fn find(session: &mut Session<'_, '_>, name: &str) -> Result<Option<Workload>, Failure> {
        let segments = Vec::from_iter(name.trim_matches('/').split('/'));
        let of_id = term("task", ':', &format!("{}.", segments.join("_")));
        let reversed = Vec::from_iter(segments.into_iter().rev()).join(".");
        // The second filter also matches other apps. It finds an app whose tasks have the label
        // `application`, which replaces their value of `app`.
        let filters = [
            format!("{} {of_id}", term("app", '=', &reversed)),
            format!("{} {of_id}", term("label", ':', "application")),
            term("app", '=', &format!("ChronosTask:{name}")),
        ];
        for filter in filters {
            let asked = ListRequest::first(&filter, LIMIT_MAX / 10).by("-changed");
            for task in first::<TaskRow>(session, "tasks", &asked)?.0 {
                let is_job = is_of_job(&task.task_id, name);
                let of_app = term("app", '=', &task.app);
                let filter = if is_job {
                    of_app
                } else if is_of_app(&task.task_id, name) {
                    format!("{of_app} {of_id}")
                } else {
                    continue;
                };
                let name = name.to_owned();
                return Ok(Some(Workload {
                    name,
                    is_job,
                    filter,
                }));
            }
        }
        Ok(None)
    }

    /// The tasks that match the filter `more`, the most recently changed first.
    pub fn tasks(
        &self,
        session: &mut Session<'_, '_>,
        more: &str,
    ) -> Result<Vec<TaskRow>, Failure> {
        let filter = format!("{} {more}", self.filter);
        let asked = ListRequest::first(&filter, LIMIT_MAX).by("-changed");
        let (mut tasks, _) = first::<TaskRow>(session, "tasks", &asked)?;
        // Filters ignore case, and match parts of ids.
        let is_own = if self.is_job { is_of_job } else { is_of_app };
        tasks.retain(|task| is_own(&task.task_id, &self.name));
        Ok(tasks)
    }

    /// Chooses a task for a command that only reads: a healthy one if there is one, and otherwise
    /// the one that ended last. Tells the user which one, if there was a choice.
    pub fn choose(&self, session: &mut Session<'_, '_>) -> Result<Option<TaskRow>, Failure> {
        let live = self.tasks(session, "state:live")?;
        // The last criterion keeps the choice the same for consecutive commands.
        let best = live.iter().min_by_key(|task| {
            let is_running = task.state == TaskState::Running && !task.agent_is_silent;
            (!is_running, task.healthy == Some(false), &task.task_id)
        });
        let Some(task) = best else {
            let last = self.tasks(session, "")?.into_iter().next();
            if let Some(task) = last.as_ref().filter(|_| !self.is_job) {
                let (name, id) = (short(&self.name), short(&label(&task.task_id)));
                let ago = age(session.now().since(task.changed_at));
                session.hint(format_args!(
                    "No instance of {name} runs. Using {id}, which ended {ago} ago."
                ));
            }
            return Ok(last);
        };
        if live.len() > 1 {
            let id = short(&label(&task.task_id));
            let host = short(task.shown_host());
            let all = counted(live.len(), "tasks");
            let name = short(&self.name);
            session.hint(format_args!(
                "Using {id} on {host}, one of {all} of {name}."
            ));
        }
        Ok(Some(task.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: &str = "shop_web.v2.59cf1a2b-0000-4000-8000-000000000000";
    const POD: &str = "shop.59cf1a2b-0000-4000-8000-000000000000_db";

    #[test]
    fn each_short_form_that_is_shown_is_accepted() {
        assert_eq!(abbreviated(APP), "shop_web.v2.59cf1a2b");
        assert_eq!(abbreviated(POD), "shop.59cf1a2b_db");
        assert_eq!(abbreviated("cart.17"), "cart.17");
        for id in [APP, POD] {
            for name in [&abbreviated(id), &label(id), "59cf1a2b"] {
                assert!(is_short_for(name, id), "{name} {id}");
            }
            for name in ["59cf", "web.59cf1a2b", "59cf1a2b_log"] {
                assert!(!is_short_for(name, id), "{name} {id}");
            }
        }
    }

    #[test]
    fn a_name_must_match_whole() {
        assert!(is_of_app(APP, "/shop/web.v2") && is_of_app(POD, "shop"));
        assert!(!is_of_app(APP, "/shop/web") && !is_of_app(APP, "/shop"));
        assert!(is_of_job("ct:1:0:backup:", "backup") && !is_of_job("ct:1:0:backup:", "back"));
    }
}
