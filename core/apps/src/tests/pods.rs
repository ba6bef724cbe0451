//! Tests how the scheduler handles pods.

use super::*;
use alloc::boxed::Box;
use tepui_core::ids::TaskId;
use tepui_core::scheduler::Event as MasterEvent;
use tepui_core::scheduler::replicated::Replicated;
use tepui_workload::Port;

/// Returns a pod with the containers `a` and `b`, of which `b` has the pod's only port.
pub(super) fn pod(id: &str, instances: u32, cmd: &str) -> App {
    let container = |name: &str, port_count| PodContainer {
        cmd: Some(cmd.into()),
        port_count,
        ..PodContainer::new(name)
    };
    App {
        pod: Some(Box::new(Pod::new(vec![
            container("a", 0),
            container("b", 1),
        ]))),
        ports: vec![Port {
            name: Some("www".into()),
            ..Port::default()
        }],
        instances,
        ..App::new(path(id))
    }
}

pub(super) fn launch(bench: &mut Bench, app: &App) -> [TaskId; 2] {
    bench.change(put(app));
    let ids: Vec<_> = bench
        .offer()
        .iter()
        .map(|one| one.task_id.clone())
        .collect();
    ids.try_into().expect("two containers")
}

fn state(bench: &Bench) -> Option<TaskState> {
    bench
        .view("/p")
        .tasks
        .values()
        .next()
        .map(|one| one.state())
}

#[test]
fn an_instance_is_one_group_that_runs_when_all_containers_do() {
    let mut bench = Bench::new();
    let [a, b] = launch(&mut bench, &pod("/p", 1, "one"));
    let instance = bench.task_ids("/p").remove(0);
    assert_eq!(
        [a.to_string(), b.to_string()],
        ["a", "b"].map(|name| format!("{instance}_{name}"))
    );
    let executor = &bench.executors[0];
    let app = bench.view("/p").definition;
    assert_eq!(executor.executor_id.as_str(), instance.as_str());
    let own = [&executor.resources, &bench.launched[0].resources];
    assert_eq!(own.map(|one| one.scalar("mem").to_f64()), [32.0, 128.0]);
    assert_eq!((app.app.cpus.to_f64(), app.app.mem.to_f64()), (2.1, 288.0));
    let port = bench.view("/p").tasks[&instance].host_ports[0].to_string();
    let variables = &bench.launched[0].command.as_ref().unwrap().environment;
    assert!(variables.contains(&("ENDPOINT_WWW".into(), port)));
    bench.report(&a, TaskState::Running);
    bench.fail_over();
    assert_eq!(state(&bench), Some(TaskState::Staging));
    let asked: Vec<_> = bench
        .services
        .tasks()
        .into_iter()
        .map(|(id, _)| id)
        .collect();
    assert_eq!(asked, [a, b.clone()]);
    bench.report(&b, TaskState::Running);
    assert_eq!(bench.count("/p", Task::is_ready), 1);
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn a_failed_container_ends_the_instance_whichever_end_is_reported_first() {
    for is_failure_first in [true, false] {
        let mut bench = Bench::new();
        let [a, b] = launch(&mut bench, &pod("/p", 1, "one"));
        let mut ends = [(a, TaskState::Killed), (b, TaskState::Failed)];
        ends.iter()
            .for_each(|(id, _)| bench.report(id, TaskState::Running));
        bench.wait(SECOND);
        ends.rotate_left(usize::from(is_failure_first));
        bench.report(&ends[0].0, ends[0].1);
        assert_eq!(state(&bench), Some(TaskState::Killing));
        assert!(!is_failure_first || bench.offer().is_empty());
        bench.fail_over();
        bench.report(&ends[1].0, ends[1].1);
        let failure = bench.view("/p").last_failure.unwrap();
        assert_eq!(
            (failure.state, &*failure.message),
            (TaskState::Failed, "Container b: the message")
        );
        assert_eq!((state(&bench), bench.offer().len()), (None, 0));
        bench.wait(SECOND);
        assert_eq!(bench.start().len(), 2);
    }
}

#[test]
fn a_container_may_finish_and_the_health_of_the_others_counts() {
    let mut bench = Bench::new();
    let mut app = pod("/p", 1, "one");
    app.pod.as_mut().unwrap().containers[1].has_health_check = true;
    app.health_checks.push(HealthCheck {
        protocol: HealthProtocol::Command,
        command: Some("true".into()),
        ..HealthCheck::default()
    });
    let [a, b] = launch(&mut bench, &app);
    bench.report(&a, TaskState::Finished);
    bench.report_health(&b, TaskState::Running, Some(false));
    assert_eq!(bench.view("/p").counts.unhealthy, 1);
    bench.report_health(&b, TaskState::Running, Some(true));
    assert_eq!(bench.count("/p", Task::is_ready), 1);
    bench.change(Change::DeleteApp(path("/p")));
    bench.wait(SECOND);
    assert_eq!(Vec::from_iter(&bench.signalled), [&b]);
    bench.settle();
    assert_eq!(bench.services.tasks(), []);
}

#[test]
fn an_upgrade_replaces_whole_instances_and_keeps_enough() {
    let mut bench = Bench::new();
    bench.deploy(&pod("/p", 2, "one"));
    let old = bench.task_ids("/p");
    bench.change(put(&pod("/p", 2, "two")));
    let new = bench.offer();
    bench.report(&new[0].task_id, TaskState::Running);
    assert_eq!(bench.reap(), 0);
    bench.report(&new[1].task_id, TaskState::Running);
    assert_eq!(bench.reap(), 2);
    new[2..]
        .iter()
        .for_each(|one| bench.report(&one.task_id, TaskState::Running));
    bench.settle();
    assert_eq!(
        bench.count("/p", |task| task.is_ready() && !old.contains(&task.id)),
        2
    );
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn lost_instances_are_replaced_and_their_containers_killed() {
    let mut bench = Bench::new();
    let task_ids = launch(&mut bench, &pod("/p", 1, "one")).to_vec();
    bench.event(&MasterEvent::LaunchDropped { task_ids });
    let ids = bench.start();
    bench.report(&ids[0], TaskState::Unknown);
    assert_eq!(bench.reap(), 1);
    bench.wait(SECOND);
    let ids = bench.start();
    ids.iter()
        .for_each(|id| bench.report(id, TaskState::Unreachable));
    bench.wait(SECOND * 3600);
    assert_eq!(bench.start().len(), 2);
    ids.iter()
        .for_each(|id| bench.report(id, TaskState::Running));
    assert_eq!(bench.reap(), 2);
    assert_eq!(bench.task_ids("/p").len(), 1);
}

#[test]
fn the_executor_has_the_persistent_volume_and_returns_to_it() {
    let mut bench = Bench::new();
    let whole = pod("/p", 1, "one");
    let mut app = App {
        cmd: None,
        pod: whole.pod,
        ports: whole.ports,
        ..resident("/p", 1)
    };
    app.pod.as_mut().unwrap().volumes.push(PodVolume {
        name: "data".into(),
        source: PodVolumeSource::Persistent,
    });
    let ids = launch(&mut bench, &app);
    for id in &ids {
        bench.report(id, TaskState::Running);
    }
    // Offers of a finished container's resources, or of everything but the volume, must change
    // nothing.
    for (id, state) in ids.iter().zip([TaskState::Finished, TaskState::Killed]) {
        bench.report(id, state);
        let freed = bench.reserved.clone();
        assert_eq!(bench.offer(), []);
        bench.reserved = freed;
    }
    let (_, freed) = bench.reserved.iter_mut().next().unwrap();
    *freed = freed.checked_add(&bench.executors[0].resources).unwrap();
    assert_eq!(bench.start().len(), 2);
    let [first, second] = [0, 1].map(|index| bench.executors[index].resources.volumes());
    assert!(!first.is_empty() && first == second);
    assert_eq!(bench.operations.len(), 2);
}

#[test]
fn an_id_keeps_its_kind_and_a_list_of_apps_removes_no_pod() {
    let mut bench = Bench::new();
    bench.deploy(&pod("/g/p", 0, "one"));
    let error = bench.try_change(put(&app("/g/p", 0)), false).unwrap_err();
    assert_eq!(paths(&error), ["/id"]);
    for (pods, count) in [(None, 2), (Some(vec![]), 1)] {
        let group = GroupUpdate {
            id: path("/g"),
            apps: Some(vec![app("/g/a", 0)]),
            groups: None,
            dependencies: None,
            pods,
            enforce_role: None,
            volumes: None,
        };
        let mode = Mode::Put;
        bench.change(Change::Group { group, mode });
        assert_eq!(bench.services.apps(&path("/g")).len(), count);
    }
}
