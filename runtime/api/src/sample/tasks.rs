use super::random::Random;
use super::{NOW, ago};
use crate::model::{
    Agent, Amounts, Cluster, Describe, Framework, FrameworkState, OfferHistory, PastOffer, Port,
    Status, Task, TaskState,
};
use crate::time::{DAY, HOUR, MINUTE, Moment, SECOND};
use std::sync::Arc;

/// A sample app: its name, the index of its framework, and the CPUs and MiB of memory per task.
struct App(&'static str, usize, f64, f64);

const FRAMEWORKS: &[(&str, &str)] = &[
    ("marathon", "web"),
    ("spark", "etl"),
    ("cassandra", "db"),
    ("chronos", "batch"),
];

const APPS: &[App] = &[
    App("cart", 0, 1.0, 512.0),
    App("search", 0, 2.0, 4096.0),
    App("checkout", 0, 0.5, 1024.0),
    App("images", 0, 0.25, 256.0),
    App("etl", 1, 4.0, 8192.0),
    App("node", 2, 4.0, 16384.0),
    App("report", 3, 1.0, 2048.0),
];

#[derive(Debug)]
struct Info(Arc<str>, Arc<str>);

impl Describe for Info {
    fn json(&self) -> serde_json::Value {
        serde_json::json!({
            "task_id": { "value": *self.0 },
            "name": *self.1,
            "command": { "shell": true, "value": "./bin/server --port $PORT0" },
            "container": { "type": "MESOS", "docker": { "image": "registry.example/app:41" } },
        })
    }
}

/// Adds frameworks, and places their tasks on the cluster's existing agents.
pub fn add(cluster: &mut Cluster, random: &mut Random, count: usize, has_trouble: bool) {
    let names = FRAMEWORKS.iter().enumerate().take(count);
    let frameworks: Vec<Arc<str>> = names
        .map(|(index, _)| Arc::from(format!("d3f1-{index:04}")))
        .collect();
    for (index, id) in frameworks.iter().enumerate() {
        cluster.put_framework(framework(cluster, index, id, has_trouble));
    }
    let apps: Vec<Arc<str>> = APPS.iter().map(|app| app.0.into()).collect();
    let roles: Vec<Arc<str>> = FRAMEWORKS
        .iter()
        .map(|(_, role)| Arc::from(*role))
        .collect();
    let mut agents: Vec<_> = cluster.agents().values().cloned().collect();
    let reserved = agents.len().max(1);
    let mut hosts = 0;
    for number in 0..count {
        let index = if count == 1 {
            0
        } else {
            random.below(20) as usize % APPS.len()
        };
        let App(_, framework, cpus, mem) = APPS[index];
        let resources = Amounts::new(cpus, mem, if framework == 2 { 10_240.0 } else { 0.0 }, 0.0);
        // Continue from the last agent used, and take the first with enough capacity.
        let room = (0..reserved)
            .map(|next| (hosts + next) % reserved)
            .find(|at| {
                let free = agents[*at].free;
                free.cpus >= resources.cpus && free.mem >= resources.mem
            });
        let Some(at) = room else { break };
        hosts = (at + 1) % reserved;
        let agent = &mut agents[at];
        let state = state(random, number, agent.state.is_away(), has_trouble);
        let occupies = state.is_live();
        if occupies {
            agent.free -= resources;
        }
        let age = if state == TaskState::Running {
            random.below(9 * DAY)
        } else {
            random.below(HOUR)
        };
        let statuses = statuses(state, age, &apps[index]);
        let id: Arc<str> = format!("{}.{number}", apps[index]).into();
        cluster.put_task(Task {
            info: Some(Arc::new(Info(id.clone(), apps[index].clone()))),
            id,
            framework_id: frameworks[framework].clone(),
            agent_id: agent.id.clone(),
            name: apps[index].clone(),
            role: roles[framework].clone(),
            executor_id: Arc::default(),
            state,
            changed_at: statuses.last().map_or(NOW, |status| status.at),
            resources,
            occupies,
            has_volume: false,
            former_agent_id: None,
            ports: ports(framework, number),
            labels: Arc::default(),
            healthy: (framework == 0 && state == TaskState::Running).then_some(number % 97 != 5),
            unacknowledged_since: None,
            statuses,
        });
    }
    measure(cluster, agents);
}

/// Generates the ports of a sample task. Tasks of the services framework (number 0) get one port,
/// and all others get none.
fn ports(framework: usize, number: usize) -> Arc<[Port]> {
    let port = Port {
        number: 31_000 + (number % 1000) as u16,
        name: "http".into(),
    };
    if framework == 0 {
        [port].into()
    } else {
        Arc::default()
    }
}

/// Puts the agents back into the sample cluster, each with a made-up resource usage: a fixed
/// fraction of what is allocated on it.
fn measure(cluster: &mut Cluster, agents: Vec<Agent>) {
    for agent in agents {
        let given = agent.total.without(&agent.free);
        let used = Amounts {
            cpus: given.cpus * 4 / 10,
            mem: given.mem * 7 / 10,
            disk: given.disk / 3,
            gpus: given.gpus,
        };
        let id = agent.id.clone();
        cluster.put_agent(agent);
        let all = (Arc::default(), Arc::default());
        cluster.put_measured(&id, Some([(all, used)].into()));
    }
}

fn state(random: &mut Random, number: usize, is_away: bool, has_trouble: bool) -> TaskState {
    if is_away {
        return TaskState::Unreachable;
    }
    match random.below(1000) {
        0..=9 => TaskState::Finished,
        10..=12 => TaskState::Staging,
        13 if has_trouble => TaskState::Killing,
        14..=17 if has_trouble => TaskState::Failed,
        18 if has_trouble => TaskState::Error,
        _ if has_trouble && number < 40 && number.is_multiple_of(5) => TaskState::Failed,
        _ => TaskState::Running,
    }
}

fn statuses(state: TaskState, age: u64, app: &str) -> Arc<[Status]> {
    let at = |before| ago(age + before);
    let status = |state, at: Moment| Status {
        state,
        at,
        reason: None,
        message: Arc::default(),
    };
    let staging = status(TaskState::Staging, at(38 * SECOND));
    let running = status(TaskState::Running, at(36 * SECOND));
    let mut last = status(state, at(0));
    match state {
        TaskState::Staging => return [last].into(),
        TaskState::Running => return [staging, last].into(),
        TaskState::Failed => {
            last.reason = Some("REASON_CONTAINER_LIMITATION_MEMORY".into());
            last.message = match app {
                "cart" => "Memory limit exceeded: 512 MiB; exit status 137".into(),
                _ => "Command exited with status 1".into(),
            };
        }
        TaskState::Error => {
            last.reason = Some("REASON_TASK_INVALID".into());
            last.message = "Port 80 is not in the offer".into();
            return [last].into();
        }
        TaskState::Unreachable => last.reason = Some("REASON_SLAVE_REMOVED".into()),
        _ => {}
    }
    [staging, running, last].into()
}

fn framework(cluster: &Cluster, index: usize, id: &Arc<str>, has_trouble: bool) -> Framework {
    let (name, role) = FRAMEWORKS[index];
    let is_away = has_trouble && name == "spark";
    let roles: Arc<[Arc<str>]> = [Arc::from(role)].into();
    let newest = cluster
        .agents()
        .values()
        .take(12)
        .enumerate()
        .map(|(index, agent)| PastOffer {
            at: ago((12 - index as u64) * 90 * SECOND),
            agent_id: agent.id.clone(),
            hostname: agent.hostname.clone(),
            role: role.into(),
            resources: agent.total,
            outcome: if index % 3 == 0 {
                "used: cart.18".into()
            } else {
                "refused for 2 min".into()
            },
        });
    Framework {
        id: id.clone(),
        name: name.into(),
        user: "root".into(),
        principal: name.into(),
        hostname: format!("scheduler-{index}.example").into(),
        asks_for: Arc::default(),
        is_exposed: false,
        api: crate::schedulers::Api::named(name),
        webui_url: format!("http://{name}.example:8080/").into(),
        suppressed: if name == "chronos" {
            roles.clone()
        } else {
            Arc::default()
        },
        roles,
        capabilities: ["MULTI_ROLE", "PARTITION_AWARE"].map(Arc::from).into(),
        state: if is_away {
            FrameworkState::Away
        } else {
            FrameworkState::Connected
        },
        since: if is_away {
            ago(5 * MINUTE)
        } else {
            ago(8 * DAY)
        },
        registered_at: ago(8 * DAY),
        ends_at: is_away.then_some(Moment(NOW.0 + 7 * DAY - 5 * MINUTE)),
        offers: OfferHistory {
            is_timing_out: false,
            last_offered_at: Some(ago(if has_trouble { 6 * MINUTE } else { 2 * SECOND })),
            used: 812,
            refused: 40_112,
            newest: newest.collect(),
        },
    }
}
