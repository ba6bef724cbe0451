//! Tests of a program's input, output, signals and exit status.

use crate::support::{helper, is_root, output, run, separate, shell, start, until};
use rustix::process::Signal;
use std::fs;
use std::io::{ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::time::Duration;
use tepui_isolation::launch::first_process;
use tepui_isolation::spec::{ContainerSpec, PidFile, Process, Registration};

/// Specs that run `script` directly on the host and, if the test runs as root, also in new
/// namespaces.
fn both(script: &str) -> Vec<ContainerSpec> {
    let mut specs = vec![shell(script)];
    if is_root() {
        specs.push(separate(script));
    }
    specs
}

#[test]
fn a_program_has_what_the_record_says_and_nothing_else() {
    for mut spec in both("echo $0 $*; env; pwd; umask; cat; ls /proc/self/fd; exit 7") {
        spec.program.arguments[0] = String::from("a name");
        spec.program.working_dir = Some("/usr".into());
        // These variables would affect the helper processes if they inherited them.
        let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        spec.program.environment.push(variable("LD_DEBUG", "none"));
        let (input, mut ours) = std::io::pipe().unwrap();
        ours.write_all(b"typed\n").unwrap();
        drop(ours);
        let outcome = start(&spec, Some(OwnedFd::from(input))).finish();
        assert_eq!((outcome.error, outcome.code), (None, 7));
        let lines: Vec<&str> = outcome.stdout.lines().collect();
        let environment = "PWD=/usr LD_DEBUG=none PATH=/usr/bin:/bin";
        assert_eq!(lines[0], "a name", "{lines:?}");
        let found: Vec<_> = lines[1..4].to_vec();
        assert!(
            found.iter().all(|one| environment.contains(one)),
            "{lines:?}"
        );
        assert_eq!(lines[4..], ["/usr", "0022", "typed", "0", "1", "2", "3"]);
    }
}

#[test]
fn a_program_that_cannot_be_started_is_reported() {
    for mut spec in both("") {
        spec.program.path = String::from("/no/such/program");
        let outcome = run(&spec);
        let error = outcome.error.unwrap();
        assert!(error.contains("/no/such/program"), "{error}");
        assert_eq!((outcome.code, outcome.stderr.as_str()), (125, ""));
        spec.program.path = String::from("true");
        spec.program.working_dir = Some("/no/such/folder".into());
        let error = run(&spec).error.unwrap();
        assert!(error.contains("/no/such/folder"), "{error}");
    }
}

#[test]
fn the_program_ends_by_signals_and_its_status_is_stored() {
    for mut spec in both("trap 'echo bye; exit 3' TERM; echo up; while :; do sleep 0.01; done") {
        let directory = tempfile::tempdir().unwrap();
        let pid_file = directory.path().join("pid");
        let status_file = directory.path().join("status");
        let fields = serde_json::json!({"sandbox": "/somewhere"});
        fs::write(&pid_file, "").unwrap();
        spec.pid_file = Some(PidFile::new(pid_file.clone(), &fields).unwrap());
        spec.status_file = Some(status_file.clone());
        let mut running = start(&spec, None);
        let text = fs::read_to_string(&pid_file).unwrap();
        let file: serde_json::Value = serde_json::from_str(&text).unwrap();
        let supervisor = Process::read(running.supervisor.id()).unwrap();
        assert_eq!(file["pid"], supervisor.pid);
        assert_eq!(file["start_ticks"], supervisor.start_ticks);
        assert_eq!(file["sandbox"], "/somewhere");
        assert_eq!(running.line(), "up");
        running.signal(Signal::TERM);
        let outcome = running.finish();
        assert_eq!((outcome.code, outcome.stdout.as_str()), (3, "bye\n"));
        assert_eq!(fs::read_to_string(&status_file).unwrap(), "3\n");
    }
}

#[test]
fn the_stored_status_tells_a_high_exit_code_from_a_signal() {
    for (script, stored) in [("exit 137", "+137\n"), ("kill -KILL $$", "137\n")] {
        for mut spec in both(script) {
            let directory = tempfile::tempdir().unwrap();
            let status_file = directory.path().join("status");
            spec.status_file = Some(status_file.clone());
            assert_eq!(run(&spec).code, 137);
            assert_eq!(fs::read_to_string(&status_file).unwrap(), stored);
        }
    }
}

#[test]
fn a_supervisor_that_has_claimed_its_container_outlives_the_agent() {
    let directory = tempfile::tempdir().unwrap();
    let [pid_file, first, second] = ["pid", "1", "2"].map(|name| directory.path().join(name));
    // Use named pipes as the cgroup files. The supervisor blocks on each of them, as if entering
    // that cgroup were slow.
    for pipe in [&first, &second] {
        nix::unistd::mkfifo(pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    }
    fs::write(&pid_file, "announced").unwrap();
    let mut spec = shell("exit 7");
    spec.cgroups = vec![first.clone(), second.clone()];
    spec.pid_file = Some(PidFile::new(pid_file.clone(), &serde_json::json!({})).unwrap());
    // Simulate the agent with a thread. The kernel treats the thread that started a process as its
    // parent.
    let agent = std::thread::spawn(move || {
        let supervisor = helper().launch(&spec, None).unwrap().command.spawn();
        fs::read(first).unwrap();
        supervisor
    });
    let mut supervisor = agent.join().unwrap().unwrap();
    assert_eq!(fs::read_to_string(&pid_file).unwrap(), "announced");
    assert!(fs::File::open(&pid_file).unwrap().try_lock().is_err());
    fs::read(second).unwrap();
    assert_eq!(supervisor.wait().unwrap().code(), Some(7));
    assert!(fs::read_to_string(&pid_file).unwrap().contains("boot_id"));
}

#[test]
fn a_spec_of_any_length_arrives() {
    for length in [0, 30_000, 40_000, 120_000] {
        let mut spec = shell("echo ${#A}");
        for name in ["A", "B", "C"].into_iter().take(1 + length / 50_000) {
            let variable = (name.to_owned(), "a".repeat(length));
            spec.program.environment.push(variable);
        }
        assert_eq!(output(&spec), format!("{length}\n"));
    }
}

#[test]
fn output_is_registered_however_it_is_written() {
    let scripts = [
        "echo text",
        "echo text >&2",
        "exec >>stdout 2>&1; echo text",
        "until [ -e registered ]; do sleep 0.01; done",
    ];
    for mut spec in scripts.into_iter().flat_map(both) {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::write(path("pid"), "").unwrap();
        spec.pid_file = Some(PidFile::new(path("pid"), &serde_json::json!({})).unwrap());
        spec.output_registration = Some(Registration {
            path: path("registered"),
            contents: String::from("entry"),
        });
        let mut launch = helper().launch(&spec, None).unwrap();
        let command = launch.command.current_dir(directory.path());
        command.stdout(fs::File::create(path("stdout")).unwrap());
        command.stderr(fs::File::create(path("stderr")).unwrap());
        let mut supervisor = command.spawn().unwrap();
        until("the output is not registered", || {
            path("registered").exists()
        });
        assert!(supervisor.wait().unwrap().success());
        assert_eq!(fs::read_to_string(path("registered")).unwrap(), "entry");
    }
}

#[test]
fn no_process_outlives_a_container_without_namespaces() {
    let directory = tempfile::tempdir().unwrap();
    let pid_file = directory.path().join("pid");
    fs::write(&pid_file, "").unwrap();
    let mut spec = shell("env -i setsid sleep 1000 >/dev/null 2>&1 & echo $!");
    spec.pid_file = Some(PidFile::new(pid_file, &serde_json::json!({})).unwrap());
    assert_eq!(Process::read(output(&spec).trim().parse().unwrap()), None);
}

#[test]
fn a_signal_is_not_lost_while_the_container_is_being_made() {
    for spec in both("exec sleep 1000") {
        let mut launch = helper().launch(&spec, None).unwrap();
        let mut supervisor = launch.command.spawn().unwrap();
        // Wait until signals are blocked, which is the supervisor's first step.
        let status = format!("/proc/{}/status", supervisor.id());
        until("the supervisor does not start", || {
            let status = fs::read_to_string(&status).unwrap();
            status.contains("SigBlk:\tfffffffe7ffbfeff") || status.contains("SigBlk:\tffff")
        });
        rustix::process::kill_process(rustix::process::Pid::from_child(&supervisor), Signal::TERM)
            .unwrap();
        assert_eq!(supervisor.wait().unwrap().code(), Some(128 + 15));
    }
}

#[test]
fn nothing_outlives_a_killed_supervisor() {
    if !is_root() {
        return;
    }
    let script = "setsid sleep 1000 & (setsid sleep 1000 &) ; echo up; sleep 1000";
    let mut running = start(&separate(script), None);
    assert_eq!(running.line(), "up");
    assert!(first_process(running.supervisor.id()).is_some());
    running.signal(Signal::KILL);
    assert_eq!(running.finish().code, -1);
}

#[test]
fn a_supervisor_that_is_killed_at_any_moment_leaves_nothing() {
    const MARK: &str = "TEPUI_TEST_KILLED=1";
    let (name, value) = MARK.split_once('=').unwrap();
    for round in 0..60 {
        // The unusual duration identifies this process.
        for spec in both("exec sleep 1234.5") {
            let mut launch = helper().launch(&spec, None).unwrap();
            let mut supervisor = launch.command.env(name, value).spawn().unwrap();
            std::thread::sleep(Duration::from_micros(100 * round));
            supervisor.kill().unwrap();
            supervisor.wait().unwrap();
        }
    }
    let is_left = |process: fs::DirEntry| {
        let read = |name| fs::read(process.path().join(name)).unwrap_or_default();
        let program = read("cmdline").ends_with(b"1234.5\0");
        program
            || read("environ")
                .windows(MARK.len())
                .any(|part| part == MARK.as_bytes())
    };
    until("a process is left", || {
        !fs::read_dir("/proc").unwrap().flatten().any(is_left)
    });
}

#[test]
fn the_init_is_process_1_and_reaps_orphans() {
    if !is_root() {
        return;
    }
    let script = "echo $$ $PPID; (sleep 0.01 & sleep 0.01 & sleep 0.01 &); \
                  while [ $(ls -d /proc/[0-9]* 2>/dev/null | wc -l) -gt 5 ]; do sleep 0.01; done; \
                  cat /proc/1/comm";
    assert_eq!(output(&separate(script)), "2 1\ntepui-init\n");
}

#[test]
fn output_ends_when_the_program_closes_it() {
    for spec in both("exec >&- 2>&-; sleep 1000") {
        let mut running = start(&spec, None);
        assert_eq!(running.line(), "");
        running.signal(Signal::TERM);
        assert_eq!(running.finish().code, 128 + 15);
    }
}

#[test]
fn the_file_of_the_helper_processes_cannot_be_changed() {
    if !is_root() {
        return;
    }
    let mut running = start(&separate("echo up; exec sleep 1000"), None);
    assert_eq!(running.line(), "up");
    let supervisor = running.supervisor.id();
    for pid in [supervisor, first_process(supervisor).unwrap().pid] {
        let file = fs::OpenOptions::new()
            .write(true)
            .open(format!("/proc/{pid}/exe"));
        assert_eq!(file.unwrap_err().kind(), ErrorKind::ReadOnlyFilesystem);
    }
    running.signal(Signal::TERM);
    running.finish();
}

#[test]
fn control_groups_are_entered_first() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let unified = mounts
        .lines()
        .find_map(|line| line.strip_prefix("cgroup2 "));
    let Some(parent) = unified.and_then(|rest| rest.split(' ').next()) else {
        return tepui_needs::skip("needs cgroups of version 2");
    };
    let parent = std::path::Path::new(parent);
    let group = parent.join(format!("tepui-test-{}", std::process::id()));
    if !is_root() {
        return;
    }
    if fs::create_dir(&group).is_err() {
        tepui_needs::skip(format!("cannot create a cgroup in {}", parent.display()));
        return;
    }
    let spec = ContainerSpec {
        cgroups: vec![group.join("cgroup.procs")],
        ..shell("cat /proc/self/cgroup")
    };
    let found = output(&spec);
    fs::remove_dir(&group).unwrap();
    let name = group.file_name().unwrap().to_str().unwrap();
    assert!(found.contains(&format!("0::/{name}\n")), "{found}");
    let outcome = run(&spec);
    assert!(outcome.error.unwrap().contains("cgroup.procs"));
}
