//! Collects the machines and tasks that readers find, and puts the tasks on their machines.

use crate::gpus;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::{Amounts, Capacity, Dimension, GPUS_MAX, Models, WHOLE_GPU_MILLI};
use tepui_core::words::counted;
use tepui_plan::PlanError;
use tepui_plan::cluster::{Machine, ModelNames, Snapshot, Task, some_of};
use tepui_plan::input::files::{check_count, on_machines};
use tepui_plan::input::{Given, texts};

/// A cluster that is being assembled from the inputs.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// The cluster so far. Its machines are not sorted by name yet.
    pub(crate) given: Given,
    /// The names of GPU models. If there are any, they replace those in `given`.
    pub(crate) models: ModelNames,
    /// Tasks with the name of their machine, and whether they are pinned to it.
    bound: Vec<(Task, String, bool)>,
    /// The machines with GPUs of several models.
    mixed: Vec<String>,
    /// The machines with more GPUs than the planner supports.
    over_limit: Vec<String>,
    /// Whether an input without machines is accepted. Its tasks then count as arrivals.
    pub(crate) may_lack_machines: bool,
}

impl Inventory {
    pub(crate) fn new(given: Given) -> Inventory {
        Inventory {
            models: ModelNames(given.snapshot.models.clone()),
            given,
            ..Inventory::default()
        }
    }

    /// The GPU model of a machine, given the model name of each of its GPUs. The planner supports
    /// only one model per machine, so a machine with mixed models gets no model.
    pub(crate) fn model(&mut self, host: &str, names: &[String]) -> Result<Models, String> {
        match names {
            [] => {}
            [first, rest @ ..] if rest.iter().all(|one| one == first) => {
                return self.models.bit(first).map_err(|error| error.to_string());
            }
            _ => self.mixed.push(host.to_owned()),
        }
        Ok(Models::default())
    }

    /// The capacity of a machine with these amounts. Surplus GPUs are left out, with a note.
    pub(crate) fn capacity(&mut self, host: &str, mut has: Amounts) -> Result<Capacity, String> {
        let most = GPUS_MAX as i64 * i64::from(WHOLE_GPU_MILLI);
        if has[Dimension::Gpu] > most {
            has[Dimension::Gpu] = most;
            self.note_surplus_gpus(host);
        }
        texts::capacity(&has).map_err(|error| error.to_string())
    }

    pub(crate) fn note_surplus_gpus(&mut self, host: &str) {
        self.over_limit.push(host.to_owned());
    }

    /// Adds a task that runs on `host`, or that waits if `host` is empty.
    pub(crate) fn add(&mut self, mut task: Task, host: &str, pinned: bool) {
        if host.is_empty() {
            gpus::limit(&mut task, GPUS_MAX as u32, &mut self.given.unmodelled);
            self.given.arrivals.push(task);
        } else {
            self.bound.push((task, host.to_owned(), pinned));
        }
    }

    /// Turns all tasks into arrivals, for sizing a new cluster.
    fn unbind(&mut self) {
        for (task, _, pinned) in std::mem::take(&mut self.bound) {
            self.add(task, "", pinned);
        }
        let text = "the input has no machines, so all tasks arrive on a new cluster. Rules that \
                    select machines by their labels do not count.";
        self.given.warnings.push(text.to_owned());
    }

    /// Reduces the GPU requests of running tasks, so that the tasks of each machine together stay
    /// within `GPUS_MAX`.
    fn limit_gpus(&mut self) {
        let mut left = BTreeMap::new();
        for (task, host, _) in self.bound.iter_mut().filter(|one| one.0.shape.gpus > 0) {
            let left = left.entry(host.as_str()).or_insert(GPUS_MAX as u32);
            gpus::limit(task, *left, &mut self.given.unmodelled);
            *left -= task.shape.gpus;
        }
        if !self.over_limit.is_empty() {
            let hosts = some_of(&Vec::from_iter(self.over_limit.iter().map(String::as_str)));
            let text = format!("of the GPUs of {hosts}, only {GPUS_MAX} on each machine count.");
            self.given.warnings.push(text);
        }
    }

    /// The cluster, with each task on its machine.
    pub(crate) fn finish(mut self) -> Result<Given, PlanError> {
        if self.may_lack_machines && self.given.snapshot.machines.is_empty() {
            self.unbind();
        }
        self.limit_gpus();
        let mut given = self.given;
        let bound = self.bound;
        let count = given.snapshot.machines.len() + given.arrivals.len() + bound.len();
        check_count(count, "machines and tasks")?;
        if !self.models.0.is_empty() {
            given.snapshot.models = self.models.0;
        }
        if !self.mixed.is_empty() {
            given.warnings.push(format!(
                "GPUs of several models are in {}. They count only for tasks that name no model.",
                some_of(&Vec::from_iter(self.mixed.iter().map(String::as_str)))
            ));
        }
        sort_machines(&mut given.snapshot)?;
        let places = places(&given.snapshot.machines);
        let mut tasks = Vec::new();
        let mut pinned = Vec::new();
        let mut unknown = BTreeSet::new();
        for (task, host, is_pinned) in &bound {
            match places.get(host.as_str()) {
                Some(machine) => {
                    tasks.push((task, *machine));
                    pinned.push(*is_pinned);
                }
                None => drop(unknown.insert(host.as_str())),
            }
        }
        if !unknown.is_empty() {
            let hosts = some_of(&Vec::from_iter(unknown));
            let left_out = counted(&(bound.len() - tasks.len()), "task");
            let text = format!("{left_out} on machines that the input does not list: {hosts}");
            if tasks.is_empty() {
                return Err(PlanError::Mismatch(format!(
                    "{text}. Add them with --nodes"
                )));
            }
            given.warnings.push(format!("left out {text}."));
        }
        if !tasks.is_empty() {
            // Reassign all GPUs, because tasks from another input may already be on the machines.
            let before = std::mem::take(&mut given.snapshot.running);
            tasks.extend(before.iter().map(|one| (&one.task, one.machine)));
            pinned.extend(before.iter().map(|one| one.pinned));
            let machines = &mut given.snapshot.machines;
            given.warnings.extend(enlarge(machines, &tasks));
            let mut running = on_machines(machines, &tasks).map_err(|number| {
                let task = &tasks[number].0.name;
                let machine = &machines[tasks[number].1].name;
                PlanError::Mismatch(format!(
                    "{task} does not fit on {machine} beside the others"
                ))
            })?;
            for (running, pinned) in running.iter_mut().zip(pinned) {
                running.pinned = pinned;
            }
            running.sort_by(|left, right| left.task.name.cmp(&right.task.name));
            given.snapshot.running = running;
        }
        Ok(given)
    }
}

/// Sorts the machines by name. Running tasks stay on their machines.
fn sort_machines(snapshot: &mut Snapshot) -> Result<(), PlanError> {
    let machines = std::mem::take(&mut snapshot.machines);
    let mut numbered: Vec<(usize, Machine)> = machines.into_iter().enumerate().collect();
    numbered.sort_by(|left, right| left.1.name.cmp(&right.1.name));
    if let Some(two) = numbered
        .windows(2)
        .find(|two| two[0].1.name == two[1].1.name)
    {
        let text = format!("the input has two machines called '{}'", two[0].1.name);
        return Err(PlanError::Mismatch(text));
    }
    let mut now = vec![0; numbered.len()];
    for (before, machine) in numbered {
        now[before] = snapshot.machines.len();
        snapshot.machines.push(machine);
    }
    for running in &mut snapshot.running {
        running.machine = now[running.machine];
    }
    Ok(())
}

/// Maps names to machine indices. Each machine is listed under its name, its host name, and its
/// host name without the domain.
fn places(machines: &[Machine]) -> BTreeMap<&str, usize> {
    let all = || machines.iter().zip(0..);
    let short = all().filter_map(|(one, place)| Some((one.host().split_once('.')?.0, place)));
    let hosts = all().map(|(one, place)| (one.host(), place));
    let names = all().map(|(one, place)| (one.name.as_str(), place));
    // If keys collide, the last entry wins: a name beats a host name, which beats a shortened host
    // name.
    short.chain(hosts).chain(names).collect()
}

/// Raises each machine's capacity to at least the sum of its tasks' requests, since these tasks
/// evidently run there. Returns a note if an increase is larger than rounding can explain.
fn enlarge(machines: &mut [Machine], tasks: &[(&Task, usize)]) -> Option<String> {
    let mut asked = vec![(Amounts::default(), 0); machines.len()];
    for (task, machine) in tasks {
        asked[*machine].0 += Amounts::of_shape(&task.shape);
        asked[*machine].1 += 1;
    }
    let mut overfull = Vec::new();
    for (machine, (asked, tasks)) in machines.iter_mut().zip(asked) {
        let had = Amounts::of_capacity(&machine.capacity);
        let has = &mut machine.capacity;
        has.cpu_milli = has.cpu_milli.max(asked[Dimension::Cpu]);
        has.memory_mib = has.memory_mib.max(asked[Dimension::Memory]);
        has.disk_mib = has.disk_mib.max(asked[Dimension::Disk]);
        has.ports = has.ports.max(asked[Dimension::Ports]);
        let gpus = (asked[Dimension::Gpu] as usize).div_ceil(WHOLE_GPU_MILLI as usize);
        has.gpus = has.gpus.max(gpus.min(GPUS_MAX));
        // Each task's memory and disk were rounded up to whole MiB, so tolerate an excess of 1 MiB
        // per task.
        let rounding = |resource| match resource {
            Dimension::Memory | Dimension::Disk => tasks,
            _ => 0,
        };
        if asked
            .iter()
            .any(|(one, sum)| sum > had[one] + rounding(one))
        {
            overfull.push(machine.name.as_str());
        }
    }
    (!overfull.is_empty()).then(|| {
        let names = some_of(&overfull);
        format!("tasks ask for more than there is on {names}. What they ask for counts as there.")
    })
}
