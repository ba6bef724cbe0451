//! Holds connections to a sleeping app (one that was scaled to zero), wakes the app, and forwards
//! the connections to it.
//!
//! Each service that can sleep has a socket in this process as its backup server in HAProxy, even
//! while the service is running. So HAProxy need not be reloaded for a request to succeed, whether
//! the request waits for the app, goes to the new instance, or arrives just as the last instance
//! stops.

use super::file::digest;
use super::model::{self, Model, Service, Target, Waiting};
use crate::source::{Scheduler, Snapshots};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit, setrlimit};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The maximum number of connections that are held or proxied, per service and in total.
const EACH_MAX: usize = 1_000;
const ALL_MAX: usize = 4_000;
/// How often the request to wake an app is repeated. A request may be lost, for example during an
/// election.
const WAKE_AGAIN: Duration = Duration::from_millis(250);
/// The retry interval for an instance that is running but not listening yet.
const CONNECT_AGAIN: Duration = Duration::from_millis(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub struct WaitingRooms {
    shared: Arc<Shared>,
    /// The balancer's name.
    name: String,
    /// The tokio task that accepts connections on each socket, by the socket's name.
    open: BTreeMap<String, JoinSet<()>>,
}

struct Shared {
    scheduler: Arc<Scheduler>,
    snapshots: Snapshots,
    wake_timeout: Duration,
    places: Semaphore,
    /// The number of connections that are being forwarded, by backend and instance.
    forwarded: Mutex<BTreeMap<(String, SocketAddr), usize>>,
}

struct Room {
    shared: Arc<Shared>,
    app: String,
    backend: String,
    target: Target,
    /// Whether a refusal can be explained in an HTTP/1 response.
    is_http: bool,
    places: Semaphore,
    woken_at: Mutex<Option<Instant>>,
}

impl WaitingRooms {
    pub fn new(
        scheduler: Arc<Scheduler>,
        snapshots: Snapshots,
        name: &str,
        wake_timeout: Duration,
    ) -> WaitingRooms {
        let shared = Shared {
            scheduler,
            snapshots,
            wake_timeout,
            places: Semaphore::new(ALL_MAX),
            forwarded: Mutex::default(),
        };
        WaitingRooms {
            shared: Arc::new(shared),
            name: name.to_owned(),
            open: BTreeMap::new(),
        }
    }

    /// The name of a service's socket. It is the same after a restart, so that the running HAProxy
    /// finds the new process.
    fn socket_name(&self, service: &Service) -> String {
        let Service { id, mode, .. } = service;
        let parts = match &service.target {
            Target::Port(index) => format!("{:?}", (&self.name, id, index, mode)),
            Target::Published(address) => format!("{:?}", (&self.name, id, address, service.http2)),
        };
        format!("tepui-{}", digest(parts.as_bytes()))
    }

    /// Gives each service that can sleep its socket. Returns false if one could not be opened.
    pub fn add_to(&mut self, model: &mut Model) -> bool {
        let mut has_all = true;
        for service in (model.services.iter_mut()).filter(|one| one.instances_min == Some(0)) {
            let name = self.socket_name(service);
            if let Err(error) = self.listen(&name, service) {
                let text = format!("requests cannot wait for the app to start: {error}");
                model.warnings.add(&service.id, &text);
                has_all = false;
                continue;
            }
            service.waiting = Some(Waiting {
                address: format!("abns@{name}"),
                seconds: self.shared.wake_timeout.as_secs(),
            });
        }
        has_all
    }

    /// Closes the listening sockets that `model` does not use. Call this after HAProxy has loaded
    /// `model`. Connections that were already accepted stay open.
    pub fn close_unused(&mut self, model: &Model) {
        let waiting = model.services.iter().filter(|one| one.waiting.is_some());
        let used: BTreeSet<String> = waiting.map(|one| self.socket_name(one)).collect();
        self.open.retain(|name, _| used.contains(name));
    }

    /// The instances to which connections are being forwarded, each with its backend. HAProxy's
    /// counters do not attribute those connections to the instances.
    pub fn forwarded(&self) -> Vec<(String, SocketAddr)> {
        self.shared.forwarded.lock().keys().cloned().collect()
    }

    fn listen(&mut self, name: &str, service: &Service) -> io::Result<()> {
        if self.open.contains_key(name) {
            return Ok(());
        }
        // Raise the limit on open files, because the usual soft limit is below `ALL_MAX`. If that
        // fails, `accept` waits for a free file descriptor.
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        let _ = setrlimit(Resource::Nofile, files);
        // Use an abstract socket, which needs no directory that HAProxy's user can reach. Pad the
        // name, because HAProxy pads the names of abstract sockets.
        let address = net::SocketAddr::from_abstract_name(format!("{name:\0<107}"))?;
        let listener = net::UnixListener::bind_addr(&address)?;
        listener.set_nonblocking(true)?;
        let listener = UnixListener::from_std(listener)?;
        let room = Arc::new(Room {
            shared: Arc::clone(&self.shared),
            app: service.id.clone(),
            backend: service.name.clone(),
            target: service.target.clone(),
            is_http: service.mode == "http" && !service.http2,
            places: Semaphore::new(EACH_MAX),
            woken_at: Mutex::default(),
        });
        self.open
            .entry(name.to_owned())
            .or_default()
            .spawn(async move {
                loop {
                    match listener.accept().await {
                        Ok((stream, _)) => {
                            drop(tepui_spawn::spawn(Arc::clone(&room).serve(stream)));
                        }
                        Err(_) => sleep(CONNECT_AGAIN).await,
                    }
                }
            });
        Ok(())
    }
}

impl Room {
    async fn serve(self: Arc<Room>, mut stream: UnixStream) {
        let places = (self.places.try_acquire(), self.shared.places.try_acquire());
        let why = match places {
            (Ok(_own), Ok(_any)) => match timeout(self.shared.wake_timeout, self.connect()).await {
                Ok((instance, address)) => return self.forward(stream, instance, address).await,
                Err(_) => "The app has not started in time.",
            },
            _ => "Too many requests are waiting for the app to start.",
        };
        if self.is_http {
            let answer = format!(
                "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nRetry-After: 5\r\n\
                 Connection: close\r\nContent-Length: {}\r\n\r\n{why}\n",
                why.len() + 1
            );
            let refuse = async {
                stream.write_all(answer.as_bytes()).await?;
                // Closing with unread input resets the connection, and the answer would be lost.
                copy(&mut stream, &mut sink()).await
            };
            let _ = timeout(CONNECT_TIMEOUT, refuse).await;
        }
    }

    async fn forward(&self, mut stream: UnixStream, mut instance: TcpStream, address: SocketAddr) {
        let key = (self.backend.clone(), address);
        *self.shared.forwarded.lock().entry(key.clone()).or_default() += 1;
        // No timeout is needed here: HAProxy's timeouts close the connection.
        let _ = copy_bidirectional(&mut stream, &mut instance).await;
        let mut forwarded = self.shared.forwarded.lock();
        match forwarded.get_mut(&key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(forwarded.remove(&key)),
        }
    }

    /// Wakes the app, and retries until one of its instances accepts a connection.
    async fn connect(&self) -> (TcpStream, SocketAddr) {
        let mut snapshots = self.shared.snapshots.clone();
        loop {
            self.wake();
            let addresses = self.addresses(&mut snapshots);
            for address in &addresses {
                if let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await
                {
                    // If this fails, the connection is only slower.
                    let _ = stream.set_nodelay(true);
                    return (stream, *address);
                }
            }
            tokio::select! {
                Ok(()) = snapshots.changed() => {}
                () = sleep(if addresses.is_empty() { WAKE_AGAIN } else { CONNECT_AGAIN }) => {}
            }
        }
    }

    /// Asks the scheduler to wake the app. All waiting connections share one request.
    fn wake(&self) {
        let mut woken_at = self.woken_at.lock();
        if woken_at.is_none_or(|at| at.elapsed() >= WAKE_AGAIN) {
            *woken_at = Some(Instant::now());
            self.shared.scheduler.wake(&self.app);
        }
    }

    fn addresses(&self, snapshots: &mut Snapshots) -> Vec<SocketAddr> {
        let snapshot = snapshots.borrow_and_update().clone().unwrap_or_default();
        // A binary search works, because the Marathon source sorts its apps by ID.
        let apps = &snapshot.catalog.apps;
        let found = apps.binary_search_by(|app| app.id.cmp(&self.app));
        found.map_or(Vec::new(), |at| {
            model::addresses(&snapshot, &apps[at], &self.target)
        })
    }
}
