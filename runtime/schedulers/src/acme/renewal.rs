//! Asks the CA when to renew each certificate that is not due yet (ARI, RFC 9773). A CA uses this
//! to spread its load, and to have certificates replaced before it revokes them.

use super::ca::Ca;
use super::certificate::Certificate;
use super::error::Error;
use super::{Handle, is_same_account, now, random, store};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tepui_core::time::{Now, Wall, doubled};
use tepui_http::excerpt;
use tepui_services::{Acme, CertificateOrder, OrderStep, RoutingRequest, Services, Validity};
use tokio::time::{Instant, timeout};

/// The bounds and the default of the time between two requests for one certificate, as section 4.3
/// of the RFC suggests.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3_600);
const INTERVAL_DEFAULT: Duration = Duration::from_secs(6 * 3_600);

/// How often the list of certificates is read.
const TICK: Duration = Duration::from_secs(15);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RenewalInfo {
    suggested_window: Window,
    #[serde(rename = "explanationURL")]
    explanation_url: Option<String>,
}

#[derive(Deserialize)]
struct Window {
    start: String,
    end: String,
}

impl RenewalInfo {
    pub(super) fn window(&self) -> Result<Range<Wall>, Error> {
        let parse = |text: &str| match text.parse::<jiff::Timestamp>() {
            Ok(time) => Ok(Wall(time.as_millisecond())),
            Err(error) => Err(Error::protocol(error)),
        };
        let window = parse(&self.suggested_window.start)?..parse(&self.suggested_window.end)?;
        if window.is_empty() {
            return Err(Error::protocol(
                "its renewal window does not end after its start",
            ));
        }
        Ok(window)
    }
}

/// The requests for one domain.
#[derive(Default)]
pub(super) struct Watch {
    /// The certificate that `next` is for.
    validity: Option<Validity>,
    next: Option<Instant>,
    failures: u32,
    /// How many certificates in a row the CA has wanted renewed at once.
    urgent_renewals: u32,
}

impl Watch {
    /// The new time of renewal, or `None` if the `planned` one suits the window.
    pub(super) fn choose(
        &mut self,
        window: &Range<Wall>,
        planned: Wall,
        now: Wall,
    ) -> Option<Wall> {
        if window.start > now {
            self.urgent_renewals = 0;
        }
        if window.contains(&planned) {
            return None;
        }
        let length = window.end.0.abs_diff(window.start.0);
        let offset = u64::from_le_bytes(random()) % length;
        let chosen = Wall(window.start.0.saturating_add_unsigned(offset));
        if window.start > now {
            return Some(chosen);
        }
        // A CA that wants every new certificate renewed at once must not cause a flood of orders.
        let delay = match self.urgent_renewals.checked_sub(1) {
            Some(repeats) => doubled(INTERVAL_MIN, repeats, INTERVAL_MAX),
            None => Duration::ZERO,
        };
        let earliest = Wall(now.0.saturating_add_unsigned(delay.as_secs() * 1_000));
        let chosen = chosen.max(earliest);
        if chosen >= planned {
            return None;
        }
        self.urgent_renewals += 1;
        Some(chosen)
    }

    /// Sets the time of the next request, after one that has returned the CA's `Retry-After`.
    fn schedule(&mut self, result: &Result<Option<Duration>, Error>) {
        let interval = match result {
            Ok(requested) => {
                self.failures = 0;
                requested.unwrap_or(INTERVAL_DEFAULT)
            }
            Err(error) if error.is_temporary() => {
                let backoff = doubled(INTERVAL_MIN, self.failures, INTERVAL_DEFAULT);
                self.failures = self.failures.saturating_add(1);
                backoff.max(error.retry_after().unwrap_or_default())
            }
            Err(_) => INTERVAL_DEFAULT,
        };
        self.next = Some(Instant::now() + interval.clamp(INTERVAL_MIN, INTERVAL_MAX));
    }
}

struct Snapshot {
    acme: Acme,
    /// The records of the published domains with an automatic certificate.
    records: BTreeMap<String, CertificateOrder>,
}

fn snapshot(services: &Services, _: Now) -> Option<Snapshot> {
    let acme = services.acme()?.clone();
    let mut records = BTreeMap::new();
    for app in services.published_apps() {
        for route in services.routes(&app) {
            if route.acme_thumbprint.is_some()
                && let Some(site) = route.publication.site()
                && let Some(record) = services.certificate_orders().get(&site.domain)
            {
                records.insert(site.domain.clone(), record.clone());
            }
        }
    }
    Some(Snapshot { acme, records })
}

/// Runs until it is dropped at the end of the leader's term.
pub async fn run(handle: &Handle) {
    let mut watches: BTreeMap<String, Watch> = BTreeMap::new();
    loop {
        if let Ok(Some(snapshot)) = handle.instance.read(snapshot).await {
            watches.retain(|domain, _| snapshot.records.contains_key(domain));
            let mut round = Round {
                handle,
                acme: &snapshot.acme,
                endpoint: None,
            };
            for (domain, record) in &snapshot.records {
                let watch = watches.entry(domain.clone()).or_default();
                if round.visit(domain, record, watch).await.is_err() && round.endpoint.is_none() {
                    // Without the directory, the other requests would fail too.
                    break;
                }
            }
        }
        // Both a new certificate and the timeout start the next round.
        let _ = timeout(TICK, handle.signals.issued.notified()).await;
    }
}

/// Where the CA has its renewal information.
struct Endpoint {
    ca: Ca,
    /// `None` if the CA does not support ARI.
    url: Option<String>,
}

/// One pass over all certificates, which fetches the directory at most once.
struct Round<'a> {
    handle: &'a Handle,
    acme: &'a Acme,
    endpoint: Option<Endpoint>,
}

impl Round<'_> {
    async fn visit(
        &mut self,
        domain: &str,
        record: &CertificateOrder,
        watch: &mut Watch,
    ) -> Result<(), Error> {
        // A due certificate is being replaced, and a new record would end its backoff.
        let is_due = record.renew_at.is_none_or(|at| at <= now()) || record.failures > 0;
        let is_early = watch.next.is_some_and(|next| Instant::now() < next);
        if is_due || (is_early && watch.validity == record.validity) {
            return Ok(());
        }
        watch.validity = record.validity;
        let result = self.review(domain, record, watch).await;
        watch.schedule(&result);
        if let Err(error) = &result {
            tracing::info!("cannot check when to renew the certificate of {domain}: {error}");
        }
        result.map(drop)
    }

    /// Returns the CA's `Retry-After`.
    async fn review(
        &mut self,
        domain: &str,
        record: &CertificateOrder,
        watch: &mut Watch,
    ) -> Result<Option<Duration>, Error> {
        let certificate = match store::read_certificate(&self.handle.instance, domain).await? {
            Some(stored) if Some(stored.validity) == record.validity => stored,
            // Someone has replaced the secret. An attempt adopts its value, or orders a new one.
            _ => {
                self.replan(domain, record, Wall(0)).await?;
                return Ok(None);
            }
        };
        let Some(info) = self.fetch(&certificate).await? else {
            return Ok(None);
        };
        let planned = record.renew_at.unwrap_or_default();
        if let Some(renew_at) = watch.choose(&info.window()?, planned, now()) {
            if let Some(page) = &info.explanation_url {
                tracing::info!(
                    "the CA has moved the renewal of {domain}: {}",
                    excerpt(page)
                );
            }
            self.replan(domain, record, renew_at).await?;
        }
        let endpoint = self.endpoint.as_ref();
        Ok(endpoint.and_then(|endpoint| endpoint.ca.requested_pause()))
    }

    async fn fetch(&mut self, certificate: &Certificate) -> Result<Option<RenewalInfo>, Error> {
        if self.endpoint.is_none() {
            let ca = Ca::new(self.acme).await?;
            let url = ca.directory().await?.renewal_info;
            self.endpoint = Some(Endpoint { ca, url });
        }
        let Some(Endpoint { ca, url: Some(url) }) = &self.endpoint else {
            return Ok(None);
        };
        let Some(id) = &certificate.id else {
            return Ok(None);
        };
        let url = format!("{}/{id}", url.trim_end_matches('/'));
        Ok(Some(ca.get(&url).await?))
    }

    /// Changes the time of renewal, unless the record or the account has changed meanwhile.
    async fn replan(&self, domain: &str, record: &CertificateOrder, at: Wall) -> Result<(), Error> {
        let Some(validity) = record.validity else {
            return Ok(());
        };
        let renew_at = Some(at);
        let step = OrderStep::Issued { validity, renew_at };
        let request = RoutingRequest::Order(domain.to_owned(), step);
        let acme = self.acme.clone();
        let domain = domain.to_owned();
        let record = record.clone();
        let is_current = move |services: &Services| {
            is_same_account(services.acme(), &acme)
                && services.certificate_orders().get(&domain) == Some(&record)
        };
        self.handle.ask_if(request, is_current).await
    }
}
