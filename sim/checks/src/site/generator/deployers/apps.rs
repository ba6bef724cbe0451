//! The apps that the users deploy, and how their tasks behave.
//!
//! Every change that must replace tasks gives an app a new *build* number, which tasks have in
//! their environment. So the checks can distinguish old tasks from new ones without relying on the
//! scheduler.

pub(crate) use crate::site::generator::{path, pick};

use std::time::Duration;
use tepui_apps::{
    App, Backoff, HealthCheck, KillSelection, Ratio, ReadinessCheck, SINGLE_INSTANCE_LABEL,
    UnreachableStrategy, UpgradeStrategy,
};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_workload::{
    Constraint, Container, ContainerKind, PersistentVolume, Volume, VolumeSource,
};

/// The app ids. `db` has volumes, `solo` never has two running tasks, and `logs` runs on every
/// agent.
pub(crate) const IDS: [&str; 7] = [
    "/web",
    "/shop/db",
    "/shop/api",
    "/shop/front",
    "/solo",
    "/logs",
    "/batch/worker",
];

/// The id of an app that has volumes, like `db`. Unlike `db`, it gets resized, and all its volumes
/// may be on the same agent.
pub(crate) const STORE: &str = "/shop/store";

/// How the simulated tasks of one build of an app behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Good,
    /// The tasks pass their checks after [`WARM_UP`].
    Slow,
    /// The tasks never pass their health check.
    Sick,
    /// The tasks never pass their readiness check.
    Unready,
    /// The tasks exit shortly after they start.
    Crashing,
    /// The tasks fit on no agent.
    Huge,
    /// The tasks pass their health checks at first, and exit a few seconds later.
    Fading,
}

pub(crate) const WARM_UP: Duration = Duration::from_secs(2);

impl Behaviour {
    const ALL: [Behaviour; 7] = [
        Behaviour::Good,
        Behaviour::Slow,
        Behaviour::Sick,
        Behaviour::Unready,
        Behaviour::Crashing,
        Behaviour::Huge,
        Behaviour::Fading,
    ];

    pub fn draw(rng: &mut Rng) -> Behaviour {
        match rng.below(3) {
            // Only apps with `rollout` settings get the last behaviour, `Fading`.
            0 => pick(rng, &Behaviour::ALL[..6]),
            _ => pick(rng, &Behaviour::ALL[..2]),
        }
    }

    pub fn of(app: &App) -> Behaviour {
        Behaviour::ALL[app.env["BEHAVIOUR"]
            .parse::<usize>()
            .expect("users wrote it")]
    }

    pub fn works(self) -> bool {
        matches!(self, Behaviour::Good | Behaviour::Slow)
    }
}

pub(crate) fn build_of(app: &App) -> &str {
    &app.env["BUILD"]
}

fn constraints(parts: &[&str]) -> Vec<Constraint> {
    vec![Constraint::parse(parts).expect("users write valid constraints")]
}

fn health_check() -> HealthCheck {
    HealthCheck {
        grace_period: Duration::from_secs(5),
        interval: Duration::from_secs(2),
        timeout: Duration::from_secs(1),
        ..HealthCheck::default()
    }
}

/// The initial definition of one of [`IDS`], without a build.
pub(crate) fn first(id: &str, rng: &mut Rng) -> App {
    let mut app = App::new(path(id));
    app.backoff = Backoff {
        first: Duration::from_millis(pick(rng, &[500, 1_000, 1_000])),
        factor: Ratio::percent(pick(rng, &[115, 200])),
        max: Duration::from_secs(pick(rng, &[3, 10])),
    };
    app.health_checks = vec![health_check()];
    match id {
        STORE => {
            app.container = Some(with_volume());
            app.unreachable = UnreachableStrategy::Disabled;
        }
        "/shop/db" => {
            app.container = Some(with_volume());
            app.constraints = constraints(&["hostname", "UNIQUE"]);
            app.unreachable = UnreachableStrategy::Disabled;
        }
        "/shop/api" => {
            app.dependencies = vec![path("/shop/db")];
            app.ports[0].name = Some("http-api".into());
            app.readiness_checks = vec![ReadinessCheck {
                interval: Duration::from_secs(1),
                timeout: Duration::from_millis(500),
                ..ReadinessCheck::default()
            }];
        }
        "/shop/front" => {
            app.dependencies = vec![path("/shop/api")];
            app.constraints = constraints(&["hostname", "UNIQUE"]);
        }
        "/solo" => {
            (app.labels).insert(SINGLE_INSTANCE_LABEL.into(), "true".into());
            app.unreachable = UnreachableStrategy::Disabled;
        }
        "/logs" => app.every_agent = true,
        "/batch/worker" => app.health_checks.clear(),
        _ => {}
    }
    scale(&mut app, rng);
    retune(&mut app, rng);
    app
}

fn with_volume() -> Container {
    let space = PersistentVolume {
        size_mib: 100,
        ..PersistentVolume::default()
    };
    Container {
        kind: ContainerKind::Mesos,
        volumes: vec![Volume {
            container_path: "data".into(),
            read_only: false,
            source: VolumeSource::Persistent(space),
        }],
        ..Container::default()
    }
}

/// The maximum number of instances that the constraints allow on four agents.
pub(crate) fn instances_max(app: &App) -> u32 {
    match app.id.as_str() {
        "/solo" | "/logs" => 1,
        STORE => 2,
        "/shop/db" | "/shop/front" => 3,
        _ => 4,
    }
}

pub(crate) fn scale(app: &mut App, rng: &mut Rng) {
    let some = 1 + rng.below(u64::from(instances_max(app))) as u32;
    app.instances = if rng.chance(1, 8) { 0 } else { some };
}

/// Changes only settings that require no task restart.
pub(crate) fn retune(app: &mut App, rng: &mut Rng) {
    let may_exceed = !app.is_resident() && !app.is_single_instance();
    let minimum = pick(rng, &[0, 50, 60, 100, 100]);
    let over = pick(rng, &[0, 0, 40, 100]);
    app.upgrade = UpgradeStrategy {
        minimum_health_capacity: Ratio::percent(if app.is_single_instance() { 0 } else { minimum }),
        maximum_over_capacity: Ratio::percent(over * u32::from(may_exceed)),
    };
    app.kill_selection = pick(
        rng,
        &[KillSelection::YoungestFirst, KillSelection::OldestFirst],
    );
    app.kill_grace = pick(rng, &[None, Some(1), Some(2)]).map(Duration::from_secs);
    app.labels.insert("note".into(), rng.below(9).to_string());
    app.labels.remove("rare");
    if rng.chance(1, 6) {
        app.labels.insert("rare".into(), "true".into());
    }
    if may_exceed {
        let inactive_after = Duration::from_secs(pick(rng, &[0, 2, 6]));
        app.unreachable = UnreachableStrategy::Enabled {
            inactive_after,
            expunge_after: inactive_after * pick(rng, &[1, 4, 20]),
        };
    }
}

/// Changes settings that require new tasks.
pub(crate) fn rebuild(app: &mut App, build: u64, behaviour: Behaviour, rng: &mut Rng) {
    let is_huge = behaviour == Behaviour::Huge && app.id.as_str() != "/shop/db";
    app.cpus = Scalar::from_units(if is_huge { 1_000 } else { 1 });
    app.env.insert("BUILD".into(), build.to_string());
    (app.env).insert("BEHAVIOUR".into(), (behaviour as usize).to_string());
    app.cmd = Some(match behaviour {
        Behaviour::Crashing => "sleep 0.3; exit 1".into(),
        Behaviour::Fading => "sleep 2.5; exit 1".into(),
        _ => "sleep infinity".into(),
    });
    super::pods::arrange(app);
    for check in (app.health_checks.iter_mut()).filter(|check| !check.protocol.is_by_agent()) {
        check.max_consecutive_failures = pick(rng, &[0, 1, 2, 3, 3, 3]);
    }
    if app.id.as_str() == "/batch/worker" {
        let choices: [&[&str]; 7] = [
            &["rack", "MAX_PER", "2"],
            &["rack", "GROUP_BY"],
            // This constraint expects three racks, although there are only two.
            &["rack", "GROUP_BY", "3"],
            &["rack", "LIKE", "a"],
            &["rack", "UNLIKE", "a"],
            &["rack", "IS", "b"],
            &["rack", "CLUSTER"],
        ];
        app.constraints = constraints(pick(rng, &choices));
    }
}
