//! Updates HAProxy's configuration file and the running HAProxy process to match each new snapshot
//! of the service catalog.

use super::certificates::Certificates;
use super::drain::Drains;
use super::meter::Meter;
use super::model::{Model, Settings};
use super::process::Process;
use super::servers::Changes;
use super::template::Template;
use super::version::Features;
use super::waiting::WaitingRooms;
use super::warnings::Warnings;
use super::{file, sessions, sockets};
use crate::catalog::Snapshot;
use crate::source::{ServedCertificate, Status};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::process::Command;

/// How often a failed update, or a port that was unavailable, is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// A line that makes [`Balancer::loaded`] differ from every rendered configuration, so that the
/// next update reloads HAProxy.
const NOT_LOADED: &str = "\n# not loaded";
/// How many removed servers may remain in HAProxy's memory before a reload drops them.
const DISABLED_SERVERS_MAX: usize = 2_000;

/// Why a configuration was not loaded.
enum Failure {
    Template(String),
    Disk(String),
    Rejected(String),
    Reload(String),
}

impl Failure {
    /// The text for the authors of all apps. It omits the messages that can quote any app's lines.
    fn summary(&self) -> String {
        let why = match self {
            Failure::Template(_) => "the --template fails",
            Failure::Disk(why) => why,
            Failure::Rejected(_) => "HAProxy rejects the new configuration",
            Failure::Reload(_) => "HAProxy cannot start or reload",
        };
        format!(
            "no change of any app takes effect, because {why}. An administrator finds the details \
             in the load balancer's log"
        )
    }

    fn into_details(self) -> String {
        match self {
            Failure::Template(why)
            | Failure::Disk(why)
            | Failure::Rejected(why)
            | Failure::Reload(why) => why,
        }
    }
}

/// How HAProxy is made to use a new file.
pub enum Reload {
    Own(Box<Process>),
    /// Reload HAProxy by running this shell command.
    Command(String),
    Never,
}

pub struct Balancer {
    settings: Settings,
    template: Template,
    haproxy: PathBuf,
    path: PathBuf,
    reload: Reload,
    /// The configuration that HAProxy has loaded, as far as it is known.
    loaded: Option<String>,
    /// The warnings that were already logged and still apply. They are not logged again.
    warnings: Warnings,
    /// The certificates in the loaded configuration.
    served: Vec<ServedCertificate>,
    /// What the scheduler is told about the latest update.
    pub status: Option<Arc<Status>>,
    /// What HAProxy can do. `None` if the program could not be examined.
    pub features: Option<Features>,
    lacks_port: bool,
    has_failed: bool,
    applied_at: Instant,
    /// How long the latest configuration took to render.
    pub render_time: Duration,
    /// How many servers were removed since the last reload.
    disabled_servers: usize,
    pub drains: Drains,
    /// The certificates for HTTPS. `None` if the source has no secrets.
    pub certificates: Option<Certificates>,
    /// The traffic meter and the waiting rooms for requests, which autoscaling needs. `None` if no
    /// traffic is reported.
    pub scaling: Option<(Meter, WaitingRooms)>,
}

impl Balancer {
    pub fn new(
        settings: Settings,
        template: Template,
        haproxy: PathBuf,
        path: PathBuf,
        reload: Reload,
    ) -> Balancer {
        Balancer {
            settings,
            template,
            haproxy,
            path,
            reload,
            loaded: None,
            warnings: Warnings::default(),
            served: Vec::new(),
            status: None,
            features: None,
            lacks_port: false,
            has_failed: false,
            applied_at: Instant::now(),
            render_time: Duration::ZERO,
            disabled_servers: 0,
            drains: Drains::default(),
            certificates: None,
            scaling: None,
        }
    }

    /// Starts HAProxy with the existing configuration file, or adopts an HAProxy that is already
    /// running. Returns false if HAProxy is not running afterwards.
    pub async fn keep_running(&mut self) -> bool {
        let Reload::Own(process) = &mut self.reload else {
            return true;
        };
        if self.loaded.is_some() && process.is_running().await {
            return true;
        }
        let text = std::fs::read_to_string(&self.path).ok();
        // HAProxy would silently share a port that another HAProxy has taken in the meantime.
        let is_taken = |(ip, port): (Option<IpAddr>, u16)| {
            ip.is_some_and(|ip| TcpListener::bind((ip, port)).is_err())
        };
        let may_load = match &text {
            Some(text) if self.settings.is_managed && !process.is_running().await => {
                !binds(text).any(is_taken)
            }
            other => other.is_some(),
        };
        let is_loaded = may_load && process.load().await.is_ok();
        let is_running = is_loaded || process.is_running().await;
        // After a failed reload, for example because of an invalid certificate, HAProxy keeps
        // running and keeps its ports.
        let mark = if is_loaded { "" } else { NOT_LOADED };
        self.loaded = if is_running {
            text.map(|text| text + mark)
        } else {
            None
        };
        self.loaded.is_some()
    }

    /// Renders the snapshot and updates HAProxy. After an error, HAProxy keeps its last
    /// configuration.
    pub(crate) async fn apply(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let result = self.update(snapshot).await;
        self.applied_at = Instant::now();
        self.has_failed = result.is_err();
        let mut warnings = self.warnings.clone();
        if let Err(failure) = &result {
            warnings.add_general(&failure.summary());
        }
        self.status = Some(Arc::new(Status {
            problems: warnings.problems(),
            certificates: self.served.clone(),
            notes: Vec::from_iter(self.features.and_then(Features::missing)),
        }));
        result.map_err(Failure::into_details)
    }

    async fn update(&mut self, snapshot: &Snapshot) -> Result<(), Failure> {
        let start = Instant::now();
        let model = self.complete(snapshot).await.map_err(Failure::Disk)?;
        let rendering = Instant::now();
        let text = self.template.render(&model).map_err(Failure::Template)?;
        self.render_time = rendering.elapsed();
        if self.loaded.as_ref() != Some(&text) {
            self.load(text).await?;
            let millis = start.elapsed().as_millis();
            tracing::info!("updated {} in {millis} ms", self.path.display());
        }
        if let Some(certificates) = &mut self.certificates {
            certificates.remove_unused();
            self.served = certificates.report(&model);
        }
        if let Some((meter, rooms)) = &mut self.scaling {
            meter.watch(&model);
            rooms.close_unused(&model);
        }
        self.drains.update(snapshot, &model, Instant::now());
        Ok(())
    }

    async fn load(&mut self, text: String) -> Result<(), Failure> {
        // A rejected configuration stays in the new file, because HAProxy's messages refer to its
        // lines.
        let new = file::write_new(&self.path, &text).map_err(Failure::Disk)?;
        if self.change_servers(&text).await {
            self.loaded = Some(text);
            return file::rename(&new, &self.path).map_err(Failure::Disk);
        }
        (file::check(&self.haproxy, &new).await).map_err(Failure::Rejected)?;
        file::rename(&new, &self.path).map_err(Failure::Disk)?;
        if let Some((meter, _)) = &self.scaling {
            meter.before_reload().await;
        }
        match &mut self.reload {
            Reload::Own(process) => {
                process.load().await.map_err(Failure::Reload)?;
                sessions::limit_old_workers(process, sessions::OLD_WORKERS_MAX).await;
            }
            Reload::Command(line) => {
                let reloaded = file::run(Command::new("/bin/sh").args(["-c", line])).await;
                reloaded.map_err(Failure::Reload)?;
            }
            Reload::Never => {}
        }
        self.disabled_servers = 0;
        self.loaded = Some(text);
        Ok(())
    }

    /// Tries to bring HAProxy to the configuration `text` without a reload, and returns whether
    /// that worked.
    async fn change_servers(&mut self, text: &str) -> bool {
        let (Reload::Own(process), Some(loaded)) = (&self.reload, &mut self.loaded) else {
            return false;
        };
        // In another template, disabling a server may have other effects, such as ending its
        // sessions.
        if !self.template.is_default || self.disabled_servers >= DISABLED_SERVERS_MAX {
            return false;
        }
        let Some(changes) = Changes::between(loaded, text) else {
            return false;
        };
        self.disabled_servers += changes.removed.len();
        if let Err(why) = changes.apply(process).await {
            tracing::debug!("reloading, because HAProxy cannot change its servers: {why}");
            // Some of the changes may have been applied.
            loaded.push_str(NOT_LOADED);
            return false;
        }
        true
    }

    /// Whether the configuration should be generated again even though the snapshot is unchanged,
    /// for example because a port may have become free.
    pub fn is_due(&self) -> bool {
        let is_incomplete = self.lacks_port || self.has_failed;
        (is_incomplete && self.applied_at.elapsed() >= RETRY)
            || self.certificates.as_ref().is_some_and(Certificates::is_due)
    }

    /// Finds out which draining tasks have finished their requests.
    pub async fn watch_drains(&mut self) {
        if !self.drains.is_waiting() {
            return;
        }
        let open = match &self.reload {
            Reload::Own(process) if self.has_all_counters(process).await => {
                let forwarded = self.scaling.as_ref().map(|(_, rooms)| rooms.forwarded());
                sessions::open(process, &forwarded.unwrap_or_default()).await
            }
            Reload::Own(_) | Reload::Command(_) | Reload::Never => {
                let sockets = sockets::established().await;
                Some(self.drains.estimate(&sockets))
            }
        };
        self.drains.settle(open.as_ref(), Instant::now());
    }

    /// Whether HAProxy's counters include the requests of all its workers.
    async fn has_all_counters(&self, process: &Process) -> bool {
        if (self.features).is_none_or(Features::has_counters_in_old_workers) {
            return true;
        }
        let workers = process.workers().await;
        workers.is_some_and(|workers| workers.old.is_empty())
    }

    pub async fn end_requests_to_lost_hosts(&self) {
        if let Reload::Own(process) = &self.reload {
            sessions::end_requests_to_lost_hosts(process).await;
        }
    }

    /// Builds the template's data for a snapshot, including the certificates and sockets.
    async fn complete(&mut self, snapshot: &Snapshot) -> Result<Model, String> {
        let mut model = self.model(snapshot);
        match &mut self.certificates {
            Some(certificates) => {
                let is_once = matches!(self.reload, Reload::Never);
                let ip = self.settings.ip;
                certificates.add_to(&mut model, ip, is_once).await?;
            }
            None => model.leave_out_https(),
        }
        if let Some((meter, rooms)) = &mut self.scaling {
            meter.add_to(&mut model);
            self.lacks_port |= !rooms.add_to(&mut model);
        }
        model.warnings.log_new(&self.warnings);
        self.warnings.clone_from(&model.warnings);
        Ok(model)
    }

    fn model(&mut self, snapshot: &Snapshot) -> Model {
        // Test whether ports can be bound, because a single unavailable port would make every
        // reload fail. Skip the test if another program manages HAProxy: the ports that such an
        // HAProxy already holds are unknown.
        let is_own = matches!(self.reload, Reload::Own(_));
        let bound: BTreeSet<u16> = self
            .loaded
            .iter()
            .flat_map(|text| binds(text))
            .map(|(_, port)| port)
            .collect();
        let lacks_port = Cell::new(false);
        let can_listen = |address: SocketAddr| {
            if is_own && !bound.contains(&address.port()) {
                try_port(address).inspect_err(|_| lacks_port.set(true))
            } else {
                Ok(())
            }
        };
        let previous = self
            .loaded
            .clone()
            .or_else(|| std::fs::read_to_string(&self.path).ok())
            .unwrap_or_default();
        let model = Model::new(&self.settings, snapshot, &previous, &can_listen);
        self.lacks_port = lacks_port.get();
        model
    }
}

/// Tests whether HAProxy can listen on an address. The error explains why not.
fn try_port(address: SocketAddr) -> Result<(), String> {
    // Whether a socket for IPv6 also takes the port of IPv4 depends on a setting of the host.
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        try_port(SocketAddr::new(
            Ipv4Addr::UNSPECIFIED.into(),
            address.port(),
        ))?;
    }
    let Err(error) = TcpListener::bind(address) else {
        return Ok(());
    };
    let hint = match error.kind() {
        ErrorKind::AddrInUse => "; `ss -ltnp` names the program that listens on it",
        ErrorKind::PermissionDenied => "; only root can listen on a port below 1024",
        ErrorKind::AddrNotAvailable => "; --ip must be an address of this host",
        _ => "",
    };
    Err(format!("{error}{hint}"))
}

/// The ports in the `bind` lines of a configuration, each with its IP address if it has one.
pub fn binds(text: &str) -> impl Iterator<Item = (Option<IpAddr>, u16)> {
    let lists = text.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|word| *word == "bind")?;
        words.next()
    });
    lists
        .flat_map(|list| list.split(','))
        .filter_map(|address| {
            let (ip, port) = address.rsplit_once(':')?;
            Some((ip.trim_matches(['[', ']']).parse().ok(), port.parse().ok()?))
        })
}
