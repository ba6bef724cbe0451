//! Hosts the [procedures machine](crate::procedures): passes inputs and queries to it, and applies
//! its orders.

use super::{Services, Turn};
use crate::Writes;
use crate::api::{
    Answer, Error, PlanWarning, ProcedureRequest, Transfer, VolumePlan, VolumeProcedure, VolumeWork,
};
use crate::definition::{Definition, PathId};
use crate::procedures::{self, Host, Order, Procedures, Rewrite, View};
use crate::service::ScratchVolume;
use crate::volumes::Input as ToVolumes;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::procedure::ProcedureId;
use tepui_core::time::{Now, Wall};
use tepui_workload::Needs;

impl Host for Services {
    fn view(&self) -> View<'_> {
        View {
            apps: self.apps_for_volumes(),
            volumes: &self.volumes,
            deployments: &self.deployments,
            shared: &self.shared,
        }
    }

    fn apply(&mut self, order: Order<'_>, now: Now, step: &mut Writes) {
        let turn = &mut Turn { now, step };
        match order {
            Order::Hold(app, key, id) => {
                self.touch_service(app, turn, |service, cx| service.stop_and_hold(key, id, cx));
            }
            Order::Release(app, key) => {
                self.touch_service(app, turn, |service, _| service.release_volume(key));
            }
            Order::HoldWhole(app, id) => {
                self.touch_service(app, turn, |service, _| service.hold(id));
            }
            Order::ReleaseWhole(app) => {
                self.touch_service(app, turn, |service, _| service.release_hold());
            }
            Order::ProtectSpare(key) => {
                self.with_volumes(turn, |machine, turn| machine.protect_spare(key, turn));
            }
            Order::KeepSpare(key) => {
                self.with_volumes(turn, |machine, turn| machine.keep_spare(key, turn));
            }
            Order::Convert {
                rewrite,
                source,
                spares,
            } => self.convert(rewrite, source, spares, turn),
            Order::Swap {
                spare,
                source: Some(source),
                has_same_data,
            } if self.apps_for_volumes().attached_agent(source).is_none() => {
                self.with_volumes(turn, |machine, turn| {
                    machine.swap_unused(spare, source, has_same_data, turn);
                });
            }
            Order::Probe(agent_id) => self.tell_volumes(ToVolumes::Probe(agent_id), turn),
            Order::DoubtBackup(id) => self.tell_volumes(ToVolumes::RestoreFailed(id), turn),
            Order::SuspectBackup(id) => self.tell_volumes(ToVolumes::RestoreMetDamage(id), turn),
            Order::KillScratch(task_id, agent_id) => {
                let kills = &mut self.shared.kills;
                kills.add(task_id.clone(), Some(agent_id.clone()), now.mono);
            }
            Order::RequestOffers => self.shared.pool.wake(),
            Order::DeleteSpare(key) => self.tell_volumes(ToVolumes::DeleteSpare(key), turn),
            Order::Swap {
                spare,
                source,
                has_same_data,
            } => {
                let attach = ToVolumes::Attach {
                    volumes: &BTreeSet::from([Arc::clone(spare)]),
                    replace: &BTreeSet::from_iter(source.cloned()),
                    has_same_data,
                };
                self.tell_volumes(attach, turn);
            }
        }
    }

    fn add_spare(
        &mut self,
        definition: &Definition,
        on: &AgentId,
        time: Duration,
        now: Now,
        step: &mut Writes,
    ) -> Arc<str> {
        let id = &definition.app.id;
        let mut version = definition.version;
        let is_new = self.catalog.archive.get(id, version).is_none();
        if is_new {
            // The change that defines the volume must not find its version taken.
            version = self.catalog.version();
            let provisional = Definition {
                version,
                ..definition.clone()
            };
            match self.catalog.archive.get(id, version) {
                Some(_) => self.catalog.archive.retain(id, version),
                None => self.catalog.archive.insert(&Arc::new(provisional), step),
            }
        }
        let key = self.with_volumes(&mut Turn { now, step }, |machine, turn| {
            machine.add_archived_spare(id, version, on, time, turn)
        });
        if is_new {
            // From now on, only the spare refers to it.
            self.catalog.archive.release(id, version, step);
        }
        key
    }

    fn check_rewrite(&self, rewrite: &Rewrite, now: Now) -> Result<Vec<Arc<Definition>>, Error> {
        self.new_volumes_of(rewrite, now)
    }

    fn launch_scratch(
        &mut self,
        app: &Definition,
        spare: &str,
        original: &str,
        on: &AgentId,
        now: Now,
    ) -> Option<TaskId> {
        let owner = Host::view(self).definition(&PathId::of_volume(spare)?)?;
        let volume = ScratchVolume {
            key: spare,
            agent_id: on,
            owner: &owner,
            original,
        };
        let service = self.services.get(&app.app.id)?;
        service.launch_scratch(app, &volume, now, &mut self.shared)
    }

    fn shrink_spare(&mut self, spare: &str, on: &AgentId, now: Now) -> bool {
        let pool = &mut self.shared.pool;
        let is_offered = pool.offers_volume(spare, on) == Some(true);
        if is_offered {
            pool.fit(now, spare, on, &Needs::default(), None);
        }
        is_offered
    }

    fn random(&mut self) -> u32 {
        self.shared.rng.next_u64() as u32
    }

    fn why_not_ready(&self, app: &PathId, now: Now) -> Option<String> {
        self.why_pending(now, app)
    }
}

impl Services {
    /// Calls one of the machine's entry points. Its orders reach the apps and the volumes machine,
    /// so the machine leaves the scheduler meanwhile.
    fn with_procedures<T>(
        &mut self,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Procedures, &mut procedures::Turn<'_>) -> T,
    ) -> T {
        let mut machine = core::mem::take(&mut self.procedures);
        let mut own = procedures::Turn {
            now: turn.now,
            step: turn.step,
            host: self,
        };
        let result = act(&mut machine, &mut own);
        self.procedures = machine;
        result
    }

    pub(super) fn ask_procedures(
        &mut self,
        request: ProcedureRequest,
        turn: &mut Turn<'_>,
    ) -> Answer {
        self.with_procedures(turn, |machine, turn| machine.request(request, turn))
    }

    pub(super) fn advance_procedures(&mut self, turn: &mut Turn<'_>) {
        self.with_procedures(turn, Procedures::advance);
    }

    /// Kills a scratch task that no procedure needs, such as one of an earlier leader.
    pub(super) fn on_scratch_status(&mut self, status: &TaskStatus, now: Now) {
        let is_needed = self.procedures.on_scratch_status(status);
        if status.state.is_over() || status.state == TaskState::Unreachable {
            // Its spare can only be shrunk or destroyed through an offer.
            self.shared.sweep(now);
        } else if !is_needed {
            let kills = &mut self.shared.kills;
            kills.add(status.task_id.clone(), status.agent_id.clone(), now.mono);
        }
    }

    /// Whether the driver must send [`ProcedureRequest::StartDueTest`].
    #[must_use]
    pub fn has_due_test(&self, now: Now) -> bool {
        self.procedures.due_test(now, Host::view(self)).is_some()
    }

    pub(super) fn check_procedures(&self) -> Result<(), String> {
        self.procedures.check(Host::view(self))
    }

    /// The warning about the secrets that are newer than a backup of this plan, if there are any.
    /// `set_at` tells when a secret got its value, which only the masters know.
    #[must_use]
    pub fn warning_about_secrets(
        &self,
        plan: &VolumePlan,
        set_at: &BTreeMap<String, Wall>,
    ) -> Option<PlanWarning> {
        let backups = plan.copies.iter().filter_map(|copy| copy.backup.as_ref());
        let taken_at = backups.map(|backup| backup.label.taken_at).min()?;
        let ids = plan.copies.iter().map(|copy| &copy.app).chain(&plan.apps);
        let apps = ids.filter_map(|id| self.catalog.app(id));
        let mut names = BTreeSet::from_iter(apps.flat_map(|one| one.app.secrets.names()));
        names.retain(|name| set_at.get(*name).is_some_and(|at| *at > taken_at));
        let names = Vec::from_iter(names.into_iter().map(String::from));
        (!names.is_empty()).then_some(PlanWarning::ChangedSecrets(names))
    }

    /// The running procedures about volumes and the latest ones that have ended, oldest first.
    #[must_use]
    pub fn procedures(&self, now: Now) -> Vec<VolumeProcedure> {
        self.procedures.list(self, now)
    }

    /// The procedure with this id.
    #[must_use]
    pub fn procedure(&self, now: Now, id: &ProcedureId) -> Option<VolumeProcedure> {
        self.procedures.get(id, self, now)
    }

    /// The work that agents must do for procedures, for [`crate::AgentJobs`]. Act on it only once
    /// the masters have stored this state.
    #[must_use]
    pub fn transfers(&self) -> Vec<Arc<Transfer>> {
        self.procedures.transfers().to_vec()
    }

    /// The agents that [`crate::ProcedureOrder::agents`] must describe for this work.
    #[must_use]
    pub fn agents_to_plan(&self, work: &VolumeWork) -> BTreeSet<AgentId> {
        procedures::agents_to_plan(work, Host::view(self))
    }

    /// The agents from or to which running procedures copy data, each with one such procedure.
    #[must_use]
    pub fn agents_of_procedures(&self) -> BTreeMap<AgentId, ProcedureId> {
        self.procedures.agents()
    }
}
