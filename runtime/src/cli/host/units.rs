//! Runs a host with the package's systemd units.

use super::components::Host;
use super::config::Role;
use super::{first_start, names, network, running};
use crate::cli::supervisor::READY_PAUSE;
use std::cell::Cell;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, SystemTime};
use tepui_process::cli::{Failure, process, report};

/// The work directory that Tepui's systemd units use.
const DIRECTORY: &str = "/var/lib/tepui/node";

const TARGET: &str = "tepui.target";

pub(super) const START: &str = "systemctl enable --now tepui.target";
/// `systemctl` waits only for the units that it is given, and these two stop last.
pub(super) const STOP: &str = "systemctl stop tepui.target tepui-master tepui-agent";
pub(super) const RESTART: &str = "systemctl restart tepui.target";

/// The users other than root as which the systemd units run.
pub(super) const USERS: [&str; 2] = ["tepui", "tepui-proxy"];

/// How long a command waits for the host to be ready. The wait is limited, because the caller is
/// often a script.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// The pause between two checks for a failed unit. It is shorter than the units' `RestartSec`.
const CHECK_PAUSE: Duration = Duration::from_millis(500);

/// Whether this process is root on a host whose systemd has units for `directory`.
pub(super) fn exist_for(directory: &Path) -> bool {
    let has_target = |top: &&str| Path::new(top).join("systemd/system").join(TARGET).exists();
    directory == Path::new(DIRECTORY)
        && rustix::process::geteuid().is_root()
        && Path::new("/run/systemd/system").is_dir()
        && ["/usr/lib", "/lib", "/usr/local/lib", "/etc"]
            .iter()
            .any(has_target)
}

fn unit(role: Role) -> String {
    format!("tepui-{}.service", role.name())
}

/// Runs a program, and returns its output.
pub(super) fn call(command: &mut Command) -> Result<String, Failure> {
    let program = command.get_program().display().to_string();
    let failed = |why: &str| Failure::run(format!("{program} has failed: {}", why.trim()));
    let output = command
        .output()
        .map_err(|error| failed(&error.to_string()))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(failed(&String::from_utf8_lossy(&output.stderr))),
    }
}

fn is_active(role: Role) -> bool {
    call(Command::new("systemctl").args(["is-active", &unit(role)])).is_ok()
}

/// Whether systemd is restarting the agent after an exit without an error. An agent that was marked
/// gone exits that way, and then starts as a new agent.
fn restarts_cleanly(role: Role) -> bool {
    if role != Role::Agent {
        return false;
    }
    let flags = ["show", "--property=ActiveState,Result", &unit(role)];
    let shown = call(Command::new("systemctl").args(flags)).unwrap_or_default();
    let has = |property: &str| shown.lines().any(|line| line == property);
    has("Result=success") && !has("ActiveState=inactive")
}

/// Fails if a systemd unit is running with `directory`. The directory's lock cannot show this,
/// because the units do not take it.
pub(super) fn check_stopped(directory: &Path) -> Result<(), Failure> {
    match exist_for(directory) && Role::ALL.into_iter().any(is_active) {
        true => Err(Failure::usage(format!(
            "systemd runs this host: stop it first, with '{STOP}'"
        ))),
        false => Ok(()),
    }
}

/// Stops the units of all components, and waits for that. Tasks keep running.
pub(super) fn stop() -> Result<(), Failure> {
    let mut command = Command::new("systemctl");
    call(command.arg("stop").args(Role::ALL.map(unit))).map(drop)
}

/// Checks that the systemd units of all components are active. The error contains the systemd
/// journal of the first one that is not.
fn check_running(host: &Host, since: SystemTime) -> Result<(), Failure> {
    let Some(role) = host
        .config
        .components
        .keys()
        .find(|role| !is_active(**role) && !restarts_cleanly(**role))
    else {
        return Ok(());
    };
    let unit = unit(*role);
    let since = since.duration_since(SystemTime::UNIX_EPOCH);
    let since = format!("--since=@{}", since.unwrap_or_default().as_secs());
    // Flush the journal first, or the unit's last log lines may be missing below.
    let _ = call(Command::new("journalctl").arg("--sync"));
    let flags = ["--unit", &unit, &since, "--lines=12", "--output=cat"];
    let lines = call(Command::new("journalctl").args(flags)).unwrap_or_else(|why| why.message);
    Err(Failure::run(format!(
        "{unit} has failed:\n{}\nCorrect that, and run this command again. 'journalctl -u {unit}' \
         has the whole log",
        lines.trim()
    )))
}

/// Enables and starts the units, and returns when the host is ready. Calls `greet` then.
pub(super) fn run(host: &Host, greet: impl AsyncFnOnce()) -> Result<ExitCode, Failure> {
    let began = SystemTime::now();
    // Check for revocation first. An agent that is already running may have registered before its
    // host was revoked, and would make the host look ready.
    if is_active(Role::Agent) {
        let check = running::check_not_revoked(host);
        process::block_on(1, check)?;
    }
    call(Command::new("systemctl").args(["enable", TARGET]))?;
    let started = call(Command::new("systemctl").args(["start", TARGET]));
    // Check that each component runs, because the systemd target becomes active even if a component
    // fails.
    check_running(host, began)?;
    started?;
    let log = |role| format!("'journalctl -u {}' has its log", unit(role));
    let is_ready = Cell::new(false);
    let watch = async {
        loop {
            tokio::time::sleep(CHECK_PAUSE).await;
            if let Err(failure) = check_running(host, began) {
                return failure;
            }
        }
    };
    let ready = async {
        running::until_ready(host, None, log).await;
        // The app scheduler's unit applies the choices of `tepui init`.
        while first_start::is_pending(host) {
            tokio::time::sleep(READY_PAUSE).await;
        }
    };
    process::block_on(1, async {
        tokio::select! {
            () = ready => {}
            failure = running::until_revoked(host, &is_ready) => return Err(failure),
            failure = watch => return Err(failure),
            () = tokio::time::sleep(READY_TIMEOUT) => return Err(Failure::run(
                "this host is not ready yet. Its units keep running: repeat this command to wait \
                 longer",
            )),
        }
        names::follow(host).await;
        report("systemd runs this host: journalctl -u 'tepui-*' shows the logs");
        network::report_problem(host).await;
        greet().await;
        running::print_ready(host);
        Ok(ExitCode::SUCCESS)
    })
}
