//! Decides when a certificate is ordered or renewed. The driver talks to the CA, and stores keys
//! and certificates as secrets.

use super::Ingress;
use crate::api::{Acme, CertificateOrder, Error, OrderStep, Validity};
use crate::definition::Tls;
use crate::keys::{ACME, ACME_DIRECTORY, CERTIFICATE, key};
use crate::{ACME_SECRET_PREFIX, Writes, plain_text, plain_text_within};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::{Wall, doubled};
use tepui_core::wire;
use tepui_workload::SecretVersions;

/// The backoff after a failed order. Doubling from two minutes gives five orders in the first
/// hour, which is what Let's Encrypt allows for one name.
const BACKOFF_FIRST: Duration = Duration::from_secs(2 * 60);
const BACKOFF_MAX: Duration = Duration::from_secs(6 * 3_600);

/// The period in which Let's Encrypt counts the failures of a name.
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(3_600);

/// The shortest time between two orders, in which the list of secrets gets the new certificate.
const PAUSE: Duration = Duration::from_secs(10);

/// The longest wait that a CA can request. Its weekly limits need this much.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

const URL_BYTES_MAX: usize = 2_048;
const ROOTS_BYTES_MAX: usize = 64 << 10;

fn after(time: Wall, span: Duration) -> Wall {
    let millis = i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
    Wall(time.0.saturating_add(millis))
}

impl Validity {
    /// The time at which this many sixths of the lifetime have passed.
    pub(super) fn after_sixths(self, sixths: i64) -> Wall {
        let lifetime = self.until.0.saturating_sub(self.from.0);
        Wall(self.from.0.saturating_add(lifetime / 6 * sixths))
    }
}

fn validate(acme: &Acme) -> Result<(), Error> {
    if !acme.directory.starts_with("https://") || acme.directory.len() > URL_BYTES_MAX {
        return Err(Error::invalid("/directory", "must be an https:// URL"));
    }
    if acme.email.as_ref().is_some_and(|email| email.len() > 254) {
        return Err(Error::invalid("/email", "must have at most 254 bytes"));
    }
    if acme
        .trusted_roots
        .as_ref()
        .is_some_and(|pem| pem.len() > ROOTS_BYTES_MAX)
    {
        return Err(Error::invalid("/trustedRoots", "must have at most 64 KiB"));
    }
    // Load balancers write the thumbprint into their configuration.
    let is_base64url = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if acme.thumbprint.len() != 43 || !acme.thumbprint.bytes().all(is_base64url) {
        return Err(Error::invalid(
            "/thumbprint",
            "must be a SHA-256 in base64url",
        ));
    }
    Ok(())
}

impl Ingress {
    pub fn acme(&self) -> Option<&Acme> {
        self.acme.as_ref()
    }

    pub fn orders(&self) -> &BTreeMap<String, CertificateOrder> {
        &self.orders
    }

    /// Configures the CA. A different directory ends all backoffs, which protect only the
    /// previous CA's limits, and renews all certificates, such as those of a staging CA.
    pub fn set_acme(&mut self, acme: Option<Acme>, writes: &mut Writes) -> Result<(), Error> {
        let Some(acme) = acme else {
            self.acme = None;
            writes.delete(ACME.into());
            return Ok(());
        };
        validate(&acme)?;
        let previous = self.acme_directory.replace(acme.directory.clone());
        if previous.is_some_and(|directory| directory != acme.directory) {
            for (domain, order) in &mut self.orders {
                *order = CertificateOrder {
                    validity: order.validity,
                    renew_at: Some(Wall(0)),
                    ..CertificateOrder::default()
                };
                writes.put(key(CERTIFICATE, domain), wire::encode(order));
            }
        }
        writes.put(ACME.into(), wire::encode(&acme));
        writes.put(ACME_DIRECTORY.into(), wire::encode(&acme.directory));
        self.acme = Some(acme);
        Ok(())
    }

    /// The domains whose certificate must be ordered now, the most urgent first.
    pub fn due_orders(&self, now: Wall, secrets: &SecretVersions) -> Vec<String> {
        let mut due = Vec::new();
        if self.acme.is_none() || !secrets.is_known() {
            return due;
        }
        for domain in self.domains.automatic() {
            let order = self.orders.get(domain).cloned().unwrap_or_default();
            let is_stored = secrets
                .get(&format!("{ACME_SECRET_PREFIX}{domain}"))
                .is_some();
            let is_current = is_stored && order.renew_at.is_some_and(|at| now < at);
            if !is_current && now >= order.not_before {
                due.push(domain.clone());
            }
        }
        // Domains whose DNS records are wrong go last, so that they cannot delay the others.
        due.sort_by_key(|domain| {
            let order = self.orders.get(domain);
            order.map(|order| (order.error.is_some(), order.renew_at))
        });
        due
    }

    pub fn on_order_step(
        &mut self,
        domain: &str,
        step: OrderStep,
        now: Wall,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        let before = self.orders.get(domain);
        if before.is_none() && self.domains.tls(domain) != Tls::Automatic {
            let message = format!("No app publishes {domain} with an automatic certificate.");
            return Err(Error::invalid("/domain", message));
        }
        let mut order = before.cloned().unwrap_or_default();
        match step {
            OrderStep::SelfCheckFailed(why) => order.error = Some(plain_text(&why)),
            OrderStep::Started if now < order.not_before => {
                return Err(Error::invalid("/domain", "The order is still backing off."));
            }
            OrderStep::Started => {
                order.not_before = after(now, doubled(BACKOFF_FIRST, order.failures, BACKOFF_MAX));
                order.failures = order.failures.saturating_add(1);
                order.error = None;
                // A certificate whose secret was deleted is replaced early. The domain stays due
                // until the new one is recorded, whatever the secret contains meanwhile.
                order.renew_at = order.renew_at.map(|at| at.min(now));
            }
            OrderStep::Failed { why, retry_after } => {
                let wait = retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
                order.not_before = order.not_before.max(after(now, wait));
                order.error = Some(plain_text_within(&why, OrderStep::WHY_CHARS_MAX));
            }
            OrderStep::Issued { validity, renew_at } => {
                // Renew no later than the warning about expiry would appear, whatever the CA says.
                let renew_at = renew_at.unwrap_or(validity.after_sixths(4));
                let renew_at = renew_at.min(validity.after_sixths(5));
                if now < renew_at {
                    order = CertificateOrder::default();
                } else if order.validity != Some(validity) {
                    // The new certificate is due at once, perhaps because a clock is wrong. The
                    // backoff continues, or orders would repeat until the CA refuses them.
                    order.error = None;
                }
                order.validity = Some(validity);
                order.renew_at = Some(renew_at);
                order.not_before = order.not_before.max(after(now, PAUSE));
            }
        }
        self.store_order(domain, order, writes);
        Ok(())
    }

    /// Fails unless the domain gets its certificate from the CA.
    pub fn check_retry(&self, domain: &str) -> Result<(), Error> {
        if self.domains.tls(domain) != Tls::Automatic {
            let message = format!("No app publishes {domain:.300} with an automatic certificate.");
            return Err(Error::invalid("/domain", message));
        }
        Ok(())
    }

    /// Lets the next order start at once. The count of failures stays, so the backoff continues to
    /// grow if that order fails too.
    pub fn retry_order(
        &mut self,
        domain: &str,
        now: Wall,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        self.check_retry(domain)?;
        let mut order = self.orders.get(domain).cloned().unwrap_or_default();
        // The record of an unpublished domain expires relative to this time.
        order.not_before = order.not_before.min(now);
        self.store_order(domain, order, writes);
        Ok(())
    }

    fn store_order(&mut self, domain: &str, order: CertificateOrder, writes: &mut Writes) {
        if self.orders.get(domain) != Some(&order) {
            writes.put(key(CERTIFICATE, domain), wire::encode(&order));
            self.orders.insert(domain.into(), order);
        }
    }

    /// Deletes the records of unpublished domains. A record stays while its certificate is valid
    /// or the CA counts its failures, so that publishing the domain again causes no extra order.
    pub fn prune_orders(&mut self, now: Wall, writes: &mut Writes) {
        self.orders.retain(|domain, order| {
            let is_needed = now < after(order.not_before, FAILURES_COUNT_FOR)
                || order.validity.is_some_and(|validity| now < validity.until)
                || self.domains.tls(domain) == Tls::Automatic;
            if !is_needed {
                writes.delete(key(CERTIFICATE, domain));
            }
            is_needed
        });
    }
}
