//! What a load balancer needs from `tepui service` besides its apps.

use super::client::{Client, Server, with_probe_timeout};
use crate::catalog::Endpoint;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Notify;

/// The load of one app on this load balancer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Traffic {
    pub requests_per_second: f64,
    /// The requests or connections that are in progress or wait.
    pub open: u64,
}

/// Counts that could not be sent for this long are dropped, because they would distort the graphs.
const UNSENT_SECONDS_MAX: f64 = 60.0;

/// The requests that this load balancer has forwarded, for the apps' graphs and metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Requests {
    /// For how long they were counted.
    pub seconds: f64,
    /// By app ID.
    pub apps: BTreeMap<String, u64>,
    /// By task ID. Tasks without requests are omitted.
    pub tasks: BTreeMap<String, u64>,
}

pub struct Scheduler {
    pub(super) client: Arc<Client>,
    /// The instance of the scheduler that most recently answered a request.
    pub(super) server: Mutex<Option<Server>>,
    /// The traffic that has not been sent yet, by app ID.
    pub(super) traffic: Mutex<BTreeMap<String, Traffic>>,
    pub(super) has_traffic: Notify,
    /// The requests that have not been sent yet.
    pub(super) requests: Mutex<Option<Requests>>,
}

impl Scheduler {
    pub(super) fn new(client: Arc<Client>) -> Scheduler {
        Scheduler {
            client,
            server: Mutex::default(),
            traffic: Mutex::default(),
            has_traffic: Notify::new(),
            requests: Mutex::default(),
        }
    }

    /// Sends these measurements at once. Earlier, unsent measurements of other apps are dropped as
    /// outdated.
    pub fn report(&self, mut traffic: BTreeMap<String, Traffic>) {
        let mut unsent = self.traffic.lock();
        // Keep an unsent report of a waiting request: that request may have arrived after the
        // measurement was taken.
        for (app, new) in &mut traffic {
            let has_waited = unsent.get(app).is_some_and(|old| old.open > 0);
            new.open = new.open.max(has_waited.into());
        }
        *unsent = traffic;
        self.has_traffic.notify_one();
    }

    /// Adds these requests to the next report.
    pub fn count(&self, new: Requests) {
        let mut unsent = self.requests.lock();
        unsent.take_if(|unsent| unsent.seconds > UNSENT_SECONDS_MAX);
        let unsent = unsent.get_or_insert_default();
        unsent.seconds += new.seconds;
        for (sums, counts) in [(&mut unsent.apps, new.apps), (&mut unsent.tasks, new.tasks)] {
            for (id, count) in counts {
                *sums.entry(id).or_default() += count;
            }
        }
    }

    /// Reports at once that a request waits for this app.
    pub fn wake(&self, app: &str) {
        let mut unsent = self.traffic.lock();
        let traffic = unsent.entry(app.to_owned()).or_default();
        traffic.open = traffic.open.max(1);
        self.has_traffic.notify_one();
    }

    /// `host:port` of the master that the scheduler uses.
    pub(crate) async fn master(&self) -> Result<String, String> {
        let server = self.server.lock().clone();
        let server = server.ok_or("no scheduler has answered")?;
        let info: Option<Value> = with_probe_timeout(self.client.json(&server, "/v2/info")).await?;
        let url = &info.unwrap_or_default()["marathon_config"]["mesos_leader_ui_url"];
        let master = url.as_str().and_then(Endpoint::parse);
        let mut master = master.ok_or_else(|| format!("{server} names no master"))?;
        // A loopback address refers to the scheduler's host, which may not be this one.
        let is_local = |host: &str| {
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        if is_local(&master.host) && !is_local(&server.endpoint().host) {
            master.host = server.endpoint().host;
        }
        Ok(server.at(&master).to_string())
    }
}
