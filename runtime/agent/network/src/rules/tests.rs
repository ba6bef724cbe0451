use super::*;
use tepui_network::Settings;
use tepui_network::host::Translation;

fn service(number: u32, backends: usize) -> Element {
    let address = Settings::new(Tunnel::Vxlan)
        .virtual_subnet()
        .address(number);
    Element::Service { address, backends }
}

fn build(elements: Vec<Element>) -> (Rules, String) {
    let layout = Layout::example(Settings::new(Tunnel::Vxlan));
    Rules::build(&layout, elements, BTreeSet::from([0]))
}

#[test]
fn apps_share_a_chain_until_the_last_one_leaves_it() {
    let (mut rules, script) = build(vec![service(2, 2), service(3, 2)]);
    assert_eq!(script.matches("add chain inet tepui one_of_2").count(), 1);
    let mut deletes_chain = |number| {
        let script = rules.update(&Difference {
            removed: vec![service(number, 2)],
            added: vec![service(number, 1)],
        });
        script.contains("delete chain inet tepui one_of_2")
    };
    assert!(!deletes_chain(2));
    assert!(deletes_chain(3));
}

#[test]
fn elements_are_deleted_by_their_keys_and_added_with_their_values() {
    let container = "10.60.0.2".parse().unwrap();
    let to = Translation {
        service: "10.63.0.2".parse().unwrap(),
        backend: container,
    };
    let script = build(Vec::new()).0.update(&Difference {
        removed: vec![
            Element::Zone { container, zone: 1 },
            Element::Allowed { zone: 1, container },
            Element::Public(container),
        ],
        added: vec![
            Element::Backend { to, index: 1 },
            Element::Zone { container, zone: 2 },
        ],
    });
    let expected = "delete element inet tepui zones { 10.60.0.2 }\n\
                    delete element inet tepui allowed { 1 . 10.60.0.2 }\n\
                    delete element inet tepui public { 10.60.0.2 }\n\
                    add element inet tepui backends { 10.63.0.2 . 1 : 10.60.0.2 }\n\
                    add element inet tepui zones { 10.60.0.2 : 2 }\n";
    assert!(script.starts_with(expected), "{script}");
}
