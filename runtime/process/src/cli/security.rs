//! Gives a process its identity in a secure cluster, and keeps it renewed.

mod renewal;

use super::Failure;
use crate::access::owner::{self, Grant};
use crate::access::{Audit, Gate, Remote};
use crate::net::find::Masters;
use axum::routing::post;
use clap::Args;
use parking_lot::RwLock;
use renewal::{Renewal, Source};
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tepui_core::access::Mode;
use tepui_http::secure::Name;
use tepui_http::server::Routes;
use tepui_security::api::{self, HostIdentity, Purpose};
use tepui_security::directory::Directory;
use tepui_security::token::Token;
use tokio::sync::Notify;

/// The identity that TLS currently uses. Like the TLS context, it is global to the process.
static INSTALLED: RwLock<Option<Arc<HostIdentity>>> = RwLock::new(None);
static NUDGE: Notify = Notify::const_new();
/// Notified after each change of [`INSTALLED`].
static HAS_INSTALLED: Notify = Notify::const_new();

/// Where a master, an agent or a scheduler gets its identity.
#[derive(Clone, Debug, Args)]
pub struct SecurityFlags {
    /// The directory with this host's identity in a secure cluster, which its master, agent and
    /// schedulers share. A master keeps the cluster's keys there [default: security in the work
    /// directory].
    #[arg(long = "security_dir", env = "TEPUI_SECURITY_DIR")]
    pub security_dir: Option<PathBuf>,
    /// A token with which a master or an agent joins a secure cluster. It is ignored once the host
    /// has joined. Prefer the environment variable to this flag: all users of a host can read
    /// command lines.
    #[arg(long = "join_token", env = "TEPUI_JOIN_TOKEN", hide_env_values = true)]
    join_token: Option<Hidden>,
    /// A file with the join token. For a scheduler, a file with the token of a principal that may
    /// run the scheduler [default in a task: $TEPUI_TOKEN].
    #[arg(long = "token_file", env = "TEPUI_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    open_to: OpenTo,
}

/// Who may use an insecure cluster, in addition to its owner.
#[derive(Clone, Debug, Args)]
pub struct OpenTo {
    /// Who else gets full control of an insecure cluster: addresses, ranges and users of this host,
    /// as in 10.0.0.0/24,user:ana. Their tasks get it too. To listen beyond loopback, an insecure
    /// cluster needs a range that includes its hosts [default: only this user and root, outside
    /// tasks].
    #[arg(long = "open_to", env = "TEPUI_OPEN_TO")]
    #[arg(value_name = "CALLERS", value_delimiter = ',')]
    pub open_to: Vec<Grant>,
}

/// A token on a command line. It is parsed later, because clap's error would print an invalid
/// token.
#[derive(Clone)]
pub struct Hidden(pub String);

impl From<String> for Hidden {
    fn from(text: String) -> Hidden {
        Hidden(text)
    }
}

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

/// The component that a process runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// The master with this number.
    Master(u32),
    /// An agent.
    Agent,
    /// An instance of the replicated scheduler with this name.
    Scheduler(String),
}

/// Describes a process that needs to obtain its identity (a certificate) in a secure cluster.
#[derive(Clone, Debug)]
pub struct Applicant {
    /// The component that the process runs.
    pub part: Part,
    /// The process' work directory, if it has one.
    pub work_dir: Option<PathBuf>,
    /// Where the process looks for the leader.
    pub masters: Masters,
    /// The address of the process, as `HOST:PORT`.
    pub address: String,
    /// The IP addresses and DNS names for its certificate.
    pub names: Vec<String>,
}

/// The result of [`SecurityFlags::start`]. An insecure process may become secure while it runs.
#[derive(Clone, Debug)]
pub struct Security {
    directory: Option<Directory>,
    gate: Gate,
}

impl SecurityFlags {
    fn token(&self, part: &Part) -> Result<Option<Token>, String> {
        // Use `TEPUI_TOKEN` only inside a task. Elsewhere the variable is meant for CLI commands,
        // and may be for another cluster.
        let is_task = std::env::var_os("MESOS_TASK_ID").is_some();
        let variable = if is_task && matches!(part, Part::Scheduler(_)) {
            std::env::var("TEPUI_TOKEN").ok()
        } else {
            None
        };
        let (place, text) = match (&self.join_token, &self.token_file, variable) {
            (Some(Hidden(text)), _, _) => ("--join_token", text.clone()),
            (_, Some(path), _) => ("--token_file", read(path)?),
            (_, _, Some(text)) => ("TEPUI_TOKEN", text),
            _ => return Ok(None),
        };
        let token: Token = text.parse().map_err(|why| format!("{place}: {why}"))?;
        let (purpose, whose) = match part {
            Part::Master(_) => (Purpose::Master, "masters"),
            Part::Agent => (Purpose::Agent, "agents"),
            Part::Scheduler(_) => (
                Purpose::Principal,
                "a principal that may run this scheduler",
            ),
        };
        if token.purpose != purpose {
            return Err(format!(
                "{place} is not a token for {whose}: see `tepui token create --help`"
            ));
        }
        Ok(Some(token))
    }

    /// Installs the identity, joining the cluster first if there is a token, and starts a thread
    /// that renews it. Blocks until the identity is installed, for up to half a minute if there is
    /// no leader.
    ///
    /// # Errors
    /// If the identity is damaged or belongs to another component, or the masters reject the token.
    pub fn start(&self, applicant: &Applicant) -> Result<Security, Failure> {
        let work_dir = applicant.work_dir.as_deref();
        let default = || work_dir.map(|directory| directory.join("security"));
        let directory = self
            .security_dir
            .clone()
            .or_else(default)
            .map(Directory::new);
        let stored = directory.as_ref().map(Directory::identity).transpose();
        let token = match stored.map_err(Failure::usage)?.flatten() {
            Some(_) => None,
            None => self.token(&applicant.part).map_err(Failure::usage)?,
        };
        let source = match (&applicant.part, directory.clone(), token) {
            (Part::Scheduler(name), _, Some(token)) => {
                Some(Source::instance(name, token).map_err(Failure::run)?)
            }
            (_, directory, token) => directory.map(|directory| Source::Host(directory, token)),
        };
        if let Some(source) = source {
            Renewal::start(source, applicant.clone()).map_err(Failure::run)?;
        }
        self.check(applicant).map_err(Failure::usage)?;
        let remote = Remote::new(applicant.masters.clone(), mode);
        let gate = Gate::new(Arc::new(remote), Audit::new(work_dir));
        Ok(Security { directory, gate })
    }

    /// Applies `--open_to` to this process, which listens on `ip`. Call this after
    /// [`SecurityFlags::start`].
    ///
    /// # Errors
    /// If an insecure process would listen beyond loopback without a range.
    pub fn open(&self, ip: IpAddr) -> Result<(), Failure> {
        // A rescued master has only the cluster's keys there, and issues its identity later.
        let is_secure = identity().is_some() || self.security_dir.is_some();
        owner::open_to(&self.open_to.open_to, ip, is_secure).map_err(Failure::usage)
    }

    fn check(&self, applicant: &Applicant) -> Result<(), String> {
        let name = identity().map(|identity| identity.name()).transpose();
        let name = name.map_err(|error| error.to_string())?;
        match (&applicant.part, name, &self.security_dir) {
            (Part::Master(own), Some(Name::Master { id, .. }), _) if *own != id => Err(format!(
                "this host has joined as master {id}: start it with --id={id}, and with that \
                 number in --masters"
            )),
            (Part::Master(_), Some(Name::Agent { .. }), _) => Err(String::from(
                "this host has joined as an agent: give its master another --security_dir, and a \
                 --join_token for masters",
            )),
            // A mistyped path must not make a node insecure. Masters are exempt: they need the
            // directory in an insecure cluster too, and read the mode from their log.
            (Part::Agent | Part::Scheduler(_), None, Some(directory)) => Err(format!(
                "--security_dir={} has no identity: correct the path, or join with a token",
                directory.display()
            )),
            _ => Ok(()),
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    let text = crate::text_file::read(path);
    text.map_err(|error| format!("--token_file={}: {error}", path.display()))
}

impl Security {
    /// Returns the gate that checks incoming requests on an agent or a scheduler. It asks the
    /// masters to authenticate each caller.
    #[must_use]
    pub fn gate(&self) -> Gate {
        self.gate.clone()
    }

    /// The directory with this host's security files, which may not exist yet. `None` for a
    /// scheduler that was started without `--security_dir`.
    #[must_use]
    pub fn directory(&self) -> Option<&Directory> {
        self.directory.as_ref()
    }

    /// A router with the single route [`api::NUDGE`], by which a master asks this host to renew its
    /// certificate. Only masters may call it.
    pub fn router(&self) -> Routes {
        Routes::new().route(api::NUDGE, post(async || nudge()))
    }
}

/// This process' current identity. `None` while the process is insecure.
#[must_use]
pub fn identity() -> Option<Arc<HostIdentity>> {
    INSTALLED.read().clone()
}

/// The security mode of this process' current identity.
#[must_use]
pub fn mode() -> Mode {
    INSTALLED.read().as_ref().map_or(Mode::Open, |own| own.mode)
}

/// Triggers a check with the masters of whether this process's identity is still up to date. Does
/// not wait for the result.
pub fn nudge() {
    NUDGE.notify_one();
}

/// Waits until this process has an identity.
pub async fn identified() {
    // Subscribe before the check, so that an installation in between is not missed.
    let installed = HAS_INSTALLED.notified();
    if identity().is_none() {
        installed.await;
    }
}
