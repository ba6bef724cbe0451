//! Generates random job definitions, both valid and invalid.

use super::tasks::{FORMS, set_form};
use crate::jobs::draw::pick;
use crate::jobs::reference::{INVALID, Plan, Start};
use crate::jobs::series::{DAY, HOUR, MINUTE};
use std::time::Duration;
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_jobs::{After, CatchUp, Job, JobName, OnLost, Trigger};
use tepui_workload::{
    Constraint, Container, ContainerKind, Fetch, Network, Operator, PersistentVolume, Secrets,
    Volume, VolumeSource,
};

pub(super) const SECRETS: [&str; 2] = ["key", "login"];
/// The maximum length of a command, an argument or a variable's value.
const TEXT_MAX: usize = 127 * 1024;

/// A function that sets one field of a job, or a few related fields, to random values.
pub(super) type Feature = fn(&mut Rng, &mut Job);

fn seconds(rng: &mut Rng, choices: &[u64]) -> Duration {
    Duration::from_secs(*pick(rng, choices))
}

fn units(rng: &mut Rng, choices: &[u32]) -> Scalar {
    Scalar::from_units(*pick(rng, choices))
}

pub(super) const FEATURES: [Feature; 21] = [
    |rng, job| job.epsilon = seconds(rng, &[0, 1, 2, 3, 5, 10, 60]),
    |rng, job| job.retries = *pick(rng, &[0, 1, 2, 3, 14]),
    |rng, job| job.retry_delay = rng.chance(3, 4).then(|| seconds(rng, &[0, 1, 2, 7])),
    |rng, job| job.time_limit = rng.chance(3, 4).then(|| seconds(rng, &[1, 2, 5, 20])),
    |rng, job| job.catch_up = *pick(rng, &[CatchUp::Never, CatchUp::One, CatchUp::All]),
    |rng, job| job.after = *pick(rng, &[After::Success, After::Failure, After::Any]),
    |rng, job| job.on_lost = *pick(rng, &[OnLost::Wait, OnLost::Retry]),
    |rng, job| job.disabled = !job.disabled && rng.chance(1, 2),
    |rng, job| job.concurrent = rng.chance(2, 3),
    |rng, job| job.is_async = rng.chance(2, 3),
    |rng, job| job.soft_error = rng.chance(1, 2),
    |rng, job| job.high_priority = rng.chance(1, 2),
    |rng, job| job.data_processing = rng.chance(2, 3),
    |rng, job| set_form(job, rng.below(FORMS.len() as u64) as usize),
    draw_executor,
    draw_amounts,
    draw_constraints,
    draw_secrets,
    draw_environment,
    draw_files,
    |rng, job| {
        job.user = rng.chance(1, 2).then(|| "backup".into());
        job.owner = (*pick(rng, &["", "ops@example.com"])).into();
        job.task_data = (*pick(rng, &["", "data"])).into();
        job.network = pick(rng, &[Network::Host, Network::Bridge]).clone();
    },
];

pub(super) fn plain(name: JobName) -> Job {
    let mut job = Job {
        cpus: Scalar::from_units(1),
        epsilon: Duration::from_secs(4),
        ..Job::new(name, Trigger::Manual, "")
    };
    set_form(&mut job, 0);
    job
}

pub(super) fn draw_executor(rng: &mut Rng, job: &mut Job) {
    // Only the last two entries of `FORMS` have a custom executor.
    set_form(job, *pick(rng, &[0, 0, FORMS.len() - 2, FORMS.len() - 1]));
}

fn draw_amounts(rng: &mut Rng, job: &mut Job) {
    match rng.below(3) {
        0 => job.cpus = units(rng, &[1, 2, 3]),
        1 => job.mem = units(rng, &[64, 128, 512]),
        _ => job.disk = units(rng, &[0, 256, 1024]),
    }
}

pub(super) fn draw_constraints(rng: &mut Rng, job: &mut Job) {
    const ALL: [&[&str]; 7] = [
        &["hostname", "EQUALS", "h1"],
        &["hostname", "LIKE", "h0|h2"],
        &["rack", "UNLIKE", "r1"],
        &["hostname", "UNIQUE"],
        &["rack", "UNIQUE"],
        &["rack", "MAX_PER", "2"],
        &["rack", "CLUSTER"],
    ];
    job.constraints.clear();
    if rng.chance(1, 8) {
        let constraint = Constraint::read(&["rack", "GROUP_BY"]);
        return job
            .constraints
            .push(constraint.expect("it is a constraint"));
    }
    for _ in 0..rng.below(3) {
        let parts = *pick(rng, &ALL);
        let constraint = Constraint::read(parts);
        job.constraints
            .push(constraint.expect("it is a constraint"));
    }
}

pub(super) fn draw_secrets(rng: &mut Rng, job: &mut Job) {
    job.secrets = Secrets::default();
    for (secret, variable) in SECRETS.into_iter().zip(["TOKEN", "HOST"]) {
        if rng.chance(1, 3) {
            job.secrets.sources.insert(secret.into(), secret.into());
            job.secrets.variables.insert(variable.into(), secret.into());
        }
    }
}

fn draw_environment(rng: &mut Rng, job: &mut Job) {
    job.environment.clear();
    for name in ["MODE", "TOKEN", "CHRONOS_JOB_NAME"] {
        if rng.chance(1, 2) {
            job.environment.push((name.into(), "own".into()));
        }
    }
}

fn draw_files(rng: &mut Rng, job: &mut Job) {
    job.uris.clear();
    job.fetch.clear();
    match rng.below(3) {
        0 => job.uris = vec!["http://h/a.tgz".into(), "/b".into()],
        1 => job.fetch.push(Fetch::of_uri("http://h/c.zip")),
        _ => {}
    }
}

fn text(length: usize) -> String {
    "x".repeat(length)
}

fn container_with(container_path: &str, source: VolumeSource) -> Option<Container> {
    Some(Container {
        kind: ContainerKind::Mesos,
        volumes: vec![Volume {
            container_path: container_path.into(),
            read_only: false,
            source,
        }],
        ..Container::default()
    })
}

fn constraint(operator: Operator) -> Constraint {
    Constraint {
        field: "hostname".into(),
        operator,
        value: None,
    }
}

/// Edits that each make a plain job invalid.
const FLAWS: [fn(&mut Job); 27] = [
    |job| job.trigger = Trigger::Parents([].into()),
    |job| job.description = text(512 * 1024),
    |job| job.constraints = vec![constraint(Operator::Unique); Job::CONSTRAINTS_MAX + 1],
    |job| job.constraints = vec![constraint(Operator::MaxPer)],
    |job| job.cpus = Scalar::from_units(0),
    |job| job.mem = Scalar::from_units(0),
    |job| job.time_limit = Some(Duration::ZERO),
    |job| job.command = " ".into(),
    |job| job.command = "a\0".into(),
    |job| job.command = text(TEXT_MAX + 1),
    |job| job.arguments = vec!["a".into(), "\0".into()],
    |job| job.environment = vec![(String::new(), "a".into())],
    |job| job.environment = vec![("A=B".into(), "a".into())],
    |job| job.environment = vec![("A".into(), "\0".into())],
    |job| job.environment = vec![(text(1_023), text(TEXT_MAX))],
    |job| (job.uris, job.fetch) = (vec!["/a".into()], vec![Fetch::of_uri("/b")]),
    |job| job.uris = vec![" ".into()],
    |job| job.fetch = vec![Fetch::default()],
    |job| job.owner = text(128 * 1024 - 10),
    |job| (job.executor, job.executor_flags) = (text(TEXT_MAX), text(1_023)),
    |job| job.executor = "\0".into(),
    |job| job.user = Some("\0".into()),
    |job| job.secrets.variables = [("A".into(), "undefined".into())].into(),
    |job| job.container = Some(Container::default()),
    |job| job.container = container_with("", VolumeSource::Host("/a".into())),
    |job| {
        let volume = VolumeSource::Persistent(PersistentVolume::default());
        job.container = container_with("data", volume);
    },
    |job| {
        job.container = container_with("a", VolumeSource::Host("/a".into()));
        job.command.clear();
    },
];

pub(super) fn invalid(rng: &mut Rng, name: JobName) -> Job {
    let mut job = plain(name);
    pick(rng, &FLAWS)(&mut job);
    job.owner_name = INVALID.into();
    job
}

/// Functions that each change a plain job so that it is exactly at one of the limits for job
/// definitions.
const EXTREMES: [fn(&mut Job); 6] = [
    |job| job.description = text(511 * 1024),
    |job| job.constraints = vec![constraint(Operator::Unique); Job::CONSTRAINTS_MAX],
    |job| job.command = text(TEXT_MAX),
    |job| job.arguments = vec![text(TEXT_MAX)],
    |job| job.environment = vec![(text(1_022), text(TEXT_MAX))],
    |job| (job.executor, job.executor_flags) = (text(TEXT_MAX), text(1_022)),
];

/// Generates a valid job that is at one of the size limits, and therefore too large to be launched
/// often.
pub(super) fn extreme(rng: &mut Rng) -> Job {
    let mut job = plain(JobName::new("extreme").expect("it is a name"));
    pick(rng, &EXTREMES)(&mut job);
    job
}

/// Generates a random schedule. `now` must be a whole second.
pub(super) fn plan(rng: &mut Rng, now: i64) -> Plan {
    let zones = [
        ("", 0),
        ("", 0),
        ("", 2 * HOUR),
        ("Asia/Kolkata", 330 * MINUTE),
        ("GMT-3", -3 * HOUR),
    ];
    let (zone, offset) = *pick(rng, &zones);
    let mut plan = Plan {
        start: Start::At(now + 1_000 * pick(rng, &[-70, -12, -5, -4, -2, -1, 0, 0, 1, 3, 8])),
        period: 1_000 * pick(rng, &[1, 2, 3, 4, 6, 10, 30]),
        count: rng.chance(1, 3).then(|| rng.below(8)),
        zone,
        offset,
    };
    match rng.below(10) {
        0 => {
            plan.start = Start::Cron;
            plan.period = MINUTE * pick(rng, &[1, 2]);
            plan.count = None;
        }
        1 => {
            plan.start = Start::Once(now - 1_000 * pick(rng, &[0, 1, 2]));
            (plan.period, plan.count) = (DAY, Some(1));
            (plan.zone, plan.offset) = ("", 0);
        }
        2 | 3 => {
            plan.start = Start::Post;
            if zone.is_empty() {
                plan.offset = 0;
            }
        }
        _ => {}
    }
    plan
}

/// Returns a schedule that differs from `plan` in one parameter.
pub(super) fn similar_plan(rng: &mut Rng, mut plan: Plan) -> Plan {
    match (rng.below(4), plan.start) {
        (_, Start::Once(_)) => {}
        (0, _) => (plan.zone, plan.offset) = ("Asia/Tokyo", 9 * HOUR),
        (1, Start::At(_) | Start::Post) => plan.count = Some(plan.count.unwrap_or(0) + 1),
        (2, Start::At(at)) => plan.start = Start::At(at + plan.period),
        (_, Start::Cron) => plan.period = 5 * MINUTE,
        _ => plan.period += 1_000,
    }
    plan
}
