//! Runs the health and readiness checks that the scheduler requests.

mod tls;

use crate::instance::{Instance, Subscription, Update};
use axum::http::{HeaderMap, HeaderValue, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_http::{Http, Proxies, Request, Stream, Timeouts, TlsConnector, Url};
use tepui_services::{Output, Probe, ProbeOutcome, ProbeProtocol, ProbeResult, Response, Services};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

/// The maximum number of concurrent probes. Their results then use at most half of the instance's
/// request queue.
const RUNNING_MAX: usize = 512;

/// The maximum number of queued probes. Additional probes are dropped, and the scheduler requests
/// them again later.
const WAITING_MAX: usize = 200_000;

/// The maximum number of bytes read from a probe's response body.
const BODY_BYTES_MAX: usize = 4096;

/// Starts a tokio task that runs the requested probes until the instance stops.
pub fn start(instance: &Instance<Services>) {
    let subscribe = |instance: &Instance<Services>| -> Subscription<Output> {
        instance.subscribe(WAITING_MAX, None, |output| {
            matches!(output, Output::Probe(_))
        })
    };
    let (instance, mut probes) = (instance.clone(), subscribe(instance));
    let prober = Arc::new(Prober::new());
    let places = Arc::new(Semaphore::new(RUNNING_MAX));
    tokio::spawn(async move {
        loop {
            let output = match probes.next().await {
                Some(Update::Output(output)) if instance.leads() => output,
                Some(_) => continue,
                None if instance.statuses().has_changed().is_err() => return,
                None => {
                    probes = subscribe(&instance);
                    continue;
                }
            };
            let place = Arc::clone(&places).acquire_owned().await;
            let instance = instance.clone();
            let prober = Arc::clone(&prober);
            tokio::spawn(async move {
                if let Output::Probe(probe) = &*output {
                    prober.report(&instance, probe).await;
                }
                drop(place);
            });
        }
    });
}

/// Where a probe connects and what it requests: the fields of a probe, without its id.
struct Target<'a> {
    protocol: ProbeProtocol,
    host: &'a str,
    port: u16,
    path: &'a str,
    timeout: Duration,
    wants_body: bool,
}

struct Prober {
    tls: TlsConnector,
    http: Http,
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
        }
    }

    async fn report(&self, instance: &Instance<Services>, probe: &Probe) {
        let target = Target {
            protocol: probe.protocol,
            host: &probe.host,
            port: probe.port,
            path: &probe.path,
            timeout: probe.timeout,
            wants_body: probe.wants_body,
        };
        if let Some(outcome) = self.probe(&target).await {
            let id = probe.id.clone();
            let result = tepui_services::Request::Probed(ProbeResult { id, outcome });
            // Ignore errors: if leadership changed, the next leader runs its own probes.
            let _ = instance.ask(result).await;
        }
    }

    /// Runs one probe. Returns `None` if this host has run out of sockets. That must not count as a
    /// failure, or an overloaded leader would kill healthy tasks.
    async fn probe(&self, target: &Target<'_>) -> Option<ProbeOutcome> {
        let probe = async {
            Some(match tepui_http::dial((target.host, target.port)).await {
                Err(error) if is_local(&error) => {
                    tracing::warn!("a health check is skipped: {error}");
                    return None;
                }
                Err(error) => Err(format!("cannot connect: {error}")),
                Ok(_) if target.protocol == ProbeProtocol::Tcp => Ok(ProbeOutcome::Connected),
                Ok(stream) => self.get(stream, target).await.map(ProbeOutcome::Response),
            })
        };
        let late = |_| Some(Err(format!("no answer within {:?}", target.timeout)));
        let result = tokio::time::timeout(target.timeout, probe).await;
        Some(result.unwrap_or_else(late)?.unwrap_or_else(|reason| {
            ProbeOutcome::Failed(format!("{}:{}: {reason}", target.host, target.port))
        }))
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
    use tokio::net::TcpListener;

    async fn probe(protocol: ProbeProtocol, port: u16, timeout: Duration) -> ProbeOutcome {
        let target = Target {
            protocol,
            host: "127.0.0.1",
            port,
            path: "a b",
            timeout,
            wants_body: true,
        };
        Prober::new().probe(&target).await.unwrap()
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
