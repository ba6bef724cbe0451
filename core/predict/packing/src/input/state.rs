//! Reads a cluster from its master's pages `/state`, `/slaves` and `/roles`, live or saved.
//!
//! `/state` alone is enough. `/slaves` adds how much of each reservation is used, and which disks
//! are volumes. `/roles` adds weights and quota. The answer to the v1 call `GET_STATE` stands for
//! both `/state` and `/slaves`.
//!
//! An executor's resources count for its first task, because they move with it. What else is in use
//! stays on its agent. Finished tasks are ignored. A task belongs to the application that its label
//! `application` names. Without this label, the application is `framework/name`: the name of the
//! framework, and that of the task without a number at the end (`web.3`, `web-3` and `web_3` are
//! instances of `web`).

use super::calls::Calls;
use super::pages::{Agent, Framework, Item, Page, RolePage, TaskPage};
use super::texts::{self, AMOUNT_MAX};
use super::{ClusterState, Unmodelled};
use crate::ReadError;
use crate::cluster::roles::{RoleSettings, Roles, covers, named};
use crate::cluster::{Machine, ModelNames, Running, Snapshot, Task};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::placement::{Amounts, Capacity, Dimension, Free, GPUS_MAX, Shape, WHOLE_GPU_MILLI};

/// The label of a task that names its application.
pub const APPLICATION_LABEL: &str = "application";

/// The key of the task label whose value is the cost of moving the task, as a whole number.
pub const COST_LABEL: &str = "cost";

/// The attribute of an agent that names the model of its GPUs.
pub const MODEL_ATTRIBUTE: &str = "gpu_model";

/// States in which a task uses its resources.
const LIVE: [&str; 4] = [
    "TASK_STAGING",
    "TASK_STARTING",
    "TASK_RUNNING",
    "TASK_KILLING",
];

/// The parsed responses of one master's HTTP endpoints, such as `/state` and `/slaves`.
#[derive(Debug, Default)]
pub struct Pages<'a> {
    state: Option<Page<'a>>,
    slaves: Option<Page<'a>>,
    roles: Option<Page<'a>>,
    calls: Calls<'a>,
}

impl<'a> Pages<'a> {
    /// Parses one response of a master and stores it. Its kind is detected from its content. `name`
    /// is used in error messages.
    ///
    /// # Errors
    /// If `body` is not a master's response of a known kind, such as that of `/state`, `/slaves` or
    /// `/roles`.
    pub fn add(&mut self, name: &str, body: &'a [u8]) -> Result<(), ReadError> {
        let wrong = |error: serde_json::Error| ReadError::Line {
            path: name.to_owned(),
            line: error.line(),
            problem: format!("this is not a response of a master: {error}"),
        };
        let page: Page<'a> = serde_json::from_slice(body).map_err(wrong)?;
        let place = match (&page.frameworks, &page.slaves, &page.roles) {
            (Some(_), Some(_), _) => &mut self.state,
            (None, Some(_), _) => &mut self.slaves,
            (None, None, Some(_)) => &mut self.roles,
            _ => {
                if self.calls.add(serde_json::from_slice(body).map_err(wrong)?) {
                    return Ok(());
                }
                return Err(ReadError::Mismatch(format!(
                    "{name}: this is neither a master's /state nor its /slaves nor its /roles, \
                     nor its answer to GET_STATE, GET_AGENTS or GET_TASKS"
                )));
            }
        };
        *place = Some(page);
        Ok(())
    }

    /// Converts the pages to a cluster.
    ///
    /// # Errors
    /// If no page lists agents, or an agent has more GPUs or GPU models than the planner supports.
    pub fn state(mut self) -> Result<ClusterState, ReadError> {
        let agents = |page: Option<Page<'a>>| page.and_then(|page| page.slaves);
        let mut frameworks = Vec::new();
        let mut listed = None;
        let mut has_tasks = false;
        let mut roles = self.roles.and_then(|page| page.roles);
        let called = self.calls.agents();
        if let Some(state) = self.state {
            // A snapshot from `tepui rehearse --save` contains all three pages.
            roles = roles.or(state.roles);
            frameworks = state.frameworks.unwrap_or_default();
            has_tasks = frameworks.iter().all(|framework| framework.tasks.is_some());
            listed = state.slaves;
        }
        if !has_tasks && let Some(called) = self.calls.frameworks() {
            (frameworks, has_tasks) = (called, true);
        }
        // Prefer `/slaves`: it has more details about agents than `/state`.
        let Some(mut agents) = agents(self.slaves).or(called).or(listed) else {
            let text = "no page lists agents: save the master's /state or /slaves";
            return Err(ReadError::Mismatch(text.to_owned()));
        };
        agents.sort_by(|left, right| left.id.cmp(&right.id));
        let mut snapshot = Snapshot::default();
        let (tasks, unmodelled) = tasks_by_agent(&frameworks, &agents);
        let mut models = ModelNames::default();
        let mut with_unnamed = Vec::new();
        for (place, (agent, tasks)) in agents.iter().zip(tasks).enumerate() {
            let unnamed = unnamed(agent, &tasks);
            with_unnamed.extend(unnamed.as_ref().map(|_| &agent.hostname.0));
            let unnamed = if has_tasks { unnamed } else { None };
            let (machine, running) = cut_out(agent, tasks, unnamed, place, &mut models)?;
            snapshot.machines.push(machine);
            snapshot.running.extend(running);
        }
        snapshot.running.sort_by(|left, right| {
            (&left.task.name, left.machine).cmp(&(&right.task.name, right.machine))
        });
        snapshot.models = models.0;
        snapshot.roles = Roles(roles.iter().flatten().filter_map(settings).collect());
        let warning = with_unnamed.first().filter(|_| has_tasks).map(|first| {
            let count = with_unnamed.len();
            format!(
                "resources are in use without a task's name on {count} of the machines, such as \
                 {first}. They count as a task that cannot be moved"
            )
        });
        Ok(ClusterState {
            snapshot,
            warnings: warning.into_iter().collect(),
            lacks_tasks: !has_tasks && !with_unnamed.is_empty(),
            unmodelled,
            export: None,
        })
    }
}

/// Returns the active tasks, grouped by the index of their agent, and the resources that they use
/// but the planner does not model.
fn tasks_by_agent(
    frameworks: &[Framework<'_>],
    agents: &[Agent<'_>],
) -> (Vec<Vec<Task>>, Unmodelled) {
    let mut others = Unmodelled::default();
    let mut by_agent = vec![Vec::new(); agents.len()];
    let mut texts = Texts::default();
    for framework in frameworks {
        let mut executors: BTreeMap<_, _> = framework
            .executors
            .iter()
            .map(|one| ((&one.slave_id, &one.executor_id), &one.resources))
            .collect();
        for task in framework.tasks.iter().flatten() {
            let agent = agents.binary_search_by(|agent| agent.id.cmp(&task.slave_id));
            if let (Ok(agent), true) = (agent, LIVE.contains(&&*task.state.0)) {
                let role = task.role.as_ref().or(framework.role.as_ref());
                let mut exact = task.resources.exact();
                if let Some(executor) = executors.remove(&(&task.slave_id, &task.executor_id)) {
                    exact += executor.exact();
                }
                let application = texts.shared(&application(framework, task));
                for name in task.resources.others.keys() {
                    others.add(&format!("the resource {name}"), &application, 1);
                }
                by_agent[agent].push(Task {
                    name: task.id.0.clone().into_owned(),
                    application,
                    role: texts.shared(named(role.map_or("", |role| &role.0))),
                    shape: shape(&exact),
                    cost: label(task, COST_LABEL).map_or(0, |cost| cost.parse().unwrap_or(0)),
                });
            }
        }
    }
    for tasks in &mut by_agent {
        tasks.sort_by(|left, right| left.name.cmp(&right.name));
    }
    (by_agent, others)
}

/// A placeholder task for the resources that are in use on an agent beyond its listed tasks, if
/// there are any.
fn unnamed(agent: &Agent<'_>, tasks: &[Task]) -> Option<Task> {
    let mut rest = down(&agent.used_resources.exact());
    for task in tasks {
        rest -= Amounts::of_shape(&task.shape);
    }
    for resource in Dimension::ALL {
        rest[resource] = rest[resource].max(0) * (1000 / resource.units());
    }
    // Create the placeholder only if cpus or memory are unaccounted for, since nothing runs without
    // them. A remainder of only disk or ports comes from volumes or rounding.
    let runs = rest[Dimension::Cpu] > 0 || rest[Dimension::Memory] > 0;
    runs.then(|| Task {
        name: format!("in use on {}", agent.hostname.0),
        shape: shape(&rest),
        ..Task::default()
    })
}

/// Interned strings: equal strings share one allocation.
#[derive(Default)]
struct Texts(BTreeSet<Arc<str>>);

impl Texts {
    fn shared(&mut self, text: &str) -> Arc<str> {
        if let Some(known) = self.0.get(text) {
            return Arc::clone(known);
        }
        let new: Arc<str> = Arc::from(text);
        self.0.insert(Arc::clone(&new));
        new
    }
}

fn application(framework: &Framework<'_>, task: &TaskPage<'_>) -> String {
    match label(task, APPLICATION_LABEL) {
        Some(name) => name.to_owned(),
        None => format!("{}/{}", framework.name.0, stem(&task.name.0)),
    }
}

fn label<'t>(task: &'t TaskPage<'_>, key: &str) -> Option<&'t str> {
    let mut labels = task.labels.iter().flatten();
    let found = labels.find(|label| label.key.0 == key)?;
    found.value.as_ref().map(|value| &*value.0)
}

/// A name without the number at its end.
pub(super) fn stem(name: &str) -> &str {
    let stem = name.trim_end_matches(|char: char| char.is_ascii_digit());
    match stem.strip_suffix(['.', '-', '_']) {
        Some(stem) if !stem.is_empty() && name.len() > stem.len() + 1 => stem,
        _ => name,
    }
}

/// The resources that a task requests, rounded up to whole units.
pub(super) fn shape(exact: &Amounts) -> Shape {
    let up = |resource: Dimension| {
        let units = 1000 / resource.units();
        (exact[resource] + units - 1) / units
    };
    let gpu_milli = up(Dimension::Gpu).min(GPUS_MAX as i64 * i64::from(WHOLE_GPU_MILLI));
    let (gpus, each) = match gpu_milli {
        0 => (0, 0),
        share if share < i64::from(WHOLE_GPU_MILLI) => (1, share as i32),
        whole => (
            (whole as u64).div_ceil(WHOLE_GPU_MILLI as u64) as u32,
            WHOLE_GPU_MILLI,
        ),
    };
    Shape {
        cpu_milli: up(Dimension::Cpu),
        memory_mib: up(Dimension::Memory),
        disk_mib: up(Dimension::Disk),
        ports: up(Dimension::Ports),
        gpus,
        gpu_milli: each,
        ..Shape::default()
    }
}

/// Converts exact amounts of free resources to the planner's units, rounding down.
fn down(exact: &Amounts) -> Amounts {
    let mut whole = Amounts::default();
    for (resource, amount) in exact.iter() {
        whole[resource] = (amount / (1000 / resource.units())).clamp(0, AMOUNT_MAX);
    }
    whole
}

/// Converts an agent to a machine and its running tasks.
fn cut_out(
    agent: &Agent<'_>,
    mut tasks: Vec<Task>,
    unnamed: Option<Task>,
    place: usize,
    models: &mut ModelNames,
) -> Result<(Machine, Vec<Running>), ReadError> {
    let left = Left::of(agent, &tasks);
    let unnamed_name = unnamed.as_ref().map(|task| task.name.clone());
    tasks.extend(unnamed);
    let mut machine = Machine {
        name: agent.id.0.clone().into_owned(),
        hostname: agent.hostname.0.clone().into_owned(),
        attributes: agent.attributes(),
        closed: !agent.active || agent.deactivated,
        ..Machine::default()
    };
    let mut running = left.fill(&mut machine, tasks, place, models)?;
    // The pages do not show which task uses a volume. So all tasks of roles that may use it count
    // as pinned.
    let used = agent.used_resources_full.iter().flatten();
    let bound: Vec<&str> = used.filter_map(Item::bound_for).collect();
    for running in &mut running {
        let role = named(&running.task.role);
        running.pinned = unnamed_name.as_ref() == Some(&running.task.name)
            || bound
                .iter()
                .any(|reserved| reserved.is_empty() || covers(reserved, role));
    }
    Ok((machine, running))
}

/// Assigns GPUs to tasks: first to those with whole GPUs, then to those with a part of one, each in
/// the order of their names. Also returns the number of GPUs that this needs.
fn with_devices(tasks: Vec<Task>, machine: usize) -> Result<(Vec<Running>, usize), String> {
    let mut free = Free::all_of(&Capacity {
        gpus: GPUS_MAX,
        ..Capacity::default()
    });
    let mut running: Vec<Running> = Vec::with_capacity(tasks.len());
    let mut used = 0_u32;
    let (shares, whole): (Vec<Task>, Vec<Task>) =
        tasks.into_iter().partition(|task| task.shape.is_share());
    for task in whole.into_iter().chain(shares) {
        let gpus_only = Shape {
            gpus: task.shape.gpus,
            gpu_milli: task.shape.gpu_milli,
            ..Shape::default()
        };
        if !free.fits(&gpus_only) {
            return Err(format!("its tasks have more than {GPUS_MAX} GPUs"));
        }
        let devices = free.usual_devices(&gpus_only);
        free.take(&gpus_only, devices);
        used |= devices.0;
        running.push(Running {
            task,
            machine,
            devices,
            pinned: false,
        });
    }
    Ok((running, (u32::BITS - used.leading_zeros()) as usize))
}

/// The free resources of an agent, and the reservations that the planner uses for it.
pub(super) struct Left {
    /// All resources that no task uses, reserved or not.
    free: Amounts,
    /// How much to reserve for each role. The amounts are chosen so that, once the planner has
    /// subtracted what the tasks use, the remainder equals the part of the reservation that is
    /// really free.
    reserved: BTreeMap<Arc<str>, Amounts>,
}

impl Left {
    /// Sets a machine's capacity and reservations, and returns its tasks as running on it. The
    /// capacity is the sum of the free resources and of the tasks' requests.
    pub(super) fn fill(
        self,
        machine: &mut Machine,
        tasks: Vec<Task>,
        place: usize,
        models: &mut ModelNames,
    ) -> Result<Vec<Running>, ReadError> {
        let mut all = self.free;
        for task in &tasks {
            all += Amounts::of_shape(&task.shape);
        }
        let wrong = |why: String| ReadError::Mismatch(format!("agent {}: {why}", machine.name));
        let (running, gpus) = with_devices(tasks, place).map_err(wrong)?;
        let whole = i64::from(WHOLE_GPU_MILLI);
        // Tasks that use parts of GPUs may need more GPUs than the sum of these parts.
        all[Dimension::Gpu] = (all[Dimension::Gpu] / whole).max(gpus as i64) * whole;
        let mut capacity: Capacity =
            texts::capacity(&all).map_err(|error| wrong(error.to_string()))?;
        if let Some(model) = machine.attributes.get(MODEL_ATTRIBUTE) {
            capacity.model = models
                .bit(model)
                .map_err(|error| wrong(error.to_string()))?;
        }
        machine.capacity = capacity;
        machine.reserved = self.reserved;
        Ok(running)
    }

    fn of(agent: &Agent<'_>, tasks: &[Task]) -> Left {
        match agent.unreserved_resources_full.is_some() {
            true => Left::by_reservations(pools(agent), tasks),
            false => Left::by_sums(agent),
        }
    }

    /// Computes an agent's free and reserved resources from only the totals in `/state`. Assumes
    /// that tasks use their role's reserved resources first.
    fn by_sums(agent: &Agent<'_>) -> Left {
        let mut free = agent.resources.exact();
        free -= agent.used_resources.exact();
        let reserved = agent
            .reserved_resources
            .iter()
            .map(|(role, amounts)| (Arc::from(&**role), down(&amounts.exact())));
        Left {
            free: down(&free),
            reserved: reserved.collect(),
        }
    }

    /// Computes the machine's remaining resources from the exact usage of each reservation, as
    /// reported by `/slaves`.
    ///
    /// In a real cluster, a role may use unreserved resources while part of its own reservation is
    /// free. The planner, however, assumes that reserved resources are used first. To keep that
    /// part free, each reservation is enlarged by the amount that its role's tasks use outside of
    /// it.
    pub(super) fn by_reservations(mut pools: BTreeMap<&str, Pool>, tasks: &[Task]) -> Left {
        let free = down(&pools.remove("").unwrap_or_default().left);
        let mut left = Left {
            free,
            reserved: BTreeMap::new(),
        };
        let mut held = vec![false; tasks.len()];
        let mut from_below: BTreeMap<&str, Amounts> = BTreeMap::new();
        // Names are sorted, so in reverse order a role such as `a/b` comes before its parent `a`.
        for (role, pool) in pools.iter().rev() {
            let mut used = from_below.remove(role).unwrap_or_default();
            for (task, held) in tasks.iter().zip(&mut held) {
                if !*held && covers(role, &task.role) {
                    *held = true;
                    used += Amounts::of_shape(&task.shape);
                }
            }
            let free = down(&pool.left);
            let in_use = down(&pool.used);
            let mut own = free;
            let mut beyond = used;
            for resource in Dimension::ALL {
                own[resource] += match free[resource] {
                    0 => used[resource].min(in_use[resource]),
                    _ => used[resource],
                };
                beyond[resource] -= own[resource] - free[resource];
            }
            left.free += free;
            left.reserved.insert(Arc::from(*role), own);
            let mut above = pools.keys().rev();
            if let Some(above) = above.find(|above| above != &role && covers(above, role)) {
                *from_below.entry(above).or_default() += beyond;
            }
        }
        left
    }
}

/// The free and the used part of a reservation, in thousandths.
#[derive(Default)]
pub(super) struct Pool {
    pub(super) left: Amounts,
    pub(super) used: Amounts,
}

/// The agent's free and used resources, by the role for which they are reserved. Unreserved
/// resources are listed under an empty role name.
fn pools<'p>(agent: &'p Agent<'_>) -> BTreeMap<&'p str, Pool> {
    let mut pools: BTreeMap<&str, Pool> = BTreeMap::new();
    let used = agent
        .used_resources_full
        .iter()
        .flatten()
        .map(|item| (item, true));
    for (item, is_used) in agent.full_items().map(|item| (item, false)).chain(used) {
        let Some(role) = item.reserved_for() else {
            continue;
        };
        let pool = pools.entry(role).or_default();
        if is_used {
            item.add_to(&mut pool.used, 1);
            item.add_to(&mut pool.left, -1);
        } else {
            item.add_to(&mut pool.left, 1);
        }
    }
    pools
}

/// The settings of one role in `/roles`; `None` if all are defaults.
fn settings(role: &RolePage<'_>) -> Option<(Arc<str>, RoleSettings)> {
    let amounts = |page: &BTreeMap<String, f64>, round: fn(f64) -> f64| {
        let known = Dimension::ALL.into_iter().filter_map(|resource| {
            let amount = page.get(resource.name())?;
            Some((resource, round(amount * resource.units() as f64) as i64))
        });
        known.collect()
    };
    let mut set = RoleSettings {
        weight_milli: libm::round(role.weight * 1000.0) as i64,
        ..RoleSettings::default()
    };
    if let Some(quota) = &role.quota {
        set.guarantees = amounts(&quota.guarantee, f64::ceil);
        set.limits = amounts(&quota.limit, f64::floor);
    }
    let any = set != RoleSettings::default();
    any.then(|| (Arc::from(&*role.name.0), set))
}

impl<'a> Agent<'a> {
    fn full_items(&self) -> impl Iterator<Item = &Item<'a>> {
        let reserved = self.reserved_resources_full.values().flatten();
        self.unreserved_resources_full
            .iter()
            .flatten()
            .chain(reserved)
    }
}
