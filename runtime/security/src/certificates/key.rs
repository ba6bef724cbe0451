//! Private keys. They are read by rustls, because rcgen reads only PKCS #8.

use super::CertificateError;
use rcgen::{PublicKeyData, SignatureAlgorithm, SubjectPublicKeyInfo};
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;
use std::fmt;
use std::sync::Arc;

/// The signature algorithms that all browsers accept in certificates.
static ALGORITHMS: [(SignatureScheme, &SignatureAlgorithm); 3] = [
    (
        SignatureScheme::ECDSA_NISTP256_SHA256,
        &rcgen::PKCS_ECDSA_P256_SHA256,
    ),
    (
        SignatureScheme::ECDSA_NISTP384_SHA384,
        &rcgen::PKCS_ECDSA_P384_SHA384,
    ),
    (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
];

/// The private key of a host or of a CA.
#[derive(Clone)]
pub struct Key(Arc<Parts>);

struct Parts {
    der: PrivateKeyDer<'static>,
    public: SubjectPublicKeyInfo,
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
}

impl Key {
    /// A new P-256 key.
    ///
    /// # Errors
    /// If the host has no random numbers.
    pub fn generate() -> Result<Key, CertificateError> {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(|error| CertificateError::KeyGeneration(error.to_string()))?;
        Key::from_der(pair.serialized_der())
    }

    /// Reads a key in PKCS #8, SEC 1 or PKCS #1.
    ///
    /// # Errors
    /// If the key is invalid, or of a kind that is not supported.
    pub fn from_der(der: &[u8]) -> Result<Key, CertificateError> {
        let key = PrivateKeyDer::try_from(der.to_vec())
            .ok()
            .and_then(Key::load);
        key.ok_or(CertificateError::UnsupportedKey)
    }

    /// Reads the first key in a PEM file.
    ///
    /// # Errors
    /// As for [`Key::from_der`], and if the key has a password.
    pub fn from_pem(text: &str) -> Result<Key, CertificateError> {
        if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(CertificateError::EncryptedKey);
        }
        // Discard the parser's error, which could quote the key.
        let der = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| CertificateError::MissingKey)?;
        Key::from_der(der.secret_der())
    }

    fn load(der: PrivateKeyDer<'static>) -> Option<Key> {
        let key = tepui_http::provider()
            .key_provider
            .load_private_key(der.clone_key())
            .ok()?;
        let usable =
            |(scheme, algorithm): &(_, _)| Some((key.choose_scheme(&[*scheme])?, *algorithm));
        let (signer, algorithm) = ALGORITHMS.iter().find_map(usable)?;
        let public = SubjectPublicKeyInfo::from_der(&key.public_key()?).ok()?;
        Some(Key(Arc::new(Parts {
            der,
            public,
            signer,
            algorithm,
        })))
    }

    /// Returns the private key in DER encoding.
    #[must_use]
    pub fn to_der(&self) -> Vec<u8> {
        self.0.der.secret_der().to_vec()
    }

    /// The private key in PEM format.
    #[must_use]
    pub fn to_pem(&self) -> String {
        let label = match self.0.der {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        super::pem_block(label, self.0.der.secret_der())
    }

    /// The public key, as a `SubjectPublicKeyInfo`.
    #[must_use]
    pub fn public(&self) -> Vec<u8> {
        self.0.public.subject_public_key_info()
    }
}

/// Prints only the type's name, so that the private key does not appear in debug output.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").finish_non_exhaustive()
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        self.0.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0.algorithm
    }
}

impl rcgen::SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.0
            .signer
            .sign(message)
            .map_err(|_| rcgen::Error::RingUnspecified)
    }
}
