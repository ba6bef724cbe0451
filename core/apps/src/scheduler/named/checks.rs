//! The rules for changes that depend on where the named volumes are, their sizes and their users.

use super::Services;
use crate::api::{AppDifference, Error};
use crate::catalog::{Connected, Layout, Proposal};
use crate::definition::{Access, Definition, PathId};
use crate::service::needs;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::model::NAMED_VOLUMES_MAX;
use tepui_workload::{Census, Condition};

fn refuse(message: String) -> Result<(), Error> {
    Err(Error::invalid("/volumes", message))
}

/// Refuses a set without a host if one constraint requires a value that another one rules out.
fn check_common_host(set: &Connected<'_>) -> Result<(), Error> {
    let all = set.apps.values().flat_map(|one| &one.app.constraints);
    let mut conditions = Vec::new();
    let mut required = BTreeMap::new();
    for constraint in BTreeSet::from_iter(all) {
        let Ok(condition) = Condition::of(constraint) else {
            continue;
        };
        if let Condition::Equals(text, number) = &condition {
            let values = (constraint, Arc::clone(text), number.clone());
            required.entry(&constraint.field).or_insert(values);
        }
        conditions.push((constraint, condition));
    }
    for (constraint, condition) in &conditions {
        let Some((other, text, number)) = required.get(&constraint.field) else {
            continue;
        };
        let mut values = number.iter().chain([text]);
        if !values.any(|value| condition.accepts(Some(value))) {
            return refuse(format!(
                "Apps with common volumes run on one host, but none can satisfy both {other} and \
                 {constraint}. Change these constraints, or give the apps separate volumes."
            ));
        }
    }
    Ok(())
}

impl Services {
    pub(in crate::scheduler) fn check_named(&self, proposal: &Proposal) -> Result<(), Error> {
        if !proposal.concerns_named_volumes() {
            return Ok(());
        }
        let known = self.shared.named.statuses();
        let volumes = proposal.volumes.iter();
        let added = volumes.filter(|one| !known.contains_key(&one.id.shown()));
        if known.len() + added.count() > NAMED_VOLUMES_MAX {
            return refuse(format!(
                "There can be at most {NAMED_VOLUMES_MAX} named volumes, including unused ones. \
                 Wipe some."
            ));
        }
        for name in proposal.mounted_names() {
            self.check_handover(name, proposal)?;
        }
        self.check_limits(proposal)?;
        let layout = Layout::new(&self.catalog, &proposal.apps);
        self.check_fixed_ports(&layout, proposal)?;
        let mut checked = BTreeSet::new();
        for app in &proposal.apps {
            let Some(after) = app.after.as_ref().map(|after| &after.app) else {
                continue;
            };
            // A restore can split a set. That must not block the changes that do not cause it.
            let is_same = app.before.as_ref().is_some_and(|before| {
                before.app.mounted_names() == after.mounted_names()
                    && before.app.constraints == after.constraints
            });
            if let Some(mount) = after.mounts().first()
                && !is_same
                && !checked.contains(&mount.volume)
            {
                let set = layout.set_of(&mount.volume);
                self.check_one_host(&app.id, &set, proposal)?;
                checked.extend(set.volumes);
            }
        }
        Ok(())
    }

    /// The strongest access to the volume `name` that an app keeps until a deployment reaches it.
    /// An unfinished deployment may have left it with versions from before its stored one.
    fn access_until_reached(&self, app: &AppDifference, name: &str) -> Option<Access> {
        let service = self.services.get(&app.id)?;
        // The run of a step ends by itself.
        let is_service = |definition: &&Arc<Definition>| !definition.app.is_step();
        let launched = app.before.iter().chain(service.active()).filter(is_service);
        let tasks = service.tasks().all().values();
        let running = tasks.filter(|task| task.kill.is_none());
        let running = running.map(|task| &task.definition).filter(is_service);
        (launched.filter_map(|one| one.app.running_access_to(name)))
            .chain(running.filter_map(|one| one.app.access_to(name)))
            .max()
    }

    /// Refuses a deployment in which a new writer would wait forever, because the previous writer
    /// is only replaced in a later step.
    fn check_handover(&self, name: &str, proposal: &Proposal) -> Result<(), Error> {
        let order = proposal.stages.iter().zip(&proposal.ranks);
        let mut previous = Vec::new();
        let mut following = Vec::new();
        for (app, rank) in proposal.apps.iter().zip(order) {
            let Some(after) = &app.after else { continue };
            let entry = |access| (&app.id, rank, access);
            previous.extend(self.access_until_reached(app, name).map(entry));
            // A step stops the previous writer by itself.
            if !after.app.is_step() {
                following.extend(after.app.running_access_to(name).map(entry));
            }
        }
        for (next, next_rank, wanted) in &following {
            for (app, rank, access) in &previous {
                if rank > next_rank && access.conflicts_with(*wanted) {
                    return refuse(format!(
                        "{next} cannot start until {app} has stopped writing to the volume {name}, \
                         but the order of the definitions or its dependencies deploy that app \
                         later. Change {app} first, or scale it to 0."
                    ));
                }
            }
        }
        Ok(())
    }

    /// The host ports that the tasks of an app need by number.
    fn fixed_ports(&self, definition: &Definition) -> Vec<u16> {
        let mut ports = needs(definition, &self.shared.config).ports;
        ports.retain(|port| *port != 0 && definition.app.instances > 0);
        ports
    }

    /// Checks that no two apps of a changed set need the same port of their common host.
    fn check_fixed_ports(&self, layout: &Layout<'_>, proposal: &Proposal) -> Result<(), Error> {
        let mut checked = BTreeSet::new();
        let changed = proposal.apps.iter().filter_map(|app| app.after.as_ref());
        for mount in changed.filter_map(|after| after.app.mounts().first()) {
            if checked.contains(&mount.volume) {
                continue;
            }
            let set = layout.set_of(&mount.volume);
            let mut users = BTreeMap::new();
            for (id, definition) in &set.apps {
                for port in self.fixed_ports(definition) {
                    if users.insert(port, id).is_some_and(|other| other != id) {
                        return refuse(format!(
                            "The apps that share the volume {} run on one host, but two of them \
                             need its port {port}. Change one of these ports.",
                            mount.volume
                        ));
                    }
                }
            }
            checked.extend(set.volumes);
        }
        Ok(())
    }

    /// Checks that the volumes of `app`'s set are on one host, which all its apps accept.
    fn check_one_host(
        &self,
        app: &PathId,
        set: &Connected<'_>,
        proposal: &Proposal,
    ) -> Result<(), Error> {
        let named = &self.shared.named;
        let names = set.volumes.iter();
        let mut sites = names.filter_map(|name| Some((name, named.site(name)?)));
        let Some((name, site)) = sites.next() else {
            return check_common_host(set);
        };
        let host = &site.agent.hostname;
        if let Some((other, away)) = sites.find(|(_, one)| one.agent.id != site.agent.id) {
            return refuse(format!(
                "With this definition of {app}, the volumes {name} on {host} and {other} on {} \
                 must be on one host. Move one of them first: `tepui volumes move {other} --to \
                 {host}`.",
                away.agent.hostname
            ));
        }
        // The agent's attributes may have changed since the volume was created.
        let agent = self.shared.pool.agent(&site.agent.id);
        let agent = agent.unwrap_or(&site.agent);
        for (id, definition) in &set.apps {
            let census = Census::new(&definition.app.constraints).in_any_region();
            if census.matches(agent) {
                continue;
            }
            let who = if definition.version == proposal.version {
                id.as_str()
            } else {
                "another app"
            };
            return refuse(format!(
                "The constraints of {who} rule out {host}, which has the volume {name}. Change \
                 them, or move the volume first: `tepui volumes move {name} --to HOST`."
            ));
        }
        Ok(())
    }

    /// The space that counts against a limit: what the volume asks for, or has if that is more.
    fn counted_mib(&self, name: &str, definition: Option<&Arc<Definition>>) -> u64 {
        let wanted = definition.map_or(0, |one| one.app.volume_mib());
        let site = self.shared.named.site(name);
        wanted.max(site.map_or(0, |site| site.size_mib))
    }

    /// Applies [`crate::VolumeLimits`]. A group above its limit can still change, but not grow.
    fn check_limits(&self, proposal: &Proposal) -> Result<(), Error> {
        let limits = &self.shared.config.volume_limits;
        let mut affected = BTreeSet::new();
        for volume in &proposal.volumes {
            let Some(after) = &volume.after else { continue };
            let own = limits.of_volume(&volume.id);
            let was_unsized = volume.before.iter().any(|one| one.app.is_unsized_volume());
            if let Some((group, most)) = own.first()
                && after.app.is_unsized_volume()
                && !was_unsized
            {
                return refuse(format!(
                    "The volume {} needs a size, because an administrator has limited the named \
                     volumes of {group} to {most} MiB.",
                    volume.id.shown()
                ));
            }
            affected.extend(own);
        }
        if affected.is_empty() {
            return Ok(());
        }
        // The sizes before and after the change, by volume.
        let mut sizes: BTreeMap<PathId, (u64, u64)> = BTreeMap::new();
        for name in self.shared.named.statuses().keys() {
            if let Some(id) = PathId::of_volume_name(name) {
                let size = self.counted_mib(name, self.catalog.app(&id));
                sizes.insert(id, (size, size));
            }
        }
        for volume in &proposal.volumes {
            let (_, after) = sizes.entry(volume.id.clone()).or_default();
            *after = self.counted_mib(&volume.id.shown(), volume.after.as_ref());
        }
        for limit in &affected {
            let (group, most) = limit;
            let mut total_before = 0;
            let mut total_after = 0;
            for (id, (before, after)) in group.within(&sizes) {
                if limits.of_volume(id).contains(limit) {
                    total_before += before;
                    total_after += after;
                }
            }
            if total_after > total_before.max(*most) {
                return refuse(format!(
                    "The named volumes of {group} would have {total_after} MiB, including unused \
                     ones, but an administrator has limited them to {most} MiB. Choose smaller \
                     sizes, or wipe unused volumes."
                ));
            }
        }
        Ok(())
    }
}
