//! `tepui init`, `tepui join` and `tepui start`: one host of a secure cluster.
//!
//! | in the work directory | content |
//! |---|---|
//! | `node.toml` | the configuration. It is written last, so a host that has it is complete |
//! | `security/` | the host's identity |
//! | `masters` | the leader's latest list of masters, which the agent keeps |
//! | `names.json` | the `--name` and `--names` that were given after the host was set up |
//! | `master/`, `agent/`, `logs/` | the files of the components |

mod change;
mod components;
pub(super) mod config;
mod first_start;
mod here;
mod init;
mod join;
mod names;
mod network;
mod owners;
mod restore;
mod running;
mod setup;
mod shared;
mod units;

pub use init::{Flags as InitFlags, run as init};
pub use join::{Flags as JoinFlags, run as join};

use clap::{Args, ValueEnum};
use components::Host;
use config::Role;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tepui_api::text::command;
use tepui_core::access::{Access, HostId};
use tepui_master::cli::Member;
use tepui_process::cli::Failure;
use tepui_process::cli::process::{self, WorkDirLock};
use tepui_process::disk::replaced;
use tepui_process::http::secure::Name;

/// The flag that selects a host's work directory.
#[derive(Clone, Debug, Args)]
struct WorkDirFlag {
    /// The directory for all files of this host [default: /var/lib/tepui/node for root, else
    /// ~/.local/state/tepui/node].
    #[arg(long = "work_dir", env = "TEPUI_WORK_DIR")]
    work_dir: Option<PathBuf>,
}

impl WorkDirFlag {
    fn directory(&self) -> Result<PathBuf, Failure> {
        let usual = || process::default_state_dir().join("node");
        std::path::absolute(self.work_dir.clone().unwrap_or_else(usual))
            .map_err(|error| Failure::usage(format!("--work_dir: {error}")))
    }

    /// The command that starts this host again, for messages.
    fn start_command(&self) -> String {
        match (&self.work_dir, self.directory()) {
            (Some(_), Ok(directory)) => start_in(&directory),
            _ => String::from("tepui start"),
        }
    }
}

/// The command that starts the host in `directory`, as it can be pasted into a shell.
fn start_in(directory: &Path) -> String {
    command(["start", &format!("--work_dir={}", directory.display())])
}

/// If `work_dir` is the master directory of a host that was set up with `tepui init` or `tepui
/// join`, replaces that host's list of masters with just `master`. Returns the command that starts
/// the host, or `None` for any other directory.
pub(super) fn keep_only(
    master: &Member,
    work_dir: &Path,
    access: &Access,
) -> Result<Option<String>, Failure> {
    let work_dir = std::path::absolute(work_dir).unwrap_or_default();
    let directory = work_dir
        .parent()
        .filter(|_| work_dir.ends_with(Role::Master.name()));
    let Some(host) = directory.and_then(|directory| Host::open(directory).ok()) else {
        return Ok(None);
    };
    let Some((id, address)) = host.id.zip(host.config.advertised(Role::Master)) else {
        return Ok(None);
    };
    let shown = host.directory.display();
    // Refuse a host whose identity is revoked. Its master could lead, but the host's schedulers and
    // new masters could not work with it.
    if let Ok(Some(identity)) = host.security.identity()
        && let Ok(Name::Master { host, .. }) = identity.name()
        && access.is_revoked(HostId(host))
    {
        return Err(Failure::usage(format!(
            "{shown}/security belongs to a host that was revoked later: delete host.key and \
             identity.json there, and repeat this. Run the command that it prints, with \
             --security_dir={shown}/security, until it has a certificate. Then stop it, and run \
             'tepui join'"
        )));
    }
    if (id, &address) != (master.id, &master.address) {
        return Err(Failure::usage(format!(
            "{shown} runs master {id} at {address}: use --master={id}={address}"
        )));
    }
    // Require the services to be stopped, because a running agent would overwrite the new list of
    // masters with the previous one.
    units::check_stopped(&host.directory)?;
    let _lock = WorkDirLock::take(&host.directory)?;
    replaced::write_public(&host.masters_file(), format!("{id}={address}\n").as_bytes())
        .map_err(|error| Failure::run(error.to_string()))?;
    Ok(Some(match units::exist_for(&host.directory) {
        true => units::START.into(),
        false => start_in(&host.directory),
    }))
}

/// If `tepui start` started this component, adds to `failure` the location in `node.toml` of the
/// flag that caused it.
pub(super) fn located(component: Option<&str>, failure: Failure) -> Failure {
    match component.zip(std::env::var_os(config::VARIABLE)) {
        Some((component, file)) => config::located(Path::new(&file), component, failure),
        None => failure,
    }
}

/// Flags of `tepui start`.
#[derive(Clone, Debug, Args)]
pub struct StartFlags {
    /// Run only this component, and log to standard error. This is for a service manager. The flags
    /// of dns and haproxy are read from /etc/tepui/NAME.toml.
    #[arg(value_parser = ["master", "agent", "service", "cron", "dns", "haproxy"])]
    component: Option<String>,
    /// Only set the owners of the component's files, and fail if the host does not run the
    /// component.
    #[arg(long, hide = true, requires = "component")]
    prepare: bool,
    /// Only remove the cluster network's device and rules. This is for the package's removal.
    #[arg(long = "remove_network", hide = true, conflicts_with = "component")]
    remove_network: bool,
    #[command(flatten)]
    place: WorkDirFlag,
}

/// Runs the host until a signal stops it.
///
/// # Errors
/// When the host is not in a cluster, its configuration is invalid, or a component cannot start.
pub fn start(flags: &StartFlags) -> Result<ExitCode, Failure> {
    let directory = flags.place.directory()?;
    if flags.remove_network {
        return network::remove(&directory);
    }
    let Some(name) = &flags.component else {
        let host = Host::open(&directory)?;
        let _lock = WorkDirLock::take(&directory)?;
        return process::block_on(1, running::run(&host, async || ()));
    };
    let Ok(role) = Role::from_str(name, false) else {
        return here::discovery(name);
    };
    if flags.prepare {
        return Ok(owners::prepare(&directory, role));
    }
    let host = Host::open(&directory)?;
    host.config.components.contains_key(&role).ok_or_else(|| {
        let name = role.name();
        let file = directory.join(config::FILE);
        Failure::usage(format!(
            "this host runs no {name}: {} has no [{name}]",
            file.display()
        ))
    })?;
    let lacks_names = names::pending(&host).is_some();
    if role == Role::Master && (!host.is_member() || lacks_names) {
        return here::new_master(host);
    }
    if role == Role::Agent && host.id.is_none() && lacks_names {
        process::block_on(1, async {
            names::follow_briefly(&host).await;
            Ok(())
        })?;
    }
    if role == Role::Service && first_start::is_pending(&host) {
        return here::first_service(host);
    }
    let error = host.component(role).command().exec();
    Err(Failure::run(format!(
        "cannot start the {}: {error}",
        role.name()
    )))
}
