//! The outdated holds of one claim cause no victims for another.

use super::*;

fn parts(name: &str, count: u32, amounts: &str) -> Claim {
    Claim {
        count,
        ..claim(name, amounts)
    }
}

#[test]
fn what_a_later_claim_gives_up_spares_a_victim() {
    // On the victim's own agent, and on another one.
    let cases: [(&[&[u32]], &str); 2] = [
        (&[&[1, 1, 1, 1]], "cpus:1"),
        (&[&[4], &[4], &[4], &[4]], "cpus:4"),
    ];
    for (cpus, amounts) in cases {
        let mut cluster = Cluster::marked(cpus);
        cluster.claim(WEB, &[parts("/a", 1, amounts), parts("/b", 2, amounts)]);
        assert_eq!(cluster.preempted().len(), 3);
        cluster.claim(WEB, &[parts("/a", 2, amounts), parts("/b", 1, amounts)]);
        assert!(cluster.preempted().is_empty(), "{amounts}");
    }
}

#[test]
fn a_victim_that_is_still_needed_is_stopped() {
    let mut cluster = Cluster::marked(&[&[1, 1, 1, 1]]);
    cluster.claim(WEB, &[parts("/a", 1, "cpus:1"), parts("/b", 2, "cpus:1")]);
    assert_eq!(cluster.preempted(), ["a1", "a2", "a3"]);
    cluster.claim(WEB, &[parts("/a", 3, "cpus:1"), parts("/b", 1, "cpus:1")]);
    assert_eq!(cluster.preempted(), ["a0"]);
}

#[test]
fn a_task_that_breaks_up_the_hold_of_a_gang_is_spared() {
    let mut cluster = Cluster::marked(&[&[4], &[4]]);
    cluster.claim(WEB, &[parts("/old", 2, "cpus:4")]);
    assert_eq!(cluster.preempted(), ["a0", "b0"]);
    cluster.claim(WEB, &[]);
    cluster.end("a0", TaskState::Killed);
    let gang = [Claim {
        together: true,
        role: role("batch"),
        hold_for: Some(Duration::from_secs(3600)),
        ..parts("gang", 2, "cpus:3;mem:128")
    }];
    cluster.claim(BATCH, &gang);
    let agent = cluster.agents[0].clone();
    let shop = Claim {
        only: [agent.clone()].into(),
        ..claim("/shop", "cpus:2")
    };
    cluster.claim(WEB, &[shop]);
    assert_eq!(cluster.state("/shop"), ClaimState::Waiting);
    let offers = cluster.offers(&cluster.batch);
    let offer = offers.iter().find(|offer| offer.agent_id == agent).unwrap();
    let small = sized("small", &agent, "cpus:2;mem:128");
    cluster.harness.accept(BATCH, &offer.id, &[small]);
    cluster.claim(BATCH, &gang);
    assert!(cluster.preempted().is_empty());
    assert_eq!(cluster.offered_cpus(&cluster.web), [2]);
}

#[test]
fn a_firm_hold_keeps_what_it_has_while_another_is_outdated() {
    let mut cluster = Cluster::marked(&[&[1, 1, 1, 1], &[4]]);
    cluster.subscribe_as(13, "team", &[Verb::Run, Verb::Operate]);
    let gang = Claim {
        together: true,
        per_agent_max: Some(1),
        ..parts("gang", 2, "cpus:1")
    };
    cluster.claim(13, &[gang]);
    let agent = cluster.agents[0].clone();
    let shop = Claim {
        only: [agent.clone()].into(),
        ..parts("/shop", 2, "cpus:1;mem:128")
    };
    cluster.claim(WEB, &[shop]);
    assert_eq!(cluster.preempted(), ["a1", "a2", "a3", "b0"]);
    cluster.end("a3", TaskState::Killed);
    cluster.decline(WEB);
    cluster.end("a2", TaskState::Killed);
    let offer = cluster.offers(&cluster.web).remove(0);
    let first = sized("first", &agent, "cpus:1;mem:128");
    cluster.harness.accept(WEB, &offer.id, &[first]);
    // The scheduler has not lowered its count yet.
    cluster.harness.wait(Duration::from_millis(500));
    assert!(cluster.preempted().is_empty());
}

#[test]
fn what_a_gathering_hold_has_given_up_is_available_while_it_is_offered() {
    let mut cluster = Cluster::new(&config(None), &[&[4]]);
    cluster.mark("other", true);
    let older = |count| Claim {
        hold_for: Some(Duration::from_secs(3600)),
        ..parts("/a", count, "cpus:1;mem:1024")
    };
    cluster.claim(WEB, &[older(2)]);
    cluster.claim(WEB, &[older(1), claim("/b", "mem:2500")]);
    assert_eq!(cluster.state("/b"), ClaimState::Holding);
}
