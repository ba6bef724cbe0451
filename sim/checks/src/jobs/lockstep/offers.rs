//! Makes offers, and checks which runs the scheduler launches on which agents.

use super::{Lockstep, RULES, tasks};
use crate::jobs::reference::{JobModel, OpenRun};
use crate::jobs::{Broken, require};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, OfferId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Offer, OfferOperation, TaskInfo};
use tepui_core::resources::{Role, Scalar};
use tepui_core::scheduler::Event;
use tepui_core::time::Wall;
use tepui_jobs::{Attempt, Job, JobName, Phase};
use tepui_workload::{Constraint, Operator};

const PLACED: &str = "jobs.runs-are-placed-in-order";

/// If a launch is unanswered for this long, the scheduler prefers other agents.
const SILENT_AFTER: Duration = Duration::from_millis(500);

/// The host name and the rack of each agent. The host name is also its id.
pub(super) const AGENTS: [(&str, &str); 3] = [("h0", "r0"), ("h1", "r0"), ("h2", "r1")];

/// The free resources of one agent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub hostname: &'static str,
    /// The amounts of cpus, memory and disk.
    pub amounts: [f64; 3],
}

/// The sort key for the launch order: high priority first, then the oldest scheduled time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    is_ordinary: bool,
    due: Wall,
    name: JobName,
    run: u64,
}

impl Turn {
    fn new(job: &Job, due: Wall, run: u64) -> Turn {
        Turn {
            is_ordinary: !job.high_priority,
            due,
            name: job.name.clone(),
            run,
        }
    }
}

fn amounts(job: &Job) -> [f64; 3] {
    [job.cpus, job.mem, job.disk].map(Scalar::to_f64)
}

fn field(hostname: &str, name: &str) -> &'static str {
    let mut agents = AGENTS.into_iter();
    let (host, rack) = agents
        .find(|(host, _)| *host == hostname)
        .expect("it exists");
    if name == "rack" { rack } else { host }
}

fn counts_tasks(constraint: &Constraint) -> bool {
    use Operator::{Cluster, GroupBy, MaxPer, Unique};
    matches!(constraint.operator, Unique | Cluster | GroupBy | MaxPer)
}

fn allows(constraint: &Constraint, model: &JobModel, hostname: &str) -> bool {
    let own = field(hostname, &constraint.field);
    let beside = tasks_beside(model, hostname, &constraint.field);
    let mut launches = model.runs.iter().filter_map(|run| run.launch.as_ref());
    let value = constraint.value.as_deref().unwrap_or_default();
    // The generated patterns are all of the form `a|b`, so no regex engine is needed.
    let matches = value.split('|').any(|one| one == own);
    match constraint.operator {
        Operator::Is | Operator::Equals | Operator::Like => matches,
        Operator::Unlike => !matches,
        Operator::Unique => beside == 0,
        Operator::MaxPer => beside < value.parse().expect("it is a number"),
        Operator::Cluster => beside > 0 || !launches.any(|launch| launch.is_counted),
        Operator::GroupBy => true,
    }
}

/// Whether the job is spread across racks. Such a job may decline an offer, to wait for a rack that
/// has fewer of its tasks.
fn is_spread(job: &Job) -> bool {
    let mut constraints = job.constraints.iter();
    constraints.any(|constraint| constraint.operator == Operator::GroupBy)
}

/// How many of the job's tasks run on agents whose field `name` has the same value as on
/// `hostname`. Only tasks that count towards constraints are included.
fn tasks_beside(model: &JobModel, hostname: &str, name: &str) -> usize {
    let launches = model.runs.iter().filter_map(|run| run.launch.as_ref());
    let counted = launches.filter(|launch| launch.is_counted);
    counted
        .filter(|launch| field(&launch.hostname, name) == field(hostname, name))
        .count()
}

fn fits(model: &JobModel, room: &Room) -> bool {
    let mut pairs = amounts(&model.job).into_iter().zip(room.amounts);
    let mut constraints = model.job.constraints.iter();
    pairs.all(|(needed, free)| needed <= free)
        && constraints.all(|constraint| allows(constraint, model, room.hostname))
}

impl Lockstep {
    pub(super) fn offer_of(&self, room: &Room) -> Arc<Offer> {
        let (hostname, [cpus, mem, disk]) = (room.hostname, room.amounts);
        let resources = format!("cpus:{cpus};mem:{mem};disk:{disk}");
        let attributes = format!("rack:{}", field(hostname, "rack"));
        Arc::new(Offer {
            id: OfferId::new(hostname).expect("it is an id"),
            framework_id: self.framework_id(),
            agent_id: AgentId::new(hostname).expect("it is an id"),
            hostname: hostname.to_owned(),
            port: 5051,
            role: Role::new("*").expect("it is a role"),
            resources: resources.parse().expect("these are resources"),
            attributes: attributes.parse().expect("these are attributes"),
            domain: None,
            executor_ids: Vec::new(),
            unavailability: None,
        })
    }

    pub(super) fn offer(&mut self, rooms: &[Room]) -> Result<(), Broken> {
        let reference = &self.reference;
        let now = reference.shared.wall();
        // If a job has postponed a scheduled time that is due (see `rests_until`), its launch may
        // open further runs in the middle of the step. The launch order cannot be predicted then.
        let is_behind = |model: &JobModel| {
            now < model.rests_until && model.next_due().is_some_and(|due| due <= now)
        };
        let is_order_certain = !self.was_set_back && !reference.jobs.values().any(is_behind);
        let mut turns = BTreeMap::new();
        for (model, run) in reference.runs() {
            if model.is_ready(run, &reference.shared) && reference.has_secrets(&model.job) {
                turns.insert(Turn::new(&model.job, run.due, run.id), None);
            }
        }
        let offers = rooms.iter().map(|room| self.offer_of(room)).collect();
        let calls = self.event(&Event::Offers(offers));
        for call in &calls {
            if let Call::Accept { operations, .. } = call {
                for task in operations.iter().flat_map(OfferOperation::tasks) {
                    turns.insert(self.turn_of(task)?, Some(task));
                }
            }
        }
        let mut rooms = rooms.to_vec();
        for (turn, task) in &turns {
            if is_order_certain {
                self.check_choice(turn, task.map(|task| &task.agent_id), &rooms)?;
            }
            if let Some(task) = task {
                self.launch(turn, task, &mut rooms)?;
            }
        }
        self.on_offers_answered();
        self.check_calls(&calls)?;
        // Regardless of the launch order, if a waiting run fits the declined resources, the
        // scheduler must request another offer.
        for (turn, task) in &turns {
            let model = &self.reference.jobs[&turn.name];
            let has_room = !is_spread(&model.job) && rooms.iter().any(|room| fits(model, room));
            require(
                task.is_some() || !has_room || self.asks_for_offers(),
                PLACED,
                || format!("{turn:?} fits {rooms:?}, but these are not requested again"),
            )?;
        }
        Ok(())
    }

    fn turn_of(&self, task: &TaskInfo) -> Result<Turn, Broken> {
        let id = &task.task_id;
        if let Some(status) = self.jobs.job_of_task(id) {
            for run in status.runs() {
                if run.current().is_some_and(|attempt| attempt.task_id == *id) {
                    return Ok(Turn::new(status.job(), run.due, run.id));
                }
            }
        }
        Err((RULES, format!("{id} is launched, but no run lists it")))
    }

    fn is_silent(&self, hostname: &str) -> bool {
        let is_unanswered = |run: &OpenRun| {
            let launch = run.launch.as_ref();
            launch.is_some_and(|launch| {
                launch.hostname == hostname
                    && run.phase == Phase::Launched
                    && !launch.has_reached_agent
                    && launch.timers.launched + SILENT_AFTER <= self.now().mono
            })
        };
        self.reference.runs().any(|(_, run)| is_unanswered(run))
    }

    /// Checks the agent that the scheduler chose for a job's run. `rooms` contains the resources
    /// that are still free on each agent after the runs that were placed before this one.
    fn check_choice(
        &self,
        turn: &Turn,
        chosen: Option<&AgentId>,
        rooms: &[Room],
    ) -> Result<(), Broken> {
        let model = &self.reference.jobs[&turn.name];
        let mut fitting = rooms.iter().filter(|room| fits(model, room));
        if is_spread(&model.job) {
            return self.check_spread(model, chosen, rooms);
        }
        let Some(chosen) = chosen else {
            let room = fitting.next();
            return require(room.is_none(), PLACED, || {
                format!("{turn:?} is not launched, although {room:?} is left at its turn")
            });
        };
        let better = fitting.find(|room| !self.is_silent(room.hostname));
        let is_careless = self.is_silent(chosen.as_str()) && better.is_some();
        require(!is_careless, "jobs.silent-agent-is-avoided", || {
            format!("{turn:?} goes to the unresponsive agent {chosen}, and not to {better:?}")
        })
    }

    fn check_spread(
        &self,
        model: &JobModel,
        chosen: Option<&AgentId>,
        rooms: &[Room],
    ) -> Result<(), Broken> {
        let has_silent_agent = rooms.iter().any(|room| self.is_silent(room.hostname));
        if has_silent_agent {
            return Ok(());
        }
        let Some(chosen) = chosen else {
            return Ok(());
        };
        let in_rack = |hostname: &str| tasks_beside(model, hostname, "rack");
        let mut fitting = rooms.iter().filter(|room| fits(model, room));
        let better = fitting.find(|room| in_rack(room.hostname) < in_rack(chosen.as_str()));
        require(better.is_none(), "jobs.definition-is-obeyed", || {
            format!(
                "{} goes to {chosen}, but the rack of {better:?} has fewer",
                model.job.name
            )
        })
    }

    fn launch(&mut self, turn: &Turn, task: &TaskInfo, rooms: &mut [Room]) -> Result<(), Broken> {
        self.reference.change(&turn.name, |_, _| ());
        let reference = &self.reference;
        let id = &task.task_id;
        let model = &reference.jobs[&turn.name];
        let is_ready = |run: &OpenRun| run.id == turn.run && model.is_ready(run, &reference.shared);
        let Some(index) = model.runs.iter().position(is_ready) else {
            return Err((RULES, format!("{id} is launched, but its run must wait")));
        };
        let mut offered = rooms.iter_mut();
        let room = offered
            .find(|room| room.hostname == task.agent_id.as_str())
            .expect("tasks are launched on offers");
        let is_allowed = fits(model, room) && reference.has_secrets(&model.job);
        require(is_allowed, "jobs.definition-is-obeyed", || {
            format!("{id} is launched on {room:?}, against {:?}", model.job)
        })?;
        let run = &model.runs[index];
        tasks::check_id(reference, model, run, id)?;
        tasks::check_contents(reference, &model.job, run, task, self.offer_of(room))?;
        for (free, needed) in room.amounts.iter_mut().zip(amounts(&model.job)) {
            *free -= needed;
        }
        let is_counted = model.job.constraints.iter().any(counts_tasks);
        let attempt = Attempt {
            task_id: id.clone(),
            agent_id: task.agent_id.clone(),
            hostname: room.hostname.to_owned(),
            launched: self.now().wall,
            started: None,
            end: None,
            elements: 0,
        };
        self.reference.change(&turn.name, |model, shared| {
            model.launch(index, attempt, is_counted, shared);
        });
        Ok(())
    }
}
