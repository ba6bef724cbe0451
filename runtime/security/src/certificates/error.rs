//! The errors of keys and certificates.

use tepui_http::secure::{InvalidPem, SetupError, time};

/// Why a key or a certificate cannot be read, created or used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum CertificateError {
    /// Key generation failed.
    #[error("cannot generate a key: {0}")]
    KeyGeneration(String),
    /// The private key is malformed, or its algorithm is not supported.
    #[error(
        "the key is invalid, or of a kind that is not supported: use EC with P-256 or P-384, or \
         RSA with 2048, 3072 or 4096 bits"
    )]
    UnsupportedKey,
    /// The private key is encrypted.
    #[error("the key has a password: remove it with 'openssl pkey -in FILE -out NEW'")]
    EncryptedKey,
    /// The PEM file has no private key.
    #[error("no valid key was found: one begins with 'BEGIN PRIVATE KEY'")]
    MissingKey,
    /// The private key does not belong to the CA certificate.
    #[error("the key does not match the CA certificate: check both files")]
    KeyMismatch,
    /// The public key to certify is malformed.
    #[error("the public key is invalid")]
    InvalidPublicKey,
    /// The certificate is malformed.
    #[error("the certificate is invalid: {0}")]
    Malformed(String),
    /// The CA certificate cannot be used as a trust anchor.
    #[error("the CA certificate is invalid")]
    InvalidCa,
    /// The certificate does not identify a node of a cluster.
    #[error("the certificate does not identify a host")]
    MissingName,
    /// The certificate is not allowed to sign other certificates.
    #[error(
        "the certificate is not a CA certificate: it needs the extensions \
         'basicConstraints=CA:TRUE' and 'keyUsage=keyCertSign'"
    )]
    NotCa,
    /// The CA is expired or not valid yet. Times are in seconds since the Unix epoch.
    #[error(
        "the CA is valid from {} to {}, but this host's clock shows {}: set the clock, or use \
         another CA",
        time(*.from), time(*.until), time(*.now)
    )]
    OutsideValidity { from: u64, until: u64, now: u64 },
    /// Hosts could not verify the certificates that this CA issues.
    #[error(
        "a CA with name constraints, or with an attribute twice in its subject, is not supported: \
         use it to sign an intermediate CA without them, and use that"
    )]
    UnsupportedCa,
    /// The CA's subject cannot be copied into a cross-certificate.
    #[error("the subject of the new CA has an encoding that is not supported: use UTF-8")]
    UnsupportedSubject,
    /// Signing failed.
    #[error("cannot sign a certificate: {0}")]
    Signing(String),
    /// The PEM file has no valid certificate.
    #[error(transparent)]
    Pem(#[from] InvalidPem),
    /// TLS cannot be set up with the certificates.
    #[error(transparent)]
    Setup(#[from] SetupError),
}
