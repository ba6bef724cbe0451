//! How executors and tasks find `libmesos.so`. The agent does not load the library, so a text file
//! stands in for it.

use super::Host;
use super::images::{container, is_possible, programs};
use super::installed::{Builder, Registry};
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::needs::available;
use crate::support::{binary, until};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use tempfile::NamedTempFile;
use tepui_testkit::docker::Engine;

const VARIABLE: &str = "MESOS_NATIVE_JAVA_LIBRARY";
const INSTALLED: &str = "/usr/lib/tepui/libmesos.so";
const IS_OURS: &str = "test $(cat $MESOS_NATIVE_JAVA_LIBRARY) = ours";
const IS_UNSET: &str = "test -z ${MESOS_NATIVE_JAVA_LIBRARY+set}";

/// Creates a world-writable file that stands in for libmesos. Returns it with the `--libmesos` flag
/// that points to it.
fn library() -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, "ours").unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o666)).unwrap();
    let flag = format!("--libmesos={}", file.path().display());
    (file, flag)
}

fn with(id: &str, line: &str, variables: &[(&str, &str)]) -> Value {
    let variable = |(name, value): &(&str, &str)| json!({ "name": name, "value": value });
    let mut task = task(id, line, &little());
    task["command"]["environment"]["variables"] = variables.iter().map(variable).collect();
    task
}

#[track_caller]
fn finishes(framework: &mut Framework, task: Value) {
    let id = task["task_id"]["value"].as_str().unwrap().to_owned();
    framework.launch(&[task]);
    framework.until(&id, "TASK_FINISHED");
}

#[test]
fn tasks_and_executors_get_the_library_unless_they_name_another() {
    let (_file, flag) = library();
    let host = Host::start(&[&flag]);
    let mut framework = host.framework(false);
    finishes(&mut framework, with("plain", IS_OURS, &[]));
    let line = "test $MESOS_NATIVE_JAVA_LIBRARY = /own";
    finishes(&mut framework, with("own", line, &[(VARIABLE, "/own")]));
    // If the task sets the older variable, the agent must not set the newer one, because the Java
    // binding would prefer it.
    let previous = [("MESOS_NATIVE_LIBRARY", "/own")];
    finishes(&mut framework, with("former", IS_UNSET, &previous));
    framework.launch_group(&default_executor("e"), &[with("grouped", IS_OURS, &[])]);
    framework.until("grouped", "TASK_FINISHED");

    let seen = host.path("seen");
    let mut custom = task("custom", "", &little());
    custom.as_object_mut().unwrap().remove("command");
    custom["executor"] = json!({
        "executor_id": { "value": "custom" },
        "command": { "value": format!("{IS_OURS} && touch {}", seen.display()) },
    });
    framework.launch(&[custom]);
    until("the executor finds it", || seen.exists().then_some(()));
}

#[test]
fn the_operator_names_another_library_or_none() {
    let (_file, flag) = library();
    let given = format!(r#"--executor_environment_variables={{"{VARIABLE}":"/given"}}"#);
    let is_given = "test $MESOS_NATIVE_JAVA_LIBRARY = /given";
    for (flags, line) in [
        (&[flag.as_str(), &given][..], is_given),
        (&["--libmesos=off"], IS_UNSET),
    ] {
        let host = Host::start(flags);
        finishes(&mut host.framework(false), with("t", line, &[]));
    }
}

#[test]
fn a_library_beside_the_binary_is_found_without_a_restart() {
    // Create the directory next to the binary, because a hard link must be on the same file system.
    let directory = tempfile::tempdir_in(binary().parent().unwrap()).unwrap();
    let program = directory.path().join("tepui");
    fs::hard_link(binary(), &program).unwrap();
    let moved = |agent: Command| {
        let other = ["sh", "-c", "shift; exec \"$0\" \"$@\""];
        super::through(&[&other[..], &[program.to_str().unwrap()]].concat(), &agent)
    };
    let host = Host::start_with(moved, &[]);
    let mut framework = host.framework(false);
    // The variable is normally unset, but this machine may have the libmesos package installed.
    let before = format!("{IS_UNSET} || test ${VARIABLE} = {INSTALLED}");
    finishes(&mut framework, with("before", &before, &[]));
    fs::write(directory.path().join("libmesos.so"), "ours").unwrap();
    finishes(&mut framework, with("after", IS_OURS, &[]));
}

#[test]
fn an_image_gets_the_library_only_if_its_task_names_it() {
    if !is_possible() || !available(&["dockerd"]) {
        return;
    }
    let registry = Registry::start();
    let builder = Builder::new();
    builder.insert(programs().path(), "/bin");
    let bare = registry.push(&builder, "lib/bare:1", &[]);
    builder
        .write(INSTALLED, "its")
        .configure(&["--config.env", &format!("{VARIABLE}={INSTALLED}")]);
    let equipped = registry.push(&builder, "lib/equipped:1", &[]);
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let (_file, flag) = library();
    let host = Host::start(&[&flag, &socket, "--task_users=ordinary"]);
    let mut framework = host.framework(false);
    let unchanged = format!("{IS_UNSET} && ! test -e /usr");
    let its = format!("test $(cat ${VARIABLE}) = its");
    let mounted = format!("{IS_OURS} && ! touch {INSTALLED}");
    let named = [(VARIABLE, INSTALLED)];
    let kinds: [fn(&str) -> Value; 2] = [container, super::docker::docker];
    for (n, kind) in kinds.into_iter().enumerate() {
        for (id, image, line, variables) in [
            ("unchanged", &bare, &unchanged, &[][..]),
            ("its", &equipped, &its, &[]),
            ("mounted", &bare, &mounted, &named),
            ("covered", &equipped, &mounted, &named),
        ] {
            let mut task = with(&format!("{id}-{n}"), line, variables);
            task["container"] = kind(image);
            finishes(&mut framework, task);
        }
        let mut own = with(
            &format!("volume-{n}"),
            &format!("test -d {INSTALLED}"),
            &named,
        );
        own["container"] = kind(&bare);
        own["container"]["volumes"] =
            json!([{ "mode": "RW", "container_path": INSTALLED, "host_path": "own" }]);
        finishes(&mut framework, own);
    }
}
