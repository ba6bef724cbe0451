//! The plans for named volumes. The volumes of a set always end up on one agent.

use super::super::Scope;
use super::capacity::Demand;
use super::{Planned, Planner, place, refusal};
use crate::Reclaim;
use crate::api::{
    AgentReport, Backup, Error, PlanWarning, PlannedCopy, Presence, RefusalReason, RestoreSource,
    VolumePlan,
};
use crate::definition::{Definition, PathId};
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_workload::Agent;

/// A named volume of the set.
struct Member {
    definition: Arc<Definition>,
    /// The key and the agent of its data.
    volume: Option<(Arc<str>, Arc<Agent>)>,
}

impl Member {
    fn id(&self) -> &PathId {
        &self.definition.app.id
    }

    fn agent(&self) -> Option<&Arc<Agent>> {
        Some(&self.volume.as_ref()?.1)
    }

    /// Whether it has data on another agent than this one.
    fn is_away_from(&self, agent_id: &AgentId) -> bool {
        self.agent().is_some_and(|own| own.id != *agent_id)
    }
}

impl<'a> Planner<'a> {
    /// The volumes of the set. The one that the user has named is the first.
    fn members(&self, scope: &Scope) -> Vec<Member> {
        let mut members = Vec::new();
        for id in &scope.owners {
            if let Some(definition) = self.view.definition(id) {
                let volume = self.view.current_volumes(id).pop();
                members.push(Member { definition, volume });
            }
        }
        members.sort_by_key(|member| *member.id() != self.app.id);
        members
    }

    pub(super) fn plan_set_move(&self, scope: &Scope, to: &AgentId) -> Result<Planned, Error> {
        let members = self.members(scope);
        // A volume without data is created on the agent of the others.
        let mut moved = Vec::from_iter(members.iter().filter(|one| one.is_away_from(to)));
        if members.iter().all(|member| member.volume.is_none()) {
            moved.push(&members[0]);
        }
        if moved.is_empty() {
            return Ok(self.empty_plan(to).into());
        }
        for member in &moved {
            if let Some(agent) = member.agent().filter(|agent| self.is_absent(&agent.id)) {
                let message = format!(
                    "the data is on {}, which is {}: bring it back, or restore it with `tepui \
                     volumes restore {} --agent AGENT`",
                    place(agent),
                    self.state_of(&agent.id),
                    member.id().shown()
                );
                return Err(refusal(RefusalReason::Unavailable, message));
            }
        }
        let target = self.target(to, "--to")?;
        let mut planned = self.replace_members(&moved, target)?;
        for copy in &mut planned.plan.copies {
            if let Some(replaced) = &mut copy.replaced {
                replaced.kept_for = self.view.volumes.time_for_copied(&copy.app, self.view.apps);
                replaced.may_be_reclaimed =
                    replaced.kept_for.is_some() && self.view.apps.config.reclaim != Reclaim::Never;
            }
        }
        Ok(planned)
    }

    pub(super) fn plan_set_restore(
        &self,
        scope: &Scope,
        from: &RestoreSource,
        agent: Option<&AgentId>,
        replace: Option<&[Arc<str>]>,
    ) -> Result<Planned, Error> {
        let members = self.members(scope);
        let own = members[0].volume.as_ref();
        if replace.is_some_and(|keys| !keys.iter().eq(own.map(|(key, _)| key))) {
            let message = format!("{} has another volume now: try again", self.app.id.shown());
            return Err(refusal(RefusalReason::Unfit, message));
        }
        let mut warnings = Vec::new();
        let backup = match from {
            RestoreSource::Backup(id) => Some(self.backup_with_id(id)?),
            RestoreSource::NewestBackup => Some(self.newest_named(&members[0], &mut warnings)?),
            RestoreSource::Upload | RestoreSource::Import => None,
        };
        if let Some(backup) = backup {
            self.refuse_unreadable(backup, &self.app.id)?;
        }
        let mut homes = members.iter().filter_map(Member::agent);
        let home = homes.find(|home| !self.is_absent(&home.id));
        let mut planned = match agent.or(home.map(|home| &home.id)) {
            Some(agent_id) => self.restore_set_on(&members, agent_id)?,
            None => self.restore_set_anywhere(&members, backup)?,
        };
        let plan = &mut planned.plan;
        plan.backup = backup.cloned();
        plan.copies[0].backup = backup.cloned();
        plan.warnings.extend(warnings);
        Ok(planned)
    }

    /// Plans the restore of the first member, and of those that are lost on other agents.
    fn restore_set_on(&self, members: &[Member], to: &AgentId) -> Result<Planned, Error> {
        let target = self.target(to, "--agent")?;
        let name = self.app.id.shown();
        let mut restored = Vec::from([&members[0]]);
        let mut backups = Vec::new();
        for member in members[1..].iter().filter(|member| member.is_away_from(to)) {
            let (key, agent) = member.volume.as_ref().expect("it has data");
            let other = member.id().shown();
            if !self.is_absent(&agent.id) {
                let message = format!(
                    "{name} must be on the host of {other}, which is {}: restore it there, or run \
                     `tepui volumes move {other} --to {}` first",
                    place(agent),
                    target.name
                );
                return Err(refusal(RefusalReason::Unfit, message));
            }
            let Ok(backup) = self.newest_named(member, &mut Vec::new()) else {
                let message = format!(
                    "{name} must be on the host of {other}, which is lost with {} and has no \
                     backup. Bring that host back, or give up the data of {other} with `tepui \
                     volumes set-aside {key}`. You can restore a file into it afterwards",
                    place(agent)
                );
                return Err(refusal(RefusalReason::Missing, message));
            };
            self.refuse_unreadable(backup, member.id())?;
            restored.push(member);
            backups.push(backup);
        }
        let mut planned = self.replace_members(&restored, target)?;
        for (copy, backup) in planned.plan.copies[1..].iter_mut().zip(backups) {
            copy.backup = Some(Arc::clone(backup));
        }
        Ok(planned)
    }

    /// Chooses the first agent that suits the set, and prefers the one with the backup.
    fn restore_set_anywhere(
        &self,
        members: &[Member],
        backup: Option<&Arc<Backup>>,
    ) -> Result<Planned, Error> {
        let mut candidates = Vec::from_iter(&self.order.agents);
        candidates.retain(|report| report.presence == Presence::InUse);
        candidates.sort_by_key(|report| backup.is_none_or(|one| one.agent.id != report.agent.id));
        let mut first_refusal = None;
        for report in candidates {
            match self.restore_set_on(members, &report.agent.id) {
                Ok(planned) => return Ok(planned),
                Err(why) => first_refusal = first_refusal.or(Some(why)),
            }
        }
        Err(first_refusal
            .unwrap_or_else(|| refusal(RefusalReason::Unavailable, "no agent is in use".into())))
    }

    /// The newest backup of a member's current data, or else of its earlier data.
    fn newest_named(
        &self,
        member: &Member,
        warnings: &mut Vec<PlanWarning>,
    ) -> Result<&'a Arc<Backup>, Error> {
        let id = member.id();
        let volumes = self.view.volumes;
        let mut all = volumes.backups_of_app(id);
        let key = member.volume.as_ref().map(|(key, _)| key);
        let own = key.and_then(|key| volumes.backup_for_restore(id, key, self.view.apps));
        let Some(newest) = own.or_else(|| Backup::newest(all.iter().copied())) else {
            let message = format!(
                "{} has no backup: `tepui volumes backups` lists all",
                id.shown()
            );
            return Err(refusal(RefusalReason::Missing, message));
        };
        // A volume that has started empty soon has a backup of its own, without the earlier data.
        all.retain(|one| Some(&one.label.volume) != key);
        if Some(&newest.label.volume) == key
            && let Some(earlier) = Backup::newest(all)
        {
            warnings.push(PlanWarning::EarlierData(Arc::clone(earlier)));
        }
        Ok(newest)
    }

    /// Plans a new volume on `target` for each of these members, if it suits all their apps.
    fn replace_members(&self, members: &[&Member], target: &AgentReport) -> Result<Planned, Error> {
        let to = &target.agent.id;
        let mut apps = BTreeSet::new();
        let mut copies = Vec::new();
        for member in members {
            let own = self.view.apps_mounting(member.id());
            copies.push(PlannedCopy {
                app: member.id().clone(),
                backup: None,
                replaced: member
                    .volume
                    .as_ref()
                    .map(|(key, agent)| self.describe((key, agent))),
                has_instance: own.iter().any(|app| self.instances_of(app) > 0),
            });
            apps.extend(own);
        }
        let mut demand =
            Demand::of_volumes(members.iter().map(|one| &*one.definition.app).collect());
        for id in &apps {
            self.refuse_deployment(id)?;
            let Some(definition) = self.view.apps.catalog.app(id) else {
                continue;
            };
            let app = &*definition.app;
            // An app that stays on its agent reuses the CPUs and memory of its tasks.
            let named = self.view.apps.named;
            let stays = |name: &str| named.site(name).is_some_and(|site| site.agent.id == *to);
            // Only earlier tasks of the app may mount the members. It does not follow them then.
            let follows = (members.iter()).any(|one| app.access_to(&one.id().shown()).is_some());
            if follows && self.instances_of(id) > 0 && !app.mounted_names().into_iter().all(stays) {
                demand.apps.push((app, self.instances_of(id)));
            }
        }
        for loader in members
            .iter()
            .filter_map(|one| self.loader(&one.definition.app))
        {
            if demand.apps.iter().all(|(app, _)| app.id != loader.id) {
                demand.apps.push((loader, 1));
            }
        }
        self.refuse_lacking(target, &demand)?;
        let spares = self.own_spares();
        let plan = VolumePlan {
            copies,
            apps: apps.into_iter().collect(),
            warnings: spares
                .map(|spare| PlanWarning::OtherSpare(Arc::clone(&spare.key)))
                .collect(),
            ..self.empty_plan(to)
        };
        Ok(Planned {
            plan,
            closed: members.iter().map(|member| member.id().clone()).collect(),
            exchanges: Vec::new(),
        })
    }

    fn instances_of(&self, app: &PathId) -> usize {
        self.view.apps.services.get(app).map_or(0, Service::wanted)
    }
}
