//! What outages mean for domains, the leader and data.

use crate::impact::{Finding, Impact, Lasts, units};
use crate::sample::{
    Access, Cluster, agent_id, app, daemon_on, framework_id, group, path, published, with_mount,
    with_volume,
};
use crate::{Capacity, Outage};
use alloc::string::String;
use alloc::vec::Vec;
use tepui_apps::Change;
use tepui_core::time::Wall;
use tepui_export::{BackupCopy, Daemon, Export, Topology};

fn on(hosts: &[usize]) -> Vec<Daemon> {
    hosts.iter().copied().map(daemon_on).collect()
}

/// Four hosts in two racks. The database is on host 2, and the blog's only instance on host 3.
fn shop() -> Export {
    let mut cluster = Cluster::with_racks(&[(4, "r1"), (4, "r1"), (4, "r2"), (4, "r2")]);
    cluster.start_on(&with_volume(app("/shop/data/db", 1, 1.0), 100), &[2]);
    let mut api = app("/shop/api", 2, 1.0);
    api.dependencies.push(path("/shop/data"));
    cluster.start_on(&api, &[0, 3]);
    let mut web = published(app("/shop/web", 2, 1.0), "shop.example");
    web.dependencies.push(path("/shop/api"));
    cluster.start_on(&web, &[0, 3]);
    cluster.start_on(&published(app("/blog", 1, 1.0), "blog.example"), &[3]);
    let mut export = cluster.export();
    export.topology = Some(Topology {
        masters: on(&[0, 1, 2]),
        balancers: on(&[0, 3]),
        ..Topology::default()
    });
    export
}

fn topology(export: &mut Export) -> &mut Topology {
    export.topology.as_mut().unwrap()
}

fn loss(export: &Export, selector: &str) -> Impact {
    let unit = units(export)
        .into_iter()
        .find(|one| one.selector == selector);
    Capacity::of(export).unwrap().lose(&unit.unwrap()).1
}

fn texts(export: &Export, selector: &str) -> Vec<String> {
    let findings = loss(export, selector).findings().into_iter();
    findings.map(|finding| finding.text).collect()
}

#[test]
fn a_domain_stops_with_what_its_app_depends_on() {
    assert_eq!(
        texts(&shop(), "host2"),
        [
            "shop.example stops answering until the host returns or the data is restored: \
             /shop/data/db has no instance left. /shop/api, /shop/web depend on it.",
            "/shop/data/db loses all its data, up to 100 MiB: no backup is left.",
        ]
    );
    assert_eq!(texts(&shop(), "host1"), [""; 0]);
}

#[test]
fn an_only_instance_is_replaced_in_time_unless_nothing_fits_or_leads() {
    let mut export = shop();
    let lasts = |export: &Export| loss(export, "host3").stops[0].lasts;
    let settings = &export.settings;
    let noticed = settings.agent_timeout() + settings.agent_ping_timeout;
    assert!(matches!(lasts(&export), Lasts::UpTo(delay) if delay >= noticed));
    assert!(
        !loss(&export, "host3")
            .findings()
            .iter()
            .any(|one| one.is_severe)
    );
    let mut full = export.clone();
    for (agent, cpus) in [(0, 2), (1, 4), (2, 3)] {
        let load = alloc::format!("cpus:{cpus}").parse::<tepui_core::resources::Resources>();
        let load = load.unwrap().allocated_to(&crate::sample::batch_role());
        full.agents.get_mut(&agent_id(agent)).unwrap().load = load;
    }
    assert_eq!(lasts(&full), Lasts::UntilCapacity);
    topology(&mut export).masters = on(&[3]);
    assert_eq!(lasts(&export), Lasts::UntilLeader);
}

#[test]
fn the_quorum_counts_only_masters_that_answer() {
    let mut export = shop();
    assert!(loss(&export, "host0").has_leader() && loss(&export, "rack=r2").has_leader());
    assert!(texts(&export, "rack=r1")[0].contains("1 of 3 masters would answer, and 2 must"));
    topology(&mut export).masters[1].answers = false;
    assert!(!loss(&export, "host0").has_leader());
    // A master without an agent is a host of its own.
    topology(&mut export).masters[2].agents.clear();
    topology(&mut export).masters[2].host = "witness".into();
    assert!(!loss(&export, "witness").has_leader());
}

#[test]
fn the_last_load_balancer_takes_all_domains_but_not_in_a_drain() {
    let mut export = shop();
    assert!(!loss(&export, "host0").takes_infrastructure());
    topology(&mut export).balancers[1].answers = false;
    let findings = loss(&export, "host0").findings();
    assert!(findings.iter().all(Finding::is_fatal));
    assert!(
        findings[0]
            .text
            .starts_with("blog.example, shop.example stop answering")
    );
    let capacity = Capacity::of(&export).unwrap();
    let agents = [agent_id(0)];
    let verdict = capacity.outage(&agents, Outage::Drain);
    assert_eq!(
        capacity.impact(&agents, Outage::Drain, &verdict),
        Impact::default()
    );
    assert_eq!(capacity.unserved_without(&agents).warnings().len(), 1);
}

#[test]
fn data_is_lost_back_to_the_newest_backup_that_is_left() {
    let mut export = shop();
    let services = export.frameworks[0]
        .apps()
        .unwrap()
        .restore(export.taken_at);
    let volume = services.unwrap().volumes().remove(0).key;
    let now = export.taken_at.0;
    let copy = |minutes: i64, host: Option<usize>| BackupCopy {
        volume: (*volume).into(),
        taken_at: Wall(now - minutes * 60_000),
        agent: host.map(agent_id),
    };
    topology(&mut export).backups = Vec::from([copy(3, Some(3))]);
    assert!(texts(&export, "host2")[1].ends_with("the last 3 min: its backup is on host3."));
    assert!(
        texts(&export, "rack=r2")
            .concat()
            .contains("no backup is left")
    );
    assert_eq!(loss(&export, "host3").unprotected, [path("/shop/data/db")]);
    topology(&mut export).backups.push(copy(600, None));
    assert!(
        texts(&export, "rack=r2")
            .concat()
            .contains("10 h: its backup is outside")
    );
    assert_eq!(loss(&export, "host3").unprotected, []);
}

#[test]
fn another_team_learns_no_name() {
    let export = shop();
    let dependents = Capacity::of(&export)
        .unwrap()
        .dependents(&framework_id(), &path("/shop/api"));
    assert_eq!(dependents[0].domains, ["shop.example"]);
    let mut impact = loss(&export, "host2");
    impact.retain(&|id| id == "/shop/web");
    assert!(!alloc::format!("{:?}", impact.findings()).contains("/db"));
    assert_eq!(impact.stops.len(), 1);
}

#[test]
fn replicas_that_are_lost_together_are_a_single_point_of_failure() {
    let mut cluster = Cluster::with_racks(&[(4, "r1"), (4, "r1"), (4, "r2")]);
    cluster.start_on(&with_volume(app("/db", 2, 1.0), 100), &[0, 1]);
    let mut export = cluster.export();
    export.topology = Some(Topology::default());
    let is_severe = |selector| {
        loss(&export, selector)
            .findings()
            .iter()
            .any(|one| one.is_severe)
    };
    assert!(!is_severe("host0") && is_severe("rack=r1"));
}

#[test]
fn no_time_is_promised_if_another_app_may_take_the_capacity() {
    let mut cluster = Cluster::new(&[4, 2]);
    cluster.start_on(&published(app("/web", 1, 2.0), "shop.example"), &[0]);
    cluster.start_on(&app("/batch", 1, 1.5), &[0]);
    let stops = loss(&cluster.export(), "host0").stops;
    assert!(
        stops.len() == 2 && stops.iter().all(|stop| stop.lasts >= Lasts::Unknown),
        "{stops:?}"
    );
}

#[test]
fn an_app_inherits_the_dependencies_of_its_group() {
    let mut cluster = Cluster::new(&[4]);
    cluster.start_on(&app("/db", 1, 1.0), &[0]);
    let mut front = group("/front", &[], &[app("/front/web", 1, 1.0)]);
    if let Change::Group { group, .. } = &mut front {
        group.dependencies = Some(Vec::from([path("/db")]));
    }
    cluster.deploy(&front);
    let export = cluster.export();
    let dependents = Capacity::of(&export)
        .unwrap()
        .dependents(&framework_id(), &path("/db"));
    assert_eq!(dependents[0].app, "/front/web");
}

#[test]
fn a_volume_without_a_size_is_not_called_small() {
    let db = with_mount(app("/shop/db", 1, 1.0), "data", Access::Exclusive);
    let mut change = group("/shop", &[("data", 100)], &[db]);
    if let Change::Group { group, .. } = &mut change {
        group
            .volumes
            .iter_mut()
            .flatten()
            .for_each(|one| one.size_mib = None);
    }
    let mut cluster = Cluster::new(&[4]);
    cluster.deploy_on(&change, 0);
    let mut export = cluster.export();
    export.topology = Some(Topology::default());
    let texts = texts(&export, "host0").concat();
    assert!(texts.contains("loses all its data: no backup"), "{texts}");
}
