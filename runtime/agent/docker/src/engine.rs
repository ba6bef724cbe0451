//! The connection to Docker Engine. A hung engine must not block anything else, so every request
//! has a timeout, and the number of concurrent requests is limited.

use crate::error::Error;
use crate::health::{self, Health};
use crate::podman::with_known_states;
use crate::witness::{PresentConnection, keep_connected};
use bollard::errors::Error as ClientError;
use bollard::models::{ContainerInspectResponse, ImageInspect};
use bollard::query_parameters::{InspectImageOptions, RemoveContainerOptions};
use bollard::{API_DEFAULT_VERSION, Docker};
use parking_lot::Mutex;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// The maximum number of concurrent requests. Time spent waiting for a slot counts towards a
/// request's timeout.
const REQUESTS_MAX: usize = 64;

/// The maximum number of images that are pulled at once.
const PULLS_MAX: usize = 4;

/// How long the agent waits for the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout of a short request, such as inspecting a container.
    pub request: Duration,
    /// The timeout for starting a container, including its network and volumes.
    pub start: Duration,
    /// How long a pull may make no progress.
    pub pull: Duration,
    /// How long to wait for the exit status and last output of a container whose process has
    /// exited.
    pub end: Duration,
    /// The interval between health checks of the engine.
    pub health: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            request: Duration::from_secs(10),
            start: Duration::from_secs(120),
            pull: Duration::from_secs(300),
            // Mesos uses the same timeout.
            end: Duration::from_secs(60),
            health: Duration::from_secs(10),
        }
    }
}

/// A client for Docker Engine on this host. Clones share the connection.
///
/// The engine does not have to be running yet, and may restart at any time.
#[derive(Clone)]
pub struct Engine {
    shared: Arc<Shared>,
}

struct Shared {
    socket: PathBuf,
    owner: String,
    timeouts: Timeouts,
    /// The client of the last successful connection.
    client: Mutex<Option<Docker>>,
    /// The log drivers that the engine supports. `None` until they have been queried.
    log_drivers: Mutex<Option<Vec<String>>>,
    requests: Semaphore,
    pulls: Semaphore,
    health: watch::Receiver<Health>,
    idle_connection: PresentConnection,
    /// Triggers an immediate health check.
    recheck: Arc<Notify>,
    /// The background task that checks the engine's health, and keeps an idle connection to the
    /// engine open.
    watcher: OnceLock<AbortHandle>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(watcher) = self.watcher.get() {
            watcher.abort();
        }
    }
}

impl Engine {
    /// Creates a client for the engine at `socket`, usually `/var/run/docker.sock`. Every container
    /// that this client creates is labeled with `owner`: the agent's id, or another name that stays
    /// the same across agent restarts and is unique among the agents on this host.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    #[must_use]
    pub fn connect(socket: &Path, owner: &str) -> Engine {
        Engine::connect_with(socket, owner, Timeouts::default())
    }

    /// Like [`Engine::connect`], with other time limits.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    #[must_use]
    pub fn connect_with(socket: &Path, owner: &str, timeouts: Timeouts) -> Engine {
        let (report, health) = watch::channel(Err(String::from("Docker Engine was not asked yet")));
        let recheck = Arc::new(Notify::new());
        let (report_connection, idle_connection) = watch::channel(None);
        let keeping = keep_connected(socket.to_owned(), health.clone(), report_connection);
        let shared = Arc::new(Shared {
            socket: socket.to_owned(),
            owner: owner.to_owned(),
            timeouts,
            client: Mutex::new(None),
            log_drivers: Mutex::new(None),
            requests: Semaphore::new(REQUESTS_MAX),
            pulls: Semaphore::new(PULLS_MAX),
            health,
            idle_connection,
            recheck: Arc::clone(&recheck),
            watcher: OnceLock::new(),
        });
        let weak = Arc::downgrade(&shared);
        let upgrade = move || weak.upgrade().map(|shared| Engine { shared });
        let watching = tepui_spawn::spawn(async move {
            tokio::join!(health::watch(upgrade, report, recheck), keeping);
        });
        let _ = shared.watcher.set(watching.abort_handle());
        Engine { shared }
    }

    /// Whether the engine answered the last check.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.shared.health.borrow().is_ok()
    }

    /// The engine's health, with the reason if it does not respond. The receiver sees each change.
    #[must_use]
    pub fn health(&self) -> watch::Receiver<Health> {
        self.shared.health.clone()
    }

    pub(crate) fn idle_connection(&self) -> PresentConnection {
        self.shared.idle_connection.clone()
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.shared.socket
    }

    pub(crate) fn owner(&self) -> &str {
        &self.shared.owner
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.shared.timeouts
    }

    pub(crate) fn log_drivers(&self) -> &Mutex<Option<Vec<String>>> {
        &self.shared.log_drivers
    }

    pub(crate) fn pulls(&self) -> &Semaphore {
        &self.shared.pulls
    }

    /// Reconnects and negotiates the API version, because the engine may have been replaced.
    pub(crate) async fn negotiate(&self) -> Result<Docker, ClientError> {
        // Disable the client library's timeout, which would be the same for all requests. This
        // module applies its own timeout to each request.
        let unlimited = u64::from(u32::MAX);
        let socket = self.shared.socket.to_string_lossy();
        let client = Docker::connect_with_unix(&socket, unlimited, API_DEFAULT_VERSION)?;
        let client = client.negotiate_version().await?;
        *self.shared.client.lock() = Some(client.clone());
        Ok(client)
    }

    async fn connected(&self) -> Result<Docker, ClientError> {
        let known = self.shared.client.lock().clone();
        match known {
            Some(client) => Ok(client),
            None => self.negotiate().await,
        }
    }

    /// The client without any timeout, for requests whose responses stream for as long as a
    /// container runs. All other requests go through [`Engine::call`].
    pub(crate) async fn client(&self, action: &'static str) -> Result<Docker, Error> {
        self.call(action, async |client| Ok(client)).await
    }

    /// Sends a short request.
    pub(crate) async fn call<T>(
        &self,
        action: &'static str,
        request: impl AsyncFnOnce(Docker) -> Result<T, ClientError>,
    ) -> Result<T, Error> {
        self.call_within(self.shared.timeouts.request, action, request)
            .await
    }

    /// Like [`Engine::call`], but with a timeout that the caller chooses, for slow requests.
    pub(crate) async fn call_within<T>(
        &self,
        limit: Duration,
        action: &'static str,
        request: impl AsyncFnOnce(Docker) -> Result<T, ClientError>,
    ) -> Result<T, Error> {
        let answer = timeout(limit, async {
            let _turn = self.shared.requests.acquire().await;
            request(self.connected().await?).await
        });
        let answer = match answer.await {
            Ok(answer) => answer.map_err(|error| Error::new(action, &error)),
            Err(_) => Err(Error::Timeout { action, limit }),
        };
        if let Err(Error::Timeout { .. } | Error::Unavailable { .. }) = answer {
            self.shared.recheck.notify_one();
        }
        answer
    }

    /// The engine's description of a container.
    pub(crate) async fn inspect(&self, name: &str) -> Result<ContainerInspectResponse, Error> {
        self.call("inspect a container", async |client| {
            with_known_states(client.inspect_container(name, None).await)
        })
        .await
    }

    /// The engine's description of an image.
    pub(crate) async fn inspect_image(&self, name: &str) -> Result<ImageInspect, Error> {
        self.call("inspect an image", async |client| {
            client
                .inspect_image(name, None::<InspectImageOptions>)
                .await
        })
        .await
    }

    /// Kills a container if it is running, and removes it with its anonymous volumes. Succeeds if
    /// the container does not exist.
    pub(crate) async fn remove_named(&self, name: &str) -> Result<(), Error> {
        let options = RemoveContainerOptions {
            v: true,
            force: true,
            link: false,
        };
        let removed = self.call_within(
            self.timeouts().start,
            "remove a container",
            async |client| client.remove_container(name, Some(options)).await,
        );
        match removed.await {
            // Treat it as a success if the container is already gone, or if another request is
            // already removing it.
            Err(error) if error.is_missing() || error.is_conflict() => Ok(()),
            removed => removed,
        }
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("socket", &self.shared.socket)
            .field("owner", &self.shared.owner)
            .finish_non_exhaustive()
    }
}
