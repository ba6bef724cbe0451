//! Marathon's events, for streams and callbacks.
//!
//! One task receives the scheduler's outputs. Each event is rendered once, and only if a subscriber
//! wants it. Each subscriber has a bounded mailbox, so a slow one delays no other.

mod callback;
mod hub;
mod mailbox;
mod stream;
mod translate;

pub(crate) use callback::address;
pub use hub::Hub;
pub use stream::open;

use crate::instance::{Instance, Subscription, Update};
use std::sync::{Arc, OnceLock};
use tepui_apps::{Output, Services};
use tepui_http::{Http, Proxies, Timeouts};
use tokio::sync::Mutex;

/// How many of the scheduler's events may wait to be rendered. One step may change 100,000 tasks.
const WAITING_MAX: usize = 500_000;

/// Delivers the Marathon events of this scheduler process to event streams and HTTP callbacks.
pub struct Events {
    instance: Instance<Services>,
    hub: Arc<Hub>,
    /// The HTTP client for callbacks. It is created lazily, because that reads the host's CA
    /// certificates.
    http: OnceLock<Option<Arc<Http>>>,
    /// Held while the stored callbacks are read and passed to the hub, so that an older list cannot
    /// replace a newer one.
    reloading: Mutex<()>,
}

impl Events {
    pub fn start(instance: &Instance<Services>) -> Arc<Events> {
        let events = Arc::new(Events {
            instance: instance.clone(),
            hub: Arc::default(),
            http: OnceLock::new(),
            reloading: Mutex::new(()),
        });
        tepui_spawn::spawn(Arc::clone(&events).pass_on(events.subscribe()));
        events
    }

    pub fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }

    /// Starts and stops delivery tasks, so that they match the stored callback URLs.
    pub async fn reload_callbacks(&self) {
        let _reloading = self.reloading.lock().await;
        let urls = loop {
            match self.instance.read(|services, _| services.callbacks()).await {
                Ok(urls) => break urls,
                Err(_) if !self.instance.leads() => break Vec::new(),
                Err(_) => tokio::time::sleep(Timeouts::default().retry).await,
            }
        };
        if urls.is_empty() && self.http.get().is_none() {
            return;
        }
        let http = self.http.get_or_init(|| {
            let tls = tepui_http::connector(None)
                .map_err(|error| tracing::error!("no callback is delivered: {error}"));
            Some(Arc::new(Http::new(
                tls.ok()?,
                Timeouts::default(),
                Proxies::of_environment(),
            )))
        });
        if let Some(http) = http {
            self.hub.set_callbacks(&urls, http);
        }
    }

    fn subscribe(&self) -> Subscription<Output> {
        let is_event = |output: &Output| matches!(output, Output::Event(..));
        self.instance.subscribe(WAITING_MAX, None, is_event)
    }

    async fn pass_on(self: Arc<Events>, mut updates: Subscription<Output>) {
        loop {
            match updates.next().await {
                Some(Update::Output(output)) => {
                    if let Output::Event(at, event) = &*output {
                        translate::publish(&self.hub, *at, event);
                    }
                    continue;
                }
                Some(Update::Elected) => {}
                Some(Update::Deposed) => self.hub.close_streams(),
                None if self.instance.statuses().has_changed().is_err() => {
                    return self.hub.close_streams();
                }
                None => {
                    updates = self.subscribe();
                    self.hub.close_streams();
                }
            }
            self.reload_callbacks().await;
        }
    }
}
