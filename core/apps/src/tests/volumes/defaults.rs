//! The defaults of apps with volumes, and the notices about their data.

use crate::tests::*;
use alloc::collections::BTreeSet;
use tepui_core::ids::TaskId;
use tepui_core::model::{Source, TaskStatus};
use tepui_core::scheduler::Event as MasterEvent;
use tepui_mesos_v1::{protobuf, v1};

fn new_bench() -> Bench {
    Bench::with(Config {
        min_uptime: Duration::ZERO,
        ..Config::default()
    })
}

fn options(seeds: bool, is_soft: bool) -> v1::VolumeOptions {
    v1::VolumeOptions {
        seed_from_image: Some(seeds),
        soft_size: Some(is_soft),
    }
}

#[test]
fn a_launch_has_the_grace_period_and_the_options_of_the_defaults() {
    let launch = |app: &App| {
        let mut bench = new_bench();
        bench.deploy(app);
        let task = &bench.launched[0];
        let message: v1::TaskInfo = protobuf::decode(&task.verbatim).unwrap();
        (task.kill_grace, message.container.unwrap().volume_options)
    };
    let mut db = resident("/db", 1);
    let expected = (Some(30 * SECOND), Some(options(false, true)));
    assert_eq!(launch(&db), expected);
    let container = db.container.as_mut().unwrap();
    container.image = Some("postgres".into());
    container.options.enforces_volume_size = true;
    db.kill_grace = Some(SECOND);
    let expected = (Some(SECOND), Some(options(true, false)));
    assert_eq!(launch(&db), expected);
}

#[test]
fn apps_with_volumes_spread_over_agents() {
    let mut bench = new_bench();
    bench.deploy(&resident("/a", 1));
    bench.fail_over();
    bench.change(put(&resident("/b", 1)));
    bench.change(put(&resident("/c", 1)));
    bench.settle();
    let agents = BTreeSet::from_iter(bench.launched.iter().map(|task| &task.agent_id));
    assert_eq!(agents.len(), 3);
}

#[test]
fn a_removed_volume_frees_its_agent_for_the_next_one() {
    let mut bench = new_bench();
    for id in ["/a", "/b", "/c"] {
        bench.deploy(&resident(id, 1));
    }
    bench.change(Change::DeleteApp(path("/b")));
    bench.settle();
    bench.deploy(&resident("/d", 1));
    assert_eq!(bench.launched[3].agent_id, bench.launched[1].agent_id);
}

fn report(bench: &mut Bench, task_id: &TaskId, state: TaskState, container: v1::ContainerStatus) {
    let message = v1::TaskStatus {
        task_id: Some(v1::TaskId {
            value: Some(task_id.to_string()),
        }),
        state: Some(v1::TaskState::Running),
        container_status: Some(container.into()),
        ..v1::TaskStatus::default()
    };
    let status = Arc::new(TaskStatus {
        task_id: task_id.clone(),
        state,
        source: Source::Executor,
        reason: None,
        message: String::new(),
        agent_id: None,
        executor_id: None,
        timestamp: bench.now.wall,
        update_id: None,
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: protobuf::encode(&message).into(),
        end_cause: None,
    });
    bench.event(&MasterEvent::Update { status });
}

#[test]
fn the_notices_of_agents_are_shown_with_the_app() {
    let mut bench = Bench::new();
    let mut db = resident("/db", 1);
    db.container.as_mut().unwrap().image = Some("postgres".into());
    bench.deploy(&db);
    let task_id = bench.task_ids("/db").remove(0);
    let uncovered = v1::ContainerStatus {
        uncovered_volumes: vec!["/logs".into()],
        ..v1::ContainerStatus::default()
    };
    report(&mut bench, &task_id, TaskState::Running, uncovered);
    let expected = BTreeSet::from([String::from("/logs")]);
    assert_eq!(bench.view("/db").uncovered_volumes(), Some(&expected));

    let deployment = bench.change(put(&with_cmd(&db, "two")));
    assert_eq!(bench.view("/db").uncovered_volumes(), None);
    assert_eq!(bench.view("/db").forced_stop(), None);
    let forced = v1::ContainerStatus {
        needed_sigkill: Some(true),
        ..v1::ContainerStatus::default()
    };
    report(&mut bench, &task_id, TaskState::Killed, forced);
    let view = bench.view("/db");
    let stop = view.forced_stop().unwrap();
    assert_eq!(stop.task_id, task_id);
    assert_eq!(stop.deployment.as_ref(), Some(&deployment.id));
    assert_eq!(view.last_failure, None);
}

#[test]
fn the_containers_of_a_pod_get_the_defaults_of_its_volume() {
    let mut bench = new_bench();
    let mut app = App {
        cmd: None,
        pod: pods::pod("/p", 1, "one").pod,
        ports: pods::pod("/p", 1, "one").ports,
        ..resident("/p", 1)
    };
    let pod = app.pod.as_mut().unwrap();
    pod.volumes.push(PodVolume {
        name: "data".into(),
        source: PodVolumeSource::Persistent,
    });
    pod.containers[1].image = Some("postgres".into());
    pod.containers[1].kill_grace = Some(10 * SECOND);
    pods::launch(&mut bench, &app);
    let graces = Vec::from_iter(bench.launched.iter().map(|task| task.kill_grace));
    assert_eq!(graces, [Some(30 * SECOND), Some(10 * SECOND)]);
    let executor: v1::ExecutorInfo = protobuf::decode(&bench.executors[0].verbatim).unwrap();
    let container = executor.container.unwrap();
    assert_eq!(container.volume_options, Some(options(true, true)));
}
