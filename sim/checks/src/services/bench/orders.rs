//! Random values, definitions and requests for experiments.

use super::super::apps::{path, pick};
use super::super::requests::forced;
use super::super::words;
use super::{Bench, Checked, MINUTE, MOMENT, Program, SECOND, require};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    App, AppChange, Change, Changed, Command, Control, DeploymentId, Error, HealthCheck, Intent,
    KillSelection, Mode, Reply, Request, Selection, UnreachableStrategy, UpgradeStrategy,
};
use tepui_core::ids::TaskId;
use tepui_workload::{Container, ContainerKind, PersistentVolume, Volume, VolumeSource};

pub fn put(apps: &[&App]) -> Change {
    let replace = |app: &&App| {
        (
            app.id.clone(),
            AppChange::Replace(Arc::new(App::clone(app))),
        )
    };
    Change::Apps {
        apps: apps.iter().map(replace).collect(),
        mode: Mode::Put,
    }
}

pub fn unforced(change: Change) -> Request {
    Request::apply(Intent::of(change, false))
}

impl Bench {
    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        pick(&mut self.rng, items)
    }

    pub fn toss(&mut self) -> bool {
        self.rng.chance(1, 2)
    }

    pub fn number(&mut self, low: u32, high: u32) -> u32 {
        low + self.rng.below(u64::from(high - low + 1)) as u32
    }

    pub fn seconds(&mut self, low: u32, high: u32) -> Duration {
        SECOND * self.number(low, high)
    }

    /// Returns a copy of the app with a new build, whose tasks behave like `program`.
    pub fn rebuilt(&mut self, app: &App, program: Program) -> App {
        let mut app = app.clone();
        app.env
            .insert("BUILD".into(), self.programs.len().to_string());
        self.programs.push(program);
        app
    }

    /// Returns the simulated program of the app's build, so that a test can change how future tasks
    /// of that build behave.
    pub fn program(&mut self, app: &App) -> &mut Program {
        &mut self.programs[app.env["BUILD"]
            .parse::<usize>()
            .expect("the bench wrote it")]
    }

    /// An app that works, with one port and without checks.
    pub fn app(&mut self, id: &str, instances: u32) -> App {
        let mut app = App::new(path(id));
        app.instances = instances;
        app.cmd = Some("serve".into());
        app.kill_selection = self.pick(&[KillSelection::OldestFirst, KillSelection::YoungestFirst]);
        app.env.insert("BEHAVIOUR".into(), "0".into());
        self.rebuilt(&app, Program::GOOD)
    }

    /// An app whose health check has an interval of 2 s and a long grace period.
    pub fn checked_app(&mut self, id: &str, instances: u32) -> App {
        let mut app = self.app(id, instances);
        app.health_checks = vec![HealthCheck {
            interval: 2 * SECOND,
            timeout: SECOND,
            ..HealthCheck::default()
        }];
        app
    }

    /// An app with a volume. A host has 1,000 MiB of disk.
    pub fn database(&mut self, id: &str, instances: u32, size_mib: u64) -> App {
        let mut app = self.app(id, instances);
        let volume = Volume {
            container_path: "data".into(),
            read_only: false,
            source: VolumeSource::Persistent(PersistentVolume {
                size_mib,
                ..PersistentVolume::default()
            }),
        };
        app.container = Some(Container {
            kind: ContainerKind::Mesos,
            volumes: vec![volume],
            ..Container::default()
        });
        app.upgrade = UpgradeStrategy::RESIDENT;
        app.unreachable = UnreachableStrategy::Disabled;
        app
    }

    /// Sends a request that must be accepted.
    pub fn order(&mut self, request: Request) -> Checked<Reply> {
        let text = words::request(&request);
        self.note(&text);
        let reply = self
            .ask(request)?
            .map_err(|why| format!("'{text}' is refused: {why:?}"))?;
        self.wait(MOMENT)?;
        Ok(reply)
    }

    /// Sends a request that must be refused.
    pub fn refuse(&mut self, request: Request, rule: &str) -> Checked<Error> {
        self.note(&format!("try: {}", words::request(&request)));
        self.ask(request)?.err().ok_or_else(|| rule.into())
    }

    /// Applies a change with `force`.
    pub fn change(&mut self, change: Change) -> Checked<Changed> {
        let changed = self.order(forced(change))?.into_changed();
        changed.ok_or_else(|| "a change is answered with its result".into())
    }

    pub fn put(&mut self, app: &App) -> Checked<Changed> {
        self.change(put(&[app]))
    }

    /// Creates or replaces the app, and waits until its deployment has ended.
    pub fn deploy(&mut self, app: &App) -> Checked {
        self.put(app)?;
        self.finish(app)
    }

    /// Waits until the app has no deployment, and all its tasks are ready and have the build of
    /// `app`.
    pub fn finish(&mut self, app: &App) -> Checked {
        self.within(3 * MINUTE, "the deployment ends", |bench| {
            !bench.is_deploying(app)
        })?;
        let serving = self.serving(app);
        let wanted = self.view(app).instances as usize;
        let is_whole = serving == self.tasks(app).len() && (app.every_agent || serving == wanted);
        require(is_whole, "a deployment ends with exactly the wanted tasks")
    }

    pub fn scale(&mut self, app: &mut App, instances: u32) -> Checked<Changed> {
        app.instances = instances;
        self.change(Change::Apps {
            apps: vec![(app.id.clone(), AppChange::Scale(instances))],
            mode: Mode::Update,
        })
    }

    pub fn deployment(&self, app: &App) -> Checked<DeploymentId> {
        self.view(app)
            .deployment
            .ok_or_else(|| format!("the deployment of {} has ended", app.id))
    }

    pub fn control(&mut self, app: &App, control: Control) -> Checked {
        self.order(Request::command(Command::Control(
            self.deployment(app)?,
            control,
        )))
        .map(drop)
    }

    pub fn cancel(&mut self, app: &App) -> Checked {
        self.order(Request::command(Command::Cancel(self.deployment(app)?)))
            .map(drop)
    }

    pub fn roll_back(&mut self, app: &App) -> Checked<Changed> {
        self.change(Change::Rollback(self.deployment(app)?))
    }

    pub fn kill(&mut self, task_id: &TaskId) -> Checked {
        let tasks = Selection::Tasks(vec![task_id.clone()]);
        self.order(Request::Kill { tasks, wipe: false }).map(drop)
    }
}
