//! Tests that each validation error names the path of the invalid field.

use super::*;
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{Fetch, NamedNetwork, Network, Operator, Port};

type Case = (&'static str, fn(&mut App));

fn check(base: &App, cases: &[Case]) {
    let mut bench = Bench::new();
    for (place, spoil) in cases {
        let mut app = base.clone();
        spoil(&mut app);
        let error = bench.try_change(put(&app), false).expect_err(place);
        assert_eq!(paths(&error), [*place]);
    }
    bench.change(put(base));
}

fn port(number: u16) -> Port {
    Port {
        service_port: number,
        ..Port::default()
    }
}

#[test]
fn general_rules() {
    let cases: &[Case] = &[
        ("/id", |a| a.id = PathId::root()),
        ("/id", |a| a.id = path("/a/tasks")),
        ("/", |a| a.cmd = None),
        ("/", |a| a.args = vec!["x".into()]),
        ("/cmd", |a| a.cmd = Some(String::new())),
        ("/cpus", |a| a.cpus = Scalar::from_units(0)),
        ("/instances", |a| a.instances = u32::MAX),
        ("/executor", |a| a.executor = "//other".into()),
        ("/env", |a| a.env = [("A=B".into(), "c".into())].into()),
        ("/role", |a| a.role = Role::new("other").ok()),
        ("/fetch(0)/uri", |a| a.fetch = vec![Fetch::of_uri("a b")]),
        ("/backoffFactor", |a| a.backoff.factor = Ratio::ZERO),
        ("/portDefinitions", |a| a.ports = vec![port(80), port(80)]),
        ("/networks", |a| {
            a.network = Network::Named(vec![NamedNetwork::default()]);
        }),
        ("/container/docker", |a| {
            a.container = Some(Container::default());
        }),
        ("/constraints(0)", |a| {
            a.constraints = constraint(&["rack", "UNIQUE"]);
            a.constraints[0].operator = Operator::MaxPer;
        }),
        ("/upgradeStrategy/minimumHealthCapacity", |a| {
            a.upgrade.minimum_health_capacity = Ratio::percent(101);
        }),
        ("/upgradeStrategy", |a| {
            a.labels = [(SINGLE_INSTANCE_LABEL.into(), "true".into())].into();
        }),
        ("/unreachableStrategy", |a| {
            a.unreachable = UnreachableStrategy::Enabled {
                inactive_after: SECOND,
                expunge_after: Duration::ZERO,
            };
        }),
    ];
    check(&with_cmd(&app("/web", 1), "w"), cases);
}

#[test]
fn what_linux_cannot_pass_to_a_program_is_refused() {
    fn text(bytes: usize) -> String {
        "x".repeat(bytes)
    }
    let cases: &[Case] = &[
        ("/cmd", |a| a.cmd = Some(text(131_072))),
        ("/args(1)", |a| {
            a.cmd = None;
            a.args = vec![text(1), text(131_072)];
        }),
        ("/args", |a| {
            a.cmd = None;
            a.args = vec![String::new(); 250_000];
        }),
        ("/env/AB", |a| a.env = [("AB".into(), text(131_069))].into()),
        ("/labels", |a| {
            let label = |number| (alloc::format!("{number:0>400}"), String::new());
            a.labels = (0..400).map(label).collect();
        }),
        ("/healthChecks(0)/command", |a| {
            a.health_checks = vec![HealthCheck {
                protocol: HealthProtocol::Command,
                command: Some(text(131_072)),
                ..HealthCheck::default()
            }];
        }),
    ];
    let mut longest = with_cmd(&app("/web", 1), &text(131_071));
    longest.env = [("AB".into(), text(131_068))].into();
    check(&longest, cases);
}

#[test]
fn rules_for_checks() {
    let mut base = app("/web", 1);
    base.ports[0].name = Some("http-api".into());
    base.health_checks = vec![HealthCheck::default()];
    base.readiness_checks = vec![ReadinessCheck::default()];
    let cases: &[Case] = &[
        ("/healthChecks(0)/portIndex", |a| {
            a.health_checks[0].port_index = Some(1);
        }),
        ("/healthChecks(0)", |a| {
            a.ports.clear();
            a.readiness_checks.clear();
        }),
        ("/healthChecks(0)/command", |a| {
            a.health_checks[0].protocol = HealthProtocol::Command;
        }),
        ("/healthChecks(0)/intervalSeconds", |a| {
            a.health_checks[0].interval = Duration::ZERO;
        }),
        ("/healthChecks", |a| {
            a.health_checks[0].protocol = HealthProtocol::MesosTcp;
            a.health_checks.extend_from_within(..);
        }),
        ("/readinessChecks", |a| {
            a.readiness_checks.extend_from_within(..);
        }),
        ("/readinessChecks(0)/portName", |a| a.ports[0].name = None),
        ("/readinessChecks(0)/timeoutSeconds", |a| {
            a.readiness_checks[0].interval = SECOND;
        }),
    ];
    check(&base, cases);
}

#[test]
fn rules_for_volumes() {
    fn volume(app: &mut App) -> &mut Volume {
        &mut app.container.as_mut().expect("has one").volumes[0]
    }
    let cases: &[Case] = &[
        ("/container/volumes(0)/containerPath", |a| {
            volume(a).container_path = "/data".into();
        }),
        ("/container/volumes(0)/mode", |a| volume(a).read_only = true),
        ("/container/volumes(0)/persistent/size", |a| {
            volume(a).source = VolumeSource::Persistent(PersistentVolume::default());
        }),
        ("/unreachableStrategy", |a| {
            a.unreachable = UnreachableStrategy::DEFAULT;
        }),
        ("/upgradeStrategy/maximumOverCapacity", |a| {
            a.upgrade = UpgradeStrategy::DEFAULT;
        }),
    ];
    check(&resident("/db", 1), cases);
}

#[test]
fn too_many_patterns_are_refused_before_they_are_compiled() {
    let invalid = Constraint::read(&["rack", "LIKE", "(".repeat(5_000).as_str()]).expect("a list");
    let greedy = App {
        constraints: vec![invalid; 100],
        ..app("/web", 1)
    };
    let error = Bench::new().try_change(put(&greedy), false);
    assert_eq!(paths(&error.expect_err("refused")), ["/constraints"]);
}
