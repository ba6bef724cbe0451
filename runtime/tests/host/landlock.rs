//! Secure agents that cannot hide their files with mounts.

use super::secure::{launch_with_volume, private_files};
use super::through;
use crate::support::framework::{little, task};
use crate::support::needs::{available, is_root};
use crate::support::puppet::{self, Puppet, command_task};
use crate::support::secure::SecureCluster;
use crate::support::until;
use nix::libc;
use serde_json::json;
use std::fs::{self, File};
use std::os::unix::fs::chown;
use tepui_testkit::identity::saved_token;

const WITHOUT_NAMESPACE: &str = "--set=agent.no_isolation=pid_namespace";

fn has_landlock() -> bool {
    let is_available = tepui_isolation::fence::is_available();
    if !is_available {
        tepui_needs::skip("the kernel has no Landlock");
    }
    is_available
}

/// Runs `tepui init` as `nobody`. That user may read all files, because the binary may be in root's
/// home directory.
fn without_root() -> SecureCluster {
    let mut cluster = SecureCluster::new(None);
    chown(cluster.directory(), Some(65_534), Some(65_534)).unwrap();
    cluster.add_host();
    let mut init = cluster.command();
    init.args(cluster.arguments(0, &["init"], &[]));
    let node = &mut cluster.hosts[0].node;
    init.arg("--work_dir").arg(&node.work_dir);
    let setpriv = [
        "setpriv",
        "--reuid=65534",
        "--regid=65534",
        "--clear-groups",
        "--inh-caps=+dac_read_search",
        "--ambient-caps=+dac_read_search",
    ];
    node.command = through(&setpriv, &init);
    let printed = File::create(node.work_dir.with_extension("out")).unwrap();
    node.command.stdout(printed);
    node.start();
    cluster.hosts[0].until_ready();
    cluster.token = saved_token(cluster.directory()).unwrap();
    cluster
}

fn tasks_use_only_their_own_files(cluster: &SecureCluster) {
    let mut framework = puppet::framework(cluster, "web");
    let [one, other] =
        ["one", "other"].map(|name| Puppet::launch(cluster, &mut framework, command_task(name)));
    let own = "mkdir d && echo own > d/file && mv d/file . && cat $MESOS_SANDBOX/file";
    assert_eq!(one.run(own), "own");
    let mut files = private_files(cluster);
    files.push(one.sandbox.join("file"));
    for file in &files {
        assert!(file.exists(), "{}", file.display());
        let file = file.display();
        let line = format!("cat {file} || cat /proc/self/root{file} || ln {file} link");
        let refused = other.run(&format!("({line}) > /dev/null 2>&1 || echo refused"));
        assert_eq!(refused, "refused", "{file}");
    }
    let line = format!("cat {} 2>/dev/null || echo refused", files[0].display());
    let entered = until("the task runs", || {
        let output = cluster.run(&["exec", "other", "--", "sh", "-c", &line]);
        output.status.success().then_some(output.stdout)
    });
    assert_eq!(String::from_utf8(entered).unwrap().trim(), "refused");

    let open = cluster.path("open");
    fs::write(&open, "open").unwrap();
    let mut writer = task("data", "cp open data/file", &little());
    writer["command"]["uris"] = json!([{ "value": open }]);
    launch_with_volume(&mut framework, writer, "data");
    framework.until("data", "TASK_FINISHED");
}

#[test]
fn the_tasks_of_an_agent_without_root_read_no_keys() {
    if is_root() && available(&["setpriv"]) && has_landlock() {
        let cluster = without_root();
        tasks_use_only_their_own_files(&cluster);
        let said = cluster.hosts[0].node.log_text();
        assert!(said.contains("directly in your home directory"), "{said}");
        assert!(!said.contains("can read this host's keys"), "{said}");
    }
}

#[test]
fn tasks_without_a_pid_namespace_read_no_keys() {
    if is_root() && has_landlock() {
        tasks_use_only_their_own_files(&SecureCluster::start(&[WITHOUT_NAMESPACE]));
    }
}

/// Makes the kernel appear to have no Landlock, for this thread and the programs that it starts.
#[allow(unsafe_code)]
fn disable_landlock() {
    let instruction = |code: u32, skipped, k| libc::sock_filter {
        code: code.try_into().unwrap(),
        jt: 0,
        jf: skipped,
        k,
    };
    let call = libc::SYS_landlock_create_ruleset.try_into().unwrap();
    let missing = libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned();
    let mut code = [
        instruction(libc::BPF_LD | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, 1, call),
        instruction(libc::BPF_RET, 0, missing),
        instruction(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog {
        len: 4,
        filter: code.as_mut_ptr(),
    };
    let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: the kernel only reads the program, which has the stated length.
    let result = unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) };
    assert_eq!(result, 0);
}

#[test]
fn an_agent_that_cannot_hide_its_keys_refuses_tasks() {
    if !is_root() {
        return;
    }
    disable_landlock();
    let cluster = SecureCluster::start(&[WITHOUT_NAMESPACE]);
    let mut framework = puppet::framework(&cluster, "web");
    framework.launch(&[task("t", "true", &little())]);
    let failed = framework.until("t", "TASK_FAILED").to_string();
    assert!(failed.contains("cannot hide its keys"), "{failed}");
}
