//! A framework that keeps a fixed set of tasks running. A what-if simulation runs each application
//! as such a framework.
//!
//! Each task first waits for an offer of the machine on which it runs in the snapshot. After the
//! task was lost, or after an `ANYWHERE` request, it may start on any machine: the policy chooses
//! the best one among the offers. Unused offers are declined with a long filter, so that only
//! machines with changed resources are offered again.

use super::plan::{Plan, Unit};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::frameworks::{Room, Script, answer};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::Invariant;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Filters, Offer, TaskInfo, TaskState, TaskStatus};
use tepui_core::outbox::Outbox;
use tepui_core::placement::{Devices, Free, Lacks, Policy, Shape, on_machine};
use tepui_core::rng::SplitMix64;
use tepui_core::scheduler::{Action, Event, Logic};
use tepui_core::time::{Now, Time};
use tepui_core::wire::DecodeError;
use tepui_plan::cluster::{Constraint, Machine, Spread, offered};
use tepui_sim::framework::Simulated;

/// The filter for unused resources. It is longer than any simulation.
const REFUSE: Filters = Filters {
    refuse: Duration::from_secs(30 * 24 * 3600),
};

/// How long the framework waits before it revives offers, so that one call is enough for tasks that
/// are lost together.
const GATHER: Duration = Duration::from_millis(20);

/// As [`GATHER`], for tasks without GPUs in clusters where other tasks use GPUs. Tasks with GPUs
/// can run on fewer machines, so they must get offers before the others use up the cpus there.
const AFTER_GPUS: Duration = Duration::from_secs(2);

/// The requests that the simulation sends to a framework.
pub mod request {
    /// From now on, tasks accept any machine, not only their machine in the snapshot.
    pub const ANYWHERE: &[u8] = b"anywhere";
    /// Starts the tasks that the change adds.
    pub const GROW: &[u8] = b"grow";
}

/// The state of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The change that adds the task has not happened yet.
    ToCome,
    /// It waits for an offer.
    Waiting,
    /// It was launched.
    Launched {
        /// The number of the launch within the framework. It is part of the task's id.
        serial: u64,
        /// The index of the task's machine in the plan.
        machine: usize,
        /// The GPUs that the task uses on this machine.
        devices: Devices,
        /// Whether `TASK_RUNNING` was received.
        runs: bool,
    },
    /// The task has ended with its machine, and needs no other place: it belonged to a per-host
    /// daemon.
    Ended,
    /// The launch was rejected or failed, with the message of the status update.
    Refused(String),
}

/// Why a task may not start on an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misfit<'a> {
    /// A constraint forbids the machine, however much is free there.
    Constraint(&'a Constraint),
    /// Too little of this resource is offered.
    Lacks(Lacks),
}

/// The framework's logic.
#[derive(Clone, Debug)]
pub struct Instances {
    plan: Arc<Plan>,
    /// The state of the framework's tasks, by their index in the plan.
    units: BTreeMap<usize, Standing>,
    /// The tasks that accept any machine, not only their machine in the snapshot.
    anywhere: BTreeSet<usize>,
    waiting: BTreeSet<usize>,
    /// How the instances of each application with constraints are spread over the machines.
    spreads: BTreeMap<Arc<str>, Spread>,
    random: SplitMix64,
    serial: u64,
    subscribed: bool,
    suppressed: bool,
    revive_at: Option<Time>,
}

/// An offer, and the tasks that are launched on it.
struct Place<'a> {
    offer: &'a Arc<Offer>,
    machine: usize,
    room: Room,
    free: Free,
    tasks: Vec<Arc<TaskInfo>>,
}

impl Instances {
    /// A framework that runs these tasks of a plan.
    #[must_use]
    pub fn new(plan: Arc<Plan>, units: &[usize], seed: u64) -> Instances {
        let standing = |unit: &Unit| match unit.to_come {
            true => Standing::ToCome,
            false => Standing::Waiting,
        };
        let units: BTreeMap<usize, Standing> = units
            .iter()
            .map(|unit| (*unit, standing(&plan.units[*unit])))
            .collect();
        let waiting = units.iter().filter(|(_, s)| **s == Standing::Waiting);
        let machines: Vec<&Machine> = plan.machines.iter().collect();
        let applications = units.keys().map(|unit| &plan.units[*unit].application);
        let applications: BTreeSet<&Arc<str>> = applications.collect();
        let spreads = applications.into_iter().filter_map(|application| {
            let constraints = plan.constraints.get(application)?;
            Some((application.clone(), Spread::new(constraints, &machines)))
        });
        let spreads = spreads.collect();
        Instances {
            waiting: waiting.map(|(unit, _)| *unit).collect(),
            spreads,
            anywhere: BTreeSet::new(),
            random: SplitMix64::new(seed),
            serial: 0,
            subscribed: false,
            suppressed: false,
            revive_at: None,
            plan,
            units,
        }
    }

    /// The state of each task, by its index in the plan.
    #[must_use]
    pub fn units(&self) -> &BTreeMap<usize, Standing> {
        &self.units
    }

    /// How many tasks wait for an offer.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Why one more task like `unit` may not start on a machine with these free resources. `None`
    /// if it may. The framework decides by this function as well, so it gives the true reason why a
    /// task waits.
    #[must_use]
    pub fn misfit(
        &self,
        unit: &Unit,
        machine: usize,
        (free, room): (&Free, &Room),
    ) -> Option<Misfit<'_>> {
        let spread = self.spreads.get(&unit.application);
        if let Some(constraint) = spread.and_then(|spread| spread.forbids(machine)) {
            return Some(Misfit::Constraint(constraint));
        }
        let fits = free.fits(&unit.shape) && room.clone().take(&unit.amounts).is_some();
        (!fits).then(|| Misfit::Lacks(on_machine(free, &unit.shape).1))
    }

    fn wait(&mut self, now: Now, unit: usize) {
        self.units.insert(unit, Standing::Waiting);
        self.waiting.insert(unit);
        let waits_for_others = self.plan.has_gpus && self.plan.units[unit].shape.gpus == 0;
        let delay = if waits_for_others { AFTER_GPUS } else { GATHER };
        self.revive_within(now, delay);
    }

    fn revive_within(&mut self, now: Now, delay: Duration) {
        let at = now.mono + delay;
        self.revive_at = Some(self.revive_at.map_or(at, |before| before.min(at)));
    }

    fn on_offers(&mut self, now: Now, offers: &[Arc<Offer>], out: &mut Outbox<Action>) {
        let mut places: Vec<Place<'_>> = offers.iter().map(|offer| self.place(offer)).collect();
        places.sort_by_key(|place| place.machine);
        let mut evened: BTreeSet<Arc<str>> = BTreeSet::new();
        // Skip shapes that already failed to fit.
        let mut hopeless: BTreeSet<(Shape, Arc<str>)> = BTreeSet::new();
        let mut waiting: Vec<usize> = self.waiting.iter().copied().collect();
        waiting.sort_by_key(|unit| Reverse(self.plan.units[*unit].shape.gpu_milli_total()));
        for unit in waiting {
            let plan = self.plan.clone();
            let wanted = &plan.units[unit];
            if !self.anywhere.contains(&unit) {
                let Some((machine, devices)) = wanted.home else {
                    continue;
                };
                let found = places.binary_search_by_key(&machine, |place| place.machine);
                if let Ok(found) = found {
                    self.launch(unit, &mut places[found], devices);
                }
                continue;
            }
            let kind = (wanted.shape, wanted.application.clone());
            if hopeless.contains(&kind) {
                continue;
            }
            let launched = self
                .choose(wanted, &places)
                .is_some_and(|(found, devices)| self.launch(unit, &mut places[found], devices));
            if !launched {
                hopeless.insert(kind);
            } else if self.spreads.get(&kind.1).is_some_and(Spread::evens) {
                evened.insert(kind.1);
            }
        }
        let answers = places
            .into_iter()
            .map(|place| (place.offer.clone(), place.tasks));
        let (offers, tasks): (Vec<_>, Vec<_>) = answers.unzip();
        answer(&offers, tasks, REFUSE, out);
        // A new instance may make groups even, and so allow machines that were declined before.
        // Without a revive, they would not be offered again until the filter expires.
        let waits = |unit: &usize| evened.contains(&self.plan.units[*unit].application);
        if self.waiting.iter().any(waits) {
            self.revive_within(now, GATHER);
        }
    }

    fn place<'a>(&self, offer: &'a Arc<Offer>) -> Place<'a> {
        let machine = self.plan.machine_of(&offer.hostname);
        let machine = machine.expect("all agents are machines of the plan");
        Place {
            offer,
            machine,
            room: Room::new(&offer.resources),
            free: offered::free(&offer.resources, &self.plan.machines[machine]),
            tasks: Vec::new(),
        }
    }

    /// The offer with the policy's best score among those on which the task fits, and the GPUs to
    /// use.
    fn choose(&mut self, unit: &Unit, places: &[Place<'_>]) -> Option<(usize, Devices)> {
        let plan = self.plan.clone();
        let fits = |place: &Place<'_>| {
            let offered = (&place.free, &place.room);
            self.misfit(unit, place.machine, offered).is_none()
        };
        let fitting = places.iter().enumerate().filter(|(_, place)| fits(place));
        if plan.policy == Policy::Random {
            let fitting: Vec<usize> = fitting.map(|(found, _)| found).collect();
            let drawn = self.random.below(fitting.len().max(1));
            let found = *fitting.get(drawn)?;
            return Some((found, places[found].free.usual_devices(&unit.shape)));
        }
        let mut best: Option<(i64, usize, Devices)> = None;
        for (found, place) in fitting {
            let before = plan.measure.of(&place.free);
            let (policy, measure) = (plan.policy, &plan.measure);
            let (score, devices) = policy.score(&place.free, &unit.shape, measure, before);
            if best.is_none_or(|(most, ..)| score > most) {
                best = Some((score, found, devices));
            }
        }
        best.map(|(_, found, devices)| (found, devices))
    }

    fn launch(&mut self, number: usize, place: &mut Place<'_>, devices: Devices) -> bool {
        let unit = &self.plan.units[number];
        let cut = offered::cut(&mut place.room, &unit.amounts, &unit.shape, devices);
        let Some(resources) = cut else {
            return false;
        };
        place.free.take(&unit.shape, devices);
        self.serial += 1;
        let id = format!("{number}.{}", self.serial);
        place.tasks.push(Arc::new(TaskInfo {
            task_id: TaskId::new(&id).expect("numbers are an id"),
            name: unit.name.clone(),
            agent_id: place.offer.agent_id.clone(),
            resources,
            executor: None,
            command: Some(Script::FOREVER.to_command()),
            data: Arc::default(),
            labels: Vec::new(),
            kill_grace: None,
            verbatim: Arc::default(),
        }));
        if let Some(spread) = self.spreads.get_mut(&unit.application) {
            spread.add(place.machine);
        }
        self.waiting.remove(&number);
        let launched = Standing::Launched {
            serial: self.serial,
            machine: place.machine,
            devices,
            runs: false,
        };
        self.units.insert(number, launched);
        true
    }

    /// The index of a task by its id. `None` if the task was launched again after that, with a new
    /// id.
    fn find(&self, task_id: &TaskId) -> Option<usize> {
        let (number, launch) = task_id.as_str().split_once('.')?;
        let (number, launch): (usize, u64) = (number.parse().ok()?, launch.parse().ok()?);
        match self.units.get(&number)? {
            Standing::Launched { serial, .. } if *serial == launch => Some(number),
            _ => None,
        }
    }

    fn on_update(&mut self, now: Now, status: &TaskStatus) {
        use TaskState as S;
        let Some(number) = self.find(&status.task_id) else {
            return;
        };
        match status.state {
            S::Staging | S::Starting | S::Killing => {}
            S::Running => {
                if let Some(Standing::Launched { runs, .. }) = self.units.get_mut(&number) {
                    *runs = true;
                }
            }
            S::Error | S::Failed => {
                self.leave(number);
                let why = Standing::Refused(status.message.clone());
                self.units.insert(number, why);
            }
            _ => self.lost(now, number),
        }
    }

    fn leave(&mut self, number: usize) {
        let application = &self.plan.units[number].application;
        if let Some(Standing::Launched { machine, .. }) = self.units.get(&number)
            && let Some(spread) = self.spreads.get_mut(application)
        {
            spread.remove(*machine);
        }
    }

    fn lost(&mut self, now: Now, number: usize) {
        let ran = matches!(
            self.units.get(&number),
            Some(Standing::Launched { runs: true, .. })
        );
        self.leave(number);
        if ran && self.plan.units[number].ends {
            self.units.insert(number, Standing::Ended);
            return;
        }
        self.anywhere.insert(number);
        self.wait(now, number);
    }

    /// Revives offers if tasks wait, and suppresses offers if no task waits.
    fn update_interest(&mut self, now: Now, out: &mut Outbox<Action>) {
        if !self.subscribed {
            return;
        }
        let due = self.revive_at.is_some_and(|at| at <= now.mono);
        let roles = Vec::new;
        if due {
            self.revive_at = None;
        }
        if due && !self.waiting.is_empty() {
            self.suppressed = false;
            out.push(Action::Call(Call::Revive { roles: roles() }));
        }
        if self.waiting.is_empty() && !self.suppressed {
            self.suppressed = true;
            out.push(Action::Call(Call::Suppress { roles: roles() }));
        }
    }
}

impl Logic for Instances {
    fn on_event(&mut self, now: Now, event: &Event, out: &mut Outbox<Action>) {
        match event {
            Event::Subscribed { .. } => self.subscribed = true,
            Event::Disconnected => self.subscribed = false,
            Event::Offers(offers) => self.on_offers(now, offers, out),
            Event::Update { status } => self.on_update(now, status),
            Event::LaunchDropped { task_ids } => {
                let dropped = task_ids.iter().filter_map(|id| self.find(id));
                for number in dropped.collect::<Vec<_>>() {
                    self.lost(now, number);
                }
            }
            Event::Rescind { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. }
            | Event::Reconciled => {}
        }
        self.update_interest(now, out);
    }

    fn on_tick(&mut self, now: Now, out: &mut Outbox<Action>) {
        self.update_interest(now, out);
    }

    fn deadline(&self) -> Option<Time> {
        self.revive_at.filter(|_| self.subscribed)
    }

    fn on_request(&mut self, now: Now, body: &[u8], out: &mut Outbox<Action>) {
        let waiting: Vec<usize> = match body {
            request::ANYWHERE => {
                self.anywhere.extend(self.units.keys());
                self.waiting.iter().copied().collect()
            }
            _ => {
                assert_eq!(body, request::GROW, "there are two requests");
                let units = self.units.iter();
                let to_come = units.filter(|(_, standing)| **standing == Standing::ToCome);
                to_come.map(|(unit, _)| *unit).collect()
            }
        };
        for unit in waiting {
            self.wait(now, unit);
        }
        self.update_interest(now, out);
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        Vec::new()
    }

    // The schedulers of a what-if simulation never restart, so they have no state to store.

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _now: Now, _snapshot: &[u8]) -> Result<(), DecodeError> {
        Ok(())
    }

    fn replay(&mut self, _now: Now, _record: &[u8]) -> Result<(), DecodeError> {
        Ok(())
    }

    const INVARIANTS: &'static [Invariant<Instances>] = &[];
}

impl Simulated for Instances {
    fn missing(&self) -> Option<String> {
        let waiting = self.waiting.len();
        (waiting > 0).then(|| format!("{waiting} tasks wait"))
    }
}
