use super::volumes::resident;
use super::*;
use crate::{Agent, ClaimRank, ClaimTerms, DiskKind};
use tepui_core::model::{
    AgentRule, CLAIMS_MAX, Claim, ClaimState, ClaimStatus, Hold, Property, Test,
};

fn terms(name: &str, since: i64) -> ClaimTerms {
    let since = Wall(since);
    ClaimTerms::new(name, ClaimRank { class: 0, since })
}

/// A pool that has seen the agents `a` and `b` in the racks `r1` and `r2`, with one free CPU each.
fn claiming_pool() -> Pool {
    let mut pool = pool(&[
        offer("a", "cpus:1", "rack:r1"),
        offer("b", "cpus:1", "rack:r2"),
    ]);
    pool.set_role(Role::new("web").unwrap());
    settle(&mut pool, 0, true);
    pool
}

/// The claims that the step at this time sends, if it sends any.
fn sent(pool: &mut Pool, millis: u64) -> Option<Vec<Claim>> {
    let mut calls = settle(pool, millis, true).into_iter();
    calls.find_map(|call| match call {
        Call::Claims(claims) => Some(claims),
        _ => None,
    })
}

fn claim_of(pool: &mut Pool, needs: &Needs, count: usize, census: &Census) -> Option<Claim> {
    pool.claim(terms("app", 0), needs, count, census);
    assert_eq!(sent(pool, 0), None);
    sent(pool, 250)?.pop()
}

fn status(name: &str, state: ClaimState, held_on_a: &str) -> ClaimStatus {
    let held = held_on_a.parse::<Resources>().unwrap().quantities();
    let hold = Hold {
        agent_id: AgentId::new("a").unwrap(),
        parts: 1,
        is_complete: state == ClaimState::Ready,
        held,
    };
    ClaimStatus {
        name: name.into(),
        state,
        holds: Vec::from_iter((!hold.held.is_zero()).then_some(hold)),
        victims: 0,
        until: None,
        closed: Vec::new(),
        waits_for_guarantees: false,
    }
}

fn with_instance_on_a(rules: &str) -> Census {
    let mut census = census(rules);
    census.add(&Agent::of(&offer("a", "cpus:1", "rack:r1")));
    census
}

fn rack(test: Test) -> AgentRule {
    let of = Property::Attribute("rack".into());
    AgentRule { of, test }
}

#[test]
fn a_claim_is_sent_after_a_delay_and_then_only_when_it_changes() {
    let mut pool = claiming_pool();
    let anywhere = Census::default();
    let claim = claim_of(&mut pool, &needs(3, &[80, 0]), 2, &anywhere).unwrap();
    assert_eq!((claim.amounts.milli("cpus"), claim.count), (3000, 2));
    assert_eq!(claim.ports, [80]);
    pool.claim(terms("app", 0), &needs(3, &[80, 0]), 2, &anywhere);
    assert_eq!(sent(&mut pool, 300), None);
    pool.claim(terms("app", 0), &needs(3, &[80, 0]), 1, &anywhere);
    assert_eq!(sent(&mut pool, 300).unwrap()[0].count, 1);
    pool.withdraw("app");
    assert_eq!(sent(&mut pool, 300), Some(vec![]));
    assert_eq!(pool.deadline(), None);
}

#[test]
fn a_claim_is_repeated_until_the_master_reports_on_it() {
    let mut pool = claiming_pool();
    let claim = claim_of(&mut pool, &needs(3, &[]), 1, &Census::default()).unwrap();
    for due in [5_250, 15_250] {
        assert!(pool.deadline().is_some());
        assert_eq!(sent(&mut pool, due - 1), None);
        assert_eq!(sent(&mut pool, due), Some(vec![claim.clone()]));
    }
    pool.on_claims(&[status("app", ClaimState::Waiting, "")]);
    assert_eq!((sent(&mut pool, 900_000), pool.deadline()), (None, None));
}

#[test]
fn a_gang_notices_that_one_of_its_many_holds_has_ended() {
    let mut pool = claiming_pool();
    claim_of(&mut pool, &needs(4, &[]), 1, &Census::default()).unwrap();
    let mut holding = status("app", ClaimState::Holding, "cpus:2");
    for number in 1..10_000 {
        let hold = Hold {
            agent_id: AgentId::new(&format!("agent-{number}")).unwrap(),
            ..holding.holds[0].clone()
        };
        holding.holds.push(hold);
    }
    let mut revives = |holding: &ClaimStatus, millis| {
        pool.on_claims(core::slice::from_ref(holding));
        give(&mut pool, &[offer("a", "cpus:3", "")]);
        pool.keep_held("app");
        let calls = settle(&mut pool, millis, true);
        calls.iter().any(|call| matches!(call, Call::Revive { .. }))
    };
    assert!(!revives(&holding, 300));
    holding.holds.reverse();
    assert!(!revives(&holding, 400));
    holding.holds.remove(0);
    assert!(revives(&holding, 500));
}

#[test]
fn work_that_starts_soon_sends_no_claim() {
    let mut pool = claiming_pool();
    pool.claim(terms("app", 0), &needs(1, &[]), 1, &Census::default());
    assert_eq!(sent(&mut pool, 0), None);
    pool.withdraw("app");
    assert_eq!((sent(&mut pool, 100), pool.deadline()), (None, None));
}

#[test]
fn a_claim_names_no_agent_that_the_constraints_reject() {
    let claim = |rules| {
        let census = with_instance_on_a(rules);
        claim_of(&mut claiming_pool(), &needs(2, &[]), 4, &census).unwrap()
    };
    let unique = claim("hostname:UNIQUE");
    assert_eq!(unique.avoid, [AgentId::new("a").unwrap()]);
    assert_eq!((unique.count, unique.per_agent_max), (4, Some(1)));
    assert_eq!(claim("hostname:MAX_PER:3").per_agent_max, Some(2));
    let per_rack = claim("rack:UNIQUE");
    assert_eq!(per_rack.count, 1);
    assert!(per_rack.agents[0].contains(&rack(Test::Differs("r1".into()))));
    let in_r1 = [[rack(Test::Equals("r1".into()))]];
    assert_eq!(claim("rack:CLUSTER").agents, in_r1);
    assert_eq!(claim("rack:IS:r1").agents, in_r1);
    let like = claim("rack:LIKE:r[12]").agents;
    assert!(matches!(&like[0][0].test, Test::Matches(one) if one.as_str() == "r[12]"));
}

#[test]
fn new_volumes_are_claimed_only_on_the_root_disk() {
    let claim = |needs: &Needs| claim_of(&mut claiming_pool(), needs, 1, &Census::default());
    let root = resident(100, DiskKind::Root);
    let disk = claim(&root).unwrap().amounts.milli("disk");
    assert_eq!(disk, root.disk.milli() + 100_000);
    assert_eq!(claim(&resident(100, DiskKind::Mount)), None);
    let reserved_only = Needs {
        accepted_roles: vec![Role::new("web").unwrap()],
        ..needs(1, &[])
    };
    assert_eq!(claim(&reserved_only), None);
}

#[test]
fn groups_are_claimed_in_rounds_and_become_uneven_only_after_the_timeout() {
    for state in [ClaimState::Waiting, ClaimState::Holding] {
        let mut pool = claiming_pool();
        let mut census = with_instance_on_a("rack:GROUP_BY");
        let not_r1 = rack(Test::Differs("r1".into()));
        let claim = claim_of(&mut pool, &needs(2, &[]), 5, &census).unwrap();
        assert!(claim.count == 2 && claim.agents[0].contains(&not_r1));
        // Both groups are equal now, but a task may be stopping for the round's second part.
        census.add(&Agent::of(&offer("b", "cpus:1", "rack:r2")));
        pool.claim(terms("app", 0), &needs(2, &[]), 4, &census);
        let claim = sent(&mut pool, 300).unwrap().remove(0);
        assert!(claim.count == 1 && claim.agents[0].contains(&not_r1));
        pool.on_claims(&[status("app", state, "")]);
        assert_eq!(sent(&mut pool, 3_249), None);
        assert!(!sent(&mut pool, 3_250).unwrap()[0].agents[0].contains(&not_r1));
    }
}

#[test]
fn each_round_waits_for_even_groups() {
    let mut pool = claiming_pool();
    let mut census = with_instance_on_a("rack:GROUP_BY");
    let has_rule = |claims: Vec<Claim>| {
        let rules = claims[0].agents.concat();
        rules.iter().any(|it| matches!(it.test, Test::Differs(_)))
    };
    claim_of(&mut pool, &needs(2, &[]), 5, &census).unwrap();
    pool.on_claims(&[status("app", ClaimState::Holding, "")]);
    assert!(!has_rule(sent(&mut pool, 3_250).unwrap()));
    for _ in 0..2 {
        census.add(&Agent::of(&offer("b", "cpus:1", "rack:r2")));
    }
    pool.claim(terms("app", 0), &needs(2, &[]), 3, &census);
    assert!(has_rule(sent(&mut pool, 4_000).unwrap()));
    assert!(!has_rule(sent(&mut pool, 7_000).unwrap()));
}

#[test]
fn waiting_work_is_told_that_a_guarantee_keeps_the_capacity() {
    let mut pool = claiming_pool();
    claim_of(&mut pool, &needs(4, &[]), 1, &Census::default()).unwrap();
    pool.on_claims(&[ClaimStatus {
        waits_for_guarantees: true,
        ..status("app", ClaimState::Waiting, "")
    }]);
    let why = pool.explain_claim("app").unwrap();
    assert!(why.contains("the guarantee of another role"), "{why}");
}

#[test]
fn later_work_gets_held_capacity_only_after_the_hold_has_ended() {
    let mut pool = claiming_pool();
    claim_of(&mut pool, &needs(4, &[]), 1, &Census::default()).unwrap();
    pool.on_claims(&[status("app", ClaimState::Holding, "cpus:2")]);
    give(&mut pool, &[offer("a", "cpus:3", "")]);
    pool.keep_held("app");
    assert_eq!(place(&mut pool, &needs(1, &[]), 3, "").len(), 1);
    let is_revive = |call: &Call| matches!(call, Call::Revive { .. });
    assert!(!settle(&mut pool, 300, true).iter().any(is_revive));
    pool.on_claims(&[status("app", ClaimState::Resting, "")]);
    assert!(settle(&mut pool, 400, true).iter().any(is_revive));
}

#[test]
fn nothing_is_kept_for_a_claim_that_is_no_longer_sent() {
    let lose_all_agents: fn(&mut Pool) = |pool| {
        let mut terms = terms("app", 0);
        terms.only = vec![AgentId::new("b").unwrap()];
        terms.avoid = terms.only.clone();
        pool.claim(terms, &needs(4, &[]), 1, &Census::default());
    };
    let crowd_out: fn(&mut Pool) = |pool| {
        for number in 0..CLAIMS_MAX {
            let mut terms = terms(&format!("older{number}"), -1);
            terms.hold_for = Some(Duration::from_secs(1));
            pool.claim(terms, &needs(4, &[]), 1, &Census::default());
        }
    };
    for end_claim in [lose_all_agents, crowd_out] {
        let mut pool = claiming_pool();
        claim_of(&mut pool, &needs(4, &[]), 1, &Census::default()).unwrap();
        let holding = [status("app", ClaimState::Holding, "cpus:2")];
        pool.on_claims(&holding);
        give(&mut pool, &[offer("a", "cpus:3", "")]);
        pool.keep_held("app");
        settle(&mut pool, 300, true);

        end_claim(&mut pool);
        let calls = settle(&mut pool, 400, true);
        assert!(calls.iter().any(|call| matches!(call, Call::Revive { .. })));
        // The master sent this report before it received the call.
        pool.on_claims(&holding);
        assert_eq!(pool.explain_claim("app"), None);
        give(&mut pool, &[offer("a", "cpus:3", "")]);
        pool.keep_held("app");
        assert_eq!(place(&mut pool, &needs(1, &[]), 3, "").len(), 3);
    }
}

#[test]
fn claims_that_never_fit_give_way_if_there_are_too_many() {
    let mut pool = claiming_pool();
    for number in 0..=CLAIMS_MAX {
        let terms = terms(&format!("app{number}"), number as i64);
        pool.claim(terms, &needs(2, &[]), 1, &Census::default());
    }
    sent(&mut pool, 0);
    let claims = sent(&mut pool, 250).unwrap();
    assert_eq!((claims.len(), &*claims[0].name), (CLAIMS_MAX, "app0"));
    pool.on_claims(&[status("app0", ClaimState::Impossible, "")]);
    let claims = sent(&mut pool, 300).unwrap();
    assert_eq!(claims[0].name, "app1");
    assert_eq!(claims[CLAIMS_MAX - 1].name, format!("app{CLAIMS_MAX}"));
}

#[test]
fn a_claim_stays_in_the_masters_region_unless_it_asks_for_others() {
    let groups = |rules| {
        let mut pool = claiming_pool();
        pool.set_region(Some("home"));
        let claim = claim_of(&mut pool, &needs(2, &[]), 1, &census(rules));
        claim.unwrap().agents
    };
    let region = |test| {
        let of = Property::Region;
        [AgentRule { of, test }]
    };
    let at_home = [region(Test::Equals("home".into())), region(Test::Missing)];
    assert_eq!(groups(""), at_home);
    assert_eq!(
        groups("@region:IS:far"),
        [region(Test::Equals("far".into()))]
    );
}
