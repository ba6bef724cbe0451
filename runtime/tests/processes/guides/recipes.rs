//! Checks that every installation method gives a new cluster the same settings that `tepui init`
//! writes.

use crate::support::needs::available;
use crate::support::{Directory, free_ports, tepui};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use toml::Table;

/// The deployment files that set up a host with `tepui init` or `tepui join`, and do not edit
/// `node.toml`.
const WITH_INIT: [(&str, &str); 5] = [
    ("chef/tepui/recipes/default.rb", "['init']"),
    ("cloud/host.py", r#"run("tepui", "init""#),
    ("puppet/tepui/manifests/init.pp", "$action = ['init']"),
    ("salt/tepui/init.sls", "%}init{% else %}join"),
    ("vagrant/provision", "tepui init --no_start"),
];

/// The other directories in `deploy`. The first two have their own tests. The units in `package`
/// run whatever `node.toml` configures, and those in `mesos` take over an existing cluster with
/// Marathon's own settings.
const OTHERS: [&str; 6] = ["ansible", "image", "package", "mesos", "nagios", "trials"];

/// An Ansible playbook that runs only the part of the role that writes `node.toml`.
const PLAYBOOK: &str = r#"
- hosts: tepui_masters
  gather_facts: false
  tasks:
    - ansible.builtin.import_role: {name: tepui, tasks_from: settings}
    - ansible.builtin.template:
        src: "{{ deploy }}/ansible/roles/tepui/templates/node.toml.j2"
        dest: "{{ tepui_folder }}/node.toml"
"#;

fn deploy() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy")
}

fn read(file: &str) -> String {
    fs::read_to_string(deploy().join(file)).unwrap()
}

/// The flags in a host's `node.toml` as `PART.FLAG=VALUE`, without those that depend on the host.
fn settings(work_dir: &Path) -> Vec<String> {
    let text = fs::read_to_string(work_dir.join("node.toml")).unwrap();
    let mut found = Vec::new();
    for (part, table) in text.parse::<Table>().unwrap() {
        for (flag, value) in table.as_table().into_iter().flatten() {
            if !["port", "http_port", "mesos_user"].contains(&flag.as_str()) {
                let value = value.as_str().map_or_else(|| value.to_string(), Into::into);
                found.push(format!("{part}.{flag}={value}"));
            }
        }
    }
    found.sort();
    found
}

/// Sets a host up in `work_dir`, and returns its settings.
fn init(work_dir: &Path) -> Vec<String> {
    let mut init = tepui();
    init.args(["init", "--ip=127.0.0.1", "--no_start", "--work_dir"]);
    init.arg(work_dir);
    init.env("XDG_CONFIG_HOME", work_dir.with_extension("config"));
    let flags = ["port", "agent_port", "service_port", "cron_port"];
    for (flag, port) in flags.iter().zip(free_ports(flags.len())) {
        init.arg(format!("--{flag}={port}"));
    }
    let output = init.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let settings = settings(work_dir);
    assert!(!settings.is_empty());
    settings
}

#[test]
fn each_recipe_runs_init_or_has_a_test_of_its_own() {
    for (file, call) in WITH_INIT {
        assert!(read(file).contains(call), "{file} lacks {call}");
    }
    for entry in fs::read_dir(deploy()).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let prefix = format!("{name}/");
        let runs_init = WITH_INIT.iter().any(|(file, _)| file.starts_with(&prefix));
        let is_listed = runs_init || OTHERS.contains(&name.as_str());
        assert!(is_listed || !entry.path().is_dir(), "{name} is not checked");
    }
}

#[test]
fn compose_and_the_example_for_the_image_have_the_settings_of_init() {
    let directory = Directory::new();
    let settings = init(&directory.path().join("node"));
    for setting in &settings {
        let (part, flag) = setting.split_once('.').unwrap();
        for file in ["image/compose.yaml", "../docs/cluster/install.md"] {
            let is_meant = |line: &str| {
                line.contains(&format!(" {part} --")) && line.contains(&format!(" --{flag}"))
            };
            assert!(read(file).lines().any(is_meant), "{file}: {setting}");
        }
    }
}

#[test]
fn ansible_keeps_the_settings_of_init_and_adds_none_to_an_older_host() {
    if !available(&["ansible-playbook"]) {
        return;
    }
    let directory = Directory::new();
    let path = |name: &str| directory.path().join(name);
    let expected = init(&path("new"));
    fs::create_dir(path("old")).unwrap();
    let old = "ip = \"127.0.0.1\"\n\n[service]\nmesos_role = \"services\"\n";
    fs::write(path("old/node.toml"), old).unwrap();
    let inventory = "[tepui_masters]\nnew\nold\n[tepui_agents]\nnew\nold\n";
    fs::write(path("inventory"), inventory).unwrap();
    fs::write(path("site.yml"), PLAYBOOK).unwrap();
    let variables = serde_json::json!({
        "deploy": deploy(),
        "tepui_folder": path("{{ inventory_hostname }}"),
        "tepui_ip": "127.0.0.1",
        "ansible_python_interpreter": "{{ ansible_playbook_python }}",
    });
    let mut ansible = Command::new("ansible-playbook");
    ansible.args(["--connection=local", "--inventory=inventory", "site.yml"]);
    ansible.arg(format!("--extra-vars={variables}"));
    ansible.env("ANSIBLE_ROLES_PATH", deploy().join("ansible/roles"));
    ansible
        .env("HOME", directory.path())
        .env("LC_ALL", "C.UTF-8");
    ansible.current_dir(directory.path()).stdin(Stdio::null());
    let output = ansible.output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let written = fs::read_to_string(path("new/node.toml")).unwrap();
    assert!(written.starts_with("# Ansible writes"), "{written}");
    assert_eq!(settings(&path("new")), expected);
    assert_eq!(settings(&path("old")), ["service.mesos_role=services"]);
}

#[test]
fn the_cloud_templates_remove_no_idle_agent_and_keep_its_disk() {
    for (file, setting) in [
        ("aws/main.tf", "disable_scale_in = true"),
        ("aws/main.tf", "delete_on_termination = false"),
        ("cloudformation/tepui.yaml", "DisableScaleIn: true"),
        ("cloudformation/tepui.yaml", "DeleteOnTermination: false"),
        ("google/main.tf", "mode = \"ONLY_SCALE_OUT\""),
        ("google/main.tf", "auto_delete = false"),
    ] {
        // `tofu fmt` aligns the values with spaces.
        let words = Vec::from_iter(read(&format!("cloud/{file}")).split_whitespace()).join(" ");
        assert!(words.contains(setting), "{file} lacks {setting}");
    }
}
