//! Keys, the cluster's CA, and the certificates that it issues.
//!
//! Certificates and keys are in DER unless a name says PEM. Times are seconds since 1970.

mod error;
mod hierarchy;
mod key;

pub use error::CertificateError;
pub use hierarchy::{CopiesBreak, chain, check_copies, expiry, is_root, parents};
pub use key::Key;
pub use tepui_http::secure::from_pem;
pub use tepui_http::secure::{Pin, key_digest};

use crate::bytes::random;
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyUsagePurpose, SanType,
    SubjectPublicKeyInfo,
};
use rustls::pki_types::{DnsName, UnixTime};
use std::net::IpAddr;
use std::time::Duration;
use tepui_core::access::{self, Sealed};
use tepui_http::secure::{Name, Trust};
use x509_parser::asn1_rs::Tag;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};

const DAY: u64 = 24 * 60 * 60;

/// The usual lifetime of a host's certificate.
pub const LIFETIME: Duration = Duration::from_secs(30 * DAY);

const AUTHORITY_LIFETIME: Duration = Duration::from_secs(3_653 * DAY);

/// Certificates are backdated by this many seconds, to tolerate clock skew.
const BACKDATED: u64 = 60 * 60;

/// The last second that a certificate can express, in the year 9999.
const TIME_MAX: u64 = 253_402_300_799;

/// The maximum number of CAs in a chain. TLS libraries limit the length of chains.
pub const AUTHORITIES_MAX: usize = 6;

/// The extension `inhibitAnyPolicy` of RFC 5280, 4.2.1.14.
const INHIBIT_ANY_POLICY: [u64; 4] = [2, 5, 29, 54];

/// The time of this host's clock.
#[must_use]
pub fn now() -> u64 {
    UnixTime::now().as_secs()
}

/// The public key and the names for which a certificate is issued.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The public key to certify, encoded as a `SubjectPublicKeyInfo`.
    pub public_key: &'a [u8],
    /// The node's name, which Tepui's own programs verify.
    pub name: &'a Name,
    /// The IP addresses and DNS names that other programs verify. Invalid entries are skipped,
    /// because a host may have a name that DNS does not allow.
    pub hosts: &'a [String],
}

/// The period in which a certificate is valid, including its first and last second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The first second of validity: an hour before the certificate was issued.
    pub from: u64,
    /// The last second of validity.
    pub until: u64,
}

impl Validity {
    /// The time halfway between issue and expiry, from which the certificate is due for renewal.
    #[must_use]
    pub fn half_life(&self) -> u64 {
        u64::midpoint(self.from.saturating_add(BACKDATED), self.until)
    }
}

/// A certificate authority with its key.
#[derive(Clone, Debug)]
pub struct Authority {
    certificate: Vec<u8>,
    parents: Vec<Vec<u8>>,
    key: Key,
    pin: Pin,
}

impl Authority {
    /// Generates a CA that is valid for ten years.
    ///
    /// # Errors
    /// If the host cannot provide random numbers.
    pub fn new(now: u64) -> Result<Authority, CertificateError> {
        Authority::named("Tepui authority", now)
    }

    pub(crate) fn named(name: &str, now: u64) -> Result<Authority, CertificateError> {
        let key = Key::generate()?;
        // Clients look up an issuer by its name, so each CA gets a unique name.
        let id = u64::from_be_bytes(random());
        let title = format!("{name} {id:016x}");
        let params = for_authority(params(&title, starting(now, AUTHORITY_LIFETIME)));
        let certificate = params.self_signed(&key).map_err(cannot_sign)?;
        Authority::of(certificate.der(), key)
    }

    /// Loads a stored CA, without its parents.
    ///
    /// # Errors
    /// If the certificate or the key is invalid, or they do not match.
    pub fn from_der(certificate: &[u8], key: &[u8]) -> Result<Authority, CertificateError> {
        Authority::of(certificate, Key::from_der(key)?)
    }

    /// Loads a root or intermediate CA that the operator supplies. `certificates` may also contain
    /// its parent CAs. Those are only passed on to other programs. The cluster does not trust
    /// them, because they also sign certificates outside of the cluster.
    ///
    /// # Errors
    /// If the CA cannot be used. The message explains what to do.
    pub fn from_pem(
        certificates: &str,
        key: &str,
        now: u64,
    ) -> Result<Authority, CertificateError> {
        let key = Key::from_pem(key)?;
        let all = from_pem(certificates)?;
        let has_key = |der: &&Vec<u8>| public_key(der).is_ok_and(|public| public == key.public());
        let own = all.iter().find(has_key);
        let own = own.ok_or(CertificateError::KeyMismatch)?;
        let mut authority = Authority::of(own, key)?;
        authority.parents = hierarchy::parents_of(own, &all);
        let parsed = parse(&authority.certificate)?;
        let usage = parsed.key_usage().ok().flatten();
        if !parsed.is_ca() || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
            return Err(CertificateError::NotCa);
        }
        let Validity { from, until } = validity(&authority.certificate)?;
        if !(from..=until).contains(&now) {
            return Err(CertificateError::OutsideValidity { from, until, now });
        }
        authority.check_can_issue(now)?;
        Ok(authority)
    }

    fn of(certificate: &[u8], key: Key) -> Result<Authority, CertificateError> {
        if public_key(certificate)? != key.public() {
            return Err(CertificateError::KeyMismatch);
        }
        Ok(Authority {
            pin: pin(certificate)?,
            certificate: certificate.to_vec(),
            parents: Vec::new(),
            key,
        })
    }

    /// Issues and verifies a test certificate, so that a CA whose certificates hosts would reject
    /// is refused right away.
    fn check_can_issue(&self, now: u64) -> Result<(), CertificateError> {
        let subject = Subject {
            public_key: &Key::generate()?.public(),
            name: &Name::Agent { host: 1 },
            hosts: &[],
        };
        let issued = self.issue(&subject, now, LIFETIME)?;
        let trust = Trust::new(std::slice::from_ref(&self.certificate), None)?;
        let has_constraints = parse(&self.certificate)?.name_constraints() != Ok(None);
        // Reject any CA with name constraints: the test certificate may satisfy them, while the
        // name of a host that joins later may not.
        if has_constraints || trust.verify(&[issued], now).is_err() {
            return Err(CertificateError::UnsupportedCa);
        }
        Ok(())
    }

    /// The certificate that hosts trust.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// The certificates above this CA that the operator has supplied, its issuer first.
    #[must_use]
    pub fn parents(&self) -> &[Vec<u8>] {
        &self.parents
    }

    /// The record that the masters store. `key` is this CA's sealed key, and `cross` the result of
    /// [`Authority::cross_sign`] by the previous CA.
    #[must_use]
    pub fn record(&self, number: u64, key: Sealed, cross: Option<&[u8]>) -> access::Authority {
        access::Authority {
            number,
            certificate: self.certificate().into(),
            key: Some(key),
            cross: cross.map(Into::into),
            parents: self.parents.iter().map(|der| der[..].into()).collect(),
        }
    }

    /// The private key with which this CA signs certificates.
    #[must_use]
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The pin that identifies this CA in tokens.
    #[must_use]
    pub fn pin(&self) -> Pin {
        self.pin
    }

    /// Issues a certificate for server and client authentication, valid from an hour before `now`.
    /// It may outlive the CA: hosts do not check a CA's expiry, so that an expired CA can still be
    /// replaced.
    ///
    /// # Errors
    /// If the public key is invalid.
    pub fn issue(
        &self,
        subject: &Subject<'_>,
        now: u64,
        lifetime: Duration,
    ) -> Result<Vec<u8>, CertificateError> {
        let title = match subject.name {
            Name::Master { id, .. } => format!("Tepui master {id}"),
            Name::Agent { host } => format!("Tepui host {host}"),
            Name::Instance { .. } => String::from("Tepui scheduler"),
        };
        let mut params = params(&title, starting(now, lifetime));
        let uri = subject.name.uri().try_into().map_err(cannot_sign)?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        for host in subject.hosts.iter().filter_map(|host| host_name(host)) {
            if !params.subject_alt_names.contains(&host) {
                params.subject_alt_names.push(host);
            }
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        self.sign(params, subject.public_key)
    }

    /// Cross-signs `new`, so that clients that trust only this CA can verify the certificates that
    /// `new` issues.
    ///
    /// # Errors
    /// If the subject of `new` has an encoding that is not supported.
    pub fn cross_sign(&self, new: &Authority) -> Result<Vec<u8>, CertificateError> {
        let mut params = params_like(&new.certificate)?;
        // Without the operator's root, OpenSSL can reach this CA only by the cross-certificate.
        let is_only_path = !new.parents.iter().any(|parent| is_root(parent))
            && hierarchy::path_limit(&self.certificate).is_none();
        if !is_root(&new.certificate) && !is_only_path {
            // Servers also send the real certificate of `new`, which leads to the operator's root.
            // OpenSSL follows only the first issuer whose key identifier matches, so another
            // identifier makes it choose the real one. Tepui's nodes ignore key identifiers, and
            // need the cross-certificate to come first.
            params.key_identifier_method = KeyIdMethod::PreSpecified(random::<20>().to_vec());
        }
        self.sign(params, &new.key.public())
    }

    /// Cross-signs the root above `new` if that is possible, and appends the result to its parents.
    /// OpenSSL follows only one path, which leads to that root. This certificate continues the path
    /// for programs that trust only this CA.
    ///
    /// # Errors
    /// If signing fails.
    pub fn cross_sign_root(&self, mut new: Authority) -> Result<Authority, CertificateError> {
        let mut all = vec![new.certificate.clone()];
        all.extend_from_slice(&new.parents);
        let Some(root) = hierarchy::root_to_cross_sign(&self.certificate, &all) else {
            return Ok(new);
        };
        let mut params = params_like(root)?;
        // Hosts and tokens must not accept other CAs under that root. They reject every path with
        // this critical extension, in all releases. It has no effect on other programs, because the
        // cluster's certificates have no policies. Its value is the integer 0.
        let mut extension = CustomExtension::from_oid_content(&INHIBIT_ANY_POLICY, vec![2, 1, 0]);
        extension.set_criticality(true);
        params.custom_extensions.push(extension);
        let cross = self.sign(params, parse(root)?.public_key().raw)?;
        new.parents.push(cross);
        Ok(new)
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        public_key: &[u8],
    ) -> Result<Vec<u8>, CertificateError> {
        let public_key = SubjectPublicKeyInfo::from_der(public_key)
            .map_err(|_| CertificateError::InvalidPublicKey)?;
        let issuer = Issuer::from_ca_cert_der(&self.certificate[..].into(), &self.key);
        params.use_authority_key_identifier_extension = true;
        let signed = issuer.and_then(|issuer| params.signed_by(&public_key, &issuer));
        Ok(signed.map_err(cannot_sign)?.der().to_vec())
    }
}

fn cannot_sign(error: impl std::fmt::Display) -> CertificateError {
    CertificateError::Signing(error.to_string())
}

fn starting(now: u64, lifetime: Duration) -> Validity {
    Validity {
        from: now.saturating_sub(BACKDATED),
        until: now.saturating_add(lifetime.as_secs()),
    }
}

fn params(title: &str, validity: Validity) -> CertificateParams {
    let at = |time: u64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(time.min(TIME_MAX));
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = (at(validity.from), at(validity.until));
    // The default serial number depends only on the key, and browsers reject two certificates with
    // the same number.
    params.serial_number = Some(random::<16>().to_vec().into());
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, title);
    params
}

fn for_authority(mut params: CertificateParams) -> CertificateParams {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// The parameters of a cross-certificate for the CA with this `certificate`.
fn params_like(certificate: &[u8]) -> Result<CertificateParams, CertificateError> {
    let parsed = parse(certificate)?;
    let mut params = for_authority(params("", validity(certificate)?));
    params.distinguished_name = subject_of(&parsed).ok_or(CertificateError::UnsupportedSubject)?;
    for extension in parsed.iter_extensions() {
        if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
        }
    }
    Ok(params)
}

fn host_name(host: &str) -> Option<SanType> {
    if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Some(SanType::IpAddress(ip));
    }
    // Check that `host` is a valid DNS name. This also rejects wildcard names.
    DnsName::try_from(host).ok()?;
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host.try_into().ok().map(SanType::DnsName)
}

/// The certificate's subject, copied with exactly the same encoding, because clients compare names
/// byte by byte.
fn subject_of(certificate: &X509Certificate<'_>) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in certificate.subject().iter_attributes() {
        let kind: Vec<u64> = attribute.attr_type().iter()?.collect();
        let text = attribute.as_str().ok()?;
        let value = match attribute.attr_value().tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            Tag::Utf8String => DnValue::Utf8String(text.to_owned()),
            _ => return None,
        };
        name.push(DnType::from_oid(&kind), value);
    }
    Some(name)
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    let (_rest, parsed) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|error| CertificateError::Malformed(error.to_string()))?;
    Ok(parsed)
}

/// Returns the period in which a certificate is valid.
///
/// # Errors
/// If the certificate cannot be parsed.
pub fn validity(certificate: &[u8]) -> Result<Validity, CertificateError> {
    let parsed = parse(certificate)?;
    let ends = [parsed.validity().not_before, parsed.validity().not_after];
    let [from, until] = ends.map(|end| u64::try_from(end.timestamp()).unwrap_or(0));
    Ok(Validity { from, until })
}

/// The `SubjectPublicKeyInfo` of a certificate.
///
/// # Errors
/// If it is invalid.
pub fn public_key(certificate: &[u8]) -> Result<Vec<u8>, CertificateError> {
    Ok(parse(certificate)?.public_key().raw.to_vec())
}

/// Returns the subject of a certificate, in DER.
///
/// # Errors
/// If the certificate cannot be parsed.
pub fn subject(certificate: &[u8]) -> Result<Vec<u8>, CertificateError> {
    Ok(parse(certificate)?.subject().as_raw().to_vec())
}

/// Computes the pin of a CA certificate: the fingerprint by which that CA is recognized.
///
/// # Errors
/// If the certificate is invalid.
pub fn pin(certificate: &[u8]) -> Result<Pin, CertificateError> {
    Pin::of(certificate).ok_or(CertificateError::InvalidCa)
}

/// The name in a certificate. Its signature is not checked.
///
/// # Errors
/// If it is invalid, or has no name.
pub fn name(certificate: &[u8]) -> Result<Name, CertificateError> {
    let parsed = parse(certificate)?;
    let names = parsed.subject_alternative_name().ok().flatten();
    let mut names = names.iter().flat_map(|names| &names.value.general_names);
    let name = names.find_map(|name| match name {
        GeneralName::URI(uri) => Name::from_uri(uri),
        _ => None,
    });
    name.ok_or(CertificateError::MissingName)
}

/// The text of a PEM file with these certificates.
#[must_use]
pub fn to_pem(certificates: &[impl AsRef<[u8]>]) -> String {
    let blocks = certificates.iter();
    blocks
        .map(|der| pem_block("CERTIFICATE", der.as_ref()))
        .collect()
}

/// One block of a PEM file, with Unix line endings.
#[must_use]
pub fn pem_block(label: &str, der: &[u8]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    pem::encode_config(&Pem::new(label, der), config)
}

#[cfg(test)]
mod tests;
