//! Tries on copies of the scheduler what would become of its operations after a timeout, a
//! cancellation, an election or a rescue. Random faults reach these cases in each phase too rarely.

use super::tracked::Tracked;
use crate::operator::model::Verdict;
use crate::site::{Context, Site};
use std::time::Duration;
use tepui_apps::{
    ProcedureRequest, Request, Retention, Services, UPLOAD_LEASE, VolumeProcedure, VolumeState,
};
use tepui_core::procedure::{Outcome, Phase, ProcedureId};
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::{Now, Wall};

const UNDOES: &str = "operations.a-failure-changes-nothing";
/// How long the result of a conversion waits for its agent.
const UNDOING_TAKES: Duration = Duration::from_secs(30);
/// How often new leaders start a copy again.
const RESTARTS_MAX: usize = 5;

/// A copy of the scheduler, with its own clock.
#[derive(Clone)]
struct Trial {
    services: Services,
    now: Now,
}

impl Trial {
    fn of(services: Services, now: Now) -> Trial {
        Trial { services, now }.after(Duration::ZERO)
    }

    fn after(mut self, time: Duration) -> Trial {
        self.now = Now {
            mono: self.now.mono + time,
            wall: Wall(self.now.wall.0 + time.as_millis() as i64),
        };
        self.services.on_tick(self.now, &mut Step::default());
        self
    }

    fn asked(mut self, request: ProcedureRequest) -> Trial {
        let request = Request::Procedures(request);
        drop((self.services).on_request(self.now, request, &mut Step::default()));
        self
    }

    fn operation(&self, id: &ProcedureId) -> Option<VolumeProcedure> {
        self.services.procedure(self.now, id)
    }

    /// `None` unless the operation runs.
    fn phase(&self, id: &ProcedureId) -> Option<Phase> {
        let own = self.operation(id)?.view.procedure;
        own.is_running().then_some(own.phase)
    }

    /// Checks that the operation leaves its phase in time, even if nothing else happens.
    fn check_wait(&self, one: &Tracked, view: &VolumeProcedure) -> Verdict {
        let Some(phase) = self.phase(&one.id) else {
            return Ok(());
        };
        let limit = match phase {
            Phase::Undoing => UNDOING_TAKES,
            Phase::Uploading if view.upload.is_some() => UPLOAD_LEASE.min(one.timeout),
            Phase::Uploading | Phase::Copying => one.timeout,
            _ => one.volumes.wait.min(one.timeout),
        };
        let later = self.clone().after(limit + Duration::from_millis(10));
        if later.phase(&one.id) == Some(phase) {
            let found = format!("{} would stay {} beyond {limit:?}", one.id, phase.name());
            return Err(("operations.end-by-their-deadline", found));
        }
        Ok(())
    }

    /// Checks that this new leader continues the operation, and repeats a copy into new spares.
    fn check_succession(&self, view: &VolumeProcedure) -> Verdict {
        let own = &view.view.procedure;
        let notes = own.notes.iter();
        let restarts = notes.filter(|note| note.text.contains("starts again"));
        if own.phase == Phase::Undoing
            || restarts.count() >= RESTARTS_MAX
            || own.time_left(self.now.wall) < Duration::from_secs(1)
        {
            return Ok(());
        }
        let after = self.operation(&own.id);
        let is_right = if own.phase == Phase::Copying && !view.is_unsettled {
            let listed = self.services.volumes();
            let mut spares = view.volumes.iter().map(|(spare, _)| spare);
            self.phase(&own.id) == Some(Phase::Preparing)
                && spares.all(|spare| listed.iter().all(|one| one.key != *spare))
        } else {
            after.as_ref().is_some_and(|after| {
                let new = &after.view.procedure;
                after.volumes == view.volumes
                    && new.phase != Phase::Undoing
                    && (new.end.iter()).all(|end| end.outcome == Outcome::Succeeded)
            })
        };
        if !is_right {
            let found = format!("a new leader would turn {view:?} into {after:?}");
            return Err(("operations.are-never-forgotten", found));
        }
        Ok(())
    }

    /// Checks that a cancellation keeps the sources, and the spares that may have the only copy.
    fn check_undoing(&self, view: &VolumeProcedure) -> Verdict {
        let id = &view.view.procedure.id;
        if view.view.procedure.phase == Phase::Starting {
            return Ok(());
        }
        let mut undone = self.clone().asked(ProcedureRequest::Cancel(id.clone()));
        if view.is_unsettled {
            undone = undone.after(UNDOING_TAKES + Duration::from_secs(1));
            undone = undone.asked(ProcedureRequest::Abandon(id.clone()));
        }
        let after = undone.services.volumes();
        for old in self.services.volumes() {
            let new = after.iter().find(|one| one.key == old.key);
            let mut pairs = view.volumes.iter();
            let is_right = match old.state {
                VolumeState::Spare if pairs.any(|(spare, _)| *spare == old.key) => match new {
                    Some(new) => {
                        view.is_unsettled
                            && new.state == VolumeState::Kept
                            && ![old.retention, new.retention].contains(&Retention::Timed)
                    }
                    None => !view.is_unsettled,
                },
                VolumeState::Attached if pairs.any(|(_, key)| key.as_ref() == Some(&old.key)) => {
                    new.is_some_and(|new| new.state == old.state)
                }
                _ => true,
            };
            if !is_right {
                let found = format!("undoing {id} would turn {old:?} into {new:?}");
                return Err((UNDOES, found));
            }
        }
        Ok(())
    }

    /// Checks that no operation continues under this leader, which has started from a backup.
    fn check_rescue(&self) -> Verdict {
        for view in self.services.procedures(self.now) {
            let own = &view.view.procedure;
            if own.is_running() && own.phase != Phase::Undoing {
                let found = format!("{} would continue after a rescue", own.id);
                return Err((UNDOES, found));
            }
        }
        Ok(())
    }
}

impl Site {
    /// Call this only when the leader's state is stored.
    pub(crate) fn try_futures(&self, cx: &Context<'_>) -> Verdict {
        let Some(((watched, now), term)) = cx.leader().zip(cx.leader_now()).zip(cx.term()) else {
            return Ok(());
        };
        let successor = |is_rescue| {
            let next = watched.successor(now, term + 1, is_rescue)?;
            Some(Trial::of(next, now))
        };
        let Some((live, next)) = watched.services().zip(successor(false)) else {
            return Ok(());
        };
        let live = Trial::of(live.clone(), now);
        for view in live.services.procedures(now) {
            if let Some(one) = self.operations.get(view.view.procedure.id.as_str())
                && view.view.procedure.is_running()
                && !one.is_void
            {
                live.check_wait(one, &view)?;
                live.check_undoing(&view)?;
                next.check_wait(one, &view)?;
                next.check_succession(&view)?;
            }
        }
        successor(true).map_or(Ok(()), |rescued| rescued.check_rescue())
    }
}
