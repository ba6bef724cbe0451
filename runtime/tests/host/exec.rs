//! Tests `tepui exec`, which runs programs in the containers of tasks.

use super::Host;
use super::docker::docker;
use super::images::image;
use super::installed::Registry;
use crate::support::framework::{Framework, little, task};
use crate::support::needs::{available, is_root};
use crate::support::{http_json, processes_with, tepui, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::fs::{Mode, OFlags, open};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};
use serde_json::json;
use std::fs;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use tepui_testkit::docker::Engine;

fn exec(host: &Host, arguments: &[&str]) -> Command {
    let mut command = tepui();
    command.args(["exec", "--master", host.master()]);
    command.args(arguments);
    command
}

/// Runs `command` with `input` on its standard input, and returns its output.
fn run(mut command: Command, input: &[u8]) -> Output {
    let streams = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = streams.stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    thread::scope(|scope| {
        // Ignore write errors, because the program may exit before it has read all input.
        scope.spawn(move || drop(stdin.write_all(input)));
        child.wait_with_output().unwrap()
    })
}

/// Runs a shell command in the task `t`. Returns its exit code, stdout and stderr.
fn sh(host: &Host, line: &str) -> (i32, String, String) {
    let ended = run(exec(host, &["t", "--", "sh", "-c", line]), b"");
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        ended.status.code().unwrap(),
        text(ended.stdout),
        text(ended.stderr),
    )
}

fn run_task(host: &Host, framework: &mut Framework) {
    let mut sleeping = task("t", "touch here; exec sleep 1000", &little());
    sleeping["command"]["environment"] =
        json!({ "variables": [{ "name": "COLOUR", "value": "blue" }] });
    framework.launch(&[sleeping]);
    framework.until("t", "TASK_RUNNING");
    let sandbox = super::sandboxes(&host.path("agent")).remove(0);
    until("the task has begun", || {
        sandbox.join("here").exists().then_some(())
    });
}

/// Checks that a program run inside a task passes its output and exit code to the client. This test
/// does not require root.
#[test]
fn a_program_in_a_task_has_the_pipes_of_its_client() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    run_task(&host, &mut framework);
    let line = "echo $COLOUR; ls; echo bad >&2; exit 7";
    let ended = sh(&host, line);
    assert_eq!(ended.0, 7, "{ended:?}");
    assert!(
        ended.1.starts_with("blue\n") && ended.1.contains("here\n"),
        "{ended:?}"
    );
    assert_eq!(ended.2, "bad\n");

    // Input and output pass through unchanged.
    let bytes: Vec<u8> = (0..3_000_000_u32)
        .map(|number| ((number * 7) >> 3) as u8)
        .collect();
    let copied = run(exec(&host, &["t", "cat"]), &bytes);
    assert_eq!(
        (copied.status.code(), copied.stdout == bytes),
        (Some(0), true)
    );

    // `tepui exec` must also work with a program that exits before it has read all of its input.
    let endless = Command::new("yes").stdout(Stdio::piped()).spawn().unwrap();
    let mut head = exec(&host, &["t", "--", "head", "-n", "1"]);
    let mut endless = Running(endless);
    let first = head
        .stdin(endless.0.stdout.take().unwrap())
        .output()
        .unwrap();
    assert_eq!(
        (first.status.code(), first.stdout),
        (Some(0), b"y\n".to_vec())
    );

    let arguments = ["--env=COLOUR=red", "--workdir=/", "t", "--", "sh", "-c"];
    let ended = run(
        exec(&host, &[&arguments[..], &["echo $COLOUR; pwd"]].concat()),
        b"",
    );
    assert_eq!(String::from_utf8(ended.stdout).unwrap(), "red\n/\n");

    // `tepui exec` returns the program's exit status, even if a signal killed the program.
    assert_eq!(sh(&host, "kill -9 $$").0, 128 + 9);
    for status in 0..30 {
        let line = format!("exec >&- 2>&-; exit {status}");
        assert_eq!(sh(&host, &line).0, status);
    }
    let containers = super::sandboxes(&host.path("agent"))[0].join("containers");
    assert_eq!(fs::read_dir(containers).unwrap().count(), 0);
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
}

/// A process that is killed when this value is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn what_cannot_run_is_explained() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let tasks = ["web.1", "web.2"].map(|name| task(name, "sleep 1000", &little()));
    framework.launch(&tasks);
    framework.launch(&[task("job", "true", &little())]);
    framework.until("web.1", "TASK_RUNNING");
    framework.until("web.2", "TASK_RUNNING");
    framework.until("job", "TASK_FINISHED");
    let why = |arguments: &[&str]| {
        let ended = run(exec(&host, arguments), b"");
        assert_eq!(ended.status.code(), Some(125), "{ended:?}");
        String::from_utf8(ended.stderr).unwrap()
    };
    let several = why(&["web", "true"]);
    assert!(
        several.contains("web.1 of ") && several.contains("web.2 of "),
        "{several}"
    );
    assert!(why(&["nope", "true"]).contains("no task whose id contains 'nope'"));
    assert!(why(&["job", "true"]).contains("'job' has ended: TASK_FINISHED"));
    let missing = why(&[".1", "no-such-program"]);
    assert!(missing.contains("cannot run no-such-program"), "{missing}");
}

#[test]
fn a_program_ends_with_its_client() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    run_task(&host, &mut framework);
    let start = |line: &str| {
        let mark = host.path(format!("mark-{}", line.len()));
        let line = format!(
            "{line}; echo {}; while true; do sleep 0.01; done",
            mark.display()
        );
        let child = exec(&host, &["t", "--", "sh", "-c", &line])
            .stdout(File::create(&mark).unwrap())
            .spawn()
            .unwrap();
        // Wait for output first, because the client forwards signals only after the program has
        // started.
        until("the client shows the program's output", || {
            (fs::metadata(&mark).unwrap().len() > 0).then_some(())
        });
        child
    };
    let nothing_runs = || {
        let marks = host.path("mark-");
        until("the program has ended", || {
            let left = processes_with(marks.to_str().unwrap());
            left.is_empty().then_some(())
        });
    };
    // The program receives the signal, and chooses its own exit code.
    let mut polite = start("trap 'exit 9' INT");
    signal(&polite, Signal::SIGINT);
    assert_eq!(polite.wait().unwrap().code(), Some(9));
    nothing_runs();
    // After a second signal, the client does not wait for the program.
    let mut stubborn = start("trap '' INT TERM");
    signal(&stubborn, Signal::SIGINT);
    signal(&stubborn, Signal::SIGTERM);
    // The signals may arrive in any order.
    let code = stubborn.wait().unwrap().code().unwrap();
    assert!([128 + 2, 128 + 15].contains(&code), "{code}");
    nothing_runs();
    let mut killed = start(":");
    killed.kill().unwrap();
    assert_eq!(killed.wait().unwrap().signal(), Some(9));
    nothing_runs();
}

/// A terminal in which the test acts as the user.
struct Terminal {
    master: File,
    program_end: File,
    shown: Arc<Mutex<String>>,
}

impl Terminal {
    fn open(rows: u16, columns: u16) -> Terminal {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&master).unwrap();
        unlockpt(&master).unwrap();
        let path = ptsname(&master, Vec::new()).unwrap();
        // Use NOCTTY, so that this does not become the controlling terminal of the test process.
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let program_end = File::from(open(path, flags, Mode::empty()).unwrap());
        let terminal = Terminal {
            master: File::from(master),
            program_end,
            shown: Arc::default(),
        };
        terminal.resize(rows, columns);
        let mut from = terminal.master.try_clone().unwrap();
        let shown = Arc::clone(&terminal.shown);
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count) = from.read(&mut bytes) {
                let text = String::from_utf8_lossy(&bytes[..count]);
                shown.lock().unwrap().push_str(&text);
            }
        });
        terminal
    }

    fn resize(&self, rows: u16, columns: u16) {
        let size = Winsize {
            ws_row: rows,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&self.master, size).unwrap();
    }

    /// Types `keys`, and waits until `text` is shown after that.
    fn types(&mut self, keys: &str, text: &str) {
        let before = self.shown.lock().unwrap().len();
        self.master.write_all(keys.as_bytes()).unwrap();
        until(&format!("the terminal shows {text:?}"), || {
            let shown = self.shown.lock().unwrap();
            shown[before..].contains(text).then_some(())
        });
    }

    /// Whether the terminal is in its normal mode, not raw mode: input is echoed, and Ctrl-C sends
    /// a signal.
    fn is_usual(&self) -> bool {
        let modes = tcgetattr(&self.program_end).unwrap().local_modes;
        modes.contains(LocalModes::ISIG | LocalModes::ICANON | LocalModes::ECHO)
    }

    /// Starts the command with this terminal as its controlling terminal, as a shell would.
    fn start(&self, command: &Command) -> Running {
        let end = || Stdio::from(self.program_end.try_clone().unwrap());
        let mut controlled = Command::new("setsid");
        controlled
            .args(["--ctty", "--wait"])
            .arg(command.get_program());
        controlled
            .args(command.get_args())
            .env("TERM", "xterm-test");
        controlled.stdin(end()).stdout(end()).stderr(end());
        Running(controlled.spawn().unwrap())
    }
}

#[test]
fn a_shell_in_a_task_has_the_terminal_of_its_client() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    run_task(&host, &mut framework);
    let mut terminal = Terminal::open(33, 111);
    let shell = exec(&host, &["t", "--", "sh", "-i"]);
    let mut running = terminal.start(&shell);
    terminal.types(
        "stty size; echo $TERM $COLOUR\n",
        "33 111\r\nxterm-test blue\r\n",
    );
    assert!(!terminal.is_usual());
    terminal.resize(22, 99);
    until("the program gets the new size", || {
        terminal.types("stty size; echo done\n", "\r\ndone\r\n");
        terminal
            .shown
            .lock()
            .unwrap()
            .contains("22 99\r\n")
            .then_some(())
    });
    // Use a unique duration, so that this process can be identified by its command line.
    let sleep = format!("sleep 98{}", std::process::id());
    terminal.types(&format!("{sleep}\n"), &format!("{sleep}\r\n"));
    until("the shell has started it", || {
        processes_with(&sleep.replace(' ', "\0")).pop()
    });
    terminal.types("\x03", "^C");
    terminal.types("echo status $?\n", "status 130\r\n");
    terminal.types("cat; exit 5\n", "cat; exit 5\r\n");
    terminal.types("\x04", "");
    assert_eq!(running.0.wait().unwrap().code(), Some(5));
    assert!(terminal.is_usual());

    // The terminal's settings are also restored after a signal.
    let mut running = terminal.start(&shell);
    // Expect only the command's output, because the shell may print its prompt between the echoed
    // input and that output.
    terminal.types("echo rea''dy\n", "ready\r\n");
    signal(&running.0, Signal::SIGTERM);
    assert_eq!(running.0.wait().unwrap().code(), Some(128 + 15));
    assert!(terminal.is_usual());
}

#[test]
fn programs_run_in_tasks_of_docker_engine() {
    let tools = ["dockerd", "docker-registry", "umoci", "skopeo", "curl"];
    if !is_root() || !available(&tools) {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let host = Host::start(&[&socket, "--task_users=ordinary"]);
    let mut framework = host.framework(false);
    let mut sleeping = task("t", "sleep 1000", &little());
    sleeping["container"] = docker(&image);
    framework.launch(&[sleeping]);
    framework.until("t", "TASK_RUNNING");
    let ended = sh(&host, "cat /etc/of-image; id -u; echo bad >&2; exit 7");
    assert_eq!(ended, (7, String::from("yes\n7\n"), String::from("bad\n")));
    let bytes: Vec<u8> = (0..1_000_000_u32)
        .map(|number| ((number * 7) >> 3) as u8)
        .collect();
    let copied = run(exec(&host, &["--user=root", "t", "cat"]), &bytes);
    assert_eq!(
        (copied.status.code(), copied.stdout == bytes),
        (Some(0), true)
    );

    let mut terminal = Terminal::open(33, 111);
    let mut running = terminal.start(&exec(&host, &["t", "--", "sh"]));
    terminal.types("echo one$((1))\n", "\r\none1\r\n");
    terminal.types("\x03", "^C");
    terminal.types("exit 5\n", "exit 5\r\n");
    assert_eq!(running.0.wait().unwrap().code(), Some(5));

    // In a terminal, output that looks like the header of one of the engine's frames is output.
    let framed = r"read line; printf '\1\0\0\0\0\0\1\0framed'";
    let mut running = terminal.start(&exec(&host, &["t", "--", "sh", "-c", framed]));
    terminal.types("\n", "\x01\0\0\0\0\0\x01\0framed");
    assert_eq!(running.0.wait().unwrap().code(), Some(0));

    // A program must not outlive its client. The duration is unique, so that the process can be
    // identified by its command line.
    let seconds = format!("99{}", std::process::id());
    let mut client = exec(&host, &["t", "--", "sleep", &seconds])
        .spawn()
        .unwrap();
    let runs = || {
        let found = processes_with(&format!("sleep\0{seconds}\0"));
        found.iter().any(|(_, line)| line.starts_with("sleep"))
    };
    until("it runs", || runs().then_some(()));
    client.kill().unwrap();
    client.wait().unwrap();
    until("it has ended", || (!runs()).then_some(()));

    let containers = http_json(host.agent(), "/containers").unwrap();
    let used = &containers[0]["statistics"];
    assert!(used["mem_total_bytes"].as_u64() > Some(0), "{used}");
    assert!(used["cpus_user_time_secs"].is_number(), "{used}");
    assert!(
        used["mem_soft_limit_bytes"].as_u64() >= Some(32 << 20),
        "{used}"
    );
}
