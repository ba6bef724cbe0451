//! Adds batch work to a generated cluster, with preemption, holds, GPUs and regions.

use crate::apps::{Kind, TEAM, pick};
use crate::cluster::Cluster;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::model::{Domain, Quota};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::Rng;
use tepui_export::JOBS_PREFIX;

/// The role of all batch work.
pub const BATCH: &str = "batch";
/// The name of the job that a change runs.
pub const JOB: &str = "report";

/// The batch work of a cluster, apart from [`Cluster::other_tasks`].
#[derive(Clone, Debug, Default)]
pub enum Batch {
    /// The cluster has no scheduler of jobs.
    #[default]
    None,
    /// A scheduler of jobs in this role, with these jobs. Their runs last longer than a case.
    Jobs {
        role: &'static str,
        jobs: Vec<Value>,
    },
    /// The queue, with the simulator's random users.
    Queue,
    /// The queue, with only gangs. They run longer than a case lasts.
    Gangs,
}

impl Batch {
    /// The entry for the scenario's workload.
    pub fn workload(&self) -> Option<Value> {
        let name = format!("{JOBS_PREFIX}chronos");
        match self {
            Batch::None => None,
            Batch::Jobs { role, jobs } => Some(json!({ "jobs": {
                "name": name, "schedulers": 1, "role": role, "definitions": jobs,
                "behave": { "*": { "runs_for": "1h", "stops_after": ["0s", "1s"] } },
            }})),
            Batch::Queue => Some(json!({ "replicated": {
                "logic": "queue", "name": name, "instances": 1, "framework": { "role": BATCH },
            }})),
            Batch::Gangs => Some(json!({ "replicated": {
                "logic": "queue", "name": name, "instances": 1, "framework": { "role": BATCH },
                "settings": { "gangs": 100, "longest": "2h", "jobs": 0, "shares": 0 },
            }})),
        }
    }
}

fn role(name: &str) -> Role {
    Role::new(name).expect("it is valid")
}

/// A job that runs once, and waits for capacity longer than a case lasts.
fn job(name: &str, cpus: f64, gpus: u32) -> Value {
    json!({
        "name": name, "command": "work", "cpus": cpus, "mem": 128, "disk": 8, "gpus": gpus,
        "epsilon": "PT1H",
    })
}

/// The job that a change runs.
pub fn draw_job(rng: &mut Rng) -> Value {
    job(JOB, pick(rng, &[0.5, 1.5, 2.5]), pick(rng, &[0, 0, 1, 2]))
}

impl Cluster {
    /// Fills the cluster with batch work, which is usually preemptible. A real cluster gets only
    /// the tasks of another framework.
    pub fn add_sharing(&mut self, rng: &mut Rng, is_simulated: bool) {
        if rng.chance(1, 2) {
            self.empty.settings.hold_timeout = Some(Duration::from_secs(300));
            self.features.push("holds");
        }
        self.add_marks(rng);
        if rng.chance(1, 3) {
            self.add_region(rng);
        }
        let kind = if is_simulated { rng.below(5) } else { 0 };
        if kind <= 2 {
            self.other_tasks = 3 + rng.below(14);
            self.other_cpus = pick(rng, &[0.5, 1.0, 1.0, 1.5]);
        }
        if kind == 2 {
            self.add_gpus();
            let jobs = Vec::new();
            self.batch = Batch::Jobs { role: "jobs", jobs };
        } else if kind == 3 || (kind == 4 && !self.empty.always_yields(&role(BATCH))) {
            // No tool can predict what users submit later, unless it can be preempted.
            self.add_gpus();
            let count = 3 + rng.below(14);
            let draw = |number| {
                let cpus = pick(rng, &[0.5, 1.0, 2.0]);
                job(&format!("batch-{number}"), cpus, pick(rng, &[0, 0, 0, 1]))
            };
            let jobs = (0..count).map(draw).collect();
            self.batch = Batch::Jobs { role: BATCH, jobs };
            self.features.push("queued jobs");
        } else if kind == 4 && rng.chance(1, 2) {
            self.batch = Batch::Gangs;
            self.features.push("gangs");
        } else if kind == 4 {
            self.batch = Batch::Queue;
            self.features.push("a queue");
        }
    }

    fn add_marks(&mut self, rng: &mut Rng) {
        let operator = &mut self.empty.operator;
        if rng.chance(5, 6) {
            operator.preemptible.insert(role(BATCH));
            self.features.push("preemptible batch work");
        }
        if rng.chance(1, 6) {
            operator.preemptible.insert(role(TEAM));
            self.features.push("preemptible apps");
        }
        if rng.chance(1, 5) {
            let text = format!("cpus:{}", pick(rng, &[2, 4]));
            let guarantees = text.parse::<Resources>().expect("it is valid").quantities();
            let quota = Quota {
                guarantees,
                ..Quota::default()
            };
            operator.quotas.insert(role(BATCH), quota);
            self.features.push("a guarantee of batch work");
        }
    }

    /// Moves the last host to another region, and lets the apps without other rules ask for it.
    fn add_region(&mut self, rng: &mut Rng) {
        let last = self.empty.agents.len() - 1;
        for (number, agent) in self.empty.agents.values_mut().enumerate() {
            let region = if number == last { "remote" } else { "home" };
            Arc::make_mut(&mut agent.info).domain = Some(Domain {
                region: region.into(),
                zone: "a".into(),
            });
        }
        let rules = [
            json!([["@region", "IS", "remote"]]),
            json!([["@region", "GROUP_BY", "2"]]),
        ];
        let plain = |kind| matches!(kind, Kind::Plain | Kind::Secret | Kind::TeamRole);
        for app in self.apps.iter_mut().filter(|app| plain(app.kind)) {
            app.definition["constraints"] = pick(rng, &rules);
            if let Some(first) = self.first.iter_mut().find(|one| one["id"] == app.id) {
                first.clone_from(&app.definition);
            }
        }
        self.features.push("apps that ask for regions");
    }

    fn add_gpus(&mut self) {
        let agent = self.empty.agents.values_mut().next();
        let info = Arc::make_mut(&mut agent.expect("a cluster has agents").info);
        let gpus: Resources = "gpus:2".parse().expect("it is valid");
        for item in &gpus {
            info.resources.include(item).expect("it had none");
        }
        self.features.push("GPUs");
    }
}
