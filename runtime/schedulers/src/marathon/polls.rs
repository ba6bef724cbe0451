//! Answers the long polls with which hosts follow the cluster network.

use crate::instance::{Instance, Subscription, Unavailable};
use crate::marathon::error::Error;
use axum::body::{Body, Bytes};
use std::convert::Infallible;
use tepui_apps::{Event, Output, Request, RoutingRequest, Services};
use tepui_core::model::HostRef;
use tepui_network::{Change, HeldPoll, Poll, Update, Version};
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::{Instant, timeout_at};

/// How many polls may be in the scheduler's queue at once. A change wakes all hosts, and other
/// requests must not wait behind thousands of them.
const QUEUED_MAX: usize = 64;

/// How many notices of changes may wait. If there are more, all polls are woken anyway.
const NOTICES_MAX: usize = 4_096;

/// The shared snapshot is replaced once this many changes must be sent after it.
const APPENDED_MAX: usize = 512;

/// The state that all polls share.
pub struct Polls {
    instance: Instance<Services>,
    /// Notified when the network's view or this instance's leadership changes.
    changed: watch::Receiver<()>,
    queue: Semaphore,
    snapshot: Mutex<Option<Snapshot>>,
}

/// A snapshot of the view, as JSON. After an election all hosts need one at once, so it is copied
/// and formatted only once, and their responses share its bytes.
#[derive(Clone)]
struct Snapshot {
    version: Version,
    /// The items of the list of changes, without brackets. A snapshot is never empty.
    items: Bytes,
}

impl Polls {
    pub fn start(instance: &Instance<Services>) -> Polls {
        let (notify, changed) = watch::channel(());
        let mut notices = subscribe(instance);
        let watched = instance.clone();
        tepui_spawn::spawn(async move {
            loop {
                if notices.next().await.is_none() {
                    if watched.statuses().has_changed().is_err() {
                        return;
                    }
                    notices = subscribe(&watched);
                }
                notify.send_replace(());
            }
        });
        Polls {
            instance: instance.clone(),
            changed,
            queue: Semaphore::new(QUEUED_MAX),
            snapshot: Mutex::new(None),
        }
    }

    /// Records a host's report, and returns the JSON of its [`Update`] as soon as there is a
    /// change, or else after [`tepui_network::POLL_WAIT`].
    pub async fn answer(&self, host: HostRef, poll: Poll) -> Result<Body, Error> {
        let began = Instant::now();
        let held = HeldPoll::of(&poll);
        let applied = held.applied;
        self.report(host.clone(), poll).await?;

        let snapshot = self.current_snapshot(&host).await?;
        if !applied.is_some_and(|version| version.has_leader_of(snapshot.version)) {
            return self.whole_view(&host, snapshot).await;
        }
        let mut changed = self.changed.clone();
        loop {
            // Do this before reading, so that a change after the read ends the wait.
            changed.mark_unchanged();
            let update = self.update(&host, applied).await?;
            let Some(wait) = held.delay(&update) else {
                return Ok(Body::from(to_json(&update)));
            };
            match timeout_at(began + wait, changed.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(Unavailable::NotLeading.into()),
                Err(_) => return Ok(Body::from(to_json(&update))),
            }
        }
    }

    async fn report(&self, host: HostRef, poll: Poll) -> Result<(), Error> {
        let _place = self.queue.acquire().await;
        let request = Request::Routing(RoutingRequest::Poll { host, poll });
        self.instance.ask(request).await??;
        Ok(())
    }

    async fn update(&self, host: &HostRef, applied: Option<Version>) -> Result<Update, Error> {
        let _place = self.queue.acquire().await;
        if !self.instance.leads() {
            return Err(Unavailable::NotLeading.into());
        }
        let host = host.clone();
        let read = move |services: &Services, _| services.network_update(&host, applied);
        Ok(self.instance.read(read).await?)
    }

    /// Returns the shared snapshot, and takes one if there is none from this term.
    async fn current_snapshot(&self, host: &HostRef) -> Result<Snapshot, Error> {
        let mut shared = self.snapshot.lock().await;
        if let Some(snapshot) = &*shared
            && self.instance.term() == Some(snapshot.version.term)
        {
            return Ok(snapshot.clone());
        }
        let update = self.update(host, None).await?;
        let snapshot = Snapshot {
            version: update.version,
            items: Bytes::from(items(&update.changes)),
        };
        Ok(shared.insert(snapshot).clone())
    }

    /// An update that consists of `snapshot`, followed by the changes since it was taken.
    async fn whole_view(&self, host: &HostRef, snapshot: Snapshot) -> Result<Body, Error> {
        let later = self.update(host, Some(snapshot.version)).await?;
        if later.is_snapshot || later.changes.len() > APPENDED_MAX {
            let mut shared = self.snapshot.lock().await;
            shared.take_if(|shared| shared.version == snapshot.version);
        }
        if later.is_snapshot {
            return Ok(Body::from(to_json(&later)));
        }
        let mut start = br#"{"is_snapshot":true,"version":"#.to_vec();
        start.extend(to_json(&later.version));
        start.extend(br#","subnet":"#);
        start.extend(to_json(&later.subnet));
        start.extend(br#","changes":["#);
        let mut end = Vec::new();
        if !later.changes.is_empty() {
            end.push(b',');
            end.extend(items(&later.changes));
        }
        end.extend(b"]}");
        let parts = [Bytes::from(start), snapshot.items, Bytes::from(end)];
        let parts = futures_util::stream::iter(parts.map(Ok::<Bytes, Infallible>));
        Ok(Body::from_stream(parts))
    }
}

/// Subscribes to changes of the view. Every subscription also has the changes of leadership.
fn subscribe(instance: &Instance<Services>) -> Subscription<Output> {
    instance.subscribe(NOTICES_MAX, None, |output| {
        matches!(output, Output::Event(_, Event::NetworkChanged))
    })
}

fn to_json<T: serde::Serialize + ?Sized>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("an update has no maps")
}

/// The JSON of `changes`, without the brackets of the list.
fn items(changes: &[Change]) -> Vec<u8> {
    let list = to_json(changes);
    list[1..list.len() - 1].to_vec()
}
