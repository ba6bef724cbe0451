//! Performs the TLS handshakes of clients and servers.

use super::sessions::{ClientTickets, ServerTickets, TicketsFor};
use super::socket::{Sending, Socket};
use super::turns::Turns;
use super::wire::Stream;
use super::{Expect, FIRST_BYTE, Name, Peer, Pin, Trust, Wire, denied, key_digest};
use rustls::client::{Resumption, TicketRequest};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, NamedGroup, OtherError, ProtocolVersion,
    ServerConfig,
};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use webpki::EndEntityCert;

/// Limits the concurrent handshakes of this process' servers: in total, and per client address.
static TURNS: Turns = Turns::new(2_048, 32);

/// The server's timeout for each of two phases: waiting for a free handshake slot, and the
/// handshake itself.
const SERVER_TIMEOUT: Duration = Duration::from_secs(5);

/// The handshake timeout of a client. It is long enough for both phases of the server's timeout.
const CLIENT_TIMEOUT: Duration = SERVER_TIMEOUT.saturating_mul(2);

/// The trusted CAs and the certificate of a process. Certificates and keys are in DER.
#[derive(Clone, Default)]
pub struct Setup {
    /// The trusted CAs, oldest first.
    pub authorities: Vec<Vec<u8>>,
    /// The pin of one more trusted CA. The peer must send that CA's certificate.
    pub pin: Option<Pin>,
    /// This process' certificate chain and private key, which it needs to accept TLS connections.
    pub own: Option<(Vec<Vec<u8>>, Vec<u8>)>,
    /// Whether native connections may be unencrypted, and clients may fall back to plain
    /// connections. This is set while a running cluster is being secured.
    pub allows_plain: bool,
}

/// The application protocol of a connection: HTTP, or Tepui's native protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.
    Http,
    /// Tepui's own protocol, which sends messages in frames.
    Native,
}

impl Protocol {
    /// The protocol's name in the handshake (ALPN).
    pub(super) fn name(self) -> &'static [u8] {
        match self {
            Protocol::Http => b"http/1.1",
            Protocol::Native => b"tepui/1",
        }
    }
}

/// Why the certificates of a [`Setup`] cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetupError {
    /// The host's certificate or key is invalid, or they do not match.
    #[error("cannot use this host's certificate: {0}")]
    HostCertificate(String),
    /// A CA certificate is invalid.
    #[error("a CA certificate is invalid: {0}")]
    CaCertificate(String),
}

/// A [`Setup`] that is ready for handshakes.
pub struct Context {
    trust: Arc<Trust>,
    client: ClientConfig,
    /// A new setup starts without tickets, so no session outlasts a renewal or a change of CAs.
    tickets: Arc<ClientTickets>,
    server: Option<Arc<ServerConfig>>,
    pin: Option<Pin>,
    allows_plain: bool,
}

impl Context {
    /// Builds the TLS configuration for outgoing and incoming connections from the certificates in
    /// `setup`.
    ///
    /// # Errors
    /// If a certificate or the key is invalid, or they do not belong together.
    pub fn new(setup: Setup) -> Result<Context, SetupError> {
        let failed = |error: rustls::Error| SetupError::HostCertificate(error.to_string());
        let trust = Arc::new(Trust::new(&setup.authorities, setup.pin)?);
        let issuer = setup.own.as_ref().and_then(|(chain, _)| chain.get(1));
        let newest = issuer.or(setup.authorities.last());
        let pin = newest.and_then(|der| Pin::of(der)).or(setup.pin);
        let own = setup.own.map(|(chain, key)| certified(chain, key));
        let own = own.transpose().map_err(failed)?;

        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(failed)?
            .dangerous()
            .with_custom_certificate_verifier(trust.clone());
        let mut client = match own.clone() {
            Some(own) => client.with_client_cert_resolver(own),
            None => client.with_no_client_auth(),
        };
        client.resumption = Resumption::disabled();
        let server = own.map(|own| server_config(trust.clone(), own));
        Ok(Context {
            client,
            tickets: Arc::new(ClientTickets::new()),
            server: server.transpose().map_err(failed)?,
            trust,
            pin,
            allows_plain: setup.allows_plain,
        })
    }

    /// The pin of the CA that signed this process' certificate, or else of the newest trusted CA.
    #[must_use]
    pub fn pin(&self) -> Option<Pin> {
        self.pin
    }

    pub(super) fn is_trial(&self) -> bool {
        self.trust.has_name_with(super::TRIAL_AUTHORITY)
    }

    pub(super) fn trusts(&self, authority: Pin) -> bool {
        self.trust.has(authority)
    }

    /// See [`Setup::allows_plain`].
    #[must_use]
    pub fn allows_plain(&self) -> bool {
        self.allows_plain
    }

    /// The TLS configuration for servers. `None` if this process has no certificate.
    #[must_use]
    pub fn server(&self) -> Option<Arc<ServerConfig>> {
        self.server.clone()
    }

    /// Connects to an HTTP server with this setup instead of the process', and always with TLS.
    ///
    /// # Errors
    /// As for [`super::connect_by`].
    pub async fn connect(&self, address: &str, expect: &Expect) -> io::Result<Wire> {
        self.open(|| crate::dial(address), expect, Protocol::Http, true)
            .await
    }

    /// Like [`super::connect_by`], but uses the TLS settings of this context.
    ///
    /// # Errors
    /// The same as [`super::connect_by`].
    pub async fn open<F: Future<Output = io::Result<TcpStream>>>(
        &self,
        dial: impl Fn() -> F,
        expect: &Expect,
        protocol: Protocol,
        requires_tls: bool,
    ) -> io::Result<Wire> {
        let opening = self.open_unflushed(dial, expect, protocol, requires_tls);
        // Box the large handshake future, so that the futures of all callers stay small.
        let mut wire = Box::pin(opening).await?;
        wire.flush().await?;
        Ok(wire)
    }

    /// Like [`Context::open`], but the handshake's last message waits for the first write or flush.
    pub(super) async fn open_unflushed<F: Future<Output = io::Result<TcpStream>>>(
        &self,
        dial: impl Fn() -> F,
        expect: &Expect,
        protocol: Protocol,
        requires_tls: bool,
    ) -> io::Result<Wire> {
        let Wire {
            stream: Stream::Plain(tcp),
            arrival,
            ..
        } = dial().await?.into()
        else {
            unreachable!("a new connection is plain");
        };
        // Disable Nagle's algorithm, so that the request is sent right after the handshake's last
        // message, without waiting for an acknowledgement.
        tcp.set_nodelay(true)?;
        let client = self.connector(arrival.from, protocol);
        let handshake = client.connect(arrival.from.ip().into(), Socket::for_handshake(tcp));
        let error = match timeout(CLIENT_TIMEOUT, handshake)
            .await
            .map_err(|_| handshake_timeout())?
        {
            Ok(mut tls) => {
                tls.get_mut().0.sending = Sending::AtOnce;
                let name = self.expected(tls.get_ref().1, expect)?;
                return Ok(Wire::encrypted(tls.into(), &arrival, None, Some(name)));
            }
            Err(error) => error,
        };
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::Other(OtherError(why))) => Err(denied(why.to_string())),
            // The server does not speak TLS: a node of an insecure cluster responds to a handshake
            // with "400 Bad Request". Fall back to a plain connection.
            Some(rustls::Error::InvalidMessage(_)) if self.allows_plain && !requires_tls => {
                Ok(dial().await?.into())
            }
            Some(rustls::Error::InvalidMessage(_)) => Err(denied(
                "it does not speak TLS, so it is not a node of this secure cluster. Check the \
                 address. An insecure cluster is used without a token and without --security_dir",
            )),
            _ => Err(error),
        }
    }

    fn connector(&self, server: SocketAddr, protocol: Protocol) -> TlsConnector {
        let mut config = self.client.clone();
        config.alpn_protocols = vec![protocol.name().to_vec()];
        if protocol == Protocol::Http {
            let tickets = Arc::clone(&self.tickets);
            config.resumption = Resumption::store(Arc::new(TicketsFor { server, tickets }));
            config.send_ticket_request = Some(TicketRequest {
                new_session_count: 1,
                resumption_count: 1,
            });
        }
        Arc::new(config).into()
    }

    /// Returns the server's name. Fails unless its certificate is valid, and `expect` admits it.
    fn expected(&self, connection: &ClientConnection, expect: &Expect) -> io::Result<Name> {
        // A resumed handshake verifies no certificate, and the server's may have expired since.
        let chain = connection.peer_certificates().unwrap_or_default();
        let verified = self.trust.verify(chain, UnixTime::now().as_secs());
        match verified.map_err(|why| denied(why.0))? {
            name if expect.admits(&name) => Ok(name),
            name => Err(denied(format!(
                "it is not {expect}: its certificate is that of {}. Nothing was sent to it. Check \
                 the address and the port",
                name.uri()
            ))),
        }
    }

    /// Like [`super::accept`], but with this setup.
    ///
    /// # Errors
    /// The same as [`super::accept`].
    pub async fn accept(&self, wire: Wire) -> io::Result<Wire> {
        let (Some(server), None) = (self.server(), wire.protocol()) else {
            return Ok(wire);
        };
        let mut first = [0];
        wire.tcp().peek(&mut first).await?;
        let (tcp, arrival) = match wire {
            Wire {
                stream: Stream::Plain(tcp),
                arrival,
                ..
            } if first == [FIRST_BYTE] => (tcp, arrival),
            plain => return Ok(plain),
        };
        let turn = timeout(SERVER_TIMEOUT, TURNS.take(arrival.from.ip())).await;
        let _turn = turn.ok().flatten().ok_or_else(handshake_timeout)?;
        // Box the large handshake future, so that the tasks of plain connections stay small.
        let handshake = Box::pin(accept_tls(server, tcp));
        let tls = timeout(SERVER_TIMEOUT, handshake)
            .await
            .map_err(|_| handshake_timeout())??;
        let peer = tls.get_ref().1.peer_certificates().and_then(|chain| {
            let own = EndEntityCert::try_from(chain.first()?).ok()?;
            let (name, signers) = match self.trust.path(chain, UnixTime::now().as_secs()) {
                Ok((name, signers)) => (Ok(name), signers),
                Err(why) => (Err(why), Vec::new()),
            };
            let key = key_digest(&own.subject_public_key_info());
            Some(Peer { key, name, signers })
        });
        Ok(Wire::encrypted(tls, &arrival, peer, None))
    }
}

async fn accept_tls(config: Arc<ServerConfig>, tcp: TcpStream) -> io::Result<TlsStream<Socket>> {
    let socket = Socket::for_handshake(tcp);
    let mut tls = TlsAcceptor::from(config).accept(socket).await?;
    tls.get_mut().0.sending = Sending::AtOnce;
    // In TLS 1.2, the client waits for the server's last message. In TLS 1.3, at most a ticket
    // remains, which is sent with the first response.
    if tls.get_ref().1.protocol_version() != Some(ProtocolVersion::TLSv1_3) {
        tls.flush().await?;
    }
    Ok(tls.into())
}

/// The cryptography inside the cluster. P-384 is disabled: a rustls server insists on it if both
/// sides support it, which makes handshakes several times slower, and it is stronger than the
/// hosts' keys anyway.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(crate::tls::provider());
    let groups = &mut provider.kx_groups;
    groups.retain(|group| group.name() != NamedGroup::secp384r1);
    // Prefer AES-128 with SHA-256. Processors have instructions for SHA-256, but seldom for
    // SHA-384, and AES-128 is as strong as the hosts' keys.
    let suites = &mut provider.cipher_suites;
    suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

fn certified(chain: Vec<Vec<u8>>, key: Vec<u8>) -> Result<Arc<SingleCertAndKey>, rustls::Error> {
    let key = PrivateKeyDer::try_from(key).map_err(|why| rustls::Error::General(why.into()))?;
    let chain = chain.into_iter().map(CertificateDer::from).collect();
    Ok(Arc::new(
        CertifiedKey::from_der(chain, key, &provider())?.into(),
    ))
}

fn server_config(
    trust: Arc<Trust>,
    own: Arc<SingleCertAndKey>,
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(trust)
        .with_cert_resolver(own);
    let protocols = [Protocol::Native.name(), Protocol::Http.name(), b"http/1.0"];
    config.alpn_protocols = protocols.map(<[u8]>::to_vec).into();
    config.session_storage = Arc::new(ServerTickets::new());
    // Only a client that asks for a ticket gets one (RFC 9149). Most others would never use it.
    config.send_tls13_tickets = 0;
    config.max_tls13_tickets = 1;
    Ok(Arc::new(config))
}

fn handshake_timeout() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "no TLS handshake in time")
}
