//! The planner's view of the cluster, with the tasks and status of each app.
//!
//! Placement rules come from the masters' export of the cluster. Masters of release 0.2.0 cannot
//! export it, so in that case the cluster is read from their API, and the placement rules are
//! derived from the schedulers' app definitions.

use super::AppKey;
use crate::act::service::{Service, failed};
use crate::failure::{Failure, code};
use crate::session::Session;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_api::schedulers::Progress;
use tepui_core::resources::Role;
use tepui_export::Export;
use tepui_packing::cluster::{Running, Snapshot};
use tepui_packing::input::{AppRules, ClusterState, Pages, read_export};
use tepui_packing::moves::Terms;
use tepui_services::PathId;

/// What a scheduler reports about an app.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Status {
    pub id: String,
    pub tasks: Vec<Instance>,
    pub tepui: Progress,
    pub instances: usize,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Instance {
    pub id: String,
    pub slave_id: String,
}

#[derive(Clone, Debug)]
pub struct App {
    pub status: Status,
    pub rules: AppRules,
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl App {
    pub fn has_volumes(&self) -> bool {
        self.rules.app.is_resident()
    }

    /// Whether the scheduler can move the app's tasks to other agents.
    pub fn can_move(&self) -> bool {
        !self.has_volumes() && !self.rules.app.every_agent
    }

    /// Whether the app's `upgradeStrategy` allows no extra instance, so a task stops before its
    /// replacement starts.
    pub fn kills_first(&self) -> bool {
        let instances = self.status.instances;
        self.rules.app.upgrade.capacity(instances) == instances
    }

    /// Whether the planner models all of the app's placement rules. The planner ignores port
    /// numbers, and lets every task use unreserved resources.
    pub fn is_modelled(&self) -> bool {
        let accepted = &self.rules.needs.accepted_roles;
        (accepted.is_empty() || accepted.iter().any(Role::is_any)) && !self.rules.has_fixed_ports()
    }
}

#[derive(Debug)]
pub struct Survey {
    pub snapshot: Snapshot,
    pub apps: BTreeMap<AppKey, App>,
    /// The masters' export of the cluster. `None` if the masters run release 0.2.0, which has no
    /// export.
    pub export: Option<Arc<Export>>,
    /// The app of each task in [`Snapshot::running`].
    owners: Vec<Option<AppKey>>,
}

/// Reads the masters' export. Returns `None` if they run release 0.2.0, which has no export.
pub fn read_masters_export(session: &mut Session<'_, '_>) -> Result<Option<ClusterState>, Failure> {
    let body = match session.read(tepui_export::PATH, None) {
        Ok(body) => body,
        // In a secure cluster, masters of release 0.2.0 refuse requests for unknown paths instead
        // of returning 404.
        Err(failure) if [code::MISSING, code::REFUSED].contains(&failure.code) => return Ok(None),
        Err(failure) => return Err(failure),
    };
    let export = tepui_export::file::read(&session.parsed(&body)?);
    let export = export.map_err(|why| failed(format!("the masters' export {why}")))?;
    let state = read_export(export, &Snapshot::default());
    state.map(Some).map_err(|why| failed(why.to_string()))
}

fn read_cluster(session: &mut Session<'_, '_>) -> Result<ClusterState, Failure> {
    if let Some(state) = read_masters_export(session)? {
        return Ok(state);
    }
    let paths = ["/state", "/slaves", "/roles"];
    let bodies = paths
        .iter()
        .map(|path| session.read(path, None))
        .collect::<Result<Vec<_>, _>>()?;
    let mut pages = Pages::default();
    let mut each = paths.iter().zip(&bodies);
    let added = each.try_for_each(|(path, body)| pages.add(path, body));
    let state = added.and_then(|()| pages.state());
    state.map_err(|why| failed(why.to_string()))
}

/// Derives the placement rules of an app that is not in an export, and adds them to the snapshot.
fn described(listed: &Value, key: &AppKey, snapshot: &mut Snapshot) -> Result<AppRules, Failure> {
    let (service, id) = key;
    let unreadable = || {
        failed(format!(
            "the definition of {id} cannot be read: upgrade tepui"
        ))
    };
    let app = tepui_formats::apps(listed)
        .ok()
        .and_then(|mut all| all.pop());
    // The newline makes the name unique, since no real application name contains one.
    let application = format!("{service}\n{id}").into();
    let rules = AppRules::of_definition(app.ok_or_else(unreadable)?, application);
    let constraints = rules.constraints().ok_or_else(unreadable)?;
    (snapshot.constraints).insert(Arc::clone(&rules.application), constraints);
    Ok(rules)
}

impl Survey {
    pub fn read(
        session: &mut Session<'_, '_>,
        services: &mut [Service],
    ) -> Result<Survey, Failure> {
        let ClusterState {
            mut snapshot,
            export,
            ..
        } = read_cluster(session)?;
        // Query the schedulers last, so that they list every task that the masters listed.
        let mut apps = BTreeMap::new();
        for (index, service) in services.iter_mut().enumerate() {
            let listed: Value = service.get(session, "/v2/apps?embed=apps.tasks&embed=tepui")?;
            let exported = export
                .as_ref()
                .and_then(|one| one.apps.get(&service.framework_id));
            for one in items(&listed["apps"]) {
                let status = Status::deserialize(one).map_err(|why| failed(why.to_string()))?;
                let key = (index, status.id.clone());
                let id = PathId::parse(&status.id).ok();
                let rules = match id.and_then(|id| exported?.get(&id)) {
                    Some(rules) => rules.clone(),
                    None => described(one, &key, &mut snapshot)?,
                };
                apps.insert(key, App { status, rules });
            }
        }
        let mut by_task = BTreeMap::new();
        for (key, app) in &apps {
            by_task.extend(app.status.tasks.iter().map(|task| (task.id.as_str(), key)));
        }
        let owner = |running: &mut Running| {
            let key = *by_task.get(running.task.name.as_str())?;
            running.task.application = Arc::clone(&apps[key].rules.application);
            Some(key.clone())
        };
        Ok(Survey {
            owners: snapshot.running.iter_mut().map(owner).collect(),
            export: export.map(|one| one.export),
            snapshot,
            apps,
        })
    }

    /// The app of a task in [`Snapshot::running`].
    pub fn app(&self, task: usize) -> Option<(&AppKey, &App)> {
        self.apps.get_key_value(self.owners.get(task)?.as_ref()?)
    }

    /// The agent's host name, or its id if the host runs several agents.
    pub fn place(&self, machine: usize) -> &str {
        let all = &self.snapshot.machines;
        let own = &self.snapshot.machines[machine];
        match all.iter().filter(|one| one.host() == own.host()).count() {
            1 => own.host(),
            _ => &own.name,
        }
    }

    /// Counts the reservations of stopped instances as used, since no other task can get them. An
    /// export already includes them.
    pub fn add_idle_volumes(
        &mut self,
        session: &mut Session<'_, '_>,
        services: &mut [Service],
    ) -> Result<(), Failure> {
        if self.export.is_some() {
            return Ok(());
        }
        let mut free = self.snapshot.free();
        for (index, service) in services.iter_mut().enumerate() {
            let listed: Value = service.get(session, "/v2/volumes")?;
            for volume in items(&listed["volumes"]).filter(|one| one["state"] == "idle") {
                let text = |key: &str| volume[key].as_str().unwrap_or_default();
                let key = (index, text("appId").to_owned());
                let mut machines = self.snapshot.machines.iter();
                let machine = machines.position(|one| one.name == text("agentId"));
                let (Some(machine), Some(app)) = (machine, self.apps.get(&key)) else {
                    continue;
                };
                let task = app.rules.instance(text("role"));
                // The current definition may be larger than the actual reservation, so count it
                // only if it fits on the agent.
                if free[machine].fits(&task.shape) {
                    let devices = free[machine].usual_devices(&task.shape);
                    free[machine].take(&task.shape, devices);
                    self.snapshot.running.push(Running {
                        task,
                        machine,
                        devices,
                        pinned: true,
                    });
                }
            }
        }
        Ok(())
    }

    /// Returns the planner's restrictions: it may move only the tasks of apps for which `may_move`
    /// returns true.
    pub fn terms(&self, may_move: impl Fn(&App) -> bool) -> Terms {
        let tasks = self.snapshot.running.len();
        let machines = &self.snapshot.machines;
        let movable = |task| {
            self.app(task)
                .is_some_and(|(_, app)| app.can_move() && may_move(app))
        };
        Terms {
            movable: (0..tasks).map(movable).collect(),
            open: machines.iter().map(|machine| !machine.closed).collect(),
            exempt: vec![false; machines.len()],
            cost: vec![1; tasks],
            ends: vec![false; tasks],
        }
    }
}
