//! `tepui init --restore`: makes an empty host the first one of a cluster that has lost all hosts.
//!
//! This only reads the place. It gives the saved state to a new master, revokes the earlier hosts,
//! and leaves the order to restore the volumes for the app scheduler.

mod preview;

use super::config::{NodeConfig, Role};
use super::first_start::{FirstStartFlags, Recovery};
use super::setup::{SECURITY, SetupFlags};
use super::{init, shared};
use crate::cli::masters::rescue::{saved_registry, write_first_master};
use clap::Args;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tepui_commands::storage::{StorageFlags, read_recovery_key};
use tepui_core::access::Change;
use tepui_core::words::counted;
use tepui_core_master::rescue::Rescued;
use tepui_master::cli::Member;
use tepui_process::cli::{Failure, report};
use tepui_restic::state::{self, Contents, SECRET, Saved, Stored};
use tepui_restic::{Place, RecoveryKey, Restic};
use tepui_security::directory::{self, Directory, FirstHost};
use tepui_security::seal::{ClusterKey, secret_context};

/// The flags of `tepui init` that restore a cluster.
#[derive(Clone, Debug, Args)]
#[command(
    rename_all = "snake_case",
    next_help_heading = "Restore after a total loss"
)]
pub(super) struct RestoreFlags {
    /// Restore the cluster from the place that `tepui backups enable` has named. S3 needs the
    /// variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(
        long,
        value_name = "PLACE",
        requires = "recovery_key_file",
        conflicts_with_all = ["ca_file", "network", "subnet"]
    )]
    restore: Option<String>,
    /// The file with the recovery key.
    #[arg(long, value_name = "PATH", requires = "restore")]
    recovery_key_file: Option<PathBuf>,
    #[command(flatten)]
    storage: StorageFlags,
    /// Restore the volumes once this many agents have joined [default: as many as the cluster had].
    #[arg(long, value_name = "COUNT", requires = "restore")]
    agents: Option<u32>,
    /// An earlier state to restore, as the ID of its snapshot [default: the newest].
    #[arg(long, value_name = "ID", requires = "restore")]
    snapshot: Option<String>,
    /// Restore into a trial cluster, beside the real one. Its containers cannot connect to the
    /// outside, and it runs no jobs, orders no certificates and never changes the place.
    #[arg(long, requires = "restore")]
    trial: bool,
    /// Only show how old each part is.
    #[arg(long, requires = "restore")]
    dry_run: bool,
    /// Skip the confirmation prompt.
    #[arg(short, long, requires = "restore")]
    yes: bool,
}

/// The empty host.
pub(super) struct NewHost<'a> {
    pub directory: &'a Path,
    pub config: NodeConfig,
    pub setup: &'a SetupFlags,
    pub first_start: &'a FirstStartFlags,
}

/// The size that the restored cluster is to have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restored {
    pub masters: u32,
    agents: u32,
    is_trial: bool,
}

/// A state from the place.
struct Loaded {
    saved: Saved,
    contents: Contents,
    rescued: Rescued,
    /// The claim with which the restored cluster takes the place over.
    claim: u64,
}

fn failed(why: impl std::fmt::Display) -> Failure {
    Failure::run(format!("nothing was restored, because {why}"))
}

impl RestoreFlags {
    /// `None` without `--restore`.
    pub(super) fn place(&self) -> Result<Option<Place>, Failure> {
        match &self.restore {
            None if self.storage.are_given() => {
                Err(Failure::usage("the flags for the storage need --restore"))
            }
            None => Ok(None),
            Some(url) => self.storage.place(url).map(Some).map_err(Failure::usage),
        }
    }

    fn load(&self, restic: &Restic<'_>) -> Result<Loaded, Failure> {
        let states = state::saved(&restic.snapshots().map_err(failed)?);
        let mut chosen = states.iter().rev().filter(|state| {
            (self.snapshot.as_ref()).is_none_or(|id| id.len() >= 8 && state.id.starts_with(id))
        });
        let saved = chosen
            .next()
            .cloned()
            .ok_or_else(|| failed(format!("{} has no such state", restic.access.url())))?;
        let contents = state::load(restic, &saved.id).map_err(|error| {
            let earlier = states
                .iter()
                .take_while(|state| state.id != saved.id)
                .last();
            let id = earlier.map(|state| String::from_iter(state.id.chars().take(8)));
            let advice =
                id.map(|id| format!(". To restore the previous state, add --snapshot={id}"));
            failed(format!("{error}{}", advice.unwrap_or_default()))
        })?;
        Ok(Loaded {
            rescued: saved_registry(&contents.registry, Path::new("the saved state"))?,
            claim: state::next_claim(&states, tepui_security::token::now().0),
            saved,
            contents,
        })
    }
}

/// Sets the host up. Returns `None` after a dry run.
pub(super) fn run(
    flags: &RestoreFlags,
    place: Place,
    mut host: NewHost<'_>,
) -> Result<Option<Restored>, Failure> {
    if flags.trial && !flags.dry_run {
        let unfit = |why| failed(format!("this host cannot run a trial cluster: {why}"));
        tepui_host_network::Fence::check_host().map_err(unfit)?;
    }
    let key_file = flags.recovery_key_file.as_ref().expect("clap requires it");
    let key = read_recovery_key(key_file).map_err(Failure::usage)?;
    // The state has keys, so it is unpacked where the host keeps its own.
    let security = Directory::new(host.directory.join(SECURITY));
    security.ensure_key().map_err(failed)?;
    let scratch = tempfile::tempdir_in(security.path()).map_err(failed)?;
    report(format_args!("reading {}", place.url));
    let access = state::access(place.clone(), &key);
    let mut loaded = flags.load(&Restic::new(&access, scratch.path()))?;
    let registry = &loaded.rescued.registry;
    let hosts = registry.access().hosts.values();
    let masters = hosts.filter(|one| one.master.is_some() && one.revoked.is_none());
    let restored = Restored {
        masters: masters.count() as u32,
        is_trial: flags.trial,
        agents: flags.agents.unwrap_or(registry.admitted().len() as u32),
    };
    let parts = preview::Parts::read(registry, &place, &key, scratch.path())?;
    parts.print(&loaded.saved, registry, flags.trial);
    if flags.dry_run {
        return Ok(None);
    }
    if !flags.yes {
        preview::confirm()?;
    }
    host.setup.adopt(
        shared::of_description(&loaded.contents.settings),
        &mut host.config,
    )?;
    let has_agent = host.config.components.contains_key(&Role::Agent);
    let recovery = Recovery {
        url: place.url.clone(),
        hosts: restored.agents,
    };
    let first_start = host
        .first_start
        .after_restore(recovery, parts.had_balancer && has_agent);
    let stored = Stored {
        place: Some(place),
        recovery_key: key.reveal(),
        claim: loaded.claim,
    };
    let token = adopt_state(&mut loaded, &stored, &security, &host, flags.trial)?;
    let master = Member {
        id: 1,
        address: init::address(&host.config),
    };
    // Until the rename, the directory still counts as empty, so the command can be repeated.
    let staged = scratch.path().join("master");
    write_first_master(&mut loaded.rescued, &staged, &master)?;
    first_start.write(host.directory)?;
    fs::rename(&staged, host.directory.join(Role::Master.name())).map_err(failed)?;
    File::open(host.directory)
        .and_then(|all| all.sync_all())
        .map_err(failed)?;
    host.config.write(host.directory)?;
    init::save_token(&token, &host.config, host.directory);
    first_start.announce();
    Ok(Some(restored))
}

/// Gives the host its keys and identity, and changes the state to match. Returns the operator's
/// token.
fn adopt_state(
    loaded: &mut Loaded,
    stored: &Stored,
    security: &Directory,
    host: &NewHost<'_>,
    is_trial: bool,
) -> Result<String, Failure> {
    let incomplete = || failed("the saved state lacks a cluster key");
    for text in &loaded.contents.keys {
        let key = ClusterKey::read(text).ok_or_else(incomplete)?;
        security.add_cluster_key(&key).map_err(failed)?;
    }
    let access = loaded.rescued.registry.access();
    let first = FirstHost {
        address: &init::address(&host.config),
        names: &host.setup.names(&host.config),
        lifetime: init::certificate_lifetime(&host.config),
        is_trial,
    };
    let (token, mut changes) = directory::found_again(security, access, &first).map_err(failed)?;
    let current = security.cluster_key(access.key.ok_or_else(incomplete)?);
    let current = current.map_err(failed)?.ok_or_else(incomplete)?;
    let value = serde_json::to_vec(stored).expect("plain data");
    let now = tepui_security::token::now();
    changes.push(Change::SetSecret {
        name: SECRET.into(),
        value: current.seal(&secret_context(SECRET), &value),
        at: now,
    });
    let registry = &mut loaded.rescued.registry;
    registry.leave_hosts(&changes, now).map_err(failed)?;
    Ok(token)
}

impl Restored {
    pub(super) fn next_steps(self, address: &str, for_masters: &str, for_agents: &str) -> String {
        let kind = if self.is_trial { "trial" } else { "restored" };
        let mut text = format!("This host runs the {kind} cluster.\n\n");
        if self.masters > 1 && !self.is_trial {
            text += &format!(
                "The cluster had {} masters. Run this on {}, within a day:\n\n  \
                 tepui join {address} {for_masters}\n\n",
                self.masters,
                counted(&(self.masters - 1), "more empty host"),
            );
        }
        text += &format!(
            "For a host that only runs tasks, use this line:\n\n  \
             tepui join {address} {for_agents}\n\n\
             The volumes are restored once the cluster has {}. 'tepui backups' shows the \
             progress.\n",
            counted(&self.agents, "agent"),
        );
        text
    }
}

/// The access to a repository of volumes.
fn access_to(place: &Place, key: &RecoveryKey, repository: String) -> Option<tepui_restic::Access> {
    Some(tepui_restic::Access {
        place: place.clone(),
        password: key.password_of(&repository)?,
        repository,
    })
}
