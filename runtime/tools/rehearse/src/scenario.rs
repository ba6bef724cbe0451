//! Writes one run of a rehearsal as a scenario.
//!
//! Only the apps that the change concerns are simulated. All other tasks stay where they are, so
//! their resources are subtracted from agents and quotas. A run then costs as much as the change,
//! not as much as the cluster.

use crate::change::Change;
use crate::twin::{Service, Twin};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::resources::Ranges;
use tepui_plan::cluster::roles::{covers, named};
use tepui_plan::cluster::{Demand, Machine, Rules};
use tepui_workload::Container;

const SCALARS: [Dimension; 4] = [
    Dimension::Cpu,
    Dimension::Memory,
    Dimension::Disk,
    Dimension::Gpu,
];

/// The master has noticed a lost host after this time: five pings have had no answer.
const LOSS_NOTICED: Duration = Duration::from_secs(100);

/// Of each app, at most this many instances that wait already are simulated.
const WAITING_MAX: usize = 100;

/// The cluster of one run.
struct Stage<'a> {
    twin: &'a Twin,
    change: &'a Change,
    seed: u64,
    apps: BTreeMap<&'a str, &'a Service>,
    /// By task of the snapshot.
    is_simulated: Vec<bool>,
}

/// The existing apps that the run of a seed simulates.
pub fn simulated<'a>(twin: &'a Twin, change: &Change, seed: u64) -> BTreeMap<&'a str, &'a Service> {
    let rivals = change.has_rivals.then(|| change.rivals(twin));
    let rivals = rivals.unwrap_or_default();
    let concerned = twin.apps.iter().filter(|(id, service)| {
        // An app that runs on every agent only loses that instance.
        let moves = || {
            twin.homes(service)
                .any(|machine| change.removes(machine, seed))
        };
        change.after.contains_key(*id)
            || change.at_least.contains_key(*id)
            || rivals.binary_search(&id.as_str()).is_ok()
            || !service.app.every_agent && moves()
    });
    concerned.map(|(id, service)| (&**id, service)).collect()
}

/// The jobs that run once: a changed one, and those whose only machines are drained or lost.
pub fn jobs<'a>(twin: &'a Twin, change: &'a Change, seed: u64) -> Vec<&'a Value> {
    let homeless = twin.jobs.iter().filter(|job| {
        let is_new = |new: &Value| new["name"] == job.definition["name"];
        !job.machines.is_empty()
            && job
                .machines
                .iter()
                .all(|machine| change.removes(*machine, seed))
            && !change.job.as_ref().is_some_and(is_new)
    });
    change
        .job
        .iter()
        .chain(homeless.map(|job| &job.definition))
        .collect()
}

/// The scenario of a seed. `draw` is the seed that the simulator receives.
pub fn text(twin: &Twin, change: &Change, seed: u64, draw: u64) -> String {
    let apps = simulated(twin, change, seed);
    let mut is_simulated = vec![false; twin.snapshot.running.len()];
    for task in apps.values().copied().flat_map(Service::all_tasks) {
        is_simulated[*task] = true;
    }
    let stage = Stage {
        twin,
        change,
        seed,
        apps,
        is_simulated,
    };
    let mut text = format!(
        "# One run of `tepui rehearse`. The agents and quotas have what is left by the tasks that\n\
         # are not simulated. Commands, variables and secrets are left out.\n\
         seed: {draw}\ncluster:\n  masters: 1\n"
    );
    let mut section = |key: &str, entries: Vec<Value>| {
        if !entries.is_empty() {
            let _ = writeln!(text, "{key}:");
        }
        for entry in entries {
            // YAML rejects some characters that JSON leaves as they are.
            let _ = writeln!(text, "    - {}", tepui_render::plain(&entry.to_string()));
        }
    };
    section("  agents", stage.agents());
    section("workload", stage.workload());
    section("operations", [stage.settings(), stage.steps()].concat());
    section("faults", stage.loss().into_iter().collect());
    text + &stage.demands()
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

/// What one instance needs by its definition.
fn needs(service: &Service) -> Amounts {
    let app = &service.app;
    let volumes = app.container.iter().flat_map(Container::persistent_volumes);
    let volumes: i64 = volumes.map(|(_, volume)| volume.size_mib as i64).sum();
    let up = |milli: i64| (milli + 999) / 1000;
    Amounts {
        cpu_milli: app.cpus.milli(),
        memory_mib: up(app.mem.milli()),
        disk_mib: up(app.disk.milli()) + volumes,
        ports: 0,
        gpu_milli: i64::from(app.gpus) * 1000,
    }
}

/// An agent with amounts by role; the empty role is for unreserved ones.
fn agent(machine: &Machine, host: &str, amounts: &[(&str, Amounts)], ports: &Ranges) -> Value {
    let mut resources = Vec::new();
    for (role, amounts) in amounts {
        let role = if role.is_empty() {
            String::new()
        } else {
            format!("({role})")
        };
        for one in SCALARS.into_iter().filter(|one| amounts[*one] > 0) {
            resources.push(format!("{one}{role}:{}", one.shown(amounts[one])));
        }
    }
    let ports = ports
        .as_slice()
        .iter()
        .map(|one| format!("{}-{}", one.begin, one.end));
    resources.push(format!("ports:[{}]", Vec::from_iter(ports).join(",")));
    let attributes = machine
        .attributes
        .iter()
        .map(|(name, value)| format!("{name}:{value}"));
    json!({
        "count": 1,
        "hostname": host,
        "resources": resources.join(";"),
        "attributes": Vec::from_iter(attributes).join(";"),
    })
}

impl Stage<'_> {
    fn agents(&self) -> Vec<Value> {
        let snapshot = &self.twin.snapshot;
        // Closed agents have their resources too. They are deactivated once their instances run.
        let open = |machine: &Machine| Machine {
            closed: false,
            ..machine.clone()
        };
        let machines: Vec<Machine> = snapshot.machines.iter().map(open).collect();
        let mut rules = Rules::new(&machines, &Default::default(), &BTreeMap::new());
        let mut free: Vec<_> = machines.iter().map(Machine::free).collect();
        let mut ports = self.twin.free_ports.clone();
        for (index, running) in snapshot.running.iter().enumerate() {
            let machine = running.machine;
            if !self.is_simulated[index] {
                free[machine].take(&running.task.shape, running.devices);
                rules.add(machine, &rules.tenant(&Demand::of(&running.task)));
            } else if let Ok(more) = ports[machine].checked_add(&self.twin.task_ports[index]) {
                ports[machine] = more;
            }
        }
        // By machine: what all placed instances need, and what those with volumes need.
        let mut placed = vec![[Amounts::default(); 2]; machines.len()];
        for service in self.apps.values() {
            for machine in self.twin.homes(service) {
                let sums = &mut placed[machine][..=usize::from(service.app.is_resident())];
                sums.iter_mut().for_each(|sum| *sum += needs(service));
            }
        }
        let [apps, jobs] = self
            .twin
            .roles
            .each_ref()
            .map(|role| role.as_deref().unwrap_or("*"));
        let mut all = Vec::new();
        for (index, machine) in machines.iter().enumerate() {
            let usable = |role: &str| {
                let tenant = rules.tenant(&Demand {
                    role: role.into(),
                    ..Demand::default()
                });
                Amounts::of_free(&rules.view(index, &free[index], &tenant))
            };
            let (mut open, mut of_apps, mut of_jobs) = (usable("*"), usable(apps), usable(jobs));
            of_apps -= open;
            of_jobs -= if jobs == apps { of_jobs } else { open };
            // The simulated scheduler makes the reservations of its volumes itself.
            let [needed, resident] = placed[index];
            let unreserved = of_apps.min(&resident);
            of_apps -= unreserved;
            open += unreserved;
            // Instances of a former definition can be smaller than those of the current one.
            for one in SCALARS {
                open[one] = open[one].max(needed[one] - of_apps[one]);
            }
            let amounts = [("", open), (apps, of_apps), (jobs, of_jobs)];
            all.push(agent(machine, machine.host(), &amounts, &ports[index]));
        }
        let (model, count) = self.change.added;
        let amounts = [("", Amounts::of_capacity(&machines[model].capacity))];
        let host = |number| format!("added-{number}");
        all.extend((1..=count).map(|n| agent(&machines[model], &host(n), &amounts, &ports[model])));
        all
    }

    /// How programs behave: old ones, or those of a new definition.
    fn behave(&self, is_new: bool) -> Value {
        let programs = &self.change.programs;
        let mut behave = json!({
            "healthy_after": programs.healthy_after.map(time),
            "stops_after": programs.stops_after.map(time),
        });
        if is_new && programs.never_healthy {
            behave["never_healthy"] = true.into();
        }
        if let Some(times) = programs.crashes_after.filter(|_| is_new) {
            (behave["runs_for"], behave["fails"]) = (json!(times.map(time)), "100%".into());
        }
        json!({ "*": behave })
    }

    fn workload(&self) -> Vec<Value> {
        let role = |index: usize| self.twin.roles[index].as_deref().unwrap_or("*");
        let (mut definitions, mut placed) = (Vec::new(), Map::new());
        let rivals = self.change.rivals(self.twin);
        for (id, service) in &self.apps {
            let mut definition = service.definition.clone();
            // Instances that wait already must not count against the change.
            if !service.app.every_agent {
                let mut count = service.tasks.len();
                if self.change.has_rivals && rivals.binary_search(id).is_ok() {
                    count = (service.app.instances as usize).min(count + WAITING_MAX);
                }
                definition["instances"] = count.into();
            }
            definition["dependencies"] = json!([]);
            // Its deadline is not meant for the time in which its instances are placed.
            definition["rollout"] = json!({});
            definitions.push(definition);
            if !service.tasks.is_empty() {
                placed.insert((*id).into(), agents(self.twin.homes(service)));
            }
        }
        let mut all = vec![json!({ "apps": {
            "schedulers": 1, "role": role(0), "behave": self.behave(false),
            "definitions": definitions, "placed": placed,
        }})];
        if !jobs(self.twin, self.change, self.seed).is_empty() {
            let behave = json!({ "*": { "runs_for": "1s" } });
            all.push(json!({ "jobs": { "schedulers": 1, "role": role(1), "behave": behave } }));
        }
        all
    }

    /// The steps that give the cluster its present settings.
    fn settings(&self) -> Vec<Value> {
        let snapshot = &self.twin.snapshot;
        let mut requests = Vec::new();
        let closed = || (0..snapshot.machines.len()).filter(|one| snapshot.machines[*one].closed);
        if closed().next().is_some() {
            requests.push(json!({ "deactivate": agents(closed()) }));
        }
        for (role, settings) in &snapshot.roles.0 {
            let is_ours = self
                .twin
                .roles
                .iter()
                .flatten()
                .any(|own| covers(role, own));
            let has_limits = is_ours && !self.change.is_unlimited && !settings.limits.is_empty();
            // The guarantee of a role includes those of the roles below it.
            let has_guarantees = !role.contains('/') && !settings.guarantees.is_empty();
            if !has_limits && !has_guarantees {
                continue;
            }
            let used = self.used_by_others(role, is_ours);
            let left = |amounts: &BTreeMap<Dimension, i64>, applies: bool| -> Value {
                let amounts = amounts.iter().filter(|_| applies);
                amounts
                    .map(|(one, all)| (one.name(), one.shown((all - used[*one]).max(0))))
                    .collect()
            };
            requests.push(json!({ "quota": {
                "role": &**role,
                "guarantee": left(&settings.guarantees, has_guarantees),
                "limit": left(&settings.limits, has_limits),
            }}));
        }
        let step = |request| step(Duration::ZERO, "operator", request);
        requests.into_iter().map(step).collect()
    }

    /// What counts towards the quota of a role, and is not in the simulation.
    fn used_by_others(&self, role: &str, is_ours: bool) -> Amounts {
        let snapshot = &self.twin.snapshot;
        let mut used = vec![Amounts::default(); snapshot.machines.len()];
        for (running, is_simulated) in snapshot.running.iter().zip(&self.is_simulated) {
            if !is_simulated && covers(role, named(&running.task.role)) {
                used[running.machine] += Amounts::of_shape(&running.task.shape);
            }
        }
        let mut sum = Amounts::default();
        for (machine, used) in snapshot.machines.iter().zip(used) {
            // Unused reservations count too. The simulated agents have only those of our roles.
            let mut reserved = Amounts::default();
            let all = machine
                .reserved
                .iter()
                .filter(|(own, _)| !is_ours && covers(role, own));
            all.for_each(|(_, amounts)| reserved += *amounts);
            SCALARS
                .into_iter()
                .for_each(|one| sum[one] += used[one].max(reserved[one]));
        }
        sum
    }

    fn steps(&self) -> Vec<Value> {
        let (change, mut steps) = (self.change, Vec::new());
        let [begin, drain, loss] = change.times(self.seed);
        if !change.definitions.is_empty() {
            let deploy = json!({ "definitions": change.definitions, "behave": self.behave(true) });
            steps.push(step(begin, "deploy", deploy));
        }
        for (app, instances) in &change.scale {
            steps.push(step(
                begin,
                "scale",
                json!({ "app": app, "instances": instances }),
            ));
        }
        if !change.drain.machines.is_empty() {
            let drained = agents(change.drain.machines.iter().copied());
            steps.push(step(begin + drain, "operator", json!({ "drain": drained })));
        }
        let jobs = jobs(self.twin, change, self.seed);
        if !jobs.is_empty() {
            // A run must not be launched on a host that is about to go, or whose loss the master
            // has not noticed yet. It would count as started.
            let wait = match change.losses.is_empty() {
                true => Duration::from_secs(change.removes_hosts().into()),
                false => LOSS_NOTICED,
            };
            let after = begin + drain.max(loss) + wait;
            // A run that finds no room must wait until the end, and not be given up as missed.
            let mut jobs: Vec<Value> = jobs.into_iter().cloned().collect();
            let epsilon = change.within.as_secs() + 60;
            jobs.iter_mut()
                .for_each(|job| job["epsilon"] = epsilon.into());
            steps.push(step(after, "deploy", json!({ "definitions": jobs })));
        }
        steps
    }

    fn loss(&self) -> Option<Value> {
        let [begin, _, loss] = self.change.times(self.seed);
        let lost = agents(self.change.lost(self.seed)?.machines.iter().copied());
        Some(step(begin + loss, "power_cut", lost))
    }

    fn demands(&self) -> String {
        let change = self.change;
        let last_step: Duration = change.times(self.seed).into_iter().sum();
        let mut liveness = json!({
            "heal": false,
            // Only a deadline for the steps: large clusters need a while to place their instances.
            "after": time(last_step + Duration::from_secs(600)),
            "within": time(change.within),
        });
        if !change.aftermath().is_zero() {
            liveness["steady"] = time(change.aftermath()).into();
        }
        let ids = self
            .apps
            .keys()
            .copied()
            .chain(change.after.keys().map(|id| &**id));
        let floors = ids.map(|id| (id, change.floor(id, self.twin)));
        let serving: Value = floors.filter(|(_, floor)| *floor > 0).collect();
        format!(
            "liveness: {liveness}\nexpect: {}\n",
            json!({ "serving": serving })
        )
    }
}
