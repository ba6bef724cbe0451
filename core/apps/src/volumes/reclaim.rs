//! Deletes kept volumes early if an app needs their disk space and [`Reclaim`] allows it.

use super::{Apps, Turn, Volumes};
use crate::Reclaim;
use crate::api::{DeletionCause, Deployment, Retention, VolumeState};
use crate::corrupt;
use crate::definition::{App, PathId, Version};
use crate::keys::{self, AUTHORS};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object, Rights, Verb};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};

/// The maximum number of authors (see `Authors`) for an app to reclaim the volumes of other apps.
/// With more authors, it reclaims only its own volumes.
const AUTHORS_MAX: usize = 8;

/// The permissions of an app's authors: the last caller who changed its definition, and everyone
/// who has scaled it since. Administrators are left out, because they may wipe every volume.
pub(super) type Authors = Vec<Rights>;

const NO_PERMISSION: &[Rights] = &[Rights {
    may: Vec::new(),
    roles: Vec::new(),
    apps: Vec::new(),
    jobs: Vec::new(),
    users: Vec::new(),
    secrets: Vec::new(),
    schedulers: Vec::new(),
    host_paths: Vec::new(),
    privileged: false,
    acls: None,
}];

/// Whether this author deploys without the permission to delete data, as a token for CI does.
fn only_deploys(author: &Rights) -> bool {
    author.may.contains(&Verb::Deploy) && !author.allows_some(Action::ManageData)
}

/// Loads, for each app, the stored permissions of the callers who last defined or scaled it. A new
/// leader needs them to decide whose unattached volumes may be deleted early when an app lacks disk
/// space.
pub(super) fn restore(entries: &Entries) -> Result<BTreeMap<PathId, Authors>, DecodeError> {
    let mut all = BTreeMap::new();
    for (name, bytes) in keys::with_prefix(entries, AUTHORS) {
        let id = PathId::parse(name).map_err(|_| corrupt(name))?;
        all.insert(id, wire::decode(bytes)?);
    }
    Ok(all)
}

fn needs_disk(app: &App) -> bool {
    app.is_resident() || !app.disk.is_zero()
}

impl Volumes {
    /// Records the caller's permissions for each app that `plan` creates or changes, as those of an
    /// *author* of the app. If the app later lacks disk space, the volumes of a removed app are
    /// deleted for it only if all its authors could have wiped them.
    pub(super) fn record_author(
        &mut self,
        plan: &Deployment,
        permissions: &Rights,
        turn: &mut Turn<'_>,
    ) {
        for app in &plan.apps {
            let Some(after) = &app.after else { continue };
            let is_scaled = app.before.as_ref().is_some_and(|before| {
                let instances = after.app.instances;
                let scaled = App {
                    instances,
                    ..App::clone(&before.app)
                };
                scaled == *after.app
            });
            // An app's authors are the callers who last defined or scaled it. A change that only
            // scales the app adds the caller to them. Any other change replaces all previous
            // authors.
            let mut authors = if is_scaled {
                self.authors_of(&app.id, turn.apps()).to_vec()
            } else {
                Vec::new()
            };
            let author = Rights {
                may: permissions.may.clone(),
                apps: permissions.apps.clone(),
                ..Rights::default()
            };
            // Do not record an administrator as an author. An administrator may wipe every volume,
            // so recording one would not restrict which volumes can be reclaimed.
            if !author.is_admin() && !authors.contains(&author) {
                authors.push(author);
            }
            if authors.len() > AUTHORS_MAX {
                // Bound the record's size by treating the authors as having no permissions.
                let mut merged = Rights::default();
                if authors.iter().any(only_deploys) {
                    // Keep the fact that protects the app's own volumes.
                    merged.may.push(Verb::Deploy);
                }
                authors = alloc::vec![merged];
            }
            if turn.apps().config.reclaim == Reclaim::Never || !needs_disk(&after.app) {
                // The authors of this app's changes are not tracked, so delete any that were
                // recorded. Tracking may resume later, and outdated authors must not count then.
                self.forget_authors(&app.id, turn);
                continue;
            }
            if authors == self.authors_of(&app.id, turn.apps()) {
                continue;
            }
            turn.step
                .put(keys::key(AUTHORS, &app.id), wire::encode(&authors));
            self.authors.insert(app.id.clone(), authors);
        }
    }

    /// Returns the permissions of an app's authors: the callers who last defined or scaled it. The
    /// app may reclaim a kept volume only if all of them could wipe it, so an empty list allows
    /// everything. An app without a record comes from an earlier release or an insecure cluster,
    /// and the `reclaim` setting decides for it.
    fn authors_of(&self, id: &PathId, apps: Apps<'_>) -> &[Rights] {
        match (self.authors.get(id), apps.config.reclaim) {
            (Some(authors), _) => authors,
            (None, Reclaim::Always) => &[],
            (None, Reclaim::ByPermission | Reclaim::Never) => NO_PERMISSION,
        }
    }

    pub(super) fn forget_authors(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        if self.authors.remove(id).is_some() {
            turn.step.delete(keys::key(AUTHORS, id));
        }
    }

    pub fn may_reclaim(&self, apps: Apps<'_>) -> bool {
        apps.config.reclaim != Reclaim::Never && !self.kept.is_empty()
    }

    /// Whether all users who wrote the app `waiting` have permission to wipe the volumes of the app
    /// `owner`.
    fn could_wipe(&self, waiting: &PathId, owner: &PathId, apps: Apps<'_>) -> bool {
        let authors = self.authors_of(waiting, apps);
        if waiting == owner {
            // Every other author, even an unknown one, needed `run` on this app to change it.
            return !authors.iter().any(only_deploys);
        }
        let object = Object::app(owner.as_str());
        let may_wipe = |permissions: &Rights| permissions.allows(Action::ManageData, &object);
        authors.iter().all(may_wipe)
    }

    /// Frees disk space for the `waiting` apps by deleting kept (unattached) volumes before they
    /// expire. For each agent that offers such volumes, finds the first app that would fit there
    /// without some of them and whose authors could wipe them, and deletes those, oldest first.
    pub(super) fn reclaim(&mut self, waiting: &[PathId], turn: &mut Turn<'_>) {
        if !self.may_reclaim(turn.apps()) {
            return;
        }
        let rescued_at = self.search.rescued_at();
        let mut offered: BTreeMap<AgentId, Vec<(Version, Arc<str>, PathId)>> = BTreeMap::new();
        for (key, agent_id) in turn.apps().pool.reservations() {
            // Never reclaim a spare volume: data is being copied into it, and it may hold the only
            // copy of that data. Nor one whose record is from a backup of the masters: a user may
            // have set it aside after that backup.
            if let Some(kept) = self.kept.get(&key)
                && kept.state != VolumeState::Spare
                && kept.retention == Retention::Timed
                && kept.agent_id == agent_id
                && rescued_at.is_none_or(|at| at < kept.since.0)
            {
                let volume = (kept.since, key, kept.owner.id().clone());
                offered.entry(agent_id).or_default().push(volume);
            }
        }
        // Start with the agent that has the oldest volume.
        let mut agents = Vec::from_iter(offered);
        agents.iter_mut().for_each(|(_, volumes)| volumes.sort());
        agents.sort_by(|(_, one), (_, other)| one.cmp(other));
        for (agent_id, volumes) in agents {
            let Some(agent) = turn.apps().pool.agent(&agent_id).cloned() else {
                continue;
            };
            let chosen = waiting.iter().find_map(|id| {
                let allowed = volumes
                    .iter()
                    .filter(|(_, _, owner)| self.could_wipe(id, owner, turn.apps()));
                let keys: Vec<Arc<str>> = allowed.map(|(_, key, _)| Arc::clone(key)).collect();
                turn.host
                    .volumes_to_reclaim(id, &agent, &keys, turn.now, turn.step)
            });
            for key in chosen.iter().flatten() {
                self.delete(key, DeletionCause::Reclaimed, turn);
                self.carry_out_deletion(key, &agent_id, turn);
            }
        }
    }
}
