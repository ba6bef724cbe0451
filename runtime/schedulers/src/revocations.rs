//! Takes revoked hosts off the cluster network, and off the list of load balancers.
//!
//! The masters refuse a revoked host's requests, but other hosts would keep its tunnel open.

use crate::instance::Instance;
use axum::http::StatusCode;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{Request, RoutingRequest, Services};
use tepui_core::access::HostId;
use tepui_core::model::HostRef;
use tepui_core::time::Now;
use tepui_http::cluster;
use tepui_security::api::{HOSTS, ListedHost};

/// How often the leader reads the masters' list of hosts.
const INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for a master, which may have been lost.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a tokio task that follows the masters' list of hosts while `instance` leads.
pub fn follow(instance: &Instance<Services>) {
    let instance = instance.clone();
    tepui_spawn::spawn(async move {
        let mut logged = None;
        let mut activity = instance.activity(INTERVAL);
        while instance.statuses().has_changed().is_ok() {
            if !instance.leads() || !tepui_http::secure::is_on() {
                // A host with a certificate is admitted only by a request.
                activity.wait().await;
                continue;
            }
            let admitted = instance.read(admitted_hosts).await;
            let failure = match admitted {
                Ok(admitted) if admitted.is_empty() => {
                    logged = None;
                    activity.wait().await;
                    continue;
                }
                Ok(admitted) => remove_revoked(&instance, &admitted).await.err(),
                Err(error) => Some(error.to_string()),
            };
            if let Some(why) = &failure
                && failure != logged
            {
                tracing::warn!("cannot check for revoked hosts on the cluster network: {why}");
            }
            logged = failure;
            tokio::time::sleep(INTERVAL).await;
        }
    });
}

async fn remove_revoked(
    instance: &Instance<Services>,
    admitted: &BTreeSet<u64>,
) -> Result<(), String> {
    let Some(master) = instance.status().master else {
        return Ok(());
    };
    let listed = tokio::time::timeout(TIMEOUT, list(&master)).await;
    let listed = listed.map_err(|_| format!("{master} does not answer"))??;
    let revoked = revoked_among(admitted, &listed);
    if revoked.is_empty() {
        return Ok(());
    }
    let request = Request::Routing(RoutingRequest::Revoke(revoked.clone()));
    let answer = instance.ask(request).await;
    let answer = answer.map_err(|error| error.to_string())?;
    answer.map_err(|error| error.to_string())?;
    for id in revoked.into_iter().map(HostId) {
        tracing::info!("removed the revoked host {id} from the network and the load balancers");
    }
    Ok(())
}

/// The ids of the certificates of the hosts that are on the network, or run a load balancer.
fn admitted_hosts(services: &Services, now: Now) -> BTreeSet<u64> {
    let members = services.network_hosts(now).into_iter().map(|one| one.host);
    let balancers = services.host_services().balancers.keys().cloned();
    let certificate = |host| match host {
        HostRef::Certificate(id) => Some(id),
        HostRef::Agent(_) => None,
    };
    members.chain(balancers).filter_map(certificate).collect()
}

/// A host that is not listed does not count as revoked: the masters may have been restored from a
/// backup that is older than the host.
fn revoked_among(admitted: &BTreeSet<u64>, listed: &[ListedHost]) -> BTreeSet<u64> {
    let mut revoked = BTreeSet::new();
    for host in listed {
        if host.revoked.is_some()
            && let Ok(HostId(id)) = host.id.parse()
            && admitted.contains(&id)
        {
            revoked.insert(id);
        }
    }
    revoked
}

async fn list(master: &str) -> Result<Vec<ListedHost>, String> {
    let answer = cluster::get(master, HOSTS).await;
    let answer = answer.map_err(|error| error.to_string())?;
    if answer.status != StatusCode::OK {
        return Err(format!("{master} returned {}", answer.excerpt()));
    }
    serde_json::from_slice(&answer.body).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_admitted_hosts_that_are_listed_as_revoked_are_removed() {
        let host = |id, revoked| ListedHost {
            id: HostId(id).to_string(),
            name: None,
            names: Vec::new(),
            master: None,
            authority: 1,
            joined: 1,
            revoked,
        };
        let listed = [host(10, None), host(11, Some(2)), host(12, Some(2))];
        let admitted = BTreeSet::from([10, 11, 13]);
        assert_eq!(revoked_among(&admitted, &listed), BTreeSet::from([11]));
    }
}
