//! Connects the simulated cluster, the real port and the scheduler's process, and paces simulated
//! time.

use crate::links::Links;
use crate::port::Port;
use crate::program::Program;
use crate::{EXIT_BAD, Pacing};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_core_master::{Input, MasterNode};
use tepui_process::cli::report;
use tepui_process::driver::Event;
use tepui_sim::clock::Clock;
use tepui_sim::framework::CustomChecks;
use tepui_sim::machine::{SimNode, Spec};
use tepui_sim::node::{NodeIndex, Process, Role};
use tepui_sim::run::Pacer;
use tepui_sim::scenario::Outside;
use tepui_sim::time::SimTime;
use tepui_sim::units::show_duration;
use tepui_sim::world::{Death, World};

/// The wall-clock interval between two exchanges of messages with the scheduler. `SLICE_MAX` is the
/// maximum simulated time between them.
const SLICE: Duration = Duration::from_millis(2);
const SLICE_MAX: Duration = Duration::from_millis(20);

/// If the simulation falls behind the wall clock by more than this, it does not try to catch up.
/// Catching up would give the scheduler less real time to respond than `--speed` promises.
const LAG_MAX: Duration = Duration::from_millis(5);

/// How often signals and the scheduler's process are checked while simulated time stands still.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A failed process is restarted after this much simulated time, as a supervisor would do.
const RESTART_AFTER: Duration = Duration::from_secs(1);

const EXIT_INTERRUPTED: u8 = 130;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The simulation runs at full speed until the first leader is elected.
    Electing,
    /// Simulated time stands still until the first subscription.
    Listening,
    Running,
}

#[derive(Debug)]
pub(crate) struct Bridge {
    // This field is first, so that the process is killed before it sees the port close.
    program: Option<Program>,
    port: Port,
    pacing: Pacing,
    demands: Outside,
    interrupted: Arc<AtomicBool>,
    node: NodeIndex,
    links: Links,
    phase: Phase,
    /// The incarnation of the scheduler's simulated node to which the current process and links
    /// belong. `None` while the node is down.
    life: Option<u32>,
    restart_at: Option<SimTime>,
    /// When the bridge next exchanges messages between the simulation and the real scheduler.
    due: Instant,
    /// The simulator's totals of task starts and running processes at the last count of the
    /// scheduler's tasks. The count is repeated only when they change.
    counted: Option<(u64, usize)>,
    lines_shown: usize,
}

fn leader(world: &World) -> Option<&MasterNode> {
    let (node, _) = world.observer.leading?;
    match &world.node(node).machine {
        Some(SimNode::Master(master)) if master.leading().is_some() => Some(master),
        _ => None,
    }
}

impl Bridge {
    pub(crate) fn new(
        port: Port,
        pacing: Pacing,
        demands: Outside,
        interrupted: Arc<AtomicBool>,
    ) -> Bridge {
        Bridge {
            program: None,
            port,
            pacing,
            demands,
            interrupted,
            // A placeholder: `join` sets the real index.
            node: NodeIndex(0),
            links: Links::new(NodeIndex(0)),
            phase: Phase::Electing,
            life: None,
            restart_at: None,
            due: Instant::now(),
            counted: None,
            lines_shown: 0,
        }
    }

    /// Exits without a verdict, because the run is incomplete.
    fn abort(&mut self, code: u8, why: &str) -> ! {
        self.program = None;
        report(why);
        std::process::exit(code.into())
    }

    /// Keeps the real process and its simulated node in sync. The scenario's faults on the node are
    /// applied to the process, and an exit of the process is applied to the node.
    fn follow_node(&mut self, world: &mut World) {
        if let Some(status) = self.program.as_mut().and_then(Program::exit_status) {
            if self.phase == Phase::Listening {
                let why = format!("the scheduler exited before it subscribed, with {status}");
                self.abort(EXIT_BAD, &why);
            }
            let text = format!("its process exits with {status}");
            if status.success() {
                world.leave(self.node, &text);
            } else {
                world.crash(self.node, Death::Killed);
                world.observer.note(world.now, self.node, &text);
                self.restart_at = Some(world.now + RESTART_AFTER);
            }
        }
        if self.restart_at.take_if(|at| *at <= world.now).is_some() {
            world.start(self.node);
        }
        let node = world.node(self.node);
        let life = (node.process != Process::Down).then_some(node.run);
        let is_paused = node.process == Process::Paused;
        if std::mem::replace(&mut self.life, life) != life {
            if self.program.take().is_some() {
                self.links.on_death(&self.port);
            }
            if life.is_some() && !self.pacing.command.is_empty() {
                world.observer.on_scheduler_start(self.node);
                self.start_program();
            }
        }
        if let Some(program) = &mut self.program {
            program.set_paused(is_paused);
        }
    }

    fn start_program(&mut self) {
        match Program::start(&self.pacing.command, self.port.address) {
            Ok(program) => self.program = Some(program),
            Err(error) => {
                let why = format!("cannot start '{}': {error}", self.pacing.command[0]);
                self.abort(EXIT_BAD, &why);
            }
        }
    }

    fn running(&self, world: &World) -> u64 {
        let frameworks = self.links.frameworks.iter();
        let tasks = frameworks.flat_map(|id| world.observer.tasks.running_of(id));
        tasks.count() as u64
    }

    fn count_tasks(&mut self, world: &mut World) {
        let observer = &world.observer;
        let all = (observer.tallies.task_starts, observer.tasks.running());
        // Skip the count if the totals have not changed, because it visits all tasks of the run.
        if self.counted.replace(all) == Some(all) {
            return;
        }
        let now = world.now;
        let running = self.running(world);
        let gauge = format!("running {}", self.demands.name);
        world.observer.gauge(now, &gauge, running);
        if let Some(most) = self.demands.running_at_most.filter(|most| running > *most) {
            let found = format!("{running} of its tasks run, but `running_at_most` is {most}");
            let observer = &mut world.observer;
            observer.violate(now, self.node, "scheduler.own-promise", found);
        }
    }

    /// Prints faults when they happen, so that they appear among the lines of the scheduler's log.
    fn show_faults(&mut self, world: &World) {
        let lines = world.observer.timeline.lines();
        let new = lines.iter().skip(self.lines_shown);
        new.filter(|line| line.who.is_empty()).for_each(report);
        self.lines_shown = lines.len();
    }

    /// Handles the requests that arrive on the port, waiting no later than `until`. Returns whether
    /// the scheduler has sent a call.
    fn receive(&mut self, world: &mut World, until: Instant) -> bool {
        if self.interrupted.load(Ordering::Relaxed) {
            let why = format!("interrupted at {:.3}s", world.now.as_secs_f64());
            self.abort(EXIT_INTERRUPTED, &why);
        }
        self.port.show(leader(world), !self.links.is_empty());
        let mut has_called = false;
        for request in self.port.receive(until) {
            match request {
                Event::Input(Input::FromScheduler { peer, message }) => {
                    self.links.on_call(world, &self.port, peer, message);
                    (self.phase, has_called) = (Phase::Running, true);
                }
                Event::Input(Input::Disconnected { peer }) => self.links.on_closed(world, peer),
                // Without a leader, `read` is dropped without being called, and the HTTP handler
                // that sent it returns 503.
                Event::Inspect(read) => _ = leader(world).map(read),
                other => unreachable!("the handlers of an insecure cluster send no such {other:?}"),
            }
        }
        has_called
    }

    /// Pauses simulated time while the scheduler is expected to act, for at most `--timeout`.
    fn wait_for_scheduler(&mut self, world: &mut World) {
        let since = Instant::now();
        while world.node(self.node).is_up()
            && let Some(awaited) = self.links.awaited(leader(world).is_some())
        {
            let timeout = match self.phase {
                Phase::Running => self.pacing.timeout,
                _ => Duration::MAX,
            };
            if timeout.is_zero() {
                return self.links.stop_awaiting();
            }
            let Some(left) = timeout.checked_sub(since.elapsed()) else {
                let text = format!("did not {awaited} within {}", show_duration(timeout));
                world.observer.note(world.now, self.node, &text);
                return self.links.stop_awaiting();
            };
            // Stop waiting once the scheduler has sent a call, because simulated time must pass for
            // the call to reach its master.
            if self.receive(world, Instant::now() + left.min(LOOK_EVERY)) {
                return;
            }
            self.follow_node(world);
        }
    }

    /// Waits for the wall clock. Returns the simulated time that may pass next.
    fn keep_pace(&mut self, world: &mut World) -> Duration {
        let speed = self.pacing.speed;
        let slice = (SLICE * speed).min(SLICE_MAX);
        if self.due.elapsed() > LAG_MAX {
            self.due = Instant::now();
        }
        self.due += slice / speed;
        loop {
            self.receive(world, self.due);
            if Instant::now() >= self.due {
                return slice;
            }
        }
    }
}

impl Pacer for Bridge {
    fn join(&mut self, world: &mut World) {
        let clock = Clock::new(SimTime::ZERO, 0, 0);
        self.node = world.add_node(&self.demands.name, Role::Framework, Spec::Outside, clock);
        self.links = Links::new(self.node);
        // Register checks that always pass, only so that the timeline shows when the scheduler's
        // tasks finish.
        let checks = CustomChecks {
            running: |_| Ok(()),
            started: |_, _| Ok(()),
        };
        world.observer.custom_checks.insert(self.node, checks);
        world.start(self.node);
    }

    fn exchange(&mut self, world: &mut World) -> Duration {
        if self.phase == Phase::Electing {
            if leader(world).is_none() {
                return SLICE;
            }
            self.phase = Phase::Listening;
            let address = self.port.address;
            report(format_args!("waiting for a scheduler on {address}"));
        }
        self.show_faults(world);
        self.follow_node(world);
        self.links.deliver(world, &self.port);
        self.count_tasks(world);
        self.wait_for_scheduler(world);
        self.keep_pace(world)
    }

    fn flags(&self) -> String {
        self.pacing.to_string()
    }

    fn missing(&self, world: &World, goal: &str) -> Option<String> {
        let Outside { name, .. } = &self.demands;
        let is_done = self.links.is_torn_down || world.node(self.node).left;
        if goal == "frameworks.subscribed" && !is_done {
            let Some(id) = self.links.subscribed().next() else {
                return Some(format!("not subscribed: {name}"));
            };
            let leading = leader(world).and_then(MasterNode::leading);
            if leading.and_then(|leading| leading.is_subscribed(id)) != Some(true) {
                return Some(format!(
                    "{name} still reads a stream that no leader writes to: it must subscribe again \
                     when heartbeats are missing"
                ));
            }
        }
        if goal == "views.agree"
            && !is_done
            && let Some((task, state)) = self.links.outdated(world)
        {
            return Some(format!(
                "{name} was last told {} of {task}: it must acknowledge each update, and \
                 reconcile after each subscription",
                state.name()
            ));
        }
        if goal != "tasks.all-running" {
            return None;
        }
        let tasks = &world.observer.tasks;
        let frameworks = self.links.frameworks.iter();
        let finished = frameworks.map(|id| tasks.finished_of(id).told.len() as u64);
        for (what, demanded, found) in [
            ("run", self.demands.running, self.running(world)),
            ("have finished", self.demands.finished, finished.sum()),
        ] {
            if let Some(demanded) = demanded.filter(|demanded| *demanded != found) {
                return Some(format!(
                    "{name}: {found} of its tasks {what}, but the scenario requires {demanded}"
                ));
            }
        }
        None
    }
}
