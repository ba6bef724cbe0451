//! The agent as one state machine: passes inputs to their handlers, and holds effects back until
//! the writes before them are durable.

use super::invariants::INVARIANTS;
use super::live_tasks::LiveTasks;
use super::node::{AgentNode, Stage, Timer, Timers};
use super::{Context, Effect, Input, Notice, Probe, Write};
use crate::invariant::{self, Cost, Violation};
use crate::machine::Machine;
use crate::message::agent::ToMaster;
use crate::outbox::Outbox;
use crate::time::{Now, Time};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// How many delayed effects the agent emits with one input once their writes are durable. Further
/// ones follow with the next input, which is due at once.
const RELEASED_MAX: usize = 4096;

impl AgentNode {
    /// The invariants that do not hold; empty unless there is a bug.
    #[must_use]
    pub fn check(&self, cost: Cost) -> Vec<Violation> {
        invariant::check(INVARIANTS, self, cost)
    }

    fn release(&mut self, cx: &mut Context<'_>) {
        for _ in 0..RELEASED_MAX {
            let Some(effect) = self.parked.pop() else {
                return;
            };
            cx.push(effect);
        }
    }

    fn on_tick(&mut self, cx: &mut Context<'_>) {
        // A handler may set a timer that is due at once. The next tick handles it, so this loop
        // ends.
        let due = self.timers.len();
        for _ in 0..due {
            let Some(timer) = self.timers.pop_due(cx.now.mono) else {
                return;
            };
            match timer {
                Timer::Start => self.start(cx),
                Timer::Registration => self.on_registration_timer(cx),
                Timer::Leader => self.on_silence(cx),
                Timer::Recovery => self.finish_recovery(cx),
                Timer::Executor(container_id) => self.on_executor_timer(&container_id, cx),
                Timer::Update(framework_id, task_id) => {
                    self.on_update_timer((framework_id, task_id), cx);
                }
                Timer::Operation(uuid) => self.on_operation_timer(uuid, cx),
            }
        }
    }

    /// Shuts the agent down permanently and stops all executors, because the master removed the
    /// agent or the operator requested it.
    pub(super) fn on_shutdown(&mut self, unregister: bool, cx: &mut Context<'_>) {
        if matches!(self.stage, Stage::Ending { .. } | Stage::Ended) {
            return;
        }
        self.stage = Stage::Ending { unregister };
        self.timers.cancel(&Timer::Recovery);
        if !unregister {
            self.pause_updates();
            self.close_link(cx);
        } else if !self.runs.is_empty() {
            // Stopping the tasks can take long. Their replacements must not be sent here meanwhile.
            self.report_capacity(cx);
        }
        let containers: Vec<_> = self.runs.keys().cloned().collect();
        for container_id in containers {
            self.end_executor(&container_id, cx);
        }
        self.exit_if_ended(cx);
    }

    /// If the agent is shutting down, lets it exit once its last container has exited.
    pub(super) fn exit_if_ended(&mut self, cx: &mut Context<'_>) {
        let Stage::Ending { unregister } = self.stage else {
            return;
        };
        if !self.runs.is_empty() {
            return;
        }
        if unregister {
            self.send_to_master(ToMaster::Unregister, cx);
        }
        self.retire(cx);
        self.close_link(cx);
        self.stage = Stage::Ended;
        self.emit_when_durable(Effect::Exit, cx);
    }

    fn dispatch(&mut self, input: Input, cx: &mut Context<'_>) {
        match input {
            Input::Tick => self.on_tick(cx),
            Input::Persisted { up_to } => self.parked.persisted(up_to),
            Input::Connected { peer } => self.on_connected(peer, cx),
            Input::Disconnected { peer } => {
                self.on_master_disconnected(peer, cx);
                self.on_executor_disconnected(peer);
            }
            Input::FromMaster { peer, message } => self.on_master(peer, message, cx),
            Input::FromExecutor { peer, message } => self.on_executor(peer, message, cx),
            Input::ContainerStarted { container_id, .. } => {
                self.on_container_started(&container_id, cx);
            }
            Input::ContainerLimited {
                container_id,
                termination,
            } => {
                if let Some(run) = self.runs.get_mut(&container_id) {
                    run.why = Some(termination);
                }
            }
            Input::ContainerExited {
                container_id,
                status,
                message,
            } => self.on_container_exited(&container_id, status, &message, cx),
            Input::Room { left } => self.on_room(left, cx),
            Input::Oversubscribed { estimate } => self.on_oversubscribed(&estimate, cx),
            Input::End { container_id, why } => self.on_end(&container_id, why, cx),
            Input::Shutdown => self.on_shutdown(true, cx),
            Input::ContainerUpdateFailed {
                container_id,
                message,
            } => self.on_container_update_failed(&container_id, message, cx),
        }
    }

    /// Handles a change in free disk space. While the disk is full, the agent rejects new tasks and
    /// the master does not offer its resources.
    fn on_room(&mut self, left: bool, cx: &mut Context<'_>) {
        if self.full != left {
            return;
        }
        self.full = !left;
        cx.notice(Notice::Room { left });
        self.report_capacity(cx);
    }

    /// Replaces the journal by a snapshot once it is much longer than the state it describes.
    fn compact(&mut self, cx: &mut Context<'_>) {
        if self.writes_since_snapshot < self.look_after_writes {
            return;
        }
        // Counting the records visits every framework, so `look_after_writes` skips the count until
        // the journal may be too long.
        let frameworks = self.checkpoint.frameworks.values();
        let records: usize = frameworks.map(|f| f.tasks.len() + f.executors.len()).sum();
        let long = self.config.snapshot_after_writes.max(4 * records as u64);
        if self.writes_since_snapshot < long {
            self.look_after_writes = long;
            return;
        }
        self.writes_since_snapshot = 0;
        self.look_after_writes = self.config.snapshot_after_writes;
        let sequence = self.parked.issue();
        let write = Write::Snapshot(Arc::new(self.checkpoint.clone()));
        cx.push(Effect::Persist { sequence, write });
        cx.probe(Probe::Snapshot);
    }
}

impl Machine for AgentNode {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        let cx = &mut Context { now, fx };
        assert!(cx.now.mono >= self.last, "time went backwards");
        self.last = cx.now.mono;
        if self.live_tasks.is_none() {
            self.live_tasks = Some(LiveTasks::build(&self.checkpoint));
        }
        if self.stage == Stage::Starting {
            self.timers.cancel(&Timer::Start);
            self.start(cx);
        }
        // In the stage `Ended`, handle only `Persisted` inputs. They are still needed because
        // effects such as `Exit` wait until the agent's last writes are durable.
        if self.stage != Stage::Ended || matches!(input, Input::Persisted { .. }) {
            self.dispatch(input, cx);
            self.compact(cx);
        }
        self.release(cx);
        if self.stage == Stage::Ended {
            self.timers = Timers::default();
        }
        let broken = self.check(Cost::Constant);
        assert!(broken.is_empty(), "{broken:?}");
    }

    fn deadline(&self) -> Option<Time> {
        if self.parked.is_ready() {
            return Some(self.last);
        }
        self.timers.next()
    }
}
