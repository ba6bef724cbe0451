//! The protocol of one order, from its creation to the certificate (RFC 8555, section 7.4).

use super::ca::{Ca, with_fresh_nonce};
use super::certificate::Certificate;
use super::error::{Error, Refusal};
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType,
    Identifier, NewOrder, Order, OrderStatus, Problem,
};
use rcgen::{CertificateParams, DistinguishedName};
use std::time::Duration;
use tepui_security::certificates::{Key, from_pem, to_pem};
use tokio::time::{Instant, sleep};

/// The bounds of the pause between two polls of an order.
const POLL_MIN: Duration = Duration::from_millis(200);
const POLL_MAX: Duration = Duration::from_secs(5);

/// The longest `Retry-After` that an order waits for. A longer one on an error ends the order.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The number of temporary failures in a row that end an order.
const FAILURES_MAX: u32 = 8;

/// A new certificate.
pub struct Issued {
    pub certificate: Certificate,
    /// The chain, and the private key.
    pub pem: String,
}

/// Orders a certificate with a new key. The caller sets the time limit.
pub async fn obtain(
    ca: &Ca,
    account: &Account,
    domain: &str,
    replaces: Option<CertificateIdentifier<'static>>,
) -> Result<Issued, Error> {
    let cannot_sign = |why: String| Error::Invalid(format!("cannot create a key: {why}"));
    let key = Key::generate().map_err(|why| cannot_sign(why.to_string()))?;
    let request = signing_request(domain, &key).map_err(|why| cannot_sign(why.to_string()))?;
    let mut order = create(account, domain, replaces).await?;
    let chain = complete(ca, &mut order, &request).await?;
    // Keep only the certificates, in case the CA has added a key (RFC 8555, section 11.4).
    let chain = from_pem(&chain).map_err(Error::protocol)?;
    match Certificate::parse(&chain[0], domain) {
        Some(certificate) if certificate.public_key == key.public() => Ok(Issued {
            certificate,
            pem: to_pem(&chain) + &key.to_pem(),
        }),
        _ => Err(Error::protocol(
            "its certificate is for another domain or key",
        )),
    }
}

fn signing_request(domain: &str, key: &Key) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([domain.to_owned()])?;
    // A common name is optional, and could not hold a domain of more than 64 bytes.
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(key)?.der().to_vec())
}

async fn create(
    account: &Account,
    domain: &str,
    replaces: Option<CertificateIdentifier<'static>>,
) -> Result<Order, Error> {
    let identifiers = [Identifier::Dns(domain.to_owned())];
    if let Some(replaces) = replaces {
        let renewal = NewOrder::new(&identifiers).replaces(replaces);
        match with_fresh_nonce(|| account.new_order(&renewal)).await {
            Ok(order) => return Ok(order),
            Err(Error::Refused(refusal)) if refusal.is_rate_limit() => {
                return Err(Error::Refused(refusal));
            }
            Err(error) if error.retry_after().is_some() => return Err(error),
            // The CA may not support ARI, or the previous certificate may be from another CA or
            // account, or an order that was interrupted may have replaced it already.
            Err(error) => tracing::debug!("orders {domain} without `replaces`: {error}"),
        }
    }
    let new = NewOrder::new(&identifiers);
    with_fresh_nonce(|| account.new_order(&new)).await
}

/// Polls the order until it has a certificate, and returns the chain in PEM.
async fn complete(ca: &Ca, order: &mut Order, request: &[u8]) -> Result<String, Error> {
    let started = Instant::now();
    let mut failures = 0;
    let mut result = advance(order, request).await;
    loop {
        let requested = match result {
            Ok(Some(chain)) => return Ok(chain),
            Ok(None) => {
                failures = 0;
                ca.requested_pause()
            }
            Err(error) => {
                failures += 1;
                let is_soon = error
                    .retry_after()
                    .is_none_or(|wait| wait <= REQUESTED_PAUSE_MAX);
                let is_final = order.state().status == OrderStatus::Invalid;
                if !error.is_temporary() || !is_soon || is_final || failures == FAILURES_MAX {
                    return Err(error);
                }
                error.retry_after()
            }
        };
        let own = (started.elapsed() / 4).clamp(POLL_MIN, POLL_MAX);
        sleep(
            requested
                .unwrap_or_default()
                .clamp(own, REQUESTED_PAUSE_MAX),
        )
        .await;
        let refreshed = order.refresh().await.map(drop);
        result = match refreshed {
            Ok(()) => advance(order, request).await,
            Err(error) => Err(error.into()),
        };
    }
}

/// Does what the order's state requires. It can be repeated after a failure, once the state was
/// fetched again.
async fn advance(order: &mut Order, request: &[u8]) -> Result<Option<String>, Error> {
    let status = order.state().status;
    match status {
        OrderStatus::Pending => start_challenges(order).await?,
        OrderStatus::Ready => order.finalize_csr(request).await?,
        OrderStatus::Processing => {}
        OrderStatus::Valid => return Ok(order.certificate().await?),
        OrderStatus::Invalid => return Err(why_invalid(order).await),
    }
    Ok(None)
}

fn challenge_error(problem: &Problem) -> Error {
    Error::Refused(Refusal {
        is_of_challenge: true,
        ..Refusal::of(problem)
    })
}

async fn start_challenges(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        // The CA may reuse a valid authorization of a previous order.
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let Some(mut challenge) = authorization.challenge(ChallengeType::Http01) else {
            let why = "the CA offers no HTTP-01 challenge for this domain. Choose another CA, or \
                       set `tls` to a secret with a certificate";
            return Err(Error::Invalid(why.into()));
        };
        if challenge.status != ChallengeStatus::Pending {
            continue;
        }
        match challenge.set_ready().await {
            Ok(()) => {}
            // The response has the challenge's error. The CA may retry the validation (RFC 8555,
            // section 8.2), so only the order's state decides. A rejected nonce also ends up here,
            // and the next poll repeats the request.
            Err(instant_acme::Error::Api(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The error of a challenge is more specific than that of the order, which may have none.
async fn why_invalid(order: &mut Order) -> Error {
    let of_order = order.state().error.as_ref().map(challenge_error);
    let mut authorizations = order.authorizations();
    while let Some(Ok(authorization)) = authorizations.next().await {
        let mut challenges = authorization.challenges.iter();
        if let Some(problem) = challenges.find_map(|challenge| challenge.error.as_ref()) {
            return challenge_error(problem);
        }
    }
    let unexplained = "the CA has rejected the order without a reason. Check the CA's log";
    of_order.unwrap_or_else(|| Error::Invalid(unexplained.into()))
}
