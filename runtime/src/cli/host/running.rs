//! Runs the components of a host, and reports when they are ready.

use super::components::Host;
use super::config::Role;
use super::shared::MasterFlags;
use super::{first_start, names, network};
use crate::cli::supervisor::{self, READY_PAUSE, StopSignals, Supervisor, WATCH_PAUSE, print};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};
use tepui_master::http::masters::{Masters, Progress, Reply, Wanted};
use tepui_process::cli::{Failure, report, security};
use tepui_process::http::client::{self, Answer};
use tepui_process::http::secure::Expect;
use tepui_schedulers::cli::{CRON, SERVICE};
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;

/// After this time without being ready, the command prints what it waits for.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// The pause between two checks during a long wait. The cluster may be down for hours.
const SLOW_PAUSE: Duration = Duration::from_millis(500);

/// The pause between two starts of a component that keeps exiting.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Runs all components until a signal stops them; tasks keep running. Calls `greet` when the host
/// is ready.
pub(super) async fn run(host: &Host, greet: impl AsyncFnOnce()) -> Result<ExitCode, Failure> {
    super::units::check_stopped(&host.directory)?;
    let signals = StopSignals::listen()?;
    let log = |role: Role| {
        let log = host.directory.join(format!("logs/{}.log", role.name()));
        let last = supervisor::last_line(&log);
        format!("{} ends with: {last}", log.display())
    };
    let was_written = written(host);
    let is_ready = Cell::new(false);
    let announce = async {
        until_ready(host, was_written, log).await;
        if first_start::is_pending(host) {
            first_start::apply(host).await;
        }
        is_ready.set(true);
        names::follow(host).await;
        report(format_args!(
            "logs are in {}/logs",
            host.directory.display()
        ));
        if !rustix::process::geteuid().is_root()
            && host.config.components.contains_key(&Role::Agent)
        {
            report(
                "you are not root: tasks run as your user, and cannot use images, networks or \
                 memory limits, or create files directly in your home directory",
            );
        }
        greet().await;
        print_ready(host);
        network::report_problem(host).await;
        std::future::pending().await
    };
    let live = async |supervisor: &mut Supervisor| {
        tokio::select! {
            biased;
            Err(failure) = watch(host, supervisor, &is_ready) => failure,
            never = announce => never,
            failure = until_revoked(host, &is_ready) => failure,
        }
    };
    let result = Supervisor::new(&host.directory).run(signals, live).await;
    if result.is_ok() && host.config.components.contains_key(&Role::Agent) {
        report(
            "stopped; tasks keep running, and are killed if the agent does not start again \
             within its recovery_timeout",
        );
    }
    result
}

pub(super) fn print_ready(host: &Host) {
    let mut roles = Role::ALL.into_iter();
    let first = roles.find_map(|role| host.config.advertised(role));
    print(format_args!("ready https://{}", first.unwrap_or_default()));
}

/// Starts the processes of this host's components, such as its master and its agent, and restarts
/// them when they exit. Returns only on an error.
async fn watch(
    host: &Host,
    supervisor: &mut Supervisor,
    is_ready: &Cell<bool>,
) -> Result<(), Failure> {
    let mut roles = host.config.components.keys();
    roles.try_for_each(|role| supervisor.start(host.component(*role)))?;
    loop {
        while let Some(ended) = supervisor.ended() {
            // If a component exits soon after its start and before the host is ready, fail instead
            // of restarting it. The cause is probably an invalid flag or a busy port, and the
            // operator is still watching the command.
            if ended.is_young() && !is_ready.get() {
                return Err(ended.failure());
            }
            // Rebuild the command line: the masters may have changed since the component's last
            // start.
            let role = Role::ALL
                .into_iter()
                .find(|role| ended.component.is(role.name()));
            ended.component = host.component(role.expect("only roles are started"));
            if !ended.restart()? {
                report(format_args!(
                    "{} keeps exiting; restarting it every {} s",
                    ended.component.name,
                    RETRY_PAUSE.as_secs()
                ));
            }
        }
        supervisor.retry(RETRY_PAUSE)?;
        supervisor.rotate_logs();
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// When the agent last wrote the list of masters, which each agent process does after it has
/// registered. The agent's unit resets that time before each start.
fn written(host: &Host) -> Option<SystemTime> {
    let at = std::fs::metadata(host.masters_file()).ok()?.modified().ok();
    at.filter(|at| *at != SystemTime::UNIX_EPOCH)
}

/// Whether a master's refusal is [`tepui_core::access::why_revoked`]. The gate answers in plain
/// text, with the same status as for any other invalid certificate.
fn says_revoked(refusal: &str) -> bool {
    refusal.contains(" was revoked")
}

/// Fails if the masters answer that this host was revoked.
pub(super) async fn check_not_revoked(host: &Host) -> Result<(), Failure> {
    match tokio::time::timeout(QUIET_PERIOD, leader(host)).await {
        Ok(Err(why)) if says_revoked(&why) => Err(Failure::run(format!(
            "this host was revoked. To bring it back, {}",
            Host::how_to_join_again(&host.directory)
        ))),
        _ => Ok(()),
    }
}

/// Returns only if the host is not ready because it was revoked, since waiting cannot fix that.
pub(super) async fn until_revoked(host: &Host, is_ready: &Cell<bool>) -> Failure {
    loop {
        tokio::time::sleep(QUIET_PERIOD / 2).await;
        if !is_ready.get()
            && let Err(failure) = check_not_revoked(host).await
        {
            return failure;
        }
    }
}

/// Waits until all components are ready. There is no timeout: after a power failure, the other
/// masters may return much later. `log` says where to find the log of a late component.
pub(super) async fn until_ready(
    host: &Host,
    was_written: Option<SystemTime>,
    log: impl Fn(Role) -> String,
) {
    let began = Instant::now();
    let mut reported = String::new();
    for role in host.config.components.keys() {
        while let Err(why) = check(host, *role, was_written).await {
            let is_late = began.elapsed() > QUIET_PERIOD;
            if is_late && why != reported {
                let name = role.name();
                let log = log(*role);
                report(format_args!("waiting for the {name}: {why}\n  {log}"));
                reported = why;
            }
            tokio::time::sleep(if is_late { SLOW_PAUSE } else { READY_PAUSE }).await;
        }
    }
}

/// Adds the master that this process runs to the cluster's masters.
pub(super) async fn until_member(host: &Host) {
    security::identified().await;
    let mut reported = String::new();
    while let Err(why) = become_member(host).await {
        if why != reported {
            report(format_args!("waiting to join the masters: {why}"));
            reported = why;
        }
        tokio::time::sleep(SLOW_PAUSE).await;
    }
}

/// Checks whether a component is ready. The error says why it is not.
async fn check(host: &Host, role: Role, was_written: Option<SystemTime>) -> Result<(), String> {
    let kind = match role {
        Role::Agent if written(host) == was_written => return Err("it has not registered".into()),
        Role::Agent => return Ok(()),
        Role::Master => return become_member(host).await,
        Role::Service => SERVICE,
        Role::Cron => CRON,
    };
    host.security.install().map_err(|error| error.to_string())?;
    let address = host.config.address(role).unwrap_or_default();
    successful(
        Expect::Scheduler
            .get(&address, kind.leader)
            .await
            .map_err(|error| error.to_string())?,
    )
    .map(drop)
}

/// Asks the leader to add this host's master, unless it is a member. Fails until that is done.
async fn become_member(host: &Host) -> Result<(), String> {
    let (Some(id), Some(address)) = (host.id, host.config.advertised(Role::Master)) else {
        unreachable!("only a host with a master's certificate has a master");
    };
    let (leader, masters) = leader(host).await?;
    let mut count = masters.masters.len();
    if !masters.masters.iter().any(|master| master.id == id) {
        let reply: Reply = post(&leader, "/masters", &Wanted::Add { id, address }).await?;
        if reply.state != Progress::Done {
            return Err(format!("it is not a member: {}", reply.message));
        }
        count += 1;
    }
    if count == 2 {
        report(
            "the cluster has two masters, so the loss of either stops it: join a third one, and \
             then any one of them may fail",
        );
    }
    Ok(())
}

/// Returns an address that leads to the leader, and the leader's list of masters. All masters are
/// queried at once, because a permanently lost master must not delay its replacement.
pub(super) async fn leader(host: &Host) -> Result<(String, Masters), String> {
    // Load the certificate here, because the component processes may have renewed it, for example
    // after the host was off for a long time. Skip this if a master runs in this process, which
    // loads the certificate itself.
    if security::identity().is_none() {
        host.security.install().map_err(|error| error.to_string())?;
    }
    let mut asking = JoinSet::new();
    for address in host.masters() {
        asking.spawn_boxed(async move {
            let masters = read(
                client::get(&address, "/masters")
                    .await
                    .map_err(|error| error.to_string())?,
            )?;
            Ok((address, masters))
        });
    }
    let mut errors: Vec<String> = Vec::new();
    while let Some(answer) = asking.join_next().await {
        match answer.map_err(|error| error.to_string())? {
            Ok(found) => return Ok(found),
            Err(why) => errors.push(why),
        }
    }
    // Sort the errors so that the same ones give the same text, which is printed only once.
    errors.sort();
    errors.dedup();
    Err(errors.join("; "))
}

/// Fetches a master's flags. The master may not have stored this host's join yet, so this retries
/// for a few seconds.
pub(super) async fn flags_of(master: &str) -> Result<MasterFlags, String> {
    let began = Instant::now();
    loop {
        let response = client::get(master, "/flags").await;
        match response.map_err(|error| error.to_string()).and_then(read) {
            Err(_) if began.elapsed() < QUIET_PERIOD => tokio::time::sleep(READY_PAUSE).await,
            result => return result,
        }
    }
}

/// Sends a request with this host's certificate.
pub(super) async fn post<T: DeserializeOwned>(
    leader: &str,
    path: &str,
    body: &impl Serialize,
) -> Result<T, String> {
    let body = serde_json::to_vec(body).expect("plain data can be written");
    read(
        client::post(leader, path, &body)
            .await
            .map_err(|error| error.to_string())?,
    )
}

fn read<T: DeserializeOwned>(answer: Answer) -> Result<T, String> {
    serde_json::from_slice(&successful(answer)?.body).map_err(|error| error.to_string())
}

fn successful(answer: Answer) -> Result<Answer, String> {
    match answer.status.is_success() {
        true => Ok(answer),
        false => Err(String::from_utf8_lossy(&answer.body).trim().to_owned()),
    }
}

#[test]
fn the_refusal_of_a_revoked_host_is_recognized() {
    use tepui_core::access::{HostId, why_revoked};
    assert!(says_revoked(&why_revoked(HostId(7))));
}
