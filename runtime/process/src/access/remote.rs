//! Lets agents and schedulers check a caller's credentials by asking a master. This way, they do
//! not have to store digests of secrets themselves.

use super::credential::{Credential, Denied, Identifying, Identity, IdentityProvider};
use crate::http::client;
use crate::net::find::Masters;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tepui_core::access::Mode;
use tepui_security::api::WHOIS;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// How long an identity is cached. A deleted token keeps working for this long.
pub(super) const CACHE_TTL: Duration = Duration::from_secs(5);
/// The maximum number of cached identities.
const CACHE_ENTRIES_MAX: usize = 4_096;
/// The maximum number of concurrent queries to masters.
const QUERIES_MAX: usize = 8;
/// Masters are tried one after another. This is the timeout for each of them except the last.
const MASTER_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for the last master that is tried. A late response is better than none.
const LAST_MASTER_TIMEOUT: Duration = Duration::from_secs(10);

/// The body of a request to [`WHOIS`]. A master returns 200 with a `Result<Identity, Denied>`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Whois {
    /// The credential that the caller has presented, and that the master is asked to identify.
    pub credential: Credential,
    /// As in [`IdentityProvider::identify`].
    pub plain_from: Option<IpAddr>,
}

/// The [`IdentityProvider`] of agents and schedulers, which queries the masters.
#[derive(Debug)]
pub struct Remote {
    masters: Masters,
    mode: fn() -> Mode,
    /// The index in `masters` of the master that answered most recently.
    latest: AtomicUsize,
    cache: Mutex<HashMap<Whois, (Instant, Identity)>>,
    queries: Semaphore,
}

impl Remote {
    /// Queries `masters` with this process' certificate. `mode` is called for each request.
    #[must_use]
    pub fn new(masters: Masters, mode: fn() -> Mode) -> Remote {
        Remote {
            masters,
            mode,
            latest: AtomicUsize::new(0),
            cache: Mutex::default(),
            queries: Semaphore::new(QUERIES_MAX),
        }
    }

    fn cached(&self, whois: &Whois) -> Option<Identity> {
        let cache = self.cache.lock();
        let (since, identity) = cache.get(whois)?;
        (since.elapsed() < CACHE_TTL).then(|| identity.clone())
    }

    async fn find(&self, whois: Whois) -> Result<Identity, Denied> {
        if let Some(identity) = self.cached(&whois) {
            return Ok(identity);
        }
        let _turn = self.queries.acquire().await;
        // During a burst, another request may have filled the cache while this one waited.
        if let Some(identity) = self.cached(&whois) {
            return Ok(identity);
        }
        let since = Instant::now();
        let identity = self.ask(&whois).await?;
        let mut cache = self.cache.lock();
        if cache.len() >= CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.insert(whois, (since, identity.clone()));
        Ok(identity)
    }

    async fn ask(&self, whois: &Whois) -> Result<Identity, Denied> {
        let body = serde_json::to_vec(whois).expect("plain data");
        let addresses = self.masters.addresses();
        let first = self.latest.load(Ordering::Relaxed);
        let mut failure = String::new();
        for step in 0..addresses.len() {
            let index = (first + step) % addresses.len();
            let is_last = step + 1 == addresses.len();
            let limit = if is_last {
                LAST_MASTER_TIMEOUT
            } else {
                MASTER_TIMEOUT
            };
            let target = self.masters.target(addresses[index].clone());
            let asking = async {
                let address = target.find().await.map_err(|error| error.to_string())?;
                let response = client::post(&address, WHOIS, &body)
                    .await
                    .map_err(|error| error.to_string())?;
                let read = serde_json::from_slice::<Result<Identity, Denied>>(&response.body);
                read.map_err(|_| response.excerpt())
            };
            failure = match timeout(limit, asking).await {
                Err(_) => format!("{target} does not answer"),
                Ok(Err(why) | Ok(Err(Denied::Unavailable(why)))) => why,
                Ok(Ok(decided)) => {
                    self.latest.store(index, Ordering::Relaxed);
                    return decided;
                }
            };
        }
        Err(Denied::Unavailable(format!(
            "No master can authenticate you now ({failure}). Try again."
        )))
    }
}

impl IdentityProvider for Remote {
    fn mode(&self) -> Mode {
        (self.mode)()
    }

    fn identify<'a>(
        &'a self,
        credential: &'a Credential,
        plain_from: Option<IpAddr>,
    ) -> Identifying<'a> {
        let credential = credential.clone();
        Box::pin(self.find(Whois {
            credential,
            plain_from,
        }))
    }
}
