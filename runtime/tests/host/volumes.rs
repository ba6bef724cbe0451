//! Tests that tasks can access their persistent volumes.

use super::Host;
use super::docker::docker;
use super::images::{container, image, is_possible};
use super::installed::Registry;
use crate::support::client::Exchange;
use crate::support::framework::{Framework, amount, default_executor, little, task};
use crate::support::needs::available;
use crate::support::until;
use serde_json::{Value, json};
use tepui_testkit::docker::Engine;

const ROLE: &str = "web";

/// A reserved disk resource. If `volume` is given, it is a persistent volume with that id, mounted
/// at `data`.
fn disk(mib: f64, volume: Option<&str>) -> Value {
    let mut disk = amount("disk", mib);
    disk["reservations"] = json!([{ "type": "DYNAMIC", "role": ROLE }]);
    if let Some(id) = volume {
        disk["disk"] = json!({
            "persistence": { "id": id },
            "volume": { "mode": "RW", "container_path": "data" },
        });
    }
    disk
}

fn subscribe(host: &Host) -> Framework {
    let capabilities = ["PARTITION_AWARE", "MULTI_ROLE", "RESERVATION_REFINEMENT"];
    let info = json!({
        "user": "root",
        "name": "volumes",
        "roles": [ROLE],
        "capabilities": capabilities.map(|name| json!({ "type": name })),
    });
    Framework::subscribe(host.master(), &info)
}

/// Launches a task on the next offer with a volume. Earlier offers are declined.
fn launch_on_volume(framework: &mut Framework, mut task: Value) {
    let offer = until("the volume is offered", || {
        let offer = framework.offer();
        if offer["resources"].to_string().contains("persistence") {
            return Some(offer);
        }
        framework.accept(&offer, &json!([]));
        None
    });
    task["agent_id"] = offer["agent_id"].clone();
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } });
    framework.accept(&offer, &json!([launch]));
}

#[test]
fn a_task_is_not_ended_for_what_its_volume_contained_before() {
    let host = Host::start(&["--container_disk_watch_interval=600ms"]);
    let mut framework = subscribe(&host);
    let offer = framework.offer();
    let volume = disk(1.0, Some("v"));
    let reserve = json!({ "type": "RESERVE", "reserve": { "resources": [disk(1.0, None)] } });
    let create = json!({ "type": "CREATE", "create": { "volumes": [volume] } });
    framework.accept(&offer, &json!([reserve, create]));
    let mut resources = little();
    resources.extend([volume, amount("disk", 2.0)]);
    let line = "head -c 3000000 /dev/urandom > data/file; sleep 1000";
    launch_on_volume(&mut framework, task("first", line, &resources));
    let failed = framework.until("first", "TASK_FAILED");
    assert_eq!(failed["reason"], "REASON_CONTAINER_LIMITATION_DISK");
    std::fs::remove_file(host.path(format!("agent/volumes/roles/{ROLE}/v/file"))).unwrap();

    // The volume is empty now, so this task can only exceed its quota through its sandbox, which is
    // measured after the task has started.
    let line = "head -c 3000000 /dev/urandom > file; sleep 1000";
    launch_on_volume(&mut framework, task("second", line, &resources));
    let failed = framework.until("second", "TASK_FAILED");
    let why = failed["message"].as_str().unwrap();
    assert!(why.ends_with("exceeds quota (2MB)"), "{why}");
}

#[test]
fn an_image_mounts_a_volume_by_its_path_in_the_sandbox() {
    if !is_possible() || !available(&["dockerd"]) {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let host = Host::start(&[&socket]);
    let mut framework = subscribe(&host);
    let offer = framework.offer();
    let volume = disk(4.0, Some("v"));
    let reserve = json!({ "type": "RESERVE", "reserve": { "resources": [disk(4.0, None)] } });
    let create = json!({ "type": "CREATE", "create": { "volumes": [volume] } });
    framework.accept(&offer, &json!([reserve, create]));
    let resources = [little(), vec![volume]].concat();
    for (name, mut container) in [("own", container(&image)), ("engine", docker(&image))] {
        container["volumes"] = json!([
            { "container_path": "/store", "host_path": "data", "mode": "RW" },
            { "container_path": "/part", "host_path": "./data/part/", "mode": "RW" },
        ]);
        let line = format!("echo {name} >> /store/all && echo {name} >> /part/all");
        let mut task = task(name, &line, &resources);
        task["container"] = container;
        task["command"]["user"] = json!("root");
        launch_on_volume(&mut framework, task);
        framework.until(name, "TASK_FINISHED");
    }
    for file in ["all", "part/all"] {
        let path = host.path(format!("agent/volumes/roles/{ROLE}/v/{file}"));
        assert_eq!(std::fs::read_to_string(path).unwrap(), "own\nengine\n");
    }
}

#[test]
fn each_task_of_a_group_has_its_own_volume_at_the_same_path() {
    let host = Host::start(&[]);
    let mut framework = subscribe(&host);
    let volumes = [disk(16.0, Some("one")), disk(16.0, Some("two"))];
    let offer = framework.offer();
    let reserve = json!({ "type": "RESERVE", "reserve": { "resources": [disk(32.0, None)] } });
    let create = json!({ "type": "CREATE", "create": { "volumes": volumes } });
    framework.accept(&offer, &json!([reserve, create]));
    let executor = default_executor("e");
    let tasks = ["one", "two"].map(|name| {
        let mut task = task(name, &format!("echo {name} > data/name"), &little());
        let own = disk(16.0, Some(name));
        task["resources"].as_array_mut().unwrap().push(own);
        task
    });
    framework.launch_group(&executor, &tasks);
    for name in ["one", "two"] {
        framework.until(name, "TASK_FINISHED");
        let volume = format!("agent/volumes/roles/{ROLE}/{name}/name");
        let written = std::fs::read_to_string(host.path(&volume));
        assert_eq!(written.unwrap().trim(), name);
    }
}

#[test]
fn imported_files_are_given_to_another_volume_and_back() {
    let host = Host::start(&[]);
    let mut framework = subscribe(&host);
    let volumes = [disk(1.0, Some("one")), disk(1.0, Some("two"))];
    let offer = framework.offer();
    let reserve = json!({ "type": "RESERVE", "reserve": { "resources": [disk(2.0, None)] } });
    let create = json!({ "type": "CREATE", "create": { "volumes": volumes } });
    framework.accept(&offer, &json!([reserve, create]));
    let request = |method: &str, path: &str, body: &[u8]| {
        until("the volumes exist", || {
            let response = Exchange::begin(host.agent(), method, path, &[], body).finish();
            let text = String::from_utf8_lossy(&response.body).into_owned();
            (![404, 503].contains(&response.status)).then_some((response.status, text))
        })
    };
    let files = tempfile::tempdir().unwrap();
    std::fs::write(files.path().join("rows"), vec![7; 2 << 20]).unwrap();
    let mut tar = std::process::Command::new("tar");
    let packed = tar.args(["-cz", "."]).current_dir(files.path()).output();
    let packed = packed.unwrap().stdout;
    let import = format!("/volumes/import?role={ROLE}&ids=one");
    assert_eq!(request("PUT", &import, &packed).0, 422);
    assert_eq!(
        request("PUT", &format!("{import}&unsized=true"), &packed).0,
        200
    );

    let exchange = format!("/volumes/exchange?role={ROLE}&from=one&to=two");
    for (method, side, id) in [
        ("POST", "to", "two"),
        ("GET", "to", "two"),
        ("DELETE", "from", "one"),
    ] {
        let (_, text) = request(method, &exchange, b"");
        assert_eq!(text.parse::<Value>().unwrap(), json!({ "data_in": side }));
        assert!(
            host.path(format!("agent/volumes/roles/{ROLE}/{id}/rows"))
                .exists()
        );
    }
    assert_eq!(request("POST", &exchange, b"").0, 422);
}
