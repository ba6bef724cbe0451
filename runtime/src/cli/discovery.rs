//! `tepui dns` and `tepui haproxy`: the processes through which clients find tasks.

use clap::Args;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tepui_commands::Reach;
use tepui_discovery::{dns, haproxy};
use tepui_node::cli::flags::{EndWithParent, Logging};
use tepui_node::cli::process::{self, Signals};
use tepui_node::cli::{Failure, logging};
use tepui_security::directory::Directory;

#[derive(Debug, Args)]
pub(super) struct DnsFlags {
    #[command(flatten)]
    own: dns::Flags,
    #[command(flatten)]
    credentials: Credentials,
    #[command(flatten)]
    logging: Logging,
}

#[derive(Debug, Args)]
pub(super) struct HaproxyFlags {
    #[command(flatten)]
    own: haproxy::Flags,
    #[command(flatten)]
    credentials: Credentials,
    #[command(flatten)]
    logging: Logging,
}

/// How `tepui dns` and `tepui haproxy` authenticate in a secure cluster.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
struct Credentials {
    /// For a secure cluster: the file with the token of a principal that may view all tasks.
    /// Without it: the variable TEPUI_TOKEN.
    #[arg(
        long,
        env = "TEPUI_TOKEN_FILE",
        hide_env_values = true,
        value_name = "PATH"
    )]
    token_file: Option<PathBuf>,
    /// Instead of a token, on a master's host: the directory with that host's identity.
    #[arg(long, env = "TEPUI_SECURITY_DIR", value_name = "DIR")]
    security_dir: Option<PathBuf>,
}

impl Credentials {
    /// Installs the credentials. Returns the host's security directory if its identity is used.
    fn install(&self) -> Result<Option<Directory>, Failure> {
        let reach = Reach {
            // A scheduler that runs as a task is reached with tickets, which the masters issue, so
            // their addresses are needed.
            master: Vec::from_iter(std::env::var("TEPUI_MASTER")),
            context: None,
            token_file: self.token_file.clone(),
        };
        let (false, Some(path)) = (reach.use_given_token()?, &self.security_dir) else {
            return Ok(None);
        };
        let directory = Directory::new(path);
        let identity = directory.install().map_err(Failure::run)?;
        match identity.and_then(|identity| identity.signer) {
            Some(_) => Ok(Some(directory)),
            None => Err(Failure::usage(format!(
                "--security_dir: {} does not contain a master's identity, and agents may not \
                 view tasks. Use --token_file, with a token from `tepui principal add NAME --may \
                 view`",
                path.display()
            ))),
        }
    }
}

/// Loads the host's certificate again whenever its master has renewed it.
async fn follow_renewals(directory: Directory) {
    let mut installed = None;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        // After an error the previous certificate stays in use, and the next round tries again.
        if directory.identity().is_ok_and(|stored| stored != installed) {
            installed = directory.install().unwrap_or_default();
        }
    }
}

pub(super) fn dns(flags: DnsFlags) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, "dns")?;
    until_signal(&flags.credentials, dns::run(flags.own))
}

pub(super) fn haproxy(flags: HaproxyFlags) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, "haproxy")?;
    until_signal(&flags.credentials, haproxy::run(flags.own))
}

fn until_signal(
    credentials: &Credentials,
    work: impl Future<Output = Result<(), tepui_discovery::Error>>,
) -> Result<ExitCode, Failure> {
    let directory = credentials.install()?;
    process::block_on(2, async {
        let mut signals = Signals::listen(&EndWithParent {
            end_with_parent: false,
        })?;
        if let Some(directory) = directory {
            tokio::spawn(follow_renewals(directory));
        }
        let stopped = async {
            tepui_node::cli::notify::ready();
            signals.next().await
        };
        tokio::select! {
            // Poll the work first, so that it reports invalid flags and busy ports right away.
            biased;
            result = work => result.map_err(Failure::run)?,
            _ = stopped => {}
        }
        Ok(ExitCode::SUCCESS)
    })
}
