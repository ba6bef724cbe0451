//! Tests the claims of apps, and apps whose tasks are preempted.

use super::*;
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Claim, ClaimState, ClaimStatus, Reason};
use tepui_core::resources::Scalar;
use tepui_core::scheduler::replicated::Replicated;

fn with_cpus(app: &App, cpus: u32) -> App {
    App {
        cpus: Scalar::from_units(cpus),
        ..app.clone()
    }
}

/// The claims that the master has last received.
fn claims(bench: &Bench) -> &[Claim] {
    let last = bench.calls.iter().rev().find_map(|call| match call {
        Call::Claims(claims) => Some(claims.as_slice()),
        _ => None,
    });
    last.unwrap_or_default()
}

fn preempt(bench: &mut Bench, task_id: &TaskId) {
    let reason = Some(Reason::ContainerPreempted);
    bench.report(task_id, TaskState::Killing);
    bench.report_fully(task_id, TaskState::Killed, None, reason);
}

#[test]
fn an_app_claims_its_missing_tasks_until_they_are_launched() {
    let mut bench = Bench::new();
    bench.change(put(&with_cpus(&app("/web", 5), 60)));
    bench.wait(SECOND);
    let claim = &claims(&bench)[0];
    assert_eq!((&*claim.name, claim.count), ("/web", 5));
    assert_eq!(claim.role.as_str(), "services");
    assert_eq!(bench.start().len(), 3);
    assert_eq!(claims(&bench)[0].count, 2);
    let status = ClaimStatus {
        name: "/web".into(),
        state: ClaimState::Preempting,
        holds: Vec::new(),
        victims: 2,
        until: None,
        closed: Vec::new(),
        waits_for_guarantees: false,
    };
    let step = &mut Writes::default();
    bench.services.on_claims(bench.now, &[status], step);
    assert!(bench.why("/web").contains("stopping 2 preemptible tasks"));
    bench.start();
    assert_eq!(claims(&bench), []);
}

/// An app with one task on each of 150 agents, which waits for 50 more agents.
fn waiting_for_agents(state: ClaimState) -> Bench {
    let mut bench = Bench::new();
    bench.agents = 150;
    let mut web = app("/web", 200);
    web.constraints = constraint(&["hostname", "UNIQUE"]);
    web.health_checks = vec![HealthCheck {
        protocol: HealthProtocol::Http,
        interval: SECOND,
        ..HealthCheck::default()
    }];
    bench.change(put(&web));
    assert_eq!(bench.start().len(), 150);
    bench.wait(2 * SECOND);
    let status = ClaimStatus {
        name: "/web".into(),
        state,
        holds: Vec::new(),
        victims: 0,
        until: None,
        closed: Vec::new(),
        waits_for_guarantees: false,
    };
    let step = &mut Writes::default();
    bench.services.on_claims(bench.now, &[status], step);
    bench
}

/// Lets 30 agents join one by one. Returns how many claims the master has received meanwhile.
fn claims_while_agents_join(bench: &mut Bench) -> usize {
    bench.calls.clear();
    for _ in 0..30 {
        bench.first_agent = bench.agents;
        bench.agents += 1;
        assert_eq!(bench.start().len(), 1);
    }
    let is_claim = |call: &&Call| matches!(call, Call::Claims(claims) if !claims.is_empty());
    bench.calls.iter().filter(is_claim).count()
}

#[test]
fn a_large_app_does_not_replace_its_claim_for_each_launch() {
    let mut bench = waiting_for_agents(ClaimState::Impossible);
    assert!(claims_while_agents_join(&mut bench) <= 6);
    // An outdated claim would stop tasks for instances that have started.
    assert_eq!(claims(&bench), []);
    bench.wait(2 * SECOND);
    let claim = &claims(&bench)[0];
    assert_eq!((claim.count, claim.avoid.len()), (20, 180));
}

#[test]
fn the_probes_of_a_large_app_do_not_interrupt_its_claim() {
    let mut bench = waiting_for_agents(ClaimState::Waiting);
    for _ in 0..3 {
        bench.wait(SECOND);
        assert!(bench.probes.len() >= 150);
        bench.answer_probes(200);
        assert_eq!(claims(&bench).len(), 1);
    }
}

#[test]
fn a_large_app_keeps_its_claim_if_tasks_were_stopped_for_it() {
    let mut bench = waiting_for_agents(ClaimState::Preempting);
    assert!(claims_while_agents_join(&mut bench) >= 30);
    assert_eq!(claims(&bench)[0].count, 20);
}

#[test]
fn during_its_backoff_an_app_claims_only_what_its_task_has_freed() {
    let mut bench = Bench::new();
    let mut web = app("/web", 1);
    web.cpus = Scalar::from_units(1);
    web.backoff.first = 10 * SECOND;
    bench.deploy(&web);
    bench.report(&bench.task_ids("/web")[0], TaskState::Failed);
    bench.wait(5 * SECOND);
    let dormant = |bench: &Bench| Vec::from_iter(claims(bench).iter().map(|one| one.is_dormant));
    assert_eq!(dormant(&bench), [true]);
    bench.wait(20 * SECOND);
    assert_eq!(dormant(&bench), [false]);
}

/// Starts the missing task of `/web`, and lets it crash after a second.
fn crash(bench: &mut Bench) {
    let started = bench.start();
    bench.wait(SECOND);
    bench.report(&started[0], TaskState::Failed);
}

fn full_claims(bench: &Bench) -> Vec<Claim> {
    let mut all = claims(bench).to_vec();
    all.retain(|claim| !claim.takes_only_own);
    all
}

/// An app whose backoff is always one second, after its third crash in a row.
fn crash_looping() -> (Bench, App) {
    let mut bench = Bench::new();
    let mut web = with_cpus(&app("/web", 1), 1);
    web.backoff.first = SECOND;
    web.backoff.max = SECOND;
    bench.change(put(&web));
    for _ in 0..2 {
        crash(&mut bench);
        bench.wait(2 * SECOND);
        assert_eq!(full_claims(&bench).len(), 1);
    }
    crash(&mut bench);
    bench.wait(2 * SECOND);
    assert_eq!(full_claims(&bench), []);
    (bench, web)
}

#[test]
fn an_app_that_keeps_crashing_claims_less_and_less_often() {
    let (mut bench, _) = crash_looping();
    assert!(bench.why("/web").contains("in the next 28 s"));
    bench.fail_over();
    let mut pauses = Vec::new();
    for _ in 0..5 {
        let mut seconds = 0;
        while full_claims(&bench).is_empty() {
            assert!(seconds < 1_000, "the app must claim again");
            bench.wait(10 * SECOND);
            seconds += 10;
        }
        pauses.push(seconds);
        crash(&mut bench);
    }
    assert!(pauses.is_sorted() && pauses[0] >= 30, "{pauses:?}");
    assert!(pauses[4] >= 240, "{pauses:?}");
}

#[test]
fn a_stable_task_or_a_new_version_ends_the_pause_of_a_claim() {
    let (mut bench, web) = crash_looping();
    bench.try_change(put(&with_cmd(&web, "two")), true).unwrap();
    bench.wait(SECOND);
    assert_eq!(full_claims(&bench).len(), 1);

    let (mut bench, web) = crash_looping();
    bench.wait(600 * SECOND);
    crash(&mut bench);
    bench.wait(2 * SECOND);
    assert_eq!(bench.start().len(), 1);
    let larger = App {
        instances: 2,
        ..web
    };
    bench.try_change(put(&larger), true).unwrap();
    bench.wait(50 * SECOND);
    assert_eq!(full_claims(&bench), []);
    bench.wait(80 * SECOND);
    assert_eq!(full_claims(&bench).len(), 1);
}

#[test]
fn an_app_that_keeps_crashing_still_claims_what_its_task_has_freed() {
    let (bench, _) = crash_looping();
    let own = &claims(&bench)[0];
    assert!(own.takes_only_own && !own.is_dormant);
    assert_eq!(own.replaces[0].task_id, bench.launched[2].task_id);
}

#[test]
fn a_reservation_that_must_grow_claims_the_difference_on_its_agent() {
    let mut bench = Bench::new();
    let db = with_cpus(&resident("/db", 1), 1);
    bench.deploy(&db);
    bench.change(put(&with_cpus(&db, 3)));
    bench.wait(SECOND);
    let claim = &claims(&bench)[0];
    assert_eq!((claim.amounts.milli("cpus"), claim.count), (2_000, 1));
    assert_eq!(claim.only, [bench.launched[0].agent_id.clone()]);
    // No task starts on this offer, but the resources are reserved.
    assert_eq!(bench.offer(), []);
    assert_eq!(claims(&bench), []);
}

#[test]
fn an_app_for_every_agent_claims_on_the_agents_that_lack_its_task() {
    let mut bench = Bench::new();
    let logs = App {
        every_agent: true,
        ..with_cpus(&app("/logs", 1), 1)
    };
    bench.change(put(&logs));
    let started = bench.start();
    bench.wait(2 * SECOND);
    assert_eq!(claims(&bench), []);
    preempt(&mut bench, &started[0]);
    bench.wait(SECOND);
    assert_eq!(claims(&bench)[0].only, [bench.launched[0].agent_id.clone()]);
    assert_eq!(bench.start().len(), 1);
    assert_eq!(claims(&bench), []);
}

#[test]
fn preempted_canaries_cause_no_backoff_and_no_failed_deployment() {
    let mut bench = Bench::new();
    let web = App {
        rollout: Rollout {
            deadline: Some(60 * SECOND),
            canaries: 1,
            ..Rollout::default()
        },
        ..app("/web", 3)
    };
    bench.deploy(&web);
    bench.change(put(&with_cmd(&web, "two")));
    for _ in 0..5 {
        let canaries = bench.start();
        assert_eq!(canaries.len(), 1);
        preempt(&mut bench, &canaries[0]);
    }
    let view = bench.view("/web");
    assert!(view.failed_deployment.is_none() && view.last_failure.is_none());
    assert_eq!(bench.services.deployments().len(), 1);
}

#[test]
fn an_app_does_not_wait_for_a_reservation_whose_offer_was_rescinded() {
    let mut bench = Bench::new();
    bench.change(put(&with_cpus(&resident("/db", 1), 1)));
    let first = bench.offer()[0].task_id.clone();
    let reason = Some(Reason::InvalidOffers);
    bench.report_fully(&first, TaskState::Dropped, None, reason);
    bench.reserved.clear();
    assert_eq!(bench.offer().len(), 1);
}
