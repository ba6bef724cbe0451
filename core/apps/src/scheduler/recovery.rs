//! Starts the restores that the [volumes machine](crate::volumes) chooses after the loss of all
//! hosts, and tells it their results. Also refuses what a trial cluster must not do.

use super::{Services, Turn};
use crate::api::{
    AgentReport, Answer, BackupRequest, Error, PlaceRequest, PlaceView, ProcedureOrder,
    ProcedureRequest, RecoveryRequest, RecoveryView, RefusalReason, Reply, Request,
};
use crate::definition::PathId;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::procedure::{Kind, Phase, ProcedureId, Start, TIMEOUT_MAX};

/// The maximum number of restores that copy data at a time.
const COPYING_MAX: usize = 3;
/// See [`ProcedureOrder::wait`]. The new hosts have yet to pull the images.
const WAIT: Duration = Duration::from_secs(1800);

impl Services {
    /// The place for backups outside the cluster, if there is one.
    #[must_use]
    pub fn backup_place(&self) -> Option<PlaceView> {
        self.volumes.backup_place(self.apps_for_volumes())
    }

    /// Set until all volumes are restored after the loss of all hosts.
    #[must_use]
    pub fn recovery(&self) -> Option<RecoveryView> {
        self.volumes.recovery()
    }

    pub(super) fn refuse_in_trial(&self, request: &Request) -> Result<(), Error> {
        let message = match request {
            _ if !self.shared.config.is_trial => return Ok(()),
            Request::Backups(
                BackupRequest::Make(_)
                | BackupRequest::Wipe(_)
                | BackupRequest::Place(PlaceRequest::Set(_) | PlaceRequest::SaveState),
            ) => "A trial cluster only reads backups. Run this in the real cluster.",
            Request::Subscribe(_) => "A trial cluster sends no events. Read /v2/events instead.",
            _ => return Ok(()),
        };
        Err(Error::Refused(RefusalReason::Unfit, message.into()))
    }

    pub(super) fn ask_recovery(&mut self, request: RecoveryRequest, turn: &mut Turn<'_>) -> Answer {
        match request {
            RecoveryRequest::Begin { url, hosts } => {
                self.with_volumes(turn, |volumes, turn| {
                    volumes.begin_recovery(url, hosts, turn)
                })?;
                self.with_routing(turn, crate::routing::Routing::forget_earlier_hosts);
                self.forget_image_hosts(turn);
            }
            RecoveryRequest::Continue => {
                self.with_volumes(turn, crate::volumes::Volumes::continue_recovery)?;
            }
            RecoveryRequest::Advance(agents) => self.advance_recovery(agents, turn),
        }
        Ok(Reply::Done)
    }

    fn advance_recovery(&mut self, agents: Vec<AgentReport>, turn: &mut Turn<'_>) {
        self.with_volumes(turn, |volumes, turn| volumes.update_recovery(&agents, turn));
        let now = turn.now;
        // After a success, the lost volume is no longer among these.
        for (key, id) in self.volumes.recovering() {
            let procedure = self.procedure(now, &id).map(|one| one.view.procedure);
            if procedure.as_ref().is_none_or(|one| !one.is_running()) {
                let result = procedure.and_then(|one| one.end);
                let why = result.map_or_else(String::new, |result| result.text);
                self.volumes.on_recovery_attempt(&key, Err(why), now.mono);
            }
        }
        let mut copying = self.procedures(now);
        copying.retain(|one| {
            one.view.procedure.is_running() && one.view.procedure.phase != Phase::Starting
        });
        if copying.len() >= COPYING_MAX {
            return;
        }
        let is_busy = |id: &PathId| copying.iter().any(|one| one.apps.contains(id));
        let apps = self.apps_for_volumes();
        let Some((key, work)) = self.volumes.next_recovery(&agents, is_busy, now.mono, apps) else {
            return;
        };
        let id = ProcedureId::of(Kind::Restore, self.shared.rng.next_u64() as u32);
        let order = ProcedureOrder {
            start: Start {
                id: id.clone(),
                author: None,
                timeout: TIMEOUT_MAX,
            },
            work,
            wait: WAIT,
            // A deployment that was in progress cannot finish without the data.
            force: true,
            dry_run: false,
            // Only an administrator has the recovery key.
            keeps_set_id: true,
            agents,
            missing: BTreeSet::new(),
        };
        let started = self.ask_procedures(ProcedureRequest::Start(Arc::new(order)), turn);
        let result = started.map(|_| id).map_err(|error| error.to_string());
        self.volumes.on_recovery_attempt(&key, result, now.mono);
    }
}
