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
    };
    Change::App(Arc::from(id), Some(entry))
}

fn instance(address: [u8; 4], app: &str, is_ready: bool) -> Change {
    let app = Arc::from(app);
    let entry = InstanceEntry { app, is_ready };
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
    let resolve = |group, name| view.resolve(group, name).map(|(_, app)| app.address);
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
        version: Some(Feed::new(3, 100).version()),
    };
    assert_eq!(Join::from_labels(&join.labels()), Some(join));
    let odd = Join {
        group: "/shop\nx".into(),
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
