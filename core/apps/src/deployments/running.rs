//! The records of the running deployments, and the locks on their apps.

use super::{Deployments, Order, Turn};
use crate::Writes;
use crate::api::{Action, ActionKind, AppDifference, Deployment, DeploymentId, Error};
use crate::catalog::Archive;
use crate::definition::{PathId, Version};
use crate::keys::{self, DEPLOYMENT, ROLLOUT_STATE, STEP, key};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};

/// The dependencies that each group had before a deployment; `None` if the group did not exist.
type GroupsBefore = Vec<(PathId, Option<Vec<PathId>>)>;

/// Whether each group that existed before a deployment enforced its role.
type EnforcedBefore = Vec<(PathId, bool)>;

/// The version that each named volume had before a deployment; `None` if it was not defined.
type VolumesBefore = Vec<(PathId, Option<Version>)>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Running {
    pub(super) plan: Arc<Deployment>,
    pub(super) groups_before: GroupsBefore,
    pub(super) enforced_before: EnforcedBefore,
    pub(super) volumes_before: VolumesBefore,
    #[serde(rename = "brakes")]
    pub(super) rollout_state: RolloutState,
    step: usize,
    /// The apps whose action in this step has begun, and is not finished.
    pub(super) open: BTreeSet<PathId>,
    pub(super) follows_edges: bool,
    pub(super) edges: super::edges::Edges,
}

/// The pauses, promotions and rollback flag of a deployment. The default value is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Brakes")]
pub struct RolloutState {
    pub(super) is_paused: bool,
    /// Whether the deployment rolls back another one. A rollback has no canaries, and cannot fail.
    #[serde(rename = "is_return")]
    pub(super) is_rollback: bool,
    /// The apps whose canaries were promoted.
    pub(super) promoted: BTreeSet<PathId>,
    /// If the pause is inherited: the apps whose versions no user has paused. They wait with the
    /// others, but do not pass the pause on.
    #[serde(default)]
    pub(super) bystanders: BTreeSet<PathId>,
}

#[derive(Serialize, Deserialize)]
struct Record {
    version: Version,
    steps: Vec<Vec<Action>>,
    /// Each app's id, with its versions before and after the deployment.
    apps: Vec<(PathId, Option<Version>, Option<Version>)>,
    groups_before: GroupsBefore,
    /// Unused. Some builds stored this field, and fields are decoded by position, so it must stay.
    #[serde(default)]
    is_rollback: bool,
    #[serde(default)]
    enforced_before: EnforcedBefore,
    #[serde(default)]
    volumes_before: VolumesBefore,
    #[serde(default)]
    follows_edges: bool,
}

impl Record {
    /// Builds the stored form of a deployment. It refers to app definitions only by version, and
    /// has the groups' previous settings, which a rollback restores.
    fn of(
        plan: &Deployment,
        groups_before: GroupsBefore,
        enforced: EnforcedBefore,
        volumes_before: VolumesBefore,
        follows_edges: bool,
    ) -> Record {
        let versions = |app: &AppDifference| {
            let before = app.before.as_ref().map(|before| before.version);
            let after = app.after.as_ref().map(|after| after.version);
            (app.id.clone(), before, after)
        };
        Record {
            version: plan.version,
            steps: plan.steps.clone(),
            apps: plan.apps.iter().map(versions).collect(),
            groups_before,
            is_rollback: false,
            enforced_before: enforced,
            volumes_before,
            follows_edges,
        }
    }
}

/// Decodes a stored deployment, and returns the ids of its apps and named volumes.
pub fn apps_of_record(bytes: &[u8]) -> Result<Vec<PathId>, DecodeError> {
    let record: Record = wire::decode(bytes)?;
    let volumes = record.volumes_before.into_iter().map(|(id, _)| id);
    let apps = record.apps.into_iter().map(|(id, ..)| id);
    Ok(apps.chain(volumes).collect())
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Record>(DEPLOYMENT);
    tracer.trace::<usize>(STEP);
}

impl Running {
    pub(super) fn step(&self) -> usize {
        self.step
    }

    pub(super) fn actions(&self) -> &[Action] {
        &self.plan.steps[self.step]
    }

    /// Returns how this deployment changes the app `id`, if it does.
    pub(super) fn difference(&self, id: &PathId) -> Option<&AppDifference> {
        let apps = &self.plan.apps;
        Some(&apps[apps.binary_search_by(|app| app.id.cmp(id)).ok()?])
    }

    pub(super) fn open(&self) -> impl ExactSizeIterator<Item = &PathId> {
        self.open.iter()
    }

    /// The references of this deployment to definitions in the archive.
    pub(super) fn references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        let apps = self.plan.apps.iter();
        let definitions = apps.flat_map(|app| app.before.iter().chain(&app.after));
        let volumes = self.volumes_before.iter();
        let volumes = volumes.filter_map(|(id, version)| Some((id, (*version)?)));
        let apps = definitions.map(|definition| (&definition.app.id, definition.version));
        apps.chain(volumes)
    }

    /// Makes `step` the deployment's current step, and records the apps whose actions it must wait
    /// for.
    fn enter(&mut self, step: usize) {
        assert!(step < self.plan.steps.len(), "the step must be in the plan");
        self.step = step;
        // A `Start` action only creates the app, so it is finished immediately.
        let actions = self.actions().iter();
        let open = actions.filter(|action| action.kind != ActionKind::Start);
        self.open = open.map(|action| action.app.clone()).collect();
    }
}

impl Deployments {
    /// Loads the stored deployments. Progress within a step is not stored, so all actions of the
    /// current step are reopened. Those that had finished are detected as finished right away.
    pub fn restore(entries: &Entries, archive: &mut Archive) -> Result<Deployments, DecodeError> {
        let mut deployments = Deployments::default();
        for (name, bytes) in keys::with_prefix(entries, DEPLOYMENT) {
            let record: Record = wire::decode(bytes)?;
            let mut apps = Vec::new();
            for (id, before, after) in record.apps {
                let mut load = |version| archive.load(&id, version);
                let before = before.map(&mut load).transpose()?;
                let after = after.map(&mut load).transpose()?;
                apps.push(AppDifference { id, before, after });
            }
            let step: usize = entries
                .get(&key(STEP, name))
                .map_or(Ok(0), |bytes| wire::decode(bytes))?;
            if step >= record.steps.len() {
                return Err(crate::corrupt(name));
            }
            let plan = Arc::new(Deployment {
                id: DeploymentId::new(name),
                version: record.version,
                steps: record.steps,
                apps,
            });
            deployments.insert(
                plan,
                record.groups_before,
                record.enforced_before,
                record.volumes_before,
                record.follows_edges,
                step,
            );
        }
        for (name, bytes) in keys::with_prefix(entries, ROLLOUT_STATE) {
            // An earlier release may have finished the deployment without deleting this entry.
            if let Some(running) = deployments.running.get_mut(&DeploymentId::new(name)) {
                running.rollout_state = wire::decode(bytes)?;
            }
        }
        for (id, version) in deployments.references() {
            archive.retain(id, version);
        }
        Ok(deployments)
    }

    /// Adds a deployment at `step`, and locks its apps. This changes only the state in memory, and
    /// is used for both new and restored deployments. The locks reject other changes to those apps
    /// unless they are forced, and a rollback needs the groups' previous settings.
    fn insert(
        &mut self,
        plan: Arc<Deployment>,
        groups_before: GroupsBefore,
        enforced_before: EnforcedBefore,
        volumes_before: VolumesBefore,
        follows_edges: bool,
        step: usize,
    ) {
        for action in plan.steps.iter().flatten() {
            // A lock names its deployment, and says whether that restarts the app.
            let lock = (plan.id.clone(), action.kind == ActionKind::Restart);
            self.locks.insert(action.app.clone(), lock);
        }
        let mut running = Running {
            plan,
            groups_before,
            enforced_before,
            volumes_before,
            rollout_state: RolloutState::default(),
            step,
            open: BTreeSet::new(),
            follows_edges,
            edges: super::edges::Edges::default(),
        };
        running.enter(step);
        self.running.insert(running.plan.id.clone(), running);
    }

    /// Stores a new deployment and locks its apps. The plan must have steps, and its apps must be
    /// unlocked.
    pub(super) fn start(
        &mut self,
        plan: Arc<Deployment>,
        groups_before: GroupsBefore,
        enforced_before: EnforcedBefore,
        volumes_before: VolumesBefore,
        follows_edges: bool,
        turn: &mut Turn<'_>,
    ) {
        assert!(!plan.steps.is_empty(), "a deployment must have steps");
        let record = Record::of(
            &plan,
            groups_before,
            enforced_before,
            volumes_before,
            follows_edges,
        );
        let id = plan.id.clone();
        turn.step.put(key(DEPLOYMENT, &id), wire::encode(&record));
        self.insert(
            plan,
            record.groups_before,
            record.enforced_before,
            record.volumes_before,
            follows_edges,
            0,
        );
        // A rollback needs the definitions.
        for (app, version) in self.running[&id].references() {
            turn.order(app, Order::RetainVersion(version));
        }
    }

    /// Writes the entries of all running deployments. [`crate::Services::entries`] uses this to
    /// regenerate the stored entries.
    pub fn store_all(&self, writes: &mut Writes) {
        for (id, running) in &self.running {
            let groups = &running.groups_before;
            let enforced = &running.enforced_before;
            let volumes = running.volumes_before.clone();
            let record = Record::of(
                &running.plan,
                groups.clone(),
                enforced.clone(),
                volumes,
                running.follows_edges,
            );
            writes.put(key(DEPLOYMENT, id), wire::encode(&record));
            if running.step > 0 {
                writes.put(key(STEP, id), wire::encode(&running.step));
            }
            if running.rollout_state != RolloutState::default() {
                writes.put(key(ROLLOUT_STATE, id), wire::encode(&running.rollout_state));
            }
        }
    }

    /// Updates and stores the rollout state of a deployment. Returns whether it changed. That state
    /// says whether the deployment is paused or is a rollback, and which apps were promoted. It is
    /// stored so that a new leader respects it. The default value has no entry.
    pub(super) fn set_rollout_state(
        &mut self,
        id: &DeploymentId,
        rollout_state: RolloutState,
        writes: &mut Writes,
    ) -> bool {
        let Some(running) = self.running.get_mut(id) else {
            return false;
        };
        if running.rollout_state == rollout_state {
            return false;
        }
        if rollout_state == RolloutState::default() {
            writes.delete(key(ROLLOUT_STATE, id));
        } else {
            writes.put(key(ROLLOUT_STATE, id), wire::encode(&rollout_state));
        }
        running.rollout_state = rollout_state;
        true
    }

    /// Records that an app's action is finished. Returns the deployment's id if this was the last
    /// open action of the current step. The caller then advances that deployment to its next step.
    pub(super) fn close_action(&mut self, app: &PathId) -> Option<DeploymentId> {
        let (id, _) = self.locks.get(app)?;
        let running = self.running.get_mut(id)?;
        let was_open = running.open.remove(app);
        if was_open && running.open.is_empty() && running.edges.is_empty() {
            Some(id.clone())
        } else {
            None
        }
    }

    /// Moves the deployment to its next step, and stores that step so that a new leader resumes
    /// there. Returns false after the last step: the caller then ends the deployment as succeeded.
    pub(super) fn advance(&mut self, id: &DeploymentId, writes: &mut Writes) -> bool {
        let Some(running) = self.running.get_mut(id) else {
            return false;
        };
        if running.step + 1 >= running.plan.steps.len() {
            return false;
        }
        running.enter(running.step + 1);
        writes.put(key(STEP, id), wire::encode(&running.step));
        true
    }

    /// Removes a deployment that has finished or was cancelled, with its stored entries, and
    /// unlocks its apps. Returns it, or `None` if it is unknown.
    pub(super) fn end(&mut self, id: &DeploymentId, turn: &mut Turn<'_>) -> Option<Running> {
        // Reset the rollout state to its default, because that also deletes its stored entry.
        self.set_rollout_state(id, RolloutState::default(), turn.step);
        let running = self.running.remove(id)?;
        for app in &running.plan.apps {
            self.locks.remove(&app.id);
        }
        for (app, version) in running.references() {
            turn.order(app, Order::ReleaseVersion(version));
        }
        turn.step.delete(key(DEPLOYMENT, id));
        if running.step > 0 {
            turn.step.delete(key(STEP, id));
        }
        Some(running)
    }

    pub(super) fn get(&self, id: &DeploymentId) -> Option<&Running> {
        self.running.get(id)
    }

    /// The deployment that a user has named.
    pub(super) fn find(&self, id: &DeploymentId) -> Result<&Running, Error> {
        self.get(id).ok_or_else(|| Error::NoDeployment(id.clone()))
    }

    /// The deployment that locks an app.
    pub(super) fn locking(&self, app: &PathId) -> Option<&Running> {
        self.running.get(&self.locks.get(app)?.0)
    }

    pub(super) fn locking_mut(&mut self, app: &PathId) -> Option<&mut Running> {
        self.running.get_mut(&self.locks.get(app)?.0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Running> {
        self.running.values()
    }
}
