//! One attempt to get a due certificate, from the self-check to the stored secret.

use super::account::{StoredAccount, lost_key};
use super::ca::Ca;
use super::certificate::Certificate;
use super::error::Error;
use super::order::{self, Issued};
use super::{Handle, is_same_account, now, self_check, store};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::model::BalancerHost;
use tepui_services::{Acme, CertificateOrder, OrderStep, RoutingRequest, Services};
use tokio::time::{Instant, sleep, timeout};

/// How long load balancers may take to answer the challenges of a new domain. Until then, a failed
/// self-check is not reported.
const GRACE: Duration = Duration::from_secs(5);

const ORDER_TIMEOUT: Duration = Duration::from_secs(180);

/// How long a new certificate waits for the masters. Ordering it again would count against the
/// CA's limit for duplicates.
const STORE_TIMEOUT: Duration = Duration::from_secs(300);
const STORE_RETRY: Duration = Duration::from_secs(1);

/// The settings on which the result of a self-check depends.
#[derive(Debug, PartialEq, Eq)]
pub struct Setup {
    pub acme: Acme,
    pub balancers: Vec<BalancerHost>,
}

pub struct Attempt {
    pub handle: Handle,
    pub setup: Arc<Setup>,
    pub domain: String,
    /// The scheduler's record when the attempt started.
    pub record: CertificateOrder,
    /// Since when the domain has been due.
    pub due_since: Instant,
    /// Whether a previous attempt has found no usable certificate in the domain's secret.
    pub has_read_secret: bool,
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The self-check has failed, or the load balancers may not be ready.
    NotReachable,
    /// Something else has failed before the CA was asked.
    NotStarted,
    /// The scheduler's record now says when the next attempt is due.
    Finished,
}

impl Attempt {
    pub async fn run(self) -> Outcome {
        match self.try_run().await {
            Ok(outcome) => outcome,
            // The term or the settings have changed, or the domain was removed.
            Err(error @ (Error::Unavailable(_) | Error::Rejected(_))) => {
                tracing::debug!("stops the order of {}: {error}", self.domain);
                Outcome::NotStarted
            }
            Err(error) => {
                self.report_obstacle(error.to_string()).await;
                Outcome::NotStarted
            }
        }
    }

    async fn try_run(&self) -> Result<Outcome, Error> {
        if !self.has_read_secret && self.adopt_stored().await? {
            return Ok(Outcome::Finished);
        }
        if !self.is_reachable().await {
            return Ok(Outcome::NotReachable);
        }
        let instance = &self.handle.instance;
        let account = StoredAccount::of(instance, &self.setup.acme).await?;
        let previous = store::read_certificate(instance, &self.domain).await?;
        let ca = Ca::new(&self.setup.acme).await?;
        self.record(OrderStep::Started).await?;
        match self.issue(&ca, &account, previous).await {
            Ok(certificate) => {
                tracing::info!("stored a new certificate for {}", self.domain);
                self.record_issued(&certificate).await?;
            }
            Err(error) => {
                tracing::warn!("cannot get a certificate for {}: {error}", self.domain);
                let why = error.to_string();
                let retry_after = error.retry_after();
                self.record(OrderStep::Failed { why, retry_after }).await?;
            }
        }
        Ok(Outcome::Finished)
    }

    /// Records a certificate that is in the secret but not in the scheduler's state, as after a
    /// leader's crash or a restored backup. Returns whether the domain needs no order.
    async fn adopt_stored(&self) -> Result<bool, Error> {
        let stored = store::read_certificate(&self.handle.instance, &self.domain).await?;
        let Some(stored) = stored else {
            return Ok(false);
        };
        if self.record.validity == Some(stored.validity) {
            // The domain also counts as due while the scheduler's list of secrets lags behind.
            return Ok(self.record.renew_at.is_some_and(|at| now() < at));
        }
        if !stored.is_fresh(now()) {
            return Ok(false);
        }
        tracing::info!("uses the stored certificate of {}", self.domain);
        self.record_issued(&stored).await?;
        Ok(true)
    }

    async fn is_reachable(&self) -> bool {
        if self.setup.acme.skips_self_check {
            // A challenge before the load balancers have reloaded would cost a backoff.
            return self.due_since.elapsed() >= GRACE || self.do_balancers_answer().await;
        }
        match self.check_at(&self.domain, self_check::HTTP_PORT).await {
            Ok(()) => true,
            Err(failure) => {
                self.report_obstacle(failure.to_string()).await;
                false
            }
        }
    }

    async fn check_at(&self, host: &str, port: u16) -> Result<(), self_check::Failure> {
        let addresses = self_check::resolve(host, port).await?;
        self_check::check(&self.domain, &addresses, &self.setup.acme.thumbprint).await
    }

    /// Whether hosts are marked as load balancers, and all of them answer at their own address.
    async fn do_balancers_answer(&self) -> bool {
        let checking = async {
            for balancer in &self.setup.balancers {
                let host = match balancer.ip.as_deref() {
                    None | Some("::" | "0.0.0.0") => &balancer.hostname,
                    Some(ip) => ip,
                };
                if self.check_at(host, balancer.http_port).await.is_err() {
                    return false;
                }
            }
            !self.setup.balancers.is_empty()
        };
        let limit = GRACE.saturating_sub(self.due_since.elapsed());
        timeout(limit, checking).await.unwrap_or(false)
    }

    /// Orders a certificate, and stores it.
    async fn issue(
        &self,
        ca: &Ca,
        account: &StoredAccount,
        previous: Option<Certificate>,
    ) -> Result<Certificate, Error> {
        let ordering = async {
            let account = account.open(ca).await?;
            if account.key_thumbprint() != self.setup.acme.thumbprint {
                return Err(lost_key());
            }
            let replaces = previous.and_then(|previous| previous.id);
            order::obtain(ca, &account, &self.domain, replaces).await
        };
        let issued = timeout(ORDER_TIMEOUT, ordering).await;
        let issued = issued.map_err(|_| Error::Timeout(ORDER_TIMEOUT.as_secs()))??;
        self.store(&issued).await?;
        // As a success, this would be renewed every few seconds. A failure has a backoff.
        if !issued.certificate.is_fresh(now()) {
            let why = "the CA's new certificate is already due for renewal. Check the clocks of \
                       the masters' hosts and of the CA";
            return Err(Error::Invalid(why.into()));
        }
        Ok(issued.certificate)
    }

    async fn store(&self, issued: &Issued) -> Result<(), Error> {
        let name = store::secret_name(&self.domain)?;
        let deadline = Instant::now() + STORE_TIMEOUT;
        loop {
            match store::write(&self.handle.instance, &name, issued.pem.as_bytes()).await {
                Err(error) if error.is_temporary() && Instant::now() < deadline => {}
                result => return result,
            }
            sleep(STORE_RETRY).await;
        }
    }

    /// Records why the CA is not asked, which causes no backoff.
    async fn report_obstacle(&self, why: String) {
        if self.due_since.elapsed() < GRACE || self.record.error.as_ref() == Some(&why) {
            return;
        }
        tracing::warn!("cannot order a certificate for {}: {why}", self.domain);
        if let Err(error) = self.record(OrderStep::SelfCheckFailed(why)).await {
            tracing::debug!("cannot record the problem of {}: {error}", self.domain);
        }
    }

    async fn record_issued(&self, certificate: &Certificate) -> Result<(), Error> {
        let step = OrderStep::Issued {
            validity: certificate.validity,
            renew_at: None,
        };
        self.record(step).await?;
        self.handle.signals.issued.notify_one();
        Ok(())
    }

    async fn record(&self, step: OrderStep) -> Result<(), Error> {
        let setup = Arc::clone(&self.setup);
        let is_current = move |services: &Services| is_same_account(services.acme(), &setup.acme);
        let request = RoutingRequest::Order(self.domain.clone(), step);
        self.handle.ask_if(request, is_current).await
    }
}
