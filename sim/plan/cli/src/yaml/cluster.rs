//! Reads a cluster from a YAML file with its machines, the tasks that run and those that will
//! arrive, and the settings of roles. An unknown key is an error that names the line.
//!
//! ```yaml
//! machines:
//!   - name: web
//!     count: 4
//!     resources: cpus:16;mem:65536;disk:100000;ports:[31000-32000]
//!     attributes: { rack: [r1, r2], zone: z1 }   # a list is assigned in turn
//!     reservations: { shop: cpus:4;mem:8192 }
//!     price: 1.25
//!   - name: gpu
//!     resources: cpus:64;mem:262144;gpus:8
//!     gpu_model: A100
//! roles:
//!   shop: { weight: 2, guarantee: cpus:8, limit: cpus:40;mem:100000 }
//! running:
//!   - name: cart
//!     role: shop
//!     instances: 6
//!     shape: cpus=1,mem=2048
//!     constraints: [hostname:UNIQUE]
//!     cost: 5                  # to move one of them
//!     pinned: false            # true: they cannot be moved
//!     on: [web-1, web-2]   # in turn; if absent, the policy chooses
//! arrivals:
//!   - { name: search, instances: 10, shape: "cpus=2,mem=4096" }
//! ```
//!
//! The machines of a group with a count are called `name-1`, `name-2` and so on. Without a count,
//! there is one machine called `name`.

use super::attribute::{self, Values};
use super::parse_file;
use serde::Deserialize;
use serde_saphyr::Spanned;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Amounts, Dimension, Policy};
use tepui_plan::PlanError;
use tepui_plan::cluster::roles::{ANY, RoleSettings};
use tepui_plan::cluster::{Constraint, Machine, ModelNames, Running, Snapshot, Task};
use tepui_plan::input::files::{self, on_machines};
use tepui_plan::input::{Given, Wanted, texts};
use tepui_plan::place::Placer;

/// The maximum number of machines or instances that one entry of the cluster file may describe.
const COUNT_MAX: u32 = 1_000_000;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    machines: Vec<Spanned<Group>>,
    #[serde(default)]
    roles: BTreeMap<String, Spanned<RoleEntry>>,
    #[serde(default)]
    running: Vec<Spanned<Application>>,
    #[serde(default)]
    arrivals: Vec<Spanned<Application>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Release {
    applications: Vec<Spanned<Application>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Group {
    name: String,
    count: Option<u32>,
    resources: Spanned<String>,
    gpu_model: Option<String>,
    #[serde(default)]
    attributes: BTreeMap<String, Spanned<Values>>,
    #[serde(default)]
    reservations: BTreeMap<String, Spanned<String>>,
    price: Option<f64>,
    #[serde(default)]
    closed: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RoleEntry {
    weight: Option<f64>,
    guarantee: Option<Spanned<String>>,
    limit: Option<Spanned<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Application {
    name: String,
    role: Option<Spanned<String>>,
    #[serde(default = "one")]
    instances: u32,
    shape: Spanned<String>,
    #[serde(default)]
    constraints: Vec<Spanned<String>>,
    /// The cost of moving one instance.
    #[serde(default)]
    cost: u32,
    /// Whether the instances of this application cannot be moved.
    #[serde(default)]
    pinned: bool,
    #[serde(default)]
    on: Vec<Spanned<String>>,
}

fn one() -> u32 {
    1
}

/// Parses a release file. Its key `applications` lists the wanted applications, in the same format
/// as the entries under `running` in a cluster file.
pub(super) fn parse_release(file: &str, text: &str) -> Result<Vec<Wanted>, PlanError> {
    let release: Release = parse_file(file, text)?;
    let wanted = |entry: &Spanned<Application>| entry.value.wanted(line(entry));
    let all: Result<Vec<Wanted>, Wrong> = release.applications.iter().map(wanted).collect();
    all.map_err(|wrong| wrong_line(file, wrong))
}

/// Parses the text of a file; `file` is used in error messages. Running tasks without a machine in
/// the file are placed by the policy.
///
/// # Errors
/// If the file is invalid. The error names the line and the problem.
pub fn parse(file: &str, text: &str, policy: Policy) -> Result<Given, PlanError> {
    let parsed: File = parse_file(file, text)?;
    build(&parsed, text, policy).map_err(|wrong| wrong_line(file, wrong))
}

fn wrong_line(file: &str, (line, problem): Wrong) -> PlanError {
    PlanError::Line {
        path: file.to_owned(),
        line,
        problem,
    }
}

/// An error: the number of a line, and what is wrong there.
type Wrong = (usize, String);

fn line<T>(of: &Spanned<T>) -> usize {
    of.referenced.line() as usize
}

/// Parses a string. An error gets the number of the string's line.
fn read<T, E: ToString>(
    text: &Spanned<String>,
    read: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, Wrong> {
    read(&text.value).map_err(|why| (line(text), why.to_string()))
}

fn build(file: &File, text: &str, policy: Policy) -> Result<Given, Wrong> {
    let mut models = ModelNames::default();
    let mut snapshot = Snapshot::default();
    let machines = file.machines.iter().map(|one| one.value.count.unwrap_or(1));
    let tasks = file.running.iter().chain(&file.arrivals);
    // Cap each count here. A single count that is too large is reported later, by an error that
    // names its line.
    let counts = machines.chain(tasks.map(|one| one.value.instances));
    let sum = counts.map(|count| count.min(COUNT_MAX) as usize).sum();
    files::check_count(sum, "machines and instances").map_err(|why| (1, why.to_string()))?;
    for group in &file.machines {
        group
            .value
            .add_to(line(group), text, &mut snapshot.machines, &mut models)?;
    }
    let machines = &mut snapshot.machines;
    machines.sort_by(|left, right| left.name.cmp(&right.name));
    if machines.is_empty() {
        return Err((1, "there is no machine in it".to_owned()));
    }
    if let Some(twice) = machines.windows(2).find(|two| two[0].name == two[1].name) {
        let at = file.machines.last().map_or(1, line);
        return Err((
            at,
            format!("there are two machines called '{}'", twice[0].name),
        ));
    }
    for (role, entry) in &file.roles {
        let (role, settings) = entry.value.settings(role, line(entry))?;
        snapshot.roles.0.insert(role, settings);
    }
    let mut apps: Vec<(usize, Vec<Task>, &Application)> = Vec::new();
    let mut known = BTreeMap::new();
    for (entry, number) in file.running.iter().chain(&file.arrivals).zip(0..) {
        let app = &entry.value;
        let first = *known
            .entry(app.name.as_str())
            .or_insert((line(entry), 0_u32));
        if number < file.running.len() && first.0 != line(entry) {
            let name = &app.name;
            return Err((
                line(entry),
                format!("'{name}' is already on line {}", first.0),
            ));
        }
        let tasks = app.tasks(first.1, &mut models, line(entry))?;
        known.insert(&app.name, (first.0, first.1 + app.instances));
        app.constrain(&mut snapshot.constraints, line(entry))?;
        apps.push((line(entry), tasks, app));
    }
    snapshot.models = models.0;
    let arrivals = apps.split_off(file.running.len());
    place(&mut snapshot, &apps, policy)?;
    Ok(Given {
        snapshot,
        arrivals: arrivals
            .into_iter()
            .flat_map(|(_, tasks, _)| tasks)
            .collect(),
        ..Given::default()
    })
}

impl Group {
    fn add_to(
        &self,
        at: usize,
        file: &str,
        machines: &mut Vec<Machine>,
        models: &mut ModelNames,
    ) -> Result<(), Wrong> {
        let count = self.count.unwrap_or(1);
        if count > COUNT_MAX {
            return Err((at, format!("count must be at most {COUNT_MAX}")));
        }
        let by_role = read(&self.resources, texts::parse_resources)?;
        let mut all = Amounts::default();
        by_role.values().for_each(|amounts| all += *amounts);
        let mut capacity = read(&self.resources, |_| texts::capacity(&all))?;
        if let Some(model) = &self.gpu_model {
            capacity.model = models.bit(model).map_err(|why| (at, why.to_string()))?;
        }
        let mut reserved = by_role;
        for (role, text) in &self.reservations {
            let role = texts::role(role).map_err(|why| (line(text), why.to_string()))?;
            let amounts = read(text, for_all)?;
            *reserved.entry(role).or_default() += amounts;
        }
        let reserved = files::reservations(reserved, &capacity)
            .map_err(|why| (line(&self.resources), why.to_string()))?;
        let price = self
            .price
            .map(|price| files::price(&price.to_string()).map_err(|error| error.to_string()));
        let price_milli = price.transpose().map_err(|why| (at, why))?;
        let mut attributes = Vec::new();
        for (name, values) in &self.attributes {
            attributes.push((name, attribute::written(values, file)));
        }
        for number in 0..count {
            let attributes = attributes.iter().filter_map(|(name, values)| {
                let value = values.get(number as usize % values.len().max(1))?;
                Some((String::clone(name), String::from(*value)))
            });
            machines.push(Machine {
                name: match self.count {
                    Some(_) => format!("{}-{}", self.name, number + 1),
                    None => self.name.clone(),
                },
                capacity,
                reserved: reserved.clone(),
                attributes: attributes.collect(),
                price_milli,
                closed: self.closed,
                ..Machine::default()
            });
        }
        Ok(())
    }
}

/// Parses amounts of resources that must not name a role.
fn for_all(text: &str) -> Result<Amounts, String> {
    let mut by_role = texts::parse_resources(text).map_err(|error| error.to_string())?;
    let all = by_role.remove(ANY).unwrap_or_default();
    match by_role.keys().next() {
        None => Ok(all),
        Some(role) => Err(format!("'{role}' must not be named here")),
    }
}

impl RoleEntry {
    fn settings(&self, role: &str, at: usize) -> Result<(Arc<str>, RoleSettings), Wrong> {
        let name = texts::role(role).map_err(|why| (at, why.to_string()))?;
        let mut set = RoleSettings::default();
        if let Some(weight) = self.weight {
            if !(0.001..=1e6).contains(&weight) {
                return Err((
                    at,
                    format!("weight is {weight}: it must be from 0.001 to 1000000"),
                ));
            }
            set.weight_milli = (weight * 1000.0).round() as i64;
        }
        let quota = |text: &Option<Spanned<String>>| -> Result<BTreeMap<Dimension, i64>, Wrong> {
            let Some(text) = text else {
                return Ok(BTreeMap::new());
            };
            if role.contains('/') {
                let why = "quota is set for roles at the top, not for those below them";
                return Err((line(text), why.to_owned()));
            }
            let amounts = read(text, for_all)?;
            let named = |(resource, _): &(Dimension, i64)| {
                let mut names = text
                    .value
                    .split(';')
                    .filter_map(|part| part.split(':').next());
                names.any(|name| name.trim() == resource.name())
            };
            Ok(amounts.iter().filter(named).collect())
        };
        set.guarantees = quota(&self.guarantee)?;
        set.limits = quota(&self.limit)?;
        Ok((name, set))
    }
}

impl Application {
    /// All instances of this application, as tasks that are to be placed.
    fn wanted(&self, at: usize) -> Result<Wanted, Wrong> {
        if self.instances > COUNT_MAX {
            return Err((at, format!("instances must be at most {COUNT_MAX}")));
        }
        if let Some(machine) = self.on.first() {
            let why = "arriving tasks are placed wherever they fit: remove 'on'";
            return Err((line(machine), why.to_owned()));
        }
        let mut wanted = self.amounts()?;
        wanted.role = self.role()?;
        wanted.application = Arc::from(self.name.as_str());
        wanted.constraints = self.constraints()?;
        wanted.count = Some(i64::from(self.instances));
        Ok(wanted)
    }

    /// The instances of this application as tasks, numbered from `first`.
    fn tasks(&self, first: u32, models: &mut ModelNames, at: usize) -> Result<Vec<Task>, Wrong> {
        if self.instances > COUNT_MAX {
            return Err((at, format!("instances must be at most {COUNT_MAX}")));
        }
        let role = self.role()?;
        let demand = self
            .amounts()?
            .demand(models, &role)
            .map_err(|why| (at, why.to_string()))?;
        let application: Arc<str> = Arc::from(self.name.as_str());
        let task = |number: u32| Task {
            name: format!("{}-{:05}", self.name, number + 1),
            application: Arc::clone(&application),
            role: Arc::clone(&demand.role),
            shape: demand.shape,
            cost: i64::from(self.cost),
        };
        Ok((first..first + self.instances).map(task).collect())
    }

    fn amounts(&self) -> Result<Wanted, Wrong> {
        let wanted = read(&self.shape, str::parse::<Wanted>)?;
        let amounts_only = Wanted {
            shape: wanted.shape,
            models: wanted.models.clone(),
            ..Wanted::default()
        };
        if wanted == amounts_only {
            return Ok(wanted);
        }
        let why = "a shape here has amounts and models only: the rest has keys of its own";
        Err((line(&self.shape), why.to_owned()))
    }

    fn role(&self) -> Result<Arc<str>, Wrong> {
        match &self.role {
            Some(role) => read(role, texts::role),
            None => Ok(Arc::default()),
        }
    }

    fn constraints(&self) -> Result<Vec<Constraint>, Wrong> {
        let constraint = |text: &str| text.parse::<Constraint>().map_err(|why| why.to_string());
        let all = self.constraints.iter();
        all.map(|text| read(text, constraint)).collect()
    }

    /// The indices of the machines on which the file says that this application runs.
    fn machines(&self, machines: &[Machine]) -> Result<Vec<usize>, Wrong> {
        let index = |name: &Spanned<String>| {
            let found = machines.binary_search_by(|one| one.name.cmp(&name.value));
            found.map_err(|_| (line(name), format!("there is no machine '{}'", name.value)))
        };
        self.on.iter().map(index).collect()
    }

    /// Adds the constraints of this application to `all`. Entries of the same application must have
    /// the same constraints, or none.
    fn constrain(
        &self,
        all: &mut BTreeMap<Arc<str>, Vec<Constraint>>,
        at: usize,
    ) -> Result<(), Wrong> {
        let own = self.constraints()?;
        if own.is_empty() {
            return Ok(());
        }
        let name = Arc::from(self.name.as_str());
        let known = all.entry(name).or_insert_with(|| own.clone());
        match *known == own {
            true => Ok(()),
            false => Err((at, format!("'{}' had other constraints before", self.name))),
        }
    }
}

/// Places the running tasks on the machines that the file names for them. If it names none for an
/// application, the policy chooses.
fn place(
    snapshot: &mut Snapshot,
    apps: &[(usize, Vec<Task>, &Application)],
    policy: Policy,
) -> Result<(), Wrong> {
    // Running tasks may exceed the limit of their role, because setting a limit does not kill them.
    // So limits are ignored here.
    let roles = std::mem::take(&mut snapshot.roles);
    let tasks = apps.iter().flat_map(|(_, tasks, _)| tasks.clone());
    let given = Given {
        snapshot: std::mem::take(snapshot),
        arrivals: tasks.collect(),
        ..Given::default()
    };
    let workload = given.workload();
    let measure = workload.measure();
    let all: Vec<usize> = (0..workload.machines.len()).collect();
    let mut placer = Placer::of(&workload, &all, &measure, policy, 0);
    let mut known = Vec::new();
    let mut entries = Vec::new();
    for (at, tasks, app) in apps.iter().filter(|(_, _, app)| !app.on.is_empty()) {
        let on = app.machines(&workload.machines)?;
        known.extend(tasks.iter().zip(on.into_iter().cycle()));
        entries.resize(known.len(), (*at, app.pinned));
    }
    let mut running = on_machines(&workload.machines, &known).map_err(|number| {
        let (task, machine) = known[number];
        let task = &task.name;
        let machine = &workload.machines[machine].name;
        let problem = format!("{task} does not fit on '{machine}' beside the others");
        (entries[number].0, problem)
    })?;
    for (running, (_, pinned)) in running.iter_mut().zip(entries) {
        running.pinned = pinned;
        placer.put_other(&running.task, running.machine, running.devices);
    }
    for (at, tasks, app) in apps.iter().filter(|(_, _, app)| app.on.is_empty()) {
        for (number, task) in tasks.iter().enumerate() {
            let place = workload
                .tasks
                .binary_search_by(|other| other.name.cmp(&task.name));
            let shape = workload.shape_of[place.expect("it is one of them")];
            let Some(placement) = placer.place(shape) else {
                return Err((*at, format!("{} fits nowhere: {} do", task.name, number)));
            };
            running.push(Running {
                task: task.clone(),
                machine: placement.place,
                devices: placement.devices,
                pinned: app.pinned,
            });
        }
    }
    running.sort_by(|left: &Running, right| left.task.name.cmp(&right.task.name));
    *snapshot = Snapshot {
        running,
        roles,
        ..given.snapshot
    };
    Ok(())
}
