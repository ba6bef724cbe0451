//! Resolves a domain, and fetches a challenge from its addresses as the CA would.

use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use rustix::io::Errno;
use rustls::pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tepui_acme::{AddressProblem as Problem, HTTP_PORT};
use tepui_http::{Http, Proxies, Request, Response, Stream, Timeouts, TlsConnector, Url};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

const HTTPS_PORT: u16 = 443;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const BODY_BYTES_MAX: usize = 1_024;

/// The addresses of a name, according to this host's resolver.
pub(super) async fn resolve(name: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    match timeout(RESOLVE_TIMEOUT, lookup_host((name, port))).await {
        Ok(Ok(found)) => Ok(found.collect()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("the DNS server does not answer".into()),
    }
}

/// Whether each address answers a challenge for `domain` with the account's thumbprint.
pub async fn fetch(
    domain: &str,
    addresses: &[SocketAddr],
    thumbprint: &str,
) -> Vec<Result<(), Problem>> {
    let challenge = Challenge::new(domain, thumbprint);
    join_all(addresses.iter().map(|address| challenge.check(*address))).await
}

struct Challenge {
    url: Url,
    expected: String,
    tls: TlsConnector,
}

impl Challenge {
    fn new(domain: &str, thumbprint: &str) -> Challenge {
        let token = URL_SAFE_NO_PAD.encode(super::random::<32>());
        Challenge {
            url: Url {
                secure: false,
                host: domain.to_owned(),
                port: HTTP_PORT,
                target: format!("/.well-known/acme-challenge/{token}"),
            },
            expected: format!("{token}.{thumbprint}"),
            // A CA accepts any certificate after a redirect, because the domain may have none yet.
            tls: tepui_http::unverified(None).expect("no file is read"),
        }
    }

    async fn check(&self, address: SocketAddr) -> Result<(), Problem> {
        let result = timeout(FETCH_TIMEOUT, self.follow(address)).await;
        result.unwrap_or(Err(Problem::Silent))
    }

    async fn follow(&self, address: SocketAddr) -> Result<(), Problem> {
        let mut response = self.fetch(address, &self.url).await?;
        if let Some(next) = response.redirect().map_err(|_| Problem::Redirect)? {
            // A proxy in front may enforce HTTPS. Any other redirect would let the domain's owner
            // send requests to arbitrary servers from a master's host.
            let with_https = Url {
                secure: true,
                port: HTTPS_PORT,
                ..self.url.clone()
            };
            if next != with_https {
                return Err(Problem::Redirect);
            }
            let address = SocketAddr::new(address.ip(), HTTPS_PORT);
            let fetched = self.fetch(address, &next).await;
            response = fetched.map_err(|_| Problem::Redirect)?;
        }
        if response.status != StatusCode::OK {
            return Err(Problem::Status(response.status.as_u16()));
        }
        // RFC 8555, section 8.3, lets the CA ignore whitespace at the end.
        match response.read(BODY_BYTES_MAX).await {
            Ok(body) if body.trim_ascii_end() == self.expected.as_bytes() => Ok(()),
            _ => Err(Problem::Foreign),
        }
    }

    async fn fetch(&self, address: SocketAddr, url: &Url) -> Result<Response, Problem> {
        let connected = TcpStream::connect(address).await;
        let stream = connected.map_err(|error| connect_problem(&error))?;
        let stream: Box<dyn Stream> = if url.secure {
            let name = ServerName::try_from(url.host.clone()).map_err(|_| Problem::Foreign)?;
            let handshake = self.tls.connect(name, stream).await;
            Box::new(handshake.map_err(|_| Problem::Foreign)?)
        } else {
            Box::new(stream)
        };
        // A proxy would resolve the domain itself, and hide which address fails.
        let http = Http::new(self.tls.clone(), Timeouts::default(), Proxies::default());
        let response = http
            .exchange(stream, url, Request::get(HeaderMap::new()))
            .await;
        response.map_err(|_| Problem::Foreign)
    }
}

fn connect_problem(error: &io::Error) -> Problem {
    match Errno::from_io_error(error) {
        Some(Errno::CONNREFUSED) => Problem::Closed,
        Some(Errno::NETUNREACH | Errno::ADDRNOTAVAIL | Errno::AFNOSUPPORT) => Problem::NoRoute,
        _ => Problem::Silent,
    }
}
