//! A CA that fails and limits its clients, and the part of the scheduler's driver that orders
//! certificates from it.

use super::Context;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::time::{Wall, doubled};
use tepui_services::{ACME_SECRET_PREFIX, OrderStep, Request, RoutingRequest, Services, Validity};
use tepui_workload::SecretVersions;

/// The token of the wake-ups at which [`Ca::on_wake`] must be called.
pub(super) const CA_TOKEN: u64 = 2;

const STEP_EVERY: Duration = Duration::from_secs(2);
const LIFETIME_MILLIS: i64 = 6 * 60_000;
const RETRY_AFTER: Duration = Duration::from_secs(5 * 60);

/// Doubling this wait after each failure allows five failures in [`FAILURES_COUNT_FOR`].
const FIRST_WAIT: Duration = Duration::from_secs(2 * 60);
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(3_600);

/// How far the leaders' clocks may differ from the CA's.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The request with this id records the start of the order.
    Starting(u64),
    /// The CA has the order.
    Placed,
    /// The request with this id records that the CA has asked for [`RETRY_AFTER`].
    Limited(u64),
}

#[derive(Debug)]
struct Order {
    domain: String,
    stage: Stage,
    /// When the stage began.
    since: Duration,
}

#[derive(Debug, Default)]
struct History {
    /// The orders since the last certificate.
    failures: u32,
    last_order: Duration,
    limited_until: Duration,
}

#[derive(Debug)]
pub(super) struct Ca {
    rng: Rng,
    order: Option<Order>,
    histories: BTreeMap<String, History>,
    /// The versions of the secrets with the certificates.
    secrets: BTreeMap<String, u64>,
}

fn send(cx: &mut Context<'_>, term: u64, domain: &str, step: OrderStep) -> u64 {
    let request = RoutingRequest::Order(domain.into(), step);
    cx.request_in(term, Request::Routing(request))
}

/// A served domain that needs an automatic certificate, and has no valid one.
pub(super) fn uncertified(leader: &Services, now: Wall) -> Option<String> {
    let apps = leader.published_apps();
    let routes = apps.iter().flat_map(|id| leader.routes(id));
    let automatic = routes.filter(|route| route.acme_thumbprint.is_some());
    let mut domains = automatic.map(|route| route.publication.name());
    domains.find(|domain| {
        let order = leader.certificate_orders().get(domain);
        let validity = order.and_then(|order| order.validity);
        validity.is_none_or(|validity| validity.until <= now)
    })
}

impl Ca {
    pub fn new(rng: Rng) -> Ca {
        Ca {
            rng,
            order: None,
            histories: BTreeMap::new(),
            secrets: BTreeMap::new(),
        }
    }

    /// Abandons the previous leader's order.
    pub fn on_leader(&mut self, cx: &mut Context<'_>, term: u64) {
        if self.order.take().is_some() {
            cx.probe("network.order-interrupted");
        }
        self.list_secrets(cx, term);
    }

    fn list_secrets(&self, cx: &mut Context<'_>, term: u64) {
        let versions = SecretVersions::new(self.secrets.clone());
        cx.request_in(term, Request::Secrets(versions));
    }

    pub fn on_wake(&mut self, cx: &mut Context<'_>) {
        cx.wake_after(STEP_EVERY, CA_TOKEN);
        let Some(term) = cx.term() else { return };
        if self.order.is_none() {
            self.start_order(cx, term);
        } else if let Some(order) = self.order.take_if(|one| matches!(one.stage, Stage::Placed)) {
            self.finish_order(cx, term, order.domain);
        }
    }

    fn start_order(&mut self, cx: &mut Context<'_>, term: u64) {
        let Some((leader, now)) = cx.leader().zip(cx.leader_now()) else {
            return;
        };
        let Some(domain) = leader.due_certificates(now).into_iter().next() else {
            // At the end, an operator does not wait for the backoff.
            if cx.is_healed()
                && let Some(domain) = uncertified(leader, now.wall)
            {
                cx.request_in(term, Request::Routing(RoutingRequest::RetryOrder(domain)));
            }
            return;
        };
        if !cx.is_healed() && self.rng.chance(1, 3) {
            let step = OrderStep::SelfCheckFailed("the DNS record is wrong".into());
            send(cx, term, &domain, step);
            return;
        }
        self.order = Some(Order {
            stage: Stage::Starting(send(cx, term, &domain, OrderStep::Started)),
            domain,
            since: cx.now(),
        });
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answered: u64, is_accepted: bool) {
        let is_answered = |order: &mut Order| match order.stage {
            Stage::Starting(id) | Stage::Limited(id) => id == answered,
            Stage::Placed => false,
        };
        let Some(order) = self.order.take_if(is_answered) else {
            return;
        };
        if !is_accepted {
            return;
        }
        let history = self.histories.entry(order.domain.clone()).or_default();
        if matches!(order.stage, Stage::Limited(_)) {
            history.limited_until = order.since + RETRY_AFTER;
            return;
        }
        if cx.now() >= history.last_order + FAILURES_COUNT_FOR {
            history.failures = 0;
        }
        let mut earliest = history.limited_until;
        if history.failures > 0 {
            cx.probe("network.order-repeated");
            let wait = doubled(FIRST_WAIT, history.failures - 1, FAILURES_COUNT_FOR);
            earliest = earliest.max(history.last_order + wait);
        }
        if !cx.is_healed() && cx.now() + CLOCK_ERROR_MAX < earliest {
            let found = format!("{} is ordered again after {history:?}", order.domain);
            cx.violate("network.orders-back-off", found);
        }
        history.failures += 1;
        history.last_order = order.since;
        self.order = Some(Order {
            stage: Stage::Placed,
            ..order
        });
    }

    fn finish_order(&mut self, cx: &mut Context<'_>, term: u64, domain: String) {
        if !cx.is_healed() && self.rng.chance(3, 5) {
            let retry_after = self.rng.chance(1, 3).then_some(RETRY_AFTER);
            let why = "the CA refuses".into();
            let id = send(cx, term, &domain, OrderStep::Failed { why, retry_after });
            if retry_after.is_some() {
                cx.probe("network.order-limited");
                self.order = Some(Order {
                    domain,
                    stage: Stage::Limited(id),
                    since: cx.now(),
                });
            }
            return;
        }
        self.histories.remove(&domain);
        let version = self.secrets.entry(format!("{ACME_SECRET_PREFIX}{domain}"));
        if *version.and_modify(|version| *version += 1).or_insert(1) > 1 {
            cx.probe("network.certificate-renewed");
        }
        self.list_secrets(cx, term);
        let validity = Validity {
            from: cx.wall(),
            until: Wall(cx.wall().0 + LIFETIME_MILLIS),
        };
        let renew_at = None;
        send(cx, term, &domain, OrderStep::Issued { validity, renew_at });
    }
}
