//! Many claims, and many agents.

use super::super::operator::{quota, update};
use super::groups::in_group;
use super::speed::{call, handle, large, run};
use super::*;
use tepui_core::message::operator::RequestId;
use tepui_core::model::CLAIMS_MAX;

fn many(of_role: &str, amounts: &str) -> Vec<Claim> {
    let claims = (0..CLAIMS_MAX).map(|number| Claim {
        role: role(of_role),
        ..claim(&number.to_string(), amounts)
    });
    claims.collect()
}

fn full(at: usize, agent: &AgentId) -> TaskInfo {
    sized(&alloc::format!("t{at}"), agent, "cpus:4")
}

#[test]
fn denied_claims_leave_room_for_the_others() {
    let mut cluster = Cluster::marked(&[&[4]]);
    for from in 20..36 {
        cluster.subscribe_as(from, "team", &[Verb::Run]);
        (cluster.harness).call(from, Call::Claims(many("web", "cpus:1")));
    }
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.preempted(), ["a0"]);
    assert_eq!(cluster.state("0"), ClaimState::Denied);
}

#[test]
fn claims_beyond_the_limit_are_dropped_except_those_of_apps_and_jobs() {
    let mut cluster = Cluster::marked(&[]);
    for from in 20..36 {
        cluster.subscribe_as(from, "team", &[Verb::Run, Verb::Operate]);
        (cluster.harness).call(from, Call::Claims(many("web", "cpus:1")));
    }
    cluster.subscribe_as(13, "service/marathon", &[Verb::Run]);
    for (from, count) in [(WEB, 4096), (13, 4097)] {
        let call = Call::Claims([claim("/shop", "cpus:1")].into());
        assert_eq!(cluster.harness.ask(from, call), Ok(()));
        let views = cluster.harness.leading.claims(cluster.harness.at());
        assert_eq!(views.len(), count);
    }
}

#[test]
fn an_unmarked_role_is_served_first_although_its_claim_is_newer() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[4]]);
    cluster.mark("web", true);
    cluster.claim(WEB, &[claim("older", "cpus:4")]);
    let newer = Claim {
        role: role("batch"),
        ..claim("newer", "cpus:4")
    };
    cluster.claim(BATCH, &[newer]);
    cluster.harness.register(1);
    cluster.wait(1);
    assert_eq!(cluster.offered_cpus(&cluster.batch), [4]);
    assert!(cluster.offers(&cluster.web).is_empty());
}

#[test]
fn a_new_claim_does_not_wait_for_a_round_of_all_others() {
    let mut harness = large(1000, |at, agent| [full(at, agent)].into());
    // Each of these visits all agents, so that a round takes more than a second.
    call(
        &mut harness,
        WEB,
        Call::Claims(many("web", "cpus:9")[1..].into()),
    );
    call(&mut harness, BATCH, Call::Claims(many("batch", "cpus:9")));
    run(&mut harness, 5000);
    let views = harness.leading.claims(harness.at());
    let mut states = views.iter().map(|view| view.status.state);
    assert!(states.all(|state| state == ClaimState::Impossible));
    let mut claims = many("web", "cpus:9");
    claims.remove(0);
    claims.push(claim("/shop", "cpus:2"));
    call(&mut harness, WEB, Call::Claims(claims));
    run(&mut harness, 500);
    assert_eq!(harness.leading.preemptions(), 1);
}

#[test]
fn a_search_continues_beyond_many_agents_without_victims() {
    // The guarantee protects the group. The single task's agent lacks most, so it comes last.
    let mut harness = large(1100, |at, agent| match at {
        0 => [full(at, agent)].into(),
        _ => [in_group(sized(&alloc::format!("t{at}"), agent, "cpus:3"))].into(),
    });
    let request = update(&[quota("batch", "cpus:100", "")], false);
    let id = RequestId(100);
    handle(&mut harness, Input::Operator { id, request });
    call(
        &mut harness,
        WEB,
        Call::Claims([claim("/shop", "cpus:4")].into()),
    );
    run(&mut harness, 1000);
    assert_eq!(harness.leading.preemptions(), 1);
}

/// A gang of `web` holds one CPU on each of 100 agents, and has just declined their offers.
fn declining_gang() -> (Cluster, Vec<AgentId>) {
    let mut cluster = Cluster::marked(&[]);
    let harness = &mut cluster.harness;
    let agents = Vec::from_iter((100..200).map(|from| harness.register(from)));
    harness.call(BATCH, Call::Revive { roles: Vec::new() });
    let offers = harness.offers();
    harness.call(BATCH, Call::Suppress { roles: Vec::new() });
    for offer in offers {
        let task = sized(offer.agent_id.as_str(), &offer.agent_id, "cpus:3");
        harness.accept(BATCH, &offer.id, &[task]);
    }
    let gang = Claim {
        count: 100,
        together: true,
        hold_for: Some(Duration::from_secs(3600)),
        ..claim("gang", "cpus:4")
    };
    harness.call(WEB, Call::Claims([gang].into()));
    harness.wait(Duration::from_millis(270));
    let offers = cluster.offers(&cluster.web);
    assert_eq!(offers.len(), 100);
    let offer_ids = offers.iter().map(|offer| offer.id.clone()).collect();
    let filters = Filters::DEFAULT;
    (cluster.harness).call(WEB, Call::Decline { offer_ids, filters });
    (cluster, agents)
}

#[test]
fn an_ordinary_offer_does_not_repeat_many_holds_at_once() {
    let (mut cluster, _) = declining_gang();
    let mut info = in_role("web");
    info.id = Some(cluster.web.clone());
    let call = Call::UpdateFramework {
        framework: Arc::new(info),
        suppressed_roles: Vec::new(),
    };
    assert_eq!(cluster.harness.ask(WEB, call), Ok(()));
    cluster.harness.wait(Duration::from_millis(10));
    // The agents' memory is free and is offered, but not the held CPUs.
    assert_eq!(cluster.offered_cpus(&cluster.web), [0; 100]);
}

#[test]
fn the_growth_of_many_holds_is_offered_in_batches() {
    let (mut cluster, agents) = declining_gang();
    let ended = status(agents[0].as_str(), &agents[0], TaskState::Finished, Some(1));
    cluster.harness.update(100, &cluster.batch, ended);
    cluster.harness.wait(Duration::from_millis(50));
    assert!(cluster.offers(&cluster.web).is_empty());
    cluster.harness.wait(Duration::from_millis(100));
    assert_eq!(cluster.offers(&cluster.web).len(), 100);
}
