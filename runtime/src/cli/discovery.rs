//! `tepui dns` and `tepui haproxy`: the processes through which clients find tasks.

use clap::Args;
use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tepui_commands::Reach;
use tepui_discovery::{dns, haproxy};
use tepui_process::cli::flags::{EndWithParent, Logging};
use tepui_process::cli::process::{self, Signals};
use tepui_process::cli::{Failure, logging};
use tepui_security::directory::Directory;

/// How often a managed load balancer checks that its agent still runs.
const PARENT_POLL: Duration = Duration::from_millis(100);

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
    /// With --managed: the process that has started this one. It may have exited already.
    #[arg(long = "parent_pid", hide = true, requires = "managed")]
    parent_pid: Option<u32>,
    #[command(flatten)]
    credentials: Credentials,
    #[command(flatten)]
    logging: Logging,
}

/// How `tepui dns` and `tepui haproxy` authenticate in a secure cluster.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
struct Credentials {
    /// For a secure cluster: the file with the token of a principal that may view all tasks. A load
    /// balancer needs the permission 'balance'. Without the file: the variable TEPUI_TOKEN.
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

    /// Installs the identity of a host that is marked as a load balancer. A token in the agent's
    /// environment is meant for other commands, so it is ignored.
    fn install_host(&self) -> Result<Option<Directory>, Failure> {
        let Some(path) = &self.security_dir else {
            return Ok(None);
        };
        let directory = Directory::new(path);
        match directory.install().map_err(Failure::run)? {
            Some(_) => Ok(Some(directory)),
            None => Err(Failure::usage(format!(
                "--security_dir: {} does not contain a host's identity. Run `tepui join` first",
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
    until_signal(flags.credentials.install()?, dns::run(flags.own))?;
    Ok(ExitCode::SUCCESS)
}

pub(super) fn haproxy(flags: HaproxyFlags) -> Result<ExitCode, Failure> {
    logging::start(&flags.logging, "haproxy")?;
    if !flags.own.is_managed() {
        until_signal(flags.credentials.install()?, haproxy::run(flags.own))?;
        return Ok(ExitCode::SUCCESS);
    }
    let parent = flags.parent_pid.unwrap_or_else(parent_id);
    std::thread::spawn(move || exit_after(parent));
    let directory = flags.credentials.install_host()?;
    until_signal(directory, haproxy::run(flags.own.clone()))?;
    // The agent may open the same ports again as soon as this process has exited.
    process::block_on(1, async {
        haproxy::stop(&flags.own).await.map_err(Failure::run)?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Exits when the process `parent` has exited. No destructor runs, so HAProxy keeps serving until
/// the next agent's load balancer adopts it.
fn exit_after(parent: u32) {
    while parent_id() == parent {
        std::thread::sleep(PARENT_POLL);
    }
    std::process::exit(0);
}

fn until_signal(
    directory: Option<Directory>,
    work: impl Future<Output = Result<(), tepui_discovery::Error>>,
) -> Result<(), Failure> {
    process::block_on(2, async {
        let mut signals = Signals::listen(&EndWithParent {
            end_with_parent: false,
        })?;
        if let Some(directory) = directory {
            tepui_spawn::spawn(follow_renewals(directory));
        }
        let stopped = async {
            tepui_process::cli::notify::ready();
            signals.next().await
        };
        tokio::select! {
            // Poll the work first, so that it reports invalid flags and busy ports right away.
            biased;
            result = work => result.map_err(Failure::run)?,
            _ = stopped => {}
        }
        Ok(())
    })
}
