//! Reads certificates, and writes signing requests.

use instant_acme::CertificateIdentifier;
use rcgen::{CertificateParams, DistinguishedName};
use tepui_acme::Certificate;
use tepui_apps::Validity;
use tepui_core::time::Wall;
use tepui_security::certificates::Key;
use x509_parser::extensions::{GeneralName, ParsedExtension};

/// Returns a certificate's facts and its `SubjectPublicKeyInfo`, or `None` if it is invalid or not
/// for `domain`.
pub fn parse(der: &[u8], domain: &str) -> Option<(Certificate, Vec<u8>)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
    let names = &parsed.subject_alternative_name().ok()??.value.general_names;
    let is_domain = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => name.eq_ignore_ascii_case(domain),
        _ => false,
    };
    if !names.iter().any(is_domain) {
        return None;
    }
    let mut id = None;
    for extension in parsed.extensions() {
        if let ParsedExtension::AuthorityKeyIdentifier(issuer) = extension.parsed_extension()
            && let Some(key) = &issuer.key_identifier
        {
            let serial = parsed.raw_serial();
            id = Some(CertificateIdentifier::new(key.0.into(), serial.into()).to_string());
        }
    }
    let wall = |seconds: i64| Wall(seconds.saturating_mul(1_000));
    let certificate = Certificate {
        validity: Validity {
            from: wall(parsed.validity().not_before.timestamp()),
            until: wall(parsed.validity().not_after.timestamp()),
        },
        id,
    };
    Some((certificate, parsed.public_key().raw.to_vec()))
}

pub fn signing_request(domain: &str, key: &Key) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([domain.to_owned()])?;
    // A common name is optional, and could not hold a domain of more than 64 bytes.
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(key)?.der().to_vec())
}
