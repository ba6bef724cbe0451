use crate::pool::tests::{census, offer};
use crate::{Agent, Census, Constraint, Operator};
use std::string::ToString;
use tepui_core::model::Domain;

fn agent(name: &str, attributes: &str) -> Agent {
    Agent {
        domain: Some(Domain {
            region: "eu".into(),
            zone: "eu-1".into(),
        }),
        ..Agent::of(&offer(name, "cpus:1", attributes))
    }
}

#[test]
fn operators_test_the_whole_value() {
    let agent = agent("db-7", "rack:r12;speed:2.50;slots:[1-5]");
    let accepted = r"rack:LIKE:r\d+ rack:LIKE:(?i)R12 rack:UNLIKE:r1 rack:UNLIKE:r1|2 speed:IS:2.500
        rack:EQUALS:r12 rack:CLUSTER:r12 slots:CLUSTER:[1-5] @zone:IS:eu-1 @region:IS:eu
        @hostname:LIKE:db-.* hostname:LIKE:[a-z0-9-]{1,63} missing:UNLIKE:.*";
    for rule in accepted.split_whitespace() {
        assert!(census(rule).admits(&agent), "{rule}");
    }
    let rejected = "rack:LIKE:r1 rack:UNLIKE:r.* speed:IS:2.501 rack:CLUSTER:r1 missing:LIKE:.*
        missing:UNIQUE missing:GROUP_BY missing:MAX_PER:9 missing:CLUSTER";
    for rule in rejected.split_whitespace() {
        assert_eq!(census(rule).violated(&agent).unwrap().to_string(), rule);
    }
}

#[test]
fn removed_instances_free_their_values() {
    let first = agent("a", "rack:1");
    let beside = agent("b", "rack:1");
    let other = agent("c", "rack:2");
    for (rule, blocked) in [("rack:UNIQUE", &beside), ("rack:CLUSTER", &other)] {
        let mut census = census(rule);
        census.add(&first);
        // Removing an agent that has no instance must not change the count of its rack.
        census.remove(&beside);
        assert!(!census.admits(blocked) && census.matches(blocked), "{rule}");
        census.remove(&first);
        assert!(census.admits(blocked) && census.total() == 0, "{rule}");
    }
    let mut census = census("").one_per_agent();
    census.add(&first);
    assert!(!census.admits(&first) && census.admits(&beside));
}

#[test]
fn invalid_constraints_are_rejected_with_the_reason() {
    let cases: [(&[&str], &str); 10] = [
        (&["rack"], "2 or 3 fields"),
        (&["", "UNIQUE"], "must not be empty"),
        (&["rack", "uniq"], "but is 'uniq'"),
        (&["rack", "UNIQUE", "1"], "takes no value"),
        (&["rack", "MAX_PER"], "needs a value"),
        (&["rack", "MAX_PER", "0"], "above 0"),
        (&["rack", "GROUP_BY", "x"], "whole number"),
        (&["rack", "IS", "[1-2]"], "set or a range"),
        (&["rack", "LIKE", "a)|(b"], "unopened group"),
        (&["rack", "LIKE", "(.{30}){30}"], "size limit"),
    ];
    for (parts, reason) in cases {
        let error = Constraint::parse(parts).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let unchecked = Constraint {
        field: "rack".into(),
        operator: Operator::Unlike,
        value: Some("(".into()),
    };
    assert!(!Census::new(&[unchecked]).admits(&agent("a", "rack:1")));
}
