//! Measures the answer to "what if this host dies?" for every host, in a cluster of 50 hosts and
//! 500 apps and in one of ten times that size. The first must take at most 1 s, and the ratio must
//! be at most 13.

use criterion::{BenchmarkId, Criterion};
use std::hint::black_box;
use std::time::{Duration, Instant};
use tepui_apps::App;
use tepui_capacity::Capacity;
use tepui_capacity::impact::{UnitKind, units};
use tepui_capacity::sample::{Cluster, app, daemon_on, path, published, put, with_volume};
use tepui_export::{Export, Topology};

/// Each site has a database, and this many published apps that depend on it.
const WEB_APPS: usize = 4;
const APPS_PER_HOST: usize = 10;

fn site(number: usize) -> Vec<App> {
    let database = format!("/site{number}/db");
    let mut apps = vec![with_volume(app(&database, 1, 1.0), 10)];
    for index in 0..WEB_APPS {
        let mut web = app(&format!("/site{number}/web{index}"), 1, 1.0);
        web.dependencies.push(path(&database));
        apps.push(published(web, &format!("web{index}.site{number}.example")));
    }
    apps
}

/// A cluster with three masters and one load balancer, in which each host is five eighths full.
fn cluster(hosts: usize) -> Export {
    let mut cluster = Cluster::new(&vec![16; hosts]);
    let sites_per_host = APPS_PER_HOST / (1 + WEB_APPS);
    for host in 0..hosts {
        let numbers = host * sites_per_host..(host + 1) * sites_per_host;
        cluster.deploy_on(&put(&Vec::from_iter(numbers.flat_map(site))), host);
    }
    let mut export = cluster.export();
    export.topology = Some(Topology {
        masters: (0..3).map(daemon_on).collect(),
        balancers: vec![daemon_on(3)],
        ..Topology::default()
    });
    export
}

/// Builds the model, and words the findings of each host. Returns their number.
fn answer(export: &Export) -> usize {
    let mut capacity = Capacity::of(export).expect("the export is valid");
    capacity.skip_victims();
    let hosts = units(export)
        .into_iter()
        .filter(|unit| unit.kind == UnitKind::Host);
    let findings = hosts.map(|host| {
        let (verdict, impact) = capacity.lose(&host);
        assert!(verdict.fits(), "{verdict:?}");
        impact.findings().len()
    });
    findings.sum()
}

fn main() {
    let mut criterion = Criterion::default()
        .sample_size(10)
        .without_plots()
        .configure_from_args();
    let mut fastest = Vec::new();
    for hosts in [50, 500] {
        let export = cluster(hosts);
        let id = BenchmarkId::new("risks_of_all_hosts", hosts);
        criterion.bench_with_input(id, &export, |bencher, export| {
            bencher.iter(|| answer(export));
        });
        let timed = |_| {
            let start = Instant::now();
            black_box(answer(&export));
            start.elapsed()
        };
        fastest.push((0..10).map(timed).min().unwrap_or(Duration::ZERO));
    }
    let ratio = fastest[1].as_secs_f64() / fastest[0].as_secs_f64();
    println!(
        "50 hosts take {:.1?}, and 500 hosts {ratio:.1} times that.",
        fastest[0]
    );
}
