//! Finds the task that the user specified, and its container.

use super::super::leader_page;
use crate::show::instances::{is_of_app, is_of_job, is_short_for, label};
use serde::Deserialize;
use tepui_api::encoded;
use tepui_apps::SCRATCH_MARK;
use tepui_core::ids::AgentId;
use tepui_mesos::v1::ContainerId;
use tepui_process::cli::report;
use tepui_process::net::find::Masters;

/// The maximum number of tasks listed for an ambiguous name.
const LISTED_MAX: usize = 10;

/// The states of tasks that have not ended.
const LIVING: [&str; 5] = [
    "TASK_STAGING",
    "TASK_STARTING",
    "TASK_RUNNING",
    "TASK_KILLING",
    "TASK_UNREACHABLE",
];

/// The container of a task.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) agent_id: AgentId,
    pub(super) container_id: ContainerId,
}

/// The part of the master's `/tasks` response that this command reads.
#[derive(Debug, Deserialize)]
struct Page {
    tasks: Vec<Task>,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct Task {
    id: String,
    framework_id: String,
    slave_id: String,
    state: String,
    #[serde(default)]
    statuses: Vec<Status>,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct Status {
    container_status: Option<ContainerStatus>,
    healthy: Option<bool>,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct ContainerStatus {
    container_id: Option<Id>,
}

/// A container's id, as it is read from a JSON response.
#[derive(Clone, Debug, Default, Deserialize)]
struct Id {
    value: String,
    parent: Option<Box<Id>>,
}

impl Id {
    fn to_message(&self) -> ContainerId {
        ContainerId {
            value: Some(self.value.clone()),
            parent: self.parent.as_ref().map(|id| Box::new(id.to_message())),
        }
    }
}

impl Task {
    fn is_living(&self) -> bool {
        LIVING.contains(&self.state.as_str())
    }

    fn is_unhealthy(&self) -> bool {
        let mut statuses = self.statuses.iter().rev();
        statuses.find_map(|status| status.healthy) == Some(false)
    }

    fn target(&self) -> Result<Target, String> {
        let Task { id, state, .. } = self;
        let mut containers = self
            .statuses
            .iter()
            .rev()
            .filter_map(|status| status.container_status.as_ref());
        let container = containers.find_map(|status| status.container_id.as_ref());
        let container = container.ok_or_else(|| {
            format!("task '{id}' has no container yet: it is {state}; try again in a moment")
        })?;
        Ok(Target {
            agent_id: AgentId::new(&self.slave_id).map_err(|error| error.to_string())?,
            container_id: container.to_message(),
        })
    }
}

/// Queries the leader for the task whose id is or contains `wanted`, or for one of the tasks of
/// the app, pod or job `wanted`.
///
/// # Errors
/// If no task matches, the task has finished, or several tasks match.
pub(super) async fn find(
    masters: &Masters,
    wanted: &str,
    framework: Option<&str>,
) -> Result<Target, String> {
    let framework = framework
        .map(|id| format!("&framework_id={}", encoded(id)))
        .unwrap_or_default();
    let exact = format!("/tasks?limit=-1&task_id={}{framework}", encoded(wanted));
    let mut tasks = ask(masters, &exact).await?;
    if tasks.is_empty() {
        // The list of all tasks may be long, so it is requested only if it is needed.
        tasks = ask(masters, &format!("/tasks?limit=-1{framework}")).await?;
    }
    let instances = instances(&tasks, wanted);
    let Some(task) = instances.first() else {
        return choose(&tasks, wanted)?.target();
    };
    if instances.len() > 1 {
        let [id, name] = [&label(&task.id), wanted].map(crate::find::short);
        let count = instances.len();
        report(format_args!("using {id}, one of {count} tasks of {name}"));
    }
    task.target()
}

/// The active tasks of the app or pod `wanted`, or else of the job. Healthy ones come first.
fn instances<'a>(tasks: &'a [Task], wanted: &str) -> Vec<&'a Task> {
    let living = || tasks.iter().filter(|task| task.is_living());
    let mut found = Vec::from_iter(living().filter(|task| is_of_app(&task.id, wanted)));
    if found.is_empty() {
        found.extend(living().filter(|task| is_of_job(&task.id, wanted)));
    }
    found.sort_by_key(|task| (task.state != "TASK_RUNNING", task.is_unhealthy(), &task.id));
    found
}

async fn ask(masters: &Masters, path: &str) -> Result<Vec<Task>, String> {
    let body = leader_page(masters, path)
        .await
        .map_err(|error| error.to_string())?;
    let page: Result<Page, _> = serde_json::from_slice(&body);
    let page = page.map_err(|error| format!("cannot read {path} of the leader: {error}"))?;
    Ok(page.tasks)
}

/// Returns the only active task that matches. An exact id match wins, even if that task has
/// finished.
fn choose<'a>(tasks: &'a [Task], wanted: &str) -> Result<&'a Task, String> {
    let exact = tasks.iter().filter(|task| task.id == wanted);
    let mut found: Vec<&Task> = exact.collect();
    if found.is_empty() {
        found = tasks
            .iter()
            .filter(|task| task.id.contains(wanted) || is_short_for(wanted, &task.id))
            .collect();
    }
    let is_app = found.is_empty() && wanted.contains('/');
    if is_app {
        // The tasks of `/shop/web` have ids such as `shop_web.UUID`.
        let flat = wanted.trim_matches('/').replace('/', "_");
        let is_own = |task: &&Task| {
            // A restore's scratch task does not have the app's data.
            let parts = task.id.rsplit_once('.');
            parts.is_some_and(|(app, last)| app == flat && !last.starts_with(SCRATCH_MARK))
        };
        found = tasks.iter().filter(is_own).collect();
    }
    let (living, ended): (Vec<&Task>, Vec<&Task>) =
        found.into_iter().partition(|task| task.is_living());
    match (living.as_slice(), ended.as_slice()) {
        ([task], _) => Ok(task),
        ([], []) if is_app => Err(format!(
            "there is no task of an app {wanted}: see `tepui apps`"
        )),
        ([], []) => Err(format!("there is no task whose id contains '{wanted}'")),
        ([], [task, ..]) => Err(format!("task '{}' has ended: {}", task.id, task.state)),
        (several, _) => {
            let lines = several
                .iter()
                .take(LISTED_MAX)
                .map(|task| format!("\n  {} of {}", task.id, task.framework_id));
            let mut list: String = lines.collect();
            if several.len() > LISTED_MAX {
                list.push_str("\n  ..");
            }
            let count = several.len();
            Err(format!(
                "'{wanted}' matches {count} tasks; specify one of them, or its --framework:{list}"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(wanted: &str) -> Result<String, String> {
        let tasks = [
            ("web.1", "F1", "TASK_RUNNING"),
            ("web.12", "F1", "TASK_RUNNING"),
            ("db.1", "F1", "TASK_RUNNING"),
            ("db.1", "F2", "TASK_KILLED"),
            ("shop_cart.a", "F1", "TASK_RUNNING"),
            ("shop_cart.v2.b", "F1", "TASK_RUNNING"),
            ("job", "F2", "TASK_FAILED"),
            ("job.7", "F2", "TASK_FINISHED"),
        ];
        let tasks = tasks.map(|(id, framework_id, state)| Task {
            id: id.to_owned(),
            framework_id: framework_id.to_owned(),
            state: state.to_owned(),
            ..Task::default()
        });
        choose(&tasks, wanted).map(|task| format!("{} of {}", task.id, task.framework_id))
    }

    #[test]
    fn a_unique_part_of_an_id_is_enough() {
        assert_eq!(chosen("web.1").unwrap(), "web.1 of F1");
        assert_eq!(chosen("12").unwrap(), "web.12 of F1");
        assert_eq!(chosen("db").unwrap(), "db.1 of F1");
        assert_eq!(chosen("/shop/cart").unwrap(), "shop_cart.a of F1");
        assert!(chosen("/cart").unwrap_err().contains("`tepui apps`"));
    }

    #[test]
    fn a_running_and_healthy_instance_of_an_app_comes_first() {
        let task = |app: &str, digit: char, state: &str, healthy| Task {
            id: format!("{app}.{digit}0000000-0000-4000-8000-000000000000"),
            state: state.to_owned(),
            statuses: vec![Status {
                container_status: None,
                healthy,
            }],
            ..Task::default()
        };
        let tasks = [
            task("shop_api", '1', "TASK_STAGING", None),
            task("shop_api", '2', "TASK_RUNNING", Some(false)),
            task("shop_api", '3', "TASK_RUNNING", Some(true)),
            task("shop_api", '4', "TASK_FAILED", None),
            task("old_shop_api", '0', "TASK_RUNNING", None),
        ];
        let found = instances(&tasks, "/shop/api");
        let labels = Vec::from_iter(found.iter().map(|task| label(&task.id)));
        assert_eq!(labels, ["30000000", "20000000", "10000000"]);
    }

    #[test]
    fn the_error_says_what_is_there() {
        let several = chosen("web").unwrap_err();
        assert!(several.contains("matches 2 tasks") && several.contains("\n  web.12 of F1"));
        assert!(
            chosen("job")
                .unwrap_err()
                .contains("'job' has ended: TASK_FAILED")
        );
        assert!(chosen("job.").unwrap_err().contains("TASK_FINISHED"));
        assert!(chosen("nope").unwrap_err().contains("'nope'"));
    }
}
