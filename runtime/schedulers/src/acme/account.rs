//! Creates or reuses the cluster's account at the CA.

use super::ca::{Ca, with_fresh_nonce};
use super::error::{Error, Refusal};
use super::{Handle, store};
use crate::instance::{Instance, Unavailable};
use instant_acme::{Account, LetsEncrypt, NewAccount};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tepui_http::excerpt;
use tepui_security::certificates::{from_pem, to_pem};
use tepui_security::secrets::{ACME_ACCOUNT_SECRET, Value};
use tepui_services::{Acme, RoutingRequest, Services};

/// How long the CA may take for all requests of [`Handle::enable`].
const ENABLE_TIMEOUT: Duration = Duration::from_secs(20);

// The scheduler has the same limits, but would check them only after the key was replaced.
const URL_BYTES_MAX: usize = 2_048;
const EMAIL_BYTES_MAX: usize = 254;
const ROOTS_BYTES_MAX: usize = 64 << 10;

/// An operator's request to enable ACME.
#[derive(Debug, Default)]
pub struct Enrollment {
    pub agrees_to_terms: bool,
    /// `None` keeps the current CA, or else selects Let's Encrypt.
    pub directory: Option<String>,
    /// `None` keeps the value for the same CA, and an empty text removes it.
    pub email: Option<String>,
    /// PEM certificates. `None` and an empty text work as for `email`.
    pub trusted_roots: Option<String>,
    pub skips_self_check: bool,
}

/// The value of the account's secret. It is not PEM, so the masters never give it to load
/// balancers as a certificate.
#[derive(Serialize, Deserialize)]
pub struct StoredAccount {
    directory: String,
    url: String,
    /// In PKCS #8.
    key: Value,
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

impl Enrollment {
    /// The new settings, without a thumbprint.
    pub(super) fn settings(&self, current: Option<&Acme>) -> Result<Acme, Error> {
        let directory = match (&self.directory, current) {
            (Some(directory), _) => directory.as_str(),
            (None, Some(current)) => current.directory.as_str(),
            (None, None) => LetsEncrypt::Production.url(),
        };
        if !directory.starts_with("https://") || directory.len() > URL_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the directory must be an https:// URL of at most {URL_BYTES_MAX} bytes"
            )));
        }
        let mut acme = match current {
            Some(current) if current.directory == directory => current.clone(),
            _ => Acme::default(),
        };
        acme.directory = directory.to_owned();
        acme.skips_self_check = self.skips_self_check;
        match self.email.as_deref() {
            None => {}
            Some("") => acme.email = None,
            Some(email) if is_email(email) => acme.email = Some(email.to_owned()),
            Some(other) => {
                let why = format!("'{}' is not one email address", excerpt(other));
                return Err(Error::Invalid(why));
            }
        }
        match self.trusted_roots.as_deref() {
            None => {}
            Some("") => acme.trusted_roots = None,
            Some(pem) => {
                let invalid = |why| Error::Invalid(format!("in the trusted roots, {why}"));
                // Keep only the certificates, because the settings are stored without encryption.
                let pem = to_pem(&from_pem(pem).map_err(invalid)?);
                if pem.len() > ROOTS_BYTES_MAX {
                    let why = "the trusted roots exceed 64 KiB. Give only the CA's own root";
                    return Err(Error::Invalid(why.into()));
                }
                acme.trusted_roots = Some(pem);
            }
        }
        Ok(acme)
    }
}

impl StoredAccount {
    /// Returns `None` if the secret is missing or has another value.
    async fn read(instance: &Instance<Services>) -> Result<Option<StoredAccount>, Error> {
        let value = store::read_account(instance).await?;
        Ok(value.and_then(|value| serde_json::from_slice(&value.0).ok()))
    }

    /// Reads the account that the settings refer to.
    pub async fn of(instance: &Instance<Services>, acme: &Acme) -> Result<StoredAccount, Error> {
        match StoredAccount::read(instance).await? {
            Some(stored) if stored.directory == acme.directory => Ok(stored),
            _ => Err(lost_key()),
        }
    }

    /// Fetches the CA's directory, but does not check that the account still exists.
    pub async fn open(&self, ca: &Ca) -> Result<Account, Error> {
        let key = PrivatePkcs8KeyDer::from(self.key.0.clone());
        let builder = ca.account_builder();
        let opening = builder.from_parts(self.url.clone(), key, self.directory.clone());
        Ok(opening.await?)
    }
}

pub fn lost_key() -> Error {
    Error::Invalid(format!(
        "the secret {ACME_ACCOUNT_SECRET} does not contain the key of the current ACME account. \
         Run `tepui acme enable --agree-to-terms` again"
    ))
}

/// The result of [`register`].
struct Registration {
    thumbprint: String,
    /// The account, if it is new.
    created: Option<StoredAccount>,
}

async fn register(
    acme: &Acme,
    agrees_to_terms: bool,
    stored: Option<&StoredAccount>,
) -> Result<Registration, Error> {
    let ca = Ca::new(acme).await?;
    let meta = ca.directory().await?.meta;
    if meta.external_account_required {
        return Err(Error::Refused(Refusal {
            kind: "externalAccountRequired".into(),
            detail: "says the directory".into(),
            ..Refusal::default()
        }));
    }
    if !agrees_to_terms {
        let terms = meta.terms_of_service.as_deref().unwrap_or(&acme.directory);
        return Err(Error::NoAgreement(excerpt(terms)));
    }
    let contact = acme.email.as_ref().map(|email| format!("mailto:{email}"));
    let contacts: Vec<&str> = contact.iter().map(String::as_str).collect();
    if let Some(stored) = stored
        && stored.directory == acme.directory
    {
        let account = stored.open(&ca).await?;
        // The update also shows whether the CA still has the account.
        match with_fresh_nonce(|| account.update_contacts(&contacts)).await {
            Ok(()) => {
                return Ok(Registration {
                    thumbprint: account.key_thumbprint().to_owned(),
                    created: None,
                });
            }
            Err(Error::Refused(refusal)) if refusal.is_account_gone() => {
                tracing::info!("replaces the ACME account, which the CA no longer accepts");
            }
            Err(error) => return Err(error),
        }
    }
    let new = NewAccount {
        contact: &contacts,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let create = || {
        ca.account_builder()
            .create(&new, ca.directory_url.clone(), None)
    };
    let (account, credentials) = with_fresh_nonce(create).await?;
    Ok(Registration {
        thumbprint: account.key_thumbprint().to_owned(),
        created: Some(StoredAccount {
            directory: acme.directory.clone(),
            url: account.id().to_owned(),
            key: Value(credentials.private_key().secret_pkcs8_der().to_vec()),
        }),
    })
}

impl Handle {
    /// Creates or reuses an account, stores its key, and starts ordering certificates. Returns the
    /// new settings.
    pub async fn enable(&self, enrollment: Enrollment) -> Result<Acme, Error> {
        let handle = self.clone();
        // A client that disconnects must not cancel this between storing the key and the settings.
        let enabling = tepui_spawn::spawn(async move { handle.enroll(&enrollment).await });
        let stopped = Unavailable::Unconfirmed;
        enabling.await.map_err(|_| stopped)?
    }

    async fn enroll(&self, enrollment: &Enrollment) -> Result<Acme, Error> {
        let Ok(_turn) = self.signals.account.try_lock() else {
            return Err(Unavailable::Busy.into());
        };
        let instance = &self.instance;
        let current = instance
            .read(|services, _| services.acme().cloned())
            .await?;
        let mut acme = enrollment.settings(current.as_ref())?;
        // This fails without the permission for secrets, before the CA creates anything.
        let stored = StoredAccount::read(instance).await?;
        let registering = register(&acme, enrollment.agrees_to_terms, stored.as_ref());
        let registration = tokio::time::timeout(ENABLE_TIMEOUT, registering).await;
        let registration = registration.map_err(|_| Error::Timeout(ENABLE_TIMEOUT.as_secs()))??;
        if let Some(created) = registration.created {
            let value = serde_json::to_vec(&created).expect("plain data");
            store::write(instance, ACME_ACCOUNT_SECRET, &value).await?;
            tracing::info!("created the ACME account {}", excerpt(&created.url));
        }
        acme.thumbprint = registration.thumbprint;
        let request = RoutingRequest::SetAcme(Some(acme.clone()));
        let is_unchanged = move |services: &Services| services.acme() == current.as_ref();
        self.ask_if(request, is_unchanged).await?;
        Ok(acme)
    }
}
