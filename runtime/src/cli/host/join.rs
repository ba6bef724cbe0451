//! `tepui join`: adds this host to a secure cluster, and runs it.

use super::components::Host;
use super::config::{NodeConfig, Role};
use super::setup::{self, SECURITY, SetupFlags};
use super::{change, running, units};
use crate::cli::supervisor::{Component, print};
use clap::Args;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tepui_process::cli::{Failure, process};
use tepui_process::net::address;
use tepui_security::api::{HostIdentity, Purpose};
use tepui_security::certificates;
use tepui_security::directory::{self, Directory, Refused};
use tepui_security::token::{self, Token};

/// Flags of `tepui join`. The address and the token are validated later, because clap's errors
/// would print the token.
#[derive(Clone, Args)]
#[command(rename_all = "snake_case")]
pub struct Flags {
    /// Any master of the cluster: host[:port]. It is required only the first time.
    address: Option<String>,
    /// The token that 'tepui init' or 'tepui token create' has printed. With a master's token, this
    /// host runs a master and both schedulers too, even if it has joined as an agent before.
    #[arg(env = "TEPUI_JOIN_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// A file that contains the token.
    #[arg(long)]
    token_file: Option<PathBuf>,
    /// The address at which other hosts reach this one. On a host that has joined, it changes the
    /// address [default: the address from which the host reaches the master].
    #[arg(long, env = "TEPUI_IP")]
    ip: Option<IpAddr>,
    #[command(flatten)]
    setup: SetupFlags,
}

impl std::fmt::Debug for Flags {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Flags").finish_non_exhaustive()
    }
}

const USAGE: &str =
    "use 'tepui join ADDRESS TOKEN', as 'tepui init' or 'tepui token create' prints it";

impl Flags {
    fn token(&self) -> Result<Option<Token>, Failure> {
        let text = match &self.token_file {
            Some(path) => Some(setup::read("token_file", path)?),
            None => self.token.clone(),
        };
        let token = text.map(|text| text.parse::<Token>()).transpose();
        match token.map_err(Failure::usage)? {
            Some(token) if ![Purpose::Agent, Purpose::Master].contains(&token.purpose) => Err(
                Failure::usage(format!("this is a user's token, not a join token: {USAGE}")),
            ),
            token => Ok(token),
        }
    }

    fn master(&self) -> Result<Option<String>, Failure> {
        let Some(text) = &self.address else {
            return Ok(None);
        };
        if text.contains(token::PREFIX) {
            return Err(Failure::usage(format!("the address comes first: {USAGE}")));
        }
        let usual = Role::Master.port().1;
        let parsed = match text.trim_matches(['[', ']']).parse() {
            Ok(ip) => Ok(SocketAddr::new(ip, usual).to_string()),
            Err(_) if !text.contains(':') => address::parse(&format!("{text}:{usual}")),
            Err(_) => address::parse(text),
        };
        parsed.map(Some).map_err(Failure::usage)
    }
}

/// Joins the cluster unless the host has joined before. Then starts its systemd units, or runs it
/// until a signal stops it.
///
/// # Errors
/// When a flag is invalid, the masters refuse, or the directory belongs to another cluster.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let master = flags.master()?;
    let token = flags.token()?;
    let directory = flags.setup.place.directory()?;
    let (lock, stored) = setup::open(&directory)?;
    let security = Directory::new(directory.join(SECURITY));
    if let (Some(identity), Some(token)) = (security.identity().map_err(Failure::run)?, &token) {
        fits(&identity, token, &directory).map_err(Failure::usage)?;
    }
    match (stored, master, token) {
        (Some(_), master, token) => {
            let given = change::Arguments {
                ip: flags.ip,
                master: master.as_deref(),
                token: token.as_ref(),
            };
            change::apply(&Host::open(&directory)?, &flags.setup, &given)?;
        }
        (None, Some(master), Some(token)) => {
            let ip = flags.ip.map_or_else(|| own_address(&master), Ok)?;
            let is_master = token.purpose == Purpose::Master;
            let roles = if is_master {
                flags.setup.roles_of_master()
            } else if flags.setup.no_agent {
                return Err(Failure::usage(
                    "--no_agent needs a master's token: run 'tepui token create --join master'",
                ));
            } else {
                vec![Role::Agent]
            };
            let mut config = flags.setup.config(ip, &roles)?;
            let own = config.advertised(roles[0]).unwrap_or_default();
            let masters = [master];
            let names = flags.setup.names(&config);
            wait(directory::join(&security, &masters, &token, &own, &names))?;
            if is_master {
                check_is_master(&security)?;
                copy_settings(&flags.setup, &security, &masters[0], &mut config)?;
            }
            config.write(&directory)?;
        }
        (None, ..) => return Err(Failure::usage(format!("this host has not joined: {USAGE}"))),
    }
    if flags.setup.no_start {
        let start = flags.setup.start_command();
        print(format_args!("This host has joined. `{start}` runs it."));
        return Ok(ExitCode::SUCCESS);
    }
    let arguments = match flags.setup.uses_units() {
        true if flags.token.is_none() => return units::run(&Host::open(&directory)?, async || ()),
        true => ["join".into()]
            .into_iter()
            .chain(flags.ip.map(|ip| format!("--ip={ip}")))
            .collect(),
        false => vec![
            "start".into(),
            format!("--work_dir={}", directory.display()),
        ],
    };
    drop(lock);
    // Replace this process with `tepui start`, because the current command line contains the join
    // token, and all users of a host can read command lines.
    let start = Component {
        arguments,
        ..Component::default()
    };
    Err(Failure::run(format!(
        "cannot start: {}",
        start.command().exec()
    )))
}

/// Fails if an interrupted join has given this host an agent's certificate.
fn check_is_master(security: &Directory) -> Result<(), Failure> {
    match security.identity().map_err(Failure::run)? {
        Some(identity) if identity.signer.is_none() => Err(Failure::usage(
            "this host has begun to join as an agent: repeat that command, and then this one",
        )),
        _ => Ok(()),
    }
}

/// Gives a new master's host the settings of the cluster that it has joined.
pub(super) fn copy_settings(
    setup: &SetupFlags,
    security: &Directory,
    master: &str,
    config: &mut NodeConfig,
) -> Result<(), Failure> {
    process::block_on(1, async {
        security.install().map_err(Failure::run)?;
        let answer = running::flags_of(master).await.map_err(|why| {
            Failure::run(format!(
                "cannot read the cluster's settings from {master}: {why}. Repeat this command"
            ))
        })?;
        setup.adopt(answer.shared(), config)?;
        Ok(())
    })
}

pub(super) fn wait<T>(joining: impl Future<Output = Result<T, Refused>>) -> Result<(), Failure> {
    process::block_on(1, async {
        joining.await.map(drop).map_err(|why| {
            let advice = ". Check the address, the firewall and 'tepui masters', and repeat this";
            let advice = if why.is_final { "" } else { advice };
            Failure::run(format!(
                "cannot join: {}{advice}",
                why.why.trim_end_matches(['.', '\n'])
            ))
        })
    })
}

/// Checks that the host in `directory` belongs to the cluster of `token`.
fn fits(identity: &HostIdentity, token: &Token, directory: &Path) -> Result<(), String> {
    // The chain includes previous CAs, which old tokens refer to.
    let known = certificates::from_pem(&format!("{}{}", identity.chain, identity.authorities))
        .map_err(|error| error.to_string())?;
    let is_pinned = |one: &Vec<u8>| certificates::pin(one) == Ok(token.pin);
    if known.iter().any(is_pinned) {
        return Ok(());
    }
    Err(format!(
        "{} belongs to a host of another cluster, unless the token has a typo. When its tasks have \
         ended, {}",
        directory.display(),
        Host::how_to_join_again(directory)
    ))
}

/// The address from which this host reaches `master`. The kernel chooses it; nothing is sent.
fn own_address(master: &str) -> Result<IpAddr, Failure> {
    let from = |target: SocketAddr| {
        let any = match target {
            SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
            SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
        };
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(target)?;
        Ok(socket.local_addr()?.ip())
    };
    let found = master.to_socket_addrs().and_then(|targets| {
        let none = Err(std::io::ErrorKind::NotFound.into());
        targets.fold(none, |found, target| found.or_else(|_| from(target)))
    });
    found.map_err(|error| {
        Failure::run(format!(
            "this host has no route to {master}: {error}; check that address, and the network"
        ))
    })
}
