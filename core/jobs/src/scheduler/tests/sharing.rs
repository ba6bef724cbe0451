//! Tests claims, preemption and GPUs.

use super::*;
use crate::OnPreempted;
use tepui_core::model::{Capabilities, ClaimState, ClaimStatus, FrameworkInfo, Hold, Wants};
use tepui_core::resources::{Resources, Scalar};

fn claiming() -> Bench {
    let framework = FrameworkInfo {
        id: None,
        user: "root".into(),
        name: "chronos".into(),
        roles: vec![Role::any()],
        failover_timeout: seconds(1),
        checkpoint: true,
        capabilities: Capabilities::default(),
        principal: None,
        hostname: String::new(),
        webui_url: None,
        wants: Wants::new(),
        verbatim: Arc::default(),
    };
    Bench::with(Config {
        framework: Some(framework),
        ..Config::default()
    })
}

fn submit(bench: &mut Bench, text: &str, cpus: u32, high_priority: bool) {
    bench.post(Job {
        cpus: Scalar::from_units(cpus),
        high_priority,
        ..manual(text)
    });
    bench.run_now(text);
    bench.wait(1);
}

fn claimants(bench: &Bench) -> Vec<&str> {
    bench.claims.iter().map(|claim| &*claim.name).collect()
}

fn preempt(bench: &mut Bench, task_id: &TaskId, state: TaskState) {
    let status = Arc::new(TaskStatus {
        reason: Some(Reason::ContainerPreempted),
        ..bench.task_status(task_id, state)
    });
    bench.event(&Event::Update { status });
}

#[test]
fn urgent_jobs_and_the_first_of_each_size_claim() {
    let mut bench = claiming();
    for (text, cpus) in [("a", 1), ("b", 1), ("c", 2)] {
        submit(&mut bench, text, cpus, false);
    }
    submit(&mut bench, "x", 3, true);
    submit(&mut bench, "y", 3, true);
    assert_eq!(claimants(&bench), ["job x", "job y", "job a", "job c"]);
    bench.offer_agents(&["cpus:4;mem:1000;disk:1000"]);
    assert_eq!(claimants(&bench), ["job y", "job c"]);
    bench.wait(1);
    assert_eq!(claimants(&bench), ["job y", "job b", "job c"]);
    bench.offer();
    assert!(bench.claims.is_empty());
}

#[test]
fn small_jobs_leave_the_capacity_that_is_held_for_an_urgent_one() {
    let mut bench = claiming();
    submit(&mut bench, "small", 1, false);
    submit(&mut bench, "big", 3, true);
    let status = ClaimStatus {
        name: "job big".into(),
        state: ClaimState::Holding,
        holds: vec![Hold {
            agent_id: AgentId::new("S0").unwrap(),
            parts: 1,
            held: "cpus:2".parse::<Resources>().unwrap().quantities(),
            is_complete: false,
        }],
        victims: 0,
        until: None,
        closed: Vec::new(),
        waits_for_guarantees: false,
    };
    bench.step(|jobs, now, step| jobs.on_claims(now, &[status], step));
    assert_eq!(bench.offer_agents(&["cpus:2;mem:1000;disk:1000"]), []);
    let launched = bench.offer_agents(&["cpus:3;mem:1000;disk:1000"]);
    assert_eq!(launched, [id(1, 0, "big")]);
}

#[test]
fn a_preempted_run_uses_no_retry_and_outlasts_its_window() {
    let mut bench = Bench::new();
    bench.post(Job {
        retries: 0,
        ..scheduled("a", "R1//PT1H")
    });
    // The master stops a task for a claim, and an agent takes revocable resources back.
    for state in [TaskState::Killed, TaskState::Gone] {
        let task_id = bench.start();
        preempt(&mut bench, &task_id, state);
        bench.fail_over(600);
        assert_eq!(bench.results("a"), []);
    }
    let run = &bench.status("a").runs()[0];
    assert_eq!((run.failures, run.preemptions), (0, 2));
    bench.complete(TaskState::Finished);
    assert_eq!(bench.results("a"), [(Outcome::Succeeded, 1)]);
}

#[test]
fn a_job_can_count_a_preemption_as_a_failure() {
    for state in [TaskState::Killed, TaskState::Gone] {
        let mut bench = Bench::new();
        bench.post(Job {
            retries: 0,
            on_preempted: OnPreempted::Fail,
            ..manual("a")
        });
        bench.run_now("a");
        let task_id = bench.start();
        bench.fail_over(0);
        preempt(&mut bench, &task_id, state);
        assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
        assert_eq!(bench.offer(), []);
    }
}

#[test]
fn a_run_that_has_reported_its_result_is_not_repeated_after_a_preemption() {
    let mut bench = Bench::new();
    bench.post(Job {
        is_async: true,
        ..manual("a")
    });
    bench.run_now("a");
    let task_id = bench.start();
    let report = Intent::Complete {
        task_id: task_id.clone(),
        status: 0,
    };
    bench.request(report).unwrap();
    preempt(&mut bench, &task_id, TaskState::Killed);
    assert_eq!(bench.results("a"), [(Outcome::Succeeded, 1)]);
}

#[test]
fn runs_that_can_never_fit_leave_their_turn_to_later_ones() {
    let mut bench = claiming();
    for number in 0..32 {
        submit(&mut bench, &alloc::format!("huge{number}"), 1_000, true);
    }
    submit(&mut bench, "late", 1, false);
    assert!(!claimants(&bench).contains(&"job late"));
    let states = [ClaimState::Impossible, ClaimState::OverQuota];
    for (number, state) in states.into_iter().enumerate() {
        let status = |state| ClaimStatus {
            name: alloc::format!("job huge{number}"),
            state,
            holds: Vec::new(),
            victims: 0,
            until: None,
            closed: Vec::new(),
            waits_for_guarantees: false,
        };
        bench.step(|jobs, now, step| jobs.on_claims(now, &[status(state)], step));
        bench.wait(1);
        assert_eq!(claimants(&bench).len(), 33);
        let waiting = status(ClaimState::Waiting);
        bench.step(|jobs, now, step| jobs.on_claims(now, &[waiting], step));
        assert_eq!(claimants(&bench).len(), 32);
    }
}

#[test]
fn a_run_that_a_user_has_killed_is_not_queued_again_after_a_preemption() {
    let mut bench = Bench::new();
    submit(&mut bench, "a", 1, false);
    let task_id = bench.start();
    bench.request(Intent::Kill { name: name("a") }).unwrap();
    preempt(&mut bench, &task_id, TaskState::Killed);
    assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
}

#[test]
fn a_job_waits_for_its_gpus_without_blocking_jobs_of_the_same_size() {
    let mut bench = Bench::new();
    bench.post(Job {
        gpus: 1,
        ..manual("a")
    });
    bench.post(manual("b"));
    bench.run_now("a");
    bench.run_now("b");
    assert_eq!(bench.offer(), [id(0, 0, "b")]);
    bench.offer_agents(&["cpus:1;mem:1000;disk:1000;gpus:2"]);
    let gpus = bench.launched[1].resources.scalar("gpus");
    assert_eq!(gpus, Scalar::from_units(1));
}
