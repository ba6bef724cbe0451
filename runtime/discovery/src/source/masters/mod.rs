//! Reads the masters' event stream: `SUBSCRIBE` of Mesos' operator API.

mod cluster;
mod task;

pub use cluster::Cluster;

use super::client::{ANSWER_BYTES_MAX, Client, Server, chunk, successful, with_probe_timeout};
use super::watch_leader;
use crate::catalog::{Catalog, Endpoint};
use std::time::Duration;
use tepui_mesos::{protobuf, recordio};
use tokio::time::{Instant, sleep_until};

/// Events from the master that arrive within this time are combined into one update of the
/// published catalog.
const BATCH: Duration = Duration::from_millis(10);
/// The delay before the whole state is read again, when the events have left it incomplete.
const RESUBSCRIBE: Duration = Duration::from_secs(1);

/// Finds the leading master through `server`, subscribes to its events, and publishes the resulting
/// catalogs. Returns `Ok` if the caller should subscribe again.
pub(crate) async fn read(
    client: &Client,
    server: &Server,
    cluster: &mut Cluster,
    publish: &mut impl FnMut(Catalog),
) -> Result<(), String> {
    let endpoint = leader(client, server).await?;
    let server = server.at(&endpoint);
    tokio::select! {
        result = subscribe(client, &server, cluster, publish) => result,
        reason = watch_leader(&endpoint, || leader(client, &server)) => Err(reason),
    }
}

async fn leader(client: &Client, server: &Server) -> Result<Endpoint, String> {
    let response = with_probe_timeout(client.send(server, "/master/redirect", "*/*", None)).await?;
    let leader = response.header("location").and_then(Endpoint::parse);
    leader.ok_or_else(|| format!("it reports no leader ({})", response.status))
}

async fn subscribe(
    client: &Client,
    server: &Server,
    cluster: &mut Cluster,
    publish: &mut impl FnMut(Catalog),
) -> Result<(), String> {
    let call = Some(String::from(r#"{"type":"SUBSCRIBE"}"#));
    let response = client.send(server, "/api/v1", "application/x-protobuf", call);
    let mut stream = successful(response.await?)?;
    let mut decoder = recordio::Decoder::new(ANSWER_BYTES_MAX);
    let mut publish_at = None;
    let mut end_at = None;
    let mut batch = BATCH;
    let due = |at: Option<Instant>| sleep_until(at.unwrap_or_else(Instant::now));
    loop {
        tokio::select! {
            bytes = chunk(&mut stream) => {
                for record in decoder.decode(&bytes?).map_err(|error| error.to_string())? {
                    let event = protobuf::decode(&record).map_err(|error| error.to_string())?;
                    if cluster.apply(event) {
                        publish_at.get_or_insert(Instant::now() + batch);
                    }
                    if cluster.is_incomplete() {
                        end_at.get_or_insert(Instant::now() + RESUBSCRIBE.max(batch * 10));
                    }
                }
            }
            () = due(publish_at), if publish_at.is_some() => {
                let start = Instant::now();
                publish(cluster.catalog(server.endpoint()));
                // Batch events for at least as long as publishing took, so that even in a large
                // cluster half of the time is left for reading events.
                (publish_at, batch) = (None, BATCH.max(start.elapsed()));
            }
            () = due(end_at), if end_at.is_some() => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
