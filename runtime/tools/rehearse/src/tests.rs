//! Tests rehearsals on saved snapshots.

mod files;
mod named;
mod network;
mod preemption;
mod scenario;
mod site;
mod troubled;
mod uncertainties;

use crate::{Flags, rehearse};
use clap::Parser;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::process::ExitCode;
use tempfile::TempDir;
use tepui_apps::export::Program;

/// Saved from a real cluster, and never changed: later releases must read it. There are four agents
/// with 4 CPUs in two racks. `/shop` has four instances with 2.5 CPUs, `/api` has one in each rack,
/// and the job `backup` can run on `127.0.0.14` only.
const VERSION_1: &str = include_str!("copy_version_1.json");

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    flags: Flags,
}

/// A temporary directory that contains a cluster snapshot in the file `copy.json`.
struct Directory(TempDir);

impl Directory {
    fn with(edit: impl FnOnce(&mut Value)) -> Directory {
        let directory = Directory(TempDir::new().unwrap());
        let mut copy = serde_json::from_str(VERSION_1).unwrap();
        edit(&mut copy);
        directory.write("copy.json", &copy);
        directory
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, value: &Value) {
        std::fs::write(self.path(name), value.to_string()).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Runs `rehearse` with the arguments in `words`, and returns its exit code and output. In
    /// `words`, `@` stands for the path of this directory.
    fn run(&self, words: &str) -> (u8, String) {
        let runs = if words.contains("--runs") {
            ""
        } else {
            "--runs 2 "
        };
        let words = format!("rehearse --from @copy.json {runs}{words}");
        let words = words
            .split(' ')
            .map(|word| word.replace('@', &self.path("")));
        let mut out = String::new();
        let say = &mut |line: &str| out += &format!("{line}\n");
        match rehearse(&Arguments::parse_from(words).flags, say, &|_| {}) {
            Ok(code) => (code, out),
            Err(failure) => (failure.code, failure.message),
        }
    }

    #[track_caller]
    fn expect(&self, words: &str, code: u8, parts: &[&str]) {
        let (found, out) = self.run(words);
        assert_eq!(found, code, "{out}");
        for part in parts {
            assert!(out.contains(part), "no '{part}' in:\n{out}");
        }
    }

    fn repeat(&self, name: &str) -> ExitCode {
        let words = ["run", &self.path(name), "--seeds", "1..2"].map(OsString::from);
        tepui_sim::cli::run_with(&tepui_definitions::schedulers(), words)
    }
}

fn items_at<'a>(value: &'a mut Value, pointer: &str) -> &'a mut [Value] {
    value.pointer_mut(pointer).unwrap().as_array_mut().unwrap()
}

/// Whether the export inside a snapshot or a scenario contains a string.
fn export_contains(file: &str, text: &str) -> bool {
    let (_, document) = file.split_once("copy: ").unwrap_or(("", file));
    let export = tepui_export::file::read(&serde_json::from_str(document).unwrap()).unwrap();
    String::from_utf8_lossy(&tepui_core::wire::encode(&export)).contains(text)
}

fn shop(least: f64) -> Value {
    json!({
        "id": "/shop", "cmd": "serve --key=hunter2", "cpus": 2.5, "mem": 256, "instances": 4,
        "env": { "PASSWORD": "hunter2" }, "labels": { "token": "hunter2" },
        "fetch": [{ "uri": "https://user:hunter2@example.com/a" }],
        "healthChecks": [{ "protocol": "HTTP", "path": "/?key=hunter2", "intervalSeconds": 2 }],
        "upgradeStrategy": { "minimumHealthCapacity": least },
    })
}

#[test]
fn an_upgrade_without_room_gets_remedies_and_its_scenario_fails_too() {
    let directory = Directory::with(|_| {});
    directory.write("shop.json", &shop(1.0));
    let parts = [
        "Goes wrong: the change of /shop is not over after 5 min",
        "minimumHealthCapacity to 0.75",
        "Add 1 agent like",
    ];
    let words = "@shop.json --within 5min --scenario @s.yaml --html @s.html";
    directory.expect(words, 1, &parts);
    assert_eq!(directory.repeat("s.yaml"), ExitCode::from(4));
    assert!(directory.read("s.html").contains(parts[0]));
    assert!(!(directory.read("s.yaml") + &directory.read("s.html")).contains("hunter2"));
    assert!(export_contains(&directory.read("s.yaml"), "/shop"));
}

#[test]
fn an_upgrade_that_fits_is_answered_first_and_the_same_on_any_number_of_cores() {
    let directory = Directory::with(|_| {});
    directory.write("shop.json", &shop(0.75));
    let parts = [
        "So far: Fits. At least 3 of 4 instances of /shop are ready in all 4 runs",
        "\nFits. At least 3 of 4 instances of /shop are ready in all 6 runs, and it is done after",
    ];
    directory.expect("@shop.json --runs 6 --scenario @s.yaml", 0, &parts);
    assert_eq!(directory.repeat("s.yaml"), ExitCode::SUCCESS);
    let (_, json) = directory.run("@shop.json --json --jobs 1");
    assert_eq!(json, directory.run("@shop.json --json --jobs 3").1);
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["verdict"], "fits");
    assert_eq!(json["run"]["apps"][0]["least_serving"], 3);
    directory.expect(
        "@shop.json --at-least /shop=4",
        1,
        &["only 3 of 4 instances"],
    );
}

#[test]
fn new_versions_that_do_not_work_go_wrong() {
    let directory = Directory::with(|_| {});
    directory.write("shop.json", &shop(0.75));
    directory.expect(
        "--restart /api --healthy-after 20s",
        1,
        &["Add a health check"],
    );
    directory.expect(
        "@shop.json --never-healthy --within 5min",
        1,
        &["is not over"],
    );
    // The deployment finishes before the program's first crash.
    directory.expect(
        "--restart /api --crashes-after 1min",
        1,
        &["of /api is ready"],
    );
    directory.expect(
        "--restart /api --crashes-after 0s --within 5min",
        1,
        &["is not over"],
    );
}

/// Gives each agent in the cluster description `copy` 8 unreserved CPUs.
fn with_room(copy: &mut Value) {
    for agent in items_at(copy, "/slaves") {
        let all = items_at(agent, "/unreserved_resources_full");
        let cpus = all.iter_mut().find(|one| one["name"] == "cpus").unwrap();
        cpus["scalar"]["value"] = 8.into();
    }
}

#[test]
fn each_host_is_lost_and_jobs_that_need_it_are_found() {
    let directory = Directory::with(with_room);
    let parts = ["with 1 of 4 losses: 127.0.0.14.", "backup"];
    directory.expect("--lose-any host --runs 100 --within 5min", 1, &parts);
    directory.expect("--drain 127.0.0.11", 0, &["Fits."]);
    directory.expect(
        "--lose rack=r1 --within 5min",
        1,
        &["/api: 1 of 2 instances are ready"],
    );
}

#[test]
fn a_loss_in_the_middle_of_a_change_is_shown_alone_if_that_is_enough() {
    let words = "--restart /api --lose 127.0.0.11 --within 5min";
    let parts = [
        "Goes wrong: the loss of 127.0.0.11 is not over",
        "is not needed for that",
    ];
    Directory::with(|_| {}).expect(words, 1, &parts);
    Directory::with(with_room).expect(words, 0, &["Fits."]);
}

#[test]
fn tasks_that_are_not_simulated_count_for_the_quota() {
    let directory = Directory::with(|copy| {
        copy["roles"] = json!([{ "name": "web", "quota": { "limit": { "cpus": 12 } } }]);
        for framework in items_at(copy, "/frameworks") {
            framework["roles"] = json!(["web"]);
            let tasks = items_at(framework, "/tasks").iter_mut();
            tasks.for_each(|task| task["role"] = "web".into());
        }
    });
    let app = |count: u32| json!({ "id": "new", "cmd": "x", "cpus": 0.5, "instances": count });
    directory.write("two.json", &app(2));
    directory.expect("@two.json", 0, &["Fits."]);
    directory.write("three.json", &app(3));
    let parts = ["Set instances to 2", "Lift the limit of role web"];
    directory.expect("@three.json --within 5min", 1, &parts);
}

#[test]
fn bad_input_is_refused() {
    let directory = Directory::with(|_| {});
    directory.expect("--scale /nothing=1", 3, &["there is no app /nothing"]);
    directory.expect("--drain rack=r9", 3, &["no machine has rack=r9"]);
    directory.expect("--scale /api=60000", 2, &["at most 50000 instances"]);
    directory.expect("--scale /api=1 --never-healthy", 2, &["use --restart"]);
    directory.write(
        "bad.json",
        &json!({ "id": "/a", "cmd": "x", "cpus": "many" }),
    );
    directory.expect("@bad.json", 2, &["bad.json", "cpus"]);
    let later = Directory::with(|copy| copy["tepui_copy"] = 3.into());
    later.expect("--restart /api", 2, &["version 3"]);
    let other = Directory::with(|copy| *copy = json!([]));
    other.expect("--restart /api", 2, &["not a cluster snapshot"]);
}

#[test]
fn a_copy_of_the_previous_release_can_be_saved_again_and_says_what_it_lacks() {
    let directory = Directory::with(|_| {});
    directory.expect("--save @copy.json", 0, &["Saved 4 agents and 2 apps."]);
    assert!(directory.read("copy.json").contains(r#""tepui_copy":2"#));
    directory.expect(
        "--scale /api=1",
        0,
        &["Fits.", "A snapshot from 0.2.0 lacks"],
    );
    let app = json!({ "id": "a", "cmd": "x", "cpus": 0.1, "secrets": { "s": { "source": "db" } },
        "env": { "S": { "secret": "s" } } });
    directory.write("secret.json", &app);
    directory.expect("@secret.json", 7, &["Cannot tell.", "the secret db"]);
}

#[test]
fn the_only_instance_of_an_app_survives_a_drain_that_starts_first() {
    let directory = Directory::with(|copy| {
        with_room(copy);
        copy["apps"]["items"][0]["definition"]["constraints"] = json!([]);
        copy["apps"]["items"][1]["definition"]["instances"] = 1.into();
        let tasks = copy["frameworks"][1]["tasks"].as_array_mut().unwrap();
        tasks.retain(|task| task["slave_id"] == "f15de2fb-1.1-S0" || task["name"] != "shop");
    });
    let host = serde_json::from_str::<Value>(VERSION_1).unwrap()["slaves"][0]["hostname"].take();
    let drain = format!("--drain {} --at-least /api=0", host.as_str().unwrap());
    directory.expect(&drain, 1, &["no instance of /shop", "--start-first"]);
    directory.expect(&format!("{drain} --start-first"), 0, &["Fits."]);
}

#[test]
fn a_job_must_find_room_for_one_run() {
    let directory = Directory::with(|_| {});
    for (cpus, code, answer) in [(1, 0, "Fits."), (2, 1, "Add 1 agent")] {
        let job = json!({ "name": "report", "command": "x", "cpus": cpus });
        let manual = json!({ "name": "report", "command": "x", "cpus": cpus, "manual": true });
        let parent = json!({ "name": "first", "command": "x", "cpus": 0.1, "manual": true });
        let child = json!({ "name": "report", "command": "x", "cpus": cpus, "parents": ["first"] });
        for file in [job, manual, json!([parent, child])] {
            directory.write("job.json", &file);
            directory.expect("@job.json --within 5min", code, &[answer]);
        }
    }
}

#[test]
fn a_parent_may_follow_its_child() {
    let directory = Directory::with(|_| {});
    let parent = json!({ "name": "first", "command": "x", "cpus": 0.1, "manual": true });
    let child = json!({ "name": "report", "command": "x", "cpus": 0.1, "parents": ["first"] });
    directory.write("job.json", &json!([child, parent]));
    directory.expect("@job.json --within 5min", 0, &["Fits."]);
}

#[test]
fn a_group_replaces_its_apps_in_all_forms_of_definitions() {
    let directory = Directory::with(|_| {});
    let docker =
        json!({ "image": "a", "network": "BRIDGE", "portMappings": [{ "containerPort": 80 }] });
    let volumes = json!([
        { "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } },
        { "containerPath": "/etc/a", "mode": "RO", "hostPath": "/hunter2" },
    ]);
    // The new apps fit only because this update of the root group also removes /shop.
    let group = json!({ "id": "/", "groups": [{ "id": "new", "apps": [
        { "id": "web", "cpus": 2, "container": { "docker": docker }, "dependencies": ["../db"],
          "healthChecks": [{ "intervalSeconds": 2 }] },
        { "id": "db", "cmd": "x", "cpus": 2, "container": { "volumes": volumes } },
        { "id": "logs", "args": ["x"], "cpus": 0.1, "labels": { "TEPUI_EVERY_AGENT": "true" } },
    ]}], "apps": [] });
    directory.write("group.json", &group);
    let parts = ["Fits.", "It removes /api, /shop."];
    directory.expect("@group.json --scenario @s.yaml", 0, &parts);
    assert!(!directory.read("s.yaml").contains("hunter2"));
}

fn add_app(copy: &mut Value, definition: &Value) {
    let apps = copy["apps"]["items"].as_array_mut().unwrap();
    apps.push(json!({ "definition": definition, "status": "waiting" }));
}

#[test]
fn an_instance_that_waits_already_takes_the_room_that_an_upgrade_frees() {
    for (cpus, code, part) in [(2.5, 1, "Scale /batch down"), (5.0, 0, "Fits.")] {
        let batch = json!({ "id": "/batch", "cmd": "program", "cpus": cpus });
        let directory = Directory::with(|copy| add_app(copy, &batch));
        directory.write("shop.json", &shop(0.75));
        directory.expect("@shop.json --within 2min", code, &[part]);
    }
}

#[test]
fn a_random_port_of_a_placed_instance_does_not_keep_out_a_fixed_one() {
    let directory = Directory::with(|copy| {
        copy["slaves"][0]["resources"]["ports"] = "[28125-28129]".into();
        let shop = &mut copy["apps"]["items"][1]["definition"];
        (shop["requirePorts"], shop["portDefinitions"]) = (true.into(), json!([{ "port": 28125 }]));
        let tasks = copy["frameworks"][1]["tasks"].as_array_mut().unwrap();
        tasks.retain(|task| task["slave_id"] == "f15de2fb-1.1-S0");
    });
    let words = "--scale /api=2 --at-least /shop=1 --runs 12 --within 1min";
    directory.expect(words, 0, &["Fits."]);
}

#[test]
fn all_that_is_removed_from_a_definition_counts_for_its_program() {
    let program = |definition: &Value| -> Program {
        tepui_formats::apps(definition).unwrap()[0].take_program()
    };
    let old = shop(1.0);
    for pointer in [
        "/cmd",
        "/env/PASSWORD",
        "/fetch/0/uri",
        "/healthChecks/0/path",
    ] {
        let mut new = old.clone();
        *new.pointer_mut(pointer).unwrap() = "/other".into();
        assert!(program(&new) != program(&old), "{pointer}");
    }
    assert!(program(&shop(0.5)) == program(&old));
}

#[test]
fn a_broken_version_undoes_itself_and_canaries_are_promoted() {
    let directory = Directory::with(with_room);
    let mut shop = shop(1.0);
    shop["rollout"] = json!({ "deadlineSeconds": 30, "canaries": 1 });
    directory.write("shop.json", &shop);
    let parts = ["Rolls back", "At least 4 of 4 of /shop", "within 30 s"];
    directory.expect("@shop.json --never-healthy", 0, &parts);
    directory.expect(
        "@shop.json",
        0,
        &["Fits.", "Canaries of /shop are promoted"],
    );
    let full = Directory::with(|_| {});
    full.write("shop.json", &shop);
    let parts = ["fails, and is rolled back", "too few cpus", "Add 1 agent"];
    full.expect("@shop.json", 1, &parts);
}

#[test]
fn an_app_that_scales_by_load_keeps_its_instances() {
    let rules = json!({ "maxInstances": 6, "cpu": 0.5 });
    let directory = Directory::with(|copy| {
        with_room(copy);
        let item = &mut copy["apps"]["items"][1];
        (item["definition"]["autoscale"], item["scaled_to"]) = (rules.clone(), 4.into());
        item["definition"]["instances"] = 1.into();
    });
    let mut shop = shop(1.0);
    (shop["autoscale"], shop["instances"]) = (rules, 1.into());
    directory.write("shop.json", &shop);
    directory.expect(
        "@shop.json",
        0,
        &["At least 4 of 4", "No load is simulated"],
    );
    directory.expect("--scale /shop=7", 2, &["allows 1 to 6"]);
}

/// The snapshot as the leader lists it, with the definition `api` for `/api`.
fn listing(api: &Value, progress: &Value, edit: impl FnOnce(&mut Value)) -> Directory {
    Directory::with(|copy| {
        edit(copy);
        copy["apps"]["items"][0] = json!({ "definition": api, "progress": progress });
    })
}

#[test]
fn a_pod_from_a_yaml_file_needs_room_for_all_its_containers() {
    let container = |name| {
        json!({ "name": name, "image": { "kind": "DOCKER", "id": "hunter2" },
        "resources": { "cpus": 0.2 } })
    };
    let spec = json!({ "id": "/api", "scaling": { "instances": 2 },
        "containers": [container("a"), container("b")] });
    let listed = json!({ "id": "/api", "instances": 2 });
    let directory = listing(&listed, &json!({ "spec": spec }), |copy| {
        let tasks = copy["frameworks"][1]["tasks"].as_array_mut().unwrap();
        for mut task in tasks.clone() {
            if let Some(id) = task["id"].as_str().filter(|id| id.starts_with("api.")) {
                (task["id"], task["resources"]) = (format!("{id}_b").into(), json!({ "mem": 1 }));
                tasks.push(task);
            }
        }
    });
    directory.expect("--save @copy.json", 0, &[]);
    assert!(!export_contains(&directory.read("copy.json"), "hunter2"));
    for (cpus, code, part) in [(0.3, 0, "At least 2 of 2"), (0.8, 1, "too few cpus")] {
        let container = |name| {
            format!(
                "- name: {name}\n  exec: {{ command: {{ shell: x }} }}\n  \
                 resources: {{ cpus: {cpus} }}\n"
            )
        };
        let pod = format!(
            "id: /api\nscaling: {{ instances: 2 }}\ncontainers:\n{}{}",
            container("a"),
            container("b")
        );
        let text = pod + "---\nid: /other\ncmd: x\ncpus: 0.1\n";
        std::fs::write(directory.path("pod.yaml"), text).unwrap();
        directory.expect("@pod.yaml --within 1min", code, &[part, "2 apps"]);
    }
}

#[test]
fn an_app_with_a_volume_grows_only_if_its_hosts_have_room() {
    let db = |cpus: f64| {
        let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
        json!({ "id": "/api", "cmd": "x", "instances": 2, "cpus": cpus,
            "container": { "volumes": [volume] } })
    };
    let directory = listing(&db(0.5), &Value::Null, |copy| {
        copy["frameworks"][1]["roles"] = json!(["web"]);
    });
    for (cpus, code, part) in [(1.0, 0, "Fits."), (2.0, 1, "waits for another 1.5 cpus")] {
        directory.write("db.json", &db(cpus));
        directory.expect("@db.json --within 1min", code, &[part]);
    }
}
