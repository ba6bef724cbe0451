//! The apps of both teams.

use crate::site::generator::apps::give_volume;
use crate::site::generator::{path, pick};
use crate::site::hosts::HANGS;
use std::time::Duration;
use tepui_apps::{
    App, BackupPolicy, Listener, Publication, Site, TargetPort, Tls, UpgradeStrategy,
};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;

pub const WEB: &str = "/bank/web";
pub const DATABASE: &str = "/bank/db";
pub const BACKUP_EVERY: Duration = Duration::from_secs(20);
pub const SMALL_MILLICPUS: i64 = 250;

fn app(id: &str, instances: u32, millicpus: i64) -> App {
    let mut app = App::new(path(id));
    app.cmd = Some("sleep infinity".into());
    app.instances = instances;
    app.cpus = Scalar::from_milli(millicpus).expect("it is small");
    app.mem = Scalar::from_units(16);
    app
}

/// Its updates stop an instance before they start the next one.
pub fn web(build: u32) -> App {
    let mut app = app(WEB, 2, 1_000);
    app.env.insert("BUILD".into(), build.to_string());
    app.upgrade = UpgradeStrategy::RESIDENT;
    app
}

fn with_backups(id: &str, policy: BackupPolicy) -> App {
    let mut app = app(id, 1, 50);
    give_volume(&mut app, 10);
    app.backup = Some(policy);
    app
}

pub fn database() -> App {
    with_backups(DATABASE, BackupPolicy::every(BACKUP_EVERY))
}

pub fn site(id: &str, domains: &[String], instances: u32) -> App {
    let mut app = app(id, instances, SMALL_MILLICPUS);
    app.routing
        .published
        .extend(domains.iter().map(|domain| Publication {
            listener: Listener::Domain(Site {
                domain: domain.clone(),
                tls: Tls::Automatic,
                ..Site::default()
            }),
            target: TargetPort::First,
        }));
    app
}

/// The greedy team's apps, in the order of their deployment.
pub fn draw_greed(rng: &mut Rng) -> Vec<App> {
    let mut apps = Vec::new();
    // Their commands hang.
    let timeout = Duration::from_secs(pick(rng, &[9, 60, 86_400]));
    for number in 0..pick(rng, &[0, 6, 24]) {
        let policy = BackupPolicy {
            command: Some(HANGS.into()),
            timeout,
            ..BackupPolicy::every(Duration::from_secs(pick(rng, &[1, 20])))
        };
        apps.push(with_backups(&format!("/greedy/db{number}"), policy));
    }
    // Their records point to a server that never answers.
    for number in 0..pick(rng, &[0, 1, 2]) {
        let domains =
            Vec::from_iter((0..100).map(|index| format!("a{number}-{index}.greedy.test")));
        apps.push(site(&format!("/greedy/sites{number}"), &domains, 0));
    }
    // These wait for more than the cluster has, or for most of a host.
    match rng.below(4) {
        0 => apps.push(app("/greedy/many", 50, 1_000)),
        1 => apps.extend((0..3).map(|number| app(&format!("/greedy/large{number}"), 3, 3_500))),
        _ => {}
    }
    apps
}
