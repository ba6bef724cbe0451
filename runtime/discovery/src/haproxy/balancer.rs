//! Updates HAProxy's configuration file and the running HAProxy process to match each new snapshot
//! of the service catalog.

use super::certificates::Certificates;
use super::file;
use super::meter::Meter;
use super::model::{Model, Settings};
use super::process::Process;
use super::template::Template;
use super::waiting::WaitingRooms;
use crate::catalog::Snapshot;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Instant;
use tokio::process::Command;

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
    warnings: BTreeSet<String>,
    lacks_port: bool,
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
            warnings: BTreeSet::new(),
            lacks_port: false,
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
        let is_loaded = text.is_some() && process.load().await.is_ok();
        let is_running = is_loaded || process.is_running().await;
        // After a failed reload, for example because of an invalid certificate, HAProxy keeps
        // running and keeps its ports. Append a marker line, so that `loaded` differs from every
        // rendered configuration and `apply` tries again.
        let mark = if is_loaded { "" } else { "\n# not loaded" };
        self.loaded = if is_running {
            text.map(|text| text + mark)
        } else {
            None
        };
        self.loaded.is_some()
    }

    /// Renders the snapshot and reloads HAProxy. After an error, HAProxy keeps its last
    /// configuration.
    pub(crate) async fn apply(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let start = Instant::now();
        let model = self.complete(snapshot).await?;
        let text = self.template.render(&model)?;
        if self.loaded.as_ref() != Some(&text) {
            self.load(text).await?;
            let millis = start.elapsed().as_millis();
            tracing::info!("updated {} in {millis} ms", self.path.display());
        }
        if let Some(certificates) = &mut self.certificates {
            certificates.remove_unused();
        }
        if let Some((meter, rooms)) = &mut self.scaling {
            meter.watch(&model);
            rooms.close_unused(&model);
        }
        Ok(())
    }

    async fn load(&mut self, text: String) -> Result<(), String> {
        file::replace(&self.haproxy, &self.path, &text).await?;
        if let Some((meter, _)) = &self.scaling {
            meter.before_reload().await;
        }
        match &mut self.reload {
            Reload::Own(process) => process.load().await?,
            Reload::Command(line) => file::run(Command::new("/bin/sh").args(["-c", line])).await?,
            Reload::Never => {}
        }
        self.loaded = Some(text);
        Ok(())
    }

    /// Whether the configuration should be generated again even though the snapshot is unchanged,
    /// for example because a port may have become free.
    pub fn is_due(&self) -> bool {
        self.lacks_port || self.certificates.as_ref().is_some_and(Certificates::is_due)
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
        for warning in model.warnings.difference(&self.warnings) {
            tracing::warn!("{warning}");
        }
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
                TcpListener::bind(address)
                    .map(drop)
                    .inspect_err(|_| lacks_port.set(true))
                    .map_err(|error| error.to_string())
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
