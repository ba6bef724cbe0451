//! Resolves the host names in catalogs. A slow name server delays a catalog only briefly, and a
//! name that fails keeps its last addresses.

use crate::catalog::{Catalog, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tepui_spawn::SpawnBoxed;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

const LOOKUPS_MAX: usize = 32;
/// How long publishing a catalog waits for new host names to be resolved. The first catalog waits
/// longer, because an incomplete snapshot would replace the complete configuration of an earlier
/// process.
const WAIT: Duration = Duration::from_millis(100);
const WAIT_FIRST: Duration = Duration::from_secs(5);
const REFRESH: Duration = Duration::from_secs(30);

struct Resolver {
    hosts: Arc<BTreeMap<String, Vec<IpAddr>>>,
    lookups: JoinSet<(String, Vec<IpAddr>)>,
    /// The names that were looked up since the last refresh.
    requested: BTreeSet<String>,
    permits: Arc<Semaphore>,
}

pub async fn resolve(
    mut catalogs: watch::Receiver<Option<Arc<Catalog>>>,
    snapshots: watch::Sender<Option<Snapshot>>,
) {
    let mut resolver = Resolver {
        hosts: Arc::default(),
        lookups: JoinSet::new(),
        requested: BTreeSet::new(),
        permits: Arc::new(Semaphore::new(LOOKUPS_MAX)),
    };
    let mut refresh_at = Instant::now() + REFRESH;
    loop {
        let mut is_changed = tokio::select! {
            changed = catalogs.changed() => match changed {
                Ok(()) => true,
                Err(_) => return,
            },
            Some(Ok((host, addresses))) = resolver.lookups.join_next() => {
                resolver.store(host, addresses)
            }
            () = sleep_until(refresh_at) => {
                refresh_at = Instant::now() + REFRESH;
                resolver.refresh();
                false
            }
        };
        let (catalog, is_new) = {
            let seen = catalogs.borrow_and_update();
            (seen.clone(), seen.has_changed())
        };
        let Some(catalog) = catalog else { continue };
        resolver.request(&catalog);
        let is_first = snapshots.borrow().is_none();
        let end = Instant::now() + if is_first { WAIT_FIRST } else { WAIT };
        while let Ok(Some(Ok((host, addresses)))) =
            timeout_at(end, resolver.lookups.join_next()).await
        {
            is_changed |= resolver.store(host, addresses);
        }
        if is_changed || is_new {
            let hosts = Arc::clone(&resolver.hosts);
            snapshots.send_replace(Some(Snapshot { catalog, hosts }));
        }
    }
}

impl Resolver {
    /// Drops the host names that were not requested since the last refresh, and allows the others
    /// to be resolved again. Does nothing while lookups are in progress.
    fn refresh(&mut self) {
        if self.lookups.is_empty() {
            Arc::make_mut(&mut self.hosts).retain(|name, _| self.requested.contains(name));
            self.requested.clear();
        }
    }

    fn request(&mut self, catalog: &Catalog) {
        for host in catalog.hosts() {
            if self.requested.contains(host) || host.parse::<IpAddr>().is_ok() {
                continue;
            }
            self.requested.insert(host.to_owned());
            let host = host.to_owned();
            let permits = Arc::clone(&self.permits);
            self.lookups.spawn_boxed(async move {
                let _permit = permits.acquire().await;
                let found = tokio::net::lookup_host((host.clone(), 0)).await;
                let found = found.into_iter().flatten().map(|address| address.ip());
                (host, found.collect::<BTreeSet<_>>().into_iter().collect())
            });
        }
    }

    /// Stores the resolved addresses of `host`, and returns whether they have changed. An empty
    /// list, from a failed lookup, does not replace known addresses.
    fn store(&mut self, host: String, addresses: Vec<IpAddr>) -> bool {
        let known = self.hosts.get(&host);
        if known.is_some_and(|known| addresses.is_empty() || *known == addresses) {
            return false;
        }
        if addresses.is_empty() {
            tracing::warn!("cannot resolve the host name {host:?}: its tasks are left out");
        }
        Arc::make_mut(&mut self.hosts).insert(host, addresses);
        true
    }
}
