//! Compares tasks with those that the release f8ef5294 wrote. Agents keep such bytes in their
//! records of running tasks.

use crate::pool::tests::volumes::{add_mount, resident};
use crate::pool::tests::{needs, offer, place, pool};
use crate::*;
use core::time::Duration;
use std::collections::BTreeMap;
use std::string::String;
use std::vec;
use std::vec::Vec;
use tepui_core::ids::{ExecutorId, TaskId};
use tepui_core::model::Label;
use tepui_mesos_v1::{protobuf, v1};

/// One line of hexadecimal digits for each of [`cases`].
const RELEASED: &str = include_str!("released.hex");

fn every_field(kind: ContainerKind, network: Network, probe: Probe) -> TaskSpec {
    let port = |container_port, host_port, protocol| Port {
        container_port,
        host_port,
        protocol,
        is_public: true,
        ..Port::default()
    };
    let named = Port {
        service_port: 10_000,
        name: Some("web".into()),
        labels: BTreeMap::from([("vip".into(), String::new())]),
        ..port(80, Some(0), Protocol::Both)
    };
    let volume = |read_only, source| Volume {
        container_path: "data".into(),
        read_only,
        source,
    };
    let mut command = command(None, &["-v".into()], true);
    command.environment.push(("A".into(), "b".into()));
    command.user = Some("db".into());
    let label = |key: &str, value: Option<&str>| Label {
        key: key.into(),
        value: value.map(String::from),
    };
    TaskSpec {
        name: "web".into(),
        command,
        fetch: vec![Fetch {
            output_file: Some("b".into()),
            cache: true,
            ..Fetch::of_uri("/a.tgz")
        }],
        container: Some(Container {
            kind,
            image: Some("nginx".into()),
            force_pull: true,
            privileged: false,
            parameters: vec![("label".into(), "a=b".into())],
            volumes: vec![
                volume(true, VolumeSource::Host("/srv".into())),
                volume(false, VolumeSource::Persistent(PersistentVolume::default())),
            ],
            ..Container::default()
        }),
        network,
        ports: vec![
            port(9, None, Protocol::Tcp),
            named,
            port(0, Some(0), Protocol::Udp),
        ],
        health_check: Some(HealthCheck {
            consecutive_failures: if kind == ContainerKind::Docker { 4 } else { 0 },
            probe,
            ipv6: false,
            delay: Duration::from_secs(2),
            grace_period: Duration::from_secs(3),
            interval: Duration::from_millis(1_500),
            timeout: Duration::from_secs(1),
        }),
        discovery: Some(Discovery { name: "w".into() }),
        labels: vec![label("team", None), label("tier", Some("1"))],
        kill_grace: Some(Duration::from_secs(7)),
        time_limit: Some(Duration::MAX),
        executor: None,
        data: vec![1, 2],
        ..TaskSpec::default()
    }
}

fn cases() -> Vec<(TaskSpec, Placement)> {
    let offers = [offer("a", "cpus(web):1;ports:[31000-31001]", "")];
    let plain = place(&mut pool(&offers), &needs(1, &[0, 0]), 1, "").remove(0);
    let named = |name: &str| NamedNetwork {
        name: name.into(),
        labels: BTreeMap::from([("k".into(), name.into())]),
    };
    let http = |https, port| Probe::Http {
        https,
        port,
        path: "/up".into(),
    };
    let two = Network::Named(vec![named("one"), named("two")]);
    let mut specs = vec![TaskSpec::default()];
    for (network, probe) in [
        (Network::Host, Probe::Tcp(CheckPort::Index(1))),
        (Network::Bridge, http(false, CheckPort::Index(1))),
        (two, http(true, CheckPort::Number(443))),
        (Network::None, Probe::Command("true".into())),
    ] {
        for kind in [ContainerKind::Docker, ContainerKind::Mesos] {
            specs.push(every_field(kind, network.clone(), probe.clone()));
        }
    }
    specs.push(TaskSpec {
        command: command(Some("./run"), &[], false),
        network: Network::Bridge,
        ..TaskSpec::default()
    });
    let custom = TaskSpec {
        executor: Some(ExecutorId::new("own").unwrap()),
        ..specs[4].clone()
    };
    let mut agent = offer("a", "cpus:1;disk:10;ports:[1-9]", "");
    add_mount(&mut agent, 100);
    let mut pool = pool(&[agent]);
    let needs = resident(50, DiskKind::Mount);
    let reserved = place(&mut pool, &needs, 1, "").remove(0);
    let reserved = pool.reserve(reserved, &needs, "db", Some("ops")).unwrap();
    let placed = specs.into_iter().map(|spec| (spec, plain.clone()));
    placed.chain([(custom, reserved)]).collect()
}

/// The tasks are compared field by field, because the earlier release wrote some fields in a
/// different order. The order is harmless: no component compares the bytes of two tasks, and
/// masters compare the bytes of executors only if they have the same id, which is new for each
/// task.
#[test]
fn tasks_have_the_fields_that_the_release_wrote() {
    let cases = cases();
    assert_eq!(RELEASED.lines().count(), cases.len());
    for (line, (spec, placement)) in RELEASED.lines().zip(cases) {
        let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        let released: Vec<u8> = (0..line.len()).step_by(2).map(byte).collect();
        let task = spec.into_task(TaskId::new("t.1").unwrap(), &placement);
        let mut decoded: v1::TaskInfo = protobuf::decode(&released).unwrap();
        // The decoder skips unknown fields, so only the length shows that there were none.
        assert_eq!(protobuf::encode(&decoded).len(), released.len());
        if let Some(executor) = &mut decoded.executor {
            // Only this task has a volume, for which the release had no options.
            executor.container.as_mut().unwrap().volume_options = Some(v1::VolumeOptions {
                seed_from_image: Some(true),
                soft_size: Some(true),
            });
        }
        assert_eq!(protobuf::decode(&task.verbatim), Ok(decoded.clone()));
        assert_eq!(*task.verbatim, protobuf::encode(&decoded));
        let executor = task.executor.as_ref().map(|own| own.verbatim.to_vec());
        assert_eq!(executor, decoded.executor.as_deref().map(protobuf::encode));
    }
}

#[test]
fn a_host_port_leads_to_the_network_that_its_mapping_names() {
    let named = |name: &str| NamedNetwork {
        name: name.into(),
        ..NamedNetwork::default()
    };
    let port = |networks| Port {
        host_port: Some(0),
        networks,
        ..Port::default()
    };
    let spec = TaskSpec {
        network: Network::Named(vec![named("one"), named("two")]),
        ports: vec![port(vec!["two".into()]), port(Vec::new())],
        ..TaskSpec::default()
    };
    let networks = spec.parts(&[7, 8]).1.unwrap().network_infos;
    let mapped = networks.iter().map(|one| one.port_mappings[0].host_port);
    assert_eq!(mapped.collect::<Vec<_>>(), [Some(8), Some(7)]);
}
