//! Tests when the pool requests offers, and which agents it remembers.

use super::*;
use tepui_core::message::scheduler::CallKind::{self, Decline, Revive, Suppress};

fn kinds(pool: &mut Pool, millis: u64, wants_offers: bool) -> Vec<CallKind> {
    let calls = settle(pool, millis, wants_offers);
    calls.iter().map(CallKind::from).collect()
}

#[test]
fn offers_are_requested_only_for_new_work() {
    let mut pool = pool(&[offer("a", "cpus:1", "")]);
    assert_eq!(kinds(&mut pool, 100, true), [Decline]);
    assert_eq!(
        (kinds(&mut pool, 200, true), pool.deadline()),
        (vec![], None)
    );
    // `REVIVE` must follow the decline. Otherwise the decline's filter would hide the offer from
    // the new work.
    give(&mut pool, &[offer("a", "cpus:1", "")]);
    pool.wake();
    assert_eq!(kinds(&mut pool, 300, true), [Decline, Revive]);
    assert_eq!(kinds(&mut pool, 400, false), [Suppress]);
    assert_eq!(kinds(&mut pool, 500, false), []);
    assert_eq!(kinds(&mut pool, 600, true), [Revive]);
}

#[test]
fn a_burst_of_work_causes_one_further_request() {
    let mut pool = pool(&[]);
    for _ in 0..100 {
        pool.wake();
        assert_eq!(kinds(&mut pool, 1, true), []);
    }
    assert_eq!(pool.deadline(), Some(at(5).mono));
    assert_eq!(kinds(&mut pool, 5, true), [Revive]);
    assert_eq!(pool.deadline(), None);
}

#[test]
fn each_subscription_is_told_the_interest_again() {
    let mut pool = pool(&[]);
    for (wants_offers, call) in [(true, Revive), (false, Suppress), (false, Suppress)] {
        pool.on_event(at(0), &Event::Disconnected);
        pool.wake();
        assert_eq!((kinds(&mut pool, 0, true), pool.deadline()), (vec![], None));
        pool.on_event(at(0), &subscribed());
        assert_eq!(kinds(&mut pool, 0, wants_offers), [call]);
    }
}

#[test]
fn work_that_never_fits_refuses_offers_ever_longer() {
    let mut pool = pool(&[]);
    for (millis, seconds) in [(0, 5), (40_000, 40), (900_000, 120)] {
        give(&mut pool, &[offer("a", "cpus:1", "")]);
        let [Call::Decline { filters, .. }] = settle(&mut pool, millis, true)[..] else {
            panic!("the offer must be declined");
        };
        assert_eq!(filters.refuse.as_secs(), seconds);
    }
}

#[test]
fn agents_are_known_from_their_first_offer_until_their_removal() {
    let mut pool = pool(&[offer("a", "cpus:1", ""), offer("b", "cpus:1", "")]);
    assert_eq!(pool.new_agents().len(), 2);
    settle(&mut pool, 0, true);
    give(
        &mut pool,
        &[offer("a", "cpus:2", ""), offer("b", "cpus:1", "rack:r1")],
    );
    assert_eq!(pool.new_agents().len(), 1);
    settle(&mut pool, 0, true);
    let removal = Event::Failure {
        agent_id: AgentId::new("a").unwrap(),
        executor_id: None,
        status: None,
    };
    pool.on_event(at(0), &removal);
    let racks: Vec<_> = pool.agents().map(|agent| agent.field("rack")).collect();
    assert_eq!(racks, [Some("r1")]);
}

#[test]
fn a_host_with_a_new_id_counts_once_unless_its_former_id_still_offers() {
    let mut pool = pool(&[offer("a", "cpus:1", ""), offer("b", "cpus:1", "")]);
    settle(&mut pool, 0, true);
    let mut returned = offer("c", "cpus:1", "");
    returned.hostname = "a".into();
    give(&mut pool, &[returned]);
    let ids: Vec<_> = pool.agents().map(|agent| agent.id.as_str()).collect();
    assert_eq!(ids, ["b", "c"]);
    settle(&mut pool, 0, true);
    give(&mut pool, &[offer("a", "cpus:1", "")]);
    assert_eq!(pool.agents().len(), 3);
}
