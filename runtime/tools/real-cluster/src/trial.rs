//! One run on real processes: starts them, executes the steps, heals everything, and waits for the
//! goals.

use crate::Simulated;
use crate::apps::{AppUser, full_id};
use crate::goals::{Goal, RealOutcome};
use crate::hosts::{Hosts, Pairs};
use crate::requests::Requests;
use crate::steps::{Planned, StepState, numbered};
use crate::watch::{Demand, Watch};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::words::counted;
use tepui_sim::scenario::{Role, Trigger};
use tepui_sim::units::show_duration;

/// The longest interval between two reads of the logs, which bounds the delay of a step with
/// `when`.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// How often the goals are checked, as in the simulator.
const GOALS_EVERY: Duration = Duration::from_millis(100);

const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// If faults are not healed: how long a run waits for the masters to detect an unresponsive agent,
/// and then for the updates to reach the schedulers. Both limits match the simulator's.
const NOTICE_MAX: Duration = Duration::from_secs(15 * 60);
const UPDATES_TAKE: Duration = Duration::from_secs(1);

pub(crate) struct Trial<'a> {
    pub simulated: &'a Simulated,
    pub hosts: Hosts,
    pub watch: Watch,
    pub requests: Requests,
    pub apps: AppUser<'a>,
    pub rng: Rng,
    pub steps: Vec<StepState<'a>>,
    /// The partitions that have not healed, by their numbers.
    pub partitions: BTreeMap<u64, Pairs>,
    /// The last serial number given to a partition or a scheduled action.
    pub serial: u64,
    planned: BTreeMap<(Duration, u64), Planned>,
    /// When all faults were healed. Goals are checked from then on.
    pub healed_at: Option<Duration>,
    pub goals: Vec<Goal>,
    progress_at: Duration,
}

/// Runs the scenario on real processes, with their files in `directory`. Fails if an operating
/// system call fails.
pub(crate) fn run(
    simulated: &Simulated,
    directory: &Path,
    verbose: bool,
) -> io::Result<RealOutcome> {
    let scenario = &simulated.plan.scenario;
    let hosts = Hosts::new(simulated, directory)?;
    let mut trial = Trial {
        simulated,
        requests: Requests::new(hosts.network.hub()),
        apps: AppUser::new(Requests::new(hosts.network.hub())),
        hosts,
        watch: Watch::new(verbose),
        rng: Rng::from_seed(simulated.outcome.seed, "real"),
        steps: Vec::new(),
        partitions: BTreeMap::new(),
        serial: 0,
        planned: BTreeMap::new(),
        healed_at: None,
        goals: Goal::all(simulated),
        progress_at: Duration::ZERO,
    };
    for (place, step) in numbered(scenario) {
        let at = match step.trigger {
            Trigger::At(at) => Some(at + trial.rng.between(step.after, step.after + step.jitter)),
            Trigger::When(_) => None,
        };
        trial.plan(at, Planned::Step(trial.steps.len()));
        trial.steps.push(StepState {
            step,
            place,
            occurred: at.is_none().then_some(0),
            done: 0,
            ends_at: Duration::ZERO,
            left: 0,
        });
    }
    let demands = scenario
        .expect
        .serving
        .iter()
        .map(|(app, least)| (full_id(app), Demand::new((*least).into())));
    trial.watch.demands = demands.collect();
    for node in 0..trial.hosts.all.len() {
        trial.hosts.start(node)?;
    }
    trial.await_steps()?;
    if !scenario.liveness.heal {
        trial.await_notice()?;
    }
    if trial.watch.broken.is_none() {
        trial.healed_at = Some(trial.watch.now());
        if scenario.liveness.heal {
            trial.heal()?;
        }
        trial.converge()?;
    }
    // Read the logs once more, because the last check may have seen newer events.
    trial.watch.look(&mut trial.hosts)?;
    Ok(trial.judge())
}

impl Trial<'_> {
    /// Schedules an action for the time `after` from now. Does nothing if `after` is `None`.
    pub fn plan(&mut self, after: Option<Duration>, planned: Planned) {
        if let Some(after) = after {
            self.serial += 1;
            let at = self.watch.now().saturating_add(after);
            self.planned.insert((at, self.serial), planned);
        }
    }

    fn await_steps(&mut self) -> io::Result<()> {
        let scenario = &self.simulated.plan.scenario;
        let until = scenario.heals_at();
        loop {
            let now = self.watch.now();
            let is_over = !scenario.liveness.heal && self.steps.iter().all(|it| it.is_over(now));
            if is_over || now >= until || self.watch.broken.is_some() {
                return Ok(());
            }
            self.advance(until.min(now + GOALS_EVERY))?;
        }
    }

    /// Waits until the masters have detected unresponsive agents. Before that, the cluster only
    /// looks settled because the fault has had no effect yet.
    fn await_notice(&mut self) -> io::Result<()> {
        let until = self.watch.now() + NOTICE_MAX;
        let mut is_open = self.has_unnoticed_agent()?;
        while is_open && self.watch.now() < until && self.watch.broken.is_none() {
            is_open = self.has_unnoticed_agent()?;
            self.advance(self.watch.now() + UPDATES_TAKE)?;
        }
        Ok(())
    }

    fn has_unnoticed_agent(&self) -> io::Result<bool> {
        let leader = self.watch.leader;
        let masters = leader.map_or_else(|| self.with_role(Role::Master), |leader| vec![leader]);
        for (agent, id) in &self.watch.agent_ids {
            let mut cuts = self.partitions.values().flatten();
            let is_cut = cuts.any(|(a, b)| {
                (a == agent && masters.contains(b)) || (b == agent && masters.contains(a))
            });
            let host = &self.hosts.all[*agent];
            let is_silent = is_cut || host.is_paused || host.node.pid().is_none();
            if is_silent && self.watch.admitted.contains(id) {
                let pids = self.hosts.processes(*agent)?;
                if pids
                    .iter()
                    .any(|pid| self.watch.processes.contains_key(pid))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn advance(&mut self, until: Duration) -> io::Result<()> {
        loop {
            self.watch.look(&mut self.hosts)?;
            self.take_answers();
            self.follow_apps()?;
            for app in std::mem::take(&mut self.watch.healthy) {
                if self.is_deploying(&app) {
                    self.on_occurrence("new-instance-serves", self.watch.instance);
                }
            }
            for (name, node) in std::mem::take(&mut self.watch.occurrences) {
                self.on_occurrence(&name, node);
            }
            let now = self.watch.now();
            self.show_progress(now);
            let next = self.planned.first_entry();
            // If the scenario does not heal all faults at once, keep executing the planned actions,
            // so that each fault still ends after its own duration.
            let is_healed = self.healed_at.is_some() && self.simulated.plan.scenario.liveness.heal;
            let next = next.filter(|next| !is_healed && next.key().0 < until);
            match next {
                _ if self.watch.broken.is_some() => return Ok(()),
                Some(next) if next.key().0 <= now => {
                    let planned = next.remove();
                    self.on_planned(planned)?;
                }
                _ if now >= until => {
                    // Check which of the processes that stand in for tasks still exist, because one
                    // that was killed with SIGKILL cannot record that it is no longer ready.
                    self.watch.check_processes(|_| true);
                    return Ok(());
                }
                _ => {
                    let at = next.map_or(until, |next| next.key().0);
                    std::thread::sleep(LOOK_EVERY.min(at - now));
                }
            }
        }
    }

    fn take_answers(&mut self) {
        while let Some((request, response)) = self.requests.next_answer() {
            let name = match response.status {
                200..300 => "operator-done",
                status => {
                    let text = format!("{} returned {status}: {}", request.path, response.text());
                    self.watch.announce(&text);
                    "operator-refused"
                }
            };
            let leader = self.watch.leader;
            self.watch.occurrences.push((name.to_owned(), leader));
        }
    }

    fn show_progress(&mut self, now: Duration) {
        if now < self.progress_at {
            return;
        }
        self.progress_at = now + PROGRESS_EVERY;
        let heals_at = show_duration(self.simulated.plan.scenario.heals_at());
        let open = self.goals.iter().find(|goal| goal.reached.is_none());
        let phase = match open.filter(|goal| !goal.missing.is_empty()) {
            Some(goal) => format!("waits for {}: {}", goal.name, goal.missing),
            None => format!("the steps end after {heals_at} at the latest"),
        };
        let running = counted(&self.watch.processes.len(), "task");
        self.watch.show(now, "*", &format!("{running}; {phase}"));
    }

    fn heal(&mut self) -> io::Result<()> {
        self.watch
            .announce("all faults are healed; the cluster must now converge");
        self.heal_network()?;
        let all: Vec<usize> = (0..self.hosts.all.len()).collect();
        self.on_planned(Planned::Resume(all.clone()))?;
        self.on_planned(Planned::Start(all))
    }

    fn converge(&mut self) -> io::Result<()> {
        let within = self.simulated.plan.scenario.liveness.within.0;
        let end = self.healed_at.unwrap_or_default() + within;
        while !self.check_goals() && self.watch.now() < end && self.watch.broken.is_none() {
            self.advance(end.min(self.watch.now() + GOALS_EVERY))?;
        }
        Ok(())
    }
}
