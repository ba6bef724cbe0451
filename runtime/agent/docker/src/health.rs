//! Monitors whether the Docker engine responds.

use crate::container::LABEL_AGENT;
use crate::engine::Engine;
use crate::error::describe;
use crate::podman::with_known_states;
use bollard::query_parameters::ListContainersOptions;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// Whether the Docker engine responds: `Ok` if it does, otherwise `Err` with the reason.
pub type Health = Result<(), String>;

/// Checks the engine periodically, and immediately after a failed request, until `upgrade` returns
/// `None`.
pub(crate) async fn watch(
    upgrade: impl Fn() -> Option<Engine>,
    report: watch::Sender<Health>,
    recheck: Arc<Notify>,
) {
    while let Some(engine) = upgrade() {
        let health = check(&engine).await;
        let interval = engine.timeouts().health;
        // Do not hold the `Engine` while waiting, so that this tokio task stops once the caller
        // drops its last clone.
        drop(engine);
        report.send_if_modified(|last| {
            let changed = *last != health;
            match &health {
                Err(reason) if changed => tracing::warn!("Docker Engine is unhealthy: {reason}"),
                Ok(()) if changed => tracing::info!("Docker Engine is healthy"),
                _ => {}
            }
            *last = health;
            changed
        });
        tokio::select! {
            () = sleep(interval) => {}
            () = recheck.notified() => {}
        }
    }
}

async fn check(engine: &Engine) -> Health {
    let limit = engine.timeouts().request;
    let answer = timeout(limit, async {
        let client = engine.negotiate().await?;
        // Probe by listing containers: an engine that hangs may still respond to a version request.
        let label = format!("{LABEL_AGENT}={}", engine.owner());
        let options = ListContainersOptions {
            limit: Some(1),
            filters: Some(HashMap::from([(String::from("label"), vec![label])])),
            ..ListContainersOptions::default()
        };
        with_known_states(client.list_containers(Some(options)).await)
    });
    match answer.await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(describe(&error)),
        Err(_) => Err(format!("it does not answer within {limit:?}")),
    }
}
