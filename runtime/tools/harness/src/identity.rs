//! How a client reaches a secure cluster: with TLS or without, and with which credential.

use crate::WAIT_TIMEOUT;
use crate::http::{Connection, Headers, IN_JSON, Response};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

/// What a client trusts and what it sends. The default is plain HTTP without a credential.
///
/// Servers are verified as curl does it: by the CA, and by the address in the certificate.
#[derive(Clone, Default)]
pub struct Identity {
    tls: Option<Arc<ClientConfig>>,
    pub(crate) authorization: Option<String>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

impl Identity {
    /// Creates a client that uses TLS and trusts the CAs in `authorities`. `own` is an optional
    /// client certificate chain and its key. All are in PEM format.
    pub fn tls(authorities: &str, own: Option<(&str, &str)>) -> io::Result<Identity> {
        let certificates = |pem: &str| {
            let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
            all.map_err(io::Error::other)
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(authorities)?);
        // This provider is deprecated because it lacks post-quantum algorithms. That does not
        // matter here, since the servers do not support them either.
        #[allow(deprecated)]
        let mut provider = rustls::crypto::ring::default_provider();
        // Use the key exchange that curl and browsers choose.
        provider.kx_groups = vec![rustls::crypto::ring::kx_group::X25519];
        let builder = ClientConfig::builder_with_provider(Arc::new(provider));
        let builder = builder
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(roots);
        let config = match own {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let key =
                    PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(io::Error::other)?;
                let config = builder.with_client_auth_cert(certificates(chain)?, key);
                config.map_err(io::Error::other)?
            }
        };
        Ok(Identity {
            tls: Some(Arc::new(config)),
            authorization: None,
        })
    }

    /// Returns a copy of this client that sends `value` as the `Authorization` header, unless a
    /// request sets its own.
    #[must_use]
    pub fn authorized(&self, value: &str) -> Identity {
        Identity {
            tls: self.tls.clone(),
            authorization: Some(value.to_owned()),
        }
    }

    /// The same client, with this token.
    #[must_use]
    pub fn bearer(&self, token: &str) -> Identity {
        self.authorized(&format!("Bearer {token}"))
    }

    /// Sends a request on a new connection, and follows no redirect. If the connection fails, the
    /// status is 0 and the body has the error.
    pub fn send(
        &self,
        address: &str,
        method: &str,
        path: &str,
        headers: Headers<'_>,
        body: &[u8],
    ) -> Response {
        let opened = Connection::open_as(self, address, WAIT_TIMEOUT);
        let response = opened.and_then(|mut it| it.ask(method, path, headers, body));
        response.unwrap_or_else(|error| Response {
            body: error.to_string().into_bytes(),
            ..Response::default()
        })
    }

    /// As [`Identity::send`], with a body in JSON.
    pub fn call(&self, address: &str, method: &str, path: &str, body: &Value) -> Response {
        self.send(address, method, path, IN_JSON, body.to_string().as_bytes())
    }

    /// As [`Identity::send`], for a GET request.
    pub fn get(&self, address: &str, path: &str) -> Response {
        self.send(address, "GET", path, &[], b"")
    }

    /// As [`Identity::call`], for a POST request.
    pub fn post(&self, address: &str, path: &str, body: &Value) -> Response {
        self.call(address, "POST", path, body)
    }

    /// Wraps a TCP connection to `address` in a `Socket`. If this client uses TLS, performs the TLS
    /// handshake first.
    pub(crate) fn wrap(&self, address: &str, mut stream: TcpStream) -> io::Result<Socket> {
        let Some(config) = &self.tls else {
            return Ok(Socket::Plain(stream));
        };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let mut tls = ClientConnection::new(Arc::clone(config), name.map_err(io::Error::other)?)
            .map_err(io::Error::other)?;
        while tls.is_handshaking() {
            tls.complete_io(&mut stream)?;
        }
        Ok(Socket::Tls(Box::new(StreamOwned::new(tls, stream))))
    }
}

/// A connection with or without TLS.
#[derive(Debug)]
pub enum Socket {
    /// A connection without TLS.
    Plain(TcpStream),
    /// A TLS connection whose handshake is complete.
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Socket {
    /// The connection below TLS.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Socket::Plain(stream) => stream,
            Socket::Tls(tls) => &tls.sock,
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.read(buffer),
            Socket::Tls(tls) => tls.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.write(bytes),
            Socket::Tls(tls) => tls.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Socket::Plain(stream) => stream.flush(),
            Socket::Tls(tls) => tls.flush(),
        }
    }
}

/// The token that `tepui init` has saved while `XDG_CONFIG_HOME` was `directory`.
pub fn saved_token(directory: &Path) -> io::Result<String> {
    let text = std::fs::read_to_string(directory.join("tepui/credentials.toml"))?;
    let token = text.split('"').find(|word| word.starts_with("tepui_user_"));
    Ok(token.ok_or(io::ErrorKind::NotFound)?.to_owned())
}
