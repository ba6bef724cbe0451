//! Tests jobs and submissions that mount named volumes.

use super::*;
use tepui_core::message::directives::Directives;
use tepui_core::model::{NamedVolume, VolumeDirectory};
use tepui_core::wire;
use tepui_queue::{Submission, Wait};
use tepui_workload::{
    Constraint, Container, ContainerKind, Conventions, Mount, Operator, Tmpfs, Volume, VolumeSource,
};

const DATA: &str = "/shop/data";
const AGENTS: [&str; 3] = ["cpus:4;mem:4000;disk:4000"; 3];

fn mounting(volumes: &[&str]) -> Job {
    let mount = |volume: &&str| Mount {
        volume: volume.to_string(),
        container_path: format!("/mnt/{}", volume.trim_start_matches('/')),
        ..Mount::default()
    };
    let mut job = manual("a");
    job.retries = 0;
    job.container = Some(Container {
        kind: ContainerKind::Mesos,
        mounts: volumes.iter().map(mount).collect(),
        ..Container::default()
    });
    job
}

fn row(name: &str, agent: usize, is_open: bool) -> NamedVolume {
    NamedVolume {
        name: name.into(),
        agent_id: AgentId::new(&format!("S{agent}")).unwrap(),
        role: Role::new("apps").unwrap(),
        persistence_id: format!("on-{agent}"),
        is_open,
        is_unsized: false,
    }
}

fn publish(bench: &mut Bench, volumes: Vec<NamedVolume>) {
    let directory = VolumeDirectory {
        volumes,
        unplaced: vec!["/shop/new".into()],
        ..VolumeDirectory::default()
    };
    let directives = Directives {
        volumes: Some(Arc::new(directory)),
        ..Directives::default()
    };
    bench.step(|jobs, now, step| jobs.on_directives(now, &directives, step));
}

fn submission(job: &Job) -> Submission {
    Submission::new("a", "ann", job.template())
}

fn submit(submission: Submission) -> Intent {
    Intent::Queue(tepui_queue::Request::Submit(Arc::new(submission)))
}

/// A scheduler with one waiting run or member, whose volume is open on agent 1.
fn with_waiting_work(is_queued: bool) -> Bench {
    let mut bench = Bench::new();
    publish(&mut bench, vec![row(DATA, 1, true)]);
    let job = mounting(&[DATA]);
    if is_queued {
        bench.request(submit(submission(&job))).unwrap();
    } else {
        bench.post(job);
        bench.run_now("a");
    }
    bench
}

fn why(bench: &Bench, is_queued: bool) -> String {
    if is_queued {
        bench.jobs.why_submission_waits(1).unwrap().to_string()
    } else {
        bench.jobs.why_waiting("a")[0].to_string()
    }
}

#[track_caller]
fn assert_starts_on(bench: &mut Bench, agent: usize) -> TaskId {
    assert_eq!(bench.offer_agents(&AGENTS).len(), 1);
    let task = bench.launched.last().unwrap();
    let volume = row(DATA, agent, true);
    assert_eq!(task.agent_id, volume.agent_id);
    assert!(matches!(&task.mounts[..], [only] if only.is_of(&volume)));
    task.task_id.clone()
}

#[test]
fn work_waits_for_its_volumes_host_and_follows_a_move() {
    for is_queued in [false, true] {
        let mut bench = with_waiting_work(is_queued);
        let full = [AGENTS[0], "cpus:0.01;mem:1", AGENTS[0]];
        assert_eq!(bench.offer_agents(&full), []);
        let text = why(&bench, is_queued);
        assert!(text.contains("only on host1"), "{text}");

        publish(&mut bench, vec![row(DATA, 1, false)]);
        assert_eq!(bench.offer_agents(&AGENTS), []);
        assert!(why(&bench, is_queued).contains("/shop/data is closed"));
        publish(&mut bench, Vec::new());
        assert!(why(&bench, is_queued).contains("/shop/data does not exist"));
        publish(&mut bench, vec![row(DATA, 2, true)]);
        assert_starts_on(&mut bench, 2);
    }
}

#[test]
fn a_launch_that_the_master_refuses_uses_no_retry() {
    for is_queued in [false, true] {
        let mut bench = with_waiting_work(is_queued);
        let task_id = assert_starts_on(&mut bench, 1);
        let status = Arc::new(TaskStatus {
            source: Source::Master,
            reason: Some(Reason::ResourcesUnknown),
            ..bench.task_status(&task_id, TaskState::Dropped)
        });
        bench.event(&Event::Update { status });
        publish(&mut bench, vec![row(DATA, 0, true)]);
        assert_starts_on(&mut bench, 0);
    }
}

#[test]
fn the_queue_waits_longer_after_each_refusal() {
    let mut bench = with_waiting_work(true);
    for delay in [1, 2, 4] {
        let task_id = assert_starts_on(&mut bench, 1);
        let status = Arc::new(TaskStatus {
            source: Source::Master,
            reason: Some(Reason::ResourcesUnknown),
            message: "its agent does not have it".into(),
            ..bench.task_status(&task_id, TaskState::Dropped)
        });
        bench.event(&Event::Update { status });
        bench.wait(delay - 1);
        assert_eq!(bench.offer_agents(&AGENTS), []);
        assert_eq!(why(&bench, true), "its agent does not have it");
        bench.wait(1);
    }
}

#[test]
fn a_new_leader_waits_for_the_directory() {
    for is_queued in [false, true] {
        let mut bench = with_waiting_work(is_queued);
        bench.fail_over(1);
        assert_eq!(bench.offer_agents(&AGENTS), []);
        if is_queued {
            let wait = bench.jobs.why_submission_waits(1);
            assert!(matches!(wait, Some(Wait::Volume(_))));
        }
        publish(&mut bench, vec![row(DATA, 1, true)]);
        assert_starts_on(&mut bench, 1);
    }
}

#[test]
fn work_that_cannot_mount_its_volumes_is_refused() {
    let mut bench = Bench::new();
    publish(
        &mut bench,
        vec![row(DATA, 1, true), row("/shop/logs", 2, true)],
    );
    let cases: [(&[&str], &str); 4] = [
        (&["/shop/other"], "deploy that group first"),
        (&[DATA, "/shop/logs"], "on different hosts"),
        (&["data"], "not the full name"),
        (&[DATA, DATA], "of another mount"),
    ];
    for (volumes, wanted) in cases {
        let job = mounting(volumes);
        for request in [submit(submission(&job)).into(), Request::post(job)] {
            let error = bench.request(request).unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
    }
    let mut gang = submission(&mounting(&[DATA]));
    gang.hosts = 2;
    let error = bench.request(submit(gang)).unwrap_err().to_string();
    assert!(error.contains("several hosts"), "{error}");

    bench.post(mounting(&["/shop/new"]));
    bench.run_now("a");
    assert!(why(&bench, false).contains("has no host yet"));
}

/// Replaces the job by `job`, as release 0.4.0 would have stored it.
fn store_as_earlier_release(bench: &mut Bench, job: &Job) {
    let mut bytes = wire::encode(job);
    bytes[..2].copy_from_slice(&wire::OF_0_4.to_le_bytes());
    bench.entries.insert("job/a".into(), bytes.into());
    bench.jobs = restore(&bench.config, bench.now, &bench.entries);
    bench.subscribe("F");
}

#[test]
fn the_guard_of_an_earlier_release_stays_only_if_the_mounts_are_lost() {
    let mut bench = with_waiting_work(false);
    let mut stored: Job = wire::decode(&bench.entries["job/a"]).unwrap();
    assert_eq!(stored.constraints, []);
    stored.constraints.push(Constraint {
        field: "named-volumes".into(),
        operator: Operator::Is,
        value: Some("need-tepui-0.4".into()),
    });
    store_as_earlier_release(&mut bench, &stored);
    assert_eq!(bench.status("a").job.constraints, []);

    stored.container.as_mut().unwrap().mounts.clear();
    store_as_earlier_release(&mut bench, &stored);
    assert_eq!(bench.offer_agents(&AGENTS), []);
}

#[test]
fn a_job_of_an_earlier_release_keeps_its_conventions_whatever_later_leaders_are_told() {
    for (first, later, expected) in [
        (
            Conventions::Mesos,
            Conventions::Docker,
            Some(Conventions::Mesos),
        ),
        (Conventions::Docker, Conventions::Mesos, None),
    ] {
        let mut bench = with_waiting_work(false);
        let mut job: Job = wire::decode(&bench.entries["job/a"]).unwrap();
        job.container.as_mut().unwrap().image = Some("report".into());
        bench.config.earlier_conventions = first;
        store_as_earlier_release(&mut bench, &job);
        bench.config.earlier_conventions = later;
        bench.jobs = restore(&bench.config, bench.now, &bench.entries);
        assert_eq!(bench.status("a").job.conventions, expected);

        bench.post(job.clone());
        assert_eq!(bench.status("a").job.conventions, expected);
        job.conventions = Some(Conventions::Docker);
        bench.post(job);
        assert_eq!(bench.status("a").job.conventions, None);
    }
}

#[test]
fn a_hidden_mount_returns_only_if_it_is_listed_last() {
    let volume = |path: &str| Volume {
        container_path: path.into(),
        read_only: false,
        source: VolumeSource::Host(format!("/srv{path}")),
    };
    let mut job = mounting(&[]);
    let container = job.container.as_mut().unwrap();
    container.image = Some("report".into());
    container.volumes = vec![volume("/data/db"), volume("/data")];
    let mut bench = Bench::new();
    bench.post(Job {
        conventions: Some(Conventions::Mesos),
        ..job.clone()
    });
    bench.post(job.clone());

    let mut with_tmpfs = job.clone();
    let options = &mut with_tmpfs.container.as_mut().unwrap().options;
    options.tmpfs.insert("/tmp".into(), Tmpfs::default());
    job.conventions = Some(Conventions::Docker);
    for uncovering in [with_tmpfs, job.clone()] {
        let error = bench.request(Request::post(uncovering)).unwrap_err();
        assert!(error.to_string().contains("/data/db was hidden"), "{error}");
    }
    job.container.as_mut().unwrap().volumes.reverse();
    bench.post(job);
}
