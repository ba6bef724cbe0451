//! Decides the orders of the [procedures about hosts](tepui_core::message::hosts), and predicts
//! their effects, from an export of the cluster.

mod drain;
mod rebalance;
mod removal;

pub use drain::{DrainOutlook, Fate};
pub use rebalance::{Goal, NoRebalance, RebalancePlan};
pub use removal::{HostAgent, Obstacle, Removal};

use crate::ReadError;
use crate::cluster::Snapshot;
use crate::input::{AppRules, read_export};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::placement::AppPlacement;
use tepui_apps::{AppView, PathId};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_export::Export;

/// Identifies an app by its scheduler's framework and its id.
pub type AppKey = (FrameworkId, String);

/// An app or a pod in a [`Survey`].
#[derive(Clone, Debug)]
pub struct SurveyedApp {
    /// The app's scheduler and id.
    pub key: AppKey,
    /// Its definition and placement rules.
    pub rules: AppRules,
    /// The desired number of instances.
    instances: usize,
    /// Whether all instances are ready, and no deployment is in progress.
    is_settled: bool,
    /// How many instances the scheduler would launch now.
    waiting: usize,
}

impl SurveyedApp {
    fn new(
        framework_id: &FrameworkId,
        view: &AppView,
        placement: &AppPlacement,
        rules: AppRules,
    ) -> SurveyedApp {
        let instances = view.instances as usize;
        let ready = view.tasks.values().filter(|task| task.is_ready()).count();
        let current = placement.instances.iter().filter(|one| !one.is_old);
        let missing = placement.wanted.saturating_sub(current.count());
        let allowed = rules.app.upgrade.capacity(placement.wanted);
        SurveyedApp {
            key: (framework_id.clone(), rules.app.id.to_string()),
            instances,
            is_settled: view.deployment.is_none() && instances > 0 && ready >= instances,
            waiting: missing.min(allowed.saturating_sub(placement.instances.len())),
            rules,
        }
    }

    /// Whether the scheduler can move the app's tasks to other agents.
    #[must_use]
    pub fn can_move(&self) -> bool {
        let app = &self.rules.app;
        !app.is_bound_to_host() && !app.every_agent && !app.is_step()
    }

    /// Whether the app is on the cluster network or has `publish`.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        let app = &self.rules.app;
        !app.is_step() && (app.network.is_cluster() || !app.routing.published.is_empty())
    }

    /// Whether the app's `upgradeStrategy` allows no extra instance, so a task stops before its
    /// replacement starts.
    fn kills_first(&self) -> bool {
        self.rules.app.upgrade.capacity(self.instances) == self.instances
    }
}

/// The planner's view of a cluster, with the app of each task. Work that the export's reader may
/// not see is only load.
#[derive(Debug)]
pub struct Survey {
    /// The export from which it was read.
    pub export: Arc<Export>,
    /// The apps of all schedulers.
    pub apps: Vec<SurveyedApp>,
    snapshot: Snapshot,
    /// For each of [`Snapshot::running`], the index of its app.
    owners: Vec<Option<usize>>,
    /// The names of those of [`Snapshot::running`] that stand for volumes.
    placeholders: BTreeSet<String>,
    /// The id of each running step, with each agent that it needs.
    steps: Vec<(String, AgentId)>,
}

impl Survey {
    /// Reads an export.
    ///
    /// # Errors
    /// If the export is damaged, or the planner cannot model one of its agents.
    pub fn of(export: Export) -> Result<Survey, ReadError> {
        let state = read_export(export, &Snapshot::default())?;
        let Some(mut exported) = state.export else {
            unreachable!("the state was read from an export");
        };
        let export = exported.export;
        let mut apps = Vec::new();
        let mut steps = Vec::new();
        let mut by_task: BTreeMap<String, usize> = BTreeMap::new();
        for framework in &export.frameworks {
            let Some((stored, id)) = framework.apps().zip(framework.info.id.as_ref()) else {
                continue;
            };
            let damaged = |why| ReadError::Mismatch(format!("{}: {why}", framework.info.name));
            let services = stored.restore(export.taken_at).map_err(damaged)?;
            let needed = services.agents_of_steps().into_iter();
            steps.extend(needed.map(|(step, agent_id)| (step.to_string(), agent_id.clone())));
            let mut rules = exported.apps.remove(id.as_str()).unwrap_or_default();
            for view in services.apps(&PathId::root()) {
                let app_id = &view.definition.app.id;
                let Some((rules, placement)) = rules.remove(app_id).zip(services.placement(app_id))
                else {
                    continue;
                };
                by_task.extend(view.tasks.keys().map(|id| (id.to_string(), apps.len())));
                apps.push(SurveyedApp::new(id, &view, &placement, rules));
            }
        }
        let tasks = state.snapshot.tasks();
        let owners = tasks.map(|task| by_task.get(&task.name).copied()).collect();
        Ok(Survey {
            export,
            apps,
            snapshot: state.snapshot,
            owners,
            placeholders: exported.placeholders,
            steps,
        })
    }

    /// The app of one of [`Snapshot::running`].
    fn app(&self, task: usize) -> Option<&SurveyedApp> {
        Some(&self.apps[self.owners[task]?])
    }

    /// The name of a disconnected app scheduler for which `is_needed` is true.
    fn absent_scheduler(&self, is_needed: &dyn Fn(&FrameworkId) -> bool) -> Option<String> {
        let mut frameworks = self.export.frameworks.iter();
        let absent = frameworks.find(|one| {
            one.apps().is_some() && !one.is_connected && one.info.id.as_ref().is_some_and(is_needed)
        });
        absent.map(|one| one.info.name.clone())
    }

    /// What users call the agent with this id: its host name, or the id if the host runs several.
    #[must_use]
    pub fn place<'a>(&'a self, agent_id: &'a str) -> &'a str {
        let all = &self.snapshot.machines;
        let Some(own) = all.iter().find(|one| one.name == agent_id) else {
            return agent_id;
        };
        match all.iter().filter(|one| one.host() == own.host()).count() {
            1 => own.host(),
            _ => agent_id,
        }
    }
}
