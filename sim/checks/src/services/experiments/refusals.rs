//! Experiments on requests that must be rejected. The bench checks that they change nothing.

use super::super::apps::path;
use super::super::bench::{Bench, Checked, Program, SECOND, put, require, unforced};
use super::super::requests::forced;
use super::Experiment;
use super::definitions::group;
use super::launches::pod;
use super::volumes::{attach, make_spare, used};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Affected, App, AppChange, Autoscale, Change, Command, Control, DeploymentId, Error,
    GroupUpdate, HealthProtocol, Intent, Mode, PathId, Ratio, ReadinessCheck, Request,
    SINGLE_INSTANCE_LABEL, Selection, UnreachableStrategy, Version,
};
use tepui_core::access::{Rights, Verb};
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{Limit, Network};

pub(super) const ALL: &[Experiment] = &[
    invalid_apps_are_refused,
    volumes_limit_changes,
    targets_must_exist,
    some_tasks_cannot_move_or_scale,
    deployments_are_limited,
    guards_see_all_that_a_change_affects,
];

type Edit = fn(&mut App);

const SCALED: Autoscale = Autoscale {
    min: 1,
    max: 3,
    cpu: Some(Ratio::ONE),
    requests: None,
    down_after: SECOND,
    sleep_after: SECOND,
};

/// Edits that are invalid for an app with two instances and a health check.
const INVALID: [Edit; 34] = [
    |app| app.id = path("/shop/tasks"),
    |app| app.id = path("/versions/web"),
    |app| app.id = path("/shop"),
    |app| app.id = path("/shop/first/web"),
    |app| app.cmd = None,
    |app| app.args = vec!["serve".into()],
    |app| drop(app.env.insert("A=B".into(), "1".into())),
    |app| app.cpus = Scalar::ZERO,
    |app| app.instances = 1_000_001,
    |app| app.every_agent = true,
    |app| app.role = Role::new("other").ok(),
    |app| app.dependencies = vec![app.id.clone()],
    |app| app.limits.mem = Some(Limit::AtMost(Scalar::from_units(1))),
    |app| app.upgrade.minimum_health_capacity = Ratio::percent(101),
    |app| app.upgrade.maximum_over_capacity = Ratio::percent(101),
    |app| app.backoff.factor = Ratio::percent(99),
    |app| {
        app.unreachable = UnreachableStrategy::Enabled {
            inactive_after: SECOND,
            expunge_after: Duration::ZERO,
        };
    },
    |app| {
        drop(
            app.labels
                .insert(SINGLE_INSTANCE_LABEL.into(), "true".into()),
        );
    },
    |app| app.health_checks[0].port_index = Some(1),
    |app| app.health_checks[0].interval = Duration::ZERO,
    |app| app.health_checks[0].protocol = HealthProtocol::Command,
    |app| app.readiness_checks = vec![ReadinessCheck::default()],
    |app| app.network = Network::None,
    |app| {
        app.ports[0].service_port = 80;
        app.ports.push(app.ports[0].clone());
    },
    |app| {
        drop(
            app.secrets
                .variables
                .insert("PASSWORD".into(), "unknown".into()),
        );
    },
    |app| app.rollout.auto_revert = true,
    |app| app.rollout.auto_promote = Some(SECOND),
    |app| (app.health_checks, app.rollout.deadline) = (Vec::new(), Some(2 * SECOND)),
    |app| (app.every_agent, app.instances, app.rollout.canaries) = (true, 1, 1),
    |app| (app.every_agent, app.instances, app.autoscale) = (true, 1, Some(SCALED)),
    |app| app.autoscale = Some(Autoscale { max: 1, ..SCALED }),
    |app| app.autoscale = Some(Autoscale { min: 4, ..SCALED }),
    |app| {
        app.autoscale = Some(Autoscale {
            cpu: None,
            ..SCALED
        });
    },
    |app| {
        app.autoscale = Some(Autoscale {
            down_after: Duration::ZERO,
            ..SCALED
        });
    },
];

/// Edits that are invalid for an app with an existing volume.
const INVALID_WITH_VOLUME: [Edit; 8] = [
    |app| app.container = None,
    |app| {
        app.container
            .iter_mut()
            .for_each(|one| one.volumes[0].container_path = "other".into());
    },
    |app| {
        app.container
            .iter_mut()
            .for_each(|one| one.volumes[0].read_only = true);
    },
    |app| app.unreachable = UnreachableStrategy::DEFAULT,
    |app| app.upgrade.maximum_over_capacity = Ratio::ONE,
    |app| app.every_agent = true,
    |app| app.role = Role::new("shop").ok(),
    |app| app.ports.clear(),
];

fn refuse_edits(bench: &mut Bench, valid: &App, edits: &[Edit]) -> Checked {
    let beside = bench.app("/beside", 1);
    for (index, edit) in edits.iter().enumerate() {
        let mut app = valid.clone();
        edit(&mut app);
        let answer = bench.ask(forced(put(&[&beside, &app])))?;
        require(
            matches!(answer, Err(Error::Invalid(_))),
            &format!("edit {index} is invalid"),
        )?;
    }
    Ok(())
}

fn invalid_apps_are_refused(bench: &mut Bench) -> Checked {
    let first = bench.app("/shop/first", 0);
    let valid = bench.checked_app("/web", 2);
    bench.put(&first)?;
    refuse_edits(bench, &valid, &INVALID)?;
    bench.refuse(
        forced(put(&[&valid, &valid])),
        "an app occurs once in a request",
    )?;
    let other_kind = App {
        id: first.id,
        ..pod(bench, 1)
    };
    bench.refuse(forced(put(&[&other_kind])), "an app does not become a pod")?;
    let outside = GroupUpdate {
        apps: Some(vec![valid]),
        ..group("/shop")
    };
    let inner = GroupUpdate {
        enforce_role: Some(true),
        ..group("/shop/inner")
    };
    for group in [outside, inner] {
        bench.refuse(
            forced(Change::Group {
                group,
                mode: Mode::Put,
            }),
            "the group is invalid",
        )?;
    }
    Ok(())
}

fn volumes_limit_changes(bench: &mut Bench) -> Checked {
    let [app, other] = ["/shop/db", "/other"].map(|id| bench.database(id, 1, 50));
    bench.deploy(&app)?;
    bench.deploy(&other)?;
    refuse_edits(bench, &app, &INVALID_WITH_VOLUME)?;
    let own = used(bench, &app).remove(0);
    let foreign = used(bench, &other).remove(0);
    let spare = make_spare(bench, &app, 0)?;
    bench.refuse(
        forced(attach(&spare, &[&foreign])),
        "only the app's volumes are replaced",
    )?;
    bench.refuse(
        forced(attach(&foreign, &[&own])),
        "a volume in use is not attached",
    )?;
    bench.refuse(Request::SetAside(spare), "a spare is not set aside")?;
    bench.change(Change::DeleteApp(other.id.clone()))?;
    let mut changed = other.clone();
    INVALID_WITH_VOLUME[1](&mut changed);
    bench.put(&App {
        instances: 0,
        ..changed
    })?;
    bench
        .refuse(forced(attach(&foreign, &[])), "a volume needs its path")
        .map(drop)
}

fn targets_must_exist(bench: &mut Bench) -> Checked {
    let app = bench.app("/shop/web", 1);
    let other = bench.app("/other", 1);
    bench.change(put(&[&app, &other]))?;
    let task_id = bench.any_task(&other)?.id.clone();
    let missing = path("/missing");
    let agent_id = bench.cluster.hosts[0].agent_id.clone();
    let none = DeploymentId::new("none");
    let apps = |id: &PathId, change, mode| {
        forced(Change::Apps {
            apps: vec![(id.clone(), change)],
            mode,
        })
    };
    let same = AppChange::Replace(Arc::new(app.clone()));
    let requests = [
        apps(&app.id, same.clone(), Mode::Create),
        apps(&missing, same, Mode::Update),
        apps(&app.id, AppChange::Revert(Version::default()), Mode::Update),
        forced(Change::Group {
            group: group("/shop"),
            mode: Mode::Create,
        }),
        forced(Change::Group {
            group: group("/missing"),
            mode: Mode::Update,
        }),
        forced(Change::DeleteApp(missing.clone())),
        forced(Change::DeleteGroup(missing.clone())),
        forced(Change::Restart(missing.clone())),
        forced(Change::ScaleGroup(missing.clone(), Ratio::ONE)),
        forced(Change::RevertGroup(path("/shop"), Version::default())),
        forced(Change::Rollback(none.clone())),
        Request::Kill {
            tasks: Selection::Task(app.id.clone(), task_id),
            wipe: false,
        },
        Request::command(Command::Cancel(none.clone())),
        Request::command(Command::Control(none, Control::Pause)),
        Request::ResetDelay(missing),
        Request::Spare(app.id.clone(), agent_id),
        Request::Wipe("shop_web.none".into()),
        Request::SetAside("shop_web.none".into()),
        Request::Balancer {
            name: String::new(),
            removed: Vec::new(),
        },
        Request::Subscribe("x".repeat(3_000)),
    ];
    for (index, request) in requests.into_iter().enumerate() {
        require(
            bench.ask(request)?.is_err(),
            &format!("request {index} is refused"),
        )?;
    }
    Ok(())
}

fn some_tasks_cannot_move_or_scale(bench: &mut Bench) -> Checked {
    let web = App {
        autoscale: Some(SCALED),
        ..bench.app("/web", 1)
    };
    let daemon = App {
        every_agent: true,
        ..bench.app("/logs", 1)
    };
    let database = bench.database("/db", 1, 50);
    bench.change(put(&[&web, &daemon, &database]))?;
    let movable = bench.any_task(&web)?;
    for app in [&web, &daemon, &database] {
        let task = bench.any_task(app)?;
        let to = if app.id == web.id {
            Some(task.agent.id.clone())
        } else {
            None
        };
        let moves = vec![(movable.id.clone(), None), (task.id.clone(), to)];
        bench.refuse(Request::Move(moves), "this task cannot move, or not there")?;
        if app.id != database.id {
            let change = Change::KillAndScale(Selection::Tasks(vec![task.id.clone()]));
            bench.refuse(forced(change), "this app has no fixed number of instances")?;
        }
    }
    require(
        bench.shows(&movable.id, |task| !task.is_evacuating),
        "a refused request moves nothing",
    )
}

fn deployments_are_limited(bench: &mut Bench) -> Checked {
    bench.configure(|config| config.deployments_max = 2)?;
    let [first, second, third] = ["/a", "/b", "/c"].map(|id| bench.app(id, 1));
    for app in [&first, &second] {
        *bench.program(app) = Program::STUCK;
        bench.put(app)?;
    }
    let refusal = bench.refuse(unforced(put(&[&third])), "deployments are limited")?;
    require(
        refusal == Error::TooManyDeployments(2),
        "the refusal names the limit",
    )?;
    let change = Change::Restart(first.id.clone());
    bench.order(Request::plan(Intent::of(change, false)))?;
    let repaired = bench.rebuilt(&first, Program::GOOD);
    bench.deploy(&repaired)?;
    bench.deploy(&third)
}

fn guards_see_all_that_a_change_affects(bench: &mut Bench) -> Checked {
    let mut own = bench.app("/shop/web", 1);
    let foreign = bench.app("/bank/web", 1);
    *bench.program(&foreign) = Program::STUCK;
    let shared = bench.change(put(&[&own, &foreign]))?.deployment.id.clone();
    own.instances = 2;
    require(
        !is_permitted(bench, &put(&[&own]), true)?,
        "force does not cancel the work of others",
    )?;
    require(
        !is_permitted(bench, &Change::Rollback(shared), false)?,
        "nor does a rollback",
    )?;
    bench.cancel(&own)?;
    let as_root = App {
        user: Some("root".into()),
        ..own.clone()
    };
    let enforced = GroupUpdate {
        enforce_role: Some(true),
        ..group("/shop")
    };
    let forbidden = [
        put(&[&as_root]),
        put(&[&App {
            role: Role::new("shop").ok(),
            ..own.clone()
        }]),
        Change::DeleteApp(foreign.id),
        Change::DeleteGroup(PathId::root()),
        Change::Group {
            group: enforced,
            mode: Mode::Put,
        },
    ];
    for change in forbidden {
        require(
            !is_permitted(bench, &change, false)?,
            "the guard sees what is forbidden",
        )?;
    }
    bench.deploy(&as_root)?;
    let change = put(&[&App {
        instances: 3,
        ..as_root
    }]);
    require(
        is_permitted(bench, &change, false)?,
        "scaling requires no permission to launch",
    )?;
    let rights = Rights {
        may: vec![Verb::Deploy],
        apps: vec!["/shop/%".into()],
        ..Rights::default()
    };
    let intent = Intent::of(change, false);
    let stranger = Request::apply_as(intent.clone(), Rights::default());
    bench.refuse(stranger, "a change needs a permission")?;
    bench.order(Request::apply_as(intent, rights)).map(drop)
}

/// Whether a change is permitted for a caller who may change the apps in `/shop`, but not run tasks
/// as root.
fn is_permitted(bench: &Bench, change: &Change, force: bool) -> Checked<bool> {
    let affected = bench
        .services
        .affected(&Intent::of(change.clone(), force), bench.clock());
    let affected = affected.map_err(|why| format!("the change is refused: {why:?}"))?;
    Ok(affected.iter().all(|one| match one {
        Affected::Roles => false,
        Affected::Volume(name) => name.starts_with("/shop/"),
        Affected::Data { id, .. } => id.as_str().starts_with("/shop/"),
        Affected::App { id, outlines, .. } => {
            let mut users = outlines.iter().map(|one| one.command.user.as_deref());
            id.as_str().starts_with("/shop/") && !users.any(|user| user == Some("root"))
        }
    }))
}
