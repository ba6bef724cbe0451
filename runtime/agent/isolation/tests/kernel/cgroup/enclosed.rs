//! Tests an agent that must create its cgroups below the one it starts in: in a container, or in a
//! service with `Delegate=yes`. Only the kernel of [`super::uml`] is guaranteed to have the
//! required controllers.

use std::process::Command;

/// A script that enters a new cgroup with all controllers enabled. It keeps the test binary open as
/// descriptor 9, because an unprivileged user may not be able to reach the binary by its path.
const ENTER: &str = "exec 9<\"$0\"; cd /sys/fs/cgroup
    echo '+cpu +memory +pids' >cgroup.subtree_control
    mkdir around-$$; cd around-$$; echo 0 >cgroup.procs";

/// Hides all cgroups except the process's own.
const CONTAINER: &str = "unshare --cgroup --mount sh -ec \
    'cd /; umount -l /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; exec \"$@\"' sh";

fn memory_is_limited(prepare: &str, start: &str) {
    if std::env::var_os("OWN_KERNEL").is_none() {
        return tepui_needs::skip("needs a kernel of its own");
    }
    let case = "--exact cgroup::cases::a_container_cannot_exceed_its_memory";
    // The shell stays in the cgroup too, so the agent is not the only process there.
    let script = format!("{ENTER}\n{prepare}\n{start} /proc/self/fd/9 {case} 2>&1; true");
    let mut command = Command::new("sh");
    command.args(["-ec", &script]);
    let output = command
        .arg(std::env::current_exe().unwrap())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let has_run = text.contains(" 1 passed") && !text.contains(tepui_needs::SKIPPED);
    assert!(output.status.success() && has_run, "{output:?}");
}

#[test]
#[ignore = "all_cases_hold_with_only_version_2 runs it"]
fn in_a_container() {
    memory_is_limited("", CONTAINER);
}

#[test]
#[ignore = "all_cases_hold_with_only_version_2 runs it"]
fn in_a_container_whose_group_has_become_threaded() {
    let threaded = "echo +cpu >cgroup.subtree_control; mkdir old
        grep -q 'domain threaded' cgroup.type";
    memory_is_limited(threaded, CONTAINER);
}

#[test]
#[ignore = "all_cases_hold_with_only_version_2 runs it"]
fn as_an_ordinary_user_with_a_delegated_group() {
    let delegate = "chown 65534 . cgroup.procs cgroup.threads cgroup.subtree_control";
    memory_is_limited(delegate, "setpriv --reuid=65534 --clear-groups");
}
