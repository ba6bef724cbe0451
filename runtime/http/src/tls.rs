//! Sets up TLS for clients, including the certificates that they trust.

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::TlsConnector;

/// Why TLS cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {action}: {reason}")]
pub struct TlsError {
    /// The action that failed, in words that can follow "cannot" in the error message.
    pub action: String,
    /// Why it failed.
    pub reason: String,
}

impl TlsError {
    fn cannot<E: Display>(action: impl Into<String>) -> impl FnOnce(E) -> TlsError {
        let action = action.into();
        move |error| TlsError {
            action,
            reason: error.to_string(),
        }
    }
}

/// Trusts the host's certificates (or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`), and those in
/// `more`. `more` is a PEM file, or a directory in the layout that Docker uses for a registry:
/// trusted certificates in `*.crt`, and the client's own in `NAME.cert` and `NAME.key`.
///
/// # Errors
/// If `more` cannot be read, or contains invalid certificates.
pub fn connector(more: Option<&Path>) -> Result<TlsConnector, TlsError> {
    let mut trusted = rustls_native_certs::load_native_certs().certs;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let file = more.filter(|path| !path.is_dir()).map(Path::to_owned);
    for path in files_in(more, "crt")?.into_iter().chain(file) {
        for certificate in read(&path)? {
            let action = format!("use a certificate in {}", path.display());
            let added = roots.add(certificate.clone());
            added.map_err(TlsError::cannot(action))?;
            trusted.push(certificate);
        }
    }
    if roots.is_empty() {
        tracing::warn!(
            "this host has no CA certificates: no server can be reached over https until the \
             package ca-certificates is installed"
        );
        let config = builder()?.with_root_certificates(roots);
        return Ok(Arc::new(config.with_no_client_auth()).into());
    }
    let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider())
        .build()
        .map_err(TlsError::cannot("prepare TLS"))?;
    with_verifier(Verifier(Some(Trust { standard, trusted })), more)
}

/// A connector that trusts these certificates, in DER, instead of the host's.
///
/// # Errors
/// If there is no certificate, or an invalid one.
pub fn trusting_only(certificates: Vec<Vec<u8>>) -> Result<TlsConnector, TlsError> {
    let trusted: Vec<CertificateDer<'static>> = certificates.into_iter().map(Into::into).collect();
    let mut roots = RootCertStore::empty();
    for certificate in &trusted {
        let added = roots.add(certificate.clone());
        added.map_err(TlsError::cannot("use a trusted certificate"))?;
    }
    let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider())
        .build()
        .map_err(TlsError::cannot("prepare TLS"))?;
    with_verifier(Verifier(Some(Trust { standard, trusted })), None)
}

/// A connector that accepts every server certificate. `more` has the same format as in
/// [`connector`], but only the client certificate in it is used.
///
/// # Errors
/// If the client certificate cannot be read.
pub fn unverified(more: Option<&Path>) -> Result<TlsConnector, TlsError> {
    with_verifier(Verifier(None), more)
}

/// The cryptography of all TLS connections.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    // The `ring` provider is deprecated because it lacks post-quantum algorithms. It is used
    // anyway, because the alternative is a C library that needs cmake.
    #[allow(deprecated)]
    Arc::new(ring::default_provider())
}

fn builder() -> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, TlsError> {
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::cannot("prepare TLS"))
}

fn with_verifier(verifier: Verifier, more: Option<&Path>) -> Result<TlsConnector, TlsError> {
    let builder = builder()?.dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(verifier));
    let Some(own) = files_in(more, "cert")?.into_iter().next() else {
        return Ok(Arc::new(builder.with_no_client_auth()).into());
    };
    let path = own.with_extension("key");
    let action = format!("use the key {}", path.display());
    let key = PrivateKeyDer::from_pem_file(&path).map_err(TlsError::cannot(&action))?;
    let config = builder.with_client_auth_cert(read(&own)?, key);
    Ok(Arc::new(config.map_err(TlsError::cannot(action))?).into())
}

/// The files in `directory` with this extension, sorted. Empty if the path is `None` or not a
/// directory.
fn files_in(directory: Option<&Path>, extension: &str) -> Result<Vec<PathBuf>, TlsError> {
    let Some(directory) = directory.filter(|path| path.is_dir()) else {
        return Ok(Vec::new());
    };
    let entries = directory
        .read_dir()
        .map_err(TlsError::cannot(format!("list {}", directory.display())))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|own| own == extension));
    paths.sort();
    Ok(paths)
}

/// Describes what is wrong with a server's certificate, if that is why a handshake failed. `advice`
/// is appended if the certificate is untrusted.
pub(crate) fn certificate_problem(error: &io::Error, advice: &str) -> Option<String> {
    let rustls::Error::InvalidCertificate(problem) = error.get_ref()?.downcast_ref()? else {
        return None;
    };
    Some(match is_untrusted(problem) {
        true => format!("{error}: {advice}"),
        false => error.to_string(),
    })
}

/// Whether the error means that the certificate is untrusted. `Other` is included because rustls
/// reports it for a server certificate that is marked as a CA. An expired certificate causes
/// neither of these errors.
fn is_untrusted(problem: &CertificateError) -> bool {
    matches!(
        problem,
        CertificateError::UnknownIssuer | CertificateError::Other(_)
    )
}

fn read(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    certificates.map_err(TlsError::cannot(format!(
        "read the certificates in {}",
        path.display()
    )))
}

/// Verifies server certificates against the given trust settings. Without settings (`None`), it
/// accepts every certificate.
#[derive(Debug)]
struct Verifier(Option<Trust>);

/// The standard verification, plus servers whose own certificate is one of the `trusted`
/// certificates.
///
/// Self-signed certificates are usually marked as CAs, and webpki rejects those as server
/// certificates.
#[derive(Debug)]
struct Trust {
    standard: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        status: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(Trust { standard, trusted }) = &self.0 else {
            return Ok(ServerCertVerified::assertion());
        };
        match standard.verify_server_cert(certificate, intermediates, name, status, now) {
            Err(rustls::Error::InvalidCertificate(problem))
                if is_untrusted(&problem) && trusted.contains(certificate) =>
            {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match &self.0 {
            Some(Trust { standard, .. }) => {
                standard.verify_tls12_signature(message, certificate, signature)
            }
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match &self.0 {
            Some(Trust { standard, .. }) => {
                standard.verify_tls13_signature(message, certificate, signature)
            }
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
