//! Gives the data of an app's volumes, or of a named volume, to new named volumes. The agent
//! exchanges each directory with that of an empty spare.
//!
//! From the moment at which an exchange is stored as ordered, the conversion is *unsettled*: either
//! volume may have the only copy of the data. So no task starts on the source, and the spares are
//! neither deleted nor expire. That ends in one of three ways:
//!
//! 1. The agent confirms all exchanges. One step deletes the emptied source, changes the
//!    definitions, and attaches the spares.
//! 2. The procedure stores the phase `Undoing`, after which it never goes forward, and the agent
//!    confirms that the source has the data and will keep it. If the agent is slow, the procedure
//!    gets its result, and this continues in the background.
//! 3. A user gives up, or wipes the source. The spares are then kept as unused volumes.

use super::record::{Ending, Record};
use super::{Inheritance, Order, Running, Turn, View, refusal};
use crate::api::{ConvertedVolume, Error, RefusalReason};
use crate::definition::{App, GroupVolume, PathId, UNSIZED_MIB, VolumeBackup};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::procedure::Phase;
use tepui_workload::{DiskKind, Mount, Volume, VolumeSource};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "VolumeConversion")]
pub(super) struct Conversion {
    pub from: PathId,
    pub to: Vec<ConvertedVolume>,
    pub is_unsized: bool,
    /// See [`crate::VolumePlan::advice`].
    pub advice: String,
    pub is_unsettled: bool,
    /// Whether the spares may have data even after the undoing, so that they must be kept.
    pub is_doubtful: bool,
    /// Why the conversion is being undone.
    pub ending: Option<Ending>,
}

/// The change of definitions that completes a conversion.
#[derive(Clone, Debug)]
pub struct Rewrite {
    /// The new named volumes, in the order of the source's volumes.
    pub volumes: Vec<App>,
    /// The named volume that gets another name.
    pub removed: Option<PathId>,
    /// The apps, with mounts of the new volumes.
    pub apps: Vec<App>,
}

fn unfit(message: String) -> Error {
    refusal(RefusalReason::Unfit, message)
}

/// The entries of an app that show its own volume `name` at another path.
fn aliases<'a>(app: &'a App, name: &'a str) -> impl Iterator<Item = &'a Volume> {
    let all = app.container.iter().flat_map(|own| &own.volumes);
    all.filter(move |one| matches!(&one.source, VolumeSource::Host(of) if of == name))
}

/// The mounts of `new` that take the place of the app's own volume `name`.
fn mounts_for(app: &App, name: &str, new: &PathId) -> Vec<Mount> {
    let mount = |path: &str, read_only| Mount {
        volume: new.shown(),
        container_path: path.into(),
        read_only,
        is_concurrent: false,
    };
    let mut mounts = Vec::new();
    let mut is_derived = false;
    for alias in aliases(app, name) {
        is_derived |= alias
            .container_path
            .trim_end_matches('/')
            .rsplit('/')
            .next()
            == Some(name);
        mounts.push(mount(&alias.container_path, alias.read_only));
    }
    // The short form derives the directory in the sandbox from the path. A user who has chosen it,
    // or whose command runs in the sandbox, may write there too.
    if !is_derived || app.image().is_none() {
        mounts.push(mount(name, false));
    }
    mounts
}

/// The entry of `to` for the app's own volume `name`.
fn target_for<'a>(app: &App, name: &str, to: &'a [ConvertedVolume]) -> Option<&'a PathId> {
    let is_meant = |one: &&ConvertedVolume| match &one.path {
        Some(path) => path == name || aliases(app, name).any(|own| own.container_path == *path),
        None => to.len() == 1,
    };
    Some(&to.iter().find(is_meant)?.id)
}

impl Rewrite {
    /// Derives the change from the current definitions.
    pub fn of(
        from: &PathId,
        to: &[ConvertedVolume],
        is_unsized: bool,
        view: View<'_>,
    ) -> Result<Rewrite, Error> {
        let definition = view
            .definition(from)
            .ok_or_else(|| Error::NoApp(from.clone()))?;
        let app = &*definition.app;
        if !from.is_named_volume() {
            return Rewrite::of_own_volumes(app, to, is_unsized, view);
        }
        let [new] = to else {
            return Err(unfit(format!(
                "{} needs exactly one new name",
                from.shown()
            )));
        };
        let mut volume = GroupVolume::of(app);
        if is_unsized {
            volume.size_mib = None;
        }
        let name = from.shown();
        let mut apps = Vec::new();
        for id in view.apps.catalog.apps_mounting(&name) {
            let mut user = App::clone(&view.apps.catalog.app(id).expect("it is listed").app);
            let mounts = user.container.iter_mut().flat_map(|own| &mut own.mounts);
            for mount in mounts.filter(|mount| mount.volume == name) {
                mount.volume = new.id.shown();
            }
            apps.push(user);
        }
        Ok(Rewrite {
            volumes: Vec::from([volume.to_app(new.id.clone())]),
            removed: (!view.is_unused(from)).then(|| from.clone()),
            apps,
        })
    }

    fn of_own_volumes(
        app: &App,
        to: &[ConvertedVolume],
        is_unsized: bool,
        view: View<'_>,
    ) -> Result<Rewrite, Error> {
        let id = &app.id;
        let own = app.persistent_volumes();
        let mut volumes = Vec::new();
        let mut mounts = Vec::new();
        for (index, (name, space)) in own.iter().enumerate() {
            let Some(new) = target_for(app, name, to).filter(|_| to.len() == own.len()) else {
                let names = Vec::from_iter(own.iter().map(|(name, _)| name.as_str()));
                return Err(unfit(format!(
                    "an app cannot have both named volumes and its own, so each volume of {id} \
                     needs one new name. Their paths are: {}",
                    names.join(", ")
                )));
            };
            if space.disk != DiskKind::Root {
                return Err(unfit(format!(
                    "the volume {name} of {id} is on a disk of its own, but named volumes are on \
                     the agent's main disk: save it, and restore the file into a named volume"
                )));
            }
            // A rollback can leave a volume larger than its definition says.
            let granted = view
                .apps
                .services
                .get(id)
                .and_then(|service| service.granted(index));
            let granted_mib = granted.map_or(0, |size| size.milli().unsigned_abs() / 1000);
            let mut backup = app.backup.clone();
            if let Some(policy) = backup.as_mut().filter(|_| index > 0) {
                // The command only writes a copy of the first volume.
                policy.command = None;
                policy.test = None;
            }
            let volume = GroupVolume {
                name: String::new(),
                size_mib: (!is_unsized)
                    .then(|| space.size_mib.max(granted_mib).max(UNSIZED_MIB + 1)),
                backup: backup.map(|policy| VolumeBackup {
                    app: policy.has_commands().then(|| id.clone()),
                    policy,
                }),
            };
            volumes.push(volume.to_app(new.clone()));
            mounts.extend(mounts_for(app, name, new));
        }
        let mut changed = App {
            backup: None,
            disk_constraints: Vec::new(),
            ..app.clone()
        };
        let container = changed.container.as_mut().expect("it has volumes");
        container.mounts = mounts;
        let is_own = |path: &str| own.iter().any(|(name, _)| name == path);
        container.volumes.retain(|volume| match &volume.source {
            VolumeSource::Persistent(_) => false,
            VolumeSource::Host(path) => !is_own(path),
        });
        for volume in &container.volumes {
            if let VolumeSource::Host(path) = &volume.source
                && path
                    .trim_start_matches("./")
                    .split('/')
                    .next()
                    .is_some_and(is_own)
            {
                return Err(unfit(format!(
                    "{id} mounts {path}, but a named volume can only be mounted as a whole: \
                     change that first"
                )));
            }
        }
        Ok(Rewrite {
            volumes,
            removed: None,
            apps: Vec::from([changed]),
        })
    }
}

impl Record {
    fn conversion_mut(&mut self) -> &mut Conversion {
        self.conversion.as_mut().expect("it is a conversion")
    }
}

impl Running {
    /// Completes a conversion whose exchanges are all confirmed.
    pub(super) fn convert(&mut self, turn: &mut Turn<'_>) -> Result<(), String> {
        let record = &self.record;
        let Conversion {
            from,
            to,
            is_unsized,
            ..
        } = record.conversion.as_ref().expect("checked");
        // The number of instances, or a running deployment, may have changed since the plan.
        let refused = |error: Error| {
            let why = match error {
                Error::Invalid(problems) => {
                    Vec::from_iter(problems.into_iter().map(|one| one.message)).join(" ")
                }
                Error::Locked(_) => String::from(
                    "a deployment of its apps is in progress. Try again when that has ended",
                ),
                other => format!("{other}"),
            };
            format!("the definitions cannot be changed: {why}")
        };
        let rewrite = Rewrite::of(from, to, *is_unsized, turn.view()).map_err(refused)?;
        let definitions = turn
            .host
            .check_rewrite(&rewrite, turn.now)
            .map_err(refused)?;
        for (pair, definition) in record.pairs.iter().zip(&definitions) {
            let view = turn.view();
            let role = definition
                .app
                .group_role()
                .unwrap_or(&view.apps.config.role);
            let spare = view.volumes.spare(&pair.spare, view.apps);
            if spare.is_none_or(|spare| spare.role != *role) {
                return Err(format!("the role of {} has changed", pair.owner));
            }
        }
        let spares = Vec::from_iter(record.pairs.iter().map(|pair| Arc::clone(&pair.spare)));
        turn.order(Order::Convert {
            rewrite: &rewrite,
            source: &record.sources().next().expect("it was planned").key,
            spares: &spares,
        });
        self.record.conversion_mut().is_unsettled = false;
        self.enter(Phase::Starting, turn);
        Ok(())
    }

    pub(super) fn begin_undoing(&mut self, ending: Ending, turn: &mut Turn<'_>) {
        if self.record.common.phase != Phase::Undoing {
            self.record.conversion_mut().ending = Some(ending);
            self.enter(Phase::Undoing, turn);
        }
    }

    /// Returns why the conversion has ended, once nothing is left to undo.
    pub(super) fn advance_undoing(&mut self, turn: &mut Turn<'_>) -> Option<Ending> {
        if self.has_all_transfers() {
            let conversion = self.record.conversion_mut();
            conversion.is_unsettled = false;
            return conversion.ending.clone();
        }
        let view = turn.view();
        if !self
            .record
            .sources()
            .all(|one| view.volumes.has_record(&one.key, view.apps))
        {
            return Some(self.give_up());
        }
        if self.wait_ends.take_if(|at| *at <= turn.now.mono).is_some() {
            let record = &mut self.record;
            let ending = record
                .conversion_mut()
                .ending
                .clone()
                .expect("it is being undone");
            let text = record.result(&ending, view);
            record.common.finish(turn.now.wall, ending.outcome, &text);
            record.store(turn.step);
        }
        None
    }

    /// Settles a conversion that is being undone without learning where its data is.
    pub(super) fn give_up(&mut self) -> Ending {
        let conversion = self.record.conversion_mut();
        conversion.is_unsettled = false;
        conversion.is_doubtful = true;
        conversion.ending.clone().expect("it is being undone")
    }

    /// Continues an unsettled conversion after a time in which nothing has held its source.
    pub(super) fn resume_in_doubt(
        &mut self,
        inherited: Inheritance,
        ending: Ending,
        turn: &mut Turn<'_>,
    ) -> Option<Ending> {
        self.record.conversion_mut().is_doubtful = true;
        self.begin_undoing(ending, turn);
        self.record.store(turn.step);
        // Users have gone on with the source, or without it. A stale record must not undo that.
        let view = turn.view();
        let has_gone_on = self
            .record
            .sources()
            .any(|one| view.apps.has_task_on(&one.key) || view.current_set(&one.key).is_none());
        (inherited == Inheritance::EarlierRelease && has_gone_on).then(|| self.give_up())
    }
}
