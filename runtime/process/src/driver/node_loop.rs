//! The node loop: the only place that calls `Machine::handle`.
//!
//! It has two halves. [`NodeLoop::handle`] is deterministic: it takes a time and an input, and
//! passes the effects to the [`Ports`], which perform them, in the order in which the state machine
//! emitted them. [`NodeLoop::run`] feeds it from a bounded queue, the disk's progress and one
//! timer; [`NodeLoop::run_replica`] adds a priority queue for the messages of other masters. A test
//! passes recorded inputs of the simulator to the first half, and compares the effects byte for
//! byte.

use super::{Alarm, Clock};
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
pub use tepui_core::machine::Driven;
use tepui_core::machine::Machine;
use tepui_core::outbox::Outbox;
use tepui_core::time::{Now, Time};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::yield_now;

/// How many inputs may wait before their senders are blocked.
pub const INPUTS_MAX: usize = 8_192;

/// How many inputs are handled before the disk's progress and the deadline are checked again.
const BATCH_MAX: usize = 64;

/// After this much work without a break, the disk, the deadline and the other replicas get their
/// turn, even within a batch.
const BUSY_MAX: Duration = Duration::from_millis(100);

/// How long a busy node waits for other replicas to answer the heartbeat that it has just sent.
const ANSWER_TIME: Duration = Duration::from_millis(2);

/// Why a node's loop ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The loop was stopped from outside.
    Stopped,
    /// The state machine has finished its work, and requested that its process exit.
    Done,
    /// The node must not continue. The text explains why.
    Failed(String),
}

/// Performs the effects of a state machine. This never waits for another node: what cannot be sent
/// is dropped, or its connection is closed, as the contract of [`Machine`] allows.
pub trait Ports<M: Machine> {
    /// Performs one effect. Effects come in the order in which the state machine emitted them.
    fn perform(&mut self, now: Now, effect: M::Effect) -> ControlFlow<Ended>;

    /// Called after all effects of one input, so that buffered writes can be flushed.
    fn flush(&mut self) {}

    /// The disk's progress since the last call, as an input for the state machine. Called again
    /// until it returns `None`.
    ///
    /// # Errors
    /// A failed write ends the node: it is never repeated, and never reported as written.
    fn persisted(&mut self) -> Result<Option<M::Input>, Ended> {
        Ok(None)
    }

    /// Called with each input before it is handled, for example to count it.
    fn on_input(&mut self, _now: Now, _input: &M::Input) {}

    /// Called with the state machine after each input, for example to publish or check its state.
    fn observe(&mut self, _machine: &M) {}
}

/// An entry in a node's queue.
pub enum Event<M: Machine> {
    /// An input for the machine.
    Input(M::Input),
    /// A function that reads the state machine.
    Inspect(Box<dyn FnOnce(&M) + Send>),
    /// Ends the loop, after all earlier entries were handled.
    Stop,
}

impl<M: Machine> fmt::Debug for Event<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Event::Input(_) => "Input",
            Event::Inspect(_) => "Inspect",
            Event::Stop => "Stop",
        })
    }
}

/// A guard that counts one queued inspection as pending until it is dropped.
struct PendingInspection(Arc<AtomicUsize>);

impl PendingInspection {
    fn new(count: &Arc<AtomicUsize>) -> PendingInspection {
        count.fetch_add(1, Ordering::Relaxed);
        PendingInspection(Arc::clone(count))
    }
}

impl Drop for PendingInspection {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Sends inputs to a node, and reads its state.
pub struct Handle<M: Machine> {
    queue: mpsc::Sender<Event<M>>,
    inspections: Arc<AtomicUsize>,
}

impl<M: Machine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Handle {
            queue: self.queue.clone(),
            inspections: self.inspections.clone(),
        }
    }
}

impl<M: Machine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handle")
    }
}

impl<M: Machine + 'static> Handle<M> {
    /// Creates the queue of a node's inputs. Returns the handle that sends to the queue, and the
    /// queue's receiving end.
    #[must_use]
    pub fn queue() -> (Handle<M>, mpsc::Receiver<Event<M>>) {
        let (queue, inputs) = mpsc::channel(INPUTS_MAX);
        let inspections = Arc::default();
        (Handle { queue, inspections }, inputs)
    }

    /// Queues `input`, and waits while the queue is full. False if the node has ended.
    pub async fn input(&self, input: M::Input) -> bool {
        self.queue.send(Event::Input(input)).await.is_ok()
    }

    /// Queues `input` from a thread outside of the runtime. False if the node has ended.
    pub fn input_blocking(&self, input: M::Input) -> bool {
        self.queue.blocking_send(Event::Input(input)).is_ok()
    }

    /// Reads the state machine between two inputs. `None` if the node has ended.
    pub async fn inspect<T, F>(&self, read: F) -> Option<T>
    where
        T: Send + 'static,
        F: FnOnce(&M) -> T + Send + 'static,
    {
        let (answer, answered) = oneshot::channel();
        let pending = PendingInspection::new(&self.inspections);
        let pending = Event::Inspect(Box::new(move |machine| {
            drop(pending);
            // The caller may have stopped waiting.
            let _ = answer.send(read(machine));
        }));
        self.queue.send(pending).await.ok()?;
        answered.await.ok()
    }

    /// How many inputs and inspections wait in the queue.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.queue.max_capacity() - self.queue.capacity()
    }

    /// The number of queued requests to read the state machine (inspections).
    #[must_use]
    pub fn inspections(&self) -> usize {
        self.inspections.load(Ordering::Relaxed)
    }

    /// Tells the node's loop to stop once it has handled all events that are already in its queue.
    pub async fn stop(&self) {
        // Ignore an error: sending fails only if the loop has already stopped.
        let _ = self.queue.send(Event::Stop).await;
    }
}

/// Where the work of a running loop comes from.
struct Sources<M: Machine> {
    inputs: mpsc::Receiver<Event<M>>,
    replicas: mpsc::Receiver<M::Input>,
    progress: Arc<Notify>,
    alarm: Alarm,
    /// What [`Sources::wait`] has taken from `inputs`.
    batch: Vec<Event<M>>,
    /// What [`Sources::wait`] has taken from `replicas`.
    from_replicas: Vec<M::Input>,
    /// Whether another replica has ever sent a message.
    has_replicas: bool,
    /// When the loop was last idle, or last interrupted its inputs.
    busy_since: Time,
}

impl<M: Machine> Sources<M> {
    fn new(
        inputs: mpsc::Receiver<Event<M>>,
        replicas: mpsc::Receiver<M::Input>,
        progress: Arc<Notify>,
    ) -> Sources<M> {
        Sources {
            inputs,
            replicas,
            progress,
            alarm: Alarm::new(),
            batch: Vec::with_capacity(BATCH_MAX),
            from_replicas: Vec::new(),
            has_replicas: false,
            busy_since: Time::ZERO,
        }
    }

    /// Waits for the disk, a message or the deadline. Then takes a batch from each queue, so that
    /// neither starves the other.
    async fn wait(&mut self, clock: &Clock, deadline: Option<Time>) -> ControlFlow<Ended> {
        let is_idle = self.inputs.is_empty();
        let deadline = deadline.map(|due| clock.instant(due));
        tokio::select! {
            // Poll the disk first: the work that waits for it is older than the inputs in the
            // queue.
            biased;
            () = self.progress.notified() => {}
            count = self.inputs.recv_many(&mut self.batch, BATCH_MAX) => {
                if count == 0 {
                    return ControlFlow::Break(Ended::Stopped);
                }
            }
            Some(input) = self.replicas.recv() => self.from_replicas.push(input),
            () = self.alarm.until(deadline) => {}
        }
        let waiting = std::iter::from_fn(|| self.replicas.try_recv().ok());
        self.from_replicas.extend(waiting.take(BATCH_MAX));
        self.has_replicas |= !self.from_replicas.is_empty();
        if is_idle {
            self.busy_since = clock.now().mono;
        }
        ControlFlow::Continue(())
    }
}

/// The event loop of one state machine, with the ports that perform the machine's effects.
#[derive(Debug)]
pub struct NodeLoop<M: Machine, P> {
    machine: M,
    ports: P,
    outbox: Outbox<M::Effect>,
    scratch: Vec<M::Effect>,
    last: Time,
}

impl<M: Driven, P: Ports<M>> NodeLoop<M, P> {
    /// Creates a loop that has not handled any input.
    pub fn new(machine: M, ports: P) -> NodeLoop<M, P> {
        NodeLoop::built(ports, |_| machine)
    }

    /// As [`NodeLoop::new`], for state machines that emit effects while they are built.
    /// [`NodeLoop::start`] performs these effects.
    pub fn built(ports: P, build: impl FnOnce(&mut Outbox<M::Effect>) -> M) -> NodeLoop<M, P> {
        let mut outbox = Outbox::new(M::EFFECTS_MAX);
        NodeLoop {
            machine: build(&mut outbox),
            ports,
            outbox,
            scratch: Vec::new(),
            last: Time::ZERO,
        }
    }

    /// Passes one input to the state machine, and performs its effects.
    pub fn handle(&mut self, now: Now, input: M::Input) -> ControlFlow<Ended> {
        assert!(now.mono >= self.last, "the monotonic clock went backwards");
        self.last = now.mono;
        self.ports.on_input(now, &input);
        self.machine.handle(now, input, &mut self.outbox);
        self.perform(now)
    }

    /// Performs the effects that the state machine emitted while it was built.
    pub fn start(&mut self, now: Now) -> ControlFlow<Ended> {
        self.perform(now)
    }

    fn perform(&mut self, now: Now) -> ControlFlow<Ended> {
        self.outbox.swap_into(&mut self.scratch);
        let mut flow = ControlFlow::Continue(());
        for effect in self.scratch.drain(..) {
            if flow.is_continue() {
                flow = self.ports.perform(now, effect);
            }
        }
        self.ports.flush();
        self.ports.observe(&self.machine);
        flow
    }

    /// When the state machine needs its next tick.
    pub fn deadline(&self) -> Option<Time> {
        self.machine.deadline()
    }

    /// Returns the state machine and the ports, so that they can be inspected after the loop has
    /// stopped.
    pub fn into_parts(self) -> (M, P) {
        (self.machine, self.ports)
    }

    /// The state machine that this loop drives.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The ports through which the node's effects are carried out.
    pub fn ports(&self) -> &P {
        &self.ports
    }

    /// Mutable access to the node's I/O ports, so that the caller can take data out of them between
    /// two inputs.
    pub fn ports_mut(&mut self) -> &mut P {
        &mut self.ports
    }

    /// Runs the event loop until the node stops. `progress` must be notified whenever
    /// [`Ports::persisted`] has newly durable writes to report.
    pub async fn run(
        &mut self,
        clock: Clock,
        inputs: mpsc::Receiver<Event<M>>,
        progress: Arc<Notify>,
    ) -> Ended {
        let (_, no_replicas) = mpsc::channel(1);
        let mut sources = Sources::new(inputs, no_replicas, progress);
        // An agent runs such a loop for each command executor.
        sources.alarm = Alarm::of_tokio();
        self.run_on(clock, sources).await
    }

    /// As [`NodeLoop::run`], for a node that holds a lease from other replicas. Their messages
    /// arrive in `replicas`, and overtake `inputs`: a lease would expire while the answers to its
    /// heartbeats waited behind the requests of clients.
    pub async fn run_replica(
        &mut self,
        clock: Clock,
        inputs: mpsc::Receiver<Event<M>>,
        replicas: mpsc::Receiver<M::Input>,
        progress: Arc<Notify>,
    ) -> Ended {
        let sources = Sources::new(inputs, replicas, progress);
        self.run_on(clock, sources).await
    }

    async fn run_on(&mut self, clock: Clock, mut sources: Sources<M>) -> Ended {
        if let ControlFlow::Break(ended) = self.start(clock.now()) {
            return ended;
        }
        sources.busy_since = clock.now().mono;
        loop {
            if let ControlFlow::Break(ended) = self.turn(&clock, &mut sources).await {
                // Let the last messages leave.
                yield_now().await;
                return ended;
            }
        }
    }

    /// Waits for work, and handles one batch of it.
    async fn turn(&mut self, clock: &Clock, sources: &mut Sources<M>) -> ControlFlow<Ended> {
        self.settle(clock)?;
        sources.wait(clock, self.machine.deadline()).await?;
        for input in sources.from_replicas.drain(..) {
            self.handle(clock.now(), input)?;
        }
        if !sources.batch.is_empty() {
            // Connections may share this thread. Heartbeats and answers to replicas must leave
            // before the batch, which may take long.
            yield_now().await;
        }
        for event in sources.batch.drain(..) {
            let mut now = clock.now();
            if now.mono.since(sources.busy_since) >= BUSY_MAX {
                self.settle(clock)?;
                if sources.has_replicas {
                    self.hear(clock, &mut sources.replicas).await?;
                }
                now = clock.now();
                sources.busy_since = now.mono;
            }
            match event {
                Event::Input(input) => self.handle(now, input)?,
                Event::Inspect(read) => {
                    // Tick before the read. A leader whose process was paused then notices that it
                    // no longer leads, and does not return outdated state.
                    if self.deadline().is_some_and(|due| due <= now.mono) {
                        self.handle(now, M::tick())?;
                        yield_now().await;
                    }
                    read(&self.machine);
                }
                Event::Stop => return ControlFlow::Break(Ended::Stopped),
            }
        }
        ControlFlow::Continue(())
    }

    /// Handles only the messages of other replicas: those that wait, and those that arrive within
    /// [`ANSWER_TIME`]. The next long input then begins with a fresh lease.
    async fn hear(
        &mut self,
        clock: &Clock,
        replicas: &mut mpsc::Receiver<M::Input>,
    ) -> ControlFlow<Ended> {
        // Connections on this thread write during the first pause, which also polls their sockets.
        // They read during the second.
        yield_now().await;
        yield_now().await;
        let mut arrived = Vec::new();
        let until = tokio::time::Instant::now() + ANSWER_TIME;
        loop {
            let receiving = replicas.recv_many(&mut arrived, INPUTS_MAX);
            let count = tokio::time::timeout_at(until, receiving).await.unwrap_or(0);
            for input in arrived.drain(..) {
                self.handle(clock.now(), input)?;
            }
            if count == 0 || tokio::time::Instant::now() >= until {
                return ControlFlow::Continue(());
            }
        }
    }

    /// Passes the disk's progress to the state machine, and a tick if its deadline has come.
    fn settle(&mut self, clock: &Clock) -> ControlFlow<Ended> {
        loop {
            match self.ports.persisted() {
                Ok(Some(input)) => self.handle(clock.now(), input)?,
                Ok(None) => break,
                Err(ended) => return ControlFlow::Break(ended),
            }
        }
        self.tick(clock)
    }

    /// Passes a tick to the state machine, if its deadline has come.
    pub fn tick(&mut self, clock: &Clock) -> ControlFlow<Ended> {
        let now = clock.now();
        match self.machine.deadline() {
            Some(deadline) if deadline <= now.mono => self.handle(now, M::tick()),
            _ => ControlFlow::Continue(()),
        }
    }
}

#[cfg(test)]
mod tests;
