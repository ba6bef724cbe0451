//! A copy, indexed: the planner's snapshot of machines and tasks, with the apps and jobs on it.

use crate::strip::{self, PROGRAM, items};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::Shape;
use tepui_core::resources::{self, Ranges, Resources, Role};
use tepui_plan::cluster::{Constraint, Snapshot, Spread};
use tepui_plan::input::Pages;
use tepui_services::App;

/// The most agents of a rehearsal. Larger ones take minutes, and more memory than most computers
/// have.
const AGENTS_MAX: usize = 5_000;

/// An app of the cluster.
pub struct Service {
    /// Stripped, and without `autoscale`.
    pub definition: Value,
    /// With the instances that autoscaling has chosen.
    pub app: App,
    /// The instances in its definition.
    pub defined: u32,
    /// As in `running` or `deploying`.
    pub status: String,
    /// The indices of its instances in [`Snapshot::running`].
    pub tasks: Vec<usize>,
    /// Those of a pod's containers, apart from the first of each instance.
    pub further_tasks: Vec<usize>,
}

impl Service {
    pub fn all_tasks(&self) -> impl Iterator<Item = &usize> {
        self.tasks.iter().chain(&self.further_tasks)
    }
}

/// A job that stands for all jobs with the same size and constraints.
pub struct JobPlaces {
    /// Stripped.
    pub definition: Value,
    /// The open machines on which a run would fit if they were empty.
    pub machines: Vec<usize>,
}

/// A cluster as a rehearsal uses it.
pub struct Twin {
    pub snapshot: Snapshot,
    pub apps: BTreeMap<String, Service>,
    pub jobs: Vec<JobPlaces>,
    /// The roles of the schedulers of apps and of jobs; `None` if there is no such scheduler.
    pub roles: [Option<String>; 2],
    /// The ports that no task uses, by machine. The snapshot only counts them.
    pub free_ports: Vec<Ranges>,
    /// The ports of each task of [`Snapshot::running`].
    pub task_ports: Vec<Ranges>,
    /// What may make an answer wrong.
    pub doubts: Vec<String>,
}

/// Jobs of further sizes and constraints are not examined, because each visits all machines.
const JOB_KINDS_MAX: usize = 1000;

impl Twin {
    /// `name` is for messages.
    pub fn of(name: &str, copy: &Value) -> Result<Twin, String> {
        let (body, mut pages) = (copy.to_string(), Pages::default());
        let given = pages
            .add(name, body.as_bytes())
            .and_then(|()| pages.given());
        let given = given.map_err(|error| error.to_string())?;
        let agents = given.snapshot.machines.len();
        if !(1..=AGENTS_MAX).contains(&agents) {
            return Err(format!(
                "{name} has {agents} agents: a rehearsal needs 1 to {AGENTS_MAX}"
            ));
        }
        let frameworks = ["apps", "jobs"].map(|things| {
            let mut all = items(&copy["frameworks"]).iter();
            all.find(|one| one["id"].is_string() && one["id"] == copy[things]["framework_id"])
        });
        let role = |one: &Value| {
            let role = one["roles"][0].as_str().or(one["role"].as_str());
            role.unwrap_or("*").to_owned()
        };
        let mut twin = Twin {
            snapshot: given.snapshot,
            apps: BTreeMap::new(),
            jobs: Vec::new(),
            roles: frameworks.map(|one| one.map(role)),
            free_ports: Vec::new(),
            task_ports: Vec::new(),
            doubts: given
                .doubts
                .iter()
                .map(|doubt| format!("Some {doubt}."))
                .collect(),
        };
        let added = twin.add_apps(copy, frameworks[0]);
        let added = added.and_then(|()| twin.add_jobs(copy));
        added.map_err(|why| format!("{name}: {why}"))?;
        twin.add_ports(copy);
        // A secure cluster lists only the roles that the caller may see.
        let is_hidden = |role: &&String| {
            items(&copy["roles"])
                .iter()
                .all(|one| one["name"] != **role)
        };
        if let Some(role) = twin.roles[0]
            .iter()
            .filter(|role| *role != "*")
            .find(is_hidden)
        {
            let text = format!("Role {role} is hidden from you, and is taken to have no quota.");
            twin.doubts.push(text);
        }
        Ok(twin)
    }

    fn add_apps(&mut self, copy: &Value, framework: Option<&Value>) -> Result<(), String> {
        let strip = strip::apps();
        for item in items(&copy["apps"]["items"]) {
            // A copy can have been edited.
            let definition = strip(&item["definition"], PROGRAM);
            for mut app in tepui_definitions::apps(&definition)? {
                let (mut definition, defined) = (definition.clone(), app.instances);
                let scaled = item["scaled_to"].as_u64().zip(app.autoscale);
                app.instances = scaled.map_or(defined, |(n, rules)| n.min(rules.max.into()) as u32);
                strip::settle(&mut definition, &app);
                let service = Service {
                    definition,
                    defined,
                    further_tasks: Vec::new(),
                    status: item["status"].as_str().unwrap_or("running").to_owned(),
                    tasks: Vec::new(),
                    app,
                };
                self.apps.insert(service.app.id.to_string(), service);
            }
        }
        let tasks = framework.iter().flat_map(|one| items(&one["tasks"]));
        // A task that is being killed uses its resources, but is no instance.
        let tasks = tasks.filter(|task| task["state"] != "TASK_KILLING");
        let own: BTreeSet<&str> = tasks.filter_map(|task| task["id"].as_str()).collect();
        let mut instances = BTreeSet::new();
        for (index, running) in self.snapshot.running.iter().enumerate() {
            let name = &*running.task.name;
            if let Some((flat, rest)) = name.rsplit_once('.').filter(|_| own.contains(name))
                && let Some(service) = self.apps.get_mut(&format!("/{}", flat.replace('_', "/")))
            {
                // The id of a container is that of its instance, with `_NAME`.
                match instances.insert((flat, rest.split('_').next())) {
                    true => service.tasks.push(index),
                    false => service.further_tasks.push(index),
                }
            }
        }
        Ok(())
    }

    fn add_jobs(&mut self, copy: &Value) -> Result<(), String> {
        if copy["jobs_hidden"] == true {
            (self.doubts).push("Jobs are left out, because you may not list them.".into());
        }
        let machines = Vec::from_iter(&self.snapshot.machines);
        let (strip, mut kinds) = (strip::jobs(), BTreeSet::new());
        for item in items(&copy["jobs"]["items"]) {
            let definition = strip(&item["definition"]);
            let kind =
                ["cpus", "mem", "disk", "constraints"].map(|key| definition[key].to_string());
            if definition["disabled"] == true || !kinds.insert(kind) {
                continue;
            }
            if kinds.len() > JOB_KINDS_MAX {
                let text = format!("Only {JOB_KINDS_MAX} different sizes of jobs are examined.");
                self.doubts.push(text);
                break;
            }
            let job = tepui_definitions::job(&definition)?;
            let shape = Shape {
                cpu_milli: job.cpus.milli(),
                memory_mib: job.mem.milli() / 1000,
                disk_mib: job.disk.milli() / 1000,
                ..Shape::default()
            };
            let parts = job.constraints.iter().map(|one| one.parts().join(":"));
            let constraints: Result<Vec<Constraint>, _> = parts.map(|text| text.parse()).collect();
            let spread = Spread::new(&constraints.map_err(|why| why.to_string())?, &machines);
            let fits = |index: &usize| {
                let machine = machines[*index];
                !machine.closed && machine.free().fits(&shape) && spread.forbids(*index).is_none()
            };
            self.jobs.push(JobPlaces {
                machines: (0..machines.len()).filter(fits).collect(),
                definition,
            });
        }
        Ok(())
    }

    fn add_ports(&mut self, copy: &Value) {
        let tasks = items(&copy["frameworks"])
            .iter()
            .flat_map(|one| items(&one["tasks"]));
        let all = tasks.chain(items(&copy["slaves"]));
        let texts: BTreeMap<&str, &str> = all
            .filter_map(|one| one["id"].as_str().zip(one["resources"]["ports"].as_str()))
            .collect();
        let ports = |id: &String| {
            texts
                .get(&**id)
                .and_then(|text| ranges(text))
                .unwrap_or_default()
        };
        let Snapshot {
            machines, running, ..
        } = &self.snapshot;
        self.free_ports = machines
            .iter()
            .map(|machine| ports(&machine.name))
            .collect();
        for running in running {
            let free = &mut self.free_ports[running.machine];
            let used = ports(&running.task.name).intersection(free);
            *free = free.checked_sub(&used).expect("it is a part of them");
            self.task_ports.push(used);
        }
    }

    /// The machine of each instance of an app.
    pub fn homes<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = usize> + 'a {
        service
            .tasks
            .iter()
            .map(|task| self.snapshot.running[*task].machine)
    }

    /// How many instances of an app run now.
    pub fn running(&self, id: &str) -> u32 {
        self.apps
            .get(id)
            .map_or(0, |service| service.tasks.len() as u32)
    }
}

fn ranges(text: &str) -> Option<Ranges> {
    let all = Resources::parse(&format!("ports:{text}"), &Role::any()).ok()?;
    match &all.iter().next()?.value {
        resources::Value::Ranges(ranges) => Some(ranges.clone()),
        _ => None,
    }
}
