//! Table-driven tests of converting task descriptions to Docker requests.

use super::*;
use serde_json::{Value, json};
use tepui_docker_args::obstacles;
use tepui_mesos::json as mesos;

/// Converts the JSON of a `ContainerInfo` and a `CommandInfo` for a task with 0.5 CPUs and 64 MiB.
fn build(container: &Value, command: &Value, rules: &Rules) -> Result<Container, String> {
    let resources = Resources {
        cpus: 0.5,
        memory_bytes: 64 << 20,
        memory_max_bytes: Some(64 << 20),
        host_memory_bytes: 1 << 30,
        ports: vec![31_000..=31_002, 31_003..=31_005],
        ..Resources::default()
    };
    build_with(container, command, rules, &resources)
}

fn build_with(
    container: &Value,
    command: &Value,
    rules: &Rules,
    resources: &Resources,
) -> Result<Container, String> {
    let container = mesos::decode(container.to_string().as_bytes()).unwrap();
    let command = mesos::decode(command.to_string().as_bytes()).unwrap();
    let task = Task {
        container_id: "c1",
        framework_id: "f1",
        task_id: "t1",
        container: &container,
        command: &command,
        environment: &BTreeMap::from([(String::from("A"), String::from("agent"))]),
        role: "web",
        resources,
        sandbox: Path::new("/sandboxes/c1"),
    };
    Container::new(&task, rules).map_err(|error| error.to_string())
}

/// The JSON of a `ContainerInfo` of type DOCKER, with extra fields for its `DockerInfo` and for the
/// `ContainerInfo` itself.
fn docker(of_docker: Value, of_container: Value) -> Value {
    let mut container = json!({"type": "DOCKER", "docker": {"image": "a"}});
    merge(&mut container["docker"], of_docker);
    merge(&mut container, of_container);
    container
}

fn merge(target: &mut Value, more: Value) {
    if let (Value::Object(target), Value::Object(more)) = (target, more) {
        target.extend(more);
    }
}

fn accepted(of_docker: Value, of_container: Value) -> Value {
    let container = docker(of_docker, of_container);
    let container = build(&container, &json!({"value": "x"}), &rules()).unwrap();
    serde_json::to_value(container.body).unwrap()
}

fn refused(of_docker: Value, of_container: Value) -> String {
    let container = docker(of_docker, of_container);
    build(&container, &json!({"value": "x"}), &rules()).unwrap_err()
}

fn rules() -> Rules {
    Rules {
        privileged: false,
        host_paths: vec!["/data".into(), "/data/x".into()],
        volumes: vec!["v".into(), "web-*".into()],
    }
}

#[test]
fn a_whole_description_is_converted() {
    let container = docker(json!({"force_pull_image": true}), json!({}));
    let command = json!({"value": "echo hi", "user": "nobody", "environment": {"variables": [
        {"name": "A", "value": "task"}, {"name": "B", "value": "b=c"},
        {"name": "S", "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "cHc="}}}]}});
    let container = build(&container, &command, &Rules::default()).unwrap();
    assert_eq!(
        (container.name.as_str(), container.image.as_str()),
        ("mesos-c1", "a:latest")
    );
    assert!(container.force_pull && !format!("{container:?}").contains("pw"));
    let body = serde_json::to_value(container.body).unwrap();
    let host = &body["HostConfig"];
    assert_eq!(body["Entrypoint"], json!(["/bin/sh"]));
    assert_eq!(body["Cmd"], json!(["-c", "echo hi"]));
    assert_eq!(body["User"], "nobody");
    assert_eq!(
        body["Env"],
        json!([
            "A=agent",
            "B=b=c",
            "MESOS_ALLOCATION_ROLE=web",
            "MESOS_CONTAINER_NAME=mesos-c1",
            "MESOS_SANDBOX=/mnt/mesos/sandbox",
            "S=pw"
        ])
    );
    assert_eq!(
        body["Labels"],
        json!({"tepui.container": "c1", "tepui.framework": "f1", "tepui.task": "t1"})
    );
    assert_eq!(host["NetworkMode"], "host");
    assert_eq!(host["Init"], true);
    assert_eq!(
        (&host["CpuShares"], &host["Memory"]),
        (&json!(512), &json!(64 << 20))
    );
    assert_eq!(host["MemorySwap"], host["Memory"], "no swap");
    assert_eq!(host["Privileged"], Value::Null);
    assert_eq!(host["LogConfig"]["Type"], "local");
}

#[test]
fn commands_follow_the_rules_of_mesos() {
    for (command, entrypoint, arguments) in [
        (
            json!({"value": "a b"}),
            json!(["/bin/sh"]),
            json!(["-c", "a b"]),
        ),
        (
            json!({"value": "a", "arguments": ["b"]}),
            json!(["/bin/sh"]),
            json!(["-c", "a"]),
        ),
        (
            json!({"shell": false, "value": "a", "arguments": ["b"]}),
            Value::Null,
            json!(["a", "b"]),
        ),
        (
            json!({"shell": false, "arguments": ["b"]}),
            Value::Null,
            json!(["b"]),
        ),
        (json!({"shell": false}), Value::Null, Value::Null),
    ] {
        let container = build(&docker(json!({}), json!({})), &command, &rules()).unwrap();
        let body = serde_json::to_value(container.body).unwrap();
        assert_eq!(
            (&body["Entrypoint"], &body["Cmd"]),
            (&entrypoint, &arguments),
            "{command}"
        );
    }
    let refused = build(&docker(json!({}), json!({})), &json!({}), &rules()).unwrap_err();
    assert_eq!(refused, "Shell specified but no command value provided");
}

#[test]
fn limits_have_the_numbers_of_mesos() {
    let limits = |resources: Resources| {
        let container = docker(json!({}), json!({}));
        let container = build_with(&container, &json!({"value": "x"}), &rules(), &resources);
        serde_json::to_value(container.unwrap().body.host_config).unwrap()
    };
    let least = limits(Resources {
        memory_max_bytes: Some(1),
        memory_bytes: 1,
        processes_max: Some(7),
        ..Resources::default()
    });
    assert_eq!(
        (&least["CpuShares"], &least["Memory"]),
        (&json!(2), &json!(32 << 20))
    );
    assert_eq!(
        (&least["CpuQuota"], &least["OomScoreAdj"]),
        (&Value::Null, &Value::Null)
    );
    assert_eq!(least["PidsLimit"], 7);
    let burstable = limits(Resources {
        cpus: 1.0,
        cpus_max: Some(2.5),
        memory_bytes: 256 << 20,
        memory_max_bytes: None,
        host_memory_bytes: 1 << 30,
        ..Resources::default()
    });
    assert_eq!(
        (&burstable["CpuPeriod"], &burstable["CpuQuota"]),
        (&json!(100_000), &json!(250_000))
    );
    assert_eq!(
        (&burstable["Memory"], &burstable["MemorySwap"]),
        (&Value::Null, &Value::Null)
    );
    assert_eq!(burstable["MemoryReservation"], 256 << 20);
    assert_eq!(burstable["OomScoreAdj"], 750);
    let borrower = limits(Resources {
        cpus: 2.0,
        memory_bytes: 256 << 20,
        memory_max_bytes: Some(256 << 20),
        is_revocable: true,
        has_revocable_cpus: true,
        ..Resources::default()
    });
    assert_eq!(borrower["CpuShares"], 20);
    assert_eq!(borrower["OomScoreAdj"], 1_000);
}

#[test]
fn networks_and_ports() {
    let mapping = json!([{"host_port": 31000, "container_port": 80},
        {"host_port": 31001, "container_port": 53, "protocol": "UDP"}]);
    let body = accepted(
        json!({"network": "BRIDGE", "port_mappings": mapping}),
        json!({"hostname": "h"}),
    );
    assert_eq!(body["Hostname"], "h");
    assert_eq!(body["ExposedPorts"], json!({"53/udp": {}, "80/tcp": {}}));
    let bindings = &body["HostConfig"]["PortBindings"];
    assert_eq!(bindings["80/tcp"], json!([{"HostPort": "31000"}]));
    assert_eq!(bindings["53/udp"], json!([{"HostPort": "31001"}]));

    let mode = |docker, container| accepted(docker, container)["HostConfig"]["NetworkMode"].clone();
    let named = json!({"network_infos": [{"name": "web"}]});
    assert_eq!(mode(json!({"network": "USER"}), named.clone()), "web");
    assert_eq!(mode(json!({"network": "NONE"}), named), "none");
    let parameter = json!({"parameters": [{"key": "net", "value": "web"}]});
    assert_eq!(mode(parameter, json!({})), "web");

    let one = |host_port| json!([{"host_port": host_port, "container_port": 80}]);
    for (docker, container, reason) in [
        (
            json!({"network": "USER"}),
            json!({}),
            "No network info found in container info",
        ),
        (
            json!({"network": "USER"}),
            json!({"network_infos": [{}]}),
            "No network name found in network info",
        ),
        (
            json!({"network": "USER"}),
            json!({"network_infos": [{"name": "a"}, {"name": "b"}]}),
            "Only a single network can be defined in Docker run",
        ),
        (
            json!({"network": "USER"}),
            json!({"network_infos": [{"name": "container:x"}]}),
            "Unsupported Network mode: container:x",
        ),
        (
            json!({}),
            json!({"hostname": "h"}),
            "Unable to set hostname with host network mode",
        ),
        (
            json!({"port_mappings": one(31_000)}),
            json!({}),
            "Port mappings are only supported for bridge and user-defined networks",
        ),
        (
            json!({"network": "BRIDGE", "port_mappings": one(8_080)}),
            json!({}),
            "Port [8080] not included in resources",
        ),
    ] {
        assert_eq!(refused(docker, container), reason);
    }
}

fn named(name: &str) -> Value {
    json!({"type": "DOCKER_VOLUME", "docker_volume": {"name": name}})
}

#[test]
fn paths_begin_at_the_innermost_directory_that_the_agent_names() {
    let volumes = json!({"volumes": [
        {"mode": "RW", "container_path": "/a", "source": named("web-1")},
        {"mode": "RO", "container_path": "/b", "host_path": "/data/x/y"}]});
    let container = build(
        &docker(json!({}), volumes),
        &json!({"value": "x"}),
        &rules(),
    );
    let directory = Directory {
        root: "/data/x".into(),
        below: "y".into(),
        is_created: false,
    };
    assert!(container.unwrap().sources == BTreeMap::from([(2, Source::Directory(directory))]));
}

#[test]
fn volumes_are_mounted_or_refused() {
    let mount = |volume: Value| {
        let body = accepted(json!({}), json!({"volumes": [volume]}));
        body["HostConfig"]["Mounts"][1].clone()
    };
    assert_eq!(
        mount(json!({"mode": "RO", "container_path": "/c", "host_path": "/data/x"})),
        json!({"Type": "bind", "Target": "/c", "ReadOnly": true,
               "BindOptions": {"NonRecursive": true}})
    );
    assert_eq!(
        mount(json!({"mode": "RW", "container_path": "/c", "host_path": "x:y"})),
        json!({"Type": "bind", "Target": "/c"})
    );
    let source =
        json!({"type": "DOCKER_VOLUME", "docker_volume": {"driver": "rexray", "name": "v"}});
    assert_eq!(
        mount(json!({"mode": "RW", "container_path": "c", "source": source})),
        json!({"Type": "volume", "Source": "v", "Target": "/mnt/mesos/sandbox/c",
            "VolumeOptions": {"DriverConfig": {"Name": "rexray"}}})
    );
    let source = json!({"type": "DOCKER_VOLUME", "docker_volume": {"name": "v", "driver_options":
        {"parameter": [{"key": "device", "value": "/"}]}}});
    for (volume, reason) in [
        (
            json!({"container_path": "/c", "host_path": "/etc"}),
            "does not allow the volume '/etc'",
        ),
        (
            json!({"container_path": "/c", "host_path": "/data/../etc"}),
            "does not allow the volume",
        ),
        (
            json!({"container_path": "/c", "host_path": "/database"}),
            "does not allow the volume",
        ),
        (
            json!({"container_path": "/c", "host_path": "../c2"}),
            "outside of the sandbox",
        ),
        (
            json!({"container_path": "c", "host_path": "h"}),
            "Both host_path 'h' and container_path 'c' of a volume are relative",
        ),
        (
            json!({"container_path": "/c"}),
            "Host path or volume source is required",
        ),
        (
            json!({"container_path": "/c", "source": source}),
            "give access to the host",
        ),
        (
            json!({"container_path": "/c", "source": {"type": "SECRET"}}),
            "--secrets_dir has no such secret",
        ),
        (
            json!({"container_path": "/c", "source": named("v2")}),
            "allow it with --docker_volumes=v2",
        ),
    ] {
        let mut volume = volume;
        volume["mode"] = json!("RW");
        let refused = refused(json!({}), json!({"volumes": [volume]}));
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn safe_parameters_have_their_effect() {
    let parameters = [
        ("env", "A=parameter"),
        ("label", "a=b"),
        ("ulimit", "nofile=10:20"),
        ("dns", "1.1.1.1"),
        ("add-host", "a:1.2.3.4"),
        ("log-driver", "json-file"),
        ("log-opt", "max-file=5"),
        ("workdir", "/w"),
        ("user", "7"),
        ("init", "false"),
        ("shm-size", "64m"),
        ("tmpfs", "/run:size=1m"),
        ("cap-drop", "ALL"),
        ("read-only", "true"),
        ("hostname", "a.example"),
        ("group-add", "5"),
        ("memory-swappiness", "0"),
        ("stop-timeout", "9"),
        ("tty", "false"),
        ("name", "web"),
        ("expose", "80"),
        ("restart", "no"),
        ("privileged", "False"),
    ];
    let parameters = parameters.map(|(key, value)| json!({"key": key, "value": value}));
    let body = accepted(json!({"parameters": parameters}), json!({}));
    let host = &body["HostConfig"];
    assert_eq!(
        body["Env"].as_array().unwrap().last().unwrap(),
        "A=parameter"
    );
    assert_eq!(
        (&body["Labels"]["a"], &body["User"]),
        (&json!("b"), &json!("7"))
    );
    assert_eq!(body["WorkingDir"], "/w");
    assert_eq!(body["Hostname"], "a.example");
    assert_eq!(body["StopTimeout"], 9);
    assert_eq!(host["GroupAdd"], json!(["5"]));
    assert_eq!(host["MemorySwappiness"], 0);
    assert_eq!(
        host["Ulimits"],
        json!([{"Name": "nofile", "Soft": 10, "Hard": 20}])
    );
    assert_eq!(
        host["LogConfig"],
        json!({"Type": "json-file", "Config": {"max-size": "20m", "max-file": "5"}})
    );
    assert_eq!(
        (&host["Dns"], &host["ExtraHosts"]),
        (&json!(["1.1.1.1"]), &json!(["a:1.2.3.4"]))
    );
    assert_eq!(
        (&host["ShmSize"], &host["Init"]),
        (&json!(64 << 20), &json!(false))
    );
    assert_eq!(
        (&host["CapDrop"][0], &host["ReadonlyRootfs"]),
        (&json!("ALL"), &json!(true))
    );
    assert_eq!(host["Tmpfs"], json!({"/run": "size=1m"}));
}

#[test]
fn parameters_cannot_raise_the_limit_for_processes() {
    let resources = Resources {
        processes_max: Some(50),
        ..Resources::default()
    };
    let limit = |value: &str| {
        let parameters = json!({"parameters": [{"key": "pids-limit", "value": value}]});
        let container = docker(parameters, json!({}));
        let built = build_with(&container, &json!({"value": "x"}), &rules(), &resources);
        built.ok()?.body.host_config?.pids_limit
    };
    let limits = ["7", "50", "51", "0", "-1"].map(limit);
    assert_eq!(limits, [Some(7), Some(50), None, None, None]);
}

#[test]
fn unsafe_parameters_are_refused_by_name() {
    for (key, value, reason) in [
        ("privileged", "true", "use 'privileged'"),
        ("cap-add", "ALL", "gives access to the host"),
        ("device", "/dev/sda", "gives access to the host"),
        ("pid", "host", "gives access to the host"),
        ("v", "/:/host", "'volumes'"),
        ("memory", "1g", "resources"),
        ("security-opt", "seccomp=unconfined", "no-new-privileges"),
        ("net", "container:x", "Unsupported Network mode"),
        ("label", "tepui.agent=other", "agent's"),
        ("log-driver", "syslog", "json-file"),
        ("log-opt", "max-size=100g", "100m"),
        ("log-opt", "max-size=-1", "size"),
        ("log-opt", "max-file=11", "1 to 10"),
        ("ulimit", "rtprio=99", "delay"),
        ("ulimit", "RTPRIO=99:99", "delay"),
        ("shm-size", "many", "size"),
        ("env", "HOME", "NAME=VALUE"),
        ("stop-timeout", "-1", "0 to 600"),
        ("tty", "true", "tty_info"),
        ("init", "maybe", "'true' or 'false'"),
        ("ipc", "host", "'private'"),
        ("restart", "always", "scheduler"),
    ] {
        let foreseen = obstacles("i", &[(key.into(), value.into())], false);
        assert!(foreseen[0].contains(reason), "{key}: {foreseen:?}");
        let refused = refused(
            json!({"parameters": [{"key": key, "value": value}]}),
            json!({}),
        );
        assert!(refused.contains(reason), "{key}: {refused}");
    }
}

#[test]
fn privileged_containers_need_the_operators_consent() {
    let container = docker(json!({"privileged": true}), json!({}));
    let built = |rules: &Rules| build(&container, &json!({"value": "x"}), rules);
    assert!(
        built(&Rules::default())
            .unwrap_err()
            .contains("'privileged'")
    );
    let allowed = Rules {
        privileged: true,
        ..Rules::default()
    };
    let host = built(&allowed).unwrap().body.host_config.unwrap();
    assert_eq!(host.privileged, Some(true));
    assert_eq!((host.cap_drop, host.security_opt), (None, None));
}
