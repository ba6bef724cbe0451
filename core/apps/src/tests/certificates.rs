//! Tests when certificates are ordered and renewed, and the alerts about them.

use super::ingress::{edited, site, with_balancer};
use super::*;
use tepui_core::time::Wall;
use tepui_workload::SecretVersions;

const DOMAIN: &str = "shop.example";
const MINUTE: Duration = Duration::from_secs(60);

fn automatic(id: &str, domain: &str) -> App {
    edited(site(id, domain), |site| site.tls = Tls::Automatic)
}

fn enable(bench: &mut Bench, ca: &str) {
    bench.route(RoutingRequest::SetAcme(Some(Acme {
        directory: format!("https://{ca}.invalid/directory"),
        thumbprint: "t".repeat(43),
        ..Acme::default()
    })));
}

/// Sends the list of secrets, which has the certificates of `domains`.
fn store(bench: &mut Bench, domains: &[&str]) {
    let secret = |domain| (format!("{ACME_SECRET_PREFIX}{domain}"), 1);
    let versions = SecretVersions::new(domains.iter().map(secret).collect());
    bench.request(Request::Secrets(versions)).unwrap();
}

/// A bench in which the first certificate of [`DOMAIN`] is due.
fn published() -> Bench {
    let mut bench = Bench::new();
    enable(&mut bench, "staging");
    store(&mut bench, &[]);
    bench.deploy(&automatic("/shop/web", DOMAIN));
    bench
}

fn is_due(bench: &Bench) -> bool {
    let due = bench.services.due_certificates(bench.now);
    due.contains(&DOMAIN.into())
}

fn step(bench: &mut Bench, step: OrderStep) {
    bench.route(RoutingRequest::Order(DOMAIN.into(), step));
}

fn fail(bench: &mut Bench, retry_after: Option<Duration>) {
    step(bench, OrderStep::Started);
    let why = "the CA refuses".into();
    step(bench, OrderStep::Failed { why, retry_after });
}

fn in_minutes(bench: &Bench, minutes: i64) -> Wall {
    Wall(bench.now.wall.0 + minutes * 60_000)
}

/// Completes an order with a certificate that is valid for an hour.
fn issue(bench: &mut Bench, renew_at: Option<Wall>) -> Validity {
    let validity = Validity {
        from: bench.now.wall,
        until: in_minutes(bench, 60),
    };
    step(bench, OrderStep::Started);
    store(bench, &[DOMAIN]);
    step(bench, OrderStep::Issued { validity, renew_at });
    validity
}

fn minutes_until_due(bench: &mut Bench) -> u32 {
    for minutes in 0..1_000 {
        if is_due(bench) {
            return minutes;
        }
        bench.wait(MINUTE);
    }
    panic!("no order is due");
}

fn certificate_alert(bench: &Bench) -> Option<String> {
    let mut alerts = bench.services.routing_alerts(bench.now).into_iter();
    let alert = alerts.find(|alert| alert.kind == RoutingAlertKind::Certificate)?;
    Some(alert.text)
}

#[test]
fn an_order_needs_an_account_the_list_of_secrets_and_an_automatic_domain() {
    let mut bench = Bench::new();
    let changed = bench.try_change(put(&automatic("/shop/web", DOMAIN)), false);
    let hints = changed.unwrap().hints;
    assert!(hints.iter().any(|hint| hint.text.contains("acme enable")));
    bench.deploy(&site("/blog/web", "blog.example"));
    store(&mut bench, &[]);
    assert!(!is_due(&bench));
    enable(&mut bench, "staging");
    bench.fail_over();
    assert!(!is_due(&bench));
    store(&mut bench, &[]);
    assert_eq!(bench.services.due_certificates(bench.now), [DOMAIN]);
    let other = RoutingRequest::Order("blog.example".into(), OrderStep::Started);
    assert!(bench.request(Request::Routing(other)).is_err());
}

#[test]
fn leaders_that_crash_during_each_order_make_five_in_the_first_hour() {
    let mut bench = published();
    let mut waits = Vec::new();
    for _ in 0..10 {
        waits.push(minutes_until_due(&mut bench));
        step(&mut bench, OrderStep::Started);
        bench.fail_over();
        store(&mut bench, &[]);
        let again = RoutingRequest::Order(DOMAIN.into(), OrderStep::Started);
        assert!(bench.request(Request::Routing(again)).is_err());
    }
    assert_eq!(waits, [0, 2, 4, 8, 16, 32, 64, 128, 256, 360]);
}

#[test]
fn publishing_a_domain_again_does_not_reset_its_failures() {
    let mut bench = published();
    for _ in 0..4 {
        minutes_until_due(&mut bench);
        fail(&mut bench, None);
    }
    let web = automatic("/shop/web", DOMAIN);
    // Records are deleted when any domain changes.
    for (minutes, other, failures) in [(20, "one.example", Some(4)), (60, "two.example", None)] {
        bench.change(Change::DeleteApp(web.id.clone()));
        bench.wait(minutes * MINUTE);
        bench.deploy(&site("/blog/web", other));
        bench.deploy(&web);
        let order = bench.services.certificate_orders().get(DOMAIN);
        assert_eq!(order.map(|order| order.failures), failures);
    }
}

#[test]
fn the_cas_wait_applies_until_an_operator_retries() {
    let mut bench = published();
    fail(&mut bench, Some(90 * MINUTE));
    let alert = certificate_alert(&bench).unwrap();
    let text = "shop.example has no certificate yet: the CA refuses. The next attempt is at \
                2026-01-01T01:30:01Z, or after `tepui acme retry shop.example`.";
    assert_eq!(alert, text);
    assert_eq!(minutes_until_due(&mut bench), 90);
    fail(&mut bench, Some(90 * MINUTE));
    bench.route(RoutingRequest::RetryOrder(DOMAIN.into()));
    assert!(is_due(&bench));
    fail(&mut bench, None);
    assert_eq!(minutes_until_due(&mut bench), 8);
}

#[test]
fn a_retry_keeps_the_failures_of_a_domain_that_is_published_again() {
    let mut bench = published();
    fail(&mut bench, None);
    bench.route(RoutingRequest::RetryOrder(DOMAIN.into()));
    let web = automatic("/shop/web", DOMAIN);
    bench.change(Change::DeleteApp(web.id.clone()));
    bench.deploy(&site("/blog/web", "one.example"));
    bench.deploy(&web);
    fail(&mut bench, None);
    assert_eq!(minutes_until_due(&mut bench), 4);
}

#[test]
fn a_failed_self_check_is_shown_and_delays_neither_this_domain_nor_others() {
    let mut bench = published();
    bench.deploy(&automatic("/wiki/web", "wiki.example"));
    step(&mut bench, OrderStep::SelfCheckFailed("wrong DNS".into()));
    let alert = certificate_alert(&bench).unwrap();
    assert_eq!(alert, "shop.example has no certificate yet: wrong DNS.");
    let due = bench.services.due_certificates(bench.now);
    assert_eq!(due, ["wiki.example", DOMAIN]);
    issue(&mut bench, None);
    assert_eq!(certificate_alert(&bench), None);
}

#[test]
fn a_renewal_follows_the_ca_within_limits_or_begins_after_two_thirds() {
    for (suggested, expected) in [(None, 40), (Some(25), 25), (Some(59), 50)] {
        let mut bench = published();
        let renew_at = suggested.map(|minutes| in_minutes(&bench, minutes));
        issue(&mut bench, renew_at);
        bench.fail_over();
        store(&mut bench, &[DOMAIN]);
        assert_eq!(minutes_until_due(&mut bench), expected);
    }
}

#[test]
fn a_deleted_certificate_is_ordered_again() {
    let mut bench = published();
    issue(&mut bench, None);
    store(&mut bench, &[]);
    assert!(!is_due(&bench));
    assert_eq!(minutes_until_due(&mut bench), 1);
}

#[test]
fn a_deleted_certificate_stays_due_until_its_replacement_is_recorded() {
    let mut bench = published();
    issue(&mut bench, None);
    store(&mut bench, &[]);
    minutes_until_due(&mut bench);
    step(&mut bench, OrderStep::Started);
    bench.fail_over();
    store(&mut bench, &[DOMAIN]);
    assert_eq!(minutes_until_due(&mut bench), 2);
}

#[test]
fn certificates_that_are_due_at_once_cause_no_loop_of_orders() {
    let mut bench = published();
    let renew_at = Some(bench.now.wall);
    for expected in [2, 4] {
        issue(&mut bench, renew_at);
        assert_eq!(minutes_until_due(&mut bench), expected);
    }
}

#[test]
fn news_about_the_current_certificate_does_not_end_the_backoff_of_its_renewal() {
    let mut bench = published();
    let validity = issue(&mut bench, None);
    minutes_until_due(&mut bench);
    fail(&mut bench, Some(5 * MINUTE));
    let renew_at = None;
    step(&mut bench, OrderStep::Issued { validity, renew_at });
    let alert = certificate_alert(&bench).unwrap();
    assert!(alert.starts_with("The renewal of the certificate of shop.example fails"));
    assert_eq!(minutes_until_due(&mut bench), 5);
}

#[test]
fn another_ca_replaces_all_certificates_even_if_acme_was_disabled_in_between() {
    let mut bench = published();
    issue(&mut bench, None);
    bench.wait(MINUTE);
    for (ca, is_replaced) in [("staging", false), ("production", true)] {
        bench.route(RoutingRequest::SetAcme(None));
        bench.fail_over();
        store(&mut bench, &[DOMAIN]);
        enable(&mut bench, ca);
        assert_eq!(is_due(&bench), is_replaced);
    }
}

#[test]
fn without_acme_a_certificate_stays_in_use_and_causes_a_warning_before_it_expires() {
    let mut bench = published();
    issue(&mut bench, None);
    bench.route(RoutingRequest::SetAcme(None));
    let route = bench.services.routes(&path("/shop/web")).remove(0);
    assert_eq!(route.certificate_secret.unwrap(), "tepui-acme/shop.example");
    assert_eq!(route.acme_thumbprint, None);
    bench.wait(49 * MINUTE);
    assert_eq!(certificate_alert(&bench), None);
    bench.wait(MINUTE);
    let text = "The certificate of shop.example expires at 2026-01-01T01:00:01Z. Run `tepui acme \
                enable` to renew it.";
    assert_eq!(certificate_alert(&bench).unwrap(), text);
    bench.wait(10 * MINUTE);
    assert!(certificate_alert(&bench).unwrap().contains("expired at"));
}

#[test]
fn a_supplied_certificate_causes_a_warning_in_its_last_three_weeks() {
    let mut bench = with_balancer();
    let own = |site: &mut Site| site.tls = Tls::Secret("own".into());
    bench.deploy(&edited(site("/shop/web", DOMAIN), own));
    for (days_left, warns) in [(22, false), (20, true)] {
        let certificate = ServedCertificate {
            app: path("/shop/web"),
            domain: DOMAIN.into(),
            validity: Validity {
                from: in_minutes(&bench, -365 * 24 * 60),
                until: in_minutes(&bench, days_left * 24 * 60),
            },
        };
        let report = BalancerReport {
            problems: Vec::new(),
            certificates: vec![certificate],
            notes: Vec::new(),
        };
        let name = "edge/1".into();
        bench.route(RoutingRequest::BalancerReport { name, report });
        assert_eq!(certificate_alert(&bench).is_some(), warns);
    }
}
