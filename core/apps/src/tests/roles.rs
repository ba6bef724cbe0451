//! Tests the roles of top-level groups.

use super::*;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Capabilities, FrameworkInfo, Wants};
use tepui_core::resources::Role;

fn role(name: &str) -> Role {
    Role::new(name).expect("valid")
}

fn bench(new_groups_enforce_roles: bool) -> Bench {
    let framework = FrameworkInfo {
        id: None,
        user: "root".into(),
        name: "marathon".into(),
        roles: vec![role("services")],
        failover_timeout: SECOND,
        checkpoint: true,
        capabilities: Capabilities::default(),
        principal: None,
        hostname: String::new(),
        webui_url: None,
        wants: Wants::new(),
        verbatim: Arc::default(),
    };
    Bench::with(Config {
        framework: Some(framework),
        new_groups_enforce_roles,
        ..Config::default()
    })
}

/// The roles of each framework update since the last call.
fn announced(bench: &mut Bench) -> Vec<Vec<Role>> {
    let roles = |call| match call {
        Call::UpdateFramework { framework, .. } => Some(framework.roles.clone()),
        _ => None,
    };
    bench.calls.drain(..).filter_map(roles).collect()
}

#[test]
fn tasks_use_only_offers_to_their_role_and_each_leader_announces_it() {
    let mut bench = bench(true);
    bench.change(put(&app("/shop/web", 1)));
    bench.wait(SECOND);
    let roles = vec![role("shop")];
    assert!(bench.calls.contains(&Call::Revive { roles }));
    let both = [[role("services"), role("shop")]];
    assert_eq!(announced(&mut bench), both);
    assert_eq!(bench.offer(), []);
    assert!(bench.why("/shop/web").contains("quota"));
    bench.fail_over();
    assert_eq!(announced(&mut bench), both);
    bench.change(put(&app("/top", 1)));
    bench.role = Some(role("shop"));
    assert_eq!(bench.start().len(), 1);
    assert_eq!(bench.view("/shop/web").counts.running, 1);
    bench.change(Change::DeleteGroup(path("/shop")));
    assert_eq!(announced(&mut bench), [[role("services")]]);
}

#[test]
fn enforcement_applies_to_new_apps_and_a_new_role_replaces_tasks() {
    let mut bench = bench(false);
    bench.deploy(&app("/shop/old", 1));
    let enforce = |id: &str| Change::Group {
        group: GroupUpdate {
            id: path(id),
            apps: None,
            groups: None,
            dependencies: None,
            pods: None,
            enforce_role: Some(true),
            volumes: None,
        },
        mode: Mode::Put,
    };
    let error = bench.try_change(enforce("/shop/in"), false).unwrap_err();
    assert_eq!(paths(&error), ["/enforceRole"]);
    bench.change(enforce("/shop"));
    bench.fail_over();
    let with_role = |id, name| App {
        role: Some(role(name)),
        ..app(id, 1)
    };
    for wrong in [
        with_role("/shop/new", "services"),
        with_role("/bank/a", "shop"),
    ] {
        let error = bench.try_change(put(&wrong), false).unwrap_err();
        assert_eq!(paths(&error), ["/role"]);
    }
    bench.deploy(&app("/shop/old", 2));
    assert_eq!(bench.launched.len(), 2);
    bench.change(put(&with_role("/shop/old", "shop")));
    assert_eq!(bench.count("/shop/old", |task| task.is_outdated), 2);
}

#[test]
fn a_rollback_undoes_a_change_of_role_in_a_group_that_enforces_it() {
    let mut bench = bench(false);
    bench.deploy(&app("/shop/web", 1));
    let group = GroupUpdate {
        id: path("/shop"),
        apps: None,
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: Some(true),
        volumes: None,
    };
    bench.change(Change::Group {
        group,
        mode: Mode::Update,
    });
    let mut web = app("/shop/web", 1);
    web.role = Some(role("shop"));
    let id = bench.change(put(&web)).id.clone();
    bench.change(Change::Rollback(id));
    assert!(!bench.view("/shop/web").definition.app.has_group_role);
}

#[test]
fn a_rollback_of_a_removal_restores_the_enforcement() {
    let mut bench = bench(false);
    bench.deploy(&app("/shop/web", 1));
    let group = GroupUpdate {
        id: path("/shop"),
        apps: None,
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: Some(true),
        volumes: None,
    };
    let mode = Mode::Update;
    bench.change(Change::Group { group, mode });
    let id = bench.change(Change::DeleteGroup(path("/shop"))).id.clone();
    bench.fail_over();
    bench.change(Change::Rollback(id));
    bench.change(put(&app("/shop/new", 1)));
    assert!(bench.view("/shop/new").definition.app.has_group_role);
}
