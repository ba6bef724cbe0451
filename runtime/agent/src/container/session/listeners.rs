//! Distributes a container's output to all clients that listen to it.

use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// The maximum size of one piece of a program's output, in bytes.
pub(super) const PIECE_BYTES: usize = 16 << 10;

/// An upper bound on the memory that a queued piece needs in addition to its bytes.
const PIECE_OVERHEAD: usize = 128;

/// How many bytes of output are buffered for the owner, the client that started the container. When
/// the buffer is full, the program's writes block, as with a slow terminal.
pub(super) const OWNER_BYTES: usize = 1 << 20;

/// The extra buffer space for output that remains in the pipes when the program exits.
const LAST_BYTES: usize = 4 << 20;

/// The output that a piece comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// The program's standard output.
    Stdout,
    /// The program's standard error.
    Stderr,
}

/// One chunk of a container's output: the stream that it was written to, and its bytes.
pub type Piece = (Output, Arc<[u8]>);

/// The kind of client that receives a container's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// The client that started the container. If it reads slowly, the program blocks.
    Owner,
    /// Any other client. It never blocks the program, and is disconnected when more than this many
    /// bytes are queued for it.
    Attached(usize),
}

/// The output that one listener receives, piece by piece.
#[derive(Debug)]
pub struct Pieces(mpsc::UnboundedReceiver<Waiting>);

/// Notifies a listener that it was disconnected for reading too slowly.
#[derive(Debug)]
pub struct CutOff(oneshot::Receiver<()>);

/// A queued piece of output, and the buffer space that it occupies.
#[derive(Debug)]
struct Waiting {
    piece: Piece,
    _room: OwnedSemaphorePermit,
}

/// The output that waits for one listener.
#[derive(Debug)]
struct Queue {
    pieces: mpsc::UnboundedSender<Waiting>,
    /// How many more bytes may wait for the listener.
    room: Arc<Semaphore>,
    /// Disconnects the listener if it falls too far behind. `None` for the owner, which is never
    /// disconnected.
    cut: Option<oneshot::Sender<()>>,
}

/// The listeners to a container's output.
#[derive(Debug)]
pub(super) struct Listeners {
    /// One queue of output for each listener. `None` once the container's output is closed.
    queues: Mutex<Option<Vec<Queue>>>,
}

impl Default for Listeners {
    fn default() -> Listeners {
        Listeners {
            queues: Mutex::new(Some(Vec::new())),
        }
    }
}

impl Pieces {
    /// The next piece; `None` once the output has ended.
    pub async fn next(&mut self) -> Option<Piece> {
        Some(self.0.recv().await?.piece)
    }
}

impl CutOff {
    /// Resolves when the listener is cut off. Never resolves if it is not.
    pub async fn happens(&mut self) {
        if (&mut self.0).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Whether this listener's output stopped because the listener was cut off from the session.
    pub fn has_happened(&mut self) -> bool {
        self.0.try_recv().is_ok()
    }
}

impl Listeners {
    /// Adds a listener; `None` if the output has ended.
    pub(super) fn add(&self, listener: Listener) -> Option<(Pieces, CutOff)> {
        let (pieces, waiting) = mpsc::unbounded_channel();
        let (cut, is_cut) = oneshot::channel();
        let (bytes, cut) = match listener {
            Listener::Owner => (OWNER_BYTES, None),
            // The buffer must hold at least one piece, or every client would be disconnected at
            // once.
            Listener::Attached(bytes) => (bytes.max(PIECE_BYTES + PIECE_OVERHEAD), Some(cut)),
        };
        let room = Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS)));
        let queue = Queue { pieces, room, cut };
        self.queues().as_mut()?.push(queue);
        Some((Pieces(waiting), CutOff(is_cut)))
    }

    /// Ends the output of all listeners.
    pub(super) fn end(&self) {
        self.queues().take();
    }

    /// Extends the owner's buffer for the last pieces, so that the output finishes even if the
    /// owner is not reading.
    pub(super) fn make_room(&self) {
        let queues = self.queues();
        let owners = queues.iter().flatten().filter(|queue| queue.cut.is_none());
        owners.for_each(|queue| queue.room.add_permits(LAST_BYTES));
    }

    fn queues(&self) -> MutexGuard<'_, Option<Vec<Queue>>> {
        self.queues.lock()
    }

    /// Sends a piece of the container's output to all listeners. If the client that owns the
    /// session has a full buffer, waits until the piece fits in it.
    pub(super) async fn send(&self, piece: Piece) {
        let room = u32::try_from(piece.1.len() + PIECE_OVERHEAD).unwrap_or(u32::MAX);
        let Some((owner, owners_room)) = self.send_to_attached(&piece, room) else {
            // Without listeners the output is dropped, so that the program is not blocked.
            return;
        };
        tokio::select! {
            Ok(_room) = owners_room.acquire_many_owned(room) => {
                // Ignore the error: the client that owns the session may have disconnected.
                let _ = owner.send(Waiting { piece, _room });
            }
            () = owner.closed() => {}
        }
    }

    /// Sends the piece to the attached clients. Returns the owner's queue and its buffer permits,
    /// if the owner is still listening.
    fn send_to_attached(
        &self,
        piece: &Piece,
        room: u32,
    ) -> Option<(mpsc::UnboundedSender<Waiting>, Arc<Semaphore>)> {
        let mut queues = self.queues();
        let queues = queues.as_mut()?;
        queues.retain_mut(|queue| {
            if queue.cut.is_none() {
                return !queue.pieces.is_closed();
            }
            let taken = Arc::clone(&queue.room).try_acquire_many_owned(room);
            let piece = piece.clone();
            let sent = taken.map(|_room| queue.pieces.send(Waiting { piece, _room }));
            if sent.is_err() {
                // Notify the listener before its queue is dropped: otherwise the end of the queue
                // would look like the end of the output. An error means that the listener has just
                // left.
                let _ = queue.cut.take().map(|cut| cut.send(()));
            }
            matches!(sent, Ok(Ok(())))
        });
        let owner = queues.iter().find(|queue| queue.cut.is_none())?;
        Some((owner.pieces.clone(), Arc::clone(&owner.room)))
    }
}
