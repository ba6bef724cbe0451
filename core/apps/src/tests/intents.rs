//! Tests plans, and intents with several changes, a basis, a key or limited permissions.

use super::ingress::site;
use super::*;
use tepui_core::access::{Rights, Verb};
use tepui_workload::{Basis, KeyError, RequestKey};

fn file(apps: &[&App]) -> Intent {
    Intent {
        changes: apps.iter().map(|app| put(app)).collect(),
        ..Intent::default()
    }
}

fn scale(id: &str, instances: u32) -> Change {
    Change::Apps {
        apps: vec![(path(id), AppChange::Scale(instances))],
        mode: Mode::Update,
    }
}

fn plan(bench: &Bench, intent: &Intent) -> Result<Plan, Error> {
    bench.services.plan(intent, &Rights::all(), bench.now)
}

fn apply(bench: &mut Bench, intent: &Intent, basis: Option<Basis>, key: Option<&str>) -> Answer {
    let request = format!("{intent:?}");
    bench.request(Request::Apply {
        intent: intent.clone(),
        rights: Arc::new(Rights::all()),
        basis,
        key: key.map(|key| RequestKey::new("ann", key, request.as_bytes()).unwrap()),
    })
}

fn start(bench: &mut Bench, intent: Intent) -> Arc<Deployment> {
    let reply = bench.request(Request::apply(intent)).unwrap();
    reply.into_changed().unwrap().deployment
}

/// The apps of each step that scales or restarts.
fn stages(deployment: &Deployment) -> Vec<Vec<&str>> {
    let steps = deployment.steps.iter();
    let stages =
        steps.filter(|step| matches!(step[0].kind, ActionKind::Scale | ActionKind::Restart));
    Vec::from_iter(stages.map(|step| step.iter().map(|action| action.app.as_str()).collect()))
}

fn with_canary(id: &str) -> App {
    let mut app = app(id, 2);
    app.rollout.canaries = 1;
    app
}

fn new_tasks(bench: &Bench, id: &str) -> usize {
    bench.count(id, |task| task.definition.app.cmd.as_deref() == Some("two"))
}

#[test]
fn changes_are_deployed_in_their_order_unless_an_earlier_one_needs_a_later_one() {
    let mut bench = Bench::new();
    let mut web = app("/web", 1);
    web.dependencies = vec![path("/db")];
    let deployment = start(
        &mut bench,
        file(&[&app("/z", 1), &web, &app("/a", 1), &app("/db", 1)]),
    );
    assert_eq!(
        stages(&deployment),
        [&["/z"][..], &["/db", "/web"], &["/a"]]
    );
    for id in ["/z", "/db", "/web", "/a"] {
        assert_eq!(bench.task_ids(id), []);
        assert_eq!(bench.start(), bench.task_ids(id));
        bench.fail_over();
    }
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn a_pending_promotion_blocks_later_changes_even_after_a_forced_scaling() {
    let mut bench = Bench::new();
    let [api, web] = [with_canary("/api"), app("/web", 1)];
    bench.deploy(&api);
    bench.deploy(&web);
    start(
        &mut bench,
        file(&[&with_cmd(&api, "two"), &with_cmd(&web, "two")]),
    );
    bench.settle();
    let scaling = start(&mut bench, Intent::of(scale("/api", 3), true));
    bench.fail_over();
    bench.settle();
    assert_eq!(
        [new_tasks(&bench, "/api"), new_tasks(&bench, "/web")],
        [1, 0]
    );

    let promote = Control::Promote { force: false };
    let promotion = Intent::from(Command::Control(scaling.id.clone(), promote));
    let effects = plan(&bench, &promotion).unwrap().effects;
    assert_eq!(effects, [Effect::Promote(api.id)]);
    bench.request(Request::apply(promotion)).unwrap();
    bench.settle();
    assert_eq!(
        [new_tasks(&bench, "/api"), new_tasks(&bench, "/web")],
        [3, 1]
    );
}

#[test]
fn after_a_failure_the_later_changes_are_not_deployed() {
    let mut bench = Bench::new();
    let mut api = app("/api", 1);
    api.rollout.deadline = Some(10 * SECOND);
    let web = app("/web", 1);
    bench.deploy(&api);
    bench.deploy(&web);
    let intent = file(&[
        &with_cmd(&api, "two"),
        &with_cmd(&web, "two"),
        &app("/new", 1),
    ]);
    start(&mut bench, intent);
    bench.offer();
    bench.wait(11 * SECOND);
    bench.settle();
    assert_eq!(bench.view("/web").definition.app.cmd, web.cmd);
    assert_eq!(bench.services.app(&path("/new")), None);
}

#[test]
fn a_problem_names_its_change_and_nothing_is_stored() {
    let mut bench = Bench::new();
    bench.deploy(&site("/shop", "shop.example/"));
    let web = app("/web", 1);
    let mut refusal = |intent: Intent| {
        let entries = bench.entries.clone();
        let error = bench.request(Request::apply(intent)).unwrap_err();
        assert_eq!(bench.entries, entries);
        paths(&error)[0].to_string()
    };
    let without_command = App::new(path("/empty"));
    assert!(refusal(file(&[&web, &without_command])).starts_with("/(1)"));
    assert_eq!(
        refusal(file(&[&web, &site("/thief", "shop.example/")])),
        "/(1)/publish(0)"
    );
    assert_eq!(refusal(file(&[&web, &web])), "/(1)/id");
    let mut intent = file(&[&web]);
    intent
        .changes
        .push(Change::Rollback(DeploymentId::new("any")));
    assert_eq!(refusal(intent), "/(1)");
    assert_eq!(
        refusal(Intent {
            wipe: true,
            ..file(&[&web])
        }),
        "/"
    );
    assert_eq!(refusal(Intent::default()), "/");
}

#[test]
fn a_domain_moves_to_its_new_app_when_that_is_ready() {
    let mut bench = Bench::new();
    let running = |app: App| App {
        instances: 1,
        ..app
    };
    bench.deploy(&running(site("/old", "shop.example/")));
    let served =
        |bench: &Bench| ["/old", "/new"].map(|id| bench.services.balancer_routes(&path(id)).len());
    let new = running(site("/new", "shop.example/"));
    start(&mut bench, file(&[&new, &app("/old", 1)]));
    assert_eq!(served(&bench), [1, 0]);
    bench.fail_over();
    assert_eq!(served(&bench), [1, 0]);
    bench.events.clear();
    bench.settle();
    assert_eq!(served(&bench), [0, 1]);
    for id in ["/old", "/new"] {
        assert!(bench.events.contains(&Event::RoutesChanged(Some(path(id)))));
    }
}

#[test]
fn effects_count_running_tasks_and_leave_out_unchanged_apps() {
    let mut bench = Bench::new();
    let [db, web] = [app("/db", 1), app("/web", 2)];
    bench.deploy(&db);
    bench.deploy(&web);
    let effects = plan(&bench, &file(&[&with_cmd(&db, "two"), &web]))
        .unwrap()
        .effects;
    let [update, Effect::Replace { app, outdated, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(*update, Effect::Update(db.id.clone()));
    assert_eq!((app, *outdated), (&db.id, 1));

    let scaling = bench.change(scale("/web", 5)).id.clone();
    let mut suspension = Intent::of(scale("/web", 0), false);
    let blocked_by = plan(&bench, &suspension).unwrap().blocked_by;
    assert_eq!(blocked_by, Some(Error::Locked(vec![scaling.clone()])));
    suspension.force = Force::ToStop;
    let stop = Effect::Scale {
        app: web.id,
        from: 5,
        to: 0,
        running: 2,
    };
    let effects = plan(&bench, &suspension).unwrap().effects;
    assert_eq!(effects, [Effect::TakeOver(scaling), stop]);
}

#[test]
fn a_shared_deployment_is_cancelled_only_to_stop_an_app_that_is_down() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    start(&mut bench, file(&[&app("/stuck", 1), &app("/web", 2)]));
    let is_blocked = |change| {
        let mut intent = Intent::of(change, false);
        intent.force = Force::ToStop;
        plan(&bench, &intent).unwrap().blocked_by.is_some()
    };
    assert!(is_blocked(Change::DeleteApp(path("/web"))));
    assert!(is_blocked(scale("/stuck", 2)));
    assert!(!is_blocked(Change::DeleteApp(path("/stuck"))));
    assert!(!is_blocked(Change::DeleteGroup(PathId::root())));
}

#[test]
fn a_colleagues_scaling_makes_a_plan_stale() {
    let mut bench = Bench::new();
    let web = app("/web", 1);
    bench.deploy(&web);
    let edit = file(&[&with_cmd(&web, "two")]);
    let seen = plan(&bench, &edit).unwrap();
    bench.change(scale("/web", 3));
    bench.settle();
    let Err(Error::Stale(current)) = apply(&mut bench, &edit, Some(seen.basis), None) else {
        panic!("the plan is stale");
    };
    assert!(matches!(
        current.effects[1],
        Effect::Replace { from: 3, to: 1, .. }
    ));
    assert_eq!(bench.view("/web").instances, 3);
    bench.fail_over();
    apply(&mut bench, &edit, Some(current.basis), None).unwrap();
}

#[test]
fn a_key_has_one_effect_under_every_leader() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    let restart = Intent::of(Change::Restart(path("/web")), true);
    let basis = Some(plan(&bench, &restart).unwrap().basis);
    let Ok(Reply::Applied(first)) = apply(&mut bench, &restart, basis, Some("k")) else {
        panic!("the first request is applied");
    };
    bench.fail_over();
    let again = apply(&mut bench, &restart, basis, Some("k"));
    assert_eq!(again, Ok(Reply::Repeated(Receipt::of(&first))));
    let other = apply(
        &mut bench,
        &Intent::of(scale("/web", 2), true),
        None,
        Some("k"),
    );
    assert_eq!(other, Err(Error::Key(KeyError::Reused)));
    assert_eq!(bench.services.app_versions(&path("/web")).unwrap().len(), 2);
}

#[test]
fn scaling_replaces_the_number_that_autoscaling_has_chosen() {
    let mut bench = Bench::new();
    bench.deploy(&autoscale::scaling(1));
    assert_eq!(autoscale::load(&mut bench, Some(40), 2), 4);
    let edit = file(&[&with_cmd(&autoscale::scaling(1), "two")]);
    let effects = plan(&bench, &edit).unwrap().effects;
    assert!(matches!(effects[1], Effect::Replace { from: 4, to: 4, .. }));

    let reset = Intent::of(scale("/web", 1), false);
    let effects = plan(&bench, &reset).unwrap().effects;
    assert!(matches!(
        effects[..],
        [Effect::Scale { from: 4, to: 1, .. }]
    ));
    bench.request(Request::apply(reset)).unwrap();
    assert_eq!(bench.view("/web").instances, 1);
}

#[test]
fn the_step_that_writes_checks_the_permissions() {
    let mut bench = Bench::new();
    let mut foreign = app("/bank/web", 1);
    foreign
        .labels
        .insert("HAPROXY_0_VHOST".into(), "bank.example".into());
    bench.deploy(&resident("/shop/db", 0));
    let shared = start(&mut bench, file(&[&foreign, &app("/shop/web", 1)]));
    let mut denial = |intent: Intent| {
        let rights = Rights {
            may: vec![Verb::Deploy],
            apps: vec!["/shop/%".into()],
            secrets: vec!["%".into()],
            ..Rights::default()
        };
        match bench.request(Request::apply_as(intent, rights)) {
            Ok(_) => None,
            Err(Error::Denied(denial)) => Some(denial),
            Err(other) => panic!("{other:?}"),
        }
    };
    // Whether another team's app exists makes no difference.
    let removal = Intent::of(Change::DeleteApp(path("/bank/none")), false);
    assert_eq!(denial(removal), Some(Denial::Update(path("/bank/none"))));
    let hidden = Some(Denial::Hidden(foreign.id));
    assert_eq!(denial(Intent::of(scale("/shop/web", 2), true)), hidden);
    assert_eq!(denial(Command::Cancel(shared.id.clone()).into()), hidden);
    let removal = Intent::of(Change::DeleteApp(path("/shop/db")), false);
    assert!(matches!(denial(removal), Some(Denial::Data(..))));
    let mut thief = app("/shop/thief", 1);
    thief.labels = foreign.labels;
    thief
        .labels
        .insert("HAPROXY_0_TLS_SECRET".into(), "shop/tls".into());
    assert!(matches!(
        denial(file(&[&thief])),
        Some(Denial::Certificate(..))
    ));
    assert_eq!(denial(file(&[&app("/shop/new", 1)])), None);
}
