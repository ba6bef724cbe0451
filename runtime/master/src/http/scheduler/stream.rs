//! The response to a subscription: a stream of events, one record per chunk.

use super::streams::{Backlog, Reading, Streams};
use hyper::body::{Body, Bytes, Frame};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tepui_core::ids::Peer;
use tepui_core::message::scheduler::Event;
use tepui_core_master::{Input, MasterNode};
use tepui_mesos::convert::scheduler::event_to_v1;
use tepui_mesos::media::Codec;
use tepui_mesos::recordio;
use tepui_process::driver::{Clock, Handle};
use tepui_spawn::SpawnBoxed;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Ends a subscription in the core when this value is dropped, which happens when the client
/// disconnects for any reason.
#[derive(Debug)]
pub struct SubscriptionGuard {
    /// Identifies the subscription.
    pub peer: Peer,
    /// The list of all subscriptions.
    pub streams: Streams,
    /// The master node, which is told that the scheduler has disconnected when this guard is
    /// dropped.
    pub node: Handle<MasterNode>,
}

impl Drop for SubscriptionGuard {
    fn drop(&mut self) {
        if !self.streams.ended(self.peer) {
            return;
        }
        let peer = self.peer;
        let node = self.node.clone();
        // If there is no runtime, the process is exiting, so the core need not be notified.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { node.input(Input::Disconnected { peer }).await });
        }
    }
}

/// The client read too slowly. The stream ends without its last chunk, so that the client notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CutOff;

impl fmt::Display for CutOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the reader of this stream was too slow")
    }
}

impl std::error::Error for CutOff {}

/// The body of a subscription's answer.
#[derive(Debug)]
pub struct EventStream {
    events: mpsc::UnboundedReceiver<(Event, usize)>,
    backlog: Arc<Backlog>,
    codec: Codec,
    /// The error event that is sent last if the subscription was rejected.
    last: Option<Event>,
    _held: SubscriptionGuard,
    /// Watches the caller's credential and permissions. Dropping the set stops the watcher.
    watching: JoinSet<()>,
}

impl EventStream {
    /// A body with the events of `reading`, encoded with `codec`.
    #[must_use]
    pub fn new(reading: Reading, codec: Codec, held: SubscriptionGuard) -> EventStream {
        EventStream {
            events: reading.events,
            backlog: reading.backlog,
            codec,
            last: None,
            _held: held,
            watching: JoinSet::new(),
        }
    }

    /// Runs the future `watch` in a background tokio task, which is cancelled when this stream is
    /// dropped.
    #[must_use]
    pub fn watched(mut self, watch: impl Future<Output = ()> + Send + 'static) -> EventStream {
        self.watching.spawn_boxed(watch);
        self
    }

    /// Makes the stream end after an error event with this message.
    #[must_use]
    pub fn refused(mut self, message: String) -> EventStream {
        self.events.close();
        self.last = Some(Event::Error { message });
        self
    }

    /// Polls for the next event of the subscription, and converts it to the v1 form that is sent to
    /// this framework.
    pub fn poll_event(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<tepui_mesos::v1::scheduler::Event, CutOff>>> {
        let event = match ready!(self.events.poll_recv(context)) {
            _ if self.backlog.is_cut() => return Poll::Ready(Some(Err(CutOff))),
            Some((event, weight)) => {
                self.backlog.taken(weight);
                event
            }
            None => match self.last.take() {
                Some(event) => event,
                None => return Poll::Ready(None),
            },
        };
        let mut event = event_to_v1(&event, self.backlog.capabilities(), Clock::wall());
        let offers = event.offers.iter_mut().flat_map(|all| &mut all.offers);
        let inverse = event
            .inverse_offers
            .iter_mut()
            .flat_map(|all| &mut all.inverse_offers);
        let urls = offers
            .map(|one| &mut one.url)
            .chain(inverse.map(|one| &mut one.url));
        urls.flatten().for_each(set_scheme);
        Poll::Ready(Some(Ok(event)))
    }
}

/// Sets the scheme of an agent's URL. In a secure cluster, agents use TLS as this master does.
pub fn set_scheme(url: &mut tepui_mesos::v1::Url) {
    if tepui_http::secure::is_on() {
        url.scheme = Some(String::from("https"));
    }
}

impl Body for EventStream {
    type Data = Bytes;
    type Error = CutOff;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, CutOff>>> {
        let event = ready!(self.poll_event(context));
        let record = |event| recordio::encode(&self.codec.encode(&event));
        Poll::Ready(event.map(|event| Ok(Frame::data(Bytes::from(record(event?))))))
    }
}
