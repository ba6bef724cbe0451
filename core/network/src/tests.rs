use super::*;
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use proptest::prelude::*;

fn app(id: &str, address: u32, allowed: &[&str]) -> Change {
    let entry = AppEntry {
        address,
        allowed: allowed.iter().copied().map(Zone::of_group).collect(),
        is_open: false,
        names: AppNames::default(),
    };
    Change::App(Arc::from(id), Some(entry))
}

fn instance(address: [u8; 4], app: &str, is_ready: bool) -> Change {
    let app = Arc::from(app);
    let entry = InstanceEntry {
        app,
        is_ready,
        number: None,
        segments: Segments::default(),
    };
    Change::Instance(u32::from_be_bytes(address), Some(entry))
}

fn view_of(changes: &[Change]) -> View {
    let mut view = View::default();
    for change in changes {
        view.apply(change);
    }
    view
}

#[test]
fn subnets_are_parsed_strictly() {
    let error = |text: &str| text.parse::<Subnet>().unwrap_err().to_string();
    assert_eq!("10.60.0.0/14".parse(), Ok(Settings::DEFAULT_SUBNET));
    assert!(error("10.61.0.0/14").ends_with("use 10.60.0.0/14"));
    for text in ["10.60.0.0", "10.60.0.0/33", "fd00::/64", "/8"] {
        assert!(error(text).contains("is not an IPv4 subnet"), "{text}");
    }
    let all: Subnet = "0.0.0.0/0".parse().unwrap();
    assert!(all.overlaps(Settings::DEFAULT_SUBNET) && Settings::DEFAULT_SUBNET.overlaps(all));
}

#[test]
fn hosts_the_name_server_and_apps_never_share_an_address() {
    for (subnet, hosts, apps) in [("10.60.0.0/14", 768, 65_533), ("10.1.4.0/22", 3, 253)] {
        let settings = Settings {
            subnet: subnet.parse().unwrap(),
            ..Settings::new(Tunnel::Vxlan)
        };
        assert_eq!(settings.validate(), Ok(()));
        let virtual_subnet = settings.virtual_subnet();
        assert_eq!(settings.host_subnets().count(), hosts);
        for host in settings.host_subnets() {
            assert!(settings.subnet.contains(host.gateway()) && !host.overlaps(virtual_subnet));
        }
        let addresses: BTreeSet<Ipv4Addr> = settings.app_addresses("/shop/db").collect();
        assert_eq!(addresses.len(), apps);
        assert!(addresses.iter().all(|one| virtual_subnet.contains(*one)));
        assert!(!addresses.contains(&settings.name_server()));
    }
}

#[test]
fn a_name_resolves_to_the_nearest_app_that_admits_the_client() {
    let view = view_of(&[
        app("/shop/db", 1, &[]),
        app("/shop/eu/db", 2, &[]),
        app("/blog/db", 3, &["/shop"]),
        app("/db", 4, &[]),
        // This app has the same DNS name as /shop/db.
        app("/db.shop", 5, &["/shop"]),
    ]);
    let resolve = |group, name| match view.lookup(group, name) {
        Lookup::Addresses(addresses) => Some(addresses[0].to_bits()),
        Lookup::Unknown | Lookup::Outside => None,
    };
    assert_eq!(resolve("/shop", "db"), Some(1));
    assert_eq!(resolve("/shop/eu", "DB."), Some(2));
    assert_eq!(resolve("/shop/us", "db"), Some(1));
    assert_eq!(resolve("/shop", "db.eu"), Some(2));
    assert_eq!(resolve("/shop", "db.blog"), Some(3));
    assert_eq!(resolve("/blog", "db"), Some(3));
    assert_eq!(resolve("/", "db"), Some(4));
    assert_eq!(resolve("/blog", "db.shop"), None);
    assert_eq!(resolve("/wiki", "db"), None);
}

fn changed(mut change: Change, edit: impl FnOnce(&mut AppEntry)) -> Change {
    if let Change::App(_, Some(entry)) = &mut change {
        edit(entry);
    }
    change
}

/// Checks lines of the form `GROUP NAME ANSWER`, where addresses are given as numbers.
#[track_caller]
fn assert_lookups(view: &View, table: &str) {
    for line in table.lines().filter(|line| !line.trim().is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let answer = match view.lookup(words[0], words[1]) {
            Lookup::Addresses(all) => all.iter().map(|one| one.to_bits().to_string()).collect(),
            Lookup::Unknown => Vec::from(["unknown".to_string()]),
            Lookup::Outside => Vec::from(["outside".to_string()]),
        };
        assert_eq!(answer, words[2..], "{line}");
    }
}

fn apps_of_several_groups(is_strict: bool) -> View {
    let open = |change| changed(change, |entry| entry.is_open = true);
    let apps = [
        app("/shop/db", 1, &["/wiki"]),
        open(app("/dev/api", 2, &[])),
        open(app("/billing/api", 3, &[])),
        app("/com/example", 4, &[]),
        app("/example.org.blog", 5, &["/blog"]),
        app("/internal/ec2/host", 6, &[]),
        app("/db.shop", 7, &["/wiki"]),
        open(app("/ldap", 8, &[])),
    ];
    view_of(&apps.map(|app| changed(app, |entry| entry.names.is_strict = is_strict)))
}

#[test]
fn names_under_the_suffix_never_leave_the_cluster() {
    for is_strict in [false, true] {
        let table = "
            /shop db.shop.tepui.internal 1
            /wiki DB.shop.tepui.internal. 1
            /blog api.dev.tepui.internal 2
            /blog db.shop.tepui.internal unknown
            /shop db.tepui.internal unknown
            /shop tepui.internal unknown
            /shop new.shop.tepui.internal.corp.example unknown
            /shop host.ec2.internal outside
            /shop metadata.google.internal outside
            /shop nottepui.internal outside";
        assert_lookups(&apps_of_several_groups(is_strict), table);
    }
}

#[test]
fn strict_names_neither_leak_nor_capture_outside_names() {
    let table = "
        /shop db.shop 1
        /blog db.shop unknown
        /blog other.shop outside
        /dev api.dev 2
        /shop api.dev outside
        /shop api.billing 3
        /shop ldap unknown
        /shop ldap.tepui.internal 8
        /shop example.com outside
        /blog example.org outside";
    assert_lookups(&apps_of_several_groups(true), table);
    let as_in_0_3 = "
        /blog db.shop outside
        /shop api.dev 2
        /shop ldap 8
        /shop tasks.db.shop outside
        /blog example.org 5";
    assert_lookups(&apps_of_several_groups(false), as_in_0_3);
}

#[test]
fn instances_and_aliases_have_names() {
    let db = changed(app("/shop/eu/db", 1, &["/blog"]), |entry| {
        entry.names.has_identity = true;
        entry.names.aliases.insert("my_db".into());
        entry.names.is_strict = true;
    });
    let numbered = |address, number| {
        let entry = InstanceEntry {
            app: Arc::from("/shop/eu/db"),
            is_ready: false,
            number: Some(number),
            segments: Segments::default(),
        };
        Change::Instance(address, Some(entry))
    };
    let mut view = view_of(&[db, numbered(10, 0), numbered(12, 2)]);
    let table = "
        /shop/eu db-0 10
        /shop db-2.eu 12
        /blog db-2.eu.shop.tepui.internal 12
        /wiki db-2.eu.shop.tepui.internal unknown
        /shop db-1.eu.shop unknown
        /shop/eu db-02 unknown
        /shop/eu tasks.db 10 12
        /blog tasks.db.eu.shop.tepui.internal 10 12
        /shop/us my_db 1
        /blog my_db.shop.tepui.internal 1
        /blog my_db.shop unknown";
    assert_lookups(&view, table);
    view.apply(&app("/shop/eu/db", 1, &[]));
    assert_lookups(&view, "/shop my_db unknown\n/shop/eu db-0 10");
    view.apply(&Change::Instance(10, None));
    assert_lookups(&view, "/shop/eu db-0 unknown");
}

#[test]
fn an_app_in_other_segments_of_the_zone_has_no_names() {
    let back = |change| {
        changed(change, |entry| {
            entry.names.is_strict = true;
            entry.names.aliases.insert("sql".into());
            entry.names.segments = Segments::from_iter(["back"]);
        })
    };
    let view = view_of(&[
        back(app("/shop/db", 1, &["/blog"])),
        app("/shop/tool", 2, &[]),
    ]);
    let lookup = |group, segments: &[&str], name| {
        view.lookup_from(group, &segments.iter().copied().collect(), name)
    };
    let found = |address| Lookup::Addresses(Vec::from([Ipv4Addr::from_bits(address)]));
    for name in ["db", "sql", "db.shop", "db.shop.tepui.internal"] {
        assert_eq!(lookup("/shop", &["front"], name), Lookup::Unknown, "{name}");
        assert_eq!(
            lookup("/shop", &["back", "front"], name),
            found(1),
            "{name}"
        );
        assert_eq!(lookup("/shop", &[], name), found(1), "{name}");
    }
    assert_eq!(lookup("/shop", &["front"], "tool"), found(2));
    assert_eq!(lookup("/blog", &["front"], "db.shop"), found(1));
}

#[test]
fn only_ready_instances_on_responsive_hosts_get_connections_if_there_are_any() {
    let view = view_of(&[
        instance([10, 60, 0, 2], "/shop/web", true),
        instance([10, 60, 1, 2], "/shop/web", true),
        instance([10, 60, 2, 2], "/shop/web", false),
    ]);
    let backends = |lost: &[u8]| -> Vec<u8> {
        let subnet = |host: &u8| Settings::host_subnet_of(Ipv4Addr::new(10, 60, *host, 0));
        let chosen = view.backends("/shop/web", &lost.iter().map(subnet).collect());
        chosen.iter().map(|address| address.octets()[2]).collect()
    };
    assert_eq!(backends(&[]), [0, 1]);
    assert_eq!(backends(&[0]), [1]);
    assert_eq!(backends(&[0, 1]), [0, 1]);
}

#[test]
fn a_host_that_is_far_behind_or_has_another_leader_gets_a_snapshot() {
    let mut feed = Feed::new(3, 100);
    let start = feed.version();
    feed.publish(app("/db", 0, &[]));
    assert!(!feed.since(Some(start)).is_snapshot);
    let restored = Version { began: 99, ..start };
    assert!(feed.since(Some(restored)).is_snapshot);
    for address in 1..5_000 {
        feed.publish(app("/db", address, &[]));
    }
    let update = feed.since(Some(start));
    assert!(update.is_snapshot && update.changes.len() == 2);
}

#[test]
fn a_join_survives_its_labels() {
    let join = Join {
        group: "/shop/eu".into(),
        segments: Segments::from_iter(["Back_1", "front"]),
        version: Some(Feed::new(3, 100).version()),
    };
    let mut labels = join.labels();
    assert_eq!(Join::from_labels(&labels), Some(join));
    let too_many = Vec::from_iter((0..=Segments::COUNT_MAX).map(|number| number.to_string()));
    for text in ["", "a,,b", "a b", &too_many.join(",")] {
        labels.insert("segments".into(), text.into());
        assert_eq!(Join::from_labels(&labels), None, "{text}");
    }
    let odd = Join {
        group: "/shop\nx".into(),
        segments: Segments::default(),
        version: None,
    };
    assert_eq!(Join::from_labels(&odd.labels()), None);
}

proptest! {
    #[test]
    fn a_host_that_polls_at_any_time_has_the_view_of_the_feed(
        steps in prop::collection::vec((0..5_u8, 0..3_usize, 0..4_u8, any::<bool>()), 0..60),
    ) {
        let mut feed = Feed::new(1, 1);
        let mut view = View::default();
        let mut applied = None;
        for (kind, id, number, flag) in steps {
            let id = ["/a/b", "/b.a", "/c"][id];
            match kind {
                0 => feed.publish(app(id, number.into(), &[])),
                1 => feed.publish(Change::App(Arc::from(id), None)),
                2 => feed.publish(instance([0, 0, 0, number], id, flag)),
                3 => feed.publish(Change::Instance(number.into(), None)),
                _ => {
                    let update = feed.since(applied);
                    update.apply_to(&mut view);
                    applied = Some(update.version);
                    prop_assert_eq!(&view, feed.view());
                    prop_assert_eq!(&view, &view_of(&view.snapshot()));
                }
            }
        }
    }
}
