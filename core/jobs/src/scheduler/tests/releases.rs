//! Tests the adoption of a release's jobs.

use super::*;
use tepui_core::access::{Rights, Verb};
use tepui_core::message::directives::Directives;
use tepui_core::message::handover::{Adoption, HandedJob, JobHandover};
use tepui_core::message::replicated::Value;
use tepui_core::wire;
use tepui_workload::Container;

fn imaged(text: &str) -> Job {
    let container = Container {
        image: Some("shop:v1".into()),
        force_pull: true,
        ..Container::default()
    };
    Job {
        container: Some(container),
        ..scheduled(text, "0 3 * * *")
    }
}

/// A Compose project's jobs, by an author who may change `shop-%`.
fn handover(id: u64, digest: &str, count: usize) -> JobHandover {
    let job = HandedJob {
        definition: Value::default(),
        digest: Some(digest.into()),
    };
    JobHandover {
        id,
        project: "/shop".into(),
        number: 1,
        scheduler: "cron/chronos".into(),
        author: "ci".into(),
        rights: Rights {
            may: vec![Verb::Run],
            jobs: vec!["shop-%".into()],
            ..Rights::default()
        },
        is_complete: true,
        jobs: vec![job; count],
    }
}

fn hand_over(bench: &mut Bench, handover: JobHandover, names: &[&str]) -> Answer {
    let id = handover.id;
    let directives = Directives {
        handovers: vec![Arc::new(handover)],
        ..Directives::default()
    };
    bench.step(|jobs, now, step| jobs.on_directives(now, &directives, step));
    let posts = names.iter().map(|name| imaged(name).into()).collect();
    bench.request(Request::Adopt { id, posts })
}

fn release(bench: &mut Bench, id: u64, digest: &str, names: &[&str]) -> Answer {
    hand_over(bench, handover(id, digest, names.len()), names)
}

fn names(bench: &Bench) -> Vec<&str> {
    let all = bench.jobs.jobs();
    all.map(|status| status.job.name.as_str()).collect()
}

#[test]
fn a_release_replaces_only_its_own_jobs_and_only_once() {
    let mut bench = Bench::new();
    bench.post(manual("shop-by-hand"));
    release(&mut bench, 1, "sha256:1", &["shop-a", "shop-b"]).unwrap();
    let container = bench.status("shop-a").job.container.clone().unwrap();
    assert_eq!(container.image.as_deref(), Some("shop:v1@sha256:1"));
    assert!(!container.force_pull);

    bench.fail_over(1);
    release(&mut bench, 2, "sha256:1", &["shop-a"]).unwrap();
    assert_eq!(names(&bench), ["shop-a", "shop-by-hand"]);

    let name = name("shop-a");
    let orphans = Orphans::Refuse;
    bench.request(Intent::Delete { name, orphans }).unwrap();
    bench.fail_over(1);
    release(&mut bench, 2, "sha256:1", &["shop-a"]).unwrap();
    assert_eq!(names(&bench), ["shop-by-hand"]);

    // The project no longer owns the name of a job that was deleted.
    bench.post(manual("shop-a"));
    release(&mut bench, 3, "sha256:1", &[]).unwrap();
    assert_eq!(names(&bench), ["shop-a", "shop-by-hand"]);
}

#[test]
fn a_job_keeps_its_runs_and_stays_disabled() {
    let mut bench = Bench::new();
    release(&mut bench, 1, "sha256:1", &["shop-a"]).unwrap();
    bench.run_now("shop-a");
    bench.start();
    let name = name("shop-a");
    let disabled = true;
    let intent = Intent::SetDisabled { name, disabled };
    bench.request(intent).unwrap();
    let before = bench.status("shop-a").clone();
    release(&mut bench, 2, "sha256:1", &["shop-a"]).unwrap();
    let after = bench.status("shop-a");
    assert_eq!((&after.job, &after.state), (&before.job, &before.state));

    release(&mut bench, 3, "sha256:2", &["shop-a"]).unwrap();
    let after = bench.status("shop-a");
    assert!(after.job.disabled && after.job != before.job);
    assert!(bench.killed.is_empty());
}

#[test]
fn a_refused_release_changes_no_job() {
    let mut bench = Bench::new();
    release(&mut bench, 1, "sha256:1", &["shop-a", "shop-b"]).unwrap();
    let denied = release(&mut bench, 2, "sha256:1", &["shop-c", "bank-a"]);
    assert_eq!(denied, Err(Denied::Update("bank-a".into()).into()));

    let other = JobHandover {
        project: "/shop-2".into(),
        ..handover(3, "sha256:1", 1)
    };
    let taken = hand_over(&mut bench, other, &["shop-a"]);
    assert!(matches!(taken, Err(Error::Invalid { .. })), "{taken:?}");

    bench.post(child("shop-sum", &["shop-a", "shop-b"]));
    let orphaned = release(&mut bench, 4, "sha256:1", &["shop-c"]);
    assert!(matches!(orphaned, Err(Error::HasChildren { .. })));
    assert_eq!(names(&bench), ["shop-a", "shop-b", "shop-sum"]);

    let refusal = "é".repeat(Adoption::REFUSAL_BYTES_MAX);
    let request = Request::RefuseHandover { id: 4, refusal };
    bench.request(request).unwrap();
    assert_eq!(bench.jobs.next_handover(), None);
    let stored: Adoption = wire::decode(&bench.entries[&Adoption::key(4)]).unwrap();
    assert_eq!(stored.refusal.unwrap().len(), Adoption::REFUSAL_BYTES_MAX);
}
