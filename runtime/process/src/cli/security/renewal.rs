//! The thread that renews a process' identity. It may block on the disk.

use super::{Applicant, INSTALLED, NUDGE, identity};
use parking_lot::Mutex;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tepui_core::access::Mode;
use tepui_http::secure::{self, Setup};
use tepui_security::api::{self, HostIdentity};
use tepui_security::certificates::{self, CertificateError, Key};
use tepui_security::directory::{self, Directory, DirectoryError, Refused};
use tepui_security::token::Token;

/// How often the host's security directory and the age of its certificate are checked. This is also
/// the minimum time between two renewal requests.
const TICK: Duration = Duration::from_millis(500);
/// How often an insecure process checks whether another process of its host has stored an identity.
const TICK_INSECURE: Duration = Duration::from_secs(2);

/// `RETRY_MAX` is the longest pause before a failed certificate request is repeated.
/// `RETRY_REFUSED` is the pause after a request that was refused.
const RETRY_MAX: Duration = Duration::from_secs(8);
const RETRY_REFUSED: Duration = Duration::from_secs(30);

/// How often a host polls the masters for changes, in case it missed their request to renew (a
/// nudge).
const CHECK: Duration = Duration::from_secs(3_600);
/// The polling interval while the cluster is being secured. It is short, because the host admits
/// all callers until it learns that the cluster is secure.
const CHECK_SECURING: Duration = Duration::from_secs(30);
/// How often a scheduler instance checks whether it must renew its certificate. The interval is
/// short, because masters never tell instances to renew.
const CHECK_INSTANCE: Duration = Duration::from_secs(5);

/// Where this process gets its identity (its certificate and key) from.
pub(super) enum Source {
    /// The identity comes from the host's security directory. The optional token lets the host join
    /// the cluster.
    Host(Directory, Option<Token>),
    /// A scheduler's name, token and key, for a certificate that is kept only in memory.
    Instance(String, Token, Box<Key>),
}

impl Source {
    pub(super) fn instance(name: &str, token: Token) -> Result<Source, CertificateError> {
        let key = Box::new(Key::generate()?);
        Ok(Source::Instance(name.to_owned(), token, key))
    }
}

pub(super) struct Renewal {
    source: Source,
    applicant: Applicant,
    /// The identity that the directory contained when it was last read.
    last_read: Mutex<Option<HostIdentity>>,
}

fn install(identity: HostIdentity, key: &Key) -> Result<(), CertificateError> {
    secure::install(identity.setup(key)?)?;
    let name = identity.name()?.uri();
    let until = identity.validity()?.until;
    let until = secure::time(until);
    tracing::info!(
        mode = ?identity.mode,
        "this process has the certificate of {name}, valid until {until}"
    );
    *INSTALLED.write() = Some(Arc::new(identity));
    super::HAS_INSTALLED.notify_waiters();
    Ok(())
}

/// Whether the certificate needs renewal: it is past half of its lifetime, or is not valid yet
/// because the issuer's clock was ahead.
fn is_due(identity: &HostIdentity) -> bool {
    let now = certificates::now();
    let valid = identity.validity();
    !valid.is_ok_and(|valid| (valid.from..valid.half_life()).contains(&now))
}

impl Renewal {
    /// Starts the thread that obtains and renews this process's certificates. Blocks until the
    /// first identity is installed, or returns at once if the host has no identity.
    pub(super) fn start(source: Source, applicant: Applicant) -> Result<(), String> {
        let last_read = Mutex::default();
        let (report, started) = mpsc::channel();
        let renewal = Renewal {
            source,
            applicant,
            last_read,
        };
        let failed = |error: std::io::Error| format!("cannot start to renew certificates: {error}");
        let work = async move {
            let result = renewal.bootstrap().await.map_err(|refused| refused.why);
            if report.send(result.clone()).is_ok() && result.is_ok() {
                renewal.run().await;
            }
        };
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().map_err(failed)?;
        let thread = std::thread::Builder::new().name(String::from("renewal"));
        let running = thread.spawn(move || runtime.block_on(work));
        running.map_err(failed)?;
        started.recv().expect("the thread reports before it ends")
    }

    async fn bootstrap(&self) -> Result<(), Refused> {
        let Applicant { address, names, .. } = &self.applicant;
        match &self.source {
            Source::Host(directory, Some(token)) => {
                let mut masters = self.masters(None).await;
                // Skip this master's own address: a joining master is in the list, but is not
                // serving requests yet.
                masters.retain(|master| master != address);
                directory::join(directory, &masters, token, address, names).await?;
            }
            Source::Host(..) => {}
            Source::Instance(.., key) => {
                install(directory::with_retries(|| self.ask(None)).await?, key)?;
            }
        }
        Ok(self.reload()?)
    }

    /// Installs the identity from the directory, which another process may have renewed. If the
    /// certificate is due for renewal, a master first renews it by itself, so that it never needs a
    /// leader for that.
    fn reload(&self) -> Result<(), DirectoryError> {
        let Source::Host(directory, _) = &self.source else {
            return Ok(());
        };
        // If the stored identity is missing, for example because the directory was deleted, keep
        // the installed one: a secure process must never become insecure again.
        let Some(stored) = directory.identity()? else {
            return Ok(());
        };
        let own = identity();
        let mut last_read = self.last_read.lock();
        let mut wanted = match own.as_deref() {
            // The file has not changed since the last read, so keep the installed identity. The
            // file may be older, if a renewal could not be saved because the disk was full.
            Some(own) if last_read.as_ref() == Some(&stored) => own.clone(),
            _ => stored.clone(),
        };
        wanted.mode = wanted.mode.max(super::mode());
        if is_due(&wanted) {
            wanted = directory.renew_alone(&wanted)?.unwrap_or(wanted);
        }
        if own.as_deref() != Some(&wanted) {
            install(wanted, &directory.key()?)?;
        }
        *last_read = Some(stored);
        Ok(())
    }

    /// Writes the installed identity, if the directory has an older one.
    fn save(&self) -> Result<(), DirectoryError> {
        match (&self.source, identity(), &*self.last_read.lock()) {
            (Source::Host(directory, _), Some(own), Some(last_read)) if *own != *last_read => {
                directory.replace(Some(last_read), &own).map(drop)
            }
            _ => Ok(()),
        }
    }

    async fn run(&self) {
        // Check at once: the cluster may have changed while this process was not running.
        let mut check_at = Instant::now();
        let mut not_before = Instant::now();
        let mut pause = TICK;
        let mut logged = String::new();
        loop {
            let synced = self.reload().and_then(|()| self.save());
            let mut outcome = synced.map_err(|error| error.to_string());
            let is_wanted = |own: &Arc<HostIdentity>| is_due(own) || check_at <= Instant::now();
            let own = identity().filter(|own| not_before <= Instant::now() && is_wanted(own));
            if let Some(own) = own {
                let renewed = self.renew(&own).await;
                pause = match &renewed {
                    Ok(()) => TICK,
                    Err(refused) if refused.is_final => RETRY_REFUSED,
                    Err(_) => (pause * 2).min(RETRY_MAX),
                };
                not_before = Instant::now() + pause;
                match renewed {
                    Ok(()) => check_at = Instant::now() + self.check_interval(),
                    Err(refused) if refused.is_final || is_due(&own) => outcome = Err(refused.why),
                    // Temporary failures are normal while the cluster starts.
                    Err(refused) => tracing::debug!("cannot check the certificate: {refused}"),
                }
            }
            if let Some(why) = outcome.err().filter(|why| *why != logged) {
                tracing::warn!("cannot renew the certificate: {why}");
                logged = why;
            }
            let tick = match identity() {
                Some(_) => TICK,
                None => TICK_INSECURE,
            };
            if tokio::time::timeout(tick, NUDGE.notified()).await.is_ok() {
                check_at = Instant::now();
            }
        }
    }

    fn check_interval(&self) -> Duration {
        match self.source {
            Source::Instance(..) => CHECK_INSTANCE,
            Source::Host(..) if super::mode() < Mode::Secure => CHECK_SECURING,
            Source::Host(..) => CHECK,
        }
    }

    async fn renew(&self, own: &HostIdentity) -> Result<(), Refused> {
        let previous = match &self.source {
            Source::Host(directory, _) => directory.identity()?,
            Source::Instance(..) => None,
        };
        let mut new = self.ask(Some(own)).await?;
        // Never lower the mode: a master without a leader may respond from stale state.
        new.mode = new.mode.max(own.mode);
        // Every response contains a new certificate. If nothing else has changed, keep the current
        // certificate.
        let with_current_chain = HostIdentity {
            chain: own.chain.clone(),
            ..new.clone()
        };
        if !is_due(own) && *own == with_current_chain {
            return Ok(());
        }
        let directory = match &self.source {
            Source::Instance(.., key) => return Ok(install(new, key)?),
            Source::Host(directory, _) => directory,
        };
        let stored = directory.replace(previous.as_ref(), &new);
        // Install the new certificate even if storing it failed, for example on a full disk: the
        // process still needs it.
        if stored != Ok(false) {
            install(new, &directory.key()?)?;
        }
        let why = match stored {
            Ok(true) => return Ok(()),
            Ok(false) => String::from("another process of this host has renewed meanwhile"),
            Err(error) => error.to_string(),
        };
        Err(Refused {
            why,
            is_final: false,
        })
    }

    async fn ask(&self, own: Option<&HostIdentity>) -> Result<HostIdentity, Refused> {
        let masters = self.masters(own).await;
        match &self.source {
            Source::Host(directory, _) => {
                let key = directory.key()?;
                let own = own.expect("only a host that has joined asks");
                let public_key = directory::public_key(&key);
                let request = api::Renew { public_key };
                directory::ask(own.setup(&key)?, &masters, api::RENEW, &request, None).await
            }
            Source::Instance(scheduler, token, key) => {
                let request = api::Instance {
                    scheduler: scheduler.clone(),
                    public_key: directory::public_key(key),
                    names: self.applicant.names.clone(),
                };
                let trusted = own.map(|own| certificates::from_pem(&own.authorities));
                let setup = Setup {
                    authorities: trusted
                        .transpose()
                        .map_err(CertificateError::from)?
                        .unwrap_or_default(),
                    // Trust the CA pin in the token only until the first certificate is installed:
                    // that CA may be retired later.
                    pin: own.is_none().then_some(token.pin),
                    ..Setup::default()
                };
                directory::ask(setup, &masters, api::CERTIFICATE, &request, Some(token)).await
            }
        }
    }

    /// The masters from the flags, plus those that the last renewal listed. Both are used, because
    /// either list may be out of date.
    async fn masters(&self, own: Option<&HostIdentity>) -> Vec<String> {
        let given = &self.applicant.masters;
        let mut all = Vec::new();
        for address in given.addresses() {
            all.extend(given.target(address.clone()).find().await);
        }
        let mut stored = own.map(HostIdentity::addresses).unwrap_or_default();
        stored.retain(|address| !all.contains(address));
        all.extend(stored);
        all
    }
}
