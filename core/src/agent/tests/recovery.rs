use super::bench::*;
use crate::agent::{
    Checkpoint, Config, Effect, Fatal, Input, Probe, ReconfigurationPolicy, Recovered, Write,
};
use crate::message::agent::{ToAgent, ToMaster};
use crate::message::executor::Event;
use crate::model::{AgentInfo, Reason, TaskState};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

fn report(said: &[Effect]) -> Vec<(crate::ids::TaskId, TaskState)> {
    match said {
        [
            Effect::ToMaster {
                message: ToMaster::Reregister(sent),
                ..
            },
        ] => sent
            .tasks
            .iter()
            .map(|task| (task.info.task_id.clone(), task.latest_state))
            .collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_master_is_told_once_the_executors_are_back() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let mut bench = bench.restarted(&[&container]);
    assert_eq!(bench.input(Input::Tick), []);
    let unheard = [
        status("t", TaskState::Running, 1),
        status("t", TaskState::Killing, 2),
    ];
    let (_, said) = bench.resubscribe("t", &[], &unheard);
    assert_eq!(events(&said).len(), 3, "subscribed, and both acknowledged");
    let (_, said) = bench.connect();
    assert_eq!(report(&said), [(task_id("t"), TaskState::Killing)]);
    assert!(bench.has_probe(Probe::UpdateRepeated));
}

#[test]
fn an_executor_that_does_not_come_back_is_destroyed() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let mut bench = bench.restarted(&[&container]);
    bench.input(Input::Tick);
    assert_eq!(bench.advance(Duration::from_millis(1900)), []);
    let said = bench.advance(Duration::from_millis(100));
    assert_eq!(destroyed(&said), core::slice::from_ref(&container));
    bench.exited(&container, Some(137));
    let task = bench.node.checkpoint().task(&framework_id(), &task_id("t"));
    let head = Arc::clone(task.unwrap().updates.head().unwrap());
    assert_eq!(head.state, TaskState::Failed);
    let reason = Some(Reason::ExecutorReregistrationTimeout);
    assert_eq!(head.reason, reason);
}

#[test]
fn tasks_of_a_dead_executor_get_their_last_update() {
    let (mut bench, peer) = Bench::registered();
    bench.running(peer, "t");
    let mut bench = bench.restarted(&[]);
    bench.input(Input::Tick);
    let (peer, said) = bench.connect();
    assert_eq!(report(&said), [(task_id("t"), TaskState::Failed)]);
    let said = bench.master(peer, reregistered(5, alloc::vec![]));
    assert_eq!(states(&said), [TaskState::Failed]);
}

#[test]
fn a_launch_that_the_executor_never_saw_is_sent_after_the_restart() {
    let (mut bench, peer) = Bench::registered();
    bench.run(peer, &[task("a", Some("e")), task("b", Some("e"))]);
    bench.subscribe("e");
    let container = bench.container("e");
    let mut bench = bench.restarted(&[&container]);
    bench.input(Input::Tick);
    let (_, said) = bench.resubscribe("e", &[task("a", Some("e"))], &[]);
    assert!(!launched(&said, "a") && launched(&said, "b"));
}

#[test]
fn after_a_boot_nothing_is_alive_whatever_seems_to_be() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let mut bench = Bench::restart(Recovered {
        writes: bench.journal.clone(),
        live_containers: alloc::vec![container],
        boot_id: String::from("boot 2"),
    });
    let said = bench.input(Input::Tick);
    assert_eq!(
        destroyed(&said),
        [],
        "a reused pid belongs to somebody else"
    );
    assert!(bench.has_probe(Probe::Rebooted));
    let (_, said) = bench.connect();
    assert_eq!(report(&said), [(task_id("t"), TaskState::Gone)]);
}

#[test]
fn a_container_that_nobody_knows_is_destroyed() {
    let (bench, _) = Bench::registered();
    let orphan = crate::ids::ContainerId::new("orphan").unwrap();
    let mut bench = bench.restarted(&[&orphan]);
    let said = bench.input(Input::Tick);
    assert_eq!(destroyed(&said), [orphan]);
}

#[test]
fn a_changed_host_is_a_new_agent_only_when_nothing_runs() {
    let (mut bench, peer) = Bench::registered();
    let smaller = || AgentInfo {
        resources: resources("cpus:1"),
        ..agent_info()
    };
    let recovered = |bench: &Bench, boot: &str| Recovered {
        writes: bench.journal.clone(),
        live_containers: Vec::new(),
        boot_id: String::from(boot),
    };
    bench.running(peer, "t");
    let additive = Config {
        reconfiguration_policy: ReconfigurationPolicy::Additive,
        ..Config::default()
    };
    for config in [Config::default(), additive] {
        let mut halted = Bench::restart_with(config, recovered(&bench, "boot 1"), smaller());
        let said = halted.input(Input::Tick);
        let [Effect::Halt(Fatal::Incompatible(changed))] = &said[..] else {
            panic!("{said:?}");
        };
        assert_eq!(changed.changes[0], "cpus: 1000 before, 1 now");
        let flags = "--resources='cpus:1000;disk:1000;mem:100000'";
        assert_eq!(changed.former_flags, flags);
        assert!(!changed.is_additive);
        assert_eq!(halted.advance(Duration::from_secs(60)), []);
    }

    let mut fresh = Bench::restart_as(recovered(&bench, "boot 2"), smaller());
    fresh.input(Input::Tick);
    assert_eq!(fresh.node.agent_id(), None);
    let (_, said) = fresh.connect();
    assert!(matches!(
        &said[..],
        [Effect::ToMaster {
            message: ToMaster::Register { .. },
            ..
        }]
    ));
}

#[test]
fn an_agent_that_is_named_by_its_address_keeps_its_id_at_a_new_one_unless_tasks_run() {
    let at = |ip: &str| AgentInfo {
        hostname: String::from(ip),
        ip: String::from(ip),
        ..agent_info()
    };
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let mut writes = bench.journal.clone();
    for write in &mut writes {
        if let Write::Started { info, .. } = write {
            *info = at("10.0.0.1").into();
        }
    }
    let recovered = |boot_id: &str| Recovered {
        writes: writes.clone(),
        live_containers: alloc::vec![container.clone()],
        boot_id: String::from(boot_id),
    };
    let mut halted = Bench::restart_as(recovered("boot 1"), at("10.0.0.2"));
    let said = halted.input(Input::Tick);
    assert!(matches!(&said[..], [Effect::Halt(Fatal::Incompatible(_))]));
    let mut rebooted = Bench::restart_as(recovered("boot 2"), at("10.0.0.2"));
    rebooted.input(Input::Tick);
    let is_retired = |write: &Write| matches!(write, Write::Retired);
    assert!(rebooted.journal.len() > writes.len());
    assert!(!rebooted.journal.iter().any(is_retired));
}

#[test]
fn a_larger_host_keeps_its_tasks_if_the_operator_allows_it() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let larger = || AgentInfo {
        resources: resources("cpus:2000;mem:100000;disk:1000;gpus:1"),
        ..agent_info()
    };
    let recovered = || Recovered {
        writes: bench.journal.clone(),
        live_containers: alloc::vec![container.clone()],
        boot_id: String::from("boot 1"),
    };
    let mut halted = Bench::restart_as(recovered(), larger());
    let said = halted.input(Input::Tick);
    let [Effect::Halt(Fatal::Incompatible(changed))] = &said[..] else {
        panic!("{said:?}");
    };
    assert!(changed.is_additive);
    let config = Config {
        reconfiguration_policy: ReconfigurationPolicy::Additive,
        ..Config::default()
    };
    let mut bench = Bench::restart_with(config, recovered(), larger());
    bench.input(Input::Tick);
    bench.resubscribe("t", &[], &[]);
    let (_, said) = bench.connect();
    assert_eq!(report(&said), [(task_id("t"), TaskState::Running)]);
    let [
        Effect::ToMaster {
            message: ToMaster::Reregister(sent),
            ..
        },
    ] = &said[..]
    else {
        panic!("{said:?}");
    };
    assert_eq!(sent.info.resources, larger().resources);
    assert_eq!(*bench.node.total(), larger().resources);
}

#[test]
fn a_torn_down_frameworks_executor_is_destroyed_after_a_restart() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let framework_id = framework_id();
    bench.master(peer, ToAgent::ShutdownFramework { framework_id });
    let mut bench = bench.restarted(&[&container]);
    let said = bench.input(Input::Tick);
    assert_eq!(destroyed(&said), core::slice::from_ref(&container));
    let (_, said) = bench.subscribe("t");
    assert!(events(&said).contains(&Event::Shutdown));
    bench.exited(&container, Some(0));
    assert!(bench.node.checkpoint().frameworks.is_empty());
}

#[test]
fn a_snapshot_stands_for_all_before_it() {
    let (mut bench, peer) = Bench::registered();
    for i in 0..300 {
        let name = alloc::format!("t{i}");
        bench.run(peer, &[command_task(&name)]);
        let container = bench.container(&name);
        let said = bench.exited(&container, None);
        let id = updates(&said)[0].status.update_id.unwrap();
        if i % 3 > 0 {
            bench.acknowledge(peer, &name, id);
        }
    }
    assert!(bench.has_probe(Probe::Snapshot));
    let is_snapshot = |write: &Write| matches!(write, Write::Snapshot(_));
    let last = bench.journal.iter().rposition(is_snapshot).unwrap();
    let without: Vec<_> = bench
        .journal
        .iter()
        .filter(|write| !is_snapshot(write))
        .cloned()
        .collect();
    assert!(last > 500);
    let all = Checkpoint::replay(&without);
    assert_eq!(Checkpoint::replay(&bench.journal[last..]), all);
    assert_eq!(*bench.node.checkpoint(), all);
    let bytes = crate::wire::encode(&bench.journal);
    assert_eq!(crate::wire::decode::<Vec<Write>>(&bytes), Ok(bench.journal));
}

#[test]
fn a_snapshot_alone_keeps_the_cluster() {
    let checkpoint = Checkpoint {
        cluster: 7,
        ..Checkpoint::default()
    };
    let bytes = crate::wire::encode(&Write::Snapshot(Arc::new(checkpoint.clone())));
    let read = crate::wire::decode::<Write>(&bytes).unwrap();
    assert_eq!(Checkpoint::replay(&[read]), checkpoint);
}

#[test]
fn a_master_is_told_the_last_acknowledged_status() {
    let (mut bench, peer) = Bench::registered();
    let (executor, container) = bench.running(peer, "t");
    let mut update = status("t", TaskState::Running, 2);
    Arc::make_mut(&mut update).data = Arc::from(*b"for the scheduler only");
    bench.update(executor, "t", update);
    bench.acknowledge(peer, "t", update_id(2));
    let mut bench = bench.restarted(&[&container]);
    bench.input(Input::Tick);
    bench.resubscribe("t", &[], &[]);
    let (_, said) = bench.connect();
    let [
        Effect::ToMaster {
            message: ToMaster::Reregister(sent),
            ..
        },
    ] = &said[..]
    else {
        panic!("{said:?}");
    };
    let status = sent.tasks[0].status.as_ref().unwrap();
    assert_eq!(status.update_id, Some(update_id(2)));
    assert!(status.data.is_empty());
}

#[test]
fn a_master_is_told_an_unacknowledged_failure() {
    let (mut bench, peer) = Bench::registered();
    let (executor, container) = bench.running(peer, "t");
    bench.update(executor, "t", status("t", TaskState::Failed, 2));
    let mut bench = bench.restarted(&[&container]);
    bench.input(Input::Tick);
    bench.resubscribe("t", &[], &[]);
    let (_, said) = bench.connect();
    let reported = said.iter().find_map(|effect| match effect {
        Effect::ToMaster {
            message: ToMaster::Reregister(sent),
            ..
        } => sent.tasks[0].status.as_ref(),
        _ => None,
    });
    assert_eq!(reported.map(|status| status.state), Some(TaskState::Failed));
}
