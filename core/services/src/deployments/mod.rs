//! The deployments that have not ended, and the locks on their apps.

mod plan;

pub use plan::plan;

use crate::Writes;
use crate::api::{Action, ActionKind, AppDifference, Deployment, DeploymentId};
use crate::catalog::Archive;
use crate::definition::{PathId, Version};
use crate::keys::{self, BRAKES, DEPLOYMENT, STEP, key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};

/// The earlier dependencies of groups; `None` for a group that did not exist.
type GroupsBefore = Vec<(PathId, Option<Vec<PathId>>)>;

/// Whether those of these groups that existed enforced their roles.
type EnforcedBefore = Vec<(PathId, bool)>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Deployments {
    running: BTreeMap<DeploymentId, Running>,
    /// Each app's deployment, and whether it replaces the app's tasks.
    locks: BTreeMap<PathId, (DeploymentId, bool)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Running {
    pub plan: Arc<Deployment>,
    pub groups_before: GroupsBefore,
    pub enforced_before: EnforcedBefore,
    pub brakes: Brakes,
    step: usize,
    /// The apps whose action in this step is not finished.
    open: BTreeSet<PathId>,
}

/// What holds a deployment back. The default is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Brakes {
    pub is_paused: bool,
    /// Whether it undoes another deployment. Then it has no canaries, and cannot fail.
    pub is_return: bool,
    /// The apps that go on after their canaries.
    pub promoted: BTreeSet<PathId>,
}

#[derive(Serialize, Deserialize)]
struct Record {
    version: Version,
    steps: Vec<Vec<Action>>,
    /// The versions before and after.
    apps: Vec<(PathId, Option<Version>, Option<Version>)>,
    groups_before: GroupsBefore,
    /// Unused. Some builds have stored this, so no other field may take its place.
    #[serde(default)]
    is_rollback: bool,
    #[serde(default)]
    enforced_before: EnforcedBefore,
}

impl Record {
    fn of(plan: &Deployment, groups_before: GroupsBefore, enforced: EnforcedBefore) -> Record {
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
        }
    }
}

/// The apps of a stored deployment.
pub fn apps_of_record(bytes: &[u8]) -> Result<Vec<PathId>, DecodeError> {
    let record: Record = wire::decode(bytes)?;
    Ok(record.apps.into_iter().map(|(id, ..)| id).collect())
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Record>(DEPLOYMENT);
    tracer.trace::<usize>(STEP);
}

impl Running {
    pub fn step(&self) -> usize {
        self.step
    }

    pub fn actions(&self) -> &[Action] {
        &self.plan.steps[self.step]
    }

    pub fn difference(&self, id: &PathId) -> Option<&AppDifference> {
        let apps = &self.plan.apps;
        Some(&apps[apps.binary_search_by(|app| app.id.cmp(id)).ok()?])
    }

    pub fn open(&self) -> impl ExactSizeIterator<Item = &PathId> {
        self.open.iter()
    }

    /// The references of this deployment to definitions in the archive.
    pub fn references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        let apps = self.plan.apps.iter();
        let definitions = apps.flat_map(|app| app.before.iter().chain(&app.after));
        definitions.map(|definition| (&definition.app.id, definition.version))
    }

    fn enter(&mut self, step: usize) {
        self.step = step;
        // `Start` has nothing to wait for.
        let actions = self.actions().iter();
        let open = actions.filter(|action| action.kind != ActionKind::Start);
        self.open = open.map(|action| action.app.clone()).collect();
    }
}

impl Deployments {
    /// All actions of the current steps are open again. Finished ones end again at once.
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
            let groups = (record.groups_before, record.enforced_before);
            deployments.insert(plan, groups, step, archive);
        }
        for (name, bytes) in keys::with_prefix(entries, BRAKES) {
            // An earlier release may have ended the deployment, and left this entry.
            if let Some(running) = deployments.running.get_mut(&DeploymentId::new(name)) {
                running.brakes = wire::decode(bytes)?;
            }
        }
        Ok(deployments)
    }

    fn insert(
        &mut self,
        plan: Arc<Deployment>,
        (groups_before, enforced_before): (GroupsBefore, EnforcedBefore),
        step: usize,
        archive: &mut Archive,
    ) {
        for action in plan.steps.iter().flatten() {
            let lock = (plan.id.clone(), action.kind == ActionKind::Restart);
            self.locks.insert(action.app.clone(), lock);
        }
        let mut running = Running {
            plan,
            groups_before,
            enforced_before,
            brakes: Brakes::default(),
            step,
            open: BTreeSet::new(),
        };
        running.enter(step);
        for (id, version) in running.references() {
            archive.retain(id, version);
        }
        self.running.insert(running.plan.id.clone(), running);
    }

    /// Adds a deployment that has steps, and whose apps are not locked.
    pub fn start(
        &mut self,
        plan: Arc<Deployment>,
        (groups_before, enforced_before): (GroupsBefore, EnforcedBefore),
        archive: &mut Archive,
        writes: &mut Writes,
    ) {
        let record = Record::of(&plan, groups_before, enforced_before);
        writes.put(key(DEPLOYMENT, &plan.id), wire::encode(&record));
        let groups = (record.groups_before, record.enforced_before);
        self.insert(plan, groups, 0, archive);
    }

    /// See [`crate::Services::entries`].
    pub fn store_all(&self, writes: &mut Writes) {
        for (id, running) in &self.running {
            let groups = &running.groups_before;
            let enforced = &running.enforced_before;
            let record = Record::of(&running.plan, groups.clone(), enforced.clone());
            writes.put(key(DEPLOYMENT, id), wire::encode(&record));
            if running.step > 0 {
                writes.put(key(STEP, id), wire::encode(&running.step));
            }
            if running.brakes != Brakes::default() {
                writes.put(key(BRAKES, id), wire::encode(&running.brakes));
            }
        }
    }

    /// Returns whether the brakes have changed.
    pub fn set_brakes(&mut self, id: &DeploymentId, brakes: Brakes, writes: &mut Writes) -> bool {
        let Some(running) = self.running.get_mut(id).filter(|one| one.brakes != brakes) else {
            return false;
        };
        match brakes == Brakes::default() {
            true => writes.delete(key(BRAKES, id)),
            false => writes.put(key(BRAKES, id), wire::encode(&brakes)),
        }
        running.brakes = brakes;
        true
    }

    /// Records that an app's action is finished. Returns the deployment if this ends its step.
    pub fn finish_action(&mut self, app: &PathId) -> Option<DeploymentId> {
        let (id, _) = self.locks.get(app)?;
        let running = self.running.get_mut(id)?;
        (running.open.remove(app) && running.open.is_empty()).then(|| id.clone())
    }

    /// Enters the next step. Returns false if there is none.
    pub fn advance(&mut self, id: &DeploymentId, writes: &mut Writes) -> bool {
        let running = self.running.get_mut(id);
        let Some(running) = running.filter(|one| one.step + 1 < one.plan.steps.len()) else {
            return false;
        };
        running.enter(running.step + 1);
        writes.put(key(STEP, id), wire::encode(&running.step));
        true
    }

    /// Removes a deployment, and unlocks its apps.
    pub fn end(
        &mut self,
        id: &DeploymentId,
        archive: &mut Archive,
        writes: &mut Writes,
    ) -> Option<Running> {
        self.set_brakes(id, Brakes::default(), writes);
        let running = self.running.remove(id)?;
        for app in &running.plan.apps {
            self.locks.remove(&app.id);
        }
        for (app, version) in running.references() {
            archive.release(app, version, writes);
        }
        writes.delete(key(DEPLOYMENT, id));
        if running.step > 0 {
            writes.delete(key(STEP, id));
        }
        Some(running)
    }

    pub fn get(&self, id: &DeploymentId) -> Option<&Running> {
        self.running.get(id)
    }

    /// The deployment that locks an app.
    pub fn locking(&self, app: &PathId) -> Option<&Running> {
        self.running.get(&self.locks.get(app)?.0)
    }

    /// Whether a deployment has the action `Restart` for the app, in any step.
    pub fn is_restarting(&self, app: &PathId) -> bool {
        self.locks.get(app).is_some_and(|(_, restarts)| *restarts)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Running> {
        self.running.values()
    }

    pub fn len(&self) -> usize {
        self.running.len()
    }

    pub fn locks(&self) -> usize {
        self.locks.len()
    }
}
