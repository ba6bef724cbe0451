//! `tepui local` and `tepui execute`, as people use them.

use crate::support::cluster::{leads, local};
use crate::support::needs::is_root;
use crate::support::{
    Directory, Running, binary, free_stretch, nothing_left, processes_with, tepui, until,
};
use nix::sys::signal::Signal;
use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use tepui_needs::skip;

fn start(directory: &Path) -> (Running, Vec<String>) {
    let work_dir = format!("--work_dir={}", directory.join("work").display());
    local(
        directory,
        3,
        &[&work_dir, "--resources=cpus:2;mem:512;disk:512"],
    )
}

fn execute(masters: &[String], arguments: &[&str]) -> Output {
    let mut command = tepui();
    command
        .arg("execute")
        .arg(format!("--master={}", masters[0]));
    command.args(arguments).output().unwrap()
}

#[test]
fn commands_run_with_their_output_and_their_exit_status() {
    let directory = Directory::new();
    let (mut local, masters) = start(directory.path());

    let output = execute(&masters, &["--command=echo out; echo err >&2; exit 7"]);
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "out\n");
    assert!(String::from_utf8_lossy(&output.stderr).contains("err\n"));

    let output = execute(
        &masters,
        &["--command=echo $A-$MESOS_TASK_ID", "--env=A=b", "--name=n"],
    );
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "b-n.0.1\n");

    let output = execute(&masters, &["--command=kill -9 $$"]);
    assert_eq!(output.status.code(), Some(137), "{output:?}");

    let output = execute(&masters, &["--command=seq 100000"]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(
        output.stdout.iter().filter(|byte| **byte == b'\n').count(),
        100_000
    );

    let output = execute(
        &masters,
        &[
            "--command=echo one",
            "--instances=3",
            "--resources=cpus:0.1;mem:16",
        ],
    );
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout);
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    for (number, line) in lines.iter().enumerate() {
        let begin = format!("[execute.{number}.");
        assert!(
            line.starts_with(&begin) && line.ends_with("] one"),
            "{text}"
        );
    }
    assert_eq!(lines.len(), 3);

    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(), 0);
    nothing_left(directory.path());
}

#[test]
fn ctrl_c_ends_a_command_and_its_task() {
    let directory = Directory::new();
    let (mut local, masters) = start(directory.path());
    let mut command = tepui();
    command
        .arg("execute")
        .arg(format!("--master={}", masters[0]))
        .arg(format!(
            "--command=echo begun; exec sleep 1000.{}",
            std::process::id()
        ))
        .stdout(Stdio::piped());
    let mut executing = Running::start(&mut command, &directory.path().join("execute.log"));
    let mut lines = BufReader::new(executing.child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "begun");
    executing.signal(Signal::SIGINT);
    assert_eq!(executing.wait(), 130);
    let sleep = format!("1000.{}", std::process::id());
    until("the task is gone", || {
        processes_with(&sleep).is_empty().then_some(())
    });

    local.signal(Signal::SIGINT);
    assert_eq!(local.wait(), 0);
    nothing_left(directory.path());
}

/// Runs a command whose output goes to `stdout`, and returns its exit status and messages.
fn execute_into(masters: &[String], directory: &Path, stdout: Stdio, line: &str) -> (i32, String) {
    let mut command = tepui();
    command
        .arg("execute")
        .arg(format!("--master={}", masters[0]))
        .arg(format!("--command={line}"))
        .stdout(stdout);
    let mut executing = Running::start(&mut command, &directory.join("lost.log"));
    // Drop the command, which still holds this process's copy of the pipe's other end.
    drop(command);
    (executing.wait(), executing.log_text())
}

#[test]
fn a_command_whose_output_is_lost_is_killed_and_does_not_succeed() {
    let directory = Directory::new();
    let (mut local, masters) = start(directory.path());
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mark = format!("mark-{}", std::process::id());
    let line = format!("while :; do echo {mark}; sleep 0.05; done");
    let (code, messages) = execute_into(&masters, directory.path(), writer.into(), &line);
    assert_eq!(code, 141, "{messages}");
    until("the task is gone", || {
        processes_with(&mark).is_empty().then_some(())
    });

    let full = fs::OpenOptions::new()
        .write(true)
        .open("/dev/full")
        .unwrap();
    let (code, messages) = execute_into(&masters, directory.path(), full.into(), "seq 100000");
    assert_eq!(code, 1, "{messages}");
    assert!(messages.contains("No space left on device"), "{messages}");

    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(), 0);
    nothing_left(directory.path());
}

#[test]
fn a_command_outlives_the_leader() {
    let directory = Directory::new();
    let (mut local, masters) = start(directory.path());
    let go = directory.path().join("go");
    let line = format!(
        "echo begun; while [ ! -e {} ]; do sleep 0.05; done; exit 5",
        go.display()
    );
    let mut command = tepui();
    command
        .arg("execute")
        .arg(format!("--master={}", masters.join(",")))
        .arg(format!("--command={line}"))
        .stdout(Stdio::piped());
    let mut executing = Running::start(&mut command, &directory.path().join("execute.log"));
    let mut lines = BufReader::new(executing.child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "begun");

    let leading = || 1 + until("a master leads", || masters.iter().position(|at| leads(at)));
    let leader = leading();
    let this = directory.path().to_str().unwrap();
    let wanted = format!("tepui master --id={leader} ");
    let kill = || {
        let all = processes_with(this);
        let (pid, _) = all
            .iter()
            .find(|(_, line)| line.starts_with(&wanted))
            .unwrap();
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(*pid as i32), Signal::SIGKILL).unwrap();
    };
    kill();
    // `tepui local` restarts the killed master, which can win the election again on a slow host. So
    // keep killing the leader until another master leads.
    until("another master leads", || {
        if leading() != leader {
            return Some(());
        }
        kill();
        None
    });
    until("the framework is back", || {
        let log = fs::read_to_string(directory.path().join("execute.log")).ok()?;
        (log.matches("subscribed as").count() >= 2).then_some(())
    });
    fs::write(&go, "").unwrap();
    assert_eq!(executing.wait(), 5);
    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(), 0);
    nothing_left(directory.path());
}

#[test]
fn nothing_outlives_a_local_cluster_that_is_killed() {
    let directory = Directory::new();
    let (mut local, masters) = start(directory.path());
    let mut command = tepui();
    command
        .arg("execute")
        .arg(format!("--master={}", masters[0]))
        .arg("--command=echo begun; exec sleep 1000")
        .stdout(Stdio::piped());
    let mut executing = Running::start(&mut command, &directory.path().join("execute.log"));
    let mut lines = BufReader::new(executing.child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "begun");
    local.kill();
    drop(executing);
    nothing_left(directory.path());
}

#[test]
fn an_agent_that_dies_is_started_again_and_one_that_hangs_holds_up_nothing() {
    let directory = Directory::new();
    let (mut local, _) = start(directory.path());
    let agents = || {
        let all = processes_with(directory.path().to_str().unwrap());
        let agents = all
            .into_iter()
            .filter(|(_, line)| line.starts_with("tepui agent "));
        let pids = agents.map(|(pid, _)| nix::unistd::Pid::from_raw(pid as i32));
        pids.collect::<Vec<_>>()
    };
    let before = agents();
    assert_eq!(before.len(), 2);
    let name = fs::read_to_string(format!("/proc/{}/comm", before[0])).unwrap();
    assert_eq!(name, "tepui\n");
    nix::sys::signal::kill(before[0], Signal::SIGKILL).unwrap();
    until("another takes its place", || {
        let now = agents();
        (now.len() == 2 && !now.contains(&before[0])).then_some(())
    });
    let log = directory.path().join("work/logs/cron.log");
    let file = fs::File::options().write(true).open(&log).unwrap();
    file.set_len(16 << 20).unwrap();
    until("a long log is rotated", || {
        (log.metadata().unwrap().len() < 1 << 20).then_some(())
    });
    nix::sys::signal::kill(before[1], Signal::SIGSTOP).unwrap();
    // After the second signal, `tepui local` does not wait for the paused agent any more.
    local.signal(Signal::SIGTERM);
    until("the other agent ended", || {
        (agents().len() == 1).then_some(())
    });
    local.signal(Signal::SIGTERM);
    local.wait();
    nothing_left(directory.path());
}

#[test]
fn no_task_outlives_a_temporary_cluster_without_root_after_a_second_signal() {
    const NOBODY: u32 = 65_534;
    let directory = Directory::new();
    let path = directory.path();
    fs::set_permissions(path, fs::Permissions::from_mode(0o777)).unwrap();
    // Another user may be unable to enter the checkout.
    let program = path.join("tepui");
    if fs::hard_link(binary(), &program).is_err() {
        fs::copy(binary(), &program).unwrap();
    }
    let mut command = Command::new(program);
    command.args(["local", "--examples", "--masters=1", "--agents=1"]);
    command.arg(format!("--port={}", free_stretch(4)));
    command.args(["--service_port=0", "--cron_port=0"]);
    command
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .env("TMPDIR", path)
        .current_dir(path);
    if nix::unistd::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let mut local = Running::start(command.stdout(Stdio::null()), &path.join("local.log"));
    let find = |text: &str| {
        let all = processes_with(path.to_str().unwrap());
        all.into_iter().find(|(_, line)| line.starts_with(text))
    };
    until("the example app runs", || find("sh -c touch ready"));

    // A paused agent cannot stop its tasks.
    let (agent, _) = find("tepui agent ").unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(agent as i32), Signal::SIGSTOP).unwrap();
    local.signal(Signal::SIGTERM);
    until("the schedulers have stopped", || {
        find("tepui service ").is_none().then_some(())
    });
    local.signal(Signal::SIGTERM);
    local.wait();
    nothing_left(path);
}

#[test]
fn a_taken_port_is_named_and_nothing_is_left() {
    let directory = Directory::new();
    let port = free_stretch(5);
    let _taken = TcpListener::bind(("127.0.0.1", port + 1)).unwrap();
    let output = tepui()
        .arg("local")
        .arg(format!("--port={port}"))
        .arg(format!(
            "--work_dir={}",
            directory.path().join("work").display()
        ))
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let message = String::from_utf8_lossy(&output.stderr);
    let named = message.contains(&format!("port {}", port + 1)) && message.contains("--port");
    assert!(named, "{message}");
    nothing_left(directory.path());
}

#[test]
fn a_cluster_is_not_started_with_another_number_of_masters() {
    let directory = Directory::new();
    for number in 1..=3 {
        fs::create_dir(directory.path().join(format!("master-{number}"))).unwrap();
    }
    let output = tepui()
        .arg("local")
        .arg("--masters=1")
        .arg(format!("--port={}", free_stretch(3)))
        .arg(format!("--work_dir={}", directory.path().display()))
        .output()
        .unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{message}");
    assert!(message.contains("use --masters=3"), "{message}");
}

#[test]
fn a_full_disk_is_named() {
    let disk = Directory::new();
    let state = Directory::new();
    // The small disk is visible only to the started processes, and disappears when they exit.
    let mount = "mount -t tmpfs -o size=1m tmpfs \"$0\" && exec \"$@\"";
    let on_small_disk = |program: &OsStr| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", mount]);
        command.arg(disk.path()).arg(program);
        command
    };
    let mounted = on_small_disk("true".as_ref()).output();
    if !mounted.is_ok_and(|output| output.status.success()) {
        return skip("needs root and the program unshare, to mount a small disk");
    }
    let output = on_small_disk(tepui().get_program())
        .arg("local")
        .arg(format!("--port={}", free_stretch(5)))
        .arg(format!("--work_dir={}", disk.path().display()))
        .env("TEPUI_STATE_DIR", state.path())
        .output()
        .unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{message}");
    let directory = disk.path().to_str().unwrap();
    let is_named = message.contains("No space left on device") && message.contains(directory);
    assert!(is_named, "{message}");
}

#[test]
fn the_temporary_directory_is_deleted_when_the_terminal_is_closed() {
    for signal in [Signal::SIGHUP, Signal::SIGQUIT] {
        let directory = Directory::new();
        let (mut running, _) = local(directory.path(), 1, &["--agents=1"]);
        // Subtract one for the log file.
        let directories = || fs::read_dir(directory.path()).unwrap().count() - 1;
        assert_eq!(directories(), 1);
        running.signal(signal);
        assert_eq!(running.wait(), 0);
        assert_eq!(directories(), 0, "{signal}");
        nothing_left(directory.path());
    }
}

#[test]
fn bad_flags_say_which_and_what_to_do() {
    let cases: [(&[&str], &str); 9] = [
        (
            &["agent", "--master=nowhere", "--work_dir=/tmp/x"],
            "HOST:PORT",
        ),
        (
            &[
                "agent",
                "--master=h:1",
                "--work_dir=/tmp/x",
                "--resources=cpus:x",
            ],
            "--resources",
        ),
        (
            &[
                "agent",
                "--master=h:1",
                "--work_dir=/tmp/x",
                "--attributes=:",
            ],
            "--attributes",
        ),
        (
            &[
                "master",
                "--work_dir=/tmp/x",
                "--id=4",
                "--masters=1=h:1,2=h:2,3=h:3",
            ],
            "--id=4",
        ),
        (
            &["master", "--work_dir=/tmp/x", "--masters=1=h:1,1=h:2"],
            "twice",
        ),
        (
            &[
                "master",
                "--work_dir=/tmp/x",
                "--masters=1=h:1,2=h:2",
                "--quorum=1",
            ],
            "set it to 2",
        ),
        (
            &["master", "--work_dir=/tmp/x", "--agent_ping_timeout=15"],
            "15secs",
        ),
        (
            &["execute", "--master=h:1", "--command=true", "--env=novalue"],
            "NAME=VALUE",
        ),
        (
            &["execute", "--master=h:1", "--command=true", "--resources="],
            "--resources",
        ),
    ];
    for (arguments, expected) in cases {
        let output = tepui().args(arguments).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {message}");
        assert!(message.contains(expected), "{arguments:?}: {message}");
    }
}

#[test]
fn flags_are_read_from_mesos_variables_where_ours_say_nothing() {
    let said = |variables: &[(&str, &str)], more: &[&str]| {
        let mut master = tepui();
        master.args(["master", "--work_dir=/nowhere/at/all"]);
        let output = master
            .args(more)
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8(output.stderr).unwrap()
    };
    let theirs = ("MESOS_PORT", "theirs");
    assert!(said(&[theirs], &[]).contains("'theirs'"));
    assert!(said(&[theirs, ("TEPUI_PORT", "ours")], &[]).contains("'ours'"));
    assert!(said(&[theirs], &["--port=given"]).contains("'given'"));
}

#[test]
fn tasks_of_other_users_reach_their_files_in_a_new_work_directory() {
    if !is_root() {
        return;
    }
    let directory = Directory::new();
    let work_dir = directory.path().join("new/work");
    let port = free_stretch(2);
    // With this umask, the newly created parent of the work directory would be inaccessible to
    // other users too.
    let mut command = Command::new("sh");
    command.args(["-c", r#"umask 077; exec "$0" "$@""#]);
    command.arg(binary()).arg("local").arg("--work_dir");
    command.arg(&work_dir).arg(format!("--port={port}"));
    command.args(["--masters=1", "--agents=1", "--no_schedulers"]);
    command.env("TEPUI_STATE_DIR", directory.path().join("state"));
    command.env("TEPUI_GC_DISK_HEADROOM", "0");
    command.stdout(Stdio::piped());
    let mut local = Running::start(&mut command, &directory.path().join("local.log"));
    let mut lines = BufReader::new(local.child.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().starts_with("ready"));

    let write = ["--user=nobody", "--command=touch $MESOS_SANDBOX/file"];
    let output = execute(&[format!("127.0.0.1:{port}")], &write);
    assert!(output.status.success(), "{output:?}");
    let mut doctor = tepui();
    doctor.arg("doctor").arg("--work_dir");
    let output = doctor.arg(work_dir.join("agent-1")).output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(report.contains("work_dir"), "{report}");
    assert!(!report.contains("cannot enter"), "{report}");
    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(), 0);
}
