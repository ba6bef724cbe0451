//! The checks and choices before a procedure starts. A dry run returns their result.

mod backups;
mod capacity;
mod conversion;
mod scratch;
mod sets;

use super::{Host, Scope, View, place, refusal};
use crate::Reclaim;
use crate::api::{
    AgentReport, Error, ExchangedVolume, PlanWarning, PlannedCopy, Presence, ProcedureOrder,
    RefusalReason, ReplacedVolume, RestoreSource, VolumePlan, VolumeState, VolumeView, VolumeWork,
};
use crate::definition::{App, Definition, PathId};
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::procedure::Kind;
use tepui_core::time::Now;
use tepui_workload::Agent;

/// The key and the agent of an attached volume.
type Attached<'a> = (&'a Arc<str>, &'a Arc<Agent>);

struct Planner<'a> {
    order: &'a ProcedureOrder,
    view: View<'a>,
    app: &'a App,
    service: &'a Service,
    /// The volumes of all apps.
    volumes: Vec<VolumeView>,
}

/// A plan, with the parts that users do not see.
pub(super) struct Planned {
    pub plan: VolumePlan,
    /// The named volumes whose data is replaced.
    pub closed: Vec<PathId>,
    /// For each copy of a conversion: its definition, and the volume whose directory it gets.
    pub exchanges: Vec<(Arc<Definition>, ExchangedVolume)>,
}

impl From<VolumePlan> for Planned {
    fn from(plan: VolumePlan) -> Planned {
        Planned {
            plan,
            closed: Vec::new(),
            exchanges: Vec::new(),
        }
    }
}

/// See [`crate::Services::agents_to_plan`].
pub fn agents_to_plan(work: &VolumeWork, view: View<'_>) -> BTreeSet<AgentId> {
    let mut agents = BTreeSet::new();
    let mut owners = Scope::of(work, view).owners;
    match work {
        VolumeWork::Move { volume, to } => {
            agents.insert(to.clone());
            agents.extend(view.apps.attached_agent(volume).map(|one| one.id.clone()));
            // The other instances of an app do not matter.
            owners.retain(PathId::is_named_volume);
        }
        VolumeWork::MoveNamed { to, .. } => drop(agents.insert(to.clone())),
        VolumeWork::Convert { .. } | VolumeWork::Test(_) => {}
        VolumeWork::Restore {
            app, from, agent, ..
        } => {
            agents.extend(agent.clone());
            let mut stored = Vec::new();
            if let RestoreSource::Backup(id) = from {
                stored.extend(view.volumes.backup(id));
            }
            for id in &owners {
                if id != app || *from == RestoreSource::NewestBackup {
                    stored.extend(view.volumes.backups_of_app(id));
                }
            }
            agents.extend(stored.iter().map(|backup| backup.agent.id.clone()));
        }
    }
    let volumes = owners.iter().flat_map(|id| view.current_volumes(id));
    agents.extend(volumes.map(|(_, agent)| agent.id.clone()));
    agents
}

fn missing(id: &PathId, kind: Kind, view: View<'_>) -> Error {
    let has_backups = kind == Kind::Restore && !view.volumes.backups_of_app(id).is_empty();
    let (mut message, remedy) = match id.is_named_volume() {
        true => (
            format!("there is no volume {}", id.shown()),
            "add it to `volumes` of its group",
        ),
        false => (
            format!("{}", Error::NoApp(id.clone())),
            "run its definition with `instances: 0`",
        ),
    };
    if has_backups {
        message.push_str(&format!(". It has backups: {remedy} first"));
    }
    refusal(RefusalReason::Missing, message)
}

/// Checks an order, and makes the choices that it leaves open.
pub(super) fn plan(
    order: &ProcedureOrder,
    scope: &Scope,
    host: &dyn Host,
    now: Now,
) -> Result<Planned, Error> {
    let view = host.view();
    let id = match &order.work {
        VolumeWork::Move { volume, .. } => {
            PathId::of_volume(volume).ok_or_else(|| Error::NoVolume(volume.as_ref().into()))?
        }
        work => work.app().expect("only a key can be invalid"),
    };
    let Some(definition) = view.definition(&id) else {
        return Err(missing(&id, order.work.kind(), view));
    };
    // An unused volume has no service, and neither has an app that waits for its first step.
    let without_volumes = Service::new(id.clone());
    let planner = Planner {
        order,
        view,
        app: &definition.app,
        service: view.apps.services.get(&id).unwrap_or(&without_volumes),
        volumes: view.volumes.volumes(view.apps),
    };
    planner.refuse_without_volume()?;
    let is_named = id.is_named_volume();
    let planned = match &order.work {
        VolumeWork::Move { volume, to } if !is_named => planner.plan_move(volume, to)?.into(),
        VolumeWork::Move { volume, .. } if view.current_set(volume).is_none() => {
            let key = crate::plain_text(volume);
            let message = format!("{key} is not the current volume of {}", id.shown());
            return Err(refusal(RefusalReason::Unfit, message));
        }
        VolumeWork::MoveNamed { .. } if !is_named => {
            return Err(refusal(
                RefusalReason::Unfit,
                format!("{id} is not a named volume"),
            ));
        }
        VolumeWork::Move { to, .. } | VolumeWork::MoveNamed { to, .. } => {
            planner.plan_set_move(scope, to)?
        }
        VolumeWork::Restore {
            from,
            agent,
            replace,
            ..
        } if is_named => {
            planner.plan_set_restore(scope, from, agent.as_ref(), replace.as_deref())?
        }
        VolumeWork::Restore {
            from,
            agent,
            replace,
            ..
        } => planner
            .plan_restore(from, agent.as_ref(), replace.as_deref())?
            .into(),
        VolumeWork::Convert { to, is_unsized, .. } => {
            planner.plan_conversion(to, *is_unsized, host, now)?
        }
        VolumeWork::Test(_) => planner.plan_test()?.into(),
    };
    planner.check_runners(&planned.plan)?;
    view.volumes.check_spares(planned.plan.copies.len())?;
    Ok(planned)
}

impl<'a> Planner<'a> {
    fn refuse_without_volume(&self) -> Result<(), Error> {
        if self.app.is_resident() {
            return Ok(());
        }
        let mut message = format!("{} has no persistent volume", self.app.id);
        if self.app.has_mounts() {
            let names = Vec::from_iter(self.app.mounted_names()).join(", ");
            message.push_str(&format!(
                " of its own. It mounts {names}: name one of those"
            ));
        }
        Err(refusal(RefusalReason::Unfit, message))
    }

    /// A plan that does nothing.
    fn empty_plan(&self, target: &AgentId) -> VolumePlan {
        VolumePlan {
            target: target.clone(),
            target_name: self.name_of(target),
            copies: Vec::new(),
            backup: None,
            apps: Vec::new(),
            advice: None,
            warnings: Vec::new(),
        }
    }

    fn plan_move(&self, key: &str, to: &AgentId) -> Result<VolumePlan, Error> {
        let id = &self.app.id;
        let source = self.attached(key)?;
        let (key, agent) = source;
        if agent.id == *to {
            return Ok(self.empty_plan(to));
        }
        self.refuse_deployment(id)?;
        let has_instance = self.service.needs_volume(key);
        let target = self.target(to, "--to")?;
        self.refuse_unfit(target, has_instance)?;
        let mut replaced = self.describe(source);
        if let Some(state) = &replaced.absence {
            let message = format!(
                "the data is on {}, which is {state}: bring it back, or restore a saved file with \
                 `tepui volumes restore {id} FILE --agent AGENT`",
                place(agent)
            );
            return Err(refusal(RefusalReason::Unavailable, message));
        }
        replaced.kept_for = self.view.volumes.time_for_copied(id, self.view.apps);
        replaced.may_be_reclaimed =
            replaced.kept_for.is_some() && self.view.apps.config.reclaim != Reclaim::Never;
        Ok(self.single_copy(target, Some(replaced), has_instance))
    }

    fn plan_restore(
        &self,
        from: &RestoreSource,
        agent: Option<&AgentId>,
        replace: Option<&[Arc<str>]>,
    ) -> Result<VolumePlan, Error> {
        let id = &self.app.id;
        if *from == RestoreSource::Import && self.app.persistent_volumes().len() > 1 {
            let message = format!(
                "{id} has several persistent volumes, but a tar file is for one: convert them to \
                 named volumes first"
            );
            return Err(refusal(RefusalReason::Unfit, message));
        }
        let mut warnings = Vec::new();
        let chosen = match from {
            RestoreSource::Backup(id) => Some(self.backup_with_id(id)?),
            RestoreSource::NewestBackup | RestoreSource::Upload | RestoreSource::Import => None,
        };
        let replaced = match replace {
            Some(keys) => self.named_volume(keys)?,
            None if from.is_uploaded() => self.only_volume()?,
            None => self.volume_for_backup(chosen, &mut warnings)?,
        };
        let backup = match from {
            RestoreSource::NewestBackup => Some(self.newest_backup(replaced, &mut warnings)?),
            RestoreSource::Backup(_) | RestoreSource::Upload | RestoreSource::Import => chosen,
        };
        if let Some(backup) = backup {
            self.refuse_unreadable(backup, id)?;
            self.refuse_uncovered_mount(backup)?;
        }
        self.refuse_deployment(id)?;
        let target = match (agent, backup, replaced) {
            (Some(agent_id), ..) => self.restore_target(agent_id, replaced)?,
            (None, Some(backup), _) => self.choose_target(backup, replaced)?,
            (None, None, Some((_, agent))) => self.restore_target(&agent.id, replaced)?,
            (None, None, None) => {
                let message = format!("{id} has no volume yet: add --agent");
                return Err(refusal(RefusalReason::Unfit, message));
            }
        };
        // A suspended app resumes on its first volume.
        let needed = self.app.instances.max(1) as usize;
        if let Some((key, _)) = replaced
            && self.service.task_on(key).is_none()
            && self.service.reservations().count() > needed
        {
            warnings.push(PlanWarning::MayStayIdle(Arc::clone(key)));
        }
        let has_instance = match replaced {
            Some((key, _)) => self.service.needs_volume(key),
            None => self.app.instances > 0,
        };
        let mut replaced = replaced.map(|volume| self.describe(volume));
        if let Some(old) = replaced.as_mut().filter(|old| old.absence.is_none()) {
            // It may have newer data than its replacement.
            old.kept_for = None;
            old.may_be_reclaimed = false;
        }
        let mut plan = self.single_copy(target, replaced, has_instance);
        plan.backup = backup.cloned();
        plan.copies[0].backup = backup.cloned();
        plan.warnings.extend(warnings);
        Ok(plan)
    }

    fn single_copy(
        &self,
        target: &AgentReport,
        replaced: Option<ReplacedVolume>,
        has_instance: bool,
    ) -> VolumePlan {
        let target_id = &target.agent.id;
        let mut warnings = Vec::new();
        // The scheduler starts an instance where its volume is, whatever its constraints say.
        let stays = replaced.iter().any(|one| one.agent.id == *target_id);
        let mut own = self.service.reservations();
        if !stays && let Some((key, _)) = own.find(|(_, agent)| agent.id == *target_id) {
            warnings.push(PlanWarning::SharesHost(Arc::clone(key)));
        }
        let spares = self.own_spares();
        warnings.extend(spares.map(|spare| PlanWarning::OtherSpare(Arc::clone(&spare.key))));
        VolumePlan {
            copies: vec![PlannedCopy {
                app: self.app.id.clone(),
                backup: None,
                replaced,
                has_instance,
            }],
            warnings,
            ..self.empty_plan(target_id)
        }
    }

    fn own_spares(&self) -> impl Iterator<Item = &VolumeView> {
        let all = self.volumes.iter();
        all.filter(|one| one.state == VolumeState::Spare && one.definition.app.id == self.app.id)
    }

    /// Describes a volume that may have newer data than its replacement, and so does not expire.
    fn describe(&self, (key, agent): Attached<'_>) -> ReplacedVolume {
        ReplacedVolume {
            key: Arc::clone(key),
            agent: Arc::clone(agent),
            has_task: self.view.apps.has_task_on(key),
            absence: self.is_absent(&agent.id).then(|| self.state_of(&agent.id)),
            kept_for: None,
            may_be_reclaimed: false,
        }
    }

    fn attached(&self, key: &str) -> Result<Attached<'a>, Error> {
        let found = self.service.reservations().find(|(own, _)| ***own == *key);
        found.ok_or_else(|| {
            let key = crate::plain_text(key);
            let message = format!("{key} is not attached to an instance of {}", self.app.id);
            refusal(RefusalReason::Unfit, message)
        })
    }

    fn named_volume(&self, keys: &[Arc<str>]) -> Result<Option<Attached<'a>>, Error> {
        let message = match keys {
            [key] => return self.attached(key).map(Some),
            [] if self.service.reservations().next().is_none() => return Ok(None),
            [] => format!("{} has a volume: name it with --replace ID", self.app.id),
            _ => String::from("a restore replaces one volume: repeat it for each"),
        };
        Err(refusal(RefusalReason::Unfit, message))
    }

    fn only_volume(&self) -> Result<Option<Attached<'a>>, Error> {
        if self.service.reservations().nth(1).is_some() {
            let message = format!(
                "{} has several volumes: choose with --replace ID. `tepui volumes` lists them",
                self.app.id
            );
            return Err(refusal(RefusalReason::Ambiguous, message));
        }
        Ok(self.service.reservations().next())
    }

    fn refuse_deployment(&self, id: &PathId) -> Result<(), Error> {
        if !self.order.force && self.view.deployments.plan_locking(id).is_some() {
            let message = format!("{id} is being deployed: wait, or add --force");
            return Err(refusal(RefusalReason::Deploying, message));
        }
        Ok(())
    }

    fn report(&self, id: &AgentId) -> Option<&'a AgentReport> {
        self.order.agents.iter().find(|one| one.agent.id == *id)
    }

    fn is_absent(&self, id: &AgentId) -> bool {
        let report = self.report(id);
        report.is_none_or(|report| report.presence == Presence::Absent)
    }

    fn state_of(&self, id: &AgentId) -> String {
        match self.report(id) {
            Some(report) => report.state.clone(),
            None => "no longer in the cluster".into(),
        }
    }

    fn name_of(&self, id: &AgentId) -> String {
        if let Some(report) = self.report(id) {
            return report.name.clone();
        }
        let mut own = self.service.reservations();
        match own.find(|(_, agent)| agent.id == *id) {
            Some((_, agent)) => place(agent),
            None => format!("{id}"),
        }
    }

    /// Checks the agent for a new volume. It must be in use, since other agents send no offers.
    /// `flag` is the one with which a user chooses another.
    fn target(&self, id: &AgentId, flag: &str) -> Result<&'a AgentReport, Error> {
        let name = self.name_of(id);
        if let Some(drain) = self.view.shared.evacuation_of(id) {
            let message = format!(
                "the operation {drain} is draining {name}, so it cannot get a new volume: choose \
                 another agent with {flag}, or run `tepui operations cancel {drain}`"
            );
            return Err(refusal(RefusalReason::Conflict, message));
        }
        match self.report(id) {
            Some(report) if report.presence == Presence::InUse => Ok(report),
            _ => {
                let message = format!(
                    "{name} is {}, so it cannot get a new volume: choose another agent with \
                     {flag}. `tepui agents` lists them",
                    self.state_of(id)
                );
                Err(refusal(RefusalReason::Unavailable, message))
            }
        }
    }

    fn restore_target(
        &self,
        id: &AgentId,
        replaced: Option<Attached<'_>>,
    ) -> Result<&'a AgentReport, Error> {
        let target = self.target(id, "--agent")?;
        // On the same agent, the new instance reuses the CPUs and memory of the previous one.
        let stays = replaced.is_some_and(|(_, agent)| agent.id == *id);
        let starts_instance = self.app.instances > 0 && !stays;
        self.refuse_unfit(target, starts_instance || self.loader(self.app).is_some())?;
        Ok(target)
    }
}
