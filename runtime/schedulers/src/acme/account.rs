//! The account's secret, and the checks of an operator's request to enable ACME.

use serde::{Deserialize, Serialize};
use tepui_acme::{Enrollment, Error};
use tepui_http::excerpt;
use tepui_security::certificates::{from_pem, to_pem};
use tepui_security::secrets::Value;

// The scheduler has the same limits, but would check them only after the key was replaced.
const EMAIL_BYTES_MAX: usize = 254;
const ROOTS_BYTES_MAX: usize = 64 << 10;

/// The value of the account's secret. It is not PEM, so the masters never give it to load
/// balancers as a certificate.
#[derive(Serialize, Deserialize)]
pub struct StoredAccount {
    pub directory: String,
    pub url: String,
    /// In PKCS #8.
    pub key: Value,
}

fn is_email(text: &str) -> bool {
    // These characters would add addresses or header fields to the `mailto:` URL.
    let is_allowed = |c: char| c.is_ascii_graphic() && !",?%:<>".contains(c);
    let has_two_parts = match text.split_once('@') {
        Some((user, host)) => !user.is_empty() && !host.is_empty() && !host.contains('@'),
        None => false,
    };
    has_two_parts && text.len() <= EMAIL_BYTES_MAX && text.chars().all(is_allowed)
}

/// Checks the email address, and reduces the trusted roots to their certificates, because the
/// settings are stored without encryption.
pub fn check(enrollment: &mut Enrollment) -> Result<(), Error> {
    if let Some(email) = &enrollment.email
        && !email.is_empty()
        && !is_email(email)
    {
        let why = format!("'{}' is not one email address", excerpt(email));
        return Err(Error::Invalid(why));
    }
    if let Some(pem) = &mut enrollment.trusted_roots
        && !pem.is_empty()
    {
        let invalid = |why| Error::Invalid(format!("in the trusted roots, {why}"));
        *pem = to_pem(&from_pem(pem).map_err(invalid)?);
        if pem.len() > ROOTS_BYTES_MAX {
            let why = "the trusted roots exceed 64 KiB. Give only the CA's own root";
            return Err(Error::Invalid(why.into()));
        }
    }
    Ok(())
}
