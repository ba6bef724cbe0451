//! Reads certificates.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// The certificates in a PEM file.
///
/// # Errors
/// If the text has no certificate, or a damaged one.
pub fn from_pem(text: &str) -> Result<Vec<Vec<u8>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    // The parser's errors quote the text, which may also contain a key.
    let all = all
        .ok()
        .filter(|all| !all.is_empty())
        .ok_or("no valid certificate was found: one begins with 'BEGIN CERTIFICATE'")?;
    Ok(all.iter().map(|der| der.to_vec()).collect())
}
