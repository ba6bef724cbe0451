//! Tests dependencies, load balancers, certificates, and how outages are reported.

use crate::{failures, passes, plan, run};
use tepui_sim::explain::{Filter, story};

const CHECK: &str = "intervalSeconds: 2, timeoutSeconds: 1, maxConsecutiveFailures: 2";

/// A database on agent-1, a web app on agent-2, and a load balancer on agent-3.
fn site(web: &str, apps: &str, rest: &str) -> String {
    format!(
        "cluster: {{ masters: 1, agents: 3 }}
workload:
  - apps: {{ schedulers: 1, balancers: [agent-3], placed: {{ /db: [agent-1], /web: [agent-2] }},
      definitions: [{{ id: /db, cmd: x }}, {{ id: /web, cmd: x, {web} }}],
      behave: {{ /web: {{ needs: /db }} }}, {apps} }}
{rest}"
    )
}

fn published(rest: &str) -> String {
    site("publish: [a.example]", "", rest)
}

#[test]
fn an_app_is_down_for_as_long_as_it_cannot_reach_its_dependency() {
    let text = published("faults: [{ at: 20s, partition: { isolate: agent-1 }, for: 10s }]");
    let outcome = passes(&text, 1);
    let expected = [
        "a.example did not answer for 10s, from 20s to 30s.",
        "/web had no ready instance for 10s, from 20s to 30s.",
    ];
    assert_eq!(outcome.outage_sentences(), expected);
    assert!(outcome.answering_domains()["a.example"]);
    let page = story(&plan(&text).unwrap(), &outcome).html(&Filter::default());
    assert!(page.contains(&format!("Passed. {}", expected[0])));
}

#[test]
fn checks_fail_with_the_dependency_and_pass_again_with_it() {
    for protocol in ["HTTP", "MESOS_HTTP, delaySeconds: 1"] {
        let kills = |lasts: &str| {
            let web = format!("healthChecks: [{{ protocol: {protocol}, {CHECK} }}]");
            let fault = format!("faults: [{{ at: 20s, fail_checks: /db, for: {lasts} }}]");
            passes(&site(&web, "", &fault), 1).counts["tasks_killed"]
        };
        assert_eq!([kills("1s"), kills("20s")], [0, 1], "{protocol}");
    }
}

#[test]
fn a_domain_outlasts_the_control_plane_and_an_update() {
    let web = format!("publish: [a.example], healthChecks: [{{ protocol: HTTP, {CHECK} }}]");
    let rest = "faults:
  - { at: 20s, crash: [services, master-1, agent-3], for: 20s }
operations: [{ at: 70s, restart_app: /web }]
expect: { answering: { a.example: 0s } }";
    for seed in 1..=3 {
        passes(&site(&web, "", rest), seed);
    }
}

#[test]
fn a_domain_that_is_down_at_the_end_fails_whatever_is_tolerated() {
    let text = published(
        "faults: [{ at: 20s, power_cut: agent-3 }]
liveness: { heal: false }
expect: { answering: { a.example: 10s } }",
    );
    let outcome = run(&text, 1);
    assert!(!outcome.answering_domains()["a.example"]);
    let found = failures(&outcome);
    let wanted = "to the end of the run, because no load balancer is up";
    assert!(found.contains(wanted), "{found}");
}

#[test]
fn only_an_automatic_certificate_is_renewed() {
    let web = "publish: [a.example, new.example, { domain: own.example, tls: { secret: tls } }]";
    let expiries = "certificates_expire: { a.example: 30s, own.example: 30s }";
    let outcome = passes(&site(web, expiries, "liveness: { after: 1min }"), 1);
    let domains = Vec::from_iter(outcome.answering_domains());
    let expected = [
        ("a.example", true),
        ("new.example", true),
        ("own.example", false),
    ];
    assert_eq!(domains, expected);
    let early = failures(&run(&site(web, expiries, "liveness: { after: 20s }"), 1));
    assert!(
        early.contains("own.example 30s: the run ended earlier"),
        "{early}"
    );
}

#[test]
fn an_app_that_is_scaled_to_zero_has_no_outage() {
    let text = site(
        "",
        "",
        "operations: [{ at: 20s, scale: { app: /web, instances: 0 } }]",
    );
    assert_eq!(passes(&text, 1).outage_sentences(), [""; 0]);
}

#[test]
fn unknown_names_are_refused() {
    let text = published("expect: { answering: { a.example: 0s } }");
    for (right, wrong, wanted) in [
        ("a.example: 0s", "b.example: 0s", "did you mean 'a.example'"),
        (
            "needs: /db",
            "needs: [/db, /dc]",
            "needs: '/dc' is not defined",
        ),
        ("needs: /db", "needs: /web", "would wait for itself"),
        ("[agent-3]", "[agent-4]", "no agent is called 'agent-4'"),
        ("[agent-3]", "[]", "`answering` needs a load balancer"),
    ] {
        let why = plan(&text.replace(right, wrong)).unwrap_err().to_string();
        assert!(why.contains(wanted), "{why}");
    }
}
