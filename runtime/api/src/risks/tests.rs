use super::{Reserve, notes};
use crate::model::{Cluster, Framework};
use crate::sample::{self, Size};
use crate::schedulers::Api;
use std::sync::Arc;
use tepui_apps::{App, KillSelection, Ratio};
use tepui_capacity::impact::UnitKind::{Host, Rack};
use tepui_capacity::sample::{
    Cluster as Site, agent_id, app, constrained, role, with_port, with_volume,
};
use tepui_core::model::{AgentMark, Quota};
use tepui_core::resources::{Resources, Role, Scalar};
use tepui_export::Export;

/// A site with one host for each of these CPU counts, and no racks.
fn hosts(cpus: &[u32]) -> Site {
    Site::with_racks(&Vec::from_iter(cpus.iter().map(|count| (*count, ""))))
}

/// An app whose rolling update needs no spare capacity.
fn plain(id: &str, cpus: u32) -> App {
    keeping(0, app(id, 1, cpus.into()))
}

fn keeping(percent: u32, mut app: App) -> App {
    app.upgrade.minimum_health_capacity = Ratio::percent(percent);
    app
}

fn run(mut site: Site, app: &App, hosts: &[usize]) -> Site {
    site.start_on(app, hosts);
    site
}

/// Lists the hosts, racks and rolling updates that lack capacity.
fn short_in(export: &Export) -> String {
    let reserve = Reserve::of(export);
    assert_eq!(reserve.uncertain(Host) + reserve.uncertain(Rack), 0);
    assert_eq!(reserve.unchecked_apps, []);
    let losses = reserve.short(Host).into_iter().chain(reserve.short(Rack));
    let mut names = Vec::from_iter(losses.map(|loss| loss.unit.selector.replace("host", "h")));
    names.sort();
    names.extend(reserve.upgrades.iter().map(|app| app.id.to_string()));
    names.join(" ")
}

fn short(site: &Site) -> String {
    short_in(&site.export())
}

/// A cluster with one app scheduler, which has one task.
fn with_reserve(reserve: Reserve) -> Cluster {
    let sample = sample::cluster(Size::One);
    let task = sample.tasks().iter().next().unwrap().clone();
    let mut cluster = Cluster::default();
    cluster.put_framework(Framework {
        api: Some(Api::Marathon),
        ..sample.framework(&task.framework_id).unwrap().clone()
    });
    cluster.put_task(task);
    cluster.reserve = reserve;
    cluster
}

fn texts(reserve: Reserve) -> Vec<String> {
    let notes = notes(&with_reserve(reserve));
    Vec::from_iter(notes.into_iter().map(|note| note.text))
}

#[test]
fn an_instance_needs_its_room_on_one_host() {
    let site = |last| run(hosts(&[4, 2, last]), &plain("/web", 3), &[0]);
    assert_eq!(short(&site(2)), "h0");
    assert_eq!(short(&site(3)), "");
    let mut deactivated = site(3).export();
    (deactivated.operator.marks).insert(agent_id(2), AgentMark::default());
    assert_eq!(short_in(&deactivated), "h0");
    assert_eq!(short(&run(site(4), &plain("/api", 1), &[0])), "");
    // The small instance may take the offer of the only host that fits the large one.
    let by_order = Reserve::of(&run(site(3), &plain("/api", 1), &[0]).export());
    assert_eq!(
        (by_order.short(Host).len(), by_order.uncertain(Host)),
        (0, 1)
    );
    // Each app alone could recover from the loss of `h0`, but both would need the same free
    // capacity, so `h0` is reported.
    let tight = run(hosts(&[4, 3]), &plain("/web", 2), &[0]);
    assert_eq!(short(&run(tight, &plain("/api", 2), &[0])), "h0");
}

#[test]
fn racks_are_lost_as_a_whole() {
    let of = |racks: [&str; 3]| {
        let site = Site::with_racks(&racks.map(|rack| (2, rack)));
        short(&run(site, &plain("/a", 2), &[0, 1]))
    };
    assert_eq!(of(["r1", "r1", "r2"]), "rack=r1");
    assert_eq!(of(["r1", "r1", ""]), "rack=r1");
    assert_eq!(of(["r1", "r2", "r2"]), "rack=r2");
    assert_eq!(of(["r1"; 3]), "");
    assert_eq!(of([""; 3]), "");
}

#[test]
fn constraints_count_for_each_app_by_itself() {
    let unique = |id| constrained(plain(id, 1), "hostname:UNIQUE");
    let site = || Site::with_racks(&[(9, "r1"), (9, "r2"), (9, "r3")]);
    let two = run(run(site(), &unique("/a"), &[0, 1]), &unique("/b"), &[1, 2]);
    assert_eq!(short(&two), "");
    let three = run(two, &unique("/c"), &[0, 1, 2]);
    assert_eq!(short(&three), "h0 h1 h2 rack=r1 rack=r2 rack=r3");
    // If one rack is lost, the scheduler can place the instances in the other racks.
    let spread = constrained(plain("/a", 1), "rack:GROUP_BY:3");
    assert_eq!(short(&run(site(), &spread, &[0, 1, 2])), "");
}

#[test]
fn apps_that_cannot_move_get_no_note() {
    let full = |count| hosts(&vec![1; count]);
    assert_eq!(short(&run(full(1), &plain("/alone", 1), &[0])), "");
    let daemon = App {
        every_agent: true,
        ..plain("/logs", 1)
    };
    assert_eq!(short(&run(full(2), &daemon, &[0])), "");
    let unique = constrained(plain("/logs", 1), "hostname:UNIQUE");
    assert_eq!(short(&run(full(6), &unique, &[0, 1, 2, 3, 4, 5])), "");
    let pinned = constrained(plain("/pinned", 1), "hostname:CLUSTER:host0");
    assert_eq!(short(&run(full(2), &pinned, &[0])), "");
    let site = run(full(2), &with_volume(plain("/db", 1), 10), &[0]);
    assert_eq!(short(&site), "");
    // An app with a volume is not reported itself, but the capacity that it uses is unavailable to
    // other apps.
    assert_eq!(short(&run(site, &plain("/web", 1), &[1])), "h1");
}

#[test]
fn an_upgrade_follows_its_strategy() {
    let of = |total, percent| {
        let web = keeping(percent, plain("/web", 1));
        short(&run(hosts(&[total]), &web, &[0, 0]))
    };
    assert_eq!(of(2, 100), "/web");
    assert_eq!(of(2, 60), "/web");
    assert_eq!(of(2, 50), "");
    assert_eq!(of(3, 100), "");
    // Only h1 has spare capacity for the first new instance. If the old instance on h1 is then
    // killed first, h0 stays full and the second new instance does not fit.
    let unique = |kill_selection| {
        let web = App {
            kill_selection,
            ..constrained(keeping(100, plain("/web", 1)), "hostname:UNIQUE")
        };
        short(&run(hosts(&[1, 2]), &web, &[0, 1]))
    };
    assert_eq!(unique(KillSelection::YoungestFirst), "h0 h1 /web");
    assert_eq!(unique(KillSelection::OldestFirst), "h0 h1");
}

#[test]
fn a_fixed_port_must_be_free() {
    let web = with_port(keeping(100, plain("/web", 1)), 31_080);
    assert_eq!(short(&run(hosts(&[9, 9]), &web, &[0])), "");
    assert_eq!(short(&run(hosts(&[9, 9]), &web, &[0, 1])), "h0 h1 /web");
}

#[test]
fn reservations_and_quota_take_room() {
    let export = |web: &App| run(hosts(&[2, 2]), web, &[0]).export();
    let reserved = |role: &str, web: &App| {
        let mut export = export(web);
        let info = &mut export.agents.get_mut(&agent_id(1)).unwrap().info;
        let resources = format!("cpus:1;cpus({role}):1;mem:1024;ports:[31000-32000]");
        Arc::make_mut(info).resources = resources.parse().unwrap();
        short_in(&export)
    };
    let web = plain("/web", 2);
    let unreserved_only = App {
        accepted_roles: vec![Role::any()],
        ..web.clone()
    };
    assert_eq!(reserved("db", &web), "h0");
    assert_eq!(reserved("services", &web), "");
    assert_eq!(reserved("services", &unreserved_only), "h0");

    let with = |role: Role, quota: Quota| {
        let mut export = export(&keeping(100, web.clone()));
        export.operator.quotas.insert(role, quota);
        short_in(&export)
    };
    let guarantee = Quota {
        guarantees: "cpus:1".parse::<Resources>().unwrap().quantities(),
        ..Quota::default()
    };
    assert_eq!(with(Role::new("db").unwrap(), guarantee), "h0 /web");
    let mut limit = Quota::default();
    limit.limits.set("cpus", Scalar::from_units(2));
    assert_eq!(with(role(), limit), "/web");
}

#[test]
fn notes_name_the_worst_case_that_the_caller_may_see() {
    let site = run(hosts(&[3, 1]), &plain("/bank", 1), &[0, 0, 0]);
    let reserve = Reserve::of(&run(site, &plain("/shop", 1), &[1]).export());
    assert_eq!(
        texts(reserve.filtered(&|id| id == "/shop")),
        ["Losing host host1 would leave 1 instance of /shop without capacity"]
    );
    assert!(texts(reserve.filtered(&|_| false)).is_empty());
    let note = notes(&with_reserve(reserve)).remove(0);
    assert_eq!(
        note.text,
        "Losing host host0 (the worst of 2 hosts) would leave 3 instances of /bank without capacity"
    );
    assert_eq!(note.command, ["rehearse", "--lose=host0"]);
}

#[test]
fn what_was_not_checked_is_counted() {
    let site = Site::with_racks(&[(4, "r1"), (4, "r2"), (4, "")]);
    let export = run(site, &plain("/web", 1), &[0, 1]).export();
    let rest = |reserve| {
        let texts = texts(reserve).concat();
        texts.replace(
            "Capacity for failover and rolling updates was not checked ",
            "",
        )
    };
    assert_eq!(rest(Reserve::of(&export)), "");
    let cut_short = Reserve::within(&export, 1);
    assert_eq!(rest(cut_short), "for 2 hosts, 2 racks, 1 app");
    assert_eq!(rest(Reserve::pending()), "yet for the apps of 1 scheduler");
    assert_eq!(rest(Reserve::unchecked()), "for the apps of 1 scheduler");
}

#[test]
fn a_host_that_does_not_answer_is_not_called_harmless() {
    let mut export = run(hosts(&[4, 4]), &plain("/web", 1), &[0]).export();
    export.agents.get_mut(&agent_id(1)).unwrap().state = tepui_export::AgentState::Silent;
    let risks = super::risks(&with_reserve(Reserve::of(&export)));
    let row = risks.items.iter().find(|row| row.name == "host1").unwrap();
    assert_eq!(row.findings[0].about, "down");
}
