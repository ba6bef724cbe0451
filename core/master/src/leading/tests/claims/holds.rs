//! Capacity that is held without victims, and offers that frameworks keep.

use super::super::operator::{drain, quota, update};
use super::*;
use tepui_core::message::Reject;
use tepui_core::model::CLAIMS_MAX;

fn gang(name: &str, of_role: &str) -> Claim {
    Claim {
        count: 2,
        together: true,
        role: role(of_role),
        ..claim(name, "cpus:4")
    }
}

#[test]
fn a_hold_gathers_what_becomes_free_and_keeps_what_is_declined() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[1, 1, 1, 1]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    (cluster.harness).call(BATCH, Call::Revive { roles: Vec::new() });
    for (task, held) in [("a0", 1), ("a1", 2)] {
        cluster.end(task, TaskState::Finished);
        assert_eq!(cluster.offered_cpus(&cluster.web), [held]);
        cluster.decline(WEB);
        assert_eq!(cluster.held_cpus(), [held]);
        assert_eq!(cluster.state("/shop"), ClaimState::Holding);
    }
    (cluster.harness).call(WEB, Call::Revive { roles: Vec::new() });
    cluster.wait(1);
    assert_eq!(cluster.offered_cpus(&cluster.web), [2]);
    cluster.decline(WEB);
    cluster.end("a2", TaskState::Finished);
    assert_eq!(cluster.offered_cpus(&cluster.web), [3]);
    assert_eq!(cluster.state("/shop"), ClaimState::Ready);
    assert_eq!(cluster.offered_cpus(&cluster.batch).iter().sum::<i64>(), 0);
    assert!(cluster.preempted().is_empty());
}

#[test]
fn a_hold_follows_the_agent_that_lacks_least() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[3], &[2, 2]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    cluster.decline(WEB);
    assert_eq!(cluster.held_cpus(), [1, 0]);
    cluster.end("b0", TaskState::Finished);
    cluster.decline(WEB);
    assert_eq!(cluster.held_cpus(), [0, 2]);
}

#[test]
fn no_hold_waits_for_tasks_that_never_end() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[2]]);
    let mut info = in_role("batch");
    info.id = Some(cluster.batch.clone());
    info.capabilities.long_running = true;
    let call = Call::UpdateFramework {
        framework: Arc::new(info),
        suppressed_roles: [role("batch")].into(),
    };
    assert_eq!(cluster.harness.ask(BATCH, call), Ok(()));
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    assert_eq!(cluster.state("/shop"), ClaimState::Waiting);
    assert_eq!(cluster.held_cpus(), [0]);
}

#[test]
fn a_hold_ends_and_pauses_as_long_as_it_lasted() {
    let mut cluster = Cluster::new(&config(Some(20)), &[&[2]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    cluster.decline(WEB);
    assert_eq!(cluster.held_cpus(), [2]);
    cluster.wait(20);
    assert_eq!(cluster.held_cpus(), [0]);
    cluster.wait(15);
    assert_eq!(cluster.state("/shop"), ClaimState::Waiting);
    cluster.wait(5);
    assert_eq!(cluster.state("/shop"), ClaimState::Holding);
    cluster.decline(WEB);
    cluster.harness.disconnect(WEB);
    assert_eq!(cluster.held_cpus(), [0]);
}

#[test]
fn a_lower_limit_releases_what_is_held() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[2]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    cluster.decline(WEB);
    let limit = update(&[quota("web", "", "cpus:1")], false);
    assert_eq!(cluster.harness.operator(limit), DONE);
    cluster.wait(1);
    assert_eq!(cluster.held_cpus(), [0]);
    assert_eq!(cluster.state("/shop"), ClaimState::OverQuota);
}

#[test]
fn a_lowered_claim_releases_its_surplus_although_a_launch_postpones_its_plan() {
    let shop = |count| Claim {
        count,
        ..claim("/shop", "cpus:3")
    };
    let mut cluster = Cluster::new(&config(Some(300)), &[&[2], &[2]]);
    cluster.claim(WEB, &[shop(2)]);
    let offer = cluster.offers(&cluster.web).remove(0);
    let mut lowered = shop(1);
    lowered.avoid.push(cluster.agents[0].clone());
    cluster.harness.call(WEB, Call::Claims([lowered].into()));
    let other = sized("other", &offer.agent_id, "cpus:0.5");
    cluster.harness.accept(WEB, &offer.id, &[other]);
    cluster.harness.wait(Duration::from_millis(100));
    let views = cluster.harness.leading.claims(cluster.harness.at());
    let parts = views[0]
        .status
        .holds
        .iter()
        .map(|hold| (&hold.agent_id, hold.parts));
    assert_eq!(Vec::from_iter(parts), [(&cluster.agents[1], 1)]);
}

#[test]
fn of_two_gangs_only_the_older_one_holds() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[2], &[2]]);
    cluster.claim(WEB, &[gang("older", "web")]);
    cluster.decline(WEB);
    cluster.claim(BATCH, &[gang("younger", "batch")]);
    assert_eq!(cluster.state("younger"), ClaimState::Waiting);
    cluster.end("a0", TaskState::Finished);
    cluster.decline(WEB);
    cluster.end("b0", TaskState::Finished);
    assert_eq!(cluster.offered_cpus(&cluster.web), [4, 4]);
}

#[test]
fn a_claim_takes_what_a_preemptible_role_has_gathered() {
    let mut cluster = Cluster::marked(&[&[2], &[2]]);
    let reservation = Claim {
        hold_for: Some(Duration::from_secs(3600)),
        ..gang("queued", "batch")
    };
    cluster.claim(BATCH, &[reservation]);
    cluster.decline(BATCH);
    assert_eq!(cluster.held_cpus(), [2, 2]);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.offered_cpus(&cluster.web), [2]);
    assert!(cluster.preempted().is_empty());
}

#[test]
fn a_framework_with_a_smaller_share_has_its_turn_first() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[2]]);
    (cluster.harness).call(WEB, Call::Revive { roles: Vec::new() });
    cluster.wait(1);
    let small = sized("small", &cluster.agents[0], "cpus:1");
    let offer = cluster.offers(&cluster.web).remove(0);
    cluster.harness.accept(WEB, &offer.id, &[small]);
    let large = Claim::new("large", role("batch"), resources("cpus:3").quantities());
    cluster.claim(BATCH, &[large]);
    cluster.wait(25);
    assert_eq!(cluster.state("large"), ClaimState::Waiting);
    cluster.wait(5);
    assert_eq!(cluster.state("large"), ClaimState::Holding);
}

#[test]
fn a_claim_takes_an_offer_from_a_hoarder() {
    let mut cluster = Cluster::marked(&[&[]]);
    (cluster.harness).call(BATCH, Call::Revive { roles: Vec::new() });
    cluster.wait(11);
    let hoarders = cluster.harness.leading.hoarders(cluster.harness.at());
    assert_eq!(hoarders.len(), 1);
    assert_eq!(hoarders[0].framework_id, cluster.batch);
    assert_eq!(hoarders[0].amounts.milli("cpus"), 4000);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    assert_eq!(cluster.offered_cpus(&cluster.web), [3]);
}

#[test]
fn an_offer_timeout_gives_others_a_turn() {
    let mut config = config(None);
    config.offer_timeout = Some(Duration::from_secs(10));
    let mut cluster = Cluster::new(&config, &[&[2]]);
    // `web` has the smaller share, so the order alone would always choose it.
    for from in [WEB, BATCH] {
        (cluster.harness).call(from, Call::Revive { roles: Vec::new() });
    }
    cluster.wait(1);
    assert_eq!(cluster.offered_cpus(&cluster.web), [2]);
    cluster.wait(11);
    assert_eq!(cluster.offered_cpus(&cluster.batch), [2]);
}

#[test]
fn a_reservation_learns_which_agents_are_closed() {
    let mut cluster = Cluster::new(&config(None), &[&[4], &[4]]);
    let reservation = Claim {
        hold_for: Some(Duration::from_secs(3600)),
        ..claim("queued", "cpus:4")
    };
    cluster.claim(WEB, &[reservation]);
    let request = drain(&cluster.agents[1], false);
    assert_eq!(cluster.harness.operator(request), DONE);
    cluster.wait(1);
    let said = cluster.harness.take();
    let last = said.iter().rev().find_map(|effect| match effect {
        Effect::ToScheduler {
            message: ToScheduler::Claims(statuses),
            ..
        } => statuses.first(),
        _ => None,
    });
    assert_eq!(last.unwrap().closed, cluster.agents[1..]);
}

#[test]
fn invalid_claims_are_rejected_whole() {
    let mut cluster = Cluster::marked(&[&[4]]);
    let good = claim("/shop", "cpus:1");
    let many = (0..=CLAIMS_MAX).map(|number| claim(&number.to_string(), "cpus:1"));
    let sets = [
        Vec::from([good.clone(), good.clone()]),
        Vec::from([good.clone(), claim("/nothing", "")]),
        Vec::from([good.clone(), claim("two\nlines", "cpus:1")]),
        Vec::from([good, gang("foreign", "batch")]),
        many.collect(),
    ];
    for claims in sets {
        let answer = cluster.harness.ask(WEB, Call::Claims(claims));
        assert!(matches!(answer, Err(Reject::Invalid(_))), "{answer:?}");
    }
    assert_eq!(cluster.harness.leading.claims(cluster.harness.at()), []);
}
