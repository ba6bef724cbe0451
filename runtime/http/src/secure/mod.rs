//! TLS inside a secure cluster.
//!
//! A process is insecure until [`install`] gives it a [`Setup`]. From then on its requests inside
//! the cluster use TLS, and its servers accept both TLS and plain connections on the same port.
//!
//! A client verifies the server during the handshake, and compares the server's [`Name`] with what
//! it [`Expect`]s before it sends anything. The addresses in certificates are only for other
//! programs. A server completes the handshake with any client, and reports the result in an
//! [`Arrival`], so that it can reject the client with a readable message instead of a TLS alert.
//!
//! A client resumes its HTTP sessions, which saves the signatures. A resumed handshake still has a
//! new key exchange, and both sides verify the peer's certificate again. Native connections are not
//! resumed: they reconnect after a failover, to a master that has not seen them.

mod context;
mod name;
mod pem;
mod sessions;
mod socket;
pub mod token;
mod trust;
mod turns;
mod wire;

pub use context::{Context, Protocol, Setup, SetupError};
pub use name::{Arrival, Expect, Findings, Name, Peer, Unverified};
pub use pem::{InvalidPem, from_pem};
pub use trust::{InvalidPin, Pin, Trust, key_digest, time};
pub use wire::Wire;

use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;

/// The first byte that a TLS client sends.
pub const FIRST_BYTE: u8 = 0x16;

/// The start of the name of a trial cluster's CA.
pub const TRIAL_AUTHORITY: &str = "Tepui trial authority";

static CONTEXT: RwLock<Option<Arc<Context>>> = RwLock::new(None);
static CREDENTIALS: RwLock<Option<Arc<dyn Credentials>>> = RwLock::new(None);
/// The addresses that the user gave with an `https://` prefix. Connections to them must use TLS.
static TLS_ONLY: RwLock<BTreeSet<String>> = RwLock::new(BTreeSet::new());

/// Why [`Credentials`] could not produce a header. Each implementation has its own causes.
pub type CredentialsError = Box<dyn std::error::Error + Send + Sync>;

/// The future that [`Credentials::authorization`] returns. It yields the value of the
/// `Authorization` header, if there is one. If it yields an error, the request fails.
pub type Authorization<'a> =
    std::pin::Pin<Box<dyn Future<Output = Result<Option<String>, CredentialsError>> + Send + 'a>>;

/// Supplies the tokens that a process sends with its requests.
pub trait Credentials: Send + Sync {
    /// The value of the `Authorization` header for an authenticated server.
    fn authorization<'a>(&'a self, server: &'a Name) -> Authorization<'a>;
}

/// Sets the trusted CAs and the certificate of this process. Existing connections keep the previous
/// setup.
///
/// # Errors
/// If a certificate or the key is invalid. The previous setup then stays in effect.
pub fn install(setup: Setup) -> Result<(), SetupError> {
    *CONTEXT.write() = Some(Arc::new(Context::new(setup)?));
    Ok(())
}

/// Sets the source of the `Authorization` header for the requests that this process sends.
pub fn set_credentials(credentials: Arc<dyn Credentials>) {
    *CREDENTIALS.write() = Some(credentials);
}

/// Forbids plain connections to `address`, even if this process has no TLS setup.
pub fn require_tls(address: &str) {
    TLS_ONLY.write().insert(address.to_owned());
}

/// The context from the latest call of [`install`].
#[must_use]
pub fn context() -> Option<Arc<Context>> {
    CONTEXT.read().clone()
}

/// Whether [`install`] was called.
#[must_use]
pub fn is_on() -> bool {
    CONTEXT.read().is_some()
}

/// Whether this process belongs to a trial cluster, which `tepui init --restore --trial` creates.
/// The mark is in the name of the CA, so no node can join such a cluster without it.
#[must_use]
pub fn is_trial() -> bool {
    context().is_some_and(|context| context.is_trial())
}

/// The scheme of the URLs that this process hands out: `http` or `https`.
#[must_use]
pub fn scheme() -> &'static str {
    if is_on() { "https" } else { "http" }
}

/// The pin (fingerprint) that identifies the cluster's CA. `None` if this process runs without
/// security.
#[must_use]
pub fn pin() -> Option<Pin> {
    context()?.pin()
}

/// Connects to an HTTP server of the cluster, with TLS if this process is secure.
///
/// # Errors
/// The same as [`connect_by`].
pub async fn connect(address: &str, expect: &Expect) -> io::Result<Wire> {
    connect_by(|| crate::dial(address), address, expect, Protocol::Http).await
}

/// Like [`connect`], but the handshake's last message waits, to share a packet with the request.
/// The caller must write or flush at once, because the server's handshake has a timeout.
pub(crate) async fn connect_unflushed(address: &str, expect: &Expect) -> io::Result<Wire> {
    let Some(context) = context() else {
        return connect(address, expect).await;
    };
    let requires_tls = TLS_ONLY.read().contains(address);
    let dial = || crate::dial(address);
    Box::pin(context.open_unflushed(dial, expect, Protocol::Http, requires_tls)).await
}

/// Like [`connect`]. `dial` opens the TCP connection. It is called a second time, for a plain
/// connection, if the server has no TLS and the setup allows that.
///
/// # Errors
/// If the server is unreachable. The kind `PermissionDenied` means that a retry will fail too; its
/// message explains the fix.
pub async fn connect_by<F: Future<Output = io::Result<TcpStream>>>(
    dial: impl Fn() -> F,
    address: &str,
    expect: &Expect,
    protocol: Protocol,
) -> io::Result<Wire> {
    let requires_tls = TLS_ONLY.read().contains(address);
    match context() {
        Some(context) => context.open(dial, expect, protocol, requires_tls).await,
        None if requires_tls => Err(denied(
            "https:// needs a token or a host's identity to verify the cluster's CA. Set \
             TEPUI_TOKEN, or --security_dir on a host that has joined. For an insecure cluster, \
             omit https://",
        )),
        None => Ok(dial().await?.into()),
    }
}

/// The `Authorization` for the server of `wire`. A plain connection never has one.
///
/// # Errors
/// If the [`Credentials`] fail.
pub async fn authorization(wire: &Wire) -> io::Result<Option<String>> {
    authorization_for(wire.server()).await
}

/// Like [`authorization`], for the result of [`Wire::server`].
pub(crate) async fn authorization_for(server: Option<&Name>) -> io::Result<Option<String>> {
    let credentials = CREDENTIALS.read().clone();
    match (server, credentials) {
        (Some(server), Some(credentials)) => {
            let header = credentials.authorization(server).await;
            header.map_err(|error| denied(error.to_string()))
        }
        _ => Ok(None),
    }
}

/// Waits for the first byte of an accepted connection, and performs the TLS handshake if the client
/// starts one. A process without a certificate returns at once; its HTTP server then rejects any
/// handshake.
///
/// # Errors
/// If the handshake fails or times out.
pub async fn accept(wire: Wire) -> io::Result<Wire> {
    match context() {
        Some(context) => context.accept(wire).await,
        None => Ok(wire),
    }
}

fn denied(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why.into())
}
