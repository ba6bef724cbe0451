//! Tests which service ports an app gets when it is restored to an earlier version.

use super::*;

fn port(bench: &Bench, id: &str) -> u16 {
    bench.view(id).definition.app.ports[0].service_port
}

#[test]
fn a_restored_app_does_not_take_the_port_of_another_one() {
    let mut bench = Bench::new();
    bench.deploy(&app("/shop/one", 1));
    let version = bench.view("/shop/one").definition.version;
    let removal = bench.change(Change::DeleteApp(path("/shop/one")));
    bench.change(put(&app("/two", 0)));
    assert_eq!(port(&bench, "/two"), 10_000);
    bench.change(Change::Rollback(removal.id.clone()));
    bench.settle();
    assert_eq!(port(&bench, "/shop/one"), 10_001);
    // The app keeps its new service port when its group is reverted, even though its original port
    // is free again.
    bench.change(Change::DeleteApp(path("/two")));
    let revert = bench.change(Change::RevertGroup(path("/shop"), version));
    assert_eq!((port(&bench, "/shop/one"), revert.steps.len()), (10_001, 0));
}

#[test]
fn a_restored_app_does_not_require_its_assigned_port_of_the_host() {
    let mut bench = Bench::new();
    bench.deploy(&App {
        require_ports: true,
        ..app("/web", 1)
    });
    let removal = bench.change(Change::DeleteApp(path("/web")));
    bench.change(Change::Rollback(removal.id.clone()));
    bench.settle();
    assert_eq!(bench.view("/web").counts.running, 1);
    assert_eq!(port(&bench, "/web"), 10_000);
}
