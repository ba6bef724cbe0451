//! Parses certificates from PEM text.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// A PEM file has no certificate, or an invalid one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no valid certificate was found: one begins with 'BEGIN CERTIFICATE'")]
pub struct InvalidPem;

/// The certificates in a PEM file.
///
/// # Errors
/// If the text has no certificate, or a damaged one.
pub fn from_pem(text: &str) -> Result<Vec<Vec<u8>>, InvalidPem> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    // Discard the parser's error, because it quotes the text, which may contain a private key.
    let all = all.ok().filter(|all| !all.is_empty()).ok_or(InvalidPem)?;
    Ok(all.iter().map(|der| der.to_vec()).collect())
}
