//! The checks before a conversion, and the advice about the user's file.

use super::super::messages::names;
use super::super::{Host, Rewrite};
use super::capacity::Demand;
use super::{Planned, Planner, place, refusal};
use crate::api::{
    ConvertedVolume, Error, ExchangedVolume, PlannedCopy, Presence, RefusalReason, VolumePlan,
    VolumeSet,
};
use crate::definition::{App, PathId};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::time::Now;
use tepui_workload::Container;

fn unfit(message: String) -> Error {
    refusal(RefusalReason::Unfit, message)
}

impl Planner<'_> {
    pub(super) fn plan_conversion(
        &self,
        to: &[ConvertedVolume],
        is_unsized: bool,
        host: &dyn Host,
        now: Now,
    ) -> Result<Planned, Error> {
        let id = &self.app.id;
        let source = self.convertible_volume()?;
        let rewrite = Rewrite::of(id, to, is_unsized, self.view)?;
        self.refuse_taken_names(&rewrite)?;
        for app in &rewrite.apps {
            // Even with `force`: the deployment that the last step would cancel is not known yet.
            if self.view.deployments.plan_locking(&app.id).is_some() {
                let message = format!("{} is being deployed: wait, or roll it back", app.id);
                return Err(refusal(RefusalReason::Deploying, message));
            }
        }
        let definitions = host.check_rewrite(&rewrite, now)?;
        let agent_id = &source.agent.id;
        let is_in_use = self
            .report(agent_id)
            .is_some_and(|one| one.presence == Presence::InUse);
        if !is_in_use || self.view.shared.evacuation_of(agent_id).is_some() {
            let state = if is_in_use {
                "being drained".into()
            } else {
                self.state_of(agent_id)
            };
            let message = format!(
                "the data is on {}, which is {state}: bring it back into use, or move the volume \
                 first",
                place(&source.agent)
            );
            return Err(refusal(RefusalReason::Unavailable, message));
        }
        let target = self.target(agent_id, "--to")?;
        let demand = Demand {
            apps: Vec::new(),
            volumes: rewrite.volumes.iter().collect(),
            disk_advice: "The size is reserved twice for a moment: convert it without a size, and \
                          set the size afterwards",
        };
        self.refuse_lacking(target, &demand)?;
        let mut apps = BTreeSet::from_iter(rewrite.apps.iter().map(|app| app.id.clone()));
        let mut closed = Vec::new();
        if id.is_named_volume() {
            apps.extend(self.view.apps_mounting(id));
            closed.push(id.clone());
        }
        let mut copies = Vec::new();
        let mut exchanges = Vec::new();
        for (definition, persistence_id) in definitions.into_iter().zip(source.ids()) {
            copies.push(PlannedCopy {
                app: definition.app.id.clone(),
                backup: None,
                replaced: Some(self.describe((&source.key, &source.agent))),
                has_instance: rewrite.apps.iter().any(|app| app.instances > 0),
            });
            let from = ExchangedVolume {
                role: source.role.clone(),
                id: persistence_id,
            };
            exchanges.push((definition, from));
        }
        let advice = format!(
            "{}{}",
            self.file_advice(&rewrite),
            self.backup_advice(&rewrite)
        );
        let plan = VolumePlan {
            copies,
            apps: apps.into_iter().collect(),
            advice: Some(advice),
            ..self.empty_plan(agent_id)
        };
        Ok(Planned {
            plan,
            closed,
            exchanges,
        })
    }

    fn convertible_volume(&self) -> Result<VolumeSet, Error> {
        let id = &self.app.id;
        let name = id.shown();
        if self.app.pod.is_some() {
            return Err(unfit(format!(
                "{id} is a pod, and pods cannot mount named volumes"
            )));
        }
        // With a named volume, the agent sorts the mounts.
        if let Some(container) = &self.app.container
            && let Some(path) = container.hidden_mounts(self.app.conventions()).next()
        {
            let why = Container::why_hidden(path);
            return Err(unfit(format!("change {id} first. {why}")));
        }
        let volumes = self.view.current_volumes(id);
        if self.app.most_instances() > 1 || volumes.len() > 1 {
            return Err(unfit(format!(
                "{id} has several instances or a volume for each, but all instances would share \
                 one named volume: scale it to 1, and wipe or set aside its other volumes"
            )));
        }
        let Some(source) = volumes
            .first()
            .and_then(|(key, _)| self.view.current_set(key))
        else {
            return Err(unfit(format!(
                "{name} has no data yet: just change its definition"
            )));
        };
        if source.count != self.app.persistent_volumes().len() {
            return Err(unfit(format!(
                "{id} has not received all its volumes yet: start it first"
            )));
        }
        if self.view.volumes.hold_of_volumes(id).is_some() {
            let message = format!("it is not decided which data {name} uses: see `tepui status`");
            return Err(refusal(RefusalReason::Unavailable, message));
        }
        Ok(source)
    }

    fn refuse_taken_names(&self, rewrite: &Rewrite) -> Result<(), Error> {
        for new in &rewrite.volumes {
            let name = new.id.shown();
            if !new.id.is_named_volume() {
                return Err(unfit(format!("{name} is not the name of a volume")));
            }
            let mut listed = self.volumes.iter();
            if self.view.definition(&new.id).is_some()
                || listed.any(|one| one.definition.app.id == new.id)
            {
                return Err(unfit(format!(
                    "the volume {name} exists: choose another name, or remove it from its group \
                     and wipe it"
                )));
            }
            let is_inside = |app: &&App| new.id.group().is_some_and(|own| own.contains(&app.id));
            if let Some(app) = rewrite.apps.iter().find(|app| !is_inside(app)) {
                return Err(unfit(format!(
                    "{} cannot mount {name}: choose a name in a group that contains the app",
                    app.id
                )));
            }
        }
        Ok(())
    }

    /// Says what the user must change so that the file describes the new definitions.
    fn file_advice(&self, rewrite: &Rewrite) -> String {
        let from = &self.app.id;
        let mut changes = Vec::new();
        for new in &rewrite.volumes {
            let size = match new.is_unsized_volume() {
                true => String::new(),
                false => format!("size: {}Mi", new.volume_mib()),
            };
            let group = new.id.group().unwrap_or_else(PathId::root);
            changes.push(format!(
                "add `{}: {{{size}}}` to `volumes` of {group}",
                new.short_name()
            ));
        }
        let first = &rewrite.volumes[0];
        if from.is_named_volume() {
            changes.push(format!("remove `{}`", self.app.short_name()));
            changes.push(format!(
                "write `volume: {}` in each mount of it, also in jobs",
                first.id.shown()
            ));
        } else {
            let mounts = rewrite.apps.iter().flat_map(App::mounts);
            let entries = Vec::from_iter(mounts.map(|mount| {
                let access = if mount.read_only {
                    ", readOnly: true"
                } else {
                    ""
                };
                format!(
                    "`{{volume: {}, path: {}{access}}}`",
                    mount.volume, mount.container_path
                )
            }));
            changes.push(format!(
                "replace the persistent volumes of {from} with {}",
                entries.join(", ")
            ));
        }
        if self.app.backup.is_some() {
            let new = names(rewrite.volumes.iter().map(|one| &one.id));
            let app = first
                .backup_app()
                .map(|app| format!(", with `app: {app}` for its command"));
            changes.push(format!("move `backup` to {new}{}", app.unwrap_or_default()));
        }
        format!(
            "Change your file before you deploy it again: {}.",
            changes.join("; ")
        )
    }

    /// The sentence about existing backups, with a leading space.
    fn backup_advice(&self, rewrite: &Rewrite) -> String {
        let from = self.app.id.shown();
        if self.view.volumes.backups_of_app(&self.app.id).is_empty() {
            return String::new();
        }
        let usage = match &rewrite.volumes[..] {
            [only] => format!(
                "`tepui volumes restore {} --backup ID` restores one",
                only.id.shown()
            ),
            _ => "each has all volumes, so save it and import its directories separately".into(),
        };
        format!(" The backups stay listed under {from} until you wipe them: {usage}.")
    }
}
