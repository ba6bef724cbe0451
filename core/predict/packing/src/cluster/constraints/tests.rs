use super::*;
use alloc::borrow::ToOwned;
use alloc::format;
use tepui_core::ids::AgentId;
use tepui_core::resources::Attributes;
use tepui_workload::{Agent, Census};

/// The racks on which the constraint allows one more instance, beside those on `taken`.
fn allowed<'a>(constraint: &str, racks: &[&'a str], taken: &[usize]) -> Vec<&'a str> {
    let machine = |rack: &&str| Machine {
        attributes: BTreeMap::from([("rack".to_owned(), (*rack).to_owned())]),
        ..Machine::default()
    };
    let machines: Vec<Machine> = racks.iter().map(machine).collect();
    let machines: Vec<&Machine> = machines.iter().collect();
    let mut spread = Spread::new(&[constraint.parse().unwrap()], &machines);
    taken.iter().for_each(|machine| spread.add(*machine));
    let free = (0..racks.len()).filter(|machine| spread.forbids(*machine).is_none());
    free.map(|machine| racks[machine]).collect()
}

#[test]
fn is_and_equals_compare_texts_and_numbers() {
    let racks = ["a", "ab", "2", "2.0", "2.5"];
    for name in ["IS", "EQUALS"] {
        // Unlike `CLUSTER`, `IS` and `EQUALS` do not depend on where other instances run.
        assert_eq!(allowed(&format!("rack:{name}:a"), &racks, &[1]), ["a"]);
        let numbers = allowed(&format!("rack:{name}:2.00"), &racks, &[]);
        assert_eq!(numbers, ["2", "2.0"]);
        assert_eq!(allowed(&format!("zone:{name}:a"), &racks, &[]), [""; 0]);
    }
    let error = "rack:IS:[1-2]".parse::<Constraint>().unwrap_err();
    assert!(error.to_string().contains("use LIKE"), "{error}");
}

#[test]
fn the_planner_allows_the_agents_that_a_scheduler_allows() {
    let racks = ["r1", "R1", "r12", "2.50", "7"];
    let rules = r"IS:r1 EQUALS:r12 IS:2.5 EQUALS:7.0 CLUSTER:r1 CLUSTER UNIQUE GROUP_BY:2 MAX_PER:1
        LIKE:r\d LIKE:(?i)r1 UNLIKE:r.* LIKE:r1|7 UNLIKE:\xFF";
    for rule in rules.split_whitespace().map(|rule| format!("rack:{rule}")) {
        let parts: Vec<&str> = rule.split(':').collect();
        let census = Census::new(&[tepui_workload::Constraint::parse(&parts).unwrap()]);
        let admits = |rack: &&str| {
            let attributes = Attributes::parse(&format!("rack:{rack}")).unwrap();
            let offered = attributes.iter().next().unwrap().value.to_string();
            census.admits(&Agent {
                id: AgentId::new("a").unwrap(),
                hostname: "a".to_owned(),
                port: 5051,
                attributes: vec![("rack".to_owned(), offered)],
                domain: None,
                is_remote: false,
            })
        };
        let admitted: Vec<&str> = racks.into_iter().filter(admits).collect();
        assert_eq!(allowed(&rule, &racks, &[]), admitted, "{rule}");
    }
}

#[test]
fn instances_limit_where_the_next_one_may_run() {
    let racks = ["a", "b", "c"];
    let cases: [(&str, &[usize], &[&str]); 5] = [
        ("rack:UNIQUE", &[0], &["b", "c"]),
        ("rack:MAX_PER:2", &[0, 0, 1], &["b", "c"]),
        ("rack:CLUSTER", &[1], &["b"]),
        ("rack:CLUSTER", &[0, 1], &[]),
        ("rack:CLUSTER:a", &[1], &[]),
    ];
    for (constraint, taken, expected) in cases {
        assert_eq!(allowed(constraint, &racks, taken), expected, "{constraint}");
    }
}

#[test]
fn plans_may_use_what_a_scheduler_rejects_or_reads_differently() {
    let racks = ["é", "a", "ab", "2.5", "2.50"];
    let cases: [(&str, &[&str]); 8] = [
        ("rack:MAX_PER:0", &[]),
        ("rack:GROUP_BY:0", &racks),
        ("rack:LIKE:.", &["é", "a"]),
        ("rack:LIKE:[à-ü]", &["é"]),
        ("rack:LIKE:a)|(x", &["a", "ab"]),
        ("rack:UNLIKE:(.{30}){30}", &racks),
        ("rack:CLUSTER:2.50", &["2.50"]),
        (" Rack : CLUSTER : a ", &["a"]),
    ];
    for (constraint, expected) in cases {
        assert_eq!(allowed(constraint, &racks, &[]), expected, "{constraint}");
    }
}

#[test]
fn spellings_of_one_constraint_are_equal() {
    for (written, shown) in [
        ("rack:GROUP_BY:0", "rack:GROUP_BY"),
        ("rack:GROUP_BY:1", "rack:GROUP_BY:1"),
        ("rack:MAX_PER:+03", "rack:MAX_PER:3"),
        ("rack:UNIQUE:", "rack:UNIQUE"),
        ("rack:CLUSTER:", "rack:CLUSTER"),
        ("rack: EQUALS :a:b", "rack:EQUALS:a:b"),
    ] {
        let constraint: Constraint = written.parse().unwrap();
        assert_eq!(constraint.to_string(), shown);
        assert_eq!(constraint, shown.parse().unwrap());
    }
}
