//! What the claims of apps may take from other work.

use super::super::operator::{quota, update};
use super::*;
use tepui_core::ids::TaskId;
use tepui_core::model::EndedTask;

/// Makes `framework`, at the connection `from`, a scheduler of apps.
fn run_apps(cluster: &mut Cluster, from: u64, id: &FrameworkId, name: &str) {
    let mut info = in_role(name);
    info.id = Some(id.clone());
    info.capabilities.long_running = true;
    let call = Call::UpdateFramework {
        framework: Arc::new(info),
        suppressed_roles: [role(name)].into(),
    };
    assert_eq!(cluster.harness.ask(from, call), Ok(()));
}

fn of_batch(name: &str, amounts: &str) -> Claim {
    Claim {
        role: role("batch"),
        ..claim(name, amounts)
    }
}

fn ended(cluster: &Cluster, task: &str) -> Vec<EndedTask> {
    Vec::from([EndedTask {
        agent_id: cluster.agents[0].clone(),
        task_id: TaskId::new(task).unwrap(),
    }])
}

#[test]
fn an_app_that_lost_a_task_earlier_does_not_take_what_another_one_frees() {
    let mut cluster = Cluster::new(&config(None), &[&[2, 2]]);
    let apps = cluster.batch.clone();
    run_apps(&mut cluster, BATCH, &apps, "batch");
    let [early, own] = [("/early", "old"), ("/own", "a0")].map(|(name, task)| Claim {
        replaces: ended(&cluster, task),
        ..of_batch(name, "cpus:2")
    });
    cluster.claim(BATCH, core::slice::from_ref(&early));
    cluster.end("a0", TaskState::Failed);
    cluster.claim(BATCH, &[early, own]);
    assert_eq!(cluster.state("/own"), ClaimState::Ready);
    assert_eq!(cluster.state("/early"), ClaimState::Waiting);
}

#[test]
fn a_claim_for_only_its_own_gets_that_and_preempts_nothing() {
    for (task, state) in [("a0", ClaimState::Ready), ("old", ClaimState::Waiting)] {
        let mut cluster = Cluster::new(&config(Some(300)), &[&[2, 2]]);
        let apps = cluster.batch.clone();
        run_apps(&mut cluster, BATCH, &apps, "batch");
        cluster.claim(WEB, &[claim("submission 1", "cpus:2")]);
        cluster.end("a0", TaskState::Failed);
        let own = Claim {
            replaces: ended(&cluster, task),
            takes_only_own: true,
            ..of_batch("/shop", "cpus:2")
        };
        cluster.claim(BATCH, &[own]);
        cluster.wait(3);
        assert_eq!(cluster.state("/shop"), state);
    }
}

#[test]
fn an_app_takes_idle_held_capacity_where_the_gang_still_fits() {
    for hold_timeout in [None, Some(300)] {
        let mut cluster = Cluster::new(&config(hold_timeout), &[&[2], &[2]]);
        let web = cluster.web.clone();
        run_apps(&mut cluster, WEB, &web, "web");
        let held = |name, amounts, agent: usize| Claim {
            only: Vec::from([cluster.agents[agent].clone()]),
            hold_for: Some(Duration::from_secs(6 * 3_600)),
            ..of_batch(name, amounts)
        };
        let gangs = [held("whole", "cpus:4", 0), held("most", "cpus:3", 1)];
        cluster.claim(BATCH, &gangs);
        cluster.decline(BATCH);
        assert_eq!(cluster.held_cpus(), [2, 2]);
        cluster.claim(WEB, &[claim("/shop", "cpus:1")]);
        assert_eq!(cluster.state("/shop"), ClaimState::Ready);
        let offers = cluster.offers(&web);
        let agents = Vec::from_iter(offers.iter().map(|offer| &offer.agent_id));
        assert_eq!(agents, [&cluster.agents[1]]);
    }
}

#[test]
fn an_app_takes_held_capacity_without_waiting_for_a_smaller_share() {
    const RIVAL: u64 = 13;
    let mut cluster = Cluster::new(&config(Some(300)), &[&[2], &[]]);
    let web = cluster.web.clone();
    (cluster.harness).call(WEB, Call::Revive { roles: Vec::new() });
    cluster.wait(1);
    let mut offers = cluster.offers(&web).into_iter();
    let offer = offers.find(|it| it.agent_id == cluster.agents[1]).unwrap();
    let large = sized("large", &offer.agent_id, "cpus:4");
    cluster.harness.accept(WEB, &offer.id, &[large]);
    run_apps(&mut cluster, WEB, &web, "web");
    cluster.decline(WEB);
    cluster.claim(BATCH, &[of_batch("submission 1", "cpus:3")]);
    cluster.decline(BATCH);
    assert_eq!(cluster.held_cpus(), [2, 0]);
    let rival = cluster.harness.subscribe(RIVAL, in_role("rival"));
    cluster.wait(1);
    let offers = cluster.offers(&rival).into_iter();
    let decline = Call::Decline {
        offer_ids: offers.map(|offer| offer.id.clone()).collect(),
        filters: Filters::DEFAULT,
    };
    cluster.harness.call(RIVAL, decline);
    cluster.claim(WEB, &[claim("/shop", "cpus:1")]);
    assert_eq!(cluster.state("/shop"), ClaimState::Ready);
}

#[test]
fn what_the_task_of_an_app_frees_waits_for_its_replacement_only() {
    for is_replaced in [true, false] {
        let mut cluster = Cluster::new(&config(Some(300)), &[&[2, 2]]);
        let apps = cluster.batch.clone();
        run_apps(&mut cluster, BATCH, &apps, "batch");
        cluster.claim(WEB, &[claim("submission 1", "cpus:2")]);
        cluster.end("a0", TaskState::Failed);
        let mut replacement = Claim {
            replaces: ended(&cluster, "a0"),
            is_dormant: true,
            ..of_batch("/shop", "cpus:2")
        };
        if !is_replaced {
            cluster.wait(2);
            assert_eq!(cluster.state("submission 1"), ClaimState::Ready);
            continue;
        }
        cluster.claim(BATCH, core::slice::from_ref(&replacement));
        cluster.wait(60);
        let kept = &cluster.harness.leading.dormant_claims()[0].status.holds[0];
        assert_eq!(kept.held.milli("cpus"), 2_000);
        assert_eq!(cluster.offered_cpus(&cluster.web).iter().sum::<i64>(), 0);
        replacement.is_dormant = false;
        cluster.claim(BATCH, &[replacement]);
        assert_eq!(cluster.offered_cpus(&apps), [2]);
    }
}

/// Three empty agents, of whose 12 CPUs another role is guaranteed `guaranteed`.
fn beside_a_guarantee(guaranteed: u32) -> Cluster {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[], &[], &[]]);
    let guarantee = alloc::format!("cpus:{guaranteed}");
    let request = update(&[quota("db", &guarantee, "")], false);
    assert_eq!(cluster.harness.operator(request), DONE);
    cluster
}

#[test]
fn an_open_offer_and_a_hold_do_not_both_use_what_a_guarantee_leaves() {
    for guaranteed in [9, 10, 11] {
        for avoided in 0..3 {
            let mut cluster = beside_a_guarantee(guaranteed);
            cluster
                .harness
                .call(WEB, Call::Revive { roles: Vec::new() });
            cluster.wait(1);
            let instances = Claim {
                count: 3,
                avoid: Vec::from([cluster.agents[avoided].clone()]),
                ..claim("/shop", "cpus:1")
            };
            cluster.claim(WEB, &[instances]);
            let offered = cluster.offered_cpus(&cluster.web);
            let taken: i64 = offered.iter().chain(&cluster.held_cpus()).sum();
            assert_eq!(taken, i64::from(12 - guaranteed), "{guaranteed} {avoided}");
        }
    }
}

#[test]
fn a_claim_learns_that_guarantees_keep_the_free_capacity() {
    for (guaranteed, amounts, is_kept) in [(11, "cpus:2", true), (4, "cpus:5", false)] {
        let mut cluster = beside_a_guarantee(guaranteed);
        cluster.claim(WEB, &[claim("/shop", amounts)]);
        let view = &cluster.harness.leading.snapshot().claims[0];
        assert_eq!(view.status.waits_for_guarantees, is_kept);
    }
}

#[test]
fn a_claim_gets_what_its_victims_free_although_a_guarantee_is_not_met() {
    let mut cluster = Cluster::marked(&[&[2, 2]]);
    let request = update(&[quota("db", "cpus:2", "")], false);
    assert_eq!(cluster.harness.operator(request), DONE);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.preempted(), ["a1"]);
    cluster.decline(WEB);
    cluster.end("a1", TaskState::Killed);
    assert_eq!(cluster.state("/shop"), ClaimState::Ready);
}

#[test]
fn a_complete_hold_gets_the_ports_beside_a_hold_of_another_role() {
    // The first claim gathers beside the second one, or is complete too.
    for (amounts, expected) in [("cpus:3", &["web"][..]), ("cpus:1", &["team", "web"])] {
        let mut cluster = Cluster::new(&config(Some(300)), &[&[2, 2]]);
        let mut info = in_role("web");
        info.id = Some(cluster.web.clone());
        info.roles.push(role("team"));
        info.capabilities.multi_role = true;
        let call = Call::UpdateFramework {
            suppressed_roles: info.roles.clone(),
            framework: Arc::new(info),
        };
        assert_eq!(cluster.harness.ask(WEB, call), Ok(()));
        let other = Claim {
            role: role("team"),
            ..claim("/team", amounts)
        };
        let own = claim("/web", "cpus:1");
        cluster.claim(WEB, core::slice::from_ref(&other));
        cluster.mark("team", amounts == "cpus:3");
        cluster.claim(WEB, &[other, own]);
        cluster.end("a0", TaskState::Finished);
        let mut with_ports = Vec::new();
        for _ in expected {
            let offers = cluster.offers(&cluster.web);
            for offer in &offers {
                // These agents have no ports. Free disk space is added in the same way.
                if offer.resources.iter().any(|item| item.name() == "disk") {
                    with_ports.push(offer.role.to_string());
                }
            }
            let offer_ids = offers.iter().map(|offer| offer.id.clone()).collect();
            let filters = Filters::DEFAULT;
            (cluster.harness).call(WEB, Call::Decline { offer_ids, filters });
            cluster.harness.wait(Duration::from_millis(100));
        }
        assert_eq!(with_ports, expected, "{amounts}");
    }
}

#[test]
fn no_firm_hold_waits_for_capacity_that_a_guarantee_keeps() {
    let mut cluster = Cluster::new(&config(Some(300)), &[&[1, 2], &[1, 2]]);
    let apps = cluster.batch.clone();
    run_apps(&mut cluster, BATCH, &apps, "batch");
    cluster.claim(WEB, &[claim("submission 1", "cpus:4")]);
    let request = update(&[quota("db", "cpus:4", "")], false);
    assert_eq!(cluster.harness.operator(request), DONE);
    let mut replaces = ended(&cluster, "a0");
    replaces.push(EndedTask {
        agent_id: cluster.agents[1].clone(),
        task_id: TaskId::new("b0").unwrap(),
    });
    let larger = Claim {
        count: 2,
        replaces,
        ..of_batch("/shop", "cpus:2")
    };
    cluster.end("a0", TaskState::Killed);
    cluster.harness.call(
        BATCH,
        Call::Claims(Vec::from([Claim {
            is_dormant: true,
            ..larger.clone()
        }])),
    );
    cluster.end("b0", TaskState::Killed);
    cluster.claim(BATCH, &[larger]);
    let views = cluster.harness.leading.claims(cluster.harness.at());
    let view = views
        .iter()
        .find(|view| view.claim.name == "/shop")
        .unwrap();
    let holds = view.status.holds.iter();
    let firm = holds.filter(|hold| !view.gathering.contains(&hold.agent_id));
    let stalled = Vec::from_iter(firm.filter(|hold| !hold.is_complete));
    assert!(stalled.is_empty(), "{stalled:?}");
}
