//! Reads Slurm's nodes and jobs. A job on several nodes becomes one task for each node.

mod bars;
mod jobs;
mod nodes;
mod records;
mod texts;

pub(crate) use records::recognises;

use crate::selectors::{GPU, lists_any, matters, shape};
use crate::{Document, Inventory};
use jobs::Job;
use nodes::Node;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::words::counted;
use tepui_plan::PlanError;
use tepui_plan::cluster::{Constraint, Machine, Task, some_of};
use tepui_plan::input::Platform;
use tepui_plan::input::files::check_count;

/// The resources that jobs take, each with the unit in which it is divided among nodes.
const UNITS: [(Dimension, i64); 3] = [
    (Dimension::Cpu, 1000),
    (Dimension::Memory, 1),
    (Dimension::Gpu, GPU),
];

pub(crate) fn read(documents: &[Document], inventory: &mut Inventory) -> Result<(), PlanError> {
    let mut nodes = BTreeMap::new();
    let mut jobs = BTreeMap::new();
    let mut ended = 0;
    let mut tasks = 0_usize;
    let mut lacks_state = false;
    for document in documents {
        records::for_each(document, |record| {
            if !record.has(records::JOB_ID) {
                lacks_state |= !record.has(nodes::STATE);
                let added = nodes::add(record, &mut nodes);
                return added.map_err(|why| format!("{why}: save {}", nodes::COMMAND));
            }
            let job = jobs::job(record).map_err(|why| format!("{why}: save {}", jobs::COMMAND))?;
            let is_step = record.get(records::JOB_ID).is_some_and(jobs::is_step);
            ended += usize::from(job.is_none() && !is_step);
            if let Some(job) = job {
                let before = tasks;
                tasks = tasks.saturating_add(job.nodes * job.copies);
                if before / 4096 != tasks / 4096 {
                    check_count(tasks, "tasks").map_err(|error| error.to_string())?;
                }
                // Insert the job by key to remove duplicates, because `sacct` and `squeue` may both
                // list it.
                jobs.insert((job.nodes, job.id.clone(), job.copies), job);
            }
            Ok(())
        })?;
    }
    inventory.given.platform = Platform::Slurm;
    let wrong = |name: &str, why| PlanError::Mismatch(format!("Slurm's {name}: {why}"));
    for (name, node) in &nodes {
        add_machine(name, node, inventory).map_err(|why| wrong(name, why))?;
    }
    let mut reader = Reader {
        nodes: &nodes,
        used: BTreeMap::new(),
        partitions: BTreeMap::new(),
        inventory,
    };
    // Single-node jobs are sorted first. Their usage per node is exact, which shows how much is
    // left on each node for dividing up the multi-node jobs.
    for job in jobs.values() {
        let added = reader.add_job(job);
        added.map_err(|why| wrong(&format!("job {}", job.id), why))?;
    }
    reader.add_unnamed().map_err(|why| wrong("nodes", why))?;
    if lacks_state {
        let text = "sinfo's output has no STATE, so drained nodes count as open and unlisted jobs \
                    are missed.";
        inventory.given.warnings.push(text.to_owned());
    }
    if ended > 0 {
        inventory.given.warnings.push(format!(
            "left out {} that ended. To place a whole history, save it without the column State.",
            counted(&ended, "job")
        ));
    }
    if jobs.values().any(|job| !job.hosts.is_empty()) {
        let text = "Slurm does not move a job that runs: a move stands for a requeue.";
        inventory.given.warnings.push(text.to_owned());
    }
    Ok(())
}

fn add_machine(name: &str, node: &Node, inventory: &mut Inventory) -> Result<(), String> {
    let mut capacity = inventory.capacity(name, node.has)?;
    capacity.model = inventory.model(name, &node.models)?;
    let partitions = Vec::from_iter(node.partitions.iter().cloned()).join(",");
    let features = node.features.clone().unwrap_or_default();
    let attributes = [("partition", partitions), ("features", features)].into_iter();
    let attributes = attributes.filter(|(_, value)| !value.is_empty());
    inventory.given.snapshot.machines.push(Machine {
        name: name.to_owned(),
        capacity,
        attributes: attributes
            .map(|(key, value)| (key.to_owned(), value))
            .collect(),
        closed: node.is_closed,
        ..Machine::default()
    });
    Ok(())
}

/// Converts jobs to tasks.
struct Reader<'a> {
    nodes: &'a BTreeMap<String, Node>,
    /// The resources that the jobs converted so far use on each host.
    used: BTreeMap<&'a str, Amounts>,
    /// A cache of the constraint for each list of partitions. `None` if all machines satisfy it.
    partitions: BTreeMap<&'a str, Option<Constraint>>,
    inventory: &'a mut Inventory,
}

impl<'a> Reader<'a> {
    fn add_job(&mut self, job: &'a Job) -> Result<(), String> {
        let mut constraints = Vec::from_iter((job.nodes > 1).then(Constraint::replicas));
        let mut unmodelled: Vec<&str> = job.unmodelled.iter().map(String::as_str).collect();
        let mut application = job.name.clone();
        if let Some(names) = &job.partitions {
            let machines = &self.inventory.given.snapshot.machines;
            if !self.partitions.contains_key(names.as_str()) {
                let constraint = lists_any("partition", names)
                    .parse::<Constraint>()
                    .map_err(|why| why.to_string())?;
                let constraint = matters(&constraint, machines).then_some(constraint);
                self.partitions.insert(names, constraint);
            }
            // Partitions cannot be modelled if no machine lists any, or if the names are
            // incomplete: an aligned table truncates long names, and marks that with `+`.
            let is_listed = machines.iter().any(|one| one.value("partition").is_some());
            if !is_listed || names.ends_with('+') {
                unmodelled.push("partitions");
            } else if let Some(constraint) = &self.partitions[names.as_str()] {
                constraints.push(constraint.clone());
                application = format!("{application}@{names}");
            }
        }
        let wanted = job.model.as_deref().unwrap_or_default();
        let models = self
            .inventory
            .models
            .bits(wanted)
            .map_err(|error| error.to_string())?;
        let shares = self.shares(job);
        for copy in 1..=job.copies {
            let suffix = |of: usize, number| match of {
                1 => String::new(),
                _ => format!("-{number}"),
            };
            let name = format!("{}-{}{}", job.name, job.id, suffix(job.copies, copy));
            // The tasks of one multi-node job must run on different nodes. That rule must not
            // extend to the tasks of other jobs.
            let application: Arc<str> =
                Arc::from(if job.nodes > 1 { &*name } else { &*application });
            for (part, share) in shares.iter().enumerate() {
                let host = job.hosts.get(part).map_or("", String::as_str);
                let mut task = Task {
                    name: name.clone() + &suffix(job.nodes, part + 1),
                    application: Arc::clone(&application),
                    shape: shape(share)?,
                    ..Task::default()
                };
                let has_model = self.nodes.get(host).is_some_and(|on| on.models == [wanted]);
                if task.shape.gpus > 0 && (host.is_empty() || has_model) {
                    task.shape.models = models;
                }
                if !host.is_empty() {
                    *self.used.entry(host).or_default() += *share;
                }
                self.inventory.add(task, host, false);
            }
            let constrained = (!constraints.is_empty()).then(|| (application, constraints.clone()));
            self.inventory
                .given
                .snapshot
                .constraints
                .extend(constrained);
        }
        for rule in unmodelled {
            let all = &mut self.inventory.given.unmodelled;
            all.add(rule, &job.name, job.nodes * job.copies);
        }
        Ok(())
    }

    /// Returns the resources that a job uses on each of its nodes. Slurm prints only the job's
    /// total, so this divides the total as evenly as each node's remaining resources allow.
    fn shares(&self, job: &Job) -> Vec<Amounts> {
        let mut shares = vec![Amounts::default(); job.nodes];
        for (resource, unit) in UNITS {
            let room = |part: usize| {
                let host = job.hosts.get(part)?.as_str();
                let node = self.nodes.get(host)?;
                let all = node.allocated.get(&resource).copied();
                let used = self.used.get(host).map_or(0, |used| used[resource]);
                Some((all.unwrap_or(node.has[resource]) - used).max(0) / unit)
            };
            let mut rooms: Vec<(i64, usize)> = (0..job.nodes)
                .map(|part| (room(part).unwrap_or(i64::MAX), part))
                .collect();
            rooms.sort_unstable();
            let mut left = job.amounts[resource] / unit;
            // The nodes' remaining amounts may add up to less than the job uses, if nodes are
            // oversubscribed or were listed at another time. In that case, ignore them and divide
            // evenly.
            let sum = rooms
                .iter()
                .map(|(room, _)| *room)
                .reduce(i64::saturating_add);
            let is_enough = sum >= Some(left);
            for ((room, part), parts) in rooms.into_iter().zip((1..=job.nodes as i64).rev()) {
                let share = (left / parts).min(if is_enough { room } else { left });
                shares[part][resource] = share * unit;
                left -= share;
            }
            assert_eq!(left, 0, "the last node takes the rest");
        }
        shares
    }

    /// Adds one placeholder task to each node that has more allocated than the listed jobs account
    /// for.
    fn add_unnamed(self) -> Result<(), String> {
        let mut named = Vec::new();
        let mut guessed = Vec::new();
        for (name, node) in self.nodes.iter().filter(|(_, node)| node.is_busy) {
            let used = self.used.get(name.as_str());
            let mut rest = Amounts::default();
            let cpus = node.has[Dimension::Cpu].max(1);
            // If the output does not say how many cpus are allocated, assume all of them. Unknown
            // amounts of memory and GPUs are estimated in proportion to the allocated cpus.
            let busy = node.allocated.get(&Dimension::Cpu).copied().unwrap_or(cpus);
            let mut is_guess = false;
            for (resource, unit) in UNITS {
                let has = node.has[resource] / unit;
                let guess = (has as f64 * busy as f64 / cpus as f64).ceil() as i64 * unit;
                let known = node.allocated.get(&resource);
                is_guess |= known.is_none() && used.is_none() && has > 0;
                rest[resource] = match (known, used) {
                    (None, Some(_)) => 0,
                    (None, None) => guess,
                    (Some(all), used) => (all - used.map_or(0, |used| used[resource])).max(0),
                };
            }
            // Ignore a remainder that is only memory, and at most 1 % of the node's. It comes from
            // Slurm rounding each job's memory to two decimals.
            if rest[Dimension::Cpu] + rest[Dimension::Gpu] == 0
                && rest[Dimension::Memory] * 100 <= node.has[Dimension::Memory]
            {
                continue;
            }
            named.push(name.as_str());
            guessed.extend(is_guess.then_some(name.as_str()));
            let task = Task {
                name: format!("in use on {name}"),
                shape: shape(&rest)?,
                ..Task::default()
            };
            self.inventory.add(task, name, true);
        }
        self.inventory.given.lacks_shapes = self.used.is_empty() && !named.is_empty();
        let warnings = &mut self.inventory.given.warnings;
        if !named.is_empty() {
            warnings.push(format!(
                "resources are in use without a listed job on {}. They count as a task that cannot \
                 be moved: add {} with --tasks.",
                some_of(&named),
                jobs::COMMAND
            ));
        }
        if !guessed.is_empty() {
            warnings.push(format!(
                "the input lacks how much is in use on {}. Memory and GPUs count as used in \
                 proportion to the cpus, and all cpus where that is not listed either.",
                some_of(&guessed)
            ));
        }
        Ok(())
    }
}
