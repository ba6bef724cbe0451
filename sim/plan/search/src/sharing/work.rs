//! Divides the tasks of an input into services and batch work.

use crate::PlanError;
use crate::cluster::roles::{Roles, covers};
use crate::cluster::{Constraint, Demand, Machine, Rules, Task, Workload, some_of};
use crate::input::{Given, Lifetime};
use crate::lists::numbered;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Measure, WHOLE_GPU_MILLI};
use tepui_core::resources::Role;
use tepui_core::words::counted;

/// The names that stand for batch work if the user gives none. `BE` is openb's best-effort class.
const USUAL_BATCH_NAMES: [&str; 3] = ["batch", "BE", "BestEffort"];

/// A kind of work. Services are placed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Work that is never preempted.
    Service,
    /// Work that may be preempted for a service.
    Batch,
}

/// A task with its times.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub task: Task,
    pub kind: Kind,
    /// `None` for a task that runs from the beginning, and never ends.
    pub lifetime: Option<Lifetime>,
    /// Whether the task has a volume, so that it is never preempted.
    pub is_pinned: bool,
}

/// Services and batch work, and the machines that they may get.
#[derive(Debug)]
pub struct Work {
    /// The machines that accept tasks, without the resources of per-host daemons.
    pub(super) machines: Vec<Machine>,
    pub(super) constraints: BTreeMap<Arc<str>, Vec<Constraint>>,
    /// The tasks in the order of their arrival, followed by those of the peak.
    pub(super) members: Vec<Member>,
    /// The index in `members` of the first task of the peak.
    pub(super) peak: usize,
    pub(super) demands: Vec<Demand>,
    /// For each member, its index in `demands`.
    pub(super) demand_of: Vec<usize>,
    pub(super) measure: Measure,
    /// What was left out of the input, or changed.
    pub notes: Vec<String>,
}

/// Tells batch work from services.
struct Selector<'a> {
    names: Vec<&'a str>,
    /// The ids of the tasks of Tepui's job schedulers.
    job_tasks: BTreeSet<&'a str>,
}

impl<'a> Selector<'a> {
    fn new(given: &'a Given, names: &'a [String]) -> Selector<'a> {
        let mut selector = Selector {
            names: names.iter().map(String::as_str).collect(),
            job_tasks: BTreeSet::new(),
        };
        if !names.is_empty() {
            return selector;
        }
        selector.names.extend(USUAL_BATCH_NAMES);
        if let Some(exported) = &given.export {
            let export = &exported.export;
            let marked = export.operator.preemptible.iter();
            selector.names.extend(marked.map(Role::as_str));
            let schedulers = export.frameworks.iter().filter(|one| one.jobs().is_some());
            let tasks = schedulers.flat_map(|one| &one.tasks);
            selector.job_tasks = tasks.map(|task| task.id.as_str()).collect();
        }
        selector
    }

    fn kind(&self, task: &Task) -> Kind {
        let is_named = |name: &&str| covers(name, &task.role) || covers(name, &task.application);
        if self.names.iter().any(is_named) || self.job_tasks.contains(task.name.as_str()) {
            Kind::Batch
        } else {
            Kind::Service
        }
    }
}

fn members(given: &Given, selector: &Selector<'_>) -> Vec<Member> {
    let member = |task: &Task| Member {
        task: task.clone(),
        kind: selector.kind(task),
        lifetime: None,
        is_pinned: false,
    };
    let mut all = Vec::new();
    all.extend(given.snapshot.running.iter().map(|running| Member {
        is_pinned: running.pinned,
        ..member(&running.task)
    }));
    all.extend(given.arrivals.iter().map(member));
    all.extend(given.trace.iter().map(|(task, lifetime)| Member {
        lifetime: Some(*lifetime),
        ..member(task)
    }));
    all
}

/// Rounds shares of a GPU up, and returns how many tasks had one.
fn use_whole_gpus(members: &mut [Member]) -> usize {
    let mut count = 0;
    for shape in members.iter_mut().map(|member| &mut member.task.shape) {
        if shape.gpus > 0 && shape.gpu_milli < WHOLE_GPU_MILLI {
            shape.gpu_milli = WHOLE_GPU_MILLI;
            count += 1;
        }
    }
    count
}

/// Copies `percent` of the services that have no times, evenly over their sizes.
fn peak_of(members: &[Member], percent: u32) -> Vec<Member> {
    let mut peak = Vec::new();
    // Starting at a half rounds the number of copies to the nearest one.
    let mut owed = 50;
    for member in members {
        if member.kind != Kind::Service || member.lifetime.is_some() {
            continue;
        }
        owed += percent;
        while owed >= 100 {
            owed -= 100;
            let mut copy = member.clone();
            // Without its application, a copy has no constraints that further instances violate.
            copy.task.application = Arc::default();
            copy.task.name += " at the peak";
            peak.push(copy);
        }
    }
    peak
}

impl Work {
    /// Reads the work from an input. `batch` names the roles and applications that are batch work;
    /// if it is empty, the usual names count. At their peak, the services that have no times grow
    /// by `peak_percent`.
    ///
    /// # Errors
    /// If the input lacks services, batch work or machines.
    pub fn of(given: &Given, batch: &[String], peak_percent: u32) -> Result<Work, PlanError> {
        let daemons = given.daemons();
        let open = given.snapshot.machines.iter().filter(|one| !one.closed);
        let mut machines = Vec::from_iter(open.map(|one| daemons.beside(one.clone())));
        let mut notes = Vec::new();
        let mut roles = given.snapshot.roles.0.values();
        if machines.iter().any(|one| !one.reserved.is_empty())
            || roles.any(|one| !one.limits.is_empty() || !one.guarantees.is_empty())
        {
            notes.push("quotas and reservations are ignored.".to_owned());
            machines.iter_mut().for_each(|one| one.reserved.clear());
        }
        let mut members = members(given, &Selector::new(given, batch));
        members.retain(|member| !daemons.contains(&member.task.application));
        let shares = use_whole_gpus(&mut members);
        if shares > 0 {
            notes.push(format!(
                "Tepui does not share GPUs, so a part of one counts as a whole GPU ({}).",
                counted(&shares, "task")
            ));
        }
        let constraints = given.snapshot.constraints.clone();
        notes.extend(leave_out_misfits(&mut members, &machines, &constraints));
        check(&members, &machines)?;
        // Among tasks that arrive together, the large ones go first, since small ones fill gaps.
        members.sort_by_key(|member| {
            let shape = &member.task.shape;
            let size = (shape.gpus, shape.cpu_milli, shape.memory_mib);
            (member.lifetime.map(|one| one.arrives_s), Reverse(size))
        });
        let peak = members.len();
        members.extend(peak_of(&members, peak_percent));
        if peak_percent > 0 && members.len() == peak {
            notes.push(format!(
                "the peak adds no task: only services without times grow, and {peak_percent} % of \
                 their tasks rounds to 0."
            ));
        }
        let (demands, demand_of) = numbered(members.iter().map(|member| {
            let mut demand = Demand::from(member.task.shape);
            if constraints.contains_key(&member.task.application) {
                demand.application = Arc::clone(&member.task.application);
            }
            demand
        }));
        let tasks = members.iter().map(|member| member.task.clone()).collect();
        let models = given.snapshot.models.clone();
        Ok(Work {
            measure: Workload::new(machines.clone(), tasks, models).measure(),
            machines,
            constraints,
            members,
            peak,
            demands,
            demand_of,
            notes,
        })
    }

    /// The number of tasks of a kind, without those of the peak.
    #[must_use]
    pub fn count(&self, kind: Kind) -> usize {
        let members = self.members[..self.peak].iter();
        members.filter(|member| member.kind == kind).count()
    }

    /// The number of further tasks that the services have at their peak.
    #[must_use]
    pub fn peak_tasks(&self) -> usize {
        self.members.len() - self.peak
    }

    /// Whether any task has times, so that tasks can wait for others to end.
    #[must_use]
    pub fn has_times(&self) -> bool {
        self.members.iter().any(|member| member.lifetime.is_some())
    }
}

/// Removes the tasks that no empty machine can run, and returns a note about them.
fn leave_out_misfits(
    members: &mut Vec<Member>,
    machines: &[Machine],
    constraints: &BTreeMap<Arc<str>, Vec<Constraint>>,
) -> Option<String> {
    let rules = Rules::new(machines, &Roles::default(), constraints);
    let empty = Vec::from_iter(machines.iter().map(Machine::free));
    let mut known: BTreeMap<Demand, bool> = BTreeMap::new();
    let is_misfit = |member: &mut Member| {
        let demand = rules.relevant(Demand::of(&member.task));
        let fits = known.entry(demand).or_insert_with_key(|demand| {
            let tenant = rules.tenant(demand);
            let mut all = empty.iter().enumerate();
            all.any(|(place, free)| rules.allows(place, free, &tenant))
        });
        !*fits
    };
    let misfits = Vec::from_iter(members.extract_if(.., is_misfit));
    if misfits.is_empty() {
        return None;
    }
    let names = Vec::from_iter(misfits.iter().map(|member| member.task.name.as_str()));
    Some(format!(
        "left out, because no machine can run them: {} ({}).",
        counted(&names.len(), "task"),
        some_of(&names)
    ))
}

fn check(members: &[Member], machines: &[Machine]) -> Result<(), PlanError> {
    let has = |kind| members.iter().any(|member| member.kind == kind);
    let problem = if machines.is_empty() {
        "no machine of the input accepts tasks"
    } else if members.is_empty() {
        "the input has no task that fits on its machines: add some with --tasks"
    } else if !has(Kind::Batch) {
        "the input has no batch work: name its roles or applications with --batch"
    } else if !has(Kind::Service) {
        "all tasks count as batch work: name fewer roles or applications with --batch"
    } else {
        return Ok(());
    };
    let mut names = BTreeSet::new();
    for task in members.iter().map(|member| &member.task) {
        let framework = task.application.split('/').next().unwrap_or_default();
        names.extend([&*task.role, framework]);
    }
    names.remove("");
    if names.is_empty() {
        return Err(PlanError::Mismatch(problem.to_owned()));
    }
    let names = some_of(&Vec::from_iter(names));
    Err(PlanError::Mismatch(format!("{problem}. It has {names}")))
}
