//! Reads the answers of Nomad's API: nodes, allocations and jobs, as lists or one after another.
//!
//! Nomad schedules by MHz, and cores differ between nodes. So one cpu stands for 1000 MHz, which
//! keeps all amounts exact. An application is a task group, and a task is an allocation.

mod needs;
mod objects;

use crate::selectors::{GPU, allowed, matters, shape};
use crate::{Document, Inventory};
use needs::Needs;
use objects::{Group, Object};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Amounts, Dimension};
use tepui_plan::PlanError;
use tepui_plan::cluster::{Constraint, Machine, Task, some_of};
use tepui_plan::input::Platform;
use tepui_plan::input::files::check_count;

const ONE_PER_NODE: &str = "hostname:UNIQUE";
const NODES: &str = "/v1/nodes?resources=true";
const ALLOCATIONS: &str = "/v1/allocations?resources=true&namespace=*";

pub(crate) fn recognises(document: &Document) -> bool {
    let keys = ["SchedulingEligibility", "NodeResources", "ClientStatus"];
    let mut keys = keys.into_iter().chain(["TaskGroups", "JobSummary"]);
    document.is_json() && keys.any(|key| document.has_key(key))
}

/// The Nomad nodes, allocations and jobs from all input documents, without duplicates.
#[derive(Default)]
struct Answers {
    nodes: BTreeMap<String, Object>,
    allocations: BTreeMap<String, Object>,
    /// The jobs, by [`job_name`]. The flag is true if the input lists the job itself, and false if
    /// it is known only from the copy inside an allocation.
    jobs: BTreeMap<String, (Object, bool)>,
}

/// A task group of a Nomad job, with its allocations. The planner treats each task group as one
/// application.
#[derive(Default)]
struct Application<'a> {
    definition: Option<(&'a Object, &'a Group)>,
    /// Whether the group's instances without an allocation count as waiting. That requires that the
    /// input lists the job itself, and that the job is neither a template nor finished.
    is_submitted: bool,
    allocations: Vec<&'a Object>,
}

pub(crate) fn read(documents: &[Document], inventory: &mut Inventory) -> Result<(), PlanError> {
    let mut answers = Answers::default();
    for document in documents {
        let stream = serde_json::Deserializer::from_str(document.text());
        let lists: Result<Vec<Vec<Object>>, _> = match document.head().trim().starts_with('[') {
            true => stream.into_iter().collect(),
            false => stream
                .into_iter()
                .collect::<Result<_, _>>()
                .map(|all| vec![all]),
        };
        let lists = lists.map_err(|error| document.wrong_at(error.line(), error))?;
        for object in lists.into_iter().flatten() {
            answers.add(object).map_err(|why| document.wrong(why))?;
        }
    }
    inventory.given.platform = Platform::Nomad;
    let wrong = |name: &str, why| PlanError::Mismatch(format!("Nomad's {name}: {why}"));
    let mut reader = Reader::new(&answers, inventory);
    for node in answers.nodes.values() {
        reader
            .add_node(node)
            .map_err(|why| wrong(&node.name, why))?;
    }
    for (name, application) in answers.applications() {
        let added = reader.add_application(&name, &application);
        added.map_err(|why| wrong(&name, why))?;
    }
    reader.finish(&answers);
    Ok(())
}

fn or_default(name: &str) -> &str {
    if name.is_empty() { "default" } else { name }
}

/// The attribute name for a key of a node's `meta`: the key itself. `None` if the bare key could be
/// confused with another attribute, so that it must keep its `meta.` prefix.
fn meta_name(key: &str) -> Option<&str> {
    let is_taken = ["datacenter", "class", "pool", "hostname", "host"].contains(&key);
    (!is_taken && !key.contains('.')).then_some(key)
}

fn job_name(namespace: &str, id: &str) -> String {
    match or_default(namespace) {
        "default" => id.to_owned(),
        namespace => format!("{namespace}/{id}"),
    }
}

/// Whether an allocation still needs capacity. An allocation that is being stopped does not,
/// because it has already been replaced. An allocation on a disconnected node counts only until it
/// has a replacement.
fn is_live(allocation: &Object) -> bool {
    let status = allocation.client_status.as_deref();
    !matches!(status, Some("complete" | "failed" | "lost"))
        && (status != Some("unknown") || allocation.next_allocation.is_empty())
        && !["stop", "evict"].contains(&allocation.desired_status.as_str())
}

impl Answers {
    fn add(&mut self, mut object: Object) -> Result<(), String> {
        let lacks = |what, request| Err(format!("it has no {what}: save {request} instead"));
        if object.client_status.is_some() {
            if object.allocated_resources.is_none() && is_live(&object) {
                return lacks("resources", ALLOCATIONS);
            }
            if let Some(job) = object.job.take() {
                let name = job_name(&job.namespace, &job.id);
                self.jobs.entry(name).or_insert((*job, false));
            }
            self.allocations.insert(object.id.clone(), object);
        } else if object.datacenter.is_some() {
            if object.node_resources.is_none() {
                return lacks("resources", NODES);
            }
            // Only the full form of a node has `Meta`, and it is preferred.
            if object.meta.is_some() || !self.nodes.contains_key(&*object.id) {
                self.nodes.insert(object.id.clone(), object);
            }
        } else {
            let job = object.job.take().map_or(object, |job| *job);
            if job.task_groups.is_none() {
                return lacks("task groups", "/v1/job/ID of each job");
            }
            let name = job_name(&job.namespace, &job.id);
            self.jobs.insert(name, (job, true));
        }
        Ok(())
    }

    fn applications(&self) -> BTreeMap<String, Application<'_>> {
        let mut all: BTreeMap<String, Application<'_>> = BTreeMap::new();
        for (name, (job, is_listed)) in &self.jobs {
            // Only the children of periodic and parameterized jobs run.
            let is_template =
                job.periodic.is_some() || job.parameterized_job.is_some() && !job.dispatched;
            let has_ended = *job.stop || *job.status == "dead";
            for group in job.task_groups.iter().flatten() {
                let application = all.entry(format!("{name}.{}", *group.name)).or_default();
                application.definition = Some((job, group));
                application.is_submitted = *is_listed && !is_template && !has_ended;
            }
        }
        for one in self.allocations.values() {
            let job = job_name(&one.namespace, &one.job_id);
            let application = all.entry(format!("{job}.{}", *one.task_group));
            application.or_default().allocations.push(one);
        }
        all
    }
}

/// Converts Nomad's nodes, and then its task groups, and adds them to the planner's inventory.
struct Reader<'a> {
    inventory: &'a mut Inventory,
    /// The mean clock speed of the nodes' CPU cores, in MHz.
    core_mhz: i64,
    /// Whether all nodes come with their attributes and `meta`.
    has_details: bool,
    /// The name of each node's machine, by the node's id.
    names: BTreeMap<&'a str, String>,
    /// A cache of compiled constraints by their text. `None` for a constraint that all machines
    /// satisfy.
    compiled: BTreeMap<String, Option<Constraint>>,
}

impl<'a> Reader<'a> {
    fn new(answers: &'a Answers, inventory: &'a mut Inventory) -> Reader<'a> {
        let nodes = || answers.nodes.values();
        let cpus = nodes()
            .filter_map(|node| Some(&node.node_resources.as_ref()?.cpu))
            .filter(|cpu| *cpu.cores > 0);
        let mhz: i64 = cpus.clone().filter_map(|cpu| cpu.mhz).map(i64::from).sum();
        let cores: i64 = cpus.map(|cpu| i64::from(*cpu.cores)).sum();
        // Node names can repeat, because a host that rejoins with a new ID keeps its name. Repeated
        // names get a part of the ID appended.
        let mut uses: BTreeMap<&str, usize> = BTreeMap::new();
        nodes().for_each(|node| *uses.entry(&node.name).or_default() += 1);
        let name = |node: &Object| match uses[node.name.as_str()] {
            1 => node.name.clone(),
            _ => format!("{}-{:.8}", *node.name, *node.id),
        };
        Reader {
            inventory,
            core_mhz: mhz.checked_div(cores).unwrap_or(1000),
            has_details: nodes().count() > 0 && nodes().all(|node| node.meta.is_some()),
            names: nodes().map(|node| (node.id.as_str(), name(node))).collect(),
            compiled: BTreeMap::new(),
        }
    }

    fn add_node(&mut self, node: &Object) -> Result<(), String> {
        let has = node.node_resources.as_ref().expect("it was checked");
        let kept = &node.reserved_resources;
        let rest = |all: Option<u32>, kept: Option<u32>| {
            i64::from(all.unwrap_or(0).saturating_sub(kept.unwrap_or(0)))
        };
        let mut amounts = Amounts::default();
        amounts[Dimension::Cpu] = rest(has.cpu.mhz, kept.cpu.mhz);
        amounts[Dimension::Memory] = rest(has.memory.memory, kept.memory.memory);
        amounts[Dimension::Disk] = rest(has.disk.disk, kept.disk.disk);
        amounts[Dimension::Ports] = match has.max_dynamic_port {
            // Before Nomad 1.2, the range was always 20000 to 32000.
            0 => 12_001,
            last => i64::from(last.saturating_sub(has.min_dynamic_port)) + 1,
        };
        let gpus = || has.devices.iter().filter(|device| device.r#type == "gpu");
        let instances = gpus().flat_map(|device| device.instances.iter());
        amounts[Dimension::Gpu] = instances.filter(|one| one.healthy).count() as i64 * GPU;
        let mut capacity = self.inventory.capacity(&node.name, amounts)?;
        let models: Vec<String> = gpus().map(|device| device.name.clone()).collect();
        capacity.model = self.inventory.model(&node.name, &models)?;
        let meta = node.meta.iter().flatten().map(|(key, value)| {
            let name = meta_name(key).map_or_else(|| format!("meta.{key}"), str::to_owned);
            (name, value.clone())
        });
        let mut attributes: BTreeMap<String, String> = meta.collect();
        for (key, value) in node.attributes.iter() {
            attributes.insert(format!("attr.{key}"), value.clone());
        }
        for (driver, _) in node.drivers.iter().filter(|(_, driver)| driver.healthy) {
            attributes.insert(format!("driver.{driver}"), "healthy".to_owned());
        }
        let own = [
            ("datacenter", node.datacenter.as_deref().unwrap_or_default()),
            ("class", &node.node_class),
            ("pool", or_default(&node.node_pool)),
        ];
        let own = own.into_iter().filter(|(_, value)| !value.is_empty());
        attributes.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let is_ineligible = *node.scheduling_eligibility == "ineligible";
        self.inventory.given.snapshot.machines.push(Machine {
            name: self.names[node.id.as_str()].clone(),
            capacity,
            attributes,
            closed: *node.status != "ready" || node.drain || is_ineligible,
            ..Machine::default()
        });
        Ok(())
    }

    fn add_application(&mut self, name: &str, group: &Application<'_>) -> Result<(), String> {
        let application: Arc<str> = Arc::from(name);
        let task = |name: String, shape| Task {
            name,
            application: Arc::clone(&application),
            shape,
            ..Task::default()
        };
        let requested = |(job, group)| Needs::requested(job, group, self.core_mhz);
        let mut needs = group.definition.map(requested).unwrap_or_default();
        let mut kind = group.definition.map_or("", |(job, _)| &job.r#type);
        let mut tasks = 0;
        for allocation in group.allocations.iter().filter(|one| is_live(one)) {
            let resources = allocation.allocated_resources.as_ref();
            let held = Needs::held(resources.expect("it was checked"));
            let host = self.names.get(allocation.node_id.as_str());
            let mut shape = shape(&held.amounts)?;
            let machines = &self.inventory.given.snapshot.machines;
            let wanted = self
                .inventory
                .models
                .bits(&needs.model)
                .map_err(|error| error.to_string())?;
            // Require the job's GPU model only if the allocation's node has it: the job may have
            // switched to another model since this allocation started.
            let has_it = |one: &Machine| Some(&one.name) == host && one.capacity.model == wanted;
            if shape.gpus > 0 && machines.iter().any(has_it) {
                shape.models = wanted;
            }
            let task = task(format!("{}-{:.8}", *allocation.name, *allocation.id), shape);
            let host = host.unwrap_or(&allocation.node_id);
            self.inventory.add(task, host, needs.is_pinned);
            needs.constraints.extend(held.constraints);
            needs.unmodelled.extend(held.unmodelled);
            kind = if kind.is_empty() {
                &allocation.job_type
            } else {
                kind
            };
            tasks += 1;
        }
        let once = (kind == "sysbatch").then(|| ONE_PER_NODE.to_owned());
        needs.constraints.extend(once);
        let constraints = self.constraints(&mut needs, kind == "system");
        let waiting = self.due(group, kind, &constraints).saturating_sub(tasks);
        check_count(self.inventory.given.arrivals.len() + waiting, "allocations")
            .map_err(|error| error.to_string())?;
        for number in tasks..tasks + waiting {
            let mut shape = shape(&needs.amounts)?;
            shape.models = self
                .inventory
                .models
                .bits(&needs.model)
                .map_err(|error| error.to_string())?;
            let task = task(format!("{name}[{number}]"), shape);
            self.inventory.add(task, "", false);
        }
        if group.definition.is_none() {
            let rule = "the constraints of jobs, which only /v1/job/ID has";
            needs.unmodelled.insert(rule.to_owned());
        }
        let given = &mut self.inventory.given;
        if tasks + waiting > 0 {
            for rule in &needs.unmodelled {
                given.unmodelled.add(rule, name, tasks + waiting);
            }
            let constrained = (!constraints.is_empty()).then_some((application, constraints));
            given.snapshot.constraints.extend(constrained);
        }
        Ok(())
    }

    /// How many instances of a group should have an allocation now.
    fn due(&self, group: &Application<'_>, kind: &str, constraints: &[Constraint]) -> usize {
        if !group.is_submitted {
            return 0;
        }
        let Some((_, definition)) = group.definition else {
            return 0;
        };
        let count = definition.count.or(definition.scaling.min).unwrap_or(1) as usize;
        let is_done = |one: &&&Object| one.client_status.as_deref() == Some("complete");
        match kind {
            "system" | "sysbatch" if group.allocations.is_empty() => {
                let machines = self.inventory.given.snapshot.machines.iter();
                let open: Vec<&Machine> = machines.filter(|one| !one.closed).collect();
                allowed(constraints, &open)
            }
            // No instances of system jobs are waiting: Nomad has already chosen the nodes for them.
            "system" | "sysbatch" => 0,
            "batch" => count.saturating_sub(group.allocations.iter().filter(is_done).count()),
            _ => count,
        }
    }

    /// Compiles the constraints of a Nomad task group. Constraints that the planner cannot check
    /// are recorded as not modelled.
    fn constraints(&mut self, needs: &mut Needs, is_system: bool) -> Vec<Constraint> {
        let machines = &self.inventory.given.snapshot.machines;
        let mut all = Vec::new();
        let is_unique = needs.constraints.remove(ONE_PER_NODE);
        all.extend(is_system.then(Constraint::daemon));
        all.extend((is_unique && !is_system).then(Constraint::replicas));
        for text in &needs.constraints {
            let field = text.split(':').next().unwrap_or_default();
            let is_known = |one: &Machine| one.value(field).is_some();
            // The machines come from another input than Nomad, and none has this attribute, as is
            // usual for drivers and pools. Skip the constraint, so that all machines count as
            // suitable.
            if self.names.is_empty() && !machines.iter().any(is_known) {
                if !field.starts_with("driver.") {
                    needs.unmodelled.insert(format!("constraints on {field}"));
                }
                continue;
            }
            let is_listed = ["hostname", "datacenter", "class", "pool"].contains(&field);
            let lacks_details = !self.has_details && !self.names.is_empty();
            if lacks_details && !is_listed && !field.starts_with("driver.") {
                let rule = format!("constraints on {field}, which only /v1/node/ID has");
                needs.unmodelled.insert(rule);
            } else if let Some(known) = self.compiled.get(text) {
                all.extend(known.clone());
            } else if let Ok(constraint) = text.parse::<Constraint>() {
                let constraint = matters(&constraint, machines).then_some(constraint);
                all.extend(constraint.clone());
                self.compiled.insert(text.clone(), constraint);
            } else {
                needs.unmodelled.insert(format!("the constraint {text}"));
            }
        }
        all
    }

    /// Completes the inventory: drops the node attributes that the planner does not need, and adds
    /// the notes for the user.
    fn finish(self, answers: &Answers) {
        let given = &mut self.inventory.given;
        let used: BTreeSet<&str> = self
            .compiled
            .values()
            .flatten()
            .map(|constraint| &*constraint.field)
            .collect();
        // Drop the fingerprint attributes (names with a dot) that no constraint uses. A node has
        // dozens, and some are unique, so that no two nodes would count as the same kind of
        // machine.
        let first = given.snapshot.machines.len() - answers.nodes.len();
        for machine in &mut given.snapshot.machines[first..] {
            let attributes = &mut machine.attributes;
            attributes.retain(|name, _| !name.contains('.') || used.contains(name.as_str()));
        }
        let core = self.core_mhz as f64 / 1000.0;
        given.warnings.push(match answers.nodes.is_empty() {
            true => "a cpu stands for 1000 MHz of Nomad's jobs.".to_owned(),
            false => format!(
                "a cpu stands for 1000 MHz, also in --shape and --types: Nomad's cpu = 500 is \
                 cpus=0.5, and a mean core of these nodes is cpus={core}."
            ),
        });
        if answers.allocations.is_empty() && answers.jobs.is_empty() {
            let text = format!("Nomad's nodes do not list what runs on them: add {ALLOCATIONS}.");
            given.warnings.push(text);
        }
        let pools = answers.nodes.values().map(|one| or_default(&one.node_pool));
        if pools.collect::<BTreeSet<&str>>().len() > 1 {
            let text = "a --shape may use all node pools, unlike a job: add \
                        constraint=pool:IS:default for one of them.";
            given.warnings.push(text.to_owned());
        }
        let limited: Vec<&str> = answers
            .nodes
            .values()
            .filter(|one| one.node_max_allocs > 0)
            .map(|node| node.name.as_str())
            .collect();
        if !limited.is_empty() {
            let text = format!("node_max_allocs of {} is not modelled.", some_of(&limited));
            given.warnings.push(text);
        }
    }
}
