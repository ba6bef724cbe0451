//! How commands find a cluster, and how users find commands.

use crate::support::cluster::Cluster;
use crate::support::tepui;
use std::io::Read;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Output;

fn run(cluster: &Cluster, line: &str) -> Output {
    let mut command = tepui();
    command
        .env_remove("TEPUI_MASTER")
        .env_remove("MESOS_MASTER");
    command.env("XDG_CONFIG_HOME", cluster.directory());
    let command = command
        .current_dir(cluster.directory())
        .args(line.split(' '));
    command.output().unwrap()
}

const EXECUTE: &str = "execute --command true --resources cpus:0.1;mem:32";

/// Commands that reach the masters in different ways, and their exit codes.
const COMMANDS: &[(&str, i32)] = &[
    ("tasks", 0),
    ("weights set web 2 --yes", 0),
    (EXECUTE, 0),
    ("exec nothing true", 125),
    #[cfg(feature = "tools")]
    ("plan fit --shape cpus=1,mem=32 --from", 0),
];

#[test]
fn no_command_waits_for_a_silent_master() {
    let cluster = Cluster::start(1, 1);
    cluster.until_agents();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    run(
        &cluster,
        &format!("context add lab {address},{}", cluster.master()),
    );
    // Run `execute` several times. A scheduler that picked its first master at random would pass a
    // single run half of the time.
    for (line, code) in COMMANDS.iter().chain(&[(EXECUTE, 0); 6]) {
        let output = run(&cluster, line);
        assert_eq!(output.status.code(), Some(*code), "{line}: {output:?}");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!errors.contains("cannot query"), "{line}: {errors}");
    }
    // The unresponsive master must have received only health probes. A real request would have made
    // the command wait for its response.
    silent.set_nonblocking(true).unwrap();
    let mut probes = 0;
    while let Ok((mut stream, _)) = silent.accept() {
        let mut request = Vec::new();
        let _ = stream.read_to_end(&mut request);
        let request = String::from_utf8_lossy(&request);
        assert!(
            request.is_empty() || request.starts_with("GET /tepui/v1/ready "),
            "{request}"
        );
        probes += 1;
    }
    assert!(probes > 0);
}

#[test]
fn a_protected_context_is_read_freely_and_changed_only_by_name() {
    let cluster = Cluster::start(1, 1);
    cluster.until_agents();
    run(
        &cluster,
        &format!("context add prod http://{}/ --protect", cluster.master()),
    );
    let by_address = format!("{EXECUTE} {}", cluster.master_flag());
    for line in [EXECUTE, &by_address, "exec web true", "masters remove 1"] {
        let output = run(&cluster, line);
        assert_eq!(output.status.code(), Some(5), "{line}: {output:?}");
    }
    std::fs::write(cluster.path("saved"), "").unwrap();
    for line in [
        &format!("{EXECUTE} --context prod"),
        "masters list",
        "masters save saved",
    ] {
        let output = run(&cluster, line);
        assert!(output.status.success(), "{line}: {output:?}");
    }
    for file in ["saved", "tepui/contexts.toml"] {
        let mode = cluster.path(file).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{file}");
    }
}

#[test]
fn the_help_has_groups_and_flags_have_both_spellings() {
    let run = |line: &str| tepui().args(line.split(' ')).output().unwrap();
    let help = String::from_utf8(run("--help").stdout).unwrap();
    let first: Vec<&str> = help
        .split_once("Start here:\n")
        .unwrap()
        .1
        .lines()
        .take_while(|line| !line.is_empty())
        .filter(|line| !line.starts_with("   "))
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    assert_eq!(
        first,
        ["local", "init", "join", "run", "status", "logs", "why"],
        "{help}"
    );
    let all = String::from_utf8(run("help --all").stdout).unwrap();
    assert!(
        help.contains("`tepui help --all`") && !help.contains("rescind"),
        "{help}"
    );
    assert!(
        all.contains("\n  rescind ") && all.contains("Exit codes:"),
        "{all}"
    );
    for line in [
        "agent --work-dir x --help",
        "drain --dry_run --help",
        "masters save --work-dir x --help",
        #[cfg(feature = "tools")]
        "sim run --until_failure --help",
        #[cfg(feature = "tools")]
        "plan what-if --lose_any rack --help",
    ] {
        assert!(run(line).status.success(), "{line}");
    }
    let slave = run("slave --master=x");
    assert_eq!(slave.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&slave.stderr).contains("`tepui agent`"));
}
