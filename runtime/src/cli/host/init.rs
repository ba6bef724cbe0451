//! `tepui init`: creates or restores a secure cluster, and runs its first host.

use super::components::{Host, MASTERS};
use super::config::{NodeConfig, Role};
use super::first_start::FirstStartFlags;
use super::restore::{self, RestoreFlags, Restored};
use super::running::{self, post};
use super::setup::{self, SECURITY, SetupFlags};
use super::{change, shared};
use crate::cli::supervisor::print;
use clap::Args;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tepui_process::cli::{Failure, process, report};
use tepui_security::api::{self, Issued, Login, NewToken, OwnAuthority, Purpose};
use tepui_security::certificates::LIFETIME;
use tepui_security::directory::{self, Directory};

/// Flags of `tepui init`.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct Flags {
    /// The address at which other hosts reach this one. It is required only the first time. Later,
    /// it changes the host's address.
    #[arg(long, env = "TEPUI_IP")]
    ip: Option<IpAddr>,
    #[command(flatten)]
    setup: SetupFlags,
    #[command(flatten)]
    first_start: FirstStartFlags,
    /// The certificate of your own CA, in PEM [default: create a new CA].
    #[arg(long, requires = "ca_key_file")]
    ca_file: Option<PathBuf>,
    /// The private key of that CA, in PEM.
    #[arg(long, requires = "ca_file")]
    ca_key_file: Option<PathBuf>,
    #[command(flatten)]
    restore: RestoreFlags,
}

/// Creates the cluster unless it exists. Then starts its systemd units, or runs it until a signal
/// stops it.
///
/// # Errors
/// When a flag is invalid, the directory belongs to another cluster, or a component cannot start.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let directory = flags.setup.place.directory()?;
    let start = flags.setup.start_command();
    let (_lock, stored) = setup::open(&directory)?;
    let mut restored = None;
    match (flags.restore.place()?, &stored) {
        (None, None) => create_cluster(flags, &directory)?,
        (None, Some(_)) => {}
        (Some(place), None) => {
            let new_host = restore::NewHost {
                directory: &directory,
                config: new_config(flags)?,
                setup: &flags.setup,
                first_start: &flags.first_start,
            };
            match restore::run(&flags.restore, place, new_host)? {
                None => return Ok(ExitCode::SUCCESS),
                done => restored = done,
            }
        }
        (Some(_), Some(_)) => {
            return Err(Failure::usage(format!(
                "--restore needs an empty host, but {} has a cluster. If you have restored it \
                 there, run 'tepui init' without flags to start it",
                directory.display()
            )));
        }
    }
    let host = Host::open(&directory)?;
    if host.id != Some(1) {
        return Err(Failure::usage(format!(
            "{} belongs to a host that has joined a cluster: `{start}` runs it. To create a new \
             cluster, choose another --work_dir",
            directory.display()
        )));
    }
    if stored.is_some() {
        let given = change::Arguments {
            ip: flags.ip,
            ..change::Arguments::default()
        };
        change::apply(&host, &flags.setup, &given)?;
    }
    let host = Host::open(&directory)?;
    if stored.is_some() && flags.ca_file.is_some() {
        report("--ca_file is ignored: the cluster already has a CA. See 'tepui ca --help'");
    }
    if stored.is_some() && flags.first_start.are_given() {
        report(
            "--network, --subnet and --balancer apply only when the cluster is created. To change \
             it, see 'tepui network --help' and 'tepui balancer --help'",
        );
    }
    if flags.setup.no_start {
        print(format_args!(
            "The cluster is set up. `{start}` runs it.\n{}",
            backup(&host)
        ));
        return Ok(ExitCode::SUCCESS);
    }
    let greet = async || match greeting(&host, &start, restored).await {
        Ok(text) => print(text),
        Err(why) => report(format_args!("cannot create a join token: {why}")),
    };
    match flags.setup.uses_units() {
        true => super::units::run(&host, greet),
        false => process::block_on(1, running::run(&host, greet)),
    }
}

fn new_config(flags: &Flags) -> Result<NodeConfig, Failure> {
    let ip = flags.ip.ok_or_else(|| {
        Failure::usage(
            "add --ip=ADDRESS, the address at which other hosts reach this one: 'ip address' \
             shows them. To try Tepui on this host alone, use 'tepui local'",
        )
    })?;
    flags.setup.config(ip, &flags.setup.roles_of_master())
}

pub(super) fn certificate_lifetime(config: &NodeConfig) -> Duration {
    let given = config.components[&Role::Master].get("certificate_lifetime");
    let parsed = given.and_then(|text| tepui_mesos::duration::parse(text).ok());
    parsed.unwrap_or(LIFETIME)
}

/// Logs the user in as the operator.
pub(super) fn save_token(token: &str, config: &NodeConfig, directory: &Path) {
    let address = address(config);
    let saved = tepui_commands::credentials::save(token, &address, &directory.join(MASTERS));
    if let Err(Failure { message, .. }) = saved {
        let keys = format!("--security_dir={}", directory.join(SECURITY).display());
        report(format_args!(
            "cannot save your credential: {message}. Then run `{}`",
            tepui_api::text::command(["login", &address, &keys])
        ));
    }
}

/// Creates the cluster's files. Each step is safe to repeat after an interruption.
fn create_cluster(flags: &Flags, directory: &Path) -> Result<(), Failure> {
    let mut config = new_config(flags)?;
    flags.setup.adopt(shared::of_new_cluster(), &mut config)?;
    let first_start = flags.first_start.choose(config.ip)?;
    let own = flags
        .ca_file
        .as_ref()
        .zip(flags.ca_key_file.as_ref())
        .map(|(certificate, key)| {
            Ok::<_, Failure>(OwnAuthority {
                certificate: setup::read("ca_file", certificate)?,
                key: setup::read("ca_key_file", key)?,
            })
        });
    let security = Directory::new(directory.join(SECURITY));
    let address = address(&config);
    let token = directory::found(
        &security,
        &address,
        &flags.setup.names(&config),
        own.transpose()?.as_ref(),
        certificate_lifetime(&config),
    )
    .map_err(Failure::usage)?;
    save_token(&token, &config, directory);
    first_start.write(directory)?;
    config.write(directory)?;
    first_start.announce();
    Ok(())
}

pub(super) fn address(config: &NodeConfig) -> String {
    config.advertised(Role::Master).unwrap_or_default()
}

/// The next steps for the operator. `tepui start` does not print them, because they contain a token
/// and its output goes to logs.
async fn greeting(host: &Host, start: &str, restored: Option<Restored>) -> Result<String, String> {
    let for_agents = NewToken {
        purpose: Purpose::Agent,
        principal: None,
        ttl_seconds: None,
        uses: None,
        note: String::from("tepui init"),
    };
    let (leader, _) = running::leader(host).await?;
    let join: Issued = post(&leader, api::TOKENS, &for_agents).await?;
    if let Some(restored) = restored {
        let for_masters = NewToken {
            purpose: Purpose::Master,
            uses: Some(restored.masters.saturating_sub(1).max(1)),
            ..for_agents
        };
        let masters: Issued = post(&leader, api::TOKENS, &for_masters).await?;
        return Ok(restored.next_steps(&address(&host.config), &masters.token, &join.token));
    }
    let login: Issued = post(&leader, api::LOGIN, &Login::default()).await?;
    let address = address(&host.config);
    let join = join.token;
    let login = login.token;
    Ok(format!(
        "This host runs a secure cluster: see 'tepui status'.
After a stop, `{start}` runs it again.

To add a host, run this on it, within a day:

  tepui join {address} {join}

For a host that is a master too, 'tepui token create --join=master' prints such a line.
It also turns a host that has joined as an agent into a master.

This link logs in to the web UI, once, within ten minutes. 'tepui login --link' prints another.

  https://{address}/#login={login}

Browsers and curl verify the cluster with {}/{}.
{}
",
        host.security.path().display(),
        directory::AUTHORITY,
        backup(host)
    ))
}

fn backup(host: &Host) -> String {
    format!(
        "Back up {} and node.toml beside it: a saved registry cannot be restored alone.\n\
         Or run `tepui backups enable`, so that the cluster backs itself up to outside storage.",
        host.security.path().display()
    )
}
