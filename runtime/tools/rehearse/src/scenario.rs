//! Builds the scenario of one run: the snapshot, the steps of the change, and the expectations.
//!
//! A steady app that the change does not affect is simulated only as load. The cost of a run then
//! depends on the change and the number of agents, not on the number of tasks.

use crate::change::Change;
use crate::cluster::Cluster;
use crate::file::written;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::Limits;
use tepui_core::resources::Resources;
use tepui_export::{Agent, AgentState, Export};
use tepui_jobs::Job;
use tepui_workload::{SecretVersions, Secrets};

/// The existing apps that the run of a seed simulates.
pub fn simulated<'a>(cluster: &'a Cluster, change: &Change, seed: u64) -> BTreeSet<&'a str> {
    let after = &change.orders.after;
    // An app that runs on every agent needs the scheduler to have seen all agents. A full agent is
    // never offered, so the scheduler sees it only through the tasks of other apps on it.
    let needs_all_agents = after.values().any(|app| app.every_agent);
    let apps = cluster.apps.iter().filter(|(id, service)| {
        if change.is_alone && service.waits() && service.view.deployment.is_none() {
            return change.concerns(id, cluster, seed);
        }
        // Simulate an unchanged app that has dependencies if several apps are changed, because a
        // chain of dependencies through it can determine their order.
        let links_apps = after.len() > 1 && !service.app().dependencies.is_empty();
        !service.is_steady || needs_all_agents || links_apps || change.concerns(id, cluster, seed)
    });
    apps.map(|(id, _)| id.as_str()).collect()
}

/// The jobs that the scenario runs once: the changed job, and the jobs that can run only on
/// machines which are drained or lost.
pub fn jobs<'a>(cluster: &'a Cluster, change: &'a Change, seed: u64) -> Vec<&'a Job> {
    let new = change.orders.job.as_ref();
    let homeless = cluster
        .jobs
        .iter()
        .filter(|places| {
            let mut machines = places.machines.iter();
            !places.machines.is_empty()
                && machines.all(|machine| change.removes(*machine, seed))
                && new.is_none_or(|new| new.name != places.job.name)
        })
        .map(|places| &places.job);
    new.into_iter().chain(homeless).collect()
}

/// Returns the copy of the cluster from which the simulation with this `seed` starts.
pub fn copy(cluster: &Cluster, change: &Change, seed: u64) -> Export {
    let mut export = cluster.export.clone();
    let simulated = simulated(cluster, change, seed);
    let keeps = |id: &tepui_services::PathId| {
        simulated.contains(id.as_str()) || !cluster.apps.contains_key(id.as_str())
    };
    export.operator.preemptible.extend(change.marked.clone());
    crate::preemption::drop_yielding_claims(&mut export, cluster, change);
    crate::preemption::retain_victims(&mut export, &keeps);
    (export.retain_apps(&keeps)).expect("the scheduler was restored from these entries");
    if !crate::uncertainties::lists_all_secrets(&export) {
        let names = change
            .orders
            .after
            .values()
            .flat_map(|app| app.secret_names());
        let missing: Vec<(String, u64)> = names
            .filter(|name| export.secrets.get(name).is_none())
            .map(|name| (name.into(), 1))
            .collect();
        export.secrets = SecretVersions::clone(&export.secrets).with_more(missing);
    }
    if let Some(role) = &change.unlimited
        && let Some(quota) = export.operator.quotas.get_mut(role)
    {
        quota.limits = Limits::NONE;
    }
    let (model, count) = change.added;
    for number in 1..=count {
        // `~` sorts after every ID that a master assigns, so the other agents keep their numbers.
        let id = AgentId::new(&format!("~added-{number:03}")).expect("it is an id");
        let mut info = Arc::clone(&cluster.agent(model).info);
        let own = Arc::make_mut(&mut info);
        own.id = Some(id.clone());
        own.hostname = format!("added-{number}");
        own.ip.clear();
        let agent = Agent {
            info,
            kept: Resources::default(),
            state: AgentState::Connected,
            load: Resources::default(),
        };
        export.agents.insert(id, agent);
    }
    export
}

fn time(time: Duration) -> String {
    format!("{}ms", time.as_millis())
}

fn agents(machines: impl Iterator<Item = usize>) -> Value {
    machines
        .map(|machine| format!("agent-{}", machine + 1))
        .collect()
}

fn step(after: Duration, key: &str, what: Value) -> Value {
    let mut step = json!({ "when": "apps-placed", "after": time(after) });
    step[key] = what;
    step
}

/// The inputs from which the scenario of one simulation run is built.
pub struct Stage<'a> {
    pub cluster: &'a Cluster,
    pub change: &'a Change,
    pub seed: u64,
}

impl Stage<'_> {
    /// Returns the text of the scenario. If `copy`, the snapshot of the cluster, is `None`, the
    /// caller must set `cluster.copy` in the scenario itself.
    pub fn text(&self, copy: Option<&Value>) -> String {
        let mut text = format!(
            "# One run of `tepui rehearse`. The copy has no commands, variables or secrets.\n\
             seed: {}\n",
            self.seed
        );
        text += &self.demands();
        let mut section = |key: &str, entries: Vec<Value>| {
            if !entries.is_empty() {
                let _ = writeln!(text, "{key}:");
            }
            for entry in entries {
                // Replace control characters with visible symbols, because YAML rejects some
                // characters that JSON leaves unescaped.
                let _ = writeln!(text, "    - {}", tepui_render::plain(&entry.to_string()));
            }
        };
        section("workload", self.workload());
        section("operations", self.steps());
        section("faults", self.losses());
        section("cluster:\n  masters: 1\n  agents", self.agents());
        if let Some(copy) = copy {
            let _ = writeln!(text, "  copy: {copy}");
        }
        text
    }

    fn agents(&self) -> Vec<Value> {
        let hosts = self.cluster.machines.iter().map(|one| one.hostname.clone());
        let added = (1..=self.change.added.1).map(|number| format!("added-{number}"));
        let agent = |host: String| json!({ "count": 1, "hostname": host });
        hosts.chain(added).map(agent).collect()
    }

    /// The simulated behaviour of programs: that of a new definition if `is_new` is set, and
    /// otherwise that of the existing ones.
    fn behave(&self, is_new: bool) -> Value {
        let programs = &self.change.programs;
        let mut behave = json!({
            "healthy_after": programs.healthy_after.map(time),
            "stops_after": programs.stops_after.map(time),
        });
        if is_new && programs.never_healthy {
            behave["never_healthy"] = true.into();
        }
        if let Some(times) = programs.crashes_after
            && is_new
        {
            behave["runs_for"] = json!(times.map(time));
            behave["fails"] = "100%".into();
        }
        json!({ "*": behave })
    }

    fn workload(&self) -> Vec<Value> {
        let mut all = vec![json!({ "apps": { "schedulers": 1, "behave": self.behave(false) }})];
        if let Some(role) = self.cluster.jobs_role()
            && !jobs(self.cluster, self.change, self.seed).is_empty()
        {
            let behave = json!({ "*": { "runs_for": "1s" } });
            let role = role.as_str();
            all.push(json!({ "jobs": { "schedulers": 1, "role": role, "behave": behave } }));
        }
        all
    }

    fn steps(&self) -> Vec<Value> {
        let change = self.change;
        let orders = &self.change.orders;
        let [begin, drain, _] = change.times(self.seed);
        let mut steps = Vec::new();
        for app in &orders.restart {
            steps.push(step(begin, "restart_app", json!(app)));
        }
        for (app, instances) in &orders.scale {
            let scale = json!({ "app": app, "instances": instances });
            steps.push(step(begin, "scale", scale));
        }
        for (index, definitions) in orders.definitions.iter().filter_map(written).enumerate() {
            let mut deploy = json!({ "definitions": definitions, "behave": self.behave(true) });
            if index > 0 {
                deploy["waits"] = true.into();
            }
            steps.push(step(begin, "deploy", deploy));
        }
        if !change.drain.machines.is_empty() {
            let mut order = json!({ "drain": agents(change.drain.machines.iter().copied()) });
            if change.starts_first {
                order["start_first"] = true.into();
            }
            steps.push(step(begin + drain, "operator", order));
        }
        steps.extend(self.job_runs());
        steps
    }

    fn job_runs(&self) -> Option<Value> {
        let change = self.change;
        let jobs = jobs(self.cluster, self.change, self.seed);
        let [begin, drain, loss] = change.times(self.seed);
        // Delay the job until the hosts are removed, and until the master has detected their loss.
        // A job run that was launched on such a host would wrongly count as started.
        let settings = &self.cluster.export.settings;
        let wait = if !change.losses.is_empty() {
            settings.agent_timeout() + settings.agent_ping_timeout * 2
        } else if !change.orders.after.is_empty() {
            // Wait, so that the new instances from the same file are placed first.
            Duration::from_secs(10)
        } else if change.removes_hosts() {
            Duration::from_secs(1)
        } else {
            Duration::ZERO
        };
        let written = |job: &&Job| {
            let mut job = Job::clone(job);
            job.disabled = false;
            job.secrets = Secrets::default();
            // A job run that does not fit must keep waiting until the end, instead of counting as
            // missed.
            job.epsilon = change.within + Duration::from_secs(60);
            let mut definition = tepui_formats::write_job(&job);
            // A job without a trigger runs once, when it is posted.
            for key in ["schedule", "scheduleTimeZone", "parents"] {
                definition.as_object_mut().map(|all| all.remove(key));
            }
            definition
        };
        let deploy = json!({ "definitions": Vec::from_iter(jobs.iter().map(written)) });
        (!jobs.is_empty()).then(|| step(begin + drain.max(loss) + wait, "deploy", deploy))
    }

    fn losses(&self) -> Vec<Value> {
        let mut steps = Vec::new();
        let is_silent = |machine: &usize| self.cluster.agent(*machine).state == AgentState::Silent;
        let silent = Vec::from_iter((0..self.cluster.machines.len()).filter(is_silent));
        if !silent.is_empty() {
            steps.push(step(
                Duration::ZERO,
                "power_cut",
                agents(silent.into_iter()),
            ));
        }
        if let Some(lost) = self.change.lost(self.seed) {
            let [begin, _, loss] = self.change.times(self.seed);
            let lost = agents(lost.machines.iter().copied());
            steps.push(step(begin + loss, "power_cut", lost));
        }
        steps
    }

    fn demands(&self) -> String {
        let cluster = self.cluster;
        let change = self.change;
        let last_step: Duration = change.times(self.seed).into_iter().sum();
        let mut liveness = json!({
            "heal": false,
            // This is only a deadline by which the steps must be done, not a fixed waiting time.
            "after": time(last_step + Duration::from_secs(600)),
            "within": time(change.within),
        });
        if !change.aftermath().is_zero() {
            liveness["steady"] = time(change.aftermath()).into();
        }
        let ids = cluster
            .apps
            .keys()
            .chain(change.orders.after.keys())
            .filter(|id| change.concerns(id, cluster, self.seed));
        let floors = ids.map(|id| (id, change.floor(id, cluster)));
        let serving: Value = floors.filter(|(_, floor)| *floor > 0).collect();
        let expect = json!({ "serving": serving });
        format!("liveness: {liveness}\nexpect: {expect}\n")
    }
}
