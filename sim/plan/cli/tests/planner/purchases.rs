//! Tests what to buy where constraints and GPUs make some machines scarce.

use crate::pages::ask;

/// Small machines have no rack in this list, so they can be put into any rack.
const TYPES: &str = "
types:
- { name: small, cpus: 8, mem: 32768, price: 9 }
- { name: gpu-r1, cpus: 16, mem: 65536, gpus: 2, price: 95, attributes: { rack: r1 } }
- { name: gpu-r3, cpus: 16, mem: 65536, gpus: 2, price: 95, attributes: { rack: r3 } }
";

/// Runs a command, and returns the headline of its HTML report.
fn verdict(name: &str, cluster: &str, command: &str) -> String {
    let files = [("c.yaml", cluster), ("t.yaml", TYPES)];
    let (_, page) = ask(name, &files, command);
    let (_, rest) = page.split_once("<p class=\"verdict\">").expect("a verdict");
    let (verdict, _) = rest.split_once("</p>").expect("it ends");
    verdict.to_owned()
}

const FOUR_RACKS: &str = "
machines:
  - { name: w, count: 6, resources: 'cpus:8;mem:32768', attributes: { rack: [r1, r2, r3, r4] } }
  - { name: g, count: 4, resources: 'cpus:16;mem:65536;gpus:2',
      attributes: { rack: [r1, r2, r3, r4] } }
running:
  - { name: agent, instances: 8, shape: 'cpus=0.5,mem=512', constraints: [hostname:UNIQUE] }
  - { name: infer, instances: 3, shape: 'cpus=2,mem=8192,gpus=1',
      constraints: ['rack:GROUP_BY:4'] }
  - { name: train, instances: 2, shape: 'cpus=4,mem=16384,gpus=1' }
  - { name: db, instances: 3, shape: 'cpus=4,mem=24576', constraints: [hostname:UNIQUE] }
  - { name: search, instances: 8, shape: 'cpus=2,mem=8192', constraints: ['rack:GROUP_BY:4'] }
  - { name: web, instances: 16, shape: 'cpus=1,mem=2048' }
";

#[test]
fn all_policies_together_buy_no_more_than_any_of_them() {
    let grow = "grow --cluster c.yaml --types t.yaml --growth 50%";
    let best = "Buy 1 small and 1 gpu-r1 for 104 at 50%, or only 2 small for 18 after 1 move ";
    let found = verdict("policies", FOUR_RACKS, grow);
    assert!(found.starts_with(best), "{found}");
    // With the default flags, FirstFit also places the running tasks.
    let named = verdict(
        "policy-to-buy",
        FOUR_RACKS,
        &format!("{grow} --policy FirstFit"),
    );
    assert_eq!(named, found);
    let files = [("c.yaml", FOUR_RACKS), ("t.yaml", TYPES)];
    let (_, page) = ask("another", &files, &format!("{grow} --policy Random"));
    // The search rearranges tasks, so even a bad policy reaches the lowest price here.
    assert!(page.contains("no mix costs less."), "{page}");
    assert!(!page.contains("with another policy"), "{page}");
}

const THREE_RACKS: &str = "
machines:
  - { name: w, count: 12, resources: 'cpus:8;mem:32768', attributes: { rack: [r1, r2, r3] } }
  - { name: g, count: 3, resources: 'cpus:16;mem:65536;gpus:2', attributes: { rack: [r1, r2, r3] } }
running:
  - { name: cache, instances: 13, shape: 'cpus=0.5,mem=512', constraints: [hostname:UNIQUE] }
  - { name: infer, instances: 2, shape: 'cpus=2,mem=8192,gpus=1',
      constraints: ['rack:GROUP_BY:3'] }
  - { name: train, instances: 2, shape: 'cpus=4,mem=16384,gpus=1' }
  - { name: db, shape: 'cpus=4,mem=24576', constraints: [hostname:UNIQUE] }
  - { name: search, instances: 6, shape: 'cpus=2,mem=8192', constraints: ['rack:GROUP_BY:3'] }
  - { name: web, instances: 13, shape: 'cpus=1,mem=2048' }
";

#[test]
fn a_curve_ends_with_what_its_last_point_needs() {
    let grow = "grow --cluster c.yaml --types t.yaml --growth";
    let needed = "Buy 5 small for 45 at 50%.";
    for growth in ["50%", "0%,20%,50%"] {
        let found = verdict("curve", THREE_RACKS, &format!("{grow} {growth}"));
        assert_eq!(found, needed, "{growth}");
    }
    let files = [("c.yaml", THREE_RACKS), ("t.yaml", TYPES)];
    let (_, page) = ask("curve-page", &files, &format!("{grow} 0%,20%,50%"));
    let same = "The whole curve costs no more than its largest workload alone.";
    assert!(page.contains(same), "{page}");
}

/// The third instance needs a rack of its own. The type that can be bought has no rack, so its
/// machine can be put into the right one.
#[test]
fn machines_without_a_rack_go_where_they_are_needed() {
    let cluster = "
machines:
  - { name: a, count: 2, resources: 'cpus:4;mem:4096', attributes: { rack: [r1, r2] } }
  - { name: full, resources: 'cpus:1;mem:4096', attributes: { rack: r3 } }
running:
  - { name: db, instances: 2, shape: 'cpus=4,mem=512', constraints: ['rack:GROUP_BY:3'],
      on: [a-1, a-2] }
arrivals: [ { name: db, shape: 'cpus=4,mem=512', constraints: ['rack:GROUP_BY:3'] } ]";
    let files = [("c.yaml", cluster), ("t.yaml", TYPES)];
    let cheap = TYPES.lines().take(3).collect::<Vec<_>>().join("\n");
    let cheap = [("c.yaml", cluster), ("t.yaml", cheap.as_str())];
    let grow = "grow --cluster c.yaml --types t.yaml";
    let (status, page) = ask("no-rack", &cheap, grow);
    let place = "Where to put them: 1 small to rack r3.";
    let bought = page.contains("Buy 1 small for 9.") && page.contains(place);
    assert!(status == 0 && bought, "{page}");
    let unique = cluster
        .replace("GROUP_BY:3", "UNIQUE")
        .replace("cpus:1;", "cpus:4;");
    let unique = unique
        .replace("instances: 2", "instances: 3")
        .replace("a-2]", "a-2, full]");
    let (_, page) = ask("new-rack", &[("c.yaml", &unique), cheap[1]], grow);
    assert!(
        page.contains("small would help with a new rack: "),
        "{page}"
    );
    // If a machine type already specifies a rack, its machines cannot be placed in another rack.
    let elsewhere = cheap[1]
        .1
        .replace("price: 9", "price: 9, attributes: { rack: r1 }");
    let (status, page) = ask("other-rack", &[files[0], ("t.yaml", &elsewhere)], grow);
    let helps = "small would help with the rack r3: add attributes: { rack: r3 } to the type.";
    assert!(status == 2 && page.contains(helps), "{page}");
}

#[test]
fn equal_kinds_grow_equally() {
    let cluster = "
machines: [ { name: a, count: 4, resources: 'cpus:64;mem:65536' } ]
running:
  - { name: kafka, instances: 18, shape: 'cpus=1,mem=512' }
  - { name: train, instances: 18, shape: 'cpus=2,mem=512' }
  - { name: web, instances: 40, shape: 'cpus=0.5,mem=512' }";
    let files = [("c.yaml", cluster), ("t.yaml", TYPES)];
    let (_, page) = ask(
        "equal",
        &files,
        "grow --cluster c.yaml --types t.yaml --growth 20%",
    );
    assert!(
        page.contains("48 of web, 22 of kafka, 22 of train"),
        "{page}"
    );
}

/// After the loss of a rack, many small tasks and one task with GPUs have no place.
#[test]
fn lost_machines_are_replaced_by_small_ones() {
    let cluster = "
machines:
  - { name: w, count: 8, resources: 'cpus:8;mem:16384', attributes: { rack: [r1, r2] } }
  - { name: g, count: 2, resources: 'cpus:20;mem:65536;gpus:4', attributes: { rack: [r1, r2] } }
running:
  - { name: agent, instances: 10, shape: 'cpus=0.5,mem=64', constraints: [hostname:UNIQUE] }
  - { name: web, instances: 8, shape: 'cpus=7,mem=1024',
      on: [w-1, w-2, w-3, w-4, w-5, w-6, w-7, w-8] }
  - { name: train, instances: 2, shape: 'cpus=16,mem=1024,gpus=3', on: [g-1, g-2] }";
    let files = [("c.yaml", cluster)];
    let (status, page) = ask("replace", &files, "what-if --cluster c.yaml --lose rack=r1");
    assert_eq!(status, 2);
    let page = page.replace('\'', "").replace("&#39;", "");
    assert!(
        page.contains("w-1,rack=new*4 --add g-1,rack=new*1"),
        "{page}"
    );
    assert!(page.contains("others may be cheaper"), "{page}");
}

/// The cluster starts with small machines, each of which runs one instance of `web` and a per-host
/// daemon. The planned exchange of machines must result in the cheapest possible fleet.
#[test]
fn an_exchange_costs_the_least_of_all_fleets() {
    for (hosts, cpus, price) in [
        (10, 16, 40),
        (10, 16, 50),
        (7, 4, 12),
        (9, 6, 20),
        (4, 8, 21),
    ] {
        let cluster = format!(
            "
machines: [ {{ name: s, count: {hosts}, resources: 'cpus:2;mem:4096', price: 5 }} ]
running:
  - {{ name: agent, instances: {hosts}, shape: 'cpus=0.5,mem=64', constraints: [hostname:UNIQUE] }}
  - {{ name: web, instances: {hosts}, shape: 'cpus=1,mem=64' }}"
        );
        let types =
            format!("types: [ {{ name: large, cpus: {cpus}, mem: 4096, price: {price} }} ]");
        let fleet = |large: i64| large * price + 5 * (hosts - large * (cpus - 1)).max(0);
        let least = (0..=hosts).map(fleet).min().unwrap();
        let now = fleet(0);
        let files = [("c.yaml", cluster.as_str()), ("t.yaml", types.as_str())];
        let (status, page) = ask("exchange", &files, "grow --cluster c.yaml --types t.yaml");
        let said = format!("costs {least} instead of {now}; no fleet costs less than {least}.");
        assert_eq!(status, 0, "{page}");
        assert_eq!(page.contains("give back"), least < now, "{page}");
        assert_eq!(page.contains(&said), least < now, "{said}: {page}");
    }
}

#[test]
fn tasks_move_away_for_a_daemon_on_full_hosts() {
    let cluster = "
machines: [ { name: a, count: 6, resources: 'cpus:4;mem:4096' } ]
running: [ { name: web, instances: 12, shape: 'cpus=2,mem=64' } ]
arrivals: [ { name: log, instances: 6, shape: 'cpus=1,mem=64', constraints: [hostname:UNIQUE] } ]";
    // Each of the six hosts must give up one `web` task for the daemon. A new machine fits three
    // `web` tasks next to its own daemon instance, so two machines are needed.
    let found = verdict("daemon", cluster, "grow --cluster c.yaml --types t.yaml");
    let moves = "Move tasks away: buy 2 small for 18 after 6 moves of running tasks.";
    assert!(found.ends_with(moves), "{found}");
}

#[test]
fn the_smallest_budget_gives_a_mix() {
    let grow = "grow --cluster c.yaml --types t.yaml --growth 0%,50% --budget 1";
    let found = verdict("budget", THREE_RACKS, grow);
    assert!(found.starts_with("Buy "), "{found}");
}
