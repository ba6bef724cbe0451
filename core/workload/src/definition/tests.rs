//! Tests the encoded task messages, by decoding them with the same crate that masters and agents
//! use.

use crate::pool::tests::volumes::{add_mount, resident};
use crate::pool::tests::{needs, offer, place, pool};
use crate::*;
use core::time::Duration;
use serde_json::{Value, json};
use std::string::String;
use std::vec::Vec;
use std::{format, vec};
use tepui_core::ids::{ExecutorId, TaskId};
use tepui_core::model::Label;
use tepui_mesos::media::Codec;
use tepui_mesos::{convert, protobuf, v1};

/// Builds a task from `spec`, and checks that its protobuf encoding converts back to the same task.
/// Returns the protobuf message as JSON.
fn decoded(spec: TaskSpec, placement: &Placement) -> Value {
    let task = spec.into_task(TaskId::new("t.1").unwrap(), placement);
    let message: v1::TaskInfo = protobuf::decode(&task.verbatim).unwrap();
    let converted = convert::task::to_core(&message, &placement.framework_id).unwrap();
    assert_eq!(converted, *task);
    serde_json::from_slice(&Codec::Json.encode(&message)).unwrap()
}

fn launched(spec: TaskSpec) -> Value {
    let offers = [offer("a", "cpus(web):1;ports:[31000-31000]", "")];
    let needs = needs(1, &Port::needed(&spec.ports));
    decoded(spec, &place(&mut pool(&offers), &needs, 1, "")[0])
}

fn web(kind: ContainerKind) -> TaskSpec {
    let hidden = Port {
        container_port: 9,
        ..Port::default()
    };
    let http = Port {
        container_port: 80,
        host_port: Some(0),
        service_port: 10_000,
        name: Some("web-ui".into()),
        ..Port::default()
    };
    let volume = Volume {
        container_path: "/data".into(),
        read_only: true,
        source: VolumeSource::Host("/srv".into()),
    };
    TaskSpec {
        name: "web".into(),
        command: command(None, &["-v".into()], true),
        container: Some(Container {
            kind,
            image: Some("nginx".into()),
            force_pull: true,
            parameters: vec![("label".into(), "a=b".into())],
            volumes: vec![volume],
            ..Container::default()
        }),
        network: Network::Bridge,
        ports: vec![hidden, http],
        ..TaskSpec::default()
    }
}

#[test]
fn both_kinds_of_containers_map_their_ports() {
    let mappings = |internal: &str| {
        let mut mapping = json!({ "host_port": 31000, "container_port": 80, "protocol": "tcp" });
        mapping[internal] = json!(true);
        json!([mapping])
    };
    let volumes = json!([{ "container_path": "/data", "host_path": "/srv", "mode": "RO" }]);
    let task = launched(web(ContainerKind::Docker));
    assert_eq!(
        task["command"],
        json!({ "shell": false, "arguments": ["-v"] })
    );
    let docker = json!({
        "image": "nginx", "network": "BRIDGE", "privileged": false,
        "port_mappings": mappings("internal_without_engine"),
        "force_pull_image": true, "parameters": [{ "key": "label", "value": "a=b" }],
    });
    let expected = json!({ "type": "DOCKER", "docker": docker, "volumes": volumes });
    assert_eq!(task["container"], expected);
    let expected = json!({
        "type": "MESOS", "volumes": volumes,
        "mesos": { "image": { "type": "DOCKER", "docker": { "name": "nginx" }, "cached": false } },
        "network_infos": [{ "name": "bridge", "port_mappings": mappings("internal") }],
    });
    assert_eq!(launched(web(ContainerKind::Mesos))["container"], expected);
}

#[test]
fn checks_use_the_inner_port_and_discovery_the_outer() {
    let spec = TaskSpec {
        health_check: Some(HealthCheck {
            probe: Probe::Tcp(CheckPort::Index(1)),
            delay: Duration::ZERO,
            grace_period: Duration::from_secs(3),
            interval: Duration::from_millis(1_500),
            timeout: Duration::from_secs(1),
            consecutive_failures: 4,
            ipv6: false,
        }),
        discovery: Some(Discovery { name: "web".into() }),
        ..web(ContainerKind::Docker)
    };
    let task = launched(spec.clone());
    assert_eq!(task["health_check"]["tcp"]["port"], 80);
    assert_eq!(task["health_check"]["interval_seconds"], 1.5);
    let ports = &task["discovery"]["ports"]["ports"];
    assert_eq!([&ports[0]["number"], &ports[1]["number"]], [9, 31000]);
    assert_eq!(ports[1]["labels"]["labels"][1]["value"], "10000");
    assert_eq!(task["health_check"]["consecutive_failures"], 4);
    let mut never_killed = spec.clone();
    never_killed
        .health_check
        .as_mut()
        .unwrap()
        .consecutive_failures = 0;
    let task = launched(never_killed);
    assert_eq!(task["health_check"]["consecutive_failures"], u32::MAX);
    let network = Network::Host;
    let task = launched(TaskSpec { network, ..spec });
    assert_eq!(task["health_check"]["tcp"]["port"], 31000);
}

#[test]
fn a_custom_executor_receives_the_whole_task() {
    let mut agent = offer("a", "cpus:1;disk:10;ports:[1-9]", "");
    add_mount(&mut agent, 100);
    let mut pool = pool(&[agent]);
    let needs = resident(50, DiskKind::Mount);
    let placement = place(&mut pool, &needs, 1, "").remove(0);
    let placement = pool.reserve(placement, &needs, "db", Some("ops")).unwrap();
    let mut command = command(Some("./run"), &[], false);
    command.environment.push(("A".into(), "b".into()));
    command.user = Some("db".into());
    let spec = TaskSpec {
        command,
        fetch: vec![Fetch::of_uri("http://h/a.tgz"), Fetch::of_uri("http://h/a")],
        labels: vec![Label {
            key: "team".into(),
            value: None,
        }],
        kill_grace: Some(Duration::from_secs(7)),
        executor: Some(ExecutorId::new("own").unwrap()),
        data: vec![1, 2],
        ..TaskSpec::default()
    };
    let task = decoded(spec, &placement);
    let uris = &task["executor"]["command"]["uris"];
    assert_eq!([&uris[0]["extract"], &uris[1]["extract"]], [true, false]);
}

#[test]
fn ports_have_marathons_variables() {
    let variables = port_variables(&web(ContainerKind::Docker).ports, &[31000]);
    let variables = variables
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    assert_eq!(
        variables.collect::<Vec<_>>().join(" "),
        "PORT0=9 PORT_9=9 PORT1=31000 PORT_80=31000 PORT_WEB_UI=31000 PORT=9 PORTS=9,31000"
    );
}

#[test]
fn addresses_are_read_from_a_status_and_a_cut_one_has_none() {
    let text = r#"{ "task_id": { "value": "t" }, "state": "TASK_RUNNING", "timestamp": 1.5,
        "container_status": { "network_infos": [{ "ip_addresses": [
            { "protocol": "IPv4", "ip_address": "10.0.0.1" }, { "ip_address": "::1" }] }] } }"#;
    let message: v1::TaskStatus = Codec::Json.decode(text.as_bytes()).unwrap();
    let mut status = convert::status::to_core(&message).unwrap();
    assert_eq!(ip_addresses(&status), ["10.0.0.1", "::1"]);
    while let Some((_, shorter)) = status.verbatim.split_last() {
        status.verbatim = shorter.into();
        assert_eq!(ip_addresses(&status), [""; 0]);
    }
}

#[test]
fn the_default_user_is_only_for_tasks_without_user_and_image() {
    let users = |default: DefaultUser, mut spec: TaskSpec| {
        default.apply(&mut spec);
        let instead = spec.command.user_instead_of_root().map(String::from);
        (spec.command.user, instead)
    };
    let name = || String::from("web");
    let plain = TaskSpec::default;
    let named = DefaultUser::Named;
    let instead = DefaultUser::InsteadOfRoot;
    assert_eq!(users(named(name()), plain()), (Some(name()), None));
    assert_eq!(users(instead(name()), plain()), (None, Some(name())));
    let mut as_root = plain();
    as_root.command.user = Some("root".into());
    assert_eq!(users(instead(name()), as_root), (Some("root".into()), None));
    assert_eq!(
        users(named(name()), web(ContainerKind::Docker)),
        (None, None)
    );
}

#[test]
fn the_path_of_a_uri_decides_whether_it_is_extracted() {
    for (uri, extract) in [
        ("https://h/a.tar.gz?token=x", true),
        ("https://h/a.zip#part", true),
        ("https://h/a.jar?v=1", false),
        ("/srv/a?b.tgz", true),
    ] {
        assert_eq!(Fetch::of_uri(uri).extract, extract, "{uri}");
    }
}
