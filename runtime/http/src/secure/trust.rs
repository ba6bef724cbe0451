//! Verifies certificate chains, and extracts the name of the node.

use super::{Name, SetupError, Unverified};
use crate::tls::provider;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};
use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert, spki_for_anchor};

/// The maximum length of a chain. Further certificates are ignored.
const CHAIN_MAX: usize = 8;

/// The maximum number of cached verifications. A new one replaces the oldest.
const VERIFIED_MAX: usize = 16;

/// Identifies a CA: the first half of the SHA-256 of its public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pin(pub [u8; 16]);

impl Pin {
    /// The pin of the key in a certificate. `None` if the certificate is invalid.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Option<Pin> {
        let certificate = certificate.into();
        Some(Pin::of_anchor(
            &anchor_from_trusted_cert(&certificate).ok()?,
        ))
    }

    fn of_anchor(anchor: &TrustAnchor<'_>) -> Pin {
        Pin::of_key(&spki_for_anchor(anchor))
    }

    fn of_key(public_key: &[u8]) -> Pin {
        let digest = key_digest(public_key);
        Pin(std::array::from_fn(|index| digest[index]))
    }
}

/// Formats the pin as 32 hexadecimal digits.
impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A string does not have the format of a [`Pin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the pin of a CA has 32 hexadecimal digits")]
pub struct InvalidPin;

impl FromStr for Pin {
    type Err = InvalidPin;

    fn from_str(text: &str) -> Result<Pin, InvalidPin> {
        let number = u128::from_str_radix(text, 16).ok();
        let pin = number.map(|number| Pin(number.to_be_bytes()));
        let pin = pin.filter(|pin| pin.to_string() == text);
        pin.ok_or(InvalidPin)
    }
}

/// The SHA-256 of a `SubjectPublicKeyInfo`.
#[must_use]
pub fn key_digest(public_key: &[u8]) -> [u8; 32] {
    let digest = digest(&SHA256, public_key);
    std::array::from_fn(|index| digest.as_ref()[index])
}

/// Seconds since 1970 as a date and a time in UTC, for messages.
#[must_use]
pub fn time(seconds: u64) -> String {
    let time = jiff::Timestamp::from_second(seconds.try_into().unwrap_or(i64::MAX));
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// The CAs that this process trusts.
#[derive(Debug)]
pub struct Trust {
    authorities: Vec<TrustAnchor<'static>>,
    pin: Option<Pin>,
    /// The subjects of the CAs. Without these hints, a browser would prompt its user for an
    /// unrelated client certificate.
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// The latest successful verifications, oldest first.
    verified: Mutex<VecDeque<Verified>>,
}

/// A chain that is valid in one second. The result of a verification depends on nothing else, so a
/// peer that connects often costs one verification per second.
#[derive(Debug)]
struct Verified {
    second: u64,
    chain: Vec<CertificateDer<'static>>,
    name: Name,
    signers: Vec<Pin>,
}

impl Trust {
    /// Whether the subject of a trusted CA contains this text.
    pub(super) fn has_name_with(&self, text: &str) -> bool {
        let all = self.authorities.iter();
        let mut parts = all.flat_map(|anchor| anchor.subject.windows(text.len()));
        parts.any(|part| part == text.as_bytes())
    }

    /// Trusts these CAs, and the CA with this pin if the peer sends its certificate.
    ///
    /// # Errors
    /// If a certificate is invalid.
    pub fn new(authorities: &[Vec<u8>], pin: Option<Pin>) -> Result<Trust, SetupError> {
        let anchor = |der: &Vec<u8>| Ok(anchor_from_trusted_cert(&der[..].into())?.to_owned());
        let authorities: Result<Vec<_>, webpki::Error> = authorities.iter().map(anchor).collect();
        let authorities =
            authorities.map_err(|error| SetupError::CaCertificate(error.to_string()))?;
        let hint = |anchor: &TrustAnchor<'_>| DistinguishedName::in_sequence(&anchor.subject);
        Ok(Trust {
            hints: authorities.iter().map(hint).collect(),
            authorities,
            pin,
            algorithms: provider().signature_verification_algorithms,
            verified: Mutex::default(),
        })
    }

    pub(super) fn has(&self, authority: Pin) -> bool {
        let listed = self.authorities.iter().map(Pin::of_anchor);
        listed.chain(self.pin).any(|pin| pin == authority)
    }

    /// Verifies a chain at `now`, in seconds since 1970, and returns the peer's name. The peer's
    /// own certificate comes first.
    ///
    /// # Errors
    /// If the chain is invalid or untrusted. The message gives the cause and the fix.
    pub fn verify(&self, chain: &[impl AsRef<[u8]>], now: u64) -> Result<Name, Unverified> {
        self.path(chain, now).map(|(name, _)| name)
    }

    /// Like [`Trust::verify`], but also returns the pins of the CAs in the verified chain.
    pub(super) fn path(
        &self,
        chain: &[impl AsRef<[u8]>],
        now: u64,
    ) -> Result<(Name, Vec<Pin>), Unverified> {
        let chain: Vec<CertificateDer<'_>> = chain
            .iter()
            .take(CHAIN_MAX)
            .map(|der| der.as_ref().into())
            .collect();
        let is_same = |one: &&Verified| one.second == now && one.chain == chain;
        if let Some(cached) = self.verified.lock().iter().find(is_same) {
            return Ok((cached.name.clone(), cached.signers.clone()));
        }
        let (name, signers) = self.build_path(&chain, now)?;
        let mut verified = self.verified.lock();
        if verified.len() == VERIFIED_MAX {
            verified.pop_front();
        }
        verified.push_back(Verified {
            second: now,
            chain: chain.into_iter().map(CertificateDer::into_owned).collect(),
            name: name.clone(),
            signers: signers.clone(),
        });
        Ok((name, signers))
    }

    fn build_path(
        &self,
        chain: &[CertificateDer<'_>],
        now: u64,
    ) -> Result<(Name, Vec<Pin>), Unverified> {
        let invalid = |error| explain(&error, self.pin.is_some());
        let (own, rest) = chain.split_first().ok_or(invalid(webpki::Error::BadDer))?;
        let own = EndEntityCert::try_from(own).map_err(invalid)?;

        let mut anchors = self.authorities.clone();
        let mut between = Vec::new();
        let mut subjects = Vec::new();
        for certificate in rest {
            let anchor = anchor_from_trusted_cert(certificate).map_err(invalid)?;
            // Keep one certificate per subject. Otherwise path building could try thousands of
            // orderings of the certificates.
            if !subjects.contains(&anchor.subject) {
                subjects.push(anchor.subject.clone());
                between.push(certificate.clone());
            }
            if self.pin == Some(Pin::of_anchor(&anchor)) {
                anchors.push(anchor.to_owned());
            }
        }
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        // Every certificate of the cluster is valid for both server and client authentication.
        let all = self.algorithms.all;
        let usage = KeyUsage::server_auth();
        let path = own
            .verify_for_usage(all, &anchors, &between, now, usage, None, None)
            .map_err(invalid)?;
        let signers = path
            .intermediate_certificates()
            .map(|one| Pin::of_key(&one.subject_public_key_info()))
            .chain([Pin::of_anchor(path.anchor())])
            .collect();
        own.valid_uri_names()
            .find_map(Name::from_uri)
            .map(|name| (name, signers))
            .ok_or_else(|| {
                Unverified(String::from(
                    "the certificate does not identify a host: only certificates that the \
                     masters issue are valid here. Other clients use a token",
                ))
            })
    }
}

fn explain(error: &webpki::Error, is_pinned: bool) -> Unverified {
    use webpki::Error::{
        CertExpired, CertNotValidYet, InvalidSignatureForPublicKey, UnknownIssuer,
    };
    const CLOCK: &str = "for example with 'timedatectl set-ntp true'";
    Unverified(match error {
        CertNotValidYet {
            time: now,
            not_before,
        } => format!(
            "the certificate is valid only from {}, but the clock of the host that checks it shows \
             {}. That clock is behind, or the leading master's is ahead: set it, {CLOCK}",
            time(not_before.as_secs()),
            time(now.as_secs()),
        ),
        CertExpired {
            time: now,
            not_after,
        } => format!(
            "the certificate expired at {}, and the clock of the host that checks it shows {}. If \
             that time is right, the certificate is renewed as soon as its host reaches the \
             leading master. If not, set the clock, {CLOCK}",
            time(not_after.as_secs()),
            time(now.as_secs()),
        ),
        // A pinned CA always comes from a token, so the cause may be a wrong token.
        UnknownIssuer | InvalidSignatureForPublicKey if is_pinned => String::from(
            "the certificate is of another cluster, or the token has a typo: its fingerprint \
             does not fit. Copy the token again, and check the address",
        ),
        UnknownIssuer | InvalidSignatureForPublicKey => String::from(
            "the certificate is of another cluster: no trusted CA has signed it. Check the \
             address, and use a token of the cluster that runs there. To move a host to another \
             cluster, join it with an empty --work_dir",
        ),
        _ => format!(
            "the certificate is invalid ({error}): only those that the masters issue are valid here"
        ),
    })
}

/// The methods that rustls requires of both verifiers. They prove that the peer has its key.
macro_rules! verify_signatures {
    () => {
        verify_signatures!(verify_tls12_signature);
        verify_signatures!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
    ($verify:ident) => {
        fn $verify(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $verify(message, certificate, signature, &self.algorithms)
        }
    };
}

/// Aborts the handshake if the server cannot be verified. The error contains an [`Unverified`].
impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain: Vec<&[u8]> = [&own[..]]
            .into_iter()
            .chain(rest.iter().map(|der| &der[..]))
            .collect();
        match self.verify(&chain, now.as_secs()) {
            Ok(_) => Ok(ServerCertVerified::assertion()),
            Err(why) => Err(Error::Other(OtherError(Arc::new(why)))),
        }
    }

    verify_signatures!();
}

/// Checks only that a client has the key of its certificate. [`Trust::verify`] follows after the
/// handshake.
impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
