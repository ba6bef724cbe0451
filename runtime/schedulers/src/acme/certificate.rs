//! What the scheduler needs to know about a certificate.

use instant_acme::CertificateIdentifier;
use tepui_core::time::Wall;
use tepui_services::Validity;
use x509_parser::extensions::{GeneralName, ParsedExtension};

/// The public facts of a domain's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub validity: Validity,
    /// The `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// The certificate's name in ARI. `None` if it does not identify the CA's key.
    pub id: Option<CertificateIdentifier<'static>>,
}

impl Certificate {
    /// Returns `None` if the certificate is invalid, or is not for `domain`.
    pub fn parse(der: &[u8], domain: &str) -> Option<Certificate> {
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
                id = Some(CertificateIdentifier::new(key.0.into(), serial.into()).into_owned());
            }
        }
        let wall = |seconds: i64| Wall(seconds.saturating_mul(1_000));
        Some(Certificate {
            validity: Validity {
                from: wall(parsed.validity().not_before.timestamp()),
                until: wall(parsed.validity().not_after.timestamp()),
            },
            public_key: parsed.public_key().raw.to_vec(),
            id,
        })
    }

    /// Whether less than two thirds of the lifetime have passed, after which a renewal is due.
    pub fn is_fresh(&self, now: Wall) -> bool {
        let Validity { from, until } = self.validity;
        now.0 < from.0 + (until.0 - from.0) / 3 * 2
    }
}
