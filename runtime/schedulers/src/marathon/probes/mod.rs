//! Runs the health and readiness checks that the scheduler requests.

mod reach;
mod tls;

pub use reach::Unchecked;

use crate::instance::{Instance, Subscription, Update};
use crate::marathon::addresses::{Address, classify, ipv4};
use axum::http::{HeaderMap, HeaderValue, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Event, Output, Probe, ProbeOutcome, ProbeProtocol, ProbeResult, Response, Services,
};
use tepui_http::{Http, Proxies, Request, Stream, Timeouts, TlsConnector, Url};
use tepui_network::{Settings, Subnet};
use tokio::net::TcpStream;
use tokio::sync::{OnceCell, Semaphore};

/// The maximum number of concurrent probes. Their results then use at most half of the instance's
/// request queue.
const RUNNING_MAX: usize = 512;

/// The maximum number of queued probes. Additional probes are dropped, and the scheduler requests
/// them again later.
const WAITING_MAX: usize = 200_000;

/// The maximum number of bytes read from a probe's response body.
const BODY_BYTES_MAX: usize = 4096;

/// Starts a tokio task that runs the requested probes until the instance stops. Returns the tasks
/// that these probes cannot reach.
pub fn start(instance: &Instance<Services>) -> Arc<Unchecked> {
    let subscribe = |instance: &Instance<Services>| -> Subscription<Output> {
        instance.subscribe(WAITING_MAX, None, |output| {
            matches!(
                output,
                Output::Probe(_) | Output::Event(_, Event::NetworkChanged)
            )
        })
    };
    let (instance, mut probes) = (instance.clone(), subscribe(instance));
    let prober = Arc::new(Prober::new());
    let unchecked = Arc::clone(&prober.unchecked);
    let places = Arc::new(Semaphore::new(RUNNING_MAX));
    tepui_spawn::spawn(async move {
        let mut subnet = Arc::<KnownSubnet>::default();
        loop {
            let output = match probes.next().await {
                Some(Update::Output(output)) => output,
                None if instance.statuses().has_changed().is_err() => return,
                other => {
                    if other.is_none() {
                        probes = subscribe(&instance);
                    }
                    subnet = Arc::default();
                    prober.unchecked.clear();
                    continue;
                }
            };
            if !matches!(*output, Output::Probe(_)) {
                subnet = Arc::default();
                continue;
            }
            if !instance.leads() {
                continue;
            }
            let place = Arc::clone(&places).acquire_owned().await;
            let instance = instance.clone();
            let prober = Arc::clone(&prober);
            let subnet = Arc::clone(&subnet);
            tepui_spawn::spawn(async move {
                if let Output::Probe(probe) = &*output {
                    prober.report(&instance, probe, &subnet).await;
                }
                drop(place);
            });
        }
    });
    unchecked
}

/// The subnet of the cluster network, or `None` while it is disabled. It is read once after each
/// change, so that probes of other addresses cost the scheduler no additional read.
type KnownSubnet = OnceCell<Option<Subnet>>;

/// Whether a probe's address is on the cluster network. `None` if the task or this leader is gone.
async fn address_of(
    instance: &Instance<Services>,
    probe: &Probe,
    subnet: &KnownSubnet,
) -> Option<Address> {
    let read = |services: &Services, _| services.network().settings().map(|one| one.subnet);
    let subnet = subnet.get_or_try_init(|| instance.read(read)).await.ok()?;
    let may_be_inside = match (subnet, ipv4(&probe.host)) {
        (None, _) => false,
        (Some(subnet), Some(address)) => subnet.contains(address),
        // A name can resolve to any address.
        (Some(_), None) => true,
    };
    if !may_be_inside {
        return Some(Address::Outside);
    }
    let task_id = probe.id.task_id.clone();
    let host = probe.host.clone();
    let read = instance.read(move |services, _| {
        let task = services.task(&task_id)?;
        Some(classify(services.network(), task, &host))
    });
    read.await.ok()?
}

/// How a probe has ended.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Counts(ProbeOutcome),
    /// This host has run out of sockets. That must not count as a failure, or an overloaded leader
    /// would kill healthy tasks.
    Skipped,
    /// The task's host cannot be reached on the cluster network, so the task's state is unknown.
    NoRoute,
}

/// Where a probe connects and what it requests: the fields of a probe, without its id.
struct Target<'a> {
    protocol: ProbeProtocol,
    host: &'a str,
    port: u16,
    path: &'a str,
    timeout: Duration,
    wants_body: bool,
    /// For a task on the cluster network: where to check that its host can be reached.
    gateway: Option<SocketAddr>,
}

struct Prober {
    tls: TlsConnector,
    http: Http,
    unchecked: Arc<Unchecked>,
}

impl Prober {
    fn new() -> Prober {
        let tls = tls::unverified();
        // Effectively disable the client's timeouts, because each probe enforces its own.
        let unlimited = Duration::from_secs(24 * 3600);
        let timeouts = Timeouts {
            response: unlimited,
            stall: unlimited,
            ..Timeouts::default()
        };
        Prober {
            http: Http::new(tls.clone(), timeouts, Proxies::default()),
            tls,
            unchecked: Arc::default(),
        }
    }

    async fn report(&self, instance: &Instance<Services>, probe: &Probe, subnet: &KnownSubnet) {
        let task_id = &probe.id.task_id;
        let gateway = match address_of(instance, probe, subnet).await {
            None => return,
            // This also happens after the task's host was taken off the network, which is not the
            // task's fault.
            Some(Address::Foreign) => return self.unchecked.add(task_id),
            Some(Address::Outside) => None,
            Some(Address::Own(address)) => {
                let gateway = Settings::host_subnet_of(address).gateway();
                Some(SocketAddr::from((gateway, reach::DISCARD_PORT)))
            }
        };
        let target = Target {
            protocol: probe.protocol,
            host: &probe.host,
            port: probe.port,
            path: &probe.path,
            timeout: probe.timeout,
            wants_body: probe.wants_body,
            gateway,
        };
        // The scheduler repeats a probe that has no result.
        match self.probe(&target).await {
            Verdict::Skipped => {}
            Verdict::NoRoute => self.unchecked.add(task_id),
            Verdict::Counts(outcome) => {
                self.unchecked.remove(task_id);
                let id = probe.id.clone();
                let result = tepui_apps::Request::Probed(ProbeResult { id, outcome });
                // Ignore errors: if leadership changed, the next leader runs its own probes.
                let _ = instance.ask(result).await;
            }
        }
    }

    async fn probe(&self, target: &Target<'_>) -> Verdict {
        let failed = |reason: String| {
            let why = format!("{}:{}: {reason}", target.host, target.port);
            Verdict::Counts(ProbeOutcome::Failed(why))
        };
        let attempt = async {
            let stream = tepui_http::dial((target.host, target.port)).await?;
            if target.protocol == ProbeProtocol::Tcp {
                return Ok(Verdict::Counts(ProbeOutcome::Connected));
            }
            Ok::<_, io::Error>(match self.get(stream, target).await {
                Ok(response) => Verdict::Counts(ProbeOutcome::Response(response)),
                Err(reason) => failed(reason),
            })
        };
        let reason = match tokio::time::timeout(target.timeout, attempt).await {
            Ok(Ok(verdict)) => return verdict,
            Ok(Err(error)) if is_local(&error) => {
                tracing::warn!("a health check is skipped: {error}");
                return Verdict::Skipped;
            }
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                if target.gateway.is_some() && reach::is_blocked_locally(target.host).await {
                    return Verdict::NoRoute;
                }
                return failed(format!("cannot connect: {error}"));
            }
            Ok(Err(error)) => format!("cannot connect: {error}"),
            Err(_) => format!("no answer within {:?}", target.timeout),
        };
        match target.gateway {
            Some(gateway) if !reach::answers(gateway).await => Verdict::NoRoute,
            _ => failed(reason),
        }
    }

    async fn get(&self, stream: TcpStream, target: &Target<'_>) -> Result<Response, String> {
        let url = Url {
            secure: target.protocol == ProbeProtocol::Https,
            host: target.host.to_owned(),
            port: target.port,
            target: String::new(),
        };
        // A request line cannot contain spaces, control characters or non-ASCII characters.
        const INVALID: &AsciiSet = &CONTROLS.add(b' ');
        let path = utf8_percent_encode(target.path, INVALID).to_string();
        let url = url.with_target(&path).map_err(|error| error.to_string())?;
        let stream: Box<dyn Stream> = match url.secure {
            false => Box::new(stream),
            true => Box::new(tls::connect(&self.tls, &url.host, stream).await?),
        };
        let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static("*/*"))]);
        let response = self
            .http
            .exchange(stream, &url, Request::get(headers))
            .await;
        let mut response = response.map_err(|failure| failure.reason)?;
        let mut body = Vec::new();
        while target.wants_body
            && body.len() < BODY_BYTES_MAX
            && let Some(chunk) = response.chunk().await.map_err(|failure| failure.reason)?
        {
            body.extend_from_slice(&chunk);
        }
        body.truncate(BODY_BYTES_MAX);
        let content_type = response.header("content-type").unwrap_or_default();
        Ok(Response {
            status: response.status.as_u16(),
            content_type: tepui_http::excerpt(content_type),
            body: String::from_utf8_lossy(&body).into_owned(),
        })
    }
}

/// Whether an error is caused by this host running out of resources, not by the task.
/// `AddrNotAvailable` means that all local ports are in use.
fn is_local(error: &io::Error) -> bool {
    use io::ErrorKind::{AddrNotAvailable, OutOfMemory};
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
        || matches!(error.kind(), OutOfMemory | AddrNotAvailable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    async fn probe(protocol: ProbeProtocol, port: u16, timeout: Duration) -> ProbeOutcome {
        let target = Target {
            protocol,
            host: "127.0.0.1",
            port,
            path: "a b",
            timeout,
            wants_body: true,
            gateway: None,
        };
        match Prober::new().probe(&target).await {
            Verdict::Counts(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn silence_counts_only_if_the_gateway_answers() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = silent.local_addr().unwrap();
        // A socket that is bound, but does not listen, refuses connections.
        let bound = TcpSocket::new_v4().unwrap();
        bound.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let refusing = bound.local_addr().unwrap();
        // The kernel drops new connections to a listener whose queue is full.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let full = socket.listen(0).unwrap();
        let dropping = full.local_addr().unwrap();
        let _queued = TcpStream::connect(dropping).await.unwrap();

        for (task, gateway, counts) in [
            (open, open, true),
            (open, refusing, true),
            (refusing, dropping, true),
            (dropping, dropping, false),
        ] {
            let target = Target {
                protocol: ProbeProtocol::Http,
                host: "127.0.0.1",
                port: task.port(),
                path: "/",
                timeout: Duration::from_millis(200),
                wants_body: false,
                gateway: Some(gateway),
            };
            match Prober::new().probe(&target).await {
                Verdict::Counts(ProbeOutcome::Failed(why)) => assert!(counts, "{why}"),
                Verdict::NoRoute => assert!(!counts, "{task} behind {gateway}"),
                other => panic!("{other:?}"),
            }
        }
    }

    #[tokio::test]
    async fn an_endless_body_is_cut_and_silence_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut line = [0; 10];
            stream.read_exact(&mut line).await.unwrap();
            assert_eq!(&line, b"GET /a%20b");
            stream
                .write_all(b"HTTP/1.1 302 Found\r\n\r\n")
                .await
                .unwrap();
            while stream.write_all(&[b'x'; 1000]).await.is_ok() {}
            listener
        });
        let long = Duration::from_secs(60);
        let ProbeOutcome::Response(response) = probe(ProbeProtocol::Http, port, long).await else {
            panic!("no response");
        };
        assert_eq!(
            (response.status, response.body.len()),
            (302, BODY_BYTES_MAX)
        );

        let listener = server.await.unwrap();
        let connected = probe(ProbeProtocol::Tcp, port, long).await;
        assert_eq!(connected, ProbeOutcome::Connected);
        let silent = probe(ProbeProtocol::Http, port, Duration::from_millis(50)).await;
        let expected = format!("127.0.0.1:{port}: no answer within 50ms");
        assert_eq!(silent, ProbeOutcome::Failed(expected));
        drop(listener);
        let refused = probe(ProbeProtocol::Tcp, port, long).await;
        assert!(matches!(refused, ProbeOutcome::Failed(why) if why.contains("cannot connect")));
    }
}
