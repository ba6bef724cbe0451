//! Whether this process measures a secure cluster, and the credentials of all its requests.

use clap::Args;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tepui_harness::cluster::{Cluster, Plan};
use tepui_harness::hosts::Hosts;
use tepui_harness::identity::Identity;
use tepui_http::secure::{self, Authorization, Credentials, Name, Setup};
use tepui_security::certificates;

static IS_WANTED: AtomicBool = AtomicBool::new(false);
/// The hosts of the cluster that was started last.
static HOSTS: Mutex<Option<Hosts>> = Mutex::new(None);
static IDENTITY: Mutex<Option<Identity>> = Mutex::new(None);

/// Flags of all measurements.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct SecureFlags {
    /// Start secure clusters, and send all requests with TLS and the operator's token.
    #[arg(long, global = true)]
    secure: bool,
    /// For a secure cluster that runs already: a file with a token.
    #[arg(long, global = true, requires = "ca_file")]
    token_file: Option<PathBuf>,
    /// The CA certificate of that cluster.
    #[arg(long, global = true, requires = "token_file")]
    ca_file: Option<PathBuf>,
}

impl SecureFlags {
    pub(crate) fn apply(&self) -> Result<(), String> {
        IS_WANTED.store(self.secure, Ordering::Relaxed);
        let files = self.token_file.as_ref().zip(self.ca_file.as_ref());
        files.map_or(Ok(()), |(token, authority)| log_in(token, authority))
    }
}

struct Bearer(String);

impl Credentials for Bearer {
    fn authorization<'a>(&'a self, _: &'a Name) -> Authorization<'a> {
        Box::pin(async { Ok(Some(format!("Bearer {}", self.0))) })
    }
}

fn log_in(token_file: &Path, ca_file: &Path) -> Result<(), String> {
    let read = |path: &Path| {
        std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
    };
    let token = read(token_file)?.trim().to_owned();
    let authority = read(ca_file)?;
    secure::install(Setup {
        authorities: certificates::from_pem(&authority).map_err(|error| error.to_string())?,
        ..Setup::default()
    })
    .map_err(|error| error.to_string())?;
    let identity = Identity::tls(&authority, None).map_err(|error| error.to_string())?;
    *IDENTITY.lock() = Some(identity.bearer(&token));
    secure::set_credentials(Arc::new(Bearer(token)));
    Ok(())
}

/// The lifetime of the certificates if `--secure` was given; `None` otherwise.
pub fn wanted() -> Option<Duration> {
    IS_WANTED
        .load(Ordering::Relaxed)
        .then_some(certificates::LIFETIME)
}

/// Authenticates all further requests as the operator of this cluster.
pub(crate) fn enter(hosts: &Hosts) -> Result<(), String> {
    *HOSTS.lock() = Some(hosts.clone());
    log_in(&hosts.token_file(), &hosts.authority_file())
}

/// Starts a cluster. If it is secure, further requests use its operator's credentials.
pub(crate) fn start(plan: Plan) -> Result<Cluster, String> {
    let cluster = Cluster::start(plan).map_err(|error| error.to_string())?;
    cluster.hosts().map_or(Ok(()), enter)?;
    Ok(cluster)
}

pub fn hosts() -> Option<Hosts> {
    HOSTS.lock().clone()
}

/// The credentials for the clients of the test harness.
pub fn identity() -> Identity {
    IDENTITY.lock().clone().unwrap_or_default()
}
