//! Mutual TLS between the members of one gang.
//!
//! All members use the gang's key as their Ed25519 private key, and trust only certificates that it
//! has signed. So they need no CA, and no other task or host can connect to them or pose as them.

use rustls::client::Resumption;
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, version::TLS13};
use std::error::Error;
use std::io;
use std::sync::Arc;
use tepui_http::provider;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

/// What precedes the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

pub struct Tls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    /// `name` is this member's name, by which the others connect to it.
    pub fn new(key: &[u8; 32], name: &str) -> Result<Tls, Box<dyn Error + Send + Sync>> {
        let key = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, key].concat());
        let pair = rcgen::KeyPair::from_pkcs8_der_and_sign_algo(&key, &rcgen::PKCS_ED25519)?;
        // The default validity is thousands of years, so the hosts' clocks do not matter.
        let signed = rcgen::CertificateParams::new([name.to_owned()])?.self_signed(&pair)?;
        let certificate = signed.der().clone();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone())?;
        let roots = Arc::new(roots);

        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(vec![certificate.clone()], key.clone_key().into())?;
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key.into())?;
        client.resumption = Resumption::disabled();
        Ok(Tls {
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
        })
    }

    pub async fn accept<S>(&self, stream: S) -> io::Result<server::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.acceptor.accept(stream).await
    }

    /// Fails unless the other end is the member `name` of the same gang.
    pub async fn connect<S>(&self, name: String, stream: S) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        self.connector.connect(name, stream).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a server with the key 1 and the name `member-1` accepts the client.
    async fn is_accepted(client: &Tls, name: &str) -> bool {
        let server = Tls::new(&[1; 32], "member-1").unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let (_, accepted) = tokio::join!(client.connect(name.into(), near), server.accept(far));
        accepted.is_ok()
    }

    #[tokio::test]
    async fn only_members_of_the_same_gang_connect() {
        let member = Tls::new(&[1; 32], "member-0").unwrap();
        assert!(is_accepted(&member, "member-1").await);
        assert!(!is_accepted(&member, "member-2").await);
        let other_gang = Tls::new(&[2; 32], "member-0").unwrap();
        assert!(!is_accepted(&other_gang, "member-1").await);
    }

    #[tokio::test]
    async fn a_client_without_the_key_is_refused() {
        let client = Tls {
            connector: tepui_http::unverified(None).unwrap(),
            ..Tls::new(&[2; 32], "member-0").unwrap()
        };
        assert!(!is_accepted(&client, "member-1").await);
    }
}
