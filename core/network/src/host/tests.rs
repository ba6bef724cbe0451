//! The simulator's logic `network` tests how the machines work together.

use super::follower::is_behind;
use super::*;
use crate::{
    AppEntry, AppNames, Change, Feed, HostEntry, InstanceEntry, Join, Segments, Settings, Tunnel,
    Version, Zone,
};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::net::Ipv4Addr;
use core::time::Duration;

const SETTINGS: Settings = Settings::new(Tunnel::Vxlan);

fn container(number: u32) -> Ipv4Addr {
    SETTINGS.subnet.address(number)
}

struct Case {
    feed: Feed,
    applied: Option<Version>,
    setup: Setup,
}

impl Case {
    /// Each app is open to all zones, and has one instance.
    fn with_apps(count: u32) -> Case {
        let mut case = Case {
            feed: Feed::new(1, 0),
            applied: None,
            setup: Setup::new(Time::ZERO, BTreeMap::new()),
        };
        let host = HostEntry {
            hostname: "a".into(),
            address: "192.0.2.1".into(),
            public_key: String::new(),
        };
        let own = Settings::host_subnet_of(container(0));
        case.feed.publish(Change::Settings(Some(SETTINGS)));
        case.feed.publish(Change::Host(own, Some(host)));
        for number in 2..2 + count {
            let id = format!("/group{number}/app");
            let app = AppEntry {
                address: SETTINGS.virtual_subnet().address(number).to_bits(),
                allowed: BTreeSet::new(),
                is_open: true,
                names: AppNames::default(),
            };
            case.feed.publish(Change::App((*id).into(), Some(app)));
            case.set_instance(number, &id, true);
        }
        case.deliver();
        case
    }

    fn set_instance(&mut self, number: u32, app: &str, is_ready: bool) {
        let instance = InstanceEntry {
            app: app.into(),
            is_ready,
            number: None,
            segments: Segments::default(),
        };
        let address = container(number).to_bits();
        self.feed.publish(Change::Instance(address, Some(instance)));
    }

    fn deliver(&mut self) -> Vec<Operation> {
        let mut update = self.feed.since(self.applied);
        update.subnet = Some(Settings::host_subnet_of(container(0)));
        self.applied = Some(update.version);
        self.setup.apply(&update);
        self.execute(false)
    }

    /// Returns the operations, except for those that concern probes.
    fn execute(&mut self, rejects_tables: bool) -> Vec<Operation> {
        let mut operations = Vec::new();
        while let Some(operation) = self.setup.next_operation(Time::ZERO) {
            self.setup.complete(match operation {
                Operation::Inspect { .. } => Outcome::Inspected {
                    has_rules: true,
                    finding: None,
                },
                Operation::ChangeTable(_) | Operation::ReplaceTable { .. } if rejects_tables => {
                    Outcome::Done(Err(Problem::NotRoot))
                }
                _ => Outcome::Done(Ok(())),
            });
            if !matches!(operation, Operation::Probe(..)) {
                operations.push(operation);
            }
        }
        operations
    }
}

#[test]
fn a_change_is_the_same_with_100_and_1000_apps() {
    let [few, many] = [100, 1_000].map(|count| {
        let mut case = Case::with_apps(count);
        case.set_instance(200_000, "/group2/app", true);
        case.deliver()
    });
    assert!(matches!(few[..], [Operation::ChangeTable(_)]), "{few:?}");
    assert_eq!(few, many);
}

#[test]
fn a_snapshot_of_an_unchanged_view_needs_no_transaction() {
    let mut case = Case::with_apps(3);
    case.applied = None;
    assert_eq!(case.deliver(), []);
}

#[test]
fn only_a_removed_backend_loses_its_flows() {
    let mut case = Case::with_apps(1);
    case.set_instance(3, "/group2/app", true);
    case.deliver();
    case.set_instance(2, "/group2/app", false);
    case.deliver();
    assert_eq!(case.setup.next_retired().unwrap().backend, container(2));
    assert_eq!(case.setup.next_retired(), None);
}

#[test]
fn a_new_container_does_not_inherit_the_policy_of_its_address() {
    let mut case = Case::with_apps(1);
    let container = container(2);
    case.setup
        .add_container(container, Zone::of_group("/b").into());
    let of_zone = |zone| {
        vec![
            Element::Zone { container, zone },
            Element::Allowed { zone, container },
        ]
    };
    let mut removed = of_zone(1);
    removed.push(Element::Public(container));
    let added = of_zone(2);
    let change = Operation::ChangeTable(Difference { removed, added });
    assert_eq!(case.execute(false), [change]);
    assert_eq!(case.setup.confirm_container(container), Ok(()));
}

#[test]
fn a_container_does_not_start_without_its_rules() {
    let mut case = Case::with_apps(1);
    case.setup
        .add_container(container(9), Zone::of_group("/b").into());
    assert_eq!(case.execute(true).len(), 2);
    let confirmed = case.setup.confirm_container(container(9));
    assert_eq!(confirmed, Err(Problem::NotRoot));
    case.execute(false);
    assert_eq!(case.setup.status().problem, None);
}

#[test]
fn the_pause_after_a_failed_poll_doubles_up_to_two_seconds() {
    let mut follower = Follower::default();
    follower.maintain(true, false, false);
    let mut poller = Poller::default();
    let mut now = Time::ZERO;
    poller.handle(now, PollerInput::Assigned);
    for expected in [100, 200, 400, 800, 1_600, 2_000, 2_000] {
        let poll = follower.report(None).into_poll(Identity {
            agent_id: tepui_core::ids::AgentId::new("a").unwrap(),
            hostname: "a".into(),
            address: Ipv4Addr::LOCALHOST.into(),
            has_balancer: false,
            balancer_problem: None,
        });
        poller.handle(now, PollerInput::Checked(poll.map(Into::into)));
        poller.handle(now, PollerInput::Failed);
        now = now + Duration::from_millis(expected);
        assert_eq!(poller.deadline(), Some(now));
        poller.handle(now, PollerInput::Due);
    }
}

#[test]
fn launches_wait_only_briefly_after_one_has_given_up() {
    let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
    let join = Join {
        group: "/".into(),
        segments: Segments::default(),
        version: None,
    };
    let mut follower = Follower::default();
    assert_eq!(follower.launch_deadline(at(0)), at(10));
    let mut admit = |now| follower.admit(now, at(10), &join, Readiness::default());
    assert!(matches!(admit(at(9)), Admission::Delayed(_)));
    assert!(matches!(admit(at(10)), Admission::Refused(_)));
    assert_eq!(follower.launch_deadline(at(19)), at(20));
    assert_eq!(follower.launch_deadline(at(20)), at(30));
}

#[test]
fn a_launch_waits_only_for_a_version_that_will_come() {
    let version = |term, began, changes| Version {
        term,
        began,
        changes,
    };
    let applied = version(5, 100, 10);
    assert!(is_behind(applied, version(5, 100, 11)));
    assert!(is_behind(applied, version(6, 200, 0)));
    assert!(!is_behind(applied, version(5, 100, 10)));
    assert!(!is_behind(applied, version(4, 50, 99)));
    // The masters were restored from a backup, and the term has repeated.
    assert!(!is_behind(applied, version(5, 70, 99)));
}
