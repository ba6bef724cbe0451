//! Reads Marathon's event stream. An event only names an app, which is then read again. So
//! the order of events does not matter, and events that were missed do no harm.

mod apps;
mod confirm;
mod events;
mod routing;

pub use apps::Apps;
pub use confirm::{Confirmation, Problem, ServedCertificate, Status};

use super::client::{Client, Server, chunk, successful, with_probe_timeout};
use super::{Confirmations, Scheduler, watch_leader};
use crate::catalog::{Catalog, Endpoint};
use apps::{AppList, OneApp};
use events::Changes;
use parking_lot::Mutex;
use serde_json::Value;
use std::convert::Infallible;
use std::time::Duration;
use tepui_http::Response;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

/// The interval at which all apps are read from the scheduler again, to catch changes for which it
/// sent no event.
const REREAD: Duration = Duration::from_secs(30);
/// The minimum time between two reads of the apps from Marathon's API.
const PAUSE: Duration = Duration::from_millis(10);
/// With many apps, the pause is this time for each of them, because each catalog lists them all.
const PAUSE_PER_APP: Duration = Duration::from_micros(10);

/// Keeps `apps` up to date from the scheduler at `server`, and passes the resulting catalogs to
/// `publish`. Returns when the connection fails or the scheduler's leader changes.
pub(crate) async fn read(
    scheduler: &Scheduler,
    server: &Server,
    apps: &mut Apps,
    confirmations: &mut Confirmations,
    publish: &mut impl FnMut(Catalog),
) -> Result<(), String> {
    let client = &*scheduler.client;
    let first = leader(client, server).await?;
    *scheduler.server.lock() = Some(server.clone());
    tokio::select! {
        Err(reason) = subscribe(client, server, &first, apps, publish) => Err(reason),
        reason = watch_leader(&first, || leader(client, server)) => Err(reason),
        never = confirm::send_all(scheduler, server, confirmations) => match never {},
    }
}

async fn leader(client: &Client, server: &Server) -> Result<Endpoint, String> {
    let answer: Option<Value> = with_probe_timeout(client.json(server, "/v2/leader")).await?;
    let leader = answer.and_then(|answer| Endpoint::parse(answer["leader"].as_str()?));
    leader.ok_or_else(|| String::from("it reports no leader"))
}

async fn subscribe(
    client: &Client,
    server: &Server,
    leader: &Endpoint,
    apps: &mut Apps,
    publish: &mut impl FnMut(Catalog),
) -> Result<Infallible, String> {
    // Open the event stream before reading the apps for the first time, so that no change in
    // between is missed.
    let path = events::path();
    let stream = client.send(server, &path, "text/event-stream", None);
    let stream = successful(stream.await?)?;
    let info: Option<Value> = client.json(server, "/v2/info").await?;
    let name = info.as_ref().and_then(|info| info["name"].as_str());
    apps.set_scheduler(name.unwrap_or("marathon"), leader);
    let changes = Mutex::new(Changes::All);
    let notify = Notify::new();
    let reread = async {
        let mut all_at = Instant::now() + REREAD;
        loop {
            let start = Instant::now();
            let mut changed = std::mem::take(&mut *changes.lock());
            if start >= all_at {
                (changed, all_at) = (Changes::All, start + REREAD);
            }
            update(client, server, apps, changed).await?;
            publish(apps.catalog());
            // Pause at least as long as the update took, so that the server spends at most half of
            // its time on this client.
            let count = u32::try_from(apps.count()).unwrap_or(u32::MAX);
            sleep(PAUSE.max(PAUSE_PER_APP * count).max(start.elapsed())).await;
            let _ = timeout_at(all_at, notify.notified()).await;
        }
    };
    tokio::select! {
        result = listen(stream, &changes, &notify) => result,
        result = reread => result,
    }
}

async fn listen(
    mut stream: Response,
    changes: &Mutex<Changes>,
    notify: &Notify,
) -> Result<Infallible, String> {
    let mut lines = events::Lines::default();
    loop {
        let bytes = chunk(&mut stream).await?;
        if lines.read(&bytes, &mut changes.lock()) {
            notify.notify_one();
        }
    }
}

async fn update(
    client: &Client,
    server: &Server,
    apps: &mut Apps,
    changes: Changes,
) -> Result<(), String> {
    let Some(ids) = changes.few_of(apps.count()) else {
        let list: Option<AppList> = client
            .json(server, "/v2/apps?embed=apps.tasks&embed=pods&embed=routes")
            .await?;
        apps.replace(list.ok_or("/v2/apps does not exist")?);
        return Ok(());
    };
    for id in ids {
        let path = format!("/v2/apps{id}?embed=app.tasks&embed=pods&embed=routes");
        let app: Option<OneApp> = client.json(server, &path).await?;
        apps.update(&id, app);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
