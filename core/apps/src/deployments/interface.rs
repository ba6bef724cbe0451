//! Everything that enters or leaves [`Deployments`].

use super::{Deployments, RolloutState};
use crate::api::{
    ActionKind, Change, Control, Deployment, DeploymentId, Error, Event, FailedDeployment, Output,
};
use crate::catalog::{Catalog, Proposal};
use crate::definition::{Definition, PathId, Version};
use crate::service::{RolloutPlan, Service, Unapproved};
use crate::{Config, Writes};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;
use tepui_workload::SecretVersions;

/// What has happened in the scheduler. A failure arrives by [`Deployments::fail`].
pub enum Input<'a> {
    /// A change takes over apps of the deployment `id`, and is about to be committed.
    Supersede {
        id: &'a DeploymentId,
        successor: &'a Deployment,
    },
    /// A change was committed to the catalog. The plan and the rollout state are from
    /// [`Deployments::prepare`]. No other deployment may lock any of its apps.
    Start {
        changes: &'a [Change],
        proposal: &'a Proposal,
        plan: &'a Arc<Deployment>,
        rollout_state: RolloutState,
    },
    /// An app is about to converge.
    Converging(&'a PathId),
    /// An app has finished its action.
    ActionFinished(&'a PathId),
    /// An optional app is not working, so no other app must wait for it.
    OptionalAppDown(&'a PathId),
    /// The canaries of an app are due for their automatic promotion.
    PromotionDue(&'a PathId),
    /// The rollback that [`Deployments::fail`] has requested was started, or rejected.
    Reverted(Option<&'a Deployment>),
}

/// How a deployment has ended.
#[derive(Clone, Debug)]
pub enum Ending {
    Succeeded,
    /// Holds the cause, as sentences.
    Failed(String),
    /// A user has cancelled it, or another deployment has taken over.
    Stopped,
}

/// The variants of [`crate::Request`] that this machine answers.
pub enum Request {
    Cancel(DeploymentId),
    Control(DeploymentId, Control),
}

/// A change of one app. Only `AddConfig` has an effect on an unknown app.
pub enum Order {
    /// Record a new configuration, none of whose tasks has been ready yet. This creates a new app.
    AddConfig(Version),
    /// Launch tasks from this version, or from none if the app is removed, and start the action.
    Activate(Option<Arc<Definition>>, ActionKind),
    /// End the app's action, which has succeeded.
    FinishAction,
    /// Drop the app's action, because another deployment continues the work.
    HandOver,
    /// End the app's action early, and launch further tasks from this version.
    Abandon(Option<Arc<Definition>>),
    SetRolloutPlan(RolloutPlan),
    /// Drop the rollout plan. The app gets a new one before it converges.
    ResetRolloutPlan,
    /// Set or clear the record that no user has approved the app's new version.
    SetUnapproved(Option<Unapproved>),
    /// Never roll back to this configuration.
    Distrust(Version),
    /// Mark the new values of the app's secrets as failed.
    DistrustSecrets {
        reverts: bool,
    },
    /// Record for users why a deployment of the app did not succeed.
    SetFailure(FailedDeployment),
    DismissFailure,
    /// Keep this version of the app's definition in the archive.
    RetainVersion(Version),
    ReleaseVersion(Version),
}

/// What this machine needs from the scheduler.
pub trait Host {
    fn apps(&self) -> Apps<'_>;

    /// Carries an order out immediately, so that [`Host::apps`] shows its result.
    fn apply(&mut self, app: &PathId, order: Order, now: Now, step: &mut Writes);
}

/// What this machine can read of the apps.
#[derive(Clone, Copy)]
pub struct Apps<'a> {
    pub catalog: &'a Catalog,
    pub services: &'a BTreeMap<PathId, Service>,
    pub secrets: &'a SecretVersions,
    pub config: &'a Config,
}

/// The current step of the scheduler.
pub struct Turn<'a> {
    pub now: Now,
    /// The writes and events of the whole step, which are committed together.
    pub step: &'a mut Writes,
    pub host: &'a mut dyn Host,
}

impl Turn<'_> {
    pub(super) fn apps(&self) -> Apps<'_> {
        self.host.apps()
    }

    pub(super) fn order(&mut self, app: &PathId, order: Order) {
        self.host.apply(app, order, self.now, self.step);
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.step.emit(Output::Event(self.now.wall, event));
    }
}

impl Deployments {
    /// The deployments that have ended since the last call. Call this in each step.
    pub fn take_endings(&mut self) -> Vec<(DeploymentId, Ending)> {
        core::mem::take(&mut self.endings)
    }

    pub fn handle(&mut self, input: Input<'_>, turn: &mut Turn<'_>) {
        match input {
            Input::Supersede { id, successor } => self.cancel(id, Some(successor), turn),
            Input::Start {
                changes,
                proposal,
                plan,
                rollout_state,
            } => {
                self.deploy(plan, proposal, turn);
                self.set_rollout_state(&plan.id, rollout_state, turn.step);
                self.record_added_canaries(&plan.id, turn);
                for change in changes {
                    super::failure::dismiss(change, turn);
                }
            }
            Input::Converging(app) => {
                self.follow_edges(app, turn);
                self.load_rollout_plan(app, turn);
            }
            Input::ActionFinished(app) => self.finish_action(app, turn),
            Input::OptionalAppDown(app) => self.bypass(app, turn),
            Input::PromotionDue(app) => self.promote(app, turn),
            Input::Reverted(rollback) => self.end_failed(rollback, turn),
        }
    }

    pub fn request(&mut self, request: Request, turn: &mut Turn<'_>) -> Result<(), Error> {
        match request {
            Request::Cancel(id) => {
                self.check_cancel(&id, turn.apps())?;
                self.cancel(&id, None, turn);
                Ok(())
            }
            Request::Control(id, control) => self.control(&id, control, turn),
        }
    }
}
