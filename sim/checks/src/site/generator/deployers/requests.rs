//! Generates the users' random requests.

use super::adaptive;
use super::apps::{self, Behaviour, IDS, instances_max, path, pick};
use crate::site::driver::requests::forced;
use std::sync::Arc;
use tepui_apps::{
    Action, ActionKind, App, AppChange, AppView, Change, Command, GroupUpdate, Intent, Mode,
    PathId, Ratio, Request, Selection, Services,
};
use tepui_core::rng::Rng;

#[derive(Debug)]
pub(crate) struct Requests {
    rng: Rng,
    builds: u64,
    /// The ids of the apps that this run's requests may change. The fewer there are, the more often
    /// two changes affect the same app.
    ids: Vec<&'static str>,
    /// Whether all apps in this run are generated without health checks.
    is_unchecked: bool,
    is_adaptive: bool,
}

fn put(apps: Vec<App>) -> Change {
    let replace = |app: App| (app.id.clone(), AppChange::Replace(Arc::new(app)));
    Change::Apps {
        apps: apps.into_iter().map(replace).collect(),
        mode: Mode::Put,
    }
}

/// The app as users would write it, leaving the choice of service ports to the scheduler.
fn as_written(stored: &App) -> App {
    let mut app = stored.clone();
    app.ports[0].service_port = 0;
    app
}

impl Requests {
    pub fn new(mut rng: Rng, is_unchecked: bool, is_adaptive: bool) -> Requests {
        let mut ids = IDS.to_vec();
        rng.shuffle(&mut ids);
        ids.truncate(1 + rng.below(IDS.len() as u64) as usize);
        if is_adaptive {
            ids = pick(&mut rng, &adaptive::CASTS).to_vec();
        }
        Requests {
            rng,
            builds: 0,
            ids,
            is_unchecked,
            is_adaptive,
        }
    }

    fn rebuilt(&mut self, mut app: App, behaviour: Behaviour) -> App {
        self.builds += 1;
        apps::rebuild(&mut app, self.builds, behaviour, &mut self.rng);
        app
    }

    /// Returns the stored definition of the app `id`, or a new one if there is none, with random
    /// changes applied.
    fn changed(&mut self, id: &str, leader: &Services) -> App {
        let mut app = self.edited(id, leader);
        if self.is_adaptive {
            adaptive::equip(&mut app, leader, &mut self.rng);
        }
        app
    }

    fn edited(&mut self, id: &str, leader: &Services) -> App {
        let mut behaviour = Behaviour::draw(&mut self.rng);
        if self.is_adaptive && self.rng.chance(1, 10) {
            behaviour = Behaviour::Fading;
        }
        let Some(view) = leader.app(&path(id)) else {
            let mut app = apps::first(id, &mut self.rng);
            if self.is_unchecked {
                app.health_checks.clear();
            }
            // Adaptive runs usually start an app with a good version, because canaries and
            // rollbacks require an earlier version that has been ready.
            let is_good = self.is_adaptive && self.rng.chance(3, 4);
            return self.rebuilt(app, if is_good { Behaviour::Good } else { behaviour });
        };
        let mut app = as_written(&view.definition.app);
        if self.rng.chance(1, 3) {
            apps::scale(&mut app, &mut self.rng);
        }
        if self.rng.chance(1, 3) {
            apps::retune(&mut app, &mut self.rng);
        }
        match self.rng.chance(1, 2) {
            true => self.rebuilt(app, behaviour),
            false => app,
        }
    }

    /// If a rolling update has a running canary, returns, with a probability of one in four, a
    /// request that forces the deployment of another build of that app.
    pub fn supersede(&mut self, leader: &Services) -> Option<Request> {
        let has_canary = |view: &AppView| {
            let tasks = || view.tasks.values();
            view.definition.app.rollout.canaries > 0
                && tasks().any(|task| task.is_outdated)
                && tasks().any(|task| !task.is_outdated && task.started_at.is_some())
        };
        let view = leader.apps(&PathId::root()).into_iter().find(has_canary)?;
        if !self.rng.chance(1, 4) {
            return None;
        }
        let app = self.rebuilt(as_written(&view.definition.app), Behaviour::Good);
        Some(forced(put(vec![app])))
    }

    /// Generates a random request. Returns `None` if the randomly chosen kind of request does not
    /// apply to the leader's current state.
    pub fn draw(&mut self, leader: &Services) -> Option<Request> {
        let id = pick(&mut self.rng, &self.ids);
        let change = match self.rng.below(28) {
            0..10 => put(vec![self.changed(id, leader)]),
            10 => {
                let ids = self.ids.clone();
                put(ids.iter().map(|id| self.changed(id, leader)).collect())
            }
            11 | 12 => self.shop(leader),
            13 => Change::DeleteApp(path(id)),
            14 | 15 => Change::Restart(path(id)),
            16 | 17 => Change::Rollback(leader.app(&path(id))?.deployment?),
            18 => {
                return Some(Request::command(Command::Cancel(
                    leader.app(&path(id))?.deployment?,
                )));
            }
            19 => {
                let version = pick(&mut self.rng, &leader.app_versions(&path(id))?);
                Change::Apps {
                    apps: vec![(path(id), AppChange::Revert(version))],
                    mode: Mode::Update,
                }
            }
            20 => match self.rng.below(3) {
                0 => Change::ScaleGroup(path("/shop"), Ratio::percent(50)),
                1 => Change::DeleteGroup(path("/shop")),
                _ => {
                    let versions = leader.group_versions(&PathId::root())?;
                    Change::RevertGroup(PathId::root(), pick(&mut self.rng, &versions))
                }
            },
            21 => Change::KillAndScale(self.task(id, leader)?),
            22 | 23 => {
                let tasks = self.task(id, leader)?;
                let wipe = self.rng.chance(1, 4);
                return Some(Request::Kill { tasks, wipe });
            }
            _ => return self.draw_rare(id, leader),
        };
        Some(Request::apply(Intent::of(change, self.rng.chance(1, 2))))
    }

    fn draw_rare(&mut self, id: &str, leader: &Services) -> Option<Request> {
        let mut dry_run = false;
        let change = match self.rng.below(8) {
            0 | 1 => return Some(Request::ResetDelay(path(id))),
            2 => {
                let url = format!("http://subscriber-{}/", self.rng.below(2));
                return Some(match leader.callbacks().contains(&url) {
                    true => Request::Unsubscribe(url),
                    false => Request::Subscribe(url),
                });
            }
            3 => {
                let view = leader.app(&path(id))?;
                let task = view.tasks.values().next()?;
                let id = path(id);
                let host = Some(task.agent.hostname.clone());
                let tasks = match self.rng.below(3) {
                    0 => Selection::Task(id, task.id.clone()),
                    1 => Selection::App { id, host },
                    _ => Selection::App { id, host: None },
                };
                return Some(Request::Kill { tasks, wipe: false });
            }
            4 => {
                dry_run = true;
                put(vec![self.changed(id, leader)])
            }
            5 => {
                let app = AppChange::Replace(Arc::new(self.changed(id, leader)));
                Change::Apps {
                    apps: vec![(path(id), app)],
                    mode: pick(&mut self.rng, &[Mode::Create, Mode::Update]),
                }
            }
            _ => {
                let mut app = App::clone(&leader.app(&path(id))?.definition.app);
                apps::scale(&mut app, &mut self.rng);
                Change::Apps {
                    apps: vec![(app.id, AppChange::Scale(app.instances))],
                    mode: Mode::Update,
                }
            }
        };
        let intent = Intent::of(change, self.rng.chance(1, 2));
        Some(if dry_run {
            Request::plan(intent)
        } else {
            Request::apply(intent)
        })
    }

    fn task(&mut self, id: &str, leader: &Services) -> Option<Selection> {
        let tasks: Vec<_> = leader.app(&path(id))?.tasks.keys().cloned().collect();
        (!tasks.is_empty()).then(|| Selection::Tasks(vec![pick(&mut self.rng, &tasks)]))
    }

    fn shop(&mut self, leader: &Services) -> Change {
        let mut ids = self.ids.clone();
        ids.retain(|id| id.starts_with("/shop/") && self.rng.chance(7, 8));
        let all = ids.iter().map(|id| self.changed(id, leader));
        let (pods, apps) = all.partition(|app| app.pod.is_some());
        let group = GroupUpdate {
            id: path("/shop"),
            apps: Some(apps),
            groups: None,
            dependencies: None,
            pods: Some(pods),
            enforce_role: None,
            volumes: None,
        };
        let mode = Mode::Put;
        Change::Group { group, mode }
    }

    /// Returns a request that deploys a working build of every app that has a broken definition or
    /// a broken task.
    pub fn repair(&mut self, leader: &Services) -> Option<Request> {
        let mut repaired = Vec::new();
        let deployments = leader.deployments();
        for view in leader.apps(&PathId::root()) {
            let app = &view.definition.app;
            let works = |app: &App| Behaviour::of(app).works();
            // A cancelled deployment leaves outdated tasks behind, so check the builds of the tasks
            // too, unless a deployment is replacing them.
            let replaces =
                |action: &Action| action.app == app.id && action.kind == ActionKind::Restart;
            let mut actions = deployments
                .iter()
                .flat_map(|one| one.deployment.steps.iter().flatten());
            let is_left = !actions.any(replaces);
            let are_good = !is_left || view.tasks.values().all(|task| works(&task.definition.app));
            if !works(app) || !are_good {
                let mut app = as_written(app);
                app.instances = app.instances.min(instances_max(&app));
                // The good build may have to wait for disk space, and must not be rolled back to a
                // bad build meanwhile.
                (app.rollout.deadline, app.rollout.auto_revert) = (None, false);
                repaired.push(self.rebuilt(app, Behaviour::Good));
            }
        }
        (!repaired.is_empty()).then(|| forced(put(repaired)))
    }
}
