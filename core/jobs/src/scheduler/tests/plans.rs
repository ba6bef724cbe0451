//! Tests plans, their bases, request keys and permissions.

use super::submissions::submit;
use super::*;
use tepui_core::access::{Rights, Verb};
use tepui_queue::Request as ToQueue;
use tepui_workload::{KeyError, RequestKey};

impl Bench {
    fn plan(&self, intent: &Intent) -> Result<Plan, Error> {
        let requester = Requester::administrator();
        (self.jobs).plan(intent, &requester, Prerequisites::Required, self.now)
    }

    /// Plans `intent` now, and returns the request that confirms that plan.
    fn confirmation(&self, intent: Intent) -> Request {
        Request::Apply(Apply {
            basis: Some(self.plan(&intent).unwrap().basis),
            ..Apply::from(intent)
        })
    }

    #[track_caller]
    fn assert_stale(&mut self, confirmation: Request) {
        let answer = self.request(confirmation);
        assert!(matches!(answer, Err(Error::Stale(_))), "{answer:?}");
    }

    fn plan_definition(&self, intent: &Intent) -> Definition {
        match self.plan(intent).unwrap().effects.pop() {
            Some(Effect::Define(definition)) => definition,
            other => panic!("{other:?}"),
        }
    }
}

fn put(job: Job) -> Intent {
    Intent::Post(vec![job.into()])
}

fn run(job: &str) -> Intent {
    Intent::Run {
        name: name(job),
        arguments: String::new(),
    }
}

fn delete(job: &str) -> Intent {
    Intent::Delete {
        name: name(job),
        orphans: Orphans::Inherit,
    }
}

fn disable(job: &str) -> Intent {
    Intent::SetDisabled {
        name: name(job),
        disabled: true,
    }
}

fn keyed(intent: Intent, key: &str) -> Request {
    let sent = format!("{intent:?}");
    Request::Apply(Apply {
        key: Some(RequestKey::new("ann", key, sent.as_bytes()).unwrap()),
        ..Apply::from(intent)
    })
}

#[test]
fn a_repeated_key_has_one_effect_also_under_the_next_leader() {
    let mut bench = Bench::new();
    bench.post(manual("a"));
    let first = bench.request(keyed(run("a"), "click"));
    assert_eq!(bench.request(keyed(run("a"), "click")), first);
    bench.fail_over(5);
    assert_eq!(bench.request(keyed(run("a"), "click")), first);
    assert_eq!(bench.status("a").runs().len(), 1);

    let reused = bench.request(keyed(delete("a"), "click"));
    assert_eq!(reused, Err(Error::Key(KeyError::Reused)));
    for _ in 0..2 {
        assert_eq!(
            bench.request(keyed(delete("a"), "other")),
            Ok(Done::Deleted)
        );
    }
}

#[test]
fn a_put_undoes_no_change_that_its_plan_has_not_seen() {
    let mut bench = Bench::new();
    let edited = || Job {
        retries: 9,
        ..manual("a")
    };
    let creation = bench.confirmation(put(edited()));
    bench.post(manual("a"));
    bench.assert_stale(creation);

    let before_recreation = bench.confirmation(put(edited()));
    bench.request(delete("a")).unwrap();
    bench.post(manual("a"));
    bench.assert_stale(before_recreation);

    let before_disabling = bench.confirmation(put(edited()));
    bench.request(disable("a")).unwrap();
    bench.fail_over(0);
    bench.assert_stale(before_disabling);
    assert!(bench.status("a").job().disabled);
}

#[test]
fn runs_and_a_new_leader_leave_the_plan_of_a_put_valid() {
    let mut bench = Bench::new();
    let job = scheduled("a", "R//PT1M");
    bench.post(job.clone());
    let confirmation = bench.confirmation(put(Job { retries: 9, ..job }));
    bench.complete(TaskState::Finished);
    bench.fail_over(60);
    bench.request(confirmation).unwrap();
}

#[test]
fn the_confirmed_deletion_of_an_idle_job_spares_a_run() {
    let mut bench = Bench::new();
    bench.post(manual("a"));
    let deletion = bench.confirmation(delete("a"));
    bench.run_now("a");
    bench.assert_stale(deletion);
}

#[test]
fn a_confirmed_kill_spares_a_later_run_and_a_retry_undoes_no_cancellation() {
    let mut bench = Bench::new();
    bench.post(manual("a"));
    bench.run_now("a");
    let kill = bench.confirmation(Intent::Kill { name: name("a") });
    bench.complete(TaskState::Finished);
    bench.run_now("a");
    bench.assert_stale(kill);

    submit(&mut bench, &manual("work"));
    let retry = bench.confirmation(Intent::Queue(ToQueue::Retry(1)));
    bench.request(Intent::Queue(ToQueue::Cancel(1))).unwrap();
    bench.assert_stale(retry);
}

#[test]
fn a_plan_has_the_real_next_run_and_the_runs_that_it_cancels() {
    let mut bench = Bench::new();
    let hourly = put(scheduled("a", "R//PT1H"));
    assert_eq!(bench.plan_definition(&hourly).next_runs[0], Wall(START));
    bench.request(hourly.clone()).unwrap();
    bench.wait(10);
    let again = bench.plan_definition(&hourly);
    assert_eq!(again.next_runs[0], Wall(START + 3_600_000));
    assert_eq!(again.cancelled_runs, []);
    assert_eq!(bench.plan_definition(&disable("a")).cancelled_runs, [0]);
}

#[test]
fn a_plan_requires_a_parent_unless_an_earlier_change_posts_it() {
    let bench = Bench::new();
    let orphan = put(child("b", &["a"]));
    let refused = bench.plan(&orphan);
    assert!(matches!(refused, Err(Error::UnknownParent { .. })));
    let requester = Requester::administrator();
    let after = |name| {
        let earlier = [Job::new(super::name(name), Trigger::Manual, "true").into()];
        let prerequisites = Prerequisites::After(&earlier);
        (bench.jobs).plan(&orphan, &requester, prerequisites, bench.now)
    };
    assert!(after("a").is_ok());
    assert!(matches!(after("c"), Err(Error::UnknownParent { .. })));
}

#[test]
fn permissions_are_checked_against_the_state_that_a_request_changes() {
    let mut bench = Bench::new();
    let requester = Requester {
        name: "shop".into(),
        rights: Arc::new(Rights {
            may: vec![Verb::Deploy],
            jobs: vec!["shop-%".into()],
            ..Rights::default()
        }),
    };
    let plan = |bench: &Bench, intent: &Intent| {
        (bench.jobs).plan(intent, &requester, Prerequisites::Required, bench.now)
    };
    bench.post(manual("shop-a"));
    assert!(plan(&bench, &delete("shop-a")).is_ok());
    bench.post(child("bank", &["shop-a"]));
    for (intent, denied) in [
        (delete("shop-a"), Denied::Children("shop-a".into())),
        (disable("bank"), Denied::Update("bank".into())),
        (run("bank"), Denied::Run("bank".into())),
        (put(child("shop-b", &["bank"])), Denied::View("bank".into())),
        (Intent::KillAll, Denied::KillAll),
    ] {
        let forbidden = Error::Forbidden(denied);
        assert_eq!(plan(&bench, &intent), Err(forbidden.clone()));
        let apply = Apply {
            requester: requester.clone(),
            ..Apply::from(intent)
        };
        assert_eq!(bench.request(Request::Apply(apply)), Err(forbidden));
    }
    let without_the_hidden_child = Effect::Run {
        name: name("shop-a"),
        children: Vec::new(),
    };
    let effects = plan(&bench, &run("shop-a")).unwrap().effects;
    assert_eq!(effects, [without_the_hidden_child]);
}
