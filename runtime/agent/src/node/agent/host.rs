//! Performs effects on containers and executor connections, in the order in which the state machine
//! emitted them.
//!
//! Most effects are fast and run immediately. Some wait for a disk or for the host's user database,
//! and run on another thread so that the agent stays responsive to its master. That thread also
//! performs the effects that arrive in the meantime, to preserve their order.

use crate::container::Containers;
use crate::container::volumes::transfer;
use crate::http::executor::ExecutorApi;
use crate::node::executor;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tepui_core::agent::{AgentNode, Effect, Input, Write};
use tepui_core::ids::ContainerId;
use tepui_process::driver::Handle;

/// Performs those effects of the agent's state machine that concern containers and executors.
#[derive(Clone, Debug)]
pub struct Host {
    containers: Containers,
    api: ExecutorApi,
    turns: Turns<Effect>,
}

impl Host {
    /// Creates a host for the agent's `containers`. Call [`Host::perform`] from one thread only, or
    /// the order of the effects is undefined.
    #[must_use]
    pub fn new(containers: Containers, api: ExecutorApi) -> Host {
        Host {
            containers,
            api,
            turns: Turns::default(),
        }
    }

    /// Tells the volume directories about a write to the agent's journal. They need it because
    /// `Effect::WipeVolumes` does not say whether its volumes were created or destroyed, but the
    /// write before that effect does.
    pub fn note(&self, write: &Write) {
        self.containers.settings().volumes.note_write(write);
    }

    /// Performs an effect once all earlier effects are done. Does not block.
    pub fn perform(&self, effect: Effect) {
        let may_block = match &effect {
            Effect::WipeVolumes { .. } => {
                transfer::wipe_queued();
                true
            }
            Effect::ToExecutor { event, .. } => self.containers.needs_update(event),
            _ => false,
        };
        match self.turns.admit(effect, may_block) {
            Turn::Now(effect) => self.perform_now(effect),
            Turn::Later => {}
            Turn::Elsewhere => {
                let host = self.clone();
                tepui_spawn::spawn_blocking(move || {
                    while let Some(effect) = host.turns.next() {
                        host.perform_now(effect);
                    }
                });
            }
        }
    }

    fn perform_now(&self, effect: Effect) {
        match effect {
            Effect::Close { peer } => self.api.links.close(peer),
            Effect::ToExecutor { peer, event } => match self.containers.update(&event) {
                Ok(()) => self.api.links.send(peer, event),
                Err((container_id, message)) => self.update_failed(container_id, &message),
            },
            Effect::Launch(launch) => {
                executor::launch(launch, self.containers.clone(), self.api.clone());
            }
            Effect::Destroy { container_id } => self.containers.destroy(&container_id),
            Effect::WipeVolumes { volumes } => {
                self.containers.wipe(&volumes);
                transfer::wipe_finished();
            }
            _ => unreachable!("not an effect on this host"),
        }
    }

    fn update_failed(&self, container_id: ContainerId, message: &str) {
        let node: Handle<AgentNode> = self.api.node.clone();
        let failed = Input::ContainerUpdateFailed {
            container_id,
            message: format!("Failed to update resources for container: {message}"),
        };
        // Send the failure to the node from a separate tokio task, because sending waits while the
        // node's input queue is full.
        tepui_spawn::spawn(async move { node.input(failed).await });
    }
}

/// Keeps items in order, whether they are handled on the calling thread or on a worker thread.
#[derive(Clone, Debug)]
struct Turns<T> {
    /// The items that wait for the worker thread. `None` while no worker thread is running.
    waiting: Arc<Mutex<Option<VecDeque<T>>>>,
}

impl<T> Default for Turns<T> {
    fn default() -> Turns<T> {
        Turns {
            waiting: Arc::default(),
        }
    }
}

/// Says whether the caller or a worker thread handles a submitted item.
#[derive(Debug, PartialEq, Eq)]
enum Turn<T> {
    /// The caller handles the item immediately.
    Now(T),
    /// The item was queued. The worker thread that is already running handles it after the earlier
    /// items.
    Later,
    /// The caller must start a worker thread, which calls [`Turns::next`] until it returns `None`.
    Elsewhere,
}

impl<T> Turns<T> {
    fn admit(&self, item: T, may_block: bool) -> Turn<T> {
        let mut waiting = self.waiting.lock();
        match &mut *waiting {
            Some(queue) => {
                queue.push_back(item);
                Turn::Later
            }
            None if may_block => {
                *waiting = Some(VecDeque::from([item]));
                Turn::Elsewhere
            }
            None => Turn::Now(item),
        }
    }

    fn next(&self) -> Option<T> {
        let mut waiting = self.waiting.lock();
        let next = waiting.as_mut()?.pop_front();
        if next.is_none() {
            *waiting = None;
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_overtakes_what_waits_for_a_disk() {
        let turns = Turns::default();
        assert_eq!(turns.admit(1, false), Turn::Now(1));
        assert_eq!(turns.admit(2, true), Turn::Elsewhere);
        assert_eq!(turns.next(), Some(2));
        // The worker thread is still handling item 2, so item 3 must wait behind it.
        assert_eq!(turns.admit(3, false), Turn::Later);
        assert_eq!(turns.admit(4, true), Turn::Later);
        assert_eq!(
            [turns.next(), turns.next(), turns.next()],
            [Some(3), Some(4), None]
        );
        assert_eq!(turns.admit(5, false), Turn::Now(5));
    }
}
