//! Which tasks are stopped for a claim, and what follows.

use super::super::operator::{drain, quota, update};
use super::*;
use tepui_core::ids::ExecutorId;
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::model::{CommandInfo, ExecutorInfo, OfferOperation, Reason, ResourceRequest};
use tepui_core::placement::PREEMPTION_GRACE_MAX;

const NONE: [&str; 0] = [];

#[test]
fn the_youngest_tasks_make_room_and_the_claimant_gets_it() {
    let mut cluster = Cluster::marked(&[&[1, 1, 1, 1]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:2;mem:256")]);
    assert_eq!(cluster.preempted(), ["a2", "a3"]);
    assert_eq!(cluster.state("/shop"), ClaimState::Preempting);
    let message = String::from("Preempted for '/shop' of role 'web'");
    let announcement = ToAgent::Preempt {
        framework_id: cluster.batch.clone(),
        task_id: task_id("a3"),
        message: message.clone(),
    };
    assert!(cluster.harness.take().contains(&to_agent(0, announcement)));
    (cluster.harness).call(BATCH, Call::Revive { roles: Vec::new() });
    cluster.decline(WEB);
    cluster.end("a3", TaskState::Killed);
    let killed = told(&cluster.harness.take()).remove(0);
    assert_eq!(killed.reason, Some(Reason::ContainerPreempted));
    assert_eq!(killed.message, message);
    cluster.decline(WEB);
    cluster.end("a2", TaskState::Killed);
    assert_eq!(cluster.offered_cpus(&cluster.web), [2]);
    assert_eq!(cluster.state("/shop"), ClaimState::Ready);
    assert_eq!(cluster.offered_cpus(&cluster.batch).iter().sum::<i64>(), 0);

    let offer = cluster.offers(&cluster.web).remove(0);
    let shop = sized("shop", &offer.agent_id, "cpus:2;mem:256");
    cluster.harness.accept(WEB, &offer.id, &[shop]);
    // The claim is outdated until the scheduler withdraws it.
    cluster.harness.wait(Duration::from_millis(500));
    cluster.claim(WEB, &[]);
    assert_eq!(cluster.preempted(), NONE);
    assert_eq!(cluster.harness.leading.preemptions(), 2);
}

#[test]
fn nothing_happens_without_a_mark_or_a_hold_timeout() {
    let mut cluster = Cluster::new(&config(None), &[&[2, 1]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    assert_eq!(cluster.state("/shop"), ClaimState::Waiting);
    assert_eq!(cluster.held_cpus(), [0]);
    assert_eq!(cluster.preempted(), NONE);
    cluster.mark("batch", true);
    cluster.wait(1);
    assert_eq!(cluster.preempted(), ["a0"]);
}

#[test]
fn a_gang_stops_tasks_only_if_all_of_its_parts_then_fit() {
    let mut cluster = Cluster::marked(&[&[4], &[4], &[4]]);
    let gang = |count| Claim {
        count,
        together: true,
        avoid: [cluster.agents[2].clone()].into(),
        ..claim("gang", "cpus:3")
    };
    let gangs = [gang(4), gang(3), gang(2)];
    cluster.claim(WEB, &gangs[..1]);
    assert_eq!(cluster.state("gang"), ClaimState::Impossible);
    cluster.claim(WEB, &gangs[1..2]);
    assert_eq!(cluster.state("gang"), ClaimState::Waiting);
    assert_eq!(cluster.preempted(), NONE);
    cluster.claim(WEB, &gangs[2..]);
    assert_eq!(cluster.preempted(), ["a0", "b0"]);
    cluster.end("a0", TaskState::Killed);
    cluster.decline(WEB);
    cluster.harness.take();
    cluster.end("b0", TaskState::Killed);
    assert_eq!(cluster.offer_messages(), [2]);
    assert_eq!(cluster.preempted(), NONE);
}

#[test]
fn two_claims_share_what_one_victim_frees() {
    let mut cluster = Cluster::marked(&[&[4], &[4]]);
    cluster.claim(WEB, &[claim("/a", "cpus:2"), claim("/b", "cpus:2")]);
    assert_eq!(cluster.preempted(), ["b0"]);
    cluster.end("b0", TaskState::Killed);
    assert_eq!(cluster.offered_cpus(&cluster.web), [4]);
}

#[test]
fn a_role_keeps_its_guarantee() {
    let mut cluster = Cluster::marked(&[&[1, 1, 1, 1]]);
    let guarantee = update(&[quota("batch", "cpus:3", "")], false);
    assert_eq!(cluster.harness.operator(guarantee), DONE);
    cluster.claim(WEB, &[claim("/large", "cpus:2")]);
    assert_eq!(cluster.preempted(), NONE);
    cluster.claim(WEB, &[claim("/a", "cpus:1"), claim("/b", "cpus:1")]);
    assert_eq!(cluster.preempted(), ["a3"]);
    assert_eq!(cluster.state("/b"), ClaimState::Waiting);
}

#[test]
fn a_marked_role_preempts_only_up_to_its_own_guarantee() {
    let mut cluster = Cluster::marked(&[&[1, 1, 1, 1]]);
    cluster.mark("web", true);
    let three = Claim {
        count: 3,
        ..claim("/shop", "cpus:1")
    };
    cluster.claim(WEB, &[three]);
    assert_eq!(cluster.preempted(), NONE);
    let guarantee = update(&[quota("web", "cpus:2", "")], false);
    assert_eq!(cluster.harness.operator(guarantee), DONE);
    cluster.wait(5);
    assert_eq!(cluster.preempted(), ["a2", "a3"]);
}

#[test]
fn free_capacity_that_another_role_is_guaranteed_is_not_taken() {
    let mut cluster = Cluster::marked(&[&[2, 2], &[]]);
    let guarantee = update(&[quota("db", "cpus:4", "")], false);
    assert_eq!(cluster.harness.operator(guarantee), DONE);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.preempted(), ["a1"]);
    assert_eq!(cluster.held_cpus(), [0, 0]);
}

#[test]
fn a_claim_beyond_its_limit_stops_nothing() {
    let mut cluster = Cluster::marked(&[&[4]]);
    let limit = update(&[quota("web", "", "cpus:1")], false);
    assert_eq!(cluster.harness.operator(limit), DONE);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.state("/shop"), ClaimState::OverQuota);
    assert_eq!(cluster.preempted(), NONE);
}

#[test]
fn preemptions_stop_if_the_claimant_never_launches() {
    let mut cluster = Cluster::marked(&[&[4]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:4")]);
    let agent = cluster.agents[0].clone();
    let mut victims = 0;
    while let Some(victim) = cluster.preempted().pop() {
        victims += 1;
        assert!(victims <= 3);
        cluster.end(&victim, TaskState::Killed);
        cluster.decline(WEB);
        assert_eq!(cluster.state("/shop"), ClaimState::Resting);
        (cluster.harness).call(BATCH, Call::Revive { roles: Vec::new() });
        cluster.wait(1);
        let offer = cluster.offers(&cluster.batch).remove(0);
        let next = sized(&alloc::format!("a{victims}"), &agent, "cpus:4;mem:128");
        cluster.harness.accept(BATCH, &offer.id, &[next]);
        (cluster.harness).call(BATCH, Call::Suppress { roles: Vec::new() });
        cluster.wait(25);
    }
    cluster.wait(1000);
    assert_eq!(victims, 3);
    assert_eq!(cluster.preempted(), NONE);
}

#[test]
fn a_pod_is_stopped_whole_and_its_executor_counts() {
    let mut cluster = Cluster::marked(&[&[1]]);
    let agent = cluster.agents[0].clone();
    (cluster.harness).call(BATCH, Call::Revive { roles: Vec::new() });
    let offer = cluster.harness.offers().remove(0);
    let executor_id = ExecutorId::new("pod").unwrap();
    let executor = Arc::new(ExecutorInfo {
        executor_id: executor_id.clone(),
        framework_id: cluster.batch.clone(),
        command: CommandInfo::default(),
        resources: resources("cpus:1;mem:32;disk:1"),
        name: String::new(),
        data: Arc::default(),
        shutdown_grace: None,
        verbatim: Arc::default(),
    });
    let tasks = ["a1", "a2"].map(|id| Arc::new(task(id, &agent))).into();
    let launch = Call::Accept {
        offer_ids: [offer.id.clone()].into(),
        operations: [OfferOperation::LaunchGroup { executor, tasks }].into(),
        filters: Filters::DEFAULT,
    };
    cluster.harness.call(BATCH, launch);
    cluster.claim(WEB, &[claim("/shop", "cpus:3")]);
    assert_eq!(cluster.preempted(), ["a1", "a2"]);
    for task in ["a1", "a2"] {
        cluster.end(task, TaskState::Killed);
        cluster.decline(WEB);
    }
    let exited = ToMaster::ExecutorExited {
        framework_id: cluster.batch.clone(),
        executor_id,
        status: 0,
    };
    cluster.harness.agent(0, exited);
    cluster.wait(1);
    assert_eq!(cluster.offered_cpus(&cluster.web), [3]);
    assert_eq!(cluster.preempted(), NONE);
}

#[test]
fn a_task_that_is_being_killed_anyway_spares_the_others() {
    let mut cluster = Cluster::marked(&[&[2, 2]]);
    let kill = Call::Kill {
        task_id: task_id("a0"),
        agent_id: None,
        grace: None,
    };
    cluster.harness.call(BATCH, kill);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    cluster.end("a0", TaskState::Killed);
    assert_eq!(told(&cluster.harness.take())[0].reason, None);
    assert_eq!(cluster.offered_cpus(&cluster.web), [2]);
    assert_eq!(cluster.preempted(), NONE);
}

#[test]
fn a_long_grace_period_is_shortened_even_if_it_has_begun() {
    let mut cluster = Cluster::with(&config(None), &[&[2, 2]], |task| TaskInfo {
        kill_grace: Some(Duration::from_secs(86_400)),
        ..task
    });
    cluster.mark("batch", true);
    let kill = Call::Kill {
        task_id: task_id("a0"),
        agent_id: None,
        grace: None,
    };
    cluster.harness.call(BATCH, kill);
    cluster.claim(WEB, &[claim("/shop", "cpus:4")]);
    let said = cluster.harness.take();
    for task in ["a0", "a1"] {
        let kill = ToAgent::Kill {
            framework_id: cluster.batch.clone(),
            task_id: task_id(task),
            grace: Some(PREEMPTION_GRACE_MAX),
        };
        assert!(said.contains(&to_agent(0, kill)), "{task}");
    }
}

#[test]
fn a_repeated_kill_is_announced_as_a_preemption_again() {
    let mut cluster = Cluster::marked(&[&[4]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.preempted(), ["a0"]);
    cluster.harness.disconnect(0);
    cluster.harness.take();
    let agent = &cluster.agents[0];
    let info = sized("a0", agent, "cpus:4;mem:128");
    let running = report(cluster.batch.as_str(), &info, TaskState::Running, None);
    let back = reregistration(agent.as_str(), 1, [running].into());
    (cluster.harness).agent(5, ToMaster::Reregister(Arc::new(back)));
    let announcement = ToAgent::Preempt {
        framework_id: cluster.batch.clone(),
        task_id: task_id("a0"),
        message: String::from("Preempted for '/shop' of role 'web'"),
    };
    let kill = ToAgent::Kill {
        framework_id: cluster.batch.clone(),
        task_id: task_id("a0"),
        grace: None,
    };
    let expected = [to_agent(5, announcement), to_agent(5, kill)];
    let said = cluster.harness.take();
    assert!(said.windows(2).any(|pair| pair == expected), "{said:?}");
}

#[test]
fn a_claim_leaves_an_agent_that_is_drained() {
    let mut cluster = Cluster::marked(&[&[4], &[4]]);
    cluster.claim(WEB, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.preempted(), ["b0"]);
    let request = drain(&cluster.agents[1], false);
    assert_eq!(cluster.harness.operator(request), DONE);
    cluster.wait(1);
    assert_eq!(cluster.preempted(), ["a0"]);
}

#[test]
fn a_new_leader_keeps_the_mark_and_waits_for_its_agents() {
    let mut cluster = Cluster::marked(&[&[], &[]]);
    cluster.mark("batch", false);
    cluster.mark("web", true);
    cluster.harness = cluster.harness.fail_over();
    let agent = cluster.agents[0].clone();
    let running = report(
        "old",
        &sized("t", &agent, "cpus:4"),
        TaskState::Running,
        None,
    );
    let returning = reregistration(agent.as_str(), 1, [running].into());
    (cluster.harness).agent(0, ToMaster::Reregister(Arc::new(returning)));
    cluster.harness.subscribe(WEB, in_role("db"));
    let wanted = Claim::new("/db", role("db"), resources("cpus:2").quantities());
    cluster.claim(WEB, &[wanted]);
    cluster.wait(10);
    assert_eq!(cluster.state("/db"), ClaimState::Pending);
    cluster.wait(10);
    assert_eq!(cluster.preempted(), ["t"]);
}

#[test]
fn a_claim_needs_the_permission() {
    let mut cluster = Cluster::marked(&[&[4]]);
    cluster.subscribe_as(13, "team", &[Verb::Run]);
    cluster.claim(13, &[claim("/shop", "cpus:2")]);
    assert_eq!(cluster.state("/shop"), ClaimState::Denied);
    assert_eq!(cluster.preempted(), NONE);
    cluster.harness.handle(Input::RightsChanged {
        peer: peer(13),
        subscriber: subscriber("team", &[Verb::Run, Verb::Operate]),
    });
    cluster.wait(1);
    assert_eq!(cluster.preempted(), ["a0"]);
    // The victim's team may lack the permission to see the claim.
    cluster.harness.take();
    cluster.end("a0", TaskState::Killed);
    let killed = told(&cluster.harness.take()).remove(0);
    assert_eq!(killed.message, "Preempted for other work");
}

#[test]
fn a_request_is_a_claim_only_after_opting_in_and_ends_with_its_launch() {
    let mut cluster = Cluster::marked(&[&[2, 2]]);
    let request = ResourceRequest {
        agent_id: None,
        role: None,
        amounts: resources("cpus:2").quantities(),
    };
    let call = Call::RequestResources([request].into());
    cluster.harness.call(WEB, call.clone());
    cluster.wait(1);
    assert_eq!(cluster.preempted(), NONE);
    let mut info = in_role("web");
    info.capabilities.requests_are_claims = true;
    let keen = cluster.harness.subscribe(13, info);
    (cluster.harness).call(13, Call::Suppress { roles: Vec::new() });
    cluster.harness.call(13, call);
    cluster.wait(1);
    assert_eq!(cluster.preempted(), ["a1"]);
    cluster.end("a1", TaskState::Killed);
    let offer = cluster.offers(&keen).remove(0);
    let wanted = sized("t", &offer.agent_id, "cpus:2");
    cluster.harness.accept(13, &offer.id, &[wanted]);
    cluster.wait(10);
    assert_eq!(cluster.harness.leading.claims(cluster.harness.at()), []);
    assert_eq!(cluster.preempted(), NONE);
}

/// Makes the `REQUEST` calls of `web` count as claims.
fn opt_in(cluster: &mut Cluster) {
    let mut info = in_role("web");
    info.id = Some(cluster.web.clone());
    info.capabilities.requests_are_claims = true;
    let call = Call::UpdateFramework {
        framework: Arc::new(info),
        suppressed_roles: [role("web")].into(),
    };
    assert_eq!(cluster.harness.ask(WEB, call), Ok(()));
}

fn request(cluster: &mut Cluster, all: &[&str]) {
    let requests = all.iter().map(|amounts| ResourceRequest {
        agent_id: None,
        role: None,
        amounts: resources(amounts).quantities(),
    });
    (cluster.harness).call(WEB, Call::RequestResources(requests.collect()));
    cluster.wait(1);
}

#[test]
fn a_repeated_request_rests_and_preempts_only_three_times() {
    let mut cluster = Cluster::marked(&[&[4]]);
    opt_in(&mut cluster);
    request(&mut cluster, &["cpus:4"]);
    let agent = cluster.agents[0].clone();
    let mut victims = 0;
    while let Some(victim) = cluster.preempted().pop() {
        victims += 1;
        assert!(victims <= 3);
        cluster.end(&victim, TaskState::Killed);
        cluster.decline(WEB);
        assert_eq!(cluster.harness.leading.claims(cluster.harness.at()), []);
        request(&mut cluster, &["cpus:4"]);
        assert_eq!(cluster.state("request 1"), ClaimState::Resting);
        (cluster.harness).call(BATCH, Call::Revive { roles: Vec::new() });
        cluster.wait(1);
        let offer = cluster.offers(&cluster.batch).remove(0);
        let next = sized(&alloc::format!("a{victims}"), &agent, "cpus:4;mem:128");
        cluster.harness.accept(BATCH, &offer.id, &[next]);
        (cluster.harness).call(BATCH, Call::Suppress { roles: Vec::new() });
        cluster.wait(25);
    }
    assert_eq!(victims, 3);
}

#[test]
fn a_request_keeps_its_name_and_its_hold_when_another_is_added() {
    let mut cluster = Cluster::marked(&[&[4]]);
    opt_in(&mut cluster);
    request(&mut cluster, &["cpus:4"]);
    request(&mut cluster, &["cpus:1", "cpus:4"]);
    assert_eq!(cluster.state("request 1"), ClaimState::Preempting);
    assert_eq!(cluster.state("request 2"), ClaimState::Waiting);
}

#[test]
fn a_new_leader_answers_a_reconciliation_with_the_preemption() {
    let cluster = Cluster::marked(&[&[]]);
    let agent = cluster.agents[0].clone();
    let mut harness = cluster.harness.fail_over();
    let mut ended = report("old", &task("t", &agent), TaskState::Killed, Some(2));
    let killed = status("t", &agent, TaskState::Killed, Some(2));
    ended.status = killed.as_preempted("for /shop").map(Arc::new);
    let returning = reregistration(agent.as_str(), 1, [ended].into());
    harness.agent(0, ToMaster::Reregister(Arc::new(returning)));
    harness.subscribe(BATCH, framework_info(Some("old")));
    harness.call(BATCH, Call::Reconcile { tasks: Vec::new() });
    let answer = told(&harness.take()).remove(0);
    assert_eq!(answer.state, TaskState::Killed);
    assert_eq!(answer.reason, Some(Reason::ContainerPreempted));
}
