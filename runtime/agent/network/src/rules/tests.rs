use super::*;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tepui_network::{AppEntry, AppNames, Change, InstanceEntry, Settings, View, Zone};

struct Case {
    layout: Layout,
    view: View,
    containers: BTreeMap<Ipv4Addr, Zone>,
    unresponsive: BTreeSet<tepui_network::Subnet>,
}

fn container(number: u32) -> Ipv4Addr {
    Settings::DEFAULT_SUBNET.address(number)
}

impl Case {
    /// Each app is open to all zones, and has one instance.
    fn with_apps(count: u32) -> Case {
        let mut case = Case {
            layout: Layout::example(Settings::new(Tunnel::Vxlan)),
            view: View::default(),
            containers: BTreeMap::new(),
            unresponsive: BTreeSet::new(),
        };
        for number in 2..2 + count {
            let id = format!("/group{number}/app");
            let address = case.layout.settings.virtual_subnet().address(number);
            let app = AppEntry {
                address: address.to_bits(),
                allowed: BTreeSet::new(),
                is_open: true,
                names: AppNames::default(),
            };
            case.view.apply(&Change::App(Arc::from(&*id), Some(app)));
            case.set_instance(number, &id, true);
        }
        case
    }

    fn set_instance(&mut self, number: u32, app: &str, is_ready: bool) -> BTreeSet<Subject> {
        let app: Arc<str> = Arc::from(app);
        let address = container(number);
        let subjects = [Subject::Container(address), Subject::App(Arc::clone(&app))];
        let instance = InstanceEntry {
            app,
            is_ready,
            number: None,
        };
        let change = Change::Instance(address.to_bits(), Some(instance));
        self.view.apply(&change);
        BTreeSet::from(subjects)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            layout: &self.layout,
            view: &self.view,
            containers: &self.containers,
            unresponsive: &self.unresponsive,
        }
    }

    fn build(&self) -> Rules {
        let (mut rules, _) = Rules::build(&self.facts(), BTreeSet::from([0]));
        rules.revision = 0;
        rules
    }
}

#[test]
fn a_change_is_the_same_with_100_and_1000_apps() {
    let [few, many] = [100, 1_000].map(|count| {
        let mut case = Case::with_apps(count);
        let mut rules = case.build();
        assert_eq!(rules.chains.len(), 1);
        let subjects = case.set_instance(5_000, "/group2/app", true);
        rules.update(&case.facts(), &subjects).script
    });
    assert!(few.contains("10.63.0.2 . 1 : 10.60.19.136"), "{few}");
    assert_eq!(few, many);
}

#[test]
fn an_unchanged_view_needs_no_transaction() {
    let case = Case::with_apps(3);
    let transaction = case.build().update(&case.facts(), &case.facts().subjects());
    assert_eq!(transaction.script, "");
}

#[test]
fn only_a_removed_backend_loses_its_flows_and_unused_chains_are_deleted() {
    let mut case = Case::with_apps(1);
    case.set_instance(3, "/group2/app", true);
    let mut rules = case.build();
    let subjects = case.set_instance(2, "/group2/app", false);
    let transaction = rules.update(&case.facts(), &subjects);
    let retired: Vec<Ipv4Addr> = transaction.retired.iter().map(|one| one.backend).collect();
    assert_eq!(retired, [container(2)]);
    let deletion = "delete chain inet tepui one_of_2";
    assert!(transaction.script.contains(deletion));
}

#[test]
fn a_new_container_does_not_inherit_the_policy_of_its_address() {
    let mut case = Case::with_apps(1);
    let mut rules = case.build();
    case.containers.insert(container(2), Zone::of_group("/b"));
    let subjects = BTreeSet::from([Subject::Container(container(2))]);
    let script = rules.update(&case.facts(), &subjects).script;
    for statement in [
        "delete element inet tepui public { 10.60.0.2 }",
        "delete element inet tepui allowed { 1 . 10.60.0.2 }",
        "add element inet tepui zones { 10.60.0.2 : 2 }",
    ] {
        assert!(script.contains(statement), "{script}");
    }
}
