//! `/sandboxes`: finds the sandboxes of finished tasks by searching the disk. Neither a new leader
//! nor a restarted agent has a record of these tasks.

use super::AgentHttp;
use crate::node::history::{AgentHistory, TaskEntry};
use axum::extract::State;
use axum::response::Response;
use serde_json::{Value, json as value};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use tepui_core::access::Action;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Parameters, json};

/// The maximum number of tasks in a response.
const FOUND_MAX: usize = 32;

/// The maximum number of executor directories that one search for tasks examines.
const DIRECTORIES_MAX: usize = 500_000;

/// The longest name or message in a response, in characters.
const TEXT_MAX: usize = 1_000;

/// The id of a Marathon custom executor is this prefix followed by its task's id.
const EXECUTOR_PREFIX: &str = "marathon-";

/// The tasks to search for. If a framework is given, `name` must be a task's whole id. Otherwise it
/// matches any part of an id.
struct TaskQuery {
    name: String,
    framework_id: Option<String>,
}

impl TaskQuery {
    fn has_framework(&self, id: &str) -> bool {
        self.framework_id.as_ref().is_none_or(|own| own == id)
    }

    fn has_task(&self, id: &str) -> bool {
        match self.framework_id {
            Some(_) => id == self.name,
            None => id.contains(&self.name),
        }
    }
}

/// The agent's recorded tasks, keyed first by framework id and executor id, and then by task id.
type Recorded = BTreeMap<(String, String), BTreeMap<String, TaskEntry>>;

/// Handles `/sandboxes?name=..[&framework_id=..]`. An exact match comes first, then the newest
/// tasks.
pub async fn find(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Response {
    let sought = TaskQuery {
        name: asked.get("name").unwrap_or_default().to_owned(),
        framework_id: asked.get("framework_id").map(str::to_owned),
    };
    let searching = tepui_spawn::spawn_blocking(move || {
        let history = agent.visible(caller.rights(), &[Action::AccessSandboxes]);
        let own_id = value!(history.agent_id.as_ref().map_or("", |id| id.as_str()));
        let recorded = recorded(&history, &sought);
        let is_allowed = |sandbox: &Path| {
            let owners = |directory: File| agent.executors.owners_of_sandbox(&directory.into());
            caller.sees_all()
                || File::open(sandbox).map(owners).is_ok_and(|owners| {
                    let mut all = owners.iter();
                    all.all(|owner| caller.may(Action::AccessSandboxes, &owner.work().object()))
                })
        };
        let mut found = search(&agent.work_dir.sandboxes(), &sought, &recorded, is_allowed);
        for task in &mut found {
            task["found_by"] = own_id.clone();
        }
        found
    });
    match searching.await {
        Ok(found) => json(&found, None),
        Err(_) => ending(),
    }
}

/// The matching tasks of which the agent still has a record.
fn recorded(history: &AgentHistory, sought: &TaskQuery) -> Recorded {
    let mut recorded = Recorded::new();
    let frameworks = history.completed().chain(&history.frameworks);
    for (id, framework) in frameworks.filter(|(id, _)| sought.has_framework(id.as_str())) {
        // Oldest first, so that the newest run replaces others with the same id.
        let executors = framework.completed_executors.iter();
        for executor in executors.chain(framework.executors.values()) {
            let key = (id.to_string(), executor.info.executor_id.to_string());
            let matching = recorded.entry(key).or_default();
            let tasks = executor.completed_tasks.iter();
            for task in tasks.chain(executor.tasks.values()) {
                let task_id = task.info.task_id.as_str();
                if sought.has_task(task_id) || *task.info.name == *sought.name {
                    matching.insert(task_id.to_owned(), task.clone());
                }
            }
        }
    }
    recorded
}

/// Lists the name and the path of each entry in `directory`. Names that come from requests are only
/// compared with these names, and never become part of a path.
fn children(directory: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
}

/// Searches for the sandboxes that match `sought`, in the directories of all agent ids that this
/// agent has had.
fn search(
    agents: &Path,
    sought: &TaskQuery,
    recorded: &Recorded,
    is_allowed: impl Fn(&Path) -> bool,
) -> Vec<Value> {
    let mut found = Vec::new();
    let mut left = DIRECTORIES_MAX;
    for (agent_id, agent) in children(agents) {
        let frameworks = children(&agent.join("frameworks"));
        for (framework_id, framework) in frameworks.filter(|(id, _)| sought.has_framework(id)) {
            for (executor_id, executor) in children(&framework.join("executors")).take(left) {
                left -= 1;
                let key = (framework_id.clone(), executor_id);
                let sandbox = executor.join("runs/latest");
                let tasks = match recorded.get(&key) {
                    Some(tasks) => ended_tasks(tasks),
                    None => unrecorded_tasks(&key.1, &sandbox, sought),
                };
                if tasks.is_empty() || !is_allowed(&sandbox) {
                    continue;
                }
                for mut task in tasks {
                    // The sandbox may have been deleted.
                    let Some(changed) = changed_millis(&sandbox) else {
                        break;
                    };
                    task["agent_id"] = value!(agent_id);
                    task["framework_id"] = value!(framework_id);
                    task["executor_id"] = value!(key.1);
                    let ended = task["ended_millis"].as_u64().unwrap_or(changed);
                    task["ended_millis"] = value!(ended);
                    found.push((task["task_id"] != *sought.name, Reverse(ended), task));
                }
                if found.len() > 2 * FOUND_MAX {
                    keep_best(&mut found);
                }
            }
        }
    }
    keep_best(&mut found);
    found.into_iter().map(|(.., task)| task).collect()
}

fn keep_best(found: &mut Vec<(bool, Reverse<u64>, Value)>) {
    found.sort_by_key(|(is_partial, ended, _)| (*is_partial, *ended));
    found.truncate(FOUND_MAX);
}

fn changed_millis(sandbox: &Path) -> Option<u64> {
    let changed = fs::metadata(sandbox).ok()?.modified().ok()?;
    let since = changed.duration_since(UNIX_EPOCH).unwrap_or_default();
    Some(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn ended_tasks(tasks: &BTreeMap<String, TaskEntry>) -> Vec<Value> {
    let ended = tasks.values().filter(|task| task.state().is_terminal());
    ended.map(described).collect()
}

/// The matching tasks of an executor of which only the sandbox is left. A command task has the same
/// id as its executor, and the tasks of a group are listed in the sandbox's `tasks` directory.
fn unrecorded_tasks(executor_id: &str, sandbox: &Path, sought: &TaskQuery) -> Vec<Value> {
    let own = executor_id.strip_prefix(EXECUTOR_PREFIX);
    let mut ids = vec![
        own.filter(|id| *id == sought.name)
            .unwrap_or(executor_id)
            .to_owned(),
    ];
    let group = sandbox.join("tasks");
    // Do not follow a symlink here. A task owns its sandbox, and could link to any directory of the
    // host.
    if fs::symlink_metadata(&group).is_ok_and(|entry| entry.is_dir()) {
        ids.extend(children(&group).take(FOUND_MAX).map(|(id, _)| id));
    }
    ids.retain(|id| sought.has_task(id));
    ids.iter().map(|id| value!({ "task_id": id })).collect()
}

fn described(task: &TaskEntry) -> Value {
    let info = &task.info;
    let last = task.statuses.last();
    let start = |text: &str| text.chars().take(TEXT_MAX).collect::<String>();
    let amount = |name: &'static str| (name, info.resources.scalar(name).to_f64());
    let mut resources = info.resources.iter();
    let role = resources.find_map(|item| item.kind.allocation.as_ref());
    value!({
        "task_id": info.task_id.as_str(),
        "name": start(&info.name),
        "role": role.map(ToString::to_string),
        "resources": BTreeMap::from(["cpus", "mem", "disk", "gpus"].map(amount)),
        "state": task.state().name(),
        "message": start(last.map_or("", |status| &status.message)),
        "ended_millis": last.map(|status| status.timestamp.0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_alone_is_enough_to_find_a_task() {
        let directory = tempfile::tempdir().unwrap();
        for (agent, executor) in [("S1", "web.1"), ("S2", "web.10"), ("S2", "marathon-db.1")] {
            let run = format!("{agent}/frameworks/F/executors/{executor}/runs/latest");
            fs::create_dir_all(directory.path().join(run)).unwrap();
        }
        fs::create_dir_all(
            directory
                .path()
                .join("S2/frameworks/F/executors/web.11/runs"),
        )
        .unwrap();
        let member = "S2/frameworks/F/executors/pod/runs/latest/tasks/side";
        fs::create_dir_all(directory.path().join(member)).unwrap();
        let found = |name: &str, framework_id: Option<&str>| {
            let sought = TaskQuery {
                name: name.to_owned(),
                framework_id: framework_id.map(str::to_owned),
            };
            let found = search(directory.path(), &sought, &Recorded::new(), |_| true);
            let ids = |task: &Value| format!("{} {}", task["agent_id"], task["task_id"]);
            let ids: Vec<String> = found.iter().map(ids).collect();
            ids.join(", ").replace('"', "")
        };
        assert_eq!(found("web.1", None), "S1 web.1, S2 web.10");
        assert_eq!(found("web.1", Some("F")), "S1 web.1");
        assert_eq!(found("db.1", Some("F")), "S2 db.1");
        assert_eq!(found("side", None), "S2 side");
        assert_eq!(found("web.1", Some("G")), "");
        assert_eq!(found("../executors/web.1", Some("F")), "");
    }
}
