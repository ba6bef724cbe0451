//! Tests groups of apps, and dependencies between apps and groups.

use super::*;

fn group(id: &str, apps: &[App], groups: Vec<GroupUpdate>, needs: &[&str]) -> GroupUpdate {
    GroupUpdate {
        id: path(id),
        apps: Some(apps.to_vec()),
        groups: Some(groups),
        dependencies: Some(needs.iter().map(|text| path(text)).collect()),
        pods: None,
        enforce_role: None,
        volumes: None,
    }
}

fn put_group(group: GroupUpdate) -> Change {
    let mode = Mode::Put;
    Change::Group { group, mode }
}

fn shop() -> GroupUpdate {
    let back = group("/shop/back", &[app("/shop/back/db", 1)], vec![], &[]);
    let front = [app("/shop/front/web", 3)];
    let front = group("/shop/front", &front, vec![], &["/shop/back"]);
    group("/shop", &[], vec![back, front], &[])
}

#[test]
fn an_app_starts_after_its_dependencies_also_across_a_failover() {
    let mut bench = Bench::new();
    assert_eq!(bench.change(put_group(shop())).steps.len(), 3);
    let db = bench.offer();
    assert_eq!(db.len(), 1);
    bench.fail_over();
    assert_eq!(bench.offer(), []);
    assert!(bench.why("/shop/front/web").contains("/shop/back/db"));
    assert_eq!(bench.services.queue(bench.now)[0].count, 3);
    bench.report(&db[0].task_id, TaskState::Running);
    assert_eq!(bench.start().len(), 3);
    assert_eq!(bench.services.deployments(), []);
}

#[test]
fn a_cycle_through_groups_is_refused_with_its_path() {
    let mut bench = Bench::new();
    bench.change(put_group(shop()));
    let cache = App {
        dependencies: vec![path("/shop/front/web")],
        ..app("/shop/back/cache", 1)
    };
    let error = bench.try_change(put(&cache), true).expect_err("a cycle");
    let cycle = "/shop/back/cache -> /shop/front/web -> /shop/back -> /shop/back/cache";
    assert!(format!("{error:?}").contains(cycle), "{error:?}");
    let back = GroupUpdate {
        apps: None,
        ..group("/shop/back", &[], vec![], &["/shop/front"])
    };
    let error = bench
        .try_change(put_group(back), true)
        .expect_err("a cycle");
    assert_eq!(paths(&error)[0], "/dependencies");
}

#[test]
fn a_group_is_replaced_scaled_and_reverted() {
    let mut bench = Bench::new();
    let first = bench.change(put_group(shop())).version;
    bench.settle();
    let original = bench.services.group(&path("/shop")).expect("exists");
    bench.change(Change::ScaleGroup(path("/shop"), Ratio::percent(150)));
    bench.settle();
    assert_eq!(bench.view("/shop/front/web").counts.running, 5);
    bench.change(put_group(group(
        "/shop",
        &[app("/shop/front", 1)],
        vec![],
        &[],
    )));
    bench.settle();
    assert_eq!(bench.services.statistics().tasks.running, 1);
    bench.fail_over();
    let versions = bench.services.group_versions(&path("/shop"));
    assert_eq!(versions.map(|all| (all.len(), all[2])), Some((3, first)));
    assert_eq!(bench.services.group_at(&path("/shop"), first), Ok(original));
    bench.change(Change::RevertGroup(path("/shop"), first));
    bench.settle();
    assert_eq!(bench.services.statistics().tasks.running, 4);
    assert_eq!(bench.services.app(&path("/shop/front")), None);
}

#[test]
fn a_rollback_keeps_later_changes_of_others() {
    let mut bench = Bench::new();
    let deployment = bench.change(put_group(shop()));
    bench.change(put(&app("/shop/back/cache", 1)));
    bench.change(Change::Rollback(deployment.id.clone()));
    bench.settle();
    let shop = bench.services.group(&path("/shop")).expect("has a member");
    assert_eq!(shop.groups.len(), 1);
    assert_eq!(bench.services.apps(&PathId::root()).len(), 1);
}

#[test]
fn apps_and_groups_do_not_share_ids() {
    let mut bench = Bench::new();
    bench.change(put(&app("/a/b", 0)));
    for id in ["/a", "/a/b/c/d"] {
        let error = bench.try_change(put(&app(id, 0)), false);
        assert_eq!(paths(&error.expect_err("a collision")), ["/id"]);
    }
    let outside = put_group(group("/g", &[app("/h/x", 0)], vec![], &[]));
    let error = bench.try_change(outside, false).expect_err("no member");
    assert_eq!(paths(&error), ["/apps(0)/id"]);
    bench.change(Change::DeleteGroup(PathId::root()));
    assert_eq!(bench.services.statistics().groups, 1);
}
