//! Builds an export from a snapshot of version 1, which Tepui 0.2.0 saved. It has the same keys as
//! a master's JSON endpoints, plus the definitions under `apps` and `jobs`.

mod adopt;
mod resources;

use adopt::{Instance, Listed};
use resources::{Host, amounts};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::PathId;
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use tepui_core::model::{AgentMark, Capabilities, FrameworkInfo, Quota, TaskState};
use tepui_core::resources::{Resources, Role, Scalar};
use tepui_core::time::Wall;
use tepui_export::{Executor, Export, Framework, Gap, Scheduler, Task, without_program};
use tepui_formats::TaskIdParts;
use tepui_workload::SecretVersions;

/// An arbitrary time. A 0.2.0 snapshot has no timestamp, and nothing in it depends on one.
const TAKEN_AT: Wall = Wall(1_767_225_600_000);

type Hosts = BTreeMap<AgentId, Host>;

/// The items of a JSON array; empty for any other value.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes it so")]
fn failure(error: impl ToString) -> String {
    error.to_string()
}

/// Converts a 0.2.0 snapshot to an export.
///
/// # Errors
/// If a value is invalid.
pub(crate) fn export(copy: &Value) -> Result<Export, String> {
    let mut export = Export {
        taken_at: TAKEN_AT,
        gaps: [Gap::Described].into(),
        // These were the defaults of release 0.2.0.
        settings: tepui_core_master::leading::Config::of_mesos(),
        secrets: SecretVersions::new(BTreeMap::new()),
        ..Export::default()
    };
    if copy["jobs_hidden"] == true {
        export.gaps.insert(Gap::HiddenJobs);
    }
    add_roles(&mut export, &copy["roles"])?;
    let mut hosts = Hosts::new();
    for (agent, port) in items(&copy["slaves"]).iter().zip(5051..=u16::MAX) {
        let id = AgentId::new(text(&agent["id"])).map_err(failure)?;
        if agent["active"] == false || agent["deactivated"] == true {
            export
                .operator
                .marks
                .insert(id.clone(), AgentMark::default());
        }
        let host = Host::of(agent, &id, port).map_err(|why| format!("agent {id}: {why}"))?;
        hosts.insert(id, host);
    }
    // Add the apps first, because only they require specific ports and reservations.
    let has = |things: &str, framework: &Value| {
        framework["id"].is_string() && framework["id"] == copy[things]["framework_id"]
    };
    let mut frameworks = Vec::from_iter(items(&copy["frameworks"]));
    frameworks.sort_by_key(|framework| !has("apps", framework));
    for page in frameworks {
        let mut framework = framework(page)?;
        let mut tasks = Vec::from_iter(items(&page["tasks"]));
        let mut executors = Vec::from_iter(items(&page["executors"]));
        if has("apps", page) {
            let apps = listed_apps(&copy["apps"], &mut tasks, &mut executors)?;
            export.secrets = adopt::apps(&mut framework, &apps, &mut hosts)?;
        } else if has("jobs", page) {
            framework.scheduler = Some(Scheduler::Jobs(tepui_export::Jobs {
                definitions: jobs(&copy["jobs"])?,
                default_size: None,
            }));
        }
        add_work(&mut framework, &tasks, &executors, &mut hosts)?;
        export.frameworks.push(framework);
    }
    export.agents = Hosts::into_iter(hosts)
        .map(|(id, host)| (id, host.into_agent()))
        .collect();
    Ok(export)
}

fn add_roles(export: &mut Export, roles: &Value) -> Result<(), String> {
    for page in items(roles) {
        let role = Role::new(text(&page["name"])).map_err(failure)?;
        let mut quota = Quota::default();
        for (name, amount) in amounts(&page["quota"]["guarantee"])? {
            quota.guarantees.add_milli(&name.into(), amount.milli());
        }
        for (name, amount) in amounts(&page["quota"]["limit"])? {
            quota.limits.set(name, amount);
        }
        if let Some(weight) = page["weight"].as_f64().filter(|weight| *weight != 1.0) {
            let weight = Scalar::from_f64(weight).map_err(failure)?;
            export.operator.weights.insert(role.clone(), weight);
        }
        if !quota.is_default() && role.parent().is_none() {
            export.operator.quotas.insert(role, quota);
        }
    }
    Ok(())
}

fn framework(page: &Value) -> Result<Framework, String> {
    let role = page["roles"][0].as_str().or(page["role"].as_str());
    let info = FrameworkInfo {
        id: Some(FrameworkId::new(text(&page["id"])).map_err(failure)?),
        user: "root".into(),
        name: text(&page["name"]).into(),
        roles: vec![Role::new(role.unwrap_or("*")).map_err(failure)?],
        failover_timeout: std::time::Duration::from_secs(604_800),
        checkpoint: true,
        // The capabilities of `tepui service`, which is the only simulated framework.
        capabilities: Capabilities {
            partition_aware: true,
            multi_role: true,
            gpu_resources: true,
            task_killing_state: true,
            reservation_refinement: true,
            ..Capabilities::default()
        },
        principal: None,
        hostname: String::new(),
        webui_url: None,
        wants: BTreeMap::new(),
        verbatim: Arc::default(),
    };
    Ok(Framework {
        info: Arc::new(info),
        is_connected: true,
        tasks: Vec::new(),
        executors: Vec::new(),
        scheduler: None,
    })
}

fn jobs(list: &Value) -> Result<Vec<tepui_jobs::Job>, String> {
    let read = |item: &Value| tepui_formats::job(&item["definition"], TAKEN_AT).map_err(failure);
    let jobs = items(&list["items"]).iter().map(read);
    jobs.map(|read| Ok(without_program(&read?.0))).collect()
}

/// Reads the apps, and takes their instances out of `tasks` and `executors`.
fn listed_apps(
    list: &Value,
    tasks: &mut Vec<&Value>,
    executors: &mut Vec<&Value>,
) -> Result<Vec<Listed>, String> {
    let mut apps: BTreeMap<PathId, Listed> = BTreeMap::new();
    for item in items(&list["items"]) {
        let definition = item["progress"].get("spec").unwrap_or(&item["definition"]);
        let scaled = item["scaled_to"]
            .as_u64()
            .or(item["progress"]["autoscale"]["instances"].as_u64());
        for mut app in tepui_formats::apps(definition).map_err(failure)? {
            app.take_program();
            app.set_program("program 1");
            let listed = Listed {
                scaled: scaled.and_then(|count| u32::try_from(count).ok()),
                instances: BTreeMap::new(),
                app,
            };
            apps.insert(listed.app.id.clone(), listed);
        }
    }
    let mut adopt = |page: &Value, id: &str| {
        let parts = TaskIdParts::parse(id)?;
        let listed = apps.get_mut(&parts.app_id()?)?;
        let agent_id = AgentId::new(text(&page["slave_id"])).ok()?;
        let instance = listed.instances.entry(parts.instance_id.into());
        let instance = instance.or_insert_with(|| Instance::on(agent_id));
        instance.add_ports(text(&page["resources"]["ports"]));
        Some(())
    };
    // Adopt each task of an app as an instance of that app, and remove it from `tasks`. A task that
    // is being killed stays in `tasks`, because it still uses resources but no longer counts as an
    // instance.
    tasks
        .retain(|task| task["state"] == "TASK_KILLING" || adopt(task, text(&task["id"])).is_none());
    executors.retain(|executor| adopt(executor, text(&executor["executor_id"])).is_none());
    Ok(apps.into_values().collect())
}

/// Adds tasks and executors that are not simulated, and only use resources.
fn add_work(
    framework: &mut Framework,
    tasks: &[&Value],
    executors: &[&Value],
    hosts: &mut Hosts,
) -> Result<(), String> {
    let own_role = framework.info.roles[0].clone();
    let mut take = |page: &Value| -> Result<Option<(AgentId, Resources)>, String> {
        let agent_id = AgentId::new(text(&page["slave_id"])).ok();
        let Some((host, agent_id)) = agent_id.and_then(|id| Some((hosts.get_mut(&id)?, id))) else {
            return Ok(None);
        };
        let role = Role::new(text(&page["role"])).unwrap_or_else(|_| own_role.clone());
        Ok(Some((agent_id, host.take(&page["resources"], &role)?)))
    };
    for page in tasks {
        if let Some((agent_id, resources)) = take(page)? {
            framework.tasks.push(Task {
                id: TaskId::new(text(&page["id"])).map_err(failure)?,
                name: text(&page["name"]).into(),
                agent_id,
                resources,
                executor_id: ExecutorId::new(text(&page["executor_id"])).ok(),
                state: TaskState::Running,
                is_healthy: None,
                started_at: TAKEN_AT,
                is_preempted: false,
                group: None,
                mounts: Vec::new(),
                grace: std::time::Duration::ZERO,
            });
        }
    }
    for page in executors {
        if let Some((agent_id, resources)) = take(page)? {
            framework.executors.push(Executor {
                id: ExecutorId::new(text(&page["executor_id"])).map_err(failure)?,
                agent_id,
                resources,
                is_default: false,
            });
        }
    }
    Ok(())
}
