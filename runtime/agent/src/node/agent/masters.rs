//! The agent's connections to masters. They have a thread of their own, so that the agent can
//! answer pings while its other threads are busy or blocked.

use super::backlog::{Backlog, CHECK_INTERVAL};
use super::report;
use crate::container::secrets;
use crate::node::masters_file;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};
use tepui_core::agent::{AgentNode, Input};
use tepui_core::ids::Peer;
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_process::driver::Handle;
use tepui_process::net::dial::{Call, dial};
use tepui_process::net::find::Masters;
use tepui_process::net::{AGENT_QUEUE_MAX, FrameRoom, Kind, Links};
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

/// How long an agent that exits waits for its last messages to be written.
const LAST_MESSAGES_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
enum Request {
    Connect { peer: Peer, address: String },
    Send { peer: Peer, message: ToMaster },
    Close { peer: Peer },
}

/// The side of the connections that the node's loop uses. Requests take effect in order, with the
/// next [`MasterLinks::flush`].
#[derive(Debug)]
pub struct MasterLinks {
    batch: Vec<Request>,
    /// Whether `batch` contains the answer to a ping.
    has_answer: bool,
    /// The thread never waits for a connection, and the queue of each connection is bounded.
    /// `None` only while this value is dropped.
    batches: Option<mpsc::UnboundedSender<Vec<Request>>>,
    backlog: Arc<Mutex<Backlog>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl MasterLinks {
    /// Starts the thread. It looks for masters in `masters`, and sends their messages to `node`.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(masters: Masters, frames: FrameRoom, node: Handle<AgentNode>) -> io::Result<Self> {
        let backlog = Arc::default();
        let worker = Worker {
            masters,
            frames,
            node,
            // One input can cause an update for each of the agent's tasks.
            links: Links::with_queue_max(AGENT_QUEUE_MAX),
            connections: Vec::new(),
            backlog: Arc::clone(&backlog),
        };
        let (batches, requested) = mpsc::unbounded_channel();
        let (started, outcome) = std::sync::mpsc::channel();
        // The thread creates the runtime, because the caller's runtime forbids dropping another.
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = started.send(Ok(()));
                runtime.block_on(worker.run(requested));
                runtime.shutdown_background();
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let thread = thread::Builder::new().name("masters".into()).spawn(run)?;
        outcome.recv().map_err(io::Error::other)??;
        Ok(MasterLinks {
            batch: Vec::new(),
            has_answer: false,
            batches: Some(batches),
            backlog,
            thread: Some(thread),
        })
    }

    pub(super) fn connect(&mut self, peer: Peer, address: String) {
        self.batch.push(Request::Connect { peer, address });
    }

    pub(super) fn send(&mut self, peer: Peer, message: ToMaster) {
        self.has_answer |= matches!(message, ToMaster::Pong);
        let message = report::fitted(secrets::opened(message));
        self.batch.push(Request::Send { peer, message });
    }

    pub(super) fn close(&mut self, peer: Peer) {
        self.batch.push(Request::Close { peer });
    }

    /// Passes the requests so far to the thread, which is woken once for all of them.
    pub(super) fn flush(&mut self) {
        if let Some(batches) = &self.batches
            && !self.batch.is_empty()
        {
            let sent = batches.send(std::mem::take(&mut self.batch));
            assert!(sent.is_ok(), "the thread of the connections has panicked");
        }
        if std::mem::take(&mut self.has_answer) {
            self.backlog.lock().on_answer();
        }
    }

    pub(super) fn begin_input(&self, is_from_master: bool) {
        self.backlog.lock().begin_input(is_from_master);
    }

    /// `leader` is the result of [`AgentNode::answers_pings`] after the input.
    pub(super) fn end_input(&self, leader: Option<Peer>) {
        self.backlog.lock().end_input(leader);
    }
}

impl Drop for MasterLinks {
    fn drop(&mut self) {
        // Closing the channel ends the thread.
        self.batches = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already printed.
            let _ = thread.join();
        }
    }
}

/// The state of the thread.
struct Worker {
    masters: Masters,
    frames: FrameRoom,
    node: Handle<AgentNode>,
    links: Links<ToMaster>,
    /// The tokio tasks of the connections that may still be open.
    connections: Vec<JoinHandle<()>>,
    backlog: Arc<Mutex<Backlog>>,
}

impl Worker {
    async fn run(mut self, mut requested: mpsc::UnboundedReceiver<Vec<Request>>) {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                batch = requested.recv() => match batch {
                    Some(batch) => batch.into_iter().for_each(|request| self.perform(request)),
                    None => break,
                },
                _ = checks.tick() => {
                    let leader = self.backlog.lock().check(self.node.waiting());
                    if let Some(peer) = leader {
                        // The answer must not overtake what the agent has already sent.
                        while let Ok(batch) = requested.try_recv() {
                            batch.into_iter().for_each(|request| self.perform(request));
                        }
                        self.links.send(peer, ToMaster::Pong);
                    }
                }
            }
        }
        self.links.close_all();
        let deadline = tokio::time::Instant::now() + LAST_MESSAGES_TIMEOUT;
        for connection in self.connections {
            // The agent exits even if a connection has failed or is too slow.
            let _ = tokio::time::timeout_at(deadline, connection).await;
        }
    }

    fn perform(&mut self, request: Request) {
        match request {
            Request::Connect { peer, address } => {
                let call = Call {
                    kind: Kind::Agent,
                    peer,
                    connected: |peer| Input::Connected { peer },
                    disconnected: |peer| Input::Disconnected { peer },
                    to_input,
                    room: self.frames.clone(),
                };
                let target = self.masters.target(address);
                self.connections.retain(|task| !task.is_finished());
                let task = dial(target, call, &self.links, self.node.clone());
                self.connections.push(task);
            }
            Request::Send { peer, message } => self.links.send(peer, message),
            Request::Close { peer } => self.links.close(peer),
        }
    }
}

fn to_input(peer: Peer, message: ToAgent) -> Input {
    masters_file::note(&message);
    if let ToAgent::Shutdown { message } = &message {
        tracing::warn!(
            "the master is shutting this agent down: {message}. Its tasks will be killed. If \
             restarted, it will ask to join as a new agent"
        );
    }
    let message = secrets::sealed(message);
    Input::FromMaster { peer, message }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_process::net::FrameReader;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn an_agent_whose_loop_is_blocked_answers_its_master() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (node, _unread) = Handle::queue();
        let masters = address.parse().unwrap();
        let mut links = MasterLinks::start(masters, FrameRoom::default(), node).unwrap();
        let peer = Peer::Outbound(1);
        links.connect(peer, address);
        links.send(peer, ToMaster::Pong);
        links.flush();
        links.end_input(Some(peer));
        // This input never ends.
        links.begin_input(true);

        let (stream, _) = listener.accept().await.unwrap();
        let mut reader = FrameReader::new(stream, FrameRoom::default());
        reader.hello().await.unwrap();
        for _ in 0..2 {
            assert_eq!(reader.next().await.unwrap(), Some(ToMaster::Pong));
        }
        links.send(peer, ToMaster::Unregister);
        links.flush();
        drop(links);
        let mut last = None;
        while let Some(message) = reader.next::<ToMaster>().await.unwrap() {
            last = Some(message);
        }
        assert_eq!(last, Some(ToMaster::Unregister));
    }
}
