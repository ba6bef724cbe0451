//! Experiments on versions, groups and service ports.

use super::super::apps::path;
use super::super::bench::{Bench, Checked, Program, SECOND, put, require, unforced};
use super::super::requests::forced;
use super::Experiment;
use super::launches::pod;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{
    App, AppChange, Change, GroupUpdate, HealthCheck, HealthProtocol, Mode, PathId, Ratio, Reply,
    Request, UnreachableStrategy, Version,
};
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{Constraint, Container, ContainerKind, Fetch, Limit, Network};

pub(super) const ALL: &[Experiment] = &[
    only_what_tasks_see_replaces_them,
    versions_are_listed_and_restored,
    a_group_is_its_whole_wanted_state,
    groups_are_scaled_and_reverted,
    rollbacks_restore_groups,
    service_ports_stay_and_are_exclusive,
    likely_mistakes_get_hints,
    subscriptions_are_stored,
    containers_and_service_ports_decide_on_restarts,
    shared_ports_stay_in_use,
];

type Edit = fn(&mut App);

const REPLACING: [Edit; 21] = [
    |app| {
        drop(
            app.secrets
                .sources
                .insert("alias".into(), "password".into()),
        );
    },
    |app| {
        app.check = Some(HealthCheck {
            protocol: HealthProtocol::MesosTcp,
            ..HealthCheck::default()
        });
    },
    |app| app.cmd = Some("other".into()),
    |app| (app.cmd, app.args) = (None, vec!["serve".into()]),
    |app| app.user = Some("other".into()),
    |app| drop(app.env.insert("OTHER".into(), "1".into())),
    |app| app.cpus = Scalar::from_units(2),
    |app| app.mem = Scalar::from_units(64),
    |app| app.disk = Scalar::from_units(1),
    |app| app.executor = "/bin/executor".into(),
    |app| {
        app.container = Some(Container {
            kind: ContainerKind::Mesos,
            image: Some("nginx".into()),
            ..Container::default()
        });
    },
    |app| app.network = Network::Bridge,
    |app| app.ports[0].name = Some("www".into()),
    |app| app.require_ports = true,
    |app| app.fetch = vec![Fetch::of_uri("http://files/app.tgz")],
    |app| {
        app.constraints
            .extend(Constraint::parse(&["hostname", "UNIQUE"]));
    },
    |app| app.accepted_roles = vec![Role::any()],
    |app| app.health_checks = vec![HealthCheck::default()],
    |app| app.tty = true,
    |app| app.linux.shm_mib = Some(8),
    |app| app.limits.cpus = Some(Limit::Unlimited),
];

const KEEPING: [Edit; 9] = [
    |app| drop(app.labels.insert("other".into(), "1".into())),
    |app| app.dependencies = vec![path("/other")],
    |app| app.backoff.first = 9 * SECOND,
    |app| app.upgrade.maximum_over_capacity = Ratio::ZERO,
    |app| app.rollout.min_uptime = Some(SECOND),
    |app| app.unreachable = UnreachableStrategy::Disabled,
    |app| app.kill_grace = Some(SECOND),
    |app| app.rollout.canaries = 1,
    |app| app.executor = "//cmd".into(),
];

/// A group update that changes nothing.
pub(super) fn group(id: &str) -> GroupUpdate {
    GroupUpdate {
        id: path(id),
        apps: None,
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes: None,
    }
}

fn put_group(group: GroupUpdate) -> Change {
    Change::Group {
        group,
        mode: Mode::Put,
    }
}

fn update(app: &App, change: AppChange) -> Change {
    Change::Apps {
        apps: vec![(app.id.clone(), change)],
        mode: Mode::Update,
    }
}

fn only_what_tasks_see_replaces_them(bench: &mut Bench) -> Checked {
    let mut app = bench.app("/web", 1);
    bench.deploy(&app)?;
    require(
        bench.put(&app)?.is_unchanged,
        "the same definition changes nothing",
    )?;
    let replaces = bench.rng.chance(2, 3);
    let edit = bench.pick(if replaces { &REPLACING[..] } else { &KEEPING });
    edit(&mut app);
    // A partial update starts from the stored definition, which has its service ports.
    let mut patched = App::clone(&bench.view(&app).definition.app);
    edit(&mut patched);
    let patch = AppChange::Replace(Arc::new(patched));
    let change = bench.pick(&[put(&[&app]), update(&app, patch)]);
    require(!bench.change(change)?.is_unchanged, "a change is stored")?;
    bench.finish(&app)?;
    require(
        bench.launched(&app) == if replaces { 2 } else { 1 },
        "the field decides on a restart",
    )?;
    require(
        bench.put(&app)?.is_unchanged,
        "the stored definition is the one that was sent",
    )
}

fn versions_are_listed_and_restored(bench: &mut Bench) -> Checked {
    let most = bench.number(2, 4) as usize;
    bench.configure(|config| config.versions_max = most)?;
    let mut app = bench.checked_app("/web", 1);
    let mut history: Vec<(Version, App)> = Vec::new();
    for _ in 0..5 {
        app = bench.rebuilt(&app, Program::GOOD);
        // Send the changes without advancing time. Versions must increase even if several changes
        // arrive in one millisecond.
        let request = forced(put(&[&app]));
        let Some(changed) = bench.ask(request)?.ok().and_then(Reply::into_changed) else {
            return Err("the change is accepted".into());
        };
        let version = changed.deployment.version;
        require(
            history.iter().all(|(other, _)| *other < version),
            "versions increase",
        )?;
        history.insert(0, (version, app.clone()));
        bench.maybe_fail_over()?;
    }
    history.truncate(most);
    let versions = Some(Vec::from_iter(history.iter().map(|(version, _)| *version)));
    require(
        bench.services.app_versions(&app.id) == versions,
        "the newest versions are listed",
    )?;
    require(
        bench.services.group_versions(&PathId::root()) == versions,
        "so are those of groups",
    )?;
    let (version, earlier) = bench.pick(&history);
    bench.change(update(&app, AppChange::Revert(version)))?;
    bench.finish(&earlier)
}

fn ids(bench: &Bench) -> BTreeSet<String> {
    let views = bench.services.apps(&PathId::root());
    views
        .iter()
        .map(|view| view.definition.app.id.to_string())
        .collect()
}

fn a_group_is_its_whole_wanted_state(bench: &mut Bench) -> Checked {
    let [a, b, inner, beside] =
        ["/shop/a", "/shop/b", "/shop/inner/c", "/shopping/d"].map(|id| bench.app(id, 1));
    let pod = App {
        id: path("/shop/pod"),
        ..pod(bench, 1)
    };
    bench.change(put(&[&a, &b, &inner, &beside, &pod]))?;
    let mut shop = group("/shop");
    let mut expected = ids(bench);
    shop.dependencies = Some(vec![path("/shopping")]);
    bench.change(put_group(shop.clone()))?;
    shop.dependencies = None;
    if bench.toss() {
        shop.apps = Some(vec![a]);
        expected.remove("/shop/b");
    }
    if bench.toss() {
        shop.groups = Some(Vec::new());
        expected.remove("/shop/inner/c");
    }
    if bench.toss() {
        shop.pods = Some(Vec::new());
        expected.remove("/shop/pod");
    }
    bench.change(put_group(shop))?;
    require(
        ids(bench) == expected,
        "each list removes what it lacks, of its own kind",
    )?;
    let dependencies = bench
        .services
        .group(&path("/shop"))
        .map(|group| group.dependencies);
    require(
        dependencies == Some(vec![path("/shopping")]),
        "other fields stay",
    )?;
    bench.change(Change::DeleteGroup(path("/shop")))?;
    require(
        ids(bench) == BTreeSet::from(["/shopping/d".into()]),
        "only that group is removed",
    )
}

fn groups_are_scaled_and_reverted(bench: &mut Bench) -> Checked {
    let count = bench.number(1, 5);
    let web = bench.app("/shop/inner/web", count);
    let other = bench.app("/other", 1);
    let daemon = App {
        every_agent: true,
        ..bench.app("/shop/logs", 1)
    };
    let first = bench
        .change(put(&[&web, &other, &daemon]))?
        .deployment
        .version;
    let percent = bench.pick(&[0, 30, 50, 150]);
    bench.change(Change::ScaleGroup(path("/shop"), Ratio::percent(percent)))?;
    let instances = [&web, &other, &daemon].map(|app| bench.view(app).instances);
    let expected = [(count * percent).div_ceil(100), 1, percent.min(1)];
    require(
        instances == expected,
        "a group's instances are multiplied, and rounded up",
    )?;
    let added = bench.app("/shop/new/app", 1);
    let other = bench.rebuilt(&other, Program::GOOD);
    bench.change(put(&[&added, &other]))?;
    bench.change(Change::DeleteApp(daemon.id.clone()))?;
    bench.maybe_fail_over()?;
    bench.change(Change::RevertGroup(path("/shop"), first))?;
    require(
        bench.services.group(&path("/shop/new")).is_none(),
        "a revert removes later members",
    )?;
    require(
        bench.services.app(&daemon.id).is_some(),
        "it restores removed ones",
    )?;
    require(
        bench.view(&web).instances == count && bench.is_defined(&other),
        "it ends at its group",
    )
}

fn rollbacks_restore_groups(bench: &mut Bench) -> Checked {
    let web = bench.app("/shop/web", 1);
    bench.deploy(&web)?;
    let stuck = bench.app("/shop/new/stuck", 1);
    *bench.program(&stuck) = Program::STUCK;
    bench.change(put_group(GroupUpdate {
        groups: Some(vec![GroupUpdate {
            apps: Some(vec![stuck.clone()]),
            ..group("/shop/new")
        }]),
        dependencies: Some(vec![path("/base")]),
        enforce_role: Some(true),
        ..group("/shop")
    }))?;
    let later = bench.app("/shop/new/later", 1);
    let is_added = bench.toss();
    if is_added {
        bench.deploy(&later)?;
    }
    bench.maybe_fail_over()?;
    bench.roll_back(&stuck)?;
    let shop = bench
        .services
        .group(&path("/shop"))
        .ok_or("the group stays")?;
    require(
        shop.dependencies.is_empty() && !shop.enforce_role,
        "a rollback restores the group",
    )?;
    require(
        shop.groups.is_empty() != is_added,
        "a new group stays only for later members",
    )
}

fn ports(bench: &Bench, app: &App) -> Vec<u16> {
    bench.view(app).definition.app.service_ports().collect()
}

fn service_ports_stay_and_are_exclusive(bench: &mut Bench) -> Checked {
    let [mut fixed, first, second] = ["/fixed", "/a", "/b"].map(|id| bench.app(id, 0));
    fixed.ports[0].service_port = 10_000;
    let version = bench.change(put(&[&first, &fixed]))?.deployment.version;
    require(
        ports(bench, &first) == [10_001],
        "a port that an app names is not assigned",
    )?;
    bench.maybe_fail_over()?;
    let mut first = bench.rebuilt(&first, Program::GOOD);
    first.ports.push(first.ports[0].clone());
    fixed.ports[0].service_port = 0;
    bench.change(put(&[&first, &fixed]))?;
    let both = (ports(bench, &fixed), ports(bench, &first));
    require(
        both == (vec![10_000], vec![10_001, 10_002]),
        "apps keep their service ports",
    )?;
    bench.change(Change::DeleteApp(first.id.clone()))?;
    bench.maybe_fail_over()?;
    let is_taken = bench.toss();
    if is_taken {
        bench.put(&second)?;
        require(
            ports(bench, &second) == [10_001],
            "the ports of a removed app are free",
        )?;
    }
    bench.change(Change::RevertGroup(PathId::root(), version))?;
    let expected = if is_taken { 10_002 } else { 10_001 };
    require(
        ports(bench, &first) == [expected],
        "a restored app gets its port if that is free",
    )?;
    let mut greedy = bench.app("/greedy", 0);
    greedy.ports = vec![greedy.ports[0].clone(); 9];
    bench
        .refuse(
            unforced(put(&[&greedy])),
            "ports come only from their range",
        )
        .map(drop)
}

fn likely_mistakes_get_hints(bench: &mut Bench) -> Checked {
    let first = bench.app("/first", 0);
    let mut app = bench.app("/web", 0);
    require(
        bench.put(&first)?.hints.is_empty(),
        "a plain app gets no hint",
    )?;
    match bench.number(0, 2) {
        0 => app.dependencies = vec![path("/first"), path("/missing")],
        1 => app.ports[0].service_port = ports(bench, &first)[0],
        _ => app.accepted_roles = vec![Role::new("other").expect("it is a role")],
    }
    let change = Change::Apps {
        apps: vec![(app.id.clone(), AppChange::Replace(Arc::new(app)))],
        mode: Mode::Create,
    };
    let changed = bench.change(change)?;
    require(
        changed.created && changed.hints.len() == 1,
        "a likely mistake gets one hint",
    )
}

fn subscriptions_are_stored(bench: &mut Bench) -> Checked {
    for url in ["http://first/", "http://second/"] {
        bench.order(Request::Subscribe(url.into()))?;
    }
    bench.order(Request::Unsubscribe("http://first/".into()))?;
    bench.maybe_fail_over()?;
    require(
        bench.services.callbacks() == ["http://second/"],
        "the other subscription stays",
    )
}

fn containers_and_service_ports_decide_on_restarts(bench: &mut Bench) -> Checked {
    let mut app = pod(bench, 1);
    app.network = Network::Bridge;
    app.ports[0].container_port = 80;
    bench.deploy(&app)?;
    let scaled_at = bench.view(&app).definition.last_scaling_at;
    app.ports[0].service_port = 10_007;
    bench.deploy(&app)?;
    require(
        bench.launched(&app) == 1,
        "a task in a bridge does not see its service port",
    )?;
    require(
        bench.view(&app).definition.last_scaling_at == scaled_at,
        "nothing was scaled",
    )?;
    app.pod.as_mut().expect("it is a pod").containers[1].cmd = Some("other".into());
    bench.deploy(&app)?;
    require(
        bench.launched(&app) == 2,
        "a changed container replaces the instance",
    )?;
    bench.scale(&mut app, 0)?;
    require(
        bench.change(Change::Restart(app.id))?.is_unchanged,
        "a suspended app has no restart",
    )
}

fn shared_ports_stay_in_use(bench: &mut Bench) -> Checked {
    let [mut blue, mut green, other] = ["/blue", "/green", "/other"].map(|id| bench.app(id, 0));
    (blue.ports[0].service_port, green.ports[0].service_port) = (10_000, 10_000);
    bench.change(put(&[&blue, &green]))?;
    bench.change(Change::DeleteApp(blue.id))?;
    bench.put(&other)?;
    require(
        ports(bench, &other) == [10_001],
        "a port is free only when no app has it",
    )
}
