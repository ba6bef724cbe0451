//! Tests what a task can see of its agent and of other tasks.

use super::{Host, sandboxes};
use crate::support::framework::{little, task};
use crate::support::needs::is_root;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use tepui_needs::skip;

/// The variables that a shell sets automatically.
const OF_THE_SHELL: [&str; 4] = ["PWD", "OLDPWD", "SHLVL", "_"];

#[test]
fn tasks_see_nothing_of_the_agents_environment() {
    // The agent inherits all environment variables of this test process.
    let host = Host::start(&[r#"--executor_environment_variables={"GIVEN":"yes"}"#]);
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        let file = host.path("variables");
        let line = format!("tr '\\0' '\\n' < /proc/self/environ > {}", file.display());
        framework.launch(&[task("t", &line, &little())]);
        framework.until("t", "TASK_FINISHED");
        let text = fs::read_to_string(&file).unwrap();
        let names: BTreeSet<&str> = text
            .lines()
            .filter_map(|line| Some(line.split_once('=')?.0))
            .collect();
        let strange = names.iter().filter(|name| {
            let usual = ["MESOS_", "LIBPROCESS_"]
                .iter()
                .any(|prefix| name.starts_with(prefix));
            let ours = ["PATH", "GIVEN", "TEPUI_CONTAINER_ID"].contains(name);
            !usual && !ours && !OF_THE_SHELL.contains(name)
        });
        assert_eq!(strange.collect::<Vec<_>>(), Vec::<&&str>::new());
        assert!(
            text.contains("GIVEN=yes") && text.contains("PATH=/usr/local/sbin:"),
            "{text}"
        );
    }
}

#[test]
fn only_their_owners_read_sandboxes_and_journals() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    framework.launch(&[task("t", "echo secret", &little())]);
    framework.until("t", "TASK_FINISHED");
    let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode() & 0o077;
    let private = ["agent/meta", "agent/meta/journal", "master"];
    let mut paths: Vec<_> = private.iter().map(|name| host.path(name)).collect();
    paths.extend(sandboxes(&host.path("agent")));
    assert_eq!(paths.len(), 4, "one sandbox");
    for directory in ["agent/meta/journal", "master"] {
        let files = fs::read_dir(host.path(directory)).unwrap();
        paths.extend(files.map(|entry| entry.unwrap().path()));
    }
    for path in paths {
        assert_eq!(mode(&path), 0, "{}", path.display());
    }
}

#[test]
fn a_task_has_all_groups_of_its_user() {
    let names = fs::read_to_string("/etc/passwd").unwrap();
    let groups = |name: &str| {
        let shown = Command::new("id").args(["-G", name]).output().unwrap();
        String::from_utf8(shown.stdout).unwrap()
    };
    let mut users = names.lines().filter_map(|line| line.split(':').next());
    if !is_root() {
        return;
    }
    let Some(user) = users.find(|name| groups(name).split(' ').count() > 1) else {
        return skip("needs a user with more than one group: `usermod -aG` adds one");
    };
    let host = Host::start(&[]);
    fs::set_permissions(host.directory(), fs::Permissions::from_mode(0o711)).unwrap();
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        let mut task = task("t", "id -G > groups; touch mine; pwd", &little());
        task["command"]["user"] = user.into();
        framework.launch(&[task]);
        framework.until("t", "TASK_FINISHED");
        let sandboxes = sandboxes(&host.path("agent"));
        let told = sandboxes
            .iter()
            .map(|path| fs::read_to_string(path.join("groups")).unwrap());
        for told in told {
            assert_eq!(told, groups(user), "{user}");
        }
    }
}

#[test]
fn tasks_of_other_users_reach_their_sandbox_by_its_path() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    // Let other users enter the directory. This is safe because only this test uses it.
    fs::set_permissions(host.directory(), fs::Permissions::from_mode(0o755)).unwrap();
    let mut framework = host.framework(false);
    let mut other = task("t", "test -r \"$MESOS_SANDBOX/stdout\"", &little());
    other["command"]["user"] = "nobody".into();
    framework.launch(&[other]);
    framework.until("t", "TASK_FINISHED");
}

#[test]
fn the_libraries_of_a_task_are_not_loaded_by_the_agents_launcher() {
    let host = Host::start(&[]);
    let libraries = host.path("libraries");
    fs::create_dir(&libraries).unwrap();
    // Plant a broken copy of a library that the agent's binary needs but the shell does not. The
    // launch fails if the agent's launcher uses the task's LD_LIBRARY_PATH.
    fs::write(libraries.join("libgcc_s.so.1"), "not a library").unwrap();
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        let line = format!("test \"$LD_LIBRARY_PATH\" = {}", libraries.display());
        let mut own = task("t", &line, &little());
        let variable = json!({ "name": "LD_LIBRARY_PATH", "value": libraries });
        own["command"]["environment"] = json!({ "variables": [variable] });
        framework.launch(&[own]);
        framework.until("t", "TASK_FINISHED");
    }
}

#[test]
fn a_task_does_not_inherit_the_signals_that_its_agent_ignores() {
    let nohup = |agent| super::through(&["env", "--ignore-signal=HUP"], &agent);
    let host = Host::start_with(nohup, &[]);
    let mut framework = host.framework(false);
    let line = "trap 'exit 0' HUP; kill -HUP $$; exit 1";
    framework.launch(&[task("t", line, &little())]);
    framework.until("t", "TASK_FINISHED");
}
