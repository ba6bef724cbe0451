//! Passes events to the streams and callbacks that asked for them.

use super::callback;
use super::mailbox::Mailbox;
use crate::instance::Hangup;
use crate::marathon::write::{self, Object, Timestamp};
use axum::body::Bytes;
use parking_lot::Mutex;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::PathId;
use tepui_core::access::{self, Action, Rights};
use tepui_http::Http;
use tokio::task::AbortHandle;

/// The maximum number of event streams open at once.
pub const STREAMS_MAX: usize = 256;

pub const VOLUME_DELETED: &str = "volume_deleted_event";
pub const BACKUP_MADE: &str = "backup_made_event";
pub const BACKUP_DELETED: &str = "backup_deleted_event";
pub const ROUTES_CHANGED: &str = "routes_changed_event";

/// The event types that Marathon lacks. They are sent only to streams that request them explicitly.
const ON_REQUEST: [&str; 4] = [VOLUME_DELETED, ROUTES_CHANGED, BACKUP_MADE, BACKUP_DELETED];

/// Selects the events that are sent on one client's event stream.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The event types to send. Empty means all types.
    pub types: BTreeSet<String>,
    pub plans: PlanFormat,
    /// The client's permissions, if it may see only some apps.
    pub limited: Option<Arc<Rights>>,
}

impl Filter {
    fn passes(&self, kind: &str, apps: &[&PathId]) -> bool {
        let sees_them = |rights: &Arc<Rights>| {
            let sees = |id: &&PathId| {
                rights.allows(Action::ViewApps, &access::Object::app(&id.guarded_name()))
            };
            if apps.is_empty() {
                // This event has no contents, and may concern the client's apps too.
                return kind == ROUTES_CHANGED;
            }
            apps.iter().all(sees)
        };
        (self.types.contains(kind) || (self.types.is_empty() && !ON_REQUEST.contains(&kind)))
            && self.limited.as_ref().is_none_or(sees_them)
    }
}

/// Whether the deployment plans in events include the old and new app definitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlanFormat {
    #[default]
    Full,
    Light,
}

/// All event streams and callback URLs that subscribe to the events of this scheduler process.
#[derive(Debug, Default)]
pub struct Hub {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    streams: BTreeMap<u64, (Filter, Arc<Mailbox>, Hangup)>,
    next_stream: u64,
    callbacks: BTreeMap<String, (Arc<Mailbox>, AbortHandle)>,
    counts: Counts,
}

/// Counters for `/metrics`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub streams: usize,
    pub streams_cut_off: u64,
    pub callback_overflows: u64,
}

impl Hub {
    /// Opens a stream. `None` if there are [`STREAMS_MAX`] already. `hangup` closes its
    /// connection if the client is too slow.
    pub fn attach(&self, filter: Filter, hangup: Hangup) -> Option<(u64, Arc<Mailbox>)> {
        let mut state = self.state.lock();
        if state.streams.len() >= STREAMS_MAX {
            return None;
        }
        state.next_stream += 1;
        let id = state.next_stream;
        let mailbox = Arc::<Mailbox>::default();
        state
            .streams
            .insert(id, (filter, Arc::clone(&mailbox), hangup));
        Some((id, mailbox))
    }

    pub fn detach(&self, id: u64) {
        self.state.lock().streams.remove(&id);
    }

    /// Closes all streams, because they may have missed events. Clients reread the state when they
    /// reconnect.
    pub fn close_streams(&self) {
        let streams = std::mem::take(&mut self.state.lock().streams);
        streams.values().for_each(|(_, mailbox, _)| mailbox.close());
    }

    /// Replaces the set of callback URLs.
    pub fn set_callbacks(&self, urls: &[String], http: &Arc<Http>) {
        let callbacks = &mut self.state.lock().callbacks;
        callbacks.retain(|url, (_, task)| {
            if !urls.contains(url) {
                task.abort();
            }
            urls.contains(url)
        });
        for url in urls {
            callbacks.entry(url.clone()).or_insert_with(|| {
                let mailbox = Arc::<Mailbox>::default();
                let task = callback::deliver(Arc::clone(http), url.clone(), Arc::clone(&mailbox));
                (mailbox, tepui_spawn::spawn(task).abort_handle())
            });
        }
    }

    /// Sends an event of the type `kind`. `keys` writes its other keys, and is called only if a
    /// subscriber needs them. Clients that may not see all apps do not receive it.
    pub fn publish(&self, kind: &str, at: Timestamp, keys: &dyn Fn(&mut Object<'_>, PlanFormat)) {
        self.publish_about(&[], kind, at, keys);
    }

    /// Like [`Hub::publish`], for an event about `apps`. A client with limited permissions also
    /// receives it if the client may see all of these apps.
    pub fn publish_about(
        &self,
        apps: &[&PathId],
        kind: &str,
        at: Timestamp,
        keys: &dyn Fn(&mut Object<'_>, PlanFormat),
    ) {
        let [full, light, full_frame, light_frame]: [OnceCell<Bytes>; 4] = Default::default();
        let render = |format| {
            Bytes::from(write::object(|json| {
                json.put("eventType", kind);
                json.put("timestamp", at);
                keys(json, format);
            }))
        };
        let frame = |json: &Bytes| {
            let parts = [
                b"event: ",
                kind.as_bytes(),
                b"\r\ndata: ",
                json,
                b"\r\n\r\n",
            ];
            Bytes::from(parts.concat())
        };
        let State {
            streams,
            callbacks,
            counts,
            ..
        } = &mut *self.state.lock();
        streams.retain(|_, (filter, mailbox, hangup)| {
            if !filter.passes(kind, apps) {
                return true;
            }
            let (json, framed) = match filter.plans {
                PlanFormat::Full => (&full, &full_frame),
                PlanFormat::Light => (&light, &light_frame),
            };
            let framed = framed.get_or_init(|| frame(json.get_or_init(|| render(filter.plans))));
            let fits = mailbox.push(framed.clone());
            if !fits {
                tracing::warn!("an event stream is closed because its client reads too slowly");
                counts.streams_cut_off += 1;
                mailbox.close();
                hangup.now();
            }
            fits
        });
        if ON_REQUEST.contains(&kind) {
            return;
        }
        for (mailbox, _) in callbacks.values() {
            let json = full.get_or_init(|| render(PlanFormat::Full));
            // If the mailbox is full, drop the queued events instead of the new one. Receivers
            // reread the state on each event, so the newest event matters most.
            if !mailbox.push(json.clone()) {
                counts.callback_overflows += 1;
                mailbox.clear();
                mailbox.push(json.clone());
            }
        }
    }

    pub fn counts(&self) -> Counts {
        let state = self.state.lock();
        Counts {
            streams: state.streams.len(),
            ..state.counts
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::mailbox::BYTES_MAX;
    use super::*;

    #[tokio::test]
    async fn a_slow_reader_is_cut_off_and_others_lose_nothing() {
        let hub = Hub::default();
        let (_, slow) = hub.attach(Filter::default(), Hangup::default()).unwrap();
        let (_, fast) = hub.attach(Filter::default(), Hangup::default()).unwrap();
        let filler = "x".repeat(BYTES_MAX / 8);
        for _ in 0..9 {
            hub.publish("big", write::now(), &|json, _| json.put("a", &filler));
            assert!(fast.pop().await.is_some());
        }
        assert_eq!(slow.pop().await, None);
        let counts = hub.counts();
        assert_eq!((counts.streams, counts.streams_cut_off), (1, 1));
    }

    #[test]
    fn only_events_that_were_asked_for_are_rendered() {
        let hub = Hub::default();
        let filter = Filter {
            types: BTreeSet::from([String::from("wanted")]),
            plans: PlanFormat::Light,
            limited: None,
        };
        let (_, mailbox) = hub.attach(filter, Hangup::default()).unwrap();
        hub.publish("other", write::now(), &|_, _| {
            panic!("no subscriber needs it")
        });
        hub.publish("wanted", write::now(), &|json, plans| {
            json.put("a", plans == PlanFormat::Light);
        });
        let frame = String::from_utf8(mailbox.try_pop().unwrap().to_vec()).unwrap();
        assert!(frame.starts_with("event: wanted\r\ndata: {\"eventType\":\"wanted\","));
        assert!(frame.ends_with("Z\",\"a\":true}\r\n\r\n"));
        assert_eq!(mailbox.try_pop(), None);
    }

    #[test]
    fn the_number_of_streams_is_bounded() {
        let hub = Hub::default();
        let ids: Vec<_> =
            std::iter::from_fn(|| hub.attach(Filter::default(), Hangup::default())).collect();
        assert_eq!(ids.len(), STREAMS_MAX);
        hub.detach(ids[0].0);
        assert!(hub.attach(Filter::default(), Hangup::default()).is_some());
    }
}
