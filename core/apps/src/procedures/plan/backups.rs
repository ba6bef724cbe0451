//! The choices of a restore from a backup: the volume, the backup and the agent.

use super::{Attached, Planner, place, refusal};
use crate::api::{AgentReport, Availability, Backup, Error, PlanWarning, Presence, RefusalReason};
use crate::definition::{PathId, Version};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl<'a> Planner<'a> {
    pub(super) fn backup_with_id(&self, id: &str) -> Result<&'a Arc<Backup>, Error> {
        let found = self.view.volumes.backup(id);
        let remaining = found.filter(|backup| {
            let of_app = self.view.volumes.backups_of_app(backup.owner.id());
            of_app.contains(backup)
        });
        remaining.ok_or_else(|| {
            let id = crate::plain_text(id);
            let message = format!("there is no backup {id}: `tepui volumes backups` lists them");
            refusal(RefusalReason::Missing, message)
        })
    }

    /// The volume from which the chosen backup was taken, or one whose host or data is lost, or the
    /// only one.
    pub(super) fn volume_for_backup(
        &self,
        chosen: Option<&Arc<Backup>>,
        warnings: &mut Vec<PlanWarning>,
    ) -> Result<Option<Attached<'a>>, Error> {
        if let Some(own) = chosen.and_then(|backup| self.attached(&backup.label.volume).ok()) {
            return Ok(Some(own));
        }
        let mut lost = Vec::from_iter(self.service.reservations());
        lost.retain(|(key, agent)| self.order.missing.contains(*key) || self.is_absent(&agent.id));
        match lost[..] {
            [only] => Ok(Some(only)),
            // Each call restores one, provided that the backup follows from it.
            [first, ..] if chosen.is_none() => {
                warnings.push(PlanWarning::SeveralLost(lost.len()));
                Ok(Some(first))
            }
            _ => self.only_volume(),
        }
    }

    /// The newest backup of the replaced volume. Without a volume, the newest of the app.
    pub(super) fn newest_backup(
        &self,
        replaced: Option<Attached<'_>>,
        warnings: &mut Vec<PlanWarning>,
    ) -> Result<&'a Arc<Backup>, Error> {
        let id = &self.app.id;
        let volumes = self.view.volumes;
        let mut of_app = volumes.backups_of_app(id);
        let Some(newest) = Backup::newest(of_app.iter().copied()) else {
            let message =
                format!("{id} has no backup: `tepui volumes backups` lists those of all apps");
            return Err(refusal(RefusalReason::Missing, message));
        };
        let Some((key, _)) = replaced else {
            return Ok(newest);
        };
        let Some(backup) = volumes.backup_for_restore(id, key, self.view.apps) else {
            let message = format!(
                "the volume {key} has no backup of its own: choose one of `tepui volumes backups \
                 {id}` by its ID"
            );
            return Err(refusal(RefusalReason::Missing, message));
        };
        // An app that has started empty soon has a backup of its own, which lacks the earlier data.
        // With several instances, an earlier volume may have belonged to another one.
        of_app.retain(|one| one.label.volume != *key);
        if backup.label.volume == *key
            && self.service.reservations().nth(1).is_none()
            && let Some(earlier) = Backup::newest(of_app)
        {
            warnings.push(PlanWarning::EarlierData(Arc::clone(earlier)));
        }
        Ok(backup)
    }

    /// Fails if the backup cannot be read now, and names the next one. Only a user may choose that.
    /// `into` is the app or volume that is restored, which need not be the backup's own.
    pub(super) fn refuse_unreadable(&self, backup: &Backup, into: &PathId) -> Result<(), Error> {
        let volumes = self.view.volumes;
        let host = place(&backup.agent);
        let why = match volumes.availability(backup) {
            Availability::Damaged => {
                let why = volumes.damage_of(backup).map_or("", String::as_str);
                format!("it is damaged: {}", why.trim_end_matches('.'))
            }
            Availability::Missing if backup.repository.is_some() => {
                String::from("the place for backups no longer has it")
            }
            // The place may respond again, and the attempt harms nothing.
            _ if backup.repository.is_some() => return Ok(()),
            Availability::Missing => format!("{host} no longer has it"),
            Availability::Unreachable => format!("{host} does not respond"),
            Availability::Unknown if self.is_absent(&backup.agent.id) => {
                format!("{host} does not respond")
            }
            Availability::Unknown | Availability::Available => return Ok(()),
        };
        let advice = volumes.other_backup(backup, into);
        let advice = advice.unwrap_or_else(|| "Its volume has no other available backup".into());
        let message = format!(
            "the backup {} ({}) cannot be read, because {why}. {advice}",
            backup.short_id(),
            Version(backup.label.taken_at)
        );
        Err(refusal(RefusalReason::Unavailable, message))
    }

    /// Fails if this app would mount a volume over files that the backup has in the one around it.
    pub(super) fn refuse_uncovered_mount(&self, backup: &Backup) -> Result<(), Error> {
        let key = &backup.label.volume;
        // Each change of the app has been checked against its own volumes.
        if self.attached(key).is_ok() {
            return Ok(());
        }
        // An app with the backup's id may have been created after that volume's was destroyed.
        let source = match self.volumes.iter().find(|one| one.key == *key) {
            Some(volume) => Some(Arc::clone(&volume.definition)),
            None => self.view.definition(backup.owner.id()),
        };
        match source.and_then(|source| self.app.uncovered_mount(&source.app)) {
            Some(problem) => {
                let id = &self.app.id;
                let why = problem.message;
                let message = format!("change {id} first. In the app of this backup, {why}");
                Err(refusal(RefusalReason::Unfit, message))
            }
            None => Ok(()),
        }
    }

    /// Chooses the first agent that can run the instance: its current one, the one with the backup,
    /// or any other.
    pub(super) fn choose_target(
        &self,
        backup: &Backup,
        replaced: Option<Attached<'_>>,
    ) -> Result<&'a AgentReport, Error> {
        let mut candidates = Vec::from_iter(&self.order.agents);
        candidates.retain(|report| report.presence == Presence::InUse);
        candidates.sort_by_cached_key(|report| {
            let id = &report.agent.id;
            // The other instances should not fail together with this one.
            let mut own = self.service.reservations();
            let has_other = own.any(|(key, agent)| {
                agent.id == *id && replaced.is_none_or(|(replaced, _)| replaced != key)
            });
            let is_current = replaced.is_some_and(|(_, agent)| agent.id == *id);
            (has_other, !is_current, backup.agent.id != *id)
        });
        let mut first_refusal = None;
        for report in candidates {
            match self.restore_target(&report.agent.id, replaced) {
                Ok(target) => return Ok(target),
                Err(why) => first_refusal = first_refusal.or(Some(why)),
            }
        }
        Err(match first_refusal {
            Some(why) => {
                let message = format!("{why}. No other agent was found either");
                refusal(RefusalReason::Unfit, message)
            }
            None => refusal(RefusalReason::Unavailable, "no agent is in use".into()),
        })
    }
}
