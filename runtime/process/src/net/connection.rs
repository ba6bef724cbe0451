//! Reads and writes the frames of one connection that uses Tepui's native protocol. Both directions
//! are bounded.

use super::framing::{FrameError, encode_frame};
use super::{Answers, FrameReader, Wire};
use crate::driver::Handle;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tepui_core::machine::Machine;
use tokio::io::{AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// How many messages are encoded into one write.
const WRITE_BATCH_MAX: usize = 256;

/// A connection counts as busy for this long after a write.
const BUSY_TIME: Duration = Duration::from_millis(10);

/// The initial capacity for the bytes of one write. Most writes fit, so they are not moved.
const USUAL_BYTES: usize = 960;

/// How long it may take to write what was sent before a close.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// How a connection ended.
#[derive(Debug)]
pub enum Conversation {
    /// This side closed the connection, after everything that it had sent was written.
    Closed,
    /// This side closed the connection, because the peer read too slowly.
    TooSlow,
    /// The peer closed the connection.
    Ended,
    /// The connection broke.
    Broken(FrameError),
}

/// What a connection reads from and writes to.
#[derive(Debug)]
pub struct Stream {
    /// Frames that come in.
    pub reader: FrameReader<ReadHalf<Wire>>,
    /// The half of the connection to which outgoing bytes are written. See [`write`].
    pub writer: WriteHalf<Wire>,
}

/// The node's requests to the tokio task of a connection.
#[derive(Debug)]
pub struct Requests<Out> {
    /// The messages to send. When this channel is closed, the connection closes after everything is
    /// written.
    pub queue: mpsc::Receiver<Out>,
    /// Closes the connection at once.
    pub kill: oneshot::Receiver<()>,
}

/// Reads from and writes to a connection until either direction stops. Every received message is
/// converted by `to_input` and passed to the node. While the node's queue is full nothing more is
/// read, which slows the peer down.
pub async fn converse<M, In, Out>(
    stream: Stream,
    requests: Requests<Out>,
    node: &Handle<M>,
    to_input: impl Fn(In) -> M::Input,
) -> Conversation
where
    M: Machine + 'static,
    In: DeserializeOwned,
    Out: Serialize,
{
    converse_batching(stream, requests, node, to_input, None).await
}

/// As [`converse`]. While the peer expects many `answers`, each waits a moment for the others, so
/// that they share one write.
pub async fn converse_batching<M, In, Out>(
    stream: Stream,
    requests: Requests<Out>,
    node: &Handle<M>,
    to_input: impl Fn(In) -> M::Input,
    answers: Option<&Answers<Out>>,
) -> Conversation
where
    M: Machine + 'static,
    In: DeserializeOwned,
    Out: Serialize,
{
    let Stream { mut reader, writer } = stream;
    let Requests { queue, kill } = requests;
    let mut listening = pin!(async {
        loop {
            match reader.next::<In>().await {
                Ok(Some(message)) => {
                    if !node.input(to_input(message)).await {
                        return Conversation::Closed;
                    }
                }
                Ok(None) => return Conversation::Ended,
                Err(error) => return Conversation::Broken(error),
            }
        }
    });
    let mut speaking = pin!(speak(writer, queue, answers));
    let mut kill = pin!(kill);
    let mut killable = true;
    loop {
        tokio::select! {
            ended = &mut listening => return ended,
            result = &mut speaking => return match result {
                Ok(()) => Conversation::Closed,
                Err(error) => Conversation::Broken(error),
            },
            told = &mut kill, if killable => match told {
                Ok(()) => return Conversation::TooSlow,
                // The node closed the connection normally, without killing it. Keep writing the
                // messages that it queued before.
                Err(_) => killable = false,
            },
        }
    }
}

/// Writes the messages from `queue` to the connection in batches, until the queue is closed.
async fn speak<Out: Serialize>(
    mut writer: WriteHalf<Wire>,
    mut queue: mpsc::Receiver<Out>,
    answers: Option<&Answers<Out>>,
) -> Result<(), FrameError> {
    let mut busy_until = Instant::now();
    loop {
        // Idle connections keep no buffers: there may be ten thousand.
        let mut batch = Vec::new();
        if queue.recv_many(&mut batch, WRITE_BATCH_MAX).await == 0 {
            break;
        }
        if Instant::now() < busy_until {
            // Let other tokio tasks run first: they may send more messages meanwhile. Writing all
            // of them at once takes less time than writing each by itself.
            tokio::task::yield_now().await;
            while batch.len() < WRITE_BATCH_MAX
                && let Ok(message) = queue.try_recv()
            {
                batch.push(message);
            }
        }
        if let Some(answers) = answers {
            answers.gather(&mut queue, &mut batch).await;
        }
        busy_until = Instant::now() + BUSY_TIME;
        let mut bytes = Vec::with_capacity(USUAL_BYTES);
        for message in batch {
            // The peer only sees that the connection ends, so the cause must be logged here.
            let log = |error: &FrameError| tracing::error!(%error, "cannot send a message");
            encode_frame(&message, &mut bytes).inspect_err(log)?;
        }
        // Once the node has closed the connection, only a time limit can end a write to a peer that
        // does not read.
        if queue.is_closed() {
            flush(&mut writer, &bytes).await?;
        } else {
            write(&mut writer, &bytes).await?;
        }
    }
    // Ignore errors and limit the wait: the peer may have closed first, or may never read the TLS
    // alert.
    let _ = tokio::time::timeout(FLUSH_TIMEOUT, writer.shutdown()).await;
    Ok(())
}

/// Moves messages from `queue` to `batch` until one of them must not wait, the batch is full, the
/// queue is closed, or the deadline has come.
pub(super) async fn wait_for_more<Out>(
    queue: &mut mpsc::Receiver<Out>,
    batch: &mut Vec<Out>,
    may_wait: fn(&Out) -> bool,
    deadline: Instant,
) {
    let gathering = async move {
        let mut checked = 0;
        while batch.len() < WRITE_BATCH_MAX && batch[checked..].iter().all(may_wait) {
            checked = batch.len();
            if queue.recv_many(batch, WRITE_BATCH_MAX - checked).await == 0 {
                return;
            }
        }
    };
    // The timeout is no error.
    let _ = tokio::time::timeout_at(deadline, gathering).await;
}

/// Writes all `bytes` and flushes the writer. Without the flush, TLS would buffer the data that did
/// not fit into the socket until the next call.
///
/// # Errors
/// When the connection breaks.
pub async fn write(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}

async fn flush(writer: &mut WriteHalf<Wire>, bytes: &[u8]) -> Result<(), FrameError> {
    match tokio::time::timeout(FLUSH_TIMEOUT, write(writer, bytes)).await {
        Ok(result) => Ok(result?),
        Err(_) => Err(FrameError::Io(io::ErrorKind::TimedOut.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_wait_until_an_urgent_one_the_deadline_or_the_close() {
        let is_even: fn(&u32) -> bool = |number| number.is_multiple_of(2);
        let never = Instant::now() + Duration::from_secs(3_600);
        let (sender, mut queue) = mpsc::channel(1);
        let mut batch = vec![0];
        let sending = async {
            for number in [2, 4, 5] {
                sender.send(number).await.unwrap();
            }
        };
        tokio::join!(
            wait_for_more(&mut queue, &mut batch, is_even, never),
            sending
        );
        assert_eq!(batch, [0, 2, 4, 5]);

        let mut batch = vec![6];
        wait_for_more(&mut queue, &mut batch, is_even, Instant::now()).await;
        sender.send(8).await.unwrap();
        drop(sender);
        wait_for_more(&mut queue, &mut batch, is_even, never).await;
        assert_eq!(batch, [6, 8]);
    }
}
