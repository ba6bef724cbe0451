//! Fetches a challenge as the CA would, before the CA is asked. A failure here does not count
//! against the CA's rate limits, and can name the wrong DNS record.

use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use rustix::io::Errno;
use rustls::pki_types::ServerName;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tepui_http::{Http, Proxies, Request, Response, Stream, Timeouts, TlsConnector, Url};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// The only port on which a CA starts an HTTP-01 challenge.
pub const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESSES_MAX: usize = 32;
const BODY_BYTES_MAX: usize = 1_024;

const POINT_HERE: &str = "Point the record to a load balancer of this cluster, or remove it";

/// Why the CA's challenge would fail. No message quotes a response, because the author of an app
/// chooses the domain and could point it to an internal server.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("it has no A or AAAA record ({0}). Add one with the public address of a load balancer")]
    NoRecord(String),
    #[error("its {} record points to {address}, {problem}", record_type(*.address))]
    Address { address: IpAddr, problem: Problem },
}

/// What is wrong with one address of a domain.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("which no CA can reach. {POINT_HERE}")]
    Reserved,
    #[error(
        "which refuses connections on port 80. Correct the record, or run a load balancer on that \
         port with `tepui balancer add`"
    )]
    Closed,
    #[error(
        "which refuses connections on port 80. Correct the record, or let the load balancer on \
         that host listen on IPv6 too, with `tepui balancer add HOST --ip ::`"
    )]
    ClosedForIpv6,
    #[error(
        "which does not answer on port 80. Correct the record, or open the port in the firewall. \
         If only the masters cannot reach that address, run `tepui acme enable --skip-self-check`"
    )]
    Silent,
    #[error(
        "to which the scheduler's host has no route. Correct the record, or run `tepui acme \
         enable --skip-self-check`"
    )]
    NoRoute,
    #[error(
        "which answers the challenge with HTTP {0}. If it is a load balancer of this cluster, \
         check that no other server has its port 80. Otherwise, correct the record"
    )]
    Status(u16),
    #[error("which redirects the challenge elsewhere. {POINT_HERE}")]
    Redirect,
    #[error("which is not one of this cluster's load balancers. {POINT_HERE}")]
    Foreign,
}

fn record_type(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "A" } else { "AAAA" }
}

/// Link-local addresses include the metadata services of cloud providers.
fn is_reserved(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_link_local || address.is_unspecified() || address.is_multicast()
}

/// The addresses of a name, according to this host's resolver.
pub async fn resolve(name: &str, port: u16) -> Result<Vec<SocketAddr>, Failure> {
    let found = match timeout(RESOLVE_TIMEOUT, lookup_host((name, port))).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return Err(Failure::NoRecord(error.to_string())),
        Err(_) => return Err(Failure::NoRecord("the DNS server does not answer".into())),
    };
    // A fixed order keeps the message the same from one check to the next.
    let sorted: BTreeSet<SocketAddr> = found.collect();
    if sorted.is_empty() {
        return Err(Failure::NoRecord("the DNS response is empty".into()));
    }
    Ok(sorted.into_iter().take(ADDRESSES_MAX).collect())
}

/// Checks that every address answers a challenge for `domain` with the account's thumbprint.
pub async fn check(
    domain: &str,
    addresses: &[SocketAddr],
    thumbprint: &str,
) -> Result<(), Failure> {
    let challenge = Challenge::new(domain, thumbprint);
    let results = join_all(addresses.iter().map(|address| challenge.check(*address))).await;
    let has_passed = results.iter().any(Result::is_ok);
    for (address, result) in addresses.iter().zip(results) {
        let address = address.ip();
        match result {
            Ok(()) => {}
            // A host without IPv6 cannot judge an AAAA record. The CA then decides.
            Err(Problem::NoRoute) if address.is_ipv6() && has_passed => {}
            Err(Problem::Closed) if address.is_ipv6() => {
                let problem = Problem::ClosedForIpv6;
                return Err(Failure::Address { address, problem });
            }
            Err(problem) => return Err(Failure::Address { address, problem }),
        }
    }
    Ok(())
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
        if is_reserved(address.ip()) {
            return Err(Problem::Reserved);
        }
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
