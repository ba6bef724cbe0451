//! The state that a driver's threads share: its status, the queued calls and the queued callbacks.

use crate::say;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::Duration;
use tepui_mesos_v1::protobuf::encode;
use tepui_mesos_v1::reflect::Message;
use tokio::sync::Notify;

/// The capacity of each queue in bytes. When the call queue is full, callers wait. When the
/// callback queue is full, no more events are read.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

/// The overhead that is counted for each queue entry, in addition to its content.
const ENTRY_BYTES: usize = 128;

/// How long `stop` waits for each queued call to be sent. It must wait, because many programs exit
/// right after `stop` returns.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long `join` waits for the callback `error` to return.
const ERROR_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a driver. It corresponds to the enum `Protos.Status` of Mesos' Java API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Status {
    #[default]
    NotStarted,
    Running,
    Aborted,
    Stopped,
}

/// An argument of a callback. Messages are encoded, and have the name of their Java class.
#[derive(Debug)]
pub enum Argument {
    Message(&'static str, Vec<u8>),
    List(&'static str, Vec<Vec<u8>>),
    Bytes(Vec<u8>),
    Number(i32),
    Text(String),
}

impl Argument {
    /// An argument from a required field of an event, which the decoder has verified.
    pub fn of<M: Message>(class: &'static str, message: Option<&M>) -> Argument {
        Argument::Message(class, message.map(encode).unwrap_or_default())
    }
}

/// A method of the user's `Scheduler` or `Executor`, with the arguments that follow the driver.
#[derive(Debug)]
pub struct Callback {
    pub method: &'static str,
    pub arguments: Vec<Argument>,
    /// An encoded call that the driver sends after the user's callback method has returned.
    pub then: Option<Vec<u8>>,
}

impl Callback {
    pub fn new(method: &'static str, arguments: Vec<Argument>) -> Callback {
        Callback {
            method,
            arguments,
            then: None,
        }
    }

    pub fn error(message: String) -> Callback {
        Callback::new("error", vec![Argument::Text(message)])
    }

    fn bytes(&self) -> usize {
        let each = self.arguments.iter().map(|argument| match argument {
            Argument::Message(_, bytes) | Argument::Bytes(bytes) => bytes.len(),
            Argument::List(_, all) => all.iter().map(Vec::len).sum(),
            Argument::Number(_) | Argument::Text(_) => 0,
        });
        ENTRY_BYTES + each.sum::<usize>()
    }
}

/// The next command for a session.
#[derive(Debug)]
pub enum Order {
    /// Send this encoded call.
    Send(Vec<u8>),
    /// Release all offers, but stay subscribed, because `stop` may still remove the framework.
    Abort,
    Stop {
        tears_down: bool,
    },
}

#[derive(Debug, Default)]
struct State {
    status: Status,
    orders: VecDeque<Order>,
    order_bytes: usize,
    callbacks: VecDeque<Callback>,
    callback_bytes: usize,
    /// The callback thread, while it is inside a callback.
    calling: Option<ThreadId>,
    has_session: bool,
    /// Whether the driver has started to call the framework's `error` callback.
    has_failed: bool,
}

/// One `MesosSchedulerDriver` or `MesosExecutorDriver`.
#[derive(Debug, Default)]
pub struct Driver {
    state: Mutex<State>,
    /// Wakes the threads that wait for a status change or for queue space.
    changed: Condvar,
    called_back: Condvar,
    ordered: Notify,
    emptied: Notify,
}

/// The implementations of the JNI methods. Their results match those of libmesos.
impl Driver {
    /// Marks the driver as running. If it was started before, returns its current status as the
    /// error.
    pub fn begin(&self) -> Result<(), Status> {
        let mut state = self.state.lock();
        if state.status != Status::NotStarted {
            return Err(state.status);
        }
        state.status = Status::Running;
        Ok(())
    }

    /// Runs a session on its own thread. If the session fails, the driver is aborted.
    pub(crate) fn run(
        self: &Arc<Self>,
        session: impl AsyncFnOnce(&Driver) -> Result<(), String> + Send + 'static,
    ) {
        let driver = Arc::clone(self);
        let run = move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let ran = catch_unwind(AssertUnwindSafe(|| {
                let runtime = builder
                    .enable_io()
                    .enable_time()
                    .build()
                    .map_err(|error| format!("cannot start: {error}"))?;
                let result = runtime.block_on(session(&driver));
                // Do not wait for blocking tasks: a DNS lookup cannot be cancelled.
                runtime.shutdown_background();
                result
            }));
            driver.end_session(ran.unwrap_or_else(|_| Err("a bug has stopped the driver".into())));
        };
        self.state.lock().has_session = true;
        if let Err(error) = thread::Builder::new()
            .name("libmesos-net".into())
            .spawn(run)
        {
            self.end_session(Err(format!("cannot start a thread: {error}")));
        }
    }

    fn end_session(&self, result: Result<(), String>) {
        // Ignore an error after the driver was stopped: a master confirms a teardown with an error
        // event.
        if let (Err(why), false) = (result, self.status() == Status::Stopped) {
            self.fail(why);
        }
        let mut state = self.state.lock();
        (state.has_session, state.orders, state.order_bytes) = (false, VecDeque::new(), 0);
        self.changed.notify_all();
    }

    pub fn status(&self) -> Status {
        self.state.lock().status
    }

    /// Queues an encoded call. Waits while the queue is full.
    pub fn send(&self, call: Vec<u8>) -> Status {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| {
            state.status == Status::Running && state.order_bytes > QUEUE_BYTES_MAX
        });
        drop(state);
        self.send_now(call)
    }

    /// Queues a call without waiting. The session itself must never wait for queue space.
    pub fn send_now(&self, call: Vec<u8>) -> Status {
        let mut state = self.state.lock();
        if state.status == Status::Running && state.has_session {
            state.order_bytes += ENTRY_BYTES + call.len();
            state.orders.push_back(Order::Send(call));
            self.ordered.notify_one();
        }
        state.status
    }

    pub fn abort(&self) -> Status {
        let mut state = self.state.lock();
        if state.status == Status::Running {
            self.leave(&mut state, Status::Aborted, Order::Abort);
        }
        state.status
    }

    pub fn stop(&self, tears_down: bool) -> Status {
        let mut state = self.state.lock();
        let before = state.status;
        if matches!(before, Status::NotStarted | Status::Stopped) {
            return before;
        }
        self.leave(&mut state, Status::Stopped, Order::Stop { tears_down });
        self.flush(&mut state);
        match before {
            Status::Aborted => before,
            _ => Status::Stopped,
        }
    }

    pub fn join(&self) -> Status {
        let mut state = self.state.lock();
        let own = thread::current().id();
        let is_calling = |state: &mut State| state.calling.is_some_and(|id| id != own);
        self.changed.wait_while(&mut state, |state| {
            state.status == Status::Running || (is_calling(state) && !state.has_failed)
        });
        // Wait for the `error` callback only for a limited time. If Spark has not registered yet,
        // that callback needs a lock that is released only after `join` returns.
        self.changed
            .wait_while_for(&mut state, is_calling, ERROR_TIMEOUT);
        if state.status == Status::Stopped {
            self.flush(&mut state);
        }
        state.status
    }

    fn flush(&self, state: &mut MutexGuard<'_, State>) {
        while state.has_session {
            let waiting = state.orders.len();
            let is_sending = |state: &mut State| state.has_session;
            self.changed
                .wait_while_for(state, is_sending, FLUSH_TIMEOUT);
            if state.has_session && state.orders.len() == waiting {
                return say("the driver has stopped, but its last calls are not confirmed");
            }
        }
    }

    /// Leaves the running state. Calls that are already queued are still sent, but no more
    /// callbacks run.
    fn leave(&self, state: &mut State, status: Status, order: Order) {
        (state.status, state.callbacks, state.callback_bytes) = (status, VecDeque::new(), 0);
        state.orders.push_back(order);
        self.ordered.notify_one();
        self.emptied.notify_one();
        self.called_back.notify_all();
        self.changed.notify_all();
    }

    /// Invokes the callbacks while the driver runs. `make` invokes one callback, and returns false
    /// if it threw an exception.
    pub fn deliver(&self, mut make: impl FnMut(&Callback) -> bool) {
        while let Some(callback) = self.next_callback() {
            let has_returned = catch_unwind(AssertUnwindSafe(|| make(&callback))).unwrap_or(false);
            // Ignore an exception from the `error` callback. Spark throws there on purpose, and the
            // driver is already aborted by then.
            if !has_returned && callback.method != "error" {
                say(&format!(
                    "{} has failed, so the driver aborts",
                    callback.method
                ));
                self.abort();
            } else if let Some(call) = callback.then {
                self.send(call);
            }
            self.state.lock().calling = None;
            self.changed.notify_all();
        }
    }

    fn next_callback(&self) -> Option<Callback> {
        let mut state = self.state.lock();
        self.called_back.wait_while(&mut state, |state| {
            state.status == Status::Running && state.callbacks.is_empty()
        });
        let callback = state.callbacks.pop_front()?;
        state.callback_bytes -= callback.bytes();
        state.calling = Some(thread::current().id());
        self.emptied.notify_one();
        // As in libmesos, abort the driver before the `error` callback runs.
        if callback.method == "error" {
            state.has_failed = true;
            self.leave(&mut state, Status::Aborted, Order::Abort);
        }
        Some(callback)
    }
}

/// The methods that a session with a master calls on the driver. The asynchronous ones can be
/// cancelled while they wait.
impl Driver {
    pub fn call_back(&self, callback: Callback) {
        let mut state = self.state.lock();
        if state.status != Status::Running {
            return;
        }
        // Only callbacks that the driver generates itself can exceed the limit, because no events
        // are read while the queue is full. Do not wait for space here: that could deadlock with a
        // callback that sends a call.
        let callback = match state.callback_bytes > 8 * QUEUE_BYTES_MAX {
            true if state
                .callbacks
                .back()
                .is_some_and(|last| last.method == "error") =>
            {
                return;
            }
            true => Callback::error("the callbacks do not keep up with the calls".into()),
            false => callback,
        };
        state.callback_bytes += callback.bytes();
        state.callbacks.push_back(callback);
        self.called_back.notify_one();
    }

    /// Prints `why`, and queues an `error` callback with it. The driver is aborted when the
    /// callbacks that were queued earlier have been delivered, just before the `error` callback
    /// runs.
    pub fn fail(&self, why: String) {
        // Print the reason as well as passing it to the `error` callback, because some schedulers
        // ignore that callback.
        say(&why);
        self.call_back(Callback::error(why));
    }

    /// Waits until the callback queue has space.
    pub async fn room(&self) {
        while self.state.lock().callback_bytes > QUEUE_BYTES_MAX {
            self.emptied.notified().await;
        }
    }

    pub async fn order(&self) -> Order {
        loop {
            if let Some(order) = self.order_if(|_| true) {
                return order;
            }
            self.ordered.notified().await;
        }
    }

    /// Takes the next command from the queue, if there is one and `is_wanted` accepts it.
    pub fn order_if(&self, is_wanted: impl FnOnce(&Order) -> bool) -> Option<Order> {
        let mut state = self.state.lock();
        state.orders.front().filter(|order| is_wanted(order))?;
        let order = state.orders.pop_front()?;
        if let Order::Send(call) = &order {
            if state.order_bytes > QUEUE_BYTES_MAX {
                self.changed.notify_all();
            }
            state.order_bytes -= ENTRY_BYTES + call.len();
        }
        Some(order)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running() -> Arc<Driver> {
        let driver = Arc::new(Driver::default());
        driver.begin().unwrap();
        driver
    }

    // This also tests the library's own `_dl_find_object`, which the unwinder uses in this test
    // program.
    #[test]
    fn a_panic_of_the_session_becomes_an_error_callback() {
        let driver = running();
        let mut made = Vec::new();
        driver.run(async |_: &Driver| panic!("on purpose"));
        driver.deliver(|callback| {
            made.push((callback.method, driver.status()));
            true
        });
        assert_eq!(made, [("error", Status::Aborted)]);
    }

    #[test]
    fn a_panic_in_a_callback_aborts_the_driver() {
        let driver = running();
        driver.call_back(Callback::new("disconnected", Vec::new()));
        driver.deliver(|_| panic!("on purpose"));
        assert_eq!(driver.join(), Status::Aborted);
    }

    #[test]
    fn a_caller_waits_while_the_queue_is_full() {
        let driver = running();
        driver.run(async |driver: &Driver| {
            while let Order::Send(_) = driver.order().await {
                thread::yield_now();
            }
            Ok(())
        });
        for _ in 0..1_000 {
            assert_eq!(driver.send(vec![0; QUEUE_BYTES_MAX / 2]), Status::Running);
            assert!(driver.state.lock().orders.len() <= 2);
        }
        assert_eq!(driver.stop(false), Status::Stopped);
    }

    #[test]
    fn stop_waits_as_long_as_calls_are_sent() {
        let driver = running();
        driver.run(async |driver: &Driver| {
            // Simulate a slow master: each call finishes within the timeout, but all of them
            // together take longer.
            while let Order::Send(_) = driver.order().await {
                tokio::time::sleep(FLUSH_TIMEOUT / 10).await;
            }
            Ok(())
        });
        (0..12).for_each(|_| _ = driver.send(Vec::new()));
        driver.stop(true);
        assert!(!driver.state.lock().has_session);
    }

    #[test]
    fn join_returns_although_the_error_callback_waits_for_it() {
        let (driver, (joined, receiver)) = (running(), std::sync::mpsc::channel());
        driver.fail("refused".into());
        let own = Arc::clone(&driver);
        let calling = thread::spawn(move || own.deliver(|_| receiver.recv().is_ok()));
        assert_eq!(driver.join(), Status::Aborted);
        joined.send(()).unwrap();
        calling.join().unwrap();
    }
}
