//! Plans intents, and applies each in one step. Both use the same [`Prepared`] changes, so a plan
//! cannot say one thing while the scheduler does another.

use super::changes::Prepared;
use super::{Services, Turn};
use crate::api::{
    Answer, AppChange, Change, Changed, Command, Control, Effect, Error, Force, Intent, Plan,
    Receipt, Reply,
};
use crate::definition::PathId;
use crate::deployments;
use crate::service::Service;
use crate::volumes::{self, Input as ToVolumes};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::access::Rights;
use tepui_core::time::Now;
use tepui_workload::{Basis, RequestKey};

impl Services {
    /// Returns what `intent` would do if a caller with these permissions applied it next. The cost
    /// depends on the apps that it concerns, and not on the others.
    ///
    /// # Errors
    /// Those of [`crate::Request::Apply`], except for what a user can still resolve:
    /// [`Plan::blocked_by`], and [`crate::DataChanges::unconfirmed`].
    pub fn plan(&self, intent: &Intent, rights: &Rights, now: Now) -> Result<Plan, Error> {
        Ok(self.plan_intent(intent, rights, now)?.0)
    }

    /// The result of the accepted request with this key. A driver asks before it builds an intent
    /// from the current state, which that request may have changed.
    ///
    /// # Errors
    /// If the caller has used the key for a different request.
    pub fn receipt(&self, key: &RequestKey) -> Result<Option<&Receipt>, Error> {
        self.receipts.get(key).map_err(Error::Key)
    }

    fn plan_intent(
        &self,
        intent: &Intent,
        rights: &Rights,
        now: Now,
    ) -> Result<(Plan, Option<Prepared>), Error> {
        check_shape(intent)?;
        super::releases::check_shape(intent)?;
        if !rights.is_admin() {
            self.permit_named(intent, rights)?;
        }
        if let Some(command) = &intent.command {
            return Ok((self.plan_command(command, intent.force, rights, now)?, None));
        }
        self.check_fetching_limit(intent)?;
        let (changed, prepared) = self.prepare(intent, rights, now)?;
        let plan = Plan {
            basis: self.basis(intent, &prepared, &changed),
            effects: self.effects(intent, &prepared, &changed),
            changed: Some(changed),
            blocked_by: prepared.blocked_by.clone(),
        };
        Ok((plan, Some(prepared)))
    }

    /// Handles [`crate::Request::Apply`].
    pub(super) fn apply(
        &mut self,
        intent: &Intent,
        rights: &Rights,
        basis: Option<Basis>,
        key: Option<RequestKey>,
        turn: &mut Turn<'_>,
    ) -> Answer {
        // The first request has made the basis stale, so the key comes first.
        if let Some(key) = &key
            && let Some(receipt) = self.receipt(key)?
        {
            return Ok(Reply::Repeated(receipt.clone()));
        }
        let (mut plan, prepared) = self.plan_intent(intent, rights, turn.now)?;
        // A user should not confirm a new plan that would be refused anyway.
        if basis.is_some_and(|basis| basis != plan.basis) && plan.blocked_by.is_none() {
            return Err(Error::Stale(Box::new(plan)));
        }
        match &intent.command {
            Some(Command::Volumes(change)) => self.apply_volumes(change, &plan, rights, turn),
            Some(command) => self.run_command(command, turn)?,
            None => {}
        }
        if let (Some(changed), Some(prepared)) = (&mut plan.changed, prepared) {
            Self::check_accepted(&prepared, changed)?;
            self.supersede_fetching(&intent.changes, turn);
            if intent.release.is_some() {
                self.begin_release(intent, prepared, changed, rights, turn);
            } else {
                self.accept_as(intent, prepared, changed, rights, turn);
            }
        }
        if let Some(key) = key {
            self.receipts.insert(key, Receipt::of(&plan), turn.step);
        }
        Ok(Reply::Applied(Box::new(plan)))
    }

    /// Stores the changes of a user with these permissions, and starts their deployment.
    pub(super) fn accept_as(
        &mut self,
        intent: &Intent,
        prepared: Prepared,
        changed: &mut Changed,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) {
        let proposal = self.accept(&intent.changes, prepared, changed, turn);
        self.tell_volumes(ToVolumes::Authored(&changed.deployment, rights), turn);
        self.forget_projects(intent, &proposal, rights, turn);
        if let Some(id) = rescaled_app(intent) {
            self.touch_service(id, turn, Service::rescale);
        }
        // An unchanged result has the version of an earlier change, whose volumes must stay.
        if intent.wipe && !changed.is_unchanged {
            let wipe = volumes::Request::WipeRemoved(changed.deployment.version);
            let wiped = self.ask_volumes(wipe, turn);
            assert!(wiped.is_ok(), "the volumes of removed apps can be wiped");
        }
    }

    fn plan_command(
        &self,
        command: &Command,
        force: Force,
        rights: &Rights,
        now: Now,
    ) -> Result<Plan, Error> {
        let apps = self.apps_for_deployments();
        let (effects, deployment) = match command {
            Command::Control(id, control) => {
                let is_paused = self.deployments.is_paused(id)?;
                let effects = match control {
                    Control::Pause if !is_paused => vec![Effect::Pause(id.clone())],
                    Control::Resume if is_paused => vec![Effect::Resume(id.clone())],
                    Control::Pause | Control::Resume => Vec::new(),
                    Control::Promote { force } => {
                        let promoted = self.deployments.promotable(id, *force, now, apps)?;
                        promoted.into_iter().map(Effect::Promote).collect()
                    }
                };
                (effects, Some(id))
            }
            Command::Cancel(id) => {
                if self.fetching_for(id).is_none() {
                    self.deployments.check_cancel(id, apps)?;
                }
                (vec![Effect::Cancel(id.clone())], Some(id))
            }
            Command::ResetDelay(id) if self.stored_app(id).is_none() => {
                return Err(Error::NoApp(id.clone()));
            }
            Command::ResetDelay(id) => (vec![Effect::ResetDelay(id.clone())], None),
            Command::Volumes(change) => return self.plan_volumes(change, force, rights, now),
            Command::Setup(change) => (vec![Effect::Setup(self.plan_setup(change, now)?)], None),
        };
        Ok(Plan {
            basis: Basis::of(&(deployment, &effects)),
            effects,
            changed: None,
            blocked_by: None,
        })
    }

    pub(super) fn run_command(
        &mut self,
        command: &Command,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        match command.clone() {
            Command::Control(id, control) => {
                self.ask_deployments(deployments::Request::Control(id, control), turn)
            }
            Command::Cancel(id) => match self.fetching_for(&id).cloned() {
                Some(release) => {
                    self.cancel_fetching(&release, turn);
                    Ok(())
                }
                None => self.ask_deployments(deployments::Request::Cancel(id), turn),
            },
            Command::ResetDelay(id) if self.stored_app(&id).is_none() => Err(Error::NoApp(id)),
            Command::Setup(change) => self.apply_setup(&change, turn),
            Command::ResetDelay(id) => {
                self.touch_service(&id, turn, Service::reset_delay);
                Ok(())
            }
            Command::Volumes(_) => unreachable!("a change of volumes needs its plan"),
        }
    }
}

/// The app whose number of instances is all that the intent sets. That number then replaces the one
/// that autoscaling has chosen, even if the definition already has it.
pub(super) fn rescaled_app(intent: &Intent) -> Option<&PathId> {
    let [Change::Apps { apps, .. }] = &intent.changes[..] else {
        return None;
    };
    match &apps[..] {
        [(id, AppChange::Scale(_))] => Some(id),
        _ => None,
    }
}

/// Rejects an intent whose parts do not go together.
fn check_shape(intent: &Intent) -> Result<(), Error> {
    let changes = &intent.changes;
    let is_removal = |one: &Change| matches!(one, Change::DeleteApp(_) | Change::DeleteGroup(_));
    let has_changes = !changes.is_empty() || intent.release.is_some();
    let message = if has_changes == intent.command.is_some() {
        "A request must have either changes or one command.".into()
    } else if changes.len() > Intent::CHANGES_MAX {
        let most = Intent::CHANGES_MAX;
        format!("A request can have at most {most} changes. Send them in several parts.")
    } else if intent.wipe && (changes.is_empty() || !changes.iter().all(is_removal)) {
        // Other changes leave volumes behind too, which the wipe would delete.
        "Only a request that does nothing but remove apps can wipe their volumes.".into()
    } else if changes.len() > 1 {
        return check_combination(changes);
    } else {
        return Ok(());
    };
    Err(Error::invalid("/", message))
}

fn check_combination(changes: &[Change]) -> Result<(), Error> {
    let mut named = BTreeSet::new();
    for (index, change) in changes.iter().enumerate() {
        let ids = match change {
            Change::Apps { apps, .. } => apps.iter().map(|(id, _)| id).collect(),
            Change::DeleteApp(id) | Change::Restart(id) => vec![id],
            Change::Group { group, .. } => group.member_ids(),
            Change::ScaleGroup(..) | Change::DeleteGroup(_) => Vec::new(),
            // These switch off checks of the whole draft, or deploy all its apps at once.
            Change::RevertGroup(..)
            | Change::RestoreRelease(..)
            | Change::Rollback(_)
            | Change::AutoRevert(_)
            | Change::KillAndScale(_)
            | Change::Attach { .. } => {
                let message = "This change cannot be combined with others. Send it separately.";
                return Err(Error::invalid(format!("/({index})"), message));
            }
        };
        if let Some(id) = ids.into_iter().find(|id| !named.insert(*id)) {
            let message = format!("'{id}' occurs more than once");
            return Err(Error::invalid(format!("/({index})/id"), message));
        }
    }
    Ok(())
}
