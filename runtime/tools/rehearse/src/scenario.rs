//! Builds the scenario of one run: the snapshot, the steps of the change, and the expectations.
//!
//! A steady app that the change does not affect is simulated only as load. The cost of a run then
//! depends on the change and the number of agents, not on the number of tasks.

mod text;

pub use text::text;

use crate::change::Change;
use crate::cluster::Cluster;
use crate::file::written;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::{DrainConfig, Limits};
use tepui_core::resources::Resources;
use tepui_export::{Agent, AgentState, Export};
use tepui_jobs::Job;
use tepui_sim::scenario::{
    Action, AgentGroup, Agents, AppStep, Apps, Behaviour, Condition, Deploy, Expect, Jobs,
    Liveness, OperationOptions, OperatorStep, Scenario, StartFirst, Step, Target, Trigger,
    Workload,
};
use tepui_sim::units::{Chance, Span, SpanRange};
use tepui_workload::{SecretVersions, Secrets};

/// The existing apps that the run of a seed simulates.
pub fn simulated<'a>(cluster: &'a Cluster, change: &Change, seed: u64) -> BTreeSet<&'a str> {
    let after = &change.orders.after;
    // An app that runs on every agent needs the scheduler to have seen all agents. A full agent is
    // never offered, so the scheduler sees it only through the tasks of other apps on it.
    let needs_all_agents = after.values().any(|app| app.every_agent);
    // All apps of a set decide where its new volumes go, even if they are suspended.
    let changes_mounts = after.values().any(tepui_apps::App::has_mounts);
    let apps = cluster.apps.iter().filter(|(id, service)| {
        if change.is_alone && service.waits() && service.view.deployment.is_none() {
            return change.concerns(id, cluster, seed);
        }
        // Simulate an unchanged app that has dependencies if several apps are changed, because a
        // chain of dependencies through it can determine their order.
        let links_apps = after.len() > 1 && !service.app().dependencies.is_empty();
        let may_share_volume = changes_mounts && service.app().has_mounts();
        let is_needed = needs_all_agents || links_apps || may_share_volume;
        !service.is_steady || is_needed || change.concerns(id, cluster, seed)
    });
    apps.map(|(id, _)| id.as_str()).collect()
}

/// The jobs that the scenario runs once: the changed jobs, and the jobs that can run only on
/// machines which are drained or lost.
pub fn jobs<'a>(cluster: &'a Cluster, change: &'a Change, seed: u64) -> Vec<&'a Job> {
    let new = &change.orders.jobs;
    let homeless = cluster
        .jobs
        .iter()
        .filter(|places| {
            let mut machines = places.machines.iter();
            !places.machines.is_empty()
                && machines.all(|machine| change.removes(*machine, seed))
                && new.iter().all(|new| new.name != places.job.name)
        })
        .map(|places| &places.job);
    new.iter().chain(homeless).collect()
}

/// Returns the copy of the cluster from which the simulation with this `seed` starts.
fn copy(cluster: &Cluster, change: &Change, seed: u64) -> Export {
    let mut export = cluster.export.clone();
    let simulated = simulated(cluster, change, seed);
    let keeps = |id: &tepui_apps::PathId| {
        simulated.contains(id.as_str()) || !cluster.apps.contains_key(id.as_str())
    };
    export.operator.preemptible.extend(change.marked.clone());
    export.claims = crate::preemption::firm_claims(&export, cluster, change);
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

/// Rounds down to the precision of the scenario's file, so that the file gives the same run.
fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

fn range([least, most]: [Duration; 2]) -> SpanRange {
    SpanRange(whole_millis(least), whole_millis(most))
}

fn agents(machines: &[usize]) -> Target {
    let name = |machine: &usize| Target::Named(format!("agent-{}", machine + 1));
    Target::List(machines.iter().map(name).collect())
}

fn for_all_programs(behaviour: Behaviour) -> BTreeMap<String, Behaviour> {
    BTreeMap::from([("*".to_owned(), behaviour)])
}

/// A step that happens `after` the apps of the snapshot are in place.
fn step(after: Duration, action: Action) -> Step {
    Step {
        trigger: Trigger::When(Condition {
            occurrence: "apps-placed".into(),
            count: 1,
            running_now: false,
            of: None,
        }),
        after: whole_millis(after),
        jitter: Duration::ZERO,
        repeat: None,
        lasts: None,
        optional: false,
        action,
    }
}

/// The inputs from which the scenario of one simulation run is built.
pub struct Stage<'a> {
    pub cluster: &'a Cluster,
    pub change: &'a Change,
    pub seed: u64,
}

impl Stage<'_> {
    /// Builds the scenario. [`text`] must print every field that is set here.
    pub fn scenario(&self) -> Scenario {
        let copy = copy(self.cluster, self.change, self.seed);
        Scenario {
            seed: Some(self.seed),
            cluster: tepui_sim::scenario::Cluster {
                masters: 1,
                agents: self.agents(),
                copy: Some(tepui_export::file::write(&copy)),
                ..Default::default()
            },
            workload: self.workload(),
            faults: self.losses(),
            operations: self.steps(),
            random: None,
            variants: Vec::new(),
            liveness: self.liveness(),
            expect: self.expect(),
        }
    }

    fn agents(&self) -> Agents {
        let hosts = self.cluster.machines.iter().map(|one| one.hostname.clone());
        let added = (1..=self.change.added.1).map(|number| format!("added-{number}"));
        let agent = |host: String| AgentGroup {
            count: 1,
            resources: None,
            attributes: None,
            hostname: Some(host),
        };
        Agents::Groups(hosts.chain(added).map(agent).collect())
    }

    fn existing_programs(&self) -> Behaviour {
        let programs = &self.change.programs;
        Behaviour {
            healthy_after: Some(range(programs.healthy_after)),
            stops_after: range(programs.stops_after),
            ..Behaviour::default()
        }
    }

    fn new_programs(&self) -> Behaviour {
        let programs = &self.change.programs;
        let mut behaviour = self.existing_programs();
        behaviour.never_healthy = programs.never_healthy;
        if let Some(times) = programs.crashes_after {
            behaviour.runs_for = Some(range(times));
            behaviour.fails = Chance::ALWAYS;
        }
        behaviour
    }

    fn workload(&self) -> Vec<Workload> {
        let mut all = vec![Workload::Apps(Apps {
            schedulers: NonZeroU32::MIN,
            behave: for_all_programs(self.existing_programs()),
            ..Apps::default()
        })];
        if let Some(role) = self.cluster.jobs_role()
            && !jobs(self.cluster, self.change, self.seed).is_empty()
        {
            let behaviour = Behaviour {
                runs_for: Some(range([Duration::from_secs(1); 2])),
                ..Behaviour::default()
            };
            all.push(Workload::Jobs(Jobs {
                schedulers: NonZeroU32::MIN,
                role: role.as_str().to_owned(),
                behave: for_all_programs(behaviour),
                ..Jobs::default()
            }));
        }
        all
    }

    fn steps(&self) -> Vec<Step> {
        let change = self.change;
        let orders = &self.change.orders;
        let [begin, drain, _] = change.times(self.seed);
        let mut steps = Vec::new();
        let mut order = |order: AppStep| steps.push(step(begin, Action::Apps(order)));
        for app in &orders.restart {
            order(AppStep::Restart(app.clone()));
        }
        for (app, instances) in &orders.scale {
            order(AppStep::Scale(app.clone(), *instances));
        }
        for (index, changes) in orders.definitions.iter().enumerate() {
            order(AppStep::Deploy(Deploy {
                files: Vec::new(),
                definitions: changes.iter().filter_map(written).flatten().collect(),
                behave: for_all_programs(self.new_programs()),
                waits: index > 0,
                in_order: changes.len() > 1,
            }));
        }
        if !change.drain.machines.is_empty() {
            let agents = agents(&change.drain.machines);
            let request = if change.starts_first {
                OperatorStep::DrainStartFirst(agents, StartFirst::default())
            } else {
                OperatorStep::DrainRoutedFirst(
                    agents,
                    DrainConfig::default(),
                    OperationOptions::default(),
                )
            };
            steps.push(step(begin + drain, Action::Operator(request)));
        }
        steps.extend(self.job_runs());
        steps
    }

    fn job_runs(&self) -> Option<Step> {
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
            for key in ["schedule", "scheduleTimeZone", "parents", "manual"] {
                definition.as_object_mut().map(|all| all.remove(key));
            }
            definition
        };
        let deploy = Action::Apps(AppStep::Deploy(Deploy {
            definitions: jobs.iter().map(written).collect(),
            ..Deploy::default()
        }));
        (!jobs.is_empty()).then(|| step(begin + drain.max(loss) + wait, deploy))
    }

    fn losses(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let is_silent = |machine: &usize| self.cluster.agent(*machine).state == AgentState::Silent;
        let silent = Vec::from_iter((0..self.cluster.machines.len()).filter(is_silent));
        if !silent.is_empty() {
            steps.push(step(Duration::ZERO, Action::PowerCut(agents(&silent))));
        }
        if let Some(lost) = self.change.lost(self.seed) {
            let [begin, _, loss] = self.change.times(self.seed);
            steps.push(step(begin + loss, Action::PowerCut(agents(&lost.machines))));
        }
        steps
    }

    fn liveness(&self) -> Liveness {
        let change = self.change;
        let last_step: Duration = change.times(self.seed).into_iter().sum();
        let mut liveness = Liveness {
            heal: false,
            // This is only a deadline by which the steps must be done, not a fixed waiting time.
            after: Some(Span(whole_millis(last_step + Duration::from_secs(600)))),
            within: Span(whole_millis(change.within)),
            ..Liveness::default()
        };
        if !change.aftermath().is_zero() {
            liveness.steady = Some(Span(whole_millis(change.aftermath())));
        }
        liveness
    }

    fn expect(&self) -> Expect {
        let cluster = self.cluster;
        let change = self.change;
        let ids = cluster
            .apps
            .keys()
            .chain(change.orders.after.keys())
            .filter(|id| change.concerns(id, cluster, self.seed));
        let floors = ids.map(|id| (id.clone(), change.floor(id, cluster)));
        Expect {
            serving: floors.filter(|(_, floor)| *floor > 0).collect(),
            ..Expect::default()
        }
    }
}
